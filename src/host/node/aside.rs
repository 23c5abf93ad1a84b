//! Moves aside the data that a member can no longer use, before its store opens. Nothing is deleted.
//!
//! If the leader is missing committed entries that a member has, that member has the only copy of them. The
//! member writes a marker file and restarts. The next start moves the LMDB base and the log segments to
//! `given-up-TIME/`, which is then an ordinary data directory that never serves. The member keeps its
//! manifest, and with it its identity. It continues like a member that has lost its log, and reports the loss
//! until the operator accepts it.
//!
//! ```text
//! log/gives-up ─▶ copy the manifest ─▶ move base and segments ─▶ loss on record ─▶ remove the marker
//! ```
//! The marker file names the target directory, so a start after a power cut repeats the steps with the same
//! one.

use std::fs;
use std::io;
use std::path::Path;

use fogfun_core::admin::AlarmKind;
use fogfun_disk::files::{FileDisk, create_directory, replace_file, sync_directory, unless_missing};
use fogfun_process::clock::{utc, wall_ms};
use fogfun_store::LogDirectory;

use crate::cluster::exclusion_markers::LEFT_BEHIND;

/// Writes a marker file that makes the next start move this board's data aside, because it has at least
/// `entries` committed entries that the leader lacks. If the write fails, the member detects the conflict
/// again.
pub(super) fn position(data: &Path, entries: u64) {
    let marker = data.join(GIVE_UP_MARKER_PATH);
    if let Err(error) = replace_file(&marker, &format!("{entries} {}", unused_name(data, "given-up"))) {
        log::error!("{}: {error}", marker.display());
    }
}

/// If the marker file exists, moves the base and the log segments to the directory that it names,
/// and records the loss. `log` is the locked directory of the log.
pub(super) fn settle(data: &Path, log: &mut FileDisk) -> io::Result<()> {
    let Ok(marker) = fs::read_to_string(data.join(GIVE_UP_MARKER_PATH)) else { return Ok(()) };
    let parsed =
        marker.split_once(' ').and_then(|(entries, name)| Some((entries.parse::<u64>().ok()?, name)));
    if let Some((entries, name)) = parsed {
        // Make the marker file durable before moving anything, because the process that wrote it may not have
        // synced the directory.
        log.sync_directory()?;
        move_state(data, &data.join(name), log)?;
        let text = format!(
            "other boards have lost at least {entries} committed log entries; the last state with them is in {name}"
        );
        fogfun_store::note_given_up(log, entries, text.clone()).map_err(io::Error::other)?;
        log::error!("{}: {text}, in {}", AlarmKind::CopyNeeded, data.display());
    }
    fs::remove_file(data.join(GIVE_UP_MARKER_PATH))?;
    log.sync_directory()
}

fn move_state(data: &Path, aside: &Path, log: &mut FileDisk) -> io::Result<()> {
    let old_log = data.join("log");
    let new_log = aside.join("log");
    let names = log.list()?;
    if !aside.join("base").exists() {
        create_directory(&new_log)?;
        replace_file(
            &aside.join(LEFT_BEHIND),
            "the other boards lost log entries that this data directory contains",
        )?;
        for name in names.iter().filter(|name| name.starts_with("manifest-")) {
            fs::copy(old_log.join(name), new_log.join(name))?;
            fs::File::open(new_log.join(name))?.sync_all()?;
        }
        sync_directory(&new_log)?;
        fs::rename(data.join("base"), aside.join("base"))?;
    }
    for name in names.iter().filter(|name| name.starts_with("log-")) {
        fs::rename(old_log.join(name), new_log.join(name))?;
    }
    [&new_log, aside, &old_log, data].into_iter().try_for_each(sync_directory)
}

/// Empties the directory of a member that has lost both its log and its identity, so that it joins as a new
/// board. The caller must hold the directory's lock.
pub(super) fn begin_anew(data: &Path) -> io::Result<()> {
    let aside = data.join(unused_name(data, "damaged"));
    create_directory(&aside)?;
    // Move the LMDB base last. If the move is interrupted, the next start sees from the base that the board
    // was a member.
    for name in ["log", "base"] {
        unless_missing(fs::rename(data.join(name), aside.join(name)))?;
        sync_directory(&aside)?;
        sync_directory(data)?;
    }
    log::warn!(
        "this board has lost its log and its identity; it moved its database to {}, and joins as a new \
         board",
        aside.display()
    );
    Ok(())
}

/// Returns a name with the current time, and with a numeric suffix if that name exists. A board without a
/// clock battery can show the same time after each boot.
fn unused_name(data: &Path, prefix: &str) -> String {
    let name = format!("{prefix}-{}", utc(wall_ms()));
    let numbered = (2_u32..).map(|number| format!("{name}-{number}"));
    std::iter::once(name.clone()).chain(numbered).find(|name| !data.join(name).exists()).unwrap_or_default()
}

/// The marker file that makes the next start move the data aside. It contains the number of log entries that
/// are given up, a space, and the name of the target directory.
const GIVE_UP_MARKER_PATH: &str = "log/gives-up";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::exclusion_markers::is_outside;

    #[test]
    fn base_and_segments_are_kept_aside_whole_though_the_move_is_interrupted() {
        let data = tempfile::tempdir().unwrap();
        let data = data.path();
        let mut log = FileDisk::open(&data.join("log")).unwrap();
        fogfun_store::found(&mut log, 77, None).unwrap();
        fs::create_dir(data.join("base")).unwrap();
        let files = ["base/data.mdb", "log/log-0000000000000002"];
        files.iter().for_each(|file| fs::write(data.join(file), file).unwrap());
        position(data, 30);
        let marker = fs::read_to_string(data.join(GIVE_UP_MARKER_PATH)).unwrap();
        let aside = data.join(marker.strip_prefix("30 ").unwrap());
        settle(data, &mut log).unwrap();
        // As after a power cut between the base and the segment.
        fs::rename(aside.join(files[1]), data.join(files[1])).unwrap();
        fs::write(data.join(GIVE_UP_MARKER_PATH), marker).unwrap();
        settle(data, &mut log).unwrap();

        for file in files {
            assert_eq!(fs::read_to_string(aside.join(file)).unwrap(), file);
            assert!(!data.join(file).exists());
        }
        assert!(is_outside(&aside) && !is_outside(data) && !data.join(GIVE_UP_MARKER_PATH).exists());
        assert_eq!(fogfun_store::identity(&mut log).unwrap(), 77);
        assert_eq!(fogfun_store::identity(&mut FileDisk::open(&aside.join("log")).unwrap()).unwrap(), 77);
    }
}
