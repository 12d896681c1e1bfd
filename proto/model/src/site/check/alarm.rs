//! Validates tag alarms and alarm classes. `labkeeper-expression` validates their expressions.

use super::{Findings, INTERVAL_MAX};
use crate::site::{
    Access, AlarmClass, AlarmKind, AlarmSpec, DeviceSpec, Levels, SiteSpec, TagSpec,
};
use crate::{TagPath, Value, msg};
use std::time::Duration;

/// Maximum alarm delay, and maximum window for a rate. After more than a day, operators would not
/// connect the alarm with its cause.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(24 * 3600);
/// Minimum time before an acknowledged alarm is announced again. A shorter time would be a
/// nuisance.
pub(crate) const RE_ALARM_MIN: Duration = Duration::from_secs(60);

/// Validates one alarm.
pub(super) fn check(
    findings: &mut Findings,
    site: &SiteSpec,
    device: &DeviceSpec,
    tag: &TagSpec,
    alarm: &AlarmSpec,
) {
    let guidance = &alarm.guidance;
    for (key, text) in [
        ("guidance", &guidance.action),
        ("consequence", &guidance.consequence),
        ("link", &guidance.link),
    ] {
        findings.check_text_len(key, "", text);
    }

    if tag.access == Access::Write {
        findings.error(
            &["type"],
            msg!(tag_is_never_read),
            msg!(put_alarm_on_readable_tag),
        );
    }

    check_kind(findings, site, device, tag, &alarm.kind);
    check_deadband(findings, alarm);
    if guidance.response_time.is_some_and(|time| time.is_zero()) {
        findings.error(
            &["response_time"],
            msg!(response_time_is_zero),
            msg!(give_time_or_remove),
        );
    }

    for (key, delay) in [("on_delay", alarm.on_delay), ("off_delay", alarm.off_delay)] {
        if delay > DELAY_MAX {
            findings.error(
                &[key],
                msg!(longer_than_a_day, delay),
                msg!(choose_shorter_delay),
            );
        }
    }
    if let Some(interval) = alarm
        .re_alarm
        .filter(|interval| *interval < RE_ALARM_MIN || *interval > DELAY_MAX)
    {
        findings.error(
            &["re_alarm"],
            msg!(not_between_minute_and_day, interval),
            msg!(choose_time_in_range),
        );
    }

    if let Some(class) = alarm
        .class
        .as_ref()
        .filter(|class| !site.classes.contains_key(class.as_str()))
    {
        findings.error(
            &["class"],
            msg!(unknown_class, format!("{:?}", class.as_str())),
            msg!(declare_class),
        );
    }
}

fn check_kind(
    findings: &mut Findings,
    site: &SiteSpec,
    device: &DeviceSpec,
    tag: &TagSpec,
    kind: &AlarmKind,
) {
    // A discrepancy alarm does not need a numeric tag: it also covers a valve that is not in its
    // commanded position.
    let needs_number = matches!(
        kind,
        AlarmKind::Levels(_) | AlarmKind::Deviation { .. } | AlarmKind::Rate { .. }
    );
    if needs_number && !tag.value_type.is_number() {
        findings.error(
            &["type"],
            msg!(alarm_needs_number, tag.value_type),
            msg!(put_alarm_on_number),
        );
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
            // Site files have signed 64-bit integers, so a larger value could not be exported to
            // one.
            if matches!(value, Value::U64(large) if i64::try_from(*large).is_err()) {
                findings.error(
                    &["value"],
                    msg!(too_large_for_site_file, value),
                    msg!(choose_value_below_2_pow_63),
                );
            } else if let Err(error) = tag.coerce(value) {
                findings.error(
                    &["value"],
                    msg!(impossible_alarm_value, error),
                    msg!(choose_possible_value),
                );
            }
        }
        AlarmKind::Discrepancy { tolerance, settle } => {
            if !tag.access.is_writable() {
                findings.error(
                    &["type"],
                    msg!(tag_not_writable),
                    msg!(put_alarm_on_tag_with_setpoints),
                );
            }
            if !(tolerance.is_finite() && *tolerance >= 0.0) {
                findings.error(
                    &["tolerance"],
                    msg!(invalid_tolerance, tolerance),
                    msg!(give_non_negative_number),
                );
            }
            check_duration(findings, "settle", *settle, INTERVAL_MAX);
        }
        AlarmKind::Stale { after } => {
            check_duration(findings, "after", *after, DELAY_MAX);
            if *after <= device.poll_interval(tag) {
                let message = msg!(not_longer_than_poll, after, device.poll_interval(tag));
                findings.error(&["after"], message, msg!(choose_longer_time_or_poll_faster));
            }
        }
        AlarmKind::Changed | AlarmKind::Expression { .. } => {}
    }
}

