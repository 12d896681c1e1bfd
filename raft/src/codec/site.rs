//! Encodes and decodes the site configuration in a command or a snapshot one device at a time
//! (ADR 0050).
//!
//! A `v1::Tag` takes far more memory than its encoding, so a whole `v1::Site` would be the largest
//! object in a node. These functions cut the devices out of the encoded message, or splice them
//! into it. The bytes are the same as those of the generated code.
//!
//! Devices whose tags have the same encoding, such as devices with one profile, share one
//! [`TagMap`]. So do the devices of configurations that are decoded one after the other (ADR 0073).
//!
//! A *path* is a list of field numbers that leads from a message to a repeated field of a nested
//! message.

use super::pieces::{field_header, split_first_field};
use super::{CodecError, large_buffer};
use labkeeper_machine::chain::Hash;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagMap};
use labkeeper_proto::v1;
use parking_lot::Mutex;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The paths to `Site.devices` from a `CommandRecord`: through `apply_site.site`, and through
/// `by.deed.apply_site.site`.
pub(super) const IN_COMMAND: &[&[u32]] = &[&[5, 1, 3], &[30, 2, 5, 1, 3]];
/// The path to `Site.devices` from a `Snapshot`, through `site`.
pub(super) const IN_SNAPSHOT: &[&[u32]] = &[&[5, 3]];
/// The path to `Site.devices` from a `Site`.
const IN_SITE: &[&[u32]] = &[&[3]];
/// The path to `Device.tags` from a `Site` with one device, through the value of the map entry.
const TAGS_IN_SITE: &[u32] = &[3, 2, 9];

/// The tags of devices, by the hash of their encoding. Comparing only decoded tags would confuse
/// 0.0 with -0.0.
type KnownTags = BTreeMap<Hash, TagMap>;

/// The tags of the configuration that was decoded last. Its plan, its request, the leader's check,
/// its log entry and each backup are decoded on different threads. The allocator would keep the
/// memory of a whole copy for each of them.
static LAST_TAGS: Mutex<KnownTags> = Mutex::new(BTreeMap::new());

/// Encodes a message that contains `site`. `encode_message` encodes that message for any
/// configuration, with the devices at one of `paths`.
pub(super) fn encode(
    site: &SiteSpec,
    paths: &[&[u32]],
    encode_message: impl Fn(SiteSpec) -> Vec<u8>,
) -> Vec<u8> {
    encode_by_device(site, paths, &encode_message).unwrap_or_else(|| encode_message(site.clone()))
}

/// Returns `None` if the site has no device.
fn encode_by_device(
    site: &SiteSpec,
    paths: &[&[u32]],
    encode_message: impl Fn(SiteSpec) -> Vec<u8>,
) -> Option<Vec<u8>> {
    // The first device marks the position of all devices in the message.
    let (name, device) = site.devices.first_key_value()?;
    let message = encode_message(SiteSpec {
        devices: [(name.clone(), device.clone())].into(),
        ..site.clone()
    });
    let mut devices: Vec<u8> = vec![];
    for (name, device) in &site.devices {
        let entry = v1::Site {
            devices: [(name.to_string(), v1::Device::from(device))].into(),
            ..Default::default()
        }
        .encode_to_vec();
        large_buffer::reserve(&mut devices, entry.len());
        devices.extend(entry);
    }
    paths
        .iter()
        .find_map(|path| replace_field(&message, path, &devices))
        .map(|(encoded, _)| encoded)
}

/// Returns the size of a configuration as a `v1::Site`, in bytes.
pub fn encoded_len(site: &SiteSpec) -> usize {
    encode(site, IN_SITE, |site| v1::Site::from(&site).encode_to_vec()).len()
}

/// Decodes a `v1::Site`.
///
/// # Errors
/// Returns [`CodecError`] if the bytes are malformed, or if a field has an invalid value.
pub fn decode(bytes: &[u8]) -> Result<SiteSpec, CodecError> {
    let Some((devices, rest)) = take_devices(bytes, IN_SITE) else {
        return Ok(SiteSpec::try_from(v1::Site::decode(bytes)?)?);
    };
    Ok(SiteSpec {
        devices,
        ..SiteSpec::try_from(v1::Site::decode(rest.as_slice())?)?
    })
}

