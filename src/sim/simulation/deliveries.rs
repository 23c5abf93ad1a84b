//! The calls of outputs to functions, each of which writes to the [database](crate::database), and their
//! faults. The application's own function never runs.
//!
//! A call may fail before its commit, after it, or after a part of its rows. It may hang before or after it
//! writes. It still writes if its process has ended, as a transaction that is under way does.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_http::egress::{DeliveryCall, DeliveryOutcome, FunctionEgressConfig};
use fogfun_worker::io::WorkerInput;

use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, Event, Simulation, below};
use crate::database::{ConstraintViolation, Database, DeliveryMistake, TableRow};

#[derive(Default)]
pub(super) struct DatabaseRoutes {
    database: Database,
    down_until: Option<Instant>,
    /// The outputs whose function has not returned yet.
    running: BTreeSet<CallOrigin>,
}

/// The next step of a running call.
#[derive(Debug)]
pub(super) enum DeliveryStep {
    Write { origin: CallOrigin, table: String, rows: Vec<TableRow> },
    Return { origin: CallOrigin, outcome: DeliveryOutcome },
}

/// An output in one process of a board.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct CallOrigin {
    board: BoardIndex,
    /// The start of the board's process.
    start: u64,
    connector: ConnectorIndex,
}

impl Simulation {
    pub(crate) fn database(&mut self) -> &mut Database {
        &mut self.deliveries.database
    }

    pub(super) fn start_delivery(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        call: &DeliveryCall,
    ) {
        let egresses = self.application.connectors_of_kind::<FunctionEgressConfig>();
        let Some((_, config)) = egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an output to a function sends this message")
        };
        let Ok(mut rows) = serde_json::from_slice::<Vec<TableRow>>(&call.deliveries) else {
            unreachable!("a call has a list of deliveries")
        };

        let origin = CallOrigin { board, start: self.boards[board.0].start, connector };
        let watch = &mut self.boards[board.0].watch;
        if !self.deliveries.running.insert(origin) {
            watch.violation(format!("two calls of {} overlap", config.name));
        }
        if !(1..=config.batch).contains(&rows.len()) {
            watch.violation(format!("a call of {} has {} results", config.name, rows.len()));
        }

        self.plant_in_rows(origin, &mut rows);
        self.schedule_step(DeliveryStep::Write { origin, table: config.name.to_string(), rows });
    }

    pub(super) fn handle_delivery_step(&mut self, step: DeliveryStep) {
        match step {
            DeliveryStep::Write { ref table, .. }
                if self.deliveries.database.locked == Some(table.as_str()) =>
            {
                self.schedule_at(self.now + LOCK_POLL, Event::Delivery(Box::new(step)));
            }
            DeliveryStep::Write { origin, table, rows } => {
                let outcome = self.write_rows(&table, &rows);
                self.schedule_step(DeliveryStep::Return { origin, outcome });
            }
            DeliveryStep::Return { origin, outcome } => self.end_delivery(origin, outcome),
        }
    }

    fn schedule_step(&mut self, step: DeliveryStep) {
        let hangs = self.chance(self.plan.faults.endpoint_fails_one_in.saturating_mul(HANG_RARITY));
        let delay_max = if hangs { HANG_MAX } else { self.plan.delay_max };
        let delay = Duration::from_ticks(self.random.u64(1..=1 + delay_max.as_ticks()));
        self.schedule_at(self.now + delay, Event::Delivery(Box::new(step)));
    }

    fn write_rows(&mut self, table: &str, rows: &[TableRow]) -> DeliveryOutcome {
        if !self.is_healing && self.deliveries.down_until.is_some_and(|until| self.now < until) {
            return DeliveryOutcome::Failed(Failure::new("the database is down"));
        }

        let fails = self.chance(self.plan.faults.endpoint_fails_one_in);
        let written = if fails { below(&mut self.random, rows.len() as u64 + 1) } else { rows.len() };
        if fails && self.random.u8(0..4) == 0 {
            let outage = Duration::from_millis(self.random.u64(0..DOWN_MS_MAX));
            self.deliveries.down_until = Some(self.now + outage);
        }

        match self.deliveries.database.insert(table, &rows[..written]) {
            _ if fails => DeliveryOutcome::Failed(Failure::new("the connection broke")),
            Ok(()) => DeliveryOutcome::Returned,
            Err(ConstraintViolation) => DeliveryOutcome::Refused(Failure::new("bad value")),
        }
    }

    fn end_delivery(&mut self, origin: CallOrigin, outcome: DeliveryOutcome) {
        self.deliveries.running.remove(&origin);
        let CallOrigin { board, start, connector } = origin;
        if start != self.boards[board.0].start {
            return;
        }

        let message = DriverMessage::new(self.plant_in_outcome(outcome));
        let input = WorkerInput::DriverMessage { connector, message };
        self.schedule_for(
            board,
            self.now + self.slowness_for(connector),
            BoardEvent::Worker { worker: self.owner(board, connector), input },
        );
    }

    fn plant_in_rows(&self, origin: CallOrigin, rows: &mut [TableRow]) {
        match self.plan.mistake {
            PlantedMistake::Delivery(DeliveryMistake::RenewsKey) => {
                for row in rows {
                    row.key += &origin.start.to_string();
                }
            }
            PlantedMistake::Delivery(DeliveryMistake::ReversesBatch) => rows.reverse(),
            _ => {}
        }
    }

    fn plant_in_outcome(&self, outcome: DeliveryOutcome) -> DeliveryOutcome {
        let PlantedMistake::Delivery(mistake) = self.plan.mistake else { return outcome };
        match (mistake, outcome) {
            (DeliveryMistake::TrustsFailure, DeliveryOutcome::Failed(_))
            | (DeliveryMistake::HidesRefusal, DeliveryOutcome::Refused(_)) => DeliveryOutcome::Returned,
            (DeliveryMistake::GivesUp, DeliveryOutcome::Failed(error)) => DeliveryOutcome::Refused(error),
            (_, outcome) => outcome,
        }
    }
}

/// How often a call that waits for a locked table tries again.
const LOCK_POLL: Duration = Duration::from_secs(1);
/// A step hangs this many times less often than a call fails, so that calls still get through.
const HANG_RARITY: u32 = 4;
/// The longest time for which a step hangs. It exceeds the workload's `timeout`, and a takeover.
const HANG_MAX: Duration = Duration::from_secs(8);
/// The longest outage of the database, in milliseconds.
const DOWN_MS_MAX: u64 = 20_000;
