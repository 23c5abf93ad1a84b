//! The instances in memory: those with waiting messages or recently used state.
//!
//! [`held`](Instances::held) returns their total size in constant time. A running sum covers all instances
//! except the one borrowed last, which is the only one that can have changed.

use std::collections::HashMap;

use embassy_time::Instant;
use foldhash::fast::FixedState;

use crate::remote::permits::Pace;
use crate::remote::size::TimedSize;
use crate::state::epoch::Epoch;
use crate::value::Address;
use crate::value::key_group::KeyGroup;

use super::functions::FunctionIndex;
use super::mailbox::Mailbox;
use super::states::States;

#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) address: Address,
    /// XXH3-64 of the address, which identifies it in the crash notes.
    pub(crate) hash: u64,
    pub(crate) group: KeyGroup,
    /// The index of the instance's function, cached on first use.
    pub(crate) function: Option<FunctionIndex>,
    pub(crate) mailbox: Mailbox,
    pub(crate) states: States,
    pub(crate) status: Status,
    /// Failed attempts at the first message.
    pub(crate) failures: u32,
    /// How many leading messages are part of a request to a remote function. They stay in memory.
    pub(crate) called_envelopes: u32,
    /// How quickly the remote function answered the last call for this address.
    pub(crate) pace: Pace,
    pub(crate) timed_size: TimedSize,
    /// The last epoch that listed this instance as touched.
    pub(crate) touched: Epoch,
}

impl Instance {
    /// How many messages must stay in memory: `enough`, or more if a remote call uses them.
    pub(crate) fn kept_envelopes(&self, enough: usize) -> usize {
        enough.max(self.called_envelopes as usize)
    }

