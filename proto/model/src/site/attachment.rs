//! Which addresses belong to one host or to one network, so that they mean another instrument
//! elsewhere.

use super::{DeviceSpec, DriverKind, Fencing, PythonLink, SiteSpec};
use crate::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The VISA interface types whose resource names contain a network host.
const VISA_NETWORK_TYPES: [&str; 3] = ["tcpip", "vicp", "prlgx-tcpip"];

/// The devices at each address, in the order of their names.
pub type DevicesByAddress<'a> = BTreeMap<&'a str, Vec<(&'a Name, &'a DeviceSpec)>>;

impl DeviceSpec {
    /// Returns whether the link is a serial port, a GPIB card, a USB device or a VISA alias of the
    /// host that opens it.
    pub fn has_local_port(&self) -> bool {
        let is_opened_by_runtime = self.link().is_some_and(PythonLink::is_opened_by_runtime);
        is_opened_by_runtime && self.network_host().is_none()
    }

    /// Returns whether only certain nodes may open the address.
    pub fn is_attached(&self) -> bool {
        !self.attached_to.is_empty() || self.has_local_port()
    }

    /// Returns whether the address leads to the host that opens it, through its loopback interface.
    pub fn has_loopback_address(&self) -> bool {
        let is_localhost = self
            .network_host()
            .is_some_and(|host| host.eq_ignore_ascii_case("localhost"));
        is_localhost || self.ip_address().is_some_and(|ip| ip.is_loopback())
    }

    /// Returns whether the same address can mean another instrument in another area. A gate and a
    /// driver host are identified by their address, so theirs cannot.
    pub fn is_address_reusable(&self) -> bool {
        if self.driver.serves_many_segments() || matches!(self.fencing, Fencing::Gate { .. }) {
            return false;
        }

        let is_private = match self.ip_address() {
            Some(IpAddr::V4(ip)) => ip.is_private() || ip.is_link_local(),
            Some(IpAddr::V6(ip)) => ip.is_unique_local() || ip.is_unicast_link_local(),
            None => false,
        };
        is_private || self.is_attached()
    }

    fn link(&self) -> Option<PythonLink> {
        self.python.as_ref().map(|python| python.link)
    }

    fn ip_address(&self) -> Option<IpAddr> {
        self.network_host()?.trim_matches(['[', ']']).parse().ok()
    }

    /// Returns the name or the IP address of the host in the address, if it has one.
    fn network_host(&self) -> Option<&str> {
        let address = self.address.as_str();

        match self.link() {
            _ if self.is_computed() => None,
            Some(PythonLink::None | PythonLink::Own) => None,
            Some(PythonLink::Serial) => url_host(address),
            Some(PythonLink::Visa) => url_host(address).or_else(|| visa_host(address)),
            Some(PythonLink::Tcp | PythonLink::Host) | None => Some(without_port(address)),
        }
    }
}

fn without_port(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Finds the host of a serial server, or of a remote VISA server.
fn url_host(address: &str) -> Option<&str> {
    let (_, rest) = address.split_once("://")?;
    let authority = rest.split_once('/').map_or(rest, |(start, _)| start);
    Some(without_port(authority))
}

fn visa_host(resource: &str) -> Option<&str> {
    let (interface, rest) = resource.split_once("::")?;
    let interface_type = interface.trim_end_matches(|c: char| c.is_ascii_digit());
    if !VISA_NETWORK_TYPES.contains(&interface_type.to_ascii_lowercase().as_str()) {
        return None;
    }

    // An IPv6 address contains the separator.
    if let Some((host, _)) = rest.split_once(']') {
        return Some(host);
    }
    let host = rest.split_once("::").map_or(rest, |(host, _)| host);
    host.split(',').next()
}

/// Returns the addresses that stand for another instrument in each of several segments. No node may
/// open one of them for two segments.
pub fn reused_addresses<'a>(
    devices: impl IntoIterator<Item = (&'a Name, &'a DeviceSpec)>,
) -> DevicesByAddress<'a> {
    let mut addresses = DevicesByAddress::new();
    for (name, device) in devices {
        let users = addresses.entry(&device.address).or_default();
        users.push((name, device));
    }

    addresses.retain(|_, users| {
        needs_one_segment(users) && users.iter().all(|(_, device)| device.is_address_reusable())
    });
    addresses
}

