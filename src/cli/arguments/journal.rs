//! The options of the commands that read the journal.

use std::path::PathBuf;

use argh::FromArgs;

/// Show past invocations: the message, its cause, the state changes and what was sent.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "why",
    example = "{command_name} example/fridge kitchen\n{command_name} --since 02:00 --until 03:00 --find alarm"
)]
pub(in crate::cli) struct Why {
    /// a function type (namespace/name), optionally followed by an id (default: all functions)
    #[argh(positional)]
    pub(in crate::cli) address: Vec<String>,
    /// the earliest time: 02:00, yesterday, "yesterday 22:00", 3h (ago) or 2026-12-24T18:00
    #[argh(option)]
    pub(in crate::cli) since: Option<String>,
    /// the latest time, in the same forms
    #[argh(option)]
    pub(in crate::cli) until: Option<String>,
    /// only invocations with this text in a topic, a value, a state's name or an error, ignoring case, spaces
    /// and quotes
    #[argh(option)]
    pub(in crate::cli) find: Option<String>,
    /// show values as they are stored, instead of their first 1 KiB, their changed fields or a summary
    #[argh(switch)]
    pub(in crate::cli) full: bool,
    /// the maximum number of invocations (default: 10, or 1000 with --since)
    #[argh(option)]
    pub(in crate::cli) max: Option<usize>,
    /// delete this board's journal of invocations
    #[argh(switch)]
    pub(in crate::cli) erase: bool,
    /// the data directory (default: ./data; if no node has run there, the
    /// systemd service's /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(in crate::cli) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(in crate::cli) json: bool,
}

/// Rerun recorded function calls with this folder's code, and show which results differ.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "replay",
    example = "{command_name} --since yesterday --on pi@attic\n{command_name} --since 02:00 --save night.replay\n\
               {command_name} night.replay",
    note = "It publishes nothing and changes no state. The exit code is 1 if a result or a state differs."
)]
pub(in crate::cli) struct Replay {
    /// a file written by --save (default: the node's journal)
    #[argh(positional)]
    pub(in crate::cli) file: Option<PathBuf>,
    /// the earliest time: 02:00, yesterday, "yesterday 22:00", 3h (ago) or 2026-12-24T18:00
    #[argh(option)]
    pub(in crate::cli) since: Option<String>,
    /// the latest time, in the same forms
    #[argh(option)]
    pub(in crate::cli) until: Option<String>,
    /// read the journal of function calls from this board, over SSH
    #[argh(option)]
    pub(in crate::cli) on: Option<String>,
    /// write the calls to this new file, or with - to standard output, instead of running them
    #[argh(option)]
    pub(in crate::cli) save: Option<PathBuf>,
    /// store the new results in the file, as the expected ones
    #[argh(switch)]
    pub(in crate::cli) accept: bool,
    /// the module (default: module.yaml, else app.py)
    #[argh(option)]
    pub(in crate::cli) module: Option<PathBuf>,
    /// the data directory (default: ./data; if no node has run there, the
    /// systemd service's /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(in crate::cli) data: PathBuf,
}
