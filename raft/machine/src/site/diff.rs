//! Computes the difference between two site configurations, line by line, with the keys of a site
//! file.
//!
//! ```text
//!   + devices.chiller-2                            added, with everything in it
//!   - segments.hall                                removed, with everything in it
//!   ~ devices.chiller-1.poll: 100ms -> 200ms       changed
//! ```
//!
//! The lines follow from the declared keys (`labkeeper_model::site::keys`). They enter the audit
//! log's hash chain, so `layout` pins the order and the wording of released versions. A new key has
//! a line only if its value differs from its default on one side.

#[path = "diff_layout.rs"]
mod layout;

use crate::text::{duration, quoted, value};
use labkeeper_model::Name;
use labkeeper_model::site::keys::{self, Format, Keys, Section, Setting};
use labkeeper_model::site::{AlarmSpec, DeviceSpec, SiteSpec, TagSpec};
use layout::Layout;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NONE: &str = "none";

/// Returns one line for each difference, ordered by the keys of a site file and then by name. Empty
/// if there is no difference.
pub fn diff(old: &SiteSpec, new: &SiteSpec) -> Vec<String> {
    let mut lines = Vec::new();
    plain(&keys::SITE)("site", old, new, &mut lines);

    diff_maps(
        "segments",
        &old.segments,
        &new.segments,
        &mut lines,
        plain(&keys::SEGMENT),
    );
    diff_maps(
        "devices",
        &old.devices,
        &new.devices,
        &mut lines,
        diff_devices,
    );

    diff_maps(
        "groups",
        &old.groups,
        &new.groups,
        &mut lines,
        plain(&keys::GROUP),
    );
    diff_maps(
        "conditions",
        &old.conditions,
        &new.conditions,
        &mut lines,
        plain(&keys::CONDITION),
    );
    diff_maps(
        "interlocks",
        &old.interlocks,
        &new.interlocks,
        &mut lines,
        plain(&keys::INTERLOCK),
    );
    diff_maps(
        "classes",
        &old.classes,
        &new.classes,
        &mut lines,
        plain(&keys::CLASS),
    );

    diff_maps(
        "notify",
        &old.routes,
        &new.routes,
        &mut lines,
        plain(&keys::ROUTE),
    );
    match (&old.mail, &new.mail) {
        (None, Some(_)) => lines.push("+ mail".to_owned()),
        (Some(_), None) => lines.push("- mail".to_owned()),
        (Some(old), Some(new)) => plain(&keys::MAIL)("mail", old, new, &mut lines),
        (None, None) => {}
    }
    match (&old.watchdog, &new.watchdog) {
        (None, Some(_)) => lines.push("+ watchdog".to_owned()),
        (Some(_), None) => lines.push("- watchdog".to_owned()),
        (Some(old), Some(new)) => plain(&keys::WATCHDOG)("watchdog", old, new, &mut lines),
        (None, None) => {}
    }
    diff_maps(
        "sinks",
        &old.sinks,
        &new.sinks,
        &mut lines,
        plain(&keys::SINK),
    );
    diff_maps(
        "publish",
        &old.publish,
        &new.publish,
        &mut lines,
        |path, old, new, lines| {
            lines.extend(diff_keys(path, &keys::PUBLISH, &layout::PUBLISH, old, new));
        },
    );

    lines
}

/// Returns the key of the first line of [`diff`], such as `devices.chiller-1.poll`.
pub fn first_changed_key(old: &SiteSpec, new: &SiteSpec) -> Option<String> {
    let lines = diff(old, new);
    let (_sign, change) = lines.first()?.split_once(' ')?;

    change.split(':').next().map(str::to_owned)
}

/// Removes the values from a line about a webhook, its template, its headers or the watchdog's URL.
/// They can contain secrets, and many users can read the audit log.
pub(crate) fn redact_secrets(line: &mut String) {
    let key = line.split(':').next().unwrap_or_default();
    let is_route_secret = key.starts_with("~ notify.")
        && (key.ends_with(".webhook") || key.ends_with(".template") || key.ends_with(".headers"));
    if is_route_secret || key == "~ watchdog.url" {
        line.truncate(key.len());
    }
}

