//! Monitors at the socket level whether clients can connect, for the first line of `status`.
//!
//! This monitor reads the inputs and outputs that pass between sockets and listener. It does not ask the
//! listener, which may be stuck or missing. Clients are *shut out* while
//!
//! - the listener is not yet ready to accept connections, or
//! - no CONNECT is answered, and either complete CONNECTs wait or are abandoned by their clients, or the node
//!   refuses connections.
//!
//! Invariants:
//! - Any answer to a CONNECT ends a shut-out (a time when no client can connect), even a refused password.
//! - A connection without a complete CONNECT, such as a port scan, proves nothing.
//! - A shut-out is measured from its first failure to its latest failure, so one client's failure does not
//!   turn into an alarm as time passes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fogfun_core::admin::status::ShutOut;
use fogfun_core::connector::io::ConnectionNumber;
use fogfun_mqtt::listener::io::{ListenerInput, SocketCommand};

pub(super) struct ConnectMonitor {
    /// Since when the listener has been waiting to accept its first connection. `None` once it accepts
    /// connections.
    closed_since: Option<Instant>,
    /// The open connections whose CONNECT has not been answered yet. `connectionsMax` bounds their number.
    unanswered: BTreeMap<ConnectionNumber, ConnectStage>,
    /// When a CONNECT was last answered.
    answered_at: Instant,
    failures: Option<ConnectFailures>,
}

enum ConnectStage {
    Opened,
    /// The client's complete CONNECT arrived at `since`, and waits for an answer.
    Waits {
        since: Instant,
    },
}

/// A run of connections that ended without an answer to their CONNECT. Any answered CONNECT ends the run.
struct ConnectFailures {
    first: Instant,
    last: Instant,
    /// Why the node refused the last of these connections; `None` if the client gave up.
    refusal: Option<String>,
}

impl ConnectMonitor {
    pub(super) fn new(now: Instant) -> Self {
        Self { closed_since: Some(now), unanswered: BTreeMap::new(), answered_at: now, failures: None }
    }

    pub(super) fn on_input(&mut self, now: Instant, input: &ListenerInput) {
        match input {
            ListenerInput::Opened { connection, .. } => {
                self.unanswered.insert(*connection, ConnectStage::Opened);
            }
            ListenerInput::Closed { connection } | ListenerInput::Interrupted { connection } => {
                let stage = self.unanswered.remove(connection);
                if let Some(since) = stage.and_then(|stage| self.overdue_since(now, &stage)) {
                    self.note_failure(since, now, None);
                }
            }
            ListenerInput::TurnedAway { connections_max, .. } => {
                self.on_refused(now, format!("the limit of {connections_max} connections is reached"));
            }
            _ => {}
        }
    }

    pub(super) fn on_output(&mut self, now: Instant, output: &SocketCommand) {
        match output {
            SocketCommand::Ready => self.closed_since = None,
            SocketCommand::Admit { connection, .. } => {
                if let Some(stage) = self.unanswered.get_mut(connection) {
                    *stage = ConnectStage::Waits { since: now };
                }
            }
            SocketCommand::Transmit { connection, .. } => {
                if let Some(ConnectStage::Waits { .. }) = self.unanswered.remove(connection) {
                    self.answered_at = now;
                    self.failures = None;
                }
            }
            SocketCommand::Close { connection, .. } => {
                self.unanswered.remove(connection);
            }
            _ => {}
        }
    }

    /// The node could not accept a connection, by no fault of its client.
    pub(super) fn on_refused(&mut self, now: Instant, why: String) {
        self.note_failure(now, now, Some(why));
    }

    /// The connections whose CONNECT is not complete. The oldest come first.
    pub(super) fn incomplete(&self) -> impl Iterator<Item = ConnectionNumber> {
        let opened = self.unanswered.iter().filter(|(_, stage)| matches!(stage, ConnectStage::Opened));
        opened.map(|(connection, _)| *connection)
    }

    pub(super) fn status(&self, now: Instant) -> Option<ShutOut> {
        if let Some(since) = self.closed_since {
            return Some(ShutOut { for_ms: milliseconds(now - since), is_closed: true, refusal: None });
        }
        let failures = self.recent_failures(now);
        let overdue = self.unanswered.values().filter_map(|stage| self.overdue_since(now, stage)).min();
        let (lasted, refusal) = match (overdue, failures) {
            (None, None) => return None,
            (None, Some(failures)) => (failures.last - failures.first, failures.refusal.clone()),
            (Some(since), None) => (now - since, None),
            (Some(since), Some(failures)) => (now - since.min(failures.first), None),
        };
        Some(ShutOut { for_ms: milliseconds(lasted), is_closed: false, refusal })
    }

    /// If a complete CONNECT has waited too long while no other CONNECT was answered, returns when that wait
    /// began.
    fn overdue_since(&self, now: Instant, stage: &ConnectStage) -> Option<Instant> {
        let ConnectStage::Waits { since } = *stage else { return None };
        let since = since.max(self.answered_at);
        (now >= since + ANSWER_TIME_MAX).then_some(since)
    }

