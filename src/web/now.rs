//! The page's overview (`/v1/now`), made from the status and the samples of the last ten minutes.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::path::Path;

use fogfun_advice::health::{HealthReport, Problem, judge, results_waiting};
use fogfun_advice::methods::skip_reasons;
use fogfun_advice::processes::servers;
use fogfun_advice::sites;
use fogfun_core::admin::BUCKET_BOUNDS_US;
use fogfun_core::admin::Histogram;
use fogfun_core::admin::flow_keys::{EGRESS_PREFIX, HTTP_NAME, INGRESS_PREFIX};
use fogfun_core::admin::wording::{with_data, with_data_in};
use fogfun_core::admin::{ListenerStatus, QueueKind, QueueStatus, Status, TimerEntry};
use fogfun_mqtt::near_miss::is_near_miss;
use serde_json::{Value, json};

use super::answers::timer;
use super::flow::{FlowBox, IdCounts, MessageCounts, flow, flows};
use super::{CurrentTime, quiet_letters};

/// The sampling interval, in milliseconds.
pub const SAMPLE_MS: u64 = 5_000;
/// The number of samples of the message totals that are kept: ten minutes, or 2 KB.
const SAMPLES_MAX: usize = 120;
/// The number of samples of the flow diagram's counts that are kept: one minute.
const FLOWS_MAX: usize = 12;

/// Message counts since the start, sampled every few seconds. An idle node takes no samples.
#[derive(Default)]
pub struct MessageCountHistory {
    /// Messages received and sent, oldest sample first.
    totals: VecDeque<[u64; 2]>,
    flows: VecDeque<MessageCounts>,
    /// When the last sample was due, in milliseconds since the start.
    at_ms: u64,
}

impl MessageCountHistory {
    pub fn take(&mut self, at_ms: u64, status: &Status) {
        self.catch_up(at_ms);
        self.push(at_ms, totals(status), flows(status));
    }

    /// Repeats the last sample for each interval in which the node was idle.
    pub fn catch_up(&mut self, now_ms: u64) {
        let missing = (now_ms.saturating_sub(self.at_ms) / SAMPLE_MS).saturating_sub(1);
        self.at_ms += missing * SAMPLE_MS;
        for _ in 0..missing.min(SAMPLES_MAX as u64 + 1) {
            let totals = self.totals.back().copied().unwrap_or_default();
            self.push(self.at_ms, totals, self.flows.back().cloned().unwrap_or_default());
        }
    }

    fn push(&mut self, at_ms: u64, totals: [u64; 2], flows: MessageCounts) {
        self.at_ms = at_ms;
        self.totals.push_back(totals);
        self.flows.push_back(flows);
        // N rates need N + 1 samples.
        while self.totals.len() > SAMPLES_MAX + 1 {
            self.totals.pop_front();
        }
        while self.flows.len() > FLOWS_MAX + 1 {
            self.flows.pop_front();
        }
    }

    fn rates(&self, at: usize) -> Vec<u64> {
        let totals = self.totals.iter().zip(self.totals.iter().skip(1));
        totals.map(|(before, after)| after[at].saturating_sub(before[at])).collect()
    }
}

/// What the node's host process supplies for the overview, besides the node's status.
pub struct OverviewInputs<'a> {
    pub board: &'a str,
    /// The data directory, as an absolute path.
    pub data: &'a Path,
    pub clock: CurrentTime,
    pub uptime_ms: u64,
    /// Size and free space of the data directory's file system, if known.
    pub storage_bytes: Option<[u64; 2]>,
    pub places: &'a [FlowBox],
    pub declared_flows: &'a MessageCounts,
    pub id_counts: &'a IdCounts,
    /// An example `mosquitto_pub` command, with which the user can send a first message.
    pub first_message: Option<&'a str>,
    pub is_dry_run: bool,
}

