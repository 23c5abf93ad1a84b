//! A node's status as metrics: a page in Prometheus's text format (version 0.0.4), or values by MQTT topic.
//!
//! Components count in plain integers; this module formats them on request. Metrics that StateFun also has
//! keep its names, as `functions_<name>` with the labels `namespace` and `name`:
//! `functions.shop.cart.outLocal` is `functions_out_local_total{namespace="shop",name="cart"}`. Metrics per
//! function begin with `functions_`, all others with `fogfun_`.
//!
//! Invariants:
//! - A family's samples follow its HELP and TYPE lines. A family without samples is omitted.
//! - Counters start at zero with the process. Times are in seconds, sizes in bytes.
//! - Prometheus and MQTT get the same samples under the same names, except that topics omit buckets and sum
//!   over workers. With many sites, topics also omit the samples of each.

mod sites;

use std::collections::BTreeMap;
use std::fmt::Write;

use fogfun_core::admin::BUCKET_BOUNDS_US;
use fogfun_core::admin::Histogram;
use fogfun_core::admin::status::{HostStatus, StoreSummary};
use fogfun_core::admin::{
    ConnectorStatus, DeclaredStatus, EndpointStatus, FunctionStatus, ListenerStatus, NodeStatus, QueueKind,
    RefusalStatus, Status, WorkerStatus,
};

use super::copies::{ReplicaSummary, copies};
use super::health::THIS_BOARD;

pub fn page(status: &Status, board: &HostSensors) -> String {
    let mut page = PrometheusPage(String::new());
    export(status, board, &mut page);
    page.0
}

/// Returns the metrics by topic: the name, then one level per label, as in `functions_in_total/shop/cart`.
/// Values are summed over workers. Characters that a topic level cannot hold are percent-encoded. A histogram
/// yields its sum and count.
pub fn values(status: &Status, board: &HostSensors) -> BTreeMap<String, f64> {
    let mut topics = MetricValuesByTopic(BTreeMap::new());
    export(status, board, &mut topics);
    topics.0
}

fn export(status: &Status, board: &HostSensors, sink: &mut dyn MetricSink) {
    let mut exporter = MetricWriter { sink };
    exporter.node(&status.node);
    exporter.board(board);
    exporter.workers(&status.workers);
    exporter.symptoms(status);
    exporter.rows(LISTENER, status.listener().map(|listener| (Vec::new(), listener)).as_slice());
    let mut declared: Vec<_> = status.listener().iter().flat_map(|listener| &listener.declared).collect();
    if let Some(sites) = crate::sites::summarise(status) {
        exporter.counts_of_sites(&sites);
        if sites.len() <= exporter.sink.sites_max() {
            exporter.each_site(&sites);
        } else {
            declared.retain(|session| !session.is_site);
        }
    }
    exporter.declared(&declared, status.node.runtime_ms);
}

/// The board's sensors. A reading that the operating system does not offer is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct HostSensors {
    /// The processor's temperature in thousandths of a degree Celsius.
    pub temperature_milli: Option<i64>,
    /// Bits of [`THROTTLED_FLAGS`].
    pub throttled: Option<u32>,
    /// The kernel's under-voltage alarm, which covers the last two seconds.
    pub is_under_voltage: Option<bool>,
}

impl HostSensors {
    /// Whether this bit of [`THROTTLED_FLAGS`] is set; `None` if no sensor reports it.
    pub fn flag(&self, bit: u32) -> Option<bool> {
        let of_firmware = self.throttled.map(|bits| bits >> bit & 1 == 1);
        if bit == 0 { of_firmware.max(self.is_under_voltage) } else { of_firmware }
    }
}

/// The Raspberry Pi's flags as bit and name. The bit 16 places higher means "at any time since power-on".
pub const THROTTLED_FLAGS: [(u32, &str); 4] =
    [(0, "under-voltage"), (1, "frequency-capped"), (2, "throttled"), (3, "soft-temperature-limit")];

/// A metric's name, value and help. A name that ends in `_total` is a counter, any other a gauge.
type MetricRow<T> = (&'static str, fn(&T) -> u64, &'static str);

