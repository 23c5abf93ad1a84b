//! The schedules of one document as a [`Connector`]: it turns due ticks into records.
//!
//! A schedule's progress is stored under a key of kind `Accepted`. Each target has separate progress, which
//! advances at that function's speed. So a function that is down misses its ticks, instead of collecting them
//! in its mailboxes.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectorStatus, DeadLetterKind, ScheduleStatus};
use fogfun_core::connector::format::JSON_TYPENAME;
use fogfun_core::connector::io::{
    ConnectorInput, ConnectorNotice, IdPage, IdQuery, IdSelection, IntakeState,
};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorConfig, ConnectorRole, ConnectorStart, DeadLetterReason,
    DecodedRecord, OutboxPolicy, UNDECODED_TYPENAME, WorkerApi,
};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::key_group::named;
use fogfun_core::value::message::Headers;
use fogfun_core::value::{Address, TypeName, TypedValue};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::busy_ids::TickReadiness;
use super::clock::WallClockState;
use super::lateness::MissedTickDetector;
use super::rule::ScheduleRule;
use super::tick::Tick;
use super::ticks::{ScheduleProgress, TickCutoffs, TickGenerator, TickInProgress};
use super::{MissedTickPolicy, Schedule, SchedulesConfig};

impl ConnectorConfig for SchedulesConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Ingress
    }

    fn place(&self) -> String {
        "the clock".to_owned()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        None
    }

    fn open(self: Arc<Self>, _: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(ScheduleConnector::new(self, &start.stored))
    }

    fn detail(&self) -> Option<String> {
        Some(self.schedules.iter().map(|schedule| &*schedule.name).collect::<Vec<_>>().join(", "))
    }

    fn targets(&self) -> Vec<ServedTypes> {
        self.schedules
            .iter()
            .flat_map(|schedule| &schedule.targets)
            .cloned()
            .map(ServedTypes::Function)
            .collect()
    }

    fn follows_clock(&self) -> bool {
        true
    }
}

struct ScheduleConnector {
    config: Arc<SchedulesConfig>,
    lanes: Vec<TargetProgress>,
    /// The stored progress of schedules that the module no longer has, by number.
    removed: Vec<(u64, ScheduleProgress)>,
    /// Warnings that have yet to be passed to the worker.
    events: Vec<(AlarmKind, String)>,
    /// `None` until the first reading of the wall clock has arrived.
    clock: Option<WallClockState>,
    lateness: MissedTickDetector,
    /// Whether any schedule has more missed ticks to count, which can take several calls after a long
    /// downtime.
    is_counting: bool,
    is_intake_open: bool,
    /// Whether the functions have moved to Flink and are unreachable, so that ticks would pile up.
    are_functions_away: bool,
    is_stopping: bool,
    due: Option<Instant>,
}

/// The progress of one schedule for one of its target functions.
struct TargetProgress {
    /// The index of the schedule.
    schedule: usize,
    target: TypeName,
    /// The hash of the schedule and the target, which identifies their progress in storage.
    number: u64,
    ticks: TickGenerator,
    query: QueryState,
}

/// The state of a schedule's query to the worker: for the next page of ids, or for whether its single target
/// id has consumed the previous tick.
enum QueryState {
    None,
    Asked,
    Answered(IdPage),
}

impl ScheduleConnector {
    fn new(config: Arc<SchedulesConfig>, stored: &[(Vec<u8>, Vec<u8>)]) -> Self {
        let mut lanes = Vec::new();
        let mut removed = Vec::<(u64, ScheduleProgress)>::new();
        let mut events = Vec::new();
        for (key, value) in stored {
            if let Some(Key::Accepted { incarnation: INCARNATION, number, .. }) = Key::decode(key) {
                match minicbor::decode(value) {
                    Ok(progress) => removed.push((number, progress)),
                    Err(_) => events.push((
                        AlarmKind::SessionValueUnreadable,
                        "a schedule's stored progress is unreadable, so it starts over".to_owned(),
                    )),
                }
            }
        }

        // Each lane takes its progress out of `removed`, which leaves that of former schedules.
        for (index, schedule) in config.schedules.iter().enumerate() {
            for target in schedule.targets.iter().cloned() {
                let number = xxh3_64_with_seed(target.as_str().as_bytes(), schedule.number);
                let own = removed.iter().position(|(stored, _)| *stored == number);
                let ticks =
                    TickGenerator::new(schedule, &config.zone, own.map(|at| removed.swap_remove(at).1));
                lanes.push(TargetProgress {
                    schedule: index,
                    target,
                    number,
                    ticks,
                    query: QueryState::None,
                });
            }
        }

        for TickInProgress { tick, .. } in
            removed.iter().filter_map(|(_, progress)| progress.sending.as_ref())
        {
            let time = config.zone.format(tick.time_ms);
            let text = format!("a schedule was changed or removed before its tick of {time} reached all ids");
            events.push((AlarmKind::TickIncomplete, text));
        }

        Self {
            config,
            lanes,
            removed,
            events,
            clock: None,
            lateness: MissedTickDetector::default(),
            is_counting: false,
            is_intake_open: true,
            are_functions_away: false,
            is_stopping: false,
            due: None,
        }
    }

