//! The temporary broker of `dev`: an embedded node that runs only its built-in MQTT broker.

use std::fs;
use std::net::SocketAddr;

use crate::cli::application::temporary::TemporaryDirectory;
use crate::{Module, Node};

/// Dropping this value stops the broker, and removes all that it has stored.
pub(super) struct TemporaryBroker {
    pub(super) port: u16,
    /// Declared before the directory, so that it is dropped first.
    _node: Node,
    _directory: TemporaryDirectory,
}

impl TemporaryBroker {
    pub(super) fn start(address: SocketAddr) -> Result<Self, String> {
        let directory = TemporaryDirectory::guarded()?;
        let port = address.port();
        let file = directory.path.join("module.yaml");
        let failed = |error| format!("{}: {error}", file.display());
        let spec =
            format!("{{address: '{}', port: {port}, sessionExpiry: 3650 d, webSocket: true}}", address.ip());
        fs::write(&file, format!("kind: fogfun.mqtt.v1/listener\nspec: {spec}\n")).map_err(failed)?;
        // Silences this node's log, because the developer would mistake its progress and warnings for the
        // application's.
        let level = log::max_level();
        log::set_max_level(level.min(log::LevelFilter::Error));
        let node = Node::builder(Module::new(), &directory.path).module_file(file).workers(1).start();
        log::set_max_level(level.min(log::LevelFilter::Warn));
        Ok(Self { port, _node: node.map_err(|error| error.to_string())?, _directory: directory })
    }
}
