//! The journal of a board's calls, in `journal/` of the data directory.
//!
//! ```text
//! workers ── committed entries ──▶ thread 0 ──▶ blocks in memory ── writer thread ──▶ files ──▶ recording
//!                                                       └────────▶ search ◀───────────┘
//! ```
//! Invariants:
//! - Thread 0 (the node's main loop) only copies bytes. Other threads compress, write and search, so no disk
//!   delays a record.
//! - The node does not depend on the journal, and no error here affects the node.
//! - Blocks are numbered, so a reader detects each gap from the missing numbers.
//! - The order of the blocks is the journal's order. No reader relies on the clock having run forward.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

mod block;
mod budget;
mod cause_keeper;
mod causes;
mod changes;
mod chart_line;
mod charts;
mod clock;
pub mod excerpt;
mod expiries;
mod fields;
mod files;
mod gaps;
pub mod recording;
mod search;
mod shown_call;
mod text_search;
mod timeline;
mod tracebacks;
mod writer;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use fogfun_core::admin::busy::{BUSY, CLIENTS_MAX};
use fogfun_core::admin::status::JournalStatus;
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, Rename};
use fogfun_disk::files::PathError;
use fogfun_process::clock::wall_ms;
use fogfun_process::inbox::Inbox;
use fogfun_process::{SpawnError, detach, spawn_thread};
use fogfun_worker::io::JournalEntries;
use smol::channel::Sender;

use self::block::Block;
use self::clock::ClockReading;
use self::files::JournalDirectory;
use self::search::Search;
use self::timeline::SectionIndex;
use self::writer::{JournalWriter, Reply, WriterCommand};

/// How long a stopping node waits until the journal's last block is written. It waits equally long for its
/// child processes to exit.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(3);
/// How long a leader that steps down waits until the journal's last block is written. It is short because
/// clients wait meanwhile, and a healthy disk needs only milliseconds.
const STEP_DOWN_TIME_MAX: Duration = Duration::from_millis(500);
/// The most searches that may run or wait. The rest of the admin socket's connections stay free for other
/// commands.
const SEARCHES_MAX: usize = CLIENTS_MAX / 2;

/// A handle to the board's journal of calls; clones share the journal. Before [`keep`](Self::keep) or
/// [`start`](Self::start) is called, the journal can only be searched.
#[derive(Clone)]
pub struct Journal(Arc<JournalState>);

struct JournalState {
    data: PathBuf,
    renames: Vec<Rename>,
    writer: JournalWriter,
    has_thread: OnceLock<bool>,
    /// The index of the journal's times. Its lock also makes searches run one at a time, because each needs a
    /// core and a few megabytes.
    timeline: Mutex<SectionIndex>,
    /// Counts the searches that run or wait: each holds a clone of this `Arc`.
    searches: Arc<()>,
    /// The Unix time back to which the running search has read the journal, or 0.
    search_reached_ms: Arc<AtomicU64>,
}

impl Journal {
    /// Creates the journal of the data directory `data`. `renames` are the module's renames, with which a
    /// search also finds calls under a function's former name.
    pub fn new(data: &Path, bytes_max: u64, renames: Vec<Rename>) -> Self {
        Self(Arc::new(JournalState {
            data: data.to_owned(),
            renames,
            writer: JournalWriter::new(JournalDirectory::new(data), bytes_max, Box::new(ClockReading::read)),
            has_thread: OnceLock::new(),
            timeline: Mutex::default(),
            searches: Arc::default(),
            search_reached_ms: Arc::default(),
        }))
    }

    /// Starts the thread that writes and deletes files, unless it is running already. Returns whether it is
    /// running.
    pub fn keep(&self) -> bool {
        *self.0.has_thread.get_or_init(|| {
            let shared = Arc::clone(&self.0);
            let spawned = spawn_thread("journal", move || shared.writer.run());
            spawned.map_err(|error| log::warn!("there is no journal: {}", SpawnError(error))).is_ok()
        })
    }

    /// Begins to record calls. `run` is an id that differs each time the node starts.
    pub fn start(&self, run: u64) {
        if self.keep() {
            self.0.writer.begin(run);
        }
    }

    pub fn append(&self, entries: &JournalEntries) {
        self.0.writer.append(entries);
    }

    /// Asks the writer thread to delete old journal files if the disk is nearly full, to leave room for the
    /// store.
    pub fn prune(&self) {
        if self.has_thread() {
            self.0.writer.jobs.push((WriterCommand::Flush, Box::new(drop)));
        }
    }

    /// Returns the journal's status; `None` unless this board is the active one.
    pub fn status(&self) -> Option<JournalStatus> {
        self.0.writer.status()
    }

