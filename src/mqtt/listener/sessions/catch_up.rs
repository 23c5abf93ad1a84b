//! Watches the clients whose connections a downtime has interrupted, until they have sent what they had
//! queued. Timers wait for those that may have published to an ingress.
//!
//! A client with a queue publishes again as soon as it has its CONNACK, or its last acknowledgement. So a
//! client is done once it has been *idle*, with nothing unanswered, for 200 ms. A sensor that sends steadily
//! is never idle for that long, so pauses add up if they are well above the client's round trip. QoS 0
//! records do not interrupt a pause, since no client keeps them.
//!
//! MQTT does not let a server measure that round trip, so a steady sensor may look like a distant client with
//! a queue. Such a client is done once the listener has waited for it for 2 s in all since its last burst.
//!
//! Pauses are counted in ticks of a timer, called *beats*, so a stall of the node does not count as client
//! silence.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::Hold;

use super::session::Session;
use super::table::Sessions;
use crate::config::Qos;
use crate::listener::context::ListenerContext;

#[derive(Default)]
pub(crate) struct CatchUp {
    /// The sessions that may still bring records of the downtime, by session number.
    watched: BTreeMap<u64, WatchedClient>,
    stage: Stage,
    next_beat: Option<Instant>,
    /// After a freeze, any record before this time may have waited in a socket.
    reading_until: Option<Instant>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Timers begin to wait. The next turn finds the clients that are connected, as after a freeze.
    Beginning,
    #[default]
    Waiting,
    /// Timers no longer wait. The next turn stores that.
    Ending,
    Over,
}

#[derive(Default)]
struct WatchedClient {
    activity: Activity,
    /// Whether timers wait for the client.
    is_awaited: bool,
    /// Until this time its records count as queued.
    queued_until: Option<Instant>,
    /// Whether the client seems to have stayed connected, as through a freeze.
    has_stayed: bool,
    /// The client's first pause, in beats. If it has a queue, that is its round trip.
    first_pause: Option<u32>,
    /// The sum of its last long pauses, in beats.
    paused: u32,
    /// The beats since its last burst in which it could have sent a record, and did not.
    slack: u32,
    records_in_beat: u32,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Activity {
    #[default]
    Absent,
    /// A packet of the client waits for the intake, or is incomplete.
    Blocked,
    /// An answer waits for a commit, and the last record has come this many beats ago.
    Unanswered {
        beats: u32,
    },
    Idle {
        beats: u32,
    },
}

impl CatchUp {
    pub(crate) fn on_hold(&mut self, hold: Hold) {
        self.stage = match (hold, self.stage) {
            (Hold::Everything, _) => Stage::Beginning,
            (_, Stage::Over) => Stage::Over,
            _ => Stage::Ending,
        };
    }

    /// Called after the node was frozen. Counts as queued the records that wait in the sockets or in the
    /// clients.
    pub(crate) fn on_freeze(&mut self, now: Instant, sessions: &Sessions) {
        self.reading_until = Some(now + BEAT * SILENCE_BEATS);
        let queued_until = Some(now + RETURN_MAX);
        for session in sessions.iter().filter(|session| session.connection.is_some()) {
            let watched = WatchedClient { queued_until, has_stayed: true, ..WatchedClient::default() };
            self.watched.insert(session.session_number, watched);
            self.observe(now, session);
        }
    }

    /// Looks at a session after its turn. Each stored session has a turn at the start.
    pub(crate) fn observe(&mut self, now: Instant, session: &Session) {
        let do_timers_wait = matches!(self.stage, Stage::Beginning | Stage::Waiting);
        if session.is_expected && do_timers_wait {
            let queued_until = Some(now + RETURN_MAX);
            self.watched
                .entry(session.session_number)
                .or_insert(WatchedClient { queued_until, ..WatchedClient::default() });
        }
        // Schedule a beat: any new connection may have ended an awaited session, and a beat detects that.
        if session.connection.is_some() && do_timers_wait && !self.watched.is_empty() {
            self.next_beat.get_or_insert(now + BEAT);
        }
        let Some(watched) = self.watched.get_mut(&session.session_number) else { return };
        let may_have_records = session.is_expected || session.connection.is_some();
        watched.is_awaited |= do_timers_wait && session.may_feed_ingress && may_have_records;
        let activity = match session.connection.as_deref() {
            Some(connection) if connection.has_waiting() || connection.large_bytes() > 0 => Activity::Blocked,
            Some(connection) if connection.awaits_commit() => Activity::Unanswered { beats: 0 },
            None if watched.activity == Activity::Absent => return,
            // The client may have disconnected from the frozen node, and will then reconnect with its queue.
            None if watched.has_stayed => {
                let queued_until = Some(now + RETURN_MAX);
                *watched = WatchedClient {
                    is_awaited: watched.is_awaited,
                    queued_until,
                    ..WatchedClient::default()
                };
                return;
            }
            _ => Activity::Idle { beats: 0 },
        };
        watched.turn_to(activity);
        self.next_beat.get_or_insert(now + BEAT);
    }

