//! Keeps the reply to an HTTP request with an idempotency key for a day, so that each repeat gets it.
//!
//! The entry is stored under the client's id, which is a hash of the request. It is empty until the reply
//! comes, and the [sweep](crate::expiry) deletes it.
//!
//! Invariants:
//! - The frame that lets a reply leave also stores it, or deletes its entry.
//! - Only a failure is ever replaced, because a retry of its dead letter may succeed.
//! - The entries of a day take at most [`Worker::replies_bytes_max`].

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::admin::Counter;
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::questions::CONTINUATION_TYPENAME;
use fogfun_core::connector::replies::{id_in_group, is_keyed_client};
use fogfun_core::connector::{FAILURE_TYPENAME, REPLY_TYPE};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{
    Envelope, decode_envelope, decode_remembered, encode_envelope, encode_remembered,
};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::{METHOD, Message};
use fogfun_core::value::{Address, TypedValue};
use serde::Deserialize;

use crate::io::ShellRequest;
use crate::{InvocationMonitor, Worker};

const KEPT_MS: u64 = 24 * 60 * 60 * 1000;
const REPLY_BYTES_MAX: usize = 16 * 1024;
/// The bytes are counted by periods of this length. Chosen: a tally then has seven numbers.
const PERIOD_MS: u64 = KEPT_MS / 6;
const SCOPE: &[u8] = b"reply";

/// What is stored for a request that has come before.
pub(crate) enum EarlierRequest {
    Running,
    Replied(TypedValue),
}

/// The bytes of the entries that were written in each period.
type Tally = BTreeMap<u64, u64>;

/// A worker stores its tally in its first key group. Its other groups may have those of earlier workers.
pub(crate) struct ReplyTallies {
    key: Vec<u8>,
    own: Tally,
    inherited: Tally,
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(crate) fn earlier_request(
        &self,
        now: Instant,
        client: &str,
    ) -> Result<Option<EarlierRequest>, BaseError> {
        let Some(stored) = self.storage.read(&key_of(client).to_vec())? else { return Ok(None) };
        let (expires_at_ms, reply) = decode_remembered(&stored);
        let request =
            decode_envelope(reply).map_or(EarlierRequest::Running, |it| EarlierRequest::Replied(it.value));
        Ok(expires_at_ms.is_some_and(|at_ms| now.as_millis() < at_ms).then_some(request))
    }

    /// Notes a new request whose reply is to be stored.
    pub(crate) fn await_reply(&mut self, now: Instant, client: &str) {
        if let Some(entry) = self.admit_entry(now, client, &[]) {
            self.write_remembered(now, key_of(client).to_vec(), Some(entry));
        }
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
            let entry = self.admit_entry(now, client, &reply);

            if is_late && let Some((_, frame)) = self.epochs.late_frame(KeyGroup::from_id(client)) {
                frame.replace(&key_of(client), entry.as_deref());
            }
            self.write_remembered(now, key_of(client).to_vec(), entry);
        }

