//! Problems of a hub's sites, and of the MQTT sessions in its module.yaml. None of them halts the hub.

use fogfun_core::admin::wording::duration;
use fogfun_core::admin::{ClientStatus, ListenerStatus, LostResult};

use super::{AlarmKind, Problem, Status};
use crate::session_problems::{ProblemKind, SessionProblem, first_of, in_backticks};
use crate::sites;

pub(super) fn check_sites(status: &Status) -> Vec<Problem> {
    let sites = sites::summarise(status).unwrap_or_default();
    let mut problems = Vec::new();
    for mut site in sites {
        if let Some(text) = site.skipping
            && !site.is_filtered
        {
            site.problems.push(SessionProblem { cause: ProblemKind::Skipping, text });
        }
        problems.push((site.name, site.problems));
    }
    let with_table =
        |problem: Problem| Problem { link: Some("sites".to_owned()), ..problem.with_command("fogfun sites") };
    by_cause("The site", problems).into_iter().map(with_table).collect()
}

pub(super) fn check_access_list(listener: &ListenerStatus) -> Option<Problem> {
    if !listener.sites.as_ref()?.lacks_access_list {
        return None;
    }
    let text = "The hub refuses all sites, because without an access list each could act as any other";
    let advice = "Their records wait at the sites. Add an `accessFile` with the lines that `fogfun check` and \
        the log show, and restart the hub.";
    Some(Problem::new(AlarmKind::AccessListMissing, text.to_owned(), advice))
}

pub(super) fn check_lost_results(listener: &ListenerStatus, now_ms: u64) -> Option<Problem> {
    let describe = |lost: &LostResult| {
        let age_ms = now_ms.saturating_sub(lost.at_ms);
        (age_ms <= LOST_SHOWN_MS).then(|| format!("{} ({} ago)", in_backticks(&lost.topic), duration(age_ms)))
    };
    let lost = &listener.sites.as_ref()?.lost_results;
    let topics: Vec<_> = lost.iter().filter_map(describe).take(DESCRIBED_MAX).collect();
    if topics.is_empty() {
        return None;
    }
    let text = format!("Results reached no site and no subscriber, most recently on {}", topics.join(", "));
    let advice = "Compare the topic with `topics` under `sites`, with `usersFile` and with the access list, \
        and then send these results again. If they are not meant for a site, retain them or give them QoS 0.";
    Some(Problem::new(AlarmKind::ResultsUnheard, text, advice))
}

pub(super) fn check_listed(listener: &ListenerStatus, now_ms: u64) -> Vec<Problem> {
    let listed = listener.declared.iter().filter(|session| !session.is_site);
    let problems = listed.map(|session| (session.id.as_str(), SessionProblem::from_session(session, now_ms)));
    by_cause("At the listener,", problems.collect())
}

/// Reports MQTT sessions that have a site's client id but are missing from module.yaml. Leaves those of a
/// declared site's user to `check_sites`.
pub(super) fn check_undeclared(listener: &ListenerStatus) -> Option<Problem> {
    let is_of_site =
        |client: &ClientStatus| listener.declared.iter().any(|it| it.is_site && it.user == client.user);
    let name = |client: &ClientStatus| match client.queued {
        0 => in_backticks(&client.id),
        queued => format!("{} ({queued} queued)", in_backticks(&client.id)),
    };
    let names: Vec<_> = listener.undeclared.iter().filter(|client| !is_of_site(client)).map(name).collect();
    if names.is_empty() {
        return None;
    }
    let text = format!("At the listener, no session is declared for {}", first_of(&names, NAMED_MAX, ", "));
    let advice = "Its queued records are lost if it is offline for longer than `sessionExpiry`. Add each id \
        under `sessions`. If a site has a new id, it gets its old queue only by connecting with the old id.";
    Some(Problem::new(AlarmKind::SessionUndeclared, text, advice))
}

/// Groups the problems of sites or clients by cause. Returns one problem per cause, whose text names the
/// first few that are affected.
fn by_cause(beginning: &str, subjects: Vec<(&str, Vec<SessionProblem>)>) -> Vec<Problem> {
    let mut causes = Vec::new();
    for cause in subjects.iter().flat_map(|(_, problems)| problems).map(|problem| problem.cause) {
        if let Err(at) = causes.binary_search(&cause) {
            causes.insert(at, cause);
        }
    }
    let problem = |cause: ProblemKind| {
        let describe = |(name, problems): &(&str, Vec<SessionProblem>)| {
            let problem = problems.iter().find(|problem| problem.cause == cause)?;
            Some(format!("{} {}", in_backticks(name), problem.text))
        };
        let texts: Vec<_> = subjects.iter().filter_map(describe).collect();
        Problem::new(
            cause.kind(),
            format!("{beginning} {}", first_of(&texts, DESCRIBED_MAX, "; ")),
            cause.advice(),
        )
    };
    causes.into_iter().map(problem).collect()
}

/// The most sites or clients that one problem describes. Chosen so that its text fits into a few lines.
const DESCRIBED_MAX: usize = 3;
const NAMED_MAX: usize = 10;
/// How long a hub's result that reached no receiver is reported. Chosen: a daily loss stays visible, and a
/// single loss clears.
const LOST_SHOWN_MS: u64 = 25 * 3_600_000;
