//! Fetches a base for a member whose own cannot even be opened, before the member starts.
//!
//! The board connects under a random id and runs no Raft, so it neither votes nor counts as a copy. It keeps
//! its log and its vote. The other boards report it as unreachable meanwhile.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::now;
use crate::cluster::peer_info::{PeerInfo, Table};
use crate::cluster::repair::source_for_lost_base;
use crate::cluster::{BoardId, Frame};
use crate::host::cluster::copy::{Copier, CopyJob, CopyOutput};
use crate::host::cluster::links::{LinkEvent, Links};
use crate::host::process::inbox::Inbox;
use crate::host::storage::base::LmdbBase;

/// Copies the base of a board that has `own` as a voter. The next opening of the directory installs the copy.
/// Calls `on_part` for each part. The caller must hold the directory's lock.
pub fn fetch_base(
    mut links: Links,
    own: BoardId,
    data: &Path,
    map_bytes: usize,
    mut on_part: impl FnMut(),
) -> Result<(), String> {
    let from = find_source(&mut links, own).ok_or("no sound board of the cluster is reachable")?;
    log::warn!("copying the state from {}", links.name_of(from).unwrap_or_default());
    // A copier compares the copy with the local base.
    let empty = data.join("base.empty");
    let (_, reader) = LmdbBase::open(&empty, map_bytes).map_err(|error| error.to_string())?;
    let _stays_open = std::fs::remove_dir_all(empty);
    let (outputs, mut taken) = (Arc::<Inbox<CopyOutput>>::default(), std::collections::VecDeque::new());
    let emitted = Arc::clone(&outputs);
    let emit = Box::new(move |output| emitted.push(output));
    let copier = Copier { data: data.to_owned(), map_bytes, reader, emit }
        .spawn()
        .map_err(|error| error.to_string())?;
    let _lives_with_its_sender = copier.send(CopyJob::Begin { from });
    let mut heard = Instant::now();
    while let Some(left) = SILENCE_MAX.checked_sub(heard.elapsed()) {
        links.turn(Some(if outputs.is_ready(links.waker()) { Duration::ZERO } else { left }));
        while let Some(event) = links.poll_event() {
            if let LinkEvent::Frame { board, frame } = event
                && board == from
                && let Ok(Some(Frame::Copy(frame))) = Frame::decode(&frame)
            {
                heard = Instant::now();
                on_part();
                let _lives_with_its_sender = copier.send(CopyJob::Frame { from, frame });
            }
        }
        outputs.take(&mut taken);
        for output in taken.drain(..) {
            match output {
                CopyOutput::Send { board, bytes } => links.send(board, Frame::Copy(bytes.into()).encode()),
                CopyOutput::Complete => return Ok(()),
                CopyOutput::Failed { text } => return Err(text),
            }
        }
    }
    Err("the other board has stopped sending its copy".to_owned())
}

/// Listens to the member lists and the gossip that boards send on a new link.
fn find_source(links: &mut Links, own: BoardId) -> Option<u64> {
    let mut table = Table::new(now(), BoardId(links.board()), 0, PeerInfo::default());
    let (mut members, begin) = (BTreeSet::new(), Instant::now());
    while let Some(left) = LISTEN_TIME.checked_sub(begin.elapsed()) {
        links.turn(Some(left));
        while let Some(event) = links.poll_event() {
            let LinkEvent::Frame { board, frame } = event else { continue };
            match Frame::decode(&frame) {
                Ok(Some(Frame::MemberList(list)))
                    if list.is_founded && list.members.voters.contains(&own) =>
                {
                    members.insert(BoardId(board));
                }
                Ok(Some(Frame::Gossip(rows))) => drop(table.handle_gossip(&rows)),
                _ => {}
            }
        }
    }
    source_for_lost_base(&table, &members).map(|board| board.0)
}

/// Time for all boards to connect, also without a name server.
const LISTEN_TIME: Duration = Duration::from_secs(3);
/// The copier repeats an unanswered request twice in this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);
