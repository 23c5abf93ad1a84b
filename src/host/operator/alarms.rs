//! Rate-limits alarms: each problem is logged at once, and then once a minute with the number of repeats.
//!
//! Two events are the same problem if they have the same kind and the same [`EventFingerprint`], which their
//! producers supply. Every event is counted. Memory is bounded: beyond the bounds, an event counts as a
//! repeat of the most similar problem.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, EventFingerprint, EventText};

#[derive(Debug, Default)]
pub struct Alarms {
    counts: BTreeMap<AlarmKind, u64>,
    logged: Vec<LoggedAlarm>,
    /// Set from a takeover until a broker fails. In that time, QoS 2 releases that the previous leader left
    /// unfinished are expected and harmless, because a broker that kept running has their records.
    expects_releases: bool,
}

#[derive(Debug)]
struct LoggedAlarm {
    kind: AlarmKind,
    fingerprint: EventFingerprint,
    text: String,
    /// Repeats since the problem was last logged.
    repeats: u64,
    /// When to log the repeats, or to forget the problem if there are none.
    due: Instant,
}

impl Alarms {
    /// The alarms of a node that takes over from a board which was active a moment ago.
    pub(crate) fn after_takeover() -> Self {
        Self { expects_releases: true, ..Self::default() }
    }

    /// Counts an event. Returns whether to log it now.
    pub fn count_event(&mut self, now: Instant, kind: AlarmKind, text: &EventText) -> bool {
        *self.counts.entry(kind).or_default() += 1;
        self.expects_releases &= !OF_FAILED_BROKER.contains(&kind);
        if self.expects_releases && kind == AlarmKind::ReleaseUnproven {
            log::debug!("{kind}: {text}");
            return false;
        }

        if kind == AlarmKind::EndpointUp {
            self.forget_repeats(&[
                AlarmKind::EndpointDown,
                AlarmKind::EndpointFailing,
                AlarmKind::InvocationFailed,
                AlarmKind::BatchFailed,
            ]);
        }

        let fingerprint = text.fingerprint();
        let mut of_kind = 0;
        let mut of_subject = 0;
        let mut nearest = None;
        for (at, logged) in self.logged.iter_mut().enumerate().filter(|(_, logged)| logged.kind == kind) {
            if logged.fingerprint == fingerprint {
                logged.repeats += 1;
                return false;
            }
            let is_of_subject = logged.fingerprint.subject == fingerprint.subject;
            of_kind += 1;
            of_subject += usize::from(is_of_subject);
            if is_of_subject || nearest.is_none() {
                nearest = Some(at);
            }
        }

        // At a bound, the event counts as a repeat of another alarm, if possible of one with its subject.
        let is_full = of_kind >= TROUBLES_MAX || of_subject >= REASONS_MAX;
        if let Some(nearest) = nearest.and_then(|at| self.logged.get_mut(at))
            && is_full
        {
            nearest.repeats += 1;
            return false;
        }

        self.logged.push(LoggedAlarm {
            kind,
            fingerprint,
            text: text.to_string(),
            repeats: 0,
            due: now + INTERVAL,
        });
        true
    }

    /// Called when a program is serving again. Drops the pending summary of its exits, which would warn about
    /// a problem that is already fixed. If the outage continues, the next repeat starts a new summary.
    pub(crate) fn on_serving(&mut self) {
        self.forget_repeats(&[AlarmKind::ProgramEnded, AlarmKind::EndpointDown]);
    }

    fn forget_repeats(&mut self, kinds: &[AlarmKind]) {
        let of_outage = |logged: &&mut LoggedAlarm| kinds.contains(&logged.kind);
        self.logged.iter_mut().filter(of_outage).for_each(|logged| logged.repeats = 0);
    }

    /// Called when the programs have new code. A fixed error then gets no summary, and an error that remains
    /// is logged again at once.
    pub(crate) fn on_reload(&mut self) {
        self.logged.retain(|logged| !OF_FAILED_FUNCTION.contains(&logged.kind));
    }

    pub(crate) fn counts(&self) -> &BTreeMap<AlarmKind, u64> {
        &self.counts
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.logged.iter().map(|logged| logged.due).min()
    }

    /// Returns a line for each problem that repeated in the last minute, and forgets the others.
    pub fn handle_timeout(&mut self, now: Instant) -> Vec<String> {
        self.logged.retain(|logged| now < logged.due || logged.repeats > 0);
        let due = self.logged.iter_mut().filter(|logged| logged.due <= now);
        due.map(|logged| {
            let LoggedAlarm { kind, text, .. } = logged;
            logged.due = now + INTERVAL;
            let repeats = std::mem::take(&mut logged.repeats);
            format!("{repeats} more in the last {} s: {kind}: {text}", INTERVAL.as_secs())
        })
        .collect()
    }
}

