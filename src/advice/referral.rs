//! The messages with which a standby refers the operator to the active board, for a command or the web page.

use std::net::{IpAddr, SocketAddr};

use fogfun_core::admin::{Platform, Status};

use crate::health::THIS_BOARD;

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

/// Returns the text with which a standby refuses the routes of the active board.
pub fn for_page(platform: &Platform, active: Option<&str>, port: u16) -> String {
    let Some(name) = active else { return NO_BOARD.to_owned() };
    let how = pod_of(platform, name).map(|pod| format!(": `kubectl port-forward {pod} {port}`"));
    format!("this board is a standby: open the page of the active board, {name}{}", how.unwrap_or_default())
}

/// Returns the URL of the page that the board `name` serves at `address`. A page on loopback has none unless
/// that board shares this one's machine.
pub fn page_url(name: &str, address: SocketAddr, shares_machine: bool) -> Option<String> {
    if address.ip().is_loopback() && !shares_machine {
        return None;
    }
    if !address.ip().is_unspecified() {
        return Some(format!("http://{address}/"));
    }

    let port = address.port();
    if let Ok(ip) = name.parse().or_else(|_| name.parse().map(|peer: SocketAddr| peer.ip())) {
        return Some(format!("http://{}/", SocketAddr::new(ip, port)));
    }
    let host = name.split(':').next()?;
    let is_host = host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    is_host.then(|| format!("http://{host}:{port}/"))
}

/// Says which other boards have calls in their journals, if any has.
pub fn for_journal(status: &Status) -> Option<String> {
    let cluster = status.node.cluster.as_ref()?;
    let is_active = |name: &String| cluster.serves.as_ref() == Some(name);
    let others = cluster.boards.iter().filter(|board| board.name != THIS_BOARD && !is_active(&board.name));
    let earlier: Vec<_> = others.filter(|board| board.has_calls).map(|board| board.name.as_str()).collect();

    let mut sentences = Vec::new();
    if status.is_standby() {
        let active =
            cluster.serves.as_ref().map(|name| format!(" The newest are on the active board, {name}."));
        sentences.push(format!(
            "This board is a standby, and has only the calls from when it was active.{}",
            active.unwrap_or_default()
        ));
    }
    if !earlier.is_empty() {
        sentences
            .push(format!("The calls from when another board was active are on {}.", earlier.join(", ")));
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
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
    fn a_link_leads_only_to_a_page_that_a_browser_can_reach() {
        let url =
            |name, address: &str, shares_machine| page_url(name, address.parse().unwrap(), shares_machine);
        assert_eq!(url("attic:7077", "0.0.0.0:8080", false).unwrap(), "http://attic:8080/");
        assert_eq!(url("[fd00::1]:7077", "0.0.0.0:8080", false).unwrap(), "http://[fd00::1]:8080/");
        assert_eq!(url("attic", "10.0.0.2:80", false).unwrap(), "http://10.0.0.2:80/");
        assert_eq!(url("attic", "127.0.0.1:8081", true).unwrap(), "http://127.0.0.1:8081/");
        assert_eq!(url("attic", "127.0.0.1:8081", false), None);
        assert_eq!(url("board 00ff", "0.0.0.0:8080", false), None);
    }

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
