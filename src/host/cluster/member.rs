//! The member thread: the shell around a board's [`Member`].
//!
//! ```text
//!  thread 0 ── the node's store commands ──────▶ ┌────────┐ ── writes, folds ──▶ the store's thread
//!           ◀── committed · leads · confirmed ── │ Member │ ◀────── answers ────
//!                                                └── links ⇄ other boards
//! ```
//! A function may block thread 0 for seconds, and a disk may block the store's thread. Heartbeats and
//! election timeouts wait for neither.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use embassy_time::{Duration as Ticks, Instant};
use fogfun_cluster::scheduler::io::ComputeInput;
use fogfun_cluster::{
    BoardId, Frame, Member, MemberInput, MemberOutput, MissingMemberWatch, OperatorNotice, RaftEvent,
    RaftInput, ReplicatedOutput,
};
use fogfun_core::admin::status::ClusterStatus;
use fogfun_core::admin::{AdminReply, AdminRequest, AlarmKind};
use fogfun_core::compute::message::SchedulerMessage as ComputeMessage;
use fogfun_core::support::ClusterCapabilities;
use fogfun_process::clock::{monotonic_micros, now, wall_ms};
use fogfun_process::inbox::Inbox;
use fogfun_store::StoreStatus;
pub use names::BoardNames;
pub use support::StoredCapabilities;
use view::StatusView;

use super::copy::{CopierInput, CopyOutput};
use super::links::{LinkEvent, PeerLinks};
use super::reexec::{keep_failure, keep_served, keep_takeovers};
use super::routes::BoardAddresses;
use crate::debug_log;

mod admission;
mod boards;
mod elections;
mod names;
pub mod rescue;
mod support;
mod view;

/// An input that another thread sends to the member thread, which runs this board's cluster protocols.
pub enum MemberCommand {
    Member(MemberInput),
    Copier(CopyOutput),
    /// Sends messages of the compute thread, each to one board or to all.
    Compute(Vec<(Option<BoardId>, ComputeMessage)>),
    /// Requests the cluster's part of `status`.
    Status(Box<dyn FnOnce(ClusterStatus) + Send>),
    /// An admin request that [changes the members](AdminRequest::is_of_boards).
    Boards {
        request: AdminRequest,
        answer: Box<dyn FnOnce(AdminReply) + Send>,
    },
    /// Before `cluster recover`, checks whether the other boards have shown signs of life since `watch`
    /// began. Begins a watch if it is `None`. An error in `answer` says why recovery is refused.
    WatchForLife {
        watch: Option<MissingMemberWatch>,
        answer: SyncSender<Result<MissingMemberWatch, String>>,
    },
    /// The node is stopping. If it loses the leadership during the stop, the process must not restart.
    Stop,
}

/// The inbox of the member's thread.
pub trait MemberInbox {
    fn input(&self, input: impl Into<MemberInput>);
}

impl MemberInbox for Inbox<MemberCommand> {
    fn input(&self, input: impl Into<MemberInput>) {
        self.push(MemberCommand::Member(input.into()));
    }
}

/// An output of the member thread, which runs this board's cluster protocols, for another thread.
#[derive(Debug)]
pub enum MemberReport {
    /// An output of the `Member` state machine that is not sent to another board. If it asks for a restart,
    /// the process restarts right after this report.
    Member(MemberOutput),
    /// This board has lost the leadership while the node is stopping, so the process does not restart as it
    /// normally would. The node must not send anything more.
    Deposed,
    Copy(CopierInput),
    Compute(ComputeInput),
    /// An event to log for the operator.
    Alarm {
        kind: AlarmKind,
        text: String,
    },
    /// One line that says which board is active and which are unreachable, sent shortly after that changes.
    Summary(String),
    /// The addresses to which a follower forwards clients. Sent whenever they change, if the module has the
    /// MQTT listener or an HTTP port.
    Routes(BoardAddresses),
    /// The features and size limits that all members support. Sent when they change, and before this board
    /// becomes the leader.
    Support(ClusterCapabilities),
    /// The free space that the leader and a majority have.
    DiskFree {
        bytes: u64,
    },
}

