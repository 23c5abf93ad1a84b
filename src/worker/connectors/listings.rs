//! Answers a connector's queries for the ids that have state, a page at a time, on the worker that owns them.
//!
//! ```text
//! connector ─ query ─▶ its worker ─ channel ─▶ owner of the cursor ─ page ─▶ back the same way
//! ```
//! A query only reads, so a crash may lose it: the connector asks again from the cursor that it has stored.
//!
//! A connector sends a message to each id of a page before it asks for the next. The query travels behind
//! these messages, and the owner answers once the functions have taken most of them. So a list of any length
//! moves at the speed of its functions, and other records wait behind one or two pages at most.
//! A page also waits a while for a fold, because the states that it loads could close the intake.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::{ConnectorIndex, IdPage, IdQuery, IdSelection};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::{KeyKind, group_of, kind_prefix};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::{KeyGroup, Placement, WorkerIndex};

use crate::admin::StateSearch;
use crate::channels::WorkerChannels;
use crate::instances::Instances;
use crate::io::ChannelItem;
use crate::outputs::OutputQueue;
use crate::storage::Storage;

#[derive(Default)]
pub(crate) struct IdListings {
    /// The connectors' queries for ids that this worker has yet to forward or answer.
    pending: Vec<PendingListing>,
    /// For each listing, the addresses that were returned and may not have handled the connector's message
    /// yet, each with an upper bound of that message's arrival number. Holds fewer than two pages.
    listed: BTreeMap<(ConnectorIndex, usize), BTreeMap<Address, Option<u64>>>,
}

struct PendingListing {
    connector: ConnectorIndex,
    query: IdQuery,
    /// For a single id, an upper bound of the arrival number of the connector's message.
    arrival: Option<u64>,
    stage: ListingStage,
    since: Instant,
    due: Instant,
}

#[derive(Clone, Copy)]
enum ListingStage {
    /// The query is forwarded to worker `to` once the channel has sent `behind` messages, so that it does not
    /// overtake the messages for the previous page.
    Leaving { to: WorkerIndex, behind: u64 },
    /// The query arrived from worker `from`. This worker lists the ids and returns the page to `from`.
    Arrived { from: WorkerIndex },
}

/// The parts of the worker that are needed to forward or answer a query for ids.
pub(super) struct ListingContext<'a, B> {
    pub(super) own: WorkerIndex,
    pub(super) storage: &'a Storage<B>,
    pub(super) instances: &'a Instances,
    pub(super) channels: &'a mut WorkerChannels,
    pub(super) outputs: &'a mut OutputQueue,
    pub(super) page_bytes: usize,
    /// Whether memory is well below the level that closes the intake.
    pub(super) has_room: bool,
}

