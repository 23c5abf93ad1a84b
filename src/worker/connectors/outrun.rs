//! Holds back the work that can wait where it is, while results outrun a connected peer.
//!
//! Every outbox keeps to its share of memory, and further results wait in its backlog. That is right for the
//! records of a device, which cannot wait. But two sources produce work as fast as the node takes it, and
//! would only fill the storage:
//!
//! | while an egress is *outrun* | what happens |
//! |---|---|
//! | a Kafka topic's records lead to it | the ingress leaves that topic in Kafka |
//! | an address sends to it, and feeds itself | the address waits |
//! | any other work, whether it sends to the egress or not | it goes on until the backlogs are full |
//!
//! An egress is outrun while its waiting results have [grown](super::growth::OutrunDetector) although its
//! peer is connected. Its worker tells the others. The *feeders* of an egress are learnt meanwhile: a
//! function or a connector is one as soon as it sends to the egress or to another feeder. A reply does not
//! count, because the asker has caused it.
//!
//! Invariants:
//! - Only the egress's own worker says whether it is outrun, so that news arrives in order.
//! - A feeder is never forgotten, so that news may arrive in any order.
//! - No work waits for an egress that is not outrun, and so none waits for an absent peer.
//!
//! Nothing here is stored. A loop through several addresses or through a timer is not recognised, so only
//! full backlogs stop it.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Instant;
use fogfun_core::admin::ended::overtakes;
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice};
use fogfun_core::function::effects::Effects;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::{Address, TypeName};

use super::Connectors;
use super::growth::WaitingResults;
use crate::instances::{InstanceIndex, SchedulingState};
use crate::io::{ChannelItem, ConnectorIndex, Feeder, OutrunNews};
use crate::memory::MemoryShare;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker};

/// The outrun egresses of all workers, and what leads to them.
#[derive(Default)]
pub(super) struct OutrunEgresses {
    egresses: BTreeSet<ConnectorIndex>,
    /// The egresses to which each feeder leads, whether they are outrun now or not.
    feeders: BTreeMap<Feeder, BTreeSet<ConnectorIndex>>,
    /// The addresses that feed themselves, each with the egress for which it waits.
    loops: BTreeMap<Address, ConnectorIndex>,
}

impl OutrunEgresses {
    /// The outrun egresses to which a message for `target` leads.
    fn behind(&self, target: Feeder) -> impl Iterator<Item = ConnectorIndex> {
        let fed = self.feeders.get(&target);
        self.egresses.iter().copied().filter(move |egress| {
            target == Feeder::Connector(*egress) || fed.is_some_and(|fed| fed.contains(egress))
        })
    }

