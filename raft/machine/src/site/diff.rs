//! Computes the difference between two site configurations, line by line, with the keys and the order of a site file.
//!
//! ```text
//!   + devices.chiller-2                            added, with everything in it
//!   - segments.hall                                removed, with everything in it
//!   ~ devices.chiller-1.poll: 100ms -> 200ms       changed
//! ```
//!
//! This module reads no files. It only uses the keys of a site file, and formats values as a user writes them there.

#[path = "diff_drivers.rs"]
mod drivers;
#[path = "diff_guards.rs"]
mod guards;

use crate::text::{duration, quoted, value};
use labkeeper_model::Name;
use labkeeper_model::site::{
    Access, ActionSpec, AlarmKind, AlarmSpec, ArraySpec, DeviceSpec, FormerName, Guidance, OnLeaseLoss, Recording, SegmentSpec, SiteSpec,
    TagDisplay, TagSpec, Takeover, Verify,
};
use std::collections::BTreeMap;
use std::fmt::Display;

/// Returns one line for each difference, ordered by the keys of a site file and then by name. Empty if there is no difference.
#[must_use]
pub fn diff(old: &SiteSpec, new: &SiteSpec) -> Vec<String> {
    let mut lines = Vec::new();
    diff_fields("site", &site_fields(old), &site_fields(new), &mut lines);
    diff_maps("segments", &old.segments, &new.segments, &mut lines, |path, old, new, lines| {
        diff_fields(path, &segment_fields(old), &segment_fields(new), lines);
    });
    diff_maps("devices", &old.devices, &new.devices, &mut lines, diff_devices);
    diff_named("groups", &old.groups, &new.groups, &mut lines, guards::group);
    diff_named("conditions", &old.conditions, &new.conditions, &mut lines, guards::condition);
    diff_named("interlocks", &old.interlocks, &new.interlocks, &mut lines, guards::interlock);
    diff_named("classes", &old.classes, &new.classes, &mut lines, guards::class);
    diff_named("notify", &old.routes, &new.routes, &mut lines, guards::route);
    match (&old.mail, &new.mail) {
        (None, Some(_)) => lines.push("+ mail".to_owned()),
        (Some(_), None) => lines.push("- mail".to_owned()),
        (Some(old), Some(new)) => diff_fields("mail", &guards::mail(old), &guards::mail(new), &mut lines),
        (None, None) => {}
    }
    diff_named("sinks", &old.sinks, &new.sinks, &mut lines, guards::sink);
    diff_named("publish", &old.publish, &new.publish, &mut lines, drivers::publish);
    lines
}

/// Removes the values from a line about a webhook, its template or its headers. They can contain secrets, and many users can read the
/// audit log.
pub(crate) fn redact_secrets(line: &mut String) {
    let key = line.split(':').next().unwrap_or_default();
    if key.starts_with("~ notify.") && (key.ends_with(".webhook") || key.ends_with(".template") || key.ends_with(".headers")) {
        line.truncate(key.len());
    }
}

/// Like [`diff_maps`], for items that contain only plain fields.
fn diff_named<T: PartialEq>(
    path: &str,
    old: &BTreeMap<Name, T>,
    new: &BTreeMap<Name, T>,
    lines: &mut Vec<String>,
    fields: impl Fn(&T) -> Vec<Field>,
) {
    diff_maps(path, old, new, lines, |path, old, new, lines| diff_fields(path, &fields(old), &fields(new), lines));
}

fn diff_devices(path: &str, old: &DeviceSpec, new: &DeviceSpec, lines: &mut Vec<String>) {
    diff_fields(path, &device_fields(old), &device_fields(new), lines);
    diff_fields(path, &drivers::device(old), &drivers::device(new), lines);
    diff_maps(&format!("{path}.tags"), &old.tags, &new.tags, lines, diff_tags);
}

