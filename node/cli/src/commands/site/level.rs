//! Adapts a site configuration to an older feature level. The module does no I/O.
//!
//! Imports and `driver wrap` do not know the site's level. The keys that they generate are left out
//! with a warning, if the device works without them. Other keys above the level are refused,
//! because a node of an older version would drop them silently. The levels of the stored fields
//! decide that, so a new key needs no line here.

use crate::error::CliError;
use labkeeper_drivers::capabilities;
use labkeeper_machine::{FeatureLevel, first_changed_key};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{DeviceSpec, DriverKind, SiteSpec};
use labkeeper_proto::v1;
use labkeeper_raft::codec::levels::{required_level_of_site, site_as_read_at};

/// Removes the generated keys above `level`, and returns a warning for each change.
///
/// # Errors
/// Fails if another key needs a higher level.
pub(super) fn adapt(site: &mut SiteSpec, level: u32) -> Result<Vec<v1::SiteProblem>, CliError> {
    let mut warnings = remove_declared_types(site, level);
    warnings.extend(remove_positions(site, level));

    if level < FeatureLevel::Four.number() {
        warnings.extend(remove_generated_keys_of_level_4(site));
        refuse_timeouts_of_methods(site)?;
    }

    refuse_newer_keys(site, level)?;
    Ok(warnings)
}

/// Fails with a key of the highest level that the configuration needs, if that is above `level`.
fn refuse_newer_keys(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    let needed = required_level_of_site(site)
        .map_err(|error| CliError::failed(ErrorCode::LevelNeeded, error.to_string()))?;

    // Nodes before version 0.4 report no level, so they may have level 3.
    if needed.level.number() <= level.max(FeatureLevel::Three.number()) {
        return Ok(());
    }

    // A diff does not show every stored field, such as an empty list.
    let (record, field) = needed.field;
    let key = first_key_of_level(site, needed.level)
        .unwrap_or_else(|| format!("the setting {record}.{field}"));
    Err(level_needed(&key, needed.level))
}

/// Returns the first key that a node of the previous level would read differently.
fn first_key_of_level(site: &SiteSpec, level: FeatureLevel) -> Option<String> {
    let previous = FeatureLevel::from_number(level.number() - 1)?;
    let whole = site_as_read_at(site, level).ok()?;
    let remainder = site_as_read_at(site, previous).ok()?;

    first_changed_key(&whole, &remainder)
}

/// The key is older than level 4, but only Python actions could have it.
fn refuse_timeouts_of_methods(site: &SiteSpec) -> Result<(), CliError> {
    for (device_name, device) in &site.devices {
        for (name, tag) in &device.tags {
            let timeout = tag.action.as_ref().and_then(|action| action.timeout);
            if timeout.is_some() && tag.source.variable().is_some() {
                let key = format!("devices.{device_name}.tags.{name}.action.timeout");
                return Err(level_needed(&key, FeatureLevel::Four));
            }
        }
    }
    Ok(())
}

fn level_needed(key: &str, level: FeatureLevel) -> CliError {
    let message = format!("{key} requires feature level {}", level.number());
    CliError::failed(ErrorCode::LevelNeeded, message)
}

/// Removes the types that `driver tags` generates, which need level 5. Returns a warning for each
/// changed device.
fn remove_declared_types(site: &mut SiteSpec, level: u32) -> Vec<v1::SiteProblem> {
    if level >= FeatureLevel::Five.number() {
        return Vec::new();
    }

    let mut warnings = Vec::new();
    for (name, device) in &mut site.devices {
        let mut has_changed = false;
        for tag in device.tags.values_mut() {
            has_changed |= std::mem::take(&mut tag.is_duration);
            if let Some(action) = &mut tag.action {
                has_changed |= !std::mem::take(&mut action.signature).is_empty();
                has_changed |= !std::mem::take(&mut action.help).is_empty();
            }
        }

        if has_changed {
            warnings.push(v1::SiteProblem {
                is_error: false,
                path: vec!["devices".into(), name.to_string()],
                what: "below feature level 5, `signature`, `help` and `duration` are left out, so only the driver checks the types".into(),
                remedy: "run `labkeeper cluster level raise`, and apply the file again".into(),
            });
        }
    }
    warnings
}

