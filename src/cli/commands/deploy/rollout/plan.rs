//! Plans the steps from the boards' current state to the new version, and which board may stop. It is pure.
//!
//! | a run is interrupted | the next run |
//! |---|---|
//! | in an upgrade of FogFun | keeps the snapshot, and upgrades the boards that are older or half installed |
//! | after some boards switched versions | switches the others; each has kept its version from before |
//! | during a rollback | starts again, and returns to that same version if it fails again |
//! | before all boards have cleaned up | lets them clean up first |
//! | before the new version was seen to work | takes no step, but monitors it again |
//!
//! A reinstalled board replaces the lost member first, because until then no other board can stop without
//! losing the majority.

use super::{old_broker, upgrade_snapshot};
use crate::cli::commands::deploy::BackendAction;
use crate::cli::commands::deploy::address::SharedAddress;
use crate::cli::commands::deploy::application::Application;
use crate::cli::commands::deploy::application::listener::{self, DEVICES_USERS};
use crate::cli::commands::deploy::application::outline::ModuleSummary;
use crate::cli::commands::deploy::application::release::ReleaseFiles;
use crate::cli::commands::deploy::application::users::{UserList, UserLists};
use crate::cli::commands::deploy::board::facts::{BoardFacts, ClusterRole, NodeFacts, active, newest};
use crate::cli::commands::deploy::settings::DeploySettings;
use crate::cli::commands::deploy::shares::SnapshotDirectories;

/// What the boards are to run.
#[derive(Default)]
pub(crate) struct RolloutGoal {
    /// The digest of the bundle, which identifies the version.
    pub(crate) version: String,
    pub(crate) stack: Option<String>,
    pub(crate) serial: u64,
    pub(crate) peers: Option<String>,
    /// The snapshot directory or bucket. If `latest_serial` is set, each board that has the deployment with
    /// that serial number keeps its own directory instead.
    pub(crate) snapshots: Option<String>,
    pub(crate) latest_serial: Option<u64>,
    /// The index of the board that runs the stack's Mosquitto; `None` if no board in this run does.
    pub(crate) broker: Option<usize>,
    /// Whether the active node already connects to the address of the stack's Mosquitto.
    pub(crate) keeps_broker: bool,
    /// The `host:port` of each broker that the listener replaces in this run.
    pub(crate) left_brokers: Vec<String>,
    /// Those of `left_brokers` whose queue the node must read first: all but the ones that the user has
    /// stopped on a board, to free the listener's port.
    pub(crate) brokers_to_read: Vec<String>,
    pub(crate) shared_address: Option<SharedAddress>,
    pub(crate) user_lists: UserLists,
}

pub(crate) struct RolloutStep {
    pub(crate) action: RolloutAction,
    /// Positions in the list of boards, with the active board last.
    pub(crate) boards: Vec<usize>,
}

#[derive(Clone, Copy)]
pub(crate) enum RolloutAction {
    Snapshot,
    /// Only a board can tell which FogFun a program in Rust contains, so this step follows its upload.
    SnapshotForProgram,
    Upgrade,
    Users,
    CreatePlace,
    Stage,
    Restore,
    ReadOldQueue,
    Switch,
    Replace,
    Await,
    Finish,
    DropMount,
    ShareAddress,
    UnshareAddress,
    Revert,
    OfBackend(&'static dyn BackendAction),
}

/// The places in a plan at which a back end may add steps.
#[derive(Clone, Copy)]
pub(crate) enum PlanExtensionPoint {
    /// Before all other steps.
    First,
    /// Before the new boards start that replace lost members.
    Newcomers,
    /// Before the members of the cluster switch to the new version.
    Members,
    /// After all boards run the new version.
    Last,
    /// Before the boards return to the old version after a failure.
    Rollback,
}

impl RolloutGoal {
    pub(crate) fn new(
        version: String,
        stack: Option<String>,
        settings: &DeploySettings,
        application: &Application,
        boards: &[BoardFacts],
    ) -> Self {
        let newest = newest(boards);
        let serial = newest.map(|board| board.deployed.serial);
        let keeps_places = settings.mode.properties().has_place_per_board && !settings.sets_snapshots();
        let broker = application.mosquitto.as_ref();

        // After an interrupted run, the active board may still have the old version.
        let serving = active(boards).or(newest);
        let old_brokers =
            serving.map(|board| ModuleSummary::running(settings.mode, board).brokers).unwrap_or_default();
        let had_listener =
            serving.and_then(|board| board.deployed.module.as_deref()).is_some_and(listener::is_rewritten);
        let mut left_brokers = Vec::new();
        if application.has_listener && !had_listener {
            left_brokers.extend(old_brokers.difference(&application.outline.brokers).cloned());
        }
        let mut brokers_to_read = left_brokers.clone();
        brokers_to_read.retain(|broker| !old_broker::is_stopped_on_a_board(broker, boards));
        let has_same_broker = broker.is_some_and(|address| old_brokers.contains(&format!("{address}:1883")))
            && !boards.iter().any(|board| board.swarm.lacks_mosquitto);

        let mut goal = Self {
            version,
            stack,
            serial: serial.unwrap_or(0),
            peers: application.peers.clone(),
            snapshots: application.snapshots.clone(),
            latest_serial: if keeps_places { serial } else { None },
            broker: broker.and_then(|address| boards.iter().position(|board| board.has_address(address))),
            keeps_broker: has_same_broker && active(boards).is_some(),
            left_brokers,
            brokers_to_read,
            shared_address: SharedAddress::new(settings, application, boards),
            user_lists: application.user_lists.clone(),
        };
        if newest.is_none_or(|board| !goal.is_on(board)) {
            goal.serial += 1;
        }
        goal
    }

