//! The options of `serve` and `flink`, the commands that run an application on Flink.

use std::path::PathBuf;

use argh::FromArgs;

/// Serve the application's functions to Flink StateFun. Stores nothing.
#[derive(FromArgs)]
#[argh(subcommand, name = "serve", example = "{command_name} module.yaml --listen 0.0.0.0:8000")]
pub(crate) struct Serve {
    /// the module file (default: the one built into your application, else module.yaml or app.py)
    #[argh(positional)]
    pub(crate) module: Option<PathBuf>,
    /// PORT (localhost only) or ADDRESS:PORT; there is no login (default: 8000)
    #[argh(option, default = "String::from(\"8000\")")]
    pub(crate) listen: String,
    /// the maximum size of a request in MiB; all running requests together may use four times as much
    /// (default: 64)
    #[argh(option, default = "64")]
    pub(crate) request_mib: usize,
    /// call the module's programs at these URLs of `replica`, comma-separated, instead of starting them
    #[argh(option)]
    pub(crate) replicas: Option<String>,
    /// the file with the secret of those replicas
    #[argh(option)]
    pub(crate) replica_secret: Option<PathBuf>,
}

/// Move the application, with its state and timers, to Flink StateFun.
#[derive(FromArgs)]
#[argh(subcommand, name = "flink", example = "{command_name} files flink/\n{command_name} move")]
pub(crate) struct Flink {
    #[argh(subcommand)]
    pub(crate) command: FlinkCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(crate) enum FlinkCommand {
    Files(FlinkFiles),
    Move(FlinkMove),
}

/// Create Flink's Kafka topics, and write Flink's module, its settings and a script that starts it.
#[derive(FromArgs)]
#[argh(subcommand, name = "files", example = "{command_name} flink/ --data /var/lib/fogfun")]
pub(crate) struct FlinkFiles {
    /// the directory for the files
    #[argh(positional)]
    pub(crate) directory: PathBuf,
    /// the module file (default: the running node's, else the one built into your application, else
    /// module.yaml or app.py)
    #[argh(positional)]
    pub(crate) module: Option<PathBuf>,
    /// prepare another attempt to move to Flink, which needs a new `name` in module.yaml, and list the
    /// remaining steps
    #[argh(switch)]
    pub(crate) again: bool,
    /// the URL at which Flink reaches `serve` (default: from the module, else http://functions:8000)
    #[argh(option)]
    pub(crate) functions: Option<String>,
    /// the data directory of the running node (default: ./data; if no node has run there, the
    /// systemd service's /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Send state and timers to Flink, and keep the node running as its gateway. This cannot be undone.
#[derive(FromArgs)]
#[argh(subcommand, name = "move", example = "{command_name} --data /var/lib/fogfun")]
pub(crate) struct FlinkMove {
    /// cancel a move and keep the application on the node; too late once Flink has all states
    #[argh(switch)]
    pub(crate) cancel: bool,
    /// drop the results that the node holds back because Flink's job restarted from an older checkpoint; stop
    /// that job first
    #[argh(switch)]
    pub(crate) discard: bool,
    /// confirm leaving behind the states that no function declares, resuming after the node was restored from
    /// a snapshot, or delivering the results from Flink that the node holds back
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory of the running node (default: data; the service's directory must be given
    /// explicitly, except with --cancel)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}
