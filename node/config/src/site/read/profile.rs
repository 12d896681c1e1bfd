//! Expands `[profiles.NAME]`, the settings that devices of one model share. A profile is merged
//! into each device before the device is parsed.
//!
//! Merged keys keep their source positions, so an error in a profile is reported at the profile's
//! line. Later stages never see profiles.

use crate::Finding;
use crate::source::{Table, TomlSource};
use crate::values::{self, InvalidValue};
use labkeeper_model::Name;
use labkeeper_model::site::{Severity, TAGS_MAX};
use std::collections::{BTreeMap, BTreeSet};
use toml::de::{DeArray, DeTable, DeValue};

/// Keys that are allowed in a device, but not in a profile.
const DEVICE_ONLY_KEYS: [&str; 5] = ["segment", "address", "unit_id", "profile", "without"];

/// A device's reference to a profile.
struct ProfileUse {
    device: String,
    /// `None` if the reference is invalid.
    profile: Option<Name>,
    without: Vec<Name>,
    /// The number of tags that the device gets from the profile.
    tag_count: usize,
}

/// Merges profiles into the devices that use them. A device whose profile is missing is removed,
/// because it would only cause follow-on errors.
///
/// Returns `false`, and records an error, if the profiles would add too many tags. The tags are
/// counted first, because a small file can describe more tags than fit into memory.
pub(crate) fn expand(source: &mut TomlSource<'_>) -> bool {
    let uses = profile_uses(source);
    let tag_count: usize = uses.iter().map(|usage| usage.tag_count).sum();
    if tag_count > TAGS_MAX {
        let invalid = InvalidValue::new(
            format!("{tag_count} tags from profiles are more than {TAGS_MAX}"),
            "split the site",
        );
        source.add_at_path(Severity::Error, &["devices".to_owned()], invalid);
        return false;
    }

    let root = source.entries_mut();
    let mut profiles = table_mut(root, "profiles").cloned().unwrap_or_default();
    let Some(devices) = table_mut(root, "devices") else {
        return true;
    };

    for ProfileUse {
        device,
        profile,
        without,
        ..
    } in uses
    {
        let Some(mut profile) =
            profile.and_then(|name| table_mut(&mut profiles, name.as_str()).cloned())
        else {
            devices.remove(device.as_str());
            continue;
        };

        if let Some(tags) = table_mut(&mut profile, "tags") {
            for tag in &without {
                tags.remove(tag.as_str());
            }
        }
        omit_from_requirements(&mut profile, &without);

        if let Some(device) = table_mut(devices, &device) {
            // A device has one fencing mechanism, so its own `fence` replaces the profile's instead
            // of being merged with it.
            if device.contains_key("fence") {
                profile.remove("fence");
            }
            merge(device, profile);
        }
    }

    true
}

/// Removes omitted tags from a profile's requirements. A requirement goes with its own tag.
fn omit_from_requirements(profile: &mut DeTable<'_>, without: &[Name]) {
    let is_omitted = |value: &DeValue<'_>| {
        let name = value.as_str();
        without.iter().any(|omitted| name == Some(omitted.as_str()))
    };

    let Some(requirements) = array_mut(profile, "requirements") else {
        return;
    };
    retain(requirements, |requirement| {
        !requirement
            .get("tag")
            .is_some_and(|tag| is_omitted(tag.get_ref()))
    });

    for requirement in requirements.iter_mut() {
        if let DeValue::Table(requirement) = requirement.get_mut()
            && let Some(dependents) = array_mut(requirement, "applies_to")
        {
            retain(dependents, |name| !is_omitted(name));
        }
    }
}

fn array_mut<'a, 't>(table: &'a mut DeTable<'t>, key: &str) -> Option<&'a mut DeArray<'t>> {
    if let DeValue::Array(inner) = table.get_mut(key)?.get_mut() {
        Some(inner)
    } else {
        None
    }
}

fn retain<'t>(array: &mut DeArray<'t>, keep: impl Fn(&DeValue<'t>) -> bool) {
    let kept = array.iter().filter(|item| keep(item.get_ref()));
    *array = kept.cloned().collect();
}

