//! Validates tag alarms and alarm classes. `labkeeper-expression` validates their expressions.

use super::{Findings, INTERVAL_MAX};
use crate::site::{Access, AlarmClass, AlarmKind, AlarmSpec, DeviceSpec, Levels, SiteSpec, TagSpec};
use crate::{TagPath, Value};
use std::time::Duration;

/// Maximum alarm delay, and maximum window for a rate. After more than a day, operators would not connect the alarm with its cause.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(24 * 3600);
/// Minimum time before an acknowledged alarm is announced again. A shorter time would be a nuisance.
pub(crate) const RE_ALARM_MIN: Duration = Duration::from_secs(60);

/// Validates one alarm.
pub(super) fn check(findings: &mut Findings, site: &SiteSpec, device: &DeviceSpec, tag: &TagSpec, alarm: &AlarmSpec) {
    let guidance = &alarm.guidance;
    for (key, text) in [("guidance", &guidance.action), ("consequence", &guidance.consequence), ("link", &guidance.link)] {
        findings.check_text_len(key, "", text);
    }
    if tag.access == Access::Write {
        findings.error(&["type"], "the tag is never read".into(), "put the alarm on a tag that is read");
    }
    check_kind(findings, site, device, tag, &alarm.kind);
    check_deadband(findings, alarm);
    if guidance.response_time.is_some_and(|time| time.is_zero()) {
        findings.error(&["response_time"], "nobody responds in no time".into(), "give a time, or remove it");
    }
    for (key, delay) in [("on_delay", alarm.on_delay), ("off_delay", alarm.off_delay)] {
        if delay > DELAY_MAX {
            findings.error(&[key], format!("{delay:?} is longer than a day"), "choose a shorter delay");
        }
    }
    if let Some(interval) = alarm.re_alarm.filter(|interval| *interval < RE_ALARM_MIN || *interval > DELAY_MAX) {
        findings.error(&["re_alarm"], format!("{interval:?} is not between a minute and a day"), "choose a time in that range");
    }
    if let Some(class) = alarm.class.as_ref().filter(|class| !site.classes.contains_key(class.as_str())) {
        findings.error(&["class"], format!("there is no class {:?}", class.as_str()), "declare it under [classes]");
    }
}

fn check_kind(findings: &mut Findings, site: &SiteSpec, device: &DeviceSpec, tag: &TagSpec, kind: &AlarmKind) {
    // A discrepancy alarm does not need a numeric tag: it also covers a valve that is not in its commanded position.
    let needs_number = matches!(kind, AlarmKind::Levels(_) | AlarmKind::Deviation { .. } | AlarmKind::Rate { .. });
    if needs_number && !tag.value_type.is_number() {
        findings.error(&["type"], format!("a {} has no high or low", tag.value_type), "put the alarm on a number");
    }
    match kind {
        AlarmKind::Levels(levels) => check_levels(findings, tag, levels),
        AlarmKind::Deviation { from, limit } => {
            check_positive(findings, "limit", *limit);
            check_reference(findings, site, tag, from.as_ref());
        }
        AlarmKind::Rate { per_s, over } => {
            check_positive(findings, "per_s", *per_s);
            check_duration(findings, "over", *over, DELAY_MAX);
        }
        AlarmKind::Equals { value } => {
            // Site files have signed 64-bit integers, so a larger value could not be exported to one.
            if matches!(value, Value::U64(large) if i64::try_from(*large).is_err()) {
                findings.error(&["value"], format!("{value} is more than a site file can hold"), "choose a value below 2^63");
            } else if let Err(error) = tag.coerce(value) {
                findings.error(&["value"], format!("the tag is never that: {error}"), "choose a value that the tag can have");
            }
        }
        AlarmKind::Discrepancy { tolerance, settle } => {
            if !tag.access.is_writable() {
                findings.error(&["type"], "nothing is ever written to the tag".into(), "put the alarm on a tag with setpoints");
            }
            if !(tolerance.is_finite() && *tolerance >= 0.0) {
                findings.error(&["tolerance"], format!("{tolerance} is not a tolerance"), "give a number that is not negative");
            }
            check_duration(findings, "settle", *settle, INTERVAL_MAX);
        }
        AlarmKind::Stale { after } => {
            check_duration(findings, "after", *after, DELAY_MAX);
            if *after <= device.poll_interval(tag) {
                let message = format!("{after:?} is not longer than the {:?} from one reading to the next", device.poll_interval(tag));
                findings.error(&["after"], message, "choose a longer time, or poll the device more often");
            }
        }
        AlarmKind::Changed | AlarmKind::Expression { .. } => {}
    }
}

