//! The member thread: the shell around a board's [`Membership`].
//!
//! ```text
//!  thread 0 ── the node's store commands ──────▶ ┌────────────┐ ── writes, folds ──▶ the store's thread
//!           ◀── committed · leads · confirmed ── │ Membership │ ◀────── answers ────
//!                                                └── links ⇄ other boards
//! ```
//! A function may block thread 0 for seconds, and a disk may block the store's thread. Heartbeats and
//! election timeouts wait for neither.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use embassy_time::{Duration as Ticks, Instant};

use super::copy::{self, CopyJob};
use super::links::{LinkEvent, Links};
use super::replace::{keep_failure, keep_served};
use crate::admin::status::ClusterStatus;
use crate::admin::{AdminReply, AdminRequest};
use crate::cluster::fitness::Fitness;
use crate::cluster::founding::MemberList;
use crate::cluster::membership;
use crate::cluster::peer_info::{ComputeInfo, Fault, PeerInfo, Table};
use crate::cluster::reach::Reach;
use crate::cluster::repair::{Repair, Repairs};
use crate::cluster::{
    BoardId, Handoff, MemberStart, Membership, MembershipInput, MembershipOutput, Message, RaftEvent,
    RaftInput, ReplicatedInput, ReplicatedOutput,
};
use crate::compute::io::ComputeInput;
use crate::compute::message::Message as ComputeMessage;
use crate::host::process::clock::{monotonic_micros, wall_ms};
use crate::host::process::inbox::Inbox;
use crate::store::StoreStatus;
use crate::worker::Suspect;
use crate::worker::io::SessionIndex;
use leaving::Leaving;

/// An input from another thread.
pub enum Order {
    Replicated(ReplicatedInput),
    /// An MQTT session of this board's node has reached its broker, or lost it.
    Session {
        session: SessionIndex,
        is_reached: bool,
    },
    /// The answer to [`MemberOutput::ProbeBrokers`]: the number of sessions whose broker accepts this board.
    Probed {
        asked_ms: u64,
        sessions: usize,
    },
    /// The answer to [`MemberOutput::Probe`]: the brokers and endpoints that this board cannot use.
    Unreachable(Vec<Fault>),
    /// The obstacles that this board's programs and calls show.
    Seen(Vec<Fault>),
    /// The fingerprints of this board's binary and programs.
    Code(Vec<(String, u64)>),
    Copier(copy::CopyOutput),
    /// Sends messages of the compute thread, each to one board or to all.
    Compute(Vec<(Option<BoardId>, ComputeMessage)>),
    /// The load of this board's helpers, for the gossip.
    Load(ComputeInfo),
    /// Requests the cluster's part of `status`.
    Status(Box<dyn FnOnce(ClusterStatus) + Send>),
    /// An admin request that [changes the members](AdminRequest::is_of_boards).
    Boards {
        question: AdminRequest,
        answer: Box<dyn FnOnce(AdminReply) + Send>,
    },
    /// The node is stopping. If it loses the leadership meanwhile, the process must not restart.
    Stop,
    /// The process was asked to stop. [`MemberOutput::MayStop`] follows once the others can continue without
    /// it.
    Leave,
    /// The process is exiting. A leader hands over if another board can take over soon.
    End,
}

