//! Validates one tag: its source, numeric settings, verification, safe value and alarms.
//!
//! Conflicts between tags are checked with the device.

use super::{Findings, INTERVAL_MAX, POLL_MIN, alarm, array, codes, display, driver, motion, safeguards};
use crate::site::{DeviceSpec, SiteSpec, TagSpec, Takeover, Verify};
use crate::{Name, Value};
use std::collections::BTreeSet;
use std::time::Duration;

/// Minimum interval for recording an unchanged reading. Recording it more often adds no information.
pub(crate) const RECORD_EVERY_MIN: Duration = Duration::from_secs(1);

pub(super) fn check(findings: &mut Findings, site: &SiteSpec, device: &DeviceSpec, name: &Name, tag: &TagSpec) {
    findings.check_text_len("description", "", &tag.description);
    findings.check_text_len("unit", "", &tag.unit);
    driver::check_source(findings, device, tag);
    check_numbers(findings, tag);
    codes::check(findings, tag);
    display::check_tag(findings, tag);
    array::check_tag(findings, device, tag);
    findings.check_duration(&["poll"], tag.poll, POLL_MIN..=INTERVAL_MAX);
    if let Some(verify) = &tag.verify {
        check_verify(findings, device, tag, verify);
    }
    check_safe(findings, tag);
    motion::check_tag(findings, device, tag);
    let mut names = BTreeSet::new();
    for (i, spec) in tag.alarms.iter().enumerate() {
        findings.within(&["alarms", &i.to_string()], |f| alarm::check(f, site, device, tag, spec));
        if !names.insert(&spec.name) {
            findings.error(
                &["alarms", &i.to_string(), "name"],
                format!("{name} has two alarms named {:?}", spec.name.as_str()),
                "give each its own name",
            );
        }
    }
    safeguards::check_tag(findings, device, tag);
}

fn check_verify(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec, verify: &Verify) {
    if !tag.access.is_writable() {
        findings.error(&["verify"], "the tag is never written".into(), "remove verify, or set access = \"rw\"");
    }
    match device.tags.get(&verify.readback) {
        None => findings.error(
            &["verify", "readback"],
            format!("the device has no tag {:?}", verify.readback.as_str()),
            "name a tag of the same device",
        ),
        Some(other) if !other.access.is_readable() => {
            findings.error(&["verify", "readback"], format!("{:?} cannot be read", verify.readback.as_str()), "name a readable tag");
        }
        Some(_) => {}
    }
    if !(verify.tolerance.is_finite() && verify.tolerance >= 0.0) {
        findings.error(&["verify", "tolerance"], format!("{} is not a tolerance", verify.tolerance), "give a number that is not negative");
    }
    if !(0.0..1.0).contains(&verify.relative) {
        findings.error(&["verify", "relative"], format!("{} is not a fraction below 1", verify.relative), "write 0.01 for 1 %");
    }
    if verify.timeout.is_zero() || verify.timeout > INTERVAL_MAX {
        findings.error(
            &["verify", "timeout"],
            format!("{:?} is not between 1ms and {INTERVAL_MAX:?}", verify.timeout),
            "choose a time-out in that range",
        );
    }
}

fn check_safe(findings: &mut Findings, tag: &TagSpec) {
    match &tag.safe {
        None if tag.takeover == Takeover::Safe => {
            findings.error(&["takeover"], "there is no safe value to drive to".into(), "add safe = the value that harms nobody");
        }
        None => {}
        // Site files have signed 64-bit integers, so a larger value could not be exported to a site file.
        Some(Value::U64(large)) if i64::try_from(*large).is_err() => {
            findings.error(&["safe"], format!("{large} is more than a site file can hold"), "choose a value below 2^63");
        }
        Some(safe) => {
            if let Err(error) = tag.accept(safe) {
                findings.error(&["safe"], error.to_string(), "choose a value that the tag accepts, or remove safe");
            }
        }
    }
    if tag.dangerous && !tag.access.is_writable() {
        findings.warning(&["dangerous"], "the tag is never written, so nothing is held".into(), "put it on the tag that is written");
    }
}

fn check_numbers(findings: &mut Findings, tag: &TagSpec) {
    if !tag.scale.is_finite() || tag.scale == 0.0 {
        findings.error(&["scale"], format!("{} is not a scale", tag.scale), "give a finite number that is not zero");
    }
    if !tag.offset.is_finite() {
        findings.error(&["offset"], format!("{} is not an offset", tag.offset), "give a finite number");
    }
    if !tag.value_type.is_number() && !tag.is_unscaled() {
        findings.error(&["scale"], format!("a {} has no scale or offset", tag.value_type), "remove scale and offset");
    }
    if !(tag.deadband.is_finite() && tag.deadband >= 0.0) {
        findings.error(&["deadband"], format!("{} is not a deadband", tag.deadband), "give a number that is not negative");
    }
    for former in &tag.was {
        if former.factor.is_some_and(|factor| !factor.is_finite() || factor == 0.0) {
            findings.error(
                &["was"],
                format!("{:?} is not a factor", former.factor.unwrap_or_default()),
                "give a finite number that is not zero",
            );
        }
    }
    if let Some(record) = tag.record {
        if !(record.deadband.is_finite() && record.deadband >= 0.0) {
            findings.error(&["record", "deadband"], format!("{} is not a deadband", record.deadband), "give a number that is not negative");
        }
        if record.every < RECORD_EVERY_MIN || record.every > INTERVAL_MAX {
            let message = format!("{:?} is not between {RECORD_EVERY_MIN:?} and {INTERVAL_MAX:?}", record.every);
            findings.error(&["record", "every"], message, "choose a time in that range; each change is recorded in any case");
        }
    }
    if let Some(limits) = tag.limits {
        if !(limits.min.is_finite() && limits.max.is_finite() && limits.min <= limits.max) {
            findings.error(&["limits"], format!("{} to {} is not a range", limits.min, limits.max), "give min and max with min <= max");
        }
        if !tag.value_type.is_number() {
            findings.error(&["limits"], format!("a {} has no limits", tag.value_type), "remove limits");
        }
    }
}
