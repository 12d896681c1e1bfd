//! Tags that a device has from its profile, and addresses that it has from its base.
//!
//! A sheet shows each device as it is in the end. What is changed there is written under that device, so its siblings stay as they are.

use super::document;
use crate::kinds::Wrong;
use crate::site_source::place;
use labkeeper_model::TagPath;
use toml_edit::{DocumentMut, Item, Table, TableLike, Value};

fn under<'d>(item: &'d Item, path: &[&str]) -> Option<&'d Item> {
    path.iter().try_fold(item, |item, key| item.get(key))
}

fn profile<'d>(document: &'d DocumentMut, device: &str) -> Option<&'d Item> {
    let name = under(document.as_item(), &["devices", device, "profile"])?.as_str()?;
    under(document.as_item(), &["profiles", name])
}

/// What the profile says of a tag under some keys, unless the device does without that tag.
pub(super) fn said<'d>(document: &'d DocumentMut, tag: &TagPath, path: &[&str]) -> Option<&'d Item> {
    let without = under(document.as_item(), &["devices", tag.device(), "without"]).and_then(Item::as_array);
    let is_kept = without.is_none_or(|without| without.iter().all(|name| name.as_str() != Some(tag.tag())));
    under(under(profile(document, tag.device())?, &["tags", tag.tag()])?, path).filter(|_| is_kept)
}

/// What is added to a device's addresses.
pub(super) fn base(document: &DocumentMut, device: &str) -> u16 {
    let base = under(document.as_item(), &["devices", device, "base"]).or_else(|| profile(document, device)?.get("base"));
    base.and_then(|base| base.as_integer()?.try_into().ok()).unwrap_or(0)
}

/// Takes the base off the register that a value of `register` or `scale` names. What is no register is left to the check of the file.
pub(super) fn take_base_off(value: &mut Value, base: u16) -> Result<(), Wrong> {
    if let Some(exponent) = value.as_inline_table_mut().and_then(|scale| scale.get_mut("exponent")) {
        return take_base_off(exponent, base);
    }
    let Some(mut place) = value.as_str().filter(|_| base > 0).and_then(|text| place(text).ok()) else { return Ok(()) };
    let before = || Wrong::new(format!("{place} is before the device's base, {base}"), "give the address with the base added");
    place.first.address = place.first.address.checked_sub(base).ok_or_else(before)?;
    *value = place.to_string().into();
    Ok(())
}

/// The device's own table of a tag; an empty one is made if only the profile has one.
pub(super) fn own_tag<'d>(document: &'d mut DocumentMut, tag: &TagPath) -> Option<&'d mut dyn TableLike> {
    if document::tag(document, tag).is_none() {
        document::add_tag(document, tag, Table::new());
    }
    document::tag(document, tag)
}

/// The same, with a copy of the profile's alarms if it has none: a device's list takes the place of the profile's as a whole.
pub(super) fn own_alarms<'d>(document: &'d mut DocumentMut, tag: &TagPath) -> Option<&'d mut dyn TableLike> {
    let shared = said(document, tag, &["alarms"]).and_then(|alarms| alarms.clone().into_value().ok());
    let table = own_tag(document, tag)?;
    if let Some(shared) = shared {
        table.entry("alarms").or_insert(Item::Value(shared));
    }
    Some(table)
}