pub fn now(status: &Status, history: &MessageCountHistory, around: &OverviewInputs<'_>) -> Value {
    let OverviewInputs {
        board,
        data,
        clock,
        uptime_ms,
        storage_bytes,
        places,
        declared_flows,
        id_counts,
        first_message,
        is_dry_run,
    } = around;

    let mut all_flows = MessageCounts::clone(declared_flows);
    all_flows.extend(flows(status));
    let written = status.node.store.as_ref().map_or(0, |store| store.bytes_written);
    let latency = status.node.control.as_ref().map(|control| control.commit_latency).unwrap_or_default();

    let HealthReport { headline, problems } = judge(status, clock.wall_ms);

    json!({
        "board": board,
        "data": data.to_string_lossy(),
        "version": status.node.version,
        "time_ms": clock.wall_ms,
        "started_ms": clock.wall_ms.saturating_sub(*uptime_ms),
        "headline": headline,
        "needs": problems.iter().map(|problem| need(problem, data)).collect::<Vec<_>>(),
        "try": if is_untouched(status, id_counts) { *first_message } else { None },
        "rates": { "step_ms": SAMPLE_MS, "in": history.rates(0), "out": history.rates(1) },
        "flow": flow(places, id_counts, status, &all_flows, history.flows.front()),
        "classes": id_counts.classes,
        "timers": next_timers(status, *clock),
        "schedules": status.schedules().collect::<Vec<_>>(),
        "listener": status.listener().map(without_sites),
        "meant_topic": status.listener().and_then(meant_topic),
        "sites": sites::summarise(status).map(|sites| sites::summary(&sites)),
        "timers_count": status.sum(|worker| worker.messages_delayed),
        "waiting_count": status.sum(|worker| worker.messages_waiting),
        "results": result_queues(status),
        "results_count": results_waiting(status),
        "dead_letters_count": status.sum(|worker| worker.dead_letters),
        "quiet_letters": quiet_letters::summarise(status, *clock),
        "skip_reasons": skip_reasons(status),
        "search_reached_ms": status.node.search_reached_ms,
        "is_on_flink": status.is_on_flink(),
        "is_dry_run": is_dry_run,
        "card": {
            "bytes_written": written,
            "bytes_a_day": status.node.bytes_a_day(),
            "size_bytes": storage_bytes.map(|[size, _]| size),
            "free_bytes": storage_bytes.map(|[_, free]| free),
        },
        "memory": {
            "used_bytes": status.sum(|worker| worker.memory_bytes),
            "max_bytes": status.sum(|worker| worker.memory_bytes_max),
        },
        "commit": commit(&latency),
        "processes": servers(&status.node),
    })
}

/// Whether the node has had no message since its start, and stores nothing of an earlier one.
fn is_untouched(status: &Status, id_counts: &IdCounts) -> bool {
    let stored = status.sum(|worker| worker.messages_waiting + worker.messages_delayed + worker.dead_letters);
    let has_ids = id_counts.by_function.values().any(|count| *count > 0);
    totals(status) == [0, 0] && stored == 0 && results_waiting(status) == 0 && !has_ids
}

/// Lists the egresses at which results wait, the longest wait first.
fn result_queues(status: &Status) -> Vec<Value> {
    let mut queues = status.queues();
    queues
        .retain(|queue| matches!(queue.kind, QueueKind::Results | QueueKind::Questions) && queue.length > 0);
    queues.sort_by_key(|queue| Reverse(queue.age_ms));
    let shown =
        |queue: &QueueStatus| json!({ "name": queue.name, "count": queue.length, "age_ms": queue.age_ms });
    queues.iter().map(shown).collect()
}

/// The overview of a standby, which runs no functions.
pub fn of_standby(status: &Status, board: &str, data: &Path, wall_ms: u64) -> Value {
    let HealthReport { headline, problems } = judge(status, wall_ms);
    json!({
        "is_standby": true,
        "board": board,
        "data": data.to_string_lossy(),
        "version": status.node.version,
        "time_ms": wall_ms,
        "headline": headline,
        "needs": problems.iter().map(|problem| need(problem, data)).collect::<Vec<_>>(),
        "search_reached_ms": status.node.search_reached_ms,
    })
}