fn diff_tags(path: &str, old: &TagSpec, new: &TagSpec, lines: &mut Vec<String>) {
    diff_fields(path, &tag_fields(old), &tag_fields(new), lines);
    diff_fields(path, &drivers::tag(old), &drivers::tag(new), lines);
    diff_fields(path, &display_fields(&old.display), &display_fields(&new.display), lines);
    diff_maps(&format!("{path}.alarms"), &alarms(old), &alarms(new), lines, |path, old, new, lines| {
        diff_fields(path, &alarm_fields(old), &alarm_fields(new), lines);
    });
}

/// Adds a line for each item that only one map has, and calls `diff_item` for each item that differs between the two.
fn diff_maps<T: PartialEq>(
    path: &str,
    old: &BTreeMap<Name, T>,
    new: &BTreeMap<Name, T>,
    lines: &mut Vec<String>,
    diff_item: impl Fn(&str, &T, &T, &mut Vec<String>),
) {
    let names: std::collections::BTreeSet<&Name> = old.keys().chain(new.keys()).collect();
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

type Field = (&'static str, String);

fn diff_fields(path: &str, old: &[Field], new: &[Field], lines: &mut Vec<String>) {
    for ((key, old), (_, new)) in old.iter().zip(new).filter(|(old, new)| old != new) {
        lines.push(format!("~ {path}.{key}: {old} -> {new}"));
    }
}

fn site_fields(site: &SiteSpec) -> Vec<Field> {
    // `diff` compares the sections that are ignored here.
    let SiteSpec {
        name,
        failback,
        timezone,
        phone_writes,
        resume_within,
        resume_unattended,
        segments: _,
        devices: _,
        groups: _,
        conditions: _,
        interlocks: _,
        classes: _,
        routes: _,
        mail: _,
        sinks: _,
        publish: _,
    } = site;
    vec![
        ("name", quoted(name)),
        ("failback", failback.map_or_else(|| "off".to_owned(), duration)),
        ("timezone", quoted(timezone)),
        ("phone_writes", phone_writes.to_string()),
        ("resume_within", duration(*resume_within)),
        ("resume_unattended", resume_unattended.to_string()),
    ]
}

fn segment_fields(segment: &SegmentSpec) -> Vec<Field> {
    let SegmentSpec { description, home } = segment;
    vec![("description", quoted(description)), ("home", or_none(home.as_ref()))]
}

fn device_fields(device: &DeviceSpec) -> Vec<Field> {
    // `diff_devices` compares the tags. `drivers::device` lists the other fields that are ignored here.
    let DeviceSpec {
        segment,
        description,
        driver,
        address,
        unit_id,
        poll,
        timeout,
        fencing,
        watchdog,
        on_lease_loss,
        simulate,
        tags: _,
        exclusive,
        setpoint_alarm,
        comm_priority,
        effect: _,
        max_age: _,
        heartbeat: _,
        alive: _,
        modbus: _,
        line: _,
        mqtt: _,
        server: _,
        python: _,
        quirks: _,
    } = device;
    vec![
        ("segment", segment.to_string()),
        ("description", quoted(description)),
        ("driver", driver.as_str().to_owned()),
        ("address", quoted(address)),
        ("unit_id", unit_id.to_string()),
        ("poll", duration(*poll)),
        ("timeout", duration(*timeout)),
        ("fence", fencing.to_string()),
        ("watchdog", or_none(watchdog.map(duration))),
        ("on_lease_loss", self::on_lease_loss(*on_lease_loss).to_owned()),
        ("simulate", or_none(simulate.as_deref().map(quoted))),
        ("exclusive", exclusive.to_string()),
        ("setpoint_alarm", setpoint_alarm.to_string()),
        ("comm_priority", comm_priority.as_str().to_owned()),
    ]
}

fn tag_fields(tag: &TagSpec) -> Vec<Field> {
    // `diff_tags` compares the alarms and the display settings. `drivers::tag` lists the other fields that are ignored here.
    let TagSpec {
        description,
        source,
        value_type,
        access,
        unit,
        scale,
        offset,
        deadband,
        limits,
        verify,
        stop,
        done,
        takeover,
        safe,
        dangerous,
        measure_needs_operate,
        setpoint_alarm,
        alarms: _,
        action,
        select,
        two_person,
        ramp_per_s,
        record,
        was,
        poll: _,
        labels: _,
        display: _,
        on_request: _,
        max_age: _,
        array,
        valid: _,
        invalid: _,
    } = tag;
    let limits = limits.map(|limits| format!("{} to {}", limits.min, limits.max));
    let relative = verify.as_ref().map(|verify| verify.relative).filter(|relative| *relative != 0.0);
    let done_values = done.iter().flat_map(|done| &done.equals).map(value).collect::<Vec<_>>().join(", ");
    let verify = verify
        .as_ref()
        .map(|Verify { readback, tolerance, relative: _, timeout }| format!("{} within {} in {}", readback, tolerance, duration(*timeout)));
    vec![
        ("description", quoted(description)),
        ("register", or_none(source.register())),
        ("type", array.as_ref().map_or_else(|| value_type.to_string(), ArraySpec::type_name)),
        ("x", or_none(array.as_ref().and_then(|array| array.x.as_ref()))),
        ("block", or_none(array.as_ref().and_then(|array| array.block).map(drivers::word_order))),
        ("word_order", or_none(source.register().map(|source| drivers::word_order(source.word_order)))),
        ("access", self::access(*access).to_owned()),
        ("unit", quoted(unit)),
        ("scale", scale.to_string()),
        ("offset", offset.to_string()),
        ("deadband", deadband.to_string()),
        ("limits", or_none(limits)),
        ("verify", or_none(verify)),
        ("verify.relative", or_none(relative)),
        ("stop", or_none(stop.as_ref())),
        ("done", or_none(done.as_ref().map(|done| &done.tag))),
        ("done.equals", or_none((!done_values.is_empty()).then_some(done_values))),
        ("takeover", self::takeover(*takeover).to_owned()),
        ("safe", or_none(safe.as_ref().map(value))),
        ("dangerous", dangerous.to_string()),
        ("measure_needs_operate", measure_needs_operate.to_string()),
        ("setpoint_alarm", setpoint_alarm.to_string()),
        ("action", or_none(action.as_ref().map(self::action))),
        ("select", or_none(select.map(duration))),
        ("two_person", two_person.to_string()),
        ("ramp", or_none(*ramp_per_s)),
        ("record", record.map_or_else(|| "false".to_owned(), recording)),
        ("was", or_none((!was.is_empty()).then(|| was.iter().map(former_name).collect::<Vec<_>>().join(" ")))),
    ]
}

fn display_fields(display: &TagDisplay) -> Vec<Field> {
    let TagDisplay { title, digits, decimals, min, max, log, bool_labels } = display;
    let label = |flag: usize| or_none(bool_labels.as_ref().map(|labels| quoted(&labels[flag])));
    vec![
        ("title", quoted(title)),
        ("digits", or_none(*digits)),
        ("decimals", or_none(*decimals)),
        ("display.min", or_none(*min)),
        ("display.max", or_none(*max)),
        ("display.log", log.to_string()),
        ("labels.false", label(0)),
        ("labels.true", label(1)),
    ]
}

fn former_name(former: &FormerName) -> String {
    former.factor.map_or_else(|| former.tag.to_string(), |factor| format!("{} x {factor}", former.tag))
}

fn recording(record: Recording) -> String {
    let description = format!("each change, and every {}", duration(record.every));
    if record.deadband > 0.0 { format!("{description}, within {}", record.deadband) } else { description }
}

fn action(action: &ActionSpec) -> String {
    let ActionSpec { probe, within, timeout, parameters, needs_value } = action;
    let within = within.map(|within| format!(" within {}", duration(within))).unwrap_or_default();
    let probed = probe.as_ref().map_or_else(|| "true".to_owned(), |probe| format!("probed by {probe}{within}"));
    let timeout = timeout.map(|timeout| format!(", timeout {}", duration(timeout)));
    let parameters = (!parameters.is_empty()).then(|| format!(", parameters {}", quoted(&parameters.join(" "))));
    let needs_value = needs_value.then(|| ", needs a value".to_owned());
    [Some(probed), timeout, parameters, needs_value].into_iter().flatten().collect()
}

/// Returns a tag's alarms by name. The order of alarms has no meaning, and names are unique in an accepted configuration.
fn alarms(tag: &TagSpec) -> BTreeMap<Name, &AlarmSpec> {
    tag.alarms.iter().map(|alarm| (alarm.name.clone(), alarm)).collect()
}

fn alarm_fields(alarm: &AlarmSpec) -> Vec<Field> {
    // The name is part of the path.
    let AlarmSpec { name: _, kind, deadband, on_delay, off_delay, priority, class, guidance, re_alarm, suppress_when } = alarm;
    let Guidance { action, consequence, response_time, link } = guidance;
    vec![
        ("type", kind.keyword().to_owned()),
        ("limit", alarm_limit(kind)),
        ("deadband", deadband.to_string()),
        ("on_delay", duration(*on_delay)),
        ("off_delay", duration(*off_delay)),
        ("priority", priority.as_str().to_owned()),
        ("class", or_none(class.as_ref())),
        ("guidance", quoted(action)),
        ("consequence", quoted(consequence)),
        ("response_time", or_none(response_time.map(duration))),
        ("link", quoted(link)),
        ("re_alarm", or_none(re_alarm.map(duration))),
        ("suppress_when", or_none(suppress_when.as_deref().map(quoted))),
    ]
}

/// Describes the parameters that raise an alarm of this kind.
fn alarm_limit(kind: &AlarmKind) -> String {
    match kind {
        AlarmKind::Levels(levels) if kind.keyword() == "levels" => {
            let all = [("lolo", levels.lolo), ("lo", levels.lo), ("hi", levels.hi), ("hihi", levels.hihi)];
            all.iter().filter_map(|(keyword, limit)| Some(format!("{keyword} {}", (*limit)?))).collect::<Vec<_>>().join(" ")
        }
        AlarmKind::Levels(levels) => or_none(levels.lolo.or(levels.lo).or(levels.hi).or(levels.hihi)),
        AlarmKind::Deviation { from, limit } => {
            format!("{limit} from {}", from.as_ref().map_or_else(|| "the setpoint".to_owned(), ToString::to_string))
        }
        AlarmKind::Rate { per_s, over } => format!("{per_s} per second over {}", duration(*over)),
        AlarmKind::Equals { value } => self::value(value),
        AlarmKind::Changed => "none".to_owned(),
        AlarmKind::Discrepancy { tolerance, settle } => format!("{tolerance} after {}", duration(*settle)),
        AlarmKind::Stale { after } => duration(*after),
        AlarmKind::Expression { source } => quoted(source),
    }
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

fn access(access: Access) -> &'static str {
    match access {
        Access::Read => "r",
        Access::ReadWrite => "rw",
        Access::Write => "w",
    }
}

fn takeover(takeover: Takeover) -> &'static str {
    match takeover {
        Takeover::Adopt => "adopt",
        Takeover::Reassert => "reassert",
        Takeover::Safe => "safe",
        Takeover::Hold => "hold",
    }
}

fn on_lease_loss(on_lease_loss: OnLeaseLoss) -> &'static str {
    match on_lease_loss {
        OnLeaseLoss::Hold => "hold",
        OnLeaseLoss::Safe => "safe",
        OnLeaseLoss::StopPolling => "stop_polling",
    }
}

#[cfg(test)]
#[path = "diff_tests.rs"]
mod tests;
