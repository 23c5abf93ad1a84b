//! Opens a worker's connectors, and passes inputs and values to them.

use embassy_time::Instant;
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::connector::expiry::SentAt;
use fogfun_core::connector::io::{
    ClockSyncStatus, ConnectorInput, ConnectorNotice, IntakeState, SessionStart, SocketRequest,
};
use fogfun_core::connector::{
    AllConfigs, Connector, ConnectorRole, ConnectorStart, DeadLetterReason, MessageId, OutgoingValue,
    SendError, StoredEntries, UNDECODED_TYPENAME, WorkerApi,
};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::group_of;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Headers;
use fogfun_core::value::question::QUESTION_TYPENAME;
use fogfun_core::value::request::REQUEST_TYPENAME;
use fogfun_core::value::{Address, TypedValue};

use super::backlog::StoredBacklog;
use super::listings::ListingContext;
use super::outages::SourceOutages;
use super::records::{ConnectorContext, RecordOrigin};
use super::{Connectors, StoredConnectors};
use crate::epochs::{EpochTracker, Urgency};
use crate::io::AddressedEnvelope;
use crate::io::{ConnectorIndex, ObsoleteSessionOwner, ShellRequest};
use crate::mailbox::key_of;
use crate::memory::MemoryShare;
use crate::storage::Storage;
use crate::{InvocationMonitor, Worker, WorkerConfig, WorkerStartInfo};

