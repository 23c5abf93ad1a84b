//! What a board reports about itself. `survey.sh` prints one fact a line, as a key and its value.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::probes::{NotReady, StatusOutcome, readiness};
use fogfun_core::admin::{ConnectorStatus, ProgramState, Status};
use fogfun_core::support::DataFeatures;

use super::mounts::name_in_folder;
use super::network::NetworkFacts;
use crate::cli::commands::deploy::settings::membership::DeployedSiteInfo;
use crate::cli::commands::deploy::settings::{assignment, name_from};
use crate::cli::commands::deploy::versions::InstalledVersions;
use crate::cli::commands::deploy::watch::Baseline;

/// What `deploy` has found out about one board. A field is `None` if the board does not have that thing, or
/// it could not be read.
#[derive(Default)]
pub(crate) struct BoardFacts {
    /// The board's SSH destination as the user wrote it, such as `pi@attic`.
    pub(crate) login: String,
    /// The host name to which ssh connects.
    pub(crate) host: String,
    /// The name that the board gives itself.
    pub(crate) hostname: Option<String>,
    /// The address at which ssh has reached the board, if other machines can use that.
    address: Option<String>,
    other_addresses: Vec<String>,
    /// The hosts of the other boards that this one cannot resolve.
    pub(crate) unresolved: Vec<String>,
    pub(crate) architecture: Option<String>,
    pub(crate) free_mib: Option<u64>,
    /// The mount points, apart from `/`.
    pub(crate) mounts: Vec<String>,
    /// The directories that the board's own settings exempt from the sandbox of FogFun's systemd unit.
    pub(crate) unprotected: Vec<String>,
    /// The settings of that sandbox that the board's own settings turn off, such as `ProtectHome`.
    pub(crate) lifted_settings: Vec<String>,
    /// The Debian package names of the software that is installed and works on the board.
    pub(crate) packages: Vec<String>,
    /// Whether the `docker` command is missing, and this system ships it in the separate package
    /// `docker-cli`.
    pub(crate) lacks_docker_cli: bool,
    /// The TCP ports at which any process listens, apart from the node of the Swarm stack.
    pub(crate) ports: Vec<u16>,
    /// Those of `ports` that an update can take over: the ports of the service's node, or of the stack's
    /// Mosquitto.
    deployed_ports: Vec<u16>,
    pub(crate) network: NetworkFacts,
    /// The board's time zone, and the variables of `/etc/default/fogfun`.
    pub(crate) variables: Vec<(String, String)>,
    /// Keys and passwords, as `name=value`.
    secrets: Vec<String>,

    /// The time and commit of the installed FogFun's build; a newer build compares greater. `None` if pip
    /// built it.
    pub(crate) build: Option<String>,
    /// Whether a node runs here that is too old to form a cluster with this version.
    pub(crate) is_too_old: bool,
    pub(crate) runner: Option<RuntimeEnvironment>,
    /// Why the Swarm runs no container here.
    pub(crate) stack_error: Option<String>,
    /// Whether FogFun runs as a service here although a Swarm is wanted, or the reverse.
    pub(crate) has_other_mode: bool,
    /// Whether the systemd service has stored state.
    pub(crate) has_data: bool,
    /// The size of the cluster, from the node's option `--boards`.
    pub(crate) boards: Option<usize>,
    /// The application's name, or the namespaces of one that was installed by hand.
    pub(crate) names: Vec<String>,
    /// The digest of the bundle that runs.
    pub(crate) version: Option<String>,
    /// Whether the node runs the version that is being deployed.
    pub(crate) runs_staged: bool,
    /// Whether an interrupted run of `deploy` changed the board and did not clean up.
    pub(crate) is_unfinished: bool,
    /// The snapshot that an interrupted run restored here, as it was given to `--restore`.
    pub(crate) restored: Option<String>,
    /// Whether the application's pip packages were installed for another Python version than the board's.
    pub(crate) has_lost_packages: bool,
    /// Whether this version's environment variables are in a shared file outside its directory, which another
    /// version may have overwritten.
    pub(crate) lacks_own_variables: bool,
    pub(crate) deployed: StoredDeployState,
    pub(crate) node: NodeFacts,
    pub(crate) swarm: SwarmFacts,
}

/// Where a board's FogFun runs.
pub(crate) enum RuntimeEnvironment {
    Service { program: String },
    Container { id: String },
}

