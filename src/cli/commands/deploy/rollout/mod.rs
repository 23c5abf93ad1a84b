//! Runs the steps of a plan on the boards, waits for each board, and rolls back after a failure.

pub(crate) mod devices;
pub(crate) mod observation;
pub(crate) mod old_broker;
pub(crate) mod plan;
pub(crate) mod report;
pub(crate) mod takeover;
mod upgrade_snapshot;

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use fogfun_core::admin::Status;
use fogfun_core::admin::wording::duration;

use self::plan::{RolloutAction, RolloutGoal, RolloutStep};
use super::address::{CONTROL, UNIT};
use super::application::bundle::Bundle;
use super::application::release::ReleaseFiles;
use super::application::{Application, VersionSource};
use super::board::calls::{BoardChange, ScriptCall};
use super::board::facts::{BoardFacts, ClusterRole, active};
use super::board::ssh::{ScriptStdin, Ssh, SshError};
use super::console::Console;
use super::on::{at, probe, with_data_of_service};
use super::restore::{self, SnapshotLocation};
use super::settings::DeploySettings;
use super::shares::SnapshotDirectories;
use super::side_by_side::side_by_side;
use super::versions::{IncomingVersion, InstalledVersions, VersionSlot};
use super::watch::Baseline;

/// Chosen: more than a small board needs to replay its log and to start a program with large imports.
const READY_TIME_MAX: Duration = Duration::from_secs(300);
/// Chosen: ample for an election, or for a standby to catch up.
const MAJORITY_TIME_MAX: Duration = Duration::from_secs(60);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const AGAIN: &str = "The deployment is not finished. Run the same command again to continue it.";

pub(crate) struct Rollout<'r> {
    pub(crate) ssh: &'r Ssh,
    pub(crate) settings: &'r DeploySettings,
    pub(crate) application: &'r Application,
    /// What was found out about each board before the first step.
    pub(crate) boards: &'r [BoardFacts],
    pub(crate) files: &'r ReleaseFiles,
    pub(crate) bundle: &'r Bundle,
    pub(crate) goal: &'r RolloutGoal,
    pub(crate) shares: &'r SnapshotDirectories<'r>,
    pub(crate) snapshot: Option<&'r SnapshotLocation>,
    pub(crate) baseline: &'r Baseline,
}

/// Why a step or a run has not succeeded.
pub(crate) enum HaltReason {
    /// The step failed, possibly because of the new version, so `deploy` tries to roll back.
    Failed(String),
    /// `deploy` stops without a rollback, which would fail too, as when a connection or a majority is
    /// missing.
    Paused(String),
}

impl From<SshError> for HaltReason {
    fn from(error: SshError) -> Self {
        match error {
            SshError::Failed { .. } => Self::Failed(error.to_string()),
            _ => Self::Paused(error.to_string()),
        }
    }
}

