//! The command `dev`: runs an application while the developer edits it.
//!
//! ```text
//! typed lines ──► records ──► the node's listener, or a broker ──► records ──► printed lines
//!                                ▲
//! files ── changed ──► node (a child process: `run`) ──► its programs
//! ```
//! | change | reaction |
//! |---|---|
//! | a source or data file | the node reloads its programs, and stays connected to its brokers |
//! | a source file of a Cargo package or of its path dependencies | `cargo build`, then the node restarts |
//! | the module file, or the wiring of classes or objects | the node restarts |
//!
//! A module that does not parse, or a build that fails, leaves the previous node running. A temporary broker
//! lives in this process, so it keeps the node's sessions across restarts.
//!
//! Before each start, `mode` decides whether the node may act on a broker that `dev` has not started.

mod broker;
mod console;
mod debugger;
mod examples;
mod files;
mod hints;
mod keyboard;
mod mode;
mod node;
mod records;
mod sessions;
mod watched_topics;

use std::path::Path;
use std::time::Instant;

use fogfun_core::admin::wording::with_data;
use fogfun_disk::dev_mark;
use fogfun_module::{Module, Specification, without_origins};

use self::files::ProjectFileWatcher;
use self::keyboard::{Keyboard, TICK};
use self::mode::DevMode;
use self::node::NodeProcess;
use self::records::RecordConsoles;
use crate::cli::application::{cargo, load};
use crate::cli::arguments::Dev;
use crate::cli::{Exit, Failure, print, print_error};
use crate::loading;
use crate::loading::module_file::ModuleFile;
use crate::loading::review::Review;

pub(crate) fn dev(module: &Module, arguments: &Dev) -> Result<Exit, Failure> {
    let mode = DevMode::from_arguments(arguments)?;
    load::page_address(&arguments.page)?;
    let board = loading::board::load(&arguments.board)?;
    let directory = arguments.module.as_deref().and_then(Path::parent).filter(|path| path.is_dir());
    let directory = directory.unwrap_or(Path::new("."));
    let manifest =
        Some(directory.join("Cargo.toml")).filter(|path| !module.embeds_specification() && path.exists());
    let read = || -> Result<(String, Specification, Review), Failure> {
        // In a Cargo package the object types come from a fresh build, because this binary's may be outdated.
        let built_in = if manifest.is_some() { cargo::built_in(directory)? } else { module.built_in() };
        let file = ModuleFile::read(&built_in, arguments.module.as_deref())?;
        let review = file.review(&arguments.data)?;
        let (name, text) = file.with(&review.wiring);
        let mut specification = loading::specification(&name, &text, &board)?;
        specification.use_own_client_ids();
        Ok((without_origins(&text), specification, review))
    };
    let mut runner = DevSession {
        mode,
        keyboard: Keyboard::new()?,
        node: NodeProcess::new(arguments, manifest.clone()),
        records: RecordConsoles::default(),
        specification: Specification::default(),
    };
    let exit = runner.run(directory, read);
    runner.stop();
    exit
}

struct DevSession<'a> {
    mode: DevMode,
    keyboard: Keyboard,
    node: NodeProcess<'a>,
    records: RecordConsoles,
    /// The module of the node's last start.
    specification: Specification,
}