/// Removes the key `position`, which needs level 6. Profiles and imports have it, and must keep
/// working before the level is raised. Returns a warning for each changed device.
fn remove_positions(site: &mut SiteSpec, level: u32) -> Vec<v1::SiteProblem> {
    if level >= FeatureLevel::Six.number() {
        return Vec::new();
    }

    let mut warnings = Vec::new();
    for (name, device) in &mut site.devices {
        let mut changed = Vec::new();
        for (tag_name, tag) in device.tags.iter_mut() {
            if tag.position.take().is_some() {
                changed.push(tag_name.as_str());
            }
        }

        if !changed.is_empty() {
            warnings.push(v1::SiteProblem {
                is_error: false,
                path: vec!["devices".into(), name.to_string()],
                what: format!(
                    "below feature level 6, `position` is left out, so a ramp of {} may start from a stored target",
                    changed.join(", ")
                ),
                remedy: "run `labkeeper cluster level raise`, and apply the file again".into(),
            });
        }
    }
    warnings
}

/// Returns a warning for each change of a device.
fn remove_generated_keys_of_level_4(site: &mut SiteSpec) -> Vec<v1::SiteProblem> {
    let mut warnings = Vec::new();
    for (name, device) in &mut site.devices {
        let changes = [
            remove_move_keys(device),
            remove_relative_tolerances(device),
            remove_needs_value(device),
        ];

        warnings.extend(changes.into_iter().flatten().map(|change| v1::SiteProblem {
            is_error: false,
            path: vec!["devices".into(), name.to_string()],
            what: format!("below feature level 4, {change}"),
            remedy: "run `labkeeper cluster level raise`, and apply the file again".into(),
        }));
    }
    warnings
}

/// Changes the variables of a server whose arrival can also be verified without `done`.
fn remove_move_keys(device: &mut DeviceSpec) -> Option<String> {
    let is_confirmed = capabilities(device).confirms_final_value;
    let mut changed = Vec::new();
    for (name, tag) in device.tags.iter_mut() {
        let has_evidence = is_confirmed
            || tag
                .verify
                .as_ref()
                .is_some_and(|verify| verify.readback != *name);
        if has_evidence
            && tag.source.variable().is_some()
            && (tag.stop.is_some() || tag.done.is_some())
        {
            tag.stop = None;
            tag.done = None;
            changed.push(name.as_str());
        }
    }

    (!changed.is_empty()).then(|| {
        format!(
            "`stop` and `done` are left out, so no stop reaches {}",
            changed.join(", ")
        )
    })
}

/// A wrapped instrument rounds its setpoints, so it gets the fixed tolerance that version 0.3
/// generated from its limits.
fn remove_relative_tolerances(device: &mut DeviceSpec) -> Option<String> {
    let may_be_wrapped = device.driver == DriverKind::Python;
    let mut changed = Vec::new();
    for (name, tag) in device.tags.iter_mut() {
        let Some(verify) = tag.verify.as_mut().filter(|verify| verify.relative > 0.0) else {
            continue;
        };

        let relative = std::mem::take(&mut verify.relative);
        if let Some(limits) = tag
            .limits
            .as_ref()
            .filter(|_| may_be_wrapped && verify.tolerance <= 0.0)
        {
            verify.tolerance = relative * limits.min.abs().max(limits.max.abs());
        }
        changed.push(format!("{name} {}", verify.tolerance as f32));
    }

    (!changed.is_empty()).then(|| {
        format!(
            "fixed tolerances replace `verify.relative`: {}",
            changed.join(", ")
        )
    })
}

/// Changes the actions of a server or a Python class, whose keys a tool has generated.
fn remove_needs_value(device: &mut DeviceSpec) -> Option<String> {
    let is_class = device.driver == DriverKind::Python;
    let mut changed = Vec::new();

    for (name, tag) in device.tags.iter_mut() {
        if (is_class || tag.source.variable().is_some())
            && tag
                .action
                .as_mut()
                .is_some_and(|action| std::mem::take(&mut action.needs_value))
        {
            changed.push(name.as_str());
        }
    }

    (!changed.is_empty()).then(|| {
        format!(
            "`needs_value` is left out, so a run without a value sends 1 to {}",
            changed.join(", ")
        )
    })
}

#[cfg(test)]
#[path = "level_tests.rs"]
mod tests;
