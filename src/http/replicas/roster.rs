//! Chooses the replica for each call, and decides whose fault a failure is.
//!
//! A call goes to the replica with the fewest calls in flight, so a slow board gets fewer.
//!
//! | the replica | the call |
//! |---|---|
//! | refuses it, or stops answering probes | goes to another. The first is down until a probe succeeds |
//! | fails it | goes to a second replica. Only if that fails too does the worker learn of a failure |
//! | fails it, and no other replica is up | fails, unless the replica is *sick*. Then its messages wait |
//! | rejects a message, or has too long a reply | ends, because each replica would do the same |
//!
//! A replica is sick once it has failed three calls, one after the other, that another replica has handled.
//! It then rests for 30 s after each such call, and is sound again when it has handled one.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::ReplicaStatus;
use fogfun_core::remote::call::{CallFailure, CallOutcome, Trial};
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::extension::{Stop, StopCause};
use fogfun_core::remote::outcome::{AttemptResult, judge};

#[derive(Default)]
pub struct Roster {
    replicas: BTreeMap<ReplicaNumber, Replica>,
    replicas_added: u64,
    attempts_begun: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaNumber(u64);

struct Replica {
    url: String,
    reach: Reach,
    /// Whether its host's name no longer has its address. It then only finishes its calls.
    is_retired: bool,
    in_flight: u64,
    calls: u64,
    /// The number of its latest attempt, by which idle replicas take turns.
    latest_attempt: u64,
    strikes: Option<Strikes>,
}

enum Reach {
    Unprobed,
    Up,
    Down { why: String, since: Instant },
}

/// The calls that a replica has failed and another has handled, since it last handled one itself.
struct Strikes {
    count: u32,
    first: Instant,
    latest: Instant,
    error: String,
}

/// One call's way through the replicas.
pub struct Dispatch {
    trial: Trial,
    tried: Vec<ReplicaNumber>,
    /// When the latest attempt began.
    began: Instant,
    failure: Option<FirstFailure>,
}

struct FirstFailure {
    replica: ReplicaNumber,
    began: Instant,
    ended: Instant,
    outcome: CallOutcome,
    error: String,
}

impl Dispatch {
    pub fn new(trial: Trial) -> Self {
        Self { trial, tried: Vec::new(), began: Instant::MIN, failure: None }
    }
}

impl Roster {
    pub fn add(&mut self, url: String) -> ReplicaNumber {
        self.replicas_added += 1;
        let number = ReplicaNumber(self.replicas_added);
        let replica = Replica {
            url,
            reach: Reach::Unprobed,
            is_retired: false,
            in_flight: 0,
            calls: 0,
            latest_attempt: 0,
            strikes: None,
        };
        self.replicas.insert(number, replica);
        number
    }

    pub fn retire(&mut self, number: ReplicaNumber) {
        self.at(number).is_retired = true;
    }

    /// Removes a retired replica that has no call left, and returns whether it did.
    pub fn remove_if_done(&mut self, number: ReplicaNumber) -> bool {
        let replica = self.at(number);
        let is_done = replica.is_retired && replica.in_flight == 0;
        if is_done {
            self.replicas.remove(&number);
        }
        is_done
    }

    /// Notes that a replica has answered a probe. Returns whether it was down.
    pub fn on_up(&mut self, number: ReplicaNumber) -> bool {
        matches!(std::mem::replace(&mut self.at(number).reach, Reach::Up), Reach::Down { .. })
    }

    /// Notes that a replica has refused a request, or has not answered. Returns whether that is news.
    pub fn on_down(&mut self, now: Instant, number: ReplicaNumber, why: &str) -> bool {
        let replica = self.at(number);
        if let Reach::Down { why: known, .. } = &mut replica.reach {
            why.clone_into(known);
            return false;
        }
        replica.reach = Reach::Down { why: why.to_owned(), since: now };
        true
    }

    /// Whether a call would find a replica.
    pub fn has_usable(&self, now: Instant) -> bool {
        self.replicas.values().any(|replica| replica.is_usable(now))
    }

    /// Whether no call finds a replica yet, but a first lookup or probe is still under way.
    pub fn is_searching(&self, now: Instant) -> bool {
        let is_unprobed = |replica: &Replica| matches!(replica.reach, Reach::Unprobed);
        !self.has_usable(now) && (self.replicas.is_empty() || self.replicas.values().any(is_unprobed))
    }

    /// Chooses the replica for the next attempt, which counts as in flight until [`leave`](Self::leave).
    /// Without one, the call ends with [`give_up`](Self::give_up).
    pub fn begin(&mut self, now: Instant, dispatch: &mut Dispatch) -> Option<ReplicaNumber> {
        let may_take = |number: &ReplicaNumber, replica: &Replica| {
            // The failure of a sick replica would confirm nothing.
            let may_judge = dispatch.failure.is_none() || !replica.is_sick();
            replica.is_usable(now) && may_judge && !dispatch.tried.contains(number)
        };
        let candidates = self.replicas.iter_mut().filter(|(number, replica)| may_take(number, replica));
        let (&number, replica) =
            candidates.min_by_key(|(_, replica)| (replica.in_flight, replica.latest_attempt))?;
        self.attempts_begun += 1;
        replica.latest_attempt = self.attempts_begun;
        replica.in_flight += 1;
        replica.calls += 1;
        dispatch.tried.push(number);
        dispatch.began = now;
        Some(number)
    }

