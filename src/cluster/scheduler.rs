//! Spreads the requests of [`compute`](fogfun_core::compute) over the helper processes of all boards.

mod dispatcher;
pub mod io;
mod load;
mod runner;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use dispatcher::Dispatcher;
use embassy_time::Instant;
use fogfun_core::compute::message::SchedulerMessage;
use io::{ComputeInput, ComputeOutput, SchedulerSettings};
use runner::HelperPool;

use crate::BoardId;

/// Spreads function calls over the helper processes of all boards. Every board runs calls, and the leader
/// also dispatches them.
///
/// After each call of [`handle_input`](Self::handle_input) or [`handle_timeout`](Self::handle_timeout), drain
/// [`poll_output`](Self::poll_output). Messages from the board to itself never reach the shell.
pub struct Scheduler {
    settings: SchedulerSettings,
    runner: HelperPool,
    dispatcher: Option<Dispatcher>,
    outputs: VecDeque<ComputeOutput>,
}

impl Scheduler {
    pub fn new(now: Instant, settings: SchedulerSettings) -> Self {
        let mut scheduler = Self {
            runner: HelperPool::new(now, settings),
            dispatcher: None,
            outputs: VecDeque::new(),
            settings,
        };
        scheduler.route(now);
        scheduler
    }

    pub fn handle_input(&mut self, now: Instant, input: ComputeInput) {
        match (input, &mut self.dispatcher) {
            (ComputeInput::Lead { term }, dispatcher) => {
                *dispatcher = Some(Dispatcher::new(now, self.settings, term));
            }
            (ComputeInput::Submit(job), Some(dispatcher)) => dispatcher.submit(now, job),
            (ComputeInput::Submit(_), None) => unreachable!("only a leader has workers"),
            (ComputeInput::Message { from, message }, _) => self.receive(now, from, message),
            (ComputeInput::Closed { board }, Some(dispatcher)) => dispatcher.lose(board),
            (ComputeInput::Closed { .. }, None) => {}
            (ComputeInput::Finished { helper, outcome }, _) => self.runner.finish(now, helper, outcome),
            (ComputeInput::NotStarted { helper, why }, _) => self.runner.fail(now, helper, why),
        }
        self.route(now);
    }

    pub fn poll_output(&mut self) -> Option<ComputeOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let round = self.dispatcher.as_ref().and_then(Dispatcher::poll_timeout);
        round.into_iter().chain(self.runner.poll_timeout()).min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.runner.handle_timeout(now);
        if let Some(dispatcher) = &mut self.dispatcher {
            dispatcher.handle_timeout(now);
        }
        self.route(now);
    }

    /// How many replies the dispatcher has ignored, because they did not answer an open call.
    pub fn replies_ignored(&self) -> u64 {
        self.dispatcher.as_ref().map_or(0, |dispatcher| dispatcher.replies_ignored)
    }

    fn receive(&mut self, now: Instant, from: BoardId, message: SchedulerMessage) {
        match (message, &mut self.dispatcher) {
            (SchedulerMessage::Probe(probe), _) => self.runner.handle_probe(now, from, probe),
            (SchedulerMessage::Call(ticket, request), _) => {
                self.runner.handle_call(now, from, ticket, request)
            }
            (SchedulerMessage::Offer(offer), Some(dispatcher)) => dispatcher.handle_offer(from, &offer),
            (SchedulerMessage::Reply(ticket, outcome), Some(dispatcher)) => {
                dispatcher.handle_reply(from, ticket, outcome);
            }
            (SchedulerMessage::Offer(_) | SchedulerMessage::Reply(..), None) => {}
        }
    }

    fn route(&mut self, now: Instant) {
        let own = self.settings.board;
        while let Some(output) =
            self.runner.outputs.pop_front().or_else(|| self.dispatcher.as_mut()?.outputs.pop_front())
        {
            match output {
                ComputeOutput::Send { to, message } if to == own => self.receive(now, own, message),
                output => self.outputs.push_back(output),
            }
        }
    }
}