#[rustfmt::skip]
const NODE: &[MetricRow<HostStatus>] = &[
    ("fogfun_serving", |of| of.serving.into(), "1 if the node runs functions; 0 on a standby, and while it starts or stops."),
    ("fogfun_degraded", |of| of.degraded.is_some().into(), "1 if storage lost data, or Kafka deleted unread records, and the loss has not been accepted."),
    ("fogfun_latched", |of| of.write_blocked().is_some().into(), "1 if a storage failure blocks all writes."),
    ("fogfun_clock_proven", |of| of.is_clock_proven().into(), "1 once the kernel's clock has been synchronised."),
];

#[rustfmt::skip]
const BOARD: &[MetricRow<ReplicaSummary>] = &[
    ("fogfun_board_here", |of| of.away_ms.is_none().into(), "1 if this board can reach the board in the label."),
    ("fogfun_board_lacks", |of| of.lacks, "Committed log entries that the board in the label has not stored yet."),
];

#[rustfmt::skip]
const CONTROL: &[MetricRow<NodeStatus>] = &[
    ("fogfun_epoch_working", |of| of.epoch_working, "The current epoch."),
    ("fogfun_epoch_committed", |of| of.epoch_committed, "The last committed epoch."),
    ("fogfun_frames_total", |of| of.frames, "Epochs that were written."),
    ("fogfun_folds_total", |of| of.folds, "Compactions of the log into the database."),
    ("fogfun_store_failures_total", |of| of.store_failures, "Failed writes, syncs and compactions."),
];

#[rustfmt::skip]
const STORE: &[MetricRow<StoreSummary>] = &[
    ("fogfun_syncs_total", |of| of.syncs, "Syncs of the log."),
    ("fogfun_store_bytes_written_total", |of| of.bytes_written, "Bytes of pages written to the log and the database."),
    ("fogfun_log_bytes", |of| of.log_bytes, "Uncompressed size of the log that the node replays at startup."),
    ("fogfun_log_segments", |of| of.segments as u64, "Segments of the log."),
];

#[rustfmt::skip]
const NETWORK: &[MetricRow<HostStatus>] = &[
    ("fogfun_outgoing_bytes", |of| of.outgoing_bytes, "Bytes queued for sending to brokers."),
    ("fogfun_connections_closed_for_not_reading_total", |of| of.connections_closed_for_not_reading, "Connections closed because the broker did not read."),
    ("fogfun_http_connections_open", |of| of.http.connections_open, "Open connections to endpoints."),
    ("fogfun_http_calls_total", |of| of.http.calls, "Requests to endpoints."),
];

#[rustfmt::skip]
const WORKER: &[MetricRow<WorkerStatus>] = &[
    ("fogfun_memory_bytes", |of| of.memory_bytes, "Memory in use by the worker."),
    ("fogfun_memory_bytes_max", |of| of.memory_bytes_max, "The worker's memory limit."),
    ("fogfun_saturated", |of| of.saturated.into(), "1 if every address waits for memory."),
    ("fogfun_instances", |of| of.instances, "Addresses in memory."),
    ("fogfun_messages_waiting", |of| of.messages_waiting, "Messages in mailboxes."),
    ("fogfun_messages_spilled", |of| of.messages_spilled, "Waiting messages that were moved from memory to storage."),
    ("fogfun_messages_unsent", |of| of.messages_unsent, "Messages that wait for a channel to another worker."),
    ("fogfun_messages_delayed", |of| of.messages_delayed, "Delayed messages."),
    ("fogfun_records_without_session", |of| of.records_without_session, "Records for an egress that is no longer in the module."),
    ("fogfun_dead_letters", |of| of.dead_letters, "Dead letters that have not been retried or dropped."),
    ("fogfun_addresses_retrying", |of| of.addresses_retrying, "Addresses whose invocation failed and is tried again."),
    ("fogfun_addresses_held", |of| of.addresses_held, "Addresses that wait until their function has said which states it declares."),
    ("fogfun_calls_out", |of| of.calls_out, "Requests in flight to remote functions and helper processes."),
    ("fogfun_operations_running", |of| of.operations_running, "Running operations."),
    ("fogfun_operations_waiting", |of| of.operations_waiting, "Operations that have not begun."),
];