    /// Sends the due tick of one schedule to one target, or to its next page of ids. Returns the time at
    /// which to call this again.
    fn advance(&mut self, number: usize, moment: TickCutoffs, worker: &mut dyn WorkerApi) -> Option<Instant> {
        let config = &*Arc::clone(&self.config);
        let lane = &mut self.lanes[number];
        let schedule = &config.schedules[lane.schedule];
        let clock = moment.clock;
        if lane.overdue_ms(config, moment).is_some_and(|time_ms| !moment.releases(time_ms)) {
            // The worker is holding this tick back. No timeout is needed, because it notifies the connector
            // when that changes.
            return None;
        }

        match std::mem::replace(&mut lane.query, QueryState::Asked) {
            QueryState::Asked => return None,
            QueryState::Answered(page) => self.send_to_page(number, page, worker),
            QueryState::None => {}
        }

        let TargetProgress { ticks, query, .. } = &mut self.lanes[number];
        let ids = if let Some(TickInProgress { after, .. }) = &ticks.progress.sending {
            IdSelection::After(after.clone())
        } else {
            match (ticks.poll(schedule, &config.zone, moment), &schedule.id) {
                (None, _) => {
                    *query = QueryState::None;
                    return ticks.next_ms(schedule, clock).map(|next_ms| clock.instant(next_ms));
                }
                (Some(tick), Some(id)) => {
                    self.send_earlier_ticks(number, id, tick, worker);
                    accept(&self.lanes[number].target, id, &config.message(schedule, tick), worker);
                    IdSelection::Only(id.clone())
                }
                (Some(tick), None) => {
                    ticks.progress.sending = Some(TickInProgress { tick, after: Vec::new() });
                    ticks.is_dirty = true;
                    IdSelection::After(Vec::new())
                }
            }
        };
        worker.functions().list_ids(id_query(number, schedule, &self.lanes[number].target, ids));
        None
    }

    /// Sends the tick that is on its way to all ids, if there is one, to the ids of a page.
    fn send_to_page(&mut self, number: usize, page: IdPage, worker: &mut dyn WorkerApi) {
        let config = Arc::clone(&self.config);
        let lane = &self.lanes[number];
        let schedule = &config.schedules[lane.schedule];
        let Some(TickInProgress { tick, .. }) = lane.ticks.progress.sending else { return };

        // A tick that can never count as missed goes straight to the mailboxes.
        let is_requested = tick.time_ms != lane.ticks.progress.last_ms;
        let may_wait = schedule.missed != MissedTickPolicy::All && !page.busy.is_empty();
        let message = config.message(schedule, tick);
        for address in &page.addresses {
            let id = address.id();
            let busy_ids = &mut self.lanes[number].ticks.progress.busy_ids;
            let due = if is_requested {
                Some(tick)
            } else if may_wait && page.busy.contains(address) {
                busy_ids.offer_to_busy(id, tick)
            } else {
                busy_ids.offer_to_idle(id, tick)
            };
            let Some(due) = due else { continue };

            let message = if due == tick { &message } else { &config.message(schedule, due) };
            self.send_earlier_ticks(number, id, due, worker);
            accept(&self.lanes[number].target, id, message, worker);
        }

        if !page.damaged.is_empty() {
            let name = &schedule.name;
            let groups = named(&page.damaged);
            let text =
                format!("the schedule `{name}` does not reach the ids in {groups}, whose storage is damaged");
            worker.event(AlarmKind::TickIncomplete, &text);
        }

        let ticks = &mut self.lanes[number].ticks;
        ticks.progress.sending = page.next.map(|after| TickInProgress { tick, after });
        if ticks.progress.sending.is_none() && !is_requested {
            ticks.progress.busy_ids.forget_removed(tick);
        }
        ticks.is_dirty = true;
    }

