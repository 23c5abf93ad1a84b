//! Loads the application of the current folder as the boards will, and finds out what it needs from them.

pub(crate) mod broker;
pub(crate) mod build;
pub(crate) mod bundle;
mod cross;
pub(crate) mod difference;
pub(crate) mod listener;
pub(crate) mod outline;
pub(crate) mod release;
pub(crate) mod sdk;
pub(crate) mod users;
pub(crate) mod values;

use std::fs;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Component, Path, PathBuf};

use fogfun_core::admin::SuspectedRename;
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::TypeName;
use fogfun_core::value::text::decode_whole;
use fogfun_disk::files::read_small;
use fogfun_disk::files::read_small_text;
use fogfun_host::users::random_password;
use fogfun_module::Specification;
use fogfun_module::users::PasswordFile;
use fogfun_mqtt::listener::ListenerConfig;

use self::broker::{OF_STACK, lacks_login, with_login};
use self::difference::{ChangeEffect, Difference};
use self::listener::{DEVICES_USER, DEVICES_USERS};
use self::outline::{CREDENTIALS, ModuleSummary};
use self::sdk::{PROTOBUF, SdkPackages};
use self::users::{UserList, UserLists};
use self::values::{ACCESS_LIST, DEVICES_PASSWORD, REMOVED_BROKER, StoredSettings};
use super::BackendChoice;
use super::board::facts::{BoardFacts, newest};
use super::settings::membership::DeployedSiteInfo;
use super::settings::{DeploySettings, LISTENER, name_from};
use crate::cli::Failure;
use crate::cli::application::cargo;
use crate::cli::application::env_file::{VARIABLES_FILE, Variables, is_portable};
use crate::cli::application::load::is_this_machine;
use crate::cli::application::temporary::TemporaryDirectory;
use crate::loading::module_file::ModuleFile;
use crate::loading::review::{Review, keep_declarations};

