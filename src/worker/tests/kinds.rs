//! What a new kind of ingress or egress gets from the worker: counts, alarms, and a warning when it is
//! removed.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_advice::health::judge;
use fogfun_core::admin::Status;
use fogfun_core::connector::durable_queue::DurableQueue;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorConfig, ConnectorRole, ConnectorStart, DecodedRecord,
    OutboxPolicy, OutgoingValue, SendError, WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Direction;
use fogfun_core::value::TypeName;
use fogfun_module::Module;
use serde_json::json;

use super::bench::*;
use crate::io::WorkerInput;

const FROM_PIPE: TypeName = TypeName::from_static("pipe/in");
const TO_PIPE: TypeName = TypeName::from_static("pipe/out");

#[derive(Debug)]
struct Settings(TypeName, Direction);

impl ConnectorConfig for Settings {
    fn name(&self) -> &TypeName {
        &self.0
    }

    fn role(&self) -> ConnectorRole {
        match self.1 {
            Direction::In => ConnectorRole::Ingress,
            Direction::Out => ConnectorRole::Egress,
        }
    }

    fn place(&self) -> String {
        "attic:9".to_owned()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        (self.role() == ConnectorRole::Egress).then_some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: false,
            takes_requests: false,
            rate_interval: std::time::Duration::ZERO,
        })
    }

    fn open(self: Arc<Self>, _: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        let mut outbox = DurableQueue::new(Direction::Out, 0);
        start.stored.iter().for_each(|_| outbox.push_recovered(()));
        Box::new(Pipe { direction: self.1, outbox })
    }
}

/// A driver message is a record for the ingress, and the news that its peer has got everything for the
/// egress.
struct Pipe {
    direction: Direction,
    outbox: DurableQueue<()>,
}

impl Connector for Pipe {
    fn handle_driver_message(&mut self, _: &DriverMessage, worker: &mut dyn WorkerApi) {
        if self.direction == Direction::Out {
            self.outbox.delete((self.outbox.first()..self.outbox.next()).map(|number| (0, number)));
            return self.outbox.remove_while(|()| true);
        }
        let targets = &[TypeName::from_static("test/a")];
        let id = Some("x".into());
        worker.offer(DecodedRecord {
            targets,
            id,
            value: "hi".into(),
            headers: None,
            repeat_key: None,
            reply_to: None,
        });
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        _: OutgoingValue<'_>,
        _: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        self.outbox.push(());
        Ok(())
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.outbox.cut(epoch, (TO_PIPE.as_str(), 0), frame, |()| Some(|value: &mut Vec<u8>| value.push(7)));
    }

    fn condition(&self) -> ConnectorCondition {
        let is_dirty = self.outbox.is_dirty() || self.outbox.has_deletes();
        ConnectorCondition { is_dirty, is_away: self.unsent() > 0, ..ConnectorCondition::default() }
    }

    fn unsent(&self) -> u64 {
        self.outbox.count() as u64
    }
}

fn forwarding() -> Module {
    module(|context, _| context.egress(&TO_PIPE, "out"))
}

/// The records that came in and went out, and the problems of the pipes.
fn judged(bench: &mut Bench) -> ([u64; 2], Vec<String>) {
    let node = json!({ "serving": true, "runtime_ms": bench.now.as_millis() });
    let mut worker = bench.status(0);
    worker.connectors.retain(|connector| connector.peer.is_some());
    assert!(worker.connectors.iter().all(|connector| connector.intake_open));
    let status = Status::from(json!({ "node": node, "workers": [worker] }));
    let problems = judge(&status, 0).problems.into_iter().map(|problem| problem.text);
    ([status.records_in(), status.records_out()], problems.collect())
}

#[test]
fn status_knows_since_when_the_results_of_any_kind_have_not_moved() {
    let mut bench = Bench::new(1, limits(), forwarding());
    let ingress = bench.restart_with_kind(forwarding(), Settings(FROM_PIPE, Direction::In));
    let egress = bench.restart_with_kind(forwarding(), Settings(TO_PIPE, Direction::Out));
    let mut unmoved_since_after = |connector| {
        bench.now += Duration::from_secs(1);
        bench.tell(0, WorkerInput::DriverMessage { connector, message: DriverMessage::new(()) });
        bench.settle();
        bench.commit();
        bench.status(0).connectors.iter().find_map(|connector| connector.unmoved_since_ms)
    };
    let first = unmoved_since_after(ingress);
    assert!(first.is_some());
    assert_eq!(unmoved_since_after(ingress), first);
    assert_eq!(unmoved_since_after(egress), None);
}

#[test]
fn status_counts_and_watches_a_kind_that_does_nothing_for_it() {
    let mut bench = Bench::new(1, limits(), forwarding());
    let ingress = bench.restart_with_kind(forwarding(), Settings(FROM_PIPE, Direction::In));
    let egress = bench.restart_with_kind(forwarding(), Settings(TO_PIPE, Direction::Out));
    let pass = |bench: &mut Bench, connector| {
        bench.tell(0, WorkerInput::DriverMessage { connector, message: DriverMessage::new(()) });
        bench.settle();
        bench.commit();
    };
    (0..3).for_each(|_| pass(&mut bench, ingress));
    bench.now += Duration::from_secs(60);
    assert_eq!(judged(&mut bench), ([3, 0], vec!["pipe/out cannot reach attic:9".to_owned()]));

    bench.restart(1);
    pass(&mut bench, egress);
    assert_eq!(judged(&mut bench), ([0, 3], Vec::new()));

    (0..2).for_each(|_| pass(&mut bench, ingress));
    bench.restart_with(1, forwarding());
    assert_eq!(
        judged(&mut bench).1,
        ["2 results wait for an egress that is no longer in the module: pipe/out"]
    );
    assert!(bench.events.iter().any(|(kind, text)| *kind == "egress-removed" && text.contains("pipe/out")));
}
