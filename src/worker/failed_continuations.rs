//! The worker's part in continuations that fail.
//!
//! A continuation runs in the call that takes its answer. If that call ends its process, hangs or exceeds a
//! limit, the answer must not become the dead letter: the question would stay open, and time out. So the
//! object gets the answer once more, with [the reason](rejection).
//!
//! The ending of an object may wait for a failed continuation. So its [`Owner`] hears if that is dropped.

use embassy_time::Instant;
use fogfun_core::admin::questions::has_name;
use fogfun_core::admin::{WaitingEnding, ended};
use fogfun_core::function::owner::Owner;
use fogfun_core::function::rejection;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::decode_dead_letter;

use super::admin::StateSearch;
use super::channels::credit_of;
use super::dropped_continuations::address_of_letter;
use super::instances::{Instance, InstanceIndex};
use super::invocation::envelope_hash;
use super::io::AddressedEnvelope;
use super::waiting_clients::is_state_with_questions;
use super::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Adds the reason to an object's first message if that may close a question, and returns whether it did.
    /// The change is not stored, so a restart begins the attempts anew.
    pub(super) fn reject_continuation(&mut self, now: Instant, at: InstanceIndex, cause: &str) -> bool {
        let Instance { address, hash, mailbox, failures, .. } = self.instances.at(at);
        let Some(first) = mailbox.in_memory().next() else { return false };
        if !rejection::may_close_question(&first.envelope.value) {
            return false;
        }

        // The dead letter will count only the one attempt that rejects the continuation.
        let reason = if *failures > 1 { &format!("{cause}, after {failures} attempts") } else { cause };
        let Some(rejected) = rejection::add(&first.envelope.value, reason) else { return false };
        let address = address.clone();
        let address_hash = *hash;
        let message_hash = envelope_hash(&first.envelope);

        // Any other function may ask a web service too, but knows no such key.
        let states = StateSearch::new(now, &self.storage, &self.instances).state_names(&address);
        let is_object = states.is_ok_and(|names| names.iter().any(|name| is_state_with_questions(name)));
        if !is_object || self.config.limits.sizes.check_argument(rejected.bytes().len()).is_err() {
            return false;
        }

        self.clear_suspect(now, address_hash, message_hash);
        self.instances.at(at).mailbox.replace_first(rejected);
        true
    }

    /// Tells an object that its continuation was dropped.
    pub(super) fn release_owner(&mut self, now: Instant, release: AddressedEnvelope) {
        self.epochs.add_dirty(credit_of(&release) as usize);
        self.deliver(now, release.target.key_group(), release);
    }

    /// Tells their objects about the continuations that a new dead letter has displaced.
    pub(super) fn release_displaced(&mut self, now: Instant) {
        while let Some(release) = self.dead_letters.poll_release() {
            self.release_owner(now, release);
        }
    }

    /// Finds the ended objects that wait for one of the newest dead letters.
    pub(super) fn waiting_endings(&self, now: Instant) -> Vec<WaitingEnding> {
        let waiting_for = |key: Vec<u8>| {
            let address = address_of_letter(&key)?;
            let dead = decode_dead_letter(&self.storage.read(&key).ok()??)?;
            let owner = Owner::read(&dead.letter.value).filter(|owner| owner.holds && !owner.is_dropped)?;

            let states = StateSearch::new(now, &self.storage, &self.instances);
            let objects = states.content(&address, ended::STATE).ok()?;
            let is_ended = ended::objects(&objects).any(|object| has_name(object.questions(), &owner.name));
            is_ended.then(|| WaitingEnding { address: address.to_string(), letter: hex::encode(key) })
        };

        let keys = self.dead_letters.newest_keys(LETTERS_SEARCHED, &self.storage);
        keys.into_iter().filter_map(waiting_for).take(ENDINGS_NAMED).collect()
    }
}

/// How many dead letters of each group `status` reads. Behind more than these, the operator has enough to do.
const LETTERS_SEARCHED: usize = 20;
const ENDINGS_NAMED: usize = 3;
