//! The node of `dev`: a child process that runs this binary or, in a Cargo package, the package's binary.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use fogfun_core::admin::AdminRequest;
use fogfun_core::admin::status::Status;
use fogfun_disk::dev_mark;
use fogfun_host::dev::{DEV_VARIABLE, clear_reload_error, set_reload_error};
use fogfun_host::operator::{admin, page_key};
use fogfun_process::children::end_with_parent;
use rustix::process::{Pid, Signal, kill_process};

use super::debugger::Debugger;
use crate::cli::application::cargo::Project;
use crate::cli::application::environment::DRY_RUN_VARIABLE;
use crate::cli::application::temporary::TemporaryDirectory;
use crate::cli::application::wiring::OPENED_FILES_VARIABLE;
use crate::cli::arguments::Dev;
use crate::cli::{print, print_error};

/// Dropping this value stops the node.
pub(super) struct NodeProcess<'a> {
    arguments: &'a Dev,
    /// The Cargo.toml of an application in Rust.
    manifest: Option<PathBuf>,
    /// The temporary data directory, if this is a dry run.
    dry_data: Option<TemporaryDirectory>,
    child: Option<Child>,
    /// The socket for Python's debugger prompts. `None` before the first start, and if the socket cannot be
    /// created in the data directory.
    pub(super) debugger: Option<Debugger>,
    /// Whether all sessions of the current process have been seen connected and subscribed.
    has_subscribed: bool,
    /// The link to the live page that was printed last.
    page_link: Option<String>,
    /// The node's identity, which is stored in its data directory. It is known once a start has succeeded.
    pub(super) identity: Option<u64>,
}

impl<'a> NodeProcess<'a> {
    pub(super) fn new(arguments: &'a Dev, manifest: Option<PathBuf>) -> Self {
        Self {
            arguments,
            manifest,
            dry_data: None,
            child: None,
            debugger: None,
            has_subscribed: false,
            page_link: None,
            identity: None,
        }
    }

    /// Makes all further starts dry runs.
    pub(super) fn make_dry(&mut self) -> Result<(), String> {
        if self.dry_data.is_none() {
            self.dry_data = Some(TemporaryDirectory::guarded()?);
        }
        Ok(())
    }

    pub(super) fn data(&self) -> &Path {
        self.dry_data.as_ref().map_or(&self.arguments.data, |directory| &directory.path)
    }

    /// The files and folders beside its own package from which an application in Rust is built.
    pub(super) fn other_sources(&self) -> Vec<PathBuf> {
        let directory = self.manifest.as_deref().and_then(Path::parent);
        directory.map(|directory| Project::read(directory).other_sources()).unwrap_or_default()
    }

    /// Compiles an application in Rust. Returns `false` if Cargo reported errors.
    pub(super) fn build(&self) -> Result<bool, String> {
        let Some(mut cargo) = self.cargo("build") else { return Ok(true) };
        let failed = |error| format!("cannot run cargo: {error}; install Rust from https://rustup.rs");
        Ok(cargo.stdin(Stdio::null()).status().map_err(failed)?.success())
    }

    /// Starts the node as a child process. Its Python programs list the files that they open in `report`.
    pub(super) fn start(&mut self, report: &Path) -> Result<(), String> {
        self.report_reload(None);

        let failed = |error| format!("cannot start the node: {error}");
        let mut command = match self.cargo("run") {
            // Cargo replaces its process with the binary, so signals reach the node.
            Some(mut cargo) => {
                cargo.args(["--quiet", "--"]);
                cargo
            }
            None => Command::new(std::env::current_exe().map_err(failed)?),
        };

        let Dev { module, page, board, .. } = self.arguments;
        let data = self.data();
        command.arg("run").args(module).arg("--data").arg(data).args(["--page", page, "--board", board]);
        if let Some(directory) = &self.dry_data {
            directory.outlive(&mut command).map_err(failed)?;
            command.arg("--for-dry-run");
            // `dev` itself lacks this variable if the developer has chosen the dry run at the prompt.
            command.env(DRY_RUN_VARIABLE, "1");
        } else {
            command.stdin(Stdio::null());
            dev_mark::set_if_new(data).map_err(|error| format!("{}: {error}", data.display()))?;
        }

        // Python's bytecode cache is off, because it misses an edit within a second that keeps the file's
        // length.
        command.env(DEV_VARIABLE, "1").env("PYTHONDONTWRITEBYTECODE", "1");
        command.env(OPENED_FILES_VARIABLE, report);

        if self.debugger.is_none() {
            self.debugger = Debugger::open(self.data()).ok();
        }
        if let Some(debugger) = &self.debugger {
            debugger.offer_to(&mut command);
        }

        end_with_parent(&mut command, Signal::TERM);
        // In its own process group the node does not get Ctrl-C, so `dev` can stop it before a temporary
        // broker.
        self.child = Some(command.process_group(0).spawn().map_err(failed)?);
        Ok(())
    }