/// What earlier runs of `deploy` have stored on the board.
#[derive(Default)]
pub(crate) struct StoredDeployState {
    /// A counter that grows with each deployed version. It is zero on a new board, and on one that an older
    /// `deploy` set up.
    pub(crate) serial: u64,
    /// The file `variables` of the bundle.
    pub(crate) variables: Option<String>,
    /// The paths of the files in the version's folder. In a Swarm, the secret ones are not among them.
    pub(crate) folder: Vec<String>,
    /// The secret files, each by its path in the folder.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    pub(crate) snapshots: Option<String>,
    pub(crate) peers: Option<String>,
    /// Whether the Swarm stack runs `fogfun replica` on every board, so that all boards run functions.
    pub(crate) has_replicas: bool,
    /// Whether the stack has Mosquitto.
    pub(crate) has_mosquitto: bool,
    pub(crate) module: Option<String>,
    /// The YAML documents that the Python application has added to module.yaml.
    pub(crate) wiring: Option<String>,
    /// The classes, fields and methods of the Python application that last ran, as JSON.
    pub(crate) declarations: Option<String>,
    /// Set until the running version was seen to work (see `watch`). It holds the failures and load of the
    /// last working version, against which the running one is judged.
    pub(crate) unproven: Option<Baseline>,
    /// The baseline (the known failures) against which the last working version was judged to work.
    pub(crate) passed: Baseline,
    pub(crate) versions: InstalledVersions,
    pub(crate) membership: DeployedSiteInfo,
}

#[derive(Default)]
pub(crate) struct SwarmFacts {
    /// The board's id in its Swarm.
    pub(crate) id: Option<String>,
    /// The machines of the Swarm. It is empty unless this board is a manager.
    pub(crate) machines: Vec<SwarmMachine>,
    /// The digest of the deployed stack.
    pub(crate) stack: Option<String>,
    volumes: Vec<String>,
    pub(crate) is_by_hand: bool,
    /// The addresses of the Swarm's managers, including those that are down.
    pub(crate) addresses: Vec<Ipv4Addr>,
    /// Whether an interrupted run still keeps the devices from this board's Mosquitto.
    pub(crate) holds_devices: bool,
    /// Whether the Swarm has no service for Mosquitto, whatever version the board has recorded.
    pub(crate) lacks_mosquitto: bool,
}

pub(crate) struct SwarmMachine {
    pub(crate) id: String,
    pub(crate) hostname: String,
    pub(crate) is_up: bool,
}

/// What a rollout needs from a node's status.
#[derive(Default)]
pub(crate) struct NodeFacts {
    pub(crate) role: ClusterRole,
    /// Why the running node is not ready.
    pub(crate) obstacle: Option<String>,
    pub(crate) has_idle_program: bool,
    /// Whether a program keeps crashing.
    pub(crate) is_failing: bool,
    pub(crate) is_connected: bool,
    pub(crate) cluster: Option<u64>,
    /// The number of the cluster's voters, and how many of them this board reaches, including itself.
    pub(crate) voters: usize,
    pub(crate) reached: usize,
    /// The host name of the active board.
    pub(crate) active: Option<String>,
    pub(crate) status: Option<Box<Status>>,
}

/// A node's role in its cluster. `deploy` updates boards in the order of these variants.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClusterRole {
    #[default]
    Stopped,
    /// The node is running, but is not ready, so it does not count towards a majority.
    Waiting,
    Standby,
    Active,
}

/// A function program that was started this many times and accepts no calls counts as broken.
const STARTS_MAX: u64 = 4;

impl BoardFacts {
    pub(crate) fn parse(login: &str, answer: &str) -> Self {
        let mut facts = Self { login: login.to_owned(), host: login.to_owned(), ..Self::default() };
        facts.note(answer);
        facts
    }

    pub(crate) fn note(&mut self, answer: &str) {
        let lines = answer.lines().filter_map(|line| line.split_once(' '));
        for (key, value) in lines.filter(|(_, value)| !value.is_empty()) {
            self.note_machine(key, value);
            self.note_installation(key, value);
            self.network.note(key, value);
            self.deployed.note(key, value);
            self.swarm.note(key, value);
        }
    }

