//! HTTP clients that post records, and the answers they get.
//!
//! A client posts its record with the same idempotency key until the node confirms that it is durable. It
//! retries after a refusal, a restart or a lost answer. It never posts a confirmed record again, so a
//! premature answer loses a record.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::connector::{OfferOutcome, REPLY_TYPE};
use fogfun_core::value::key_group::Placement;
use fogfun_core::value::{Address, TypedValue};
use fogfun_http::config::HttpConfig;
use fogfun_http::connector::{AcceptRequest, CommitNotice, PostedRecord};
use fogfun_worker::io::WorkerInput;

use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, Simulation};

#[derive(Default)]
pub(super) struct HttpPosts {
    /// The target of each record, by number.
    targets: Vec<Address>,
    /// The records that are not confirmed yet, by number.
    open: BTreeMap<u64, PostedRecord>,
    /// Numbers that each function replied.
    replies: BTreeMap<Address, BTreeSet<i64>>,
}

impl Simulation {
    pub fn post(&mut self, target: Address, value: TypedValue) {
        let number = self.posts.targets.len() as u64;
        let idempotency = Some((number.to_be_bytes().to_vec(), KEYS_REMEMBERED));
        let reply_to = Address::new(REPLY_TYPE, &number.to_string()).ok();
        self.posts.targets.push(target.clone());
        self.posts.open.insert(number, PostedRecord { target, value, headers: None, idempotency, reply_to });
        self.post_again(number);
    }

    /// How many posted records are not confirmed yet.
    pub fn posts_open(&self) -> usize {
        self.posts.open.len()
    }

    /// Posts all unconfirmed records again, after a restart.
    pub(super) fn post_all_again(&mut self) {
        for number in self.posts.open.keys().copied().collect::<Vec<_>>() {
            self.post_again(number);
        }
    }

    fn post_again(&mut self, number: u64) {
        let (Some(record), Some(board)) = (self.posts.open.get(&number).cloned(), self.serving()) else {
            return;
        };
        if self.plan.mistake == PlantedMistake::AnswersPostsEarly {
            self.posts.open.remove(&number);
        }
        let worker = Placement::new(self.boards[board.0].workers()).owner(record.target.key_group());
        let after = Duration::from_millis(self.random.u64(0..POST_AGAIN_MS_MAX));
        let Some((connector, _)) = self.application.connectors_of_kind::<HttpConfig>().pop() else {
            unreachable!("a workload that posts has an HTTP ingress")
        };
        let message = DriverMessage::new(AcceptRequest { request: number, record });
        let input = WorkerInput::DriverMessage { connector, message };
        self.schedule_for(board, self.now + after, BoardEvent::Worker { worker, input });
    }

    pub(super) fn answer_post(&mut self, message: &DriverMessage) {
        let Some(&CommitNotice::Taken { request: number, ref taken }) = message.get() else {
            unreachable!("there is no playground here")
        };
        let is_heard = !self.chance(ANSWERS_LOST_ONE_IN);
        match taken {
            OfferOutcome::Accepted | OfferOutcome::Repeated if is_heard => {
                drop(self.posts.open.remove(&number))
            }
            OfferOutcome::Accepted | OfferOutcome::Repeated | OfferOutcome::Refused(_) => {
                self.post_again(number)
            }
            OfferOutcome::Reused => unreachable!("a client repeats its record unchanged"),
        }
    }

    /// Checks that no counter replies with a number twice, as it could if it replied before the commit.
    pub(super) fn take_reply(&mut self, board: BoardIndex, waiter: &str, value: &TypedValue) {
        let target = waiter.parse().ok().and_then(|number: usize| self.posts.targets.get(number));
        let (Some(target), Ok(count)) = (target, value.get::<i64>()) else {
            self.boards[board.0].watch.violation(format!("{waiter} got the unrequested reply {value:?}"));
            return;
        };
        if !self.posts.replies.entry(target.clone()).or_default().insert(count) {
            self.boards[board.0].watch.violation(format!("{target} has replied {count} twice"));
        }
    }
}

/// Idempotency keys per address: more than are in flight at a time.
const KEYS_REMEMBERED: u16 = 64;
/// The longest that a sender waits before it posts (again), in milliseconds.
const POST_AGAIN_MS_MAX: u64 = 200;
/// One in this many clients loses its connection before the answer.
const ANSWERS_LOST_ONE_IN: u32 = 10;
