//! Watches whether this board is short of room, in which case its dead letters must not grow.

use std::path::PathBuf;
use std::time::Duration;

use fogfun_disk::base::LmdbReader;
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
    /// Calls `report` with whether the board is short of room: at once if it is, and then at each change.
    pub fn start(self, executor: &LocalExecutor<'_>, report: impl Fn(bool) + 'static) {
        let task = async move {
            let mut was_short = false;
            loop {
                // The disk may hang, so another thread asks it.
                let data = self.data.clone();
                let free_bytes =
                    smol::unblock(move || sensors::storage_bytes(&data).map(|[_, free]| free)).await;
                let is_short = is_short_of_room(free_bytes, self.base.used_bytes().ok(), self.base_bytes);
                if is_short != was_short {
                    report(is_short);
                }
                was_short = is_short;
                Timer::after(INTERVAL).await;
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

/// The free space that dead letters leave to the log, the states and the operating system.
const FREE_BYTES_MIN: u64 = 512 * 1024 * 1024;
/// A card cannot write [`FREE_BYTES_MIN`] in this time.
const INTERVAL: Duration = Duration::from_secs(10);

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
