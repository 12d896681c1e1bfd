//! Serializes a site configuration as `site.toml`, for `labkeeper site show`. The output can be
//! edited and applied again.
//!
//! Keys with default values are omitted. Parsing the output gives the same configuration, which a
//! round-trip test verifies.

pub(crate) mod table;

use super::read::device::default_fencing;
use labkeeper_model::Name;
use labkeeper_model::site::keys::{self, Case, Section};
use labkeeper_model::site::{AlarmSpec, DeviceSpec, ServerOptions, SiteSpec, TagSpec};
use std::time::Duration;
use table::write_keys;
use toml_edit::{DocumentMut, InlineTable, Item, Table};

/// Serializes `site` as the text of a site file.
pub fn to_toml(site: &SiteSpec) -> String {
    to_document(site).to_string()
}

pub(crate) fn to_document(site: &SiteSpec) -> DocumentMut {
    let mut document = DocumentMut::new();
    document["site"] = Item::Table(plain(&keys::SITE)(site));
    document["segments"] = named_tables(&site.segments, plain(&keys::SEGMENT));
    document["devices"] = named_tables(&site.devices, device_table);
    document["groups"] = named_tables(&site.groups, plain(&keys::GROUP));
    document["conditions"] = named_tables(&site.conditions, plain(&keys::CONDITION));
    document["interlocks"] = named_tables(&site.interlocks, plain(&keys::INTERLOCK));
    document["classes"] = named_tables(&site.classes, plain(&keys::CLASS));
    document["notify"] = named_tables(&site.routes, plain(&keys::ROUTE));
    document["mail"] = site
        .mail
        .as_deref()
        .map(plain(&keys::MAIL))
        .map_or(Item::None, Item::Table);
    document["watchdog"] = site
        .watchdog
        .as_deref()
        .map(plain(&keys::WATCHDOG))
        .map_or(Item::None, Item::Table);
    document["sinks"] = named_tables(&site.sinks, plain(&keys::SINK));
    document["publish"] = named_tables(&site.publish, |publish| {
        write_keys(
            &keys::PUBLISH.keys,
            &keys::PUBLISH.get(publish),
            None,
            Case {
                is_epics: publish.epics.is_some(),
                ..Case::default()
            },
        )
    });
    document
}

/// Returns the writer of a table whose keys and defaults depend on nothing outside it.
fn plain<T>(section: &Section<T>) -> impl Fn(&T) -> Table {
    |item| write_keys(&section.keys, &section.get(item), None, Case::default())
}

/// Returns a table that only contains other tables. Its own header is not printed.
fn named_tables<'a, T: 'a>(
    items: impl IntoIterator<Item = (&'a Name, &'a T)>,
    table: impl Fn(&T) -> Table,
) -> Item {
    let mut tables: Table = items
        .into_iter()
        .map(|(name, item)| (name.as_str(), Item::Table(table(item))))
        .collect();
    tables.set_implicit(true);
    Item::Table(tables)
}

fn device_table(device: &DeviceSpec) -> Table {
    let mut defaults = DeviceSpec {
        fencing: default_fencing(device),
        line: device.driver.line_default().into(),
        ..DeviceSpec::default()
    };
    defaults.server.certificate = Name::new(ServerOptions::CERTIFICATE_DEFAULT).ok();

    let mut table = write_keys(
        &keys::DEVICE.keys,
        &keys::DEVICE.get(device),
        Some(&keys::DEVICE.get(&defaults)),
        Case::default(),
    );

    if device.is_computed() && device.unit_id == defaults.unit_id {
        table.remove("unit_id");
    }
    if device.is_computed() && device.timeout == defaults.timeout {
        table.remove("timeout");
    }

    table["tags"] = named_tables(&device.tags, tag_table);
    table
}

/// Serializes a tag as a table.
pub(crate) fn tag_table(tag: &TagSpec) -> Table {
    let has_exponent = tag
        .source
        .register()
        .is_some_and(|source| source.exponent.is_some());

    write_keys(
        &keys::TAG.keys,
        &keys::TAG.get(tag),
        None,
        Case {
            has_exponent,
            ..Case::default()
        },
    )
}

/// Serializes one alarm as an inline table.
pub(crate) fn alarm_table(alarm: &AlarmSpec) -> InlineTable {
    plain(&keys::ALARM)(alarm).into_inline_table()
}

pub(crate) fn duration(duration: Duration) -> String {
    humantime::format_duration(duration).to_string()
}

#[cfg(test)]
use labkeeper_model::{
    self as model,
    site::{Access, Fencing, OnLeaseLoss, Recording, Takeover},
};
#[cfg(test)]
const ACCESS: &[(Access, &str)] = Access::KEYWORDS;
#[cfg(test)]
const TAKEOVER: &[(Takeover, &str)] = Takeover::KEYWORDS;
#[cfg(test)]
const ON_LEASE_LOSS: &[(OnLeaseLoss, &str)] = OnLeaseLoss::KEYWORDS;

#[cfg(test)]
#[path = "write_tests.rs"]
mod tests;
