//! Parses the values of `[listen]` in `node.toml`: listen addresses, the node's host names and
//! trusted proxies.

use super::source::Table;
use super::values::{self, InvalidValue};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use toml::de::DeValue;

/// The address and the search ports at which a node serves EPICS clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpicsListen {
    pub address: Ipv4Addr,
    /// The UDP and TCP port of Channel Access.
    pub ca_port: u16,
    /// The UDP port of PVAccess. Its TCP port is the one below.
    pub pva_port: u16,
}

impl EpicsListen {
    pub(super) fn read(listen: &Table<'_>) -> Option<Self> {
        let port = |key| listen.get(key, values::small_integer_in(2..=u16::MAX - 1));
        let ca_port = port("epics_ca_port").unwrap_or(5064);
        let pva_port = port("epics_pva_port").unwrap_or(5076);
        Some(Self {
            address: listen.get("epics", ipv4_address)?,
            ca_port,
            pva_port,
        })
    }
}

pub(crate) fn ipv4_address(value: &DeValue<'_>) -> Result<Ipv4Addr, InvalidValue> {
    let text = values::text(value)?;
    let address = text
        .parse()
        .ok()
        .filter(|address: &Ipv4Addr| !address.is_unspecified());
    address.ok_or_else(|| {
        InvalidValue::new(
            format!("{text:?} is not one IPv4 address"),
            "write it without a port, like \"10.2.0.11\"",
        )
    })
}

/// Reports conflicts between keys: an address that is used twice, or a key that has no effect
/// without another.
pub(super) fn check_conflicts(listen: &Table<'_>, ports: &[(&'static str, Option<SocketAddr>)]) {
    for (index, (key, address)) in ports.iter().enumerate() {
        if let Some((other, Some(address))) = ports[..index]
            .iter()
            .find(|(_, earlier)| earlier == address)
        {
            listen.error(
                key,
                InvalidValue::new(
                    format!("{address} is also listen.{other}"),
                    "give each its own port",
                ),
            );
        }
    }

    for (key, required) in [
        ("http_cert", "http_key"),
        ("http_key", "http_cert"),
        ("view_for", "view"),
        ("epics_ca_port", "epics"),
        ("epics_pva_port", "epics"),
    ] {
        if listen.has(key) && !listen.has(required) {
            listen.error(
                key,
                InvalidValue::new(
                    format!("has no effect without listen.{required}"),
                    "add that key, or remove this one",
                ),
            );
        }
    }
}

pub(super) fn required_port(
    table: &Table<'_>,
    key: &'static str,
    example: &str,
) -> Option<SocketAddr> {
    table.require(key, example, |value| port(value, example))
}

pub(super) fn port(value: &DeValue<'_>, example: &str) -> Result<SocketAddr, InvalidValue> {
    let text = values::text(value)?;
    let address: SocketAddr = text.parse().map_err(|_| {
        InvalidValue::new(
            format!("{text:?} is not an address"),
            format!("write it like {example}"),
        )
    })?;

    // Clients and peers must know the port before the node starts.
    if address.port() == 0 {
        return Err(InvalidValue::new(
            format!("{text:?} would use a random port"),
            format!("choose a fixed port, like {example}"),
        ));
    }
    Ok(address)
}

pub(super) fn loopback_port(value: &DeValue<'_>) -> Result<SocketAddr, InvalidValue> {
    let address = port(value, "\"127.0.0.1:7691\"")?;
    if address.ip().is_loopback() {
        return Ok(address);
    }

    let remedy = "write it like \"127.0.0.1:7691\"; other hosts can use listen.http with a token";
    Err(InvalidValue::new(
        format!("{address} is not on loopback, and this port has no authentication"),
        remedy,
    ))
}

pub(super) fn host_name(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };

    if name.split('.').all(is_label) || name.parse::<IpAddr>().is_ok() {
        return Ok(name);
    }
    Err(InvalidValue::new(
        format!("{text:?} is not a host name"),
        "write it without scheme, port or wildcards, like \"cryo.lab.example\"",
    ))
}

pub(super) fn proxy(value: &DeValue<'_>) -> Result<IpAddr, InvalidValue> {
    let text = values::text(value)?;
    let address = text
        .parse()
        .ok()
        .filter(|address: &IpAddr| !address.is_unspecified());
    address.ok_or_else(|| {
        InvalidValue::new(
            format!("{text:?} is not the address of a single host"),
            "list each proxy's address, like \"10.1.0.2\"",
        )
    })
}