#[derive(Default)]
pub(crate) struct Application {
    pub(crate) name: String,
    pub(crate) folder: PathBuf,
    pub(crate) origin: VersionSource,
    pub(crate) membership: DeployedSiteInfo,
    /// The name of the binary of the application's Cargo package; `None` if it has no Rust code.
    pub(crate) package: Option<String>,
    /// Whether the node starts programs for its functions, such as Python.
    pub(crate) has_programs: bool,
    pub(crate) has_dockerfile: bool,
    /// The Debian packages that a board needs to run the application as a systemd service.
    pub(crate) system_packages: Vec<&'static str>,
    /// This computer's StateFun SDK and protobuf for Python, which a systemd deployment copies to the boards.
    pub(crate) sdk: Option<SdkPackages>,
    /// The user's variables, from the folder or from an earlier run.
    pub(crate) variables: Variables,
    /// The variables that `deploy` derives from the boards, such as `BROKER` and `TZ`.
    pub(crate) derived: Variables,
    /// For `--back` of a Rust application: the version under which the boards have stored its binary.
    pub(crate) kept_version: Option<String>,
    /// The directory or bucket for the snapshots.
    pub(crate) snapshots: Option<String>,
    /// The `--peers` of a cluster of systemd services.
    pub(crate) peers: Option<String>,
    /// Whether the Swarm stack runs `fogfun replica` on every board, so that all boards run functions.
    pub(crate) has_replicas: bool,
    /// The topics, logins and files that module.yaml uses. For a version fetched from a board, only a Swarm's
    /// secret files are listed.
    pub(crate) outline: ModuleSummary,
    /// The lists of users to deploy: those on the boards, plus the folder's new users and passwords.
    pub(crate) user_lists: UserLists,
    pub(crate) changes_of_users: Vec<Difference>,
    /// The port of a broker that the module expects on the node's own machine.
    pub(crate) local_broker: Option<u16>,
    /// Whether `--listener` makes the boards the broker.
    pub(crate) has_listener: bool,
    /// The module's own listener, or the one that `--listener` has added.
    pub(crate) listener: Option<ListenerConfig>,
    /// The password of the user `devices` at a listener that `--listener` has added.
    pub(crate) devices_password: Option<String>,
    pub(crate) shared_address: Option<Ipv4Addr>,
    /// The ports at which other machines reach the node.
    pub(crate) ports: Vec<u16>,
    /// The address of the stack's Mosquitto, if the application needs one.
    pub(crate) mosquitto: Option<String>,
    /// The logins that the module uses at the stack's Mosquitto, as `user:password`.
    pub(crate) logins: Vec<String>,
    /// A rewritten `module.yaml` for the boards, with the listener or the login for the stack's Mosquitto.
    pub(crate) module: Option<String>,
    /// The function types, ingresses and egresses that module.yaml names, including the old names in renames.
    pub(crate) names: Vec<String>,
    /// The namespaces whose functions an endpoint serves.
    pub(crate) namespaces: Vec<String>,
    /// Warnings about the effect of the code changes on the stored data, and about omissions in module.yaml.
    pub(crate) warnings: Vec<String>,
    /// The stored names that seem renamed since the code that last ran on the boards.
    pub(crate) suspects: Vec<SuspectedRename>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum VersionSource {
    #[default]
    Folder,
    /// The earlier version that `deploy --back` fetched from a board.
    Previous,
    /// The version that a Swarm already runs, deployed again with a changed list of users.
    Running { version: String },
}

impl Application {
    /// Loads the application in the current folder, with the variables and files that it will have on the
    /// boards. `own` has the folder's variables, and `kept` the settings that only the boards have.
    pub(crate) fn load(
        settings: &DeploySettings,
        own: Variables,
        kept: &StoredSettings,
        boards: &[BoardFacts],
    ) -> Result<Self, Failure> {
        let shared_address = settings.shared_address.or(kept.shared_address);
        let mut application = Self {
            folder: PathBuf::from("."),
            package: cargo::binary_name(Path::new("")),
            has_dockerfile: settings.site.find("Dockerfile").exists(),
            system_packages: system_packages(),
            variables: kept.variables.clone().into_iter().chain(own).collect(),
            has_replicas: settings.has_replicas || kept.has_replicas,
            has_listener: settings.has_listener || kept.has_listener || shared_address.is_some(),
            shared_address,
            ..Self::default()
        };

        let mut source = ModuleFile::read(&cargo::built_in(Path::new(""))?, None)?;
        if application.has_listener {
            application.check_choice_of_listener(settings, boards)?;
            let has_access_list =
                settings.site.find(ACCESS_LIST).exists() || kept.files.contains_key(ACCESS_LIST);
            source.replace_text(listener::rewrite(&source.text, has_access_list.then_some(ACCESS_LIST)));
            application.module = Some(source.text.clone());
        }
        let review = application.import(&source, boards)?;
        let (file, text) = source.with(&review.wiring);

        let may_bring_broker = settings.mode.properties().offers_broker
            && !application.has_listener
            && application.variable("BROKER", boards).is_none();
        if may_bring_broker {
            application.derived.insert("BROKER".to_owned(), OF_STACK.to_owned());
        }
        let module = application.parse(&file, &text, boards)?;
        application
            .warnings
            .extend(module.warning_of_unreached_sites(&review.topics).map(|it| it.to_string()));

        application.name = if settings.name.is_empty() { name_of(&module) } else { settings.name.clone() };
        application.snapshots = settings.place_of_snapshots(&application.name).or(kept.snapshots.clone());
        application.note_addresses(&module);
        application.note_names(&module);
        if application.package.is_none() {
            application.warnings.extend(warning_of_missing_code(&module));
        }

        application.has_programs = module.endpoints.iter().any(|endpoint| endpoint.is_program());
        if application.has_replicas && !application.has_programs {
            return Err(NO_PROGRAM.into());
        }

        let needs_mosquitto =
            may_bring_broker && module.at_brokers.iter().any(|it| it.broker.host == OF_STACK);
        if needs_mosquitto && lacks_login(&module) {
            application.add_login(&source, &text, boards)?;
        }

        application.outline = ModuleSummary::new(application.parse(&file, &text, boards)?);
        application.merge_users(settings, kept, boards)?;
        if listener::is_added(&source.text) {
            if module.at_listener.is_empty() && !application.outline.brokers.is_empty() {
                return Err(FIXED_BROKER.into());
            }
            application.add_devices(read_devices_password(settings, kept)?.as_deref(), boards)?;
            if read_small_text(&settings.site.find(ACCESS_LIST))
                .is_ok_and(|it| !listener::mentions_devices(&it))
            {
                application.warnings.push(NO_RULE_FOR_DEVICES.to_owned());
            }
        }
        application.read_files(module, settings, kept)?;

        application.derived.clear();
        if needs_mosquitto {
            application.use_mosquitto(broker::address(
                settings,
                &application.name,
                kept.broker.as_deref(),
                boards,
            ));
        }
        application.note_removed_broker(kept);

        application.share_variables(&text, settings.mode, boards);
        settings.mode.backend().complete(&mut application, settings, kept, boards);
        Ok(application)
    }

