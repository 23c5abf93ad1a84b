//! Runs the cases that Python runs too, on a node and in the harness.

use fogfun_core::value::message::{Headers, METHOD, Message};
use fogfun_objects::prelude::*;

use super::{ChargerNode, MINUTE, app};
use crate::tests::bench::address;
use crate::tests::case_tables::{Case, cases};

const CASES: &str = include_str!("../../../../python/tests/windows/cases.txt");

/// How a node handles the records that arrive at the same time.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Delivery {
    Live,
    Backlog,
    /// As a backlog, with a crash after each call.
    ThroughCrashes,
}

fn minutes_of(event: &str) -> Option<u32> {
    event.strip_prefix("wait ").map(|minutes| minutes.parse().unwrap())
}

impl ChargerNode {
    fn play(mut self, events: &[&str], delivery: Delivery) -> Vec<String> {
        let mut is_stalled = false;
        let mut is_cut = false;
        self.0.live();
        for &event in events {
            let is_record =
                minutes_of(event).is_none() && !["stall", "resume", "cut", "link"].contains(&event);
            if !is_stalled && (!is_record || delivery == Delivery::Live) {
                self.work_off(delivery);
            }

            match (event, minutes_of(event)) {
                (_, Some(minutes)) if is_stalled => self.0.bench.pass_time(MINUTE * minutes),
                (_, Some(minutes)) => self.pass_minutes(minutes),
                ("stall", _) => is_stalled = true,
                ("resume", _) => {
                    is_stalled = false;
                    self.work_off(delivery);
                    // The stall has outlasted the connection's keep-alive.
                    self.0.reconnect();
                }
                ("cut", _) => {
                    is_cut = true;
                    self.0.cut();
                }
                ("link", _) => {
                    is_cut = false;
                    self.0.reconnect();
                }
                _ if is_cut => self.0.publish("in/x", event.to_owned()),
                _ => self.accept(event),
            }
        }

        self.work_off(delivery);
        let mut results = self.handle(&[""; 0]);
        results.extend(self.0.dead_letters().iter().map(|_| "dead letter".to_owned()));
        results
    }

    /// Puts a record into the mailbox with its time of arrival, which the bench's ingress does not stamp.
    fn accept(&mut self, steps: &str) {
        let bench = &mut self.0.bench;
        let mut headers = Headers::new();
        headers.push(METHOD, b"record".as_slice());
        headers.push("time", bench.now.as_millis().to_string().into_bytes());
        let target = address("test/charger", "x");
        let group = target.key_group();
        let message = Message { target, caller: None, argument: steps.into(), headers: Some(headers.into()) };
        bench.workers[0].deliver(bench.now, group, message.into());
    }

    fn work_off(&mut self, delivery: Delivery) {
        while delivery == Delivery::ThroughCrashes && self.0.bench.workers[0].instances.held().envelopes > 0 {
            self.0.bench.run(0, 1);
            self.0.bench.commit();
            self.0.restart(1);
        }
        self.0.live();
    }
}

#[test]
fn each_case_has_its_results_live_as_a_backlog_and_through_crashes() {
    for Case { claim, events, results } in cases(CASES) {
        for delivery in [Delivery::Live, Delivery::Backlog, Delivery::ThroughCrashes] {
            assert_eq!(ChargerNode::new().play(&events, delivery), results, "{claim}: {delivery:?}");
        }
    }
}

/// The harness has neither outages nor records that wait.
#[test]
fn each_case_has_its_results_in_the_harness() {
    let is_possible = |case: &Case| !case.events.contains(&"cut") && !case.events.contains(&"stall");
    for Case { claim, events, results } in cases(CASES).into_iter().filter(is_possible) {
        let mut harness = Harness::new(app()).unwrap();
        let mut published = Vec::new();
        let mut dead_letters = Vec::new();
        for event in events {
            let outcome = match minutes_of(event) {
                Some(minutes) => harness.advance(MINUTE * minutes),
                None => harness.publish("in/x", event),
            };
            match outcome {
                Ok(effects) => published.extend(effects.published.into_iter().map(|sent| sent.payload)),
                Err(_) => dead_letters.push("dead letter".to_owned()),
            }
        }
        assert_eq!([published, dead_letters].concat(), results, "{claim}");
    }
}

#[derive(Default, State)]
struct Session {
    #[publish("kwh/{id}")]
    kwh: u32,
    #[publish("mode/{id}")]
    mode: u32,
    tariff: u32,
}

#[function("test/session")]
impl Session {
    const BILL: Output<u32> = Output::new("bill/{id}");
    const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3600));

    #[on("end/{id}")]
    fn end(&mut self, cx: &mut Cx<Self>, tariff: u32) -> Result {
        self.tariff = tariff;
        Self::HOURS.add(cx, 1.0)?;
        cx.forget();
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hour(&mut self, cx: &mut Cx<Self>, _hour: Window) {
        self.kwh += self.tariff;
        cx.publish(Self::BILL, self.kwh);
    }
}

#[test]
fn the_last_window_has_the_fields_of_the_removing_call_and_publishes_none() {
    let mut harness = Harness::new(App::new("test").with::<Session>()).unwrap();
    let published = harness.publish("end/x", "7").unwrap().published;
    let published: Vec<_> = published.iter().map(|sent| sent.payload.as_str()).collect();
    assert_eq!(published, ["", "", "7"]);
    assert_eq!(harness.object::<Session>("x").unwrap().tariff, 0);
}

#[test]
fn a_late_reading_names_the_silence_and_says_how_to_keep_its_call() {
    let mut harness = Harness::new(app()).unwrap();
    harness.publish("in/x", "hours 0").unwrap();
    harness.advance(63 * MINUTE).unwrap();
    let error = harness.publish("in/x", "hours 7").unwrap_err().to_string();
    assert!(error.contains("`with_silence`") && error.contains("To keep the rest of the call"), "{error}");
}
