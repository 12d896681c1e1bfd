//! Adapts a site configuration to an older feature level. The module does no I/O.
//!
//! Imports and `driver wrap` do not know the site's level, so the keys that they generate are left
//! out with a warning. Other keys of level 4 are refused here, because a node of an older version
//! would drop them silently.

use crate::error::CliError;
use labkeeper_drivers::capabilities;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{DeviceSpec, DriverKind, SiteSpec, TagSpec};
use labkeeper_proto::v1;

/// The lowest feature level that needs no adaptation.
pub(super) const LEVEL_UNCHANGED: u32 = 4;

/// The feature level of `safe_ramp`, `ramp_interval` and safe actions.
const LEVEL_SAFE_OUTPUTS: u32 = 5;

/// The feature level of an interlock's `delay`.
const LEVEL_INTERLOCK_DELAY: u32 = 6;

/// Refuses an interlock's `delay` below its level. A node of version 0.5 would drop it silently, and
/// one bad reading would then trip the interlock.
///
/// # Errors
/// Fails at the first such key.
pub(super) fn check_interlock_delays(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    if level >= LEVEL_INTERLOCK_DELAY {
        return Ok(());
    }

    for (name, interlock) in &site.interlocks {
        if !interlock.delay.is_zero() {
            let message =
                format!("interlocks.{name}.delay requires feature level {LEVEL_INTERLOCK_DELAY}");
            return Err(CliError::failed(ErrorCode::LevelNeeded, message));
        }
    }
    Ok(())
}

/// Refuses `attached_to` and `operates` below their level. A node of version 0.5 would drop them
/// silently. Any node would then open the address, and a program would have other grants.
///
/// # Errors
/// Fails at the first such key.
pub(super) fn check_access_keys(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    const LEVEL: u32 = 6;

    for (name, device) in &site.devices {
        let has_operates = device
            .python
            .as_ref()
            .is_some_and(|it| it.operates.is_some());
        let keys = [
            ("attached_to", !device.attached_to.is_empty()),
            ("operates", has_operates),
        ];
        if let Some((key, _)) = keys.iter().find(|(_, is_set)| level < LEVEL && *is_set) {
            let message = format!("devices.{name}.{key} requires feature level {LEVEL}");
            return Err(CliError::failed(ErrorCode::LevelNeeded, message));
        }
    }
    Ok(())
}

/// Refuses the notification keys of level 6 at a lower level. A node of version 0.5 would drop them
/// silently, and would notify at other hours or in another format.
///
/// # Errors
/// Fails at the first such key.
pub(super) fn check_notification_keys(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    const LEVEL: u32 = 6;
    if level >= LEVEL {
        return Ok(());
    }

    let refuse = |key: &str| {
        let message = format!("{key} requires feature level {LEVEL}");
        Err(CliError::failed(ErrorCode::LevelNeeded, message))
    };
    if site.watchdog.is_some() {
        return refuse("watchdog");
    }

    for (name, route) in &site.routes {
        let keys = [
            ("hours_zone", route.hours_zone.is_some()),
            ("priorities", !route.priorities.is_empty()),
            ("states", !route.states.is_empty()),
            ("form", route.form),
        ];
        if let Some((key, _)) = keys.into_iter().find(|(_, is_given)| *is_given) {
            return refuse(&format!("notify.{name}.{key}"));
        }
    }
    Ok(())
}

/// Refuses the keys of level 5 at a lower level. A node of version 0.4 would drop them silently,
/// and a trip would then ignore a declared rate.
///
/// # Errors
/// Fails at the first such key.
pub(super) fn check_level_5_keys(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    if level >= LEVEL_SAFE_OUTPUTS {
        return Ok(());
    }

    for (name, device) in &site.devices {
        if device
            .alive
            .as_ref()
            .is_some_and(|alive| !alive.also.is_empty())
        {
            let message =
                format!("alive.also of {name} requires feature level {LEVEL_SAFE_OUTPUTS}");
            return Err(CliError::failed(ErrorCode::LevelNeeded, message));
        }
    }

    for (path, _, tag) in site.tags() {
        let key = if tag.safe_ramp.is_some() {
            "safe_ramp"
        } else if tag.ramp_interval.is_some() {
            "ramp_interval"
        } else if tag.safe_action_value().is_some() {
            "action.safe"
        } else if let Some((side, _)) = tag.range_bounds().next() {
            side.key()
        } else if let Some(key) = new_source_key(tag) {
            key
        } else {
            continue;
        };

        let message = format!("{key} of {path} requires feature level {LEVEL_SAFE_OUTPUTS}");
        return Err(CliError::failed(ErrorCode::LevelNeeded, message));
    }
    Ok(())
}

