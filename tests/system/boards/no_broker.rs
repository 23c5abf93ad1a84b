//! Promise: a board that cannot reach the broker hands over to one that can, and every record counts once.
//!
//! Each of three boards has its own network namespace. The active board loses its route to the broker, but
//! still reaches the other boards.

use std::time::{Duration, Instant};

use crate::support;
use crate::support::boards::{self, Rack, serving, wait_for_equal_copies};
use crate::support::network::HERE;
use crate::support::publisher::{Pace, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{books, trouble};

const MESSAGES_PER_SECOND: u32 = 50;
/// The longest gap in the results: 15 s until the connection times out, 5 s until the leader asks the other
/// boards, and a margin for slow machines.
const PAUSE_MAX: Duration = Duration::from_secs(40);

#[test]
fn a_leader_without_a_broker_hands_over() {
    let Some(mut rack) = Rack::build() else { return };
    rack.start();
    wait_for_equal_copies(&rack.boards);
    let port = rack.broker.port;
    let subscriber = Subscriber::start(port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    let (script, expected) = trouble::script(u64::from(MESSAGES_PER_SECOND) * 45, 1);
    let total = script.len();
    let publishing = publish(Pace::new(port, MESSAGES_PER_SECOND), script);
    support::wait_until("records come out", PAUSE_MAX, || subscriber.count() > 50);

    let old = serving(&rack.boards, None);
    let begin = Instant::now();
    rack.network.cut(old + 1, HERE);
    rack.network.cut(HERE, old + 1);
    std::thread::sleep(Duration::from_secs(1));
    let before = subscriber.count();
    support::wait_until("another board's records come out", PAUSE_MAX, || {
        // The old leader's last records may arrive late.
        before + 100 < subscriber.count() && serving(&rack.boards, None) != old
    });
    support::say(&format!("nothing came out for about {:?}", begin.elapsed()));

    // The restored route must not cause another handoff.
    rack.network.heal(old + 1, HERE);
    rack.network.heal(HERE, old + 1);
    publishing.join().unwrap();
    let records = subscriber.wait_for(total, Duration::from_secs(60), Duration::from_secs(2));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards::logs(&rack.boards));
    assert_ne!(serving(&rack.boards, None), old);
    wait_for_equal_copies(&rack.boards);
    boards::stop_together(&mut rack.boards);
}
