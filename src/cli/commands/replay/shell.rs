//! The I/O around a [replay](fogfun_worker::replay): an empty database, and the application's programs.
//!
//! A replay has no connectors and no store, so nothing here can reach a broker, an egress or a data
//! directory.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use fogfun_core::compute::ComputeMode;
use fogfun_core::journal::{JournalEntry, RecordRefusal};
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::remote::call::{CallAttempt, CallOutcome};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::key_group::{Placement, WorkerIndex};
use fogfun_disk::base::LmdbBase;
use fogfun_host::crash_markers::CrashMarkerFile;
use fogfun_host::programs::{ProgramRunner, role_of};
use fogfun_journal::recording::Recording;
use fogfun_module::{Application, BoardProfile};
use fogfun_worker::replay::{Replay, ReplayReport, ReplayShell};
use fogfun_worker::{Worker, WorkerConfig};
use smol::LocalExecutor;

use super::conversion::JournalConversion;
use crate::cli::application::start_check::with_programs_in;

/// The worker has no storage to evict to, so the states of all ids in a recording must fit into this memory.
const MEMORY_BYTES: u64 = 1024 * 1024 * 1024;
const EMPTY_BASE_BYTES: usize = 16 * 1024 * 1024;

/// Replays `recording` through `application`, and records the resulting calls in `new`. `scratch` is an empty
/// directory, and `progress` gets the percentage done. Returns the report, and notes on records that could
/// not be converted.
pub(crate) fn replay(
    application: &Arc<Application>,
    recording: &Recording,
    new: Option<&mut Recording>,
    scratch: &Path,
    progress: &mut dyn FnMut(usize),
) -> Result<(ReplayReport, Vec<String>), Box<dyn Error>> {
    // The replay uses the node's own storage types, although it stores nothing, so that the generic worker is
    // compiled only once.
    let (_base, reader) = LmdbBase::open(&scratch.join("base"), EMPTY_BASE_BYTES)?;
    let notes = CrashMarkerFile::at_rest();
    let limits = BoardProfile { memory_bytes: MEMORY_BYTES, ..BoardProfile::default() }.worker_limits(0);
    let config = WorkerConfig {
        index: WorkerIndex(0),
        placement: Placement::new(1),
        application: Arc::clone(application) as _,
        limits: WorkerLimits { sizes: SizeLimits::DEFAULT, ..limits },
        seed: 0,
        suspects: Vec::new(),
        compute: ComputeMode::Leader,
        renames: Vec::new(),
    };
    let new_worker = || Box::new(Worker::new(config.clone(), reader.clone(), notes.writer_for(config.index)));

    with_programs_in(
        &scratch.join("sockets"),
        application,
        role_of(application),
        &Arc::default(),
        |executor, programs| {
            smol::block_on(executor.run(programs.all_serve()))?;
            let conversion = JournalConversion::new(application, recording);
            let mut shell = ReplayDriver { executor, programs, new, conversion };
            let span = recording.span_of_entries();
            let mut replay = Replay::new(*span.start(), &new_worker, &mut shell);

            let pieces = recording.entries();
            let count = pieces.len();
            for (done, entries) in pieces.enumerate() {
                entries.into_iter().try_for_each(|entry| replay.push(entry))?;
                progress(100 * done / count);
            }

            let report = replay.finish(*span.end())?;
            Ok((report, shell.conversion.notes))
        },
    )
}

struct ReplayDriver<'a, 'n> {
    executor: &'a LocalExecutor<'static>,
    programs: &'a ProgramRunner,
    new: Option<&'n mut Recording>,
    conversion: JournalConversion<'a>,
}

impl ReplayShell for ReplayDriver<'_, '_> {
    fn call(&mut self, call: &CallAttempt, unix_us: u64) -> CallOutcome {
        self.programs.set_clock(unix_us);
        smol::block_on(self.executor.run(self.programs.perform(call)))
    }

    fn record(&mut self, entry: &JournalEntry) {
        if let Some(new) = &mut self.new {
            new.push(entry);
        }
    }

    fn convert(
        &mut self,
        target: &Address,
        record: &Envelope,
    ) -> Option<Result<Envelope, (RecordRefusal, String)>> {
        self.conversion.convert(target, record)
    }
}
