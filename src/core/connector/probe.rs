//! Tests a connector's settings against its peer, for `doctor` and for the boards of a cluster.

use super::io::{ConnectionNumber, ConnectorInput, SocketRequest};
use crate::admin::Status;

/// A state machine that logs in at a peer and changes nothing there. The I/O shell runs it on real sockets,
/// and answers each `Transmit` with the next bytes of the peer.
pub trait PeerProbe {
    /// Returns the pending socket requests. The probe is finished once it neither has requests nor awaits an
    /// answer.
    fn take_requests(&mut self) -> Vec<SocketRequest>;

    fn handle_input(&mut self, input: ConnectorInput);

    /// Whether an answer on this connection is still incomplete.
    fn awaits(&self, connection: ConnectionNumber) -> bool;

    /// Why this board cannot use the peer, as a sentence for `status`.
    fn obstacle(&self) -> Option<String>;

    fn verdict(self: Box<Self>) -> ProbeVerdict;
}

#[derive(Clone, Copy)]
pub enum ProbePurpose<'a> {
    /// A board of a cluster periodically tests whether it can log in. It reads the
    /// [obstacle](PeerProbe::obstacle).
    Login,
    /// `doctor` tests the settings, and reads the [verdict](PeerProbe::verdict). Holds the status of the
    /// node.
    Doctor(&'a Status),
}

/// One line of the report of `doctor`.
pub struct ProbeVerdict {
    /// What was checked, such as `kafka home/in`.
    pub check: String,
    pub text: String,
    pub grade: ProbeGrade,
}

pub enum ProbeGrade {
    Ok,
    Warn { advice: &'static str },
    Fail { advice: &'static str },
}
