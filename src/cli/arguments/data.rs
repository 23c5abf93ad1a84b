//! The options of `state`, `call`, `dlq` and `messages`, the commands that read and change stored data.

use std::path::PathBuf;

use argh::FromArgs;

/// Call a method of an object, and print its answer.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "call",
    example = "{command_name} home/pump cellar clear_fault\n{command_name} home/tank roof refill litres=50\n{command_name} home/meter reset --all-ids --yes"
)]
pub(crate) struct Call {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// the id, the method, and its arguments in order or as NAME=VALUE
    #[argh(positional)]
    pub(crate) words: Vec<String>,
    /// call each object that has a state, instead of one id
    #[argh(switch)]
    pub(crate) all_ids: bool,
    /// confirm --all-ids, or an id that has no state
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Show or change the state of functions.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "state",
    example = "{command_name} get example/fridge kitchen --data /var/lib/fogfun"
)]
pub(crate) struct State {
    #[argh(subcommand)]
    pub(crate) command: StateCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(crate) enum StateCommand {
    List(StateList),
    Get(StateGet),
    Set(StateSet),
    Delete(StateDelete),
    Rename(StateRename),
    Release(StateRelease),
    Export(StateExport),
    Import(StateImport),
}

/// List states in storage order, which is not alphabetical.
#[derive(FromArgs)]
#[argh(subcommand, name = "list", example = "{command_name} example/fridge --max 20")]
pub(crate) struct StateList {
    /// only this function type (namespace/name)
    #[argh(positional)]
    pub(crate) function_type: Option<String>,
    /// only this id
    #[argh(option)]
    pub(crate) id: Option<String>,
    /// only ids with this prefix
    #[argh(option)]
    pub(crate) prefix: Option<String>,
    /// only entries whose id or value contains this text, ignoring case
    #[argh(option)]
    pub(crate) find: Option<String>,
    /// continue after this key, which the previous page printed
    #[argh(option)]
    pub(crate) after: Option<String>,
    /// the maximum number of entries (default: 100)
    #[argh(option, default = "100")]
    pub(crate) max: u32,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(crate) json: bool,
}

/// Show the state of one id.
#[derive(FromArgs)]
#[argh(subcommand, name = "get", example = "{command_name} example/fridge kitchen statistics --json")]
pub(crate) struct StateGet {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// id
    #[argh(positional)]
    pub(crate) id: String,
    /// name of the state (default: all)
    #[argh(positional)]
    pub(crate) name: Option<String>,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(crate) json: bool,
}

/// Set one state. If the function is a class and the state is one of its fields, the object with this id
/// checks the value's type and publishes the value.
#[derive(FromArgs)]
#[argh(subcommand, name = "set", example = "{command_name} example/fridge kitchen alarms 42")]
pub(crate) struct StateSet {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// id
    #[argh(positional)]
    pub(crate) id: String,
    /// name of the state
    #[argh(positional)]
    pub(crate) name: String,
    /// the new value as text; for a custom type, the text is stored unchanged
    #[argh(positional)]
    pub(crate) value: String,
    /// bool, int, long, float, double, string, or namespace/name (default: the type of the current value)
    #[argh(option, long = "type")]
    pub(crate) value_type: Option<String>,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Remove an object (one id of a function type) with its states, timers and retained MQTT topics, or delete
/// one of its states. With --all-objects, remove all objects of a function type. With --all-ids, delete only
/// states: one or all of a function type.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "delete",
    example = "{command_name} example/fridge kitchen --yes\n{command_name} example/fridge kitchen statistics\n{command_name} example/fridge statistics --all-ids --yes\n{command_name} example/fridge --all-objects --yes"
)]
pub(crate) struct StateDelete {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// the id and optionally a state's name, or just the name with --all-ids; without a name, all their
    /// states are deleted
    #[argh(positional)]
    pub(crate) names: Vec<String>,
    /// for all ids of the function type
    #[argh(switch)]
    pub(crate) all_ids: bool,
    /// remove every object of the function type, with its timers, topics and entities
    #[argh(switch)]
    pub(crate) all_objects: bool,
    /// remove the object, or delete for all ids; without this switch the command only shows what it would
    /// delete
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Move a function type's states, timers and messages to a new type, or rename one state, for all ids.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "rename",
    example = "{command_name} example/fridge example/cooler\n{command_name} example/fridge alarms warnings"
)]
pub(crate) struct StateRename {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// the new function type; or the old and the new name of one state
    #[argh(positional)]
    pub(crate) names: Vec<String>,
    /// overwrite the states that exist under the new name already
    #[argh(switch)]
    pub(crate) replace: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Let a class run that waits because its state seems renamed, although it is not. Nothing is deleted.
#[derive(FromArgs)]
#[argh(subcommand, name = "release", example = "{command_name} home/light")]
pub(crate) struct StateRelease {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Print the objects of a function type as a table in CSV, with a row for each id and a column for each
/// field.
#[derive(FromArgs)]
#[argh(subcommand, name = "export", example = "{command_name} home/meter > meters.csv")]
pub(crate) struct StateExport {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// print JSON Lines
    #[argh(switch)]
    pub(crate) json: bool,
    /// write 0,5 for 0.5 and semicolons between the cells, for a spreadsheet in German or French
    #[argh(switch)]
    pub(crate) decimal_comma: bool,
}

/// Set fields of a class's objects from a table. Every row is checked before any is changed.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "import",
    example = "{command_name} home/meter tariffs.csv",
    note = "The node must be running."
)]
pub(crate) struct StateImport {
    /// function type, namespace/name
    #[argh(positional)]
    pub(crate) function_type: String,
    /// a file of CSV or JSON Lines with a column `id`, or - for standard input
    #[argh(positional)]
    pub(crate) file: String,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// only show what would change, with some old and new values
    #[argh(switch)]
    pub(crate) dry_run: bool,
}

