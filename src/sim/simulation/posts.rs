//! HTTP clients that post records, and the answers they get.
//!
//! A client posts its record with the same idempotency key until the node confirms that it is durable. It
//! retries after a refusal, a restart or a lost answer. It never posts a confirmed record again, so a
//! premature answer loses a record. A client may miss its reply, and each later repeat must get that again.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_core::connector::OfferOutcome;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::value::key_group::Placement;
use fogfun_core::value::{Address, TypedValue};
use fogfun_http::config::HttpConfig;
use fogfun_http::connector::{AcceptRequest, CommitNotice, PostedRecord};
use fogfun_worker::io::WorkerInput;

use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, Simulation};

#[derive(Default)]
pub(super) struct HttpPosts {
    /// The number of each record, by the id of its client.
    numbers: BTreeMap<String, u64>,
    /// The records that are not confirmed yet, by number.
    open: BTreeMap<u64, PostedRecord>,
    /// The target and the reply of each record, by number.
    replies: Vec<(Address, Option<i64>)>,
    /// The records that were last posted after their reply had left the node.
    posted_after_reply: BTreeSet<u64>,
}

impl Simulation {
    pub fn post(&mut self, target: Address, value: TypedValue) {
        let number = self.posts.replies.len() as u64;
        let idempotency = Some((number.to_be_bytes().to_vec(), KEYS_REMEMBERED));
        self.posts.replies.push((target.clone(), None));
        let mut record = PostedRecord { target, value, headers: None, idempotency, reply_to: None };
        record.reply_to = record.keyed_client();
        self.posts.numbers.extend(record.reply_to.iter().map(|client| (client.id().to_owned(), number)));
        self.posts.open.insert(number, record);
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
        if self.posts.reply_of(number).is_some() {
            self.posts.posted_after_reply.insert(number);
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
        if *taken == OfferOutcome::Repeated
            && self.posts.posted_after_reply.contains(&number)
            && let Some(board) = self.serving()
        {
            self.boards[board.0]
                .watch
                .violation(format!("the reply to request {number} was sent, but not stored"));
        }
        match taken {
            OfferOutcome::Reused => unreachable!("a client repeats its record unchanged"),
            OfferOutcome::Accepted | OfferOutcome::Repeated | OfferOutcome::Joined if is_heard => {
                drop(self.posts.open.remove(&number))
            }
            _ => self.post_again(number),
        }
    }

    /// Checks that each request has one reply, and that no counter replies with a number twice, as it could
    /// if it replied before the commit.
    pub(super) fn take_reply(&mut self, board: BoardIndex, waiter: &str, value: &TypedValue) {
        let watch = &mut self.boards[board.0].watch;
        let (Some(&number), Ok(count)) = (self.posts.numbers.get(waiter), value.get::<i64>()) else {
            return watch.violation(format!("{waiter} got the unrequested reply {value:?}"));
        };

        let mut replies = (0..).zip(&mut self.posts.replies);
        let Some((_, (target, reply))) = replies.find(|(it, _)| *it == number) else { return };
        if reply.replace(count).is_some_and(|earlier| earlier != count) {
            watch.violation(format!("request {number} has two different replies"));
        }
        let own = (target.clone(), Some(count));
        if self.posts.replies.iter().filter(|it| **it == own).count() > 1 {
            watch.violation(format!("{} has replied {count} twice", own.0));
        }
    }
}

impl HttpPosts {
    fn reply_of(&self, number: u64) -> Option<i64> {
        self.replies.get(usize::try_from(number).ok()?)?.1
    }
}

/// Idempotency keys per address: more than are in flight at a time.
const KEYS_REMEMBERED: u16 = 64;
/// The longest that a sender waits before it posts (again), in milliseconds.
const POST_AGAIN_MS_MAX: u64 = 200;
/// One in this many clients loses its connection before the answer.
const ANSWERS_LOST_ONE_IN: u32 = 10;
