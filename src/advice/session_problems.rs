//! The problems of a site or of an MQTT session that module.yaml declares, each with its remedy.

use fogfun_core::admin::wording::{count, duration, grouped};
use fogfun_core::admin::{AlarmKind, ClientStatus, DeclaredStatus, ReportedAlarm};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionProblem {
    pub cause: ProblemKind,
    /// Follows the name of the site or client, as in "has never connected". It may quote a site's report.
    pub text: String,
}

/// The kinds of problems of a site or session, worst first: those that lose records, then those that delay
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    Restored,
    QueueFilling,
    Unreadable,
    LeftOut,
    Removed,
    OtherId,
    RunsTwice,
    Skipping,
    Unrouted,
    Unwritable,
    LoginRefused,
    Away,
    Alarm,
}

impl SessionProblem {
    /// The problems that the built-in broker sees in one MQTT session. `now_ms` is the node's runtime clock.
    pub(crate) fn from_session(session: &DeclaredStatus, now_ms: u64) -> Vec<Self> {
        let mut problems = Vec::new();
        let mut add = |cause, text| problems.push(Self { cause, text });

        if session.lost_in_restore > 0 {
            let records = count(session.lost_in_restore, "queued record");
            add(ProblemKind::Restored, format!("lost {records} in a restore"));
        }
        if session.percent() >= FILLING_PERCENT {
            add(ProblemKind::QueueFilling, format!("has a queue that is {} % full", session.percent()));
        }
        if let Some(topic) = session.unreadable.first() {
            add(ProblemKind::Unreadable, format!("may not read its declared topic {}", in_backticks(topic)));
        }

        if let Some(rival) = &session.rival {
            let text = || format!("two boards, at {} and {}", rival.holder_address, rival.address);
            if rival.has_taken(now_ms) {
                add(ProblemKind::RunsTwice, format!("ran on {}, and both used its session", text()));
            } else if rival.persists(now_ms) {
                add(ProblemKind::RunsTwice, format!("runs on {}", text()));
            }
        }

        if let Some(topic) = &session.unrouted {
            add(
                ProblemKind::Unrouted,
                format!("sends to {}, which no ingress or client subscribes to", in_backticks(topic)),
            );
        }
        if let Some(topic) = &session.unwritable {
            add(
                ProblemKind::Unwritable,
                format!("sends to {}, which the access list refuses", in_backticks(topic)),
            );
        }
        if let Some(refusal) = &session.refusal {
            add(ProblemKind::LoginRefused, format!("cannot log in: {refusal}"));
        }
        problems
    }

    pub(crate) fn from_absence(away_ms: u64, has_connected: bool) -> Self {
        let text = match has_connected {
            true => format!("has been offline for {}", duration(away_ms)),
            false => format!("was declared {} ago, and has never connected", duration(away_ms)),
        };
        Self { cause: ProblemKind::Away, text }
    }

    pub(crate) fn from_removal(queued: u64) -> Self {
        Self {
            cause: ProblemKind::Removed,
            text: format!("was removed with {} in its queue", count(queued, "record")),
        }
    }

    /// Reports a site that uses an undeclared client id. `declared` is the id that `sites` declares for it.
    pub(crate) fn from_other_id(client: &ClientStatus, declared: &str) -> Self {
        let id = in_backticks(&client.id);
        let text = match client.address {
            Some(_) => format!("connects as {id}, but `sites` declares {}", in_backticks(declared)),
            None => format!("has {} queued for the undeclared id {id}", count(client.queued, "record")),
        };
        Self { cause: ProblemKind::OtherId, text }
    }

    pub(crate) fn from_alarm(alarm: &ReportedAlarm) -> Self {
        Self { cause: ProblemKind::Alarm, text: format!("reports: {}", alarm.text) }
    }

    pub(crate) fn from_left_out(why: &str) -> Self {
        Self { cause: ProblemKind::LeftOut, text: format!("is left out: {why}") }
    }
}