#[rustfmt::skip]
const SESSION: &[MetricRow<ConnectorStatus>] = &[
    ("fogfun_session_connected", |of| of.is_connected().into(), "1 if the session is connected to its broker."),
    ("fogfun_session_received_total", |of| of.received, "Records received."),
    ("fogfun_session_published_total", |of| of.published, "Records published."),
    ("fogfun_session_incarnation", |of| of.incarnation, "How often the broker has started a new session."),
    ("fogfun_session_intake_open", |of| of.intake_open.into(), "1 if the session accepts records."),
    ("fogfun_session_accepted_unfinished", |of| of.accepted_unfinished, "Records accepted whose handshake is unfinished."),
    ("fogfun_session_outbox_entries", |of| of.outbox_entries, "Records to publish."),
    ("fogfun_session_outbox_in_flight", |of| of.outbox_in_flight, "Records published whose handshake is unfinished."),
];

#[rustfmt::skip]
const LISTENER: &[MetricRow<ListenerStatus>] = &[
    ("fogfun_listener_connected", |of| of.connected, "Clients that are connected."),
    ("fogfun_listener_absent", |of| of.absent, "Persistent sessions without a connection."),
    ("fogfun_listener_received_total", |of| of.received, "Records that clients have published."),
    ("fogfun_listener_forbidden_total", |of| of.forbidden, "Records that the access list has forbidden."),
    ("fogfun_listener_sent_total", |of| of.sent, "Records sent to clients."),
    ("fogfun_listener_queued", |of| of.queued, "Records that wait for clients."),
    ("fogfun_listener_queued_bytes", |of| of.queued_bytes, "Storage used by queues."),
    ("fogfun_listener_dropped_total", |of| of.dropped, "Records that were refused, or dropped from full queues or deleted sessions."),
    ("fogfun_listener_discarded_total", |of| of.discarded, "Records that expired, were too large for a client, were dropped when it disconnected, or reported a bridge's state."),
    ("fogfun_listener_unrouted_total", |of| of.unrouted, "Records that matched no ingress and no subscriber."),
    ("fogfun_listener_unheard_total", |of| of.unheard, "Results that reached no subscriber with QoS 1 or 2."),
    ("fogfun_listener_retained", |of| of.retained, "Retained values."),
    ("fogfun_listener_memory_bytes", |of| of.memory_bytes, "Memory in use by the listener."),
];

#[rustfmt::skip]
const DECLARED: &[MetricRow<DeclaredStatus>] = &[
    ("fogfun_declared_connected", |of| of.away_since_ms.is_none().into(), "1 if the client of a declared session is connected."),
    ("fogfun_declared_queued", |of| of.queued, "Records that wait for the client."),
    ("fogfun_declared_queued_bytes", |of| of.queued_bytes, "Storage used by the client's queue."),
    ("fogfun_declared_queued_bytes_max", |of| of.queued_bytes_max, "The size in bytes at which the client's queue drops records."),
    ("fogfun_declared_dropped_total", |of| of.dropped, "Records that the client's queue has lost."),
];

#[rustfmt::skip]
const ENDPOINT: &[MetricRow<EndpointStatus>] = &[
    ("fogfun_endpoint_in_flight", |of| of.in_flight, "Requests in flight to a URL."),
    ("fogfun_endpoint_places", |of| of.places, "Limit of requests in flight to a URL."),
    ("fogfun_endpoint_waiting", |of| of.waiting, "Addresses that wait to call a URL."),
    ("fogfun_endpoint_failures", |of| of.failures, "Attempts in a row that found a URL down."),
];