    /// Returns whether the feeder is new.
    fn add_feeder(&mut self, feeder: Feeder, egress: ConnectorIndex) -> bool {
        self.feeders.entry(feeder).or_default().insert(egress)
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Finds the egresses of this worker that have become outrun, or have caught up.
    pub(crate) fn observe_outrun(&mut self, now: Instant) {
        let outboxes_bytes = self.account.share(MemoryShare::Outboxes);
        let mut from = ConnectorIndex(0);
        while let Some(egress) = self.connectors.awake.next(from) {
            from = ConnectorIndex(egress.0 + 1);
            let slot = &self.connectors.slots[egress];
            if !slot.stores_results() {
                continue;
            }

            let is_open = !slot.condition.is_closed && !self.storage.is_damaged(slot.home().key_group);
            let waiting = WaitingResults {
                bytes: slot.condition.bytes.outbox as u64 + slot.backlog.bytes_without_refused(),
                outbox_bytes_max: self.connectors.outbox_limit(egress, outboxes_bytes) as u64,
                can_drain: is_open && slot.keeps_pace_with_peer(),
            };
            let detector = &mut self.connectors.slots[egress].outrun;
            let was_outrun = detector.since().is_some();
            detector.observe(now, waiting);

            match (was_outrun, detector.since().is_some()) {
                (false, true) => self.spread_outrun_news(now, OutrunNews::Outrun { egress }),
                (true, false) => self.spread_outrun_news(now, OutrunNews::CaughtUp { egress }),
                _ => {}
            }
        }
    }

    fn spread_outrun_news(&mut self, now: Instant, news: OutrunNews) {
        self.channels.pass_to_all(&ChannelItem::Outrun(Box::new(news.clone())));
        self.handle_outrun_news(now, news);
    }

    pub(crate) fn handle_outrun_news(&mut self, now: Instant, news: OutrunNews) {
        match news {
            OutrunNews::Outrun { egress } => _ = self.connectors.outrun.egresses.insert(egress),
            OutrunNews::Feeds { feeder, egress } => _ = self.connectors.outrun.add_feeder(feeder, egress),
            OutrunNews::CaughtUp { egress } => self.release_feeders(now, egress),
        }
    }

    fn release_feeders(&mut self, now: Instant, egress: ConnectorIndex) {
        let outrun = &mut self.connectors.outrun;
        outrun.egresses.remove(&egress);
        for slot in self.connectors.slots.iter_mut() {
            slot.fed_egress.take_if(|fed| *fed == egress);
        }

        for (address, _) in outrun.loops.extract_if(.., |_, awaited| *awaited == egress) {
            if let Some(index) = self.instances.find(&address)
                && self.instances.at(index).status() == SchedulingState::WaitingForPeer
            {
                self.instances.queue_next(index);
            }
        }

        for position in 0..self.connectors.open.len() {
            let index = self.connectors.open[position];
            if self.connectors.slots[index].is_ingress() {
                let notice = ConnectorNotice::CaughtUp { egress };
                self.handle_connector_input(now, index, ConnectorInput::Notice(notice));
            }
        }
    }

    /// Learns whether an invocation feeds an outrun egress. Call it before its `envelopes` messages are
    /// consumed.
    #[cold]
    pub(crate) fn trace_invocation(&mut self, index: InstanceIndex, envelopes: u32, effects: &Effects) {
        let Some(instance) = self.instances.peek(index) else { return };
        let own = &instance.address;
        let consumed = instance.mailbox.in_memory().take(envelopes as usize);
        let callers: BTreeSet<_> = consumed.map(|message| message.envelope.caller.as_ref()).collect();

        let results = effects.egress.iter().filter_map(|result| self.connector_named(&result.egress));
        let passed_on = effects
            .messages
            .iter()
            .filter(|message| message.target != *own && !callers.contains(&Some(&message.target)))
            .filter_map(|message| self.connectors.feeder_at(&message.target));
        let fed: BTreeSet<_> =
            results.chain(passed_on).flat_map(|target| self.connectors.outrun.behind(target)).collect();
        let Some(&awaited) = fed.first() else { return };

        // A batch that also has other messages may only be passing those on to its own address.
        let has_only_own_messages = callers.iter().all(|caller| *caller == Some(own));
        let continues = effects.messages.iter().any(|it| it.target == *own && !overtakes(&it.argument));
        if has_only_own_messages && continues {
            self.connectors.outrun.loops.insert(own.clone(), awaited);
        }

        let feeder = Feeder::Function(own.function_type().clone());
        for egress in fed {
            self.learn_feeder(feeder.clone(), egress);
        }
    }

    /// Learns whether a connector feeds an outrun egress by posting to another one.
    #[cold]
    pub(super) fn trace_post(&mut self, from: ConnectorIndex, to: ConnectorIndex) {
        let fed: Vec<_> = self.connectors.outrun.behind(Feeder::Connector(to)).collect();
        for egress in fed {
            self.learn_feeder(Feeder::Connector(from), egress);
        }
    }

    fn learn_feeder(&mut self, feeder: Feeder, egress: ConnectorIndex) {
        if self.connectors.outrun.add_feeder(feeder.clone(), egress) {
            self.channels.pass_to_all(&ChannelItem::Outrun(Box::new(OutrunNews::Feeds { feeder, egress })));
        }
    }

    fn connector_named(&self, egress: &TypeName) -> Option<Feeder> {
        Some(Feeder::Connector(ConnectorIndex(self.config.application.egress(egress)?)))
    }

    /// Suspends an address that feeds itself and an outrun egress. Returns whether it is one.
    #[cold]
    pub(crate) fn waits_for_peer(&mut self, now: Instant, index: InstanceIndex) -> bool {
        if !self.connectors.outrun.loops.contains_key(&self.instances.at(index).address) {
            return false;
        }
        self.instances.set_status(index, SchedulingState::WaitingForPeer);
        self.abandon_call(now, index);
        self.park(index);
        true
    }
}

impl Connectors {
    #[inline]
    pub(crate) fn is_any_outrun(&self) -> bool {
        !self.outrun.egresses.is_empty()
    }

    /// Notes whether an ingress's message for `target` leads to an outrun egress.
    #[inline]
    pub(super) fn trace_record(&mut self, ingress: ConnectorIndex, target: &Address) {
        if !self.is_any_outrun() {
            return;
        }
        let fed = self.feeder_at(target).and_then(|target| self.outrun.behind(target).next());
        if fed.is_some() {
            self.slots[ingress].fed_egress = fed;
        }
    }

    /// The function or connector with this address.
    fn feeder_at(&self, address: &Address) -> Option<Feeder> {
        if *address.function_type() == CONNECTOR_TYPE {
            self.slots.position(|slot| slot.is_named(address.id())).map(Feeder::Connector)
        } else {
            Some(Feeder::Function(address.function_type().clone()))
        }
    }
}
