//! Detects the end of the queue that the broker kept for an ingress, since MQTT does not signal that end.
//!
//! A broker with a queue keeps its window of unacknowledged records full. So the session *probes*: it sends a
//! PINGREQ, and adds the records in flight to those that arrive before the PINGRESP. If that sum leaves much
//! of the window free, the broker had nothing more to send. A broker may read its queue in the background, so
//! only several such probes, over 200 ms and without a full window between them, count as the end.
//!
//! A steady sensor may keep a few records in flight all the time, so such a probe proves nothing by itself.
//! The window was not full if another record then arrives before the session has acknowledged any.
//!
//! Unlike a timeout on silence, this method does not mistake a stall of the network, the disk or this process
//! for the end of the queue.
//!
//! The session searches while timers wait for it, after it has resumed its session at the broker, and after a
//! freeze. In the last two cases all records count as queued until it has found the end.

use embassy_time::{Duration, Instant};

use crate::codec::ConnAck;

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// Whether timers wait for the end of the queue.
    is_awaited: bool,
    has_marks: bool,
    /// Set while incoming records count as queued. The first probe answered after this time clears it at the
    /// latest.
    queued_until: Option<Instant>,
    /// The most records that were in flight on this connection. The broker's window is at least as large.
    in_flight_peak: usize,
    /// The records that count for the probe in flight, if there is one.
    probe: Option<usize>,
    /// The number of records that the last probe counted, if it was inconclusive and no record has arrived
    /// since.
    undecided: Option<usize>,
    /// The probes that have found room in the window since it was last full.
    probes_with_room: u32,
    next_probe: Option<Instant>,
}

impl CatchUp {
    pub(super) fn enable_marks(&mut self) {
        self.has_marks = true;
    }

    /// Timers begin to wait.
    pub(super) fn begin(&mut self, now: Instant) {
        self.is_awaited = true;
        self.restart(now);
    }

    /// Timers no longer wait.
    pub(super) fn release(&mut self) {
        self.is_awaited = false;
    }

    pub(super) fn end(&mut self) {
        self.is_awaited = false;
        self.queued_until = None;
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    /// Whether a record that arrives now counts as queued.
    pub(super) fn is_in_queue(&self) -> bool {
        self.queued_until.is_some()
    }

    pub(super) fn on_connack(&mut self, now: Instant, ack: &ConnAck) {
        self.queued_until = (self.has_marks && ack.session_present).then(|| now + QUEUED_MAX);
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

    /// A PUBLISH with QoS 1 or 2 has arrived, while `in_flight` others are unacknowledged.
    pub(super) fn on_publish(&mut self, in_flight: usize) {
        if self.undecided.take() == Some(in_flight) {
            self.probes_with_room += 1;
        }
        if let Some(records) = &mut self.probe {
            *records += 1;
        }
    }

    pub(super) fn probe_at(&self) -> Option<Instant> {
        if self.is_awaited || self.is_in_queue() { self.next_probe } else { None }
    }

    pub(super) fn on_probe_sent(&mut self, in_flight: usize) {
        self.probe = Some(in_flight);
    }

    /// Whether the next PINGRESP answers a probe.
    pub(super) fn is_probing(&self) -> bool {
        self.probe.is_some()
    }

    /// Judges a probe. `held` is the number of PUBLISHes that wait for the intake.
    pub(super) fn on_probe_answered(&mut self, now: Instant, held: usize, receive_maximum: u16) {
        let Some(records) = self.probe.take() else { return };
        // Mosquitto 2.0 may exceed its window when it resumes a queue, so only half of the peak is certain.
        let window = self.in_flight_peak.min(receive_maximum.into()).max(1);
        self.undecided = None;
        if held == 0 && 2 * records < window {
            self.probes_with_room += 1;
        } else if held == 0 && records <= STEADY_RECORDS_MAX {
            self.undecided = Some(records);
        } else {
            self.probes_with_room = 0;
        }
        self.next_probe = Some(now + PROBE_INTERVAL);
        self.queued_until.take_if(|until| now >= *until);
        if self.probes_with_room >= PROBES_WITH_ROOM {
            self.end();
        }
    }
}

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const PROBES_WITH_ROOM: u32 = 4;
/// A probe that counts more records than this may have met a full window (chosen: below the usual 10 or 20).
const STEADY_RECORDS_MAX: usize = 9;
/// Traffic that always fills the window must not count as queued for ever (chosen).
const QUEUED_MAX: Duration = Duration::from_secs(60);
