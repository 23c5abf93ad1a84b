//! Planted mistakes in a cluster: they alter a member's inputs and outputs as a bug in it would.

use embassy_time::Duration;
use fogfun_cluster::founding::MemberList;
use fogfun_cluster::members::MembershipRelation;
use fogfun_cluster::message::Rpc;
use fogfun_cluster::{
    Frame, MemberInput, MemberOutput, MemberStart, RaftMessage, ReplicatedInput, ReplicatedOutput,
    RestartReason,
};
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_store::{BaseWriter, LogFill, StoreCommand, StoreEvent, TermAndVote};
use fogfun_worker::io::WorkerInput;

use super::Simulation;
use super::event::{BoardEvent, BoardIndex};
use super::planted_mistakes::{ListenerMistake, PlantedMistake};

impl Simulation {
    /// Alters the state that a member reads at its start.
    pub(super) fn plant_in_start(&self, start: &mut MemberStart) {
        match self.plan.mistake {
            PlantedMistake::PositionWithoutTerm => start.raft.folded.position.term = 1,
            PlantedMistake::ForgetsLogEnd => start.raft.lost_end = None,
            PlantedMistake::VoteFreed => start.raft.term_and_vote = TermAndVote::default(),
            _ => {}
        }
    }

    /// Alters a store event on its way to the member. Returns `None` if the mistake drops it.
    pub(super) fn plant_in_disk(&mut self, index: BoardIndex, event: StoreEvent) -> Option<StoreEvent> {
        let board = &mut self.boards[index.0];
        match (self.plan.mistake, &event) {
            (PlantedMistake::SaysBeforeSync, StoreEvent::Appended { .. }) => return None,
            (
                PlantedMistake::PublishesOwnSync | PlantedMistake::AcksAlone,
                StoreEvent::Appended { synced, .. },
            ) => {
                let lead = board.member.as_ref().and_then(|member| member.lead);
                let has_all = |(_, covered)| covered + board.watch.waiting() as u64 <= *synced;
                if board.watch.waiting() > 0 && lead.is_some_and(has_all) {
                    match self.plan.mistake {
                        PlantedMistake::AcksAlone => self.report_records(index),
                        _ => self.report_committed(index),
                    }
                }
            }
            (_, StoreEvent::Folded { complete, .. }) => board.mistake_state.has_folded = *complete,
            _ => {}
        }
        Some(event)
    }

    /// Alters an input of a member. Returns `None` if the mistake drops it.
    pub(super) fn plant_in_member_input(
        &mut self,
        board: BoardIndex,
        mut input: MemberInput,
    ) -> Option<MemberInput> {
        match (self.plan.mistake, &mut input) {
            (
                PlantedMistake::RecoveredAndBack,
                MemberInput::Received { frame: Frame::MemberList(list), .. },
            ) if self.is_left(board, list) => {
                self.recovery.returning.remove(&board);
                return None;
            }
            (PlantedMistake::MistakeWins, MemberInput::Received { frame: Frame::MemberList(list), .. }) => {
                list.began_ago_ms = None
            }
            (PlantedMistake::ServesWithoutBroker, MemberInput::Probed { sessions, .. }) => *sessions = 0,
            (
                PlantedMistake::ServesWithoutBroker | PlantedMistake::ServesWithoutFunctions,
                MemberInput::Unreachable(obstacles),
            ) => obstacles.clear(),
            _ => {}
        }
        Some(input)
    }

