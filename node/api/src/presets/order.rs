//! The order of a preset's rows: outputs off, then other values, then outputs on. This module does
//! no I/O.

use labkeeper_config::PresetRow;
use labkeeper_model::site::{Limits, SiteSpec, TagSpec};
use labkeeper_model::{TagPath, Value};
use std::collections::BTreeMap;

/// The labels that mark a tag without a safe value as a switch.
const OFF_LABELS: [&str; 7] = [
    "off", "disabled", "disable", "closed", "close", "stopped", "stop",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Off,
    Setting,
    On,
}

/// Converts a value to the tag's type. Only `accept` passes a safe value outside the limits.
fn typed(spec: &TagSpec, value: &Value) -> Option<Value> {
    spec.accept(value).or_else(|_| spec.coerce(value)).ok()
}

/// Returns the value at which a switch is off; `None` if the tag is not a switch.
fn off_value(spec: &TagSpec) -> Option<Value> {
    let accept = |value: Value| typed(spec, &value);
    let is_plain_integer = spec.value_type.is_integer() && spec.is_unscaled();
    let has_two_values = is_plain_integer && spec.limits == Some(Limits { min: 0.0, max: 1.0 });
    let zero = if has_two_values {
        accept(Value::I64(0))
    } else {
        accept(Value::Bool(false))
    };

    if zero.is_none() && spec.labels.is_empty() {
        return None;
    }

    let labelled = || {
        OFF_LABELS
            .into_iter()
            .find_map(|label| accept(Value::Text(label.to_owned())))
    };
    spec.safe
        .clone()
        .and_then(accept)
        .or(zero)
        .or_else(labelled)
}

fn stage(site: &SiteSpec, row: &PresetRow) -> Stage {
    let Some((_, spec)) = site.tag(&row.tag) else {
        return Stage::Setting;
    };
    match off_value(spec) {
        None => Stage::Setting,
        Some(off) if typed(spec, &row.value).is_some_and(|value| value == off) => Stage::Off,
        Some(_) => Stage::On,
    }
}

/// Sorts rows by their stage. The rows whose tags are in `stored` keep that order among themselves.
pub(super) fn sort(site: &SiteSpec, rows: &mut [PresetRow], stored: &[PresetRow]) {
    let positions: BTreeMap<&TagPath, usize> = stored
        .iter()
        .enumerate()
        .map(|(at, row)| (&row.tag, at))
        .collect();
    let first_on = rows
        .iter()
        .filter(|row| stage(site, row) == Stage::On)
        .filter_map(|row| positions.get(&row.tag).copied())
        .min();

    rows.sort_by_cached_key(|row| match (positions.get(&row.tag), stage(site, row)) {
        (Some(at), _) => (*at, Stage::On),
        (None, Stage::Off) => (0, Stage::Off),
        (None, Stage::Setting) => (first_on.unwrap_or(usize::MAX), Stage::Setting),
        (None, Stage::On) => (usize::MAX, Stage::On),
    });
}

/// Returns a warning for each switch that would be on with an unintended value of its device.
/// `rows` are the rows to write.
///
/// The order between devices is not judged, because it is often deliberate: a chiller starts before
/// a heater is set.
pub(super) fn warnings(site: &SiteSpec, rows: &[PresetRow]) -> Vec<(TagPath, String)> {
    let stages: Vec<Stage> = rows.iter().map(|row| stage(site, row)).collect();
    let ends_before = |first: usize, second: usize| first < second && rows[first].wait;
    let mut warnings = Vec::new();

    for (switch, PresetRow { tag, .. }) in rows.iter().enumerate() {
        let mut settings = (0..rows.len())
            .filter(|at| stages[*at] == Stage::Setting && rows[*at].tag.device() == tag.device());
        let (setting, risk) = match stages[switch] {
            Stage::On => (
                settings.find(|at| !ends_before(*at, switch)),
                "is switched on before",
            ),
            Stage::Off => (
                settings.find(|at| !ends_before(switch, *at) && !is_safe(site, &rows[*at])),
                "is still on when",
            ),
            Stage::Setting => continue,
        };

        if let Some(at) = setting {
            let remedy = "check the order and the waiting of these rows";
            warnings.push((
                tag.clone(),
                format!("{tag} {risk} {} gets its value; {remedy}", rows[at].tag),
            ));
        }
    }

    warnings
}

