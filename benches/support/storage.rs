//! The storage cost of a record: bytes given to `write(2)`, bytes that the block device wrote, and syncs.
//!
//! The device's counter includes other processes, so the echo, which writes nothing, serves as the baseline.
//! If the data directory is not on a block device, the table says so.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::relay::read_process_figure;

#[derive(Clone, Copy, Debug)]
pub struct Marks {
    pub written: u64,
    pub device: Option<u64>,
    pub syncs: u64,
}

impl Marks {
    /// Reads the counters of a process and of the device under `directory`. `syncs` is the node's count.
    pub fn now(pid: u32, directory: &Path, syncs: u64) -> Self {
        let device = counters_of_device(directory).and_then(|counters| {
            let text = std::fs::read_to_string(counters).ok()?;
            let sectors: u64 = text.split_whitespace().nth(SECTORS_WRITTEN)?.parse().ok()?;
            Some(sectors * SECTOR_BYTES)
        });
        Self { written: read_process_figure(pid, "io", "wchar"), device, syncs }
    }

    /// Describes the difference to `before`, per event.
    pub fn since(self, before: Self, events: u32) -> String {
        let each = |now: u64, before: u64| (now - before) as f64 / f64::from(events);
        let device = match (self.device, before.device) {
            (Some(now), Some(before)) => format!("{:.0} B to the device", each(now, before)),
            _ => "NO BLOCK DEVICE under the data directory: device bytes unknown".to_owned(),
        };
        format!(
            "{:.0} B to write(2), {device}, {:.3} syncs",
            each(self.written, before.written),
            each(self.syncs, before.syncs)
        )
    }
}

/// The median time of a sync in `directory`, which explains differences between machines.
pub fn sync_time(directory: &Path) -> Duration {
    let path = directory.join("sync");
    let mut file = std::fs::File::create(&path).unwrap();
    let mut times: Vec<Duration> = (0..50)
        .map(|_| {
            file.write_all(&[1; 4096]).unwrap();
            let start = Instant::now();
            file.sync_data().unwrap();
            start.elapsed()
        })
        .collect();
    std::fs::remove_file(path).unwrap();
    times.sort_unstable();
    times[times.len() / 2]
}

/// The command prefix that makes each sync of a program take `delay` longer. Its process id stays.
pub fn slow_syncs(delay: Duration) -> [String; 6] {
    // strace stops a new thread at every system call until its first traced one. glibc begins each thread
    // with `set_robust_list`.
    let trace = "--trace=fsync,fdatasync,set_robust_list";
    let inject = format!("--inject=fsync,fdatasync:delay_exit={}", delay.as_micros());
    ["strace", "-Df", "--seccomp-bpf", trace, &inject, "-o/dev/null"].map(str::to_owned)
}

/// The counters of the block device that a directory lies on, if it lies on one.
fn counters_of_device(directory: &Path) -> Option<PathBuf> {
    let device = std::fs::metadata(directory).ok()?.dev();
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let counters = PathBuf::from(format!("/sys/dev/block/{major}:{minor}/stat"));
    counters.exists().then_some(counters)
}

/// The index of the sectors written in a device's `stat` (Documentation/block/stat.rst).
const SECTORS_WRITTEN: usize = 6;
const SECTOR_BYTES: u64 = 512;
