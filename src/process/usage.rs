//! Reads what a process has used of the CPU and the memory.

use std::fs;

/// Returns the CPU time that all threads of process `pid` have used.
pub fn cpu_ms(pid: u32) -> Option<u64> {
    cpu_ms_in(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// The most memory that was resident at one time.
pub fn peak_memory_bytes(pid: u32) -> Option<u64> {
    read_size(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// Returns in bytes the first size with this label, which a file in `/proc` gives in KiB.
pub(crate) fn read_size(path: &str, label: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

/// Adds `utime` and `stime` of proc_pid_stat(5). The name before them may contain blanks and parentheses.
fn cpu_ms_in(stat: &str) -> Option<u64> {
    let (_, after_name) = stat.rsplit_once(") ")?;
    let ticks = after_name.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().ok());
    Some(ticks.sum::<Option<u64>>()? * TICK_MS)
}

/// Linux reports 100 ticks a second on ARM and x86.
const TICK_MS: u64 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_follows_any_name() {
        assert_eq!(cpu_ms_in("7 (a) b 1) S 1 7 7 0 -1 4194560 90 0 0 0 12 3 5 5 20 0"), Some(150));
        assert_eq!(cpu_ms_in(""), None);
    }
}