    pub(crate) fn snapshots_of<'g>(&'g self, board: &'g BoardFacts) -> Option<&'g str> {
        let keeps_own = board.has_application() && self.latest_serial == Some(board.deployed.serial);
        if keeps_own { board.deployed.snapshots.as_deref() } else { self.snapshots.as_deref() }
    }

    fn is_on(&self, board: &BoardFacts) -> bool {
        board.version.as_ref() == Some(&self.version)
            && board.deployed.snapshots.as_deref() == self.snapshots_of(board)
            && (self.peers.is_none() || self.peers == board.deployed.peers)
    }

    fn has_users(&self, board: &BoardFacts) -> bool {
        self.user_lists
            .iter()
            .all(|(name, list)| UserList::from_board(name, board).unwrap_or_default() == *list)
    }
}

pub(crate) fn steps(
    settings: &DeploySettings,
    goal: &RolloutGoal,
    files: &ReleaseFiles,
    boards: &[BoardFacts],
) -> Vec<RolloutStep> {
    let backend = settings.mode.backend();
    let properties = backend.properties();
    let plan = PlanInputs::new(settings, goal, boards);
    let mut steps = backend.steps(PlanExtensionPoint::First, &plan);

    let version = &boards[0].version;
    let is_settled = boards.iter().all(|board| board.version == *version && board.node.is_ready());
    // In a Swarm, all nodes may be running the new version before it is marked as current. No board reports a
    // version then, and it is too early to clean up.
    if is_settled && (version.is_some() || !properties.may_start_staged) {
        steps.extend(plan.step(RolloutAction::Finish, |_, board| board.is_unfinished));
    }
    if properties.reloads_users {
        // The first list of `--listener` comes with its version, so that the old version does not keep it.
        let is_first = |board: &BoardFacts| {
            goal.user_lists.contains_key(DEVICES_USERS) && !board.deployed.files.contains_key(DEVICES_USERS)
        };
        let lacks_users = |_, board: &BoardFacts| {
            !board.deployed.folder.is_empty() && !is_first(board) && !goal.has_users(board)
        };
        steps.extend(plan.step(RolloutAction::Users, lacks_users));
    }

    let writer = upgrade_snapshot::writer(&settings.name, boards);
    let is_first_upgrade = upgrade_snapshot::is_first_upgrade(&settings.name, files, boards);
    steps.extend(plan.step(RolloutAction::Snapshot, |at, _| is_first_upgrade && writer == Some(at)));

    let is_old = |board: &BoardFacts| files.upgrade_for(board).is_some();
    steps.extend(plan.step(RolloutAction::Upgrade, |at, board| plan.is_new(at) && is_old(board)));
    steps.extend(plan.step(RolloutAction::Stage, |at, _| plan.is_new(at)));
    steps.extend(backend.steps(PlanExtensionPoint::Newcomers, &plan));
    steps.extend(plan.step(RolloutAction::Switch, |at, board| plan.is_new(at) && plan.needs_switch(board)));
    steps.extend(plan.step(RolloutAction::Replace, |at, _| plan.is_new(at)));

    steps.extend(plan.step(RolloutAction::Upgrade, |at, board| !plan.is_new(at) && is_old(board)));
    let mut switches = backend.steps(PlanExtensionPoint::Members, &plan);
    switches
        .extend(plan.step(RolloutAction::Switch, |at, board| !plan.is_new(at) && plan.needs_switch(board)));
    let has_work = !switches.is_empty();
    if has_work {
        let restores =
            settings.restore.is_some() && !boards.iter().any(|board| board.has_state(&settings.name));
        steps.extend(plan.step(RolloutAction::Stage, |at, _| !plan.is_new(at)));
        if !files.programs.is_empty() && !is_first_upgrade {
            steps.extend(plan.step(RolloutAction::SnapshotForProgram, |at, _| writer == Some(at)));
        }
        steps.extend(plan.step(RolloutAction::Restore, |at, _| restores && at == 0));
        steps.extend(
            plan.step(RolloutAction::ReadOldQueue, |at, _| !goal.brokers_to_read.is_empty() && at == 0),
        );
        steps.extend(switches);
    }

    if has_work || !is_settled {
        steps.extend(plan.step(RolloutAction::Await, |_, _| true));
        steps.extend(plan.step(RolloutAction::Finish, |_, _| true));
    }

    steps.extend(backend.steps(PlanExtensionPoint::Last, &plan));
    steps.extend(address_steps(&plan));
    steps
}

/// The boards that share the address already go first, so that they know a new board before it starts.
fn address_steps(plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
    let has_address = |board: &BoardFacts| board.network.shared_settings.is_some();
    let Some(shared) = &plan.goal.shared_address else {
        return plan.step(RolloutAction::UnshareAddress, |_, board| has_address(board)).into_iter().collect();
    };
    let steps = [
        plan.step(RolloutAction::ShareAddress, |_, board| has_address(board) && !shared.is_set_up_on(board)),
        plan.step(RolloutAction::ShareAddress, |_, board| !has_address(board)),
    ];
    steps.into_iter().flatten().collect()
}

/// Adds the steps after which the nodes can write snapshots again. A restart for a dead mount comes last,
/// because one for a new version makes it unnecessary.
pub(crate) fn with_shares(
    others: Vec<RolloutStep>,
    plan: &PlanInputs<'_>,
    shares: &SnapshotDirectories<'_>,
) -> Vec<RolloutStep> {
    let mut steps = Vec::new();
    steps.extend(
        plan.step(RolloutAction::CreatePlace, |_, board| shares.is_created_again_by(board, plan.settings)),
    );
    steps.extend(others);
    steps.extend(plan.step(RolloutAction::DropMount, |_, board| shares.has_dead_mount(board)));
    steps
}

/// The inputs from which the steps are planned.
pub(crate) struct PlanInputs<'p> {
    pub(crate) settings: &'p DeploySettings,
    pub(crate) goal: &'p RolloutGoal,
    pub(crate) boards: &'p [BoardFacts],
    newcomers: Vec<usize>,
}