/// Decodes the devices at one of `paths`. Returns them with the rest of the message, which is still
/// encoded.
///
/// Returns `None` if there are no devices, or if anything is invalid or in an unusual order. The
/// caller then decodes the whole message, which reports any error.
pub(super) fn take_devices(
    message: &[u8],
    paths: &[&[u32]],
) -> Option<(BTreeMap<Name, DeviceSpec>, Vec<u8>)> {
    let (rest, mut entries) = paths
        .iter()
        .find_map(|path| replace_field(message, path, &[]))?;
    let last_tags = LAST_TAGS.lock().clone();
    let mut known_tags = KnownTags::new();
    let mut devices = vec![];
    while !entries.is_empty() {
        let (_, _, after) = split_first_field(entries)?;
        large_buffer::reserve(&mut devices, 1);
        devices.push(decode_sharing_tags(
            entries.get(..entries.len() - after.len())?,
            &mut known_tags,
            &last_tags,
        )?);
        entries = after;
    }
    *LAST_TAGS.lock() = known_tags;
    Some((devices.into_iter().collect(), rest))
}

/// Decodes a `v1::Site` with one device. `known_tags` holds the tags of earlier devices, and
/// `last_tags` those of another configuration.
fn decode_sharing_tags(
    entry: &[u8],
    known_tags: &mut KnownTags,
    last_tags: &KnownTags,
) -> Option<(Name, DeviceSpec)> {
    let Some((without_tags, encoded_tags)) = replace_field(entry, TAGS_IN_SITE, &[]) else {
        return decode_device(entry);
    };
    let hash: Hash = Sha256::digest(encoded_tags).into();
    if let Some(tags) = known_tags.get(&hash) {
        let (name, device) = decode_device(&without_tags)?;
        return Some((
            name,
            DeviceSpec {
                tags: tags.clone(),
                ..device
            },
        ));
    }
    // Decode the tags in any case. `site apply` times this work for the other nodes, and a snapshot
    // must replace tags that are corrupt.
    let (name, mut device) = decode_device(entry)?;
    if let Some(tags) = last_tags.get(&hash).filter(|tags| **tags == device.tags) {
        device.tags = tags.clone();
    }
    known_tags.insert(hash, device.tags.clone());
    Some((name, device))
}

fn decode_device(entry: &[u8]) -> Option<(Name, DeviceSpec)> {
    let (name, device) = v1::Site::decode(entry).ok()?.devices.pop_first()?;
    Some((Name::new(&name).ok()?, DeviceSpec::try_from(device).ok()?))
}

/// Replaces all occurrences of the field at `path` with `new`, which is a sequence of encoded
/// fields. Returns the changed message and the replaced occurrences. Returns `None` if the field is
/// absent, or if a message on the path occurs more than once.
fn replace_field<'m>(message: &'m [u8], path: &[u32], new: &[u8]) -> Option<(Vec<u8>, &'m [u8])> {
    let (&number, inner_path) = path.split_first()?;
    let [before, old, after] = split_around_field(message, number)?;
    if inner_path.is_empty() {
        return Some(([before, new, after].concat(), old));
    }
    let (_, Some(inner), []) = split_first_field(old)? else {
        return None;
    };
    let (inner, replaced) = replace_field(inner, inner_path, new)?;
    let header = field_header(number, inner.len());
    Some((
        [before, header.as_slice(), inner.as_slice(), after].concat(),
        replaced,
    ))
}

/// Splits a message into the bytes before a field, all occurrences of the field, and the bytes
/// after them. Returns `None` if the field is absent, or if its occurrences are not adjacent.
fn split_around_field(message: &[u8], number: u32) -> Option<[&[u8]; 3]> {
    let mut found: Option<(usize, usize)> = None;
    let mut rest = message;
    while !rest.is_empty() {
        let (field, _, after) = split_first_field(rest)?;
        let start = message.len() - rest.len();
        let end = message.len() - after.len();
        if field == number {
            found = match found {
                None => Some((start, end)),
                Some((first, previous_end)) if previous_end == start => Some((first, end)),
                Some(_) => return None,
            };
        }
        rest = after;
    }
    let (start, end) = found?;
    Some([
        message.get(..start)?,
        message.get(start..end)?,
        message.get(end..)?,
    ])
}

#[cfg(test)]
#[path = "site_tests.rs"]
mod tests;
