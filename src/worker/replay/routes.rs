//! The messages on their way between functions: in the recording, and in the replay.
//!
//! A *route* is a sender and a target. Closed windows have a route of their own, because they overtake other
//! messages. A message of the new code waits for the turn of a recorded message on its route.
//!
//! Invariant: once [`pop_surplus`](RouteComparison::pop_surplus) returns `None`, no route has more new
//! messages than recorded ones.

use std::collections::{HashMap, VecDeque};

use fogfun_core::admin::carried::shortened_answer;
use fogfun_core::admin::ended::overtakes;
use fogfun_core::journal::{RecordedCall, RecordedEffect, SentMessage};
use fogfun_core::list::LIST_TYPE;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypedValue};
use foldhash::fast::FixedState;

#[derive(Default)]
pub(super) struct RouteComparison {
    by_ends: HashMap<RouteEnds, RouteMessages, FixedState>,
    /// The sender and target of each route that may now have more new messages than recorded ones, listed
    /// once per message.
    changed: VecDeque<RouteEnds>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct RouteEnds {
    sender: Address,
    target: Address,
    is_of_windows: bool,
}

#[derive(Default)]
struct RouteMessages {
    recorded: VecDeque<RecordedMessage>,
    new: VecDeque<TypedValue>,
}

struct RecordedMessage {
    value: TypedValue,
    cause_ms: u64,
}

/// The arrival of a recorded message.
pub(super) struct MessageTurn {
    /// What the new code has sent in its place.
    pub new: Option<Envelope>,
    /// The [cause time](super::results) of the call that sent the recorded message.
    pub cause_ms: u64,
}

impl RouteComparison {
    pub(super) fn add_recorded(&mut self, call: &RecordedCall, cause_ms: u64) {
        for SentMessage { target, value, .. } in messages_of(call) {
            let route = self.by_ends.entry(RouteEnds::new(&call.address, target, value)).or_default();
            route.recorded.push_back(RecordedMessage { value: value.clone(), cause_ms });
        }
    }

    pub(super) fn add_new(&mut self, call: &RecordedCall) {
        for SentMessage { target, value, .. } in messages_of(call) {
            let ends = RouteEnds::new(&call.address, target, value);
            self.by_ends.entry(ends.clone()).or_default().new.push_back(value.clone());
            self.changed.push_back(ends);
        }
    }

    /// Notes that a recorded message has arrived, and returns what the new code sent in its place. Returns
    /// `None` unless a replayed call sent the recorded message.
    pub(super) fn take_turn(
        &mut self,
        sender: &Address,
        target: &Address,
        value: &TypedValue,
    ) -> Option<MessageTurn> {
        let ends = RouteEnds::new(sender, target, value);
        let route = self.by_ends.get_mut(&ends)?;
        // An answer may have left with a short ticket, and arrived with the whole one.
        let short = shortened_answer(value);
        let is_it = |recorded| recorded == value || Some(recorded) == short.as_ref();
        let position = route.recorded.iter().position(|recorded| is_it(&recorded.value))?;
        let cause_ms = route.recorded[position].cause_ms;
        // The earlier messages on this route arrived during a gap in the journal, or the operator dropped
        // them.
        for _ in 0..position {
            route.pass();
        }
        let new = route.pass();
        if route.recorded.is_empty() && route.new.is_empty() {
            self.by_ends.remove(&ends);
        }
        Some(MessageTurn { new: new.map(|value| envelope(sender, value)), cause_ms })
    }

    /// Removes a new message that has no recorded counterpart, and returns it with its target.
    pub(super) fn pop_surplus(&mut self) -> Option<(Address, Envelope)> {
        while let Some(ends) = self.changed.pop_front() {
            if let Some(route) = self.by_ends.get_mut(&ends)
                && route.new.len() > route.recorded.len()
            {
                let RouteEnds { sender, target, .. } = ends;
                return Some((target, envelope(&sender, route.new.pop_front()?)));
            }
        }
        None
    }

    /// Whether a message of another sender is on its way to `target`.
    pub(super) fn has_rival(&self, sender: Option<&Address>, target: &Address) -> bool {
        self.by_ends.iter().any(|(ends, route)| {
            ends.target == *target && Some(&ends.sender) != sender && !route.new.is_empty()
        })
    }
}

impl RouteEnds {
    fn new(sender: &Address, target: &Address, value: &TypedValue) -> Self {
        Self { sender: sender.clone(), target: target.clone(), is_of_windows: overtakes(value) }
    }
}

impl RouteMessages {
    /// Removes the first recorded message, and returns its new counterpart, if any. If the new code has
    /// omitted messages, its other messages wait for their own recorded counterparts.
    fn pass(&mut self) -> Option<TypedValue> {
        let recorded = self.recorded.pop_front()?;
        let is_last_turn = self.new.len() > self.recorded.len();
        self.new.pop_front_if(|new| is_last_turn || *new == recorded.value)
    }
}

fn messages_of(call: &RecordedCall) -> impl Iterator<Item = &SentMessage> {
    call.effects().iter().filter_map(|effect| match effect {
        // The answer of a list comes from the recording, like that of an egress.
        RecordedEffect::Send(sent) if *sent.target.function_type() == LIST_TYPE => None,
        RecordedEffect::Send(sent) if sent.delay_us.is_none() => Some(sent),
        _ => None,
    })
}

fn envelope(sender: &Address, value: TypedValue) -> Envelope {
    Envelope::new(Some(sender.clone()), value, None)
}