/// An output for another thread.
#[derive(Debug)]
pub enum MemberOutput {
    /// A command for the store, or an answer or request for the node.
    Replicated(ReplicatedOutput),
    /// This board leads. Build node and workers from the entries through `up_to`.
    Leads {
        up_to: u64,
        handoff: Handoff,
        /// The messages on which other boards have crashed.
        suspects: Vec<Suspect>,
        /// Whether another board was active a moment ago.
        is_takeover: bool,
    },
    /// The leadership is over. The node must not send anything more.
    Deposed,
    /// The answer to [`Order::Leave`].
    MayStop,
    /// Founding the cluster failed on this board. The process must exit; a restart tries again.
    Failed { text: String },
    /// Probe the module's brokers, and answer with [`Order::Probed`].
    ProbeBrokers { asked_ms: u64 },
    /// Probe the module's endpoints, and its brokers if asked. Answer with [`Order::Unreachable`].
    Probe { with_brokers: bool },
    /// A job for the copier.
    Copy(CopyJob),
    /// An input for the compute thread.
    Compute(ComputeInput),
    /// An event to log for the operator.
    Happened { kind: &'static str, text: String },
    /// A summary of which board serves and which are away, sent shortly after it changes.
    Summary { text: String },
    /// Another board has served for a while, so it has survived the messages on which this one crashed.
    SuspectsCleared,
    /// The copy that repairs this board's base is complete. Record it for the next process.
    Repaired(Repairs),
    /// The leader's runtime time, as this follower knows it. Sent at each round of gossip.
    Runtime { cluster: u64, runtime: Instant },
    /// A newer branch has superseded this board's. Keep its data, but never serve it again.
    LeftBehind { text: String },
    /// The next start must set this board's data aside, and join the others as a new board.
    GivesWay { text: String },
    /// The next start may use this board's state, unless another board is running with it.
    LooksAgain,
}

/// The operator's options, and what earlier processes have recorded.
pub struct Settings {
    pub membership: membership::Settings,
    /// The last [`MemberOutput::Repaired`].
    pub repairs: Repairs,
    /// How the functions failed when the previous process led.
    pub failure: Option<String>,
    /// Directories with data that was set aside.
    pub set_aside: Vec<PathBuf>,
    /// The part of this board's gossip that is known at startup.
    pub about: PeerInfo,
    /// The store's status after its last command.
    pub store: StoreSummary,
    /// The number of MQTT sessions in the module.
    pub sessions: usize,
}

type StoreSummary = Arc<Mutex<Option<StoreStatus>>>;

pub struct MemberThread {
    links: Links,
    inbox: Arc<Inbox<Order>>,
    emit: Box<dyn Fn(MemberOutput) + Send>,
    /// Re-executes the process from this thread, and logs the given reason.
    replace: Box<dyn Fn(&str) + Send>,
    is_stopping: bool,
    membership: Membership,
    about: PeerInfo,
    store: StoreSummary,
    /// The gossip table.
    table: Table,
    reach: Reach,
    fitness: Fitness,
    repair: Repair,
    set_aside: Vec<PathBuf>,
    /// When the leader will have served long enough to clear the other boards' suspects.
    clear_suspects_at: Option<Instant>,
    /// When this board last knew that another one leads.
    followed_at: Option<Instant>,
    /// The last summary of which board serves and which are away.
    summary: String,
    look_at: Option<Instant>,
    /// Set by [`Order::End`]: how long this thread waits for another board to take over.
    ends_at: Option<Instant>,
    leaving: Leaving,
}

impl MemberThread {
    pub fn new(
        links: Links,
        inbox: Arc<Inbox<Order>>,
        start: MemberStart,
        settings: Settings,
        emit: Box<dyn Fn(MemberOutput) + Send>,
        replace: Box<dyn Fn(&str) + Send>,
    ) -> Self {
        let Settings { membership, repairs, failure, set_aside, about, store, sessions } = settings;
        let table = Table::new(now(), start.raft.id, wall_ms(), about.clone());
        Self {
            links,
            inbox,
            emit,
            replace,
            is_stopping: false,
            membership: Membership::new(now(), start, membership),
            about,
            store,
            table,
            reach: Reach::new(sessions),
            fitness: Fitness::new(now(), failure),
            repair: Repair::new(repairs),
            set_aside,
            clear_suspects_at: None,
            followed_at: None,
            summary: String::new(),
            look_at: None,
            ends_at: None,
            leaving: Leaving::default(),
        }
    }

