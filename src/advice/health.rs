//! Judges a [`Status`]: is all well, and if not, what is wrong and what should the operator do?
//!
//! The commands and the node's web page share this module, so they give the same answer. The texts say
//! *message* where the code says record, and avoid the terms epoch and egress.
//!
//! Invariants:
//! - Every problem comes with a next step.
//! - If clients cannot connect or results are not sent, the headline says so even if no rule finds the cause
//!   (`progress`). It also reports if work is late or mostly refused (`symptoms`).
//! - An outage shorter than `GRACE_MS` does not count as a problem yet, but the headline mentions it.

mod backlogs;
mod boards;
mod brokers;
mod damage;
mod declared_sessions;
mod faults;
mod flink;
mod former_sessions;
mod functions;
mod helpers;
pub mod intake;
mod listener;
pub mod obstacles;
mod pod;
mod programs;
mod progress;
mod questions;
mod schedules;
mod stalls;
mod states;
mod symptoms;

use std::collections::BTreeMap;

use boards::check_boards;
pub(super) use boards::{describe_other_key, is_stuck};
use brokers::{check_brokers, check_problems, check_subscriptions, place_of};
pub use faults::gets_copy;
use faults::{check_faults, check_other_number, has_own};
pub(super) use faults::{is_damaged, keeps_no_copy};
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::status::{ClusterStatus, HostStatus, SnapshotsStatus};
use fogfun_core::admin::wording::count;
use fogfun_core::admin::{AlarmKind, WaitingEnding};
use fogfun_core::admin::{CertificateStatus, DeadLetterKind, DeadLetterSummary, FullGroup, Platform, Status};
use fogfun_core::value::percent::percent_encoded;
use functions::{check_endpoints, check_failing, check_too_large, check_unbound};
use intake::check_intake;
use programs::check_programs;
pub use progress::results_waiting;
use serde::Serialize;

use crate::methods::only_skipping;
use crate::session_problems::in_backticks;
use crate::sites::{self, SiteHealth};

#[derive(Serialize, Debug, Clone, PartialEq, Eq)]
pub struct HealthReport {
    /// The overall verdict in one sentence, such as "All is well", without a full stop.
    pub headline: String,
    /// The problems that need attention. Those that halt the node come first, and then a missing broker.
    #[serde(rename = "needs")]
    pub problems: Vec<Problem>,
}

impl HealthReport {
    /// Whether any problem stops the node from accepting input or sending results.
    pub fn is_stalled(&self) -> bool {
        self.problems.iter().any(|problem| problem.halts)
    }
}

#[derive(Serialize, Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub kind: AlarmKind,
    /// Whether this problem stops the node from accepting input or sending results.
    pub halts: bool,
    /// What is wrong, as a sentence without a full stop. It may quote functions and devices.
    pub text: String,
    /// The end of `text`, if it only names a line of code or an endpoint.
    #[serde(skip)]
    pub detail: Option<String>,
    #[serde(skip)]
    pub printed: Option<PrintedError>,
    /// What to do, in whole sentences.
    pub advice: &'static str,
    /// When the problem began, in Unix milliseconds, if that is known.
    pub since_ms: Option<u64>,
    /// The part of the node's web page that has details: `why/<type>/<id>`, `letters` (dead letters) or
    /// `sites`.
    pub link: Option<String>,
    /// A command that shows or fixes the problem.
    pub command: Option<String>,
    /// The ingress or egress whose peer is unreachable or has the problem. In JSON, only `text` contains this
    /// name.
    #[serde(skip)]
    pub connector: Option<String>,
}

/// An error with several lines, such as a traceback, which a problem's `text` has in one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrintedError {
    /// The problem's text without the error.
    pub headline: &'static str,
    pub lines: String,
}

impl Problem {
    fn new(kind: AlarmKind, text: String, advice: &'static str) -> Self {
        Self {
            kind,
            text,
            detail: None,
            printed: None,
            advice,
            halts: false,
            since_ms: None,
            link: None,
            command: None,
            connector: None,
        }
    }

    fn with_detail(self, detail: Option<String>) -> Self {
        let Some(detail) = detail else { return self };
        Self { text: format!("{} {detail}", self.text), detail: Some(detail), ..self }
    }

    /// Returns the text without its detail.
    pub fn headline(&self) -> &str {
        if let Some(printed) = &self.printed {
            return printed.headline;
        }

        let headline = self.detail.as_ref().and_then(|detail| self.text.strip_suffix(detail));
        headline.map_or(&self.text, str::trim_end)
    }

    fn halting(self) -> Self {
        Self { halts: true, ..self }
    }

    fn with_connector(self, name: &str) -> Self {
        Self { connector: Some(name.to_owned()), ..self }
    }

    fn with_command(self, command: &str) -> Self {
        Self { command: Some(command.to_owned()), ..self }
    }

    /// Whether the problem is expected while the boards are updated one after another.
    fn is_of_update(&self) -> bool {
        matches!(self.kind, AlarmKind::TwoModules | AlarmKind::TwoPrograms)
    }

    /// Whether the problem is that a board's copy of the state is behind or damaged, or that a board accepts
    /// no clients.
    pub fn is_of_board(&self) -> bool {
        matches!(
            self.kind,
            AlarmKind::DiskFull
                | AlarmKind::ReadOnly
                | AlarmKind::WriteFailed
                | AlarmKind::BaseFull
                | AlarmKind::DiskHangs
                | AlarmKind::Degraded
                | AlarmKind::BoardAway
                | AlarmKind::BoardStuck
                | AlarmKind::BoardsMissing
                | AlarmKind::KeyGroupsStopped
                | AlarmKind::RelayFailed
        )
    }
}