/// Show, retry or drop dead letters: function, ingress and egress messages that could not be handled.
#[derive(FromArgs)]
#[argh(subcommand, name = "dlq", example = "{command_name} list --data /var/lib/fogfun")]
pub(crate) struct Dlq {
    #[argh(subcommand)]
    pub(crate) command: DlqCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(crate) enum DlqCommand {
    List(DlqList),
    Show(DlqShow),
    Retry(DlqRetry),
    Drop(DlqDrop),
    Add(DlqAdd),
}

/// List dead letters, oldest first for each id.
#[derive(FromArgs)]
#[argh(subcommand, name = "list", example = "{command_name} --id example/in --reason not-json --max 20")]
pub(crate) struct DlqList {
    /// only this function type (namespace/name); fogfun/session selects the messages that failed at an
    /// ingress or egress
    #[argh(option, long = "type")]
    pub(crate) function_type: Option<String>,
    /// only this function id, or the ingress or egress of this name
    #[argh(option)]
    pub(crate) id: Option<String>,
    /// only this kind of failure reason (such as not-json), or reasons that contain this text
    #[argh(option)]
    pub(crate) reason: Option<String>,
    /// continue after this key, which the previous page printed
    #[argh(option)]
    pub(crate) after: Option<String>,
    /// the maximum number of dead letters (default: 100)
    #[argh(option, default = "100")]
    pub(crate) max: u32,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(crate) json: bool,
}

/// Show one dead letter.
#[derive(FromArgs)]
#[argh(subcommand, name = "show", example = "{command_name} KEY --data /var/lib/fogfun")]
pub(crate) struct DlqShow {
    /// the key from `dlq list`
    #[argh(positional)]
    pub(crate) key: String,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(crate) json: bool,
}

/// Retry dead letters, for each address in the order in which they failed.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "retry",
    example = "{command_name} KEY\n{command_name} example/fridge/kitchen\n{command_name} --type example/fridge --yes"
)]
pub(crate) struct DlqRetry {
    /// a key from `dlq list`, or an address (namespace/name/id) for all its dead letters
    #[argh(positional)]
    pub(crate) key: Option<String>,
    /// only this function type (namespace/name); fogfun/session selects the messages that failed at an
    /// ingress or egress
    #[argh(option, long = "type")]
    pub(crate) function_type: Option<String>,
    /// only this function id, or the ingress or egress of this name
    #[argh(option)]
    pub(crate) id: Option<String>,
    /// only this kind of failure reason (such as not-json), or reasons that contain this text
    #[argh(option)]
    pub(crate) reason: Option<String>,
    /// act on all dead letters that match the filters; without this switch the command only counts them
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Delete dead letters permanently: by key, by address, or by filter.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "drop",
    example = "{command_name} KEY\n{command_name} example/fridge/kitchen\n{command_name} --id example/in --reason not-json --yes"
)]
pub(crate) struct DlqDrop {
    /// a key from `dlq list`, or an address (namespace/name/id) for all its dead letters
    #[argh(positional)]
    pub(crate) key: Option<String>,
    /// only this function type (namespace/name); fogfun/session selects the messages that failed at an
    /// ingress or egress
    #[argh(option, long = "type")]
    pub(crate) function_type: Option<String>,
    /// only this function id, or the ingress or egress of this name
    #[argh(option)]
    pub(crate) id: Option<String>,
    /// only this kind of failure reason (such as not-json), or reasons that contain this text
    #[argh(option)]
    pub(crate) reason: Option<String>,
    /// act on all dead letters that match the filters; without this switch the command only counts them
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Turn messages that keep failing into dead letters, so that later ones can pass. This applies to the
/// messages that a function answers with an error, or to the result that has been failing longest at an
/// HTTP egress or at an output to a function.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "add",
    example = "{command_name} example/notify",
    note = "The node must be running."
)]
pub(crate) struct DlqAdd {
    /// the function type, or the id of the egress
    #[argh(positional)]
    pub(crate) name: String,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}

/// Drop the messages that wait for a function or an egress.
#[derive(FromArgs)]
#[argh(subcommand, name = "messages", example = "{command_name} drop example/renamed --yes")]
pub(crate) struct Messages {
    #[argh(subcommand)]
    pub(crate) command: MessagesCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(crate) enum MessagesCommand {
    Drop(MessagesDrop),
}

/// Delete the messages that wait for a function, or the results that wait for an egress, permanently.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "drop",
    example = "{command_name} example/renamed --yes",
    note = "This includes the messages of a running call. States and timers are kept.\n\
            The function or egress may have been removed. For an egress the node must be\n\
            running. If a function and an egress share the name and messages wait for the\n\
            function, only the function's messages are deleted.\n\
            A name without a slash means a removed site, or a disconnected client of the\n\
            node's MQTT listener for which records wait. Its session and queue are deleted,\n\
            and the node must be running."
)]
pub(crate) struct MessagesDrop {
    /// function type or egress, namespace/name; or a site (a node that connects to this one) or an MQTT
    /// client id
    #[argh(positional)]
    pub(crate) function_type: String,
    /// only the messages for this id of the function (not for an egress, site or client)
    #[argh(option)]
    pub(crate) id: Option<String>,
    /// delete them; without this switch the command only counts them
    #[argh(switch)]
    pub(crate) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(crate) data: PathBuf,
}