    /// Alters an output of a member. Returns `None` if the mistake drops it.
    pub(super) fn plant_in_member(
        &mut self,
        board: BoardIndex,
        mut output: MemberOutput,
    ) -> Option<MemberOutput> {
        match (self.plan.mistake, &mut output) {
            (PlantedMistake::CommitsAsFollower, MemberOutput::Restart(RestartReason::Deposed)) => {
                self.report_committed(board);
                let event = BoardEvent::End { is_undisturbed: false };
                self.schedule_for(board, self.now + Duration::from_millis(100), event);
                return None;
            }
            (
                PlantedMistake::Listener(ListenerMistake::ServesWithoutMajority),
                MemberOutput::Restart(RestartReason::Deposed),
            ) => return None,
            (PlantedMistake::WaitsForEver, MemberOutput::Restart(RestartReason::Recheck)) => return None,
            (
                PlantedMistake::LateYes,
                MemberOutput::Send {
                    frame: Frame::Raft(RaftMessage { rpc: Rpc::AppendAck { round, .. }, .. }),
                    ..
                },
            ) => *round = u64::MAX,
            _ => {}
        }
        match output {
            MemberOutput::Replicated(output) => {
                self.plant_in_replicated(board, output).map(MemberOutput::Replicated)
            }
            _ => Some(output),
        }
    }

    fn plant_in_replicated(
        &mut self,
        board: BoardIndex,
        mut output: ReplicatedOutput,
    ) -> Option<ReplicatedOutput> {
        match (self.plan.mistake, &mut output) {
            (
                PlantedMistake::PublishesOwnSync,
                ReplicatedOutput::Coordinator(StoreEvent::Appended { .. }),
            ) => {
                return None;
            }
            (PlantedMistake::SaysBeforeSync, ReplicatedOutput::Store(StoreCommand::Write { .. })) => {
                let event = StoreEvent::Appended { synced: 0, log: LogFill::Room };
                self.schedule_for(board, self.now, BoardEvent::Member(ReplicatedInput::Store(event).into()));
            }
            (
                PlantedMistake::FoldsUncommitted,
                ReplicatedOutput::Store(StoreCommand::FoldUpTo { last: up_to }),
            ) => *up_to = u64::MAX,
            (
                PlantedMistake::PassesCheckpoint,
                ReplicatedOutput::Store(StoreCommand::FoldUpTo { last: up_to }),
            ) => {
                let status = self.boards[board.0]
                    .member
                    .as_ref()
                    .and_then(|cluster_machines| cluster_machines.membership().status());
                *up_to = status.map_or(*up_to, |status| status.committed);
            }
            (PlantedMistake::ChangesBase, ReplicatedOutput::Store(StoreCommand::FoldUpTo { .. }))
                if board == BoardIndex(0) =>
            {
                let mut base = self.boards[0].base.clone();
                if let Some((key, mut value)) = base.values().pop_first() {
                    value.push(0);
                    // If the disk fails here, the base stays unchanged.
                    let _fails = base.apply(&mut std::iter::once((&key[..], Some(&value[..]))), None);
                }
            }
            (
                PlantedMistake::FoldsBelowStart,
                ReplicatedOutput::Coordinator(StoreEvent::Folded { complete, .. }),
            ) => {
                *complete = self.boards[board.0].mistake_state.has_folded;
            }
            _ => {}
        }
        Some(output)
    }

    /// Whether this member list shows that the others have recovered without the board.
    fn is_left(&self, index: BoardIndex, member_list: &MemberList) -> bool {
        let member = self.boards[index.0]
            .member
            .as_ref()
            .and_then(|cluster_machines| cluster_machines.membership().member());
        member.is_some_and(|member| {
            member.members().relation(self.id_of(index), &member_list.members)
                == MembershipRelation::LeftBehind
        })
    }

    fn report_records(&mut self, board: BoardIndex) {
        for (worker, connector, record) in std::mem::take(&mut self.boards[board.0].mistake_state.records) {
            self.send_to_worker(board, worker, WorkerInput::Synced { connector, record });
        }
    }

    fn report_committed(&mut self, board: BoardIndex) {
        let event = StoreEvent::Appended { synced: u64::MAX, log: LogFill::Room };
        self.schedule_for(board, self.now, BoardEvent::Coordinator(CoordinatorInput::Store(event)));
    }
}
