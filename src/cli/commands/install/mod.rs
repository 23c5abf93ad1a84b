//! The command `install`, which sets up the systemd service and its application, and the steps of
//! `uninstall`. Both print each step; with `--dry-run` they only print.
//!
//! Without the Debian package, `install` creates the service from the package's files. The commands never
//! overwrite the operator's settings or remove data.

pub(crate) mod copy;
mod folder;
pub(crate) mod mosquitto;
mod node_files;

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use fogfun_advice::health::{HealthReport, judge};
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{AlarmKind, ConnectorStatus, Status};
use fogfun_disk::files::read_small;
use fogfun_host::ram;
use fogfun_module::{LoadErrors, Specification};
use fogfun_process::clock::wall_ms;

use self::folder::{DROP_IN_PATH, VERSIONS_PATH};
use super::status;
use crate::cli::arguments::Install;
use crate::cli::display::terminal::put;
use crate::cli::node::data::is_step_of_deploy;
use crate::cli::{Exit, Failure, print};
use crate::loading::module_file::{ModuleFile, has_application};
use fogfun_module::EmbeddedModuleYaml;

const UNIT: &str = include_str!("../../../../cross/systemd/fogfun.service");
const HARDWARE: &str = include_str!("../../../../cross/systemd/hardware.conf");
const ENVIRONMENT: &str = include_str!("../../../../cross/debian/default");
const MODULE: &str = include_str!("../../../../examples/fridge/module.yaml");

const PACKAGE_BINARY: &str = "/usr/bin/fogfun";
const PACKAGE_UNIT_PATH: &str = "lib/systemd/system/fogfun.service";
const BINARY_PATH: &str = "usr/local/bin/fogfun";
const UNIT_PATH: &str = "etc/systemd/system/fogfun.service";
const HARDWARE_PATH: &str = "etc/systemd/system/fogfun.service.d/hardware.conf";
/// The service of `deploy --address`. Its other files lie below [`VERSIONS_PATH`].
const ADDRESS_UNIT_PATH: &str = "etc/systemd/system/fogfun-address.service";
const ENVIRONMENT_PATH: &str = "etc/default/fogfun";
/// The settings may hold passwords. systemd reads them as root.
const ENVIRONMENT_MODE: u32 = 0o600;
const MODULE_EXAMPLE_PATH: &str = "etc/fogfun/module.yaml.example";
const DATA_PATH: &str = "var/lib/fogfun";
/// Replaces `=/usr/bin/fogfun` in the Debian package's systemd unit, to make the unit that `install` writes.
const OWN_START: &str = "=/usr/local/bin/fogfun ";
const USER: &str = "fogfun";
const HARDWARE_GROUPS: [&str; 4] = ["gpio", "i2c", "spi", "dialout"];
const ADD_USER: &str = "useradd --system --user-group --home-dir /var/lib/fogfun --no-create-home --shell /usr/sbin/nologin fogfun";

/// How long `install` waits for the node to connect. Chosen: a little more than the 5 s after which `status`
/// says why a session has no connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const NEXT_STEPS: &str = "
Run `sudo fogfun install FOLDER` to install an application. Or write the module yourself:
    fogfun check /etc/fogfun/module.yaml && sudo systemctl enable --now fogfun
To see the live page, run this on your computer, and open the link that `sudo fogfun status` then prints:
    ssh -L 8094:127.0.0.1:8094 USER@BOARD
Or create a user, set FOGFUN_OPTIONS=--page 0.0.0.0 in /etc/default/fogfun, and restart the service:
    sudo fogfun passwd NAME --data /var/lib/fogfun";
const IN_SERVICE: &str = "
The application is installed, and starts with the board. After a change, run this command again.
    sudo fogfun status            says whether all is well
    sudo journalctl -fu fogfun    shows the log
    /etc/default/fogfun           sets the board profile, the options, and variables such as BROKER";
const NOT_OF_PACKAGE: &str = "
warning: the Debian package is installed, but the service gets a copy of this FogFun, which apt does not upgrade.
To use the package's FogFun instead: sudo /usr/bin/fogfun install FOLDER";
const NOT_OPTIMISED: &str = "
warning: this FogFun is not optimised, so the service is slower and needs more memory than it should.
Install it without pip's option -e, or build it with cargo's --release, and run this command again.";

