//! Reads and changes single keys of a site configuration, for forms. Keys and values are those of
//! `site.toml`, written as JSON.
//!
//! ```text
//! SiteSpec -> TOML of the affected devices and of all other tables -> edits -> the reader of site files -> SiteSpec
//! ```
//!
//! A form therefore gets the same defaults, checks and messages as a file.

use super::read::{SiteFile, device};
use super::write::{tag_table, to_toml};
use crate::finding::{ConfigError, Finding};
use crate::source::TomlSource;
use crate::values::is_host_port;
use labkeeper_model::site::{DeviceSpec, Problem, SiteSpec, TagSpec};
use labkeeper_model::{ErrorCode, Name};
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The name that stands for a file in findings.
const ORIGIN: &str = "the change";
/// The most keys of a path. The deepest key of a site file has seven.
const PATH_LEN_MAX: usize = 8;

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEdit {
    /// The keys that lead to the value. In a list of alarms, a key is the name of an alarm.
    pub path: Vec<String>,
    /// The new value as JSON, or an empty text to remove the key.
    pub json: String,
}

/// Returns the table or value at a path as JSON. A device has its tags only if the path asks for
/// them.
pub fn keys_at(site: &SiteSpec, path: &[String]) -> Option<String> {
    let mut shown = site.clone();
    let keys: Vec<&str> = path.iter().map(String::as_str).collect();
    shown.devices.retain(|name, device| {
        match keys[..] {
            ["devices", wanted, ..] if wanted != name.as_str() => return false,
            ["devices", _, "tags"] => {}
            ["devices", _, "tags", tag, ..] => {
                device.tags = device
                    .tags
                    .get_key_value(tag)
                    .map(|(name, tag)| (name.clone(), tag.clone()))
                    .into_iter()
                    .collect();
            }
            ["devices", ..] | [] => device.tags = Default::default(),
            _ => return false,
        }
        true
    });

    let root = Value::Table(tree(&shown));
    serde_json::to_string(
        path.iter()
            .try_fold(&root, |value, key| child(value, key))?,
    )
    .ok()
}

/// Returns a tag's table as JSON.
pub fn tag_keys(tag: &TagSpec) -> String {
    let table: Table = toml_edit::DocumentMut::from(tag_table(tag))
        .to_string()
        .parse()
        .unwrap_or_default();
    serde_json::to_string(&table).unwrap_or_default()
}

/// Applies edits, and validates the result like [`SiteFile::parse_with`].
///
/// # Errors
/// Returns `site_invalid` with all errors, if an edit or the result is invalid.
pub fn edit_site(
    site: &SiteSpec,
    edits: &[KeyEdit],
    extra_checks: impl FnOnce(&SiteSpec) -> Vec<Problem>,
) -> Result<SiteFile, ConfigError> {
    let is_edited = |device: &str| {
        edits.iter().any(|KeyEdit { path, .. }| {
            path.first().is_some_and(|key| key == "devices")
                && path.get(1).is_none_or(|key| key == device)
        })
    };

    let (edited, untouched) = site
        .devices
        .clone()
        .into_iter()
        .partition::<BTreeMap<_, _>, _>(|(name, _)| is_edited(name.as_str()));
    let mut root = Value::Table(tree(&SiteSpec {
        devices: edited,
        ..site.clone()
    }));

    for KeyEdit { path, json } in edits {
        let invalid = |reason: &str| invalid_edit(path, reason);
        if path.is_empty() || path.len() > PATH_LEN_MAX {
            return Err(invalid(&format!("a path has 1 to {PATH_LEN_MAX} keys")));
        }
        let value = (!json.is_empty())
            .then(|| serde_json::from_str(json))
            .transpose()
            .map_err(|error| invalid(&error.to_string()))?;
        set(&mut root, path, value).map_err(invalid)?;
    }

    let text = toml::to_string(&root).map_err(|error| invalid_edit(&[], &error.to_string()))?;
    SiteFile::parse_beside(&text, ORIGIN, untouched, extra_checks)
}

