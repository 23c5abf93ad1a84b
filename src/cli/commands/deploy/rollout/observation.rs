//! Polls the active node before and after an update, so that [`watch`] can judge the new version.

use std::thread;
use std::time::{Duration, Instant};

use super::plan::RolloutStep;
use super::{POLL_INTERVAL, Rollout};
use crate::cli::commands::deploy::application::VersionSource;
use crate::cli::commands::deploy::board::facts::{BoardFacts, ClusterRole, active, newest};
use crate::cli::commands::deploy::board::ssh::{Ssh, SshError};
use crate::cli::commands::deploy::on::probe;
use crate::cli::commands::deploy::watch::{self, Baseline, UpdateVerdict, WATCH_TIME};

/// How long to wait for the node's ingresses and egresses to connect. Chosen: more than the 5 s after which
/// `status` says why one has not.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(15);
/// A node is busy if at least this many polls find new calls. Chosen: one burst of records spans at most two.
const POLLS_WITH_CALLS_MIN: usize = 3;

/// Returns the last working version's failures and load: as stored on the boards, or measured now if it runs.
pub(crate) fn baseline(
    ssh: &Ssh,
    boards: &[BoardFacts],
    steps: &[RolloutStep],
) -> Result<Baseline, SshError> {
    if let Some(kept) = newest(boards).and_then(|board| board.deployed.unproven.as_ref()) {
        return Ok(kept.clone());
    }
    let Some(board) = active(boards) else { return Ok(Baseline::default()) };
    let Some(status) = board.node.status.as_deref() else { return Ok(Baseline::default()) };
    let mut baseline = Baseline::new(status);
    if baseline.has_frequent_calls && steps.iter().any(RolloutStep::starts_version) {
        baseline.is_busy = is_busy(ssh, &board.login, watch::calls(status))?;
    }
    Ok(baseline)
}

/// Whether the node gets calls steadily right now. Its average is not enough, because calls may come in
/// bursts, or only by day.
fn is_busy(ssh: &Ssh, login: &str, mut calls: u64) -> Result<bool, SshError> {
    let mut polls_with_calls = 0;
    for _ in 0..WATCH_TIME.as_secs() / POLL_INTERVAL.as_secs() {
        thread::sleep(POLL_INTERVAL);
        let now = probe(ssh, login)?.node.status.as_deref().map_or(calls, watch::calls);
        if now > calls {
            polls_with_calls += 1;
        }
        if polls_with_calls == POLLS_WITH_CALLS_MIN {
            return Ok(true);
        }
        calls = now;
    }
    Ok(false)
}

/// Waits until a board is active and its ingresses and egresses are connected, or until a timeout. Returns
/// that board.
pub(crate) fn await_connection(rollout: &Rollout<'_>) -> Result<BoardFacts, SshError> {
    let begin = Instant::now();
    loop {
        let board = rollout.probe_all()?.into_iter().max_by_key(|board| board.node.role).unwrap_or_default();
        if board.node.role == ClusterRole::Active && board.node.is_connected
            || begin.elapsed() > CONNECT_TIME_MAX
        {
            return Ok(board);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Polls the active `board` until it is clear whether the new version works, and returns that verdict.
/// `board` is updated with each poll.
pub(crate) fn verdict(rollout: &Rollout<'_>, board: &mut BoardFacts) -> Result<UpdateVerdict, SshError> {
    let mut baseline = rollout.baseline.clone();
    // A version restored by `--back` is known to work, so a lack of calls does not count against it.
    baseline.is_busy &= rollout.application.origin == VersionSource::Folder;
    let calls_before = board.node.status.as_deref().map_or(0, watch::calls);
    let begin = Instant::now();
    loop {
        thread::sleep(POLL_INTERVAL);
        *board = probe(rollout.ssh, &board.login)?;
        let Some(now) = board.node.status.as_deref() else { return Ok(UpdateVerdict::Stopped) };
        if let Some(verdict) = baseline.judge(now, begin.elapsed(), calls_before) {
            return Ok(verdict);
        }
    }
}
