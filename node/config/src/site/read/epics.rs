//! Parses the EPICS keys of a `[publish]` table in `site.toml`.

use crate::source::Table;
use crate::values::{self, InvalidValue};
use labkeeper_model::site::{EpicsClient, EpicsPublish, EpicsWrites, Network};
use toml::de::DeValue;

pub(crate) fn read(table: &Table<'_>) -> EpicsPublish {
    let protocols = table.get("epics", values::list(values::keyword(&[("ca", "ca"), ("pva", "pva")]))).unwrap_or_default();
    EpicsPublish {
        ca: protocols.contains(&"ca"),
        pva: protocols.contains(&"pva"),
        ioc_types: table.get("ioc_types", values::flag).unwrap_or_default(),
        clients: table.list_of_tables("clients").into_iter().filter_map(client).collect(),
        beacons: table.get("beacons", values::list(crate::listen::ipv4_address)).unwrap_or_default(),
    }
}

fn client(table: Table<'_>) -> Option<EpicsClient> {
    let from = table.require("from", "\"10.2.0.0/24\"", network);
    let writes = table.get("writes", |value| match value.as_bool() {
        Some(flag) => Ok(if flag { EpicsWrites::Anonymous } else { EpicsWrites::Never }),
        None => values::secret(value).map(EpicsWrites::Token),
    });
    table.finish();
    Some(EpicsClient { from: from?, writes: writes.unwrap_or_default() })
}

fn network(value: &DeValue<'_>) -> Result<Network, InvalidValue> {
    let text = values::text(value)?;
    let remedy = "write one host like \"10.2.0.7\", or a network with its first address like \"10.2.0.0/24\"";
    Network::parse(&text).ok_or_else(|| InvalidValue::new(format!("{text:?} is not an IPv4 address or network"), remedy))
}
