//! A connector's view of the Kafka cluster: its brokers, the leader of each partition, and what is wrong.
//!
//! Each request is answered once: a partition whose connection fails gets the error `NETWORK`. After any
//! other error the caller has the partition [retried](Brokers::retry), which forgets its leader until the
//! next metadata. So one backoff, that of the metadata, paces all retries.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::wording::without_error_number;
use fogfun_core::admin::{AlarmKind, ConnectionStatus, ConnectorProblem, ConnectorStatus};
use fogfun_core::backoff::Backoff;
use fogfun_core::connector::WorkerApi;
use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, SocketRequest};
use smol_str::SmolStr;

use super::channel::{BrokerChannel, ChannelContext, RequestOutcome};
use super::config::{BrokerAddress, KafkaConfig, Role};
use super::quota::ThrottledPeriod;
use super::wire::{
    AuthorizedOperations, PartitionEntry, PartitionRequestKind, Request, Response, TopicMetadata,
    TopicPartition, code, describe,
};

pub(super) struct Brokers {
    pub(super) sockets: ChannelContext,
    /// The connection to each broker, by broker id. The bootstrap addresses have ids below -1.
    pub(super) channels: BTreeMap<i32, BrokerChannel>,
    /// The topics that the connector uses. One that has no metadata yet has no error and no partitions.
    pub(super) topics: BTreeMap<SmolStr, TopicMetadata>,
    /// Whether a broker that is set up to create missing topics may do so.
    pub(super) may_create: bool,
    /// Whether metadata requests also ask for the user's permissions on each topic.
    pub(super) with_rights: bool,
    /// The error code with which a producer id or the consumer group was last refused.
    pub(super) refusal: i16,
    /// When to request fresh metadata; `None` while a refresh is due or in flight.
    refresh_at: Option<Instant>,
    /// When metadata last arrived, and how many refreshes in a row came in quick succession.
    refreshed: (Instant, u32),
    coordinator: Option<i32>,
    /// The end of the pause after a request for a producer id or the coordinator was refused.
    paused_until: Option<Instant>,
    /// Set while a broker throttles this connector because it exceeds a Kafka quota.
    pub(super) quota: Option<ThrottledPeriod>,
    /// Why the last connection to a broker failed. Cleared when metadata arrives.
    failure: Option<String>,
    /// Whether Kafka was last reported to the node's runtime as reachable, which means without a
    /// [`failure`](Self::failure).
    is_reached: bool,
    /// The current problems, each with a flag that says whether it was logged. A topic's problem is keyed by
    /// partition -1, and the cluster's problem by an empty topic.
    problems: BTreeMap<TopicPartition, (ConnectorProblem, bool)>,
    answers: VecDeque<BrokerResponse>,
    events: Vec<(AlarmKind, String)>,
}

pub(super) enum BrokerResponse {
    /// New metadata has arrived, and [`Brokers::topics`] has been updated from it.
    Metadata,
    ProducerId(i64, i16),
    /// The user's rights on the consumer group.
    GroupRights(AuthorizedOperations),
    /// The error code and the response for a request to create or describe a topic.
    Topic(i16, Option<Response>),
    /// A broker's answer for one partition. `asked` is the offset or time that the request specified.
    Part {
        action: PartitionRequestKind,
        asked: i64,
        part: PartitionEntry,
    },
}

impl Brokers {
    pub(super) fn new(now: Instant, config: Arc<KafkaConfig>, answer_bytes_max: usize, seed: u64) -> Self {
        let channels = config
            .cluster
            .bootstrap
            .iter()
            .zip(2..)
            .map(|(at, id): (_, i32)| (-id, BrokerChannel::new(at.clone())));
        let password = config.cluster.login.as_ref().and_then(|login| login.password.clone());

        let mut brokers = Self {
            channels: BTreeMap::new(),
            topics: BTreeMap::new(),
            may_create: matches!(config.role, Role::Egress(_)),
            with_rights: false,
            refusal: 0,
            refresh_at: None,
            refreshed: (now, 0),
            coordinator: None,
            paused_until: None,
            quota: None,
            failure: Some(String::new()),
            is_reached: false,
            problems: BTreeMap::new(),
            answers: VecDeque::new(),
            events: Vec::new(),
            sockets: ChannelContext {
                config: Arc::clone(&config),
                password,
                answer_bytes_max,
                seed,
                connections: 0,
                requests: Vec::new(),
            },
        };

        brokers.channels.extend(channels);
        config.topics().into_iter().for_each(|topic| brokers.watch(&topic.into()));
        brokers
    }