/// Returns the problems that a status shows, and a headline. `wall_ms` is the current Unix time in
/// milliseconds.
pub fn judge(status: &Status, wall_ms: u64) -> HealthReport {
    let node = &status.node;
    let clock = UnixTimeConverter::new(node, wall_ms);
    let alone = ClusterStatus::default();
    let cluster = node.cluster.as_ref().unwrap_or(&alone);

    let mut problems = check_faults(cluster, &node.platform);
    // If `check_faults` has reported this board's storage fault, the same fault from `check_storage` is
    // dropped below.
    let has_own_faults = has_own(cluster);
    // Records that Kafka deleted unread (a gap) are reported by `check_gaps`, not as lost storage.
    let is_gap = status.gap().is_some_and(|text| node.degraded.as_ref() == Some(text));
    problems.extend(
        check_storage(node)
            .into_iter()
            .filter(|problem| !is_gap || problem.kind != AlarmKind::Degraded)
            .filter(|problem| {
                !has_own_faults || !matches!(problem.kind, AlarmKind::Latched | AlarmKind::Degraded)
            }),
    );

    problems.extend(brokers::check_gaps(status));
    problems.extend(damage::check_stopped_groups(status));
    problems.extend(boards::check_refused(cluster));
    problems.extend(boards::check_twins(cluster));
    problems.extend(boards::check_takeovers(cluster));
    problems.extend(boards::check_stuck(cluster));
    problems.extend(check_other_number(cluster).or_else(|| check_boards(cluster, &node.platform)));
    problems.extend(check_snapshots(node.snapshots.as_ref(), wall_ms));
    problems.extend(helpers::check_helpers(node));
    problems.extend(check_certificates(node, wall_ms));
    problems.extend(programs::check_reload(node));

    if node.serving {
        problems.extend(check_intake(status, &clock));
        problems.extend(check_brokers(status, &clock));
        problems.extend(flink::check_flink(status, &clock));
        problems.extend(check_subscriptions(status));
        problems.extend(schedules::check_schedules(status));
        problems.extend(check_problems(status, &clock));
        problems.extend(status.workers.iter().filter_map(|worker| backlogs::check_backlogs(node, worker)));
        problems.extend(listener::check_listener(status));
        problems.extend(former_sessions::check_former_sessions(node));
        problems.extend(former_sessions::check_former_outboxes(status, &clock));
        problems.extend(former_sessions::check_removed_egresses(status));

        let stalls = stalls::find(status, &clock);
        problems.extend(check_endpoints(status, &clock, &stalls));
        problems.extend(programs::check_stalls(node, &clock, &stalls));
        problems.extend(check_programs(node, &stalls));
        problems.extend(programs::check_replicas(node));
        problems.extend(programs::check_refused_call(status));
        problems.extend(check_failing(status, &clock));
        problems.extend(questions::check_questions(status, &clock));
    }

    problems.extend(obstacles::check_obstacles(cluster, &problems));
    problems.extend(obstacles::check_other_code(cluster, &node.platform));
    problems.extend(listener::check_other_users(cluster));
    problems.extend(listener::check_relays(cluster));
    problems.extend(check_dead_letters(status, &clock));
    problems.extend(status.workers.iter().flat_map(|worker| &worker.waiting_endings).map(describe_ending));
    problems.extend(check_unbound(status));
    problems.extend(check_too_large(status));
    if !status.is_on_flink() {
        problems.extend(states::check_states(status));
    }

    // These checks come last, because some of them depend on the problems found so far.
    if node.serving {
        problems.extend(progress::check_progress(status, &clock, &problems));
        problems.extend(declared_sessions::check_sites(status));
        problems.extend(symptoms::check_symptoms(status, &clock, &problems));
        problems.extend(brokers::check_lost_sessions(status, &clock));
    }

    listener::mention_qos_0(status, &mut problems);
    // Without its broker the node gets no message, which matters more than the missing board that had it.
    problems.sort_by_key(|problem| (!problem.halts, problem.kind != AlarmKind::Disconnected));
    HealthReport { headline: headline(status, cluster, &problems, &clock), problems }
}

fn headline(
    status: &Status,
    cluster: &ClusterStatus,
    problems: &[Problem],
    clock: &UnixTimeConverter,
) -> String {
    let node = &status.node;
    let serves = cluster.serves.as_deref().filter(|name| *name != THIS_BOARD);
    let (idle, but) = match serves {
        Some(name) => (format!("This board is a standby for {name}"), "but"),
        None if cluster.joins => ("This board is waiting to join the cluster".to_owned(), "and"),
        // A board that loses its majority restarts, so `starting` does not mean that all was well before.
        None if cluster.serves.is_none() && (cluster.starting || cluster.majority > 0) => {
            ("This board has not found an active board, and is looking for the others".to_owned(), "but")
        }
        None => ("The node is starting or stopping".to_owned(), "and"),
    };

    // A node is waiting for its first message if it has committed nothing and its listener has received
    // nothing. Both are checked, because records between the listener's clients cause no commit.
    let is_new = node.control.as_ref().is_some_and(|control| control.epoch_committed == 0)
        && status.listener().is_none_or(|listener| listener.received == 0);
    let holds_timers = status.workers.iter().any(|worker| worker.timers_held);
    let summary = match problems.len() {
        0 if !node.serving => return idle,
        0 if holds_timers => return "Running, but timers are held until the node has caught up".to_owned(),
        0 if is_new => {
            return "Running, and waiting for a first message".to_owned();
        }
        0 => match (failing_function(status), awaited(status, clock)) {
            (Some(function_type), _) => format!("the calls of {function_type} fail"),
            (None, Some(what)) => return format!("Running, and waiting for {what}"),
            (None, None) => return "All is well".to_owned(),
        },
        _ if problems.iter().all(Problem::is_of_update) => {
            "the boards run different code, as they do during an update".to_owned()
        }
        1 => "1 problem needs attention".to_owned(),
        count => format!("{count} problems need attention"),
    };
    let summary = if holds_timers { format!("{summary}, and timers are held") } else { summary };

    match problems.first() {
        Some(first) if first.halts => format!("Stalled: {summary}"),
        _ if !node.serving => format!("{idle}, {but} {summary}"),
        _ => format!("Running, but {summary}"),
    }
}

/// Returns a function that answers every message with an error, also if that is too recent to be a problem.
fn failing_function(status: &Status) -> Option<&str> {
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let mut answering = endpoints.filter(|endpoint| endpoint.down_since_ms.is_none());
    answering.find_map(|endpoint| Some(endpoint.failing.first()?.function_type.as_str()))
}