pub(crate) fn install(arguments: &Install, built_in: &EmbeddedModuleYaml) -> Result<Exit, Failure> {
    let root = InstallRoot::new(arguments.root.as_deref(), arguments.dry_run)?;
    let folder = arguments.folder.as_deref();
    let variables = arguments.variables.as_deref();
    if variables.is_some() && folder.is_none() {
        return Err(Failure::usage(
            "--variables applies to one version of an application: name the application's folder too",
        ));
    }
    folder.map(|folder| root.require_application(folder, built_in)).transpose()?;
    variables.map(folder::check_variables).transpose()?;

    // The service must be able to read what pip and npm write.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));

    let has_package = root.path.join(PACKAGE_UNIT_PATH).exists();
    // An update leaves the service's unit and binary alone until the new version has started.
    let is_update = folder.is_some() && root.path.join(UNIT_PATH).exists();
    let is_foreign = root.binary() == BinaryOrigin::Other;
    let needs_service = is_foreign && (folder.is_none() || !has_package || root.has_own_unit());

    if needs_service && !is_update {
        root.install()?;
    }
    root.protect_settings()?;
    root.hand_over_data()?;
    if arguments.hardware {
        root.allow_hardware()?;
    }
    folder.map(|folder| folder::install(&root, folder, variables)).transpose()?;
    if needs_service && is_update {
        root.install()?;
    } else if is_update && root.has_own_unit() {
        root.yield_to_package()?;
    }
    mosquitto::configure(&root);

    if has_package && is_foreign {
        print(NOT_OF_PACKAGE);
    }
    if cfg!(debug_assertions) && !is_step_of_deploy() {
        print(NOT_OPTIMISED);
    }
    if let Some(warning) = ram::warning(&root.path.join(DATA_PATH)) {
        print(&format!("\nwarning: {warning}"));
    }

    match folder {
        _ if arguments.dry_run => {}
        Some(_) if root.is_system => return report(&root.path.join(DATA_PATH)),
        Some(_) => {}
        None if arguments.hardware => print("\nThis takes effect with `sudo systemctl restart fogfun`."),
        None if is_step_of_deploy() => {}
        None => print(NEXT_STEPS),
    }
    Ok(Exit::Done)
}