impl<'p> PlanInputs<'p> {
    pub(crate) fn new(settings: &'p DeploySettings, goal: &'p RolloutGoal, boards: &'p [BoardFacts]) -> Self {
        Self { settings, goal, boards, newcomers: newcomers(settings, boards) }
    }

    /// Returns a step for the boards that need the action, if there are any.
    pub(crate) fn step(
        &self,
        action: RolloutAction,
        is_needed: impl Fn(usize, &BoardFacts) -> bool,
    ) -> Option<RolloutStep> {
        let mut pending: Vec<usize> =
            (0..self.boards.len()).filter(|&at| is_needed(at, &self.boards[at])).collect();
        let boards: Vec<usize> = std::iter::from_fn(|| take_next(&mut pending, self.boards)).collect();
        (!boards.is_empty()).then_some(RolloutStep { action, boards })
    }

    /// Whether the board at this position takes the place of a lost member.
    pub(crate) fn is_new(&self, at: usize) -> bool {
        self.newcomers.contains(&at)
    }

    /// Whether the version must be installed and started on this board. That may be needed even if the board
    /// has it already, as after an upgrade of the board's Python.
    fn needs_switch(&self, board: &BoardFacts) -> bool {
        !self.goal.is_on(board)
            || board.node.role == ClusterRole::Stopped
            || board.node.has_idle_program
            || board.has_lost_packages
            || board.lacks_own_variables
            || !self.settings.mode.properties().reloads_users && !self.goal.has_users(board)
    }
}

/// Returns the boards without state that take the places of lost members.
pub(crate) fn newcomers(settings: &DeploySettings, boards: &[BoardFacts]) -> Vec<usize> {
    if active(boards).is_none_or(|active| lost_members(&active.node, settings, boards) == 0) {
        return Vec::new();
    }
    let is_new = |board: &BoardFacts| match board.node.role {
        ClusterRole::Stopped => !board.has_state(&settings.name),
        _ => board.node.voters == 0,
    };
    (0..boards.len()).filter(|&at| is_new(&boards[at])).collect()
}

/// Counts the cluster members that the active `node` cannot reach, minus the boards that are only stopped or
/// skipped by `--without`.
pub(crate) fn lost_members(node: &NodeFacts, settings: &DeploySettings, boards: &[BoardFacts]) -> usize {
    let is_stopped =
        |board: &&BoardFacts| board.node.role == ClusterRole::Stopped && board.has_state(&settings.name);
    let may_return = settings.absent.len() + boards.iter().filter(is_stopped).count();
    node.voters.saturating_sub(node.reached + may_return)
}

