//! The steps that only a Swarm has: when a plan needs them, and how they are run.

use super::machines::{lost_machines, manager};
use crate::cli::deploy::board::calls::{Call, Change};
use crate::cli::deploy::board::facts::{Facts, Role};
use crate::cli::deploy::board::ssh::Input;
use crate::cli::deploy::rollout::plan::{Action, Plan, Step, SwarmAction};
use crate::cli::deploy::rollout::{Halt, Rollout};
use crate::cli::deploy::versions::Slot;

/// Returns the steps that make the boards one Swarm.
pub(super) fn formation(plan: &Plan<'_>) -> Vec<Step> {
    let manager = manager(plan.boards);
    let has_lost = !lost_machines(plan.settings, plan.boards).is_empty();
    let steps = [
        plan.step(Action::Swarm(SwarmAction::RemoveMachines), |at, _| has_lost && at == manager),
        plan.step(Action::Swarm(SwarmAction::Init), |at, board| board.swarm.id.is_none() && at == manager),
        plan.step(Action::Swarm(SwarmAction::Join), |at, board| board.swarm.id.is_none() && at != manager),
    ];
    steps.into_iter().flatten().collect()
}

/// Returns the step that starts Mosquitto, if the board chosen for it has no Mosquitto yet and `is_meant`
/// accepts that board's index.
pub(super) fn missing_broker(plan: &Plan<'_>, is_meant: impl Fn(usize) -> bool) -> Vec<Step> {
    let lacks_broker = |at, board: &Facts| {
        is_meant(at) && plan.goal.broker == Some(at) && !board.has_broker(&plan.settings.name)
    };
    plan.step(Action::Swarm(SwarmAction::Broker), lacks_broker).into_iter().collect()
}

/// Returns the step that deploys the new or the old stack, which includes Mosquitto.
pub(super) fn whole_stack(plan: &Plan<'_>, action: SwarmAction) -> Vec<Step> {
    let first = plan.goal.broker.unwrap_or(manager(plan.boards));
    vec![Step { action: Action::Swarm(action), boards: vec![first] }]
}

pub(super) fn take(action: SwarmAction, rollout: &Rollout<'_>, board: &Facts) -> Result<(), Halt> {
    match action {
        SwarmAction::RemoveMachines => {
            rollout.change(board, Change::RemoveMachines(&lost_machines(rollout.settings, rollout.boards)))
        }
        SwarmAction::Init => rollout.change(board, Change::InitSwarm { address: board.address() }),
        SwarmAction::Join => join(rollout, board),
        SwarmAction::Broker => rollout.change(board, Change::Broker(Slot::New)),
        SwarmAction::Stack => {
            // Docker decides in which order the nodes restart, so a majority must remain without any one
            // board.
            for other in 0..rollout.boards.len() {
                rollout.await_majority_without(other)?;
            }
            deploy_stack(rollout, board, Slot::New)
        }
        SwarmAction::RevertStack => deploy_stack(rollout, board, Slot::Previous),
    }
}

fn join(rollout: &Rollout<'_>, board: &Facts) -> Result<(), Halt> {
    let manager = &rollout.boards[manager(rollout.boards)];
    let token = rollout.ssh.ask(&manager.login, &Call::Token)?;
    let join = Change::Join { address: board.address(), manager: manager.address() };
    rollout.send(board, join, Input::Text(&token))
}

/// Deploys the Swarm stack in `slot`, from the active board if possible, because the board that deploys the
/// stack is updated last.
fn deploy_stack(rollout: &Rollout<'_>, first: &Facts, slot: Slot) -> Result<(), Halt> {
    let is_broker_present = rollout.goal.broker.is_some() || rollout.settings.absent.is_empty();
    if is_broker_present && (slot == Slot::New || rollout.may_return(first)?) {
        rollout.change(first, Change::Broker(slot))?;
    }
    let active = rollout.probe_all()?.iter().position(|board| board.node.role == Role::Active);
    let is_able = |board: &&Facts| board.swarm.is_manager() && board.has_application();
    let board = active.map(|at| &rollout.boards[at]).filter(is_able).unwrap_or(first);
    let may_return = rollout.may_return(board)?;
    if slot == Slot::New || may_return {
        rollout.change(board, Change::Stack { slot, may_return })?;
    }
    Ok(())
}