    fn note_failure(&mut self, since: Instant, now: Instant, refusal: Option<String>) {
        let first = self.recent_failures(now).map_or(since, |failures| failures.first.min(since));
        self.failures = Some(ConnectFailures { first, last: now, refusal });
    }

    fn recent_failures(&self, now: Instant) -> Option<&ConnectFailures> {
        self.failures.as_ref().filter(|failures| now < failures.last + FAILURES_KEPT)
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A CONNECT that waits longer counts as unanswered. Chosen: more than the listener's own delays of up to
/// 2 s, and less than the 4 s after which Tasmota gives up.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// How long `status` keeps reporting failed connections after the last one. Chosen: devices try again within
/// a minute or two.
const FAILURES_KEPT: Duration = Duration::from_secs(150);

#[cfg(test)]
mod tests {
    use super::*;

    /// A watch whose times are seconds since its start.
    struct Watch {
        admissions: ConnectMonitor,
        start: Instant,
    }

    impl Watch {
        fn closed() -> Self {
            let start = Instant::now();
            Self { admissions: ConnectMonitor::new(start), start }
        }

        fn ready() -> Self {
            let mut watch = Self::closed();
            watch.admissions.on_output(watch.start, &SocketCommand::Ready);
            watch
        }

        fn at(&self, second: u64) -> Instant {
            self.start + Duration::from_secs(second)
        }

        fn open(&mut self, number: u64) {
            self.admissions.unanswered.insert(ConnectionNumber(number), ConnectStage::Opened);
        }

        fn ask_to_admit(&mut self, second: u64, number: u64) {
            let admit = SocketCommand::Admit { connection: ConnectionNumber(number), login: None };
            self.admissions.on_output(self.at(second), &admit);
        }

        fn connect(&mut self, second: u64, number: u64) {
            self.open(number);
            self.ask_to_admit(second, number);
        }

        fn answer(&mut self, second: u64, number: u64) {
            let connack =
                SocketCommand::Transmit { connection: ConnectionNumber(number), bytes: "answer".into() };
            self.admissions.on_output(self.at(second), &connack);
        }

        fn hang_up(&mut self, second: u64, number: u64) {
            let closed = ListenerInput::Closed { connection: ConnectionNumber(number) };
            self.admissions.on_input(self.at(second), &closed);
        }

        fn shut_out_seconds(&self, second: u64) -> Option<u64> {
            self.admissions.status(self.at(second)).map(|shut_out| shut_out.for_ms / 1000)
        }
    }

    #[test]
    fn clients_are_shut_out_until_the_listener_is_ready() {
        assert_eq!(Watch::closed().shut_out_seconds(7), Some(7));
        assert_eq!(Watch::ready().shut_out_seconds(7), None);
    }

    #[test]
    fn a_connect_that_waits_is_a_shut_out_until_any_client_is_answered() {
        let mut watch = Watch::ready();
        watch.connect(10, 1);
        assert_eq!(watch.shut_out_seconds(11), None);
        assert_eq!(watch.shut_out_seconds(25), Some(15));
        watch.connect(25, 2);
        watch.answer(25, 2);
        assert_eq!(watch.shut_out_seconds(26), None);
    }

    #[test]
    fn a_device_that_keeps_giving_up_adds_to_one_shut_out() {
        let mut watch = Watch::ready();
        for number in 1..=3 {
            watch.connect(10 * number, number);
            watch.hang_up(10 * number + 4, number);
        }
        assert_eq!(watch.shut_out_seconds(40), Some(24));
        assert_eq!(watch.shut_out_seconds(400), None);
    }

    #[test]
    fn one_client_that_gave_up_does_not_grow_into_a_long_shut_out() {
        let mut watch = Watch::ready();
        watch.connect(10, 1);
        watch.hang_up(14, 1);
        watch.connect(60, 2);
        assert_eq!(watch.shut_out_seconds(60), Some(4));
    }

    #[test]
    fn silent_connections_and_clients_that_leave_at_once_prove_nothing() {
        let mut watch = Watch::ready();
        watch.open(1);
        watch.connect(10, 2);
        watch.hang_up(10, 2);
        // The listener reads this CONNECT only after its connection has ended.
        watch.open(3);
        watch.hang_up(10, 3);
        watch.ask_to_admit(10, 3);
        assert_eq!(watch.shut_out_seconds(60), None);
    }

    #[test]
    fn refusals_count_until_a_client_is_answered() {
        let mut watch = Watch::ready();
        for second in [10, 30] {
            watch.admissions.on_refused(watch.at(second), "no files".to_owned());
        }
        let expected = ShutOut { for_ms: 20_000, is_closed: false, refusal: Some("no files".to_owned()) };
        assert_eq!(watch.admissions.status(watch.at(31)), Some(expected));
        watch.connect(32, 1);
        watch.answer(32, 1);
        assert_eq!(watch.shut_out_seconds(32), None);
    }
}
