//! The back end for a Docker Swarm.

pub(crate) mod mounts;
pub(crate) mod stack;
