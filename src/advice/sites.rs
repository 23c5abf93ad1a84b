//! The table of a hub's sites, which `status`, `sites`, the live page and the metrics share.
//!
//! A site consists of all MQTT sessions of one user. It counts as connected while any of them is, because a
//! site with `oneSession` never uses the other sessions that are declared for it.

use std::collections::BTreeMap;

use fogfun_core::admin::wording::{count, duration, grouped};
use fogfun_core::admin::{ClientStatus, DeclaredStatus, MethodStatus, SiteReport, Status};
use serde_json::{Value, json};

use crate::methods;
use crate::session_problems::{ProblemKind, SessionProblem, first_of, in_backticks};

#[derive(Debug, Default)]
pub struct SiteSummary<'s> {
    pub name: &'s str,
    /// The site's problems, worst first.
    pub problems: Vec<SessionProblem>,
    pub is_connected: bool,
    /// For how long the site has not been connected; `None` also if it has no session.
    pub away_ms: Option<u64>,
    pub has_connected: bool,
    /// The records that the hub has queued for the site.
    pub queued: u64,
    /// The site's newest health report, with its age in milliseconds.
    pub report: Option<(&'s SiteReport, u64)>,
    pub has_invalid_report: bool,
    /// Says which method, at the site or at the hub, has skipped all recent records for a missing JSON key.
    pub skipping: Option<String>,
    /// Whether other methods of the hub handle the skipped records, as on a topic with several kinds of
    /// records.
    pub is_filtered: bool,
    /// The time until the queue expires, if the site's user was removed from `usersFile`.
    pub expires_in_ms: Option<u64>,
}

/// The overall condition of a site. The variants are ordered from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteHealth {
    Sick,
    Skipping,
    Unknown,
    Removed,
    Well,
}

/// Returns the sites, the worst first; `None` unless the node is a hub that serves.
pub fn summarise(status: &Status) -> Option<Vec<SiteSummary<'_>>> {
    let listener = status.listener()?;
    let hub = listener.sites.as_ref()?;

    let mut sessions = BTreeMap::<&str, Vec<&DeclaredStatus>>::new();
    for session in listener.declared.iter().filter(|session| session.is_site) {
        sessions.entry(session.user.as_deref().unwrap_or_default()).or_default().push(session);
    }
    for site in &hub.left_out {
        sessions.entry(&site.user).or_default();
    }

    let methods = methods::collect(status);
    let mut sites = Vec::new();
    for (name, sessions) in sessions {
        let undeclared: Vec<_> =
            listener.undeclared.iter().filter(|it| it.user.as_deref() == Some(name)).collect();
        let mut site =
            SiteSummary::new(name, &sessions, &undeclared, status.node.runtime_ms, hub.away_max_ms);

        let of_site = |method| Some((method, MethodStatus::skipped_id(method, name)?));
        if let Some((method, skipped)) = methods.iter().filter_map(of_site).max_by_key(|(_, it)| it.is_kept)
            && (skipped.is_kept || site.skipping.is_none())
        {
            let title = methods::title(method);
            site.skipping = Some(format!(
                "sends records that {title} skips, for example on \
                {}",
                skipped.reason
            ));
            site.is_filtered = !skipped.is_kept;
        }

        // The listener sorts `left_out`, the users whose sessions it could not create, by name.
        if let Ok(at) = hub.left_out.binary_search_by(|it| it.user.as_str().cmp(name)) {
            site.add(SessionProblem::from_left_out(&hub.left_out[at].why));
        }
        sites.push(site);
    }

    sites.sort_unstable_by_key(|site| (site.health(), site.problems.first().map(|it| it.cause), site.name));
    Some(sites)
}