    /// Returns when the process may exit.
    pub fn run(mut self) {
        let mut orders = VecDeque::new();
        self.drain();
        self.look_soon();
        while !self.is_over() {
            let is_called = self.inbox.is_ready(self.links.waker());
            let wait_max = if is_called { Some(Duration::ZERO) } else { self.wait_max() };
            self.links.turn(wait_max);
            while let Some(event) = self.links.poll_event() {
                self.on_link(event);
                self.drain();
            }
            self.inbox.take(&mut orders);
            for order in orders.drain(..) {
                self.on_order(order);
                self.drain();
            }
            if self.membership.poll_timeout().is_some_and(|due| due <= now()) {
                self.membership.handle_timeout(now());
                self.drain();
            }
            if self.clear_suspects_at.take_if(|due| *due <= now()).is_some() {
                self.clear_suspect();
            }
            if self.table.poll_timeout() <= now() {
                self.gossip();
            }
            if self.membership.leader().is_some_and(|leader| leader != self.own()) {
                self.followed_at = Some(now());
            }
            self.leave_if_possible();
            if self.look_at.take_if(|due| *due <= now()).is_some() {
                let disagree = self.of_other_number().map(|why| format!("no board is active: {why}"));
                let text = disagree.unwrap_or_else(|| self.words());
                if text != self.summary {
                    self.summary.clone_from(&text);
                    (self.emit)(MemberOutput::Summary { text });
                }
            }
        }
        self.links.shut_down();
    }

    fn is_over(&self) -> bool {
        self.ends_at.is_some_and(|at| at <= now() || self.membership.leader() != Some(self.own()))
    }

    /// Schedules an update of the summary. The delay keeps brief states, like an election, out of the log.
    fn look_soon(&mut self) {
        self.look_at.get_or_insert_with(|| now() + SETTLING_TIME);
    }

    fn wait_max(&self) -> Option<Duration> {
        let due = [
            self.membership.poll_timeout(),
            self.look_at,
            self.clear_suspects_at,
            self.ends_at,
            self.leaving.due(),
        ];
        let due = due.into_iter().flatten().min().unwrap_or(Instant::MAX).min(self.table.poll_timeout());
        Some(Duration::from_micros(due.as_micros().saturating_sub(monotonic_micros())))
    }

    fn on_link(&mut self, event: LinkEvent) {
        let input = match event {
            LinkEvent::Trouble { kind, text } => return (self.emit)(MemberOutput::Happened { kind, text }),
            LinkEvent::Opened { board } => {
                let board = BoardId(board);
                self.look_soon();
                self.handle_replicated(RaftInput::Opened { board }.into());
                // The member list must be the first frame on a link.
                self.drain();
                self.leaving.handle_opened(board);
                self.say_leaving();
                self.table.handle_opened(board);
                return self.send_gossip();
            }
            LinkEvent::Closed { board } => {
                self.look_soon();
                (self.emit)(MemberOutput::Compute(ComputeInput::Closed { board: BoardId(board) }));
                self.handle_replicated(RaftInput::Closed { board: BoardId(board) }.into());
                return self.note_fitter();
            }
            LinkEvent::Heard { board } => RaftInput::Heard { board: BoardId(board) }.into(),
            LinkEvent::Frame { board, frame } => return self.on_frame(BoardId(board), frame),
        };
        self.handle_replicated(input);
    }

    fn handle_replicated(&mut self, input: ReplicatedInput) {
        self.membership.handle_input(now(), MembershipInput::Member(input));
    }

