//! The page's sockets, and what decides who may use them. A standby has them too.

use std::io::{self, ErrorKind};
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use smol::Async;

use super::auth::{self, Authenticator};
use crate::operator::PAGE_ADDRESS;
use crate::operator::page_key::PageKey;
use crate::sensors;
use crate::users::USERS_FILE;

/// Further consecutive ports to try before the node runs without a page.
const PORTS_TRIED: u16 = 20;

pub(super) struct Entrance {
    pub(super) board: String,
    /// The data directory, as an absolute path.
    pub(super) data: PathBuf,
    /// The CSRF token that requests need in order to change something. It is new at each start of the node.
    pub(super) token: String,
    pub(super) authenticator: Authenticator,
    /// The login while there are no users, or why the node could not store a key.
    pub(super) key: Result<PageKey, String>,
}

pub(super) struct PageSockets {
    pub(super) address: SocketAddr,
    pub(super) listeners: Vec<Async<TcpListener>>,
}

impl Entrance {
    pub(super) fn open(wanted: SocketAddr, data: &Path) -> Result<(Self, PageSockets), String> {
        let authenticator = Authenticator::new(data.join(USERS_FILE), wanted);
        let address = authenticator.address();
        let advice = "`--page ADDRESS:PORT` chooses another address";
        let listener = bind(address).map_err(|error| format!("{address}: {error}; {advice}"))?;
        let address = listener.get_ref().local_addr().unwrap_or(address);
        let listeners = [Some(listener), bind_ipv6_twin(address)].into_iter().flatten().collect();

        // Users can log in even if the disk refuses the key.
        let key = PageKey::read_or_create(data)
            .map_err(|error| format!("cannot store the page's key: {error}; fix that, and restart the node"))
            .inspect_err(|error| log::warn!("{error}"));
        let entrance = Self {
            board: sensors::host_name(),
            data: std::path::absolute(data).unwrap_or_else(|_| data.to_owned()),
            token: auth::token()?,
            authenticator,
            key,
        };
        Ok((entrance, PageSockets { address, listeners }))
    }
}

/// Binds the same port on `::1` if the page is on 127.0.0.1. Browsers and SSH try `::1` first for
/// `localhost`, so another account that listened there would receive the login.
fn bind_ipv6_twin(here: SocketAddr) -> Option<Async<TcpListener>> {
    if here.ip() != PAGE_ADDRESS.ip() {
        return None;
    }

    let twin = SocketAddr::from((Ipv6Addr::LOCALHOST, here.port()));
    match Async::<TcpListener>::bind(twin) {
        Ok(listener) => Some(listener),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            log::warn!("another program listens at {twin}: open the page at {here}, and not at `localhost`");
            None
        }
        // The board has no IPv6.
        Err(_) => None,
    }
}

/// Binds the first free port from `wanted` on.
fn bind(wanted: SocketAddr) -> io::Result<Async<TcpListener>> {
    let mut address = wanted;
    loop {
        match Async::<TcpListener>::bind(address) {
            Err(error)
                if error.kind() == ErrorKind::AddrInUse
                    && address.port() < wanted.port().saturating_add(PORTS_TRIED) =>
            {
                address.set_port(address.port().saturating_add(1));
            }
            bound => return bound,
        }
    }
}
