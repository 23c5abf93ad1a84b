//! Tests one member, whose peers the test plays.

use fogfun_store::{LogFill, TermAndVote};

use super::*;
use crate::founding::MemberList;
use crate::message::{RaftMessage, Rpc};
use crate::replicated::NewLeaderContext;
use crate::runtime::RuntimeClock;
use crate::{EntryPosition, FoldedPrefix, RaftStart};

/// Board 1, and the time.
struct Rig {
    member: Member,
    now: Instant,
}

impl Rig {
    /// Board 1 of the voters `1..=boards`, with links to `connected`.
    fn new(boards: u64, connected: &[u64]) -> Self {
        Self::with_base(boards, connected, 0)
    }

    fn with_base(boards: u64, connected: &[u64], base_reaches: u64) -> Self {
        let now = Instant::from_secs(1_000);
        let members = Members::new((1..=boards).map(BoardId));
        let membership = membership::MembershipSettings {
            boards: members.voters.len(),
            replace_after: Duration::from_secs(600),
            left_behind: None,
            brings: None,
            at_seconds: 0,
            served: Vec::new(),
        };
        let raft = RaftStart {
            id: BoardId(1),
            term_and_vote: TermAndVote { term: 1, vote: 0 },
            folded: FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members },
            entries: Vec::new(),
            lost_end: None,
            seed: 1,
        };
        let checkpoint_every = Duration::from_secs(600);
        let start = MemberStart {
            raft,
            log: LogFill::Room,
            checkpoint: None,
            checkpoint_every,
            committed: 0,
            base_reaches,
            write_blocked: None,
        };
        let settings = MemberSettings {
            membership,
            repairs: RepairHistory::default(),
            failure: None,
            takeovers: 0,
            about: PeerInfo::default(),
            sessions: 0,
            wall_ms: 0,
        };
        let mut rig = Self { member: Member::new(now, start, settings), now };
        for board in connected {
            rig.open(*board);
        }
        rig
    }

    fn input(&mut self, input: impl Into<MemberInput>) {
        self.now += Duration::from_millis(1);
        self.member.handle_input(self.now, input.into());
    }

    fn open(&mut self, board: u64) {
        self.input(RaftInput::Opened { board: BoardId(board) });
    }

    fn close(&mut self, board: u64) {
        self.input(RaftInput::Closed { board: BoardId(board) });
    }

    fn receive(&mut self, from: u64, frame: Frame) {
        self.input(MemberInput::Received { from: BoardId(from), frame });
    }

    fn receive_members(&mut self, from: u64, voters: &[u64]) {
        let members = Members::new(voters.iter().copied().map(BoardId));
        self.receive(from, Frame::MemberList(MemberList::new(members, true)));
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.member.poll_timeout() <= end {
            self.now = self.now.max(self.member.poll_timeout());
            self.member.handle_timeout(self.now, 0, || None);
        }
        self.now = end;
    }

    /// Board 2 leads in `term`, has committed entry 9, and says that board 3 has stored entry `synced`.
    fn heartbeat(&mut self, term: u64, synced: u64) {
        let rpc = Rpc::AppendEntries {
            previous: EntryPosition { term: 1, index: 1 },
            is_oldest: false,
            committed: 9,
            round: 1,
            runtime_ms: 0,
            had: Some((BoardId(3), synced)),
            entries: Vec::new(),
        };
        self.receive(2, Frame::Raft(RaftMessage { term, rpc }));
    }

    /// Follows board 2 in term 1, while board 3 stays at entry `synced`.
    fn follow(&mut self, seconds: u64, synced: u64) {
        for _ in 0..seconds * 10 {
            self.heartbeat(1, synced);
            self.pass(Duration::from_millis(99));
        }
    }

    /// Takes all outputs, and returns whether one of them is wanted.
    fn has_output(&mut self, is_wanted: impl Fn(&MemberOutput) -> bool) -> bool {
        let outputs: Vec<_> = std::iter::from_fn(|| self.member.poll_output()).collect();
        outputs.iter().any(is_wanted)
    }

    fn may_stop(&mut self) -> bool {
        self.has_output(|output| matches!(output, MemberOutput::MayStop))
    }

    fn watch(&self) -> MissingMemberWatch {
        MissingMemberWatch::begin(self.now, &self.member)
    }
}

/// Board 1 is asked to stop after board 3 has stopped cleanly.
fn stopping_second() -> Rig {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.receive(3, Frame::Leave);
    rig.close(3);
    rig.input(MemberInput::Leave);
    rig.receive(2, Frame::Stay);
    assert!(!rig.may_stop());
    rig
}

