//! What a board reports about its network and the shared address, in the lines of `network.sh`.

use std::net::Ipv4Addr;

#[derive(Default)]
pub(crate) struct NetworkFacts {
    pub(crate) interfaces: Vec<InterfaceAddress>,
    /// The settings of the shared address, as words `name=value`.
    pub(crate) shared_settings: Option<String>,
    /// Whether the service of the shared address runs, starts with the board, and finds its own address.
    pub(crate) runs_keepalived: bool,
    /// Whether another keepalived runs, or starts with the board.
    pub(crate) has_other_keepalived: bool,
    /// Whether Mosquitto's service is stopped, but starts with the board.
    pub(crate) has_stopped_mosquitto: bool,
    /// Whether devices reach this board at the shared address right now.
    pub(crate) holds_shared: bool,
    /// Whether ssh has reached the board at the shared address.
    pub(crate) is_reached_at_shared: bool,
}

/// One of the board's own IPv4 addresses.
pub(crate) struct InterfaceAddress {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) prefix_bits: u32,
    pub(crate) is_wireless: bool,
}

impl NetworkFacts {
    pub(super) fn note(&mut self, key: &str, value: &str) {
        match key {
            "interface" => self.interfaces.extend(InterfaceAddress::parse(value)),
            "shared-settings" => self.shared_settings = Some(value.to_owned()),
            "runs-keepalived" => self.runs_keepalived = true,
            "other-keepalived" => self.has_other_keepalived = true,
            "stopped-mosquitto" => self.has_stopped_mosquitto = true,
            "holds-shared" => self.holds_shared = true,
            "reached-at-shared" => self.is_reached_at_shared = true,
            _ => {}
        }
    }

    pub(crate) fn shared_address(&self) -> Option<Ipv4Addr> {
        self.shared_setting("address")?.parse().ok()
    }

    /// Returns the own addresses of all boards with which this one shares the address, including itself.
    pub(crate) fn sharing_boards(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.shared_setting("boards").unwrap_or_default().split(',').filter_map(|it| it.parse().ok())
    }

    /// Returns the interface on which the board could hold `address`. It prefers a cable, and then the own
    /// address that keepalived already uses, because the order of an interface's addresses can change.
    pub(crate) fn interface_for(&self, address: Ipv4Addr) -> Option<&InterfaceAddress> {
        let in_use: Option<Ipv4Addr> = self.shared_setting("own").and_then(|own| own.parse().ok());
        let candidates = self.interfaces.iter().filter(|it| it.has_in_subnet(address));
        candidates.min_by_key(|it| (it.is_wireless, Some(it.address) != in_use))
    }

    fn shared_setting(&self, name: &str) -> Option<&str> {
        self.shared_settings.as_ref()?.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    }
}

impl InterfaceAddress {
    /// Parses a fact such as `eth0 192.168.1.10/24 wired`.
    fn parse(fact: &str) -> Option<Self> {
        let [name, address, prefix_bits, medium] = fact.split([' ', '/']).collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            name: name.to_owned(),
            address: address.parse().ok()?,
            prefix_bits: prefix_bits.parse().ok()?,
            is_wireless: medium == "wireless",
        })
    }

    /// The first and the last address of the subnet do not count, because no machine can have them.
    fn has_in_subnet(&self, address: Ipv4Addr) -> bool {
        let host_mask = Ipv4Addr::from_bits(u32::MAX.checked_shr(self.prefix_bits).unwrap_or(0));
        let first = self.address & !host_mask;
        let last = self.address | host_mask;
        address > first && address < last
    }
}
