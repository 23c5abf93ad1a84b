//! Promise: each tick of a schedule counts once, also for all ids, and the commands show when it is due.

use fogfun::admin::AdminRequest;
use fogfun::host::operator::admin;

use crate::support::node::WAIT_MAX;
use crate::support::worn::{IDS, Worn};
use crate::support::{Seeded, wait_until};

/// A node of `examples/visitors` with one schedule for its greeter.
fn with_schedule(schedule: &str) -> Worn {
    let worn = Worn::new();
    let module = std::fs::read_to_string(worn.node.module_path()).unwrap();
    worn.node.set_module(&format!(
        "{module}---\nkind: fogfun.schedule.v1/ingress\nspec:\n  id: visitors/clock\n  timeZone: Asia/Kolkata\n  \
         clock: trusted\n  schedules: [{{targets: [visitors/greeter], {schedule}}}]\n"
    ));
    worn
}

fn schedule(worn: &Worn) -> serde_json::Value {
    worn.node.ask(&["timers"])["schedules"][0].clone()
}

#[test]
fn a_tick_reaches_every_id_once_although_the_node_is_killed() {
    let mut worn = with_schedule(FAR_AHEAD);
    let mut random = Seeded::from_environment(1);
    worn.node.start();
    assert_eq!(worn.visit(0..IDS, 25), [Some(1); IDS]);
    for count in 2..8 {
        let trigger = AdminRequest::Trigger { ingress: "visitors/clock".into(), name: "far".into() };
        // The answer comes once the tick is stored.
        assert!(admin::ask(&worn.node.data(), &trigger).unwrap().unwrap().contains("done"));
        std::thread::sleep(std::time::Duration::from_micros(random.within(0, 3_000)));
        worn.node.kill();
        worn.node.start();
        wait_until("every id has the tick", WAIT_MAX, || worn.counts().iter().all(|own| count <= *own));
        wait_until("the tick is complete", WAIT_MAX, || schedule(&worn)["sending"].is_null());
        assert_eq!(worn.counts(), [count; IDS]);
    }
    worn.node.stop();
}

#[test]
fn every_tick_of_an_interval_counts_once_through_kills() {
    let mut worn = with_schedule("every: 500 ms, id: id-000, missed: all");
    // The number of the next tick minus the ticks that were counted, read between two ticks.
    let sample = |worn: &Worn| {
        let mut first = None;
        wait_until("a moment between two ticks", WAIT_MAX, || {
            let before = schedule(worn);
            let count = worn.counts()[0];
            let after = schedule(worn);
            let next_ms = if before == after && count > 0 { after["next_ms"].as_u64() } else { None };
            first = next_ms.map(|next_ms| (next_ms / 500 - count, count));
            first.is_some()
        });
        first.unwrap()
    };
    // A sample is too high if its tick is still on the way to another worker.
    let first_tick = |worn: &Worn| (0..3).map(|_| sample(worn)).min().unwrap();
    worn.node.start();
    let (first, counted) = first_tick(&worn);
    for _ in 0..3 {
        worn.node.kill();
        std::thread::sleep(std::time::Duration::from_millis(1_100));
        worn.node.start();
    }
    wait_until("the ticks are made up for", WAIT_MAX, || counted + 6 <= worn.counts()[0]);
    assert_eq!(first_tick(&worn).0, first);
    worn.node.stop();
}

#[test]
fn check_timers_and_status_show_the_next_times() {
    let mut worn = with_schedule(FAR_AHEAD);
    let mut check = std::process::Command::new(crate::support::node::example("visitors"));
    let check = check.arg("check").arg(worn.node.module_path()).output().unwrap();
    let times = ["01", "02", "03"].map(|day| format!("2090-01-{day}T07:30:00+05:30"));
    let said = String::from_utf8_lossy(&check.stdout);
    assert!(said.contains(&format!("visitors/clock `far`: {}\n", times.join(", "))), "{check:?}");
    worn.node.start();
    wait_until("the schedule has begun", WAIT_MAX, || schedule(&worn)["next"] == times[0]);
    let timers = worn.command(&["timers"]).1;
    let status = worn.command(&["status"]).1;
    assert!(timers.contains(&format!("visitors/greeter  (all)  far       {}", times[0])), "{timers}");
    assert!(status.contains("\nClock  ") && status.contains(&format!("{} (`far`)", times[0])), "{status}");
    assert!(!worn.command(&["timers", "visitors/board"]).1.contains("far"));
    worn.node.stop();
}

const FAR_AHEAD: &str = "name: far, cron: '0 30 7 * * * 2090', ids: all";
