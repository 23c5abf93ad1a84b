//! An egress without work takes no part in the worker's turns and epochs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use embassy_time::Instant;
use fogfun_core::connector::{
    Connector, ConnectorConfig, ConnectorRole, ConnectorStart, OutboxPolicy, OutgoingValue, SendError,
    WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::value::TypeName;

use super::bench::*;

static NAME: TypeName = TypeName::from_static("test/idle");

/// An egress that notes each call. Its one timeout is some `hours` after the start.
#[derive(Clone, Debug)]
struct Probe {
    name: TypeName,
    hours: u64,
    calls: Arc<Mutex<Vec<&'static str>>>,
    due: Option<Instant>,
}

impl Probe {
    fn new(name: TypeName, hours: u64) -> Self {
        Self { name, hours, calls: Arc::default(), due: None }
    }

    fn note(&self, call: &'static str) {
        self.calls.lock().unwrap().push(call);
    }

    fn take_calls(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.calls.lock().unwrap())
    }
}

impl ConnectorConfig for Probe {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Egress
    }

    fn place(&self) -> String {
        "attic:9".to_owned()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        None
    }

    fn open(self: Arc<Self>, now: Instant, _: ConnectorStart<'_>) -> Box<dyn Connector> {
        let due = now + embassy_time::Duration::from_secs(self.hours * 3_600);
        Box::new(Self { due: Some(due), ..Self::clone(&self) })
    }
}

impl Connector for Probe {
    fn poll_timeout(&self) -> Option<Instant> {
        self.note("poll");
        self.due
    }

    fn handle_timeout(&mut self, _: Instant) {
        self.note("timeout");
        self.due = None;
    }

    fn flush(&mut self, _: Instant, _: &mut dyn WorkerApi) {
        self.note("flush");
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        _: OutgoingValue<'_>,
        _: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        Ok(())
    }

    fn cut(&mut self, _: Epoch, _: &mut FrameBuilder) {
        self.note("cut");
    }
}

fn handle(bench: &mut Bench, text: &'static str) {
    bench.send(&address("test/a", "a"), text);
    bench.settle();
    bench.commit();
}

/// Returns a node that has committed once since its start.
fn idle() -> (Bench, Probe) {
    let sender = || module(|context, text| if text == "send" { context.egress(&NAME, "x") } else { Ok(()) });
    let probe = Probe::new(NAME.clone(), 1);
    let mut bench = Bench::new(1, limits(), sender());
    bench.restart_with_kind(sender(), probe.clone());
    handle(&mut bench, "count");
    probe.take_calls();
    (bench, probe)
}

#[test]
fn an_idle_egress_is_not_called_until_its_timeout() {
    let (mut bench, probe) = idle();
    handle(&mut bench, "count");
    assert!(!bench.is_timeout_due());
    assert_eq!(probe.take_calls(), [""; 0]);
    bench.pass_time(Duration::from_secs(3_600));
    assert!(probe.take_calls().contains(&"timeout"));
}

#[test]
fn the_earlier_timeout_of_two_sleeping_egresses_wakes_the_worker() {
    let silent = || module(|_, _| Ok(()));
    let later = Probe::new(TypeName::from_static("test/later"), 2);
    let earlier = Probe::new(TypeName::from_static("test/earlier"), 1);
    let mut bench = Bench::new(1, limits(), silent());
    bench.restart_with_kind(silent(), later.clone());
    bench.restart_with_kind(silent(), earlier.clone());
    bench.pass_time(Duration::from_millis(3_599_999));
    // This commit puts both to sleep.
    handle(&mut bench, "count");
    assert!(!bench.is_timeout_due());

    bench.now += embassy_time::Duration::from_millis(1);
    assert!(bench.is_timeout_due());

    bench.pass_time(Duration::ZERO);
    assert!(earlier.take_calls().contains(&"timeout"));
    assert!(!later.take_calls().contains(&"timeout"));
}

#[test]
fn a_result_between_a_cut_and_its_commit_keeps_the_egress_awake_for_the_next_cut() {
    let (mut bench, probe) = idle();
    bench.cut();
    bench.gather();
    bench.send(&address("test/a", "a"), "send");
    bench.settle();
    bench.tell_committed();
    assert!(!probe.take_calls().contains(&"cut"));
    bench.commit();
    assert!(probe.take_calls().contains(&"cut"));
    handle(&mut bench, "count");
    assert_eq!(probe.take_calls(), [""; 0]);
}
