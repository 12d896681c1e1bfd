//! The recent versions of the site configuration (ADR 0086). They are kept from feature level 4.
//!
//! A version stores only the items that it changed or removed. An earlier configuration is rebuilt
//! from the active one by undoing the later versions, newest first.

use super::diff::{diff, redact_secrets};
use crate::Machine;
use crate::context::Context;
use crate::request::RequestOrigin;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagMap};
use labkeeper_model::{Name, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The client of a request that a form of the web UI has made.
pub const BROWSER: &str = "browser";

/// The most versions that are kept. They cover a day of setting up an apparatus.
const VERSIONS_MAX: usize = 50;
/// The most tags and other items that all versions keep together. They take about 10 MB while a
/// snapshot is encoded.
const ITEMS_MAX: usize = 10_000;
/// The most lines of its diff that a version keeps. They fill several screens.
const CHANGES_MAX: usize = 200;
/// The longest line that keeps its values, in bytes. The lines of all versions then take at most
/// 5 MB.
const CHANGE_LEN_MAX: usize = 500;

/// The recent versions, oldest first and without gaps. The last one is the active configuration.
pub type SiteVersions = VecDeque<Arc<SiteVersion>>;

/// One applied change of the site configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct SiteVersion {
    pub number: u64,
    pub time: Timestamp,
    pub actor: String,
    pub reason: String,
    pub is_from_browser: bool,
    /// The first lines of the diff. A line has no values if they are long or may be secret.
    pub changes: Vec<String>,
    /// The number of lines of the whole diff.
    pub change_count: u64,
    /// The previous configuration, without the items and tags that stayed the same.
    pub replaced: SiteSpec,
    /// The items that the previous configuration did not have, such as `devices/oven` or
    /// `tags/oven/power`.
    pub added: BTreeSet<String>,
}

/// The number of the active configuration, and the recent versions.
#[derive(Clone, Debug, Default)]
pub(crate) struct SiteHistory {
    /// 0 before the first configuration.
    version: u64,
    recent: SiteVersions,
}

impl SiteHistory {
    pub(crate) fn restore(version: u64, recent: SiteVersions) -> Self {
        Self { version, recent }
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) const fn recent(&self) -> &SiteVersions {
        &self.recent
    }

    /// Counts a new configuration, and returns its number.
    pub(super) fn next_version(&mut self) -> u64 {
        // The version saturates after 2^64 changes of the site, which takes half a million years at
        // one per microsecond.
        self.version = self.version.saturating_add(1);
        self.version
    }

    /// Records the active configuration as a new version.
    pub(super) fn record(
        &mut self,
        context: &Context,
        previous: &SiteSpec,
        changes: &[String],
        origin: &RequestOrigin,
    ) {
        let (replaced, added) = difference(previous, &context.site);
        self.recent.push_back(Arc::new(SiteVersion {
            number: self.version,
            time: context.time,
            actor: origin.actor.clone(),
            reason: origin.reason.clone(),
            is_from_browser: origin.client == BROWSER,
            changes: changes
                .iter()
                .take(CHANGES_MAX)
                .map(|line| stored_line(line))
                .collect(),
            change_count: changes.len() as u64,
            replaced,
            added,
        }));

        let mut items: usize = self.recent.iter().map(|version| version.item_count()).sum();
        while self.recent.len() > VERSIONS_MAX || items > ITEMS_MAX {
            items -= self
                .recent
                .pop_front()
                .map_or(items, |oldest| oldest.item_count());
        }
    }
}

impl Machine {
    pub const fn site_versions(&self) -> &SiteVersions {
        self.site_history.recent()
    }
}

/// Returns the configuration of a version, or `None` if it is not kept. `active` is the number and
/// the configuration of the active version.
pub fn site_at(active: (u64, &SiteSpec), versions: &SiteVersions, number: u64) -> Option<SiteSpec> {
    let later_count = usize::try_from(active.0.checked_sub(number)?).ok()?;
    if number == 0 || later_count > versions.len() {
        return None;
    }

    let mut site = active.1.clone();
    for version in versions.iter().rev().take(later_count) {
        site = version.undo(site);
    }
    Some(site)
}

