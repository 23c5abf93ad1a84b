use fogfun_store::{LogFill, StoreCommand, StoreFailure};

use super::*;

mod waits;

const START: Instant = Instant::from_millis(1_000);
/// The last entry of the log at the start.
const ENTRY: u64 = 20;
const PAUSE: Duration = Duration::from_millis(100);
const AGE: Duration = Duration::from_millis(500);

fn after(milliseconds: u64) -> Instant {
    START + Duration::from_millis(milliseconds)
}

/// A coordinator whose workers, store and clock the test plays.
struct Bench {
    coordinator: EpochCoordinator,
    now: Instant,
}

impl Bench {
    fn new(workers: usize) -> Self {
        Self::continuing(workers, EpochTimestamp::default())
    }

    fn continuing(workers: usize, time: EpochTimestamp) -> Self {
        let epoch = Epoch(7);
        let view = 1;
        let log = LogFill::Room;
        let config = CoordinatorConfig {
            workers,
            pause: PAUSE,
            pacing: Pacing::Fixed,
            late: Duration::from_secs(2),
            epoch_age: AGE,
            entry: ENTRY,
            epoch,
            view,
            time,
            log,
            is_read_only: false,
        };
        Self { coordinator: EpochCoordinator::new(config, START), now: START }
    }

    fn tell(&mut self, input: CoordinatorInput) -> Vec<CoordinatorOutput> {
        self.coordinator.handle_input(self.now, input);
        self.drain()
    }

    fn drain(&mut self) -> Vec<CoordinatorOutput> {
        std::iter::from_fn(|| self.coordinator.poll_output()).collect()
    }

    /// Advances the clock and fires each timeout. Returns the outputs with their times.
    fn pass_until(&mut self, until: Instant) -> Vec<(Instant, CoordinatorOutput)> {
        let mut outputs = Vec::new();
        while let Some(due) = self.coordinator.poll_timeout().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.coordinator.handle_timeout(self.now);
            let drained = self.drain();
            assert!(!drained.is_empty(), "a timeout at {due} for which nothing was to be done");
            outputs.extend(drained.into_iter().map(|output| (self.now, output)));
        }
        self.now = self.now.max(until);
        outputs
    }

    fn activity(&mut self, worker: usize, activity: WorkerActivity) -> Vec<CoordinatorOutput> {
        self.tell(CoordinatorInput::Activity { worker: WorkerIndex(worker), activity })
    }

    /// Reports an idle worker that has something to commit.
    fn effect(&mut self, worker: usize) -> Vec<CoordinatorOutput> {
        let first_effect = Some(self.now);
        self.activity(worker, WorkerActivity { first_effect, ..WorkerActivity::default() })
    }

    fn section(&mut self, worker: usize, epoch: u64, sections: &[u8]) -> Vec<CoordinatorOutput> {
        let worker = WorkerIndex(worker);
        let epoch = Epoch(epoch);
        self.tell(CoordinatorInput::Section { worker, epoch, sections: sections.to_vec() })
    }

    fn record(&mut self, number: u64, deadline: Instant) -> Vec<CoordinatorOutput> {
        self.record_of(b"progress", number, deadline)
    }

    fn record_of(&mut self, key: &[u8], number: u64, deadline: Instant) -> Vec<CoordinatorOutput> {
        let worker = WorkerIndex(0);
        let connector = ConnectorIndex(3);
        let key = key.to_vec();
        let value = number.to_string().into_bytes();
        self.tell(CoordinatorInput::SessionEntry { worker, connector, number, deadline, key, value })
    }

    fn appended(&mut self) -> Vec<CoordinatorOutput> {
        self.appended_to(LogFill::Room)
    }

    fn appended_to(&mut self, log: LogFill) -> Vec<CoordinatorOutput> {
        self.tell(CoordinatorInput::Store(StoreEvent::Appended { synced: u64::MAX, log }))
    }

    fn folded(&mut self, complete: bool, log: LogFill) -> Vec<CoordinatorOutput> {
        self.tell(CoordinatorInput::Store(StoreEvent::Folded {
            epoch: Epoch(7),
            complete,
            log,
            damage: None,
            digest: None,
        }))
    }

    fn failed(&mut self) -> Vec<CoordinatorOutput> {
        let failure = StoreFailure::Other;
        self.tell(CoordinatorInput::Store(StoreEvent::Failed { failure, text: "as asked".to_owned() }))
    }

    /// Commits an epoch with a single effect.
    fn commit_one(&mut self, epoch: u64) {
        assert_eq!(names(&self.effect(0)), [format!("cut {epoch}")]);
        assert_eq!(names(&self.section(0, epoch, b"x")), [format!("append frame {epoch}")]);
        assert_eq!(names(&self.appended()), [format!("committed {epoch}")]);
    }
}

