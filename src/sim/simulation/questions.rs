//! Admin requests to a board that may crash before it answers.

use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::value::key_group::Placement;
use fogfun_worker::io::WorkerInput;

use super::{BoardEvent, Simulation};

impl Simulation {
    /// Sends a request as the host does, and merges the workers' answers. Retries if the board crashes first.
    /// Returns `None` if there is no answer within virtual minutes.
    pub fn ask(&mut self, request: &AdminRequest) -> Option<AdminReply> {
        let answers = self.ask_workers(request);
        (!answers.is_empty()).then(|| request.merge(answers))
    }

    /// Like [`ask`](Self::ask), but returns each worker's answer, in the order of the workers.
    pub fn ask_workers(&mut self, request: &AdminRequest) -> Vec<AdminReply> {
        for _ in 0..ASKS_MAX {
            let until = self.now + Duration::from_secs(60);
            while self.serving().is_none() && self.step(until) {}
            let Some(board) = self.serving() else { break };
            // The number of workers may change at each start.
            let start = self.boards[board.0].start;
            let placement = Placement::new(self.boards[board.0].workers());
            let asked = request.workers(placement);
            self.answers.clear();
            self.next_request += 1;
            for &worker in &asked {
                let input = WorkerInput::Admin { request: self.next_request, admin_request: request.clone() };
                self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
            }
            while self.answers.len() < asked.len() && self.boards[board.0].start == start && self.step(until)
            {
            }
            if self.answers.len() == asked.len() {
                return std::mem::take(&mut self.answers).into_values().collect();
            }
            if start == self.boards[board.0].start {
                break;
            }
        }
        Vec::new()
    }
}

/// Across how many starts a request is retried.
const ASKS_MAX: u32 = 20;
