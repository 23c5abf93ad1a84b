//! After an outage of the node, detects when each client has finished sending the records that it had queued.
//!
//! The functions' timers are held back until each client that may publish to an ingress has sent its backlog.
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
use fogfun_core::connector::io::TimerHold;

use super::session::Session;
use super::table::SessionTable;
use crate::config::Qos;
use crate::listener::context::ListenerContext;

#[derive(Default)]
pub(crate) struct ClientBacklogTracker {
    /// The sessions whose clients may still send records that they queued during the outage, by session
    /// number.
    watched: BTreeMap<u64, WatchedClient>,
    stage: CatchUpStage,
    next_beat: Option<Instant>,
    /// After the process was frozen, a record read before this time counts as backlog, not as live: it may
    /// have waited in a socket.
    reading_until: Option<Instant>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum CatchUpStage {
    /// The functions' timers have just been held back. The next `advance` starts watching the connected
    /// clients.
    Beginning,
    #[default]
    Waiting,
    /// The functions' timers have been released. The next `advance` stores that no client is expected any
    /// more.
    Ending,
    Over,
}

#[derive(Default)]
struct WatchedClient {
    activity: ClientActivity,
    /// Whether the functions' timers are held back until this client has sent its queued records.
    is_awaited: bool,
    /// Until this time, the client's records are marked as queued during the outage rather than as live.
    queued_until: Option<Instant>,
    /// Whether the client seems to have stayed connected through the outage, as when the node was only
    /// frozen.
    has_stayed: bool,
    /// The client's first pause in sending, in 10 ms ticks. If it is sending a backlog, that is its round
    /// trip time.
    first_pause: Option<u32>,
    /// The total length of the client's latest consecutive long pauses, in 10 ms ticks.
    paused: u32,
    /// The 10 ms ticks since the client's last burst in which it could have sent a record, and did not.
    slack: u32,
    records_in_beat: u32,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum ClientActivity {
    #[default]
    Absent,
    /// A packet of the client waits for the worker to accept it, or has only partly arrived.
    Blocked,
    /// The acknowledgement to the client waits for a commit. The client's last record arrived this many 10 ms
    /// ticks ago.
    Unanswered {
        beats: u32,
    },
    Idle {
        beats: u32,
    },
}

impl ClientBacklogTracker {
    pub(crate) fn on_hold(&mut self, hold: TimerHold) {
        self.stage = match (hold, self.stage) {
            (TimerHold::Everything, _) => CatchUpStage::Beginning,
            (_, CatchUpStage::Over) => CatchUpStage::Over,
            _ => CatchUpStage::Ending,
        };
    }

    /// Called after the node was frozen. Starts marking as backlog the records that have waited in sockets or
    /// in the connected clients.
    pub(crate) fn on_freeze(&mut self, now: Instant, sessions: &SessionTable) {
        self.reading_until = Some(now + BEAT * SILENCE_BEATS);
        let queued_until = Some(now + RETURN_MAX);
        for session in sessions.iter().filter(|session| session.connection.is_some()) {
            let watched = WatchedClient { queued_until, has_stayed: true, ..WatchedClient::default() };
            self.watched.insert(session.session_number, watched);
            self.observe(now, session);
        }
    }

    /// Updates whether a client is idle, blocked or awaiting an acknowledgement, after its session was
    /// served. Also starts watching a client that is expected to reconnect after the outage.
    pub(crate) fn observe(&mut self, now: Instant, session: &Session) {
        let do_timers_wait = matches!(self.stage, CatchUpStage::Beginning | CatchUpStage::Waiting);
        if session.is_expected && do_timers_wait {
            let queued_until = Some(now + RETURN_MAX);
            self.watched
                .entry(session.session_number)
                .or_insert(WatchedClient { queued_until, ..WatchedClient::default() });
        }

        // Schedule a check: a new connection may have replaced a session that the timers wait for, and only
        // the periodic check notices that.
        if session.connection.is_some() && do_timers_wait && !self.watched.is_empty() {
            self.next_beat.get_or_insert(now + BEAT);
        }

        let Some(watched) = self.watched.get_mut(&session.session_number) else { return };
        let may_have_records = session.is_expected || session.connection.is_some();
        watched.is_awaited |= do_timers_wait && session.may_feed_ingress && may_have_records;

        let activity = match session.connection.as_deref() {
            Some(connection) if connection.has_waiting() || connection.large_bytes() > 0 => {
                ClientActivity::Blocked
            }
            Some(connection) if connection.awaits_commit() => ClientActivity::Unanswered { beats: 0 },
            None if watched.activity == ClientActivity::Absent => return,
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
            _ => ClientActivity::Idle { beats: 0 },
        };
        watched.turn_to(activity);
        self.next_beat.get_or_insert(now + BEAT);
    }

