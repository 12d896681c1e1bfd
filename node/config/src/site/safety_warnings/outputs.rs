//! Warns about what a trip or a lost lease would send to its outputs.

use super::warning;
use labkeeper_model::site::{InterlockSpec, OnLeaseLoss, Problem, SiteSpec};
use labkeeper_model::{Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};

/// Finds the ramped tags that can be forced in one write, although their keys do not say so. A
/// takeover policy is no such cause, because it follows `ramp`.
pub(super) fn ignored_ramps(site: &SiteSpec) -> Vec<Problem> {
    let forcing_interlocks = forcing_interlocks(site);
    let mut warnings = vec![];

    for (path, device, tag) in site.tags() {
        let Some(rate) = tag.ramp_per_s else {
            continue;
        };
        if tag.safe.is_none() || tag.safe_ramp.is_some() {
            continue;
        }

        let key = ["devices", path.device(), "tags", path.tag(), "ramp"];
        if device.on_lease_loss == OnLeaseLoss::Safe {
            warnings.push(warning(
                &key,
                "on_lease_loss = \"safe\" ignores this ramp, and writes the safe value in one step",
                "add safe_ramp = \"immediate\" if that is intended, or choose on_lease_loss = \"hold\"",
            ));
        } else if let Some(interlock) = forcing_interlocks.get(&path) {
            let message = format!(
                "the interlock {interlock} ignores this ramp, and writes the safe value in one step"
            );
            let remedy = format!(
                "add safe_ramp = {rate} to keep the rate, or safe_ramp = \"immediate\" if one step is intended"
            );
            warnings.push(warning(&key, &message, &remedy));
        }
    }

    warnings
}

/// Finds the ramps that must leave `limits` to reach the safe value. A device that refuses the
/// values in between would never get there.
pub(super) fn ramps_outside_limits(site: &SiteSpec) -> Vec<Problem> {
    let mut warnings = vec![];

    for (path, _, tag) in site.tags() {
        let Some((safe, limits)) = tag.safe_value().zip(tag.limits) else {
            continue;
        };
        let allowed = limits.min..=limits.max;
        let is_outside = safe.as_f64().is_some_and(|safe| !allowed.contains(&safe));

        if is_outside && tag.ramp_rate(&safe, None).is_some() {
            warnings.push(warning(
                &["devices", path.device(), "tags", path.tag(), "safe"],
                "the ramp to this value writes steps outside limits",
                "if the device refuses such values, write safe_ramp = \"immediate\"",
            ));
        }
    }

    warnings
}

/// Returns the first interlock that can force each tag.
fn forcing_interlocks(site: &SiteSpec) -> BTreeMap<&TagPath, &Name> {
    let mut by_tag = BTreeMap::new();

    for (name, interlock) in &site.interlocks {
        if interlock.stage.forces_safe() {
            for tag in &interlock.tags {
                by_tag.entry(tag).or_insert(name);
            }
        }
    }
    by_tag
}

/// Warns if a forcing interlock has only actions that it refuses for one of its devices. A setpoint
/// for which it has nothing to send is an error already.
pub(super) fn sends_nothing(
    site: &SiteSpec,
    name: &Name,
    interlock: &InterlockSpec,
) -> Option<Problem> {
    if !interlock.stage.forces_safe() {
        return None;
    }

    let mut unwritten: BTreeSet<&str> = interlock.tags.iter().map(TagPath::device).collect();
    for path in &interlock.tags {
        let (_, tag) = site.tag(path)?;
        if tag.action.as_ref().is_none_or(|action| action.safe) {
            unwritten.remove(path.device());
        }
    }

    // Such an action looks as if a trip would send it.
    let has_safe_value = |path: &&TagPath| {
        site.tag(path)
            .is_some_and(|(_, tag)| tag.action.is_some() && tag.safe.is_some())
    };
    let message = if let Some(action) = interlock.tags.iter().find(has_safe_value) {
        format!("a trip does not send the safe value of the action {action}")
    } else if !unwritten.is_empty() {
        let devices = Vec::from_iter(unwritten).join(", ");
        format!("a trip sends nothing to {devices}, and only refuses the listed actions")
    } else {
        return None;
    };

    Some(warning(
        &["interlocks", name.as_str(), "tags"],
        &message,
        "list the action that switches the device off and give it action = { safe = true }, or use stage = \"permit\"",
    ))
}
