//! Watches the room on this board's disk, which bounds its waiting results and its dead letters.

use std::path::PathBuf;
use std::time::Duration;

use fogfun_core::support::BoardRoom;
use fogfun_disk::base::LmdbReader;
use fogfun_process::unblock;
use smol::{LocalExecutor, Timer};

use crate::sensors;

#[derive(Clone)]
pub struct RoomWatch {
    pub data: PathBuf,
    pub base: LmdbReader,
    /// The size to which the base may grow.
    pub base_bytes: u64,
}

impl RoomWatch {
    /// Calls `report` with each measurement.
    pub fn start(self, executor: &LocalExecutor<'_>, mut report: impl FnMut(BoardRoom) + 'static) {
        let task = async move {
            loop {
                // The disk may hang, so another thread asks it.
                let data = self.data.clone();
                let storage_bytes = unblock(move || sensors::storage_bytes(&data)).await;
                // A file system without a fixed size, such as ramfs, reports no size and no free space.
                let free_bytes = storage_bytes.filter(|[size, _]| *size > 0).map(|[_, free]| free);
                let is_short = is_short_of_room(free_bytes, self.base.used_bytes().ok(), self.base_bytes);
                report(BoardRoom { free_bytes, is_short });

                Timer::after(free_bytes.map_or(INTERVAL_MAX, interval)).await;
            }
        };
        executor.spawn(task).detach();
    }
}

/// A size that cannot be read does not count, because a false alarm would drop dead letters.
fn is_short_of_room(free_bytes: Option<u64>, used_bytes: Option<u64>, base_bytes: u64) -> bool {
    free_bytes.is_some_and(|free| free < FREE_BYTES_MIN)
        || used_bytes.is_some_and(|used| used > base_bytes / 2)
}

/// The pause before the next measurement. Results can take twice their size in the base, so they must not use
/// up more than a part of the free space meanwhile.
fn interval(free_bytes: u64) -> Duration {
    Duration::from_millis(free_bytes / 4 / WRITTEN_BYTES_PER_MS).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

/// The free space that dead letters leave to the log, the states and the operating system.
const FREE_BYTES_MIN: u64 = 512 * 1024 * 1024;
/// A card writes less than these 50 MB a second.
const WRITTEN_BYTES_PER_MS: u64 = 50_000;
/// Even a board with a full disk wakes no more often than this for a measurement.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// A card cannot write [`FREE_BYTES_MIN`] in this time.
const INTERVAL_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_board_is_short_of_room_with_a_full_disk_or_half_its_base_used() {
        assert!(!is_short_of_room(Some(FREE_BYTES_MIN), Some(50), 100));
        assert!(is_short_of_room(Some(FREE_BYTES_MIN - 1), Some(0), 100));
        assert!(is_short_of_room(Some(FREE_BYTES_MIN), Some(51), 100));
        assert!(!is_short_of_room(None, None, 100));
    }
}
