//! What the owner of a shared session does for its members.
//!
//! Invariant: [`Members::outbox`] has an element for each result with QoS 1 or 2 in the session's outbox, in
//! the same order. So the owner knows how much of the outbox each egress takes.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::ConnectorStatus;
use fogfun_core::connector::io::{ConnectorIndex, SocketRequest};
use fogfun_core::connector::shared_session::{SessionUpdate, SessionView};
use fogfun_core::connector::{ConnectorConfig, WorkerApi};
use foldhash::fast::FixedState;
use smol_str::SmolStr;

use super::sessions_of;
use crate::client::session::{RefusalScope, Session};
use crate::config::{
    IdSource, PayloadFormat, Qos, RetainedPolicy, Role, SessionConfig, SessionSharingMode, Subscription,
    TopicPattern,
};
use crate::connector::post::{SessionMessage, bytes_of};
use crate::home_assistant::{birth_topics, is_birth};
use crate::publish::{OutboxRecord, ReceivedPublish};

pub(in crate::connector) struct Members {
    sharing: SessionSharingMode,
    members: Vec<MemberEntry>,
    /// The indices in `members` of the ingresses, and of the egresses by their names.
    ingresses: Vec<usize>,
    egresses: HashMap<SmolStr, usize, FixedState>,
    /// The topics on which any egress expects Home Assistant's birth message.
    birth_topics: BTreeSet<String>,
    /// The state of the connection, as all members were last told. Its counts are zero.
    told: SessionView,
    /// The indices in `members` of those whose view may have changed since they were last told.
    changed: Vec<usize>,
    /// For each result in the shared outbox: its egress's index in `members`, and its size in bytes. The
    /// index is `None` if that egress is no longer in the module.
    outbox: VecDeque<(Option<usize>, u64)>,
    /// The egress's index and the size of each result with QoS 0 that waits in the session for its `rate`.
    paced_qos_0: VecDeque<(usize, u64)>,
    /// The egresses that may still be sending through their former sessions. A broker's only session waits
    /// for them.
    awaited: Vec<ConnectorIndex>,
    /// Whether the session stays disconnected, because it has no members and no results.
    is_held_back: bool,
    /// How many records the session has received on behalf of other connectors, by QoS.
    passed: [u64; 3],
    /// When any result last left the shared outbox. It shows `status` that the session makes progress, even
    /// while one egress's results wait behind another's.
    finished_at: Option<Instant>,
}

struct MemberEntry {
    index: ConnectorIndex,
    config: Arc<SessionConfig>,
    view: SessionView,
    told: SessionView,
}

impl MemberEntry {
    fn birth_topics(&self) -> BTreeSet<String> {
        match &self.config.role {
            Role::Egress(egress) => birth_topics(egress),
            Role::Ingress { .. } => BTreeSet::new(),
        }
    }
}

impl Members {
    /// Finds the other connectors that use the session of `owner`. Returns `None` if that session is not
    /// shared.
    pub(in crate::connector) fn new(
        owner: &SessionConfig,
        module: &[Arc<dyn ConnectorConfig>],
    ) -> Option<Box<Self>> {
        let sharing = owner.sharing()?;
        let member = |(index, config): (ConnectorIndex, Arc<SessionConfig>)| MemberEntry {
            index,
            config,
            view: SessionView::default(),
            told: SessionView::default(),
        };
        let is_member = |(_, other): &(_, Arc<SessionConfig>)| other.owner() == Some(&owner.name);
        let members: Vec<_> = sessions_of(module).filter(is_member).map(member).collect();
        let (egresses, ingresses): (Vec<_>, _) =
            (0..members.len()).partition(|&it| members[it].config.is_egress());
        let awaited = match sharing {
            SessionSharingMode::OneSession => egresses.iter().map(|&it| members[it].index).collect(),
            SessionSharingMode::Outbox => Vec::new(),
        };
        Some(Box::new(Self {
            sharing,
            ingresses,
            egresses: egresses.iter().map(|&it| (members[it].config.name.as_str().into(), it)).collect(),
            birth_topics: members.iter().flat_map(MemberEntry::birth_topics).collect(),
            members,
            told: SessionView::default(),
            changed: Vec::new(),
            outbox: VecDeque::new(),
            paced_qos_0: VecDeque::new(),
            awaited,
            is_held_back: false,
            passed: [0; 3],
            finished_at: None,
        }))
    }

