//! Faults other than a board's crash: those of disk, network, broker and endpoint.

use std::io;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_cluster::ReplicatedInput;
use fogfun_core::fake::endpoint::{answered, bounded, messages_in};
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallOutcome};
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_mqtt::fake_broker::{BrokerInput, BrokerSettings};
use fogfun_store::fake::disk::DiskFault;
use fogfun_store::{LogFill, StoreCommand, StoreEvent};
use fogfun_worker::Worker;
use fogfun_worker::io::{ChannelItem, ConnectorIndex, WorkerIndex, WorkerInput};

use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, Event, PipeId, Simulation};

/// The faults of a board's environment, drawn from the seed. The default has none.
#[derive(Clone, Debug, Default)]
pub struct FaultPlan {
    pub broker: BrokerSettings,
    /// Whether a broken connection loses the bytes in transit. Otherwise the broker still reads them.
    pub loses_tails: bool,
    /// The broker restarts at one in this many of its packets, and keeps its sessions; 0 means never.
    pub broker_restart_one_in: u32,
    /// One in this many batches for Kafka meets a fault, and so does one in this many answers; 0 means never.
    pub kafka_fails_one_in: u32,
    /// One in this many store commands meets a failing disk operation; 0 means never.
    pub store_fails_one_in: u32,
    /// At one in this many store commands the disk becomes full or read-only for a while; 0 means never.
    pub disk_refuses_one_in: u32,
    /// One in this many calls of a remote function fails; 0 means never.
    pub endpoint_fails_one_in: u32,
    /// Whether the remote functions turn slow for good at their first full batch, which then times out.
    pub endpoint_turns_slow: bool,
    /// Whether a message that hangs blocks its whole program, and not only its own call.
    pub hangs_block_all: bool,
    /// The replicas that run the programs; with 0, each board runs its own.
    pub replicas: usize,
    /// Whether a message that ends a process ends its whole replica.
    pub ends_take_replica: bool,
    /// Whether processes and replicas end, hang or start slowly by themselves, even after `heal`.
    pub programs_sicken: bool,
    /// Whether the board that is active when the faults stop permanently loses its endpoint.
    pub endpoint_stays_lost: bool,
    /// Whether the wall clock jumps between starts, and the kernel reports it as synchronised at some.
    pub clock_jumps: bool,
    /// Whether the wall clock may be synchronised only some seconds after a start.
    pub syncs_late: bool,
    /// The longest time by which a power cut outlasts a restart.
    pub outage_max: Duration,
    /// One in this many runs of a worker is slow; 0 means never.
    pub slow_one_in: u32,
    /// Whether a crash may garble the bytes that were being written.
    pub garbles_sectors: bool,
    /// Before one in this many store commands a bit of the log starts to read wrong; 0 means never.
    pub rots_one_in: u32,
    /// At one in this many store commands the base becomes full for a while; 0 means never.
    pub base_full_one_in: u32,
    /// At one in this many outputs the operator stops the board; 0 means never.
    pub stops_one_in: u32,
    /// At one in this many messages between boards the cable is cut for a while; 0 means never.
    pub cables_fail_one_in: u32,
    /// At one in this many gossip rounds the board loses its route to the broker for a while; 0 means never.
    pub routes_lost_one_in: u32,
    /// Whether the board that is active when the faults stop permanently loses its route to the broker.
    pub route_stays_lost: bool,
    /// At one in this many cluster outputs the board is suspended for a while; 0 means never.
    pub freezes_one_in: u32,
    /// The longest time that a normal disk write takes in a cluster.
    pub disk_time_max: Duration,
    /// In a cluster, one in this many disk writes takes seconds; 0 means never.
    pub disk_hangs_one_in: u32,
    /// In a cluster, one in this many CONNECTs is delayed, and its board may be isolated meanwhile; 0 means
    /// never.
    pub hangs_one_in: u32,
    /// In a healthy cluster, one in this many crashes also destroys the board's disk; 0 means never.
    pub disks_lost_one_in: u32,
}

impl Simulation {
    /// Restarts the broker: the board's connections close, and their sessions survive.
    pub fn restart_broker(&mut self) {
        self.trace.remark(self.now, "the broker restarts");
        self.counts.broker_restarts += 1;
        let client_ids: Vec<String> =
            self.application.at_brokers.iter().map(|session| session.client_id_of(self.identity())).collect();
        for client_id in client_ids {
            self.broker.disconnect(self.now, &client_id, SERVER_SHUTTING_DOWN);
        }
    }