/// Returns the lines of a plan that would undo edits in the browser, each with its edit. `active`
/// is the same as for [`site_at`].
pub fn undone_edits<'v>(
    active: (u64, &SiteSpec),
    versions: &'v SiteVersions,
    planned: &[String],
) -> Vec<(String, &'v SiteVersion)> {
    let mut edits: Vec<_> = planned
        .iter()
        .map(|line| undone_edit(versions, line))
        .collect();

    // No version has lines for the keys of an item that was removed and added again. They are
    // compared with the item before its removal.
    for version in versions
        .iter()
        .rev()
        .filter(|version| version.is_from_browser)
    {
        let later_files = versions
            .iter()
            .filter(|later| later.number > version.number && !later.is_from_browser);
        let is_set_by_file = |item: &str| {
            later_files
                .clone()
                .flat_map(|later| &later.changes)
                .any(|line| is_about(line, item))
        };
        let removed: Vec<&str> = version
            .changes
            .iter()
            .filter_map(|line| line.strip_prefix("- "))
            .filter(|item| !is_set_by_file(item))
            .collect();

        let mut open = planned
            .iter()
            .zip(&mut edits)
            .filter(|(_, edit)| edit.is_none())
            .collect::<Vec<_>>();
        open.retain(|(line, _)| removed.iter().any(|item| is_about(line, item)));
        if open.is_empty() {
            continue;
        }

        let Some(before) = site_at(active, versions, version.number.saturating_sub(1)) else {
            continue;
        };
        let restoring: BTreeSet<String> = diff(active.1, &before).into_iter().collect();
        for (line, edit) in open {
            *edit = restoring.contains(line).then_some(&**version);
        }
    }

    planned
        .iter()
        .zip(edits)
        .filter_map(|(line, edit)| Some((line.clone(), edit?)))
        .collect()
}

/// Returns whether a line is about an item, such as `devices.oven`, or about a part of it.
fn is_about(line: &str, item: &str) -> bool {
    key_of(line)
        .strip_prefix(item)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the latest edit in the browser that a line of a plan would undo. A line undoes an edit
/// if it brings back the state before it.
fn undone_edit<'v>(versions: &'v SiteVersions, planned: &str) -> Option<&'v SiteVersion> {
    for version in versions.iter().rev() {
        for made in version
            .changes
            .iter()
            .filter(|made| key_of(made) == key_of(planned))
        {
            // A later file has set this key, so its author has seen the earlier edits.
            if !version.is_from_browser {
                return None;
            }
            if reverses(planned, made) {
                return Some(version);
            }
        }
    }
    None
}

/// Returns the key of a line such as `+ devices.oven` or `~ devices.oven.poll: 1s -> 2s`.
pub fn key_of(line: &str) -> &str {
    line.split(':')
        .next()
        .and_then(|start| start.get(2..))
        .unwrap_or_default()
}

/// Compares two lines about the same key.
fn reverses(planned: &str, made: &str) -> bool {
    match (planned.split_once(": "), made.split_once(": ")) {
        // A value can itself contain an arrow, so each arrow is tried.
        (Some((_, planned)), Some((_, made))) => {
            let mut new_values = planned
                .match_indices(" -> ")
                .map(|(at, arrow)| &planned[at + arrow.len()..]);
            new_values.any(|new| {
                made.strip_prefix(new)
                    .is_some_and(|rest| rest.starts_with(" -> "))
            })
        }
        // Without the values of the edit, any change of the key may undo it.
        _ => made.starts_with('~') || planned.get(..1) != made.get(..1),
    }
}

fn stored_line(line: &str) -> String {
    let mut stored = if line.len() > CHANGE_LEN_MAX {
        format!("~ {}", key_of(line))
    } else {
        line.to_owned()
    };
    redact_secrets(&mut stored);
    stored
}