    fn on_frame(&mut self, from: BoardId, frame: Bytes) {
        let Some((&kind, rest)) = frame.split_first() else { return };
        let rest = frame.slice_ref(rest);
        if kind != MEMBER_LIST && !self.membership.hears(from) {
            return;
        }
        let input = match kind {
            MEMBER_LIST => {
                self.look_soon();
                MemberList::decode(&rest).map(|member_list| MembershipInput::MemberList { from, member_list })
            }
            JOIN => Some(MembershipInput::Join { from }),
            MESSAGE => match Message::decode(rest) {
                Ok(message) => Some(MembershipInput::Member(RaftInput::Message { from, message }.into())),
                Err(error) => {
                    let text = format!("{}: {error}", self.name_of(from));
                    return (self.emit)(MemberOutput::Happened { kind: "message-malformed", text });
                }
            },
            GOSSIP => return self.on_gossip(from, &rest),
            LEAVE => {
                self.leaving.handle_leave(from);
                return self.note_fitter();
            }
            COPY => return (self.emit)(MemberOutput::Copy(CopyJob::Frame { from: from.0, frame: rest })),
            COMPUTE => {
                let input =
                    ComputeMessage::decode(&rest).map(|message| ComputeInput::Message { from, message });
                return input.into_iter().for_each(|input| (self.emit)(MemberOutput::Compute(input)));
            }
            // Ignore a frame of a newer version.
            _ => None,
        };
        input.into_iter().for_each(|input| self.membership.handle_input(now(), input));
    }

    fn on_order(&mut self, order: Order) {
        let input = match order {
            Order::Replicated(input) => {
                if matches!(input, ReplicatedInput::Built) {
                    self.reach.handle_built(now());
                    self.fitness.handle_built();
                }
                input
            }
            Order::Session { session, is_reached } => {
                return self.reach.handle_session(now(), session.0, is_reached);
            }
            Order::Probed { asked_ms, sessions } => return self.reach.handle_probed(asked_ms, sessions),
            Order::Unreachable(obstacles) => return self.fitness.handle_probed(now(), obstacles),
            Order::Seen(obstacles) => return self.fitness.handle_seen(obstacles),
            Order::Code(code) => return self.about.code = Some(code),
            Order::Copier(output) => return self.on_copier(output),
            Order::Compute(messages) => {
                return messages.iter().for_each(|(to, it)| self.send_compute(*to, it));
            }
            Order::Load(load) => return self.about.compute = Some(load),
            Order::Status(answer) => return answer(self.status()),
            Order::Leave => return self.begin_to_leave(),
            Order::Boards { question, answer } => {
                return answer(match self.change_boards(question) {
                    Ok(count) => AdminReply::Done { count },
                    Err(text) => AdminReply::Error { text },
                });
            }
            Order::Stop => {
                self.is_stopping = true;
                return;
            }
            Order::End => {
                self.is_stopping = true;
                self.ends_at = Some(now() + HAND_OVER_TIME_MAX);
                RaftInput::HandOver.into()
            }
        };
        self.handle_replicated(input);
    }

    fn send_compute(&mut self, to: Option<BoardId>, message: &ComputeMessage) {
        let mut frame = vec![COMPUTE];
        message.encode(&mut frame);
        let frame = Bytes::from(frame);
        match to {
            Some(board) => self.links.send(board.0, frame),
            None => self.links.boards().into_iter().for_each(|board| self.links.send(board, frame.clone())),
        }
    }

    fn on_copier(&mut self, output: copy::CopyOutput) {
        match output {
            copy::CopyOutput::Send { board, bytes } => self.links.send(board, frame(COPY, &bytes)),
            copy::CopyOutput::Complete => {
                if let Some(repairs) = self.repair.handle_copied(wall_ms()) {
                    (self.emit)(MemberOutput::Repaired(repairs));
                }
                keep_failure(self.fitness.failure());
                (self.replace)("this board has copied another board's state");
            }
            copy::CopyOutput::Failed { text } => {
                (self.emit)(MemberOutput::Happened { kind: "copy-failed", text })
            }
        }
    }

    fn drain(&mut self) {
        while let Some(output) = self.membership.poll_output() {
            match output {
                MembershipOutput::Member(output) => self.on_member(output),
                MembershipOutput::MemberList(member_list) => self.broadcast_member_list(&member_list),
                MembershipOutput::Join { to } => self.links.send(to.0, frame(JOIN, &[])),
                MembershipOutput::NotFounded { why } => (self.emit)(MemberOutput::Failed { text: why }),
                MembershipOutput::LeftBehind { why } => {
                    (self.emit)(MemberOutput::LeftBehind { text: why.clone() });
                    self.depose(&why);
                }
                MembershipOutput::GivesWay { why } => {
                    (self.emit)(MemberOutput::GivesWay { text: why.clone() });
                    self.depose(&why);
                }
                MembershipOutput::LooksAgain => {
                    (self.emit)(MemberOutput::LooksAgain);
                    self.depose("no other board has this board's state any more");
                }
            }
        }
    }

