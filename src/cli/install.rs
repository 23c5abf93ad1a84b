//! The commands `install` and `uninstall`, which manage a systemd service without the Debian package. Both
//! print each step; with `--dry-run` they only print.
//!
//! The files are those of the package. The commands never overwrite the operator's settings or remove data.

use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use super::arguments::{Install, Uninstall};
use super::{Exit, Failure, print};
use crate::host::storage::files::unless_missing;

const UNIT: &str = include_str!("../../cross/systemd/fogfun.service");
const ENVIRONMENT: &str = include_str!("../../cross/debian/default");
const MODULE: &str = include_str!("../../examples/fridge/module.yaml");

const BINARY_PATH: &str = "usr/local/bin/fogfun";
const UNIT_PATH: &str = "etc/systemd/system/fogfun.service";
const ENVIRONMENT_PATH: &str = "etc/default/fogfun";
const MODULE_EXAMPLE_PATH: &str = "etc/fogfun/module.yaml.example";
const DATA_PATH: &str = "var/lib/fogfun";
const USER: &str = "fogfun";
const ADD_USER: &str = "useradd --system --user-group --home-dir /var/lib/fogfun --no-create-home --shell /usr/sbin/nologin fogfun";

const NEXT_STEPS: &str = "
Write /etc/fogfun/module.yaml, choose the board in /etc/default/fogfun, and start the service:
    fogfun check /etc/fogfun/module.yaml && sudo systemctl enable --now fogfun
To see the live page on another computer, run this there and open http://localhost:8094/:
    ssh -L 8094:127.0.0.1:8094 USER@BOARD
Or create a user, set FOGFUN_OPTIONS=--page 0.0.0.0 in /etc/default/fogfun, and restart the service:
    sudo fogfun passwd NAME --data /var/lib/fogfun";

pub(super) fn install(arguments: &Install) -> Result<Exit, Failure> {
    let root = Root::of(arguments.root.as_deref(), arguments.dry_run)?;
    root.install()?;
    if !arguments.dry_run {
        print(NEXT_STEPS);
    }
    Ok(Exit::Done)
}

pub(super) fn uninstall(arguments: &Uninstall) -> Result<Exit, Failure> {
    let root = Root::of(arguments.root.as_deref(), arguments.dry_run)?;
    root.uninstall()?;
    print(
        "Kept: /var/lib/fogfun (the state of every function), /etc/fogfun, /etc/default/fogfun, the user fogfun",
    );
    Ok(Exit::Done)
}

/// The target of an installation: this system, or a directory tree, for which no command is run.
struct Root {
    path: PathBuf,
    is_system: bool,
    is_dry: bool,
}

impl Root {
    fn of(path: Option<&Path>, is_dry: bool) -> Result<Self, Failure> {
        let is_system = path.is_none();
        if is_system && !is_dry && !rustix::process::geteuid().is_root() {
            let text = "this command needs root: run it with sudo, or add --dry-run to see the steps";
            return Err(Failure(Exit::Failed, text.to_owned()));
        }
        let path = path.map_or_else(|| PathBuf::from("/"), Path::to_path_buf);
        Ok(Self { path, is_system, is_dry })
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
            self.step("write", ENVIRONMENT_PATH, |path| write(path, ENVIRONMENT))?;
        }
        let unit = UNIT.replace("=/usr/bin/fogfun ", "=/usr/local/bin/fogfun ");
        self.step("write", UNIT_PATH, |path| write(path, &unit))?;
        self.run("systemctl daemon-reload")
    }

    fn uninstall(&self) -> Result<(), String> {
        // This fails if the service was never enabled, for example.
        let _not_needed = self.run("systemctl disable --now fogfun");
        self.remove(UNIT_PATH)?;
        self.run("systemctl daemon-reload")?;
        self.remove(MODULE_EXAMPLE_PATH)?;
        self.remove(BINARY_PATH)
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        self.step("remove", name, |path| unless_missing(fs::remove_file(path)))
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
        match ids(USER).filter(|_| self.is_system) {
            Some((user, group)) => chown(path, Some(user), Some(group)),
            None => Ok(()),
        }
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644))
}

/// Copies this binary to `path` through a rename, because a running executable cannot be overwritten.
fn copy_program(path: &Path) -> io::Result<()> {
    let own = std::env::current_exe()?;
    if own == path {
        return Ok(());
    }
    let beside = path.with_extension("new");
    fs::copy(own, &beside)?;
    fs::set_permissions(&beside, fs::Permissions::from_mode(0o755))?;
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
        let (user, group) = (fields.nth(1)?.parse().ok()?, fields.next()?.parse().ok()?);
        is_it.then_some((user, group))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(path: &Path, is_dry: bool) -> Root {
        Root { path: path.to_owned(), is_system: false, is_dry }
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
    fn a_dry_run_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        root(directory.path(), true).install().unwrap();
        root(directory.path(), true).uninstall().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_user_is_found_by_the_whole_name() {
        let passwd =
            "root:x:0:0::/root:/bin/sh\nfogfun2:x:7:8::/:/bin/false\nfogfun:x:998:997::/:/bin/false\n";
        assert_eq!(ids_in(passwd, "fogfun"), Some((998, 997)));
        assert_eq!(ids_in(passwd, "fog"), None);
    }
}
