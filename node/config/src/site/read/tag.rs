//! Reads one tag in `site.toml`, and applies the defaults that depend on its other keys.
//! Constraints between tags are checked later, with the whole site.

use super::table::read_keys;
use crate::source::Table;
use labkeeper_model::Value;
use labkeeper_model::site::keys::{Case, TAG};
use labkeeper_model::site::{AlarmKind, DriverKind, TagSpec, ValueType};

/// Returns `None`, and records an error, if a required key is missing or invalid.
pub(super) fn read(table: Table<'_>, device: &Case) -> Option<TagSpec> {
    let driver = device.driver.unwrap_or_else(|| guess_driver(&table));
    let mut case = Case {
        driver: Some(driver),
        has_exponent: table.has_table("scale") && device.driver.is_none_or(DriverKind::is_modbus),
        has_default_type: (driver == DriverKind::Computed || table.has("expr"))
            && !table.has("type"),
        ..device.clone()
    };

    let (settings, is_complete) = read_keys(&table, &TAG.keys, &mut case);
    let mut tag = TAG.set(
        TagSpec {
            value_type: ValueType::F64,
            ..TagSpec::default()
        },
        settings,
    );

    if let Some(verify) = tag.verify.as_mut().filter(|_| {
        table
            .peek("verify")
            .is_some_and(|verify| !verify.has("timeout"))
    }) {
        verify.timeout = TagSpec::default_verify_timeout(table.has("done"));
    }

    table.finish();
    resolve_labels(&mut tag);
    is_complete.then_some(tag)
}

/// Infers an invalid driver from a tag's keys, so that the tag can still be checked.
fn guess_driver(tag: &Table<'_>) -> DriverKind {
    let signs: [(&[&str], DriverKind); 4] = [
        (&["pv", "node", "parameter", "command"], DriverKind::Epics),
        (&["expr"], DriverKind::Computed),
        (&["ask", "write"], DriverKind::Line),
        (&["topic", "publish"], DriverKind::Mqtt),
    ];

    signs
        .into_iter()
        .find(|(keys, _)| keys.iter().any(|key| tag.has(key)))
        .map_or(DriverKind::ModbusTcp, |(_, driver)| driver)
}

/// Replaces labels with their codes in `safe` and in `equals` alarms, so that later stages never
/// compare a number with a label.
fn resolve_labels(tag: &mut TagSpec) {
    let alarms = tag.alarms.iter_mut().filter_map(|alarm| {
        if let AlarmKind::Equals { value } = &mut alarm.kind {
            Some(value)
        } else {
            None
        }
    });

    for value in alarms.chain(&mut tag.safe) {
        if let Value::Text(label) = value
            && let Some(resolved) = tag
                .labels
                .code(label)
                .map(Value::I64)
                .or_else(|| tag.display.bool_of(label).map(Value::Bool))
        {
            *value = resolved;
        }
    }
}
