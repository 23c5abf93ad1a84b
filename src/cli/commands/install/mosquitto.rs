//! Gives the board's own Mosquitto a longer queue, if the node uses that broker. By default, Mosquitto
//! acknowledges and drops all records beyond 1,000 while the node is down.
//!
//! The broker belongs to the board's owner, and has other clients. So these rules hold:
//! - Only settings with a bound are written, and none that the owner has set.
//! - Mosquitto is restarted, which a new limit needs, only if that loses nothing and changes nothing else.
//! - If it does not start with the new file, it is started without it.
//!
//! Only the running node knows its brokers, because root must not import an application.

mod configuration;

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use fogfun_process::clock::monotonic_micros;

use self::configuration::OwnerConfiguration;
use super::{DATA_PATH, InstallRoot, write};
use crate::cli::commands::status;
use crate::cli::print;

/// Mosquitto reads this file before the others in its directory, and the last value of a setting counts.
pub(super) const SETTINGS_PATH: &str = "etc/mosquitto/conf.d/00-fogfun.conf";
const RESTART: &str = "systemctl restart mosquitto";

/// Configures the system's Mosquitto if the node uses it. A failure is only a warning, because the
/// application is installed by then.
pub(super) fn configure(root: &InstallRoot) {
    if !root.is_system || systemctl(&["--quiet", "is-active", "mosquitto"]).is_none() {
        return;
    }
    let Some(owner) = OwnerConfiguration::read(&root.path) else { return };
    let Ok(status) = status::ask_running_node(&root.path.join(DATA_PATH)) else { return };

    let ports = owner.ports();
    if status.connectors().any(|connector| is_on_this_machine(&connector.broker, &ports))
        && let Err(problem) = apply(root, &owner)
    {
        print(&format!("warning: {problem}"));
    }
}

/// Whether one of these brokers is the board's own Mosquitto, and FogFun's settings let its bridge lose
/// records.
pub(crate) fn has_endangered_bridge(mut brokers: impl Iterator<Item = String>) -> bool {
    let Some(owner) = OwnerConfiguration::read(Path::new("/")) else { return false };
    owner.has_endangered_bridge() && brokers.any(|broker| is_on_this_machine(&broker, &owner.ports()))
}

fn apply(root: &InstallRoot, owner: &OwnerConfiguration) -> Result<(), String> {
    let settings = owner.missing_settings();
    if settings == fs::read_to_string(root.path.join(SETTINGS_PATH)).ok() {
        return Ok(());
    }
    if !owner.includes_settings {
        return Err(
            "Mosquitto does not read /etc/mosquitto/conf.d, so it did not get the settings with which \
                    it queues more than 1,000 records for the node. See docs/reference/mosquitto.md."
                .to_owned(),
        );
    }
    // The owner has set all keys since the file was written, and its removal needs no restart.
    let Some(settings) = settings else { return root.remove(SETTINGS_PATH) };

    root.step("write", SETTINGS_PATH, |path| write(path, &settings))?;
    if let Some(obstacle) = obstacle_to_restart(owner) {
        return Err(format!(
            "Mosquitto was not restarted, because {obstacle}. Its new settings apply after `sudo {RESTART}`."
        ));
    }
    restart(root)?;
    if !root.is_dry && !owner.limits_queue() {
        print("Mosquitto now queues up to 100,000 records for a client that is offline, instead of 1,000.");
    }
    Ok(())
}

fn obstacle_to_restart(owner: &OwnerConfiguration) -> Option<&'static str> {
    if !owner.has_persistence() {
        Some("its persistence is off, so it would lose its retained and queued records")
    } else if start_of_mosquitto().is_some_and(|start| owner.edited > start) {
        // With a mistake in such an edit, Mosquitto would not start again, even without FogFun's file.
        Some("your own configuration has changed since its start")
    } else {
        None
    }
}

fn restart(root: &InstallRoot) -> Result<(), String> {
    if root.run(RESTART).is_ok() {
        return Ok(());
    }
    let removal = root.remove(SETTINGS_PATH);
    // systemd refuses a further start once its own attempts have failed.
    let _may_start_anyway = root.run("systemctl reset-failed mosquitto");
    if root.run(RESTART).is_err() {
        return Err("Mosquitto does not start again. `sudo journalctl -u mosquitto` says why.".to_owned());
    }
    removal?;
    Err("Mosquitto did not start with FogFun's settings, and runs without them again. It may drop records \
         while the node is down: see docs/reference/mosquitto.md."
        .to_owned())
}

/// Derives the time from the monotonic clock, because the board may have booted with a wrong date.
fn start_of_mosquitto() -> Option<SystemTime> {
    let answer = systemctl(&["show", "--property=ExecMainStartTimestampMonotonic", "--value", "mosquitto"])?;
    let age_micros = monotonic_micros().checked_sub(answer.trim().parse().ok()?)?;
    SystemTime::now().checked_sub(Duration::from_micros(age_micros))
}

/// Returns the command's output, if it succeeds.
fn systemctl(words: &[&str]) -> Option<String> {
    let output = Command::new("systemctl").args(words).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether `broker`, a `host:port`, is one of these ports of this machine, under any of its names.
fn is_on_this_machine(broker: &str, ports: &[u16]) -> bool {
    let Some((host, port)) = broker.rsplit_once(':') else { return false };
    let Some(port) = port.parse().ok().filter(|port| ports.contains(port)) else { return false };
    let addresses = (host.trim_matches(['[', ']']), port).to_socket_addrs();
    // A socket can be bound only to an address of this machine.
    addresses
        .is_ok_and(|mut all| all.any(|address| UdpSocket::bind(SocketAddr::new(address.ip(), 0)).is_ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_port_of_mosquitto_on_this_machine_is_the_boards_own_broker() {
        assert!(is_on_this_machine("localhost:1883", &[1883]));
        assert!(is_on_this_machine("127.0.0.2:8883", &[1883, 8883]));
        for other in ["localhost:1884", "192.0.2.1:1883", "listener", ""] {
            assert!(!is_on_this_machine(other, &[1883]), "{other}");
        }
    }
}
