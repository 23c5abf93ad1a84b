//! Finds the addresses of a host name.
//!
//! glibc asks every source that the system has, such as mDNS for `homeassistant.local`. The musl of a static
//! binary knows only `/etc/hosts` and DNS, so that binary also asks the system's own `getent`.

use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::process::{Command, Stdio};

/// Blocks for as long as the system's resolver does.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let library = || (host, port).to_socket_addrs().map(Iterator::collect);
    if cfg!(target_env = "musl") { ask_both(host, library, || getent(host, port)) } else { library() }
}

fn ask_both(
    host: &str,
    library: impl Fn() -> io::Result<Vec<SocketAddr>>,
    system: impl Fn() -> Option<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    // For an mDNS name (`.local`), ask `getent` first. A DNS server may leave such a query unanswered until
    // the connection attempt has timed out.
    if host.trim_end_matches('.').to_ascii_lowercase().ends_with(".local") {
        return system().map_or_else(library, Ok);
    }
    library().or_else(|error| system().ok_or(error))
}

/// Resolves `host` with the system's `getent`. Returns `None` if there is no `getent`, or it does not know
/// the name.
fn getent(host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    if host.starts_with('-') {
        return None;
    }
    let mut command = Command::new("getent");
    command.args(["ahosts", host]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().ok()?;
    let mut text = String::new();
    let read = child.stdout.take().map(|out| out.take(OUTPUT_BYTES_MAX).read_to_string(&mut text));
    // As process 1, the node may have reaped the child already.
    let _reaped = child.wait();
    read?.ok()?;
    Some(addresses_in(&text, port)).filter(|addresses| !addresses.is_empty())
}

/// Parses the distinct addresses from the output of `getent ahosts`. Each line begins with an address, which
/// is repeated for each kind of socket.
fn addresses_in(text: &str, port: u16) -> Vec<SocketAddr> {
    let first_words = text.lines().filter_map(|line| line.split_whitespace().next());
    let mut addresses: Vec<IpAddr> = first_words.filter_map(|word| word.parse().ok()).collect();
    addresses.dedup();
    addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect()
}

/// The output of `getent` that is read: enough for hundreds of addresses.
const OUTPUT_BYTES_MAX: u64 = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn the_system_is_asked_for_a_name_that_fails_and_first_for_a_local_one() {
        let [of_library, of_system] = ["10.0.0.1:1", "10.0.0.2:1"].map(|text| vec![address(text)]);
        let library = || Ok(of_library.clone());
        let system = || Some(of_system.clone());
        let fails = || Err(io::Error::other("unknown"));
        assert_eq!(ask_both("attic", library, system).unwrap(), of_library);
        assert_eq!(ask_both("attic", fails, system).unwrap(), of_system);
        assert_eq!(ask_both("attic.LOCAL.", library, system).unwrap(), of_system);
        assert_eq!(ask_both("attic.local", library, || None).unwrap(), of_library);
        assert_eq!(ask_both("attic", fails, || None).unwrap_err().to_string(), "unknown");
    }

    #[test]
    fn the_answer_of_getent_is_read() {
        let text = "10.0.0.1  STREAM attic.local\n10.0.0.1  DGRAM\nfd00::1  STREAM\nfd00::1  RAW\n";
        assert_eq!(addresses_in(text, 7), [address("10.0.0.1:7"), address("[fd00::1]:7")]);
        // A bare system has no /etc/hosts, and then knows no name at all.
        if std::net::ToSocketAddrs::to_socket_addrs(&("localhost", 7)).is_ok() {
            assert!(getent("localhost", 7).unwrap().iter().all(|address| address.ip().is_loopback()));
        }
        assert_eq!(getent("127.0.0.1", 7), Some(vec![address("127.0.0.1:7")]));
        assert_eq!(getent("--help", 7), None);
    }
}