impl SiteSpec {
    /// Returns the [reused addresses](reused_addresses) of one segment, with the devices of all
    /// segments. It is cheaper than the search in the whole site.
    pub fn reused_addresses_of(&self, segment: &str) -> DevicesByAddress<'_> {
        let own: BTreeSet<&str> = self
            .devices
            .values()
            .filter(|device| device.segment.as_str() == segment && device.is_address_reusable())
            .map(|device| device.address.as_str())
            .collect();

        let users = self.devices.iter();
        reused_addresses(users.filter(|(_, device)| own.contains(device.address.as_str())))
    }
}

/// Returns whether devices at one address are in several segments, although one instrument could
/// have only one owner. The units of a Modbus TCP gateway can have several.
fn needs_one_segment(users: &[(&Name, &DeviceSpec)]) -> bool {
    let [(_, first), others @ ..] = users else {
        return false;
    };
    if others
        .iter()
        .all(|(_, other)| other.segment == first.segment)
    {
        return false;
    }

    let mut unit_segments = BTreeMap::new();
    let mut line_segment = None;
    users.iter().any(|(_, device)| {
        let segment = &device.segment;
        let is_on_line = device.driver == DriverKind::ModbusRtu || device.driver.is_line();

        device.python.is_some()
            || *unit_segments.entry(device.unit_id).or_insert(segment) != segment
            || (is_on_line && *line_segment.get_or_insert(segment) != segment)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::PythonOptions;

    fn linked(text: &str) -> DeviceSpec {
        let (link, address, _) = PythonLink::split(text).expect("a link");
        DeviceSpec {
            driver: DriverKind::Python,
            address: address.into(),
            python: Some(PythonOptions {
                link,
                ..PythonOptions::default()
            }),
            ..DeviceSpec::default()
        }
    }

    #[test]
    fn ports_cards_and_aliases_are_local_and_network_links_are_not() {
        // Each link, whether it is local, and whether another area can have the same.
        for (link, is_local, is_reusable) in [
            ("serial:///dev/ttyUSB0", true, true),
            ("serial://COM3", true, true),
            ("visa://GPIB0::24::INSTR", true, true),
            ("visa://USB0::0x05E6::0x2450::044::INSTR", true, true),
            ("visa://ASRL/dev/ttyS0::INSTR", true, true),
            ("visa://PRLGX-ASRL0::/dev/ttyUSB0::INTFC", true, true),
            ("visa://my_meter", true, true),
            ("visa://TCPIP0::192.168.1.10::INSTR", false, true),
            ("visa://tcpip::10.0.0.7,1024::inst0::INSTR", false, true),
            ("visa://TCPIP::[fe80::1]::5025::SOCKET", false, true),
            ("visa://VICP::scope.example.org::INSTR", false, false),
            ("visa://visa://server/GPIB0::24::INSTR", false, false),
            ("serial://rfc2217://172.16.0.2:4001", false, true),
            ("serial://socket://127.0.0.1:4001", false, false),
            ("tcp://169.254.0.9:5025", false, true),
            ("tcp://192.0.2.1:5025", false, false),
            ("own", false, false),
        ] {
            let device = linked(link);
            assert_eq!(
                (device.has_local_port(), device.is_address_reusable()),
                (is_local, is_reusable),
                "{link}"
            );
        }
    }

    #[test]
    fn units_of_one_gateway_in_two_segments_are_not_a_reused_address() {
        let name = |text: &str| Name::new(text).expect("a name");
        let unit = |segment, unit_id| DeviceSpec {
            segment: name(segment),
            address: "192.168.1.10:502".into(),
            unit_id,
            ..DeviceSpec::default()
        };
        let count = |second: DeviceSpec| {
            let devices = BTreeMap::from([(name("x"), unit("a", 1)), (name("y"), second)]);
            reused_addresses(&devices).len()
        };

        assert_eq!(count(unit("b", 1)), 1);
        assert_eq!(count(unit("b", 2)), 0);
        assert_eq!(count(unit("a", 1)), 0);
    }
}