    /// Sends the next waiting tick to each busy id that has handled its previous one.
    fn advance_busy_ids(&mut self, number: usize, moment: TickCutoffs, worker: &mut dyn WorkerApi) {
        let mut ready = Vec::new();
        for (id, waiting) in self.lanes[number].ticks.progress.busy_ids.iter() {
            if waiting.readiness == TickReadiness::Ready
                && waiting.overdue_ms(moment.now_ms).is_some_and(|time_ms| moment.releases(time_ms))
            {
                ready.extend(waiting.first().map(|tick| (id.clone(), tick)));
            }
        }

        for (id, tick) in ready {
            self.send_earlier_ticks(number, &id, tick, worker);
            self.lanes[number].send_waiting_tick(&self.config, &id, worker);
        }
    }

    /// Sends the ticks of other schedules that wait for this id, and were due before `tick`. So a busy id
    /// gets "on" and "off" in the order of their times.
    fn send_earlier_ticks(&mut self, number: usize, id: &str, tick: Tick, worker: &mut dyn WorkerApi) {
        loop {
            let first_waiting = |(other, lane): (usize, &TargetProgress)| {
                let first = lane.ticks.progress.busy_ids.first_of(id)?;
                (other != number && lane.target == self.lanes[number].target)
                    .then_some((first.time_ms, other))
            };
            let earliest = self.lanes.iter().enumerate().filter_map(first_waiting).min();
            let Some((_, other)) = earliest.filter(|earliest| *earliest < (tick.time_ms, number)) else {
                return;
            };

            self.lanes[other].send_waiting_tick(&self.config, id, worker);
        }
    }

    /// Asks the worker to report when each id for which a tick waits has handled its previous one.
    fn watch_busy_ids(&mut self, worker: &mut dyn WorkerApi) {
        for (number, TargetProgress { schedule, target, ticks, .. }) in self.lanes.iter_mut().enumerate() {
            let schedule = &self.config.schedules[*schedule];
            for (id, waiting) in ticks.progress.busy_ids.iter_mut() {
                if waiting.readiness == TickReadiness::Unknown && waiting.first().is_some() {
                    worker.functions().list_ids(id_query(
                        number,
                        schedule,
                        target,
                        IdSelection::Only(id.into()),
                    ));
                    waiting.readiness = TickReadiness::Asked;
                }
            }
        }
    }

    /// Counts and skips the missed ticks of the busy ids, and of each schedule that is neither sending a tick
    /// nor waiting for the worker.
    fn skip_missed(&mut self, moment: TickCutoffs) {
        for TargetProgress { schedule, ticks, query, .. } in &mut self.lanes {
            let schedule = &self.config.schedules[*schedule];
            for (_, waiting) in ticks.progress.busy_ids.iter_mut() {
                waiting.skip_missed(schedule.missed, moment.missed_before_ms);
            }

            if !matches!(query, QueryState::Asked) && ticks.progress.sending.is_none() {
                self.is_counting |= !ticks.skip_missed(schedule, &self.config.zone, moment);
            }
        }
    }

    /// The indices of all pairs of schedule and target, beginning with the one whose tick has been due for
    /// longest.
    fn lanes_by_due_time(&self, moment: TickCutoffs) -> Vec<usize> {
        let due_ms = |lane: &TargetProgress| lane.overdue_ms(&self.config, moment).unwrap_or(u64::MAX);
        let mut numbers: Vec<usize> = (0..self.lanes.len()).collect();
        numbers.sort_by_key(|number| (due_ms(&self.lanes[*number]), *number));
        numbers
    }
}

impl TargetProgress {
    fn send_waiting_tick(&mut self, config: &SchedulesConfig, id: &str, worker: &mut dyn WorkerApi) {
        if let Some(tick) = self.ticks.progress.busy_ids.take_first(id) {
            accept(&self.target, id, &config.message(&config.schedules[self.schedule], tick), worker);
            self.ticks.is_dirty = true;
        }
    }

    /// The time of the first tick that waits for a busy id whose messages are not failing.
    fn waiting_ms(&self, moment: TickCutoffs, failing: &[Address]) -> Option<u64> {
        let is_failing =
            |id: &str| failing.iter().any(|it| *it.function_type() == self.target && it.id() == id);
        let moving = self.ticks.progress.busy_ids.iter().filter(|(id, _)| !is_failing(id));
        moving.filter_map(|(_, waiting)| waiting.overdue_ms(moment.now_ms)).min()
    }

