//! The last known names of the other boards, which are used until this process has a link to them.
//!
//! They are kept in a file, which is never synced. Each line has a board's id in hexadecimal, and its name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

use fogfun_cluster::BoardId;
use fogfun_process::detach;

pub struct BoardNames {
    known: BTreeMap<BoardId, String>,
    file: PathBuf,
    texts: Sender<String>,
    /// The versions of the names file that wait to be written. A writer thread holds the lock while it
    /// writes, so that the newest version is written last.
    unwritten: Arc<Mutex<Receiver<String>>>,
}

impl BoardNames {
    pub fn read(data: &Path) -> Self {
        let file = data.join("names");
        let bytes = std::fs::read(&file).unwrap_or_default();
        let parse = |line: &str| {
            let (board, name) = line.strip_suffix('\n')?.split_once(' ')?;
            Some((BoardId(u64::from_str_radix(board, 16).ok()?), name.to_owned()))
        };
        let known = String::from_utf8_lossy(&bytes).split_inclusive('\n').filter_map(parse).collect();
        let (texts, unwritten) = channel();
        Self { known, file, texts, unwritten: Arc::new(Mutex::new(unwritten)) }
    }

    pub(super) fn get(&self, board: BoardId) -> Option<String> {
        self.known.get(&board).cloned()
    }

    /// Replaces all names. Another thread saves a change, because the disk may hang.
    pub(super) fn replace(&mut self, known: BTreeMap<BoardId, String>) {
        if known == self.known {
            return;
        }
        let lines: Vec<_> = known.iter().map(|(board, name)| format!("{:016x} {name}\n", board.0)).collect();
        let _always_received = self.texts.send(lines.concat());
        self.known = known;
        let file = self.file.clone();
        let unwritten = Arc::clone(&self.unwritten);
        let save = move || {
            let texts = unwritten.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(Err(error)) = texts.try_iter().last().map(|text| std::fs::write(&file, text)) {
                log::warn!(
                    "{}: {error}; after a restart, the names of offline boards \
                    will be unknown",
                    file.display()
                );
            }
        };
        detach(save);
    }
}