/// Describes what the node is waiting for, if the wait is still too short to count as a problem.
fn awaited(status: &Status, clock: &UnixTimeConverter) -> Option<String> {
    let is_late = |since| clock.age_ms(since) >= LATE_AFTER_MS;
    let mut endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let endpoint = endpoints.find(|endpoint| {
        endpoint.down_since_ms.is_some() || endpoint.unanswered_since_ms.is_some_and(is_late)
    });
    let board = || status.node.cluster.as_ref()?.away.first();
    let silent = || status.connectors().find(|connector| connector.silent_since_ms.is_some_and(is_late));
    let away = || status.connectors().find(|connector| !connector.is_connected());
    let behind = || status.functions().find(|function| function.lag_seconds.saturating_mul(1000) >= GRACE_MS);
    let retried = || status.functions().find(|it| it.ids_failing > 0 && it.num_backlog > 0);
    let skipping =
        || sites::summarise(status)?.into_iter().find(|site| site.health() == SiteHealth::Skipping);
    let unreceived = || status.listener()?.sites.as_ref()?.awaited_topic.as_deref().map(in_backticks);
    let moving = status.flink().filter(|flink| !flink.is_here() && !flink.has_moved());
    let unheard = || status.flink().filter(|flink| flink.has_moved() && flink.round_trip_ms.is_none());

    moving
        .map(|_| "the move to Flink".to_owned())
        .or_else(|| status.migration().map(|migration| format!("`{}`", migration.command)))
        .or_else(|| endpoint.map(|endpoint| format!("an answer from {}", endpoint.url)))
        .or_else(|| retried().map(|function| format!("{} to retry a failed message", function.function_type)))
        .or_else(|| behind().map(|function| format!("{} to catch up", function.function_type)))
        .or_else(|| silent().map(|connector| format!("an answer from {}", place_of(connector))))
        .or_else(|| away().map(|connector| format!("a connection to {}", place_of(connector))))
        .or_else(|| unheard().map(|_| "an answer from Flink".to_owned()))
        .or_else(|| progress::awaited(status, clock))
        .or_else(|| board().map(|board| format!("a connection to the board {board}")))
        .or_else(|| {
            unreceived()
                .map(|topic| format!("a former subscriber of {topic} to return before its results are lost"))
        })
        .or_else(|| only_skipping(status).map(|method| format!("a record that {method} does not skip")))
        .or_else(|| {
            skipping()
                .map(|site| format!("a record of the site {} that is not skipped", in_backticks(site.name)))
        })
}

fn check_storage(node: &HostStatus) -> Vec<Problem> {
    let mut problems = Vec::new();
    let control = node.control.as_ref();
    if let Some(why) = node.write_blocked() {
        let text = format!("Cannot write to storage: {}", short(why));
        let advice = "Check whether the disk is full, read-only or broken. The node retries. Until it \
            succeeds, brokers or devices must keep their messages, and QoS 0 messages may be lost.";
        problems.push(Problem {
            command: kernel_log(&node.platform),
            ..Problem::new(AlarmKind::Latched, text, advice).halting()
        });
    }

    let is_full = control.is_some_and(|control| control.log_full);
    if let Some(why) = control.and_then(|control| control.not_folded.as_ref()) {
        let text = format!("The write-ahead log keeps growing, because it cannot be compacted: {why}");
        let advice = "Nothing is lost, but the node stops accepting messages when the log is full.";
        problems.push(Problem {
            halts: is_full,
            ..Problem::new(AlarmKind::NotFolded, text, advice).with_command("fogfun doctor")
        });
    } else if is_full {
        let text = "Storage cannot keep up with incoming messages".to_owned();
        let advice = "The node resumes by itself. If this happens often, use a faster SD card or an SSD.";
        problems.push(Problem::new(AlarmKind::LogFull, text, advice).halting().with_command("fogfun doctor"));
    }

    if let Some(problem) = faults::check_own_damage(node) {
        problems.push(problem);
    } else if let Some(lost) = &node.degraded {
        let text = format!("Storage has lost data: {}", short(lost));
        let advice = "Look for missing or outdated states, and replace the disk. Then restore a snapshot, or \
                      accept the loss with this command.";
        problems.push(Problem::new(AlarmKind::Degraded, text, advice).with_command("fogfun doctor --accept"));
    }
    problems
}

fn check_certificates(node: &HostStatus, wall_ms: u64) -> impl Iterator<Item = Problem> {
    let warnings = node.certificates.iter().filter_map(move |certificate| certificate.warning(wall_ms));
    warnings.map(|text| Problem::new(AlarmKind::CertificateExpires, text, CertificateStatus::ADVICE))
}

/// Returns the command that shows a disk's errors in the kernel log; `None` in a container, which lacks it.
fn kernel_log(platform: &Platform) -> Option<String> {
    (!platform.is_contained()).then(|| "journalctl -k".to_owned())
}

/// Judges scheduled snapshots by their age too, because one that hangs reports no error.
fn check_snapshots(snapshots: Option<&SnapshotsStatus>, wall_ms: u64) -> Option<Problem> {
    let &SnapshotsStatus { every_ms, age_ms, ref error } = snapshots?;
    let error = error.as_deref().unwrap_or_default();
    let is_late = age_ms > every_ms.saturating_mul(2).saturating_add(SNAPSHOT_LASTS_MS);
    let text = because("The scheduled snapshot was not written".to_owned(), error);
    let advice =
        "Check that the destination is reachable and has free space. The node keeps running, and retries.";
    let since_ms = Some(wall_ms.saturating_sub(age_ms));
    (is_late || !error.is_empty())
        .then(|| Problem { since_ms, ..Problem::new(AlarmKind::SnapshotFailed, text, advice) })
}

