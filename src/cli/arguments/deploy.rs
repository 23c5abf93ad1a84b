//! The options of `deploy` and `logs`.

use std::net::Ipv4Addr;

use argh::FromArgs;

/// Install this folder's application on boards over SSH, or update it there.
#[derive(FromArgs)]
#[argh(
    subcommand,
    name = "deploy",
    example = "{command_name} pi@attic\n{command_name} --swarm pi@attic pi@cellar pi@kitchen\n{command_name}\n{command_name} north south",
    note = "The file deploy.conf remembers the boards and options, so an update needs no arguments.\n\
            Write variables for the boards, such as BROKER=nas, into deploy.env.\n\
            Each site keeps these two files and its passwords in its own folder, such as sites/north."
)]
pub(in crate::cli) struct Deploy {
    /// the boards, written as for ssh: one, or 3, 5 or 7 for a cluster, which grows if you name more later;
    /// or the names of sites
    #[argh(positional)]
    pub(in crate::cli) boards: Vec<String>,
    /// deploy to each site that has a folder sites/NAME
    #[argh(switch)]
    pub(in crate::cli) all: bool,
    /// run a Docker Swarm on three or five boards, instead of services
    #[argh(switch)]
    pub(in crate::cli) swarm: bool,
    /// in a Swarm, run the functions on every board instead of only the active one
    #[argh(switch)]
    pub(in crate::cli) replicas: bool,
    /// make the boards the MQTT broker, in place of Mosquitto
    #[argh(switch)]
    pub(in crate::cli) listener: bool,
    /// keep this unused IPv4 address on a board that serves, so that devices need only one; it implies
    /// --listener
    #[argh(option, from_str_fn(parse_address))]
    pub(in crate::cli) address: Option<Ipv4Addr>,
    /// the folder with FogFun's `*.deb` or `fogfun-python-*.oci.tar` (default: target/dist and target/debian,
    /// if this FogFun is installed inside its clone)
    #[argh(option)]
    pub(in crate::cli) release: Option<String>,
    /// write hourly snapshots below this directory of the boards, under the application's name, or to
    /// s3://BUCKET/PREFIX
    #[argh(option)]
    pub(in crate::cli) snapshots: Option<String>,
    /// remove a variable, a secret file, `snapshots`, `replicas`, `listener` or `address` from the boards;
    /// deleting it from this folder is not enough
    #[argh(option, arg_name = "name")]
    pub(in crate::cli) unset: Vec<String>,
    /// return to the last working version, with its variables
    #[argh(switch)]
    pub(in crate::cli) back: bool,
    /// with --back, do not ask if that version lacks fields that have stored values
    #[argh(switch)]
    pub(in crate::cli) yes: bool,
    /// count the version as working, even if its calls fail or stop
    #[argh(switch)]
    pub(in crate::cli) accept: bool,
    /// allow the boards to move to another site, or to log in to a named broker as another user
    #[argh(switch)]
    pub(in crate::cli) new_user: bool,
    /// skip this unreachable board; the service may pause while the others restart
    #[argh(option, arg_name = "board")]
    pub(in crate::cli) without: Vec<String>,
    /// start boards that have no state from this snapshot, or from the newest in this directory
    #[argh(option, arg_name = "file")]
    pub(in crate::cli) restore: Option<String>,
    /// only check, and print the steps
    #[argh(switch)]
    pub(in crate::cli) dry_run: bool,
    /// only print the stack file that the Swarm runs, as JSON
    #[argh(switch)]
    pub(in crate::cli) print_stack: bool,
}

fn parse_address(text: &str) -> Result<Ipv4Addr, String> {
    text.parse()
        .map_err(|_| "expected an IPv4 address such as 192.168.1.60, without a port or a mask".to_owned())
}

/// Show the log of the service or its container. On a terminal, follow it until Ctrl-C.
#[derive(FromArgs)]
#[argh(subcommand, name = "logs", example = "{command_name} --on pi@attic")]
pub(in crate::cli) struct Logs {
    /// show the log of this board or site, over SSH (default: this machine)
    #[argh(option, arg_name = "board")]
    pub(in crate::cli) on: Option<String>,
    /// the number of earlier lines (default: 50)
    #[argh(option, short = 'n', default = "50")]
    pub(in crate::cli) lines: u32,
    /// follow the log even if the output is a pipe or a file
    #[argh(switch, short = 'f')]
    pub(in crate::cli) follow: bool,
}
