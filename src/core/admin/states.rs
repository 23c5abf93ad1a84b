//! The states of connections, programs and other parts, as the status reports them.

use super::keyword::keywords;

keywords! {
    /// The connection of an ingress or egress to its broker or other peer.
    pub enum ConnectionStatus {
        Connected = "connected",
        Connecting = "connecting",
        /// The session waits to reconnect.
        Waiting = "waiting",
        Stopped = "stopped",
        /// Another client uses the session's client id, so the session stays disconnected.
        TakenOver = "taken-over",
    }
}

keywords! {
    /// The state of the process of a program that the node starts.
    pub enum ProgramState {
        Starting = "starting",
        Serving = "serving",
        /// The process exited, and the node waits before it starts another.
        Away = "away",
    }
}

keywords! {
    /// Whether the kernel has reported its clock as synchronised since the start.
    pub enum ClockState {
        Proven = "proven",
        Unproven = "unproven",
    }
}

keywords! {
    /// Why a worker accepts no input: the resource that is full, or the data that uses most of its memory.
    pub enum IntakeLimit {
        Log = "log",
        DeadLetters = "dead-letters",
        /// Records that wait on storage for a broker.
        Backlog = "backlog",
        /// Records that wait in memory for a broker.
        Records = "records",
        /// Messages that wait for functions.
        Messages = "messages",
        States = "states",
        Timers = "timers",
    }
}

keywords! {
    /// What happens when a dead-letter group is full, as set by the module's `whenFull`. `Filling` warns that
    /// the dead letters have used half of their share of storage.
    pub enum FullGroup {
        Drops = "drops",
        Waits = "waits",
        Filling = "filling",
    }
}

keywords! {
    /// The current step of the move to Flink.
    pub enum FlinkStep {
        /// No move has begun.
        Here = "here",
        Check = "check",
        Rest = "rest",
        States = "states",
        Timers = "timers",
        Moved = "moved",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admin::Status;

    #[test]
    fn a_state_of_another_version_is_written_as_it_was_read() {
        let sessions = json!([{ "connection": "taken-over" }, { "connection": "resting" }, {}]);
        let status = Status::from(json!({ "workers": [{ "sessions": sessions }] }));
        assert_eq!(status.workers[0].connectors[0].connection, ConnectionStatus::TakenOver);

        let written: Value = serde_json::from_str(&status.encode()).unwrap();
        for (index, word) in ["taken-over", "resting", ""].into_iter().enumerate() {
            assert_eq!(written["workers"][0]["sessions"][index]["connection"], word);
        }
    }
}