    /// Whether this is one of the application's function types, ingresses or egresses.
    pub(crate) fn has(&self, name: &str) -> bool {
        let namespace = name.rsplit_once('/').map(|(namespace, _)| namespace);
        self.names.iter().any(|own| own == name)
            || self.namespaces.iter().any(|own| Some(&**own) == namespace)
    }

    pub(crate) fn use_mosquitto(&mut self, address: Option<String>) {
        self.derived.extend(address.clone().map(|address| ("BROKER".to_owned(), address)));
        self.mosquitto = address;
    }

    /// Gives the listener the user `devices`, with the `chosen` password, one that a board has, or a new one.
    pub(crate) fn add_devices(
        &mut self,
        chosen: Option<&[u8]>,
        boards: &[BoardFacts],
    ) -> Result<(), Failure> {
        let chosen =
            chosen.map(decode_whole).transpose().map_err(|error| format!("{DEVICES_PASSWORD}: {error}"))?;
        let stored = boards.iter().find_map(|board| board.secret(DEVICES_PASSWORD));
        let password = match chosen.as_deref().or(stored) {
            Some(text) => text.trim().to_owned(),
            None => random_password()?,
        };
        if password.contains(char::is_control) {
            return Err(format!("{DEVICES_PASSWORD}: write only the password, as one line in UTF-8.").into());
        }

        let list = self.user_lists.remove(DEVICES_USERS).unwrap_or_default();
        let list = list
            .with_password(DEVICES_USER, &password)
            .map_err(|why| format!("{DEVICES_PASSWORD}: {why}"))?;
        self.user_lists.insert(DEVICES_USERS.to_owned(), list);
        self.devices_password = Some(password);
        Ok(())
    }

    /// Refuses the settings that contradict `--listener` or `--address`.
    fn check_choice_of_listener(
        &self,
        settings: &DeploySettings,
        boards: &[BoardFacts],
    ) -> Result<(), String> {
        if settings.unsets(LISTENER) {
            return Err(
                "--unset listener: the shared address needs the listener. Add --unset address.".to_owned()
            );
        }
        if self.variable("BROKER", boards).is_none() {
            return Ok(());
        }

        let file = if self.variables.contains_key("BROKER") {
            VARIABLES_FILE
        } else {
            "/etc/default/fogfun on the boards"
        };
        let unset_address = if self.shared_address.is_some() { " --unset address" } else { "" };
        Err(format!(
            "The boards cannot be the broker while BROKER names another one. Add --unset BROKER, and make \
             sure that it is not set in {file}.\n\
             To use that broker instead, leave out --listener and --address. If they are remembered, add \
             --unset listener{unset_address}."
        ))
    }

