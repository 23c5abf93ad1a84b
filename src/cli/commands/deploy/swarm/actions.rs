//! The steps that only a Swarm has: when a plan needs them, and how they are run.

use fogfun_host::cluster::key::ClusterKey;

use super::admission;
use super::machines::{lost_machines, manager};
use crate::cli::commands::deploy::BackendAction;
use crate::cli::commands::deploy::board::calls::{BoardChange, ScriptCall};
use crate::cli::commands::deploy::board::facts::{BoardFacts, ClusterRole, newest};
use crate::cli::commands::deploy::board::place::{PathState, SnapshotPathFacts};
use crate::cli::commands::deploy::board::ssh::ScriptStdin;
use crate::cli::commands::deploy::rollout::plan::{
    PlanExtensionPoint, PlanInputs, RolloutAction, RolloutStep,
};
use crate::cli::commands::deploy::rollout::{HaltReason, Rollout, takeover};
use crate::cli::commands::deploy::versions::VersionSlot;

enum SwarmAction {
    RemoveMachines,
    Init,
    Join,
    HoldDevices,
    Broker,
    AdmitDevices,
    Stack,
    RevertStack,
}

pub(super) fn steps(phase: PlanExtensionPoint, plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
    match phase {
        PlanExtensionPoint::First => formation(plan),
        PlanExtensionPoint::Newcomers => missing_broker(plan, |at| plan.is_new(at)),
        PlanExtensionPoint::Members => {
            let mut steps = missing_broker(plan, |at| !plan.is_new(at));
            if !has_stack(plan) {
                steps.extend(whole_stack(plan, &SwarmAction::Stack));
            }
            steps
        }
        PlanExtensionPoint::Last => late_admission(plan),
        PlanExtensionPoint::Rollback => rollback(plan),
    }
}

fn has_stack(plan: &PlanInputs<'_>) -> bool {
    plan.boards.iter().any(|board| board.swarm.stack == plan.goal.stack)
}

/// Returns the steps that make the boards one Swarm.
fn formation(plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
    let manager = manager(plan.boards);
    let has_lost = !lost_machines(plan.settings, plan.boards).is_empty();
    let steps = [
        plan.step(RolloutAction::OfBackend(&SwarmAction::RemoveMachines), |at, _| has_lost && at == manager),
        plan.step(RolloutAction::OfBackend(&SwarmAction::Init), |at, board| {
            board.swarm.id.is_none() && at == manager
        }),
        plan.step(RolloutAction::OfBackend(&SwarmAction::Join), |at, board| {
            board.swarm.id.is_none() && at != manager
        }),
    ];
    steps.into_iter().flatten().collect()
}

/// Returns the steps that start Mosquitto, if `is_meant` accepts the index of the board chosen for it.
fn missing_broker(plan: &PlanInputs<'_>, is_meant: impl Fn(usize) -> bool) -> Vec<RolloutStep> {
    let Some(at) = plan.goal.broker.filter(|&at| is_meant(at)) else { return Vec::new() };
    let comes_with_stack = !has_stack(plan) && !plan.is_new(at);
    let is_missing = !comes_with_stack && !plan.boards[at].has_broker(&plan.settings.name);

    let actions: &[SwarmAction] = match (admission::is_needed(plan), is_missing) {
        (true, _) if plan.goal.keeps_broker => {
            &[SwarmAction::HoldDevices, SwarmAction::Broker, SwarmAction::AdmitDevices]
        }
        (true, true) => &[SwarmAction::HoldDevices, SwarmAction::Broker],
        (true, false) => &[SwarmAction::HoldDevices],
        (false, true) => &[SwarmAction::Broker],
        (false, false) => &[],
    };
    actions
        .iter()
        .map(|action| RolloutStep { action: RolloutAction::OfBackend(action), boards: vec![at] })
        .collect()
}

/// Returns the step that admits the devices after the nodes have restarted with the broker's address, or
/// after an interrupted run.
fn late_admission(plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
    let is_late = admission::is_needed(plan) && !plan.goal.keeps_broker;
    let holds_devices =
        |at, board: &BoardFacts| board.swarm.holds_devices || is_late && plan.goal.broker == Some(at);
    plan.step(RolloutAction::OfBackend(&SwarmAction::AdmitDevices), holds_devices).into_iter().collect()
}

/// If the listener has displaced Mosquitto, that broker returns before the node has connected to it again.
fn rollback(plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
    let had_mosquitto = newest(plan.boards).is_some_and(|board| board.deployed.has_mosquitto);
    let was_displaced = had_mosquitto && !plan.goal.left_brokers.is_empty();
    let at_broker = |action: &'static SwarmAction| {
        plan.step(RolloutAction::OfBackend(action), |_, board| {
            was_displaced && board.has_broker(&plan.settings.name)
        })
    };

    let mut steps = Vec::from_iter(at_broker(&SwarmAction::HoldDevices));
    steps.extend(whole_stack(plan, &SwarmAction::RevertStack));
    steps.extend(at_broker(&SwarmAction::AdmitDevices));
    steps
}