/// The member thread's channels to the other threads, and the data that it needs from them.
pub struct MemberWiring {
    pub inbox: Arc<Inbox<MemberCommand>>,
    pub emit: Box<dyn Fn(MemberReport) + Send>,
    /// Re-executes the process from this thread, and logs the given reason.
    pub replace: Box<dyn Fn(&str) + Send>,
    /// The store's status after its last command.
    pub store: Arc<Mutex<Option<StoreStatus>>>,
    /// Directories with this board's former data, which was moved away because it no longer belongs to the
    /// cluster.
    pub set_aside: Vec<PathBuf>,
    pub names: BoardNames,
    pub support: StoredCapabilities,
}

pub struct MemberThread {
    member: Member,
    links: PeerLinks,
    wiring: MemberWiring,
    is_stopping: bool,
    /// The last reported line that says which board is active and which are unreachable.
    summary: String,
    summary_due: Option<Instant>,
    /// The routes for forwarding clients to the leader that were last reported, and whether they may have
    /// changed since.
    routes: BoardAddresses,
    are_routes_stale: bool,
    /// The free space that the workers know of.
    reported_free_bytes: Option<u64>,
    /// The term and the leader that the debug log has named last.
    logged_leadership: Option<(u64, Option<BoardId>)>,
}

impl MemberThread {
    pub fn new(member: Member, links: PeerLinks, wiring: MemberWiring) -> Self {
        Self {
            member,
            links,
            wiring,
            is_stopping: false,
            summary: String::new(),
            summary_due: None,
            routes: BoardAddresses::default(),
            are_routes_stale: false,
            reported_free_bytes: None,
            logged_leadership: None,
        }
    }

    /// Runs the member thread's event loop. Returns when the process may exit.
    pub fn run(mut self) {
        let mut commands = VecDeque::new();
        self.drain();
        self.summarise_soon();

        while !self.member.has_ended(now()) {
            let is_called = self.wiring.inbox.is_ready(self.links.waker());
            let due = self.member.poll_timeout().min(self.summary_due.unwrap_or(Instant::MAX));
            let wait_us = if is_called { 0 } else { due.as_micros().saturating_sub(monotonic_micros()) };
            self.links.turn(Some(Duration::from_micros(wait_us)));

            while let Some(event) = self.links.poll_event() {
                self.on_link(event);
            }
            self.wiring.inbox.take(&mut commands);
            commands.drain(..).for_each(|order| self.on_order(order));

            if self.member.table().poll_timeout() <= now() {
                let twins = self.view().twins_in_reach();
                self.handle(MemberInput::Twins(twins));
                let admission = self.view().own_admission();
                self.handle(MemberInput::Admission(admission));
            }
            if self.member.poll_timeout() <= now() {
                let store = || self.wiring.store.lock().unwrap_or_else(PoisonError::into_inner).clone();
                self.member.handle_timeout(now(), wall_ms(), store);
                self.drain();
            }

            self.report_free_space();
            if std::mem::take(&mut self.are_routes_stale) {
                self.report_routes();
            }
            if self.summary_due.take_if(|due| *due <= now()).is_some() {
                self.remember_names();
                if self.update_support() {
                    self.emit(MemberReport::Support(self.wiring.support.get()));
                }
                let text = self.view().summary();
                if text != self.summary {
                    self.summary.clone_from(&text);
                    self.emit(MemberReport::Summary(text));
                }
            }
        }

        self.links.shut_down();
    }

    /// Schedules an update of the line that says which board is active. The delay keeps brief states, like an
    /// election, out of the log. The forwarding routes depend on the same facts, and are updated in this loop
    /// iteration.
    fn summarise_soon(&mut self) {
        self.summary_due.get_or_insert_with(|| now() + SETTLING_TIME);
        self.are_routes_stale = self.member.about().has_ports();
    }

    fn report_routes(&mut self) {
        let routes = self.view().routes();
        if routes != self.routes {
            self.routes = routes.clone();
            self.emit(MemberReport::Routes(routes));
        }
    }

