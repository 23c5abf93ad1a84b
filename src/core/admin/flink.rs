//! The progress of a move to Flink, and whether Flink answers.

use serde::{Deserialize, Serialize};

use super::FlinkStep;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FlinkStatus {
    /// The name of the Flink job and its Kafka topics.
    pub name: String,
    /// Whether module.yaml now sets a different name for the Flink job. The node ignores the new name.
    pub is_renamed: bool,
    pub step: FlinkStep,
    /// The number of messages and operations that must still run on the node before it sends its states to
    /// Flink.
    pub messages: u64,
    /// The state entries and timers that the move to Flink has sent.
    pub states: u64,
    pub timers: u64,
    /// The number of states and timers that were sent to Flink, and that it has not confirmed yet.
    pub awaited: u64,
    /// Why the last move to Flink was refused or cancelled. After a successful move, the states that were
    /// left behind.
    pub findings: Vec<String>,
    /// How long the last hello, a test record, took from the node through Flink and back.
    pub round_trip_ms: Option<u64>,
    /// Since when Flink has left a hello, a test record, unanswered, in milliseconds of runtime time.
    pub silent_since_ms: Option<u64>,
    /// When the node last received any record from Flink, in milliseconds of runtime time.
    pub heard_ms: Option<u64>,
    /// Describes a problem of the application on Flink that exists although Flink answers the node.
    pub trouble: Option<String>,
    /// Whether Flink restarted from an older checkpoint, or without one. The node then holds back Flink's
    /// results.
    pub has_restarted: bool,
    /// Whether the node's data was reset to an older state after the move to Flink. The node then forwards
    /// no messages until the operator confirms.
    pub is_outdated: bool,
    /// Whether the application has already moved to Flink, although the node's data is from before that move.
    pub has_missed_move: bool,
    /// Before a move to Flink: the boards that could not continue it after a takeover, each with its reason.
    pub lagging_boards: Vec<String>,
    /// The number of messages sent to Flink since the first test record (hello) that it has not answered.
    pub unanswered: u64,
    /// Whether the job whose results are held back is known to have lost the application's state.
    pub has_lost_state: bool,
    /// Whether the restarted Flink job continued without recomputing the results that the operator discarded.
    pub lacks_discarded: bool,
    /// Whether the operator has discarded Flink's held-back results, and no restarted job has answered since.
    pub awaits_start: bool,
    /// Since when the node holds back a restarted Flink job's results, in milliseconds of runtime time.
    pub held_since_ms: Option<u64>,
}

impl FlinkStatus {
    /// How long Flink may leave a test record (hello) unanswered before that is reported. Chosen: the time of
    /// many checkpoints, and of about one restart of the job.
    pub const SILENT_MS: u64 = 20_000;

    pub fn is_here(&self) -> bool {
        self.step == FlinkStep::Here
    }

    pub fn has_moved(&self) -> bool {
        self.step == FlinkStep::Moved
    }

    /// Whether the functions run on Flink.
    pub fn has_left(&self) -> bool {
        self.has_moved() || self.step == FlinkStep::Timers
    }

    /// What has happened to a Flink job that [has restarted](Self::has_restarted), and what the operator can
    /// do.
    pub fn restart_words(&self) -> (&'static str, &'static str) {
        if self.has_lost_state {
            (STATE_LOST, AFTER_LOSS)
        } else if self.lacks_discarded {
            (NOT_RETURNED, AFTER_NOT_RETURNING)
        } else {
            (WENT_BACK, AFTER_GOING_BACK)
        }
    }

    /// The step and its progress, for a person.
    pub fn words(&self) -> String {
        let Self { messages, states, timers, awaited, unanswered, .. } = self;
        match (&self.step, self.round_trip_ms) {
            _ if self.is_outdated => "moved, paused: the node's data is outdated".to_owned(),
            _ if self.has_restarted => "moved, Flink's results are held back".to_owned(),
            _ if self.awaits_start => "moved, waiting for Flink's job to start".to_owned(),
            (FlinkStep::Here, _) if !self.lagging_boards.is_empty() => {
                format!("not moved, and cannot move while {}", self.lagging_boards.join(", "))
            }
            (FlinkStep::Here, _) => "not moved".to_owned(),
            (FlinkStep::Check, None) => "step 1 of 4, checking: Flink has not answered yet".to_owned(),
            (FlinkStep::Check, _) => "step 1 of 4, checking the states".to_owned(),
            (FlinkStep::Rest, _) => {
                format!("step 2 of 4, ingresses closed, messages that must run first: {messages}")
            }
            (FlinkStep::States, _) if *states == 0 => "step 3 of 4, preparing to send the states".to_owned(),
            (FlinkStep::Timers, _) if *timers == 0 => "step 4 of 4, looking for timers".to_owned(),
            (FlinkStep::States, _) => {
                format!("step 3 of 4, states sent: {states}, receipts awaited: {awaited}")
            }
            (FlinkStep::Timers, _) => {
                format!("step 4 of 4, timers sent: {timers}, receipts awaited: {awaited}")
            }
            (_, Some(ms)) => format!("moved, round trip {}.{} s", ms / 1000, ms % 1000 / 100),
            (_, None) if *unanswered > 0 => {
                format!("moved, no answer from Flink; messages waiting: at least {unanswered}")
            }
            (_, None) => "moved, no answer from Flink".to_owned(),
        }
    }
}

const WENT_BACK: &str =
    "Flink's job started from an older checkpoint or without one, so the node holds its results back";
const AFTER_GOING_BACK: &str = "These results repeat earlier ones. If Kafka has deleted the records since \
    that checkpoint, state is lost too. Stop the job, run `fogfun flink move --discard`, and start the job \
    from its last checkpoint before this restart; `start.sh --from` lists the checkpoints. Or deliver the \
    repeated results with `fogfun flink move --yes`. See docs/reference/flink.md.";
const STATE_LOST: &str =
    "Flink's job started without its checkpoint and has lost its state, so the node holds its results back";
const AFTER_LOSS: &str = "These results are wrong, because Kafka no longer has the records that would \
    rebuild state and timers. Stop the job, run `fogfun flink move --discard`, and start the job from its \
    last checkpoint before this restart; `start.sh --from` lists the checkpoints. Only if no checkpoint is \
    left, continue without the state: `fogfun flink move --yes`. See docs/reference/flink.md.";
const NOT_RETURNED: &str =
    "Flink's job did not recompute the discarded results, so the node holds its new results back";
const AFTER_NOT_RETURNING: &str = "Most likely the wrong job was resumed, which start.sh does without \
    `--from`. Stop the job, run `fogfun flink move --discard` again, and start the job from its last \
    checkpoint before the first wrong start; `start.sh --from` lists the checkpoints. Or continue without \
    the discarded results: `fogfun flink move --yes`. See docs/reference/flink.md.";
