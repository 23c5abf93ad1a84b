//! Treats a board that is older than the last release as unreachable.
//!
//! Such a board could misread what this one stores. Its link stays open, so that `status` can name it for as
//! long as it runs, but the link carries nothing in either direction and causes no event.
//!
//! A board states its [`DataFeatures`] in its handshake. Version 0.1.5 states them only in its gossip, which
//! it sends as soon as a link opens. So a link to a board that has not stated them waits for that gossip.

use bytes::Bytes;
use fogfun_cluster::peer_info::features_in_gossip;
use fogfun_cluster::{BoardId, Frame};
use fogfun_core::admin::AlarmKind;
use fogfun_core::support::{DataFeatures, LAST_RELEASE};

use super::{LinkEvent, PeerLinks};

/// What is known about the version at the other end of a link.
pub(super) enum PeerRelease {
    /// Holds the frames that have arrived before the board's gossip.
    Unknown(Vec<Bytes>),
    Supported,
    TooOld,
}

impl PeerRelease {
    pub(super) fn is_supported(&self) -> bool {
        matches!(self, Self::Supported)
    }
}

impl PeerLinks {
    /// The names of the running boards that are too old for a link.
    pub fn too_old(&self) -> Vec<String> {
        let too_old = self.links.iter().filter(|(_, link)| matches!(link.release, PeerRelease::TooOld));
        too_old.filter_map(|(board, _)| self.name_of(*board)).collect()
    }

    /// Passes a frame on, unless its sender is or may be too old.
    pub(super) fn on_frame(&mut self, board: u64, frame: Bytes) {
        let Some(link) = self.links.get_mut(&board) else { return };
        match &mut link.release {
            PeerRelease::Supported => self.events.push_back(LinkEvent::Frame { board, frame }),
            PeerRelease::TooOld => {}
            PeerRelease::Unknown(held) => match features_in(&frame, board) {
                Some(features) => {
                    held.push(frame);
                    self.judge_release(board, features);
                }
                None if held.len() < HELD_FRAMES_MAX => held.push(frame),
                None => {}
            },
        }
    }

    /// Opens the link to `board`, or silences it for good.
    pub(super) fn judge_release(&mut self, board: u64, features: DataFeatures) {
        let Some(link) = self.links.get_mut(&board) else { return };
        if features < DataFeatures::LAST_RELEASE {
            link.release = PeerRelease::TooOld;
            let name = self.name_of(board).unwrap_or_default();
            let text = format!(
                "{name} runs a FogFun older than {LAST_RELEASE}, so it counts as unreachable: `fogfun status` \
                 has the steps"
            );
            self.events.push_back(LinkEvent::Alarm { kind: AlarmKind::BoardTooOld, text });
            return;
        }

        self.events.push_back(LinkEvent::Opened { board });
        if let PeerRelease::Unknown(held) = std::mem::replace(&mut link.release, PeerRelease::Supported) {
            self.events.extend(held.into_iter().map(|frame| LinkEvent::Frame { board, frame }));
        }
    }
}

/// Returns the features of `board`, if the frame is gossip with its row.
fn features_in(frame: &Bytes, board: u64) -> Option<DataFeatures> {
    match Frame::decode(frame) {
        Ok(Some(Frame::Gossip(rows))) => features_in_gossip(&rows, BoardId(board)),
        _ => None,
    }
}

/// How many frames may wait for a board's first gossip. Only its member list and a few of Raft's messages
/// precede that, and Raft repeats those that are lost.
const HELD_FRAMES_MAX: usize = 8;