impl ProblemKind {
    pub fn kind(self) -> AlarmKind {
        match self {
            Self::Restored => AlarmKind::Restored,
            Self::QueueFilling => AlarmKind::ClientQueueFilling,
            Self::Unreadable | Self::Unwritable => AlarmKind::RecordForbidden,
            Self::LeftOut => AlarmKind::SiteLeftOut,
            Self::Removed => AlarmKind::SiteRemoved,
            Self::OtherId => AlarmKind::SessionUndeclared,
            Self::RunsTwice => AlarmKind::SiteRunsTwice,
            Self::Unrouted => AlarmKind::RecordUnrouted,
            Self::LoginRefused => AlarmKind::LoginRefused,
            Self::Skipping => AlarmKind::SiteSkipping,
            Self::Away => AlarmKind::SiteAway,
            Self::Alarm => AlarmKind::SiteAlarm,
        }
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Restored => {
                "The client may have received these records after the snapshot was made. Send again what it \
                 still needs, and then run `fogfun doctor --accept` while the node runs."
            }
            Self::QueueFilling => {
                "A full queue loses its oldest records. Bring the client back, or raise the session's `queueBytesMax`. All queues share a quarter of `base_bytes`, and leave as much of the disk free as they take."
            }
            Self::Unreadable => {
                "Records that it may not read are not queued for it. Check its `user` and `topics` under `sessions`, or else allow the topic in the access list."
            }
            Self::LeftOut => {
                "The hub could not create all MQTT sessions of this site, and queues no records for the \
                 missing ones. If the user is not a site, list it under `except`."
            }
            Self::Removed => {
                "Its user is not in `usersFile`, so these records are lost after `sessionExpiry`. Restore \
                 the file, or add the user with `fogfun passwd`. If the site is gone for good, delete its \
                 queue with `fogfun messages drop SITE --yes`."
            }
            Self::OtherId => {
                "Change the site or `clientId` under `sites`, so that `fogfun check` at the site prints the \
                 declared id. If it prints several ids, write `oneSession: true` there, or declare each. To \
                 discard the queue of an old id, run `fogfun messages drop ID --yes` at the hub."
            }
            Self::RunsTwice => {
                "Stop one of the boards, or give it a different user. If both used the session, records may \
                 have counted twice, or reached the wrong board."
            }
            Self::Unrouted => {
                "Add a handler for this topic at the hub, even if the topic is outdated, or correct and \
                 restart the client. The records are lost unless the sender is a FogFun site that uses MQTT \
                 5 and QoS 1 or 2. If it is, run `fogfun dlq retry --reason refused --yes` there afterwards."
            }
            Self::Unwritable => {
                "Allow the topic in the access list, or correct the client. The records are lost unless the \
                 sender is a FogFun node that uses MQTT 5 and QoS 1 or 2. If it is, run `fogfun dlq retry \
                 --reason refused --yes` there afterwards."
            }
            Self::LoginRefused => {
                "The client of this declared session is offline, and its records wait. Compare the client's \
                 user and password with `sessions` and the `usersFile`. If it is a site that you have \
                 removed, delete its queue with `fogfun messages drop SITE --yes`."
            }
            Self::Away => {
                "Its records wait. Check the site's power and link. If such an outage is normal, raise \
                 `awayMax`. If the user is not a site, list it under `except`."
            }
            Self::Skipping => {
                "Change the method to read the JSON key that the sender uses. A hub keeps the records that \
                 it skipped, so then run `fogfun dlq retry --reason skipped --yes` there. Records that a \
                 site skipped are lost."
            }
            Self::Alarm => "Run `fogfun status` at the site to see what to do.",
        }
    }
}

/// Quotes a name or a topic that a client has chosen.
pub(crate) fn in_backticks(text: &str) -> String {
    format!("`{}`", text.escape_debug().take(QUOTED_CHARS_MAX).collect::<String>())
}

/// Joins the first `max` items, and counts the others.
pub(crate) fn first_of(items: &[String], max: usize, separator: &str) -> String {
    let first = items[..items.len().min(max)].join(separator);
    match items.len().saturating_sub(max) {
        0 => first,
        more => format!("{first}{separator}and {} more", grouped(more as u64)),
    }
}

/// An MQTT session's queue is reported from this fill level on. Filling the rest takes about as long again.
const FILLING_PERCENT: u64 = 50;
const QUOTED_CHARS_MAX: usize = 160;
