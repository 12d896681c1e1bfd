//! Finds out whether this host has an address, and the broadcast address of its network.
//!
//! It reads the routing table instead of asking over netlink, which the packaged systemd unit
//! forbids.

use std::net::{Ipv4Addr, UdpSocket};

/// The network of the address to listen at.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interface {
    /// `None` for a link between two hosts.
    pub broadcast: Option<Ipv4Addr>,
}

impl Interface {
    /// Returns `None` if this host does not have the address.
    pub(super) fn with_address(address: Ipv4Addr) -> Option<Self> {
        UdpSocket::bind((address, 0)).ok()?;
        Some(Self {
            broadcast: broadcast(
                address,
                &std::fs::read_to_string("/proc/net/route").unwrap_or_default(),
            ),
        })
    }
}

/// Returns the broadcast address of the smallest directly connected network that contains
/// `address`. `routes` has the format of `/proc/net/route`, which omits the loopback network.
fn broadcast(address: Ipv4Addr, routes: &str) -> Option<Ipv4Addr> {
    let masks = routes.lines().filter_map(|route| {
        let field = |index| {
            u32::from_str_radix(route.split_whitespace().nth(index)?, 16)
                .ok()
                .map(|bits| Ipv4Addr::from(bits.to_ne_bytes()))
        };
        let network = field(1)?;
        let gateway = field(2)?;
        let mask = field(7)?;
        (gateway.is_unspecified()
            && address & mask == network
            && (2..32).contains(&mask.to_bits().count_zeros()))
        .then_some(mask)
    });

    let mask = if address.is_loopback() {
        Ipv4Addr::new(255, 0, 0, 0)
    } else {
        masks.max()?
    };
    Some(address | !mask)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broadcast_address_is_that_of_the_connected_network() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
                      eth0 00000000 0100020A 0003 0 0 0 00000000\n\
                      eth0 0000020A 00000000 0001 0 0 0 00FCFFFF\n\
                      tun0 0200080A 00000000 0005 0 0 0 FFFFFFFF\n";
        let found = [[10, 2, 1, 11], [10, 8, 0, 2], [127, 0, 0, 11]]
            .map(|address| broadcast(address.into(), routes).map(|found| found.octets()));
        assert_eq!(
            found,
            [Some([10, 2, 3, 255]), None, Some([127, 255, 255, 255])]
        );
    }
}