/// Reads the table of one device, for a probe. Only its single keys are checked. The table has no
/// tags, and it may lack keys that the probe finds out, such as a server's fingerprint.
///
/// # Errors
/// Returns `site_invalid` with all errors.
pub fn parse_device(json: &str) -> Result<DeviceSpec, ConfigError> {
    let table: Table =
        serde_json::from_str(json).map_err(|error| invalid_edit(&[], &error.to_string()))?;
    let text = toml::to_string(&table).map_err(|error| invalid_edit(&[], &error.to_string()))?;

    let source = TomlSource::parse(ORIGIN, &text);
    let device = device::read(source.root(), &Name::new("probe").expect("a name"));
    let findings = source.into_findings();
    let Some(device) = device.filter(|_| !findings.iter().any(Finding::is_error)) else {
        return Err(ConfigError {
            code: ErrorCode::SiteInvalid,
            findings,
        });
    };

    // The port is written in its usual form, because the address is compared with those of the
    // configured devices.
    let parts = device
        .address
        .rsplit_once(':')
        .filter(|_| is_host_port(&device.address));
    let Some(address) =
        parts.and_then(|(host, port)| Some(format!("{host}:{}", port.parse::<u16>().ok()?)))
    else {
        let mut error = invalid_edit(
            &["address".to_owned()],
            &format!("{:?} is not a host and a port", device.address),
        );
        error
            .findings
            .iter_mut()
            .for_each(|finding| finding.remedy = "write it like 10.1.0.41:502".to_owned());
        return Err(error);
    };

    Ok(DeviceSpec { address, ..device })
}

/// Returns a configuration as the tables of a site file, without the keys that have their default.
pub(super) fn tree(site: &SiteSpec) -> Table {
    to_toml(site)
        .parse()
        .expect("the writer produces valid TOML")
}

/// Returns the name of an alarm, or `None` if the value is something else.
pub(super) fn item_name(item: &Value) -> Option<&str> {
    item.get("name")?.as_str()
}

/// Returns a key of a table, or an alarm of a list.
pub(super) fn child<'v>(parent: &'v Value, key: &str) -> Option<&'v Value> {
    match parent {
        Value::Array(items) => items.iter().find(|item| item_name(item) == Some(key)),
        other => other.get(key),
    }
}

/// Sets or removes the value at a path. Missing tables on the way are created.
fn set(parent: &mut Value, path: &[String], value: Option<Value>) -> Result<(), &'static str> {
    let [key, rest @ ..] = path else {
        return Ok(());
    };
    if value.is_none() && child(parent, key).is_none() {
        return Ok(());
    }

    let is_removal = rest.is_empty() && value.is_none();
    let slot = match parent {
        Value::Table(table) if is_removal => {
            table.remove(key);
            return Ok(());
        }
        Value::Array(items) if is_removal => {
            items.retain(|item| item_name(item) != Some(key));
            return Ok(());
        }
        Value::Table(table) => {
            let is_alarm_list = key == "alarms" && table.values().any(|value| !value.is_table());
            table.entry(key).or_insert_with(|| {
                if is_alarm_list {
                    Value::Array(vec![])
                } else {
                    Value::Table(Table::new())
                }
            })
        }
        Value::Array(items) => {
            let index = items
                .iter()
                .position(|item| item_name(item) == Some(key))
                .unwrap_or(items.len());
            if index == items.len() {
                items.push(Value::Table(Table::from_iter([(
                    "name".to_owned(),
                    Value::String(key.clone()),
                )])));
            }
            &mut items[index]
        }
        _ => return Err("the path leads through a value that is not a table"),
    };

    match value {
        Some(value) if rest.is_empty() => *slot = value,
        value => set(slot, rest, value)?,
    }
    Ok(())
}