impl Rollout<'_> {
    pub(crate) fn run(&self, steps: &[RolloutStep]) -> Result<(), HaltReason> {
        for step in steps {
            match self.take(step) {
                Ok(()) => {}
                Err(HaltReason::Paused(why)) => return Err(HaltReason::Paused(format!("{why}\n{AGAIN}"))),
                // These steps cause no rollback, because all boards run the same version by now.
                Err(HaltReason::Failed(why))
                    if matches!(
                        step.action,
                        RolloutAction::Finish
                            | RolloutAction::DropMount
                            | RolloutAction::ShareAddress
                            | RolloutAction::UnshareAddress
                    ) =>
                {
                    return Err(HaltReason::Paused(format!("{why}\n{AGAIN}")));
                }
                Err(HaltReason::Failed(why)) => {
                    self.ssh.console.warn(&why);
                    let way_back = plan::way_back(step.action, self.settings, self.goal, self.boards);
                    return Err(HaltReason::Failed(self.go_back(&way_back)));
                }
            }
        }
        Ok(())
    }

    /// Runs the rollback `steps`, and returns the message for the user.
    fn go_back(&self, steps: &[RolloutStep]) -> String {
        let outcome = match steps.iter().try_for_each(|step| self.take(step)) {
            Ok(()) if steps.is_empty() => "The new version was not deployed.",
            Ok(()) if !self.files.programs.is_empty() => {
                "The new version failed. If its binary contains a different FogFun than the old one, each \
                 board that already ran it keeps it, because the old binary may not read the new data. The \
                 other boards are unchanged."
            }
            Ok(()) if !self.boards.iter().all(BoardFacts::has_application) => {
                "The new version failed. Only the boards that had an older version were rolled back to it; \
                 the others have none to return to."
            }
            Ok(()) => "The new version failed, and the boards run the old application.",
            Err(HaltReason::Failed(why) | HaltReason::Paused(why)) => {
                &format!("{why}\nNot all boards have returned to the old application.")
            }
        };
        format!("\n{outcome} Fix the error above, and run the same command again.")
    }

    fn take(&self, step: &RolloutStep) -> Result<(), HaltReason> {
        if matches!(step.action, RolloutAction::Stage) && self.settings.mode.properties().stages_side_by_side
        {
            return self.stage_side_by_side(&step.boards);
        }
        if !matches!(
            step.action,
            RolloutAction::Upgrade | RolloutAction::Switch | RolloutAction::DropMount | RolloutAction::Revert
        ) {
            return step.boards.iter().try_for_each(|&board| self.act(step.action, board));
        }
        // The roles are read again before each restart, because another board may have become active.
        let mut pending = step.boards.clone();
        while !pending.is_empty()
            && let Some(board) = plan::take_next(&mut pending, &self.probe_all()?)
        {
            self.act(step.action, board)?;
        }
        Ok(())
    }

    fn stage_side_by_side(&self, boards: &[usize]) -> Result<(), HaltReason> {
        let outcomes = side_by_side(boards, |&at| self.act(RolloutAction::Stage, at));
        outcomes.into_iter().collect()
    }

    fn act(&self, action: RolloutAction, at: usize) -> Result<(), HaltReason> {
        let board = &self.boards[at];
        self.ssh.console.say(&action.describe(board, self.files));
        let _progress = show_progress(self.ssh.console.clone(), board.login.clone());

        let snapshots = self.goal.snapshots_of(board);
        match action {
            RolloutAction::Snapshot => upgrade_snapshot::write(self, board),
            RolloutAction::SnapshotForProgram => upgrade_snapshot::write_for_program(self, board),
            RolloutAction::Upgrade => self.upgrade(at),
            RolloutAction::Users => self.update_users(board),
            RolloutAction::CreatePlace => {
                self.change(board, BoardChange::CreatePlace(snapshots.unwrap_or_default()))
            }
            RolloutAction::Stage => self.stage(board, snapshots),
            RolloutAction::Restore => self.restore(board),
            RolloutAction::ReadOldQueue => old_broker::await_read(self),
            RolloutAction::ShareAddress => self.share_address(board),
            RolloutAction::UnshareAddress => self.change(board, BoardChange::UnshareAddress),
            RolloutAction::Switch => {
                let peers = self.goal.peers.as_deref();
                self.restart(at, BoardChange::Switch { serial: self.goal.serial, snapshots, peers })?;
                takeover::attempt(self);
                Ok(())
            }
            RolloutAction::Replace => self.replace(at),
            RolloutAction::Await => self.await_ready(board),
            RolloutAction::Finish => {
                self.change(board, BoardChange::Finish(&self.versions(board)?.retirement()))
            }
            RolloutAction::DropMount => {
                self.restart(at, BoardChange::DropMount(snapshots.unwrap_or_default()))
            }
            RolloutAction::Revert if self.may_return(board)? => self.restart(at, BoardChange::Revert),
            RolloutAction::Revert => Ok(()),
            RolloutAction::OfBackend(action) => action.run(self, board),
        }
    }

    /// The password goes first, because only a differing list makes the next run repeat this step.
    fn update_users(&self, board: &BoardFacts) -> Result<(), HaltReason> {
        if let Some(password) = &self.application.devices_password {
            self.send(board, BoardChange::DevicesPassword, ScriptStdin::Text(password))?;
        }
        for (name, list) in &self.goal.user_lists {
            self.send(board, BoardChange::Users(name), ScriptStdin::Text(&list.text()))?;
        }
        Ok(())
    }

    fn share_address(&self, board: &BoardFacts) -> Result<(), HaltReason> {
        let shared = self.goal.shared_address.as_ref();
        let Some(settings) = shared.and_then(|shared| shared.settings_for(board)) else { return Ok(()) };
        self.change(board, BoardChange::ShareAddress { settings: &settings, control: CONTROL, unit: UNIT })
    }

    fn stage(&self, board: &BoardFacts, snapshots: Option<&str>) -> Result<(), HaltReason> {
        let origin = &self.application.origin;
        let staging = self.versions(board)?.staging(&IncomingVersion {
            digest: &self.bundle.version,
            is_returning: *origin == VersionSource::Previous,
            lacks_program: *origin != VersionSource::Folder && self.bundle.has_file("Cargo.toml"),
            // `passwd` redeploys the running version without monitoring it, so it has no baseline to store.
            replaces_unproven: board.deployed.unproven.is_some()
                && !matches!(origin, VersionSource::Running { .. }),
        });
        let is_new_place = self.shares.is_set_up_by(board, self.settings);
        let stage =
            BoardChange::Stage { snapshots, is_new_place, baseline: self.baseline, staging: &staging };
        self.send(board, stage, ScriptStdin::File(&self.bundle.archive()))
    }

    pub(crate) fn may_return(&self, board: &BoardFacts) -> Result<bool, SshError> {
        let may_start_staged = self.settings.mode.properties().may_start_staged;
        let started: &[VersionSlot] = if may_start_staged {
            &[VersionSlot::Current, VersionSlot::New]
        } else {
            &[VersionSlot::Current]
        };
        Ok(self.versions(board)?.may_return(started))
    }

    /// Queries the board's versions again, because earlier steps have changed them.
    pub(crate) fn versions(&self, board: &BoardFacts) -> Result<InstalledVersions, SshError> {
        let answer = self.ssh.ask(&board.login, &ScriptCall::Versions)?;
        Ok(BoardFacts::parse(&board.login, &answer).deployed.versions)
    }

    fn upgrade(&self, at: usize) -> Result<(), HaltReason> {
        let board = &self.boards[at];
        let Some(file) = self.files.upgrade_for(board) else { return Ok(()) };
        let was_ready = self.await_majority_without(at)?[at].node.is_ready();
        self.send(board, BoardChange::Upgrade, ScriptStdin::File(&file.path))?;
        if was_ready { self.await_ready(board) } else { Ok(()) }
    }

    fn restore(&self, board: &BoardFacts) -> Result<(), HaltReason> {
        let label = self.settings.restore.as_deref().unwrap_or_default();
        match self.snapshot {
            Some(SnapshotLocation::Here(path)) => {
                self.send(board, BoardChange::Restore { label, path: None }, ScriptStdin::File(path))
            }
            Some(SnapshotLocation::There(path)) => {
                let description = self.ssh.ask(&board.login, &ScriptCall::Inspect { path })?;
                self.ssh.console.say(&description);
                restore::require_own(&description, self.application).map_err(HaltReason::Failed)?;
                self.change(board, BoardChange::Restore { label, path: Some(path) })
            }
            None => Ok(()),
        }
    }

    /// Applies a change that restarts the board's node, once the other boards have a majority without it.
    fn restart(&self, at: usize, change: BoardChange<'_>) -> Result<(), HaltReason> {
        let board = &self.boards[at];
        let before = self.await_majority_without(at)?;
        self.change(board, change)?;
        // Waits for readiness only if the node can reach it now. A new board cannot before the other new
        // boards have started, or before it has replaced a lost member.
        let is_served =
            active(&before).is_some_and(|active| active.node.voters == self.settings.boards.len());
        let is_member = board.has_application() && !plan::newcomers(self.settings, self.boards).contains(&at);
        if before[at].node.role >= ClusterRole::Standby || is_served && is_member {
            self.await_ready(board)?;
        }
        Ok(())
    }

    /// Makes the cluster replace a lost member now. An older FogFun refuses that, so this then waits for
    /// `--replace-after`.
    fn replace(&self, position: usize) -> Result<(), HaltReason> {
        let begin = Instant::now();
        let mut delay = None;
        while begin.elapsed() < READY_TIME_MAX + delay.unwrap_or_default() {
            let boards = self.probe_all()?;
            let node = &boards[position].node;
            if node.is_failing {
                return Err(self.not_ready(&boards[position]));
            }
            if let Some(active) = active(&boards) {
                if node.role >= ClusterRole::Standby
                    || plan::lost_members(&active.node, self.settings, self.boards) == 0
                {
                    return Ok(());
                }
                if delay.is_none() {
                    delay = self.hasten_replacement(active)?;
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(self.not_ready(&probe(self.ssh, &self.boards[position].login)?))
    }

    /// Asks the active board to replace the lost member at once. If that fails, returns the time until the
    /// cluster does it automatically.
    fn hasten_replacement(&self, active: &BoardFacts) -> Result<Option<Duration>, HaltReason> {
        let cluster = active.node.status.as_ref().and_then(|status| status.node.cluster.as_ref());
        let Some((cluster, replacement)) = cluster.and_then(|it| Some((it, it.replacement.as_ref()?))) else {
            return Ok(None);
        };
        if let Some(lost) = plan::member_to_replace(&cluster.away, self.settings, self.boards) {
            let words = with_data_of_service(&["cluster", "remove", "--", lost]);
            match self.ssh.ask(&active.login, &at(active, &words).map_err(HaltReason::Paused)?) {
                Ok(_) => return Ok(None),
                Err(SshError::Failed { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if replacement.in_seconds > 0 {
            let time = duration(replacement.in_seconds * 1000);
            self.ssh.console.say(&format!("    The cluster will replace {} in {time}.", replacement.lost));
        }
        Ok(Some(Duration::from_secs(replacement.in_seconds)))
    }

    /// Waits until the other boards have a majority without the board `at`, and returns the current facts of
    /// all boards.
    pub(crate) fn await_majority_without(&self, at: usize) -> Result<Vec<BoardFacts>, HaltReason> {
        let begin = Instant::now();
        while begin.elapsed() < MAJORITY_TIME_MAX {
            let boards = self.probe_all()?;
            if plan::may_stop(at, self.settings, &boards) {
                return Ok(boards);
            }
            thread::sleep(POLL_INTERVAL);
        }
        let login = &self.boards[at].login;
        Err(HaltReason::Paused(format!(
            "{login} was not stopped, because the others would have no majority. To see why:\n    fogfun cluster status --on {login}"
        )))
    }

    fn await_ready(&self, board: &BoardFacts) -> Result<(), HaltReason> {
        let begin = Instant::now();
        loop {
            let board = probe(self.ssh, &board.login)?;
            if board.node.is_ready() {
                return Ok(());
            }
            if board.node.is_failing || begin.elapsed() > READY_TIME_MAX {
                return Err(self.not_ready(&board));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Prints the end of the board's log, and returns the error for a board that is not ready.
    fn not_ready(&self, board: &BoardFacts) -> HaltReason {
        let _has_no_log = self.ssh.step(&board.login, &ScriptCall::LastWords, ScriptStdin::None);
        let node = &board.node;
        let obstacle = node.obstacle.as_deref().unwrap_or("its node is not running");
        let why = format!("{} is not ready: {obstacle}.", board.login);
        // If the board only waits for the cluster or for its copy of the data, the new version is not the
        // cause.
        if node.role == ClusterRole::Waiting && !node.is_failing {
            HaltReason::Paused(why)
        } else {
            HaltReason::Failed(why)
        }
    }

    /// Records on all boards that their version works. The `active` board's current function failures are
    /// added to the baseline, so that they fail no later update.
    pub(crate) fn accept(&self, active: &BoardFacts) -> Result<(), SshError> {
        let mut baseline = self.baseline.clone();
        if let Some(status) = &active.node.status {
            baseline = baseline.accepting(status);
        }
        let accept = ScriptCall::Change(BoardChange::Accept(&baseline));
        self.boards.iter().try_for_each(|board| self.ssh.step(&board.login, &accept, ScriptStdin::None))
    }

    pub(crate) fn change(&self, board: &BoardFacts, change: BoardChange<'_>) -> Result<(), HaltReason> {
        self.send(board, change, ScriptStdin::None)
    }

    pub(crate) fn send(
        &self,
        board: &BoardFacts,
        change: BoardChange<'_>,
        input: ScriptStdin<'_>,
    ) -> Result<(), HaltReason> {
        Ok(self.ssh.step(&board.login, &ScriptCall::Change(change), input)?)
    }

    pub(crate) fn active_status(&self) -> Result<Option<Box<Status>>, SshError> {
        Ok(active(&self.probe_all()?).and_then(|board| board.node.status.clone()))
    }

    pub(crate) fn probe_all(&self) -> Result<Vec<BoardFacts>, SshError> {
        self.boards.iter().map(|board| probe(self.ssh, &board.login)).collect()
    }
}

/// Prints the time that has passed, until the returned value is dropped.
fn show_progress(console: Console, login: String) -> mpsc::Sender<()> {
    let (sender, receiver) = mpsc::channel();
    let begin = Instant::now();
    let _silent_without_thread = thread::Builder::new().spawn(move || {
        while receiver.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            console.say(&format!("    … {} s ({login})", begin.elapsed().as_secs()));
        }
    });
    sender
}
