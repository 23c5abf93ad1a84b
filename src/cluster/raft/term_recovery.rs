//! A board that has lost its whole log learns from the others in which terms it may have taken part.
//!
//! Such a board has forgotten its votes and its acknowledgements. It could vote twice in a term, help a
//! deposed leader to commit, or elect a candidate that lacks committed entries. So it ignores all messages
//! until it knows the terms of enough boards, as in the recovery protocol of Viewstamped Replication.
//!
//! ```text
//!  board without a log                        each other board
//!     ├── RequestVote, pre-vote in term 0 ───────▶ │
//!     │ ◀───────────── StaleTerm, with its term ── ┤
//! ```
//! Each majority that this board was part of includes a board that has answered. So the highest answer bounds
//! the terms in which its vote or its log has counted. The board then continues as if it had voted in that
//! term, and as if its log had lost an end of unknown length there.

use embassy_time::Instant;

use super::{ElectionKind, Raft, RaftEvent};
use crate::log::EntryPosition;
use crate::members::BoardId;
use crate::message::{RaftMessage, Rpc};

impl Raft {
    /// Asks `board` for its current term, if this board has lost its log and `board` has not answered yet.
    pub(super) fn ask_for_term(&mut self, board: BoardId) {
        if self.term_reporters.as_ref().is_some_and(|answered| !answered.contains(&board)) {
            let rpc = Rpc::RequestVote { election: ElectionKind::PreVote, last: EntryPosition::default() };
            self.emit(RaftEvent::Send { to: board, message: RaftMessage { term: 0, rpc } });
        }
    }

    pub(super) fn on_message_in_term_recovery(&mut self, now: Instant, from: BoardId, message: &RaftMessage) {
        match message.rpc {
            Rpc::StaleTerm => {
                if message.term > self.term_and_vote.term {
                    self.enter_term(now, message.term);
                }
                if let Some(answered) = &mut self.term_reporters {
                    answered.insert(from);
                }
                self.end_term_recovery_if_answered();
            }
            // The sender has lost its log too, and neither board knows a term.
            Rpc::RequestVote { .. } if message.term == 0 => {}
            // Ignore any other message, and ask for the terms again. Heartbeats and vote requests repeat, so
            // they serve as the retry timer.
            _ => {
                for board in self.open.clone() {
                    self.ask_for_term(board);
                }
            }
        }
    }

    pub(super) fn end_term_recovery_if_answered(&mut self) {
        let members = self.log.members();
        let others = members.voters.iter().filter(|board| **board != self.id).count();
        let needed = members.majority().min(others);
        if self.term_reporters.as_ref().is_some_and(|answered| answered.len() >= needed) {
            self.end_term_recovery();
        }
    }

    /// Ends the inquiry after the loss of the log. From now on this board acts as if it had voted, and had
    /// acknowledged any number of entries, in the current term.
    pub(super) fn end_term_recovery(&mut self) {
        if self.term_reporters.take().is_none() {
            return;
        }
        if self.term_and_vote.vote == 0 {
            self.term_and_vote.vote = self.id.0;
        }
        self.lost_end = Some(EntryPosition { term: self.term_and_vote.term, index: u64::MAX });
    }
}