/// Waits until the new node has connected, and has searched for other boards and unused states. Then prints
/// the problems that `status` would show, if there are any.
fn report(data: &Path) -> Result<Exit, Failure> {
    let advises = !is_step_of_deploy();
    if advises {
        print(IN_SERVICE);
    }
    let begin = Instant::now();
    let (status, is_connected) = loop {
        let status = status::ask_running_node(data);
        let is_connected = status.as_ref().is_ok_and(|it| it.connectors().all(ConnectorStatus::is_connected));
        let is_looking = status.as_ref().is_ok_and(is_still_looking);
        if is_connected && !is_looking || begin.elapsed() > CONNECT_TIME_MAX {
            break (status?, is_connected);
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    let report = judge(&status, wall_ms());
    if advises && (!is_connected || !report.problems.is_empty()) {
        put(&format!("\n{}", status::answer_for_terminal(&report, data, usize::MAX).join("\n")));
    }
    if advises && status.node.is_surveying_states {
        print(
            "\nThe node is still looking for stored states that no function uses: `status` will list them.",
        );
    }
    let is_stalled = without_expected(report, &status).is_stalled();
    Ok(if is_connected && !is_stalled { Exit::Done } else { Exit::Degraded })
}

/// Whether it is too early to judge the node. A board that is new to its cluster reports missing peers only
/// after some seconds.
fn is_still_looking(status: &Status) -> bool {
    let is_starting = status.node.cluster.as_ref().is_some_and(|cluster| cluster.starting);
    status.node.is_surveying_states || is_starting && is_new_board(status)
}

/// Drops the problem that a new board has no majority. The other boards are not installed yet, so it is not a
/// failure of `install`.
fn without_expected(mut report: HealthReport, status: &Status) -> HealthReport {
    if is_new_board(status) {
        report.problems.retain(|problem| problem.kind != AlarmKind::NoMajority);
    }
    report
}

fn is_new_board(status: &Status) -> bool {
    status.node.cluster.as_ref().is_some_and(|cluster| cluster.boards.is_empty())
}

/// Where this binary comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BinaryOrigin {
    /// This binary belongs to the Debian package. The service uses it and its Python module in place, so that
    /// apt upgrades both.
    Package,
    Other,
}

/// The target of an installation: this system, or a directory tree without users and systemd.
pub(crate) struct InstallRoot {
    path: PathBuf,
    is_system: bool,
    is_dry: bool,
}

impl InstallRoot {
    pub(crate) fn new(path: Option<&Path>, is_dry: bool) -> Result<Self, Failure> {
        let is_system = path.is_none();
        if is_system && !is_dry && !rustix::process::geteuid().is_root() {
            // The `PATH` of sudo has neither a virtual environment nor Cargo's directory.
            let own = std::env::current_exe().unwrap_or_else(|_| "fogfun".into());
            let mut line = shell_quoted(&own.to_string_lossy());
            for word in std::env::args_os().skip(1) {
                line = format!("{line} {}", shell_quoted(&word.to_string_lossy()));
            }
            let text = "this command needs root; --dry-run shows its steps. Run it with sudo:";
            return Err(format!("{text}\n    sudo {line}").into());
        }
        let path = std::path::absolute(path.unwrap_or(Path::new("/")));
        Ok(Self { path: path.map_err(|error| format!("--root: {error}"))?, is_system, is_dry })
    }

    fn require_application(&self, folder: &Path, built_in: &EmbeddedModuleYaml) -> Result<(), String> {
        if let Err(error) = folder.join("module.yaml").metadata()
            && !has_application(folder)
            && built_in.objects.is_none()
        {
            let remedy = "name the application's folder, as `fogfun new --app NAME` creates it";
            return Err(format!("{}: {error}; {remedy}", folder.join("module.yaml").display()));
        }
        let file = ModuleFile::read(built_in, Some(&folder.join("module.yaml")))?;
        // Root must not import a Python application, so only the service can check its module.
        if !file.has_wiring()
            && let Some(errors) = certain_errors(&file.name, &file.text)
        {
            return Err(format!("{errors}\n\nNothing was changed."));
        }
        // If the module needs the service's variables, the service's first start checks this instead.
        if let Ok(module) = Specification::parse(&file.name, &file.text, &|_| None) {
            module
                .check_access_of_sites(&read_small)
                .map_err(|errors| format!("Nothing was changed.\n\n{errors}"))?;
        }
        if self.is_system && !self.is_dry && !Path::new("/run/systemd/system").exists() {
            let remedy =
                "build the folder's Dockerfile, or let your service manager start `fogfun run` there";
            return Err(format!("systemd is not running on this machine: {remedy}"));
        }
        Ok(())
    }

    fn binary(&self) -> BinaryOrigin {
        let is_there = std::env::current_exe().is_ok_and(|own| own == Path::new(PACKAGE_BINARY));
        if is_there && self.path.join(PACKAGE_UNIT_PATH).exists() {
            BinaryOrigin::Package
        } else {
            BinaryOrigin::Other
        }
    }

    fn install(&self) -> Result<(), String> {
        self.step("program", BINARY_PATH, copy_program)?;
        if self.is_system && ids(USER).is_some() {
            print(&format!("keep       user {USER}"));
        } else {
            self.run(ADD_USER)?;
        }
        self.step("directory", DATA_PATH, |path| self.own_directory(path))?;
        self.step("directory", "etc/fogfun", |path| fs::create_dir_all(path))?;
        self.step("write", MODULE_EXAMPLE_PATH, |path| write(path, MODULE))?;
        let environment = self.path.join(ENVIRONMENT_PATH);
        if environment.exists() {
            print(&format!("keep       {}", environment.display()));
        } else {
            self.step("write", ENVIRONMENT_PATH, |path| {
                replace(path, ENVIRONMENT_MODE, &|beside| fs::write(beside, ENVIRONMENT))
            })?;
        }
        let unit = UNIT.replace("=/usr/bin/fogfun ", OWN_START);
        self.step("write", UNIT_PATH, |path| write(path, &unit))?;
        self.run("systemctl daemon-reload")
    }

    /// Closes existing settings to all accounts but root.
    fn protect_settings(&self) -> Result<(), String> {
        let found = self.path.join(ENVIRONMENT_PATH).metadata();
        if found.is_ok_and(|file| file.mode() & 0o777 != ENVIRONMENT_MODE) {
            let private = fs::Permissions::from_mode(ENVIRONMENT_MODE);
            self.step("protect", ENVIRONMENT_PATH, |path| fs::set_permissions(path, private))?;
        }
        Ok(())
    }

    fn has_own_unit(&self) -> bool {
        fs::read_to_string(self.path.join(UNIT_PATH)).is_ok_and(|unit| unit.contains(OWN_START))
    }

    /// Removes the binary and the systemd unit of an earlier `install`, because they would take precedence
    /// over those of the Debian package.
    fn yield_to_package(&self) -> Result<(), String> {
        self.remove(BINARY_PATH)?;
        self.remove(UNIT_PATH)?;
        self.run("systemctl --quiet reenable fogfun")
    }

    /// Makes the service's user the owner of data that root restored, perhaps before the service's user
    /// existed.
    fn hand_over_data(&self) -> Result<(), String> {
        let data = self.path.join(DATA_PATH);
        let is_of_root = |name: &&str| data.join(name).metadata().is_ok_and(|found| found.uid() == 0);
        if self.is_system && ["log", "base"].iter().any(is_of_root) {
            self.run(&format!("chown -R {USER}: /{DATA_PATH}/"))?;
        }
        Ok(())
    }

    fn allow_hardware(&self) -> Result<(), String> {
        let groups = fs::read_to_string(self.path.join("etc/group")).unwrap_or_default();
        for group in HARDWARE_GROUPS {
            if groups.lines().any(|line| line.split(':').next() == Some(group)) {
                self.run(&format!("usermod --append --groups {group} {USER}"))?;
            } else {
                print(&format!("skip       group {group}: this machine has no such group"));
            }
        }
        self.step("write", HARDWARE_PATH, |path| write(path, HARDWARE))?;
        self.run("systemctl daemon-reload")
    }

    pub(crate) fn uninstall(&self) -> Result<(), String> {
        if self.path.join(ADDRESS_UNIT_PATH).exists() {
            self.run("systemctl disable --now fogfun-address")?;
        }
        // A failure is ignored: it happens if the service was never enabled, for example.
        let _not_needed = self.run("systemctl disable --now fogfun");
        for name in [UNIT_PATH, DROP_IN_PATH, HARDWARE_PATH, ADDRESS_UNIT_PATH] {
            self.remove(name)?;
        }
        self.run("systemctl daemon-reload")?;
        self.remove(VERSIONS_PATH)?;
        self.remove(MODULE_EXAMPLE_PATH)?;
        self.remove(mosquitto::SETTINGS_PATH)?;
        self.remove(BINARY_PATH)
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        match self.path.join(name).symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Ok(found) if found.is_dir() => self.step("remove", name, |path| fs::remove_dir_all(path)),
            _ => self.step("remove", name, |path| fs::remove_file(path)),
        }
    }

    fn step(&self, word: &str, name: &str, work: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), String> {
        let path = self.path.join(name);
        print(&format!("{word:<10} {}", path.display()));
        if self.is_dry {
            return Ok(());
        }
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(|error| format!("{}: {error}", parent.display()))?;
        }
        work(&path).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Runs `command`, which is split at whitespace.
    fn run(&self, command: &str) -> Result<(), String> {
        print(&format!("run        {command}"));
        if self.is_dry || !self.is_system {
            return Ok(());
        }
        let (program, rest) = command.split_once(' ').unwrap_or((command, ""));
        match Command::new(program).args(rest.split_whitespace()).status() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{command}: {status}")),
            Err(error) => Err(format!("{program}: {error}")),
        }
    }

    fn own_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o750))?;
        match ids(USER) {
            Some((user, group)) if self.is_system => chown(path, Some(user), Some(group)),
            _ => Ok(()),
        }
    }
}

