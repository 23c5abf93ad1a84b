//! Lists why the boards cannot share an address, each problem with its remedy.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};

use crate::cli::commands::deploy::application::Application;
use crate::cli::commands::deploy::board::calls::ScriptCall;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::board::ssh::{self, Ssh, SshError, pasteable};
use crate::cli::commands::deploy::settings::DeploySettings;

const CHOOSE_ANOTHER: &str = "Choose an unused address outside your router's DHCP range.";

/// Returns the problems that the survey shows. It is pure.
pub(crate) fn find_problems(
    settings: &DeploySettings,
    application: &Application,
    boards: &[BoardFacts],
) -> Vec<String> {
    let mut problems = Vec::new();
    for board in boards.iter().filter(|board| board.network.is_reached_at_shared) {
        problems.push(format!(
            "{} is the shared address, which moves between the boards. Name each board by its own name or \
             address, such as {}.",
            board.login,
            board.address()
        ));
    }
    let mut set = boards.iter().filter_map(|board| board.network.shared_address());
    if let Some(old) = set.find(|old| Some(*old) != application.shared_address)
        && !settings.absent.is_empty()
    {
        problems.push(format!(
            "Changing or unsetting the address needs all boards, because a missing one would return with \
             {old}. Start or replace that board, and leave out --without."
        ));
    }

    let Some(address) = application.shared_address else { return problems };
    if settings.boards.len() < 3 {
        problems.push(
            "--address needs at least three boards. With one board, use --listener and its own address."
                .to_owned(),
        );
    }
    problems.extend(check_listener(settings, application, address));
    problems.extend(boards.iter().filter_map(|board| check_board(board, address)));
    problems
}

fn check_listener(settings: &DeploySettings, application: &Application, address: Ipv4Addr) -> Option<String> {
    let has_broker = application.mosquitto.is_some() || application.variables.contains_key("BROKER");
    if has_broker || application.listener.is_none() {
        return Some(format!(
            "That version uses another broker, so the devices at {address} would reach nothing. Run `{} \
             --unset address` first.",
            settings.site.command()
        ));
    }

    let listener = application.listener.as_ref()?;
    if !listener.has_plain_port() {
        Some(
            "--address needs a port without TLS for its check. Remove the listener's `port: off`.".to_owned(),
        )
    } else if listener.address.is_some_and(|bound| !bound.is_unspecified()) {
        Some(format!("The listener would not answer at {address}: give it `address: 0.0.0.0`."))
    } else {
        None
    }
}

fn check_board(board: &BoardFacts, address: Ipv4Addr) -> Option<String> {
    let login = &board.login;
    let network = &board.network;
    if board.has_address(&address.to_string()) {
        return Some(refuse_own_address(login, address));
    }
    if network.has_other_keepalived {
        return Some(format!(
            "{login} runs another keepalived, now or after its next boot. `deploy` does not touch it. Let \
             that one move the address, and use --listener instead of --address. Or stop it:\n    {}",
            pasteable(login, "sudo systemctl disable --now keepalived")
        ));
    }

    // The command `ip` comes with keepalived. Without it, the board cannot list its interfaces.
    let lacks_ip = network.interfaces.is_empty() && !board.has("keepalived");
    if lacks_ip || network.interface_for(address).is_some() {
        return None;
    }
    let own: Vec<String> =
        network.interfaces.iter().map(|it| format!("{}/{}", it.address, it.prefix_bits)).collect();
    Some(format!(
        "{address} is not a usable address in the subnet of {login} ({}). Choose an unused address in the \
         subnet of all boards, outside your router's DHCP range.",
        own.join(", ")
    ))
}

/// Returns a problem if a new shared address belongs to an absent board, or to a machine that answers.
pub(crate) fn find_owner(
    ssh: &Ssh,
    settings: &DeploySettings,
    address: Ipv4Addr,
    boards: &[BoardFacts],
) -> Result<Option<String>, SshError> {
    let is_set = |board: &BoardFacts| board.network.shared_address() == Some(address);
    if boards.iter().any(is_set) {
        return Ok(None);
    }
    for login in &settings.absent {
        if let Some(problem) = check_absent_board(login, &resolve(login), address, boards) {
            return Ok(Some(problem));
        }
    }

    let answer = ssh.ask(&boards[0].login, &ScriptCall::Neighbour(address))?;
    let owner = answer.lines().next();
    Ok(owner.map(|owner| format!("Another machine ({owner}) answers at {address}. {CHOOSE_ANOTHER}")))
}

/// `resolved` has the addresses that this computer knows for the board. It is pure.
pub(crate) fn check_absent_board(
    login: &str,
    resolved: &[Ipv4Addr],
    address: Ipv4Addr,
    boards: &[BoardFacts],
) -> Option<String> {
    let mut members = Vec::new();
    for board in boards {
        let peers = board.deployed.peers.as_deref().unwrap_or_default().split(',');
        members.extend(peers.filter_map(|peer| peer.parse::<Ipv4Addr>().ok()));
        members.extend(&board.swarm.addresses);
    }
    members.retain(|member| !boards.iter().any(|board| board.has_address(&member.to_string())));

    if resolved.contains(&address) {
        Some(refuse_own_address(login, address))
    } else if members.contains(&address) {
        Some(refuse_own_address("a missing board", address))
    } else if resolved.is_empty() && members.is_empty() {
        Some(format!(
            "The address of {login} is unknown, so it may be {address}. Write that board as USER@ADDRESS in \
             deploy.conf and after --without."
        ))
    } else {
        None
    }
}

fn resolve(login: &str) -> Vec<Ipv4Addr> {
    let host = ssh::host_of(login);
    let found = (host.as_str(), 0).to_socket_addrs().into_iter().flatten();
    let addresses = found.filter_map(|socket| match socket.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    addresses.collect()
}

fn refuse_own_address(board: &str, address: Ipv4Addr) -> String {
    format!(
        "{address} is the own address of {board}, and sharing it would cut that board off. {CHOOSE_ANOTHER}"
    )
}