/// Returns one problem per group of dead letters, summed over the workers.
fn check_dead_letters(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut groups = BTreeMap::<(&str, &str), DeadLetterSummary>::new();
    let newest_ms = |group: &DeadLetterSummary| group.newest.as_ref().map(|newest| newest.at_ms);
    for group in status.dead_letters().filter(|group| !group.is_quiet()) {
        let sum = groups.entry((&group.of, &group.kind)).or_default();
        sum.letters += group.letters;
        sum.dropped += group.dropped;
        if group.full.is_some() && matches!(sum.full, None | Some(FullGroup::Filling)) {
            sum.full.clone_from(&group.full);
        }
        sum.first_at_ms = earlier(sum.first_at_ms, group.first_at_ms);
        if newest_ms(sum) < newest_ms(group) {
            sum.newest.clone_from(&group.newest);
        }
    }
    let with_letters = groups.iter().filter(|(_, group)| group.letters > 0);
    let problems = with_letters.map(|((of, kind), group)| describe_group(of, kind, group, clock));

    // The page cannot show the calls of a function on Flink.
    if status.is_on_flink() {
        return problems.map(|problem| Problem { link: Some("letters".to_owned()), ..problem }).collect();
    }
    problems.collect()
}

fn describe_ending(WaitingEnding { address, letter }: &WaitingEnding) -> Problem {
    let text = format!("{address} has ended, but waits for a continuation that is a dead letter");
    let advice = "Its windows and `on_forget` run once that has succeeded, so fix the cause and retry it. If you \
                  drop it instead, they run without it. Later objects of that id do not wait.";
    let problem = Problem::new(AlarmKind::DeadLetter, text, advice);
    Problem {
        link: Some("letters".to_owned()),
        ..problem.with_command(&format!("fogfun dlq retry {letter}"))
    }
}

/// Describes one group of dead letters. `of` is their function, ingress or egress. `kind` is the kind of
/// their reason, and is empty for a function.
fn describe_group(of: &str, kind: &str, group: &DeadLetterSummary, clock: &UnixTimeConverter) -> Problem {
    let is_function = kind.is_empty();
    let newest = group.newest.as_ref();
    let messages = if group.letters == 1 { "message" } else { "messages" };
    let mut summary = if is_function {
        format!("{of} could not handle {} {messages}", group.letters)
    } else {
        format!("{} of {of}", count(group.letters, "dead letter"))
    };
    if group.dropped > 0 {
        summary.push_str(&format!(" and {} dropped, because there were too many", group.dropped));
    }
    if group.letters > 1 && newest.is_some() {
        summary.push_str("; the last one");
    }

    let reason = newest.map_or(kind, |newest| &newest.reason);
    let failure = newest.and_then(|newest| newest.failure.clone()).unwrap_or_else(|| Failure::new(reason));
    let cause = match newest.and_then(|newest| newest.topic.as_ref()) {
        Some(topic) if !is_function => format!("{topic}: {}", failure.cause),
        _ => failure.cause,
    };

    let has_expired = kind == DeadLetterKind::Expired.as_str();
    let is_reused = kind == DeadLetterKind::Reused.as_str();
    let halts = group.full == Some(FullGroup::Waits);
    let (which, link) = if is_function {
        let id = percent_encoded(newest.map_or("", |newest| &newest.id));
        (format!("--type {of}"), format!("why/{of}/{id}"))
    } else if is_reused {
        // The list must show all that the advised retry sends, which includes other ingresses.
        (format!("--reason {kind}"), "letters".to_owned())
    } else {
        (format!("--id {of} --reason {kind}"), "letters".to_owned())
    };
    let problem = Problem {
        kind: AlarmKind::DeadLetter,
        halts,
        text: followed_by(summary, &short_with_remedy(&cause)),
        detail: None,
        printed: None,
        advice: match (halts, is_function) {
            (true, _) if has_expired => {
                "The node is not accepting messages until there are fewer dead letters. Fix the cause, and \
                 retry the results that belong to a history, such as readings. Drop outdated set points and \
                 commands, because a retry would send them last."
            }
            (false, _) if has_expired => {
                "Fix the cause, and retry the results that belong to a history, such as readings. Drop \
                 outdated set points and commands, because a retry would send them last."
            }
            (true, _) if is_reused => {
                "The node is not accepting messages until there are fewer dead letters. They may come from \
                 several devices, so list them first. If each device's counter has restarted, or its id is \
                 constant, run `fogfun dlq retry --reason reused --yes`. If some are repeats with a new time, \
                 drop those by their keys before that."
            }
            (false, _) if is_reused => {
                "They may come from several devices, so list them first. If each device's counter has \
                 restarted, or its id is constant, all are new records: run \
                 `fogfun dlq retry --reason reused --yes`, and let the devices send random ids. If some are \
                 repeats with a new time, drop those by their keys before that."
            }
            (true, _) => {
                "The node is not accepting messages until there are fewer dead letters. Fix the cause, then \
                 retry or drop them."
            }
            (false, true) => "Fix the cause and retry, or drop the messages if they are bad or late.",
            (false, false) if group.letters == 1 => "Fix the cause, then retry or drop it.",
            (false, false) => "Fix the cause, then retry or drop them.",
        },
        since_ms: group.first_at_ms.and_then(|first| clock.wall(first)),
        link: Some(link),
        command: Some(format!("fogfun dlq list {which}")),
        connector: None,
    };
    let mut problem = problem.with_detail(failure.detail);
    if group.full == Some(FullGroup::Filling) {
        problem.detail = None;
        problem.text.push_str(
            " (dead letters fill half of their share of storage; `base_bytes` in the board profile raises it)",
        );
    }
    problem
}

/// Whether this board is a voter. A board that joins becomes one when it has a copy of the state.
pub fn has_vote(cluster: &ClusterStatus) -> bool {
    cluster.boards.iter().any(|board| board.name == THIS_BOARD)
}

/// Converts the node's own millisecond counter (runtime time) to Unix time.
struct UnixTimeConverter {
    runtime_ms: u64,
    wall_ms: u64,
    /// Earlier runtime times cannot be converted, because they may not count the time that the board was off.
    known_from_ms: u64,
}

impl UnixTimeConverter {
    fn new(node: &HostStatus, wall_ms: u64) -> Self {
        let runtime_ms = node.runtime_ms;
        let is_late = node.control.as_ref().is_some_and(|control| control.late_downtime_ms > 0);
        let is_counted = node.is_clock_proven() && !is_late;
        let known_from_ms = if is_counted { 0 } else { runtime_ms.saturating_sub(node.uptime_ms) };
        Self { runtime_ms, wall_ms, known_from_ms }
    }