    /// Whether the next ticks wait, because their target id, or too many of all ids, have failing messages.
    fn is_stuck(&self, config: &SchedulesConfig, failing: &[Address]) -> bool {
        let mut of_target = failing.iter().filter(|address| *address.function_type() == self.target);
        match config.schedules[self.schedule].id.as_deref() {
            Some(id) => of_target.any(|address| address.id() == id),
            None => of_target.count() > FAILING_IDS_MAX,
        }
    }

    fn overdue_ms(&self, config: &SchedulesConfig, moment: TickCutoffs) -> Option<u64> {
        self.ticks.overdue_ms(&config.schedules[self.schedule], moment.clock, moment.now_ms)
    }
}

impl Connector for ScheduleConnector {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        let schedules = &self.config.schedules;
        match input {
            ConnectorInput::Notice(ConnectorNotice::Clock(reading)) => {
                let intervals = self
                    .lanes
                    .iter()
                    .filter(|it| matches!(schedules[it.schedule].rule, ScheduleRule::Every(_)));
                let reached_ms = intervals.map(|lane| lane.ticks.progress.last_ms).max().unwrap_or(0);
                self.clock = Some(WallClockState::follow(self.clock, reading, self.config.trust, reached_ms));
            }
            ConnectorInput::Notice(ConnectorNotice::Functions { are_away }) => {
                self.are_functions_away = are_away
            }
            ConnectorInput::Notice(ConnectorNotice::Hold(hold)) => self.lateness.set_hold(now, hold),
            ConnectorInput::Trigger(name) => {
                for lane in self.lanes.iter_mut().filter(|lane| schedules[lane.schedule].name == name) {
                    lane.ticks.request();
                }
            }
            ConnectorInput::Ids(page) => {
                let lane = &mut self.lanes[page.number];
                match (&page.only, &schedules[lane.schedule].id) {
                    (Some(id), None) => lane.ticks.progress.busy_ids.note_ready(id),
                    _ => lane.query = QueryState::Answered(page),
                }
            }
            ConnectorInput::Intake(intake) => self.is_intake_open = intake == IntakeState::Open,
            ConnectorInput::Stop { .. } => self.is_stopping = true,
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.events.drain(..).for_each(|(kind, text)| worker.event(kind, &text));
        self.due = None;
        self.is_counting = false;
        if self.is_stopping {
            return;
        }
        let Some(clock) = self.clock else { return };
        for TargetProgress { schedule, ticks, .. } in &mut self.lanes {
            ticks.follow(&self.config.schedules[*schedule], &self.config.zone, clock, clock.unix_ms(now));
        }
        if !self.is_intake_open || self.are_functions_away {
            return;
        }

        let moment = self.lateness.moment(now, clock);
        self.skip_missed(moment);
        self.due = self.is_counting.then(|| now + PAUSE);

        // Send to at most one page of ids per call, because the worker can stop accepting records only
        // between two calls.
        let mut has_sent_page = false;
        for number in self.lanes_by_due_time(moment) {
            let has_page =
                matches!(&self.lanes[number].query, QueryState::Answered(page) if !page.addresses.is_empty());
            let due =
                if has_page && has_sent_page { Some(now) } else { self.advance(number, moment, worker) };
            has_sent_page |= has_page;
            self.advance_busy_ids(number, moment, worker);
            self.due = self.due.into_iter().chain(due.map(|due| due.max(now + PAUSE))).min();
        }
        self.watch_busy_ids(worker);
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        let header = |name| undecoded.headers.as_ref()?.text(name);
        let target = header(TARGET).and_then(|name| TypeName::parse(name).ok());
        let (Some(target), Some(id), Some(schedule)) = (target, header(ID), header(SCHEDULE)) else {
            return worker.dead_letter(
                undecoded.clone(),
                DeadLetterReason::new(DeadLetterKind::Id, "the record is not a schedule's tick"),
            );
        };
        accept(&target, id, &TickMessage::new(schedule, undecoded.value.bytes().to_vec()), worker);
    }

    fn cut(&mut self, _: Epoch, frame: &mut FrameBuilder) {
        let key = |number| Key::Accepted { id: self.config.name.as_str(), incarnation: INCARNATION, number };
        self.removed.drain(..).for_each(|(number, _)| frame.delete(&key(number)));
        for TargetProgress { number, ticks, .. } in &mut self.lanes {
            if std::mem::take(&mut ticks.is_dirty) {
                frame.put(&key(*number), |out| encode(&ticks.progress, out));
            }
        }
    }

    fn condition(&self) -> ConnectorCondition {
        let is_dirty = !self.removed.is_empty() || self.lanes.iter().any(|lane| lane.ticks.is_dirty);
        ConnectorCondition { is_dirty, ..ConnectorCondition::default() }
    }

