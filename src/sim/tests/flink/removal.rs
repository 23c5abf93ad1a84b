//! What `serve` cancels and deletes when an object removes itself.

use super::job::Job;
use super::serve::{run, send};
use super::*;

#[track_caller]
fn assert_nothing_stays(job: &Job) {
    assert_eq!((job.state.values.len(), job.state.timers.len()), (0, 0));
}

#[test]
fn a_removal_cancels_only_the_own_timers_that_were_set_before_it() {
    let cases: [(&[&str], usize); 4] = [
        (&["watch 10", "remind 20", "remind 30", "forget 0"], 0),
        (&["watch 10", "remind 20", "forget 0", "watch 30"], 1),
        (&["watch 10", "forget 0", "remind 20", "forget 0"], 0),
        (&["watch 10", "delegate 20", "forget 0"], 1),
    ];
    for (commands, remaining) in cases {
        for (function_type, batch_size) in [(COUNTER, 1), (COUNTER, 4), (FAR, 1), (FAR, 4)] {
            let mut job = Job::new(application(""));
            for batch in commands.chunks(batch_size) {
                send(&mut job, &function_type, "a", batch);
                assert!(run(&mut job).is_empty());
                job.crash();
            }

            job.now_ms = 100;
            assert_eq!(run(&mut job).len(), remaining, "{function_type} {commands:?}");
        }
    }
}

#[test]
fn a_removal_leaves_no_undeclared_state_and_no_sweep() {
    let mut job = Job::new(application(""));
    send(&mut job, &COUNTER, "a", &["note 1", "grow 1", "watch 10"]);
    run(&mut job);

    send(&mut job, &COUNTER, "a", &["forget 0"]);
    run(&mut job);
    assert_nothing_stays(&job);
}

#[test]
fn the_timer_of_a_slow_request_is_not_pruned_before_it_is_due() {
    let mut job = Job::new(application(""));
    job.step_ms = 1_000;
    for batch in [&["watch 10", "fail 9"][..], &["time 0"], &["forget 0"]] {
        send(&mut job, &COUNTER, "a", batch);
        run(&mut job);
    }
    assert!(job.now_ms > 10);
    assert_nothing_stays(&job);
}

#[test]
fn a_token_is_deleted_when_its_timer_has_fired_even_if_that_was_early() {
    for (fires_ms, deleted_ms) in [(10, 10), (9, 60_009)] {
        let mut job = Job::new(application(""));
        send(&mut job, &COUNTER, "a", &["watch 10"]);
        run(&mut job);

        job.state.timers[0].0 = fires_ms;
        job.now_ms = fires_ms;
        assert_eq!(run(&mut job), [fires_ms.to_string()]);
        job.now_ms = deleted_ms;
        run(&mut job);
        assert_nothing_stays(&job);
    }
}

#[test]
fn timers_beyond_the_bound_fire_and_do_not_grow_the_state() {
    let mut job = Job::new(application(""));
    for delay_ms in 1..=100 {
        send(&mut job, &COUNTER, "a", &[&format!("remind {delay_ms}")]);
    }
    run(&mut job);
    assert!(job.state.values.values().all(|state| state.value.len() < 200));

    job.now_ms = 100;
    assert_eq!(run(&mut job), ["100"; 100]);
}
