//! Detects the end of the queue that the broker kept for an ingress, since MQTT does not signal that end.
//!
//! A broker with a queue keeps its window of unacknowledged records full. So the session *probes*: it sends a
//! PINGREQ, and adds the records in flight to those that arrive before the PINGRESP. If that sum leaves much
//! of the window free, the broker had nothing more to send. A broker may read its queue in the background, so
//! only several such probes, over 200 ms and without a full window between them, count as the end.
//!
//! A steady sensor may keep a few records in flight all the time, so a probe that counts a few proves nothing
//! by itself. The broker's window was not full if another record then arrives before the session has
//! acknowledged any.
//!
//! Unlike a timeout on silence, this method does not mistake a stall of the network, the disk or this process
//! for the end of the queue.
//!
//! The session looks for the end of the queue in three cases: while timers wait for that end, after it has
//! resumed its session at the broker, and after the process was frozen. In the last two cases, it marks all
//! incoming records as queued until it has found the end.
//!
//! [Some backlogs](super::resumed_backlog) need a new connection at their end. The session then accepts no
//! further record with QoS 1 or 2, and reconnects once a probe shows that the broker has all its
//! acknowledgements. The search for the end continues on the new connection.

use embassy_time::{Duration, Instant};

use super::resumed_backlog::ResumedBacklog;
use crate::codec::{ConnAck, Publish};
use crate::config::Qos;

#[derive(Debug, Default)]
pub(super) struct BacklogEndDetector {
    /// Whether the functions' timers are held back until the broker has delivered its queued records.
    is_awaited: bool,
    has_marks: bool,
    /// Set while incoming records are marked as queued rather than live. If the end of the broker's queue is
    /// not found by this time, the next answered probe clears it anyway.
    queued_until: Option<Instant>,
    /// The most records that were in flight on this connection. The broker's window is at least as large.
    in_flight_peak: usize,
    /// While a probing PINGREQ is unanswered: the records that were in flight when it was sent, plus later
    /// arrivals.
    probe: Option<usize>,
    /// The number of records that the last probe counted, if it was inconclusive and no record has arrived
    /// since.
    undecided: Option<usize>,
    /// How many probing PINGREQs have found the broker's in-flight window not full, since it was last full.
    probes_with_room: u32,
    next_probe: Option<Instant>,
    /// Set from the resumption of a session until the end of its queue.
    resumed: Option<ResumedBacklog>,
    /// Set from the end of a backlog that needs a new connection until that connection's CONNACK.
    reconnecting_since: Option<Instant>,
}

/// What the session must do after the answer to a probe.
#[derive(PartialEq, Eq, Debug)]
#[must_use]
pub(super) enum ProbeVerdict {
    Continue,
    Reconnect,
}

impl BacklogEndDetector {
    pub(super) fn enable_marks(&mut self) {
        self.has_marks = true;
    }

    /// Starts looking for the end of the broker's queue, because the functions' timers now wait for it.
    pub(super) fn begin(&mut self, now: Instant) {
        self.is_awaited = true;
        self.restart(now);
    }

    /// Notes that the functions' timers no longer wait for the end of the broker's queue.
    pub(super) fn release(&mut self) {
        self.is_awaited = false;
    }

    pub(super) fn end(&mut self) {
        self.is_awaited = false;
        self.queued_until = None;
        self.resumed = None;
        self.reconnecting_since = None;
    }

