//! Validates the keys `safe_ramp` and `ramp_interval`. A declared rate is a promise, so a tag is
//! refused if any cause could not keep it.

use super::{Findings, INTERVAL_MAX};
use crate::site::ramp::STEP_INTERVAL_MIN;
use crate::site::{DeviceSpec, OnLeaseLoss, POSITION_LAG_MAX, SafeRamp, TagSpec};
use crate::{Value, msg};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    if tag.ramp_interval.is_some() {
        findings.within(&["ramp_interval"], |f| check_interval(f, tag));
    }
    if let Some(safe_ramp) = tag.safe_ramp {
        findings.within(&["safe_ramp"], |f| {
            check_safe_ramp(f, device, tag, safe_ramp)
        });
    }
}

fn check_interval(findings: &mut Findings, tag: &TagSpec) {
    if check_can_ramp(findings, tag) {
        findings.check_duration(&[], tag.ramp_interval, STEP_INTERVAL_MIN..=INTERVAL_MAX);
    }
}

fn check_safe_ramp(
    findings: &mut Findings,
    device: &DeviceSpec,
    tag: &TagSpec,
    safe_ramp: SafeRamp,
) {
    if !check_can_ramp(findings, tag) {
        return;
    }
    if tag.safe.is_none() {
        return findings.error(&[], msg!(safe_value_missing), msg!(add_safe_value));
    }

    let SafeRamp::PerSecond(rate) = safe_ramp else {
        return;
    };
    if !(rate.is_finite() && rate > 0.0) {
        findings.error(&[], msg!(invalid_rate, rate), msg!(give_rate_or_immediate));
    }
    if device.on_lease_loss == OnLeaseLoss::Safe {
        findings.error(
            &[],
            msg!(safe_ramp_outlasts_lease),
            msg!(hold_or_ramp_in_device),
        );
    }

    check_position(findings, device, tag);
}

/// Returns whether the tag can have a ramp, and reports an error otherwise.
fn check_can_ramp(findings: &mut Findings, tag: &TagSpec) -> bool {
    let message = if tag.action.is_some() {
        msg!(action_with_verify_or_ramp)
    } else if !tag.access.is_writable() || !tag.value_type.is_number() {
        msg!(ramp_needs_number)
    } else if !tag.labels.is_empty() {
        msg!(ramp_with_labels)
    } else {
        return true;
    };

    findings.error(&[], message, msg!(remove_it));
    false
}

/// Checks that a ramp can read its position all the way to the safe value.
fn check_position(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    let position = if let Some(declared) = &tag.position {
        device.tags.get(declared)
    } else if tag.access.is_readable() {
        Some(tag)
    } else {
        tag.verify
            .as_ref()
            .and_then(|verify| device.tags.get(&verify.readback))
    };

    let Some(position) = position.filter(|position| position.value_type.is_number()) else {
        return findings.error(
            &[],
            msg!(safe_ramp_has_no_position),
            msg!(make_position_readable),
        );
    };

    let lag = tag.verify.as_ref().map(|verify| verify.timeout);
    if tag.position.is_none() && !tag.access.is_readable() && lag > Some(POSITION_LAG_MAX) {
        findings.error(
            &[],
            msg!(safe_ramp_position_lags),
            msg!(read_tag_or_shorten_timeout, POSITION_LAG_MAX),
        );
    }

    if let Some(valid) = position.valid
        && let Some(safe) = tag.safe.as_ref().and_then(Value::as_f64)
        && !(valid.min..=valid.max).contains(&safe)
    {
        findings.error(
            &[],
            msg!(safe_ramp_leaves_valid_range),
            msg!(widen_valid_range),
        );
    }
}
