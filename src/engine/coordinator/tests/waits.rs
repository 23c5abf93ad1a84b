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