    /// Adds the topics of the other connectors that share the session to the session's subscriptions.
    pub(in crate::connector) fn subscribe(&self, session: &mut SessionConfig) {
        match &mut session.role {
            Role::Ingress { subscriptions } => {
                let mut all = subscriptions.to_vec();
                let mut births = BTreeSet::new();
                for member in &self.members {
                    all.extend_from_slice(member.config.subscriptions());
                    for topic in member.birth_topics() {
                        if births.insert(topic.clone()) {
                            all.extend(birth_subscription(&topic));
                        }
                    }
                }
                *subscriptions = all.into();
            }
            // The session of an egress subscribes to the birth topics of its entities.
            Role::Egress(own) => {
                for member in &self.members {
                    if let Role::Egress(egress) = &member.config.role
                        && !birth_topics(egress).is_subset(&birth_topics(own))
                    {
                        own.home_assistant.extend_from_slice(&egress.home_assistant);
                    }
                }
            }
        }
    }

    /// At a start, attributes each stored result in the shared outbox to its egress.
    pub(in crate::connector) fn recover(&mut self, session: &Session) {
        for record in session.stored_records() {
            self.enter(self.position_of(record), record);
        }
    }

    pub(in crate::connector) fn on_finished(&mut self, egress: ConnectorIndex) {
        self.awaited.retain(|awaited| *awaited != egress);
    }

