//! Judges a new version by its first calls, against the last version that has worked. It is pure.
//!
//! A failure is new unless the function failed in the same way before. Failures are compared by their
//! [site](Failure::site), so a device that keeps sending bad data does not fail each update.
//!
//! An output to a function or a URL is judged like a function. So a database that is down does not fail an
//! update if the last working version has met the same error.
//!
//! A function that gets no call during the watch is judged later: the boards keep the baseline against which
//! their version passed, and the next run of `deploy` compares the calls made since then with it.
//!
//! | a new version does not work if it | and the last one that has worked |
//! |---|---|
//! | has a function or an output that fails | had no failure at that site |
//! | has a call without an answer after 30 s, in a function that has completed none | had no failure there |
//! | lacks a connection | had all its connections |
//! | gets no call for 30 s | was busy: it had calls in three of the six seconds before the update |

mod outputs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{ConnectorStatus, FunctionStatus, Status};
use serde::{Deserialize, Serialize};

/// How long `deploy` watches a new version's calls for failures. Chosen: it covers the devices that report
/// every few seconds, and adds little to the time of an update.
pub(crate) const WATCH_TIME: Duration = Duration::from_secs(6);
/// How long `deploy` watches a new version that has had no call, if the old one had few too. Chosen: enough
/// for the messages that were queued during the restart.
const QUIET_WATCH_TIME: Duration = Duration::from_secs(1);
/// How long a new version may get no call, or leave one unanswered, before it counts as broken. Chosen: the
/// devices of a busy application have reconnected to its listener by then.
pub(crate) const SILENCE_TIME_MAX: Duration = Duration::from_secs(30);

/// The behaviour of a working version. The boards keep it as JSON until a later version passes, so that a fix
/// is compared with the last working version and not with the broken one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Baseline {
    #[serde(flatten)]
    failures: KnownFailures,
    /// The outputs that had delivered a result when the version was accepted. A restart resets the node's
    /// own count, and must not make a database that is down look like a mistake in the version.
    proven_outputs: BTreeSet<String>,
    /// Whether the version averaged at least one call per [`WATCH_TIME`] since its start.
    pub(crate) has_frequent_calls: bool,
    /// Whether the version was getting calls steadily just before it was replaced.
    pub(crate) is_busy: bool,
    is_connected: bool,
}

/// A name without sites has failed for an unknown reason, because its board or its baseline is of a version
/// that had none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct KnownFailures {
    /// The function types that have failed. Earlier versions have stored texts in the lists.
    #[serde(rename = "failures")]
    functions: BTreeMap<String, Vec<String>>,
    #[serde(rename = "output_failures")]
    outputs: BTreeMap<String, Vec<String>>,
    /// The sites of the latest failures of each function type and output.
    sites: BTreeMap<String, BTreeSet<u64>>,
}

impl KnownFailures {
    fn add(&mut self, status: &Status) {
        for function_type in failing(status) {
            self.functions.entry(function_type.to_owned()).or_default();
            self.add_sites(function_type, causes(status, function_type));
        }
        for (name, failures) in outputs::failures(status) {
            self.outputs.entry(name.to_owned()).or_default();
            self.add_sites(name, failures.iter().collect());
        }
    }

    fn add_sites(&mut self, name: &str, failures: Vec<&Failure>) {
        self.sites.entry(name.to_owned()).or_default().extend(failures.into_iter().map(Failure::site));
    }

    /// Whether a function or an output that has failed before has not failed in this way.
    fn is_new(&self, name: &str, failure: &Failure) -> bool {
        self.sites.get(name).is_some_and(|sites| !sites.is_empty() && !sites.contains(&failure.site()))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UpdateVerdict {
    Works,
    Fails(Vec<NewFailure>),
    /// A call to this address or output is still unanswered, and its function has not completed any call.
    Hangs(String),
    Disconnected,
    Silent,
    /// The node exited during the watch.
    Stopped,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NewFailure {
    Function { function_type: String, cause: Option<String> },
    Output { name: String, cause: String },
}

impl Baseline {
    pub(crate) fn new(status: &Status) -> Self {
        let mut failures = KnownFailures::default();
        failures.add(status);
        let calls = u128::from(calls(status));
        Self {
            failures,
            proven_outputs: BTreeSet::new(),
            has_frequent_calls: calls > 0 && calls * WATCH_TIME.as_millis() >= status.node.uptime_ms.into(),
            is_busy: false,
            is_connected: is_connected(status),
        }
    }

    /// Returns the baseline for later checks of the version with this `status`, which counts as working. Its
    /// failures are added as known ones.
    pub(crate) fn accepting(mut self, status: &Status) -> Self {
        self.failures.add(status);
        self.proven_outputs = outputs::delivering(status);
        self
    }

    /// Checks again a version that passed against this baseline. The version is broken if a function or an
    /// output has a new failure and has completed no call. This then returns the baseline for judging its
    /// fix.
    pub(crate) fn review(&self, now: &Status) -> Option<Self> {
        let has_worked = |failure: &NewFailure| match failure {
            NewFailure::Function { function_type, .. } => has_completed_call(now, function_type),
            NewFailure::Output { name, .. } => {
                self.proven_outputs.contains(name) || outputs::delivering(now).contains(name)
            }
        };
        let is_broken = !self.new_failures(now).iter().all(has_worked);
        is_broken.then(|| Self {
            failures: self.failures.clone(),
            has_frequent_calls: true,
            ..Self::new(now)
        })
    }

    pub(crate) fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses a baseline from JSON. Invalid text gives an empty baseline, against which every failure is new.
    pub(crate) fn decode(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    /// Judges the version that has been `watched` for this long. Returns `None` while it is too early.
    ///
    /// `calls_before` were completed before the watch. They may be those of a backlog, so they do not show
    /// that the version gets new records.
    pub(crate) fn judge(&self, now: &Status, watched: Duration, calls_before: u64) -> Option<UpdateVerdict> {
        let failures = self.new_failures(now);
        if failures.iter().any(|failure| has_raised(now, failure)) {
            return Some(UpdateVerdict::Fails(failures));
        }
        let has_calls = calls(now) > 0 || !outputs::failures(now).is_empty();
        if watched < if self.has_frequent_calls || has_calls { WATCH_TIME } else { QUIET_WATCH_TIME } {
            None
        } else if !failures.is_empty() {
            Some(UpdateVerdict::Fails(failures))
        } else if let Some(address) = self.new_hang(now).or_else(|| self.new_output_hang(now)) {
            (watched >= SILENCE_TIME_MAX).then(|| UpdateVerdict::Hangs(address.to_owned()))
        } else if self.is_connected && !is_connected(now) {
            Some(UpdateVerdict::Disconnected)
        } else if self.is_busy && calls(now) == calls_before {
            (watched >= SILENCE_TIME_MAX).then_some(UpdateVerdict::Silent)
        } else {
            Some(UpdateVerdict::Works)
        }
    }

    fn new_hang<'s>(&self, now: &'s Status) -> Option<&'s str> {
        let endpoints = now.workers.iter().flat_map(|worker| &worker.endpoints);
        let is_untested = |function_type: &str| {
            !has_completed_call(now, function_type) && !self.failures.functions.contains_key(function_type)
        };
        endpoints.filter_map(|endpoint| endpoint.unanswered.as_deref()).find(|address| {
            let mut types = now.functions().map(|function| &function.function_type);
            types.any(|it| address.starts_with(&format!("{it}/")) && is_untested(it))
        })
    }

    fn new_output_hang<'s>(&self, now: &'s Status) -> Option<&'s str> {
        outputs::in_first_call(now).find(|name| !self.failures.outputs.contains_key(*name))
    }