    /// Notes a client's record. Returns whether it counts as queued.
    pub(crate) fn on_record(&mut self, now: Instant, session_number: u64, qos: Qos) -> bool {
        let mut queued_until = self.reading_until;
        if qos != Qos::AtMostOnce
            && let Some(watched) = self.watched.get_mut(&session_number)
        {
            watched.on_record();
            queued_until = queued_until.max(watched.queued_until);
        }
        queued_until.is_some_and(|until| now < until)
    }

    /// Counts the pauses, and forgets the sessions that are done or have ended.
    pub(crate) fn advance(&mut self, sessions: &mut Sessions, context: &mut ListenerContext<'_>) {
        match self.stage {
            Stage::Beginning => self.await_connected(context.now, sessions),
            Stage::Ending => self.end(sessions, context),
            Stage::Waiting | Stage::Over => {}
        }
        if self.next_beat.is_some_and(|due| due <= context.now) {
            self.watched.retain(|session_number, watched| {
                let is_needed =
                    watched.is_awaited || watched.queued_until.is_some_and(|until| context.now < until);
                is_needed && sessions.get(*session_number).is_some() && !watched.beat()
            });
            let is_any_here = self.watched.values().any(|watched| watched.activity != Activity::Absent);
            self.next_beat = is_any_here.then(|| context.now + BEAT);
        }
    }

    pub(crate) fn awaits_client(&self) -> bool {
        match self.stage {
            Stage::Waiting => self.watched.values().any(|watched| watched.is_awaited),
            Stage::Beginning => true,
            Stage::Ending | Stage::Over => false,
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.next_beat
    }

    fn await_connected(&mut self, now: Instant, sessions: &Sessions) {
        self.stage = Stage::Waiting;
        for session in
            sessions.iter().filter(|session| session.connection.is_some() && session.may_feed_ingress)
        {
            self.watched
                .entry(session.session_number)
                .or_insert(WatchedClient { has_stayed: true, ..WatchedClient::default() });
            self.observe(now, session);
        }
    }

    fn end(&mut self, sessions: &mut Sessions, context: &mut ListenerContext<'_>) {
        self.stage = Stage::Over;
        for (session_number, watched) in &mut self.watched {
            watched.is_awaited = false;
            // Stop expecting the client, so that a device that is gone delays only one start.
            if let Some(session) = sessions.get_mut(*session_number).filter(|session| session.is_expected) {
                session.is_expected = false;
                session.store(context);
            }
        }
    }
}

impl WatchedClient {
    fn turn_to(&mut self, activity: Activity) {
        if std::mem::discriminant(&self.activity) == std::mem::discriminant(&activity) {
            return;
        }
        if let Activity::Idle { beats } = self.activity {
            self.paused = if self.is_long(beats) { self.paused + beats } else { 0 };
            self.first_pause.get_or_insert(beats);
        }
        self.activity = activity;
    }

    fn on_record(&mut self) {
        // The client has not waited for its answer, so it could have sent this record earlier.
        if let Activity::Unanswered { beats } = &mut self.activity {
            self.slack += std::mem::take(beats);
        }
        self.records_in_beat += 1;
        if self.records_in_beat >= BURST_RECORDS {
            self.slack = 0;
        }
    }

    /// Returns whether the client is done.
    fn beat(&mut self) -> bool {
        self.records_in_beat = 0;
        match self.activity {
            Activity::Absent | Activity::Blocked => return false,
            Activity::Unanswered { beats } => self.activity = Activity::Unanswered { beats: beats + 1 },
            Activity::Idle { beats } => {
                let beats = beats + 1;
                self.activity = Activity::Idle { beats };
                self.slack += 1;
                if beats >= SILENCE_BEATS || (self.is_long(beats) && self.paused + beats >= SILENCE_BEATS) {
                    return true;
                }
            }
        }
        self.slack >= SLACK_BEATS_MAX
    }

    fn is_long(&self, beats: u32) -> bool {
        self.first_pause.is_some_and(|round_trip| beats >= 2 * round_trip + PAUSE_BEATS_MIN)
    }
}

const BEAT: Duration = Duration::from_millis(10);
const SILENCE_BEATS: u32 = 20;
/// A shorter pause may be the jitter of a client that has more to send (chosen).
const PAUSE_BEATS_MIN: u32 = 4;
/// The most beats of waiting for one client (chosen: in this time, a client that awaits each answer sends 200
/// queued records at a round trip of 10 ms).
const SLACK_BEATS_MAX: u32 = 200;
/// This many records within a beat come from a queue. Chosen: fewer than a usual window of 10 or 20.
const BURST_RECORDS: u32 = 8;
/// A client that returns later was away for a reason of its own. Chosen: paho retries within two minutes.
const RETURN_MAX: Duration = Duration::from_secs(150);