    /// Sets `FOGFUN_REMOVED_BROKER` if the stack no longer has a Mosquitto. Without it, the node would keep
    /// trying to connect to that broker to delete its sessions.
    pub(crate) fn note_removed_broker(&mut self, before: &StoredSettings) {
        if let Some(address) = &before.former_broker
            && self.mosquitto.is_none()
            && self.variables.get("BROKER") != Some(address)
        {
            self.derived.insert(REMOVED_BROKER.to_owned(), address.clone());
        }
    }

    /// Imports `app.py`, and collects warnings about how it and the Rust objects affect the data on the
    /// boards.
    fn import(&mut self, source: &ModuleFile, boards: &[BoardFacts]) -> Result<Review, Failure> {
        let data = TemporaryDirectory::guarded()?;
        if let Some(declarations) = newest(boards).and_then(|board| board.deployed.declarations.as_ref()) {
            keep_declarations(&data.path, declarations)?;
        }
        let review = source.review_with(&data.path, &self.environment(boards))?;
        self.warnings = review.warnings().map(|warning| format!("warning: {warning}")).collect();
        self.suspects.clone_from(&review.suspects);
        // A method that can never be called would fail `check --start` on the board, so `deploy` fails early.
        if review.unserved.is_empty() { Ok(review) } else { Err(review.unserved.join("\n").into()) }
    }

    /// Returns the variables that `app.py` sees on the boards, except those such as `PATH` that are specific
    /// to a machine.
    fn environment(&self, boards: &[BoardFacts]) -> Vec<(String, String)> {
        let of_boards = boards.iter().rev().flat_map(|board| board.variables.clone());
        of_boards.chain(self.variables.clone()).filter(|(name, _)| is_portable(name)).collect()
    }

    /// Returns the value that a variable will have on the boards. It looks in `deploy.env`, and then in the
    /// boards' `/etc/default/fogfun`. Within a file, the last assignment wins.
    pub(crate) fn variable(&self, name: &str, boards: &[BoardFacts]) -> Option<String> {
        let mut of_boards = boards.iter().flat_map(|board| board.variables.iter().rev());
        let of_board = of_boards.find(|(known, _)| known == name).map(|(_, value)| value);
        let found = self.variables.get(name).or(self.derived.get(name)).or(of_board);
        let of_systemd = (name == CREDENTIALS.0).then_some(CREDENTIALS.1);
        found.map(String::as_str).or(of_systemd).map(str::to_owned)
    }

