//! Lets an object close a question whose continuation has failed in a way that the object cannot catch.
//!
//! A continuation runs in the call that takes its answer. If that call ends its process, hangs or exceeds a
//! limit, the answer must not become the dead letter: the question would stay open, and time out. So the
//! object gets the answer once more, with [the reason](rejection).

use embassy_time::Instant;
use fogfun_core::function::rejection;
use fogfun_core::state::base::BaseRead;

use super::admin::StateSearch;
use super::instances::{Instance, InstanceIndex};
use super::invocation::envelope_hash;
use super::removal::is_state_with_questions;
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
}
