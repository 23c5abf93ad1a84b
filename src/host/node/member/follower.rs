//! Thread 0 of a board that is not the active one.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use embassy_time::Instant;
use fogfun_advice::health::{THIS_BOARD, gets_copy, has_vote};
use fogfun_advice::referral;
use fogfun_cluster::{MemberOutput, ReplicatedInput};
use fogfun_core::admin::status::{ClusterStatus, HostStatus};
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, AlarmKind, Status};
use fogfun_core::limits::SizeLimits;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_engine::RoutedInput;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_journal::Journal;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_worker::Suspect;
use fogfun_worker::io::Broadcast;

use super::{BoardContext, LeaderStartupState};
use crate::cluster::member::MemberCommand;
use crate::cluster::member::MemberInbox;
use crate::compute::ComputeHandle;
use crate::connections::listener::relay::RelayState;
use crate::connections::timeout::timeout;
use crate::connections::tls::expiry::CertificateWatch;
use crate::event::{Inboxes, ShellEvent};
use crate::http::ingress::relay::HttpRelay;
use crate::node::recover;
use crate::node::shell::common_status;
use crate::node::snapshot::{self, SnapshotSource};
use crate::node::start::EarlyServices;
use crate::node::threads::StoreJob;
use crate::node::watchdog::WatchdogWaker;
use crate::operator::admin;
use crate::operator::alarms::Alarms;
use crate::programs::ProgramRunner;

/// Thread 0 of a follower, which answers admin requests until this board is elected.
pub(super) struct FollowerLoop {
    inboxes: Inboxes,
    watchdog: Arc<WatchdogWaker>,
    commands: Arc<Inbox<MemberCommand>>,
    snapshots: SnapshotSource,
    /// The history of the function calls that this board made while it was active.
    journal: Journal,
    compute: Option<ComputeHandle>,
    host_status: HostStatus,
    certificates: CertificateWatch,
    application: Arc<Application>,
    programs: Rc<ProgramRunner>,
    relay: Arc<RelayState>,
    http_relay: Rc<HttpRelay>,
}

impl FollowerLoop {
    pub(super) fn new(
        board: &BoardContext,
        services: &EarlyServices,
        snapshots: SnapshotSource,
        host_status: HostStatus,
    ) -> Self {
        let journal = services.journal.clone();
        journal.keep();
        Self {
            journal,
            inboxes: services.inboxes.clone(),
            watchdog: Arc::clone(&services.watchdog),
            commands: Arc::clone(&board.commands),
            snapshots,
            compute: services.compute.clone(),
            host_status,
            certificates: CertificateWatch::start(board.application.certificate_files()),
            application: Arc::clone(&board.application),
            programs: Rc::clone(&board.programs),
            relay: Arc::clone(&board.relay),
            http_relay: Rc::clone(&board.http_relay),
        }
    }

    /// Answers admin requests until this board is elected leader. Returns `None` if the process should stop
    /// instead.
    pub(super) async fn wait_for_lead(self) -> Result<Option<LeaderStartupState>, String> {
        let mut events = VecDeque::new();
        let mut alarms = Alarms::default();
        let mut support = ClusterCapabilities {
            features: DataFeatures::LAST_RELEASE,
            ..ClusterCapabilities::newest(SizeLimits::DEFAULT)
        };
        loop {
            alarms.handle_timeout(Instant::now()).iter().for_each(|alarm| log::warn!("{alarm}"));
            // There are no workers yet, so report progress to the watchdog for them.
            (0..=self.inboxes.workers.len()).for_each(|worker| drop(self.watchdog.busy(worker)));

            self.inboxes.main.take(&mut events);
            while let Some(event) = events.pop_front() {
                match event {
                    ShellEvent::Member(MemberOutput::Leads {
                        up_to,
                        leader_context,
                        died_on,
                        is_takeover,
                    }) => {
                        let suspect =
                            |(address_hash, message_hash, ends)| Suspect { address_hash, message_hash, ends };
                        let suspects = died_on.into_iter().map(suspect).collect();
                        // Put the remaining events back into the inbox, so that this board handles them as
                        // the leader.
                        events.drain(..).for_each(|event| self.inboxes.main.push(event));
                        return Ok(Some(LeaderStartupState {
                            up_to,
                            leader_context,
                            suspects,
                            support,
                            is_takeover,
                        }));
                    }
                    ShellEvent::Member(MemberOutput::Failed { text }) => return Err(text),
                    ShellEvent::Alarm { kind, text } if alarms.count_event(Instant::now(), kind, &text) => {
                        log::warn!("{kind}: {text}");
                        if kind == AlarmKind::Latched {
                            self.journal.prune();
                        }
                    }
                    ShellEvent::Admin { request, answer } => self.answer(request, answer),
                    ShellEvent::Snapshot { to } => self.send_snapshot(to),
                    // Without workers, this can only be the store's thread asking to fold the log into the
                    // LMDB base for a snapshot.
                    ShellEvent::Deliver(RoutedInput::Coordinator(CoordinatorInput::FoldWanted {
                        ..
                    })) => self.commands.input(ReplicatedInput::FoldWanted),
                    ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::Support(new))) => support = new,
                    ShellEvent::Stop => return Ok(None),
                    _ => {}
                }
            }

