//! The command `run` as a library call: a node that another program starts and stops.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use fogfun_core::remote::config::UrlTemplate;
use fogfun_disk::base::is_of_first_version;
use fogfun_host::node::embedded::EmbeddedNode;
use fogfun_host::node::start::StartOptions;
use fogfun_host::operator::admin;
use fogfun_module::{AUTO_BOARD, Module};

use crate::loading;
use crate::loading::module_file::ModuleFile;
use crate::loading::review::{Review, keep_declarations};

/// A node that runs on background threads of your program. Dropping it stops the node.
///
/// ```no_run
/// # let module = fogfun::Module::new();
/// let node = fogfun::Node::builder(module, "data").module_file("module.yaml").start()?;
/// // The program does its own work here.
/// node.stop()?;
/// # Ok::<(), fogfun::NodeError>(())
/// ```
///
/// Unlike [`run`](crate::run), it leaves arguments, signals, the logger and the service manager to your
/// program. It runs a single board, and calls remote functions only by URL.
///
/// # Aborts
///
/// The node aborts the whole process if a function exceeds the board's `invocation_max_ms`, or if FogFun
/// itself panics. The next start recovers from the last commit.
#[derive(Debug)]
#[must_use = "dropping the node stops it"]
pub struct Node(Option<EmbeddedNode>);

/// The settings of a [`Node`].
#[must_use]
pub struct NodeBuilder {
    module: Module,
    data: PathBuf,
    module_file: Option<PathBuf>,
    board: String,
    workers: Option<u16>,
    page: Option<SocketAddr>,
    metrics: Option<SocketAddr>,
}

/// The reason why a [`Node`] did not start, or stopped by itself.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NodeError(String);

impl Node {
    /// Prepares a node with the functions of `module` and the data directory `data`.
    pub fn builder(module: Module, data: impl Into<PathBuf>) -> NodeBuilder {
        let data = data.into();
        let board = AUTO_BOARD.to_owned();
        NodeBuilder { module, data, module_file: None, board, workers: None, page: None, metrics: None }
    }

    /// Returns `false` if the node has stopped because of an error, which [`stop`](Self::stop) returns.
    pub fn is_running(&self) -> bool {
        self.0.as_ref().is_some_and(EmbeddedNode::is_running)
    }

    /// Commits, disconnects, and waits until the ports and the data directory are free again.
    ///
    /// Asynchronous operations in progress are not awaited. The next start reports their outcome as unknown.
    pub fn stop(mut self) -> Result<(), NodeError> {
        self.0.take().map_or(Ok(()), EmbeddedNode::stop).map_err(|error| NodeError(error.to_string()))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.take().map(EmbeddedNode::stop) {
            log::error!("{error}");
        }
    }
}

impl NodeBuilder {
    /// Sets the module file. The default is [`Module::specification_embedded`], else `module.yaml`.
    pub fn module_file(self, path: impl Into<PathBuf>) -> Self {
        Self { module_file: Some(path.into()), ..self }
    }

    /// Sets the board profile: a name such as `rpi4`, or a TOML file. The default is `auto`, which limits the
    /// wear of an SD card.
    pub fn board(self, profile: impl Into<String>) -> Self {
        Self { board: profile.into(), ..self }
    }

    /// Overrides the board profile's number of worker threads.
    pub fn workers(self, count: u16) -> Self {
        Self { workers: Some(count), ..self }
    }

    /// Serves the live page, which is off by default.
    pub fn page(self, address: SocketAddr) -> Self {
        Self { page: Some(address), ..self }
    }

    /// Serves Prometheus metrics, which are off by default.
    pub fn metrics(self, address: SocketAddr) -> Self {
        Self { metrics: Some(address), ..self }
    }

    /// Recovers the state, opens the ports and returns. The node connects to its brokers in the background.
    pub fn start(self) -> Result<Node, NodeError> {
        fogfun_process::open_files::raise_limit();
        let start = self.load().map_err(NodeError)?;
        Ok(Node(Some(EmbeddedNode::start(start).map_err(|error| NodeError(error.to_string()))?)))
    }

    fn load(self) -> Result<StartOptions, String> {
        let Self { module, data, module_file, board, workers, page, metrics } = self;

        let mut profile = loading::board::load(&board)?;
        if let Some(workers) = workers {
            profile = profile.with_workers(workers).map_err(|errors| errors.to_string())?;
        }
        let board = loading::board::fit_to_hardware(&board, profile, &data);

        let module = fogfun_host::panics::locate(module);
        let file = ModuleFile::read(&module.built_in(), module_file.as_deref())?;
        let (name, text) = file.with("");
        let mut application = loading::link(module, &name, &text, &board, Some(&data))?;
        application.warnings.iter().for_each(|warning| log::warn!("{warning}"));

        // A `program` cannot run here: a node starts it through a hidden subcommand of its own binary, and
        // only `fogfun::run` provides that subcommand.
        if file.app.is_some()
            || application.endpoints.iter().any(|endpoint| matches!(endpoint.url, UrlTemplate::Program(_)))
        {
            let remedy = "use `urlPathTemplate`, or `fogfun::run`";
            return Err(format!("{name}: `fogfun::Node` cannot start a `program`; {remedy}"));
        }

        let review = file.complete(Review::default(), &data);
        review.warnings_of_node().for_each(|warning| log::warn!("{warning}"));
        application.edits = file.edits(&review);
        // If the directory is locked, another node runs there, so do not overwrite its stored schema.
        if let Some(declarations) = review.declarations_of_node()
            && !admin::is_locked(&data)
        {
            keep_declarations(&data, declarations).map_err(|error| error.to_string())?;
        }

        if is_of_first_version(&data) {
            loading::keep_first_client_ids(&mut application);
        }
        Ok(StartOptions { metrics, page, ..StartOptions::new(Arc::new(application), board, data) })
    }
}
