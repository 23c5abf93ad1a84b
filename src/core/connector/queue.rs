//! Keeps the spare capacity of a long queue small, since the memory limit counts only its length.

use std::collections::VecDeque;

/// Makes room for a push in small steps. A ring buffer touches all of its capacity, so doubling would waste
/// physical memory.
pub(super) fn grow<T>(queue: &mut VecDeque<T>) {
    if queue.len() >= KEPT_CAPACITY && queue.len() == queue.capacity() {
        queue.reserve_exact(queue.len() / 8);
    }
}

/// Releases spare capacity after a burst, keeping enough for a busy epoch.
pub fn shrink<T>(queue: &mut VecDeque<T>) {
    if queue.capacity() > KEPT_CAPACITY && queue.len() < queue.capacity() / 4 {
        queue.shrink_to((2 * queue.len()).max(KEPT_CAPACITY));
    }
}

/// The capacity that an empty queue keeps.
const KEPT_CAPACITY: usize = 4096;