impl IdListings {
    /// Accepts a query from a connector of this worker.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        (connector, query): (ConnectorIndex, IdQuery),
        (own, placement): (WorkerIndex, Placement),
        channels: &mut WorkerChannels,
    ) {
        let to = match &query.ids {
            IdSelection::After(after) => {
                group_of(after).map_or(WorkerIndex(0), |group| placement.owner(group))
            }
            IdSelection::Only(id) => placement.owner_of(id),
        };
        if to == own {
            return self.receive(now, own, connector, query);
        }
        let stage = ListingStage::Leaving { to, behind: channels.queued(to) };
        self.pending.push(PendingListing { connector, query, arrival: None, stage, since: now, due: now });
    }

    pub(crate) fn receive(
        &mut self,
        now: Instant,
        from: WorkerIndex,
        connector: ConnectorIndex,
        query: IdQuery,
    ) {
        self.pending.push(PendingListing {
            connector,
            query,
            arrival: None,
            stage: ListingStage::Arrived { from },
            since: now,
            due: now,
        });
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.pending.iter().map(|pending| pending.due).min()
    }

    /// Whether a query for a page has arrived, and is not answered yet.
    pub(crate) fn owes_page(&self) -> bool {
        self.pending.iter().any(PendingListing::is_for_page)
    }

    /// Advances the query for ids that has been due longest. Returns a page for a connector of this worker.
    pub(super) fn step(
        &mut self,
        now: Instant,
        mut context: ListingContext<'_, impl BaseRead>,
    ) -> Option<(ConnectorIndex, IdPage)> {
        let first = self.poll_timeout().filter(|due| *due <= now)?;
        let mut pending = self.pending.remove(self.pending.iter().position(|pending| pending.due == first)?);
        let connector = pending.connector;
        match pending.stage {
            ListingStage::Leaving { to, behind } if context.channels.has_sent(to, behind) => {
                context.channels.pass(to, ChannelItem::IdQuery(Box::new((connector, pending.query))));
                return None;
            }
            ListingStage::Leaving { .. } => {}
            _ if pending.is_for_page() && !context.has_room && now < pending.since + ROOM_WAIT_MAX => {}
            ListingStage::Arrived { from } => match self.list(now, &mut pending, &mut context) {
                Some(page) if from == context.own => return Some((connector, page)),
                Some(page) => {
                    context.channels.pass(from, ChannelItem::IdPage(Box::new((connector, page))));
                    return None;
                }
                None => {}
            },
        }
        pending.due = now + ((now - pending.since) / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        self.pending.push(pending);
        None
    }

    /// Returns the next page of ids, or `None` while the functions are still busy with the previous page's
    /// messages.
    fn list(
        &mut self,
        now: Instant,
        PendingListing { connector, query, arrival, .. }: &mut PendingListing,
        ListingContext { storage, instances, outputs, page_bytes, .. }: &mut ListingContext<
            '_,
            impl BaseRead,
        >,
    ) -> Option<IdPage> {
        // Wait while the function type is being renamed, because the listing would miss the ids whose states
        // are stored under its other name.
        if instances.is_paused_for_migration(&query.function_type) {
            return None;
        }

        let number = query.number;
        let is_unhandled = |address: &Address, arrival: &mut Option<u64>| {
            let last = *arrival.get_or_insert_with(|| storage.arrivals()[address.key_group().index()]);
            instances
                .get(address)
                .and_then(|it| it.mailbox.first_arrival())
                .is_some_and(|first| first <= last)
        };
        let after = match &query.ids {
            IdSelection::After(after) => after,
            IdSelection::Only(id) => {
                let address = Address::new(query.function_type.clone(), id);
                if address.is_ok_and(|address| is_unhandled(&address, arrival)) {
                    return None;
                }
                return Some(IdPage { number, only: Some(id.clone()), ..IdPage::default() });
            }
        };

        let page_max = (*page_bytes / ADDRESS_BYTES).clamp(2, PAGE_MAX);
        let listed = self.listed.entry((*connector, number)).or_default();
        listed.retain(is_unhandled);
        if listed.len() > page_max / 2 {
            return None;
        }

        let found =
            StateSearch::new(now, storage, instances).addresses(&query.function_type, after, page_max);
        let (addresses, end) =
            found.map_err(|error| outputs.event(AlarmKind::IdsUnread, error.to_string())).ok()?;
        listed.extend(addresses.iter().map(|address| (address.clone(), None)));

        let (name, value) = &query.header;
        let is_busy =
            |address: &Address| instances.get(address).is_some_and(|it| it.mailbox.has_header(name, value));
        let busy = addresses.iter().filter(|address| is_busy(address)).cloned().collect();

        let last = end.as_deref().and_then(group_of);
        let passed = || storage.groups(after).filter(|group| last.is_none_or(|last| *group < last));
        let damaged = passed().filter(|group| storage.is_damaged(*group)).map(KeyGroup::number).collect();
        let following = passed().last().and_then(|group| KeyGroup::from_number(group.number() + 1));
        let next = end.or_else(|| Some(kind_prefix(following?, KeyKind::State).to_vec()));
        Some(IdPage { number, addresses, busy, only: None, damaged, next })
    }
}

impl PendingListing {
    fn is_for_page(&self) -> bool {
        matches!((self.stage, &self.query.ids), (ListingStage::Arrived { .. }, IdSelection::After(_)))
    }
}

/// The longest time that a page of listed ids waits for free memory. Other data may keep memory short
/// forever, and the list must still finish.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(2);
/// The most addresses in a page. Chosen: a Python function on a Raspberry Pi handles them in about 0.1 s.
const PAGE_MAX: usize = 256;
/// Approximate memory of an instance with a small message.
const ADDRESS_BYTES: usize = 1024;
/// A query is examined again after a quarter of the time that it has waited, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(1);