#[rustfmt::skip]
const FUNCTION: &[MetricRow<FunctionStatus>] = &[
    ("functions_in_total", |of| of.r#in, "Messages that a function has consumed."),
    ("functions_out_local_total", |of| of.out_local, "Messages sent to addresses of the same worker."),
    ("functions_out_remote_total", |of| of.out_remote, "Messages sent to addresses of other workers."),
    ("functions_out_egress_total", |of| of.out_egress, "Records sent to egresses."),
    ("functions_invocation_failures_total", |of| of.invocation_failures, "Invocations that failed, embedded or remote."),
    ("functions_remote_invocation_failures_total", |of| of.remote_invocation_failures, "Attempts at remote invocations that failed."),
    ("functions_inflight_async_ops", |of| of.inflight_async_ops, "Requests to the function in flight."),
    ("functions_num_blocked_address", |of| of.num_blocked_address, "Ids that wait for the remote function's reply, or for their turn to call it."),
    ("functions_num_backlog", |of| of.num_backlog, "Messages that wait for the function."),
];

type Labels = Vec<(&'static str, String)>;

/// An output format for metrics. It receives each metric's name, type and help, and then the metric's
/// samples.
trait MetricSink {
    fn head(&mut self, name: &str, kind: &str, help: &str);
    fn sample(&mut self, name: &str, labels: &Labels, value: f64);

    /// Returns the value of the label `board` for the board that reports the metrics.
    fn own_board<'a>(&self, name: &'a str) -> &'a str {
        name
    }

    /// With more sites than this, the per-site samples are omitted.
    fn sites_max(&self) -> usize {
        usize::MAX
    }
}

struct PrometheusPage(String);

impl MetricSink for PrometheusPage {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a `String` cannot fail.
        let _never = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn sample(&mut self, name: &str, labels: &Labels, value: f64) {
        self.0.push_str(name);
        for (index, (label, of)) in labels.iter().enumerate() {
            let before = if index == 0 { '{' } else { ',' };
            let _never = write!(self.0, "{before}{label}=\"{}\"", escaped(of));
        }
        let _never = writeln!(self.0, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

struct MetricValuesByTopic(BTreeMap<String, f64>);

impl MetricSink for MetricValuesByTopic {
    /// Over MQTT, the reporting board is always labelled "this board", because subscribers rely on these
    /// topics.
    fn own_board<'a>(&self, _: &'a str) -> &'a str {
        THIS_BOARD
    }

    /// Limits the sites with metrics of their own: a node publishes at most 1,000 values over MQTT, and a
    /// site has up to twenty.
    fn sites_max(&self) -> usize {
        40
    }

    fn head(&mut self, _: &str, _: &str, _: &str) {}

    fn sample(&mut self, name: &str, labels: &Labels, value: f64) {
        if labels.iter().all(|(label, _)| *label != BUCKET_LABEL) {
            *self.0.entry(topic(name, labels)).or_default() += value;
        }
    }
}

fn topic(name: &str, labels: &Labels) -> String {
    let mut topic = name.to_owned();
    for (label, of) in labels.iter().filter(|(label, _)| *label != WORKER_LABEL) {
        topic.push('/');
        for letter in of.chars() {
            // Escape a slash in a label's value, except in the name of a session or a queue. Such a name
            // takes two topic levels, like a function type.
            let is_split = letter == '/' && !matches!(*label, "session" | "of");
            if is_split || matches!(letter, '+' | '#' | '%') || letter.is_control() {
                let _never = write!(topic, "%{:02X}", u32::from(letter));
            } else {
                topic.push(letter);
            }
        }
    }
    topic
}

struct MetricWriter<'a> {
    sink: &'a mut dyn MetricSink,
}

