//! Writes an audit entry for each limit that a new site configuration changes, from feature level 5
//! on. The entry of the version shows only its first lines, and only to users of the whole site.
//! These entries name the tag, the alarm or the interlock, and the logbook lists them.

use super::diff::{Change, alarm_changes, describe_alarm, section_changes, tag_changes};
use crate::Machine;
use crate::audit::{AuditEvent, LIMIT_ACTION};
use crate::request::RequestOrigin;
use crate::text::with_unit;
use labkeeper_model::site::keys::{self, Section};
use labkeeper_model::site::{AlarmKind, AlarmSpec, SiteSpec, TagSpec};
use labkeeper_model::{Message, Name, TagPath, msg};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of entries for one version. The state holds ten times as many entries.
const ENTRIES_MAX: usize = 1_000;
/// The keys of a tag whose values are in its unit, and bound what it may be or become.
const TAG_LIMITS: [&str; 3] = ["limits", "valid", "safe"];
/// The keys of a tag that bound how fast it changes.
const TAG_RATES: [&str; 2] = ["ramp", "safe_ramp"];
/// The keys that only explain something to a reader.
const DESCRIPTIVE_KEYS: [&str; 4] = ["description", "guidance", "consequence", "link"];

struct LimitChange {
    target: String,
    detail: Message,
    /// Empty if the item is new.
    before: String,
    /// Empty if the item was removed.
    after: String,
}

impl LimitChange {
    fn of_key(target: &str, item: &str, (key, [before, after]): Change) -> Self {
        Self {
            target: target.to_owned(),
            detail: msg!(limit_changed, item, key, before, after),
            before,
            after,
        }
    }

    fn added(target: &str, item: &str, value: String) -> Self {
        Self {
            target: target.to_owned(),
            detail: msg!(limit_added, item, value),
            before: String::new(),
            after: value,
        }
    }

    fn removed(target: &str, item: &str, value: String) -> Self {
        Self {
            target: target.to_owned(),
            detail: msg!(limit_removed, item, value),
            before: value,
            after: String::new(),
        }
    }
}

impl Machine {
    pub(super) fn audit_changed_limits(&mut self, previous: &SiteSpec, origin: &RequestOrigin) {
        let mut changes = changed_limits(previous, &self.site);
        let omitted = changes.len().saturating_sub(ENTRIES_MAX);
        if omitted > 0 {
            changes.truncate(ENTRIES_MAX);
            changes.push(LimitChange {
                target: "site".to_owned(),
                detail: msg!(more_limits_changed, omitted, self.site_history.version()),
                before: String::new(),
                after: String::new(),
            });
        }

        for change in changes {
            let event = AuditEvent {
                actor: &origin.actor,
                action: LIMIT_ACTION,
                target: &change.target,
                detail: change.detail,
                reason: &origin.reason,
            };
            self.audit
                .write_change(&self.context(), event, &change.before, &change.after);
        }
    }
}

/// Lists the changed limits, those of interlocks first. A new or removed tag has none, and neither
/// has a site's first configuration.
fn changed_limits(old: &SiteSpec, new: &SiteSpec) -> Vec<LimitChange> {
    if old.devices.is_empty() {
        return Vec::new();
    }

    let mut changes = changed_rules(
        "interlock",
        &keys::INTERLOCK,
        [&old.interlocks, &new.interlocks],
        |interlock| &interlock.require,
    );
    changes.extend(changed_rules(
        "condition",
        &keys::CONDITION,
        [&old.conditions, &new.conditions],
        |condition| &condition.expr,
    ));

    for (path, _, tag) in new.tags() {
        if let Some(earlier) = earlier_tag(old, &path, tag)
            && earlier != tag
        {
            changes.extend(changed_tag_limits(&path, earlier, tag));
            changes.extend(changed_alarms(&path, earlier, tag));
        }
    }
    changes
}