    /// Copies a variable to all boards if the module uses it and only some boards define it. A container
    /// inherits nothing from its board, so it gets all of the boards' variables, including `TZ`.
    pub(crate) fn share_variables(&mut self, text: &str, mode: BackendChoice, boards: &[BoardFacts]) {
        let has = |board: &BoardFacts, name: &str| board.variables.iter().any(|(known, _)| known == name);
        // Boards that already run the application come first, because a new board may not have its time zone
        // set yet.
        let (old, new): (Vec<_>, Vec<_>) = boards.iter().partition(|board| board.has_application());
        for (name, value) in old.iter().chain(&new).flat_map(|board| board.variables.iter().rev()) {
            let is_missing = mode.properties().is_contained
                || text.contains(&format!("${{{name}")) && !boards.iter().all(|board| has(board, name));
            if is_missing && !self.variables.contains_key(name) {
                self.derived.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    fn parse(&self, file: &str, text: &str, boards: &[BoardFacts]) -> Result<Specification, String> {
        let module = Specification::parse(file, text, &|name| self.variable(name, boards));
        let module = module.map_err(|errors| {
            format!("{errors}\nThe boards get their variables from lines NAME=value in {VARIABLES_FILE}.")
        })?;
        module.check_access_of_sites(&read_small).map_err(|errors| errors.to_string())?;
        Ok(module)
    }

    fn note_addresses(&mut self, module: &Specification) {
        self.local_broker = module.brokers().iter().find(|it| is_this_machine(&it.host)).map(|it| it.port);
        if let Some(listener) = &module.listener {
            self.listener = Some(ListenerConfig::clone(listener));
            self.ports.extend(listener.ports());
        }
        let open = module.http_ports().into_iter().filter(|(_, address)| !address.ip().is_loopback());
        self.ports.extend(open.map(|(_, address)| address.port()));
    }

    fn note_names(&mut self, module: &Specification) {
        self.names.extend(module.connectors().iter().map(|connector| connector.name().to_string()));
        self.names.extend(module.target_functions().iter().map(ToString::to_string));
        self.names.extend(module.renames.iter().map(|rename| rename.function_type.clone()));
        for endpoint in &module.endpoints {
            match &endpoint.functions {
                ServedTypes::Function(function_type) => self.names.push(function_type.to_string()),
                ServedTypes::Namespace(namespace) => self.namespaces.push(namespace.to_string()),
            }
        }
    }

    fn add_login(&mut self, source: &ModuleFile, whole: &str, boards: &[BoardFacts]) -> Result<(), Failure> {
        let file = &source.name;
        if !self.parse(file, &with_login(whole), boards).is_ok_and(|module| !lacks_login(&module)) {
            let remedy = "add `user: fogfun` and `passwordFile: broker-password` beside each `address` with `${BROKER}`, \
                          and write a new password into that file";
            return Err(format!("{file}: the stack's Mosquitto needs a login: {remedy}.").into());
        }
        // The boards generate the ingresses and egresses of classes and objects themselves. So only the
        // default broker's YAML document is appended to the module, where it gets the login.
        let broker = source.has_wiring().then(|| format!("\n---\n{}", source.own_documents.documents("")));
        let own = source.text.clone() + &broker.unwrap_or_default();
        self.module = Some(with_login(own.trim_end_matches("---\n")));
        Ok(())
    }

    fn merge_users(
        &mut self,
        settings: &DeploySettings,
        kept: &StoredSettings,
        boards: &[BoardFacts],
    ) -> Result<(), String> {
        let of_page = settings.mode.properties().page_users.map(str::to_owned);
        for name in self.outline.users_file.clone().into_iter().chain(of_page) {
            let of_boards =
                if settings.unset.contains(&name) { None } else { UserList::from_boards(&name, boards) };
            let of_folder =
                if kept.files.contains_key(&name) { None } else { read_users(&settings.site.find(&name))? };
            match (&of_boards, &of_folder) {
                (None, None) => continue,
                (None, Some(_)) => self.changes_of_users.push(ChangeEffect::Add.on_setting(&name)),
                // `deploy` writes this list and its user `devices` itself, so the folder lacks neither.
                (Some(_), None) if name == DEVICES_USERS => {}
                (Some(old), Some(own)) if name == DEVICES_USERS => {
                    let further = old.without(DEVICES_USER).differences(&name, &own.without(DEVICES_USER));
                    self.changes_of_users.extend(further);
                }
                (Some(_), None) => self.changes_of_users.push(ChangeEffect::Keep.on_setting(&name)),
                (Some(old), Some(own)) => self.changes_of_users.extend(old.differences(&name, own)),
            }
            self.user_lists.insert(name, of_boards.unwrap_or_default().with(&of_folder.unwrap_or_default()));
        }
        Ok(())
    }

    /// Checks the files that the module names. Only a board can check one with an absolute path.
    fn read_files(
        &mut self,
        module: Specification,
        settings: &DeploySettings,
        kept: &StoredSettings,
    ) -> Result<(), Failure> {
        let module = module.with_files(&|path| {
            let name = outline::name_of(path);
            let list = self.user_lists.get(&name).map(|list| list.text().into_bytes());
            list.or_else(|| kept.files.get(&name).cloned())
                .map_or_else(|| read_small(&settings.site.find(path)), Ok)
        });
        let mut has_foreign_file = false;
        for path in &self.outline.files {
            if path.is_absolute() {
                has_foreign_file |=
                    !settings.mode.properties().is_contained || path.starts_with("/run/secrets");
            } else if path.components().any(|part| part == Component::ParentDir) {
                return Err(format!(
                    "{}: the boards get only this folder, so move the file into it.",
                    path.display()
                )
                .into());
            }
        }
        let module = match module {
            Err(_) if has_foreign_file => return Ok(()),
            module => module?,
        };
        for session in module.at_brokers.iter().filter(|session| session.broker.host == OF_STACK) {
            if let (Some(user), Some(password)) = (&session.user, &session.password) {
                self.logins.push(format!("{user}:{}", password.0));
            }
        }
        Ok(())
    }
}

const NO_PROGRAM: &str = "Replicas run Python classes or an endpoint's `program`, and this application has neither.\n\
                          Add `--unset replicas`. Functions in Rust use all boards without them.";

const NO_RULE_FOR_DEVICES: &str = "warning: access.acl has no line `user devices` and no `pattern`, so the \
                                   boards drop all messages of that user.";

const FIXED_BROKER: &str = "--listener replaces the addresses that use ${BROKER}, and module.yaml has only \
                            fixed ones.\n\
                            Write `address: mqtt://${BROKER:-localhost}` for the broker that the boards are \
                            to replace.";

/// Returns the folder's file with the devices' password, or else that of the boards.
fn read_devices_password(
    settings: &DeploySettings,
    kept: &StoredSettings,
) -> Result<Option<Vec<u8>>, String> {
    let path = settings.site.find(DEVICES_PASSWORD);
    match read_small(&path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(kept.files.get(DEVICES_PASSWORD).cloned()),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

fn read_users(path: &Path) -> Result<Option<UserList>, String> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes.map_err(|error| format!("{}: {error}", path.display()))?,
    };
    PasswordFile::read(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(Some(UserList::parse(&bytes)))
}

/// Warns of a target function that no endpoint serves. Without a Cargo package the boards run the stock
/// binary, which has no embedded functions.
pub(crate) fn warning_of_missing_code(module: &Specification) -> Option<String> {
    let is_served = |function: &TypeName| {
        module.endpoints.iter().any(|endpoint| match &endpoint.functions {
            ServedTypes::Function(served) => served == function,
            ServedTypes::Namespace(namespace) => namespace == function.namespace(),
        })
    };
    let function = module.target_functions().into_iter().find(|function| !is_served(function))?;
    Some(format!(
        "warning: no endpoint serves `{function}`, and this folder has no Cargo.toml, so the function's code \
         would not be deployed. If it is in Rust, deploy the folder of its Cargo package. `fogfun new \
         --rust` writes one."
    ))
}

/// Names an application after the namespace of its first ingress or egress.
fn name_of(module: &Specification) -> String {
    let name = module.connectors().first().map(|connector| name_from(connector.name().namespace()));
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| "application".to_owned())
}

fn system_packages() -> Vec<&'static str> {
    let mut system_packages = Vec::new();
    let mut entries = fs::read_dir(".").into_iter().flatten().flatten();
    let requirements = read_small_text(Path::new("requirements.txt"));
    if requirements.is_ok() || entries.any(|entry| entry.path().extension() == Some("py".as_ref())) {
        system_packages.extend(["python3", PROTOBUF]);
    }
    if requirements.unwrap_or_default().lines().any(needs_pip) {
        system_packages.push("python3-venv");
    }
    if Path::new("package.json").exists() {
        system_packages.push("npm");
    }
    system_packages
}

/// Whether a line of `requirements.txt` names a package other than FogFun. `install` ignores FogFun's own
/// line.
fn needs_pip(line: &str) -> bool {
    let line = line.trim();
    let name = line.split([' ', '\t', '=', '<', '>', '~', '!', '@', ';']).next().unwrap_or_default();
    !line.is_empty() && !line.starts_with('#') && !name.eq_ignore_ascii_case("fogfun")
}