/// Formats outputs as short texts for comparison.
fn names(outputs: &[CoordinatorOutput]) -> Vec<String> {
    outputs.iter().map(name).collect()
}

fn name(output: &CoordinatorOutput) -> String {
    match output {
        CoordinatorOutput::Cut { epoch } => format!("cut {epoch}"),
        CoordinatorOutput::Broadcast(Broadcast::Committed(epoch)) => format!("committed {epoch}"),
        CoordinatorOutput::Broadcast(Broadcast::NotFolded) => "not folded".to_owned(),
        CoordinatorOutput::Broadcast(Broadcast::Stop(_)) => "stop".to_owned(),
        CoordinatorOutput::Broadcast(
            Broadcast::GiveWay(..)
            | Broadcast::DiskFree { .. }
            | Broadcast::Intake { .. }
            | Broadcast::Notice(_)
            | Broadcast::Serving(..)
            | Broadcast::Reloaded
            | Broadcast::NameChecked(..)
            | Broadcast::Support(_)
            | Broadcast::SameModule,
        ) => {
            panic!("the coordinator never says that")
        }
        CoordinatorOutput::Synced { record, .. } => format!("synced {record}"),
        CoordinatorOutput::Broadcast(Broadcast::Folded(epoch)) => format!("folded {epoch}"),
        CoordinatorOutput::Broadcast(Broadcast::Downtime(time)) => format!("downtime {}", time.as_millis()),
        CoordinatorOutput::Broadcast(Broadcast::LogFull(is_full)) => format!("log full: {is_full}"),
        CoordinatorOutput::Event { kind, .. } => kind.to_string(),
        CoordinatorOutput::Store(StoreCommand::Rewrite) => "rewrite".to_owned(),
        CoordinatorOutput::Store(StoreCommand::Fold) => "fold".to_owned(),
        CoordinatorOutput::Store(StoreCommand::Write { .. } | StoreCommand::FoldUpTo { .. }) => {
            panic!("a coordinator leaves that to others")
        }
        CoordinatorOutput::Store(StoreCommand::Append(entries)) => {
            let entries = entries.iter().map(|entry| match entry {
                LogEntry::Frame { epoch, .. } => format!("frame {epoch}"),
                LogEntry::SessionEntries { records } => {
                    let values = records.iter().map(|(_, value)| String::from_utf8_lossy(value));
                    format!("records {}", values.collect::<Vec<_>>().join("+"))
                }
            });
            format!("append {}", entries.collect::<Vec<_>>().join(", "))
        }
    }
}

fn timed(outputs: &[(Instant, CoordinatorOutput)]) -> Vec<(u64, String)> {
    let since_start = |at: &Instant| at.as_millis() - START.as_millis();
    outputs.iter().map(|(at, output)| (since_start(at), name(output))).collect()
}

#[test]
fn an_idle_node_waits_for_nothing_and_does_nothing() {
    let mut bench = Bench::new(3);
    assert!(bench.activity(1, WorkerActivity { working: Epoch(8), ..WorkerActivity::default() }).is_empty());
    assert_eq!(bench.coordinator.poll_timeout(), None);
}

#[test]
fn a_lone_event_is_one_cut_and_one_append() {
    let mut bench = Bench::new(1);
    bench.commit_one(8);
    assert_eq!(bench.coordinator.poll_timeout(), None);
    assert_eq!((bench.coordinator.status().frames, bench.coordinator.status().syncs), (1, 1));
}

#[test]
fn a_frame_holds_the_sections_of_all_workers_in_their_order() {
    let mut bench = Bench::new(3);
    assert_eq!(names(&bench.effect(1)), ["cut 8"]);
    assert!(bench.section(2, 8, b"c").is_empty());
    assert!(bench.section(0, 8, b"").is_empty());
    let outputs = bench.section(1, 8, b"b");
    let [CoordinatorOutput::Store(StoreCommand::Append(entries))] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    let [LogEntry::Frame { sections, .. }] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!(*sections, [b"b".to_vec(), b"c".to_vec()]);
}