    /// Returns whether the node runs and has subscribed, so that it receives a record published now. Fails if
    /// its first start failed.
    pub(super) fn is_ready(&mut self) -> Result<bool, String> {
        if let Some(Ok(Some(status))) = self.child.as_mut().map(Child::try_wait) {
            self.child = None;
            self.has_subscribed = false;
            if self.identity.is_none() {
                return Err(format!("The node did not start ({status})."));
            }
            print_error(&format!("The node exited ({status}). It restarts when you save a file."));
        }
        if !self.has_subscribed
            && let Some(status) = self.status()
        {
            self.identity = identity_of(&status);
            self.announce_page(&status);
            // A dry run does not wait for brokers, because typed records go straight to the node.
            let is_dry = self.dry_data.is_some();
            let mut sessions = status.connectors().filter(|session| !session.is_on_demand);
            self.has_subscribed =
                sessions.all(|session| (is_dry || session.is_connected()) && !session.subscribing);
        }
        Ok(self.has_subscribed)
    }

    /// Prints the link to the live page, unless it is the same as before the node's restart.
    fn announce_page(&mut self, status: &Status) {
        let Some(address) = status.node.page else { return };
        let link = page_key::link(address, self.data());
        if self.page_link.as_ref() != Some(&link) {
            print(&format!("The live page is at {link}"));
            self.page_link = Some(link);
        }
    }

    /// Makes the node reload its programs. Returns `false` if the node itself must restart instead.
    pub(super) fn reload_programs(&self) -> bool {
        // The signal is sent only to a node that answers, because that one has installed its signal handlers.
        self.manifest.is_none() && self.status().is_some() && self.signal(Signal::USR1)
    }

    /// Tells the node why the last edit was not loaded, or that it was, for `status` and the live page.
    pub(super) fn report_reload(&self, error: Option<&str>) {
        let data = self.data();
        let reported = match error {
            Some(error) => set_reload_error(data, error),
            None => clear_reload_error(data),
        };
        if let Err(error) = reported {
            print_error(&format!(
                "warning: cannot tell the node about this edit: {}: {error}",
                data.display()
            ));
        }
    }

    pub(super) fn stop(&mut self) {
        self.identity = self.identity.or_else(|| identity_of(&self.status()?));
        self.signal(Signal::TERM);
        self.has_subscribed = false;
        if let Some(mut child) = self.child.take() {
            let _already_reaped = child.wait();
        }
    }

    fn signal(&self, signal: Signal) -> bool {
        self.child.as_ref().is_some_and(|child| kill_process(Pid::from_child(child), signal).is_ok())
    }

    /// Returns the child's status. Ignores another node that holds the same data directory.
    fn status(&self) -> Option<Status> {
        let pid = self.child.as_ref()?.id();
        let line = admin::ask(self.data(), &AdminRequest::Status).ok()??;
        Status::decode(&line).ok().filter(|status| status.node.pid == u64::from(pid))
    }

    fn cargo(&self, subcommand: &str) -> Option<Command> {
        let mut cargo = Command::new("cargo");
        cargo.args([subcommand, "--manifest-path"]).arg(self.manifest.as_ref()?);
        Some(cargo)
    }
}

fn identity_of(status: &Status) -> Option<u64> {
    u64::from_str_radix(&status.node.identity, 16).ok()
}

impl Drop for NodeProcess<'_> {
    fn drop(&mut self) {
        self.stop();
    }
}
