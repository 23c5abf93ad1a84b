//! Runs the `#[then]` method of a question that is closed, and deals with its failure.
//!
//! | the method | its effects | a caller that waits | message to itself | an ending waits for that |
//! |---|---|---|---|---|
//! | returns, or calls `refuse` | stay | gets the result | no | |
//! | rejects, and has had effects | are undone | gets the reason | a dead letter at once | no |
//! | rejects without any | | gets the reason | the same, unless a caller waits | no |
//! | fails otherwise | are undone | waits on | attempts, and a dead letter | yes |
//!
//! Any error that no retry could mend, such as a `Failed` that the method returns, counts as a rejection. But
//! an HTTP client is not told its reason. A waiting object is told of a failure, never of a rejection, which
//! would mean that nothing has happened.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fogfun_core::connector::replies::REFUSED;
use fogfun_core::function::effects::Effects;
use fogfun_core::function::owner::Owner;
use fogfun_core::function::rejection;
use fogfun_core::support::DataFeature;
use fogfun_core::{Context, FunctionError, TypedValue};

use super::{HandlerResult, Life, MethodDispatcher, parse, settle};
use crate::Result;
use crate::arguments::{ArgumentSource, NoResultReason};
use crate::endings::Entered;
use crate::questions::{self, StoredQuestion};
use crate::rejection::is_rejection;

/// Why a continuation must become a message of its own.
enum Failure {
    Rejected(FunctionError),
    /// The node has given up the call that ran it, for this reason.
    GivenUp(String),
    Raised,
}

impl MethodDispatcher {
    /// Lets `take` handle an answer or a timeout on the object that has asked, and runs the continuations of
    /// the questions that it closes. As messages, they could come behind the end of their object.
    pub(super) fn close(
        &mut self,
        context: &mut Context<'_>,
        message: &TypedValue,
        take: impl FnOnce(&mut Context<'_>) -> Result<Vec<StoredQuestion>>,
    ) -> HandlerResult {
        let asker = Entered::for_ticket(context, || questions::listed_name(message))?;
        let given_up = rejection::split(message);
        self.on_object(context, asker, |this, context| {
            for question in take(context)? {
                let failure = match &given_up {
                    Some((reason, _)) => Some(Failure::GivenUp(reason.clone())),
                    None => this.attempt(context, &question.continuation()?),
                };
                if let Some(failure) = failure {
                    this.send_failed(context, question, failure)?;
                }
            }
            Ok(())
        })
    }

    /// Runs a continuation within a call that must succeed.
    fn attempt(&mut self, context: &mut Context<'_>, continuation: &TypedValue) -> Option<Failure> {
        let checkpoint = context.checkpoint();
        let run = AssertUnwindSafe(|| self.run_continuation(context, continuation, &checkpoint));
        if let Ok(Ok(rejection)) = catch_unwind(run) {
            return rejection.map(Failure::Rejected);
        }
        context.restore(checkpoint);
        Some(Failure::Raised)
    }

    fn send_failed(
        &self,
        context: &mut Context<'_>,
        mut question: StoredQuestion,
        failure: Failure,
    ) -> Result {
        // Only a node says when a message is dropped, and an object in place must not keep its id for one.
        let is_in_place = matches!(self.life, Life::Ended { in_place: true, .. });
        let may_hold = context.node_has(DataFeature::WholeEndings) && !is_in_place;
        if may_hold || !context.is_on_node() && self.life == Life::Present {
            let holds = may_hold && !matches!(failure, Failure::Rejected(_));
            question.owner = Some(questions::count_failed(context, &question, holds)?);
        }

        let reason = match failure {
            Failure::Rejected(error) => Some(error.to_string()),
            Failure::GivenUp(reason) => Some(reason),
            Failure::Raised => None,
        };
        // Only a node removes the reason from a dead letter, and not from the step of an ended object.
        let takes_reason = context.is_on_node() && (self.life == Life::Present || question.owner.is_some());
        let continuation = question.continuation()?;
        let rejected = reason.filter(|_| takes_reason).and_then(|it| rejection::add(&continuation, &it));
        context.send(context.self_address().clone(), rejected.unwrap_or(continuation))
    }

    /// Handles a continuation that has failed before, or the timer of a carried question.
    pub(super) fn on_continuation(
        &mut self,
        context: &mut Context<'_>,
        message: &TypedValue,
    ) -> HandlerResult {
        let owner = Owner::read(message);
        if owner.is_none() {
            let mut question: StoredQuestion = parse(message)?;
            if let Some(ticket) = question.ticket.take() {
                return self.close(context, message, |context| {
                    questions::on_carried_timeout(context, &ticket, question)
                });
            }
        }
        if let Some((reason, _)) = rejection::split(message) {
            return Err(FunctionError::terminal(reason).into());
        }

        let Some(owner) = owner else { return self.repeat(context, message) };
        let asker = Entered::for_ticket(context, || owner.name.clone())?;
        self.on_object(context, asker, |this, context| {
            match (questions::uncount_failed(context, &owner)?, owner.is_dropped) {
                (_, true) => Ok(()),
                (true, false) => this.repeat(context, message),
                (false, false) => Err(FunctionError::terminal(OWNER_HAS_GONE).into()),
            }
        })
    }

    fn repeat(&mut self, context: &mut Context<'_>, continuation: &TypedValue) -> HandlerResult {
        let checkpoint = context.checkpoint();
        let rejection = self.run_continuation(context, continuation, &checkpoint)?;
        rejection.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns the method's rejection, if that needs a dead letter. Its effects are then undone already.
    fn run_continuation(
        &mut self,
        context: &mut Context<'_>,
        continuation: &TypedValue,
        checkpoint: &(Effects, usize),
    ) -> Result<Option<FunctionError>> {
        let StoredQuestion { then, answers, reply, .. } = parse(continuation)?;
        let source = ArgumentSource::Call(&then, Some(answers.into_iter().flatten().collect()));
        let error = match self.call(context, self.named(&then.method)?, continuation, source, reply.clone()) {
            Err(NoResultReason::Error(error)) if error.is_terminal() => error,
            other => return settle(context, other).map(|()| None),
        };

        let has_had_effects = *context.effects() != checkpoint.0;
        context.restore(checkpoint.clone());

        let caller = reply.filter(|reply| !reply.is_client() || is_rejection(&error));
        let is_told = caller.is_some();
        if let Some(caller) = caller {
            caller.send_refusal(context, REFUSED, &error.to_string())?;
        }

        Ok(match (has_had_effects, is_told) {
            (true, _) if is_rejection(&error) => Some(FunctionError::terminal(format!("{UNDONE}: {error}"))),
            (false, true) => None,
            _ => Some(error),
        })
    }
}

const OWNER_HAS_GONE: &str = "the object that has asked has ended or was removed, so its continuation cannot run \
    any more. Enter its result by hand, and drop this dead letter";
const UNDONE: &str = "`reject` has undone what this continuation has changed or sent. Return `refuse(422, …)` to \
    keep that, or reject before it. Mend the code first, and then retry this dead letter. The rejection was";