    pub(super) fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Password(password) => self.sockets.password = Some(password),
            ConnectorInput::Connected { connection } => {
                if let Some(id) = self.id_of(connection) {
                    self.ask(now, id, Request::ApiVersions);
                }
            }
            ConnectorInput::Received { connection, bytes } => {
                let Some(id) = self.id_of(connection) else { return };
                match self
                    .channels
                    .get_mut(&id)
                    .map(|channel| channel.receive(now, &bytes, &mut self.sockets))
                {
                    Some(Ok(Some(outcome))) => {
                        self.note_throttle(now, id);
                        self.on_outcome(now, outcome);
                    }
                    Some(Err(cause)) => self.fail(now, id, &cause),
                    _ => {}
                }
            }
            ConnectorInput::Disconnected { connection, cause } => {
                let Some(id) = self.id_of(connection) else { return };
                match self.channels.get_mut(&id) {
                    // Brokers close idle connections, so this is not a failure. The next metadata request
                    // shows whether anything is wrong.
                    Some(channel) if channel.is_idle() => _ = channel.close(&mut self.sockets),
                    Some(channel) => {
                        let cause = channel.explain(without_error_number(&cause));
                        self.fail(now, id, &cause);
                    }
                    None => {}
                }
                self.refresh();
            }
            _ => {}
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        // Ask to be woken at once if an answer is queued, as happens when a request fails while it is being
        // sent.
        let answer = (!self.answers.is_empty()).then_some(self.refreshed.0);
        let own = [answer, self.refresh_at, self.paused_until, self.quota.as_ref().map(|quota| quota.until)];
        self.channels.values().map(BrokerChannel::poll_timeout).chain(own).flatten().min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.refresh_at.take_if(|at| *at <= now);
        self.paused_until.take_if(|until| *until <= now);
        self.quota.take_if(|quota| quota.until <= now);
        let is_due = |channel: &BrokerChannel| channel.poll_timeout().is_some_and(|at| at <= now);
        while let Some((&id, channel)) = self.channels.iter_mut().find(|(_, channel)| is_due(channel)) {
            if let Err(cause) = channel.handle_timeout(now, &mut self.sockets) {
                self.fail(now, id, &cause);
            }
        }
    }

    pub(super) fn poll_answer(&mut self) -> Option<BrokerResponse> {
        self.answers.pop_front()
    }

    /// Asks for metadata if that is due, and reconnects to leaders. Call it before any other request.
    pub(super) fn advance(&mut self, now: Instant) {
        if self.refresh_at.is_none() {
            let topics = self.topics.keys().cloned().collect();
            let request =
                Request::Metadata { topics, may_create: self.may_create, with_rights: self.with_rights };
            self.ask_any(now, request);
        }
        for (id, channel) in self.channels.iter_mut().filter(|(_, channel)| channel.failure.is_some()) {
            if leads(&self.topics, *id) {
                channel.open(&mut self.sockets);
            }
        }
    }

    /// Passes the pending requests and events to the worker.
    pub(super) fn flush(&mut self, worker: &mut dyn WorkerApi) {
        let is_reached = self.failure().is_none();
        if std::mem::replace(&mut self.is_reached, is_reached) != is_reached {
            worker.peer().request(SocketRequest::Reached { is_reached });
        }
        self.sockets.requests.drain(..).for_each(|request| worker.peer().request(request));
        self.events.drain(..).for_each(|(kind, text)| worker.event(kind, &text));
    }

    pub(super) fn close(mut self, worker: &mut dyn WorkerApi) {
        self.channels.values_mut().for_each(|channel| _ = channel.close(&mut self.sockets));
        self.sockets.requests.drain(..).for_each(|request| worker.peer().request(request));
    }

    /// Includes this topic in all metadata requests from now on, and makes a refresh due if the topic is new.
    pub(super) fn watch(&mut self, topic: &SmolStr) {
        if !self.topics.contains_key(topic) {
            self.topics.insert(topic.clone(), TopicMetadata::default());
            self.refresh_at = None;
        }
    }

    pub(super) fn unwatch(&mut self, topic: &str) {
        self.topics.remove(topic);
        self.problems.retain(|of, _| of.topic != topic);
    }

    /// The leader of a partition if it is ready for a request. Connects to it if necessary.
    pub(super) fn idle_leader(&mut self, of: &TopicPartition) -> Option<i32> {
        self.leader(of).map(|(id, _)| id).filter(|id| self.prepare_channel(*id))
    }

    /// The coordinator of a group if it is ready for a request. Looks for it if necessary.
    pub(super) fn idle_coordinator(&mut self, now: Instant, group: &str) -> Option<i32> {
        if self.coordinator.is_none() && self.paused_until.is_none() {
            self.ask_any(now, Request::FindCoordinator(group.to_owned()));
        }
        self.coordinator.filter(|id| self.prepare_channel(*id))
    }

    pub(super) fn ask_for_producer_id(&mut self, now: Instant) {
        if self.paused_until.is_none() {
            self.ask_any(now, Request::InitProducerId);
        }
    }

    /// Asks for the user's permissions on the group. Does nothing if the coordinator is too old to report
    /// them.
    pub(super) fn ask_for_group_rights(&mut self, now: Instant, group: &str) {
        let request = Request::DescribeGroup(group.to_owned());
        if let Some(id) = self.idle_coordinator(now, group)
            && self.channels.get(&id).is_some_and(|channel| channel.offers(&request))
        {
            self.ask(now, id, request);
        }
    }

    /// Sends a request about partitions to an idle broker, unless `parts` is empty.
    pub(super) fn ask_about(
        &mut self,
        now: Instant,
        id: i32,
        action: PartitionRequestKind,
        mut parts: Vec<PartitionEntry>,
    ) {
        for part in &mut parts {
            part.leader_epoch = self.leader(&part.of).map_or(-1, |(_, epoch)| epoch);
            part.topic_id = self.topics.get(&part.of.topic).map_or(0, |topic| topic.id);
        }
        if !parts.is_empty() {
            self.ask(now, id, Request::Partitions(action, parts));
        }
    }

    /// Handles a partition's error, so that its request is retried. Unless the error is a throttle or a lost
    /// connection, reports it and forgets the partition's leader until new metadata arrives.
    pub(super) fn retry(&mut self, now: Instant, part: &PartitionEntry) {
        let PartitionEntry { of, error, .. } = part;
        // A throttled request needs no new metadata: the connection waits until the quota allows the next
        // request.
        if *error == code::THROTTLED {
            return;
        }
        if *error != code::NETWORK {
            let text = format!("partition {} of `{}`: {}", of.partition, of.topic, describe(*error));
            self.report(now, of, AlarmKind::KafkaWaits, text);
            self.forget_leader(of);
        }
        self.refresh();
    }

    /// Forgets the partition's leader and schedules a metadata refresh. Until that arrives, no request for
    /// the partition is sent.
    pub(super) fn forget_leader(&mut self, of: &TopicPartition) {
        let index = usize::try_from(of.partition).unwrap_or(usize::MAX);
        if let Some(leader) = self.topics.get_mut(&of.topic).and_then(|topic| topic.leaders.get_mut(index)) {
            *leader = (-1, -1);
        }
        self.refresh();
    }

    /// Handles the error code of the coordinator's response. After an error, the coordinator is looked up
    /// again.
    pub(super) fn note_group(&mut self, now: Instant, error: i16) {
        if error == 0 {
            return self.clear_problem(&TopicPartition::default());
        }
        self.coordinator = None;
        self.pause_group(now, error);
    }

    /// Shows a problem in `status` until [`clear_problem`](Self::clear_problem), and logs it once. A
    /// `KafkaWaits` problem is logged only if it persists, because short waits for a new topic or a new
    /// leader are normal.
    pub(super) fn report(&mut self, now: Instant, of: &TopicPartition, kind: AlarmKind, text: String) {
        let since_ms = now.as_millis();
        let new = || (ConnectorProblem { since_ms, ..ConnectorProblem::default() }, false);
        let (problem, is_logged) = self.problems.entry(of.clone()).or_insert_with(new);
        *is_logged &= problem.text == text;
        if !*is_logged && (kind != AlarmKind::KafkaWaits || since_ms >= problem.since_ms + QUIET_MS) {
            self.events.push((kind, text.clone()));
            *is_logged = true;
        }
        problem.kind = kind.into();
        problem.text = text;
    }

    pub(super) fn clear_problem(&mut self, of: &TopicPartition) {
        self.problems.remove(of);
    }

    /// Whether Kafka refuses to give this connector a producer id or access to its consumer group.
    pub(super) fn is_refused(&self) -> bool {
        self.problems.contains_key(&TopicPartition::default())
    }

    /// The problems to show. If a whole topic has an error, the problems of its partitions are omitted.
    pub(super) fn problems(&self) -> impl Iterator<Item = &ConnectorProblem> {
        let is_shown = |of: &TopicPartition| {
            of.partition < 0 || self.topics.get(&of.topic).is_none_or(|topic| topic.error == 0)
        };
        self.problems.iter().filter(move |(of, _)| is_shown(of)).map(|(_, (problem, _))| problem)
    }

    /// Why a partition's leader is unreachable, or why all brokers are. The text is empty until the first
    /// connection attempt has ended.
    pub(super) fn failure(&self) -> Option<&String> {
        let mut failures =
            self.channels.iter().filter_map(|(id, channel)| Some((*id, channel.failure.as_ref()?)));
        failures.find(|(id, _)| leads(&self.topics, *id)).map(|(_, cause)| cause).or(self.failure.as_ref())
    }

    /// The memory used by brokers' answers that have been received only in part, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.channels.values().map(BrokerChannel::memory_bytes).sum()
    }

    pub(super) fn status(&self, general: ConnectorStatus) -> ConnectorStatus {
        let failure = self.failure();
        let silent_since = self.channels.range(0..).filter_map(|(_, channel)| channel.silent_since()).min();
        let quota = self.quota.as_ref().filter(|quota| quota.is_tight()).map(ThrottledPeriod::problem);
        ConnectorStatus {
            silent_since_ms: if failure.is_none() {
                silent_since.map(|since| since.as_millis())
            } else {
                None
            },
            connection: if failure.is_some() {
                ConnectionStatus::Waiting
            } else {
                ConnectionStatus::Connected
            },
            away_since_ms: if failure.is_some() { general.away_since_ms } else { None },
            last_error: failure.filter(|cause| !cause.is_empty()).cloned(),
            problems: self.problems().take(PROBLEMS_SHOWN_MAX).cloned().chain(quota).collect(),
            ..general
        }
    }

    fn leader(&self, of: &TopicPartition) -> Option<(i32, i32)> {
        self.topics.get(&of.topic)?.leaders.get(usize::try_from(of.partition).ok()?).copied()
    }

    fn id_of(&self, connection: ConnectionNumber) -> Option<i32> {
        self.channels.iter().find(|(_, channel)| channel.number() == Some(connection)).map(|(id, _)| *id)
    }

    /// Opens the channel to the broker `id` if it is closed. Returns whether it is free for a request.
    fn prepare_channel(&mut self, id: i32) -> bool {
        self.channels.get_mut(&id).is_some_and(|channel| {
            channel.open(&mut self.sockets);
            channel.is_free()
        })
    }

    /// Records that the broker `id` throttles this connector, and logs only the first throttle of a series.
    fn note_throttle(&mut self, now: Instant, id: i32) {
        let Some(end) = self.channels.get(&id).and_then(|channel| channel.throttled_until) else { return };
        let is_first = self.quota.is_none();
        let quota = self.quota.get_or_insert_with(|| ThrottledPeriod::new(now));
        quota.extend(now, end);
        if is_first {
            self.events.push((AlarmKind::KafkaQuota, quota.problem().text));
        }
    }

    /// Sends a request that any broker can answer, unless one of the same type is in flight. If no connection
    /// is free, nothing is sent, and the caller tries again after the next input.
    fn ask_any(&mut self, now: Instant, request: Request) {
        if self
            .channels
            .values()
            .filter_map(BrokerChannel::asked)
            .any(|asked| asked.api().key == request.api().key)
        {
            return;
        }
        if let Some((&id, channel)) = self.channels.iter().rfind(|(_, channel)| channel.is_free()) {
            // The broker cannot issue producer ids. Fail only the request and keep the connection open, so
            // that the problem stays in `status`.
            if matches!(request, Request::InitProducerId) && !channel.offers(&request) {
                return self.on_outcome(now, (request, code::UNSUPPORTED_VERSION, None));
            }
            return self.ask(now, id, request);
        }
        // Open a connection unless a healthy one is open or opening. One that has failed before does not
        // count: it may be reconnecting all the time, and would keep the other brokers from being tried.
        if self.channels.values().all(|channel| channel.number().is_none() || channel.failures > 0) {
            let closed = self.channels.values_mut().rev().filter(|channel| channel.is_closed());
            if let Some(channel) = closed.min_by_key(|channel| channel.failures) {
                channel.open(&mut self.sockets);
            }
        }
    }

    pub(super) fn ask(&mut self, now: Instant, id: i32, request: Request) {
        if let Some(Err(cause)) =
            self.channels.get_mut(&id).map(|channel| channel.ask(now, request, &mut self.sockets))
        {
            self.fail(now, id, &cause);
        }
    }

    fn fail(&mut self, now: Instant, id: i32, cause: &str) {
        let Some(channel) = self.channels.get_mut(&id) else { return };

        // The shell's text may begin with the address, which the message should name only once.
        let cause = cause.strip_prefix(&format!("{}: ", channel.address)).unwrap_or(cause);
        let cause = match &self.sockets.config.cluster.bootstrap[..] {
            [only] if *only == channel.address => cause.to_owned(),
            all if all.contains(&channel.address) => format!("at {}, {cause}", channel.address),
            _ => {
                format!("the cluster advertises broker {id} as {}; at that address, {cause}", channel.address)
            }
        };
        self.events.push((AlarmKind::KafkaAway, format!("no connection to Kafka: {cause}")));
        self.failure = Some(cause.clone());

        self.coordinator.take_if(|coordinator| *coordinator == id);
        if let Some(request) = channel.fail(now, cause, &mut self.sockets) {
            self.on_outcome(now, (request, code::NETWORK, None));
        }
        self.refresh();
    }

    fn refresh(&mut self) {
        let (at, count) = self.refreshed;
        self.refresh_at = self.refresh_at.map(|due| due.min(at + REFRESH.nth(count)));
    }

    fn pause_group(&mut self, now: Instant, error: i16) {
        let remedy =
            if error == code::GROUP_FORBIDDEN { "; the user needs Read permission on it" } else { "" };
        self.pause(now, error, format!("the consumer group: {}{remedy}", describe(error)));
    }

    fn pause(&mut self, now: Instant, error: i16, text: String) {
        self.paused_until = Some(now + PAUSE);
        self.refusal = error;
        if error != code::NETWORK {
            self.report(now, &TopicPartition::default(), AlarmKind::KafkaWaits, text);
        }
    }

    fn on_outcome(&mut self, now: Instant, (request, error, response): RequestOutcome) {
        match (request, response) {
            (Request::Partitions(action, asked), response) => {
                let mut parts = if let Some(Response::Parts(parts)) = response { parts } else { Vec::new() };
                for asked in asked {
                    let found =
                        if error == 0 { parts.iter().position(|part| part.answers(&asked)) } else { None };
                    let PartitionEntry { of, offset, .. } = asked;
                    let missing = PartitionEntry {
                        error: if error == 0 { -1 } else { error },
                        ..PartitionEntry::default()
                    };
                    let part =
                        PartitionEntry { of, ..found.map_or(missing, |index| parts.swap_remove(index)) };
                    self.answers.push_back(BrokerResponse::Part {
                        action: action.clone(),
                        asked: offset,
                        part,
                    });
                }
            }
            (Request::CreateTopic { .. } | Request::DescribeTopic(_), response) => {
                self.answers.push_back(BrokerResponse::Topic(error, response));
            }
            (_, Some(Response::Metadata { brokers, topics })) => self.on_metadata(now, brokers, topics),
            (_, Some(Response::ProducerId(id, epoch))) if error == 0 => {
                self.clear_problem(&TopicPartition::default());
                self.answers.push_back(BrokerResponse::ProducerId(id, epoch));
            }
            (_, Some(Response::Coordinator(id)))
                if error == 0 && id >= 0 && self.channels.contains_key(&id) =>
            {
                self.coordinator = Some(id);
            }
            (_, Some(Response::GroupRights(rights))) => {
                self.answers.push_back(BrokerResponse::GroupRights(rights))
            }
            (Request::InitProducerId, _) if error == code::UNSUPPORTED_VERSION => {
                let text =
                    "the broker offers no producer ids (InitProducerId), so the egress cannot write to it";
                self.pause(now, error, text.to_owned());
            }
            (Request::InitProducerId, _) if error == code::CLUSTER_FORBIDDEN => {
                let remedy =
                    "the user needs Write on a topic (before Kafka 2.8: IdempotentWrite on the cluster)";
                self.pause(now, error, format!("cannot get a producer id: {}; {remedy}", describe(error)));
            }
            (Request::InitProducerId, _) => {
                self.pause(now, error, format!("cannot get a producer id: {}", describe(error)));
            }
            (Request::FindCoordinator(_), _) => {
                self.refresh();
                self.pause_group(now, error);
            }
            _ => {}
        }
    }

    fn on_metadata(
        &mut self,
        now: Instant,
        brokers: Vec<(i32, BrokerAddress)>,
        topics: Vec<(SmolStr, TopicMetadata)>,
    ) {
        let (at, count) = self.refreshed;
        self.refreshed = (now, if now < at + REFRESH.max * 2 { count.saturating_add(1) } else { 0 });
        self.refresh_at = Some(now + METADATA_AGE_MAX);
        self.failure = None;
        self.replace_brokers(now, brokers);

        for (name, mut metadata) in topics {
            let of = TopicPartition { topic: name, partition: -1 };
            let Some(known) = self.topics.get_mut(&of.topic) else { continue };
            if metadata.leaders.is_empty() && metadata.error == 0 {
                metadata.error = code::LEADER_NOT_AVAILABLE;
            }
            let leaderless =
                metadata.leaders.iter().position(|(id, _)| *id < 0 || !self.channels.contains_key(id));
            *known = metadata;

            let text = match (known.error, leaderless) {
                (0, None) => {
                    self.clear_problem(&of);
                    continue;
                }
                (0, Some(partition)) => format!("partition {partition} of `{}` has no leader", of.topic),
                (code::TOPIC_FORBIDDEN, _) => {
                    let is_written = matches!(self.sockets.config.role, Role::Egress(_));
                    let rights = if is_written { "Write and Read" } else { "Read" };
                    format!(
                        "the topic `{}`: {}; the user needs {rights} on it",
                        of.topic,
                        describe(known.error)
                    )
                }
                (error, _) => format!("the topic `{}`: {}", of.topic, describe(error)),
            };
            self.report(now, &of, AlarmKind::KafkaWaits, text);
            self.refresh();
        }

        if self.topics.values().any(|topic| topic.error == 0 && topic.leaders.is_empty()) {
            self.refresh();
        }
        self.answers.push_back(BrokerResponse::Metadata);
    }

    /// Closes the channels to brokers that have left or moved, and the bootstrap ones once others are open.
    fn replace_brokers(&mut self, now: Instant, brokers: Vec<(i32, BrokerAddress)>) {
        let is_gone = |id: i32, channel: &BrokerChannel| {
            id >= 0 && !brokers.iter().any(|it| (it.0, &it.1) == (id, &channel.address))
        };
        while let Some((&id, channel)) = self.channels.iter_mut().find(|(id, channel)| is_gone(**id, channel))
        {
            let request = channel.close(&mut self.sockets);
            self.channels.remove(&id);
            self.coordinator.take_if(|coordinator| *coordinator == id);
            if let Some(request) = request {
                self.on_outcome(now, (request, code::NETWORK, None));
            }
        }
        for (id, address) in brokers {
            self.channels.entry(id).or_insert_with(|| BrokerChannel::new(address));
        }
        if self.channels.range(0..).any(|(_, channel)| channel.is_idle()) {
            let idle = self.channels.range_mut(..0).filter(|(_, channel)| channel.is_idle());
            idle.for_each(|(_, channel)| _ = channel.close(&mut self.sockets));
        }
    }
}

fn leads(topics: &BTreeMap<SmolStr, TopicMetadata>, id: i32) -> bool {
    topics.values().flat_map(|topic| &topic.leaders).any(|(leader, _)| *leader == id)
}

const REFRESH: Backoff = Backoff::millis(100, 5_000);
/// The longest interval between metadata refreshes, so new partitions are found within this time.
const METADATA_AGE_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);
const QUIET_MS: u64 = 5_000;
const PROBLEMS_SHOWN_MAX: usize = 8;