/// Returns the errors of a module that do not depend on its variables, which only the service knows.
fn certain_errors(name: &str, text: &str) -> Option<LoadErrors> {
    let environment = |variable: &str| (variable == "TZ").then(|| "UTC".to_owned());
    let errors = |text: &str| Specification::parse(name, text, &environment).err();
    // Parses again with every variable renamed to an undefined one, and keeps the errors that occur both
    // times. No real variable's name begins with a digit.
    errors(text)?.shared_with(&errors(&text.replace("${", "${0"))?)
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    replace(path, 0o644, &|beside| fs::write(beside, text))
}

fn copy_program(path: &Path) -> io::Result<()> {
    if std::env::current_exe()? == path {
        return Ok(());
    }
    // Copies through `/proc`, because the update may have just deleted this binary's file with the old
    // version.
    replace(path, 0o755, &|beside| fs::copy("/proc/self/exe", beside).map(drop))
}

/// Replaces a file through a rename, which is atomic in a power cut and works even for a running executable.
fn replace(path: &Path, mode: u32, create: &dyn Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let beside = path.with_extension("new");
    create(&beside)?;
    fs::set_permissions(&beside, fs::Permissions::from_mode(mode))?;
    fs::File::open(&beside)?.sync_all()?;
    fs::rename(&beside, path)
}

