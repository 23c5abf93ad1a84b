//! How `deploy` talks to a board: the SSH connection, the scripts that it runs, and the facts that come back.

pub(crate) mod calls;
pub(crate) mod facts;
pub(crate) mod frame;
pub(crate) mod mounts;
pub(crate) mod network;
pub(crate) mod password;
pub(crate) mod place;
pub(crate) mod ssh;
