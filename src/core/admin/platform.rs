//! Where a process runs, as far as that changes the advice to the operator.
//!
//! A container image may have neither a command shell nor systemd's tools, and its files get their owner from
//! outside. The host layer detects the platform, and pure code gets it as an argument or from the status.
//! Only the wording of messages depends on it.

use std::path::Path;

use super::keyword::keywords;
use super::wording::shell_quoted;

keywords! {
    /// Where a process runs. An unknown platform gets the advice for a machine.
    pub enum Platform {
        /// A board or a virtual machine, where the operator has a shell and `sudo`.
        Machine = "machine",
        /// A container outside of Kubernetes, such as one of Docker or a Swarm.
        Container = "container",
        /// A pod of Kubernetes. A board's name is the name of its pod.
        Pod = "pod",
    }
}

impl Platform {
    /// Whether the process runs in a container, and so cannot use the machine's tools and settings.
    pub fn is_contained(&self) -> bool {
        matches!(self, Self::Container | Self::Pod)
    }

    /// Returns `words`, which mention a tool or a file of the machine. In a container it returns an empty
    /// string.
    pub fn unless_contained(&self, words: &'static str) -> &'static str {
        if self.is_contained() { "" } else { words }
    }

    /// Returns `advice` about the machine. In a container, it adds that the advice applies to the host
    /// machine.
    pub fn on_machine(&self, advice: &str) -> String {
        match self {
            Self::Container | Self::Pod => format!("on the machine that runs this {self}, {advice}"),
            Self::Machine | Self::Unknown(_) => advice.to_owned(),
        }
    }

    /// The remedy for a secret or another file that the process may not read.
    pub fn remedy_to_read(&self, file: &Path) -> String {
        match self {
            Self::Pod => format!("{SET_FS_GROUP}, which lets that group read the mounted files"),
            Self::Container => {
                format!("give {IMAGE_USER} read access: change the owner on the host, or the secret's `uid`")
            }
            Self::Machine | Self::Unknown(_) => format!(
                "run this as the node's user, or make that user the file's owner; for the systemd service: \
                 `sudo chown fogfun {}`",
                shell_quoted(&file.to_string_lossy())
            ),
        }
    }

    /// The remedy for a data directory in which the process may not write.
    pub fn remedy_to_write(&self) -> String {
        match self {
            Self::Pod => format!("{SET_FS_GROUP}, which lets that group write to the volume"),
            Self::Container => format!(
                "make {IMAGE_USER} the volume's owner, or start the container with `--user` set to the \
                 volume's owner"
            ),
            Self::Machine | Self::Unknown(_) => {
                "run this as the node's user, who needs write access there, or choose another --data"
                    .to_owned()
            }
        }
    }

    /// The remedy for a command that may not open the node's socket or files.
    pub fn remedy_to_ask(&self) -> &'static str {
        match self {
            Self::Pod => {
                "run this in the node's own container, whose pod needs an `fsGroup` in its `securityContext`"
            }
            Self::Container => "run this as the node's user, as `docker exec` does without `--user`",
            Self::Machine | Self::Unknown(_) => "run this with sudo, or as the node's user",
        }
    }

    /// Tells the operator how to open the live page from another computer, if `host` serves it only on its
    /// loopback interface, at `port`.
    pub fn way_to_page(&self, host: &str, port: u16) -> String {
        const OPEN: &str = "use `fogfun passwd NAME` and `--page 0.0.0.0`";
        match self {
            Self::Pod => {
                format!("to open it from your computer, run `kubectl port-forward {host} {port}` there")
            }
            Self::Container => {
                format!("to open it from outside the container, {OPEN}, and publish port {port}")
            }
            Self::Machine | Self::Unknown(_) => format!(
                "to open it from another computer, run `ssh -L {port}:127.0.0.1:{port} USER@{host}` there, or {OPEN}"
            ),
        }
    }
}

const SET_FS_GROUP: &str = "set `fsGroup` in the pod's `securityContext`, for example to 10001";
const IMAGE_USER: &str = "the container's user (10001 in FogFun's images)";

#[cfg(test)]
mod tests {
    use super::*;

    fn all_advice(platform: &Platform) -> [String; 4] {
        [
            platform.remedy_to_read(Path::new("/etc/my key")),
            platform.remedy_to_write(),
            platform.remedy_to_ask().to_owned(),
            platform.way_to_page("fogfun-0", 8094),
        ]
    }

    #[test]
    fn only_a_machine_is_advised_to_use_its_tools() {
        for advice in [Platform::Container, Platform::Pod].iter().flat_map(all_advice) {
            assert!(!advice.contains("sudo") && !advice.contains("ssh"), "{advice}");
        }
        let [read, .., page] = all_advice(&Platform::Machine);
        assert!(read.ends_with("`sudo chown fogfun '/etc/my key'`"), "{read}");
        assert!(page.contains("`ssh -L 8094:127.0.0.1:8094 USER@fogfun-0`"), "{page}");
        assert_eq!(all_advice(&Platform::default()), all_advice(&Platform::Machine));
    }

    #[test]
    fn a_pod_is_advised_in_the_words_of_kubernetes() {
        let [read, write, ask, page] = all_advice(&Platform::Pod);
        assert!([read, write, ask].iter().all(|advice| advice.contains("`fsGroup`")));
        assert!(page.contains("`kubectl port-forward fogfun-0 8094`"), "{page}");
    }
}
