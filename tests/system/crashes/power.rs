//! Promise: after a power failure at any instant, the node restarts with everything that it has confirmed.
//!
//! A real node runs with a real Mosquitto, a publisher and a subscriber. Its log is so small that folds and
//! the recycling of segments happen constantly. The node runs four times: the second run is killed, and
//! the last one compresses its log. strace records its writes, syncs, renames and sends in order. The test
//! then cuts the power at points throughout that recording. For each cut it writes the files that a disk
//! could hold if it honoured syncs and nothing more, starts a store on them and checks the content. On some
//! of these files it starts a real node.
//!
//! The nightly form (`FOGFUN_NIGHTLY=1`) runs longer and cuts 15,000 times. `SEED` repeats a
//! run's choice of losses.

mod books;
mod disk;
mod listener;
mod trace;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use books::Books;
use disk::{Disk, Lie, Loss};
use trace::Event;

use crate::support;
use crate::support::can_trace;
use crate::support::effort::quick_or_thorough;
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::segments;
use crate::support::skipped::skipped;
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, nightly, say, wait_until};

/// The smallest allowed log, folded in the smallest transactions. `books` uses the same limits.
const BOARD: &str = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nfold_keys = 100\n";
/// The size of a payload: large enough to fill the log many times.
const PAYLOAD_BYTES: usize = 3_000;
const IDS: u64 = 400;

/// Messages per second, seconds of the first three phases, cuts in total, and cuts that start a real node.
fn length() -> (u32, u64, u64, u64) {
    if nightly() { (300, 20, 15_000, 200) } else { quick_or_thorough((500, 9, 60, 4), (500, 9, 500, 10)) }
}

/// The approximate number of events in the first start.
const FIRST_EVENTS: usize = 60;

/// What a run did, from an empty directory on.
struct Recording {
    events: Vec<Event>,
    /// The indexes of rare events: those that involve a name, the base or a new segment.
    rare: Vec<usize>,
    /// The notes that the run left, which are never synced.
    notes: Vec<u8>,
}

#[test]
fn every_cut_is_a_start_that_keeps_what_was_said() {
    let Some(recording) = recording() else { return };
    let (_, _, cuts, _) = length();
    let mut seeded = Seeded::from_environment(0x0F06_F00D);
    let mut failures = Vec::new();
    let walked = recording.walk(None, &recording.places(cuts), |cut, disk, books| {
        let loss = Loss::ALL[usize::try_from(cut.number).unwrap() % Loss::ALL.len()];
        let directory = in_memory();
        disk.leave(directory.path(), loss, &mut seeded).unwrap();
        if let Err(text) = books.check(&directory.path().join("data"), cut.number % 8 == 0) {
            failures.push(format!("cut {} behind event {}, {loss:?}: {text}", cut.number, cut.event));
        }
    });
    let (told, acknowledged) = walked.expect("nothing leaves before it is durable");
    say(&format!(
        "{cuts} power cuts over {} events ({} rare); {told} records out and {acknowledged} in had been promised at the end",
        recording.events.len(),
        recording.rare.len()
    ));
    assert!(
        failures.is_empty(),
        "{} of {cuts}:\n{}",
        failures.len(),
        failures[..failures.len().min(10)].join("\n")
    );
}

#[test]
fn a_real_node_starts_on_what_a_cut_leaves() {
    let Some(recording) = recording() else { return };
    let (_, _, _, starts) = length();
    let mut seeded = Seeded::from_environment(0x0F06_F00E);
    let module = module(free_port());
    let walked = recording.walk(None, &recording.places(starts), |cut, disk, books| {
        let mut node = Node::new(&node::example("counting"), &module, &[]);
        let board = node.write_file("board.toml", BOARD);
        node.set_arguments(&["--board", board.to_str().unwrap()]);
        let loss = Loss::ALL[usize::try_from(cut.number).unwrap() % Loss::ALL.len()];
        disk.leave(node.data().parent().unwrap(), loss, &mut seeded).unwrap();
        if node.data().is_dir() {
            std::fs::write(node.data().join("notes"), recording.notes_torn(&mut seeded)).unwrap();
        }
        let what = format!("cut {} behind event {}, {loss:?}", cut.number, cut.event);
        node.start();
        // A full log stalls a node until its first fold. The log may fill only after the start, so the answer
        // that ends the wait is the one to judge.
        let mut answer = None;
        wait_until("a fold makes room in the log", node::WAIT_MAX, || {
            answer.insert(node.status()).0["node"]["control"]["log_full"] != true
        });
        let (status, code) = answer.unwrap();
        assert_eq!(code, Some(0), "{what}: {status}\n{}", node.log_tail());
        node.stop();
        let counts = node.counts_of("counting/count");
        for (id, told) in books.counts_told() {
            let count = counts.get(id).copied().unwrap_or(0);
            assert!(*told <= count, "{what}: {id} has {count}, {told} were told\n{}", node.log_tail());
        }
    });
    walked.expect("nothing leaves before it is durable");
    say(&format!("{starts} real nodes started on what a power cut left"));
}

