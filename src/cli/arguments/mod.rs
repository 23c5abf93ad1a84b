//! The commands and their options. The doc comments are the text of `--help`, and so of the tables in
//! docs/reference/commands.md. `BLESS=1 cargo test --lib cli::help` rewrites that page.

mod data;
mod deploy;
mod flink;
mod journal;

use std::path::PathBuf;

use argh::FromArgs;
use fogfun_core::compute::ComputeMode;

pub(super) use self::data::*;
pub(super) use self::deploy::*;
pub(super) use self::flink::*;
pub(super) use self::journal::*;

/// Run stateful functions on small boards, with MQTT in and out, exactly once.
#[derive(FromArgs)]
pub(super) struct CommandLine {
    #[argh(subcommand)]
    pub(super) command: Command,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(super) enum Command {
    New(New),
    Dev(Dev),
    Run(Run),
    Replica(Replica),
    Check(Check),
    Demo(Demo),
    State(State),
    Call(Call),
    Dlq(Dlq),
    Messages(Messages),
    Cluster(Cluster),
    Snapshot(Snapshot),
    Flink(Flink),
    Serve(Serve),
    Status(Status),
    Sites(Sites),
    Logs(Logs),
    Top(Top),
    Why(Why),
    Replay(Replay),
    Timers(Timers),
    Doctor(Doctor),
    Passwd(Passwd),
    Deploy(Deploy),
    Install(Install),
    Uninstall(Uninstall),
    #[cfg_attr(not(feature = "sim"), expect(dead_code, reason = "only the simulator reads the options"))]
    Sim(Sim),
}

/// Create an application with a test. If you are new to FogFun, use --app.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "new",
    example = "{command_name} --app home",
    note = "Without an option, the command writes a function with StateFun's SDK for Python,\n\
            and its module.yaml."
)]
pub(super) struct New {
    /// the directory to create; its name is also the namespace of the functions
    #[argh(positional)]
    pub(super) name: PathBuf,
    /// write a Python class as in the tutorial, or with --rust an object; neither needs a module.yaml
    #[argh(switch)]
    pub(super) app: bool,
    /// write the function in Rust instead of Python
    #[argh(switch)]
    pub(super) rust: bool,
    /// write the function in JavaScript instead of Python
    #[argh(switch)]
    pub(super) javascript: bool,
}

/// Run an application for development, and reload it when a file changes.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "dev",
    example = "{command_name}",
    note = "Type `TOPIC PAYLOAD` to publish a record. If the module names a local broker that\n\
            is not running, the command starts a temporary one. For any other broker it asks\n\
            you to choose --dry-run or --live. Without a terminal it runs as with --live."
)]
pub(super) struct Dev {
    /// the module file (default: the one built into your application, else module.yaml or app.py)
    #[argh(positional)]
    pub(super) module: Option<PathBuf>,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// serve the live page on PORT, ADDRESS or ADDRESS:PORT, or `off` (default: 127.0.0.1:8094)
    #[argh(option, default = "String::from(\"8094\")")]
    pub(super) page: String,
    /// a board profile: `server` to allow larger states and messages, or a TOML file (default: auto)
    #[argh(option, default = "String::from(\"auto\")")]
    pub(super) board: String,
    /// subscribe at the real broker, but only print the results; uses temporary data instead of --data
    #[argh(switch)]
    pub(super) dry_run: bool,
    /// publish results and the records that you type to the real broker, without asking
    #[argh(switch)]
    pub(super) live: bool,
}

