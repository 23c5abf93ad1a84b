//! Three boards under MQTT traffic, of which one is damaged. The test restarts a board that ends, as a
//! service manager does, and follows the advice of one that cannot repair itself.

use std::time::{Duration, Instant};

use fastrand::Rng;

use super::books::Books;
use super::harm::inflict;
use super::{Moment, campaign, fold, has_ended, stop, try_to_start};
use crate::support::boards::{self, logs, serving, wait_for_equal_copies};
use crate::support::books::check;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::worn::{IDS, counts, files_in};

/// What the damaged board has needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Repair {
    /// At most entries from the leader's log.
    Nothing,
    CopyByItself,
    Accept,
    EmptyDirectory,
}

#[test]
fn damage_to_any_file_of_one_board_costs_nothing() {
    campaign("three boards", (2, 25), case);
}

fn case(random: &mut Rng) -> Option<Repair> {
    let books = Books::open()?;
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &books.module(), &places);
    let (sent, mut history) = books.wear(&mut boards);
    let traffic = sent.go_on(random.fork());
    let leader = serving(&boards, None);
    let victim = (leader + usize::from(random.bool())) % 3;
    let moment = if random.bool() { Moment::Killed } else { Moment::Running };
    eprint!("{}, ", if victim == leader { "leader" } else { "standby" });

    let board = &mut boards[victim];
    traffic.go_on(2, board);
    let history = [history.swap_remove(victim), files_in(&board.data())];
    std::thread::sleep(Duration::from_millis(random.u64(..200)));
    if moment == Moment::Killed {
        board.kill();
    }
    inflict(&board.data(), moment, &history, random);
    if moment == Moment::Killed {
        try_to_start(board);
    }
    traffic.go_on(2, board);
    if random.bool() && !has_ended(board) {
        fold(board);
    }
    if victim != leader && !has_ended(board) {
        // The damaged board may now take over, and has no state in memory.
        stop_leader(&mut boards[leader]);
        boards[leader].start();
    }
    traffic.go_on(4, &mut boards[victim]);
    let mut repair = heal(&mut boards, victim);
    if moment == Moment::Running {
        // Only a start reads all files again.
        stop(&mut boards[victim]);
        repair = repair.max(heal(&mut boards, victim));
    }

    let mut sent = traffic.end();
    sent.send(0..IDS, 10_000);
    let records = books.subscriber.wait_for(sent.total(), WAIT_MAX, Duration::from_millis(200));
    assert_eq!(check(&records, &sent.expected()), Ok(()), "{}", logs(&boards));
    repair = repair.max(heal(&mut boards, victim));
    wait_for_equal_copies(&boards);
    boards.iter_mut().for_each(Node::kill);
    for board in &boards {
        assert_eq!(counts(board), sent.counts, "{}", board.log_tail());
    }
    let has_copied = boards[victim].log().contains("has copied another board's state");
    Some(if has_copied { repair.max(Repair::CopyByItself) } else { repair })
}

/// The damage may end the other board meanwhile. The leader then waits for its return before it gives up.
fn stop_leader(leader: &mut Node) {
    leader.set_wait_max(STOP_DELAY_MAX + WAIT_MAX);
    leader.stop();
    leader.set_wait_max(WAIT_MAX);
}

/// Waits until all boards say that all is well.
fn heal(boards: &mut [Node], victim: usize) -> Repair {
    let begin = Instant::now();
    let mut repair = Repair::Nothing;
    let mut starts = 0;
    loop {
        let board = &mut boards[victim];
        if has_ended(board) {
            starts += 1;
            if starts > STARTS_MAX {
                let is_advised = board.log().lines().last().is_some_and(|line| line.contains("an empty"));
                assert!(is_advised, "the board neither starts nor says what to do\n{}", board.log_tail());
                std::fs::remove_dir_all(board.data()).unwrap();
                repair = Repair::EmptyDirectory;
            }
            try_to_start(board);
            continue;
        }
        let told: Vec<_> = boards.iter().map(|board| board.command(&["cluster", "status"])).collect();
        let text = |board: usize| String::from_utf8_lossy(&told[board].stdout).into_owned();
        if (0..3).all(|board| told[board].status.success() && !text(board).contains(" need")) {
            return repair;
        }
        if text(victim).contains("doctor --accept")
            && boards[victim].command(&["doctor", "--accept"]).status.success()
        {
            repair = repair.max(Repair::Accept);
        }
        assert!(begin.elapsed() < WAIT_MAX, "{}\n{}\n{}\n{}", text(0), text(1), text(2), logs(boards));
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// After this many starts in vain, the operator reads the board's last words.
const STARTS_MAX: u32 = 3;
/// How long a board that is asked to stop waits until the others can continue without it.
const STOP_DELAY_MAX: Duration = Duration::from_secs(50);
