//! A task on thread 0 that offers this site's status report to its MQTT sessions with hubs (central brokers).
//! Each session decides when to send it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_advice::health::judge;
use fogfun_advice::methods::only_skipping;
use fogfun_core::admin::{AdminAnswer, AdminRequest, ReportedAlarm, SiteReport, Status};
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::Application;
use fogfun_process::clock::wall_ms;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use smol::{LocalExecutor, Timer};

use super::admin;
use crate::event::ShellEvent;
use crate::programs::fingerprint;
use crate::sensors;

/// Offers status reports to the MQTT sessions until the executor is dropped, if `module.yaml` asks for them.
pub(crate) fn start(
    application: &Arc<Application>,
    data: &Path,
    executor: &LocalExecutor<'static>,
    inbox: &Arc<Inbox<ShellEvent>>,
) {
    if application.reporters.is_empty() {
        return;
    }
    let application = Arc::clone(application);
    let data = data.to_owned();
    let inbox = Arc::clone(inbox);
    let task = async move {
        let mut version = String::new();
        let mut starts = None;
        while let Some(AdminAnswer::Status(status)) = admin::request(&inbox, AdminRequest::Status).await {
            // Compute the application's version again whenever a program has restarted, because it then runs
            // the files that are on disk now.
            let now: u64 = status.node.programs.iter().map(|program| program.starts).sum();
            if starts.replace(now) != Some(now) {
                let application = Arc::clone(&application);
                version = unblock(move || fingerprint::version_of(&application)).await;
            }
            if let Some(report) = report_of(&status, &version, &data) {
                offer(&report, &application, &inbox);
            }
            Timer::after(if status.node.serving { INTERVAL } else { INTERVAL_OF_START }).await;
        }
    };
    executor.spawn(task).detach();
}

/// Builds a site's status report for its hub. Returns `None` while the node starts or stops without an alarm,
/// because most of the status rules apply only to a node that is serving.
fn report_of(status: &Status, application_version: &str, data: &Path) -> Option<SiteReport> {
    let health_report = judge(status, wall_ms());
    if !status.node.serving && health_report.problems.is_empty() {
        return None;
    }
    let alarms =
        health_report.problems.into_iter().map(|it| ReportedAlarm { kind: it.kind.into(), text: it.text });
    let build = option_env!("FOGFUN_BUILD").map(|build| format!("+{build}")).unwrap_or_default();
    let report = SiteReport {
        headline: health_report.headline,
        alarms: alarms.collect(),
        skipping: only_skipping(status),
        fogfun_version: format!("{}{build}", status.node.version),
        application_version: application_version.to_owned(),
        free_bytes: sensors::storage_bytes(data).map(|[_, free]| free),
    };
    Some(report.bounded())
}

fn offer(report: &SiteReport, application: &Application, inbox: &Inbox<ShellEvent>) {
    for (index, session) in application.at_brokers.iter().enumerate() {
        if application.reporters.contains(&session.name) {
            let group = KeyGroup::from_id(session.home_id());
            inbox.push(ShellEvent::DriverMessage {
                connector: ConnectorIndex(index),
                group,
                message: DriverMessage::new(report.clone()),
            });
        }
    }
}

/// The interval between status requests, each of which visits every function instance in memory (chosen: as
/// on the live page).
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_OF_START: Duration = Duration::from_secs(1);