    /// Notes a client's record. Returns whether to mark it as queued during the outage rather than as live.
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

    /// Every 10 ms, updates the clients' idle times, and stops watching those that have sent their backlog or
    /// whose session has ended.
    pub(crate) fn advance(&mut self, sessions: &mut SessionTable, context: &mut ListenerContext<'_>) {
        match self.stage {
            CatchUpStage::Beginning => self.await_connected(context.now, sessions),
            CatchUpStage::Ending => self.end(sessions, context),
            CatchUpStage::Waiting | CatchUpStage::Over => {}
        }
        if self.next_beat.is_some_and(|due| due <= context.now) {
            self.watched.retain(|session_number, watched| {
                let is_needed =
                    watched.is_awaited || watched.queued_until.is_some_and(|until| context.now < until);
                is_needed && sessions.get(*session_number).is_some() && !watched.beat()
            });
            let is_any_here = self.watched.values().any(|watched| watched.activity != ClientActivity::Absent);
            self.next_beat = is_any_here.then(|| context.now + BEAT);
        }
    }

    pub(crate) fn awaits_client(&self) -> bool {
        match self.stage {
            CatchUpStage::Waiting => self.watched.values().any(|watched| watched.is_awaited),
            CatchUpStage::Beginning => true,
            CatchUpStage::Ending | CatchUpStage::Over => false,
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.next_beat
    }

    fn await_connected(&mut self, now: Instant, sessions: &SessionTable) {
        self.stage = CatchUpStage::Waiting;
        for session in
            sessions.iter().filter(|session| session.connection.is_some() && session.may_feed_ingress)
        {
            self.watched
                .entry(session.session_number)
                .or_insert(WatchedClient { has_stayed: true, ..WatchedClient::default() });
            self.observe(now, session);
        }
    }

    fn end(&mut self, sessions: &mut SessionTable, context: &mut ListenerContext<'_>) {
        self.stage = CatchUpStage::Over;
        for (session_number, watched) in &mut self.watched {
            watched.is_awaited = false;
            // Stop expecting the client, so that a device that is gone for good delays the timers after only
            // one restart.
            if let Some(session) = sessions.get_mut(*session_number).filter(|session| session.is_expected) {
                session.is_expected = false;
                session.store(context);
            }
        }
    }
}

impl WatchedClient {
    fn turn_to(&mut self, activity: ClientActivity) {
        if std::mem::discriminant(&self.activity) == std::mem::discriminant(&activity) {
            return;
        }
        if let ClientActivity::Idle { beats } = self.activity {
            self.paused = if self.is_long(beats) { self.paused + beats } else { 0 };
            self.first_pause.get_or_insert(beats);
        }
        self.activity = activity;
    }

    fn on_record(&mut self) {
        // The client sent this record without waiting for the previous one's acknowledgement. So it could
        // have sent it earlier, and the time since its last record counts as idle.
        if let ClientActivity::Unanswered { beats } = &mut self.activity {
            self.slack += std::mem::take(beats);
        }
        self.records_in_beat += 1;
        if self.records_in_beat >= BURST_RECORDS {
            self.slack = 0;
        }
    }

    /// Advances the client's idle time by one 10 ms tick. Returns whether it seems to have sent its whole
    /// backlog.
    fn beat(&mut self) -> bool {
        self.records_in_beat = 0;
        match self.activity {
            ClientActivity::Absent | ClientActivity::Blocked => return false,
            ClientActivity::Unanswered { beats } => {
                self.activity = ClientActivity::Unanswered { beats: beats + 1 }
            }
            ClientActivity::Idle { beats } => {
                let beats = beats + 1;
                self.activity = ClientActivity::Idle { beats };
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
/// A pause counts as long if it exceeds twice the client's round trip by this many 10 ms ticks. A shorter one
/// may be the jitter of a client that has more to send.
const PAUSE_BEATS_MIN: u32 = 4;
/// The most idle time, in 10 ms ticks, for which timers wait for one client's backlog (chosen: in these 2 s,
/// a client that awaits each acknowledgement sends 200 queued records at a round trip of 10 ms).
const SLACK_BEATS_MAX: u32 = 200;
/// This many records within 10 ms show that a client is sending a backlog (chosen: below a usual window of 10
/// or 20).
const BURST_RECORDS: u32 = 8;
/// For this long after an outage, a reconnecting client's records may be marked as queued. A client that
/// returns later was offline for another reason (chosen: paho retries within two minutes).
const RETURN_MAX: Duration = Duration::from_secs(150);