/// What became of a value that was passed to a connector.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueOutcome {
    /// The connector took the value, or the value became a dead letter.
    Handled,
    /// The value is stored in the connector's backlog, under its arrival number.
    InBacklog,
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Opens the connectors that run on this worker, and ends the sessions that the module no longer names.
    pub(crate) fn open_connectors(
        &mut self,
        now: Instant,
        node: &WorkerStartInfo,
        start: SessionStart,
        mut connectors: StoredConnectors,
    ) -> Result<(), BaseError> {
        self.connectors.check_phase(&self.config)?;
        let module = &AllConfigs::from(self.config.application.connectors());
        self.connectors.outages = SourceOutages::new(now, module, self.config.placement);
        self.connectors.find_readings(node.late, module);

        // The stored entries, by the name under which connectors store their data. Each connector removes its
        // own entries when it opens.
        let mut homes = Vec::<(&str, StoredEntries)>::new();
        for (index, config) in self.connectors.slots.indices().zip(module.iter()) {
            let name = config.home_id();
            let mut stored = Vec::new();
            let mut first_waiting = None;
            let group = KeyGroup::from_id(name);
            let seed = self.config.seed ^ u64::from(group.number());
            let memory_bytes = self.account.limit();
            let connector_start = |stored, first_waiting| ConnectorStart {
                stored,
                first_waiting,
                start,
                identity: node.identity,
                memory_bytes,
                late: node.late,
                seed,
                module,
            };
            let ids = MessageId::stem(node.identity ^ node.ids, group);

            if let Some(address) = self.connectors.slots[index].home.as_ref().map(|home| home.address.clone())
            {
                if !self.storage.owns(group) {
                    continue;
                }
                self.connectors.own_egresses += usize::from(self.connectors.slots[index].stores_results());

                if !self.storage.check_sound(group) {
                    self.connectors.slots[index].backlog =
                        StoredBacklog::read_surviving(&self.storage, &address);
                    let request = SocketRequest::Reached { is_reached: false };
                    self.outputs.request(ShellRequest::Socket { connector: index, request });
                    if let Some(connector) =
                        config.clone().open_without_storage(connector_start(stored, None))
                    {
                        self.connectors.add_connector(index, connector, ids, &self.config);
                    }
                    continue;
                }

                if homes.iter().all(|(id, _)| *id != name) {
                    homes.push((name, connectors.take(self.storage.base(), name)?));
                }
                for (_, rest) in homes.iter_mut().filter(|(id, _)| *id == name) {
                    stored = std::mem::take(rest);
                    rest.extend(stored.extract_if(.., |(key, value)| !config.uses(key, value)));
                }

                let mut backlog = StoredBacklog::recover(&self.storage, &address)?;
                first_waiting =
                    backlog.read_main_queue(&self.storage, &address, 1)?.pop().and_then(|it| it.envelope);
                self.connectors.slots[index].backlog = backlog;
                if config.outbox_policy().is_some_and(|policy| policy.skips_message_ids) {
                    self.storage.skip_arrivals(group, seed);
                }
                self.connectors.recover_order(index, &self.storage);
            }

            let connector = config.clone().open(now, connector_start(stored, first_waiting));
            self.connectors.add_connector(index, connector, ids, &self.config);
        }

        for (name, rest) in homes.into_iter().filter(|(_, rest)| !rest.is_empty()) {
            self.connectors.kept.extend(self.config.application.retire(name, rest, node.identity).kept);
        }

        self.await_former_outboxes(now, module);
        self.connectors.plan_load_reports(&self.config);
        self.end_unnamed(now, node.identity, connectors)
    }

    pub(crate) fn handle_left(&mut self, now: Instant, of: ObsoleteSessionOwner) {
        match of {
            ObsoleteSessionOwner::Session(connector) => {
                self.handle_connector_input(now, connector, ConnectorInput::Left)
            }
            ObsoleteSessionOwner::Unnamed { key, value } => {
                self.storage.write(key, Some(value));
                self.epochs.mark_dirty(now);
            }
        }
    }

    pub(crate) fn handle_notice(&mut self, now: Instant, notice: ConnectorNotice) {
        match notice {
            ConnectorNotice::Source { of, is_reached: true } => {
                return self.connectors.outages.on_reached(now, of);
            }
            ConnectorNotice::Source { of, is_reached: false } => {
                return self.connectors.outages.on_lost(now, of);
            }
            ConnectorNotice::Clock(reading) => {
                if reading.source != ClockSyncStatus::Guess {
                    self.connectors.trusted_clock = Some(reading);
                }
                self.watch_clock(now, reading);
            }
            _ => {}
        }
        if notice == ConnectorNotice::LossAccepted {
            for (key, value) in self.connectors.accept_loss() {
                if group_of(&key).is_some_and(|group| self.storage.check_sound(group)) {
                    self.handle_left(now, ObsoleteSessionOwner::Unnamed { key, value });
                }
            }
        }
        self.notify_connectors(now, || ConnectorInput::Notice(notice));
    }

    pub(crate) fn handle_connector_input(
        &mut self,
        now: Instant,
        connector: ConnectorIndex,
        input: ConnectorInput,
    ) {
        self.drive(now, connector, |connector, _| connector.handle_input(now, input));
    }

    /// Passes an input to every connector of this worker.
    pub(crate) fn notify_connectors(&mut self, now: Instant, input: impl Fn() -> ConnectorInput) {
        for position in 0..self.connectors.open.len() {
            self.handle_connector_input(now, self.connectors.open[position], input());
        }
    }

    /// Passes a notice to the MQTT listener, if it runs on this worker.
    pub(crate) fn notify_listener(&mut self, now: Instant, notice: ConnectorNotice) {
        let listener = self.connectors.slots.position(|slot| slot.config.role() == ConnectorRole::Listener);
        if let Some(index) = listener.filter(|index| self.connectors.is_open(*index)) {
            self.handle_connector_input(now, index, ConnectorInput::Notice(notice));
        }
    }

    /// Tells the connectors that are awake about a commit, and puts the idle egresses to sleep.
    pub(crate) fn tell_committed(&mut self, now: Instant, epoch: Epoch) {
        let mut from = ConnectorIndex(0);
        while let Some(index) = self.connectors.awake.next(from) {
            from = ConnectorIndex(index.0 + 1);
            let is_committed = !self.connectors.awake.was_called_since_cut(index);
            if self.connectors.is_open(index) {
                self.handle_connector_input(now, index, ConnectorInput::Committed { epoch });
            }
            let slot = &self.connectors.slots[index];
            if is_committed && slot.is_idle() {
                self.connectors.awake.put_to_sleep(index, slot.poll_timeout());
            }
        }
    }

    /// Tells the connectors whether the worker accepts records. A move to Flink closes all ingresses except
    /// the Flink gateway.
    pub(crate) fn tell_intake(&mut self, now: Instant) {
        for position in 0..self.connectors.open.len() {
            let index = self.connectors.open[position];
            let is_closed = self.connectors.is_closed_by_move(index);
            let intake = if is_closed { IntakeState::Closed } else { self.account.intake() };
            self.handle_connector_input(now, index, ConnectorInput::Intake(intake));
        }
    }

    /// Makes a connector stay disconnected in favour of another node, together with this worker's other
    /// connectors to the same peer.
    pub(crate) fn give_way(&mut self, now: Instant, connector: ConnectorIndex, until: Instant) {
        for beside in self.config.application.connectors_beside(connector.0) {
            let beside = ConnectorIndex(beside);
            if self.connectors.runs_here(beside) {
                self.handle_connector_input(now, beside, ConnectorInput::GiveWay { until });
            }
        }
    }

    pub(crate) fn handle_connector_timeouts(&mut self, now: Instant) {
        self.connectors.awake.wake_due(now);
        let mut from = ConnectorIndex(0);
        while let Some(index) = self.connectors.awake.next(from) {
            from = ConnectorIndex(index.0 + 1);
            if self.connectors.slots[index].poll_timeout().is_some_and(|due| due <= now) {
                self.drive(now, index, |connector, _| connector.handle_timeout(now));
            }
        }
        let own = self.config.index;
        let page_bytes = self.account.share(MemoryShare::Page);
        let has_room = self.has_room_to_list();
        let Self { storage, instances, channels, outputs, .. } = self;
        let context = ListingContext { own, storage, instances, channels, outputs, page_bytes, has_room };
        if let Some((connector, page)) = self.connectors.listings.step(now, context) {
            self.handle_connector_input(now, connector, ConnectorInput::Ids(page));
        }
        self.advance_move(now);
    }

    /// Asks a schedule ingress to fire the schedule `name` now. Returns whether the ingress runs on this
    /// worker.
    pub(crate) fn trigger(&mut self, now: Instant, ingress: &str, name: String) -> bool {
        let Some(index) = self.connectors.find(ingress) else { return false };
        self.handle_connector_input(now, index, ConnectorInput::Trigger(name));
        true
    }

    /// Tells an egress to make a dead letter of the result that has been failing longest. Returns the number
    /// of new dead letters.
    pub(crate) fn set_aside(&mut self, now: Instant, egress: &str) -> Result<u64, String> {
        let Some(index) = self.connectors.find(egress) else {
            return Err(format!(
                "no dead letter was added: no message waits for a function `{egress}`, and no egress of \
                 that name is running"
            ));
        };
        self.connectors.check_may_answer(index)?;
        let is_found =
            self.call_connector(now, index, RecordOrigin::SetAside, |egress, api| egress.set_aside(api));
        self.drive(now, index, |_, _| ());
        Ok(is_found.into())
    }

    /// Flushes the connectors that have taken values.
    pub(crate) fn flush_connectors(&mut self, now: Instant) {
        let mut next = 0;
        while let Some(&index) = self.connectors.unflushed.get(next) {
            self.connectors.slots[index].is_unflushed = false;
            let updates = std::mem::take(&mut self.connectors.slots[index].session_updates);
            self.drive(now, index, |connector, api| {
                for update in updates {
                    connector.handle_session_update(now, update, api);
                }
            });
            next += 1;
        }
        self.connectors.unflushed.clear();
    }

    /// Calls a connector, flushes it, and reads its condition.
    pub(crate) fn drive(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        call: impl FnOnce(&mut dyn Connector, &mut dyn WorkerApi),
    ) {
        self.call_connector(now, index, RecordOrigin::Peer, |connector, api| {
            call(connector, api);
            connector.flush(now, api);
        });
        let condition = self.connectors.read_condition(index);
        self.connectors.slots[index].observe(now);
        if condition.is_dirty {
            self.epochs.mark(now, self.connectors.slots[index].urgency_of_changes());
        }
    }

    /// Runs `call` with a connector and a `WorkerApi` for this worker. The connector is taken out of its slot
    /// meanwhile, so the worker can call only other connectors.
    #[inline]
    fn call_connector<T>(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        via: RecordOrigin,
        call: impl FnOnce(&mut dyn Connector, &mut dyn WorkerApi) -> T,
    ) -> T {
        let Some(mut connector) = self.connectors.slots[index].connector.take() else {
            unreachable!("the shell addresses a connector only where it runs")
        };
        self.connectors.awake.wake(index);
        let result = call(&mut *connector, &mut ConnectorContext { worker: self, now, index, via });
        self.connectors.slots[index].connector = Some(connector);
        result
    }

    /// Passes a value to a connector on this or another worker: a function's result to an egress, or a value
    /// from another connector. `from` is the sender's key group.
    pub(crate) fn pass_to_connector(
        &mut self,
        now: Instant,
        connector: ConnectorIndex,
        from: KeyGroup,
        caller: Option<Address>,
        argument: TypedValue,
        urgency: Urgency,
    ) {
        let mut envelope = Envelope::new(caller, argument, None);
        if envelope.value.typename == QUESTION_TYPENAME {
            return self.pass_question(now, connector, from, envelope);
        }

        // The age of a result counts while it waits for the worker of its egress.
        let slot = &self.connectors.slots[connector];
        if slot.connector.is_none() && slot.config.has_expiry() && !slot.is_posted(&envelope) {
            SentAt::new(now, self.connectors.trusted_clock).write(&mut envelope);
        }
        self.pass_envelope(now, connector, from, envelope, urgency);
    }

    #[inline]
    pub(super) fn pass_envelope(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        from: KeyGroup,
        envelope: Envelope,
        urgency: Urgency,
    ) {
        let slot = &self.connectors.slots[index];
        slot.mark_value(now, &envelope, urgency, &mut self.epochs);
        match &slot.home {
            Some(home) if slot.connector.is_none() => {
                _ = self.forward(now, from, AddressedEnvelope { target: home.address.clone(), envelope })
            }
            Some(home) => {
                self.epochs.store_counter(home.key_group);
                let arrival = self.connectors.next_arrival_of(index, home.key_group, &mut self.storage);
                self.queue_value(now, index, arrival, envelope, urgency);
            }
            None => _ = self.send_value(now, index, 0, envelope, true, urgency),
        }
    }

    /// Passes a message to the connector with its address. `arrival` is set if the message came from a
    /// channel and already has a number.
    pub(crate) fn deliver_to_connector(
        &mut self,
        now: Instant,
        target: &Address,
        envelope: Envelope,
        arrival: Option<u64>,
        urgency: Urgency,
    ) -> ValueOutcome {
        let group = target.key_group();
        let arrival =
            arrival.unwrap_or_else(|| self.connectors.next_arrival_at(target, group, &mut self.storage));
        self.epochs.store_counter(group);

        if let Some(index) = self.connectors.find(target.id()) {
            self.connectors.slots[index].mark_value(now, &envelope, urgency, &mut self.epochs);
            return self.queue_value(now, index, arrival, envelope, urgency);
        }
        self.epochs.mark_dirty(now);
        // A connector in a damaged key group is not opened.
        if !self.storage.check_sound(group) {
            match self.connectors.slots.position(|slot| slot.is_named(target.id())) {
                Some(index) => self.connectors.push_backlog(index, arrival, &envelope, &mut self.storage),
                // The module no longer declares this egress, so this is an unsent message that was resent at
                // startup. Store it in the egress's backlog.
                None => StoredBacklog::default().push(&mut self.storage, target, arrival, &envelope),
            }
            return ValueOutcome::InBacklog;
        }
        self.dead_letter(
            now,
            target,
            envelope,
            DeadLetterReason::new(DeadLetterKind::NoSession, "the module has no session of this name"),
            1,
        );
        ValueOutcome::Handled
    }

    /// Passes a value to a connector or its backlog.
    #[inline]
    fn queue_value(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        arrival: u64,
        mut envelope: Envelope,
        urgency: Urgency,
    ) -> ValueOutcome {
        let slot = &self.connectors.slots[index];
        let is_ingress = slot.takes_in(&envelope);
        let must_wait = slot.backlog.has_main_queue() || slot.condition.is_closed;

        // Store the value in the backlog if its connector is being called (a loop), or if it is a record that
        // must wait. During a stop all records are stored, which breaks such a loop.
        if slot.connector.is_none()
            || is_ingress && (must_wait || self.lifecycle.is_stopping())
            || is_ingress && self.connectors.is_closed_by_move(index)
        {
            if is_ingress {
                self.connectors.slots[index].count_record(now, &mut self.outputs);
            }
            self.connectors.push_backlog(index, arrival, &envelope, &mut self.storage);
            return ValueOutcome::InBacklog;
        } else if is_ingress {
            self.pass_to_ingress(now, index, RecordOrigin::Peer, &envelope);
            return ValueOutcome::Handled;
        }

        if envelope.value.typename == REQUEST_TYPENAME
            && let Err(reason) = self.connectors.check_request(index)
        {
            self.dead_letter_for(
                now,
                index,
                envelope,
                DeadLetterReason::new(DeadLetterKind::NotPublishable, reason),
            );
            return ValueOutcome::Handled;
        }

        // A value from another connector of a shared session bypasses the backlog. It may be a refusal, which
        // must block its topic before the backlog sends more results of that topic.
        if slot.shares_outbox()
            && slot.is_posted(&envelope)
            && !self.storage.is_damaged(slot.home().key_group)
        {
            return self.send_value(now, index, arrival, envelope, true, urgency);
        }

        if let Some(egress) = &slot.connector {
            egress.stamp(now, &mut envelope);
        }

        let outboxes_bytes = self.account.share(MemoryShare::Outboxes);
        if slot.orders_by_sender
            && self.connectors.holds_back(index, envelope.caller.as_ref(), outboxes_bytes)
        {
            self.connectors.push_backlog(index, arrival, &envelope, &mut self.storage);
            return ValueOutcome::InBacklog;
        }

        let must_wait = must_wait
            || self.connectors.order_group(index).is_some_and(|group| group.has_main_queue())
            || self.connectors.would_leave_late(now, index, &envelope)
            || self.connectors.awaits_turn(now, index, &envelope);
        let has_room = !must_wait && self.connectors.has_outbox_room(index, outboxes_bytes);
        if has_room && let Some(topic) = slot.held_topic(&envelope) {
            self.hold(now, index, topic, arrival, envelope);
            return ValueOutcome::InBacklog;
        }
        self.send_value(now, index, arrival, envelope, has_room, urgency)
    }

    /// Passes an ingress a record that another connector has posted, or one that was stored undecoded.
    #[inline]
    pub(super) fn pass_to_ingress(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        via: RecordOrigin,
        envelope: &Envelope,
    ) {
        let is_posted = self.connectors.slots[index].is_posted(envelope);
        self.call_connector(now, index, via, |ingress, api| {
            if is_posted {
                ingress.handle_posted(now, envelope, api);
            } else {
                ingress.accept_again(envelope, api);
            }
        });
    }

    /// Passes a value to a connector with an outbox, or to its backlog if the outbox has no room.
    #[inline]
    pub(super) fn send_value(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        arrival: u64,
        mut envelope: Envelope,
        has_room: bool,
        urgency: Urgency,
    ) -> ValueOutcome {
        let slot = &self.connectors.slots[index];
        let is_posted = slot.is_posted(&envelope);
        let is_result = !(is_posted && slot.shares_outbox());
        let via = if urgency == Urgency::Deferrable { RecordOrigin::Reading } else { RecordOrigin::Peer };

        let sent = if !is_posted {
            let value = OutgoingValue { envelope: &envelope, message_id: slot.ids.with(arrival), has_room };
            self.call_connector(now, index, via, |connector, api| connector.handle_outgoing(now, value, api))
        } else if has_room {
            self.call_connector(now, index, via, |connector, api| {
                connector.handle_posted(now, &envelope, api)
            });
            Ok(())
        } else {
            Err(SendError::NoRoom { time_ms: None })
        };

        match sent {
            Ok(()) => {
                self.connectors.slots[index].records += u64::from(is_result);
                // The next result needs the current size of the outbox.
                self.connectors.read_condition(index);
                self.connectors.flush_later(index);
            }
            Err(SendError::Unfit(text)) => {
                self.dead_letter_for(
                    now,
                    index,
                    envelope,
                    DeadLetterReason::new(DeadLetterKind::NotPublishable, text),
                );
            }
            Err(SendError::NoRoom { time_ms }) => {
                // Readings that wait for a late commit must not keep the outbox of a working peer full.
                let condition = self.connectors.slots[index].condition;
                if !condition.is_away && !condition.is_closed {
                    self.epochs.mark_dirty(now);
                }
                if let Some(time_ms) = time_ms {
                    Headers::stamp(&mut envelope.headers, time_ms);
                }
                // The time marks a result that waits for a broker. If its egress then moves to the listener,
                // the result waits there for its subscriber.
                if self.connectors.slots[index].order_group.is_some() && SentAt::read(&envelope).is_none() {
                    SentAt { runtime_ms: now.as_millis(), unix_ms: None }.write(&mut envelope);
                }
                self.connectors.push_backlog(index, arrival, &envelope, &mut self.storage);
                return ValueOutcome::InBacklog;
            }
        }
        ValueOutcome::Handled
    }

    /// Checks that a connector's dead letter can be retried.
    pub(crate) fn check_retry(&self, target: &Address, envelope: &Envelope) -> Result<(), String> {
        let name = target.id();
        if self.lifecycle.is_offline() {
            return Err(format!("`{name}`: only a running node can retry the records of a session"));
        }
        if self.connectors.find(name).is_none() {
            return Err(format!(
                "module.yaml no longer declares `{name}`: add it again, or drop its dead letters. If you have \
                 renamed the function of a Python `Output`, give that `Output` its former `name`"
            ));
        }
        if envelope.value.typename == UNDECODED_TYPENAME && envelope.value.value.is_none() {
            return Err("its payload was too large and was not kept; drop it".to_owned());
        }
        Ok(())
    }

    pub(crate) fn retry_record(&mut self, now: Instant, target: &Address, mut envelope: Envelope) {
        let time_ms = envelope.time_ms();
        // The age of a retried result counts from now.
        SentAt::erase(&mut envelope);

        // A retry suggests that the operator has fixed the cause, so also retry the refused results that wait
        // in the egress's backlog.
        if let Some(index) = self.connectors.find(target.id()) {
            self.connectors.slots[index].backlog.refused.hasten(now);
        }
        match self.connectors.find_ingress(target.id(), &envelope) {
            Some(index) => self.pass_to_ingress(now, index, RecordOrigin::Retry { time_ms }, &envelope),
            None => _ = self.deliver_to_connector(now, target, envelope, None, Urgency::Prompt),
        }
    }

    /// Passes an operator's record to this worker's ingresses that match its topic. Returns the number of
    /// those ingresses.
    pub(crate) fn send_test_record(&mut self, now: Instant, topic: &str, payload: &[u8]) -> u64 {
        let mut headers = Headers::new();
        headers.push("topic", topic.as_bytes());
        let value = TypedValue::new(UNDECODED_TYPENAME, payload);
        let record = Envelope::new(None, value, Some(headers.into()));
        let mut ingresses = self.connectors.open.clone();
        ingresses.retain(|&index| self.connectors.slots[index].config.pattern_of(topic).is_some());
        for &index in &ingresses {
            self.pass_to_ingress(now, index, RecordOrigin::Peer, &record);
        }
        ingresses.len() as u64
    }
}

