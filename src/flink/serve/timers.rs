//! The timers that an address has set for itself, which its removal must cancel.
//!
//! Flink cancels a timer only by its token, and cannot list tokens. It also does not say which timer it
//! delivers, so a token is kept until its due time has passed.

use std::collections::BTreeMap;

use fogfun_core::function::effects::DelayedEffect;
use fogfun_core::limits::Limit;

/// The due time of each timer in runtime milliseconds, by its token.
pub(super) type StoredTimers = BTreeMap<String, u64>;

/// An address's own timers during a request.
pub(super) struct OwnTimers {
    by_token: BTreeMap<String, DueTime>,
    is_changed: bool,
}

#[derive(Clone, Copy)]
enum DueTime {
    AtMs(u64),
    /// This request sets the timer. Flink counts its delay from the reply, however long the calls take.
    AfterReplyMs(u64),
}

impl OwnTimers {
    pub(super) fn new(stored: StoredTimers) -> Self {
        let by_token = stored.into_iter().map(|(token, due_ms)| (token, DueTime::AtMs(due_ms))).collect();
        Self { by_token, is_changed: false }
    }

    /// Notes what these effects set and cancel, and adds the cancellation of all own timers to each removal.
    /// The effects after a removal come from later messages, which create a new object.
    pub(super) fn apply(&mut self, effects: &mut Vec<DelayedEffect>) {
        for effect in std::mem::take(effects) {
            match &effect {
                _ if effect.is_removal() => {
                    let removed = self.by_token.extract_if(.., |token, _| effect.removes(Some(token)));
                    effects.extend(removed.map(|(token, _)| DelayedEffect::Cancel { token: token.into() }));
                    self.is_changed = true;
                }
                DelayedEffect::Send { delay, message, token: Some(token) }
                    if message.caller.as_ref() == Some(&message.target) =>
                {
                    let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
                    self.insert(token, DueTime::AfterReplyMs(delay_ms));
                }
                DelayedEffect::Send { token: Some(token), .. } | DelayedEffect::Cancel { token } => {
                    self.is_changed |= self.by_token.remove(token.as_str()).is_some();
                }
                DelayedEffect::Send { token: None, .. } => {}
            }
            effects.push(effect);
        }
    }

    /// Notes a timer that `fogfun/door` has set for the address during a move.
    pub(super) fn note_moved(&mut self, token: &str, due_ms: u64) {
        self.insert(token, DueTime::AtMs(due_ms));
    }

    fn insert(&mut self, token: &str, due: DueTime) {
        if self.by_token.len() < TIMERS_MAX.get() || self.by_token.contains_key(token) {
            self.by_token.insert(token.to_owned(), due);
            self.is_changed = true;
        }
    }

    /// Drops the tokens of the timers that were due at `now_ms`.
    pub(super) fn prune(&mut self, now_ms: u64) {
        let count = self.by_token.len();
        self.by_token.retain(|_, due| !matches!(*due, DueTime::AtMs(due_ms) if due_ms <= now_ms));
        self.is_changed |= self.by_token.len() < count;
    }

    /// When all tokens will be past. `None` without tokens, or if this request sets a timer, because that
    /// timer causes another request.
    pub(super) fn expiry_ms(&self) -> Option<u64> {
        let mut last_ms = None;
        for due in self.by_token.values() {
            let DueTime::AtMs(due_ms) = *due else { return None };
            last_ms = last_ms.max(Some(due_ms));
        }
        last_ms
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn to_stored(&self, reply_ms: u64) -> StoredTimers {
        let due_ms = |due| match due {
            DueTime::AtMs(due_ms) => due_ms,
            DueTime::AfterReplyMs(delay_ms) => reply_ms.saturating_add(delay_ms),
        };
        self.by_token.iter().map(|(token, due)| (token.clone(), due_ms(*due))).collect()
    }
}

/// The most tokens that an address keeps. Further timers work, but survive its removal. Chosen: the longest
/// tokens then add 1.4 MB to each call.
const TIMERS_MAX: Limit<usize> = Limit { real: 10_000, tiny: 8 };
