//! Decides when a site (a node that is a client of another node, its hub) sends its status report to the hub.
//!
//! The node passes in its current status report every few seconds. The session either sends it at once with
//! QoS 0, or discards it. So a report waits for no commit and no outbox, and never becomes a dead letter.
//!
//! | the offered report | is sent |
//! |---|---|
//! | is the first on its connection | at once, since a hub keeps reports only in memory |
//! | has changed kinds of alarms | at once, up to ten in a row, and then once in ten minutes |
//! | has no alarm any more | if one of those ten is then left, so that a new alarm is not delayed |
//! | has changed texts or versions | while half of those ten are left, so that a new alarm is not delayed |
//! | differs at most in the free disk space | after a day |
//!
//! Some brokers close the connection when a client publishes to an unknown topic, and the session would blame
//! a record for that. So the session sends reports only to a server whose CONNACK asks for them.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, SiteReport};

use super::wire::OutputBuffer;
use crate::codec::{Packet, Publish, REPORT_TOPIC};
use crate::config::Qos;

#[derive(Debug, Default)]
pub(super) struct SiteReporter {
    hub: ReportDeliveryState,
    /// Rate-limits reports: each changed report advances this time by [`PAUSE`], and no changed report is
    /// sent while this time is too far in the future.
    charged_until: Option<Instant>,
}

/// Which report the server of the current connection has received.
#[derive(Debug, Default)]
enum ReportDeliveryState {
    /// The server does not accept reports, and that has not been logged yet.
    #[default]
    Declines,
    HasDeclined,
    Lacks,
    Has {
        report: Box<SiteReport>,
        sent_at: Instant,
    },
}

impl SiteReporter {
    pub(super) fn connected(&mut self, wants_reports: bool) {
        self.hub = if wants_reports { ReportDeliveryState::Lacks } else { ReportDeliveryState::Declines };
    }

    /// Sends the report if it is due.
    pub(super) fn offer(&mut self, now: Instant, report: SiteReport, wire: &mut OutputBuffer) {
        match &self.hub {
            ReportDeliveryState::Declines => {
                self.hub = ReportDeliveryState::HasDeclined;
                return wire.event(AlarmKind::PublishRefused, DECLINED);
            }
            ReportDeliveryState::HasDeclined => return,
            ReportDeliveryState::Lacks => {}
            ReportDeliveryState::Has { sent_at, .. } if now >= *sent_at + REPEAT_AFTER => {}
            ReportDeliveryState::Has { report: sent, .. } => {
                let Some(burst) = burst_for(sent, &report) else { return };
                let charged_until = self.charged_until.unwrap_or(now).max(now) + PAUSE;
                if charged_until > now + PAUSE * burst {
                    return;
                }
                self.charged_until = Some(charged_until);
            }
        }
        wire.send(&Packet::Publish(Publish::new(REPORT_TOPIC, report.encode(), Qos::AtMostOnce)));
        self.hub = ReportDeliveryState::Has { report: Box::new(report), sent_at: now };
    }
}

/// Returns the burst limit for this kind of change between two status reports: how many such reports may be
/// sent in quick succession. Returns `None` if the change is not worth a report.
fn burst_for(sent: &SiteReport, new: &SiteReport) -> Option<u32> {
    if !sent.alarms.iter().map(|alarm| &alarm.kind).eq(new.alarms.iter().map(|alarm| &alarm.kind)) {
        return Some(if new.alarms.is_empty() { BURST - 1 } else { BURST });
    }
    let is_same = *sent == SiteReport { free_bytes: sent.free_bytes, ..new.clone() };
    (!is_same).then_some(BURST / 2)
}

const DECLINED: &str = "the broker does not accept status reports from this client. A hub accepts them if \
    its listener's `sites` include this user and client id";
const REPEAT_AFTER: Duration = Duration::from_secs(86_400);
/// The pause between changed status reports once the burst is used up (chosen: a flapping alarm causes at
/// most 144 reports a day, and an hour of ordinary trouble is reported in full).
const PAUSE: Duration = Duration::from_secs(600);
const BURST: u32 = 10;