    /// The Unix time back to which the running search has read the journal.
    pub fn search_reached_ms(&self) -> Option<u64> {
        Some(self.0.search_reached_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)
    }

    /// Whether this board has stored calls.
    pub fn has_files(&self) -> bool {
        JournalDirectory::new(&self.0.data).list().is_ok_and(|files| !files.is_empty())
    }

    /// Sends the workers' reply to an admin request. If the request concerns the journal, another thread
    /// first flushes, erases or searches the journal. `failure` says why the request's effects could not be
    /// committed before the reply.
    pub fn complete(
        &self,
        request: AdminRequest,
        reply: AdminReply,
        failure: Option<String>,
        answer: Sender<AdminAnswer>,
    ) {
        let client = answer.clone();
        let send: Reply = Box::new(move |reply| {
            let _gone = answer.try_send(match failure {
                Some(why) => AdminAnswer::Uncommitted(reply, why),
                None => AdminAnswer::Reply(reply),
            });
        });

        match (request, reply) {
            (AdminRequest::JournalFlush, _) if self.has_thread() => {
                self.0.writer.jobs.push((WriterCommand::Flush, send))
            }
            (AdminRequest::JournalErase, _) if self.has_thread() => {
                self.0.writer.jobs.push((WriterCommand::Erase, send))
            }
            (AdminRequest::Why { function_type, id, query }, AdminReply::Why(calls))
                if query.as_ref().is_none_or(|query| query.wants_calls()) =>
            {
                // Each search that runs or waits holds a clone of `searches`.
                if Arc::strong_count(&self.0.searches) > SEARCHES_MAX {
                    let _gone =
                        client.try_send(AdminAnswer::Reply(AdminReply::Error { text: BUSY.to_owned() }));
                    return;
                }

                let place = Arc::clone(&self.0.searches);
                let search = Search::new(function_type, id, query.unwrap_or_default(), *calls, wall_ms())
                    .with_renames(&self.0.renames);
                let journal = self.clone();
                detach(move || {
                    let reply = journal.search(search, &|| client.is_closed());
                    drop(place);
                    send(reply);
                });
            }
            (_, reply) => send(reply),
        }
    }

    fn search(&self, search: Search, is_abandoned: &dyn Fn() -> bool) -> AdminReply {
        let mut timeline = self.0.timeline.lock().unwrap_or_else(PoisonError::into_inner);
        let search = search.with_declared_fields(&self.0.data).with_progress(&self.0.search_reached_ms);
        let files = JournalDirectory::new(&self.0.data);
        // Memory is read before the files, so a block that is written in between is found at least once.
        let in_memory: Vec<Block> = self.0.writer.unwritten().into_iter().map(Arc::unwrap_or_clone).collect();
        match files.list() {
            Err(error) if in_memory.is_empty() => {
                AdminReply::Error { text: PathError::at(&files.directory())(error).to_string() }
            }
            listed => {
                let calls = search.run(in_memory, &listed.unwrap_or_default(), &mut timeline, is_abandoned);
                self.0.search_reached_ms.store(0, Ordering::Relaxed);
                AdminReply::Why(Box::new(calls))
            }
        }
    }

    /// Writes the journal's last block while the closure `meanwhile` runs. `is_last` says that no board will
    /// call a function before this node starts again.
    pub fn close(&self, is_last: bool, meanwhile: impl FnOnce()) {
        self.wait_for(WriterCommand::Close { is_last }, CLOSE_TIME_MAX, meanwhile);
    }

    /// Writes the buffered calls to disk when the active board steps down, before its process is replaced.
    pub fn step_down(&self) {
        if self.status().is_some() {
            self.wait_for(WriterCommand::Flush, STEP_DOWN_TIME_MAX, || ());
        }
    }

    fn wait_for(&self, job: WriterCommand, time_max: Duration, meanwhile: impl FnOnce()) {
        if !self.has_thread() {
            return meanwhile();
        }
        let began = Instant::now();
        let ended = Arc::new(Inbox::default());
        let done = Arc::clone(&ended);
        self.0.writer.jobs.push((job, Box::new(move |_| done.push(()))));
        meanwhile();
        ended.take_waiting(&mut VecDeque::new(), Some(time_max.saturating_sub(began.elapsed())));
    }

    fn has_thread(&self) -> bool {
        self.0.has_thread.get() == Some(&true)
    }
}

/// Deletes the journal's files. A node that is recording calls must also be sent
/// [`AdminRequest::JournalErase`], for those in its memory.
pub fn erase(data: &Path) -> Result<(), PathError> {
    let files = JournalDirectory::new(data);
    files.erase().map_err(PathError::at(&files.directory()))
}

#[cfg(test)]
mod tests;
