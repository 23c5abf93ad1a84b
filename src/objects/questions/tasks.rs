//! The state `_tasks`, which lets an object run one task at a time.
//!
//! The state lists the tasks in the order in which they were asked for. Only the first has been started, as
//! an async operation of the node.
//!
//! Invariants:
//! - The first (running) task stays listed until its outcome has come, even after its timeout, since no
//!   timeout frees a thread.
//! - A task that is still queued is removed at its timeout. So no task starts after its timeout, and the
//!   unanswered questions bound the list.

use fogfun_core::admin::questions::{TASK_TYPENAME, TASKS_STATE, TASKS_TYPENAME};
use fogfun_core::{Context, FunctionError, TypeName};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use crate::Result;
use crate::encoding::json_value;

const STATE: SmolStr = SmolStr::new_static(TASKS_STATE);

#[derive(Serialize, Deserialize)]
pub(crate) struct TaskCall {
    pub(super) ticket: String,
    pub(super) task: String,
    pub(crate) value: Box<RawValue>,
}

impl TaskCall {
    pub(crate) fn is_part_of(&self, question: &str) -> bool {
        self.ticket.rsplit_once('.').is_some_and(|(of, _)| of == question)
    }
}

pub(super) fn add(context: &mut Context<'_>, call: TaskCall) -> Result {
    let mut calls = load(context)?;
    if calls.is_empty() {
        begin(context, &call)?;
    }
    calls.push(call);
    store(context, &calls)
}

/// Removes the finished task and starts the next. Returns the queued tasks that could not start, because the
/// code no longer declares them.
pub(super) fn on_ended(context: &mut Context<'_>, ticket: &str) -> Result<Vec<(TaskCall, FunctionError)>> {
    let mut calls = load(context)?;
    let mut refused = Vec::new();
    // The finished task is no longer listed if the object was removed while the task ran.
    if calls.first().is_some_and(|first| first.ticket == ticket) {
        calls.remove(0);
        while let Some(Err(error)) = calls.first().map(|next| begin(context, next)) {
            refused.push((calls.remove(0), error));
        }
        store(context, &calls)?;
    }
    Ok(refused)
}

/// When a question times out, removes those of its tasks that have not begun, and returns their tickets.
pub(super) fn on_timeout(context: &mut Context<'_>, question: &str) -> Result<Vec<String>> {
    let mut calls = load(context)?;
    if !calls.iter().any(|call| call.is_part_of(question)) {
        return Ok(Vec::new());
    }
    let running =
        format!("it is still running for the id `{}` after the timeout", context.self_address().id());
    context.note_unanswered(&calls[0].task, &running);
    let withdrawn = calls.extract_if(1.., |call| call.is_part_of(question)).map(|call| call.ticket).collect();
    store(context, &calls)?;
    Ok(withdrawn)
}

fn begin(context: &mut Context<'_>, call: &TaskCall) -> Result {
    context.register_operation(
        &TypeName::parse(&call.task)?,
        json_value(TASK_TYPENAME, &serde_json::to_vec(call)?),
    )
}

fn load(context: &mut Context<'_>) -> Result<Vec<TaskCall>> {
    let stored = context.stored(&STATE, |stored| serde_json::from_slice(&stored.value))?;
    Ok(stored.transpose()?.unwrap_or_default())
}

fn store(context: &mut Context<'_>, calls: &[TaskCall]) -> Result {
    let json = serde_json::to_vec(calls)?;
    context.store(&STATE, (!calls.is_empty()).then(|| json_value(TASKS_TYPENAME, &json)))
}