    fn held(&self) -> Held {
        Held {
            envelopes: self.mailbox.count(),
            envelope_bytes: self.mailbox.memory_bytes(),
            state_bytes: self.states.memory_bytes(),
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    /// Waiting messages, in memory or in the base.
    pub(crate) envelopes: u64,
    /// Bytes of the waiting messages that are in memory.
    pub(crate) envelope_bytes: usize,
    pub(crate) state_bytes: usize,
}

impl Held {
    fn plus(self, other: Self) -> Self {
        Self {
            envelopes: self.envelopes + other.envelopes,
            envelope_bytes: self.envelope_bytes + other.envelope_bytes,
            state_bytes: self.state_bytes + other.state_bytes,
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            envelopes: self.envelopes - other.envelopes,
            envelope_bytes: self.envelope_bytes - other.envelope_bytes,
            state_bytes: self.state_bytes - other.state_bytes,
        }
    }
}

/// The scheduling state of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The mailbox is empty.
    Idle,
    /// The instance is in the run queue.
    Queued,
    /// The first message failed and is retried at this time.
    Retrying { at: Instant },
    /// The instance waits for its turn to call a remote function or a helper.
    Held,
    /// A call is in flight.
    Calling,
    /// The effects of the last invocation did not fit in memory.
    WaitingForMemory,
    /// The module binds no function of this type.
    Unbound,
    /// The instance's key group is damaged.
    Damaged,
}

impl Status {
    /// Whether the instance waits until its function can be invoked, which may take long.
    pub(crate) fn waits_for_function(self) -> bool {
        matches!(self, Self::Retrying { .. } | Self::Held | Self::Unbound | Self::Damaged)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct InstanceIndex(usize);

#[derive(Default, Debug)]
pub(crate) struct Instances {
    slots: Vec<Option<Instance>>,
    /// The key group of each slot's last instance. Scanning it is much faster than scanning the slots.
    groups: Vec<KeyGroup>,
    free: Vec<InstanceIndex>,
    index: HashMap<Address, InstanceIndex, FixedState>,
    /// The clock hand of eviction.
    hand: usize,
    /// The instance that [`at`](Self::at) returned last.
    lent: Option<InstanceIndex>,
    /// The total of all instances except `lent`.
    held_by_others: Held,
}

impl Instances {
    pub(crate) fn find_or_insert(&mut self, address: &Address) -> InstanceIndex {
        if let Some(at) = self.find(address) {
            return at;
        }
        let instance = Instance {
            address: address.clone(),
            hash: xxhash_rust::xxh3::xxh3_64_with_seed(
                address.id().as_bytes(),
                xxhash_rust::xxh3::xxh3_64(address.function_type().as_str().as_bytes()),
            ),
            group: address.key_group(),
            function: None,
            mailbox: Mailbox::default(),
            states: States::default(),
            status: Status::Idle,
            failures: 0,
            called_envelopes: 0,
            pace: Pace::default(),
            timed_size: TimedSize::default(),
            touched: Epoch(0),
        };
        let at = match self.free.pop() {
            Some(at) => {
                (self.groups[at.0], self.slots[at.0]) = (instance.group, Some(instance));
                at
            }
            None => {
                self.groups.push(instance.group);
                self.slots.push(Some(instance));
                InstanceIndex(self.slots.len() - 1)
            }
        };
        self.index.insert(address.clone(), at);
        at
    }

    pub(crate) fn find(&self, address: &Address) -> Option<InstanceIndex> {
        self.index.get(address).copied()
    }

    /// Panics if the instance was evicted. Callers keep indices only of busy or touched instances, which are
    /// never evicted.
    #[inline]
    pub(crate) fn at(&mut self, at: InstanceIndex) -> &mut Instance {
        if self.lent != Some(at) {
            self.lend(at);
        }
        match &mut self.slots[at.0] {
            Some(instance) => instance,
            None => unreachable!("an index outlived its instance"),
        }
    }

    /// Kept out of line, because [`at`](Self::at) is inlined everywhere and mostly gets the same instance.
    #[inline(never)]
    fn lend(&mut self, at: InstanceIndex) {
        self.held_by_others = self.held().minus(self.held_at(at));
        self.lent = Some(at);
    }

    /// Borrows an instance for a change that does not alter its size.
    pub(crate) fn at_same_size(&mut self, at: InstanceIndex) -> Option<&mut Instance> {
        self.slots.get_mut(at.0)?.as_mut()
    }

    pub(crate) fn seen(&self, at: InstanceIndex) -> Option<&Instance> {
        self.slots.get(at.0)?.as_ref()
    }

    pub(crate) fn held(&self) -> Held {
        self.lent.map_or(self.held_by_others, |lent| self.held_by_others.plus(self.held_at(lent)))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let Held { envelope_bytes, state_bytes, .. } = self.held();
        self.count() * INSTANCE_BYTES + envelope_bytes + state_bytes
    }

    pub(crate) fn assert_sum(&self) {
        debug_assert_eq!(
            self.held(),
            self.iter().fold(Held::default(), |sum, (_, instance)| {
                instance.mailbox.assert_sum();
                instance.states.assert_sum();
                sum.plus(instance.held())
            })
        );
    }

    /// Advances the clock hand, and returns the instance in that slot, if any.
    pub(crate) fn next_in_turn(&mut self) -> Option<InstanceIndex> {
        self.hand = (self.hand + 1) % self.slots.len();
        self.slots[self.hand].as_ref().map(|_| InstanceIndex(self.hand))
    }

    /// The number of slots in one round of the clock hand.
    pub(crate) fn turns(&self) -> usize {
        self.slots.len()
    }

    /// Drops an instance, which must be idle and in no list.
    pub(crate) fn evict(&mut self, at: InstanceIndex) {
        let address = self.at(at).address.clone();
        (self.slots[at.0], self.lent) = (None, None);
        self.index.remove(&address);
        self.free.push(at);
    }

    /// Iterates in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (InstanceIndex, &Instance)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(at, slot)| Some((InstanceIndex(at), slot.as_ref()?)))
    }

    /// Iterates over the instances of one key group, in arbitrary order.
    pub(crate) fn of_group(&self, group: KeyGroup) -> impl Iterator<Item = &Instance> {
        let slots = self.groups.iter().zip(&self.slots).filter(move |(of_slot, _)| **of_slot == group);
        slots.filter_map(|(_, slot)| slot.as_ref())
    }

    pub(crate) fn count(&self) -> usize {
        self.index.len()
    }

    fn held_at(&self, at: InstanceIndex) -> Held {
        self.slots[at.0].as_ref().map(Instance::held).unwrap_or_default()
    }
}

/// Approximate bytes of an instance without messages and states, including its entry in the index.
const INSTANCE_BYTES: usize = size_of::<Instance>() + 2 * size_of::<Address>();