#[test]
fn the_pause_lies_between_two_cuts() {
    let mut bench = Bench::new(1);
    bench.commit_one(8);
    bench.now = after(30);
    assert!(bench.effect(0).is_empty());
    assert_eq!(timed(&bench.pass_until(after(400))), [(100, "cut 9".to_owned())]);
}

#[test]
fn a_busy_node_is_cut_when_its_epoch_is_old() {
    let mut bench = Bench::new(2);
    let first_effect = Some(START);
    let runnable = WorkerActivity { first_effect, runnable: true, ..WorkerActivity::default() };
    assert!(bench.activity(0, runnable).is_empty());
    assert_eq!(timed(&bench.pass_until(after(2_000))), [(500, "cut 8".to_owned())]);
}

#[test]
fn what_is_under_way_between_workers_is_waited_for() {
    let mut bench = Bench::new(2);
    let first_effect = Some(START);
    assert!(
        bench.activity(0, WorkerActivity { first_effect, sent: 3, ..WorkerActivity::default() }).is_empty()
    );
    assert!(
        bench
            .activity(1, WorkerActivity { first_effect, handled: 2, ..WorkerActivity::default() })
            .is_empty()
    );
    let handled = WorkerActivity { first_effect, handled: 3, ..WorkerActivity::default() };
    assert_eq!(names(&bench.activity(1, handled)), ["cut 8"]);
}

#[test]
fn urgent_waits_for_no_pause_and_no_rest() {
    let mut bench = Bench::new(1);
    bench.commit_one(8);
    let first_effect = Some(bench.now);
    let urgent = WorkerActivity { first_effect, urgent: true, runnable: true, ..WorkerActivity::default() };
    assert_eq!(names(&bench.activity(0, urgent)), ["cut 9"]);
}

#[test]
fn stopping_commits_what_there_is_at_once() {
    let mut bench = Bench::new(1);
    bench.commit_one(8);
    assert!(bench.effect(0).is_empty(), "the pause has not passed");
    let deadline = bench.now;
    assert_eq!(names(&bench.tell(CoordinatorInput::Stop { deadline })), ["stop", "cut 9"]);
}

#[test]
fn a_board_has_stopped_when_no_worker_and_no_store_has_anything_to_do() {
    let mut bench = Bench::new(2);
    let stopped = |worker| CoordinatorInput::Stopped { worker: WorkerIndex(worker) };
    let deadline = bench.now;
    bench.tell(CoordinatorInput::Stop { deadline });
    bench.tell(stopped(0));
    assert!(!bench.coordinator.is_stopped(), "worker 1 has something to do");
    assert_eq!(names(&bench.effect(0)), ["cut 8"]);
    bench.tell(stopped(1));
    assert!(!bench.coordinator.is_stopped(), "a last message has woken worker 0");
    bench.section(0, 8, b"x");
    bench.section(1, 8, b"");
    bench.tell(stopped(0));
    assert!(!bench.coordinator.is_stopped(), "the store is busy");
    bench.appended();
    assert!(bench.coordinator.is_stopped());
}

#[test]
fn a_stop_writes_a_lazy_record_before_its_deadline() {
    let mut bench = Bench::new(1);
    assert!(bench.record(41, after(1_000)).is_empty());
    let deadline = after(5_000);
    assert_eq!(names(&bench.tell(CoordinatorInput::Stop { deadline })), ["stop", "append records 41"]);
    bench.tell(CoordinatorInput::Stopped { worker: WorkerIndex(0) });
    assert!(!bench.coordinator.is_stopped(), "the record is not synced yet");
    bench.appended();
    assert!(bench.coordinator.is_stopped());
}

#[test]
fn a_stop_waits_for_one_step_of_a_fold_and_not_for_its_end() {
    let mut bench = Bench::new(1);
    let worker = WorkerIndex(0);
    assert_eq!(names(&bench.tell(CoordinatorInput::FoldWanted { worker })), ["fold"]);
    let deadline = bench.now;
    bench.tell(CoordinatorInput::Stop { deadline });
    bench.tell(CoordinatorInput::Stopped { worker });
    assert!(!bench.coordinator.is_stopped(), "a step is under way");
    assert!(bench.folded(false, LogFill::FoldDue).is_empty());
    assert!(bench.coordinator.is_stopped());
}