/// Run a node until SIGTERM or SIGINT. It prints `ready` on stderr once the node runs.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "run",
    example = "{command_name} module.yaml --data /var/lib/fogfun --board rpi3bplus"
)]
pub(super) struct Run {
    /// the module file (default: the one built into your application, else module.yaml or app.py)
    #[argh(positional)]
    pub(super) module: Option<PathBuf>,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// a board profile: rpi4, server or another name, or a TOML file (default: auto, which limits SD card
    /// wear)
    #[argh(option, default = "String::from(\"auto\")")]
    pub(super) board: String,
    /// the number of worker threads (default: from the board profile)
    #[argh(option)]
    pub(super) workers: Option<u16>,
    /// where Rust functions run: `leader` (default), on `all` boards and cores, or `auto` by their cost
    #[argh(option, default = "ComputeMode::Leader")]
    pub(super) compute: ComputeMode,
    /// call the module's programs at these URLs of `replica`, comma-separated, instead of starting them
    #[argh(option)]
    pub(super) replicas: Option<String>,
    /// the file with the secret of those replicas
    #[argh(option)]
    pub(super) replica_secret: Option<PathBuf>,
    /// serve /metrics, /healthz and /readyz on PORT (localhost only) or ADDRESS:PORT (default: off)
    #[argh(option)]
    pub(super) metrics: Option<String>,
    /// serve the live page on PORT, ADDRESS or ADDRESS:PORT, or `off` (default: 127.0.0.1:8094, or the next
    /// free port, which the log shows)
    #[argh(option, default = "String::from(\"8094\")")]
    pub(super) page: String,
    /// write periodic snapshots to a directory or to s3://BUCKET/PREFIX
    #[argh(option)]
    pub(super) snapshots: Option<String>,
    /// the interval between snapshots; a snapshot is skipped if nothing changed (default: the variable
    /// FOGFUN_SNAPSHOTS_EVERY, or 1h)
    #[argh(option, default = "snapshot_interval()")]
    pub(super) every: String,
    /// the number of snapshots to keep; this node's older snapshots at --snapshots are deleted, including
    /// those of `snapshot create` (default: 24)
    #[argh(option, default = "24")]
    pub(super) keep: usize,
    /// the host names or addresses of the cluster's boards, comma-separated; may include this board
    #[argh(option)]
    pub(super) peers: Option<String>,
    /// the size of the cluster, including this board: 3, 5 or 7
    #[argh(option)]
    pub(super) boards: Option<usize>,
    /// the file with the cluster's key, created by `cluster key`
    #[argh(option)]
    pub(super) cluster_key: Option<PathBuf>,
    /// the port on which other boards reach this one (default: 7077)
    #[argh(option, default = "fogfun_host::cluster::CLUSTER_PORT")]
    pub(super) cluster_port: u16,
    /// time until a board with an empty data directory may replace an unreachable one (default: 10min)
    #[argh(option, default = "600", from_str_fn(seconds))]
    pub(super) replace_after: u64,
    /// time between comparisons of the boards' data, at least 3 s for each board; skipped if nothing changed
    /// (default: 10min)
    #[argh(option, default = "600", from_str_fn(seconds))]
    pub(super) compare_every: u64,
    /// exit with code 1 when another board takes over, instead of restarting as a standby
    #[argh(switch)]
    pub(super) exit_when_deposed: bool,
    /// run as the child process of `dev --dry-run`, on its temporary data
    #[argh(switch, hidden_help)]
    pub(super) for_dry_run: bool,
}

/// Serve the application's functions to a node that was started with --replicas. Stores nothing.
#[derive(FromArgs)]
#[argh(subcommand, name = "replica", example = "{command_name} --listen 0.0.0.0:8000 --secret replica.key")]
pub(super) struct Replica {
    /// the module file (default: the one built into your application, else module.yaml or app.py)
    #[argh(positional)]
    pub(super) module: Option<PathBuf>,
    /// PORT (localhost only) or ADDRESS:PORT (default: 8000)
    #[argh(option, default = "String::from(\"8000\")")]
    pub(super) listen: String,
    /// the file with the secret that a node must send; required unless --listen is on localhost
    #[argh(option)]
    pub(super) secret: Option<PathBuf>,
}

/// The environment variable with the interval between snapshots. It lets `deploy.env` set that interval, both
/// for a systemd service and for a Docker Swarm.
pub(super) const SNAPSHOT_INTERVAL_VARIABLE: &str = "FOGFUN_SNAPSHOTS_EVERY";