/// Finds a tag in the previous configuration, even if it has a new segment or a new name.
fn earlier_tag<'a>(old: &'a SiteSpec, path: &TagPath, tag: &TagSpec) -> Option<&'a TagSpec> {
    let former_paths = tag.was.iter().map(|former| &former.tag);
    std::iter::once(path)
        .chain(former_paths)
        .find_map(|path| old.devices.get(path.device())?.tags.get(path.tag()))
}

/// Compares interlocks or conditions.
fn changed_rules<T>(
    item: &str,
    section: &Section<T>,
    [old, new]: [&BTreeMap<Name, T>; 2],
    expression: fn(&T) -> &String,
) -> Vec<LimitChange> {
    let names: BTreeSet<&Name> = old.keys().chain(new.keys()).collect();
    let mut changes = Vec::new();

    for name in names {
        let target = name.as_str();
        match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) => {
                let changed = section_changes(section, old, new).into_iter();
                let limits = changed.filter(|(key, _)| !DESCRIPTIVE_KEYS.contains(&key.as_str()));
                changes.extend(limits.map(|change| LimitChange::of_key(target, item, change)));
            }
            (None, Some(new)) => {
                changes.push(LimitChange::added(target, item, expression(new).clone()));
            }
            (Some(old), None) => {
                changes.push(LimitChange::removed(target, item, expression(old).clone()));
            }
            (None, None) => {}
        }
    }
    changes
}

fn changed_tag_limits(path: &TagPath, old: &TagSpec, new: &TagSpec) -> Vec<LimitChange> {
    let mut changes = Vec::new();

    for (key, values) in tag_changes(old, new) {
        let values = if TAG_LIMITS.contains(&key.as_str()) {
            with_units(values, [&old.unit, &new.unit])
        } else if TAG_RATES.contains(&key.as_str()) {
            values
        } else {
            continue;
        };
        changes.push(LimitChange::of_key(path.as_str(), "tag", (key, values)));
    }
    changes
}

fn changed_alarms(path: &TagPath, old: &TagSpec, new: &TagSpec) -> Vec<LimitChange> {
    let target = |alarm: &AlarmSpec| format!("{path}/{}", alarm.name);
    let describe = |alarm: &AlarmSpec, tag: &TagSpec| {
        with_unit(&describe_alarm(alarm), limit_unit(alarm, tag))
    };
    let mut changes = Vec::new();

    for alarm in &new.alarms {
        let Some(earlier) = old.alarms.iter().find(|other| other.name == alarm.name) else {
            let value = describe(alarm, new);
            changes.push(LimitChange::added(&target(alarm), "alarm", value));
            continue;
        };

        for (key, mut values) in alarm_changes(earlier, alarm) {
            if key == "limit" {
                values = with_units(values, [limit_unit(earlier, old), limit_unit(alarm, new)]);
            }
            if !DESCRIPTIVE_KEYS.contains(&key.as_str()) {
                changes.push(LimitChange::of_key(&target(alarm), "alarm", (key, values)));
            }
        }
    }

    for alarm in &old.alarms {
        if !new.alarms.iter().any(|other| other.name == alarm.name) {
            let value = describe(alarm, old);
            changes.push(LimitChange::removed(&target(alarm), "alarm", value));
        }
    }
    changes
}

/// Returns the unit of an alarm's limit. The limits of the other kinds do not end in a reading.
fn limit_unit<'a>(alarm: &AlarmSpec, tag: &'a TagSpec) -> &'a str {
    match alarm.kind {
        AlarmKind::Levels(_) => &tag.unit,
        _ => "",
    }
}

/// Appends its unit to the value before and after a change, unless that value is not set.
fn with_units([before, after]: [String; 2], [old_unit, new_unit]: [&str; 2]) -> [String; 2] {
    [(before, old_unit), (after, new_unit)].map(|(value, unit)| {
        if value == super::diff::NONE {
            value
        } else {
            with_unit(&value, unit)
        }
    })
}
