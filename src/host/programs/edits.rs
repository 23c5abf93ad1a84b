//! Follows the edits of an application's classes while the node runs, and knows which classes must wait.
//!
//! Python's process loads its files anew at each start, so it may have other code than the node has compared.
//! It writes its declarations before it listens. The node compares them, and tells the workers which classes
//! wait, before it sends the process a call. The task in `node/held_classes.rs` releases those classes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fogfun_core::admin::SuspectedRename;
use fogfun_core::admin::objects::Declarations;
use fogfun_disk::files::{lock_for_replacing, read_generated, replace_file, sync_directory};
use fogfun_module::CodeEdits;
use fogfun_objects::edits::{self, Comparison};
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use smol::channel::{Receiver, Sender};
use smol::lock::Mutex;

use crate::event::ShellEvent;

/// Names the file to which Python's process writes its declarations.
pub(super) const DECLARATIONS_VARIABLE: &str = "FOGFUN_DECLARATIONS";

pub(crate) struct EditWatch {
    at_start: CodeEdits,
    /// The data directory. Its lock makes the comparisons and the releases take turns.
    data: Mutex<PathBuf>,
    suspects: RefCell<Vec<SuspectedRename>>,
    /// Has an entry if a search of the stored states that has already begun may give an outdated result.
    outdated: (Sender<()>, Receiver<()>),
    inbox: Arc<Inbox<ShellEvent>>,
}

impl EditWatch {
    pub(super) fn new(at_start: CodeEdits, data: &Path, inbox: Arc<Inbox<ShellEvent>>) -> Self {
        Self {
            suspects: RefCell::new(at_start.suspects.clone()),
            at_start,
            data: Mutex::new(data.to_owned()),
            outdated: smol::channel::bounded(1),
            inbox,
        }
    }

    pub(crate) fn suspects(&self) -> Vec<SuspectedRename> {
        self.suspects.borrow().clone()
    }

    /// Compares the declarations that a process has written to `file` with those of the code that last ran.
    /// A process that could not describe its code has written none.
    pub(super) async fn on_listening(&self, file: PathBuf) {
        let data = self.data.lock().await;
        let directory = PathBuf::clone(&data);
        let at_start = self.at_start.clone();
        match unblock(move || compare(&file, &directory, &at_start)).await {
            Ok(comparison) if comparison.suspects != *self.suspects.borrow() => {
                self.suspects.replace(comparison.suspects);
                self.tell_workers();
                self.outdate();
            }
            Ok(_) => {}
            Err(error) => {
                log::debug!("program: cannot compare its code with the code that last ran: {error}")
            }
        }
    }

    /// Releases the classes that none of `remaining` holds, unless the search that found those is outdated.
    /// Returns whether the result was used.
    pub(crate) async fn release_all_but(&self, remaining: Vec<SuspectedRename>) -> bool {
        let data = self.data.lock().await;
        if !self.outdated.1.is_empty() {
            return false;
        }
        if remaining != *self.suspects.borrow() {
            let directory = PathBuf::clone(&data);
            let suspects = remaining.clone();
            unblock(move || confirm(&directory, &suspects)).await;
            self.suspects.replace(remaining);
            self.tell_workers();
        }
        true
    }

    pub(crate) async fn withdrawn_types(&self) -> BTreeMap<String, String> {
        let path = self.data.lock().await.join(Declarations::FILE_NAME);
        unblock(move || edits::withdrawn_types(&read_generated(&path).unwrap_or_default())).await
    }

    pub(crate) fn tell_workers(&self) {
        self.inbox.push(ShellEvent::Hold(SuspectedRename::held_types(&self.suspects.borrow())));
    }

    pub(crate) fn outdate(&self) {
        let _already_pending = self.outdated.0.try_send(());
    }

    /// Waits until the stored states must be searched again.
    pub(crate) async fn await_change(&self) {
        let _never_closed = self.outdated.1.recv().await;
    }
}

fn compare(file: &Path, data: &Path, at_start: &CodeEdits) -> io::Result<Comparison> {
    let mut now = read_generated(file)?;
    let _replaced_at_next_start = std::fs::remove_file(file);
    if let Some(of_rust) = &at_start.declarations_of_rust {
        now = edits::joined(&now, of_rust);
    }

    let _lock = lock_for_replacing(&data.join(Declarations::FILE_NAME))?;
    let before = read_generated(&data.join(Declarations::FILE_NAME))?;
    let comparison = edits::compare(&before, &now, &at_start.renames)?;
    if comparison.to_keep != before {
        for warning in comparison.warnings.iter().filter(|it| !comparison.superseded.contains(it)) {
            log::warn!("{warning}");
        }
        keep(data, &comparison.to_keep);
    }
    Ok(comparison)
}

/// Notes in the kept declarations that only the classes of `suspects` still wait.
fn confirm(data: &Path, suspects: &[SuspectedRename]) {
    let _lock = lock_for_replacing(&data.join(Declarations::FILE_NAME));
    if let Ok(before) = read_generated(&data.join(Declarations::FILE_NAME))
        && let Ok(now) = edits::confirmed(&before, suspects)
        && now != before
    {
        keep(data, &now);
    }
}

fn keep(data: &Path, declarations: &str) {
    let path = data.join(Declarations::FILE_NAME);
    if let Err(error) = replace_file(&path, declarations).and_then(|()| sync_directory(data)) {
        log::warn!("cannot write {}, so the next edit is compared with older code: {error}", path.display());
    }
}