fn need(problem: &Problem, data: &Path) -> Value {
    let mut shown = json!(problem);
    shown["text"] = with_data_in(&problem.text, data).into();
    shown["headline"] = with_data_in(&problem.headline(), data).into();
    shown["detail"] = problem.detail.as_ref().map(|detail| with_data_in(detail, data)).into();
    shown["printed"] = json!(problem.printed.as_ref().map(|printed| &printed.lines));
    shown["command"] = problem.command.as_ref().map(|command| with_data(command, data)).into();
    shown["advice"] = with_data_in(&problem.advice, data).into();
    shown
}

/// Removes the sites (remote nodes that connect to this one) from the MQTT listener's status. There may be
/// thousands, so `/v1/sites` serves them.
fn without_sites(listener: &ListenerStatus) -> ListenerStatus {
    let mut listener = listener.clone();
    listener.declared.retain(|session| !session.is_site);
    listener.sites = None;
    listener
}

/// Returns the ingress topic that is nearest to the unrouted one, but only if that looks like a misspelling.
fn meant_topic(listener: &ListenerStatus) -> Option<&str> {
    let unrouted = listener.unrouted_topic.trim_matches('`');
    listener.nearest_topic.as_deref().filter(|nearest| is_near_miss(nearest, unrouted))
}

/// Messages that came in and went out since the start.
fn totals(status: &Status) -> [u64; 2] {
    let flows = || status.workers.iter().flat_map(|worker| &worker.flows);
    let is_http = |key: &str, prefix: &str| key.strip_prefix(prefix) == Some(HTTP_NAME);
    let http_in: u64 =
        flows().filter(|flow| is_http(&flow.from, INGRESS_PREFIX)).map(|flow| flow.count).sum();
    let http_out: u64 = flows().filter(|flow| is_http(&flow.to, EGRESS_PREFIX)).map(|flow| flow.count).sum();
    [status.received() + http_in, status.published() + http_out]
}

fn next_timers(status: &Status, clock: CurrentTime) -> Vec<Value> {
    let mut timers: Vec<_> = status.workers.iter().flat_map(|worker| &worker.next_timers).cloned().collect();
    TimerEntry::sort(&mut timers);
    timers.iter().take(TIMERS_SHOWN).map(|entry| timer(entry, clock)).collect()
}

/// Returns upper bounds of the median and the longest commit time.
fn commit(Histogram { counts, .. }: &Histogram) -> Value {
    let all: u64 = counts.iter().sum();
    let mut below = 0;
    let median = counts.iter().position(|count| {
        below += count;
        all > 0 && 2 * below >= all
    });
    let longest = counts.iter().rposition(|count| *count > 0);
    // The last bucket has no upper bound, so its lower bound is reported.
    let bound_us =
        |bucket: usize| BUCKET_BOUNDS_US.get(bucket).or(BUCKET_BOUNDS_US.last()).copied().unwrap_or(0);
    let ms = |bucket: Option<usize>| bucket.map(|bucket| bound_us(bucket) as f64 / 1000.0);
    json!({ "median_ms": ms(median), "longest_ms": ms(longest) })
}

const TIMERS_SHOWN: usize = 3;

#[cfg(test)]
mod tests {
    use fogfun_core::admin::{ConnectorStatus, FlowStatus, FunctionStatus, WorkerStatus};

    use super::*;

    /// The status of two workers that have each received `received` messages.
    fn status(received: u64) -> Status {
        let session = ConnectorStatus { name: "a/in".to_owned(), received, ..ConnectorStatus::default() };
        let way = |from: &str, to: &str, count| FlowStatus {
            from: from.to_owned(),
            to: to.to_owned(),
            count,
            prompt_commits: 0,
        };
        let flows = vec![way("in:a/in", "fn:a/f", received), way("in:http", "fn:a/f", 1)];
        let function =
            FunctionStatus { function_type: "a/f".to_owned(), ids: 2, ..FunctionStatus::default() };
        let worker = WorkerStatus {
            connectors: vec![session],
            functions: vec![function],
            flows,
            messages_delayed: 1,
            ..WorkerStatus::default()
        };
        json!({ "node": { "version": "1" }, "workers": [worker, worker] }).into()
    }