/// Returns one of the unreachable members `away` that a new board may replace. A skipped or stopped board may
/// be among them under an unknown name. So if there is such a board, only a member with the same name as a
/// new board counts as lost.
pub(crate) fn member_to_replace<'a>(
    away: &'a [String],
    settings: &DeploySettings,
    boards: &[BoardFacts],
) -> Option<&'a String> {
    let newcomers = newcomers(settings, boards);
    let board_of = |name: &str| boards.iter().position(|board| board.is_called(name));
    let namesake = away.iter().find(|name| board_of(name).is_some_and(|at| newcomers.contains(&at)));
    let has_stopped =
        |board: &BoardFacts| board.node.role == ClusterRole::Stopped && board.has_state(&settings.name);
    let is_each_known = settings.absent.is_empty() && !boards.iter().any(has_stopped);
    namesake.or_else(|| away.iter().find(|name| is_each_known && board_of(name).is_none()))
}

/// Returns the steps that lead back to the old application. They also undo what an earlier run has begun.
pub(crate) fn way_back(
    failed: RolloutAction,
    settings: &DeploySettings,
    goal: &RolloutGoal,
    boards: &[BoardFacts],
) -> Vec<RolloutStep> {
    let has_switched = match failed {
        RolloutAction::Stage => {
            boards.iter().any(|board| board.is_unfinished && board.version != boards[0].version)
        }
        RolloutAction::Switch | RolloutAction::Await => true,
        RolloutAction::OfBackend(action) => action.needs_rollback(),
        _ => false,
    };
    if !has_switched || !boards.iter().any(BoardFacts::has_application) {
        return Vec::new();
    }
    let mut steps =
        settings.mode.backend().steps(PlanExtensionPoint::Rollback, &PlanInputs::new(settings, goal, boards));
    steps.push(RolloutStep { action: RolloutAction::Revert, boards: (0..boards.len()).collect() });
    steps
}

/// Removes and returns the board of `pending` to restart next: stopped ones first, and the active one last.
pub(crate) fn take_next(pending: &mut Vec<usize>, boards: &[BoardFacts]) -> Option<usize> {
    let rank = |node: &NodeFacts| (node.role, node.is_ready());
    let next = (0..pending.len()).min_by_key(|&at| rank(&boards[pending[at]].node))?;
    Some(pending.remove(next))
}

/// Whether the other boards keep a majority while this one is stopped, or the cluster has no majority anyway.
/// If `--without` leaves too few boards for that, it is enough that all other boards are ready.
pub(crate) fn may_stop(board: usize, settings: &DeploySettings, boards: &[BoardFacts]) -> bool {
    let node = &boards[board].node;
    let majority = node.voters / 2 + 1;
    let needed = if settings.absent.is_empty() { majority } else { majority.min(boards.len() - 1) };
    let others = boards
        .iter()
        .enumerate()
        .filter(|(at, other)| *at != board && other.node.role >= ClusterRole::Standby);
    node.voters <= 1 || node.reached < majority || others.count() >= needed
}

impl RolloutStep {
    pub(crate) fn starts_version(&self) -> bool {
        match self.action {
            RolloutAction::Switch => true,
            RolloutAction::OfBackend(action) => action.starts_version(),
            _ => false,
        }
    }
}

impl RolloutAction {
    pub(crate) fn describe(self, board: &BoardFacts, files: &ReleaseFiles) -> String {
        let text = match self {
            Self::Snapshot => "write a snapshot before the upgrade",
            Self::SnapshotForProgram => "write a snapshot, if the new program contains a different FogFun",
            Self::Upgrade => {
                let build = files.upgrade_for(board).and_then(|file| file.build.as_deref());
                &format!("install FogFun {}", build.unwrap_or_default())
            }
            Self::Users => "update the users",
            Self::CreatePlace => "create the snapshot directory",
            Self::Stage => "prepare the application",
            Self::Restore => "restore the snapshot",
            Self::ReadOldQueue => "wait until the old broker's queue is read",
            Self::ShareAddress => "share the address",
            Self::UnshareAddress => "remove the shared address",
            Self::Switch => "start the new version",
            Self::Replace => "replace the lost board",
            Self::Await => "wait until it is ready",
            Self::DropMount => "make the node let go of the dead share",
            Self::Finish => "clean up",
            Self::Revert if !files.programs.is_empty() => {
                "roll back the failed update, unless the new binary has already run"
            }
            Self::Revert => "return to the old application",
            Self::OfBackend(action) => action.describe(),
        };
        format!("{}: {text}", board.login)
    }
}
