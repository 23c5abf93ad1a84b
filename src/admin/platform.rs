//! Where a process runs, as far as that changes the advice to the operator.
//!
//! An image may have neither a shell nor systemd's tools, and its files get their owner from outside. The
//! shell detects the platform. Pure code gets it as an argument, or from the status. Only words depend on it.

use super::keyword::keywords;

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
    /// Whether the tools and settings of the machine are out of the process's reach.
    pub fn is_contained(&self) -> bool {
        matches!(self, Self::Container | Self::Pod)
    }
}
