//! Chooses the board for the stack's Mosquitto, and adds the node's login to the module. It is pure.

use fogfun_module::Specification;

use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::settings::DeploySettings;

/// A placeholder for the address of the stack's Mosquitto while the module is parsed.
pub(crate) const OF_STACK: &str = "mosquitto.invalid";
/// The node's login at the Mosquitto of the stack.
const LOGIN: [&str; 2] = ["user: fogfun", "passwordFile: /run/secrets/mqtt-password"];

/// Chooses the board on which the Swarm stack runs Mosquitto, and returns its address. Devices are set up
/// with the previous address `before`, so it is kept if any board has it, even a reinstalled one. Otherwise
/// the board with Mosquitto's data is chosen, or else a new board.
pub(crate) fn address(
    settings: &DeploySettings,
    name: &str,
    before: Option<&str>,
    boards: &[BoardFacts],
) -> Option<String> {
    let with_data = boards.iter().find(|board| board.has_broker(name));
    if let Some(address) = before {
        let may_be_absent = with_data.is_none() && !settings.absent.is_empty();
        if may_be_absent || boards.iter().any(|board| board.has_address(address)) {
            return Some(address.to_owned());
        }
    }
    let new = boards.iter().find(|board| before.is_some() && !board.has_application());
    Some(with_data.or(new).or(boards.first())?.address().to_owned())
}

pub(crate) fn lacks_login(module: &Specification) -> bool {
    module.at_brokers.iter().any(|session| session.broker.host == OF_STACK && session.user.is_none())
}

/// Whether the text uses `${BROKER}` itself, and not only a variable such as `${BROKER_CLOUD}`.
pub(crate) fn uses_variable(text: &str) -> bool {
    text.contains("${BROKER}") || text.contains("${BROKER:-")
}

/// Inserts the broker login [`LOGIN`] into the module's YAML before each `address` key that uses `${BROKER}`.
/// It handles both block and flow mappings.
pub(crate) fn with_login(module: &str) -> String {
    let mut text = String::new();
    for line in module.lines() {
        match line.split_once("address:") {
            Some((before, value)) if uses_variable(value) => {
                let gap = if before.trim().is_empty() { format!("\n{before}") } else { ", ".to_owned() };
                text += &format!("{before}{}{gap}address:{value}\n", LOGIN.join(&gap));
            }
            _ => text += &format!("{line}\n"),
        }
    }
    text
}