#[test]
fn a_stop_waits_50_seconds_for_a_board_that_has_stopped_cleanly() {
    let mut rig = stopping_second();
    rig.pass(Duration::from_secs(49));
    assert!(!rig.may_stop());
    rig.pass(Duration::from_secs(1));
    assert!(rig.may_stop());
}

#[test]
fn a_stop_goes_on_when_the_missing_board_is_back() {
    let mut rig = stopping_second();
    rig.open(3);
    rig.receive(3, Frame::Stay);
    assert!(rig.may_stop());
}

#[test]
fn a_stop_waits_for_a_board_that_hangs_with_an_open_link() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.input(MemberInput::Leave);
    rig.receive(2, Frame::Stay);
    rig.follow(10, 9);
    assert!(!rig.may_stop());

    rig.receive(3, Frame::Stay);
    assert!(rig.may_stop());
}

#[test]
fn a_standby_stays_if_the_other_one_was_stopped_in_the_same_instant() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.heartbeat(1, 9);
    rig.input(MemberInput::Leave);
    rig.receive(2, Frame::Stay);
    rig.receive(3, Frame::Leave);
    rig.receive(2, Frame::Leave);
    assert!(!rig.may_stop());

    rig.close(2);
    assert!(rig.may_stop());
}

#[test]
fn an_answer_counts_only_while_its_link_lasts() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.input(MemberInput::Leave);
    rig.receive(3, Frame::Stay);
    rig.close(3);
    rig.open(3);
    rig.receive(2, Frame::Stay);
    assert!(!rig.may_stop());
}

#[test]
fn a_board_says_that_it_stays_only_until_it_is_asked_to_stop() {
    let says_stay =
        |output: &MemberOutput| matches!(output, MemberOutput::Send { to: BoardId(3), frame: Frame::Stay });
    let mut rig = Rig::new(3, &[2, 3]);
    rig.receive(3, Frame::Leave);
    assert!(rig.has_output(says_stay));

    rig.input(MemberInput::Leave);
    rig.receive(3, Frame::Leave);
    assert!(!rig.has_output(says_stay));
}

#[test]
fn only_a_stop_that_lasts_says_that_it_waits() {
    let says_so =
        |output: &MemberOutput| matches!(output, MemberOutput::Notice(OperatorNotice::WaitsToStop { .. }));
    for (answering, waits) in [(&[2, 3][..], false), (&[2], true)] {
        let mut rig = Rig::new(3, &[2, 3]);
        rig.input(MemberInput::Leave);
        for board in answering {
            rig.receive(*board, Frame::Stay);
        }
        rig.pass(Duration::from_secs(2));
        assert_eq!(rig.has_output(says_so), waits);
    }
}

#[test]
fn a_stop_goes_on_when_the_last_board_stops_too() {
    let mut rig = stopping_second();
    rig.receive(2, Frame::Leave);
    assert!(rig.may_stop());
}

#[test]
fn a_standby_stays_for_the_last_commit_of_the_leader_whichever_is_stopped_first() {
    for is_leader_first in [true, false] {
        let mut rig = Rig::new(3, &[2, 3]);
        rig.heartbeat(1, 9);
        rig.receive(if is_leader_first { 2 } else { 3 }, Frame::Leave);
        rig.input(MemberInput::Leave);
        rig.receive(if is_leader_first { 3 } else { 2 }, Frame::Leave);
        rig.close(3);
        assert!(!rig.may_stop());

        rig.close(2);
        assert!(rig.may_stop());
    }
}

#[test]
fn a_standby_does_not_wait_for_boards_that_were_stopped_with_it_although_another_one_hangs() {
    let mut rig = Rig::new(5, &[2, 3, 4, 5]);
    rig.heartbeat(1, 9);
    rig.input(MemberInput::Leave);
    for board in [2, 3, 4] {
        rig.receive(board, Frame::Leave);
    }
    rig.close(3);
    assert!(!rig.may_stop());

    rig.close(2);
    assert!(rig.may_stop());
}

#[test]
fn a_leader_reports_whether_any_board_is_about_to_stop() {
    let mut rig = Rig::new(3, &[2, 3]);
    let reports = |rig: &mut Rig| {
        let outputs = std::iter::from_fn(|| rig.member.poll_output());
        let report = |output| if let MemberOutput::BoardStops(it) = output { Some(it) } else { None };
        outputs.filter_map(report).collect::<Vec<_>>()
    };
    rig.receive(3, Frame::Leave);
    assert!(reports(&mut rig).is_empty());

    let leader_context = NewLeaderContext {
        term: 1,
        members: Members::default(),
        runtime: RuntimeClock::unknown(rig.now),
        is_degraded: false,
        is_recovered: false,
    };
    rig.member.translate(rig.now, ReplicatedOutput::Leads { up_to: 1, leader_context });
    rig.receive(2, Frame::Join);
    assert_eq!(reports(&mut rig), [true]);

    rig.close(3);
    assert_eq!(reports(&mut rig), [false]);
    rig.input(MemberInput::Leave);
    assert_eq!(reports(&mut rig), [true]);
}