        self.epochs.mark_result(now);
        self.outputs.count(Counter::RepliesOverHttp);
        self.pass_reply(client, value);
    }

    pub(crate) fn pass_reply(&mut self, client: &str, value: TypedValue) {
        self.outputs
            .promise(self.epochs.uncommitted(), ShellRequest::Replied { waiter: client.into(), value });
    }

    /// Tells the client that waits for a method or its continuation, if there is one, that this message will
    /// not run. Clients of other functions get no reply, because they rely on HTTP status 202.
    pub(crate) fn reply_with_failure(&mut self, now: Instant, failed: &Envelope) {
        let is_request = failed.headers.as_ref().is_some_and(|headers| headers.bytes(METHOD).is_some());
        let client = if is_request { failed.caller.clone() } else { client_of_continuation(&failed.value) };
        if let Some(target) = client.filter(|client| *client.function_type() == REPLY_TYPE) {
            let group = target.key_group();
            let argument = TypedValue::new(FAILURE_TYPENAME, Vec::<u8>::new());
            self.deliver(now, group, Message { target, caller: None, argument, headers: None }.into());
        }
    }

    /// Counts an entry, and returns its value. Returns `None` if it exceeds a bound.
    fn admit_entry(&mut self, now: Instant, client: &str, reply: &[u8]) -> Option<Vec<u8>> {
        let expiry_ms = now.as_millis() + KEPT_MS;
        let entry = encode_remembered(expiry_ms, reply);
        // A reply replaces the empty entry, which has been counted.
        let bytes = if reply.is_empty() { key_of(client).to_vec().len() + entry.len() } else { reply.len() };

        let mut tallies = self.replies.take().unwrap_or_else(|| self.read_tallies());
        let period = now.as_millis() / PERIOD_MS;
        let oldest = period.saturating_sub(KEPT_MS / PERIOD_MS);
        tallies.own.retain(|period, _| *period >= oldest);
        let stored: u64 = tallies.own.iter().chain(tallies.inherited.range(oldest..)).map(|(_, it)| it).sum();

        let fits = reply.len() <= REPLY_BYTES_MAX && stored + bytes as u64 <= self.replies_bytes_max(stored);
        if fits {
            *tallies.own.entry(period).or_default() += bytes as u64;
            let tally = serde_json::to_vec(&tallies.own).unwrap_or_default();
            self.write_remembered(now, tallies.key.clone(), Some(encode_remembered(expiry_ms, &tally)));
        } else {
            self.outputs.count(Counter::RepliesNotKept);
        }
        self.replies = Some(tallies);
        fits.then_some(entry)
    }

    /// This worker's part of a 64th of the base. As waiting results do, replies leave as much of the disk
    /// free as they take.
    fn replies_bytes_max(&self, stored: u64) -> u64 {
        let of_base = self.config.limits.backlog_bytes_max / 16 / self.config.placement.worker_count() as u64;
        of_base.min(self.account.disk_free_bytes().map_or(u64::MAX, |free| stored.midpoint(free as u64)))
    }

    #[cold]
    fn read_tallies(&self) -> ReplyTallies {
        let mut tallies = ReplyTallies { key: Vec::new(), own: Tally::new(), inherited: Tally::new() };
        for group in self.storage.groups(&[]) {
            let key = key_of(&id_in_group("tally-".to_owned(), group)).to_vec();
            let stored = self.storage.read(&key).ok().flatten().unwrap_or_default();
            let tally: Tally = serde_json::from_slice(decode_remembered(&stored).1).unwrap_or_default();
            if tallies.key.is_empty() {
                tallies.key = key;
                tallies.own = tally;
            } else {
                for (period, bytes) in tally {
                    *tallies.inherited.entry(period).or_default() += bytes;
                }
            }
        }
        tallies
    }
}

fn key_of(id: &str) -> Key<'_> {
    Key::Seen { id, scope: SCOPE }
}

/// Returns the HTTP client to which a continuation replies. An object or an operator has a ticket.
fn client_of_continuation(message: &TypedValue) -> Option<Address> {
    #[derive(Deserialize)]
    struct Continuation {
        reply: Reply,
    }

    #[derive(Deserialize)]
    struct Reply {
        to: [String; 2],
        ticket: Option<String>,
    }

    if message.typename == ended::TYPENAME {
        let (step, _) = Ended::decode(message.bytes()).filter(|(it, _)| it.role.is_some())?;
        return client_of_continuation(step.waiting.first()?);
    }
    let json = (message.typename == CONTINUATION_TYPENAME).then(|| message.bytes())?;
    let Reply { to: [function_type, id], ticket } = serde_json::from_slice::<Continuation>(json).ok()?.reply;
    let is_client = function_type == REPLY_TYPE.as_str() && ticket.is_none();
    Address::new(REPLY_TYPE, &id).ok().filter(|_| is_client)
}