/// Returns the comparison for a table that has one line for each key, in the declared order.
fn plain<T>(section: &Section<T>) -> impl Fn(&str, &T, &T, &mut Vec<String>) {
    |path, old, new, lines| {
        lines.extend(diff_keys(
            path,
            section,
            &Layout {
                order: &[],
                summaries: |_| vec![],
                summarized: &[],
            },
            old,
            new,
        ))
    }
}

fn diff_devices(path: &str, old: &DeviceSpec, new: &DeviceSpec, lines: &mut Vec<String>) {
    lines.extend(diff_keys(path, &keys::DEVICE, &layout::DEVICE, old, new));
    diff_maps(
        &format!("{path}.tags"),
        &old.tags,
        &new.tags,
        lines,
        diff_tags,
    );
}

fn diff_tags(path: &str, old: &TagSpec, new: &TagSpec, lines: &mut Vec<String>) {
    lines.extend(diff_keys(path, &keys::TAG, &layout::TAG, old, new));
    diff_maps(
        &format!("{path}.alarms"),
        &alarms(old),
        &alarms(new),
        lines,
        |path, old, new, lines| {
            lines.extend(diff_keys(path, &keys::ALARM, &layout::ALARM, old, new));
        },
    );
}

/// Returns a tag's alarms by name. The order of alarms has no meaning, and names are unique in an
/// accepted configuration.
fn alarms(tag: &TagSpec) -> BTreeMap<Name, &AlarmSpec> {
    tag.alarms
        .iter()
        .map(|alarm| (alarm.name.clone(), alarm))
        .collect()
}

/// Adds a line for each item that only one map has, and calls `diff_item` for each item that
/// differs between the two.
fn diff_maps<T: PartialEq>(
    path: &str,
    old: &BTreeMap<Name, T>,
    new: &BTreeMap<Name, T>,
    lines: &mut Vec<String>,
    diff_item: impl Fn(&str, &T, &T, &mut Vec<String>),
) {
    let names: BTreeSet<&Name> = old.keys().chain(new.keys()).collect();
    for name in names {
        let path = format!("{path}.{name}");
        match (old.get(name), new.get(name)) {
            (None, _) => lines.push(format!("+ {path}")),
            (_, None) => lines.push(format!("- {path}")),
            (Some(old), Some(new)) if old != new => diff_item(&path, old, new, lines),
            _ => {}
        }
    }
}

/// A key, with its old and its new value.
pub(super) type Change = (String, [String; 2]);

/// Returns the changed keys of a table that has no summaries.
pub(super) fn section_changes<T>(section: &Section<T>, old: &T, new: &T) -> Vec<Change> {
    let layout = Layout {
        order: &[],
        summaries: |_| vec![],
        summarized: &[],
    };
    changed_keys(section, &layout, old, new)
}

/// Returns the changed keys of a tag, without its alarms.
pub(super) fn tag_changes(old: &TagSpec, new: &TagSpec) -> Vec<Change> {
    changed_keys(&keys::TAG, &layout::TAG, old, new)
}

pub(super) fn alarm_changes(old: &AlarmSpec, new: &AlarmSpec) -> Vec<Change> {
    changed_keys(&keys::ALARM, &layout::ALARM, old, new)
}

/// Returns an alarm's type and limit, such as `hi 60`.
pub(super) fn describe_alarm(alarm: &AlarmSpec) -> String {
    let limit = layout::alarm_limit(&alarm.kind);
    if limit == NONE {
        return alarm.kind.keyword().to_owned();
    }
    format!("{} {limit}", alarm.kind.keyword())
}

/// Returns the lines for the keys of one table.
fn diff_keys<T>(
    path: &str,
    section: &Section<T>,
    layout: &Layout<T>,
    old: &T,
    new: &T,
) -> Vec<String> {
    changed_keys(section, layout, old, new)
        .into_iter()
        .map(|(key, [old, new])| format!("~ {path}.{key}: {old} -> {new}"))
        .collect()
}