#[test]
fn a_watch_without_a_sign_of_life_allows_the_recovery() {
    let mut rig = Rig::new(5, &[2, 3]);
    rig.close(3);
    let watch = rig.watch();
    rig.pass(MissingMemberWatch::TIME);
    assert!(watch.check(&rig.member).is_ok(), "board 2 is a survivor too");
}

#[test]
fn a_board_whose_copied_database_is_ahead_of_its_log_is_not_recovered() {
    let mut rig = Rig::with_base(3, &[], 2);
    let watch = rig.watch();
    rig.pass(MissingMemberWatch::TIME);
    assert!(matches!(watch.check(&rig.member), Err(CommandRefusal::MixedBase)));
    assert!(matches!(rig.member.recover(rig.now, 0), Err(CommandRefusal::MixedBase)));
}

#[test]
fn a_board_that_shows_up_for_an_instant_prevents_the_recovery() {
    let mut rig = Rig::new(3, &[]);
    let watch = rig.watch();
    rig.pass(Duration::from_secs(10));
    rig.open(2);
    assert!(matches!(watch.check(&rig.member), Err(CommandRefusal::MajorityMayRun)));
    rig.close(2);
    rig.pass(Duration::from_secs(20));
    assert!(matches!(watch.check(&rig.member), Err(CommandRefusal::SignOfLife { board: BoardId(2) })));
}

#[test]
fn a_board_that_returns_without_making_a_majority_prevents_the_recovery() {
    let mut rig = Rig::new(5, &[]);
    let watch = rig.watch();
    rig.open(4);
    assert!(matches!(watch.check(&rig.member), Err(CommandRefusal::SignOfLife { board: BoardId(4) })));
}

#[test]
fn a_removed_board_does_not_believe_another_removed_one() {
    let mut rig = Rig::new(5, &[2, 3]);
    rig.receive_members(3, &[3, 4, 5]);
    rig.receive_members(2, &[1, 2, 3, 4, 5]);
    assert!(rig.member.membership().is_replaced());
    assert!(matches!(rig.watch().check(&rig.member), Err(CommandRefusal::NotMember)));
}

#[test]
fn a_board_that_a_lagging_peer_omits_is_a_member_once_a_leader_sends_it_entries() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.receive_members(3, &[2, 3, 4]);
    let rpc = Rpc::AppendEntries {
        previous: EntryPosition { term: 1, index: 1 },
        is_oldest: false,
        committed: 1,
        round: 1,
        runtime_ms: 0,
        had: None,
        entries: Vec::new(),
    };
    rig.receive(2, Frame::Raft(RaftMessage { term: 1, rpc }));
    assert!(!rig.member.membership().is_replaced());
}

#[test]
fn six_leaders_within_seconds_of_each_other_are_too_many_until_one_lasts() {
    let mut rig = Rig::new(3, &[2, 3]);
    for term in 1..=6 {
        assert!(!rig.member.is_unsettled(rig.now));
        rig.heartbeat(term, 9);
        rig.pass(Duration::from_secs(3));
    }
    assert!(rig.member.is_unsettled(rig.now));
    assert!(!rig.member.is_unsettled(rig.now + Duration::from_secs(7)));
}

#[test]
fn a_leader_that_this_board_loses_and_finds_again_counts_once() {
    let mut rig = Rig::new(3, &[2, 3]);
    for _ in 0..6 {
        rig.heartbeat(1, 9);
        rig.close(2);
        rig.open(2);
    }
    assert_eq!(rig.member.takeovers(rig.now), 1);
}

#[test]
fn a_copy_is_stuck_from_ten_seconds_without_progress_until_it_moves() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.follow(9, 4);
    assert!(!rig.member.is_stuck(BoardId(3)));
    // A link that is opened again excuses nothing.
    rig.close(3);
    rig.open(3);
    rig.follow(3, 4);
    assert!(rig.member.is_stuck(BoardId(3)));
    rig.follow(2, 5);
    assert!(!rig.member.is_stuck(BoardId(3)));
}

#[test]
fn a_copy_that_is_complete_or_was_away_is_not_stuck() {
    let mut rig = Rig::new(3, &[2, 3]);
    rig.follow(20, 9);
    assert!(!rig.member.is_stuck(BoardId(3)));
    rig.close(3);
    rig.follow(20, 4);
    rig.open(3);
    rig.follow(2, 4);
    assert!(!rig.member.is_stuck(BoardId(3)));
}