    /// Makes the broker lose the session with this index in the module.
    pub fn lose_session(&mut self, connector: usize) {
        let client_id = self.application.at_brokers[connector].client_id_of(self.identity());
        self.boards.iter_mut().for_each(|board| board.sessions_lost += 1);
        self.broker.lose_session(self.now, &client_id);
    }

    pub fn save_session(&mut self, connector: usize) {
        self.broker.save_session(&self.application.at_brokers[connector].client_id);
    }

    /// Resets a session to the broker's last save. Returns how many records may have been lost.
    pub fn restore_session(&mut self, connector: usize) -> usize {
        self.trace.remark(self.now, "the broker restores an older save");
        self.broker.restore_session(self.now, &self.application.at_brokers[connector].client_id)
    }

    pub(super) fn handle_store(&mut self, index: BoardIndex, command: StoreCommand) {
        let dies = self.draws_crash(index, self.plan.store_crash_one_in);
        self.plan_disk_faults(index, dies);
        let entries = match &command {
            StoreCommand::Append(entries) => entries.clone(),
            _ => Vec::new(),
        };
        let board = &mut self.boards[index.0];
        board.watch.handed(entries);
        let Some(store) = &mut board.store else { return };
        let event = store.handle(command);
        if dies {
            // The process crashes before it receives the store's answer.
            self.crash(index);
            return;
        }
        match &event {
            StoreEvent::Appended { .. } => {
                board.watch.synced(board.disk.is_last_write_durable());
                if board.member.is_some() {
                    self.note_copy(index);
                } else {
                    board.watch.cover(usize::MAX);
                    self.watch_log(index);
                }
            }
            StoreEvent::Failed { .. } => self.counts.store_failures += 1,
            StoreEvent::NotFolded { .. } => {
                self.counts.store_failures += 1;
                let workers = board.running.iter().flat_map(|running| &running.machines.workers);
                board.backlog_bytes = board.backlog_bytes.max(workers.map(Worker::backlog_bytes).sum());
            }
            StoreEvent::Folded { complete, .. } => {
                if *complete {
                    board.sessions_lost = 0;
                    board.backlog_bytes = 0;
                }
            }
        }
        if self.plan.mistake == PlantedMistake::AnswersBeforeSync
            && matches!(event, StoreEvent::Appended { .. })
        {
            return;
        }
        let at = self.arrival(PipeId::FromStore(index));
        if self.boards[index.0].member.is_none() {
            self.schedule_for(index, at, BoardEvent::Coordinator(CoordinatorInput::Store(event)));
        } else if let Some(event) = self.plant_in_disk(index, event) {
            self.schedule_for(index, at, BoardEvent::Member(ReplicatedInput::Store(event).into()));
        }
    }

    /// Checks the size of the log: at most twice its bound, plus what was in memory when it filled up. Each
    /// session that a broker has lost since the last fold allows as much again, since its outbox is
    /// rewritten. While folds fail, a backlog drains into the log: each record as a put and some deletes.
    fn watch_log(&mut self, index: BoardIndex) {
        let board = &mut self.boards[index.0];
        let Some(store) = &board.store else { return };
        let in_memory = self.plan.limits.memory_bytes * self.plan.workers.end();
        let bound = 2 * self.plan.store.log_bytes_max + in_memory as u64 * (1 + board.sessions_lost);
        let bound = bound + 2 * board.backlog_bytes;
        let bytes = store.status().log_bytes;
        if bytes > bound {
            let text = format!("the log has {bytes} bytes that the base lacks, its bound is {bound}");
            board.watch.violation(text);
        }
    }