impl Connectors {
    fn add_connector(
        &mut self,
        index: ConnectorIndex,
        connector: Box<dyn Connector>,
        ids: MessageId,
        config: &WorkerConfig,
    ) {
        let slot = &mut self.slots[index];
        slot.records = connector.unsent();
        slot.connector = Some(connector);
        slot.routers = config.application.make_routers(slot.config.name());
        slot.ids = ids;
        if let Some(home) = &slot.home {
            self.by_name.entry(home.address.id().into()).or_insert(index);
        }
        self.open.push(index);
        self.read_condition(index);
        self.flush_later(index);
    }

    /// Tells the connectors that the process was frozen, so records in their sockets may be stale. It does
    /// not flush them, because a schedule must first read the clock again.
    pub(crate) fn tell_frozen(&mut self, now: Instant) {
        for index in self.slots.indices() {
            if let Some(connector) = &mut self.slots[index].connector {
                self.awake.wake(index);
                connector.handle_input(now, ConnectorInput::Notice(ConnectorNotice::Frozen));
            }
        }
    }

    /// Deletes the copy of a connector's message that was stored because it arrived after this worker's cut.
    /// Call it if the connector took the message without putting it into its backlog.
    pub(crate) fn delete_late(
        &self,
        target: &Address,
        arrival: u64,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        let key = key_of(target, arrival);
        if self.has_backlog() {
            // The key may lie inside a backlog, whose reads must skip it until the delete is folded.
            storage.write(key.to_vec(), None);
        } else {
            epochs.delete(&key);
        }
    }
}
