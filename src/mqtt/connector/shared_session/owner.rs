//! What the owner of a shared session does for its members.
//!
//! Invariant: [`Members::outbox`] has an element for each result with QoS 1 or 2 in the session's outbox, in
//! the same order. So the owner knows how much of the outbox each egress takes.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::ConnectorStatus;
use fogfun_core::connector::io::{ConnectorIndex, SocketRequest};
use fogfun_core::connector::shared_session::{News, SessionView};
use fogfun_core::connector::{ConnectorConfig, WorkerApi};

use super::sessions_of;
use crate::client::session::{RefusalScope, Session};
use crate::config::{Format, IdSource, Qos, Retained, Role, SessionConfig, Subscription, TopicPattern};
use crate::connector::post::{Post, bytes_of};
use crate::home_assistant::{birth_topics, is_birth};
use crate::publish::{OutboxRecord, ReceivedPublish};

pub(in crate::connector) struct Members {
    members: Vec<Member>,
    /// For each result in the shared outbox: its egress's index in `members`, and its size in bytes. The
    /// index is `None` if that egress is no longer in the module.
    outbox: VecDeque<(Option<usize>, u64)>,
    /// The egresses that may still be sending through their former sessions. The shared session waits for
    /// them.
    awaited: Vec<ConnectorIndex>,
    awaits_upgrade: bool,
    /// How many records the session has received on behalf of other connectors, by QoS.
    passed: [u64; 3],
    /// When any result last left the shared outbox. It shows `status` that the session makes progress, even
    /// while one egress's results wait behind another's.
    finished_at: Option<Instant>,
}

struct Member {
    index: ConnectorIndex,
    config: Arc<SessionConfig>,
    birth_topics: BTreeSet<String>,
    view: SessionView,
    told: SessionView,
}

impl Members {
    /// Finds the other connectors that use the session of `owner`. Returns `None` if that session is not
    /// shared.
    pub(in crate::connector) fn of(
        owner: &SessionConfig,
        module: &[Arc<dyn ConnectorConfig>],
    ) -> Option<Box<Self>> {
        owner.shared.as_ref()?;
        let member = |(index, config): (ConnectorIndex, Arc<SessionConfig>)| Member {
            index,
            birth_topics: match &config.role {
                Role::Egress(egress) => birth_topics(egress),
                Role::Ingress { .. } => BTreeSet::new(),
            },
            config,
            view: SessionView::default(),
            told: SessionView::default(),
        };
        let is_member = |(_, other): &(_, Arc<SessionConfig>)| other.owner() == Some(&owner.name);
        let members: Vec<_> = sessions_of(module).filter(is_member).map(member).collect();
        let awaited = members.iter().filter(|it| it.config.is_egress()).map(|it| it.index).collect();
        Some(Box::new(Self {
            members,
            outbox: VecDeque::new(),
            awaited,
            awaits_upgrade: false,
            passed: [0; 3],
            finished_at: None,
        }))
    }