    /// Plans the disk's faults for the next command.
    fn plan_disk_faults(&mut self, index: BoardIndex, dies: bool) {
        let disk = self.boards[index.0].disk.clone();
        let base = self.boards[index.0].base.clone();
        let operation = disk.operations();
        if dies {
            disk.plan(operation + self.random.u64(0..6), DiskFault::Crash);
        } else if self.chance(self.plan.faults.store_fails_one_in) {
            let kind = if self.random.bool() { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
            disk.plan(operation + self.random.u64(0..4), DiskFault::Fails(kind));
        }
        // A disk stays full or read-only until a later command clears the fault.
        if self.chance(self.plan.faults.disk_refuses_one_in) {
            if self.random.bool() {
                disk.set_space(Some(disk.used()));
            } else {
                disk.set_read_only(true);
            }
        } else if self.is_healing || self.random.u8(0..4) == 0 {
            disk.set_space(None);
            disk.set_read_only(false);
        }
        disk.lie(self.plan.mistake.lie());
        if self.chance(self.plan.faults.rots_one_in) {
            disk.rot(self.random.u64(..));
        }
        if self.chance(self.plan.faults.base_full_one_in) {
            base.set_space(Some(base.used()));
        } else if !self.may_fail() || self.chance(BASE_MADE_ROOM_ONE_IN) {
            base.set_space(None);
        }
    }

    /// Calls the endpoint, possibly with a fault, and schedules the outcome.
    pub(super) fn call_endpoint(&mut self, board: BoardIndex, worker: WorkerIndex, call: &CallAttempt) {
        let failed = |failure, text: &str| CallOutcome::Failed { failure, text: text.to_owned() };
        let fails = self.chance(self.plan.faults.endpoint_fails_one_in);
        let kind = if fails { self.random.u8(0..10) } else { u8::MAX };
        if kind == 9 && self.deployment_broken_until < self.now {
            let time = Duration::from_millis(self.random.u64(0..BROKEN_MS_MAX));
            self.deployment_broken_until = self.now + time;
        }
        let is_broken = self.now < self.deployment_broken_until && !self.is_healing;
        let work_ms = self.work_ms(call);
        let is_late = work_ms >= CALL_TIME_MS;
        let Some(endpoint) = &mut self.endpoint else {
            unreachable!("the simulation has no endpoint: see `with_endpoint`")
        };
        // Some of the failures come after the function has run.
        let outcome = match kind {
            _ if self.outages.without_endpoint == Some(board) => {
                failed(AttemptFailureKind::Unreachable, "no route")
            }
            _ if is_broken => answered(500, Some("text/plain"), b"no such module".to_vec()),
            0 => failed(AttemptFailureKind::Unreachable, "refused"),
            1 => failed(AttemptFailureKind::TimedOut, "no answer"),
            2 => answered(503, None, Vec::new()),
            3 => answered(500, Some("text/plain"), b"out of luck".to_vec()),
            4 => answered(200, Some("text/html"), b"<html>".to_vec()),
            5 => answered(200, Some("application/octet-stream"), vec![0xA2, 0x06, 0x7F, 1]),
            6 => {
                endpoint.answer(&call.body);
                failed(AttemptFailureKind::Broken, "closed")
            }
            7 => {
                endpoint.answer(&call.body);
                failed(AttemptFailureKind::TimedOut, "answered late")
            }
            8 => {
                endpoint.restart();
                failed(AttemptFailureKind::Unreachable, "redeployed")
            }
            _ if is_late && self.plan.mistake == PlantedMistake::RepeatsSlowBatch => {
                failed(AttemptFailureKind::Unreachable, "too slow")
            }
            _ if is_late => failed(AttemptFailureKind::TimedOut, "too slow"),
            _ => bounded(call, endpoint.answer(&call.body)),
        };
        let times_out = is_late || kind == 1 || kind == 7;
        let after_ms = if times_out { CALL_TIME_MS } else { work_ms + self.random.u64(0..20) };
        let after = Duration::from_millis(after_ms);
        let input = WorkerInput::Called { call: call.number, outcome };
        self.schedule_for(board, self.now + after, BoardEvent::Worker { worker, input });
    }

    /// The time that the remote function needs for the messages of a call.
    fn work_ms(&mut self, call: &CallAttempt) -> u64 {
        let messages = if self.plan.faults.endpoint_turns_slow { messages_in(&call.body) } else { 0 };
        self.is_endpoint_slow |= messages * SLOW_MESSAGE_MS >= CALL_TIME_MS;
        if self.is_endpoint_slow { messages * SLOW_MESSAGE_MS } else { 0 }
    }

    /// Drops the bytes in transit to the broker that would arrive after a random moment.
    pub(super) fn lose_tail(&mut self, link: u64) {
        if !self.plan.faults.loses_tails || self.is_healing {
            return;
        }
        let delay = self.random.u64(0..=self.plan.delay_max.as_ticks());
        let lost_from = self.now + Duration::from_ticks(delay);
        self.events.retain(|&(at, _), event| {
            let is_on_link = matches!(
                event,
                Event::Broker(BrokerInput::Received { connection, .. }) if *connection == link
            );
            !(is_on_link && lost_from <= at)
        });
    }

    /// The arrival time of a batch between workers. Batches stay in order unless a mistake is planted.
    pub(super) fn arrival_of_items(
        &mut self,
        board: BoardIndex,
        from: WorkerIndex,
        to: WorkerIndex,
        items: &[ChannelItem],
    ) -> Instant {
        if items.iter().any(|item| matches!(item, ChannelItem::Barrier(_))) {
            match self.plan.mistake {
                PlantedMistake::BarrierOvertakes => return self.now,
                PlantedMistake::BarrierLags => return self.now + 4 * self.plan.delay_max,
                _ => {}
            }
        }
        self.arrival(PipeId::Worker(board, from, to))
    }

    /// Applies a planted mistake to a batch between workers.
    pub(super) fn plant_in_channel(
        &mut self,
        index: BoardIndex,
        from: WorkerIndex,
        to: WorkerIndex,
        mut items: Vec<ChannelItem>,
    ) -> Vec<ChannelItem> {
        let board = &mut self.boards[index.0];
        if let Some(astray) = board.mistake_state.channels.alter(self.plan.mistake, from, to, &mut items) {
            let elsewhere = (0..board.workers()).map(WorkerIndex).find(|other| ![from, to].contains(other));
            let worker = elsewhere.unwrap_or(to);
            let at = self.arrival(PipeId::Worker(index, from, worker));
            let input = WorkerInput::Channel { from, items: vec![astray] };
            self.schedule_for(index, at, BoardEvent::Worker { worker, input });
        }
        items
    }

    /// Applies a planted mistake to bytes from the broker. The mistake may answer instead of the session.
    pub(super) fn plant_in_wire(
        &mut self,
        board: BoardIndex,
        link: u64,
        connector: ConnectorIndex,
        bytes: Bytes,
    ) -> Bytes {
        let wire = &mut self.boards[board.0].mistake_state.wire;
        let (heard, answer) = wire.receive(self.plan.mistake, connector, bytes);
        if !answer.is_empty() {
            let at = self.arrival(PipeId::ToBroker(link));
            self.schedule_at(at, Event::Broker(BrokerInput::Received { connection: link, bytes: answer }));
        }
        heard
    }

    /// Applies a planted mistake to an input of the broker.
    pub(super) fn plant_in_sent(&self, input: BrokerInput) -> BrokerInput {
        match input {
            BrokerInput::Received { connection, bytes }
                if self.plan.mistake == PlantedMistake::ResendsWithDup
                    && !self.clients.iter().any(|(client, _)| *client == connection) =>
            {
                let bytes = self.boards[0].mistake_state.wire.with_dup(connection, &bytes);
                BrokerInput::Received { connection, bytes }
            }
            input => input,
        }
    }

    /// Shows planted mistakes what a session sends. One of them answers with an older session's PUBRECs.
    pub(super) fn answer_from_old_session(
        &mut self,
        board: BoardIndex,
        link: u64,
        connector: ConnectorIndex,
        bytes: &[u8],
    ) {
        if self.plan.mistake == PlantedMistake::ResendsWithDup {
            self.boards[board.0].mistake_state.wire.note_sent(link, bytes);
        }
        if self.plan.mistake != PlantedMistake::HearsOldSession {
            return;
        }
        let bytes = self.boards[board.0].mistake_state.wire.stale_answers(connector, bytes);
        if !bytes.is_empty() {
            self.schedule_at(self.now, Event::FromBroker { link, bytes });
        }
    }

    pub(super) fn answer_before_sync(&mut self, board: BoardIndex, command: &StoreCommand) {
        if self.plan.mistake == PlantedMistake::AnswersBeforeSync
            && matches!(command, StoreCommand::Append(_))
        {
            let event = StoreEvent::Appended { synced: u64::MAX, log: LogFill::Room };
            self.schedule_for(board, self.now, BoardEvent::Coordinator(CoordinatorInput::Store(event)));
        }
    }
}

/// A full base gets room again before one in this many store commands.
const BASE_MADE_ROOM_ONE_IN: u32 = 20;
/// The longest time for which a broken deployment fails every call, in milliseconds.
const BROKEN_MS_MAX: u64 = 2_000;
pub(super) const CALL_TIME_MS: u64 = 2_000;
/// The time per message of a slow function. A full batch of the counting workload has five.
const SLOW_MESSAGE_MS: u64 = CALL_TIME_MS / 5;
/// MQTT 5: the server shuts down.
const SERVER_SHUTTING_DOWN: u8 = 0x8B;