            let inbox = &self.inboxes.main;
            let arrived =
                poll_fn(
                    |context| if inbox.is_ready(context.waker()) { Poll::Ready(()) } else { Poll::Pending },
                );
            match alarms.poll_timeout() {
                Some(at) => {
                    timeout(at.saturating_duration_since(Instant::now()).into(), arrived).await.unwrap_or(())
                }
                None => arrived.await,
            }
        }
    }

    /// Sends a snapshot. That needs a leader, since only a leader knows which entries are committed.
    fn send_snapshot(&self, to: UnixStream) {
        let snapshots = self.snapshots.clone();
        let asked = move |cluster: ClusterStatus| match snapshot_refusal(&cluster) {
            None => snapshots.send(to),
            Some(text) => snapshot::refuse(&to, text),
        };
        self.commands.push(MemberCommand::Status(Box::new(asked)));
    }

    fn answer(&self, request: AdminRequest, answer: smol::channel::Sender<AdminAnswer>) {
        if request == AdminRequest::Recover {
            return recover::begin(&self.commands, &self.application, answer);
        }
        if request == AdminRequest::AcceptDegraded {
            return self.accept_loss(answer);
        }
        if matches!(&request, AdminRequest::Why { query: Some(query), .. } if query.wants_calls()) {
            return self.journal.complete(request, AdminReply::Why(Box::default()), None, answer);
        }
        if request.is_of_boards() {
            return self.commands.push(MemberCommand::Boards { request, answer: admin::replier(answer) });
        }

        let mut node = common_status(&self.host_status, &self.snapshots, self.compute.as_ref());
        node.search_reached_ms = self.journal.search_reached_ms();
        node.certificates = self.certificates.status();
        node.programs = self.programs.status();
        node.replicas = self.programs.replica_status();
        let [passed, not_passed] =
            self.relay.counts().map(|it| self.application.listener.as_ref().and(Some(it)));
        let http_relay = self.http_relay.status();

        let asked = move |cluster: ClusterStatus| {
            let reply = if request == AdminRequest::Status {
                node.cluster = Some(ClusterStatus { passed, not_passed, http_relay, ..cluster });
                AdminAnswer::Status(Box::new(Status { node, workers: Vec::new() }))
            } else {
                let text = referral::for_command(&node.platform, cluster.serves.as_deref());
                AdminAnswer::Reply(AdminReply::Error { text })
            };
            // A client that went away needs no answer.
            let _gone = answer.try_send(reply);
        };
        self.commands.push(MemberCommand::Status(Box::new(asked)));
    }

    /// Handles `doctor --accept`, which accepts a loss of data. Refuses if this board is going to copy the
    /// lost data from another board.
    fn accept_loss(&self, answer: smol::channel::Sender<AdminAnswer>) {
        let jobs = Arc::clone(&self.snapshots.store.jobs);
        let asked = move |cluster: ClusterStatus| {
            if !cluster.boards.iter().any(|board| board.name == THIS_BOARD && gets_copy(&cluster, board)) {
                return jobs.push(StoreJob::AcceptDegraded { answer });
            }
            let text = "there is nothing to accept: this board copies the state from another board \
                 automatically"
                .to_owned();
            admin::replier(answer)(AdminReply::Error { text });
        };
        self.commands.push(MemberCommand::Status(Box::new(asked)));
    }
}

/// Returns the reason why this board cannot make a snapshot, or `None` if it can.
fn snapshot_refusal(cluster: &ClusterStatus) -> Option<String> {
    let no_copy = |board: &str| format!("this board has no copy of the state yet: run this on {board}");
    match &cluster.serves {
        // Refuse on a removed board. It still runs Raft, so it would wait for a leader for ever.
        _ if cluster.is_removed() => Some(REMOVED.to_owned()),
        // A board that has left the cluster needs no leader for a snapshot, because it treats its whole log
        // as committed.
        _ if cluster.outside.is_some() => None,
        Some(_) if has_vote(cluster) => None,
        Some(active) => Some(no_copy(active)),
        None if cluster.joins => Some(no_copy("a member of the cluster")),
        None => Some(NO_SNAPSHOT.to_owned()),
    }
}

const REMOVED: &str = "this board was removed from the cluster: make the snapshot on a member";
const NO_SNAPSHOT: &str =
    "no board is active, so no snapshot can be made: stop this board, and copy its data directory";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_board_without_a_copy_says_where_to_make_the_snapshot() {
        let refusal = |cluster: Value| snapshot_refusal(&serde_json::from_value(cluster).unwrap());
        assert_eq!(refusal(json!({ "serves": "attic", "boards": [{ "name": THIS_BOARD }] })), None);
        assert!(refusal(json!({ "serves": "attic" })).unwrap().ends_with("run this on attic"));
        assert!(refusal(json!({ "joins": true })).unwrap().ends_with("a member of the cluster"));
        assert_eq!(refusal(json!({})).as_deref(), Some(NO_SNAPSHOT));
        assert_eq!(refusal(json!({ "outside": "left behind" })), None);
        assert_eq!(refusal(json!({ "outside": "replaced", "majority": 2 })).as_deref(), Some(REMOVED));
    }
}