#[test]
fn an_epoch_is_committed_when_its_entry_is_and_not_before() {
    let mut bench = Bench::new(1);
    bench.effect(0);
    assert_eq!(names(&bench.section(0, 8, b"x")), ["append frame 8"]);
    let up_to = |synced| CoordinatorInput::Store(StoreEvent::Appended { synced, log: LogFill::Room });
    assert!(bench.tell(up_to(ENTRY)).is_empty(), "that was there at the start");
    assert_eq!(names(&bench.tell(up_to(ENTRY + 1))), ["committed 8"]);
}

#[test]
fn one_epoch_is_in_flight_at_most() {
    let mut bench = Bench::new(1);
    assert_eq!(names(&bench.effect(0)), ["cut 8"]);
    bench.now = after(1_000);
    assert!(bench.effect(0).is_empty());
    assert_eq!(bench.coordinator.poll_timeout(), None, "nothing can be done before the section");
    assert_eq!(names(&bench.section(0, 8, b"x")), ["append frame 8"]);
    assert_eq!(bench.coordinator.poll_timeout(), None, "nothing can be done before the sync");
    assert_eq!(names(&bench.appended()), ["committed 8", "cut 9"]);
}

#[test]
fn a_record_rides_in_front_of_the_frame_of_the_same_write() {
    let mut bench = Bench::new(1);
    assert_eq!(names(&bench.effect(0)), ["cut 8"]);
    assert!(bench.record(41, after(1_000)).is_empty());
    assert_eq!(names(&bench.section(0, 8, b"x")), ["append records 41, frame 8"]);
    assert!(bench.record(42, after(1_000)).is_empty());
    assert_eq!(names(&bench.appended()), ["synced 41", "committed 8"]);
    assert_eq!(timed(&bench.pass_until(after(5_000))), [(1_000, "append records 42".to_owned())]);
}

#[test]
fn a_lazy_record_is_written_at_its_deadline_without_a_frame() {
    let mut bench = Bench::new(1);
    assert!(bench.record(41, after(1_000)).is_empty());
    assert_eq!(timed(&bench.pass_until(after(5_000))), [(1_000, "append records 41".to_owned())]);
    assert_eq!(names(&bench.appended()), ["synced 41"]);
    assert_eq!(bench.coordinator.poll_timeout(), None);
}

#[test]
fn the_newest_record_of_a_key_is_written_at_the_earliest_deadline() {
    let mut bench = Bench::new(1);
    assert!(bench.record(41, after(300)).is_empty());
    assert!(bench.record(42, after(900)).is_empty());
    assert!(bench.record_of(b"session", 43, after(900)).is_empty());
    assert_eq!(timed(&bench.pass_until(after(5_000))), [(300, "append records 42+43".to_owned())]);
    assert_eq!(names(&bench.appended()), ["synced 42", "synced 43"]);
}

#[test]
fn an_urgent_record_spares_the_storage_a_quarter_of_the_pause() {
    let mut bench = Bench::new(1);
    assert_eq!(names(&bench.record(41, START)), ["append records 41"]);
    assert_eq!(names(&bench.appended()), ["synced 41"]);
    bench.now = after(5);
    assert!(bench.record(42, after(5)).is_empty());
    assert_eq!(timed(&bench.pass_until(after(5_000))), [(25, "append records 42".to_owned())]);
}

#[test]
fn an_empty_epoch_is_said_and_not_written() {
    let mut bench = Bench::new(2);
    assert_eq!(names(&bench.effect(0)), ["cut 8"]);
    assert!(bench.section(0, 8, b"").is_empty());
    assert_eq!(names(&bench.section(1, 8, b"")), ["committed 8"]);
    bench.now = after(200);
    assert_eq!(names(&bench.effect(0)), ["cut 9"]);
    assert_eq!(bench.coordinator.status().syncs, 0);
}

