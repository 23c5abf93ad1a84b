//! The command `cluster hand-over`: makes a standby active, and waits until it is.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use fogfun_core::admin::{AdminReply, AdminRequest};

use crate::cli::arguments::ClusterHandOver;
use crate::cli::commands::status;
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Failure, print};

/// Chosen: enough for this board to restart as a standby, and to hear from its successor.
const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn run(ClusterHandOver { name, data }: &ClusterHandOver) -> Result<(), Failure> {
    if is_active(name, data)? {
        print(&format!("{name} is active already."));
        return Ok(());
    }
    let request = AdminRequest::HandOver { name: name.clone() };
    // The node restarts as soon as it has handed over, which may cut off its reply.
    if let Ok(Some(line)) = ask::running(data, &request)
        && let Ok(AdminReply::Error { text }) = AdminReply::decode(line.as_bytes())
    {
        return Err(ask::refusal(text));
    }
    let begin = Instant::now();
    while !is_active(name, data).unwrap_or(false) {
        if begin.elapsed() > WAIT_MAX {
            let status = with_data("fogfun cluster status", data);
            return Err(format!("{name} has not taken over. `{status}` shows the boards").into());
        }
        thread::sleep(POLL_INTERVAL);
    }
    print(&format!("{name} is active."));
    Ok(())
}

fn is_active(name: &str, data: &Path) -> Result<bool, Failure> {
    let node = status::ask_running_node(data)?.node;
    let Some(cluster) = node.cluster else { return Ok(false) };
    Ok(cluster.serves.as_deref() == Some(name) || node.serving && cluster.own_name == name)
}
