//! Validates one tag: its source, numeric settings, verification, safe value and alarms.
//!
//! Conflicts between tags are checked with the device.

use super::{
    Findings, INTERVAL_MAX, POLL_MIN, SafeLimits, alarm, array, codes, display, driver, motion,
    ramp, safeguards,
};
use crate::message::Argument;
use crate::site::{DeviceSpec, SiteSpec, TagSpec, Takeover, Verify};
use crate::{Name, Value, msg};
use std::collections::BTreeSet;
use std::time::Duration;

/// Minimum interval for recording an unchanged reading. Recording it more often adds no
/// information.
pub(crate) const RECORD_EVERY_MIN: Duration = Duration::from_secs(1);

pub(super) fn check(
    findings: &mut Findings,
    site: &SiteSpec,
    device: &DeviceSpec,
    name: &Name,
    tag: &TagSpec,
) {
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
        findings.within(&["alarms", &i.to_string()], |f| {
            alarm::check(f, site, device, tag, spec)
        });
        if !names.insert(&spec.name) {
            findings.error(
                &["alarms", &i.to_string(), "name"],
                msg!(
                    duplicate_alarm_name,
                    name,
                    format!("{:?}", spec.name.as_str())
                ),
                msg!(give_each_its_own_name),
            );
        }
    }

    safeguards::check_tag(findings, device, tag);
    super::position::check_tag(findings, device, tag);
    ramp::check_tag(findings, device, tag);
}

fn check_verify(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec, verify: &Verify) {
    if !tag.access.is_writable() {
        findings.error(
            &["verify"],
            msg!(tag_is_never_written),
            msg!(remove_verify_or_set_access),
        );
    }

    match device.tags.get(&verify.readback) {
        None => findings.error(
            &["verify", "readback"],
            msg!(unknown_readback, format!("{:?}", verify.readback.as_str())),
            msg!(name_tag_of_same_device),
        ),
        Some(other) if !other.access.is_readable() => {
            findings.error(
                &["verify", "readback"],
                msg!(
                    readback_not_readable,
                    format!("{:?}", verify.readback.as_str())
                ),
                msg!(name_readable_tag),
            );
        }
        Some(_) => {}
    }

    if !(verify.tolerance.is_finite() && verify.tolerance >= 0.0) {
        findings.error(
            &["verify", "tolerance"],
            msg!(invalid_tolerance, verify.tolerance),
            msg!(give_non_negative_number),
        );
    }
    if !(0.0..1.0).contains(&verify.relative) {
        findings.error(
            &["verify", "relative"],
            msg!(invalid_fraction, verify.relative),
            msg!(example_fraction),
        );
    }

    // Only `done` ends the wait for a device that has ignored the write.
    let timeout_max = if tag.done.is_some() && findings.allows_long_moves {
        TagSpec::MOVE_TIMEOUT_MAX
    } else {
        INTERVAL_MAX
    };
    if verify.timeout.is_zero() || verify.timeout > timeout_max {
        findings.error(
            &["verify", "timeout"],
            msg!(not_between_1ms_and, verify.timeout, timeout_max),
            msg!(choose_timeout_in_that_range),
        );
    }
}

fn check_safe(findings: &mut Findings, tag: &TagSpec) {
    match &tag.safe {
        None if tag.takeover == Takeover::Safe => {
            findings.error(
                &["takeover"],
                msg!(safe_value_missing),
                msg!(add_safe_value),
            );
        }
        None => {}
        // Site files have signed 64-bit integers, so a larger value could not be exported to a site
        // file.
        Some(Value::U64(large)) if i64::try_from(*large).is_err() => {
            findings.error(
                &["safe"],
                msg!(too_large_for_site_file, large),
                msg!(choose_value_below_2_pow_63),
            );
        }
        Some(safe) => {
            let accepted = match findings.safe_limits {
                SafeLimits::Enforced => tag.accept_within_limits(safe),
                SafeLimits::Exempt => tag.accept_step(safe),
            };
            if let Err(error) = accepted {
                findings.error(
                    &["safe"],
                    error.to_message(),
                    msg!(choose_accepted_safe_value),
                );
            }
        }
    }

    if tag.dangerous && !tag.access.is_writable() {
        findings.warning(
            &["dangerous"],
            msg!(dangerous_without_writes),
            msg!(move_key_to_written_tag),
        );
    }
}

fn check_numbers(findings: &mut Findings, tag: &TagSpec) {
    if !tag.scale.is_finite() || tag.scale == 0.0 {
        findings.error(
            &["scale"],
            msg!(invalid_scale, tag.scale),
            msg!(give_finite_nonzero_number),
        );
    }
    if !tag.offset.is_finite() {
        findings.error(
            &["offset"],
            msg!(invalid_offset, tag.offset),
            msg!(give_finite_number),
        );
    }

    if !tag.value_type.is_number() && !tag.is_unscaled() {
        findings.error(
            &["scale"],
            msg!(type_has_no_scale, tag.value_type),
            msg!(remove_scale_and_offset),
        );
    }
    if !(tag.deadband.is_finite() && tag.deadband >= 0.0) {
        findings.error(
            &["deadband"],
            msg!(invalid_deadband, tag.deadband),
            msg!(give_non_negative_number),
        );
    }

    for former in &tag.was {
        if former
            .factor
            .is_some_and(|factor| !factor.is_finite() || factor == 0.0)
        {
            findings.error(
                &["was"],
                msg!(
                    invalid_factor,
                    format!("{:?}", former.factor.unwrap_or_default())
                ),
                msg!(give_finite_nonzero_number),
            );
        }
    }

    if let Some(record) = tag.record {
        if !(record.deadband.is_finite() && record.deadband >= 0.0) {
            findings.error(
                &["record", "deadband"],
                msg!(invalid_deadband, record.deadband),
                msg!(give_non_negative_number),
            );
        }
        if record.every < RECORD_EVERY_MIN || record.every > INTERVAL_MAX {
            let message = msg!(not_between, record.every, RECORD_EVERY_MIN, INTERVAL_MAX);
            findings.error(
                &["record", "every"],
                message,
                msg!(choose_recording_interval),
            );
        }
    }

    if let Some(limits) = tag.limits {
        if !(limits.min.is_finite() && limits.max.is_finite() && limits.min <= limits.max) {
            findings.error(
                &["limits"],
                msg!(invalid_range, limits.min, limits.max),
                msg!(give_ordered_range),
            );
        }
        if !tag.value_type.is_number() {
            findings.error(
                &["limits"],
                msg!(type_has_no_limits, tag.value_type),
                msg!(remove_limits),
            );
        }
    }
}