    /// Whether the next connection is for the rest of a backlog.
    pub(super) fn is_reconnecting(&self) -> bool {
        self.reconnecting_since.is_some()
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    /// Whether a record that arrives now is marked as one that waited in the broker's queue, rather than as
    /// live.
    pub(super) fn is_in_queue(&self) -> bool {
        self.queued_until.is_some()
    }

    /// `window` is the most records that the broker is expected to send ahead.
    pub(super) fn on_connack(&mut self, now: Instant, ack: &ConnAck, window: u16) {
        let is_resumed = self.has_marks && ack.session_present;
        let deferred_since = self.reconnecting_since.take();
        self.queued_until = is_resumed.then(|| now + QUEUED_MAX);
        self.resumed = is_resumed.then(|| ResumedBacklog::new(now, window, deferred_since));
        self.in_flight_peak = 0;
        self.probe = None;
        self.restart(now);
    }

    pub(super) fn on_freeze(&mut self, now: Instant) {
        self.queued_until = self.has_marks.then(|| now + QUEUED_MAX);
        self.restart(now);
    }

    fn restart(&mut self, now: Instant) {
        self.undecided = None;
        self.probes_with_room = 0;
        self.next_probe = Some(now + PROBE_INTERVAL);
    }

    pub(super) fn note_in_flight(&mut self, in_flight: usize) {
        self.in_flight_peak = self.in_flight_peak.max(in_flight);
    }

    /// Whether the session must leave a PUBLISH unanswered, so that the next connection brings it again.
    pub(super) fn defers(&self, qos: Qos) -> bool {
        self.reconnecting_since.is_some() && qos != Qos::AtMostOnce
    }

    /// A PUBLISH has arrived, while `in_flight` others are unacknowledged.
    pub(super) fn on_publish(&mut self, publish: &Publish, in_flight: usize) {
        if let Some(resumed) = &mut self.resumed {
            resumed.on_publish(publish);
        }
        if publish.qos == Qos::AtMostOnce {
            return;
        }

        if self.undecided.take() == Some(in_flight) {
            self.probes_with_room += 1;
        }
        if let Some(records) = &mut self.probe {
            *records += 1;
        }
    }

    pub(super) fn probe_at(&self) -> Option<Instant> {
        let may_stall = self.resumed.as_ref().is_some_and(ResumedBacklog::has_qos_0);
        if self.is_awaited || self.is_in_queue() || may_stall { self.next_probe } else { None }
    }

    pub(super) fn on_probe_sent(&mut self, in_flight: usize) {
        self.probe = Some(in_flight);
    }

    /// Whether the next PINGRESP answers a PINGREQ that looks for the end of the broker's queue.
    pub(super) fn is_probing(&self) -> bool {
        self.probe.is_some()
    }

    /// Handles the PINGRESP of a probe, and decides whether the broker's queue has ended. `held` is the
    /// number of received PUBLISHes that the worker has not accepted yet.
    pub(super) fn on_probe_answered(
        &mut self,
        now: Instant,
        held: usize,
        receive_maximum: u16,
    ) -> ProbeVerdict {
        let Some(records) = self.probe.take() else { return ProbeVerdict::Continue };
        self.next_probe = Some(now + PROBE_INTERVAL);
        if self.reconnecting_since.is_some() {
            return if records == 0 && held == 0 { ProbeVerdict::Reconnect } else { ProbeVerdict::Continue };
        }

        // Mosquitto 2.0 may exceed its window when it resumes a queue, so only half of the peak number in
        // flight is certain to fit the window.
        let window = self.in_flight_peak.min(receive_maximum.into()).max(1);
        self.undecided = None;
        if held == 0 && 2 * records < window {
            self.probes_with_room += 1;
        } else if held == 0 && records <= STEADY_RECORDS_MAX {
            self.undecided = Some(records);
        } else {
            self.probes_with_room = 0;
        }
        if self.queued_until.take_if(|until| now >= *until).is_some() {
            self.resumed.take_if(|resumed| !resumed.has_qos_0());
        }

        if self.probes_with_room >= PROBES_WITH_ROOM {
            self.on_end_found(now);
        } else if self.probes_with_room <= 1
            && let Some(resumed) = &mut self.resumed
        {
            resumed.note_busy(now);
        }
        ProbeVerdict::Continue
    }

    fn on_end_found(&mut self, now: Instant) {
        if self.resumed.as_ref().is_some_and(|resumed| resumed.needs_reconnection(now)) {
            self.reconnecting_since = Some(now);
        } else {
            self.end();
        }
    }
}

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const PROBES_WITH_ROOM: u32 = 4;
/// If more records than this are in flight during a probe, the broker's window may be full, so it may have
/// more queued (chosen: below the usual window of 10 or 20).
const STEADY_RECORDS_MAX: usize = 9;
/// The longest time for which incoming records are marked as queued. Without it, live traffic that
/// always fills the broker's window would count as queued for ever.
const QUEUED_MAX: Duration = Duration::from_secs(60);
