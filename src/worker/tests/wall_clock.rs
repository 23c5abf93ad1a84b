//! The time that a function reads from its context, on the worker and in a helper.

use std::sync::Arc;
use std::time::Duration;

use super::bench::*;

/// The bench's wall clock is its runtime time, which begins one second after 1970.
fn bench_in_berlin(ear: &Ear) -> Bench {
    let ear = ear.clone();
    let function = module(move |context, text| {
        let now = context.now();
        ear.hear(context, &format!("{text} {}", now.time()));
        if text != "set" {
            return Ok(());
        }
        let own = context.self_address().clone();
        context.send_at(
            now.date().at(7, 0, 0, 0).to_zoned_datetime(now.time_zone().clone()).unwrap(),
            own,
            "ring",
        )
    });
    let mut application = linked(function);
    let zone = fogfun_schedule::zone::Zone::named("Europe/Berlin").unwrap();
    Arc::get_mut(&mut application).unwrap().specification.time.zone = zone;
    Bench::with_application(1, limits(), application)
}

fn settle_with_helpers(bench: &mut Bench) {
    bench.settle();
    while !bench.jobs.is_empty() {
        bench.end_job(None);
        bench.settle();
    }
}

#[test]
fn a_timer_for_a_time_of_day_sees_that_time_on_the_worker_and_in_a_helper() {
    let ear = Ear::default();
    for mut bench in [bench_in_berlin(&ear), bench_in_berlin(&ear).with_helpers()] {
        bench.send(&address("test/a", "x"), "set");
        settle_with_helpers(&mut bench);
        bench.pass_time(Duration::from_secs(6 * 3_600 - 2));
        settle_with_helpers(&mut bench);
        assert_eq!(ear.take(), ["x set 01:00:01"]);
        bench.pass_time(Duration::from_secs(1));
        settle_with_helpers(&mut bench);
        assert_eq!(ear.take(), ["x ring 07:00:00"]);
    }
}
