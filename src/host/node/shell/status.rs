//! Dispatches admin requests to the workers, and assembles the node's status.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use embassy_time::Instant;
use fogfun_core::admin::status::{ClusterStatus, HostStatus, StoreSummary};
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, Status, WorkerStatus};
use fogfun_core::connector::io::ConnectorNotice;
use fogfun_core::value::key_group::Placement;
use fogfun_engine::RoutedInput;
use fogfun_store::StoreStatus;
use fogfun_worker::io::{Broadcast, WorkerIndex, WorkerInput};

use super::{DeferredLeaderAction, PendingAdminRequest, Shell};
use crate::cluster::member::MemberCommand;
use crate::compute::ComputeHandle;
use crate::event::ShellEvent;
use crate::node::snapshot::SnapshotSource;
use crate::node::threads::{StoreHandle, StoreJob};
use crate::operator::admin;

impl Shell {
    /// Whether the store has a loss on record that the operator has not accepted.
    pub(crate) fn is_degraded(&self) -> bool {
        let status = self.store.summary.lock().unwrap_or_else(PoisonError::into_inner);
        status.as_ref().and_then(StoreStatus::lost).is_some()
    }

    pub(super) fn on_admin_request(
        &mut self,
        now: Instant,
        request: AdminRequest,
        answer: smol::channel::Sender<AdminAnswer>,
        cluster: Option<ClusterStatus>,
    ) {
        if request == AdminRequest::AcceptDegraded {
            self.deliver(now, RoutedInput::EveryWorker(Broadcast::Notice(ConnectorNotice::LossAccepted)));
            self.store.jobs.push(StoreJob::AcceptDegraded { answer });
            return;
        }
        if let Some(member) = &self.config.member
            && cluster.is_none()
        {
            if request.is_of_boards() {
                return member
                    .commands
                    .push(MemberCommand::Boards { request, answer: admin::replier(answer) });
            }
            if request == AdminRequest::Status {
                let main = self.inbox();
                let asked =
                    move |cluster| main.push(ShellEvent::Status { cluster: Box::new(cluster), answer });
                return member.commands.push(MemberCommand::Status(Box::new(asked)));
            }
            if request.only_reads() {
                return self.confirm(now, None, DeferredLeaderAction::Admin { request, answer });
            }
        }
        self.ask_workers(now, request, answer, cluster);
    }

    pub(super) fn ask_workers(
        &mut self,
        now: Instant,
        request: AdminRequest,
        answer: smol::channel::Sender<AdminAnswer>,
        cluster: Option<ClusterStatus>,
    ) {
        if let Some(usage) = &self.usage {
            usage.on_request(&request);
        }
        self.admin_requests_sent += 1;
        let number = self.admin_requests_sent;
        let asked = request.workers(Placement::new(self.worker_count()));
        let answers_due = asked.len();
        for worker in asked {
            let input = WorkerInput::Admin { request: number, admin_request: request.clone() };
            self.deliver(now, RoutedInput::Worker(worker, input));
        }
        let answers = BTreeMap::new();
        self.admin_requests.insert(
            number,
            PendingAdminRequest { request, answers, answers_due, answer, cluster, commit_failure: None },
        );
    }

    /// If commits are failing, tells the workers to answer pending read-only admin requests without waiting
    /// for a commit.
    pub(super) fn hurry_admin_requests(&mut self, now: Instant) {
        let Some(failure) = self.engine.coordinator.write_blocked().map(str::to_owned) else { return };
        let placement = Placement::new(self.worker_count());
        let mut hurried = Vec::new();
        for (&number, PendingAdminRequest { request, commit_failure, .. }) in &mut self.admin_requests {
            if commit_failure.is_none() && request.may_show_uncommitted() {
                *commit_failure = Some(failure.clone());
                hurried.extend(request.workers(placement).into_iter().map(|worker| (worker, number)));
            }
        }
        for (worker, request) in hurried {
            self.deliver(now, RoutedInput::Worker(worker, WorkerInput::AnswerNow { request }));
        }
        self.drain(now);
    }