/// Validates the reference of a deviation alarm: another tag, or the tag's own setpoint.
fn check_reference(findings: &mut Findings, site: &SiteSpec, tag: &TagSpec, from: Option<&TagPath>) {
    let Some(path) = from else {
        if !tag.access.is_writable() {
            findings.error(&["from"], "the tag has no setpoint to deviate from".into(), "name the tag to compare with");
        }
        return;
    };
    match site.tag(path) {
        None => findings.error(&["from"], format!("the site has no tag {path}"), "name a tag of the site"),
        Some((_, other)) if std::ptr::eq(other, tag) => {
            findings.error(&["from"], "nothing deviates from itself".into(), "name another tag");
        }
        Some((_, other)) if !other.access.is_readable() || !other.value_type.is_number() => {
            findings.error(&["from"], format!("{path} is not a number that can be read"), "name another tag");
        }
        Some(_) => {}
    }
}

/// Rejects a deadband that would keep the alarm active forever, and warns about one that has no effect.
fn check_deadband(findings: &mut Findings, alarm: &AlarmSpec) {
    let deadband = alarm.deadband;
    if !(deadband.is_finite() && deadband >= 0.0) {
        return findings.error(&["deadband"], format!("{deadband} is not a deadband"), "give a number that is not negative");
    }
    if deadband == 0.0 {
        return;
    }
    let limit = match &alarm.kind {
        AlarmKind::Levels(levels) => return check_clearing_range(findings, levels, deadband),
        AlarmKind::Deviation { limit, .. } => *limit,
        AlarmKind::Rate { per_s, .. } => *per_s,
        AlarmKind::Discrepancy { tolerance, .. } => *tolerance,
        AlarmKind::Equals { .. } | AlarmKind::Changed | AlarmKind::Stale { .. } | AlarmKind::Expression { .. } => {
            let message = format!("an alarm of type {:?} has no limit to come back from", alarm.kind.keyword());
            return findings.warning(&["deadband"], message, "remove it; off_delay keeps the alarm from chattering");
        }
    };
    if deadband >= limit {
        let message = format!("{deadband} reaches back to zero, so the alarm ends only at exactly zero");
        findings.warning(&["deadband"], message, "choose one smaller than the limit");
    }
}

/// The deadband moves the clearing points of the low and high limits towards each other. Checks that some value still clears both.
fn check_clearing_range(findings: &mut Findings, levels: &Levels, deadband: f64) {
    let (below, above) = (levels.lo.or(levels.lolo), levels.hi.or(levels.hihi));
    if let (Some(below), Some(above)) = (below, above)
        && above - below <= deadband
    {
        let message = format!("{deadband} leaves no value between {below} and {above} at which the alarm ends");
        findings.error(&["deadband"], message, "choose a smaller one");
    }
}

fn check_levels(findings: &mut Findings, tag: &TagSpec, levels: &Levels) {
    let configured: Vec<f64> = [levels.lolo, levels.lo, levels.hi, levels.hihi].into_iter().flatten().collect();
    if configured.is_empty() {
        findings.error(&["type"], "no limit is declared".into(), "give one of lolo, lo, hi and hihi");
    }
    for limit in &configured {
        let outside = tag.limits.is_some_and(|l| *limit < l.min || *limit > l.max);
        if !limit.is_finite() || outside {
            findings.error(&["limit"], format!("{limit} lies outside the tag's range"), "choose a limit within the tag's limits");
        }
    }
    let (below, above) = (levels.lo.or(levels.lolo), levels.hi.or(levels.hihi));
    let is_always_active = matches!((below, above), (Some(below), Some(above)) if below >= above);
    if is_always_active || configured.windows(2).any(|pair| pair[0] > pair[1]) {
        findings.error(&["type"], "lolo, lo, hi and hihi do not rise in this order".into(), "order the limits");
    }
}

fn check_positive(findings: &mut Findings, key: &str, number: f64) {
    if !(number.is_finite() && number > 0.0) {
        findings.error(&[key], format!("{number} is no limit for a difference"), "give a number above zero");
    }
}

fn check_duration(findings: &mut Findings, key: &str, time: Duration, max: Duration) {
    if time.is_zero() || time > max {
        findings.error(&[key], format!("{time:?} is not between 1ms and {max:?}"), "choose a time in that range");
    }
}

/// Validates one alarm class.
pub(super) fn check_class(findings: &mut Findings, class: &AlarmClass) {
    findings.check_text_len("description", "", &class.description);
    if class.shelvable && class.max_shelve.is_zero() {
        findings.error(&["max_shelve"], "nothing can be shelved for no time".into(), "give a time, or say shelvable = false");
    }
    if class.max_shelve > AlarmClass::MAX_SHELVE_CAP {
        let message = format!("{:?} is longer than {:?}", class.max_shelve, AlarmClass::MAX_SHELVE_CAP);
        findings.error(&["max_shelve"], message, "choose a shorter time; a shelf can be renewed");
    }
}

#[cfg(test)]
#[path = "alarm_tests.rs"]
mod tests;
