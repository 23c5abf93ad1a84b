//! Keeps the reply to an HTTP request with an idempotency key for a day, so that each repeat gets it.
//!
//! The entry is stored under the client's id, which is a hash of the request. It is empty until the reply
//! comes, and the [sweep](crate::expiry) deletes it.
//!
//! Invariants:
//! - The frame that lets a reply leave also stores it, or deletes its entry.
//! - A failure may be replaced, because a retry of its dead letter may succeed. A refusal with the status 503
//!   is replaced when a repeat runs. No other reply is.
//! - The entries of a day take at most [`Worker::replies_bytes_max`].

use embassy_time::Instant;
use fogfun_core::admin::Counter;
use fogfun_core::connector::FAILURE_TYPENAME;
use fogfun_core::connector::replies::{is_keyed_client, reply_key};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::{
    Envelope, decode_envelope, decode_remembered, encode_envelope, encode_remembered,
};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypedValue};

use super::{REPLY_KEPT_MS, ReplyTally};
use crate::io::ShellRequest;
use crate::{InvocationMonitor, Worker};

const REPLY_BYTES_MAX: usize = 16 * 1024;

/// What is stored for a request that has come before.
pub(crate) enum EarlierRequest {
    Running,
    Replied(TypedValue),
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(crate) fn earlier_request(
        &self,
        now: Instant,
        client: &str,
    ) -> Result<Option<EarlierRequest>, BaseError> {
        let Some(stored) = self.storage.read(&reply_key(client).to_vec())? else { return Ok(None) };
        let (expires_at_ms, reply) = decode_remembered(&stored);
        let request =
            decode_envelope(reply).map_or(EarlierRequest::Running, |it| EarlierRequest::Replied(it.value));
        Ok(expires_at_ms.is_some_and(|at_ms| now.as_millis() < at_ms).then_some(request))
    }

    /// Notes a new request whose reply is to be stored.
    pub(crate) fn await_reply(&mut self, now: Instant, client: &str) {
        let key = reply_key(client).to_vec();
        let entry = encode_remembered(now.as_millis() + REPLY_KEPT_MS, &[]);
        if self.admit(now, key.len() + entry.len()) {
            self.write_remembered(now, key, Some(entry));
        }
    }

    /// Notes that a request runs again. Its entry shrinks, so it needs no room.
    pub(crate) fn await_reply_again(&mut self, now: Instant, client: &str) {
        let entry = encode_remembered(now.as_millis() + REPLY_KEPT_MS, &[]);
        self.write_remembered(now, reply_key(client).to_vec(), Some(entry));
    }

    /// Stores a reply, and passes it to its client after the commit. `is_late` says that it was sent in an
    /// epoch that this worker has already cut.
    pub(crate) fn reply(&mut self, now: Instant, client: &str, mut value: TypedValue, is_late: bool) {
        // The base reports its damage itself.
        let earlier = is_keyed_client(client).then(|| self.earlier_request(now, client).ok()?).flatten();
        if let Some(EarlierRequest::Replied(stored)) = &earlier
            && stored.typename != FAILURE_TYPENAME
        {
            // A repeat may have joined after the first reply, and must not get another one.
            value = stored.clone();
        } else if earlier.is_some() {
            let mut reply = Vec::new();
            encode_envelope(&Envelope::new(None, value.clone(), None), &mut reply);
            // The reply replaces an entry whose key and time have been counted.
            let fits = self.admit(now, reply.len());
            let entry = fits.then(|| encode_remembered(now.as_millis() + REPLY_KEPT_MS, &reply));

            if is_late && let Some((_, frame)) = self.epochs.late_frame(KeyGroup::from_id(client)) {
                frame.replace(&reply_key(client), entry.as_deref());
            }
            self.write_remembered(now, reply_key(client).to_vec(), entry);
        }

        self.epochs.mark_result(now);
        self.outputs.count(Counter::RepliesOverHttp);
        self.pass_reply(client, value);
    }

    pub(crate) fn pass_reply(&mut self, client: &str, value: TypedValue) {
        self.outputs
            .promise(self.epochs.uncommitted(), ShellRequest::Replied { waiter: client.into(), value });
    }

    /// Gives a client the status 500. This worker has the target of its request, and so stores its reply.
    pub(crate) fn fail_client(&mut self, now: Instant, client: Address) {
        let group = client.key_group();
        let argument = TypedValue::new(FAILURE_TYPENAME, Vec::<u8>::new());
        self.deliver(now, group, Message { target: client, caller: None, argument, headers: None }.into());
    }

    /// Counts these bytes towards the bound on all replies, and returns whether they fit.
    fn admit(&mut self, now: Instant, bytes: usize) -> bool {
        let mut tally = self.reply_tally.take().unwrap_or_else(|| ReplyTally::read(&self.storage));
        let stored = tally.stored_bytes(now);

        let fits = bytes <= REPLY_BYTES_MAX && stored + bytes as u64 <= self.replies_bytes_max(stored);
        if fits {
            tally.add(now, bytes as u64);
        } else {
            self.outputs.count(Counter::RepliesNotKept);
        }
        self.reply_tally = Some(tally);
        fits
    }

    /// This worker's part of a 64th of the base. As waiting results do, replies leave as much of the disk
    /// free as they take.
    fn replies_bytes_max(&self, stored: u64) -> u64 {
        let of_base = self.config.limits.backlog_bytes_max / 16 / self.config.placement.worker_count() as u64;
        of_base.min(self.account.disk_free_bytes().map_or(u64::MAX, |free| stored.midpoint(free as u64)))
    }
}
