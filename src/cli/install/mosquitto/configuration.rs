//! Reads what the board's owner has configured in Mosquitto, and chooses the settings that FogFun adds.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::SETTINGS_PATH;

const MAIN_PATH: &str = "etc/mosquitto/mosquitto.conf";
const DEFAULT_PORT: u16 = 1883;

/// The file from which the values are taken.
const RECOMMENDED: &str = include_str!("../../../../cross/mosquitto/fogfun.conf");
/// These go together: a count alone is no bound on memory, and a size alone could undercut the owner's count.
const QUEUE_LIMITS: [&str; 2] = ["max_queued_messages", "max_queued_bytes"];
/// `queue_qos0_messages` is not among them. Its queue has no bound, so a stopped node could exhaust the
/// broker's memory.
const OTHER_KEYS: [&str; 2] = ["max_inflight_messages", "set_tcp_nodelay"];

const HEADING: &str = "\
# `fogfun install` writes this file, so that Mosquitto keeps the records for a node that is down.
# To change a value, set it in another file of this directory. `fogfun uninstall` removes this file.
";

/// Mosquitto's configuration without FogFun's own file.
pub(super) struct OwnerConfiguration {
    /// Each key with the first word of its value, in the order in which Mosquitto reads them.
    settings: Vec<(String, String)>,
    /// Whether Mosquitto reads the directory of FogFun's file.
    pub(super) includes_settings: bool,
    /// When the newest of the files was written.
    pub(super) edited: SystemTime,
}

impl OwnerConfiguration {
    /// Reads the main file below `root`, and the directories that it includes. Returns `None` if a file
    /// cannot be read.
    pub(super) fn read(root: &Path) -> Option<Self> {
        let own = root.join(SETTINGS_PATH);
        let mut owner =
            Self { settings: Vec::new(), includes_settings: false, edited: SystemTime::UNIX_EPOCH };

        for (key, value) in owner.read_file(&root.join(MAIN_PATH))? {
            if key != "include_dir" {
                owner.settings.push((key, value));
                continue;
            }
            let directory = root.join(value.trim_start_matches('/'));
            owner.includes_settings |= own.parent() == Some(&*directory);
            for file in included_files(&directory)?.iter().filter(|file| **file != own) {
                let settings = owner.read_file(file)?;
                owner.settings.extend(settings);
            }
        }
        Some(owner)
    }

    /// Returns the text of FogFun's file, or `None` if the owner has set all of its keys.
    pub(super) fn missing_settings(&self) -> Option<String> {
        let is_missing = |key: &str| {
            QUEUE_LIMITS.contains(&key) && !self.limits_queue()
                || OTHER_KEYS.contains(&key) && self.values(key).next().is_none()
        };
        let missing = parse(RECOMMENDED).into_iter().filter(|(key, _)| is_missing(key));
        let lines: Vec<String> = missing.map(|(key, value)| format!("{key} {value}\n")).collect();
        (!lines.is_empty()).then(|| format!("{HEADING}{}", lines.concat()))
    }

    pub(super) fn limits_queue(&self) -> bool {
        QUEUE_LIMITS.iter().any(|key| self.values(key).next().is_some())
    }

    pub(super) fn has_persistence(&self) -> bool {
        matches!(self.values("persistence").last(), Some("true" | "1"))
    }

    pub(super) fn ports(&self) -> Vec<u16> {
        let named = self.values("listener").chain(self.values("port"));
        let ports: Vec<u16> = named.filter_map(|port| port.parse().ok()).collect();
        if ports.is_empty() { vec![DEFAULT_PORT] } else { ports }
    }

    fn values<'c>(&'c self, key: &'c str) -> impl Iterator<Item = &'c str> {
        self.settings.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// Returns a file's settings, and notes when it was written.
    fn read_file(&mut self, path: &Path) -> Option<Vec<(String, String)>> {
        self.edited = self.edited.max(path.metadata().ok()?.modified().ok()?);
        Some(parse(&String::from_utf8_lossy(&fs::read(path).ok()?)))
    }
}

/// Returns the files of a directory that Mosquitto reads, in its order.
fn included_files(directory: &Path) -> Option<Vec<PathBuf>> {
    let entries = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.extension() == Some("conf".as_ref())).collect();
    files.sort_by_key(|path| path.as_os_str().to_ascii_lowercase());
    Some(files)
}

fn parse(text: &str) -> Vec<(String, String)> {
    let setting = |line: &str| {
        let mut words = line.split_whitespace();
        let key = words.next().filter(|key| !key.starts_with('#'))?;
        Some((key.to_owned(), words.next()?.to_owned()))
    };
    text.lines().filter_map(setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOCK: &str = "# max_queued_messages 5\npersistence true\ninclude_dir /etc/mosquitto/conf.d/\n";
    const QUEUE: &str = "max_queued_messages 100000\nmax_queued_bytes 100000000\n";
    const OTHERS: &str = "max_inflight_messages 1000\nset_tcp_nodelay true\n";

    fn owner(main: &str, included: &[(&str, &str)]) -> OwnerConfiguration {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("etc/mosquitto/conf.d");
        fs::create_dir_all(&directory).unwrap();
        fs::write(root.path().join(MAIN_PATH), main).unwrap();
        for (name, text) in included {
            fs::write(directory.join(name), text).unwrap();
        }
        OwnerConfiguration::read(root.path()).unwrap()
    }

    fn written(main: &str, included: &[(&str, &str)]) -> Option<String> {
        owner(main, included).missing_settings().map(|text| text.replace(HEADING, ""))
    }

    #[test]
    fn a_stock_broker_gets_the_four_bounded_settings() {
        let all = format!("{QUEUE}{OTHERS}");
        assert_eq!(written(STOCK, &[]).unwrap(), all);
        assert_eq!(written(STOCK, &[("00-fogfun.conf", &all), ("unread.example", &all)]).unwrap(), all);
    }

    #[test]
    fn either_limit_of_the_owner_omits_both() {
        for line in ["max_queued_messages 0\n", " max_queued_bytes\t500\r\n"] {
            assert_eq!(written(&format!("{line}{STOCK}"), &[]).unwrap(), OTHERS);
            assert_eq!(written(STOCK, &[("own.conf", line)]).unwrap(), OTHERS);
        }
    }

    #[test]
    fn a_key_of_the_owner_is_omitted() {
        let own = [("own.conf", "max_inflight_messages 1")];
        assert_eq!(written(STOCK, &own).unwrap(), format!("{QUEUE}set_tcp_nodelay true\n"));
        assert_eq!(written(STOCK, &[("fogfun.conf", RECOMMENDED)]), None);
    }

    #[test]
    fn the_last_value_of_persistence_counts() {
        let (on, off) = ("persistence true", "persistence false");
        assert!(owner(STOCK, &[]).has_persistence());
        assert!(!owner("", &[]).has_persistence());
        assert!(!owner(STOCK, &[("a.conf", on), ("B.conf", off)]).has_persistence());
        assert!(owner(&format!("{STOCK}{on}"), &[("a.conf", off)]).has_persistence());
    }

    #[test]
    fn a_listener_replaces_the_default_port() {
        assert_eq!(owner(STOCK, &[]).ports(), [1883]);
        assert_eq!(owner(STOCK, &[("tls.conf", "listener 8883 0.0.0.0")]).ports(), [8883]);
    }

    #[test]
    fn a_directory_counts_only_if_it_is_included() {
        assert!(owner(STOCK, &[]).includes_settings);
        let alone = owner("persistence true", &[("own.conf", "max_queued_messages 0")]);
        assert!(!alone.includes_settings && !alone.limits_queue());
    }
}
