//! Routes each record to all its receivers: ingresses, the retained values and the queues of client sessions.
//!
//! | file | has |
//! |---|---|
//! | [`dispatcher`] | the one order of all records, and their copies for the subscribers |
//! | [`connectors`] | the ingresses and egresses that receive records |
//! | [`retained_for_ingresses`] | the retained values for a new filter or entry of an ingress |
//! | [`roster`], [`missed_results`] | the subscribers that are expected back, and the results kept for them |
//! | [`reception`] | the count of results that reach no subscriber |

pub(super) mod connectors;
pub(super) mod dispatcher;
pub(super) mod missed_results;
pub(super) mod reception;
pub(super) mod retained_for_ingresses;
mod roster;