/// Collects the devices' profile references, and records the errors in them.
fn profile_uses(source: &TomlSource<'_>) -> Vec<ProfileUse> {
    let root = source.root();
    let profiles: BTreeMap<Name, Table<'_>> = root.tables("profiles").into_iter().collect();
    let devices = root
        .peek("devices")
        .map(|devices| devices.peek_all())
        .unwrap_or_default();
    let uses: Vec<ProfileUse> = devices
        .into_iter()
        .filter_map(|(name, device)| profile_use(name, &device, &profiles))
        .collect();

    let used: BTreeSet<&Name> = uses
        .iter()
        .filter_map(|usage| usage.profile.as_ref())
        .collect();
    for (name, profile) in &profiles {
        for key in DEVICE_ONLY_KEYS.into_iter().filter(|key| profile.has(key)) {
            profile.error(
                key,
                InvalidValue::new("is not allowed in a profile", "write it under each device"),
            );
        }
        if !used.contains(name) {
            let invalid = InvalidValue::new(
                "no device uses it, so it was not checked",
                format!("give a device profile = \"{name}\", or remove it"),
            );
            source.add_at_path(
                Severity::Warning,
                &["profiles".to_owned(), name.to_string()],
                invalid,
            );
        }
    }

    uses
}

fn profile_use(
    name: &str,
    device: &Table<'_>,
    profiles: &BTreeMap<Name, Table<'_>>,
) -> Option<ProfileUse> {
    if !device.has("profile") {
        if device.has("without") {
            device.error(
                "without",
                InvalidValue::new(
                    "has no effect without a profile",
                    "add a profile, or remove this key",
                ),
            );
        }
        return None;
    }

    let profile = device.get("profile", |value| {
        let name = values::name(value)?;
        let remedy = format!("define [profiles.{name}], or copy one from `labkeeper profile list` with `labkeeper profile add`");
        profiles.get_key_value(&name).ok_or_else(|| InvalidValue::new(format!("the file has no profile \"{name}\""), remedy))
    });

    let without = device
        .get("without", values::list(values::name))
        .unwrap_or_default();
    if let Some((name, profile)) = profile {
        for tag in without.iter().filter(|tag| {
            !profile
                .peek("tags")
                .is_some_and(|tags| tags.has(tag.as_str()))
        }) {
            device.error(
                "without",
                InvalidValue::new(
                    format!("{name} has no tag \"{tag}\""),
                    "list only tags of the profile",
                ),
            );
        }
    }

    let tag_count = profile
        .and_then(|(_, profile)| profile.peek("tags"))
        .map_or(0, |tags| tags.key_count().saturating_sub(without.len()));
    Some(ProfileUse {
        device: name.to_owned(),
        profile: profile.map(|(name, _)| name.clone()),
        without,
        tag_count,
    })
}

/// Merges tables key by key. For all other values, including lists, the device's value wins.
fn merge<'t>(device_table: &mut DeTable<'t>, profile_table: DeTable<'t>) {
    for (key, value) in profile_table {
        if !device_table.contains_key(&key) {
            device_table.insert(key, value);
        } else if let (Some(device_table), DeValue::Table(profile_table)) =
            (table_mut(device_table, key.get_ref()), value.into_inner())
        {
            merge(device_table, profile_table);
        }
    }
}

fn table_mut<'a, 't>(table: &'a mut DeTable<'t>, key: &str) -> Option<&'a mut DeTable<'t>> {
    if let DeValue::Table(inner) = table.get_mut(key)?.get_mut() {
        Some(inner)
    } else {
        None
    }
}

/// Removes duplicate findings that several devices inherit from one line of a profile. Only the
/// first device's finding remains.
pub(crate) fn dedup_findings(mut findings: Vec<Finding>) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    findings.retain(|finding| {
        let subkey = finding
            .key
            .strip_prefix("devices.")
            .and_then(|rest| rest.split_once('.'));
        subkey.is_none_or(|(_, subkey)| {
            seen.insert((finding.line, subkey.to_owned(), finding.message.clone()))
        })
    });

    findings
}