    /// Whether all egresses have closed their former sessions. The shared session waits for that, because a
    /// broker may allow the node only one connection.
    pub(in crate::connector) fn are_ready(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether the shared session may connect: the awaited former sessions must be closed. A shared outbox
    /// without members connects only for the results that it already has.
    pub(in crate::connector) fn may_connect(&mut self, worker: &mut dyn WorkerApi) -> bool {
        let is_wanted = !self.is_unused();
        if !is_wanted && !self.is_held_back {
            // Report the broker as unreachable, so that the node becomes ready without waiting for this
            // session.
            worker.peer().request(SocketRequest::Reached { is_reached: false });
        }
        self.is_held_back = !is_wanted;
        is_wanted && self.are_ready()
    }

    /// Whether this is a shared outbox without results, whose egresses all have other sessions.
    pub(in crate::connector) fn is_unused(&self) -> bool {
        self.sharing == SessionSharingMode::Outbox && self.outbox.is_empty() && self.members.is_empty()
    }

    /// Whether this is a shared outbox that no egress of the module uses.
    pub(in crate::connector) fn is_deserted(&self) -> bool {
        self.sharing == SessionSharingMode::Outbox && self.members.is_empty()
    }

    /// Counts a result that enters the outbox.
    pub(in crate::connector) fn on_result(&mut self, record: &OutboxRecord) {
        let position = self.position_of(record);
        // Without a connection, the session drops a result with QoS 0.
        let is_published = record.qos == Qos::AtMostOnce && self.told.is_reached;
        if let Some(position) = position {
            let view = self.change_view(position);
            view.taken.add(bytes_of(record));
            view.finished += u64::from(is_published);
        }
        if record.qos != Qos::AtMostOnce {
            self.enter(position, record);
        } else if let Some(position) = position
            && self.members[position].config.is_paced()
        {
            self.paced_qos_0.push_back((position, bytes_of(record)));
            self.change_view(position).unsent.add(bytes_of(record));
        }
    }

    /// Forwards a received record to the other connectors of the session that subscribe to its topic. Returns
    /// the record instead if it is for the owner.
    pub(in crate::connector) fn pass_on(
        &mut self,
        owner: &SessionConfig,
        publish: ReceivedPublish,
        oversize: Option<usize>,
        worker: &mut dyn WorkerApi,
    ) -> Option<ReceivedPublish> {
        let is_status = self.birth_topics.contains(publish.topic.as_str());
        if is_status && is_birth(&publish) {
            for egress in self.members.iter().filter(|it| it.birth_topics().contains(publish.topic.as_str()))
            {
                let birth = SessionMessage::Received { publish: publish.clone(), oversize };
                worker.shared().post_at_once(egress.index, birth.into_value());
            }
        }
        let reads = |config: &SessionConfig| config.subscriptions().has_filter_for(&publish.topic);
        let ingress = self.ingresses.iter().map(|&it| &self.members[it]).find(|member| reads(&member.config));
        if ingress.is_none() && (!is_status || reads(owner)) {
            return Some(publish);
        }
        self.passed[publish.qos as usize] += 1;
        if let Some(ingress) = ingress {
            // Request the commit here. The acknowledgement to the broker needs it, even if flow control still
            // delays the message to the other ingress.
            if publish.qos != Qos::AtMostOnce {
                worker.posts().commit();
            }
            worker.posts().post(ingress.index, SessionMessage::Received { publish, oversize }.into_value());
        }
        None
    }

    /// Posts a refused result back to its egress. Returns the result if the module no longer has that egress.
    pub(in crate::connector) fn give_back(
        &self,
        record: OutboxRecord,
        reason: &str,
        scope: RefusalScope,
        worker: &mut dyn WorkerApi,
    ) -> Option<OutboxRecord> {
        let Some(position) = self.position_of(&record) else { return Some(record) };
        let refused = SessionMessage::Refused { record, reason: reason.to_owned(), scope };
        worker.shared().post_at_once(self.members[position].index, refused.into_value());
        None
    }

    /// Tells each connector that shares the session about changes of the connection, and of its unsent
    /// results.
    pub(in crate::connector) fn tell(&mut self, now: Instant, session: &Session, worker: &mut dyn WorkerApi) {
        while self.outbox.len() > session.stored_entries()
            && let Some((position, bytes)) = self.outbox.pop_front()
        {
            self.finished_at = Some(now);
            let Some(position) = position else { continue };
            let view = self.change_view(position);
            view.unsent.remove(bytes);
            view.finished += 1;
        }
        while self.paced_qos_0.len() > session.outbox_entries() - session.stored_entries()
            && let Some((position, bytes)) = self.paced_qos_0.pop_front()
        {
            self.change_view(position).unsent.remove(bytes);
        }

        let connection = SessionView {
            is_reached: session.reaches_broker(),
            is_ready: session.is_ready(),
            incarnation: session.incarnation(),
            last_slow_transfer: session.last_slow_transfer(),
            ..SessionView::default()
        };
        if std::mem::replace(&mut self.told, connection) != connection {
            self.changed = (0..self.members.len()).collect();
        }
        for position in self.changed.drain(..) {
            let MemberEntry { index, view, told, .. } = &mut self.members[position];
            *view =
                SessionView { taken: view.taken, unsent: view.unsent, finished: view.finished, ..connection };
            if std::mem::replace(told, *view) != *view {
                worker.shared().tell(*index, SessionUpdate::Session(*view));
            }
        }
    }

    /// Adjusts the owner's status: subtracts the records that the other connectors of the session
    /// report themselves, and adds when the shared outbox last made progress.
    pub(in crate::connector) fn adjust(&self, status: &mut ConnectorStatus) {
        for (count, passed) in status.received_by_qos.iter_mut().zip(self.passed) {
            *count = count.saturating_sub(passed);
        }
        status.received = status.received_by_qos.iter().sum();
        status.outbox_entries = self.outbox.iter().filter(|(member, _)| member.is_none()).count() as u64;
        status.outbox_in_flight = 0;
        status.published = 0;
        status.moved_ms = status.unmoved_since_ms.max(self.finished_at.map(|at| at.as_millis()));
    }

    fn enter(&mut self, position: Option<usize>, record: &OutboxRecord) {
        let bytes = bytes_of(record);
        self.outbox.push_back((position, bytes));
        if let Some(position) = position {
            self.change_view(position).unsent.add(bytes);
        }
    }

    /// Returns a member's view, and notes that the member must be told about it.
    fn change_view(&mut self, position: usize) -> &mut SessionView {
        let member = &mut self.members[position];
        if member.view == member.told {
            self.changed.push(position);
        }
        &mut member.view
    }

    fn position_of(&self, record: &OutboxRecord) -> Option<usize> {
        self.egresses.get(record.egress()?).copied()
    }
}

fn birth_subscription(topic: &str) -> Option<Subscription> {
    Some(Subscription {
        pattern: TopicPattern::parse(topic).ok()?,
        qos: Qos::AtLeastOnce,
        retained: RetainedPolicy::Ignored,
        format: PayloadFormat::Raw,
        value_type: None,
        targets: Vec::new(),
        method: None,
        id: IdSource::None,
        message_id: None,
    })
}
