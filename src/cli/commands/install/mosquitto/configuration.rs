//! Reads what the board's owner has configured in Mosquitto, and chooses the settings that FogFun adds.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::SETTINGS_PATH;

const MAIN_PATH: &str = "etc/mosquitto/mosquitto.conf";
const DEFAULT_PORT: u16 = 1883;

/// The file from which the values are taken.
const RECOMMENDED: &str = include_str!("../../../../../cross/mosquitto/fogfun.conf");
/// These go together: a count alone is no bound on memory, and a size alone could undercut the owner's count.
const QUEUE_LIMITS: [&str; 2] = ["max_queued_messages", "max_queued_bytes"];
/// With the second key, the first one counts changes instead of seconds.
const AUTOSAVE: [&str; 2] = ["autosave_interval", "autosave_on_changes"];
/// It also applies to a bridge, which then sends more than the other broker accepts with QoS 2.
const WINDOW: &str = "max_inflight_messages";

const HEADING: &str = "\
# `fogfun install` writes this file, so that Mosquitto keeps the records for a node that is down.
# To change a value, set it in another file of this directory. `fogfun uninstall` removes this file.
# If you add a bridge that sends with QoS 2, run `fogfun install` again, or the bridge can lose records.
";

/// A key, and the words of its value.
type Setting = (String, Vec<String>);

/// Mosquitto's configuration without FogFun's own file.
pub(super) struct OwnerConfiguration {
    /// The settings in the order in which Mosquitto reads them.
    settings: Vec<Setting>,
    /// What FogFun's file has at present. The owner may have copied it there.
    installed: Vec<Setting>,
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
        let installed = parse(&String::from_utf8_lossy(&fs::read(&own).unwrap_or_default()));
        let mut owner = Self {
            settings: Vec::new(),
            installed,
            includes_settings: false,
            edited: SystemTime::UNIX_EPOCH,
        };

        for (key, value) in owner.read_file(&root.join(MAIN_PATH))? {
            if key != "include_dir" {
                owner.settings.push((key, value));
                continue;
            }
            let directory = root.join(value.join(" ").trim_start_matches('/'));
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
        let missing = parse(RECOMMENDED).into_iter().filter(|(key, _)| self.needs(key));
        let lines: Vec<String> = missing.map(|(key, value)| format!("{key} {}\n", value.join(" "))).collect();
        (!lines.is_empty()).then(|| format!("{HEADING}{}", lines.concat()))
    }

    fn needs(&self, key: &str) -> bool {
        match key {
            // Mosquitto may have no place for its saves, unless it already runs with this line.
            "persistence" => !self.sets(key) && self.is_installed(key),
            WINDOW => !self.sets(key) && !self.has_bridge_with_qos_2(),
            _ if QUEUE_LIMITS.contains(&key) => !self.limits_queue(),
            _ if AUTOSAVE.contains(&key) => !AUTOSAVE.iter().any(|key| self.sets(key)),
            _ => !self.sets(key),
        }
    }

    /// Whether a bridge can lose records because of FogFun's window, in its own file or in a copy.
    pub(super) fn has_endangered_bridge(&self) -> bool {
        let recommended = parse(RECOMMENDED);
        let of_owner = self.settings.iter().rfind(|(key, _)| key == WINDOW);
        let is_ours = of_owner.map_or(self.is_installed(WINDOW), |setting| recommended.contains(setting));
        is_ours && self.has_bridge_with_qos_2()
    }

    fn has_bridge_with_qos_2(&self) -> bool {
        let mut topics = self.settings.iter().filter(|(key, _)| key == "topic");
        let sends_qos_2 = |pair: &[String]| matches!(pair[0].as_str(), "out" | "both") && pair[1] == "2";
        topics.any(|(_, words)| words.windows(2).any(sends_qos_2))
    }

    pub(super) fn limits_queue(&self) -> bool {
        QUEUE_LIMITS.iter().any(|key| self.sets(key))
    }

    pub(super) fn has_persistence(&self) -> bool {
        let value = self.values("persistence").last();
        value.map_or(self.is_installed("persistence"), |value| matches!(value, "true" | "1"))
    }