/// The events after which a broker may have lost a session, or restored an older one.
const OF_FAILED_BROKER: [AlarmKind; 7] = [
    AlarmKind::Disconnected,
    AlarmKind::ConnectRefused,
    AlarmKind::ConnectTimeout,
    AlarmKind::PingLost,
    AlarmKind::BrokerDisconnects,
    AlarmKind::BrokerBrokeProtocol,
    AlarmKind::SessionLost,
];
/// The events that a mistake in a function's code causes.
const OF_FAILED_FUNCTION: [AlarmKind; 8] = [
    AlarmKind::ProgramEnded,
    AlarmKind::ProgramKeepsEnding,
    AlarmKind::ProgramHung,
    AlarmKind::EndpointDown,
    AlarmKind::EndpointFailing,
    AlarmKind::InvocationFailed,
    AlarmKind::BatchFailed,
    AlarmKind::DeadLetter,
];
/// A problem is logged at most once per interval.
const INTERVAL: Duration = Duration::from_secs(60);
/// The most distinct problems that are tracked per kind of alarm. Each costs about 200 bytes, and at most one
/// log line a minute.
const TROUBLES_MAX: usize = 32;
/// The most distinct reasons that are tracked per function type or session, so that one that keeps producing
/// new reasons cannot hide the others.
const REASONS_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use fogfun_core::value::{Address, TypeName};

    use super::*;

    const FAILED: AlarmKind = AlarmKind::InvocationFailed;

    fn at(seconds: u64) -> Instant {
        Instant::from_secs(seconds)
    }

    fn plain(text: &str) -> EventText {
        EventText::from(text.to_owned())
    }

    fn event_for_id(function_type: &'static str, id: &str, reason: &str) -> EventText {
        let address = Address::new(TypeName::from_static(function_type), id).unwrap();
        EventText::from_address(&address, reason)
    }

    #[test]
    fn an_id_that_reads_like_a_reason_makes_no_new_problem() {
        let mut alarms = Alarms::default();
        assert!(alarms.count_event(at(1), FAILED, &event_for_id("a/oven", "room: attic", "too hot")));
        assert!(!alarms.count_event(at(1), FAILED, &event_for_id("a/oven", "room: cellar", "too hot")));
    }

    #[test]
    fn events_without_a_subject_are_repeats_only_if_their_texts_are_equal() {
        let mut alarms = Alarms::default();
        assert!(alarms.count_event(at(1), AlarmKind::Stranger, &plain("10.0.0.3: refused")));
        assert!(alarms.count_event(at(1), AlarmKind::Stranger, &plain("10.0.0.4: refused")));
        assert!(!alarms.count_event(at(1), AlarmKind::Stranger, &plain("10.0.0.4: refused")));
    }

    #[test]
    fn a_program_that_serves_again_gets_no_summary_of_its_exits() {
        let mut alarms = Alarms::default();
        for kind in [AlarmKind::ProgramEnded, AlarmKind::EndpointDown, FAILED].repeat(2) {
            alarms.count_event(at(1), kind, &plain("SyntaxError"));
        }
        alarms.on_serving();
        assert_eq!(
            alarms.handle_timeout(at(61)),
            ["1 more in the last 60 s: invocation-failed: SyntaxError"]
        );
        assert_eq!(alarms.counts()[&AlarmKind::ProgramEnded], 2);
    }

    #[test]
    fn a_fixed_function_gets_no_summary_of_its_failures() {
        let answers_again =
            |alarms: &mut Alarms| assert!(alarms.count_event(at(2), AlarmKind::EndpointUp, &plain("a/oven")));
        for fix in [Alarms::on_reload as fn(&mut Alarms), answers_again] {
            let mut alarms = Alarms::default();
            for kind in [FAILED, AlarmKind::EndpointFailing, AlarmKind::Disconnected].repeat(2) {
                alarms.count_event(at(1), kind, &plain("why"));
            }
            fix(&mut alarms);
            assert_eq!(alarms.handle_timeout(at(61)), ["1 more in the last 60 s: disconnected: why"]);
        }
    }

    #[test]
    fn another_function_session_or_reason_is_told_at_once() {
        let mut alarms = Alarms::default();
        let mut is_logged = |kind, text: &EventText| alarms.count_event(at(1), kind, text);
        assert!(is_logged(
            FAILED,
            &event_for_id("a/oven", "7", "attempt 1: not a number; retrying in 93 ms")
        ));
        assert!(!is_logged(
            FAILED,
            &event_for_id("a/oven", "8", "attempt 2: not a number; retrying in 181 ms")
        ));
        assert!(is_logged(
            FAILED,
            &event_for_id("a/fridge", "7", "attempt 1: not a number; retrying in 93 ms")
        ));
        assert!(is_logged(
            FAILED,
            &event_for_id("a/oven", "7", "attempt 1: no such room; retrying in 93 ms")
        ));
        assert!(is_logged(
            AlarmKind::Disconnected,
            &EventText::about("a/in", "the broker closed the connection")
        ));
        assert!(is_logged(
            AlarmKind::Disconnected,
            &EventText::about("a/out", "the broker closed the connection")
        ));
        assert!(is_logged(AlarmKind::DeadLetter, &EventText::about("a/in", "not JSON")));
        assert!(is_logged(AlarmKind::DeadLetter, &EventText::about("b/in", "not JSON")));
        assert!(!is_logged(AlarmKind::DeadLetter, &EventText::about("b/in", "not JSON")));
        assert_eq!(alarms.counts()[&FAILED], 4);
    }

    #[test]
    fn what_repeats_is_told_once_a_minute_with_how_often() {
        let mut alarms = Alarms::default();
        assert!(alarms.count_event(at(1), FAILED, &event_for_id("a/oven", "7", "as asked")));
        assert!(alarms.count_event(at(2), FAILED, &event_for_id("a/fridge", "7", "as asked")));
        for second in 0..12 {
            assert!(!alarms.count_event(at(3 + second), FAILED, &event_for_id("a/oven", "8", "as asked")));
        }
        assert_eq!(alarms.poll_timeout(), Some(at(61)));
        assert_eq!(alarms.handle_timeout(at(60)), [""; 0]);
        let again = ["12 more in the last 60 s: invocation-failed: a/oven/7: as asked"];
        assert_eq!(alarms.handle_timeout(at(61)), again);
        assert!(
            !alarms.count_event(at(62), FAILED, &event_for_id("a/oven", "7", "as asked")),
            "the next minute has begun"
        );
        assert_eq!(alarms.handle_timeout(at(62)), [""; 0]);
        assert!(
            alarms.count_event(at(62), FAILED, &event_for_id("a/fridge", "7", "as asked")),
            "a minute has passed without it"
        );
        assert_eq!(alarms.handle_timeout(at(121)).len(), 1);
        alarms.handle_timeout(at(181));
        assert_eq!((alarms.handle_timeout(at(300)).len(), alarms.poll_timeout()), (0, None));
    }

    #[test]
    fn one_function_with_a_thousand_reasons_hides_no_other_and_fills_no_log() {
        let mut alarms = Alarms::default();
        let reasons = (0..1_000)
            .map(|number| event_for_id("a/oven", "7", &format!("`{}` is no number", "y".repeat(number))));
        let logged = reasons.filter(|text| alarms.count_event(at(1), FAILED, text)).count();
        assert!((2..=10).contains(&logged), "{logged}");
        assert!(alarms.count_event(at(1), FAILED, &event_for_id("a/fridge", "7", "as asked")));
        let functions = (0..1_000).map(|number| EventText::about("z".repeat(1 + number), "as asked"));
        let logged = functions.filter(|text| alarms.count_event(at(1), FAILED, text)).count();
        assert!((2..=100).contains(&logged), "{logged}");
        assert_eq!(alarms.counts()[&FAILED], 2_001);
        let more: u64 = alarms.logged.iter().map(|logged| 1 + logged.repeats).sum();
        assert_eq!(more, 2_001, "each is told or among the repeats");
    }

    #[test]
    fn a_takeover_warns_of_releases_only_after_a_broker_has_failed() {
        let warns = |alarms: &mut Alarms| {
            alarms.count_event(Instant::MIN, AlarmKind::ReleaseUnproven, &EventText::about("a/out", "t: m"))
        };
        assert!(warns(&mut Alarms::default()));
        let mut alarms = Alarms::after_takeover();
        assert!(!warns(&mut alarms) && alarms.poll_timeout().is_none());
        assert!(alarms.count_event(
            Instant::MIN,
            AlarmKind::Disconnected,
            &EventText::about("a/out", "refused")
        ));
        assert!(warns(&mut alarms));
        assert_eq!(alarms.counts()[&AlarmKind::ReleaseUnproven], 2);
    }
}