fn snapshot_interval() -> String {
    std::env::var(SNAPSHOT_INTERVAL_VARIABLE).unwrap_or_else(|_| "1h".to_owned())
}

/// Parses a number of seconds, or a duration with its unit.
fn seconds(text: &str) -> Result<u64, String> {
    let of_duration = || fogfun_module::parse_duration(text).map(|duration| duration.as_secs());
    let wrong = || "expected seconds, or a duration such as `10min` or `1h`".to_owned();
    text.parse().ok().or_else(of_duration).ok_or_else(wrong)
}

fn span(text: &str) -> Result<std::ops::Range<u64>, String> {
    let span = text.split_once("..").and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?));
    span.ok_or_else(|| {
        "expected two times in Unix milliseconds, as in `1800000000000..1800086400000`".to_owned()
    })
}

/// Check a module file and a board profile without starting a node.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "check",
    example = "{command_name} module.yaml --board rpi4",
    note = "It lists the classes with their topics, checks the certificates, and prints the same\n\
            warnings as `run`, on stderr.\n\
            With --start it fails if a program exits, does not answer within 60 s, or does not\n\
            serve a function or the new name of a rename."
)]
pub(super) struct Check {
    /// only print the module, with Kafka and Kinesis translated to MQTT
    #[argh(switch)]
    pub(super) translate: bool,
    /// only print the documents that app.py adds to the module
    #[argh(switch)]
    pub(super) wiring: bool,
    /// also start the module's programs, and ask them for the functions in `targets`
    #[argh(switch)]
    pub(super) start: bool,
    /// only print the module's endpoints, egresses, topics and schedules, as JSON
    #[argh(switch)]
    pub(super) describe: bool,
    /// like --describe, and list each schedule's first 5,000 ticks between two times in Unix milliseconds:
    /// AFTER..UNTIL
    #[argh(option, from_str_fn(span))]
    pub(super) ticks: Option<std::ops::Range<u64>>,
    /// the module file (default: the one built into your application, else module.yaml or app.py)
    #[argh(positional)]
    pub(super) module: Option<PathBuf>,
    /// a board profile: rpi4, server or another name, or a TOML file (default: auto, which limits SD card
    /// wear)
    #[argh(option, default = "String::from(\"auto\")")]
    pub(super) board: String,
    /// warn if changes in app.py affect the stored data in this directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Kill a node repeatedly and show that every event counts once. Needs no broker.
#[derive(FromArgs)]
#[argh(subcommand, name = "demo", example = "{command_name} --seconds 30 --kills 10")]
pub(super) struct Demo {
    /// kill nothing, publish 800 events a second for a minute, and say whether this board keeps up
    #[argh(switch)]
    pub(super) benchmark: bool,
    /// how long to publish events (default: 20; in a terminal the live page then keeps running until Ctrl-C)
    #[argh(option)]
    pub(super) seconds: Option<u64>,
    /// the number of simulated fridges, each with 20 events a second (default: 8)
    #[argh(option)]
    pub(super) fridges: Option<usize>,
    /// how many times to kill the node (default: once per four seconds)
    #[argh(option)]
    pub(super) kills: Option<u64>,
    /// the number of boards: 1, or 3 or 5 to show failover (default: 1)
    #[argh(option, default = "1")]
    pub(super) boards: usize,
    /// the MQTT QoS of records and results: 1 or 2 (default: 2)
    #[argh(option, default = "2")]
    pub(super) qos: u8,
    /// print plain lines, even on a terminal
    #[argh(switch)]
    pub(super) plain: bool,
    /// print only the result, as JSON
    #[argh(switch)]
    pub(super) json: bool,
}

/// Set up and manage a cluster of boards that fail over to each other.
#[derive(FromArgs)]
#[argh(subcommand, name = "cluster", example = "{command_name} key cluster.key")]
pub(super) struct Cluster {
    #[argh(subcommand)]
    pub(super) command: ClusterCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(super) enum ClusterCommand {
    Key(ClusterKey),
    Status(ClusterStatus),
    Recover(ClusterRecover),
    Add(ClusterAdd),
    Remove(ClusterRemove),
    HandOver(ClusterHandOver),
}

/// Show the active board and the standbys. Exits with 1 if none is active, 4 if a board is missing or has a
/// problem.
#[derive(FromArgs)]
#[argh(subcommand, name = "status", example = "{command_name} --data /var/lib/fogfun")]
pub(super) struct ClusterStatus {
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(super) json: bool,
}

/// Add two boards that are already running with empty data directories.
#[derive(FromArgs)]
#[argh(subcommand, name = "add", example = "{command_name} --data /var/lib/fogfun")]
pub(super) struct ClusterAdd {
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Remove two boards from the cluster permanently, or a lost board whose replacement is waiting.
#[derive(FromArgs)]
#[argh(subcommand, name = "remove", example = "{command_name} attic cellar --data /var/lib/fogfun")]
pub(super) struct ClusterRemove {
    /// the boards, as `cluster status` lists them
    #[argh(positional)]
    pub(super) names: Vec<String>,
    /// proceed even if the remaining boards cannot tolerate a failure
    #[argh(switch)]
    pub(super) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Make a standby the active board.
#[derive(FromArgs)]
#[argh(subcommand, name = "hand-over", example = "{command_name} cellar --data /var/lib/fogfun")]
pub(super) struct ClusterHandOver {
    /// the standby, as `cluster status` lists it
    #[argh(positional)]
    pub(super) name: String,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Continue from this board after most boards are lost. The last commits may be missing.
#[derive(FromArgs)]
#[argh(subcommand, name = "recover", example = "{command_name} --data /var/lib/fogfun")]
pub(super) struct ClusterRecover {
    /// confirm without a prompt that the other boards are powered off or permanently broken
    #[argh(switch)]
    pub(super) yes: bool,
    /// the data directory (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Create the secret key that all boards of a cluster share.
#[derive(FromArgs)]
#[argh(subcommand, name = "key", example = "{command_name} cluster.key")]
pub(super) struct ClusterKey {
    /// the file to create, readable only by its owner (default: print the key)
    #[argh(positional)]
    pub(super) file: Option<PathBuf>,
}

/// In place of a snapshot's file or directory, this names standard input or output.
pub(super) const STANDARD_STREAM: &str = "-";

/// Back up the whole state to one file, or restore it.
#[derive(FromArgs)]
#[argh(subcommand, name = "snapshot", example = "{command_name} create /mnt/backup --data /var/lib/fogfun")]
pub(super) struct Snapshot {
    #[argh(subcommand)]
    pub(super) command: SnapshotCommand,
}

#[derive(FromArgs)]
#[argh(subcommand)]
pub(super) enum SnapshotCommand {
    Create(SnapshotCreate),
    List(SnapshotList),
    Inspect(SnapshotInspect),
    Restore(SnapshotRestore),
}

/// Write a snapshot of a running or stopped node, and print the file name.
#[derive(FromArgs)]
#[argh(subcommand, name = "create", example = "{command_name} /mnt/backup --data /var/lib/fogfun")]
pub(super) struct SnapshotCreate {
    /// an existing directory, s3://BUCKET/PREFIX, or - for standard output (default: the current directory);
    /// if the node writes its own snapshots there, `run --keep` deletes this one too once it is among the
    /// oldest
    #[argh(positional, default = "String::from(\".\")")]
    pub(super) place: String,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// List snapshots, oldest first.
#[derive(FromArgs)]
#[argh(subcommand, name = "list", example = "{command_name} /mnt/backup")]
pub(super) struct SnapshotList {
    /// a directory, or s3://BUCKET/PREFIX (default: the current directory; with --on, that board's
    /// --snapshots)
    #[argh(positional)]
    pub(super) place: Option<String>,
}

/// Verify a snapshot and summarise its contents.
#[derive(FromArgs)]
#[argh(subcommand, name = "inspect", example = "{command_name} FILE")]
pub(super) struct SnapshotInspect {
    /// the file, s3://BUCKET/PREFIX/FILE, or - for standard input
    #[argh(positional)]
    pub(super) file: String,
}

/// Create a data directory from a snapshot. The original node must no longer be running.
#[derive(FromArgs)]
#[argh(subcommand, name = "restore", example = "{command_name} FILE --data /var/lib/fogfun")]
pub(super) struct SnapshotRestore {
    /// the file, s3://BUCKET/PREFIX/FILE, or - for standard input
    #[argh(positional)]
    pub(super) file: String,
    /// the data directory, which must hold no state (default: ./data)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Show whether the node is healthy, and what to do if it is not.
#[derive(FromArgs)]
#[argh(subcommand, name = "status", example = "{command_name} --data /var/lib/fogfun")]
pub(super) struct Status {
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// show every problem and every counter
    #[argh(switch)]
    pub(super) all: bool,
    /// print the full status as JSON
    #[argh(switch)]
    pub(super) json: bool,
    /// for health checks: exit with 0 if this board is a standby, or is active and not stalled; a changed
    /// program must have started successfully once
    #[argh(switch)]
    pub(super) healthy: bool,
    /// exit with 0 if this board runs alone, or is an up-to-date cluster member that can reach the active
    /// board; else print why not, and exit with 1
    #[argh(switch)]
    pub(super) ready: bool,
    /// exit with 0 if this board is the active one, else 1
    #[argh(switch)]
    pub(super) serves: bool,
}

/// Show the node's activity, updated every second. Press q to quit.
#[derive(FromArgs)]
#[argh(subcommand, name = "top", example = "{command_name} --data /var/lib/fogfun")]
pub(super) struct Top {
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// List the sites of a hub, the worst first.
#[derive(FromArgs)]
#[argh(subcommand, name = "sites", example = "{command_name} --on pi@hub")]
pub(super) struct Sites {
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(super) json: bool,
}

/// List schedules and delayed messages in the order in which they are due, or cancel a timer. Schedules need
/// a running node.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "timers",
    example = "{command_name} example/fridge kitchen\n{command_name} cancel home/door front still_open"
)]
pub(super) struct Timers {
    /// only messages to this function type (namespace/name) and id; or `cancel TYPE ID`, followed by the
    /// timer's method or token if the id has several
    #[argh(positional)]
    pub(super) address: Vec<String>,
    /// only messages to this id
    #[argh(option)]
    pub(super) id: Option<String>,
    /// continue after this key, which the previous page printed
    #[argh(option)]
    pub(super) after: Option<String>,
    /// the maximum number of messages (default: 20)
    #[argh(option, default = "20")]
    pub(super) max: u32,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
    /// print JSON
    #[argh(switch)]
    pub(super) json: bool,
}

/// Check this board and its connections, or accept a loss of data.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "doctor",
    example = "{command_name} module.yaml --data /var/lib/fogfun --board rpi3bplus"
)]
pub(super) struct Doctor {
    /// the module file (default: the one built into your application, else the running node's, else
    /// module.yaml or app.py)
    #[argh(positional)]
    pub(super) module: Option<PathBuf>,
    /// a board profile: rpi4, server or another name, or a TOML file (default: auto, which limits SD card
    /// wear)
    #[argh(option, default = "String::from(\"auto\")")]
    pub(super) board: String,
    /// print JSON
    #[argh(switch)]
    pub(super) json: bool,
    /// accept that storage lost data, rebuild a damaged database, and list what is lost; clears
    /// the status `degraded`
    #[argh(switch)]
    pub(super) accept: bool,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Add a user of the live page or the listener, or change a password.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "passwd",
    example = "{command_name} ada --data /var/lib/fogfun\n{command_name} lamp --file users --on pi@attic",
    note = "With --on USER@BOARD, the command changes the users of that board's live page.\n\
            Together with --file, it changes that file on all boards of the application."
)]
pub(super) struct Passwd {
    /// the user name
    #[argh(positional)]
    pub(super) name: String,
    /// remove the user
    #[argh(switch)]
    pub(super) delete: bool,
    /// the listener's `usersFile` (default: the users of the live page)
    #[argh(option)]
    pub(super) file: Option<PathBuf>,
    /// generate a random password and show it once; logins with it take little CPU time
    #[argh(switch)]
    pub(super) random: bool,
    /// the data directory (default: ./data; if no node has run there, the systemd service's
    /// /var/lib/fogfun)
    #[argh(option, default = "PathBuf::from(\"data\")")]
    pub(super) data: PathBuf,
}

/// Run an application as a systemd service, or update it. Needs root.
#[derive(FromArgs)]
#[argh(subcommand, name = "install", example = "sudo {command_name} thermostat")]
pub(super) struct Install {
    /// the application's folder (default: only create the service, for /etc/fogfun/module.yaml)
    #[argh(positional)]
    pub(super) folder: Option<PathBuf>,
    /// a file of NAME=value lines with the variables for this version (default: keep the installed version's)
    #[argh(option, arg_name = "file")]
    pub(super) variables: Option<PathBuf>,
    /// let functions use GPIO, I2C, SPI and serial ports
    #[argh(switch)]
    pub(super) hardware: bool,
    /// only print the steps
    #[argh(switch)]
    pub(super) dry_run: bool,
    /// install the files under this directory instead of /, and do not change users or systemd
    #[argh(option)]
    pub(super) root: Option<PathBuf>,
}

/// Remove the systemd service and the installed folder. Keeps the data, /etc/fogfun and the system user.
#[derive(FromArgs)]
#[argh(subcommand, name = "uninstall", example = "sudo {command_name} --dry-run")]
pub(super) struct Uninstall {
    /// only print the steps
    #[argh(switch)]
    pub(super) dry_run: bool,
    /// the directory that was given to `install --root`
    #[argh(option)]
    pub(super) root: Option<PathBuf>,
}

/// Test FogFun itself in a deterministic simulation with injected faults.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "sim",
    example = "{command_name} --minutes 5\n{command_name} --plant acknowledges-before-sync"
)]
#[cfg_attr(not(feature = "sim"), expect(dead_code, reason = "only the simulator reads the options"))]
pub(super) struct Sim {
    /// the number of seeds (default: 1000, or unlimited with --minutes)
    #[argh(option)]
    pub(super) seeds: Option<u64>,
    /// the first seed (default: 0); if you give --seed without --seeds or --minutes, only this seed runs
    #[argh(option)]
    pub(super) seed: Option<u64>,
    /// stop after this many minutes
    #[argh(option)]
    pub(super) minutes: Option<u32>,
    /// the number of boards: 1, 3, 5 or 7 (default: 1)
    #[argh(option)]
    pub(super) boards: Option<usize>,
    /// where functions run: leader, all or auto (default: leader)
    #[argh(option)]
    pub(super) compute: Option<ComputeMode>,
    /// only this workload: counting, trees, growth, timers, damage, hangs, programs, schedules, downtime,
    /// kafka, listener, lamps, http, questions, readings, sizes, bursts, order, database or slow-peers
    #[argh(option)]
    pub(super) workload: Option<String>,
    /// records per run (default: set by the workload)
    #[argh(option)]
    pub(super) records: Option<u64>,
    /// kinds of faults to disable, comma-separated
    #[argh(option)]
    pub(super) without: Option<String>,
    /// inject a known bug to check that it is detected; an unknown name lists all of them
    #[argh(option)]
    pub(super) plant: Option<String>,
    /// print only the result, as JSON
    #[argh(switch)]
    pub(super) json: bool,
}