    pub fn leave(&mut self, number: ReplicaNumber) {
        self.at(number).in_flight -= 1;
    }

    /// Judges the outcome of the latest attempt. Returns it if it is the call's outcome.
    pub fn end(
        &mut self,
        now: Instant,
        dispatch: &mut Dispatch,
        outcome: CallOutcome,
        retry: &RetryPolicy,
    ) -> Option<CallOutcome> {
        let Some(&replica) = dispatch.tried.last() else { unreachable!("an attempt has begun") };
        let Some(error) = error_in(&outcome, retry) else {
            // A request without messages has run no function.
            if dispatch.trial != Trial::Probe {
                self.at(replica).strikes = None;
            }
            if let Some(failure) = dispatch.failure.take() {
                self.strike(failure);
            }
            return Some(outcome);
        };
        if dispatch.failure.is_some() && !self.is_first_failure_sick(dispatch) {
            return Some(outcome);
        }
        dispatch.failure = Some(FirstFailure { replica, began: dispatch.began, ended: now, outcome, error });
        None
    }

    /// Returns the outcome of a call for which no further replica is usable.
    pub fn give_up(&self, now: Instant, dispatch: Dispatch) -> CallOutcome {
        let is_believed = !self.is_first_failure_sick(&dispatch);
        match dispatch.failure {
            Some(failure) if is_believed => failure.outcome,
            _ => {
                let mut troubles = self.status(now).into_iter().filter_map(|it| Some((it.url, it.trouble?)));
                let text = match troubles.next() {
                    Some((url, trouble)) => format!("no replica serves; {url}: {trouble}"),
                    None => "no replica serves".to_owned(),
                };
                CallOutcome::Failed { failure: CallFailure::Unreachable, text }
            }
        }
    }

    pub fn status(&self, now: Instant) -> Vec<ReplicaStatus> {
        let status = |replica: &Replica| {
            let (trouble, since) = replica.trouble().unzip();
            ReplicaStatus {
                url: replica.url.clone(),
                calls: replica.calls,
                in_flight: replica.in_flight,
                trouble,
                trouble_ms: since.map_or(0, |since| now.saturating_duration_since(since).as_millis()),
            }
        };
        self.replicas.values().filter(|replica| !replica.is_retired).map(status).collect()
    }

    fn is_first_failure_sick(&self, dispatch: &Dispatch) -> bool {
        let replica = dispatch.failure.as_ref().and_then(|failure| self.replicas.get(&failure.replica));
        replica.is_some_and(Replica::is_sick)
    }

    fn strike(&mut self, FirstFailure { replica, began, ended, error, .. }: FirstFailure) {
        let Some(replica) = self.replicas.get_mut(&replica) else { return };
        match &mut replica.strikes {
            // The end of one process breaks many calls, so calls that overlap count as one.
            Some(strikes) if began < strikes.latest => {}
            Some(strikes) => {
                *strikes =
                    Strikes { count: strikes.count.saturating_add(1), latest: ended, error, ..*strikes }
            }
            None => replica.strikes = Some(Strikes { count: 1, first: ended, latest: ended, error }),
        }
    }

    fn at(&mut self, number: ReplicaNumber) -> &mut Replica {
        let Some(replica) = self.replicas.get_mut(&number) else {
            unreachable!("a replica stays while it is probed or called")
        };
        replica
    }
}

impl Replica {
    fn is_usable(&self, now: Instant) -> bool {
        let rests = self.sickness().is_some_and(|strikes| now < strikes.latest + REST);
        matches!(self.reach, Reach::Up) && !self.is_retired && !rests
    }

    fn is_sick(&self) -> bool {
        self.sickness().is_some()
    }

    fn sickness(&self) -> Option<&Strikes> {
        self.strikes.as_ref().filter(|strikes| strikes.count >= STRIKES_MAX)
    }

    fn trouble(&self) -> Option<(String, Instant)> {
        if let Reach::Down { why, since } = &self.reach {
            return Some((why.clone(), *since));
        }
        let strikes = self.sickness()?;
        Some((format!("it fails calls that other replicas handle: {}", strikes.error), strikes.first))
    }
}

/// Returns the error of an outcome that another replica might not have.
fn error_in(outcome: &CallOutcome, retry: &RetryPolicy) -> Option<String> {
    match judge(outcome, retry) {
        AttemptResult::Reply(body) => {
            let stop = Stop::read(&body, u32::MAX).ok()??;
            (stop.cause == StopCause::Failure).then_some(stop.error)
        }
        AttemptResult::TooLong(_) => None,
        AttemptResult::Down(text)
        | AttemptResult::Broken(text)
        | AttemptResult::Hung(text)
        | AttemptResult::Failed(text) => Some(text),
    }
}

/// Chosen: a function that fails by chance, or one crash, does not take a replica out.
const STRIKES_MAX: u32 = 3;
/// Chosen: a sick replica then costs few repeated calls, and is back soon after its repair.
const REST: Duration = Duration::from_secs(30);
