//! What an operator sees of a node: admin socket, alarms, metrics, live page, and a site's reports.

pub mod admin;
pub mod alarms;
pub mod calls;
pub mod declarations;
pub mod metrics;
#[cfg(feature = "page")]
pub mod page;
pub mod page_key;
pub(super) mod ready;
pub(super) mod reports;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The page's default address.
pub const PAGE_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8094);