/// Returns the step that deploys the new or the old stack, which includes Mosquitto.
fn whole_stack(plan: &PlanInputs<'_>, action: &'static SwarmAction) -> Vec<RolloutStep> {
    // If only the old stack has Mosquitto, it must return to the board with its data.
    let with_data = plan.boards.iter().position(|board| board.has_broker(&plan.settings.name));
    let first = plan.goal.broker.or(with_data).unwrap_or(manager(plan.boards));
    vec![RolloutStep { action: RolloutAction::OfBackend(action), boards: vec![first] }]
}

impl BackendAction for SwarmAction {
    fn describe(&self) -> &'static str {
        match self {
            Self::RemoveMachines => "remove the lost board from the Swarm",
            Self::Init => "create the Swarm",
            Self::Join => "join the Swarm",
            Self::HoldDevices => "keep the devices from the broker until the node has a session there",
            Self::AdmitDevices => "admit the devices once the node has subscribed",
            Self::Broker => "start the broker",
            Self::Stack => "deploy the stack",
            Self::RevertStack => "return to the old stack",
        }
    }

    fn starts_version(&self) -> bool {
        matches!(self, Self::Stack)
    }

    fn needs_rollback(&self) -> bool {
        matches!(self, Self::Broker | Self::Stack)
    }

    fn run(&self, rollout: &Rollout<'_>, board: &BoardFacts) -> Result<(), HaltReason> {
        match self {
            Self::RemoveMachines => rollout
                .change(board, BoardChange::RemoveMachines(&lost_machines(rollout.settings, rollout.boards))),
            Self::Init => rollout.change(board, BoardChange::InitSwarm { address: board.address() }),
            Self::Join => join(rollout, board),
            Self::HoldDevices => admission::hold(rollout, board),
            Self::AdmitDevices => admission::admit(rollout, board),
            Self::Broker => rollout.change(board, BoardChange::Broker(VersionSlot::New)),
            Self::Stack => {
                await_spare_board(rollout)?;
                deploy_stack(rollout, board, VersionSlot::New)
            }
            Self::RevertStack => deploy_stack(rollout, board, VersionSlot::Previous),
        }
    }
}

/// Docker decides in which order the nodes restart, so a majority must remain without any one board. But a
/// node that a dead share keeps from starting returns only with the stack that drops that share.
fn await_spare_board(rollout: &Rollout<'_>) -> Result<(), HaltReason> {
    for board in rollout.probe_all()?.iter().filter(|board| board.node.role == ClusterRole::Stopped) {
        let Some(old) = board.deployed.snapshots.as_deref() else { continue };
        let is_dropped = old.starts_with('/') && Some(old) != rollout.goal.snapshots_of(board);
        if is_dropped && SnapshotPathFacts::survey(rollout.ssh, board, old)?.condition != PathState::Exists {
            let note =
                format!("    {} runs no node, so the application may pause during this step.", board.login);
            rollout.ssh.console.say(&note);
            return Ok(());
        }
    }
    for at in 0..rollout.boards.len() {
        rollout.await_majority_without(at)?;
    }
    Ok(())
}

fn join(rollout: &Rollout<'_>, board: &BoardFacts) -> Result<(), HaltReason> {
    let manager = &rollout.boards[manager(rollout.boards)];
    let token = rollout.ssh.ask(&manager.login, &ScriptCall::Token)?;
    let join = BoardChange::Join { address: board.address(), manager: manager.address() };
    rollout.send(board, join, ScriptStdin::Text(&token))
}

/// Deploys the Swarm stack in `slot`, from the active board if possible, because the board that deploys the
/// stack is updated last.
fn deploy_stack(rollout: &Rollout<'_>, first: &BoardFacts, slot: VersionSlot) -> Result<(), HaltReason> {
    let is_broker_present = rollout.goal.broker.is_some() || rollout.settings.absent.is_empty();
    if is_broker_present && (slot == VersionSlot::New || rollout.may_return(first)?) {
        rollout.change(first, BoardChange::Broker(slot))?;
    }
    let active = rollout.probe_all()?.iter().position(|board| board.node.role == ClusterRole::Active);
    let is_able = |board: &&BoardFacts| board.swarm.is_manager() && board.has_application();
    let board = active.map(|at| &rollout.boards[at]).filter(is_able).unwrap_or(first);
    let may_return = rollout.may_return(board)?;
    let key = ClusterKey::random().map_err(|error| HaltReason::Paused(format!("/dev/urandom: {error}")))?;
    let key = format!("{}\n", key.text());
    let deploy = || rollout.send(board, BoardChange::Stack { slot, may_return }, ScriptStdin::Text(&key));
    match slot {
        VersionSlot::New => takeover::during(rollout, deploy),
        _ if may_return => deploy(),
        _ => Ok(()),
    }
}