    #[test]
    fn only_a_topic_that_is_really_near_is_suggested() {
        for (unrouted, meant) in [("`room/a/motion`", Some("room/{id}/motoin")), ("`tele/a/STATE`", None)] {
            let listener = ListenerStatus {
                unrouted_topic: unrouted.to_owned(),
                nearest_topic: Some("room/{id}/motoin".to_owned()),
                ..ListenerStatus::default()
            };
            assert_eq!(meant_topic(&listener), meant);
        }
    }

    fn now_json(status: &Status, history: &MessageCountHistory) -> Value {
        let around = OverviewInputs {
            board: "attic",
            data: Path::new("/srv/fog"),
            clock: CurrentTime { runtime_ms: 0, wall_ms: 1_000_000 },
            uptime_ms: 10_000,
            storage_bytes: Some([100, 40]),
            places: &[],
            declared_flows: &MessageCounts::new(),
            id_counts: &IdCounts {
                by_function: [("a/f".to_owned(), 2_000)].into(),
                is_complete: true,
                classes: Vec::new(),
            },
            first_message: Some("mosquitto_pub"),
            is_dry_run: false,
        };
        now(status, history, &around)
    }

    #[test]
    fn rates_are_differences_and_ten_minutes_of_them() {
        let mut history = MessageCountHistory::default();
        for count in 0..200 {
            history.take(count * SAMPLE_MS, &status(10 * count));
        }
        // The last two intervals: an idle one, and one that has not ended.
        history.catch_up(201 * SAMPLE_MS + 1);
        let now = now_json(&status(2_000), &history);
        let came = now["rates"]["in"].as_array().unwrap();
        assert_eq!((came.len(), &came[0], &came[119]), (120, &json!(20), &json!(0)));
        let wire = &now["flow"]["wires"][0];
        assert_eq!((&wire["total"], &wire["a_minute"]), (&json!(4_000), &json!(2 * (2_000 - 1_880))));
        assert_eq!(
            now["flow"]["places"][0],
            json!({ "key": "fn:a/f", "name": "a/f", "detail": "2000 ids", "trouble": null })
        );
        assert_eq!((&now["timers_count"], &now["try"]), (&json!(2), &json!(null)));
        assert_eq!(
            (&now["headline"], &now["needs"]),
            (&json!("The node is starting or stopping"), &json!([]))
        );
    }

    #[test]
    fn commits_are_told_by_the_bounds_of_their_buckets() {
        let mut latency = Histogram::default();
        assert_eq!(commit(&latency), json!({ "median_ms": null, "longest_ms": null }));
        [300, 300, 300, 9_000].into_iter().for_each(|micros| latency.observe(micros));
        assert_eq!(commit(&latency), json!({ "median_ms": 0.5, "longest_ms": 10.0 }));
    }

    #[test]
    fn the_page_learns_that_the_timers_are_on_flink() {
        for (step, is_on_flink) in [("here", false), ("moved", true)] {
            let gateway = json!({ "name": "fogfun/flink", "flink": { "step": step } });
            let status = json!({ "workers": [{ "sessions": [gateway] }] }).into();
            assert_eq!(now_json(&status, &MessageCountHistory::default())["is_on_flink"], is_on_flink);
        }
    }

    #[test]
    fn a_node_that_stores_ids_or_results_does_not_wait_for_a_first_message() {
        let ids = IdCounts { by_function: [("a/f".to_owned(), 307)].into(), ..IdCounts::default() };
        let backlog = json!({ "workers": [{ "sessions": [{ "outbox_entries": 300 }] }] }).into();
        assert!(is_untouched(&Status::default(), &IdCounts::default()));
        assert!(!is_untouched(&Status::default(), &ids));
        assert!(!is_untouched(&backlog, &IdCounts::default()));
    }

    #[test]
    fn commands_name_the_data_directory() {
        let now =
            now_json(&json!({ "node": { "degraded": "lost" } }).into(), &MessageCountHistory::default());
        assert_eq!(now["data"], "/srv/fog");
        assert_eq!(now["needs"][0]["command"], "fogfun doctor --accept --data /srv/fog");
    }
}
