//! Shares this machine's cores, and the memory of this process's control group, among a program's processes.

use std::fs;
use std::path::Path;

/// The cores that this process may use.
pub fn count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The processes of a program with `processes: cores`: one for each core, as far as the memory allows.
pub fn processes() -> usize {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    processes_within(count(), memory_limit_bytes(Path::new("/sys/fs/cgroup"), &groups))
}

/// The environment variable that gives each of a program's processes its share of the cores, unless the user
/// has set it.
///
/// Numeric libraries would start a thread for each core in each process. OpenBLAS and MKL read this variable
/// too, but prefer their own, so a user's `OPENBLAS_NUM_THREADS` or `MKL_NUM_THREADS` also holds.
pub fn threads_variable(processes: usize) -> Option<(&'static str, String)> {
    if processes == 1 || std::env::var_os(THREADS_VARIABLE).is_some() {
        return None;
    }
    Some((THREADS_VARIABLE, (count() / processes).max(1).to_string()))
}

fn processes_within(cores: usize, limit_bytes: Option<u64>) -> usize {
    let fitting = limit_bytes.and_then(|bytes| usize::try_from(bytes / PROCESS_BYTES).ok());
    fitting.map_or(cores, |fitting| fitting.clamp(1, cores))
}

/// Returns the lowest limit of the process's control group and of those above it. `groups` is the text of
/// `/proc/self/cgroup`. A container may see only its own group, at `root`.
fn memory_limit_bytes(root: &Path, groups: &str) -> Option<u64> {
    let of_line = |line: &str| {
        let (_, line) = line.split_once(':')?;
        let (controllers, group) = line.split_once(":/")?;
        let (directory, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        // A group without a limit has no such file, or the word `max` in it.
        let read = |group| fs::read_to_string(directory.join(group).join(file)).ok()?.trim().parse().ok();
        Path::new(group).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(of_line).min()
}

/// The part of a memory limit that one process needs. Chosen: Python takes 16 MB before it loads libraries,
/// the node shares the limit, and the Kubernetes manifests' 256 MiB must serve the four cores of a Raspberry
/// Pi.
pub const PROCESS_BYTES: u64 = 64 * 1024 * 1024;
const THREADS_VARIABLE: &str = "OMP_NUM_THREADS";

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit_bytes(root.path(), groups)
    }

    #[test]
    fn the_limit_is_the_lowest_above_the_process_in_either_version_of_control_groups() {
        let nested = [("a/memory.max", "700\n"), ("a/b/memory.max", "max\n"), ("c/memory.max", "1\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(700));
        assert_eq!(limit("0::/\n", &nested), None);
        assert_eq!(limit("0::/\n", &[("memory.max", "800\n")]), Some(800));
        let container = [("memory/memory.limit_in_bytes", "900\n")];
        assert_eq!(limit("5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n", &container), Some(900));
    }

    #[test]
    fn a_memory_limit_lowers_the_number_of_processes_but_leaves_one() {
        let on_24_cores = |limit_mib: u64| processes_within(24, Some(limit_mib << 20));
        assert_eq!([32, 256, 16_384].map(on_24_cores), [1, 4, 24]);
        assert_eq!(processes_within(24, None), 24);
    }

    #[test]
    fn only_several_processes_share_the_cores_among_their_threads() {
        assert_eq!(threads_variable(1), None);
        let share = std::env::var_os(THREADS_VARIABLE).is_none().then(|| (THREADS_VARIABLE, "1".to_owned()));
        assert_eq!(threads_variable(count() + 1), share);
    }
}
