//! FlashMQ on one thread, the fastest broker that the listener is compared with. `FLASHMQ` names its binary.

use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::rig::connection::Connection;
use crate::rig::mosquitto::free_port;
use crate::rig::node::WAIT_MAX;
use crate::rig::wire::Version;
use crate::rig::{scratch, wait_until};

/// A broker that runs; ended when dropped.
pub struct FlashMq {
    pub port: u16,
    process: Child,
    _directory: TempDir,
}

impl FlashMq {
    /// Returns `None` if `FLASHMQ` is not set.
    pub fn start() -> Option<Self> {
        let binary = std::env::var_os("FLASHMQ")?;
        let directory = scratch("flashmq");
        let port = free_port();
        let file = directory.path().join("flashmq.conf");
        let settings = format!(
            "thread_count 1
allow_anonymous true
quiet true
max_qos_msg_pending_per_client 10000
max_qos_bytes_pending_per_client 10000000
listen {{
  protocol mqtt
  inet_protocol ip4
  inet4_bind_address 127.0.0.1
  port {port}
  tcp_nodelay true
}}
"
        );
        std::fs::write(&file, settings).unwrap();
        let process = Command::new(binary).arg("--config-file").arg(file).stdout(Stdio::null()).spawn();
        let broker = Self { port, process: process.expect("FLASHMQ names a program"), _directory: directory };
        let serves = || Connection::session(port, Version::Mqtt5, "first", true, 1).is_ok();
        wait_until("FlashMQ serves", WAIT_MAX, serves);
        Some(broker)
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for FlashMq {
    fn drop(&mut self) {
        let _ended_already = self.process.kill();
        let _status = self.process.wait();
    }
}
