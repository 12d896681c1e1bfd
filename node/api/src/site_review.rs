//! Adds to the lines of a plan what a review needs beside them: the values of the changed items,
//! and the users whose changes they replace. Does no I/O.

use labkeeper_config::keys_at;
use labkeeper_machine::{SiteVersion, SiteVersions, key_of};
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The most items whose values are returned. They fill ten screens, and each one is written as TOML
/// twice.
const ITEMS_MAX: usize = 100;
/// The most replaced edits of a plan. They take about 100 kB of a response.
const REPLACED_MAX: usize = 1_000;

/// Returns the tables that the lines of a plan are about. An added device is followed by its tags.
pub(crate) fn changed_items(
    old: &SiteSpec,
    new: &SiteSpec,
    lines: &[String],
) -> Vec<v1::ChangedItem> {
    let mut paths: Vec<Vec<&str>> = Vec::new();
    for line in lines {
        if paths.len() >= ITEMS_MAX {
            break;
        }

        let path = item_path(line);
        if paths.contains(&path) {
            continue;
        }
        paths.push(path.clone());

        if let ["devices", name] = path[..]
            && !old.devices.contains_key(name)
            && let Some(device) = new.devices.get(name)
        {
            for tag in device.tags.keys() {
                paths.push(vec!["devices", name, "tags", tag.as_str()]);
            }
        }
    }

    let describe = |path: &Vec<&str>| {
        let path: Vec<String> = path.iter().map(|&key| key.to_owned()).collect();
        v1::ChangedItem {
            old_json: keys_at(old, &path).unwrap_or_default(),
            new_json: keys_at(new, &path).unwrap_or_default(),
            path,
        }
    };
    paths.iter().take(ITEMS_MAX).map(describe).collect()
}

/// Returns the path of the table that has the key of a line.
fn item_path(line: &str) -> Vec<&str> {
    let mut keys: Vec<&str> = key_of(line).split('.').collect();
    let length = match keys[..] {
        ["site" | "mail" | "watchdog", ..] => 1,
        ["devices", _, "tags", _, "alarms", _, ..] => 6,
        ["devices", _, "tags", _, ..] => 4,
        _ => 2,
    };
    keys.truncate(length);
    keys
}

/// Returns each line of a plan with the latest version that has changed its key. The removal of an
/// item is also returned with each other user who has changed a part of it.
pub(crate) fn replaced_edits(versions: &SiteVersions, lines: &[String]) -> Vec<v1::UndoneEdit> {
    let mut latest: BTreeMap<&str, &SiteVersion> = BTreeMap::new();
    for version in versions {
        for line in &version.changes {
            latest.insert(key_of(line), version);
        }
    }

    let mut edits = Vec::new();
    for line in lines {
        let key = key_of(line);
        let mut replaced: Vec<&SiteVersion> = latest.get(key).copied().into_iter().collect();
        if line.starts_with('-') {
            let prefix = format!("{key}.");
            let parts = latest
                .range(prefix.as_str()..)
                .take_while(|(part, _)| part.starts_with(&prefix));
            replaced.extend(parts.map(|(_, version)| *version));
        }

        replaced.sort_by_key(|version| std::cmp::Reverse(version.number));
        let mut named = BTreeSet::new();
        for version in replaced {
            if named.insert(&version.actor) {
                edits.push(v1::UndoneEdit {
                    change: line.clone(),
                    version: version.number,
                    actor: version.actor.clone(),
                    time_unix_ns: version.time.0,
                });
            }
        }
    }

    edits.truncate(REPLACED_MAX);
    edits
}
