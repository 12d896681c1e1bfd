//! Handles the tags that a device inherits from its profile, and the `base` offset that is added to
//! its register addresses.
//!
//! A CSV file shows each device's effective configuration. Changes are written to the device's own
//! table, so other devices with the same profile are not affected.

use super::document;
use crate::site::read::source::parse_location;
use crate::values::InvalidValue;
use labkeeper_model::TagPath;
use toml_edit::{DocumentMut, Item, Table, TableLike, Value};

fn get_path<'d>(item: &'d Item, path: &[&str]) -> Option<&'d Item> {
    path.iter().try_fold(item, |item, key| item.get(key))
}

fn profile<'d>(document: &'d DocumentMut, device: &str) -> Option<&'d Item> {
    let name = get_path(document.as_item(), &["devices", device, "profile"])?.as_str()?;
    get_path(document.as_item(), &["profiles", name])
}

/// Returns the profile's value at a key path of a tag, unless the device excludes the tag with
/// `without`.
pub(super) fn profile_value<'d>(
    document: &'d DocumentMut,
    tag: &TagPath,
    path: &[&str],
) -> Option<&'d Item> {
    let without = get_path(document.as_item(), &["devices", tag.device(), "without"])
        .and_then(Item::as_array);
    let is_inherited =
        without.is_none_or(|without| without.iter().all(|name| name.as_str() != Some(tag.tag())));
    get_path(
        get_path(profile(document, tag.device())?, &["tags", tag.tag()])?,
        path,
    )
    .filter(|_| is_inherited)
}

/// Returns the base that is added to a device's register addresses.
pub(super) fn base(document: &DocumentMut, device: &str) -> u16 {
    let base = get_path(document.as_item(), &["devices", device, "base"])
        .or_else(|| profile(document, device)?.get("base"));
    base.and_then(|base| base.as_integer()?.try_into().ok())
        .unwrap_or(0)
}

/// Subtracts the base from the register in a `register` or `scale` value. Other values are left to
/// the validation of the file.
pub(super) fn subtract_base(value: &mut Value, base: u16) -> Result<(), InvalidValue> {
    if let Some(exponent) = value
        .as_inline_table_mut()
        .and_then(|scale| scale.get_mut("exponent"))
    {
        return subtract_base(exponent, base);
    }

    let Some(mut location) = value
        .as_str()
        .filter(|_| base > 0)
        .and_then(|text| parse_location(text).ok())
    else {
        return Ok(());
    };

    let below_base = || {
        InvalidValue::new(
            format!("{location} is below the device's base, {base}"),
            "give the address with the base added",
        )
    };
    location.first.address = location
        .first
        .address
        .checked_sub(base)
        .ok_or_else(below_base)?;
    *value = location.to_string().into();
    Ok(())
}

/// Returns the device's own table for a tag. Creates an empty one if the device has none.
pub(super) fn own_tag<'d>(
    document: &'d mut DocumentMut,
    tag: &TagPath,
) -> Option<&'d mut dyn TableLike> {
    if document::tag(document, tag).is_none() {
        document::add_tag(document, tag, Table::new());
    }
    document::tag(document, tag)
}

/// Like [`own_tag`], but also copies the profile's alarms if the table has none. A device's list
/// replaces the profile's list entirely.
pub(super) fn own_alarms<'d>(
    document: &'d mut DocumentMut,
    tag: &TagPath,
) -> Option<&'d mut dyn TableLike> {
    let profile_alarms = profile_value(document, tag, &["alarms"])
        .and_then(|alarms| alarms.clone().into_value().ok());
    let table = own_tag(document, tag)?;
    if let Some(profile_alarms) = profile_alarms {
        table.entry("alarms").or_insert(Item::Value(profile_alarms));
    }
    Some(table)
}
