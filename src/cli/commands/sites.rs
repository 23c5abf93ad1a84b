//! The command `sites`: lists the sites that connect to this node (their hub), the worst first.

use fogfun_advice::sites::{self, SiteSummary};
use fogfun_core::admin::Status;

use super::status;
use crate::cli::display::words::{bytes, duration, grouped};
use crate::cli::node::ask;
use crate::cli::{Exit, Failure, arguments, print};

pub(crate) fn sites(arguments: &arguments::Sites) -> Result<Exit, Failure> {
    let status = status::ask_running_node(&arguments.data)?;
    let sites = sites::summarise(&status).ok_or_else(|| why_none(&status))?;
    if arguments.json {
        print(&sites::to_json(&sites).to_string());
        return Ok(Exit::Done);
    }
    let head = ["SITE", "HEALTH", "LINK", "QUEUED", "FOGFUN", "APPLICATION", "FREE", "DETAIL"];
    let rows: Vec<_> = sites.iter().map(row).collect();
    print(&format!("{}\n\n{}", sites::summary(&sites), ask::table(&head, &rows)));
    Ok(Exit::Done)
}

fn why_none(status: &Status) -> Failure {
    if status.is_standby() {
        return "this board is a standby: run this on the active board, which `fogfun status` shows".into();
    }
    if status.listener().is_some_and(|it| !it.is_serving)
        || status.workers.iter().any(|it| it.stopped.is_some())
    {
        return "the listener has not read its sessions: `fogfun status` says why".into();
    }
    Failure(Exit::NotFound, "this node is not a hub: its listener has no `sites`".to_owned())
}

fn row(site: &SiteSummary<'_>) -> Vec<String> {
    let report = site.report.map(|(report, _)| report);
    let link = match site.away_ms {
        _ if site.is_connected => "connected".to_owned(),
        Some(away_ms) if site.has_connected => format!("away {}", duration(away_ms)),
        _ => "never".to_owned(),
    };
    let or_dash =
        |text: Option<String>| text.filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned());
    vec![
        site.name.to_owned(),
        site.health().as_str().to_owned(),
        link,
        grouped(site.queued),
        or_dash(report.map(|report| report.fogfun_version.clone())),
        or_dash(report.map(|report| report.application_version.clone())),
        or_dash(report.and_then(|report| report.free_bytes).map(bytes)),
        site.detail(),
    ]
}
