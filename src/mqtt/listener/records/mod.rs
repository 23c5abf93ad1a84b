//! The records that the listener holds in memory. All other parts of the listener build on these types.
//!
//! | file | has |
//! |---|---|
//! | [`record`], [`will`] | a record, and one that is published when its client vanishes |
//! | [`pool`] | the records that several queues share, and the sum of their memory |
//! | [`topic_hash`], [`publish_order`] | what keeps a record from overtaking an earlier one of its topic |
//! | [`retained_in_memory`] | the retained values that storage does not have yet |

pub(super) mod pool;
pub(super) mod publish_order;
pub(crate) mod record;
pub(super) mod retained_in_memory;
pub(super) mod topic_hash;
pub(super) mod will;
