//! The option `--address`: keepalived keeps one address on a board whose listener answers.
//!
//! keepalived runs on each board's host, also in a Swarm. The node cannot do its job: it has no rights over
//! the network, and would keep the address while it is frozen. `control.sh` has the configuration.
//!
//! The address belongs to the boards, and not to a version. Its steps come after all others, so an update
//! that fails leaves it as it was.
//!
//! | what happens | what follows |
//! |---|---|
//! | a run is interrupted after some boards | these share the address, and the next run adds the others |
//! | a board is absent when the address is set | it runs no keepalived until the next full run |
//! | a board is absent later | the others keep it as a peer, or it would become a second holder |
//! | a board is new | it starts last, because it would take the address while the holder sends it nothing |

pub(crate) mod checks;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use fogfun_core::admin::wording::shell_quoted;
use xxhash_rust::xxh3::xxh3_64;

use super::application::Application;
use super::board::facts::BoardFacts;
use super::board::ssh::pasteable;
use super::settings::DeploySettings;

pub(crate) const CONTROL: &str = include_str!("control.sh");
pub(crate) const UNIT: &str = include_str!("fogfun-address.service");

/// The address that the boards are to share.
pub(crate) struct SharedAddress {
    pub(crate) address: Ipv4Addr,
    /// The listener's port without TLS.
    port: u16,
    /// The own address of each board that runs keepalived.
    boards: BTreeSet<Ipv4Addr>,
}

impl SharedAddress {
    pub(crate) fn new(
        settings: &DeploySettings,
        application: &Application,
        boards: &[BoardFacts],
    ) -> Option<Self> {
        let address = application.shared_address?;
        let mut sharing = BTreeSet::new();
        for board in boards {
            sharing.extend(board.network.interface_for(address).map(|interface| interface.address));
            if !settings.absent.is_empty() {
                sharing.extend(board.network.sharing_boards());
            }
        }
        Some(Self { address, port: application.listener.as_ref()?.port, boards: sharing })
    }

    /// Returns the variables of `control.sh`. Their digest makes a later FogFun replace the files too.
    pub(crate) fn settings_for(&self, board: &BoardFacts) -> Option<String> {
        let interface = board.network.interface_for(self.address)?;
        let boards: Vec<String> = self.boards.iter().map(ToString::to_string).collect();
        Some(format!(
            "address={} interface={} own={} boards={} port={} digest={:x}",
            self.address,
            shell_quoted(&interface.name),
            interface.address,
            boards.join(","),
            self.port,
            xxh3_64([CONTROL, UNIT].concat().as_bytes())
        ))
    }

    pub(crate) fn is_set_up_on(&self, board: &BoardFacts) -> bool {
        board.network.runs_keepalived && board.network.shared_settings == self.settings_for(board)
    }

    pub(crate) fn wireless_warning(&self, board: &BoardFacts) -> Option<String> {
        let interface = board.network.interface_for(self.address)?;
        interface.is_wireless.then(|| {
            format!(
                "warning: {} uses Wi-Fi, which loses keepalived's packets. The address may then move for no \
                 reason, which disconnects the devices. Connect the board by cable.",
                board.login
            )
        })
    }
}

/// Returns the login of the only one of these boards that holds the address, or else the problem.
pub(crate) fn find_holder<'b>(address: Ipv4Addr, boards: &[&'b BoardFacts]) -> Result<&'b str, String> {
    let holders: Vec<&str> =
        boards.iter().filter(|it| it.network.holds_shared).map(|it| it.login.as_str()).collect();
    match holders[..] {
        [holder] => Ok(holder),
        [] => Err(format!(
            "No board that answers holds {address}, so devices cannot connect. `fogfun deploy` sets the \
             address up again. If that does not help, see:\n    {}",
            pasteable(&boards[0].login, "sudo journalctl -u fogfun-address -n 30")
        )),
        _ => Err(format!(
            "Several boards hold {address} ({}), so devices keep losing their connections. Let the boards' \
             firewalls pass VRRP (IP protocol 112) between them.",
            holders.join(", ")
        )),
    }
}

/// Returns what `status --on` says about the address, or else the problem. `others` are the other boards that
/// have answered, or `None` if they were not asked.
pub(crate) fn describe(
    address: Ipv4Addr,
    named: &BoardFacts,
    others: Option<&[BoardFacts]>,
) -> Result<String, String> {
    let Some(others) = others else { return describe_one_board(address, named) };
    let all: Vec<&BoardFacts> = std::iter::once(named).chain(others).collect();
    let holder = find_holder(address, &all)?;
    check_successors(address, &all)?;
    Ok(format!("{address} is on {holder}"))
}

fn describe_one_board(address: Ipv4Addr, board: &BoardFacts) -> Result<String, String> {
    let login = &board.login;
    let not_asked = "The other boards were not asked about it. To ask them, run this in the application's \
                     folder, and name the board as deploy.conf does.";
    match (board.network.holds_shared, check_successors(address, &[board])) {
        (true, Ok(())) => Ok(format!("{address} is on {login}. {not_asked}")),
        (false, Ok(())) => Ok(format!("{address} is not on {login}, whose keepalived runs. {not_asked}")),
        (true, Err(problem)) => Err(format!("{problem}\n{not_asked}")),
        (false, Err(_)) => Err(format!(
            "{login} does not hold {address}, and its keepalived would not take it over. Devices cannot \
             connect unless another board holds it. `fogfun deploy` sets the address up again.\n{not_asked}"
        )),
    }
}

/// Returns a problem if one of these boards would not take the address over.
fn check_successors(address: Ipv4Addr, boards: &[&BoardFacts]) -> Result<(), String> {
    let unready: Vec<&str> =
        boards.iter().filter(|it| !it.network.runs_keepalived).map(|it| it.login.as_str()).collect();
    if unready.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{address} cannot move to {}, so devices may lose their broker with one board. `fogfun deploy` sets \
         the address up there.",
        unready.join(" or ")
    ))
}
