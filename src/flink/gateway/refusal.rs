//! The messages that tell the operator why a move to Flink was aborted, leaving the application on the node.

/// Why a move to Flink is aborted.
#[derive(Clone, Copy)]
pub(super) enum AbortReason<'a> {
    /// The check before the move found state that cannot move. Its findings already say why, so no text is
    /// added.
    Findings,
    /// The job or its topics were used by another move, so the next attempt needs new ones.
    Used,
    Other(&'a str),
}

impl AbortReason<'_> {
    pub(super) fn text(self) -> Option<String> {
        match self {
            Self::Findings => None,
            Self::Used => Some(USED.to_owned()),
            Self::Other(text) => Some(text.to_owned()),
        }
    }
}

pub(super) const BEGIN_ANEW: &str = "for another attempt run `fogfun flink files --again NEW-DIRECTORY`. It prepares new topics \
                          and a new job, and lists the remaining steps: change `name` in module.yaml, and \
                          restart the node, Flink and `serve`";
pub(super) const WENT_BACK: &str = "the move was aborted, because the node's data was rolled back";
pub(super) const JOB_WENT_BACK: &str =
    "the move was aborted, because Flink's job restarted from an older checkpoint";
const USED: &str = "this job or its topics were used for another move, whose state must not be overwritten";
pub(super) const NO_CHECKPOINTS: &str = "Flink writes without transactions, so a failure there would repeat results: set \
                              `execution.checkpointing.interval`, as in the flink-conf.yaml of `fogfun flink files`";
pub(super) const OTHER_MODULE: &str = "`serve` and this node have different functions, egresses or \
    operations: give both the same program and module.yaml";
pub(super) const OTHER_CLOCK: &str = "the time at `serve` differs from this node's: check the clocks of \
    both machines, run `fogfun flink files` again, and restart Flink with its flink-module.yaml";
pub(super) const LEAVE_THEM: &str =
    "check that `serve` has the right code; if so, `fogfun flink move --yes` leaves these states behind";
pub(super) const NO_ANSWER: &str = "Flink has not answered for five minutes: check that `fogfun flink files` finds its topics, \
                         that its job runs, and that it reaches `serve`";
pub(super) const NO_REST: &str =
    "messages or operations are still waiting after five minutes without new records: see `fogfun status`";
