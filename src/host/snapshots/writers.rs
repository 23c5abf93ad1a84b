//! Which board of a cluster writes the next periodic snapshot.
//!
//! Each board derives the same order from gossip: the standby that has stored the newest snapshot, the other
//! standbys, and the active board. Boards that are away or cannot store are left out. The first board writes
//! when the snapshot is due. Each further one waits a minute longer, and writes if its destination still
//! lacks the snapshot.
//!
//! | event | outcome |
//! |---|---|
//! | the writer fails or dies | gossip moves the next board up, which writes at once |
//! | the writer hangs, or gossip is lost | the next board writes after its delay |
//! | a board's version does not gossip its snapshots | it keeps its place; the last writer loses priority |
//! | the boards have different destinations | each writes to its own |
//! | two boards disagree about the order | both may write, which does no harm |

use std::time::Duration;

use fogfun_advice::health::{THIS_BOARD, has_vote};
use fogfun_core::admin::backups;
use fogfun_core::admin::status::{BoardStatus, ClusterStatus};

/// Each board waits this much longer than the board before it in the order of writers, before it writes a due
/// snapshot itself.
const BOARD_STAGGER: Duration = Duration::from_secs(60);

/// Returns how long this board waits for other boards to write a due snapshot first; `None` while it starts
/// or joins. Fails if no board is known to be active, because the order of the writers depends on that.
pub(super) fn delay_in(cluster: &ClusterStatus) -> Result<Option<Duration>, String> {
    match (&cluster.serves, &cluster.outside) {
        (Some(_), None) if !has_vote(cluster) => Ok(None),
        (Some(_), _) => Ok(Some(BOARD_STAGGER * boards_before(cluster))),
        (None, Some(_)) => Err("this board is not in the cluster".to_owned()),
        (None, None) if cluster.starting => Ok(None),
        (None, None) => Err("this board has not found an active board".to_owned()),
    }
}

/// Returns how many boards come before this one in the order of snapshot writers. The board keeps its
/// position after its own write fails, so that it retries.
fn boards_before(cluster: &ClusterStatus) -> u32 {
    let report = |board: &BoardStatus| cluster.backups.iter().find(|it| it.board == board.name);
    let is_gone =
        |board: &BoardStatus| board.away_ms.is_some() && board.heard_by.as_ref().is_none_or(Vec::is_empty);
    let may_write = |board: &BoardStatus| !is_gone(board) && report(board).is_none_or(|it| it.can_store);
    let all_report = cluster.boards.iter().all(|board| is_gone(board) || report(board).is_some());
    let newest = if all_report { backups::newest(&cluster.backups) } else { None };
    let rank = |index: usize| {
        let name = &cluster.boards[index].name;
        let is_active = cluster.serves.as_ref() == Some(name);
        let is_last_writer = newest.is_some_and(|it| it.is_writer && it.board == *name);
        (is_active, !is_last_writer, index)
    };
    let Some(own) = cluster.boards.iter().position(|board| board.name == THIS_BOARD) else { return 0 };
    let before =
        cluster.boards.iter().enumerate().filter(|(index, it)| may_write(it) && rank(*index) < rank(own));
    u32::try_from(before.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn each_of_several_boards_has_its_place_in_the_line() {
        let place = |boards: [&str; 3], serves: &str| {
            let boards =
                boards.map(|name| BoardStatus { name: name.to_owned(), ..Default::default() }).into();
            boards_before(&ClusterStatus { boards, serves: Some(serves.to_owned()), ..Default::default() })
        };
        // All boards list the members in the same order, but each lists itself as `THIS_BOARD`.
        assert_eq!(place([THIS_BOARD, "attic", "cellar"], "cellar"), 0);
        assert_eq!(place(["barn", THIS_BOARD, "cellar"], "cellar"), 1);
        assert_eq!(place(["barn", "attic", THIS_BOARD], THIS_BOARD), 2);
        assert_eq!(boards_before(&ClusterStatus::default()), 0, "a board alone");
    }

    #[test]
    fn a_board_that_knows_no_active_one_does_not_take_the_first_place() {
        assert_eq!(delay_in(&ClusterStatus { starting: true, ..Default::default() }), Ok(None));
        let joining = ClusterStatus { serves: Some("attic".to_owned()), ..Default::default() };
        assert_eq!(delay_in(&joining), Ok(None), "it has no copy yet");
        delay_in(&ClusterStatus::default()).unwrap_err();
        delay_in(&ClusterStatus { outside: Some("a twin".to_owned().into()), ..Default::default() })
            .unwrap_err();
    }

    #[test]
    fn gossip_moves_a_board_up() {
        let place = |mut barn: Value, backups: Value| {
            barn["name"] = "barn".into();
            let boards = json!([barn, { "name": THIS_BOARD }, { "name": "cellar" }]);
            let cluster = json!({ "serves": "cellar", "boards": boards, "backups": backups });
            boards_before(&serde_json::from_value(cluster).unwrap())
        };
        assert_eq!(place(json!({}), json!([{ "board": "barn", "can_store": false }])), 0);
        assert_eq!(place(json!({ "away_ms": 1 }), json!([])), 0);
        assert_eq!(place(json!({ "away_ms": 1, "heard_by": ["cellar"] }), json!([])), 1);

        let stored = |board: &str, made_ms: u64| json!({ "board": board, "can_store": true, "newest": "", "made_ms": made_ms, "is_writer": true });
        let own = stored(THIS_BOARD, 2);
        assert_eq!(place(json!({}), json!([stored("barn", 1), own, stored("cellar", 1)])), 0);
        assert_eq!(place(json!({}), json!([stored("barn", 1), own, stored("cellar", 3)])), 1);
        assert_eq!(place(json!({}), json!([own, stored("cellar", 1)])), 1, "barn has an older version");
    }
}