/// Validates the reference of a deviation alarm: another tag, or the tag's own setpoint.
fn check_reference(
    findings: &mut Findings,
    site: &SiteSpec,
    tag: &TagSpec,
    from: Option<&TagPath>,
) {
    let Some(path) = from else {
        if !tag.access.is_writable() {
            findings.error(
                &["from"],
                msg!(no_setpoint_to_deviate_from),
                msg!(name_tag_to_compare),
            );
        }
        return;
    };

    match site.tag(path) {
        None => findings.error(&["from"], msg!(unknown_tag, path), msg!(name_tag_of_site)),
        Some((_, other)) if std::ptr::eq(other, tag) => {
            findings.error(
                &["from"],
                msg!(tag_cannot_deviate_from_itself),
                msg!(name_another_tag),
            );
        }
        Some((_, other)) if !other.access.is_readable() || !other.value_type.is_number() => {
            findings.error(
                &["from"],
                msg!(not_a_readable_number, path),
                msg!(name_another_tag),
            );
        }
        Some(_) => {}
    }
}

/// Rejects a deadband that would keep the alarm active forever, and warns about one that has no
/// effect.
fn check_deadband(findings: &mut Findings, alarm: &AlarmSpec) {
    let deadband = alarm.deadband;
    if !(deadband.is_finite() && deadband >= 0.0) {
        return findings.error(
            &["deadband"],
            msg!(invalid_deadband, deadband),
            msg!(give_non_negative_number),
        );
    }
    if deadband == 0.0 {
        return;
    }

    let limit = match &alarm.kind {
        AlarmKind::Levels(levels) => return check_clearing_range(findings, levels, deadband),
        AlarmKind::Deviation { limit, .. } => *limit,
        AlarmKind::Rate { per_s, .. } => *per_s,
        AlarmKind::Discrepancy { tolerance, .. } => *tolerance,
        AlarmKind::Equals { .. }
        | AlarmKind::Changed
        | AlarmKind::Stale { .. }
        | AlarmKind::Expression { .. } => {
            let message = msg!(
                deadband_does_not_apply,
                format!("{:?}", alarm.kind.keyword())
            );
            return findings.warning(&["deadband"], message, msg!(remove_deadband));
        }
    };

    if deadband >= limit {
        let message = msg!(deadband_not_below_limit, deadband);
        findings.warning(&["deadband"], message, msg!(choose_deadband_below_limit));
    }
}

/// The deadband moves the clearing points of the low and high limits towards each other. Checks
/// that some value still clears both.
fn check_clearing_range(findings: &mut Findings, levels: &Levels, deadband: f64) {
    let below = levels.lo.or(levels.lolo);
    let above = levels.hi.or(levels.hihi);
    if let (Some(below), Some(above)) = (below, above)
        && above - below <= deadband
    {
        let message = msg!(deadband_leaves_no_range, deadband, below, above);
        findings.error(&["deadband"], message, msg!(choose_smaller_deadband));
    }
}

fn check_levels(findings: &mut Findings, tag: &TagSpec, levels: &Levels) {
    let configured: Vec<f64> = [levels.lolo, levels.lo, levels.hi, levels.hihi]
        .into_iter()
        .flatten()
        .collect();
    if configured.is_empty() {
        findings.error(&["type"], msg!(no_limit_is_declared), msg!(give_a_level));
    }

    for limit in &configured {
        let outside = tag.limits.is_some_and(|l| *limit < l.min || *limit > l.max);
        if !limit.is_finite() || outside {
            findings.error(
                &["limit"],
                msg!(limit_outside_tag_range, limit),
                msg!(choose_limit_within_tag_limits),
            );
        }
    }

    let below = levels.lo.or(levels.lolo);
    let above = levels.hi.or(levels.hihi);
    let is_always_active = matches!((below, above), (Some(below), Some(above)) if below >= above);
    if is_always_active || configured.windows(2).any(|pair| pair[0] > pair[1]) {
        findings.error(&["type"], msg!(levels_out_of_order), msg!(order_limits));
    }
}

fn check_positive(findings: &mut Findings, key: &str, number: f64) {
    if !(number.is_finite() && number > 0.0) {
        findings.error(
            &[key],
            msg!(invalid_difference_limit, number),
            msg!(give_number_above_zero),
        );
    }
}

fn check_duration(findings: &mut Findings, key: &str, time: Duration, max: Duration) {
    if time.is_zero() || time > max {
        findings.error(
            &[key],
            msg!(not_between_1ms_and, time, max),
            msg!(choose_time_in_range),
        );
    }
}

/// Validates one alarm class.
pub(super) fn check_class(findings: &mut Findings, class: &AlarmClass) {
    findings.check_text_len("description", "", &class.description);
    if class.shelvable && class.max_shelve.is_zero() {
        findings.error(
            &["max_shelve"],
            msg!(maximum_shelving_time_is_zero),
            msg!(give_shelving_time),
        );
    }

    if class.max_shelve > AlarmClass::MAX_SHELVE_CAP {
        let message = msg!(longer_than, class.max_shelve, AlarmClass::MAX_SHELVE_CAP);
        findings.error(&["max_shelve"], message, msg!(choose_shorter_shelving_time));
    }
}

#[cfg(test)]
#[path = "alarm_tests.rs"]
mod tests;