/// Returns the items of `old` that `new` changes or removes, and the names of the items that it
/// adds.
fn difference(old: &SiteSpec, new: &SiteSpec) -> (SiteSpec, BTreeSet<String>) {
    let mut added = BTreeSet::new();
    let mut devices = replaced_items("devices", &old.devices, &new.devices, &mut added);
    for (name, device) in &mut devices {
        if let Some(next) = new.devices.get(name) {
            device.tags = TagMap::from(replaced_items(
                &format!("tags/{name}"),
                &device.tags,
                &next.tags,
                &mut added,
            ));
        }
    }

    let replaced = SiteSpec {
        devices,
        segments: replaced_items("segments", &old.segments, &new.segments, &mut added),
        groups: replaced_items("groups", &old.groups, &new.groups, &mut added),
        conditions: replaced_items("conditions", &old.conditions, &new.conditions, &mut added),
        interlocks: replaced_items("interlocks", &old.interlocks, &new.interlocks, &mut added),
        classes: replaced_items("classes", &old.classes, &new.classes, &mut added),
        routes: replaced_items("notify", &old.routes, &new.routes, &mut added),
        sinks: replaced_items("sinks", &old.sinks, &new.sinks, &mut added),
        publish: replaced_items("publish", &old.publish, &new.publish, &mut added),
        ..old.clone()
    };
    (replaced, added)
}

fn replaced_items<T: Clone + PartialEq>(
    table: &str,
    old: &BTreeMap<Name, T>,
    new: &BTreeMap<Name, T>,
    added: &mut BTreeSet<String>,
) -> BTreeMap<Name, T> {
    added.extend(
        new.keys()
            .filter(|name| !old.contains_key(*name))
            .map(|name| format!("{table}/{name}")),
    );

    old.iter()
        .filter(|(name, item)| new.get(*name) != Some(*item))
        .map(|(name, item)| (name.clone(), item.clone()))
        .collect()
}

impl SiteVersion {
    /// Returns the previous configuration, given that of this version.
    fn undo(&self, site: SiteSpec) -> SiteSpec {
        let replaced = &self.replaced;
        let mut devices = replaced.devices.clone();
        for (name, device) in &mut devices {
            if let Some(next) = site.devices.get(name) {
                device.tags = TagMap::from(self.restore(
                    &format!("tags/{name}"),
                    BTreeMap::clone(&next.tags),
                    &device.tags,
                ));
            }
        }

        SiteSpec {
            devices: self.restore::<DeviceSpec>("devices", site.devices, &devices),
            segments: self.restore("segments", site.segments, &replaced.segments),
            groups: self.restore("groups", site.groups, &replaced.groups),
            conditions: self.restore("conditions", site.conditions, &replaced.conditions),
            interlocks: self.restore("interlocks", site.interlocks, &replaced.interlocks),
            classes: self.restore("classes", site.classes, &replaced.classes),
            routes: self.restore("notify", site.routes, &replaced.routes),
            sinks: self.restore("sinks", site.sinks, &replaced.sinks),
            publish: self.restore("publish", site.publish, &replaced.publish),
            ..replaced.clone()
        }
    }

    fn restore<T: Clone>(
        &self,
        table: &str,
        mut items: BTreeMap<Name, T>,
        replaced: &BTreeMap<Name, T>,
    ) -> BTreeMap<Name, T> {
        items.retain(|name, _| !self.added.contains(&format!("{table}/{name}")));
        items.extend(replaced.clone());
        items
    }

    fn item_count(&self) -> usize {
        let SiteSpec {
            segments,
            devices,
            groups,
            conditions,
            interlocks,
            classes,
            routes,
            sinks,
            publish,
            ..
        } = &self.replaced;

        let tags: usize = devices.values().map(|device| device.tags.len()).sum();
        let tables = [
            segments.len(),
            devices.len(),
            groups.len(),
            conditions.len(),
            interlocks.len(),
            classes.len(),
            routes.len(),
        ];
        tags + tables.iter().sum::<usize>() + sinks.len() + publish.len() + self.added.len()
    }
}

#[cfg(test)]
#[path = "versions_tests.rs"]
mod tests;