    /// Adds the topics of the other connectors that share the session to the session's subscriptions.
    pub(in crate::connector) fn subscribe(&self, session: &mut SessionConfig) {
        let Role::Ingress { subscriptions } = &mut session.role else { return };
        for member in &self.members {
            subscriptions.extend_from_slice(member.config.subscriptions());
            subscriptions.extend(member.birth_topics.iter().filter_map(|topic| birth_subscription(topic)));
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

    /// Whether the shared session may connect: all boards must support `oneSession`, and all former sessions
    /// must be closed. Waiting keeps messages that an older board cannot read out of the log.
    pub(in crate::connector) fn may_connect(&mut self, worker: &mut dyn WorkerApi) -> bool {
        let awaits_upgrade = !worker.shared().is_supported();
        if awaits_upgrade && !self.awaits_upgrade {
            // The session waits for an older board to be upgraded. Report the broker as unreachable, so that
            // the node becomes ready without waiting for this session.
            worker.peer().request(SocketRequest::Reached { is_reached: false });
        }
        self.awaits_upgrade = awaits_upgrade;
        !awaits_upgrade && self.are_ready()
    }

    /// Counts a result that enters the outbox.
    pub(in crate::connector) fn on_result(&mut self, record: &OutboxRecord) {
        let position = self.position_of(record);
        if let Some(position) = position {
            let view = &mut self.members[position].view;
            view.taken.add(bytes_of(record));
            view.finished += u64::from(record.qos == Qos::AtMostOnce);
        }
        if record.qos != Qos::AtMostOnce {
            self.enter(position, record);
        }
    }

    /// Forwards a received record to the other connectors of the session that subscribe to its topic. Returns
    /// the record instead if it is for the ingress that owns the session.
    pub(in crate::connector) fn pass_on(
        &mut self,
        owner: &SessionConfig,
        publish: ReceivedPublish,
        oversize: Option<usize>,
        worker: &mut dyn WorkerApi,
    ) -> Option<ReceivedPublish> {
        let mut is_status = false;
        for egress in self.members.iter().filter(|it| it.birth_topics.contains(publish.topic.as_str())) {
            is_status = true;
            if is_birth(&publish) {
                let birth = Post::Received { publish: publish.clone(), oversize };
                worker.shared().post_at_once(egress.index, birth.into_value());
            }
        }
        let reads = |config: &SessionConfig| {
            config.subscriptions().iter().any(|topic| topic.pattern.filter_matches(&publish.topic))
        };
        let ingress = self.members.iter().find(|member| reads(&member.config));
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
            worker.posts().post(ingress.index, Post::Received { publish, oversize }.into_value());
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
        let refused = Post::Refused { record, reason: reason.to_owned(), scope };
        worker.shared().post_at_once(self.members[position].index, refused.into_value());
        None
    }

    /// Tells each connector that shares the session about changes of the connection, and of its unsent
    /// results.
    pub(in crate::connector) fn tell(&mut self, now: Instant, session: &Session, worker: &mut dyn WorkerApi) {
        let finished = self.outbox.len().saturating_sub(session.stored_entries());
        for (position, bytes) in self.outbox.drain(..finished) {
            self.finished_at = Some(now);
            let Some(position) = position else { continue };
            self.members[position].view.unsent.remove(bytes);
            self.members[position].view.finished += 1;
        }
        for Member { index, view, told, .. } in &mut self.members {
            view.is_reached = session.reaches_broker();
            view.is_ready = session.is_ready();
            view.incarnation = session.incarnation();
            if std::mem::replace(told, *view) != *view {
                worker.shared().tell(*index, News::Session(*view));
            }
        }
    }

    /// Adjusts the owning ingress's status: subtracts the records that the other connectors of the session
    /// report themselves, and adds when the shared outbox last made progress.
    pub(in crate::connector) fn adjust(&self, status: &mut ConnectorStatus) {
        for (count, passed) in status.received_by_qos.iter_mut().zip(self.passed) {
            *count = count.saturating_sub(passed);
        }
        status.received = status.received_by_qos.iter().sum();
        status.outbox_entries = self.outbox.iter().filter(|(member, _)| member.is_none()).count() as u64;
        status.outbox_in_flight = 0;
        if self.awaits_upgrade {
            status.last_error = Some(OLDER_BOARD.to_owned());
        }
        status.published = 0;
        status.moved_ms = status.unmoved_since_ms.max(self.finished_at.map(|at| at.as_millis()));
    }

    fn enter(&mut self, position: Option<usize>, record: &OutboxRecord) {
        let bytes = bytes_of(record);
        self.outbox.push_back((position, bytes));
        if let Some(position) = position {
            self.members[position].view.unsent.add(bytes);
        }
    }

    fn position_of(&self, record: &OutboxRecord) -> Option<usize> {
        let egress = record.egress()?;
        self.members.iter().position(|it| it.config.is_egress() && it.config.name.as_str() == egress)
    }
}

fn birth_subscription(topic: &str) -> Option<Subscription> {
    Some(Subscription {
        pattern: TopicPattern::parse(topic).ok()?,
        qos: Qos::AtLeastOnce,
        retained: Retained::Ignored,
        format: Format::Raw,
        value_type: None,
        targets: Vec::new(),
        method: None,
        id: IdSource::None,
        message_id: None,
    })
}

const OLDER_BOARD: &str = "`oneSession` is not active yet, because a board of the cluster runs an older \
    FogFun or has not connected since its upgrade: upgrade or remove that board";