#[test]
fn a_sync_that_does_nothing_is_noticed() {
    let Some(recording) = recording() else { return };
    let mut seeded = Seeded::from_environment(0x0F06_F00F);
    for lie in [Lie::LogFiles, Lie::LogDirectory, Lie::Base, Lie::Directories] {
        let mut found = None;
        let places = recording.places(60);
        let walked = recording.walk(Some(lie), &places, |cut, disk, books| {
            if found.is_none() && cut.number % 2 == 1 {
                let directory = in_memory();
                // A torn base may end the process that opens it, so the next test gives it to a child.
                let is_torn = cut.number / 2 % 2 == 1 && lie != Lie::Base;
                let loss = if is_torn { Loss::Sectors } else { Loss::Everything };
                disk.leave(directory.path(), loss, &mut seeded).unwrap();
                found = books.check(&directory.path().join("data"), true).err();
            }
        });
        walked.expect("nothing leaves before it is durable");
        say(&format!("{lie:?}: {}", found.unwrap_or_else(|| panic!("{lie:?} was not noticed"))));
    }
}

#[test]
fn a_base_that_a_lying_disk_has_torn_is_reported() {
    use std::os::unix::process::ExitStatusExt as _;
    let Some(recording) = recording() else { return };
    let mut seeded = Seeded::from_environment(0x0F06_F010);
    let mut reported = 0;
    let walked = recording.walk(Some(Lie::Base), &recording.places(200), |cut, disk, _| {
        if reported >= quick_or_thorough(3, u32::MAX) {
            return;
        }
        let directory = in_memory();
        let loss = [Loss::Sectors, Loss::Pages, Loss::Writes][usize::try_from(cut.number % 3).unwrap()];
        disk.leave(directory.path(), loss, &mut seeded).unwrap();
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_fogfun"));
        command.args(["state", "list", "counting/count", "--max", "1000", "--data"]);
        let output = command.arg(directory.path().join("data")).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        // Only a debug build has LMDB's assertions.
        let is_assertion = output.status.signal() == Some(libc::SIGABRT) && text.contains("failed in mdb_");
        let what = format!("cut {} behind event {}, {loss:?}", cut.number, cut.event);
        assert!(output.status.code().is_some() || is_assertion, "{what}: {}\n{text}", output.status);
        assert!(!text.contains("Permission denied"), "{what}: {text}");
        reported += u32::from(match output.status.code() {
            Some(1) => text.contains("restore"),
            code => code == Some(4) && text.contains("storage is damaged"),
        });
    });
    walked.expect("nothing leaves before it is durable");
    assert!(reported > 0, "no command found a torn base");
}

/// An instant at which the power is cut.
#[derive(Clone, Copy)]
struct Cut {
    number: u64,
    /// The index of the last event before the cut.
    event: usize,
}

impl Recording {
    /// Returns sorted cuts: a quarter at rare events, a quarter in the first start, the rest evenly spread.
    fn places(&self, count: u64) -> Vec<Cut> {
        let spread = |number: u64, over: usize| {
            usize::try_from(number * over as u64 / count.max(1)).unwrap().min(over - 1)
        };
        let place = |number: u64| match number % 4 {
            // The data directory is created only once, and the power may fail after each step.
            2 => spread(number, FIRST_EVENTS.min(self.events.len())),
            0 => self.rare[spread(number, self.rare.len())],
            _ => spread(number, self.events.len()),
        };
        let mut cuts: Vec<Cut> = (0..count).map(|number| Cut { number, event: place(number) }).collect();
        cuts.sort_by_key(|cut| cut.event);
        cuts
    }

