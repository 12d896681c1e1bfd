//! `[profiles.NAME]`: what devices of one model have in common, merged into each of them before it is read.
//!
//! Keys keep their places in the text, so a mistake in a profile is told at the profile's line. Nothing behind this hears of profiles.

use super::Finding;
use super::kinds::{self, Wrong};
use super::source::{Source, Table};
use labkeeper_model::Name;
use labkeeper_model::site::Severity;
use std::collections::{BTreeMap, BTreeSet};
use toml::de::{DeTable, DeValue};

/// What only a device can say of itself.
const OF_A_DEVICE: [&str; 5] = ["segment", "address", "unit_id", "profile", "without"];

/// One device that names a profile.
struct Use {
    device: String,
    /// `None` if it is unusable.
    profile: Option<Name>,
    without: Vec<Name>,
}

/// Merges profiles into the devices that name them. A device whose profile is missing is taken out: all it lacks would follow from that.
pub(super) fn expand(source: &mut Source<'_>) {
    let uses = uses(source);
    let root = source.entries_mut();
    let mut profiles = table_mut(root, "profiles").cloned().unwrap_or_default();
    let Some(devices) = table_mut(root, "devices") else { return };
    for Use { device, profile, without } in uses {
        let Some(mut profile) = profile.and_then(|name| table_mut(&mut profiles, name.as_str()).cloned()) else {
            devices.remove(device.as_str());
            continue;
        };
        if let Some(tags) = table_mut(&mut profile, "tags") {
            for tag in &without {
                tags.remove(tag.as_str());
            }
        }
        if let Some(device) = table_mut(devices, &device) {
            // A fence is one mechanism: a gate does not join the profile's register, it takes its place.
            if device.contains_key("fence") {
                profile.remove("fence");
            }
            merge(device, profile);
        }
    }
}

/// Who names which profile; what is wrong with that is remembered.
fn uses(source: &Source<'_>) -> Vec<Use> {
    let root = source.root();
    let profiles: BTreeMap<Name, Table<'_>> = root.tables("profiles").into_iter().collect();
    let devices = root.peek("devices").map(|devices| devices.peek_all()).unwrap_or_default();
    let uses: Vec<Use> = devices.into_iter().filter_map(|(name, device)| use_of(name, &device, &profiles)).collect();
    for (name, profile) in &profiles {
        for key in OF_A_DEVICE.into_iter().filter(|key| profile.has(key)) {
            profile.error(key, Wrong::new("is nothing that a profile says", "write it under each device"));
        }
        if !uses.iter().any(|one| one.profile.as_ref() == Some(name)) {
            let wrong = Wrong::new("no device uses it, so it was not checked", format!("give a device profile = \"{name}\", or remove it"));
            source.add_at_path(Severity::Warning, &["profiles".to_owned(), name.to_string()], wrong);
        }
    }
    uses
}

fn use_of(name: &str, device: &Table<'_>, profiles: &BTreeMap<Name, Table<'_>>) -> Option<Use> {
    if !device.has("profile") {
        if device.has("without") {
            device.error("without", Wrong::new("leaves out tags of a profile, and there is none", "name the profile, or remove it"));
        }
        return None;
    }
    let profile = device.get("profile", |value| {
        let name = kinds::name(value)?;
        let remedy = format!("declare [profiles.{name}], or copy one of `labkeeper profile list` with `labkeeper profile add`");
        profiles.get_key_value(&name).ok_or_else(|| Wrong::new(format!("the file has no profile \"{name}\""), remedy))
    });
    let without = device.get("without", kinds::list(kinds::name)).unwrap_or_default();
    if let Some((name, profile)) = profile {
        for tag in without.iter().filter(|tag| !profile.peek("tags").is_some_and(|tags| tags.has(tag.as_str()))) {
            device.error("without", Wrong::new(format!("{name} has no tag \"{tag}\""), "name tags of the profile"));
        }
    }
    Some(Use { device: name.to_owned(), profile: profile.map(|(name, _)| name.clone()), without })
}

/// Tables are merged key by key; of everything else, lists too, the device's own counts.
fn merge<'t>(own: &mut DeTable<'t>, shared: DeTable<'t>) {
    for (key, value) in shared {
        if !own.contains_key(&key) {
            own.insert(key, value);
        } else if let (Some(own), DeValue::Table(shared)) = (table_mut(own, key.get_ref()), value.into_inner()) {
            merge(own, shared);
        }
    }
}

fn table_mut<'a, 't>(table: &'a mut DeTable<'t>, key: &str) -> Option<&'a mut DeTable<'t>> {
    if let DeValue::Table(inner) = table.get_mut(key)?.get_mut() { Some(inner) } else { None }
}

/// What twenty devices have from one line of a profile is told for the first of them.
pub(super) fn told_once(mut findings: Vec<Finding>) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    findings.retain(|finding| {
        let below = finding.key.strip_prefix("devices.").and_then(|rest| rest.split_once('.'));
        below.is_none_or(|(_, below)| seen.insert((finding.line, below.to_owned(), finding.what.clone())))
    });
    findings
}