/// Returns the uid and gid of `user` from /etc/passwd, where `useradd --system` puts them.
fn ids(user: &str) -> Option<(u32, u32)> {
    ids_in(&fs::read_to_string("/etc/passwd").ok()?, user)
}

fn ids_in(passwd: &str, user: &str) -> Option<(u32, u32)> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let is_it = fields.next() == Some(user);
        let user = fields.nth(1)?.parse().ok()?;
        let group = fields.next()?.parse().ok()?;
        is_it.then_some((user, group))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(path: &Path, is_dry: bool) -> InstallRoot {
        InstallRoot { path: path.to_owned(), is_system: false, is_dry }
    }

    #[test]
    fn install_and_uninstall_keep_settings_and_data() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        root(directory.path(), false).install().unwrap();
        let unit = fs::read_to_string(at(UNIT_PATH)).unwrap();
        assert!(unit.contains("ExecStart=/usr/local/bin/fogfun run /etc/fogfun/module.yaml"));
        assert!(!unit.contains("/usr/bin/fogfun"));
        assert_eq!(fs::metadata(at(BINARY_PATH)).unwrap().permissions().mode() & 0o777, 0o755);
        assert_eq!(fs::metadata(at(DATA_PATH)).unwrap().permissions().mode() & 0o777, 0o750);
        fs::write(at(ENVIRONMENT_PATH), "FOGFUN_BOARD=rpi4\n").unwrap();
        fs::write(at("var/lib/fogfun/state"), "mine").unwrap();
        root(directory.path(), false).install().unwrap();
        root(directory.path(), false).uninstall().unwrap();
        assert_eq!(fs::read_to_string(at(ENVIRONMENT_PATH)).unwrap(), "FOGFUN_BOARD=rpi4\n");
        assert!(at("var/lib/fogfun/state").exists());
        assert!(!at(UNIT_PATH).exists() && !at(BINARY_PATH).exists() && !at(MODULE_EXAMPLE_PATH).exists());
    }

    #[test]
    fn the_first_board_of_a_cluster_is_judged_once_it_has_looked_for_the_others() {
        let first_board = |starting: bool| {
            let cluster = serde_json::json!({ "waits": "1 of 3 boards are reachable", "starting": starting });
            Status::from(serde_json::json!({ "node": { "cluster": cluster } }))
        };
        assert!(is_still_looking(&first_board(true)));
        let status = first_board(false);
        assert!(!is_still_looking(&status));
        let report = judge(&status, 0);
        assert_eq!(report.problems[0].text, "No board is active: 1 of 3 boards are reachable");
        assert!(report.is_stalled());
        assert!(!without_expected(report, &status).is_stalled());
    }

    #[test]
    fn a_dry_run_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        root(directory.path(), true).install().unwrap();
        root(directory.path(), true).uninstall().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_errors_that_no_variable_can_fix_are_certain() {
        let errors = |address: &str, key: &str| {
            let text = format!(
                "kind: fogfun.mqtt.v1/broker\nspec:\n  address: {address}\n---\n\
                 kind: fogfun.mqtt.v1/egress\nspec:\n  id: a/out\n  format: text\n  {key}: out\n"
            );
            certain_errors("module.yaml", &text).map(|errors| errors.to_string())
        };
        for address in ["mqtt://attic", "mqtt://${BROKER:-attic}", "${BROKER}", "${BROKER:-}"] {
            assert_eq!(errors(address, "topic"), None, "{address}");
            let text = errors(address, "topci").unwrap();
            assert!(text.contains("did you mean `topic`") && !text.contains("BROKER"), "{text}");
        }
    }

    #[test]
    fn a_user_is_found_by_the_whole_name() {
        let passwd =
            "root:x:0:0::/root:/bin/sh\nfogfun2:x:7:8::/:/bin/false\nfogfun:x:998:997::/:/bin/false\n";
        assert_eq!(ids_in(passwd, "fogfun"), Some((998, 997)));
        assert_eq!(ids_in(passwd, "fog"), None);
    }
}