    fn age_ms(&self, at_ms: u64) -> u64 {
        self.runtime_ms.saturating_sub(at_ms)
    }

    fn wall(&self, at_ms: u64) -> Option<u64> {
        (at_ms >= self.known_from_ms).then(|| self.wall_ms.saturating_sub(self.age_ms(at_ms)))
    }
}

/// The name under which a board lists itself among the boards in its status.
pub const THIS_BOARD: &str = "this board";
/// How long an outage lasts before it is reported. A broker's restart takes less.
const GRACE_MS: u64 = 5_000;
/// How long a call may stay unanswered before it is reported. Its timeout may be minutes.
const HANGS_AFTER_MS: u64 = 10_000;
/// How long a call may stay unanswered before the headline mentions it. Most take milliseconds.
const LATE_AFTER_MS: u64 = 1_000;
/// How long a snapshot may take before it is reported.
const SNAPSHOT_LASTS_MS: u64 = 600_000;
/// The longest quoted reason, in characters: two lines of a terminal.
const REASON_CHARS_MAX: usize = 160;
/// How many characters at the end of a function's error are kept when it is shortened, because a remedy may
/// be there. The remedy for a changed struct has about 100.
const REMEDY_CHARS_MAX: usize = 160;

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

fn because(what: String, why: &str) -> String {
    followed_by(what, &short(why))
}

fn followed_by(what: String, why: &str) -> String {
    if why.is_empty() { what } else { format!("{what}: {why}") }
}

fn short(reason: &str) -> String {
    let reason = reason.trim_end_matches('.');
    match reason.char_indices().nth(REASON_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &reason[..end]),
        None => reason.to_owned(),
    }
}

