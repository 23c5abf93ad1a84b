//! Passes the reports of the member thread on to the other threads. This runs on the member thread.

use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};

use fogfun_cluster::{MemberInput, MemberOutput, RaftEvent, ReplicatedOutput, RestartReason};
use fogfun_engine::RoutedInput;
use fogfun_process::inbox::Inbox;
use fogfun_process::notify::ServiceManager;
use fogfun_worker::io::Broadcast;

use super::BoardContext;
use crate::clock_file;
use crate::cluster::copy::{CopierInput, REPAIRED};
use crate::cluster::exclusion_markers::{self, GIVES_WAY, LEFT_BEHIND, TWIN};
use crate::cluster::member::MemberInbox;
use crate::cluster::member::{MemberCommand, MemberReport};
use crate::cluster::routes::HttpRoute;
use crate::compute::ComputeHandle;
use crate::connections::listener::relay::RelayState;
use crate::crash_markers::CrashMarkerFile;
use crate::event::ShellEvent;
use crate::node::aside;
use crate::node::prober::Prober;
use crate::node::start::EarlyServices;
use crate::node::threads::StoreJob;
use crate::node::wall_clock::WallClockReader;

pub(super) struct ReportRouter {
    data: PathBuf,
    main: Arc<Inbox<ShellEvent>>,
    commands: Arc<Inbox<MemberCommand>>,
    store_jobs: Arc<Inbox<StoreJob>>,
    /// The thread that copies LMDB bases between boards lives as long as this sender.
    copy_jobs: Sender<CopierInput>,
    compute: Option<ComputeHandle>,
    relay: Arc<RelayState>,
    set_http_routes: Box<dyn Fn(Vec<HttpRoute>) + Send>,
    prober: Arc<Prober>,
    markers: Arc<CrashMarkerFile>,
    supervisor: ServiceManager,
    clock_file: clock_file::ClockFileUpdater,
    /// Set if the module has schedules that follow the wall clock.
    wall_clock: Option<Mutex<WallClockReader>>,
}

impl ReportRouter {
    pub(super) fn new(
        board: &BoardContext,
        services: &EarlyServices,
        copy_jobs: Sender<CopierInput>,
    ) -> Self {
        let wall_clock = || Mutex::new(WallClockReader::new(Some(&board.data)));
        Self {
            data: board.data.clone(),
            main: Arc::clone(&services.inboxes.main),
            commands: Arc::clone(&board.commands),
            store_jobs: Arc::clone(&board.store.jobs),
            copy_jobs,
            compute: services.compute.clone(),
            relay: Arc::clone(&board.relay),
            set_http_routes: board.http_relay.route_setter(),
            prober: Prober::new(&board.application),
            markers: Arc::clone(&services.markers),
            supervisor: services.supervisor.clone(),
            clock_file: clock_file::ClockFileUpdater::new(&board.data),
            wall_clock: board.application.follows_clock().then(wall_clock),
        }
    }

    pub(super) fn route(&self, report: MemberReport) {
        match report {
            MemberReport::Member(output) => self.route_output(output),
            MemberReport::Deposed => {
                self.main.push(ShellEvent::Member(MemberOutput::Restart(RestartReason::Deposed)))
            }
            MemberReport::Copy(job) => drop(self.copy_jobs.send(job)),
            MemberReport::Compute(input) => {
                if let Some(compute) = &self.compute {
                    compute.push(input);
                }
            }
            MemberReport::Alarm { kind, text } => {
                self.main.push(ShellEvent::Alarm { kind, text: text.into() })
            }
            MemberReport::Routes(routes) => {
                (self.set_http_routes)(routes.http);
                self.relay.set_routes(routes.listener);
            }
            MemberReport::Support(support) => {
                self.main.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::Support(support))))
            }
            MemberReport::DiskFree { bytes } => {
                self.main.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::DiskFree { bytes })))
            }
            MemberReport::Summary(text) => {
                log::info!("{text}");
                self.supervisor.status(&text);
            }
        }
    }

    fn route_output(&self, output: MemberOutput) {
        match output {
            MemberOutput::Runtime { cluster, runtime } => {
                self.clock_file.follow(cluster, runtime);
                self.note_synchronisation();
            }
            MemberOutput::Replicated(ReplicatedOutput::Store(command)) => {
                self.store_jobs.push(StoreJob::Command(command));
            }
            MemberOutput::Replicated(ReplicatedOutput::Raft(RaftEvent::LogRepaired)) => {
                self.store_jobs.push(StoreJob::LogRepaired);
            }
            MemberOutput::Committed { index } => self.store_jobs.push(StoreJob::Committed { last: index }),
            MemberOutput::MayStop => self.main.push(ShellEvent::Stop),
            MemberOutput::ProbeBrokers { asked_ms } => {
                let commands = Arc::clone(&self.commands);
                let report = move |sessions| commands.input(MemberInput::Probed { asked_ms, sessions });
                self.prober.count_sessions(report);
            }
            MemberOutput::Probe { with_brokers } => {
                let commands = Arc::clone(&self.commands);
                let report = move |obstacles| commands.input(MemberInput::Unreachable(obstacles));
                self.prober.find_obstacles(with_brokers, report);
            }
            MemberOutput::Restart(restart) => note_restart(&self.data, restart),
            MemberOutput::SuspectsCleared => self.markers.clear_suspects(),
            output => self.main.push(ShellEvent::Member(output)),
        }
    }

    /// Records on a standby whether the wall clock is synchronised. The board needs that if it takes over
    /// after the time server has become unreachable.
    fn note_synchronisation(&self) {
        if let Some(Ok(mut reader)) = self.wall_clock.as_ref().map(Mutex::lock) {
            _ = reader.judge();
        }
    }
}

/// Writes or removes the marker files that tell the next start why this board restarted, and what to do with
/// its data.
fn note_restart(data: &Path, restart: RestartReason) {
    match restart {
        RestartReason::Deposed | RestartReason::Copied(None) => {}
        RestartReason::Copied(Some(it)) => {
            exclusion_markers::note(&data.join(REPAIRED), &format!("{} {}", it.at_ms, it.in_a_row))
        }
        RestartReason::LeftBehind(why) => exclusion_markers::note(&data.join(LEFT_BEHIND), &why),
        RestartReason::GivesWay(why) => exclusion_markers::note(&data.join(GIVES_WAY), &why),
        RestartReason::ShutOut(why) => exclusion_markers::note_twin(data, &why),
        RestartReason::Recheck => {
            for marker in [TWIN, LEFT_BEHIND] {
                let _may_be_missing = std::fs::remove_file(data.join(marker));
            }
        }
        RestartReason::GivesUp { entries } => aside::position(data, entries),
    }
}
