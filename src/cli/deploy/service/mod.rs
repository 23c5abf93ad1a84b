//! The back end for systemd services.

pub(crate) mod sdk;
