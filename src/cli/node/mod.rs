//! How the commands find a node, and ask it or its data directory.

pub(crate) mod addresses;
pub(crate) mod ask;
pub(crate) mod data;
pub(crate) mod excerpt;
pub(crate) mod launch;
pub(crate) mod repair;
