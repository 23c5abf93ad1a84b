//! How the commands read, build and start the user's application.

pub(crate) mod cargo;
pub(crate) mod env_file;
#[cfg(feature = "tools")]
pub(crate) mod environment;
pub(crate) mod load;
pub(crate) mod module_file;
pub(crate) mod replica_options;
#[cfg(feature = "tools")]
pub(crate) mod secret_files;
pub(crate) mod start_check;
pub(crate) mod stateless;
pub(crate) mod temporary;
pub(crate) mod wiring;
