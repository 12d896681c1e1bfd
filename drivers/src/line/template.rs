//! From a value to a line: `VOLT {value:.3}`. Pure.
//!
//! A template is taken apart once, so a text that has `{unit}` in it stays that text.

use crate::scale::Scale;
use labkeeper_model::Value;
use labkeeper_model::site::TagSpec;

/// Numbers of this size are written without an exponent, which simple instruments do not know; others would be mostly zeros.
const PLAIN: std::ops::Range<f64> = 1e-6..1e15;

/// A part of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Text(String),
    /// Filled with zeros to its width.
    Value {
        width: u8,
        decimals: Option<u8>,
    },
    /// The value as `1.50E-03`.
    Exponential {
        decimals: u8,
    },
    Unit,
    Id,
}

/// A line with gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template(pub(crate) Vec<Part>);

impl Template {
    /// Takes a declared line apart; the error is for people.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = text.split('{');
        let mut parts = vec![Part::Text(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            let (gap, rest) = match piece.split_once('}') {
                Some(("unit", rest)) => (Part::Unit, rest),
                Some(("id", rest)) => (Part::Id, rest),
                Some(("value", rest)) => (Part::Value { width: 0, decimals: None }, rest),
                Some((gap, rest)) if let Some(form) = gap.strip_prefix("value:") => {
                    let unknown = || {
                        format!(
                            "{{{gap}}} is no form of a value; write {{value}}, {{value:.3}}, {{value:.2e}}, {{value:04}} or {{value:06.2}}"
                        )
                    };
                    (value_in(form).ok_or_else(unknown)?, rest)
                }
                _ => (Part::Text("{".into()), piece),
            };
            parts.extend([gap, Part::Text(rest.to_owned())]);
        }
        Ok(Self(parts))
    }

    /// The line that writes a value, which is in the tag's unit.
    pub(super) fn fill(&self, tag: &TagSpec, value: &Value, unit_id: u8, id: &str) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Unit => unit_id.to_string(),
            Part::Exponential { decimals } => {
                value.as_f64().map_or_else(|| spell(tag, value, 0, None), |value| exponential(Scale::of(tag).raw(value), *decimals))
            }
            Part::Id => id.to_owned(),
            Part::Value { width, decimals } => spell(tag, value, usize::from(*width), decimals.map(usize::from)),
        };
        self.0.iter().map(part).collect()
    }

    /// What a number becomes by being spelled, in the tag's unit, if that is beyond its limits.
    pub(super) fn beyond_limits(&self, tag: &TagSpec, value: &Value) -> Option<f64> {
        let (limits, scale) = (tag.limits?, Scale::of(tag));
        let spelled = self.0.iter().filter_map(|part| match part {
            Part::Exponential { decimals } => Some(exponential(scale.raw(value.as_f64()?), *decimals)),
            Part::Value { decimals, .. } => Some(spell(tag, value, 0, decimals.map(usize::from))),
            _ => None,
        });
        // Scaling there and back may change the last digits.
        let is_beyond = |sent: &f64| (limits.min - sent).max(sent - limits.max) > 1e-12 * sent.abs().max(tag.offset.abs());
        spelled.filter_map(|text| Some(scale.value(text.parse().ok()?))).find(is_beyond)
    }
}

fn value_in(form: &str) -> Option<Part> {
    if let Some(form) = form.strip_suffix('e') {
        return Some(Part::Exponential { decimals: form.strip_prefix('.')?.parse().ok()? });
    }
    let (width, decimals) = match form.split_once('.') {
        Some((width, decimals)) => (width, Some(decimals.parse().ok()?)),
        None => (form, None),
    };
    Some(Part::Value { width: if width.is_empty() { 0 } else { width.strip_prefix('0')?.parse().ok()? }, decimals })
}

/// With a sign and two digits in the exponent, as instruments that count characters want it.
fn exponential(raw: f64, decimals: u8) -> String {
    let plain = format!("{raw:.*E}", usize::from(decimals));
    let padded = |(digits, exponent): (&str, &str)| Some(format!("{digits}E{:+03}", exponent.parse::<i16>().ok()?));
    plain.split_once('E').and_then(padded).unwrap_or(plain)
}

fn spell(tag: &TagSpec, value: &Value, width: usize, decimals: Option<usize>) -> String {
    let is_exact = decimals.is_none() && tag.is_unscaled();
    let raw = match value {
        Value::Text(text) => return text.clone(),
        Value::I64(whole) if is_exact => return format!("{whole:0width$}"),
        Value::U64(whole) if is_exact => return format!("{whole:0width$}"),
        Value::Bool(flag) => f64::from(*flag),
        number => Scale::of(tag).raw(number.as_f64().unwrap_or_default()),
    };
    // Fifteen digits leave out what scaling adds: 0.3 / 0.1 is 2.9999999999999996. Adding zero takes the sign from -0.
    let raw = 0.0 + if tag.value_type.is_integer() { raw.round() } else { format!("{raw:.14e}").parse().unwrap_or(raw) };
    match decimals {
        Some(decimals) => format!("{raw:0width$.decimals$}"),
        None if raw == 0.0 || PLAIN.contains(&raw.abs()) => format!("{raw:0width$}"),
        None => format!("{raw:E}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::ValueType::{Bool, F64, I16, Text, U64};

    #[test]
    fn rounding_takes_no_value_beyond_its_limits() {
        let tag = TagSpec { value_type: F64, limits: Some(labkeeper_model::site::Limits { min: 0.0, max: 2.6 }), ..TagSpec::default() };
        let beyond = |template| Template::parse(template).unwrap().beyond_limits(&tag, &Value::F64(2.6));
        assert_eq!(["V {value:.0}", "V {value:.0e}", "V {value:.1}", "V {value}"].map(beyond), [Some(3.0), Some(3.0), None, None]);
    }

    #[test]
    fn gaps_are_filled_and_other_braces_stand_for_themselves() {
        for (template, value_type, scale, value, line) in [
            ("VOLT {value:.3}", F64, 1.0, Value::F64(1.23456), "VOLT 1.235"),
            ("SP1,{value:.2e}", F64, 1.0, Value::F64(0.0015), "SP1,1.50E-03"),
            ("S{value:06.1}", F64, 1.0, Value::F64(-2.5), "S-002.5"),
            ("{value}", F64, 0.1, Value::F64(0.3), "3"),
            ("{value}", F64, 1.0, Value::F64(2.5e-12), "2.5E-12"),
            ("#{unit}T{value:04}", I16, 0.1, Value::F64(21.46), "#7T0215"),
            ("{value}", I16, 0.1, Value::F64(-0.01), "0"),
            ("{value}", U64, 1.0, Value::U64(u64::MAX), "18446744073709551615"),
            ("{\"on\":{value},\"n\":{id}}{", Bool, 1.0, Value::Bool(true), "{\"on\":1,\"n\":4-2}{"),
            ("DISP {value}", Text(9), 1.0, Value::Text("{unit}".into()), "DISP {unit}"),
        ] {
            let tag = TagSpec { value_type, scale, ..TagSpec::default() };
            assert_eq!(Template::parse(template).unwrap().fill(&tag, &value, 7, "4-2"), line);
        }
        for unknown in ["{value:.3f}", "{value:5}", "{value:.999}"] {
            assert!(Template::parse(unknown).unwrap_err().starts_with(unknown));
        }
    }
}
