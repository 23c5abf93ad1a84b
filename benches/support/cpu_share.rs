//! Holds a process and its children to a share of one core.

use std::path::{Path, PathBuf};

use rustix::thread::{CpuSet, Pid, sched_setaffinity};

/// A control group of version 1 or 2. Drop it after its processes have ended.
pub struct CpuShare {
    directory: PathBuf,
    core: usize,
}

impl CpuShare {
    /// Reports a skip and returns `None` if control groups cannot be made here.
    pub fn new(number: usize, percent: u32) -> Option<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let period = PERIOD_US.to_string();
        let quota = (PERIOD_US * percent / 100).to_string();
        let (parent, settings) = match root.join("cgroup.controllers").exists() {
            true => (
                root.to_owned(),
                vec![
                    ("../cgroup.subtree_control", "+cpu".to_owned()),
                    ("cpu.max", format!("{quota} {period}")),
                ],
            ),
            false => (root.join("cpu"), vec![("cpu.cfs_period_us", period), ("cpu.cfs_quota_us", quota)]),
        };
        let directory = parent.join(format!("fogfun-{}-{number}", std::process::id()));
        let group =
            Self { directory, core: number % std::thread::available_parallelism().map_or(1, usize::from) };
        let mut settings = settings.into_iter();
        let held = std::fs::create_dir(&group.directory).and_then(|()| {
            settings.try_for_each(|(file, text)| std::fs::write(group.directory.join(file), text))
        });
        if let Err(error) = held {
            crate::rig::skipped::skipped(&format!(
                "a share of a core needs root and control groups: {error}"
            ));
            return None;
        }
        Some(group)
    }

    /// The command prefix that runs a program in the group, on one core. The kernel lends the quota to a core
    /// in slices of 5 ms, so a group that uses two cores gets only about 85 % of it.
    pub fn prefix(&self) -> [String; 7] {
        let members = self.directory.join("cgroup.procs").display().to_string();
        ["sh", "-c", r#"echo $$ >"$0" && exec "$@""#, &members, "taskset", "-c", &self.core.to_string()]
            .map(str::to_owned)
    }

    /// Moves a running process with one thread into the group, and onto its core.
    pub fn add(&self, pid: u32) {
        std::fs::write(self.directory.join("cgroup.procs"), pid.to_string()).unwrap();

        let mut cores = CpuSet::new();
        cores.set(self.core);
        sched_setaffinity(Pid::from_raw(pid.cast_signed()), &cores).unwrap();
    }
}

impl Drop for CpuShare {
    fn drop(&mut self) {
        // A node's helpers end a moment after it.
        for _ in 0..100 {
            if std::fs::remove_dir(&self.directory).is_ok() || !self.directory.exists() {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }
}

const PERIOD_US: u32 = 10_000;
