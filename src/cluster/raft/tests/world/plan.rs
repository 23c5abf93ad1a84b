//! The parameters of a run, and the mistakes that can be planted in it.

use super::*;

/// A mistake that the checkers must find, named as in the schedules of
/// docs/internals/protocols/replication.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in super::super) enum Plant {
    AnswersBeforeSync,
    VoteFreed,
    MarkWithoutTerm,
    FoldsUncommitted,
    CommitsAsFollower,
    PublishesOwnSync,
    AnswersAlone,
    LateYes,
    ProposesAgain,
    /// A pre-vote deposes a live leader.
    DeposesTheLiving,
    /// A leader that receives nothing assumes that it is in contact with all boards.
    LeadsDeaf,
    /// Followers do not learn the durable indexes of other boards.
    ForgetsWhatOthersHad,
    /// A disk loses synced data at a power cut.
    LyingDisks,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(in super::super) struct Plan {
    pub(in super::super) boards: u64,
    /// The number of boards that are initial members.
    pub(in super::super) members: u64,
    pub(in super::super) loss_per_mille: u32,
    pub(in super::super) is_in_order: bool,
    /// The longest message delay, in microseconds.
    pub(in super::super) delay: u64,
    pub(in super::super) sync: u64,
    pub(in super::super) folds: bool,
    pub(in super::super) reshapes: bool,
    pub(in super::super) trouble: Duration,
    pub(in super::super) plant: Option<Plant>,
    /// A scripted fault that replaces the random ones.
    pub(in super::super) scene: Option<Scene>,
}

impl Plan {
    pub(in super::super) fn from_seed(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed ^ 0xABCD);
        let boards = if random.u32(..10) < 3 { 5 } else { 3 };
        let reshapes = random.u32(..4) == 0;
        Self {
            boards: if reshapes { 5 } else { boards },
            members: if reshapes { 3 } else { boards },
            loss_per_mille: [0, 0, 5, 30][below(&mut random, 4)],
            is_in_order: random.u32(..4) != 0,
            delay: [500, 3_000, 30_000][below(&mut random, 3)],
            sync: [5_000, 20_000, 100_000][below(&mut random, 3)],
            folds: random.bool(),
            reshapes,
            trouble: Duration::from_secs(4),
            plant: None,
            scene: None,
        }
    }
}