impl MetricWriter<'_> {
    fn node(&mut self, node: &HostStatus) {
        self.rows(NODE, &[(Vec::new(), node)]);
        if let Some(control) = &node.control {
            self.rows(CONTROL, &[(Vec::new(), control)]);
            self.rows(NETWORK, &[(Vec::new(), node)]);
            let help = "Time from the end of an epoch (a batch of work) until its changes are committed.";
            self.histogram("fogfun_commit_seconds", help, vec![(Vec::new(), &control.commit_latency)]);
            let help = "Time from the first change in an epoch until that change is committed.";
            let latency = vec![(Vec::new(), &control.effect_to_commit_latency)];
            self.histogram("fogfun_effect_to_commit_seconds", help, latency);
        }
        if let Some(store) = &node.store {
            self.rows(STORE, &[(Vec::new(), store)]);
        }
        let mut ends =
            node.certificates.iter().map(|of| (vec![("file", of.file.clone())], (of.ends_ms / 1000) as f64));
        let help = "The earliest expiry among a file's certificates, in Unix time.";
        self.family("fogfun_certificate_end_timestamp_seconds", help, &mut ends);
        let copies = copies(node);
        let own_name = node.cluster.as_ref().map_or("", |cluster| &cluster.own_name);
        let own_name = self.sink.own_board(own_name);
        let name = |copy: &ReplicaSummary| if copy.is_here { own_name.to_owned() } else { copy.name.clone() };
        let boards: Vec<_> = copies.iter().map(|copy| (vec![("board", name(copy))], copy)).collect();
        self.rows(BOARD, &boards);
        let compared = node.cluster.as_ref().and_then(|cluster| cluster.compared.as_ref());
        let same = compared.map(|compared| compared.same.len() as f64);
        let age = compared.map(|compared| compared.age_ms as f64 / 1000.0);
        self.single("fogfun_boards_equal", "Boards whose copies matched at the last comparison.", same);
        self.single("fogfun_boards_compared_age_seconds", "Time since the copies were last compared.", age);
        let mut events =
            node.events.iter().map(|(kind, &count)| (vec![("kind", kind.clone())], count as f64));
        self.family("fogfun_events_total", "Events by kind: see docs/reference/alarms.md.", &mut events);
    }

    fn workers(&mut self, all: &[WorkerStatus]) {
        let mut workers = Vec::new();
        let mut connectors = Vec::new();
        let mut endpoints = Vec::new();
        let mut functions = Vec::new();
        let mut latencies = Vec::new();
        let mut counters = Vec::new();

        for worker in all {
            let own = || (WORKER_LABEL, worker.worker.to_string());
            let with = |label, value: &str| vec![own(), (label, value.to_owned())];
            workers.push((vec![own()], worker));
            counters
                .extend(worker.counters.iter().map(|(name, count)| (with("counter", name), *count as f64)));
            connectors.extend(worker.connectors.iter().map(|of| (vec![("session", of.name.clone())], of)));
            endpoints.extend(worker.endpoints.iter().map(|of| (with("url", &of.url), of)));
            for function @ FunctionStatus { function_type, .. } in &worker.functions {
                let (namespace, name) = function_type.rsplit_once('/').unwrap_or(("", function_type));
                let labels = vec![("namespace", namespace.to_owned()), ("name", name.to_owned()), own()];
                if function.remote_invocation_latency.sum_us > 0 {
                    latencies.push((labels.clone(), &function.remote_invocation_latency));
                }
                functions.push((labels, function));
            }
        }

        self.rows(WORKER, &workers);
        let help = "A worker's counters by name: see docs/reference/alarms.md.";
        self.family("fogfun_counted_total", help, &mut counters.into_iter());
        self.rows(SESSION, &connectors);
        let mut lags = connectors.iter().filter_map(|(labels, of)| Some((labels.clone(), of.lag? as f64)));
        self.family("fogfun_session_lag", "Offsets that a Kafka ingress has yet to read.", &mut lags);
        self.rows(ENDPOINT, &endpoints);
        self.rows(FUNCTION, &functions);
        let help = "Duration of each attempt to call a remote function.";
        self.histogram("functions_remote_invocation_latency_seconds", help, latencies);
    }

    fn symptoms(&mut self, status: &Status) {
        let mut queues = status.queues();
        // Report only the greatest age among the subscribers' queues, not one sample each, because clients
        // choose their own ids.
        let of_clients = queues.extract_if(.., |queue| queue.kind == QueueKind::Subscriber);
        let oldest_ms = of_clients.map(|queue| queue.age_ms).max().or(status.listener().map(|_| 0));
        let named = queues.iter().map(|queue| (queue.kind, queue.name.as_str(), queue.age_ms));
        let all = named.chain(oldest_ms.map(|age_ms| (QueueKind::Subscriber, "", age_ms)));
        let mut ages = all.map(|(kind, name, age_ms)| {
            let name = if name.is_empty() { "all" } else { name };
            (vec![("queue", kind.as_str().to_owned()), ("of", name.to_owned())], (age_ms / 1000) as f64)
        });
        self.family("fogfun_queue_age_seconds", "How long the oldest item of a queue has waited.", &mut ages);

        let share = |of: &RefusalStatus| of.refused as f64 / of.all.max(1) as f64;
        let mut shares = status.refusals().map(|of| (vec![("of", of.name.clone())], share(of)));
        let help = "The share of recent messages that were refused at an ingress, an egress or the listener.";
        self.family("fogfun_refused_ratio", help, &mut shares);
    }

    fn declared(&mut self, all: &[&DeclaredStatus], runtime_ms: u64) {
        let sessions: Vec<_> = all.iter().map(|of| (vec![("client", of.id.clone())], *of)).collect();
        self.rows(DECLARED, &sessions);
        let away_s =
            |of: &DeclaredStatus| of.away_since_ms.map_or(0, |ms| runtime_ms.saturating_sub(ms) / 1000);
        let mut away = sessions.iter().map(|(labels, of)| (labels.clone(), away_s(of) as f64));
        self.family("fogfun_declared_away_seconds", "How long the client has been offline.", &mut away);
    }

    fn rows<T>(&mut self, rows: &[MetricRow<T>], items: &[(Labels, &T)]) {
        for (name, value, help) in rows {
            let mut samples = items.iter().map(|(labels, item)| (labels.clone(), value(item) as f64));
            self.family(name, help, &mut samples);
        }
    }

    fn board(&mut self, board: &HostSensors) {
        #[expect(clippy::cast_precision_loss, reason = "a temperature is exact far below 2^53")]
        let celsius = board.temperature_milli.map(|milli| milli as f64 / 1000.0);
        self.single("fogfun_temperature_celsius", "The processor's temperature.", celsius);
        let mut flags = THROTTLED_FLAGS.into_iter().flat_map(|(bit, flag)| {
            [(bit, "now"), (bit + 16, "since-power-on")].into_iter().filter_map(move |(bit, when)| {
                let labels = vec![("flag", flag.to_owned()), ("when", when.to_owned())];
                Some((labels, f64::from(u8::from(board.flag(bit)?))))
            })
        });
        let help = "The Raspberry Pi's under-voltage and throttling flags.";
        self.family("fogfun_throttled", help, &mut flags);
    }

    /// Writes a family of one unlabelled sample, if there is a value.
    fn single(&mut self, name: &str, help: &str, value: Option<f64>) {
        self.family(name, help, &mut value.into_iter().map(|value| (Vec::new(), value)));
    }

    fn family(&mut self, name: &str, help: &str, samples: &mut dyn Iterator<Item = (Labels, f64)>) {
        let mut samples = samples.peekable();
        if samples.peek().is_some() {
            self.sink.head(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        }
        for (labels, value) in samples {
            self.sink.sample(name, &labels, value);
        }
    }

    fn histogram(&mut self, name: &str, help: &str, samples: Vec<(Labels, &Histogram)>) {
        if !samples.is_empty() {
            self.sink.head(name, "histogram", help);
        }
        for (labels, value) in samples {
            let mut below = 0.0;
            let bounds = BUCKET_BOUNDS_US.iter().map(|&bound| seconds(bound).to_string());
            for (bound, count) in bounds.chain(std::iter::once("+Inf".to_owned())).zip(value.counts) {
                below += count as f64;
                let mut labels = labels.clone();
                labels.push((BUCKET_LABEL, bound));
                self.sink.sample(&format!("{name}_bucket"), &labels, below);
            }
            self.sink.sample(&format!("{name}_sum"), &labels, seconds(value.sum_us));
            self.sink.sample(&format!("{name}_count"), &labels, below);
        }
    }
}

