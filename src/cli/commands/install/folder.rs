//! Installs an application's folder as the systemd service, or updates the one that runs.
//!
//! ```text
//! /opt/fogfun/7/app           a copy of the folder, with node_modules
//!               variables     this version's variables, if it has any
//!               venv          the Python environment
//!               recipe        a checksum of what that environment was made from
//!               fogfun        this binary, unless it is the Debian package's
//!               service.conf  the drop-in that makes the service run this version
//!               trial.conf    that drop-in for the first start
//! ```
//! 1. A new version is prepared beside the old one, which keeps running. `packages.sh` runs pip and npm.
//! 2. `switch.sh` restarts the service with `trial.conf`, which runs `check --start` before the node. So a
//!    version that cannot start never opens the data or a session, and it fails in the service's own sandbox.
//! 3. The script commits the version with one rename, or restarts the old one. It has its own process group,
//!    so it finishes even if this command is killed.
//!
//! Both scripts hold the lock as their standard input, so the next `install` waits for them even if this
//! command was killed.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::read::GzDecoder;
use fogfun_core::value::text::{decode, is_garbled, refuse_line};
use fogfun_host::programs::interpreter::virtual_environment;

use super::{BinaryOrigin, InstallRoot, PACKAGE_BINARY, UNIT, USER, copy, copy_program, ids, replace, write};
use crate::cli::application::env_file::parse_for_systemd;
use crate::cli::commands::state::suspected_renames::{INSTALL_VARIABLE, refusals_in};
use crate::cli::node::data::{OF_SERVICE, is_step_of_deploy};
use crate::cli::print;

pub(super) const VERSIONS_PATH: &str = "opt/fogfun";
/// systemd applies drop-ins in the order of their names: first this one, then [`FIRST_START_PATH`], and
/// last that of `systemctl edit`.
pub(super) const DROP_IN_PATH: &str = "etc/systemd/system/fogfun.service.d/installed.conf";
const FIRST_START_PATH: &str = "run/systemd/system/fogfun.service.d/installed.trial.conf";
/// The `PATH` that systemd gives a service. The scripts use it too, because the service could not see a
/// Python or Node.js in the user's home.
const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The variable with the path of a Python environment that has StateFun's SDK and protobuf. `deploy` brings
/// one along, so that the board needs no network.
const SDK_VARIABLE: &str = "FOGFUN_SDK";

const VARIABLES: &str = "variables";

const PACKAGES: &str = include_str!("packages.sh");
const SWITCH: &str = include_str!("switch.sh");
/// The path and the text of each file of the Python module, each ended by a zero byte.
const PYTHON_MODULE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/python_module.gz"));

/// Refuses a `--variables` file whose values the service would not get as `deploy.env` means them.
pub(super) fn check_variables(file: &Path) -> Result<(), String> {
    let text = read_variables(file)?;
    // `deploy` passes its own file, or that of an earlier version, which keeps its values.
    if !is_step_of_deploy() {
        parse_for_systemd(&text)
            .map_err(|(line, mistake)| format!("{}:{line}: {mistake}", file.display()))?;
    }
    Ok(())
}

/// Returns the text of the file, because systemd reads only UTF-8.
fn read_variables(file: &Path) -> Result<String, String> {
    let bytes = fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let text = decode(&bytes);
    let is_wrong = |line: &str| !line.trim_start().starts_with(['#', ';']) && is_garbled(line);
    refuse_line(&text, is_wrong).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(text.into_owned())
}

/// Prepares a version from `folder`, and switches the systemd service to it.
pub(super) fn install(root: &InstallRoot, folder: &Path, variables: Option<&Path>) -> Result<(), String> {
    let versions = root.path.join(VERSIONS_PATH);
    if !is_step_of_deploy() {
        print(&format!("copy       {} to {}, with its packages", folder.display(), versions.display()));
    }
    if root.is_dry {
        return root.run("systemctl restart fogfun");
    }
    let lock = lock(&versions).map_err(|error| format!("{}: {error}", versions.display()))?;
    let earlier = numbers(&versions);
    let number = earlier.iter().max().map_or(1, |last| last.saturating_add(1));
    let name = format!("{VERSIONS_PATH}/{number}");
    let version = VersionInstaller { root, lock, path: root.path.join(&name), name };
    let outcome = version.prepare(folder, variables).and_then(|()| version.switch());
    let unused = if current(root) == Some(number) { &earlier[..] } else { &[number] };
    for number in unused {
        let _removed_next_time = fs::remove_dir_all(versions.join(number.to_string()));
    }
    outcome
}

/// Explains a failure of `switch.sh`, which has printed `output`.
fn describe_failed_start(output: &str) -> String {
    match refusals_in(output) {
        Some(refusals) if !output.contains("The previous version does not start either.") => {
            format!("\nThe new version was refused. The service is as it was before.\n\n{refusals}")
        }
        _ => format!("\n{output}\n{}", advice_after_failed_start()),
    }
}