    fn report_free_space(&mut self) {
        let free_bytes = self.member.least_free_bytes().map(|(bytes, _)| bytes);
        if std::mem::replace(&mut self.reported_free_bytes, free_bytes) != free_bytes
            && let Some(bytes) = free_bytes
        {
            self.emit(MemberReport::DiskFree { bytes });
        }
    }

    /// Recomputes the features and size limits that all members support. Returns whether they have changed.
    fn update_support(&mut self) -> bool {
        let Some(status) = self.member.membership().status() else { return false };
        let last = &mut self.wiring.support;
        last.replace(self.member.table().support(&status.members, last.get()))
    }

    fn remember_names(&mut self) {
        let names = self.view().known_names();
        self.wiring.names.replace(names);
    }

    fn on_link(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Alarm { kind, text } => self.emit(MemberReport::Alarm { kind, text }),
            LinkEvent::ShutOut { why } => self.handle(MemberInput::ShutOut { why }),
            LinkEvent::Opened { board } => {
                self.summarise_soon();
                self.handle(RaftInput::Opened { board: BoardId(board) });
                self.remember_names();
            }
            LinkEvent::Closed { board } => {
                log::debug!("election: the link to {} has closed", self.view().name_of(BoardId(board)));
                self.summarise_soon();
                self.emit(MemberReport::Compute(ComputeInput::Closed { board: BoardId(board) }));
                self.handle(RaftInput::Closed { board: BoardId(board) });
            }
            LinkEvent::Heard { board } => self.handle(RaftInput::Heard { board: BoardId(board) }),
            LinkEvent::Frame { board, frame } => self.on_frame(BoardId(board), &frame),
        }
    }

    fn on_frame(&mut self, from: BoardId, bytes: &Bytes) {
        match Frame::decode(bytes) {
            Ok(None) => {}
            Ok(Some(Frame::Copy(_) | Frame::Compute(_))) | Err(_)
                if !self.member.membership().hears(from) => {}
            Ok(Some(Frame::Copy(frame))) => {
                self.emit(MemberReport::Copy(CopierInput::Frame { from: from.0, frame }))
            }
            Ok(Some(Frame::Compute(bytes))) => {
                if let Some(message) = ComputeMessage::decode(&bytes) {
                    self.emit(MemberReport::Compute(ComputeInput::Message { from, message }));
                }
            }
            Ok(Some(frame)) => {
                if !matches!(frame, Frame::Raft(_)) {
                    self.summarise_soon();
                }
                self.handle(MemberInput::Received { from, frame });
            }
            Err(error) => self.log(OperatorNotice::Malformed { from, why: error.to_string() }),
        }
    }

    fn on_order(&mut self, order: MemberCommand) {
        match order {
            MemberCommand::Member(input) => {
                self.is_stopping |= matches!(input, MemberInput::End);
                if let MemberInput::Room(room) = input {
                    // The workers need each measurement, because their backlogs have changed meanwhile.
                    self.reported_free_bytes = None;
                    if room.is_short != self.member.about().is_short_of_room.is_some() {
                        self.summarise_soon();
                    }
                }
                self.handle(input);
            }
            MemberCommand::Copier(CopyOutput::Send { board, bytes }) => {
                self.links.send(board, Frame::Copy(bytes.into()).encode());
            }
            MemberCommand::Copier(CopyOutput::Complete) => {
                self.handle(MemberInput::Copied { wall_ms: wall_ms() })
            }
            MemberCommand::Copier(CopyOutput::Failed { text }) => {
                self.emit(MemberReport::Alarm { kind: AlarmKind::CopyFailed, text })
            }
            MemberCommand::Compute(messages) => {
                for (to, message) in messages {
                    let mut bytes = Vec::new();
                    message.encode(&mut bytes);
                    self.send(to, &Frame::Compute(bytes.into()));
                }
            }
            MemberCommand::Status(answer) => answer(self.view().status(&self.wiring.set_aside)),
            MemberCommand::Boards { request, answer } => {
                answer(boards::change(&mut self.member, &self.links, &self.wiring.names, request));
                self.drain();
            }
            MemberCommand::WatchForLife { watch, answer } => {
                let watch = watch.unwrap_or_else(|| MissingMemberWatch::begin(now(), &self.member));
                let checked = boards::check_for_life(&self.member, &self.links, &self.wiring.names, &watch);
                let _watch_has_ended = answer.try_send(checked.map(|()| watch));
            }
            MemberCommand::Stop => self.is_stopping = true,
        }
    }

    fn handle(&mut self, input: impl Into<MemberInput>) {
        self.member.handle_input(now(), input.into());
        self.drain();
    }

    fn drain(&mut self) {
        if debug_log::is_on() {
            self.log_leader();
        }

        while let Some(output) = self.member.poll_output() {
            match output {
                MemberOutput::Send { to, frame } => {
                    if debug_log::is_on() {
                        self.log_vote(to, &frame);
                    }
                    self.send(Some(to), &frame);
                }
                MemberOutput::Broadcast(frame) => {
                    if let Frame::MemberList(list) = &frame
                        && list.is_founded
                    {
                        self.links.join(list.members.cluster);
                    }
                    self.summarise_soon();
                    self.send(None, &frame);
                }
                MemberOutput::Replicated(ReplicatedOutput::Raft(RaftEvent::Follows { .. })) => {
                    self.summarise_soon()
                }
                MemberOutput::Replicated(ReplicatedOutput::Raft(RaftEvent::Copy { from })) => {
                    self.emit(MemberReport::Copy(CopierInput::Begin { from: from.0 }));
                }
                MemberOutput::Leads { ref leader_context, .. } => {
                    self.summarise_soon();
                    self.update_support();
                    self.emit(MemberReport::Support(self.wiring.support.get()));
                    self.emit(MemberReport::Compute(ComputeInput::Lead { term: leader_context.term }));
                    self.emit(MemberReport::Member(output));
                    self.reported_free_bytes = None;
                }
                MemberOutput::Restart(ref restart) => {
                    let why = restart.to_string();
                    self.emit(MemberReport::Member(output));
                    if !self.is_stopping {
                        keep_served(&self.member.membership().served(now()));
                        keep_failure(self.member.failure());
                        keep_takeovers(self.member.takeovers(now()));
                        (self.wiring.replace)(&why);
                    }
                    self.emit(MemberReport::Deposed);
                }
                MemberOutput::Notice(notice) => self.log(notice),
                _ => self.emit(MemberReport::Member(output)),
            }
        }
    }

    /// Sends a frame to one board, or to all.
    fn send(&mut self, to: Option<BoardId>, frame: &Frame) {
        let frame = frame.encode();
        match to {
            Some(board) => self.links.send(board.0, frame),
            None => self.links.boards().into_iter().for_each(|board| self.links.send(board, frame.clone())),
        }
    }

    fn log(&self, notice: OperatorNotice) {
        let name = |board| self.view().name_of(board);
        match notice {
            OperatorNotice::Malformed { from, why } => {
                self.emit(MemberReport::Alarm {
                    kind: AlarmKind::MessageMalformed,
                    text: format!("{}: {why}", name(from)),
                });
            }
            OperatorNotice::HandsOver { to, why } => log::warn!("handing over to {}: {why}", name(to)),
            OperatorNotice::Repairs { from, damage, is_again } => {
                let advice =
                    if is_again { ". This is not the first repair today: replace the disk" } else { "" };
                let text = format!("{damage}; copying the state from {}{advice}", name(from));
                self.emit(MemberReport::Alarm { kind: AlarmKind::CopiesDiffer, text });
            }
            OperatorNotice::WaitsToStop { seconds } => {
                log::info!("waiting up to {seconds} s until the other boards can continue without this one");
            }
        }
    }

    fn view(&self) -> StatusView<'_> {
        StatusView::new(&self.member, &self.links, &self.wiring.names)
    }

    fn emit(&self, report: MemberReport) {
        (self.wiring.emit)(report);
    }
}

/// The delay between a change in the cluster and its summary in the log. It is long enough for all boards to
/// learn who leads.
const SETTLING_TIME: Ticks = Ticks::from_secs(1);

#[cfg(test)]
mod tests;
