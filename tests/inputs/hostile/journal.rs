//! The fuzz target for the journal: its pieces are read, searched as by `why`, and replayed.
//!
//! A replay file has the same pieces as a file of the journal. The first byte of an input decides how deep it
//! gets: as it is, with right checksums, or as the entries of one piece.

use std::sync::{Arc, OnceLock};

use fogfun::admin::CallQuery;
use fogfun::compute::ComputeMode;
use fogfun::journal::JournalEntry;
use fogfun::journal_files::recording::Recording;
use fogfun::module::{Application, BoardProfile, Specification};
use fogfun::remote::call::{CallAttempt, CallOutcome};
use fogfun::store::fake::base::SimBase;
use fogfun::store::fake::disk::SimDisk;
use fogfun::value::key_group::{Placement, WorkerIndex};
use fogfun::worker::replay::{Replay, ReplayShell};
use fogfun::worker::{NoMonitor, Worker, WorkerConfig};
use fogfun::{Context, FunctionError, Module, PersistedValue, TypeName, TypedValue};

const METER: TypeName = TypeName::from_static("home/meter");
const MODULE: &str = "kind: fogfun.http.v1/ingress\nspec: {id: a/b, port: 8080}";
const SUM: PersistedValue<i32> = PersistedValue::new("sum");

pub fn run(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let mut file = rest.to_vec();
    match mode % 3 {
        0 => {}
        1 => make_right(&mut file),
        _ => file = file_of_entries(rest),
    }
    let Ok(recording) = Recording::decode(&file) else { return };
    let since = Some(*recording.span.start());
    let until = Some(*recording.span.end());
    let span =
        CallQuery { since_unix_ms: since, until_unix_ms: until, has_series: true, ..CallQuery::default() };
    recording.search(Some((METER.to_string(), "x".to_owned())), span);
    recording.search(None, CallQuery { text: Some("a.b".to_owned()), ..CallQuery::default() });
    recording.search(None, CallQuery::default());
    replay(&recording);
}

/// Corrects the checksum of each piece, and that of the file.
fn make_right(file: &mut [u8]) {
    for at in 0..file.len() {
        let Some(([b'F', b'o', b'g', b'J', 1, length @ .., _, _, _, _], rest)) =
            file[at..].split_first_chunk::<13>()
        else {
            continue;
        };
        if let Some(content) = rest.get(..u32::from_le_bytes(*length) as usize) {
            let checksum = crc32c::crc32c(content);
            file[at + 9..at + 13].copy_from_slice(&checksum.to_le_bytes());
        }
    }
    if let Some((content, checksum)) = file.split_last_chunk_mut() {
        *checksum = crc32c::crc32c(content).to_le_bytes();
    }
}

fn file_of_entries(bytes: &[u8]) -> Vec<u8> {
    let mut recording = Recording::new(0..=u64::MAX);
    JournalEntry::decode_all(bytes).iter().flatten().for_each(|entry| recording.push(entry));
    let mut file = Vec::new();
    recording.save(&mut file).unwrap();
    assert!(Recording::decode(&file).is_ok(), "what was saved can be read");
    file
}

fn replay(recording: &Recording) {
    let config = WorkerConfig {
        index: WorkerIndex(0),
        placement: Placement::new(1),
        application: application(),
        limits: BoardProfile::default().worker_limits(0),
        seed: 0,
        suspects: Vec::new(),
        compute: ComputeMode::Leader,
        renames: Vec::new(),
    };
    let new_worker = || Box::new(Worker::new(config.clone(), SimBase::new(&SimDisk::default()), NoMonitor));
    let shell = &mut NoShell;
    let span = recording.span_of_entries();
    let mut replay = Replay::new(*span.start(), &new_worker, shell);
    if recording.entries().flatten().try_for_each(|entry| replay.push(entry)).is_ok() {
        let _any_report = replay.finish(*span.end());
    }
}

fn application() -> Arc<Application> {
    static APPLICATION: OnceLock<Arc<Application>> = OnceLock::new();
    let count = |context: &mut Context<'_>, _: &TypedValue| -> Result<(), FunctionError> {
        let _read = context.now();
        SUM.update(context, |sum| sum.unwrap_or(0).wrapping_add(1)).map(drop)
    };
    let link = || {
        let specification = Specification::parse("module.yaml", MODULE, &|_| None).unwrap();
        Arc::new(Application::link(Module::new().bind(METER, count), specification).unwrap())
    };
    Arc::clone(APPLICATION.get_or_init(link))
}

struct NoShell;

impl ReplayShell for NoShell {
    fn call(&mut self, _: &CallAttempt, _: u64) -> CallOutcome {
        panic!("all functions are embedded")
    }

    fn record(&mut self, _: &JournalEntry) {}
}