    fn note_machine(&mut self, key: &str, value: &str) {
        match key {
            "hostname" => self.hostname = Some(value.to_owned()),
            "address" => self.address = Some(value.to_owned()),
            "other-address" => self.other_addresses.push(value.to_owned()),
            "unresolved" => self.unresolved.push(value.to_owned()),
            "architecture" => self.architecture = Some(value.to_owned()),
            "free-kib" => {
                let mib = value.parse::<u64>().ok().map(|kib| kib / 1024);
                self.free_mib = self.free_mib.into_iter().chain(mib).min();
            }
            "mount" => self.mounts.push(value.to_owned()),
            "unprotected" => self.unprotected.push(value.to_owned()),
            "lifted" => self.lifted_settings.push(value.to_owned()),
            "has" => self.packages.push(value.to_owned()),
            "lacks-docker-cli" => self.lacks_docker_cli = true,
            "port" => self.ports.extend(value.parse::<u16>().ok()),
            "own-port" => self.ports.retain(|port| value.parse() != Ok(*port)),
            "deployed-port" => self.deployed_ports.extend(value.parse::<u16>().ok()),
            "variable" => self.variables.extend(assignment(value)),
            "secret" => self.secrets.push(value.to_owned()),
            _ => {}
        }
    }

    fn note_installation(&mut self, key: &str, value: &str) {
        match key {
            "build" => self.build = Some(value.to_owned()),
            "running" => {
                let features = value.rsplit_once(" features ").and_then(|(_, count)| count.parse().ok());
                self.is_too_old = DataFeatures(features.unwrap_or(0)) < DataFeatures::LAST_RELEASE;
            }
            "program" => self.runner = Some(RuntimeEnvironment::Service { program: value.to_owned() }),
            "container" => self.runner = Some(RuntimeEnvironment::Container { id: value.to_owned() }),
            "stack-error" => self.stack_error = Some(value.to_owned()),
            "other-mode" => self.has_other_mode = true,
            "data" => self.has_data = true,
            "boards" => self.boards = value.parse().ok(),
            "name" => self.names.push(name_from(value)),
            "version" => self.version = Some(value.to_owned()),
            "runs-staged" => self.runs_staged = true,
            "unfinished" => self.is_unfinished = true,
            "restored" => self.restored = Some(value.to_owned()),
            "lost-packages" => self.has_lost_packages = true,
            "lacks-own-variables" => self.lacks_own_variables = true,
            "status" => self.node = Status::decode(value).map(NodeFacts::new).unwrap_or_default(),
            "starting" if self.node.obstacle.is_none() => {
                self.node.obstacle = Some("the container has not passed its health check".to_owned());
            }
            _ => {}
        }
    }

    /// Returns the board's address, or else the name by which ssh reaches it.
    pub(crate) fn address(&self) -> &str {
        self.address.as_deref().unwrap_or(&self.host)
    }

    pub(crate) fn has_address(&self, address: &str) -> bool {
        self.address() == address || self.other_addresses.iter().any(|other| other == address)
    }

    pub(crate) fn ipv4_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.address.iter().chain(&self.other_addresses).filter_map(|address| address.parse().ok())
    }

    /// Whether a program that `deploy` does not manage listens on this port.
    pub(crate) fn has_foreign_port(&self, port: u16) -> bool {
        self.ports.contains(&port) && !self.deployed_ports.contains(&port)
    }

    /// Whether a cluster or a Swarm may know this board as `name`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.hostname.as_deref() == Some(name) || self.host == name || self.has_address(name)
    }

    pub(crate) fn has(&self, package: &str) -> bool {
        self.packages.iter().any(|name| name == package)
    }

    pub(crate) fn has_architecture(&self, architecture: &str) -> bool {
        self.architecture.as_deref() == Some(architecture)
    }

    pub(crate) fn secret(&self, name: &str) -> Option<&str> {
        let secret = self.secrets.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        secret.filter(|secret| !secret.is_empty())
    }

    pub(crate) fn has_application(&self) -> bool {
        !self.names.is_empty()
    }

    /// Whether the service, or the stack `name`, has a data directory here.
    pub(crate) fn has_state(&self, name: &str) -> bool {
        self.has_data || self.swarm.volumes.contains(&format!("{name}_data"))
    }

    /// Whether the Mosquitto of the stack `name` has its volume here.
    pub(crate) fn has_broker(&self, name: &str) -> bool {
        self.swarm.volumes.contains(&format!("{name}_broker"))
    }
}