/// Refuses the instrument keys of level 6 at a lower level. A node of version 0.5 would drop them silently,
/// and read wrong values.
///
/// # Errors
/// Fails at the first such key.
pub(super) fn check_level_6_instrument_keys(site: &SiteSpec, level: u32) -> Result<(), CliError> {
    const LEVEL: u32 = 6;
    if level >= LEVEL {
        return Ok(());
    }

    for (name, device) in &site.devices {
        if !device.requirements.is_empty() {
            let message = format!("devices.{name}.requirements requires feature level {LEVEL}");
            return Err(CliError::failed(ErrorCode::LevelNeeded, message));
        }
    }

    for (path, _, tag) in site.tags() {
        let Some(line) = tag.source.line() else {
            continue;
        };

        let keys = [
            ("states", !line.states.is_empty()),
            ("bit", line.bit.is_some()),
            ("byte", line.is_byte),
            ("matches", line.matches.is_some()),
            ("instead", line.instead.is_some()),
        ];
        if let Some((key, _)) = keys.into_iter().find(|(_, is_given)| *is_given) {
            let message = format!("{key} of {path} requires feature level {LEVEL}");
            return Err(CliError::failed(ErrorCode::LevelNeeded, message));
        }
    }
    Ok(())
}

/// Removes the types that `driver tags` generates, which need level 5. Returns a warning for each
/// changed device.
pub(super) fn remove_declared_types(site: &mut SiteSpec, level: u32) -> Vec<v1::SiteProblem> {
    if level >= LEVEL_SAFE_OUTPUTS {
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
pub(super) fn remove_positions(site: &mut SiteSpec, level: u32) -> Vec<v1::SiteProblem> {
    const LEVEL_POSITION: u32 = 6;
    if level >= LEVEL_POSITION {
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

/// Returns a key of level 5 that says how a tag is read or written. Without it, an older node would
/// read a wrong value, or skip a check.
fn new_source_key(tag: &TagSpec) -> Option<&'static str> {
    if !tag.invalid_words.is_empty() {
        return Some("a word in invalid");
    }
    if tag
        .source
        .mqtt()
        .is_some_and(|source| !source.require.is_empty())
    {
        return Some("require");
    }

    let line = tag.source.line()?;
    let keys = [
        ("separator", line.separator.is_some()),
        ("hex", line.hex.is_some() || line.writes_hex()),
        ("response_decimals", line.response_decimals.is_some()),
        ("require", line.require.is_some()),
        ("then", line.then.is_some()),
    ];
    let (key, _) = keys.into_iter().find(|(_, is_given)| *is_given)?;
    Some(key)
}

/// Removes the generated keys of level 4, and returns a warning for each changed device.
///
/// # Errors
/// Fails if another key needs level 4.
pub(super) fn adapt(site: &mut SiteSpec) -> Result<Vec<v1::SiteProblem>, CliError> {
    if site.resume_unattended || site.resume_within != SiteSpec::RESUME_WITHIN_DEFAULT {
        return Err(CliError::failed(
            ErrorCode::LevelNeeded,
            "site.resume_within and site.resume_unattended require feature level 4",
        ));
    }
    if !site.browser_editing {
        return Err(CliError::failed(
            ErrorCode::LevelNeeded,
            "site.browser_editing requires feature level 4",
        ));
    }
    if let Some((name, _)) = site
        .publish
        .iter()
        .find(|(_, publish)| publish.epics.as_ref().is_some_and(|epics| epics.ioc_types))
    {
        return Err(CliError::failed(
            ErrorCode::LevelNeeded,
            format!("publish.{name}.ioc_types requires feature level 4"),
        ));
    }

    let mut warnings = Vec::new();
    for (name, device) in &mut site.devices {
        let changes = [
            remove_move_keys(device),
            remove_relative_tolerances(device),
            remove_needs_value(device),
        ];
        if let Some(key) = remaining_key(device) {
            return Err(CliError::failed(
                ErrorCode::LevelNeeded,
                format!("devices.{name}.{key} requires feature level 4"),
            ));
        }

        warnings.extend(changes.into_iter().flatten().map(|change| v1::SiteProblem {
            is_error: false,
            path: vec!["devices".into(), name.to_string()],
            what: format!("below feature level 4, {change}"),
            remedy: "run `labkeeper cluster level raise`, and apply the file again".into(),
        }));
    }

    Ok(warnings)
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

/// Returns the first key of a device that needs level 4.
fn remaining_key(device: &DeviceSpec) -> Option<String> {
    let first = |keys: &[(&str, bool)]| {
        keys.iter()
            .find(|(_, is_set)| *is_set)
            .map(|(key, _)| (*key).to_owned())
    };
    first(&[
        ("alive", device.alive.is_some()),
        ("setpoint_alarm", !device.setpoint_alarm),
    ])
    .or_else(|| {
        device.tags.iter().find_map(|(name, tag)| {
            let keys = [
                ("stop", tag.stop.is_some()),
                ("done", tag.done.is_some()),
                (
                    "bit",
                    tag.source
                        .variable()
                        .is_some_and(|source| source.bit.is_some()),
                ),
                (
                    "action.needs_value",
                    tag.action.as_ref().is_some_and(|action| action.needs_value),
                ),
                (
                    "action.timeout",
                    tag.source.variable().is_some()
                        && tag
                            .action
                            .as_ref()
                            .is_some_and(|action| action.timeout.is_some()),
                ),
                ("max_age", tag.max_age.is_some()),
                ("setpoint_alarm", !tag.setpoint_alarm),
                ("measure_needs_operate", tag.measure_needs_operate),
            ];
            Some(format!("tags.{name}.{}", first(&keys)?))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_config::SiteFile;

    #[test]
    fn interlock_delay_needs_level_6() {
        let with_delay = |seconds| {
            let interlock = labkeeper_model::site::InterlockSpec {
                delay: std::time::Duration::from_secs(seconds),
                ..Default::default()
            };
            SiteSpec {
                interlocks: [(labkeeper_model::Name::new("helium").unwrap(), interlock)].into(),
                ..SiteSpec::default()
            }
        };

        let error = check_interlock_delays(&with_delay(10), 5).unwrap_err();
        assert!(error.to_string().contains("interlocks.helium.delay"));
        assert!(check_interlock_delays(&with_delay(10), 6).is_ok());
        assert!(check_interlock_delays(&with_delay(0), 5).is_ok());
    }

    #[test]
    fn new_notification_keys_are_refused_below_level_6() {
        let route = labkeeper_model::site::RouteSpec {
            form: true,
            ..Default::default()
        };
        let name = labkeeper_model::Name::new("sms").unwrap();

        for site in [
            SiteSpec {
                routes: [(name, route)].into(),
                ..SiteSpec::default()
            },
            SiteSpec {
                watchdog: Some(Box::default()),
                ..SiteSpec::default()
            },
        ] {
            assert!(check_notification_keys(&site, 5).is_err());
            assert!(check_notification_keys(&site, 6).is_ok());
        }
        assert!(check_notification_keys(&SiteSpec::default(), 5).is_ok());
    }

    fn site_with(alive: &str) -> SiteSpec {
        let text = format!(
            r#"[site]
name = "Lab"
[segments.hall]
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:502"
alive = {alive}
tags.running = {{ register = "coil:0", type = "bool" }}
tags.ready = {{ register = "coil:1", type = "bool" }}
"#
        );
        SiteFile::parse(&text, "site.toml").unwrap().site
    }

    #[test]
    fn further_alive_tag_is_refused_below_level_5() {
        let site = site_with(r#"{ tag = "running", also = { tag = "ready" } }"#);

        let message = check_level_5_keys(&site, 4).unwrap_err().to_string();
        assert!(
            message.contains("alive.also of plc requires feature level 5"),
            "{message}"
        );
        assert!(check_level_5_keys(&site, 5).is_ok());
        assert!(check_level_5_keys(&site_with(r#""running""#), 4).is_ok());
    }

    #[test]
    fn requirements_are_refused_below_level_6() {
        let site = site_with(
            "'running'\nrequirements = [{ tag = 'running', equals = true, applies_to = ['ready'] }]",
        );

        assert!(check_level_6_instrument_keys(&site, 5).is_err());
        assert!(check_level_6_instrument_keys(&site, 6).is_ok());
    }

    #[test]
    fn line_keys_of_level_6_are_refused_below_it() {
        for key in [
            "states = [{ words = ['A'], value = 1 }], type = 'u16'",
            "bit = 1, type = 'bool'",
            "byte = true, type = 'u16'",
            "matches = 'OPL', type = 'bool'",
            "instead = { ask = 'B', when = [{ ask = 'M', expect = 'P' }] }, type = 'u16'",
        ] {
            let text = format!(
                "[site]\nname = 'Lab'\n[segments.a]\n[devices.d]\nsegment = 'a'\n\
                driver = 'line'\naddress = 'd:1'\ntags.x = {{ ask = 'A', {key} }}"
            );
            let site = SiteFile::parse(&text, "site.toml").expect(key).site;

            assert!(check_level_6_instrument_keys(&site, 5).is_err(), "{key}");
            assert!(check_level_6_instrument_keys(&site, 6).is_ok(), "{key}");
        }
    }
}
