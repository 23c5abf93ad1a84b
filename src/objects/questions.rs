//! Questions to objects, web services and tasks. Messages and state have the same format as for Python's
//! classes.
//!
//! ```text
//! asker                                        asked
//! ask ─────────────────── question ───────────► the method, the request of an egress, or the task
//! is the ticket open? ◄─── answer ───────────── what it returns, or why it is rejected
//! is the ticket open? ◄─── timeout (a timer)
//! the last answer closes the ticket, and the `#[then]` method runs
//! if that fails: ─── continuation (to itself) ───► attempts and a dead letter, as for any message
//! ```
//! Invariants:
//! - One call sends a question, sets its timer, and stores its ticket.
//! - Only the call that closes a ticket runs or sends its continuation. So that runs exactly once, and
//!   if it fails, no timeout overtakes it.
//! - An answer for which the state has no room is stored as a failure, and does not become a dead letter.
//!
//! docs/internals/protocols/questions.md describes the formats and the possible orders of events.

mod answers;
mod asking;
mod carried;
mod lists;
mod open_questions;
mod owners;
mod tasks;
mod types;

pub(crate) use answers::{listed_name, on_answer, on_carried_timeout, on_outcome, on_timeout};
pub(crate) use asking::{Question, ask, has_asked, is_timeout};
pub(crate) use carried::open_tickets;
pub use lists::{Found, Selection};
pub(crate) use open_questions::{QUESTIONS_STATE, ReplyTo, StoredQuestion};
pub(crate) use owners::{Awaited, count_failed, uncount_failed};
pub(crate) use tasks::TaskCall;
pub use types::{Answer, Ask, answer_role};
pub(crate) use types::{Answers, Part};