    fn on_member(&mut self, output: ReplicatedOutput) {
        let output = match output {
            ReplicatedOutput::Raft(RaftEvent::Send { to, message }) => {
                return self.links.send(to.0, frame(MESSAGE, &message.encode()));
            }
            ReplicatedOutput::Leads { up_to, handoff } => {
                self.on_other_leader();
                (self.emit)(MemberOutput::Compute(ComputeInput::Lead { term: handoff.term }));
                let is_takeover = self.followed_at.is_some_and(|at| now() < at + TAKEOVER_TIME_MAX);
                MemberOutput::Leads {
                    up_to,
                    handoff,
                    suspects: peer_info::suspects(&self.table),
                    is_takeover,
                }
            }
            ReplicatedOutput::Deposed => return self.depose("this board is no longer active"),
            ReplicatedOutput::Raft(RaftEvent::Follows { .. }) => return self.on_other_leader(),
            ReplicatedOutput::Raft(RaftEvent::Copy { from, is_contradicted: false }) => {
                MemberOutput::Copy(CopyJob::Begin { from: from.0 })
            }
            ReplicatedOutput::Raft(RaftEvent::Copy { from, .. }) => {
                let name = self.name_of(from);
                let text = format!(
                    "{name} contradicts data committed here: restart this board with an empty data directory"
                );
                MemberOutput::Happened { kind: "copy-needed", text }
            }
            output => MemberOutput::Replicated(output),
        };
        (self.emit)(output);
    }

    fn on_other_leader(&mut self) {
        self.clear_suspects_soon();
        self.look_soon();
    }

    /// Silences the node by re-executing the process, unless the process is stopping.
    fn depose(&self, why: &str) {
        if !self.is_stopping {
            keep_served(&self.membership.served(now()));
            keep_failure(self.fitness.failure());
            (self.replace)(why);
        }
        (self.emit)(MemberOutput::Deposed);
    }

    /// Sends the member list to all connected boards.
    fn broadcast_member_list(&mut self, member_list: &MemberList) {
        if member_list.is_founded {
            self.links.join(member_list.members.cluster);
        }
        self.look_soon();
        let frame = frame(MEMBER_LIST, &member_list.encode());
        for board in self.links.boards() {
            self.links.send(board, frame.clone());
        }
    }
}

/// The monotonic clock, which elections need.
fn now() -> Instant {
    Instant::from_micros(monotonic_micros())
}

/// Builds a frame, whose first byte is its kind.
fn frame(kind: u8, rest: &[u8]) -> Bytes {
    [&[kind], rest].concat().into()
}

/// A [`MemberList`].
const MEMBER_LIST: u8 = 0;
/// A [`Message`].
const MESSAGE: u8 = 1;
/// Rows of the [gossip table](Table).
const GOSSIP: u8 = 5;
/// The sender asks to join.
const JOIN: u8 = 3;
/// The sender was asked to stop.
const LEAVE: u8 = 4;
/// A message between copiers.
const COPY: u8 = 2;
/// A [`ComputeMessage`].
const COMPUTE: u8 = 6;
/// Long enough for all boards to know the leader.
const SETTLING_TIME: Ticks = Ticks::from_secs(1);
/// A longer time without a leader is an outage, in which a broker may have crashed and restarted unnoticed.
const TAKEOVER_TIME_MAX: Ticks = Ticks::from_secs(5);
/// How long an exiting leader waits for another board to take over.
const HAND_OVER_TIME_MAX: Ticks = Ticks::from_secs(2);

mod boards;
mod faults;
mod leaving;
mod peer_info;
mod reach;
pub mod rescue;
mod words;

#[cfg(test)]
mod tests;