    fn awaited(&self) -> Option<&'static str> {
        match self.clock {
            None => Some("the first reading of the clock"),
            Some(_) => self.is_counting.then_some("the count of the missed ticks"),
        }
    }

    fn overdue_ms(&self, now: Instant, failing: &[Address]) -> Option<i64> {
        let moment = self.lateness.moment(now, self.clock?);
        let moving = self.lanes.iter().filter(|lane| !lane.is_stuck(&self.config, failing));
        let times =
            moving.flat_map(|lane| [lane.overdue_ms(&self.config, moment), lane.waiting_ms(moment, failing)]);
        let first_ms = times.flatten().min()?;
        Some(moment.clock.runtime_ms(first_ms))
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let Some(clock) = self.clock else { return Some(general) };
        let zone = &self.config.zone;
        let now_ms = clock.last_reading_ms();
        let status = |TargetProgress { schedule, target, ticks, .. }: &TargetProgress| {
            let schedule = &self.config.schedules[*schedule];
            let next_ms = ticks.next_ms(schedule, clock);
            let progress = &ticks.progress;
            let waits_for_clock = schedule.rule.is_time_of_day() && !clock.is_trusted;
            let is_ahead = !waits_for_clock && ticks.is_ahead_of(now_ms);
            ScheduleStatus {
                name: schedule.name.clone(),
                target: target.to_string(),
                id: schedule.id.as_ref().map(ToString::to_string),
                next_ms,
                next: next_ms.map(|next_ms| zone.format(next_ms)),
                sending: progress.sending.as_ref().map(|sending| zone.format(sending.tick.time_ms)),
                waits_for_clock,
                ahead_of_clock: is_ahead.then(|| zone.format(progress.last_ms)),
            }
        };
        let schedules = self.lanes.iter().map(status).collect();
        Some(ConnectorStatus { clock: Some(clock.describe().to_owned()), schedules, ..general })
    }
}

impl SchedulesConfig {
    fn message(&self, schedule: &Schedule, Tick { time_ms, missed }: Tick) -> TickMessage {
        let name = serde_json::Value::from(&*schedule.name);
        let time = self.zone.format(time_ms);
        let json = format!(r#"{{"schedule":{name},"time":"{time}","missed":{missed}}}"#);
        TickMessage::new(&schedule.name, json.into_bytes())
    }
}

/// A tick's JSON, and the header by which a function tells it from another record.
struct TickMessage(TypedValue, Arc<Headers>);

impl TickMessage {
    fn new(schedule: &str, json: Vec<u8>) -> Self {
        let mut headers = Headers::new();
        headers.push(SCHEDULE, schedule.as_bytes());
        Self(TypedValue::new(JSON_TYPENAME, json), Arc::new(headers))
    }
}

fn id_query(number: usize, schedule: &Schedule, target: &TypeName, ids: IdSelection) -> IdQuery {
    IdQuery { number, function_type: target.clone(), ids, header: (SCHEDULE, schedule.name.as_str().into()) }
}

/// Passes a schedule's tick for one id to the worker. If one of the ingress's routers fails on it, the dead
/// letter's headers keep the target address for a retry.
fn accept(
    target: &TypeName,
    id: &str,
    TickMessage(value, headers): &TickMessage,
    worker: &mut dyn WorkerApi,
) {
    let undecoded = || {
        let mut headers = Headers::clone(headers);
        headers.push(TARGET, target.as_str().as_bytes());
        headers.push(ID, id.as_bytes());
        let argument = TypedValue::new(UNDECODED_TYPENAME, value.bytes().to_vec());
        Envelope::new(None, argument, Some(Arc::new(headers)))
    };
    let targets = std::slice::from_ref(target);
    let id = Some(id.into());
    let value = value.clone();
    let headers = Some(Arc::clone(headers));
    worker.accept(
        Ok(DecodedRecord { targets, id, value, headers, repeat_key: None, reply_to: None }),
        &undecoded,
    );
}

/// The `incarnation` field in the storage keys of schedules. MQTT sessions count theirs from 1.
const INCARNATION: u64 = 0;
const SCHEDULE: &str = "schedule";
const TARGET: &str = "target";
const ID: &str = "id";
/// The pause before a schedule continues with overdue ticks, so that other records get their turn.
const PAUSE: Duration = Duration::from_millis(1);
/// A tick for all ids continues past a few ids whose messages are failing, but waits if more than this many
/// are. Chosen: a quarter of a full page of ids.
const FAILING_IDS_MAX: usize = 64;