/// Shortens a function's error in the middle, because it may end with a remedy or with the line that failed.
fn short_with_remedy(error: &str) -> String {
    let error = error.trim_end_matches('.');
    let remedy_start = error.char_indices().nth_back(REMEDY_CHARS_MAX - 1).map_or(0, |(start, _)| start);
    match error.char_indices().nth(REASON_CHARS_MAX) {
        Some((end, _)) if end < remedy_start => format!("{}…{}", &error[..end], &error[remedy_start..]),
        _ => error.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::{
        ConnectorStatus, EndpointStatus, FunctionStatus, NewestDeadLetter, NodeStatus, WorkerStatus,
    };
    use serde_json::json;

    use super::*;

    const WALL_MS: u64 = 1_700_000_000_000;

    /// Judges a node that has run for 1,000 s and committed something.
    fn judged(control: NodeStatus, workers: Vec<WorkerStatus>) -> HealthReport {
        let control = NodeStatus { epoch_committed: 7, clock: "proven".into(), ..control };
        let node = json!({ "serving": true, "runtime_ms": 1_000_000, "control": control, "store": {} });
        judge(&json!({ "node": node, "workers": workers }).into(), WALL_MS)
    }

    #[test]
    fn a_method_that_has_only_skipped_records_is_in_the_headline_but_is_not_a_problem() {
        let with = |has_taken_record: bool| {
            let mut method = json!({ "function_type": "a/f", "name": "m", "skipped": 9 });
            method["has_taken_record"] = has_taken_record.into();
            let worker = serde_json::from_value(json!({ "endpoints": [{ "methods": [method] }] })).unwrap();
            judged(NodeStatus::default(), vec![worker]).headline
        };
        assert_eq!(with(false), "Running, and waiting for a record that `m` of a/f does not skip");
        assert_eq!(with(true), "All is well");
    }

    #[test]
    fn messages_that_wait_for_a_retry_are_in_the_headline() {
        let function = FunctionStatus {
            function_type: "a/f".to_owned(),
            ids_failing: 3,
            num_backlog: 5,
            ..Default::default()
        };
        let worker = WorkerStatus { functions: vec![function], ..WorkerStatus::default() };
        let headline = judged(NodeStatus::default(), vec![worker]).headline;
        assert_eq!(headline, "Running, and waiting for a/f to retry a failed message");
    }

    #[test]
    fn held_timers_are_in_the_headline() {
        let mut worker = WorkerStatus { timers_held: true, ..WorkerStatus::default() };
        let headline = judged(NodeStatus::default(), vec![worker.clone()]).headline;
        assert_eq!(headline, "Running, but timers are held until the node has caught up");
        worker.dead_letter_piles.push(group("a/f", "", 1, "a bug", 5_000));
        let headline = judged(NodeStatus::default(), vec![worker]).headline;
        assert_eq!(headline, "Running, but 1 problem needs attention, and timers are held");
    }

    fn connector(name: &str, connection: &str, away_since_ms: Option<u64>) -> ConnectorStatus {
        ConnectorStatus {
            name: name.to_owned(),
            broker: "attic:1883".to_owned(),
            connection: connection.into(),
            away_since_ms,
            last_error: Some("10.0.0.7:1883: Connection refused (os error 111)".to_owned()),
            ..ConnectorStatus::default()
        }
    }

    #[test]
    fn dead_letters_that_fill_half_of_their_share_name_the_setting() {
        let text = |full| {
            let pile = DeadLetterSummary { full, ..group("a/f", "", 7, "why", 5_000) };
            let worker = WorkerStatus { dead_letter_piles: vec![pile], ..Default::default() };
            judged(NodeStatus::default(), vec![worker]).problems.remove(0).text
        };
        assert!(text(Some(FullGroup::Filling)).contains("half of their share of storage; `base_bytes`"));
        assert!(!text(None).contains("base_bytes"));
    }

    fn group(of: &str, kind: &str, letters: u64, reason: &str, at_ms: u64) -> DeadLetterSummary {
        let topic = (!kind.is_empty()).then(|| "home/attic".to_owned());
        let newest = NewestDeadLetter {
            id: "a b/c".to_owned(),
            topic,
            reason: reason.to_owned(),
            failure: None,
            at_ms,
        };
        DeadLetterSummary {
            of: of.to_owned(),
            kind: kind.to_owned(),
            letters,
            first_at_ms: Some(at_ms - 1_000),
            newest: Some(newest),
            ..DeadLetterSummary::default()
        }
    }

    fn texts(report: &HealthReport) -> Vec<&str> {
        report.problems.iter().map(|problem| &problem.text[..]).collect()
    }

    #[test]
    fn nothing_to_do_needs_no_words() {
        let well =
            WorkerStatus { connectors: vec![connector("a/in", "connected", None)], ..Default::default() };
        let report = judged(NodeStatus::default(), vec![well]);
        assert_eq!(report, HealthReport { headline: "All is well".to_owned(), problems: Vec::new() });
        let new = json!({ "node": { "serving": true, "control": NodeStatus::default() } });
        assert_eq!(judge(&new.into(), 0).headline, "Running, and waiting for a first message");
        assert_eq!(judge(&Status::default(), 0).headline, "The node is starting or stopping");
    }

    #[test]
    fn a_broker_is_told_once_and_not_for_a_moment() {
        let away = |since| {
            let connectors = ["a/in", "a/out"].map(|name| connector(name, "waiting", Some(since)));
            judged(
                NodeStatus::default(),
                vec![WorkerStatus { connectors: connectors.into(), ..Default::default() }],
            )
        };
        assert_eq!(away(999_000).problems, []);
        assert_eq!(away(999_000).headline, "Running, and waiting for a connection to attic:1883");
        let report = away(940_000);
        assert_eq!(report.headline, "Running, but 1 problem needs attention");
        assert_eq!(texts(&report), ["There is no connection to the broker attic:1883: Connection refused"]);
        assert_eq!(report.problems[0].since_ms, Some(WALL_MS - 60_000));
    }

    #[test]
    fn a_missing_broker_comes_before_the_missing_board() {
        let boards =
            json!([{ "name": THIS_BOARD }, { "name": "cellar" }, { "name": "attic", "away_ms": 60_000 }]);
        let cluster = json!({ "serves": THIS_BOARD, "majority": 2, "boards": boards, "away": ["attic"] });
        let node = json!({ "serving": true, "runtime_ms": 1_000_000, "cluster": cluster });
        let mut status = Status::from(json!({ "node": node }));
        let connectors = vec![connector("a/in", "waiting", Some(940_000))];
        status.workers.push(WorkerStatus { connectors, ..Default::default() });

        let report = judge(&status, WALL_MS);
        let kinds: Vec<_> = report.problems.iter().map(|problem| problem.kind).collect();
        assert_eq!(kinds, [AlarmKind::Disconnected, AlarmKind::BoardAway]);
    }

    #[test]
    fn a_lost_session_is_reported_with_its_period_for_an_hour_and_is_not_a_stall() {
        let at = |runtime_ms: u64, from_ms: Option<u64>| {
            let sessions = [40_000, 50_000].map(|until_ms| {
                let lost = json!({ "from_ms": from_ms, "until_ms": until_ms });
                json!({ "broker": "attic:1883", "connection": "connected", "lost_session": lost })
            });
            let node = json!({ "serving": true, "runtime_ms": runtime_ms, "uptime_ms": runtime_ms });
            judge(&json!({ "node": node, "workers": [{ "sessions": sessions }] }).into(), WALL_MS)
        };
        let report = at(60_000, Some(5_000));
        assert_eq!(report.headline, "Running, but 1 problem needs attention");
        assert!(texts(&report)[0].ends_with("missing for a period of 45 seconds"), "{report:?}");
        assert_eq!(report.problems[0].since_ms, Some(WALL_MS - 55_000));
        assert!(texts(&at(60_000, None))[0].ends_with("downtime, and until 10 seconds ago"));
        assert_eq!(at(3_649_999, None).problems[0].kind, "session-lost");
        assert_eq!(at(3_650_000, None).headline, "All is well");
    }

    #[test]
    fn advice_spells_a_setting_for_module_yaml_and_for_classes() {
        let away = connector("a/out", "waiting", Some(940_000));
        let away = ConnectorStatus { peer: Some("attic:80".to_owned()), is_on_demand: true, ..away };
        let worker = WorkerStatus { connectors: vec![away], ..WorkerStatus::default() };
        let report = judged(NodeStatus::default(), vec![worker]);
        let advice = &report.problems[0].advice;
        assert!(advice.contains("`giveUpAfter`") && advice.contains("`give_up_after`"), "{advice}");
    }

    #[test]
    fn an_egress_is_not_told_to_set_the_expiry_that_it_has() {
        for has_expiry in [false, true] {
            let egress = json!({
                "name": "a/out", "peer": "attic:80", "connection": "waiting", "away_since_ms": 1,
                "is_on_demand": true, "has_expiry": has_expiry, "backlog_percent": 50,
                "problems": [{ "kind": "http-held" }, { "kind": "http-failing" }],
            });
            let worker = serde_json::from_value(json!({ "sessions": [egress] })).unwrap();
            let problems = judged(NodeStatus::default(), vec![worker]).problems;

            let sets_it = |it: &&Problem| it.advice.contains("`giveUpAfter`") && !it.advice.contains("lower");
            assert_eq!(
                problems.iter().filter(sets_it).count(),
                if has_expiry { 0 } else { 4 },
                "{problems:?}"
            );
        }
    }

    #[test]
    fn a_broker_that_is_connected_and_silent_is_not_well() {
        let silent = |since| {
            let connector =
                ConnectorStatus { silent_since_ms: Some(since), ..connector("a/out", "connected", None) };
            judged(
                NodeStatus::default(),
                vec![WorkerStatus { connectors: vec![connector], ..Default::default() }],
            )
        };
        assert_eq!(silent(999_900).headline, "All is well");
        assert_eq!(silent(998_000).headline, "Running, and waiting for an answer from attic:1883");
        assert_eq!(texts(&silent(990_000)), ["The broker attic:1883 is connected, but does not answer"]);
    }

    #[test]
    fn a_node_that_keeps_reconnecting_is_not_well() {
        let connected = |count, first_ms, last_ms| {
            let series = json!({ "count": count, "first_ms": first_ms, "last_ms": last_ms });
            let session =
                json!({ "broker": "attic:1883", "connection": "connected", "reconnections": series });
            let node = json!({ "serving": true, "runtime_ms": 1_000_000, "uptime_ms": 1_000_000 });
            judge(&json!({ "node": node, "workers": [{ "sessions": [session] }] }).into(), WALL_MS)
        };
        let text = "The node keeps reconnecting to the broker attic:1883, 230 times so far";
        assert_eq!(texts(&connected(230, 940_000, 999_900)), [text]);
        assert_eq!(connected(4, 980_000, 999_900).problems, []);
        assert_eq!(connected(9, 998_000, 999_900).problems, []);
        assert_eq!(connected(230, 900_000, 960_000).problems, []);
    }

    #[test]
    fn the_headline_names_a_function_whose_messages_have_waited_for_seconds() {
        let behind = |lag_seconds| {
            let function = FunctionStatus {
                function_type: "a/f".to_owned(),
                num_backlog: 500,
                lag_seconds,
                ..Default::default()
            };
            judged(
                NodeStatus::default(),
                vec![WorkerStatus { functions: vec![function], ..Default::default() }],
            )
        };
        assert_eq!(behind(4).headline, "All is well");
        assert_eq!(behind(5).headline, "Running, and waiting for a/f to catch up");
        assert_eq!(behind(250).problems, [], "a backlog may be draining");
    }

    #[test]
    fn a_broker_that_refuses_is_not_one_that_is_away() {
        let refused = ConnectorStatus {
            last_error: Some("the broker says 0x87, not authorized".to_owned()),
            is_refused: true,
            ..connector("a/in", "waiting", Some(0))
        };
        let deaf = ConnectorStatus {
            subscriptions_refused: vec!["home/+/door".to_owned()],
            ..connector("a/doors", "connected", None)
        };
        let worker = WorkerStatus { connectors: vec![refused, deaf], ..Default::default() };
        let report = judged(NodeStatus::default(), vec![worker]);
        assert_eq!(
            texts(&report),
            [
                "There is no connection to the broker attic:1883: the broker says 0x87, not authorized",
                "The broker attic:1883 does not let a/doors subscribe to home/+/door"
            ]
        );
        assert!(report.problems[0].advice.starts_with("Check the user name and password."));
    }

    #[test]
    fn the_advice_for_a_broker_follows_the_kind_of_its_error_and_not_the_wording() {
        let advice = |connector| {
            let worker = WorkerStatus { connectors: vec![connector], ..Default::default() };
            judged(NodeStatus::default(), vec![worker]).problems[0].advice
        };
        let away = connector("a/in", "waiting", Some(0));
        assert!(advice(ConnectorStatus { has_tls_failed: true, ..away.clone() }).contains("certificate"));
        let clone = ConnectorStatus { is_refused: true, is_id_refused: true, ..away.clone() };
        assert!(advice(clone).contains("stop one"));
        let last_error = Some("the broker says TLS: no".to_owned());
        assert_eq!(advice(ConnectorStatus { last_error, ..away.clone() }), advice(away));
    }

    #[test]
    fn the_advice_for_one_dead_letter_is_in_the_singular() {
        let dead_letter_piles = vec![group("a/in", "not-number", 1, "why", 5_000)];
        let worker = WorkerStatus { dead_letter_piles, ..Default::default() };
        let report = judged(NodeStatus::default(), vec![worker]);
        assert_eq!(texts(&report), ["1 dead letter of a/in: home/attic: why"]);
        assert_eq!(report.problems[0].advice, "Fix the cause, then retry or drop it.");
    }

    #[test]
    fn the_advice_for_expired_results_keeps_a_history_and_drops_set_points() {
        for full in [None, Some(FullGroup::Waits)] {
            let expired = DeadLetterSummary { full, ..group("a/out", "expired", 7, "why", 5_000) };
            let worker = WorkerStatus { dead_letter_piles: vec![expired], ..Default::default() };
            let advice = judged(NodeStatus::default(), vec![worker]).problems[0].advice;
            assert!(advice.contains("retry the results that belong to a history"), "{advice}");
            assert!(advice.contains("Drop outdated set points"), "{advice}");
        }
    }

    #[test]
    fn dead_letters_of_all_workers_are_one_need_with_the_newest_reason() {
        let of = |piles| WorkerStatus { dead_letter_piles: piles, ..Default::default() };
        let workers = vec![
            of(vec![
                group("a/in", "not-number", 2, "`x` is no number", 500_000),
                group("a/bill", "", 1, "no price", 400_000),
            ]),
            of(vec![group("a/in", "not-number", 5, "`y` is no number", 600_000)]),
        ];
        let several = judged(NodeStatus::default(), vec![of(vec![group("a/f", "", 2, "too hot", 5_000)])]);
        assert_eq!(texts(&several), ["a/f could not handle 2 messages; the last one: too hot"]);
        let report = judged(NodeStatus::default(), workers);
        assert_eq!(report.headline, "Running, but 2 problems need attention");
        assert_eq!(
            texts(&report),
            [
                "a/bill could not handle 1 message: no price",
                "7 dead letters of a/in; the last one: home/attic: `y` is no number"
            ]
        );
        let [bill, readings] = &report.problems[..] else { panic!("{report:?}") };
        assert_eq!(bill.link.as_deref(), Some("why/a/bill/a%20b%2Fc"));
        assert_eq!(bill.command.as_deref(), Some("fogfun dlq list --type a/bill"));
        assert_eq!(readings.command.as_deref(), Some("fogfun dlq list --id a/in --reason not-number"));
        assert_eq!(readings.since_ms, Some(WALL_MS - 501_000), "the first of them");
    }

    #[test]
    fn a_late_reading_is_to_be_dropped() {
        let reason = "the reading of 08:00 is late, and no retry can count it: `w` has closed the window";
        let dead_letter_piles = vec![group("a/f", "", 1, reason, 5_000)];
        let worker = WorkerStatus { dead_letter_piles, ..Default::default() };
        let advice = judged(NodeStatus::default(), vec![worker]).problems[0].advice;
        assert!(advice.ends_with("drop the messages if they are bad or late."), "{advice}");
    }

    #[test]
    fn only_a_machine_is_sent_to_its_journal() {
        let command = |platform: &str| {
            let node = json!({ "platform": platform, "control": { "latched": "no space" } });
            judge(&json!({ "node": node }).into(), 0).problems.remove(0).command
        };
        assert_eq!(command("machine").as_deref(), Some("journalctl -k"));
        assert_eq!([command("container"), command("pod")], [None, None]);
    }

    #[test]
    fn a_long_reason_of_a_dead_letter_keeps_its_remedy() {
        let text = |reason: &str| {
            let dead_letter_piles = vec![group("a/f", "", 1, reason, 5_000)];
            let worker = WorkerStatus { dead_letter_piles, ..Default::default() };
            judged(NodeStatus::default(), vec![worker]).problems.remove(0).text
        };
        let remedy = "; if its struct has changed, use serde's `default` or `alias`, or name the earlier form in `json_value!`";
        let long = format!("state `s`: {}{remedy}", "ü".repeat(150));
        assert_eq!(text(&long), format!("a/f could not handle 1 message: {long}"));

        let huge = format!("state `s`: {}{remedy}", "ü".repeat(5_000));
        let shortened = text(&huge);
        assert!(shortened.starts_with("a/f could not handle 1 message: state `s`: ü"), "{shortened}");
        assert!(shortened.contains("ü…ü") && shortened.ends_with(remedy), "{shortened}");
        assert!(shortened.chars().count() < 400, "{shortened}");

        let call = "a/f/1 at http://b/f, attempt 3";
        let mut letters = group("a/f", "", 1, &huge, 9_000);
        letters.newest.as_mut().unwrap().failure = Some(Failure::new(&huge).with_detail(call));
        let worker = WorkerStatus { dead_letter_piles: vec![letters], ..Default::default() };
        let problem = judged(NodeStatus::default(), vec![worker]).problems.remove(0);
        assert_eq!((problem.headline(), &problem.text), (&shortened[..], &format!("{shortened} ({call})")));
    }

    #[test]
    fn snapshots_that_fail_or_never_end_are_told() {
        let of = |age_ms: u64, error: Option<&str>| {
            let snapshots = json!({ "every_ms": 3_600_000, "age_ms": age_ms, "error": error });
            judge(&json!({ "node": { "snapshots": snapshots } }).into(), WALL_MS).problems
        };
        assert_eq!(of(7_000_000, None), []);
        assert_eq!(of(8_000_000, None)[0].since_ms, Some(WALL_MS - 8_000_000));
        assert_eq!(
            of(0, Some("/nas: no space"))[0].text,
            "The scheduled snapshot was not written: /nas: no space"
        );
    }

    #[test]
    fn a_time_before_the_start_is_known_only_by_a_proven_clock() {
        let at = |clock: &str, at_ms| {
            let node = json!({ "runtime_ms": 9_000, "uptime_ms": 2_000, "control": { "clock": clock } });
            UnixTimeConverter::new(&Status::from(json!({ "node": node })).node, WALL_MS).wall(at_ms)
        };
        assert_eq!(at("proven", 6_000), Some(WALL_MS - 3_000));
        assert_eq!([at("unproven", 7_000), at("unproven", 6_999)], [Some(WALL_MS - 2_000), None]);
    }

    #[test]
    fn what_halts_the_node_comes_first() {
        let full =
            DeadLetterSummary { full: Some("waits".into()), ..group("a/in", "not-json", 1000, "no", 9_000) };
        let endpoint = EndpointStatus {
            url: "http://b/f".to_owned(),
            down_since_ms: Some(0),
            last_failure: Some(Failure::new("refused: no")),
            ..Default::default()
        };
        let worker = WorkerStatus {
            endpoints: vec![endpoint],
            dead_letter_piles: vec![full],
            messages_unbound: vec![("a/old".to_owned(), 3)],
            ..Default::default()
        };
        let report = judged(NodeStatus::default(), vec![worker]);
        assert_eq!(report.headline, "Stalled: 3 problems need attention");
        assert_eq!(report.problems[0].kind, "dead-letter");
        assert_eq!(report.problems[1].text, "Functions do not answer: refused: no (at http://b/f)");
        let write_blocked = NodeStatus { write_blocked: Some("no space".to_owned()), ..Default::default() };
        assert_eq!(judged(write_blocked, Vec::new()).headline, "Stalled: 1 problem needs attention");
    }

    #[test]
    fn a_function_that_has_just_begun_to_raise_is_not_said_to_lack_an_answer() {
        let headline = |down_since_ms: Option<u64>| {
            let failing = json!([{ "function_type": "a/f", "since_ms": 999_000 }]);
            let endpoint = json!({ "url": "`f.py`", "failing": failing, "down_since_ms": down_since_ms });
            let endpoints = vec![serde_json::from_value(endpoint).unwrap()];
            judged(NodeStatus::default(), vec![WorkerStatus { endpoints, ..Default::default() }]).headline
        };
        assert_eq!(headline(None), "Running, but the calls of a/f fail");
        assert_eq!(headline(Some(999_000)), "Running, and waiting for an answer from `f.py`");
    }

    #[test]
    fn an_endpoint_that_hangs_is_reported_before_its_calls_time_out() {
        let after = |since_ms| {
            let url = "`f.py`".to_owned();
            let unanswered_since_ms = Some(since_ms);
            let unanswered = Some("a/f/x".to_owned());
            let endpoints =
                vec![EndpointStatus { url, unanswered_since_ms, unanswered, ..Default::default() }];
            judged(NodeStatus::default(), vec![WorkerStatus { endpoints, ..Default::default() }])
        };
        assert_eq!(after(999_500).headline, "All is well");
        assert_eq!(after(999_000).headline, "Running, and waiting for an answer from `f.py`");
        assert_eq!(after(991_000).problems, []);
        assert_eq!(after(990_000).problems[0].kind, "endpoint-slow");
        assert_eq!(texts(&after(990_000)), ["a/f/x has not answered a call yet (at `f.py`)"]);
    }
}
