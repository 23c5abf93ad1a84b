//! The command `doctor --accept`: accepts a loss of data, has a damaged database rebuilt, and lists the
//! losses.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_advice::health::judge;
use fogfun_core::admin::{AdminReply, AdminRequest, AlarmKind, Status};
use fogfun_host::node::pause::RepairRequestReply;
use fogfun_host::operator::admin;

use crate::cli::node::ask;
use crate::cli::node::repair::{self, AcceptedDamage, DatabaseRebuildPaths};
use crate::cli::{Exit, Failure, print};

pub(super) fn accept(data: &Path) -> Result<Exit, Failure> {
    let running =
        ask::running(data, &AdminRequest::Status)?.map(|it| Status::decode(&it).unwrap_or_default());
    let AcceptedDamage { lost, rebuilt } = match &running {
        Some(status) => accept_on_running_node(data, loss_of(status))?,
        None => repair::accept(data, Duration::ZERO)?,
    };

    // A stopped node cannot accept the loss of records from a Kafka topic, so such a gap is reported as an
    // error.
    let at_rest = running.is_none().then(|| ask::line_and_source(data, &AdminRequest::Status).ok()).flatten();
    if let Some(gap) = at_rest.and_then(|(line, _)| Status::decode(&line).ok()?.gap().cloned()) {
        if let Some(lost) = lost {
            print(&format!("accepted: {lost}"));
        }
        rebuilt.map_or(Ok(()), |rebuilt| show(&rebuilt))?;
        let text = format!("{gap}. To accept that, start the node, and run this on the active board");
        return Err(Failure(Exit::Degraded, text));
    }

    if lost.is_none() && rebuilt.is_none() {
        print(match running {
            Some(status) if status.is_standby() => ON_STANDBY,
            Some(_) => "nothing was lost",
            None => AT_REST,
        });
        return Ok(Exit::Done);
    }

    print("accepted: the node is no longer degraded");
    if let Some(lost) = lost {
        print(&format!("the node had reported: {lost}"));
    }
    rebuilt.map_or(Ok(()), |rebuilt| show(&rebuilt)).map(|()| Exit::Done)
}

fn loss_of(status: &Status) -> Option<String> {
    let of_restore =
        || judge(status, 0).problems.into_iter().find(|problem| problem.kind == AlarmKind::Restored);
    status.node.degraded.as_ref().or(status.shrinkage()).cloned().or_else(|| Some(of_restore()?.text))
}

/// Asks the running node to accept its losses. If its LMDB base is damaged, the node releases the data
/// directory so that this command can rebuild the base, and then starts again.
fn accept_on_running_node(data: &Path, lost: Option<String>) -> Result<AcceptedDamage, Failure> {
    let answer = admin::ask(data, &AdminRequest::AcceptDegraded).ok().flatten();
    match answer.map(|answer| AdminReply::decode(answer.as_bytes())) {
        Some(Ok(AdminReply::Done { .. })) => return Ok(AcceptedDamage { lost, rebuilt: None }),
        Some(Ok(reply)) if reply == RepairRequestReply::Pauses.encode() => {}
        Some(Ok(AdminReply::Error { text })) => return Err(text.into()),
        // No answer is not an error, because the node may stop for the rebuild before it has sent one.
        _ => {}
    }
    let accepted = repair::accept(data, PAUSE_WAIT_MAX)?;
    let begin = Instant::now();
    while !matches!(admin::ask(data, &AdminRequest::Status), Ok(Some(_))) && begin.elapsed() < PAUSE_WAIT_MAX
    {
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(accepted)
}

fn show(DatabaseRebuildPaths { kept, list }: &DatabaseRebuildPaths) -> Result<(), Failure> {
    print(&format!(
        "the database was rebuilt; the damaged file is in {}: replace the storage",
        kept.display()
    ));
    let Some(list) = list else {
        print("the rebuilt database has every entry: all its checksums match");
        return Ok(());
    };
    let failed = |error: std::io::Error| format!("{}: {error}", list.display());
    let mut lines = BufReader::new(std::fs::File::open(list).map_err(failed)?).lines();
    for line in lines.by_ref().take(LINES_MAX) {
        print(&line.map_err(failed)?);
    }
    let whose = if lines.next().is_some() { "the list continues" } else { "this list is also" };
    print(&format!(
        "{whose} in {}; this list of losses cannot name ids and MQTT sessions whose data was lost completely",
        list.display()
    ));
    Ok(())
}

const AT_REST: &str =
    "nothing was lost in storage. To accept the losses of a restore, run this while the node is running";
const ON_STANDBY: &str = "this standby's storage has lost nothing. To accept a loss that `fogfun status` \
                          shows on the active board, run this command on that board";
/// How long the command waits for a node to stop, and then to start.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(30);
/// The most lines that are printed from the list of losses. It leaves room for one line per key group.
const LINES_MAX: usize = 2_000;