const BUCKET_LABEL: &str = "le";
const WORKER_LABEL: &str = "worker";

#[expect(clippy::cast_precision_loss, reason = "2^53 microseconds are 285 years")]
fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;

    /// A status that has every part.
    fn status() -> Status {
        let mut commit_latency = Histogram::default();
        [100, 2_000, 2_500, 60_000_000].into_iter().for_each(|micros| commit_latency.observe(micros));
        let control = NodeStatus { epoch_committed: 7, commit_latency, ..NodeStatus::default() };
        let function = FunctionStatus {
            function_type: "shop/cart".to_owned(),
            r#in: 3,
            remote_invocation_latency: commit_latency,
            ..FunctionStatus::default()
        };
        let connector = ConnectorStatus { name: "a\"b\\".to_owned(), ..ConnectorStatus::default() };
        let worker = WorkerStatus {
            worker: 1,
            connectors: vec![connector],
            endpoints: vec![EndpointStatus::default()],
            functions: vec![function],
            counters: vec![("records-in".to_owned(), 5)],
            ..WorkerStatus::default()
        };
        let store =
            json!({"syncs": 1, "bytes_written": 2, "log_bytes": 3, "segments": 4, "latched": "no space"});
        json!({
            "node": {
                "control": control, "store": store, "serving": true, "events": {"guard-hit": 2},
                "outgoing_bytes": 0, "connections_closed_for_not_reading": 0,
                "http": {"connections_open": 1, "calls": 2},
            },
            "workers": [worker],
        })
        .into()
    }

    fn whole_page() -> String {
        page(
            &status(),
            &HostSensors {
                temperature_milli: Some(48_312),
                throttled: Some(0x5_0005),
                is_under_voltage: None,
            },
        )
    }

    #[test]
    fn a_page_says_what_the_status_says() {
        let page = whole_page();
        for line in [
            "fogfun_serving 1",
            "fogfun_latched 1",
            "fogfun_degraded 0",
            "fogfun_epoch_committed 7",
            "fogfun_events_total{kind=\"guard-hit\"} 2",
            "fogfun_counted_total{worker=\"1\",counter=\"records-in\"} 5",
            "functions_in_total{namespace=\"shop\",name=\"cart\",worker=\"1\"} 3",
            "fogfun_session_connected{session=\"a\\\"b\\\\\"} 0",
            "fogfun_temperature_celsius 48.312",
            "fogfun_throttled{flag=\"throttled\",when=\"now\"} 1",
            "fogfun_throttled{flag=\"throttled\",when=\"since-power-on\"} 1",
            "fogfun_throttled{flag=\"frequency-capped\",when=\"now\"} 0",
            "fogfun_commit_seconds_bucket{le=\"0.00025\"} 1",
            "fogfun_commit_seconds_bucket{le=\"0.0025\"} 3",
            "fogfun_commit_seconds_bucket{le=\"30\"} 3",
            "fogfun_commit_seconds_bucket{le=\"+Inf\"} 4",
            "fogfun_commit_seconds_count 4",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn each_declared_session_has_its_absence_and_its_queue() {
        let declared = json!([{ "id": "north", "away_since_ms": 1_000, "queued": 3 }, { "id": "south" }]);
        let workers = json!([{ "sessions": [{ "listener": { "declared": declared } }] }]);
        let status = json!({ "node": { "runtime_ms": 61_000 }, "workers": workers }).into();
        let values = values(&status, &HostSensors::default());
        let of = |name: &str| values[&format!("fogfun_declared_{name}")];
        assert_eq!(["away_seconds/north", "queued/north", "connected/north"].map(of), [60.0, 3.0, 0.0]);
        assert_eq!(["away_seconds/south", "connected/south"].map(of), [0.0, 1.0]);
    }

    #[test]
    fn the_board_that_is_asked_has_its_name_like_the_others() {
        let boards = json!([{ "name": THIS_BOARD }, { "name": "cellar" }]);
        let status = json!({ "node": { "cluster": { "own_name": "attic", "boards": boards } } }).into();
        let page = page(&status, &HostSensors::default());
        assert!(page.contains(r#"{board="attic"}"#) && page.contains(r#"{board="cellar"}"#), "{page}");
        assert!(!page.contains(r#"board="this board""#), "{page}");
        assert!(values(&status, &HostSensors::default()).contains_key("fogfun_board_here/this board"));
    }

    #[test]
    fn latched_is_set_whenever_status_reports_it() {
        for part in ["control", "store", "cluster"] {
            let status = json!({ "node": { part: { "latched": "no space" } } }).into();
            assert_eq!(crate::health::judge(&status, 0).problems[0].kind, "latched");
            assert!(page(&status, &HostSensors::default()).contains("\nfogfun_latched 1\n"), "{part}");
        }
    }

    #[test]
    fn samples_stand_together_under_their_type() {
        let page = whole_page();
        let mut done = BTreeSet::new();
        let mut last = String::new();
        for line in page.lines() {
            if let Some(head) = line.strip_prefix("# HELP ") {
                last = head.split(' ').next().unwrap().to_owned();
                assert!(done.insert(last.clone()), "{last} comes twice");
            } else if !line.starts_with('#') {
                let name = line.split(['{', ' ']).next().unwrap();
                let family = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
                assert!(name == last || family == Some(&last), "{line} under {last}");
            }
        }
    }

    #[test]
    fn a_status_that_says_nothing_is_a_page_that_says_little() {
        let page = page(&Status::default(), &HostSensors::default());
        assert!(page.contains("fogfun_degraded 0"));
        assert!(!page.contains("temperature"));
    }

    #[test]
    fn a_topic_has_what_the_page_has_and_adds_up_workers() {
        let mut status = status();
        let mut second = WorkerStatus { worker: 2, ..status.workers[0].clone() };
        second.functions[0].r#in = 4;
        status.workers.push(second);
        let values =
            values(&status, &HostSensors { temperature_milli: Some(48_312), ..HostSensors::default() });
        for (topic, value) in [
            ("fogfun_serving", 1.0),
            ("functions_in_total/shop/cart", 7.0),
            ("fogfun_counted_total/records-in", 10.0),
            ("fogfun_commit_seconds_count", 4.0),
            ("fogfun_commit_seconds_sum", 60.0046),
            ("fogfun_temperature_celsius", 48.312),
        ] {
            assert_eq!(values.get(topic), Some(&value), "{topic} in {values:#?}");
        }
        assert!(values.keys().all(|topic| !topic.contains("_bucket")));
        let page = whole_page();
        for topic in values.keys() {
            let name = topic.split('/').next().unwrap();
            assert!(page.contains(&format!("\n{name}")), "the page lacks {name}");
        }
    }

    #[test]
    fn what_cannot_stand_in_a_level_is_encoded() {
        let of =
            |label, value: &str| topic("m", &vec![(label, value.to_owned()), (WORKER_LABEL, "0".to_owned())]);
        assert_eq!(of("session", "example/fridges"), "m/example/fridges");
        assert_eq!(of("url", "http://a:1/b"), "m/http:%2F%2Fa:1%2Fb");
        assert_eq!(of("name", "a+b#c%d\0"), "m/a%2Bb%23c%25d%00");
    }

    #[test]
    fn the_dashboard_names_metrics_of_the_page() {
        let dashboard: Value =
            serde_json::from_str(include_str!("../../docs/reference/grafana.json")).unwrap();
        let page = whole_page();
        let mut names = BTreeSet::new();
        for target in
            dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array())
        {
            for target in target {
                let words =
                    target["expr"].as_str().unwrap().split(|c: char| !c.is_alphanumeric() && c != '_');
                let is_ours = |word: &&str| word.starts_with("fogfun_") || word.starts_with("functions_");
                names.extend(words.filter(is_ours).map(str::to_owned));
            }
        }
        assert!(names.len() > 10);
        for name in names {
            let has = |line: &str| line.strip_prefix(&*name).is_some_and(|rest| rest.starts_with(['{', ' ']));
            assert!(page.lines().any(has), "the dashboard asks for {name}");
        }
    }
}
