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
//! | a source file of a Cargo package | `cargo build`, then the node restarts |
//! | the module file | the node restarts |
//!
//! A module that does not parse, or a build that fails, leaves the previous node running. A temporary broker
//! lives in this process, so it keeps the node's sessions across restarts.

mod broker;
mod examples;
mod files;
mod node;
mod records;
mod watched;

use std::path::Path;
use std::time::{Duration, Instant};

use async_signal::{Signal, Signals};
use smol::stream::StreamExt;

use self::files::Files;
use self::node::NodeProcess;
use self::records::Records;
use super::arguments::Dev;
use super::{Exit, Failure, load, print, print_error};
use crate::module::{BoardProfile, Module, Specification};

/// The interval at which files, the node and signals are polled.
const TICK: Duration = Duration::from_millis(100);

pub(super) fn dev(module: &Module, arguments: &Dev) -> Result<Exit, Failure> {
    load::page_address(&arguments.page)?;
    let read = || -> Result<(String, Specification), Failure> {
        let (name, text) = load::module_text(module.embedded(), arguments.module.as_deref())?;
        let specification = load::specification(&name, &text, &BoardProfile::default())?;
        Ok((text, specification))
    };
    let (mut running, specification) = read()?;
    let mut signals = Signals::new([Signal::Int, Signal::Term]).map_err(|error| error.to_string())?;
    let directory = arguments.module.as_deref().and_then(Path::parent).filter(|path| path.is_dir());
    let directory = directory.unwrap_or(Path::new("."));
    let manifest =
        Some(directory.join("Cargo.toml")).filter(|path| module.embedded().is_none() && path.exists());
    let report =
        std::path::absolute(arguments.data.join("opened-files")).map_err(|error| error.to_string())?;
    let mut files = Files::new(directory, &report);
    let mut records = Records::new()?;
    let mut node = NodeProcess::new(arguments, manifest, report);
    if !node.build()? {
        return Ok(Exit::Failed);
    }
    records.connect(&specification)?;
    if records.has_temporary_broker() && arguments.data.exists() {
        print("The functions keep their state from the last run. A `session-lost` warning is harmless now.");
    }
    node.start()?;
    while smol::block_on(smol::future::poll_once(signals.next())).is_none() {
        let tick = Instant::now() + TICK;
        if node.is_ready()? {
            records.publish_until(tick, &arguments.data);
        }
        std::thread::sleep(tick.saturating_duration_since(Instant::now()));
        let Some(changed) = files.poll_change() else { continue };
        print(&format!("{} changed: reloading", changed.display()));
        match read() {
            Err(Failure(_, errors)) => print_error(&format!("{errors}\n{NOT_RELOADED}")),
            Ok((text, _)) if text == running && node.reload_programs() => {}
            Ok(_) if !node.build()? => print_error(NOT_RELOADED),
            Ok((text, specification)) => {
                node.stop();
                if text != running {
                    records.connect(&specification)?;
                    running = text;
                }
                node.start()?;
            }
        }
    }
    Ok(Exit::Done)
}

const NOT_RELOADED: &str = "Nothing was reloaded. Fix the error and save again.";