    fn new_failures(&self, now: &Status) -> Vec<NewFailure> {
        let mut failures = self.new_function_failures(now);
        for (name, causes) in outputs::failures(now) {
            let has_failed = self.failures.outputs.contains_key(name);
            if let Some(cause) = causes.iter().find(|cause| !has_failed || self.failures.is_new(name, cause))
            {
                failures.push(NewFailure::Output { name: name.to_owned(), cause: cause.to_string() });
            }
        }
        failures
    }

    fn new_function_failures(&self, now: &Status) -> Vec<NewFailure> {
        let mut failures = Vec::new();
        for function_type in failing(now) {
            let has_failed = self.failures.functions.contains_key(function_type);
            let mut causes = causes(now, function_type).into_iter();
            let cause = causes.find(|cause| !has_failed || self.failures.is_new(function_type, cause));
            if cause.is_some() || !has_failed {
                let cause = cause.map(ToString::to_string);
                failures.push(NewFailure::Function { function_type: function_type.to_owned(), cause });
            }
        }
        failures
    }
}

/// Counts the completed calls since the node's start.
pub(crate) fn calls(status: &Status) -> u64 {
    status.functions().map(|function| function.r#in).sum()
}

fn has_completed_call(status: &Status, function_type: &str) -> bool {
    status.functions().any(|function| function.function_type == function_type && function.r#in > 0)
}

fn is_connected(status: &Status) -> bool {
    status.connectors().all(ConnectorStatus::is_connected)
}

/// Whether a function has raised a known error. A call that gets no answer may still succeed when it is
/// repeated, and so may that of an output.
fn has_raised(status: &Status, failure: &NewFailure) -> bool {
    let NewFailure::Function { function_type, cause: Some(_) } = failure else { return false };
    status.functions().any(|it| it.function_type == *function_type && it.invocation_failures > 0)
}

/// Returns the outputs that fail now, or have given up a result since the node's start.
pub(crate) fn failing_outputs(status: &Status) -> Vec<&str> {
    outputs::failures(status).into_keys().collect()
}

/// Returns the function types that have failed since the node's start.
pub(crate) fn failing(status: &Status) -> Vec<&str> {
    let has_failed =
        |function: &&FunctionStatus| function.invocation_failures > 0 || function.ids_failing > 0;
    let mut types: Vec<&str> = status.functions().filter(has_failed).map(|it| &*it.function_type).collect();
    types.sort_unstable();
    types.dedup();
    types
}

/// Returns the latest reasons for which a function has failed since the node's start.
fn causes<'s>(status: &'s Status, function_type: &str) -> Vec<&'s Failure> {
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let last = endpoints.filter_map(|endpoint| endpoint.failures_by_type.get(function_type));

    let start_ms = status.node.runtime_ms.saturating_sub(status.node.uptime_ms);
    let newest = status
        .dead_letters()
        .filter(|it| it.of == function_type && it.kind.is_empty())
        .filter_map(|it| it.newest.as_ref());
    let recent = newest.filter(|letter| letter.at_ms >= start_ms);
    last.chain(recent.filter_map(|letter| letter.failure.as_ref())).collect()
}

/// Returns what the programs have printed, from their first traceback on.
pub(crate) fn tracebacks(status: &Status) -> Vec<&str> {
    let mut lines = Vec::new();
    for program in &status.node.programs {
        let first = program.output.iter().position(|line| line.starts_with("Traceback"));
        lines.extend(program.output[first.unwrap_or(0)..].iter().map(String::as_str));
    }
    lines
}
