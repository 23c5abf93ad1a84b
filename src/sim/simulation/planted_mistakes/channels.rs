//! Planted mistakes on a channel between workers: items are forgotten, reversed, misrouted or held back.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::Key;
use fogfun_worker::io::{ChannelItem, WorkerIndex};

use super::PlantedMistake;

#[derive(Default)]
pub(crate) struct ChannelMistakes {
    /// The last barrier that came, by receiver and sender.
    barriers: BTreeMap<(WorkerIndex, WorkerIndex), Epoch>,
    /// Messages that came late and are in no section yet: by receiver, then type and id.
    late: BTreeMap<WorkerIndex, BTreeMap<(String, String), usize>>,
    /// Channels whose first credit has arrived. The mistake lets it pass, since no message could precede it.
    invited: BTreeSet<(WorkerIndex, WorkerIndex)>,
    /// Credit that waits, by sender and receiver.
    credit: BTreeMap<(WorkerIndex, WorkerIndex), u32>,
}

impl ChannelMistakes {
    /// Counts late messages: those that arrive after the receiver's cut and before the sender's barrier.
    pub(crate) fn note_late(
        &mut self,
        to: WorkerIndex,
        from: WorkerIndex,
        working: Epoch,
        items: &[ChannelItem],
    ) {
        for item in items {
            match item {
                ChannelItem::Barrier(epoch) => {
                    self.barriers.insert((to, from), *epoch);
                }
                ChannelItem::Message(message) => {
                    let barrier = self.barriers.get(&(to, from)).copied().unwrap_or(Epoch(0));
                    if barrier.0 + 1 < working.0 && self.barriers.contains_key(&(to, from)) {
                        let target = &message.target;
                        let address = (target.function_type().as_str().to_owned(), target.id().to_owned());
                        *self.late.entry(to).or_default().entry(address).or_default() += 1;
                    }
                }
                ChannelItem::Credit(_)
                | ChannelItem::IdQuery(_)
                | ChannelItem::IdPage(_)
                | ChannelItem::Scan(_)
                | ChannelItem::Cause(_)
                | ChannelItem::Post(_)
                | ChannelItem::SessionUpdate(_)
                | ChannelItem::Move(_)
                | ChannelItem::Outrun(_)
                | ChannelItem::CatchUp(_)
                | ChannelItem::Migration(_) => {}
            }
        }
    }

    /// Removes the late messages from a worker's section. They are the last ones in their mailboxes.
    pub(super) fn forget_late(
        &mut self,
        worker: WorkerIndex,
        changes: &mut BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    ) {
        for ((function_type, id), count) in self.late.remove(&worker).unwrap_or_default() {
            let is_of = |key: &[u8], value: &Option<Vec<u8>>| {
                let Some(Key::Mailbox { id: of, function_type: of_type, .. }) = Key::decode(key) else {
                    return false;
                };
                value.is_some() && (of_type, of) == (function_type.as_str(), id.as_str())
            };
            let waiting = changes.iter().filter(|(key, value)| is_of(key, value)).map(|(key, _)| key.clone());
            let waiting: Vec<Vec<u8>> = waiting.collect();
            for key in waiting.iter().rev().take(count) {
                changes.remove(key);
            }
        }
    }

    /// Applies the mistake to a batch. Returns an item to deliver to the wrong worker.
    pub(crate) fn alter(
        &mut self,
        mistake: PlantedMistake,
        from: WorkerIndex,
        to: WorkerIndex,
        items: &mut Vec<ChannelItem>,
    ) -> Option<ChannelItem> {
        match mistake {
            PlantedMistake::CreditWaits => self.hold_credit(from, to, items),
            PlantedMistake::ReversesBatch => {
                for run in items.chunk_by_mut(|one, next| is_message(one) && is_message(next)) {
                    run.reverse();
                }
            }
            PlantedMistake::Misroutes => {
                let at = items.iter().position(is_message)?;
                return Some(items.remove(at));
            }
            _ => {}
        }
        None
    }

    fn hold_credit(&mut self, from: WorkerIndex, to: WorkerIndex, items: &mut Vec<ChannelItem>) {
        let mut held = self.credit.remove(&(from, to)).unwrap_or(0);
        let has_message = items.iter().any(is_message);
        items.retain(|item| {
            if let ChannelItem::Credit(bytes) = item
                && !self.invited.insert((from, to))
            {
                held += bytes;
                return false;
            }
            true
        });
        if has_message && held > 0 {
            items.push(ChannelItem::Credit(held));
        } else if held > 0 {
            self.credit.insert((from, to), held);
        }
    }
}

fn is_message(item: &ChannelItem) -> bool {
    matches!(item, ChannelItem::Message(_))
}