fn changed_keys<T>(section: &Section<T>, layout: &Layout<T>, old: &T, new: &T) -> Vec<Change> {
    let mut changes = vec![];
    collect_changes(
        "",
        &section.keys,
        [Some(&section.get(old)), Some(&section.get(new))],
        &mut changes,
    );

    changes.retain(|(key, _)| !layout.summarized.contains(&key.as_str()));
    for ((key, old), (_, new)) in (layout.summaries)(old)
        .into_iter()
        .zip((layout.summaries)(new))
    {
        changes.retain(|(other, _)| other != key);
        changes.push((key.to_owned(), [old, new]));
    }

    changes.retain(|(_, [old, new])| old != new);
    changes.sort_by_key(|(key, _)| {
        layout
            .order
            .iter()
            .position(|listed| listed == key)
            .unwrap_or(usize::MAX)
    });

    changes
}

/// Compares the keys of all drivers, so that a table can be compared across a change of its driver.
/// A side is `None` if it lacks the table.
fn collect_changes(
    prefix: &str,
    keys: &Keys,
    sides: [Option<&[Setting]>; 2],
    changes: &mut Vec<Change>,
) {
    for (index, key) in keys.list.iter().enumerate() {
        let settings = sides.map(|side| side.and_then(|settings| settings.get(index)));
        let tables = settings.map(|setting| setting.and_then(Setting::as_table));
        if let Format::Group(inner) = key.format {
            if tables.iter().any(Option::is_some) {
                collect_changes(prefix, inner, tables, changes);
            }
            continue;
        }

        // Equal numbers can be printed differently, as 0 and -0 are. Only a setting without numbers
        // is skipped unseen.
        if settings[0] == settings[1]
            && matches!(
                settings[0],
                Some(Setting::Absent | Setting::Flag(_) | Setting::Text(_))
            )
        {
            continue;
        }

        let name = format!("{prefix}{}", key.name);
        let [old, new] = settings.map(|setting| match setting {
            None if layout::NONE_WITHOUT_TABLE.contains(&name.as_str()) => NONE.to_owned(),
            _ => show(setting.unwrap_or(&key.default)),
        });
        if let Some(inner) = key.format.keys()
            && tables.iter().any(Option::is_some)
        {
            collect_changes(&format!("{name}."), inner, tables, changes);
        }

        if old == new {
            continue;
        }

        // Two drivers can have a key of the same name, such as `user`.
        match changes.iter_mut().find(|(other, _)| *other == name) {
            Some((_, texts)) => {
                for (text, other) in texts.iter_mut().zip([old, new]) {
                    if *text == NONE {
                        *text = other;
                    }
                }
            }
            None => changes.push((name, [old, new])),
        }
    }
}

fn show(setting: &Setting) -> String {
    match setting {
        // The keys of a table have their own lines.
        Setting::Absent | Setting::Table(_) => NONE.to_owned(),
        Setting::Flag(flag) => flag.to_string(),
        Setting::Integer(integer) => integer.to_string(),
        Setting::Number(number) => number.to_string(),
        Setting::Text(text) => quoted(text),
        Setting::Word(word) => word.clone(),
        Setting::Duration(time) => duration(*time),
        Setting::Secret(name) => format!("secret {name}"),
        Setting::Value(given) => value(given),
        Setting::Register(source) => source.to_string(),
        Setting::List(items) => list(items.iter().map(|item| match item {
            Setting::Text(text) => text.clone(),
            Setting::Table(settings) => format!("({})", list(settings.iter().map(show))),
            other => show(other),
        })),
        Setting::Map(entries) => list(
            entries
                .iter()
                .map(|(key, item)| format!("{key}={}", show(item))),
        ),
    }
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    or_none((!items.is_empty()).then(|| items.join(" ")))
}

fn or_none(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

#[cfg(test)]
use labkeeper_model::site::{
    Access, ActionSpec, AlarmKind, FormerName, Recording, SegmentSpec, Takeover,
};

#[cfg(test)]
#[path = "diff_guards_tests.rs"]
mod guards_tests;
#[cfg(test)]
#[path = "diff_tests.rs"]
mod tests;