    pub(super) fn on_answer(&mut self, worker: WorkerIndex, number: u64, reply: AdminReply) {
        let Some(pending) = self.admin_requests.get_mut(&number) else {
            return;
        };
        pending.answers.insert(worker.0, reply);
        if pending.answers.len() < pending.answers_due {
            return;
        }

        let Some(PendingAdminRequest { request, answers, answer, cluster, commit_failure, .. }) =
            self.admin_requests.remove(&number)
        else {
            return;
        };
        let replies = answers.into_values();
        if request != AdminRequest::Status {
            let reply = request.merge(replies.collect());
            return self.config.journal.complete(request, reply, commit_failure, answer);
        }

        let mut status = Status { node: self.host_status(cluster), workers: Vec::new() };
        for (worker, reply) in replies.enumerate() {
            status.workers.push(match reply {
                AdminReply::Status(status) => *status,
                AdminReply::Error { text } => {
                    WorkerStatus { worker, error: Some(text), ..WorkerStatus::default() }
                }
                _ => unreachable!("a worker returns its status or an error"),
            });
        }
        status.share_connections();
        self.config.dev_use.hide_lost_sessions(&mut status);
        status.node.reload_error =
            self.config.data.as_ref().and_then(|data| self.config.dev_use.reload_error(data));
        status.node.degraded = status.node.degraded.take().or_else(|| status.gap().cloned());

        // The client may have disconnected.
        let _gone = answer.try_send(AdminAnswer::Status(Box::new(status)));
    }

    fn host_status(&self, cluster: Option<ClusterStatus>) -> HostStatus {
        let mut status = HostStatus {
            serving: self.start.is_serving() && self.stop_deadline.is_none(),
            cluster,
            control: Some(self.engine.coordinator.status()),
            runtime_ms: self.clock.now().as_millis(),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            outgoing_bytes: self.network.outgoing_bytes() as u64,
            connections_closed_for_not_reading: self.network.closed_for_not_reading,
            former_sessions: self.session_cleanup.status(),
            http: self.programs.client.status(),
            page: self.page_address,
            search_reached_ms: self.config.journal.search_reached_ms(),
            programs: self.programs.status(),
            replicas: self.programs.replica_status(),
            journal: self.config.journal.status(),
            events: self.alarms.counts().iter().map(|(&kind, &count)| (kind.to_string(), count)).collect(),
            certificates: self.config.certificates.status(),
            ..common_status(&self.config.host_status, &self.config.snapshots, self.config.compute.as_ref())
        };
        if let Some(usage) = &self.usage {
            usage.add_status(&mut status);
        }
        self.drivers.iter().for_each(|driver| driver.add_status(&mut status));
        status
    }
}

/// The part of the status that an active board and a standby have in common.
pub(crate) fn common_status(
    host_status: &HostStatus,
    source: &SnapshotSource,
    compute: Option<&ComputeHandle>,
) -> HostStatus {
    let store = source
        .store
        .summary
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .as_ref()
        .map(|status| summary(status, &source.store));
    let degraded = store.as_ref().and_then(|store| store.degraded.clone());
    let compute = compute.map(ComputeHandle::status);
    HostStatus { store, degraded, compute, snapshots: source.kept.status(), ..host_status.clone() }
}

fn summary(status: &StoreStatus, store: &StoreHandle) -> StoreSummary {
    StoreSummary {
        bytes_written: status.bytes_written,
        counted_ms: u64::try_from(store.opened.elapsed().as_millis()).unwrap_or(u64::MAX),
        syncs: status.syncs,
        recent: store.count_writes(status),
        segments: status.segments,
        spares: status.spares,
        log_bytes: status.log_bytes,
        epoch: status.epoch.0,
        folded: status.folded.0,
        write_blocked: status.write_blocked.as_ref().map(|(_, text)| text.clone()),
        degraded: status.lost(),
        needs_copy: status.needs_copy.clone(),
    }
}
