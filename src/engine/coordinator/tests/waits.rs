//! Cuts that wait for a reply, or for the budget of late cuts.

use super::*;

fn awaited(now: Instant) -> WorkerActivity {
    WorkerActivity { first_effect: Some(now), ..WorkerActivity::default() }
}

fn deferrable(now: Instant) -> WorkerActivity {
    WorkerActivity { is_deferrable: true, ..awaited(now) }
}

impl Bench {
    /// Commits deferrable epochs of two workers as fast as allowed. Returns the milliseconds before each cut.
    fn commit_deferrable(&mut self, count: usize) -> Vec<u64> {
        let mut waits = Vec::new();
        for _ in 0..count {
            let begin = self.now;
            if self.activity(0, deferrable(begin)).is_empty() {
                self.pass_until(self.coordinator.poll_timeout().unwrap());
            }
            let epoch = self.coordinator.status().epoch_working;
            self.section(0, epoch, b"x");
            self.section(1, epoch, b"");
            self.appended();
            waits.push((self.now - begin).as_millis());
        }
        waits
    }
}

#[test]
fn after_each_rest_a_burst_is_cut_at_once_and_then_one_epoch_in_two_seconds() {
    let mut bench = Bench::new(2);
    for _ in 0..2 {
        let waits = bench.commit_deferrable(40);
        assert_eq!(waits[1..31], [PAUSE.as_millis(); 30]);
        assert_eq!(waits[32..], [2_000; 8]);
        bench.now += Duration::from_secs(600);
    }
}

#[test]
fn an_awaited_effect_of_another_worker_ends_the_wait_and_has_its_own_time_to_finish() {
    let mut bench = Bench::new(2);
    bench.commit_deferrable(40);
    assert!(bench.activity(0, deferrable(bench.now)).is_empty());
    bench.now += Duration::from_secs(1);
    assert!(bench.activity(1, WorkerActivity { runnable: true, ..awaited(bench.now) }).is_empty());
    assert_eq!(names(&bench.activity(1, awaited(bench.now))), ["cut 48"]);
}

#[test]
fn a_cut_waits_ten_milliseconds_for_a_reply() {
    let mut bench = Bench::new(1);
    assert!(bench.activity(0, WorkerActivity { expects_reply: true, ..awaited(START) }).is_empty());
    assert_eq!(timed(&bench.pass_until(after(400))), [(10, "cut 8".to_owned())]);
}

#[test]
fn a_result_waits_for_no_reply() {
    let mut bench = Bench::new(2);
    assert!(bench.activity(0, WorkerActivity { expects_reply: true, ..awaited(START) }).is_empty());
    assert_eq!(names(&bench.activity(1, WorkerActivity { has_result: true, ..awaited(START) })), ["cut 8"]);
}

#[test]
fn results_share_a_commit_for_ten_milliseconds_while_a_function_has_a_backlog() {
    let mut bench = Bench::new(1);
    assert!(
        bench
            .activity(0, WorkerActivity { has_backlog: true, has_result: true, ..awaited(START) })
            .is_empty()
    );
    assert_eq!(timed(&bench.pass_until(after(400))), [(10, "cut 8".to_owned())]);
}

#[test]
fn a_session_entry_waits_for_seconds_only_where_storage_wears() {
    for (pause, due_ms) in [(PAUSE, 10_000), (Duration::MIN, 500)] {
        let mut bench = Bench::new(1);
        bench.coordinator.config.pause = pause;
        bench.record(1, after(10_000));
        assert_eq!(bench.coordinator.poll_timeout(), Some(after(due_ms)));
    }
}

#[test]
fn the_timeline_of_an_epoch_has_each_of_its_waits() {
    let mut bench = Bench::new(1);
    bench.effect(0);
    bench.section(0, 8, b"x");
    bench.tell(CoordinatorInput::FoldWanted { worker: WorkerIndex(0) });

    bench.pass_until(after(10));
    bench.effect(0);
    bench.pass_until(after(40));
    assert_eq!(names(&bench.appended()), ["committed 8", "fold"]);
    assert_eq!(timed(&bench.pass_until(after(100))), [(100, "cut 9".to_owned())]);
    bench.section(0, 9, b"x");
    bench.pass_until(after(107));
    bench.folded(true, LogFill::Room);
    bench.pass_until(after(307));
    bench.appended();

    let ms = Duration::from_millis;
    let expected = CommitTimeline {
        epoch: Epoch(9),
        for_previous: ms(30),
        for_cut: ms(60),
        cut_wait: CutWait::Pause,
        for_store: ms(7),
        for_sync: ms(200),
    };
    assert_eq!(bench.coordinator.last_timeline(), Some(&expected));
    let status = bench.coordinator.status();
    assert_eq!((status.commit_latency.sum_us, status.effect_to_commit_latency.sum_us), (247_000, 337_000));
}

#[test]
fn the_timeline_names_what_the_cut_has_waited_for() {
    let now = awaited(START);
    for (activity, expected) in [
        (WorkerActivity { runnable: true, ..now }, CutWait::BusyWorkers),
        (WorkerActivity { expects_reply: true, ..now }, CutWait::RemoteCalls),
        (WorkerActivity { has_backlog: true, ..now }, CutWait::RemoteCalls),
    ] {
        let mut bench = Bench::new(1);
        bench.activity(0, activity);
        bench.pass_until(after(4));
        bench.activity(0, now);
        bench.section(0, 8, b"x");
        bench.appended();

        let timeline = bench.coordinator.last_timeline().unwrap();
        assert_eq!((timeline.cut_wait, timeline.total().as_millis()), (expected, 4));
    }

    let mut bench = Bench::new(2);
    bench.commit_deferrable(40);
    assert_eq!(bench.coordinator.last_timeline().unwrap().cut_wait, CutWait::Deferred);
}

#[test]
fn no_epoch_is_deferred_while_a_board_is_about_to_stop() {
    let mut bench = Bench::new(2);
    bench.commit_deferrable(40);

    bench.tell(CoordinatorInput::BoardStops(true));
    assert_eq!(bench.commit_deferrable(5), [PAUSE.as_millis(); 5]);

    bench.tell(CoordinatorInput::BoardStops(false));
    assert!(bench.commit_deferrable(1)[0] >= 2_000);
}