impl StoredDeployState {
    fn note(&mut self, key: &str, value: &str) {
        let bytes = |encoded: &str| BASE64_STANDARD.decode(encoded).ok();
        let text = || bytes(value).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        match key {
            "serial" => self.serial = value.parse().unwrap_or_default(),
            "deployed-variables" => self.variables = text(),
            "file" => {
                let (content, path) = value.split_once(' ').unwrap_or_default();
                self.files.extend(name_in_folder(path).map(str::to_owned).zip(bytes(content)));
            }
            "in-folder" => self.folder.push(value.to_owned()),
            "wiring" => self.wiring = text(),
            "snapshots" => self.snapshots = Some(value.to_owned()),
            "peers" => self.peers = Some(value.to_owned()),
            "mosquitto" => self.has_mosquitto = true,
            "replicas" => self.has_replicas = true,
            "module" => self.module = text(),
            "declarations" => self.declarations = text(),
            "unproven" => self.unproven = text().map(|text| Baseline::decode(&text)),
            "passed" => self.passed = Baseline::decode(&text().unwrap_or_default()),
            "kept" => self.versions.note_kept(value),
            "unproven-version" => self.versions.note_unproven(value),
            _ => self.membership.note(key, value),
        }
    }
}

impl SwarmFacts {
    fn note(&mut self, key: &str, value: &str) {
        match (key, &value.split(' ').collect::<Vec<_>>()[..]) {
            ("node", _) => self.id = Some(value.to_owned()),
            ("machine", &[state, id, hostname]) => self.machines.push(SwarmMachine {
                id: id.to_owned(),
                hostname: hostname.to_owned(),
                is_up: state == "Ready",
            }),
            ("stack", _) => self.stack = Some(value.to_owned()),
            ("volume", _) => self.volumes.push(value.to_owned()),
            ("manager-address", _) => self.addresses.extend(value.parse::<Ipv4Addr>().ok()),
            ("lacks-mosquitto", _) => self.lacks_mosquitto = true,
            ("holds-devices", _) => self.holds_devices = true,
            ("by-hand", _) => self.is_by_hand = true,
            _ => {}
        }
    }

    pub(crate) fn is_manager(&self) -> bool {
        !self.machines.is_empty()
    }
}

impl SwarmMachine {
    pub(crate) fn is(&self, board: &BoardFacts) -> bool {
        board.swarm.id.as_ref() == Some(&self.id)
    }
}

impl NodeFacts {
    pub(crate) fn new(status: Status) -> Self {
        let idle = status.node.programs.iter().find(|program| program.state != ProgramState::Serving);
        let mut node = Self {
            obstacle: idle.map(|program| format!("`{}` is not accepting calls", program.program)),
            has_idle_program: idle.is_some(),
            is_failing: idle.is_some_and(|program| program.starts >= STARTS_MAX),
            is_connected: status.connectors().all(ConnectorStatus::is_connected),
            status: Some(Box::new(status.clone())),
            ..Self::default()
        };
        if let Some(cluster) = &status.node.cluster {
            node.cluster = cluster.number;
            node.voters = cluster.boards.len();
            node.reached = node.voters.saturating_sub(cluster.away.len());
            node.active.clone_from(&cluster.serves);
        }
        let is_active = status.node.serving;
        let readiness = readiness(&StatusOutcome::Answered(Box::new(status)));
        node.role = match readiness {
            _ if is_active => ClusterRole::Active,
            Ok(_) | Err(NotReady::ProgramNeverServed(_)) => ClusterRole::Standby,
            Err(_) => ClusterRole::Waiting,
        };
        node.obstacle = node.obstacle.or(readiness.err().map(|why| why.to_string()));
        node
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.role != ClusterRole::Stopped && self.obstacle.is_none()
    }
}

pub(crate) fn active(boards: &[BoardFacts]) -> Option<&BoardFacts> {
    boards.iter().find(|board| board.node.role == ClusterRole::Active)
}

/// Returns the board that has the latest settings. Another one may have missed a deployment.
pub(crate) fn newest(boards: &[BoardFacts]) -> Option<&BoardFacts> {
    let rank =
        |board: &&BoardFacts| (board.deployed.serial, board.deployed.variables.is_some(), board.node.role);
    boards.iter().filter(|board| board.has_application()).max_by_key(rank)
}