/// Summarises the sites in one line: "97 of 100 sites are well, 1 is unknown, 2 need attention: `north`,
/// `south`"
pub fn summary(sites: &[SiteSummary<'_>]) -> String {
    let with = |health| sites.iter().filter(move |site| site.health() == health);
    let number = |health| with(health).count() as u64;
    let well = number(SiteHealth::Well);
    let all = sites.len() as u64 - number(SiteHealth::Removed);
    let verb = if well == 1 || all == 1 { "is" } else { "are" };
    let mut text = format!("{} of {} {verb} well", grouped(well), count(all, "site"));
    for (health, one, more) in [
        (SiteHealth::Skipping, "has its records skipped", "have their records skipped"),
        (SiteHealth::Unknown, "is unknown", "are unknown"),
        (SiteHealth::Removed, "more was removed", "more were removed"),
        (SiteHealth::Sick, "needs attention: ", "need attention: "),
    ] {
        match number(health) {
            0 => {}
            1 => text += &format!(", 1 {one}"),
            many => text += &format!(", {} {more}", grouped(many)),
        }
    }
    let sick: Vec<_> = with(SiteHealth::Sick).map(|site| in_backticks(site.name)).collect();
    text + &first_of(&sick, NAMED_MAX, ", ")
}

/// Returns the sites as JSON, for `sites --json` and the web page.
pub fn to_json(sites: &[SiteSummary<'_>]) -> Value {
    let mut json = json!({ "summary": summary(sites) });
    json["sites"] = sites.iter().map(SiteSummary::to_json).collect();
    json
}

impl<'s> SiteSummary<'s> {
    /// A site without a recent report is unknown. An offline site keeps the health that it last reported.
    pub fn health(&self) -> SiteHealth {
        if !self.problems.is_empty() {
            SiteHealth::Sick
        } else if self.expires_in_ms.is_some() {
            SiteHealth::Removed
        } else if self.skipping.is_some() {
            SiteHealth::Skipping
        } else if self.report.is_some_and(|(_, age_ms)| age_ms <= REPORT_AGE_MAX_MS || !self.is_connected) {
            SiteHealth::Well
        } else {
            SiteHealth::Unknown
        }
    }

    /// Explains the site's health in one line.
    pub fn detail(&self) -> String {
        let removed = |ms| format!("is not in `usersFile`, so its queue expires in {}", duration(ms));
        let problems = self.problems.iter().map(|problem| problem.text.clone());
        let parts: Vec<_> = self
            .expires_in_ms
            .map(removed)
            .into_iter()
            .chain(problems)
            .chain(self.skipping.clone())
            .collect();
        match self.report {
            _ if !parts.is_empty() => parts.join("; "),
            Some((report, _)) if self.health() == SiteHealth::Well => report.headline.clone(),
            Some((_, age_ms)) => format!("has not reported for {}", duration(age_ms)),
            None if self.has_invalid_report => format!("sent {}", SiteReport::INVALID),
            None => "has not reported".to_owned(),
        }
    }

    fn new(
        name: &'s str,
        sessions: &[&'s DeclaredStatus],
        undeclared: &[&ClientStatus],
        now_ms: u64,
        away_max_ms: u64,
    ) -> Self {
        let has_connected = sessions.iter().any(|session| session.has_connected);
        let is_connected = sessions.iter().any(|session| session.away_since_ms.is_none())
            || undeclared.iter().any(|client| client.address.is_some());
        let used = sessions.iter().filter(|session| session.has_connected == has_connected);
        let left_ms = used.filter_map(|session| session.away_since_ms).max();

        let newest = sessions.iter().max_by_key(|session| session.reported_ms);
        let report = newest.and_then(|session| session.report.as_ref().zip(session.reported_ms));
        let skipping = report.and_then(|(report, _)| report.skipping.as_ref());
        let expires_ms = sessions.iter().filter_map(|session| session.expires_ms).min();
        let mut site = Self {
            name,
            problems: Vec::new(),
            is_connected,
            away_ms: if is_connected { None } else { left_ms.map(|ms| now_ms.saturating_sub(ms)) },
            has_connected,
            queued: sessions.iter().map(|session| session.queued).sum(),
            report: report.map(|(report, at_ms)| (report, now_ms.saturating_sub(at_ms))),
            has_invalid_report: sessions.iter().any(|session| session.has_invalid_report),
            skipping: skipping.map(|method| format!("skips the records for {method}")),
            is_filtered: false,
            expires_in_ms: expires_ms.map(|ms| ms.saturating_sub(now_ms)),
        };

        for problem in sessions.iter().flat_map(|session| SessionProblem::from_session(session, now_ms)) {
            // A site's sessions share one login, so its refusal matters only if none of them is connected.
            if problem.cause != ProblemKind::LoginRefused || !is_connected {
                site.add(problem);
            }
        }
        if let Some((client, session)) = undeclared.first().zip(sessions.first()) {
            site.add(SessionProblem::from_other_id(client, &session.id));
        }

        if site.expires_in_ms.is_none() {
            if let Some(away_ms) = site.away_ms.filter(|away_ms| *away_ms > away_max_ms) {
                site.add(SessionProblem::from_absence(away_ms, has_connected));
            }
            site.problems
                .extend(report.iter().flat_map(|(report, _)| &report.alarms).map(SessionProblem::from_alarm));
        } else if site.queued > 0 {
            site.add(SessionProblem::from_removal(site.queued));
        }
        site
    }

    /// Keeps the problems in order, and only the first of each cause.
    fn add(&mut self, problem: SessionProblem) {
        if let Err(at) = self.problems.binary_search_by_key(&problem.cause, |other| other.cause) {
            self.problems.insert(at, problem);
        }
    }

    fn to_json(&self) -> Value {
        let problem =
            |problem: &SessionProblem| json!({ "kind": problem.cause.kind(), "text": problem.text });
        json!({
            "name": self.name,
            "health": self.health().as_str(),
            "detail": self.detail(),
            "problems": self.problems.iter().map(problem).collect::<Value>(),
            "is_connected": self.is_connected,
            "has_connected": self.has_connected,
            "away_ms": self.away_ms,
            "queued": self.queued,
            "expires_in_ms": self.expires_in_ms,
            "report": self.report.map(|(report, _)| report),
            "report_age_ms": self.report.map(|(_, age_ms)| age_ms),
        })
    }
}

impl SiteHealth {
    pub const ALL: [Self; 5] = [Self::Sick, Self::Skipping, Self::Unknown, Self::Removed, Self::Well];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sick => "sick",
            Self::Skipping => "skipping",
            Self::Unknown => "unknown",
            Self::Removed => "removed",
            Self::Well => "well",
        }
    }
}

/// A connected site's health counts as unknown if its last report is older than this. Sites report at least
/// daily.
const REPORT_AGE_MAX_MS: u64 = 25 * 3_600_000;
/// The most sites that the summary names. Chosen: the names fit into two lines of a terminal.
const NAMED_MAX: usize = 10;

#[cfg(test)]
mod tests;
