//! The messages with which a standby refers the operator to the active board, for a command or the web page.

use std::net::{IpAddr, SocketAddr};

use fogfun_core::admin::{Platform, Status};

/// Why a command does not work on this standby, and where it does. `active` is the active board's name.
pub fn for_command(platform: &Platform, active: Option<&str>) -> String {
    match active {
        Some(name) => format!("this board is a standby: {}", run_on(platform, name)),
        None => NO_BOARD.to_owned(),
    }
}

/// Returns the message of [`for_command`] if this is the status of a standby, and `None` otherwise.
pub fn for_status(status: &Status) -> Option<String> {
    let active = status.node.cluster.as_ref()?.serves.as_deref();
    status.is_standby().then(|| for_command(&status.node.platform, active))
}

/// Tells the operator to run a command on the active board `name`.
pub fn run_on(platform: &Platform, name: &str) -> String {
    let how = pod_of(platform, name).map(|pod| format!(": `kubectl exec {pod} -- /fogfun ...`"));
    format!("run this on the active board, {name}{}", how.unwrap_or_default())
}

/// Returns the text that a standby serves in place of the web page. It points to the active board's page.
pub fn for_page(platform: &Platform, active: Option<&str>, port: u16) -> String {
    let Some(name) = active else { return NO_BOARD.to_owned() };
    let how = pod_of(platform, name).map(|pod| format!(": `kubectl port-forward {pod} {port}`"));
    format!("this board is a standby: open the page of the active board, {name}{}", how.unwrap_or_default())
}

/// Extracts the pod from a board's name in `--peers`, which may add a Kubernetes Service and a port. Returns
/// `None` for an IP address.
fn pod_of<'a>(platform: &Platform, name: &'a str) -> Option<&'a str> {
    let is_address = name.parse::<SocketAddr>().is_ok() || name.parse::<IpAddr>().is_ok();
    let is_pod = matches!(platform, Platform::Pod) && !is_address && !name.contains(' ');
    if !is_pod {
        return None;
    }
    name.split(['.', ':']).next()
}

const NO_BOARD: &str = "no board is active: `fogfun status` says why";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pod_with_a_name_gets_a_line_for_kubectl() {
        let plain = |name: &str| format!("run this on the active board, {name}");
        assert_eq!(run_on(&Platform::Machine, "attic"), plain("attic"));
        assert_eq!(run_on(&Platform::Pod, "10.0.0.1:7077"), plain("10.0.0.1:7077"));
        for name in ["fogfun-1", "fogfun-1.fogfun-peers", "fogfun-1:7000"] {
            assert_eq!(
                run_on(&Platform::Pod, name),
                plain(name) + ": `kubectl exec fogfun-1 -- /fogfun ...`"
            );
            assert!(for_page(&Platform::Pod, Some(name), 80).ends_with("`kubectl port-forward fogfun-1 80`"));
        }
    }
}