impl DevSession<'_> {
    fn run(
        &mut self,
        directory: &Path,
        read: impl Fn() -> Result<(String, Specification, Review), Failure>,
    ) -> Result<Exit, Failure> {
        let (mut running, specification, mut loaded) = read()?;
        if !self.connect(specification)? {
            return Ok(Exit::Done);
        }

        let report =
            std::path::absolute(self.node.data().join("opened-files")).map_err(|error| error.to_string())?;
        let mut files = ProjectFileWatcher::new(directory, &report);
        files.watch_also(self.node.other_sources());
        if !self.node.build()? {
            return Ok(Exit::Failed);
        }

        if self.has_ended_sessions() {
            print(
                "The functions keep their state from the last run, but that run's MQTT sessions are gone, so \
                 expect a `session-lost` warning.",
            );
            if self.mode == DevMode::Live {
                print(RETAINED_AGAIN);
            }
        }

        self.node.start(&report)?;

        while !self.keyboard.poll_stop() {
            let tick = Instant::now() + TICK;
            let is_debugging =
                self.node.debugger.as_mut().is_some_and(|it| it.serve_prompt(&self.keyboard.lines));
            let is_ready = self.node.is_ready()?;
            if is_ready && !is_debugging {
                self.records.prompt_if_due(loaded.declarations.as_deref().unwrap_or_default());
                self.records.publish_until(tick, &self.keyboard.lines, self.node.data());
            }
            std::thread::sleep(tick.saturating_duration_since(Instant::now()));

            let Some(changed) = files.poll_change() else { continue };
            print(&format!("{} changed: reloading", changed.display()));
            files.watch_also(self.node.other_sources());
            match read() {
                Err(Failure(_, errors)) => {
                    self.node.report_reload(Some(&errors));
                    print_error(&format!("{errors}\n{NOT_RELOADED}"));
                }
                Ok((text, _, review)) if text == running && self.node.reload_programs() => {
                    self.node.report_reload(None);
                    // The node logs the warnings about edits when the new program listens.
                    for finding in review.unserved.iter().chain(&review.unused_values) {
                        print_error(&format!("warning: {finding}"));
                    }
                    loaded = review;
                }
                Ok(_) if !self.node.build()? => {
                    self.node.report_reload(Some("`cargo build` failed"));
                    print_error(NOT_RELOADED);
                }
                Ok((text, specification, review)) => {
                    self.node.stop();
                    if text != running && !self.connect(specification)? {
                        break;
                    }
                    running = text;
                    loaded = review;
                    self.node.start(&report)?;
                }
            }
        }
        Ok(Exit::Done)
    }

    /// Prepares a start with `specification`. Returns `false` if the developer quits at the prompt "Dry run
    /// or live?".
    fn connect(&mut self, specification: Specification) -> Result<bool, String> {
        if self.mode == DevMode::Undecided
            && let Some(place) = self.records.real_broker(&specification)
        {
            let Some(mode) = DevMode::choose(&place, &mut self.keyboard) else { return Ok(false) };
            self.mode = mode;
        }
        if self.mode == DevMode::DryRun {
            self.node.make_dry()?;
            let [states, calls] =
                ["fogfun state list", "fogfun why"].map(|it| with_data(it, self.node.data()));
            print(&format!(
                "Dry run: results are printed, and not sent. The state is temporary:\n    {states}\n    {calls}"
            ));
        }
        if self.mode == DevMode::Undecided {
            for warning in hints::real_effects(&specification) {
                print(&warning);
            }
        }
        self.records.connect(&specification, self.mode)?;
        self.specification = specification;
        Ok(true)
    }

    /// Whether the MQTT sessions were probably deleted when the previous `dev` exited.
    fn has_ended_sessions(&self) -> bool {
        let data = self.node.data();
        let is_marked = dev_mark::is_set(data);
        let mut sessions = self.specification.sessions();
        data.join("log").exists()
            && sessions.any(|it| self.records.is_temporary(&it.broker) || is_marked && !it.names_client_id())
    }

    fn stop(&mut self) {
        self.node.stop();
        if self.mode == DevMode::Live
            && let Some(identity) = self.node.identity
        {
            let all = self.specification.sessions();
            let lasting: Vec<_> = all.filter(|session| !self.records.is_temporary(&session.broker)).collect();
            sessions::end(&lasting, self.node.data(), identity);
        }
    }
}

const RETAINED_AGAIN: &str = "The functions receive the broker's retained records again. If they count \
    records, give the topic `retained: ignored`.";
const NOT_RELOADED: &str = "Nothing was reloaded. Fix the error and save again.";
