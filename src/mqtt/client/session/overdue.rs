//! Finds a record that the broker has discarded without an answer, as AWS IoT Core does beyond its limits.
//!
//! MQTT allows a resend only on a new connection, so the session must end this one. Time alone proves
//! nothing, because the record may still be on a slow link. A PINGRESP proves that the broker has read all
//! that was sent before the PINGREQ.
//!
//! ```text
//!          10 s, PINGREQ            PINGRESP             10 s
//! Waiting ───────────────▶ Pinged ───────────▶ Skipped ───────▶ the connection ends
//! ```
//! Without the PINGRESP, the [keep-alive](super::liveness) decides.

use embassy_time::{Duration, Instant};

use crate::client::outbound::UnansweredPacket;

/// Watches the oldest packet to which the broker owes an answer.
#[derive(Debug, Default)]
pub(super) struct OverdueWatch(Option<(UnansweredPacket, OverdueStage)>);

#[derive(Debug, Clone, Copy)]
enum OverdueStage {
    Waiting { ping_at: Instant },
    Pinged,
    Skipped { lost_at: Instant },
}

impl OverdueWatch {
    pub(super) fn observe(&mut self, now: Instant, oldest: Option<UnansweredPacket>) {
        if self.0.map(|(watched, _)| watched) != oldest {
            self.0 = oldest.map(|oldest| (oldest, OverdueStage::Waiting { ping_at: now + ANSWER_TIME_MAX }));
        }
    }

    pub(super) fn on_ping_sent(&mut self, now: Instant) {
        if let Some((_, stage)) = &mut self.0
            && matches!(*stage, OverdueStage::Waiting { ping_at } if ping_at <= now)
        {
            *stage = OverdueStage::Pinged;
        }
    }

    pub(super) fn on_pong(&mut self, now: Instant) {
        if let Some((_, stage @ OverdueStage::Pinged)) = &mut self.0 {
            *stage = OverdueStage::Skipped { lost_at: now + ANSWER_TIME_MAX };
        }
    }

    pub(super) fn ping_at(&self) -> Option<Instant> {
        if let Some((_, OverdueStage::Waiting { ping_at })) = self.0 { Some(ping_at) } else { None }
    }

    /// When to close the connection, because the broker answered a later PINGREQ but not the watched packet.
    pub(super) fn lost_at(&self) -> Option<Instant> {
        if let Some((_, OverdueStage::Skipped { lost_at })) = self.0 { Some(lost_at) } else { None }
    }
}

/// How long an unacknowledged packet waits before the session sends PINGREQ, and again after the PINGRESP
/// before it reconnects (chosen: both waits end before `status` reports a stall, and a broker's disk write
/// takes less time).
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