/// Returns whether a row writes its tag's safe value, or 0 if there is none. A supply is often
/// ramped down before it is switched off.
fn is_safe(site: &SiteSpec, row: &PresetRow) -> bool {
    let safe = site.tag(&row.tag).and_then(|(_, spec)| spec.safe.clone());
    row.value.within(&safe.unwrap_or(Value::F64(0.0)), 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Name;
    use labkeeper_model::site::{DeviceSpec, Labels, ValueType};

    fn site() -> SiteSpec {
        let name = |text: &str| Name::new(text).expect("a name");
        let of_type = |value_type| TagSpec {
            value_type,
            ..TagSpec::default()
        };
        let tags = [
            ("output", of_type(ValueType::Bool)),
            (
                "inhibit",
                TagSpec {
                    safe: Some(Value::Bool(true)),
                    ..of_type(ValueType::Bool)
                },
            ),
            (
                "range",
                TagSpec {
                    labels: Labels([(0, "Off".into()), (1, "Low".into())].into()),
                    ..of_type(ValueType::I16)
                },
            ),
            (
                "relay",
                TagSpec {
                    limits: Some(Limits { min: 0.0, max: 1.0 }),
                    ..of_type(ValueType::I16)
                },
            ),
            (
                "voltage",
                TagSpec {
                    safe: Some(Value::F64(0.0)),
                    ..of_type(ValueType::F32)
                },
            ),
        ];
        let tags = tags
            .into_iter()
            .map(|(tag, spec)| (name(tag), spec))
            .collect();
        SiteSpec {
            devices: [(
                name("psu"),
                DeviceSpec {
                    segment: name("a"),
                    tags,
                    ..DeviceSpec::default()
                },
            )]
            .into(),
            ..SiteSpec::default()
        }
    }

    /// Parses words such as `output=true`. A leading `&` marks a row without waiting.
    fn rows(text: &str) -> Vec<PresetRow> {
        let row = |word: &str| {
            let (tag, value) = word.trim_start_matches('&').split_once('=').expect("a row");
            let value = value
                .parse()
                .map_or_else(|_| Value::Bool(value == "true"), Value::I64);
            let tag = TagPath::parse(&format!("a/psu/{tag}")).expect("a path");
            PresetRow {
                tag,
                value,
                unit: String::new(),
                wait: !word.starts_with('&'),
            }
        };
        text.split_whitespace().map(row).collect()
    }

    #[test]
    fn new_rows_switch_off_first_and_on_last_and_stored_rows_keep_their_order() {
        for (stored, captured, expected) in [
            (
                "",
                "output=true range=1 relay=1 voltage=5 inhibit=true",
                "inhibit=true voltage=5 output=true range=1 relay=1",
            ),
            (
                "",
                "inhibit=false voltage=5 output=false range=0 relay=0",
                "output=false range=0 relay=0 voltage=5 inhibit=false",
            ),
            (
                "output=true voltage=1",
                "voltage=5 output=true",
                "output=true voltage=5",
            ),
            (
                "output=true",
                "output=true range=1 voltage=5 relay=0",
                "relay=0 voltage=5 output=true range=1",
            ),
        ] {
            let mut sorted = rows(captured);
            sort(&site(), &mut sorted, &rows(stored));
            assert_eq!(sorted, rows(expected));
        }
    }

    #[test]
    fn output_that_is_on_with_another_value_causes_a_warning() {
        for risky in [
            "output=true voltage=5",
            "&voltage=5 output=true",
            "voltage=48 output=false",
            "&output=false voltage=48",
        ] {
            assert_eq!(warnings(&site(), &rows(risky)).len(), 1, "{risky}");
        }
        for harmless in [
            "voltage=5 output=true",
            "output=false voltage=48",
            "voltage=0 output=false",
            "output=true",
        ] {
            assert!(warnings(&site(), &rows(harmless)).is_empty(), "{harmless}");
        }
    }
}