fn advice_after_failed_start() -> String {
    let (log, variables) = if is_step_of_deploy() {
        ("On the board, `sudo journalctl -t fogfun`", "deploy.env and /etc/default/fogfun")
    } else {
        ("`sudo journalctl -t fogfun`", "/etc/default/fogfun")
    };
    format!(
        "The new version did not start, and was removed. The service is as it was before.\n\
         {log} prints the whole log.\n\
         The service sees a copy of the folder, the packages of requirements.txt or package.json, and the \
         variables of\n\
         {variables}. It sees nothing in /home, and cannot write to the folder of its code."
    )
}

/// Waits until no other `fogfun install` uses the directory `versions`, and returns the locked, empty file.
fn lock(versions: &Path) -> io::Result<File> {
    fs::create_dir_all(versions)?;
    let lock = File::options().read(true).append(true).create(true).open(versions.join("lock"))?;
    if let Err(TryLockError::WouldBlock) = lock.try_lock() {
        print("wait       for another `fogfun install`");
    }
    lock.lock()?;
    Ok(lock)
}

fn numbers(versions: &Path) -> Vec<u64> {
    let Ok(entries) = fs::read_dir(versions) else { return Vec::new() };
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect()
}

/// Returns the number of the installed version that the service is set to run.
fn current(root: &InstallRoot) -> Option<u64> {
    let drop_in = fs::read_to_string(root.path.join(DROP_IN_PATH)).ok()?;
    drop_in.split_once(VERSIONS_PATH)?.1.split('/').nth(1)?.parse().ok()
}

struct VersionInstaller<'r> {
    root: &'r InstallRoot,
    lock: File,
    /// The version's directory, relative to the root.
    name: String,
    path: PathBuf,
}