    /// Replays the run and calls `visit` at each cut. Returns the published and acknowledged totals.
    fn walk(
        &self,
        lie: Option<Lie>,
        cuts: &[Cut],
        mut visit: impl FnMut(Cut, &Disk, &Books),
    ) -> Result<(u64, u64), String> {
        // The checker trusts every sync, but the disk ignores those that `lie` selects.
        let mut honest = Disk::new(None);
        let mut disk = Disk::new(lie);
        let mut books = Books::default();
        let mut cuts = cuts.iter().peekable();
        for (index, event) in self.events.iter().enumerate() {
            honest.apply(event);
            disk.apply(event);
            books.note(event, &honest).map_err(|text| format!("event {index}: {text}"))?;
            while let Some(cut) = cuts.next_if(|cut| cut.event <= index) {
                visit(*cut, &disk, &books);
            }
        }
        Ok(books.told())
    }

    /// Returns the notes with random sectors lost, because this mapped file is never synced.
    fn notes_torn(&self, seeded: &mut Seeded) -> Vec<u8> {
        let mut notes = self.notes.clone();
        for sector in notes.chunks_mut(512) {
            if seeded.within(0, 3) == 0 {
                sector.fill(0);
            }
        }
        notes
    }
}

fn is_rare(event: &Event) -> bool {
    match event {
        Event::Write { path, offset, .. } => path.starts_with("data/base/") || *offset == 0,
        Event::Sync(path) => !path.contains("/log-"),
        Event::Sent { .. } => false,
        _ => true,
    }
}

/// The recording that all tests share. Reports a skip and returns `None` if it cannot be made.
fn recording() -> Option<&'static Recording> {
    static RECORDED: OnceLock<Option<Recording>> = OnceLock::new();
    RECORDED.get_or_init(record).as_ref()
}

fn record() -> Option<Recording> {
    let broker = Mosquitto::start(Tuning::Tuned)?;
    if !can_trace() {
        skipped("power cuts are recorded with strace, which is not installed or not permitted here");
        return None;
    }
    let (per_second, seconds, ..) = length();
    let scripts = support::scratch("traced");
    let mut node = Node::new(&traced(scripts.path()), &module(broker.port), &[]);
    let board = node.write_file("board.toml", BOARD);
    // The page syncs the data directory for its key, which could hide a sync that the store lacks.
    node.set_arguments(&["--board", board.to_str().unwrap(), "--page", "off"]);
    let root = node.data().parent().unwrap().to_owned();
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    let per_phase = u64::from(per_second) * seconds / 3;
    let allowance = Arc::new(AtomicUsize::new(usize::try_from(3 * per_phase).unwrap()));
    let pace =
        Pace { window: 200, allowance: Some(Arc::clone(&allowance)), ..Pace::new(broker.port, per_second) };
    let mut publishing = None;
    let mut events = Vec::new();
    let mut disk = Disk::new(None);
    for phase in 1..=4 {
        if phase == 4 {
            // A board with a pause compresses its frames.
            node.write_file("board.toml", &format!("{BOARD}epoch_pause_ms = 10\n"));
            allowance.store(usize::MAX, Ordering::Relaxed);
        }
        let trace = scripts.path().join(format!("trace-{phase}"));
        node.start_with(&[("FOGFUN_TRACE", trace.to_str().unwrap())]);
        node.wait_ready();
        let process = node.pid().unwrap();
        if publishing.is_none() {
            wait_until("it is subscribed", node::WAIT_MAX, || broker.has_subscription("counting-in", "in/+"));
            publishing = Some(publish(pace.clone(), script(4 * per_phase)));
        }
        let due = usize::try_from(per_phase * phase).unwrap();
        wait_until("records come out", node::WAIT_MAX * 4, || due <= subscriber.count());
        match phase {
            2 => node.kill(),
            _ => node.stop(),
        }
        wait_until("strace has written all", node::WAIT_MAX, || has_ended(&trace, process));
        let of_phase = trace::read(&std::fs::read(&trace).unwrap(), &root).unwrap();
        std::fs::remove_file(&trace).unwrap();
        of_phase.iter().for_each(|event| disk.apply(event));
        events.extend(of_phase);
        let is_killed = phase == 2;
        events.extend(what_is_there(&mut disk, &root, is_killed));
    }
    publishing.unwrap().join().unwrap();
    let released = |event: &&Event| matches!(event, Event::Rename { to, .. } if to.contains("/spare-"));
    let released = events.iter().filter(released).count();
    assert!(released >= 3, "the log is folded and its segments are used again, and not {released} times");
    assert!(segments::has_compressed_frame(&node.data().join("log")));
    let rare = (0..events.len()).filter(|index| is_rare(&events[*index])).collect();
    let notes = std::fs::read(node.data().join("notes")).unwrap();
    Some(Recording { events, rare, notes })
}

