//! The configuration of the EPICS servers that publish tags.

use super::keys::kinds::*;
use crate::Name;
use ipnet::Ipv4Net;
use std::fmt;
use std::net::Ipv4Addr;

keys! {
    /// The EPICS settings of one `[publish]` table.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EpicsPublish in pub(super) EPICS_PUBLISH {
        /// The protocols: Channel Access, PVAccess or both. Default: required
        pub ca: bool => "epics": custom(
            Format::List(Box::new(Format::Keyword(PROTOCOLS.into()))),
            |it: &EpicsPublish| Setting::of_flags(PROTOCOLS, [it.ca, it.pva]),
            |it, list| [it.ca, it.pva] = list.flags(PROTOCOLS),
        ),
        /// Serves flags and small whole numbers over PVAccess with
        /// [the types of an IOC](../behaviour/epics-server.md#types-and-severities).
        pub ioc_types: bool => "ioc_types": flag(),
        /// The only clients that are answered. Default: required
        pub clients: Vec<EpicsClient> => "clients": list(client()),
        /// The addresses that get beacons. Default: the broadcast address of each node's network
        pub beacons: Vec<Ipv4Addr> => "beacons": list(word(Format::Ipv4Address, |text| text.parse::<Ipv4Addr>().ok())),
        /// Whether the tags are served over PVAccess.
        pub pva: bool,
    }
}

impl EpicsPublish {
    /// The default prefix of all names.
    pub const PREFIX_DEFAULT: &str = "LK:";

    /// Returns the rule for a client. If several rules contain its address, the one with the
    /// smallest network applies.
    pub fn client(&self, address: Ipv4Addr) -> Option<&EpicsClient> {
        self.clients
            .iter()
            .filter(|client| client.from.contains(address))
            .max_by_key(|client| client.from.0.prefix_len())
    }
}

/// The rights of the clients in one network. EPICS has no authentication, so their address is their
/// only identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpicsClient {
    pub from: Network,
    pub writes: EpicsWrites,
}

/// Whether, and under which identity, the puts of a client become commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EpicsWrites {
    #[default]
    Never,
    /// Without a token. A site with authentication refuses such commands.
    Anonymous,
    /// With the token in this secret.
    Token(Name),
}

impl fmt::Display for EpicsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.writes {
            EpicsWrites::Never => write!(f, "{} reads", self.from),
            EpicsWrites::Anonymous => write!(f, "{} reads, and writes without a token", self.from),
            EpicsWrites::Token(secret) => write!(
                f,
                "{} reads, and writes with the token in the secret {secret}",
                self.from
            ),
        }
    }
}

/// An IPv4 network, or a single host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(Ipv4Net);

impl Network {
    /// Parses `10.2.0.0/24` or `10.2.0.7`. Refuses `10.2.0.7/24`, which may mean either the host or
    /// its network.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/').unwrap_or((text, "32"));
        // The parser of `Ipv4Net` would accept `010.2.0.0`, which other programs read as octal.
        let network = Ipv4Net::new(address.parse().ok()?, bits.parse().ok()?).ok()?;
        (network == network.trunc()).then_some(Self(network))
    }

    pub fn contains(self, address: Ipv4Addr) -> bool {
        self.0.contains(&address)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.prefix_len() == 32 {
            self.0.addr().fmt(f)
        } else {
            write!(f, "{}/{}", self.0.addr(), self.0.prefix_len())
        }
    }
}

const PROTOCOLS: [&str; 2] = ["ca", "pva"];

keys! {
    EPICS_CLIENT: (Option<Network>, EpicsWrites) = Default::default();
    /// An IPv4 address, or a network such as `"10.2.0.0/24"`.
    "from" => self.0: word(Format::Network, Network::parse).required("\"10.2.0.0/24\""),
    /// Allows puts, without a token or with the token in a secret.
    "writes" => self.1: writes(),
}

fn client() -> Kind<EpicsClient> {
    let parts = |client: &EpicsClient| Some((Some(client.from), client.writes.clone()));
    table(&EPICS_CLIENT).map(parts, |(from, writes)| {
        Some(EpicsClient {
            from: from?,
            writes,
        })
    })
}

fn writes() -> Kind<EpicsWrites> {
    let get = |writes: &EpicsWrites| match writes {
        EpicsWrites::Token(secret) => Setting::Secret(secret.clone()),
        other => Setting::Flag(*other == EpicsWrites::Anonymous),
    };
    kind(Format::Writes, get, |setting| match setting {
        Setting::Secret(secret) => Some(EpicsWrites::Token(secret)),
        Setting::Flag(true) => Some(EpicsWrites::Anonymous),
        _ => Some(EpicsWrites::Never),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_round_trips_and_refuses_host_bits() {
        for text in ["10.2.0.0/24", "10.2.0.7", "0.0.0.0/0"] {
            assert_eq!(
                Network::parse(text)
                    .map(|network| network.to_string())
                    .as_deref(),
                Some(text)
            );
        }
        for text in [
            "10.2.0.7/24",
            "10.2.0.0/33",
            "010.2.0.0/24",
            "10.2.0",
            "hutch",
            "::1",
            "",
        ] {
            assert_eq!(Network::parse(text), None, "{text}");
        }
    }

    #[test]
    fn smallest_network_decides_for_a_client() {
        let client = |from, writes| EpicsClient {
            from: Network::parse(from).expect("a network"),
            writes,
        };
        let clients = vec![
            client("10.2.0.7", EpicsWrites::Never),
            client("10.2.0.0/24", EpicsWrites::Anonymous),
        ];
        let publish = EpicsPublish {
            clients,
            ..EpicsPublish::default()
        };
        let writes = |last, third| {
            publish
                .client(Ipv4Addr::new(10, 2, third, last))
                .map(|client| client.writes.clone())
        };
        assert_eq!(
            [writes(7, 0), writes(8, 0), writes(7, 1)],
            [Some(EpicsWrites::Never), Some(EpicsWrites::Anonymous), None]
        );
    }
}