#[test]
fn a_failed_store_is_asked_again_after_longer_and_longer_waits() {
    let mut bench = Bench::new(1);
    bench.effect(0);
    bench.section(0, 8, b"x");
    assert!(bench.failed().is_empty());
    assert!(bench.coordinator.status().write_blocked.is_some());
    let mut waits = Vec::new();
    for _ in 0..8 {
        let failed_at = bench.now;
        let due = bench.coordinator.poll_timeout().unwrap();
        waits.push((due - failed_at).as_millis());
        let outputs = bench.pass_until(due);
        assert_eq!(outputs.iter().map(|(_, output)| name(output)).collect::<Vec<_>>(), ["rewrite"]);
        assert!(bench.failed().is_empty());
    }
    assert_eq!(waits, [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
}

#[test]
fn what_was_latched_is_told_durable_once_and_nothing_before() {
    let mut bench = Bench::new(1);
    bench.effect(0);
    bench.record(41, after(1_000));
    assert_eq!(names(&bench.section(0, 8, b"x")), ["append records 41, frame 8"]);
    assert!(bench.failed().is_empty());
    // Meanwhile the workers go on.
    assert!(bench.effect(0).is_empty());
    assert!(bench.record(42, bench.now).is_empty());
    assert_eq!(timed(&bench.pass_until(after(50))), []);
    assert_eq!(timed(&bench.pass_until(after(150))), [(100, "rewrite".to_owned())]);
    assert!(bench.failed().is_empty());
    assert_eq!(timed(&bench.pass_until(after(400))), [(350, "rewrite".to_owned())]);
    assert_eq!(names(&bench.appended()), ["synced 41", "committed 8", "cut 9"]);
    assert_eq!(bench.coordinator.status().write_blocked, None);
    // The sync of the rewritten tail starts a pause like any other sync.
    assert_eq!(timed(&bench.pass_until(after(500))), [(425, "append records 42".to_owned())]);
    assert_eq!(names(&bench.appended()), ["synced 42"]);
}

#[test]
fn an_append_waits_for_one_step_of_a_fold_at_most() {
    let mut bench = Bench::new(1);
    assert_eq!(names(&bench.tell(CoordinatorInput::FoldWanted { worker: WorkerIndex(0) })), ["fold"]);
    assert_eq!(names(&bench.effect(0)), ["cut 8"]);
    assert!(bench.section(0, 8, b"x").is_empty());
    assert_eq!(names(&bench.folded(false, LogFill::Room)), ["append frame 8"]);
    assert_eq!(names(&bench.appended()), ["committed 8", "fold"]);
    assert_eq!(names(&bench.folded(true, LogFill::Room)), ["folded 7"]);
    assert_eq!(bench.coordinator.poll_timeout(), None);
}

#[test]
fn a_fold_that_fails_is_tried_again_and_stops_no_commit() {
    let mut bench = Bench::new(1);
    let not_folded = || CoordinatorInput::Store(StoreEvent::NotFolded { text: "full".to_owned() });
    assert_eq!(names(&bench.tell(CoordinatorInput::FoldWanted { worker: WorkerIndex(0) })), ["fold"]);
    assert_eq!(names(&bench.tell(not_folded())), ["fold-failed"]);
    assert_eq!(bench.coordinator.status().not_folded.as_deref(), Some("full"));
    bench.commit_one(8);
    assert_eq!(timed(&bench.pass_until(after(150))), [(100, "fold".to_owned())]);
    assert_eq!(names(&bench.tell(not_folded())), ["fold-failed"]);
    assert_eq!(timed(&bench.pass_until(after(400))), [(350, "fold".to_owned())]);
    assert_eq!(names(&bench.folded(true, LogFill::Room)), ["folded 7"]);
    assert_eq!((bench.coordinator.status().not_folded, bench.coordinator.poll_timeout()), (None, None));
}

#[test]
fn a_full_log_is_told_until_a_fold_has_made_room() {
    let mut bench = Bench::new(1);
    bench.effect(0);
    bench.section(0, 8, b"x");
    assert_eq!(
        names(&bench.appended_to(LogFill::Full)),
        ["log full: true", "log-full", "committed 8", "fold"]
    );
    assert!(bench.coordinator.status().log_full);
    assert_eq!(names(&bench.folded(false, LogFill::Full)), ["fold"]);
    assert_eq!(names(&bench.folded(true, LogFill::FoldDue)), ["log full: false", "folded 7", "fold"]);
}

#[test]
fn a_start_that_finds_the_log_at_its_bound_folds_at_once() {
    let mut bench = Bench::new(1);
    bench.coordinator = EpochCoordinator::new(
        CoordinatorConfig { log: LogFill::FoldDue, ..bench.coordinator.config.clone() },
        START,
    );
    assert_eq!(timed(&bench.pass_until(START)), [(0, "fold".to_owned())]);
}

#[test]
fn a_store_that_only_reads_is_never_asked_to_fold() {
    let mut bench = Bench::new(1);
    let config = CoordinatorConfig { is_read_only: true, ..bench.coordinator.config.clone() };
    bench.coordinator = EpochCoordinator::new(config, START);
    bench.coordinator.handle_input(START, CoordinatorInput::FoldWanted { worker: WorkerIndex(0) });
    assert_eq!(timed(&bench.pass_until(START)), []);
}

#[test]
fn while_a_delayed_message_waits_the_time_is_stamped_every_ten_minutes() {
    let mut bench = Bench::new(1);
    let waits = WorkerActivity { delayed: true, ..WorkerActivity::default() };
    assert!(bench.activity(0, waits).is_empty());
    let ten_minutes = STAMP_EVERY.as_millis();
    for round in 1..=3 {
        let at = after(round * ten_minutes);
        let cut = format!("cut {}", 7 + round);
        assert_eq!(timed(&bench.pass_until(at)), [(round * ten_minutes, cut)]);
        let outputs = bench.section(0, 7 + round, b"");
        let [CoordinatorOutput::Store(StoreCommand::Append(entries))] = &outputs[..] else {
            panic!("{outputs:?}")
        };
        let [LogEntry::Frame { time, sections, .. }] = &entries[..] else { panic!("{entries:?}") };
        assert_eq!((time.runtime_ms, sections.len()), (at.as_millis(), 0));
        assert_eq!(names(&bench.appended()), [format!("committed {}", 7 + round)]);
    }
    assert!(bench.activity(0, WorkerActivity::default()).is_empty());
    assert_eq!(bench.coordinator.poll_timeout(), None);
}

const WALL: u64 = 1_700_000_000_000;
const TWO_WEEKS: u64 = 14 * 24 * 3_600_000;

/// Commits an epoch with an effect, and returns its stamp.
fn stamp_of(bench: &mut Bench, epoch: u64) -> EpochTimestamp {
    bench.now += PAUSE;
    bench.effect(0);
    let outputs = bench.section(0, epoch, b"x");
    let [CoordinatorOutput::Store(StoreCommand::Append(entries))] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    let [LogEntry::Frame { time, .. }] = &entries[..] else { panic!("{entries:?}") };
    bench.appended();
    *time
}

#[test]
fn a_late_proof_tells_the_downtime_once_and_frames_carry_the_newest_proof() {
    let mut bench = Bench::continuing(1, EpochTimestamp { runtime_ms: 900, proven: Some((400, WALL)) });
    let proven = |wall_ms| CoordinatorInput::ClockProven { wall_ms };
    assert_eq!(names(&bench.tell(proven(WALL + 60_602))), ["downtime 60000"]);
    assert!(bench.tell(proven(WALL - TWO_WEEKS)).is_empty());
    assert!(bench.tell(proven(WALL + TWO_WEEKS)).is_empty());
    let proven = Some((1_000, WALL + TWO_WEEKS));
    assert_eq!(stamp_of(&mut bench, 8), EpochTimestamp { runtime_ms: 1_100, proven });
    assert_eq!(bench.coordinator.status().late_downtime_ms, 60_000);
}

#[test]
fn frames_before_the_proof_have_no_pair_and_one_with_a_pair_follows() {
    let mut bench = Bench::continuing(1, EpochTimestamp { runtime_ms: 900, proven: Some((400, WALL)) });
    assert_eq!(stamp_of(&mut bench, 8).proven, None, "a restart would age what this frame has begun");
    assert_eq!(bench.coordinator.status().clock, "unproven");
    assert_eq!(names(&bench.tell(CoordinatorInput::ClockProven { wall_ms: WALL })), ["downtime 0", "cut 9"]);
    let outputs = bench.section(0, 9, b"");
    let [CoordinatorOutput::Store(StoreCommand::Append(entries))] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    let [LogEntry::Frame { time, .. }] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!(time.proven, Some((1_100, WALL)));
    bench.appended();
    assert_eq!(
        (bench.coordinator.status().clock.as_str(), bench.coordinator.poll_timeout()),
        ("proven", None)
    );
}