fn invalid_edit(path: &[String], reason: &str) -> ConfigError {
    let mut error = ConfigError::unreadable(ErrorCode::SiteInvalid, ORIGIN, reason);
    for finding in &mut error.findings {
        finding.key = path.join(".");
        finding.remedy = "send the path and the JSON value of a key of site.toml".to_owned();
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const SITE: &str = r#"
        site.name = "Lab"
        segments.hall = {}
        devices.pump = { segment = "hall", driver = "modbus-tcp", address = "pump:502", tags.on = { register = "coil:0", type = "bool" } }
        [devices.oven]
        segment = "hall"
        driver = "modbus-tcp"
        address = "oven:502"
        tags.t = { register = "input:0", type = "f32", alarms = [{ name = "hot", type = "hi", limit = 90, priority = "low" }] }
    "#;

    fn site() -> SiteSpec {
        SiteFile::parse(SITE, "site.toml").expect("a site").site
    }

    fn path(dotted: &str) -> Vec<String> {
        dotted.split('.').map(str::to_owned).collect()
    }

    fn edited(edits: &[(&str, &str)]) -> Result<SiteSpec, ConfigError> {
        let edits: Vec<_> = edits
            .iter()
            .map(|(key, json)| KeyEdit {
                path: path(key),
                json: (*json).to_owned(),
            })
            .collect();
        edit_site(&site(), &edits, |_| vec![]).map(|file| file.site)
    }

    #[test]
    fn edit_has_the_effect_of_the_same_change_in_the_file() {
        let expected = SiteFile::parse(&SITE.replace("limit = 90", "limit = 80.5"), "site.toml")
            .expect("a site")
            .site;
        assert_eq!(
            edited(&[("devices.oven.tags.t.alarms.hot.limit", "80.5")]),
            Ok(expected)
        );
        assert_eq!(edited(&[("devices.oven.tags.gone.title", "")]), Ok(site()));
    }

    #[test]
    fn alarms_are_added_and_removed_by_name() {
        let alarm = r#"{"name":"off","type":"equals","value":false,"priority":"low"}"#;
        let site = edited(&[
            ("devices.pump.tags.on.alarms.off", alarm),
            ("devices.oven.tags.t.alarms.hot", ""),
        ])
        .expect("a site");
        assert_eq!(
            keys_at(&site, &path("devices.pump.tags.on.alarms.off.value")).as_deref(),
            Some("false")
        );
        assert_eq!(keys_at(&site, &path("devices.oven.tags.t.alarms")), None);
        assert!(
            !keys_at(&site, &path("devices.oven"))
                .expect("a device")
                .contains("tags")
        );
    }

    #[test]
    fn expressions_see_the_devices_that_are_not_edited() {
        let device = |expr: &str| {
            format!(
                r#"{{"segment":"hall","driver":"computed","tags":{{"x":{{"expr":"{expr}"}}}}}}"#
            )
        };
        assert_eq!(
            edited(&[("devices.sums", &device("2 * hall/oven/t"))]).map(|site| site.devices.len()),
            Ok(3)
        );
        let error =
            edited(&[("devices.sums", &device("2 * hall/oven/u"))]).expect_err("an unknown tag");
        assert!(
            error
                .findings
                .iter()
                .any(|finding| finding.is_error() && finding.key == "devices.sums.tags.x.expr"),
            "{error}"
        );
    }

    #[test]
    fn device_is_read_by_itself() {
        let device = parse_device(
            r#"{"segment":"hall","driver":"modbus-tcp","address":"oven:0502","unit_id":7}"#,
        )
        .expect("a device");
        assert_eq!((device.address.as_str(), device.unit_id), ("oven:502", 7));
        assert!(
            parse_device(r#"{"segment":"hall","driver":"modbus-tcp","address":"oven"}"#).is_err()
        );
        for incomplete in [r#""opcua""#, r#""secop""#, r#""modbus-tcp","alive":"runs""#] {
            assert!(
                parse_device(&format!(
                    r#"{{"segment":"hall","address":"oven:502","driver":{incomplete}}}"#
                ))
                .is_ok(),
                "{incomplete}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn text_stays_one_value(text in "[a-z\"'\\\\#=\\[\\]{}\né ]{1,20}") {
            let site = edited(&[("devices.oven.description", &serde_json::to_string(&text).expect("JSON"))]).expect("a site");
            prop_assert_eq!(&site.devices["oven"].description, &text);
        }

        #[test]
        fn any_edit_gives_a_site_or_an_error(
            key in "(devices|site|oven|tags|t|alarms|hot|limit|name)(\\.(oven|tags|t|alarms|hot|limit|name|)){0,8}",
            json in "|null|1e999|-1|\"x\"|\\[\\]|\\[1\\]|\\{\\}|\\{",
        ) {
            if let Err(error) = edited(&[(&key, &json)]) {
                prop_assert!(error.findings.iter().any(Finding::is_error));
            }
        }
    }
}