    pub(super) fn ports(&self) -> Vec<u16> {
        let named = self.values("listener").chain(self.values("port"));
        let ports: Vec<u16> = named.filter_map(|port| port.parse().ok()).collect();
        if ports.is_empty() { vec![DEFAULT_PORT] } else { ports }
    }

    fn sets(&self, key: &str) -> bool {
        self.values(key).next().is_some()
    }

    fn is_installed(&self, key: &str) -> bool {
        self.installed.iter().any(|(name, _)| name == key)
    }

    /// Returns the first word of each value of a key.
    fn values<'c>(&'c self, key: &'c str) -> impl Iterator<Item = &'c str> {
        let named = self.settings.iter().filter(move |(name, _)| name == key);
        named.filter_map(|(_, words)| words.first()).map(String::as_str)
    }

    /// Returns a file's settings, and notes when it was written.
    fn read_file(&mut self, path: &Path) -> Option<Vec<Setting>> {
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

fn parse(text: &str) -> Vec<Setting> {
    let setting = |line: &str| {
        let mut words = line.split_whitespace();
        let key = words.next().filter(|key| !key.starts_with('#'))?;
        Some((key.to_owned(), words.map(str::to_owned).collect()))
    };
    text.lines().filter_map(setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOCK: &str = "# max_queued_messages 5\npersistence true\ninclude_dir /etc/mosquitto/conf.d/\n";
    const SAVES: &str = "autosave_interval 300\n";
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
    fn a_stock_broker_gets_all_settings_but_persistence() {
        let all = format!("{SAVES}{QUEUE}{OTHERS}");
        assert_eq!(written(STOCK, &[]).unwrap(), all);
        assert_eq!(written(STOCK, &[("00-fogfun.conf", &all), ("unread.example", &all)]).unwrap(), all);
    }

    #[test]
    fn either_limit_of_the_owner_omits_both() {
        for line in ["max_queued_messages 0\n", " max_queued_bytes\t500\r\n"] {
            assert_eq!(written(&format!("{line}{STOCK}"), &[]).unwrap(), format!("{SAVES}{OTHERS}"));
            assert_eq!(written(STOCK, &[("own.conf", line)]).unwrap(), format!("{SAVES}{OTHERS}"));
        }
    }

    #[test]
    fn a_key_of_the_owner_is_omitted() {
        let own = [("own.conf", "max_inflight_messages 1\nautosave_on_changes true")];
        assert_eq!(written(STOCK, &own).unwrap(), format!("{QUEUE}set_tcp_nodelay true\n"));
        assert_eq!(written(STOCK, &[("fogfun.conf", RECOMMENDED)]), None);
    }

    #[test]
    fn the_window_is_omitted_only_beside_a_bridge_that_sends_with_qos_2() {
        let topics = [
            ("bill/# out 2", true),
            ("bill/# both 2 \"\" site/\r", true),
            ("\"my bills/#\" out 2", true),
            ("bill/# out 1", false),
            ("bill/# in 2", false),
            ("bill/#", false),
        ];
        for (topic, is_omitted) in topics {
            let bridge = format!("connection office\ntopic {topic}\n");
            let text = written(STOCK, &[("bridge.conf", &bridge)]).unwrap();
            assert_eq!(!text.contains(WINDOW), is_omitted, "{topic}");
        }
    }

    #[test]
    fn a_bridge_is_endangered_only_beside_our_window() {
        let bridge = ("bridge.conf", "connection office\ntopic bill/# out 2\n");
        let installed = ("00-fogfun.conf", OTHERS);
        assert!(owner(STOCK, &[bridge, installed]).has_endangered_bridge());
        assert!(owner(STOCK, &[bridge, ("fogfun.conf", RECOMMENDED)]).has_endangered_bridge());

        assert!(!owner(STOCK, &[bridge]).has_endangered_bridge());
        assert!(!owner(STOCK, &[installed]).has_endangered_bridge());
        let own = ("own.conf", "max_inflight_messages 20");
        assert!(!owner(STOCK, &[bridge, installed, own]).has_endangered_bridge());
    }

    #[test]
    fn a_copy_that_has_turned_persistence_on_keeps_that_line() {
        let owner = owner("include_dir /etc/mosquitto/conf.d\n", &[("00-fogfun.conf", RECOMMENDED)]);
        assert!(owner.has_persistence());
        assert!(owner.missing_settings().unwrap().contains("\npersistence true\n"));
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
