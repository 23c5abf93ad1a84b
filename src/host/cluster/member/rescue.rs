//! Fetches another board's LMDB base before a member starts, if the member's own base cannot be opened.
//!
//! The board connects under a random id and runs no Raft, so it neither votes nor counts as a replica. It
//! keeps its log and its vote. The other boards report it as unreachable during the copy.
//!
//! The copy must include all entries up to the beginning of the board's log. The board gossips the index that
//! it needs, as a damaged board does, so that the other boards apply their logs to their LMDB bases up to
//! that index.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_cluster::peer_info::{BoardFault, GossipTable, PeerInfo};
use fogfun_cluster::repair::source_for_lost_base;
use fogfun_cluster::{BoardId, Frame};
use fogfun_core::admin::FaultKind;
use fogfun_core::state::base::BaseError;
use fogfun_disk::base::LmdbBase;
use fogfun_process::inbox::Inbox;

use super::now;
use crate::cluster::copy::{CopierInput, CopyOutput, DatabaseCopier};
use crate::cluster::links::{LinkEvent, PeerLinks};

/// Copies the LMDB base from a board whose cluster has `own` as a voter. The next opening of the directory
/// installs the copy. Calls `on_part` for each part. The caller must hold the directory's lock.
/// `about.folded` is the log entry that the copy must include.
pub fn fetch_base(
    mut links: PeerLinks,
    own: BoardId,
    about: PeerInfo,
    data: &Path,
    map_bytes: usize,
    mut on_part: impl FnMut(),
) -> Result<(), FetchError> {
    let from = find_source(&mut links, own, about)?;
    log::warn!("copying the state from {}", links.name_of(from).unwrap_or_default());

    // A `DatabaseCopier` needs a local LMDB base to compare the copy with. The real one cannot be opened, so
    // give it an empty one.
    let empty = data.join("base.empty");
    let (_, reader) = LmdbBase::open(&empty, map_bytes)?;
    let _stays_open = std::fs::remove_dir_all(empty);

    let outputs = Arc::<Inbox<CopyOutput>>::default();
    let mut taken = std::collections::VecDeque::new();
    let emitted = Arc::clone(&outputs);
    let emit = Box::new(move |output| emitted.push(output));
    let copier = DatabaseCopier { data: data.to_owned(), map_bytes, reader, emit }
        .spawn()
        .map_err(FetchError::Thread)?;
    let _lives_with_its_sender = copier.send(CopierInput::Begin { from });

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
                let _lives_with_its_sender = copier.send(CopierInput::Frame { from, frame });
            }
        }

        outputs.take(&mut taken);
        for output in taken.drain(..) {
            match output {
                CopyOutput::Send { board, bytes } => links.send(board, Frame::Copy(bytes.into()).encode()),
                CopyOutput::Complete => return Ok(()),
                CopyOutput::Failed { text } => return Err(FetchError::Copy { text }),
            }
        }
    }
    Err(FetchError::SourceSilent)
}

/// Returns a member from which the LMDB base can be copied. Listens to member lists and gossip until there is
/// one whose base is intact and includes log entry `about.folded`.
pub(super) fn find_source(links: &mut PeerLinks, own: BoardId, about: PeerInfo) -> Result<u64, FetchError> {
    let needed = about.folded;
    let row = PeerInfo {
        obstacles: Some(vec![BoardFault::new(FaultKind::Damaged, "the node's database is unreadable")]),
        ..about
    };
    let mut table = GossipTable::new(now(), BoardId(links.board()), 0, row);
    let mut members = BTreeSet::new();

    let begin = Instant::now();
    loop {
        links.turn(Some(LISTEN_TIME / 10));
        while let Some(event) = links.poll_event() {
            match event {
                LinkEvent::Opened { board } => table.handle_opened(BoardId(board)),
                LinkEvent::Frame { board, frame } => match Frame::decode(&frame) {
                    Ok(Some(Frame::MemberList(list)))
                        if list.is_founded && list.members.voters.contains(&own) =>
                    {
                        members.insert(BoardId(board));
                    }
                    Ok(Some(Frame::Gossip(rows))) => drop(table.handle_gossip(&rows)),
                    _ => {}
                },
                _ => {}
            }
        }
        while let Some((to, rows)) = table.poll_output() {
            links.send(to.0, Frame::Gossip(rows.into()).encode());
        }

        if begin.elapsed() < LISTEN_TIME {
            continue;
        }
        let source = source_for_lost_base(&table, &members).ok_or(FetchError::NoSource)?;
        if table.get(source).is_some_and(|row| row.folded >= needed) {
            return Ok(source.0);
        }
        if begin.elapsed() >= FOLD_TIME_MAX {
            return Err(FetchError::SourcesTooOld);
        }
    }
}

/// How long to wait before choosing a board to copy from, so that all boards can connect, even if DNS is
/// down.
const LISTEN_TIME: Duration = Duration::from_secs(3);
/// The copy fails if the other board sends nothing for this long. The copier repeats an unanswered request
/// twice in this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long to wait for another board to write enough of its log into its LMDB base, so that the base can be
/// copied.
const FOLD_TIME_MAX: Duration = Duration::from_secs(30);

/// Why a board gets no copy of another board's LMDB base.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("no board of the cluster with intact data is reachable")]
    NoSource,
    #[error("the reachable boards' databases are too old to match this board's log: start all boards")]
    SourcesTooOld,
    #[error("the other board stopped sending its copy")]
    SourceSilent,
    #[error(transparent)]
    Base(#[from] BaseError),
    #[error(transparent)]
    Thread(std::io::Error),
    /// The thread that copies has reported this failure.
    #[error("{text}")]
    Copy { text: String },
}