impl VersionInstaller<'_> {
    fn prepare(&self, folder: &Path, variables: Option<&Path>) -> Result<(), String> {
        let group = if self.root.is_system { ids(USER).map(|(_, group)| group) } else { None };
        self.create(group).map_err(|error| self.failed(&error))?;
        copy::application(folder, &self.path, group)?;
        self.copy_variables(variables)?;
        match self.install_packages() {
            Ok(true) => self.write_drop_ins().map_err(|error| self.failed(&error)),
            Ok(false) => Err("The service is as it was before.".to_owned()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Creates the version's directory. Copies FogFun's binary and Python module into it, unless they belong
    /// to the Debian package.
    fn create(&self, group: Option<u32>) -> io::Result<()> {
        fs::create_dir(&self.path)?;
        fs::set_permissions(&self.path, fs::Permissions::from_mode(0o750))?;
        chown(&self.path, None, group)?;
        if self.root.binary() == BinaryOrigin::Package {
            return Ok(());
        }
        let module = self.path.join("python/fogfun");
        let mut text = String::new();
        GzDecoder::new(PYTHON_MODULE).read_to_string(&mut text)?;
        let mut parts = text.split('\0');
        while let (Some(name), Some(code)) = (parts.next(), parts.next()) {
            let file = module.join(name);
            fs::create_dir_all(file.parent().unwrap_or(&module))?;
            fs::write(file, code)?;
        }
        copy_program(&self.path.join("fogfun"))
    }

    /// Copies the `--variables` file into the new version. Without one, copies that of the installed version.
    fn copy_variables(&self, file: Option<&Path>) -> Result<(), String> {
        let installed = current(self.root).map(|number| self.path.with_file_name(number.to_string()));
        let kept = installed.map(|version| version.join(VARIABLES)).filter(|file| file.exists());
        let Some(file) = file.or(kept.as_deref()) else { return Ok(()) };
        let text = read_variables(file)?;
        let failed = |error: io::Error| format!("cannot copy {}: {error}", file.display());
        replace(&self.path.join(VARIABLES), 0o600, &|beside| fs::write(beside, &text)).map_err(failed)
    }

    fn install_packages(&self) -> io::Result<bool> {
        let mut command = self.script(PACKAGES)?;
        if let Some(bin) = virtual_environment() {
            command.arg(bin.join(".."));
        }
        if let Some(number) = current(self.root) {
            command.arg(format!("../../{number}/venv"));
        }
        command.args(std::env::var_os(SDK_VARIABLE));
        Ok(command.status()?.success())
    }

    fn write_drop_ins(&self) -> io::Result<()> {
        let name = &self.name;
        let own = format!("/{name}/fogfun");
        let program = if self.root.binary() == BinaryOrigin::Package { PACKAGE_BINARY } else { &own };
        let options = UNIT.split_once("/module.yaml --").and_then(|(_, rest)| rest.lines().next());
        let options = options.unwrap_or_default();
        // Node.js compiles code at run time, so systemd must allow it writable and executable memory.
        let has_node = self.path.join("app/package.json").exists();
        let for_node = if has_node { "MemoryDenyWriteExecute=no\n" } else { "" };
        let has_variables = self.path.join(VARIABLES).exists();
        let variables =
            if has_variables { format!("EnvironmentFile=/{name}/{VARIABLES}\n") } else { String::new() };
        let service = format!(
            "# `fogfun install FOLDER` replaces this file. Add your own settings with `systemctl edit fogfun`.\n\
             [Service]\nExecCondition=\nExecStart=\nExecStart={program} run /{name}/app/module.yaml --{options}\n\
             Environment=PATH=/{name}/venv/bin:{SERVICE_PATH}\n{for_node}{variables}"
        );
        let check = format!("{program} check --start /{name}/app/module.yaml --board ${{FOGFUN_BOARD}}");
        // `deploy` has looked for renames before its first step, and must not be stopped on a later board.
        let check = if is_step_of_deploy() {
            check
        } else {
            format!("{check} --data {OF_SERVICE}\nEnvironment={INSTALL_VARIABLE}=1")
        };
        let first_start = format!("{service}Restart=no\nExecStartPre={check}\n");
        fs::write(self.path.join("trial.conf"), first_start)?;
        fs::write(self.path.join("service.conf"), service)
    }

    fn switch(&self) -> Result<(), String> {
        if !self.root.is_system {
            let service = self.path.join("service.conf");
            return self.root.step("write", DROP_IN_PATH, |path| write(path, &fs::read_to_string(service)?));
        }
        print("run        systemctl restart fogfun");
        match self.restart() {
            Ok(None) => Ok(()),
            Ok(Some(why)) => Err(describe_failed_start(&String::from_utf8_lossy(&why))),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Runs `switch.sh`, and returns its output if it fails.
    fn restart(&self) -> io::Result<Option<Vec<u8>>> {
        // The script writes to a file instead of a pipe, so that it can finish even if this process is
        // killed.
        let log = self.path.join("switch.log");
        let output = File::create(&log)?;
        let mut command = self.script(SWITCH)?;
        command
            .arg(&self.path)
            .arg(self.root.path.join(DROP_IN_PATH))
            .arg(self.root.path.join(FIRST_START_PATH));
        command.process_group(0).stdout(output.try_clone()?).stderr(output);
        if command.status()?.success() { Ok(None) } else { fs::read(log).map(Some) }
    }

    fn script(&self, text: &str) -> io::Result<Command> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", text, "fogfun"]).current_dir(&self.path).env("PATH", SERVICE_PATH);
        command.stdin(self.lock.try_clone()?);
        Ok(command)
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("{}: {error}", self.path.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_version_ends_with_its_refusal() {
        let refusal = fogfun_core::admin::SuspectedRename::default().refusal();
        let text = describe_failed_start(&format!("stopping\n{refusal}\nFailed to start fogfun.\n"));
        assert!(text.ends_with(&refusal) && !text.contains("stopping"), "{text}");
        assert!(describe_failed_start("no module x").contains("no module x\nThe new version did not start"));
    }

    /// Stands in for systemd. It notes the drop-ins of each restart, and fails those that say `broken`.
    const SYSTEMD: &str = r#"
        sync() { :; }
        journalctl() { :; }
        systemctl() {
            settings=$(cat etc/systemd/system/*/*.conf run/systemd/system/*/*.conf 2>/dev/null | xargs)
            case $* in
                is-active*) cat state ;;
                show*) echo "$settings" ;;
                *restart*) echo "$settings" >>calls; [ "${settings%broken}" = "$settings" ] ;;
                stop*) echo stop >>calls ;;
            esac
        }
    "#;

    /// Switches from the version `old` to one with the drop-in `first_start`. Returns the restarts and the
    /// committed drop-in.
    fn switch(state: &str, first_start: &str) -> (String, String) {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        let files = [
            (DROP_IN_PATH, "old"),
            ("2/service.conf", "new"),
            ("2/trial.conf", first_start),
            ("state", state),
        ];
        for (name, text) in files {
            fs::create_dir_all(at(name).parent().unwrap()).unwrap();
            fs::write(at(name), format!("{text}\n")).unwrap();
        }
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{SYSTEMD}{SWITCH}"), "fogfun", "./2", DROP_IN_PATH, FIRST_START_PATH]);
        let is_done = command.current_dir(root.path()).output().unwrap().status.success();
        let read = |name| fs::read_to_string(at(name)).unwrap_or_default().trim().to_owned();
        assert!(!at(FIRST_START_PATH).exists() && is_done == (read(DROP_IN_PATH) == "new"));
        (read("calls"), read(DROP_IN_PATH))
    }

    #[test]
    fn a_version_is_committed_only_after_it_has_started() {
        assert_eq!(switch("active", "/2/app/module.yaml"), ("old /2/app/module.yaml".into(), "new".into()));
    }

    #[test]
    fn a_version_that_fails_leaves_the_service_as_it_was() {
        let broken = "/2/app/module.yaml broken";
        assert_eq!(switch("active", broken), (format!("old {broken}\nold"), "old".into()));
        assert_eq!(switch("inactive", broken), (format!("old {broken}\nstop"), "old".into()));
    }

    #[test]
    fn a_service_that_would_run_another_module_is_not_restarted() {
        assert_eq!(switch("active", "/etc/fogfun/module.yaml"), (String::new(), "old".into()));
    }
}