/// Checks that the recorded files equal the real ones. Returns corrections for writes that a kill cut short.
fn what_is_there(disk: &mut Disk, root: &Path, is_killed: bool) -> Vec<Event> {
    let mut corrections = Vec::new();
    let paths = disk.paths();
    let mut there = Vec::new();
    for directory in ["data", "data/log", "data/base"] {
        for entry in std::fs::read_dir(root.join(directory)).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            let is_trusted = !trace::UNTRUSTED.contains(&name.as_str());
            if entry.file_type().unwrap().is_file() && is_trusted {
                there.push(format!("{directory}/{name}"));
            }
        }
    }
    there.sort();
    assert_eq!(there, paths, "names that were not recorded");
    for path in paths {
        let bytes = std::fs::read(root.join(&path)).unwrap();
        if disk.live(&path) != Some(bytes.as_slice()) {
            assert!(is_killed, "{path} was changed in a way that was not recorded");
            corrections.push(Event::Write { path, offset: 0, bytes });
        }
    }
    corrections.iter().for_each(|event| disk.apply(event));
    corrections
}

fn module(port: u16) -> String {
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let target = "counting/count";
    ModuleYaml { port, version, qos, target, message_ids: false }.text()
}

fn script(messages: u64) -> Vec<ToPublish> {
    let message = |index: u64| ToPublish {
        topic: format!("in/{}", index % IDS),
        payload: format!("{:<PAYLOAD_BYTES$}", 1 + index / IDS).into(),
        properties: Vec::new(),
    };
    (0..messages).map(message).collect()
}

/// Writes a script that runs the node under strace. The tracer detaches, so the node keeps the process id.
fn traced(directory: &Path) -> PathBuf {
    let path = directory.join("traced");
    let binary = node::example("counting");
    let script = format!(
        "#!/bin/sh\nexec strace -D -f --seccomp-bpf -y -xx -s 33554432 -o \"$FOGFUN_TRACE\" -e trace={} {} \"$@\"\n",
        trace::CALLS,
        binary.display()
    );
    crate::support::write_script(&path, &script);
    path
}

/// Whether the trace ends with the exit of the process.
fn has_ended(trace: &Path, process: u32) -> bool {
    use std::os::unix::fs::FileExt as _;
    let file = std::fs::File::open(trace).unwrap();
    let length = file.metadata().unwrap().len();
    let mut tail = vec![0; usize::try_from(length.min(200)).unwrap()];
    let from = length - tail.len() as u64;
    file.read_exact_at(&mut tail, from).unwrap();
    let tail = String::from_utf8_lossy(&tail).into_owned();
    // strace pads short numbers: `812   +++ exited with 0 +++`.
    let is_its_end = |line: &str| {
        line.split_once(' ').is_some_and(|(thread, rest)| {
            thread == process.to_string() && rest.trim_start().starts_with("+++ ")
        })
    };
    tail.ends_with("+++\n") && tail.lines().any(is_its_end)
}

/// A temporary directory, in memory if possible: the cut is modelled in the files, so no real disk is needed.
fn in_memory() -> tempfile::TempDir {
    let directory = Path::new("/dev/shm");
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix("fogfun-cut-");
    let made = builder.tempdir_in(if directory.is_dir() { directory } else { Path::new("/tmp") });
    made.unwrap_or_else(|_| support::scratch("cut"))
}
