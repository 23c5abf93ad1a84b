//! Invokes a Rust function for Flink.

use std::time::Duration;

use fogfun_core::compute::helper::HelperFunctions;

use super::ServedFunctions;
use super::batch::{Batch, BatchItem, NextRequestStep};
use super::state::AddressState;

pub(super) fn advance(
    state: &mut AddressState,
    batch: &mut Batch<'_>,
    helper: &mut HelperFunctions,
    functions: &dyn ServedFunctions,
) -> NextRequestStep {
    state.copy.wall_ms = batch.wall_ms;
    for _ in 0..MESSAGES_PER_STEP {
        match batch.peek(0) {
            None => return state.finish(batch),
            Some(BatchItem::Message(message)) => {
                let invoked = helper.run(functions, &batch.address, &message, &mut state.copy, &|| 0);
                let Err(error) = invoked.and_then(|_| state.apply(&mut helper.effects)) else {
                    batch.answer.add(&batch.address, batch.wall_ms, &mut helper.effects);
                    batch.consume(1);
                    continue;
                };
                batch.failures += 1;
                if !error.is_terminal() && batch.failures < batch.deployment.retry.attempts_max {
                    return batch.pause(&batch.deployment.retry.clone());
                }
                batch.dead_letter(message, &error.to_string());
            }
            Some(BatchItem::States(states)) => {
                let refusal = state.import(&states).is_none().then_some("it is malformed");
                batch.acknowledge(states.receipt(refusal));
            }
            Some(BatchItem::Sweep) => state.sweep(batch),
            Some(BatchItem::MovedTimer { token, due_ms }) => state.note_moved_timer(batch, &token, due_ms),
            Some(BatchItem::Invalid(letter, why)) => batch.dead_letter(letter, &why),
        }
    }
    NextRequestStep::Wait(Duration::ZERO)
}

/// How many messages are handled before control returns to the caller, which reads the clock again.
const MESSAGES_PER_STEP: usize = 8;
