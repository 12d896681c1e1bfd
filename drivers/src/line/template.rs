//! Formats a value into a command line, with a template such as `VOLT {value:.3}`. Does no I/O.
//!
//! A template is parsed once, so a string value that contains `{unit}` is sent unchanged.

use super::hex;
use crate::scale::Scale;
use labkeeper_model::Value;
use labkeeper_model::site::{TagSpec, ValueType};

/// Numbers in this range are formatted without an exponent, because simple instruments cannot parse
/// exponents. Outside the range, fixed notation would consist mostly of zeros.
const FIXED_NOTATION_RANGE: std::ops::Range<f64> = 1e-6..1e15;

/// Literal text or a placeholder in a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TemplatePart {
    Text(String),
    /// The value, padded with zeros to `width`.
    Value {
        width: u8,
        decimals: Option<u8>,
    },
    /// The value in the form `1.50E-03`.
    Exponential {
        decimals: u8,
    },
    /// The value in hexadecimal, padded with zeros to `width`.
    Hex {
        width: u8,
        is_lowercase: bool,
    },
    /// The label of the value.
    Label,
    Unit,
    Id,
}

/// A command line with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template(pub(crate) Vec<TemplatePart>);

impl Template {
    /// Parses a configured template. The error is a message for users.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = text.split('{');
        let mut parts = vec![TemplatePart::Text(
            pieces.next().unwrap_or_default().to_owned(),
        )];

        for piece in pieces {
            let (placeholder, rest) = match piece.split_once('}') {
                Some(("unit", rest)) => (TemplatePart::Unit, rest),
                Some(("label", rest)) => (TemplatePart::Label, rest),
                Some(("id", rest)) => (TemplatePart::Id, rest),
                Some(("value", rest)) => (
                    TemplatePart::Value {
                        width: 0,
                        decimals: None,
                    },
                    rest,
                ),
                Some((placeholder, rest))
                    if let Some(spec) = placeholder.strip_prefix("value:") =>
                {
                    let unknown = || {
                        format!(
                            "{{{placeholder}}} is not a valid format; use {{value}}, {{value:.3}}, {{value:.2e}}, {{value:04}}, {{value:06.2}} or {{value:04X}}"
                        )
                    };
                    (parse_value_format(spec).ok_or_else(unknown)?, rest)
                }
                _ => (TemplatePart::Text("{".into()), piece),
            };
            parts.extend([placeholder, TemplatePart::Text(rest.to_owned())]);
        }

        Ok(Self(parts))
    }

    /// Returns whether the template sends the label of the value.
    pub(super) fn has_label(&self) -> bool {
        self.0.contains(&TemplatePart::Label)
    }

    /// Checks that the formats suit the tag's type. The error is a message for users.
    pub(super) fn check_type(&self, kind: ValueType) -> Result<(), String> {
        for width in self.hex_widths() {
            if !kind.is_integer() && kind != ValueType::Bool {
                return Err(format!(
                    "a {kind} cannot be sent in hexadecimal; choose an integer type such as \"i16\", and add scale for fractions"
                ));
            }

            // In another width, the instrument would look for the sign in another bit.
            if let Some(digits) = hex::signed_digits(kind)
                && ![0, digits].contains(&width)
            {
                return Err(format!(
                    "a negative {kind} has {digits} hexadecimal digits, not {width}; write {{value:0{digits}X}}, or choose an unsigned type"
                ));
            }
        }

        Ok(())
    }

    /// Returns the width of a hexadecimal field for which the value has too many digits.
    pub(super) fn exceeded_hex_width(&self, tag: &TagSpec, value: &Value) -> Option<u8> {
        self.hex_widths()
            .filter(|width| *width > 0)
            .find(|width| format_hex(tag, value, 0).len() > usize::from(*width))
    }

    fn hex_widths(&self) -> impl Iterator<Item = u8> {
        self.0.iter().filter_map(|part| match part {
            TemplatePart::Hex { width, .. } => Some(*width),
            _ => None,
        })
    }

    /// Returns the quotation mark that encloses the value, if there is one.
    pub(crate) fn quote(&self) -> Option<char> {
        let before_value = self.0.iter().map_while(|part| match part {
            TemplatePart::Text(text) => Some(text.as_str()),
            TemplatePart::Unit | TemplatePart::Id => Some(""),
            TemplatePart::Value { .. }
            | TemplatePart::Exponential { .. }
            | TemplatePart::Hex { .. }
            | TemplatePart::Label => None,
        });

        before_value
            .flat_map(str::chars)
            .fold(None, |open: Option<char>, c| match open {
                None => matches!(c, '"' | '\'').then_some(c),
                Some(quote) => (c != quote).then_some(quote),
            })
    }

    /// Returns the line that writes `value`, which is in the tag's unit. Inside quotes, a quotation
    /// mark is doubled, as in IEEE 488.2.
    pub(super) fn fill(&self, tag: &TagSpec, value: &Value, unit_id: u8, id: &str) -> String {
        let quote = self.quote();
        let escape = |text: &str| {
            quote.map_or_else(
                || text.to_owned(),
                |quote| text.replace(quote, &format!("{quote}{quote}")),
            )
        };

        let part = |part: &TemplatePart| match part {
            TemplatePart::Text(text) => text.clone(),
            TemplatePart::Label => tag
                .labels
                .label(value)
                .map_or_else(|| format_value(tag, value, 0, None), escape),
            TemplatePart::Unit => unit_id.to_string(),
            TemplatePart::Exponential { decimals } => value.as_f64().map_or_else(
                || format_value(tag, value, 0, None),
                |value| format_exponential(Scale::of(tag).raw(value), *decimals),
            ),
            TemplatePart::Hex {
                width,
                is_lowercase,
            } => {
                let digits = format_hex(tag, value, *width);
                if *is_lowercase {
                    digits.to_ascii_lowercase()
                } else {
                    digits
                }
            }
            TemplatePart::Id => id.to_owned(),
            TemplatePart::Value { width, decimals } => escape(&format_value(
                tag,
                value,
                usize::from(*width),
                decimals.map(usize::from),
            )),
        };

        self.0.iter().map(part).collect()
    }

    /// Returns the value after rounding by the template, in the tag's unit, if the rounding takes
    /// it outside the tag's limits.
    pub(super) fn rounded_outside_limits(&self, tag: &TagSpec, value: &Value) -> Option<f64> {
        let limits = tag.limits?;
        let scale = Scale::of(tag);
        let formatted = self.0.iter().filter_map(|part| match part {
            TemplatePart::Exponential { decimals } => {
                Some(format_exponential(scale.raw(value.as_f64()?), *decimals))
            }
            TemplatePart::Value { decimals, .. } => {
                Some(format_value(tag, value, 0, decimals.map(usize::from)))
            }
            TemplatePart::Hex { .. } => Some(raw_integer(tag, value).to_string()),
            _ => None,
        });

        // Scaling and unscaling may change the last digits.
        let is_outside = |sent: &f64| {
            (limits.min - sent).max(sent - limits.max) > 1e-12 * sent.abs().max(tag.offset.abs())
        };

        formatted
            .filter_map(|text| Some(scale.value(text.parse().ok()?)))
            .find(is_outside)
    }
}

fn parse_value_format(spec: &str) -> Option<TemplatePart> {
    if let Some(spec) = spec.strip_suffix('e') {
        return Some(TemplatePart::Exponential {
            decimals: spec.strip_prefix('.')?.parse().ok()?,
        });
    }
    if let Some(width) = spec.strip_suffix(['x', 'X']) {
        return Some(TemplatePart::Hex {
            width: parse_width(width)?,
            is_lowercase: spec.ends_with('x'),
        });
    }

    let (width, decimals) = match spec.split_once('.') {
        Some((width, decimals)) => (width, Some(decimals.parse().ok()?)),
        None => (spec, None),
    };
    Some(TemplatePart::Value {
        width: parse_width(width)?,
        decimals,
    })
}

/// Parses a width such as `04`. No width is 0.
fn parse_width(text: &str) -> Option<u8> {
    if text.is_empty() {
        return Some(0);
    }
    text.strip_prefix('0')?.parse().ok()
}

fn format_hex(tag: &TagSpec, value: &Value, width: u8) -> String {
    hex::format(tag.value_type, raw_integer(tag, value), width.into())
}

/// Returns the raw number for the value of an integer or a boolean tag.
fn raw_integer(tag: &TagSpec, value: &Value) -> i128 {
    match value {
        Value::I64(integer) if tag.is_unscaled() => (*integer).into(),
        Value::U64(integer) if tag.is_unscaled() => (*integer).into(),
        Value::Bool(flag) => (*flag).into(),
        number => Scale::of(tag)
            .raw(number.as_f64().unwrap_or_default())
            .round() as i128,
    }
}

/// Formats a number with a signed two-digit exponent, as instruments with fixed-width fields
/// require.
fn format_exponential(raw: f64, decimals: u8) -> String {
    let plain = format!("{raw:.*E}", usize::from(decimals));
    let padded = |(digits, exponent): (&str, &str)| {
        Some(format!("{digits}E{:+03}", exponent.parse::<i16>().ok()?))
    };
    plain.split_once('E').and_then(padded).unwrap_or(plain)
}

fn format_value(tag: &TagSpec, value: &Value, width: usize, decimals: Option<usize>) -> String {
    let is_exact = decimals.is_none() && tag.is_unscaled();
    let raw = match value {
        Value::Text(text) => return text.clone(),
        Value::I64(integer) if is_exact => return format!("{integer:0width$}"),
        Value::U64(integer) if is_exact => return format!("{integer:0width$}"),
        Value::Bool(flag) => f64::from(*flag),
        number => Scale::of(tag).raw(number.as_f64().unwrap_or_default()),
    };

    // Rounding to fifteen digits removes the error of scaling: 0.3 / 0.1 is 2.9999999999999996.
    // Adding zero turns -0 into 0.
    let raw = 0.0
        + if tag.value_type.is_integer() {
            raw.round()
        } else {
            format!("{raw:.14e}").parse().unwrap_or(raw)
        };

    match decimals {
        Some(decimals) => format!("{raw:0width$.decimals$}"),
        None if raw == 0.0 || FIXED_NOTATION_RANGE.contains(&raw.abs()) => format!("{raw:0width$}"),
        None => format!("{raw:E}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::ValueType::{Bool, F64, I16, Text, U64};

    #[test]
    fn rounding_outside_the_limits_is_detected() {
        let tag = TagSpec {
            value_type: F64,
            limits: Some(labkeeper_model::site::Limits { min: 0.0, max: 2.6 }),
            ..TagSpec::default()
        };
        let rounded_outside = |template| {
            Template::parse(template)
                .unwrap()
                .rounded_outside_limits(&tag, &Value::F64(2.6))
        };
        assert_eq!(
            ["V {value:.0}", "V {value:.0e}", "V {value:.1}", "V {value}"].map(rounded_outside),
            [Some(3.0), Some(3.0), None, None]
        );
    }

    #[test]
    fn hexadecimal_field_that_would_change_the_value_is_refused() {
        let byte = Template::parse("{value:02X}").unwrap();
        assert!(byte.check_type(U64).is_ok());
        assert!(byte.check_type(I16).is_err());
        assert!(byte.check_type(F64).is_err());

        let tag = TagSpec {
            value_type: U64,
            ..TagSpec::default()
        };
        assert_eq!(byte.exceeded_hex_width(&tag, &Value::U64(255)), None);
        assert_eq!(byte.exceeded_hex_width(&tag, &Value::U64(256)), Some(2));
    }

    #[test]
    fn placeholders_are_filled_and_other_braces_are_literal() {
        for (template, value_type, scale, value, line) in [
            (
                "VOLT {value:.3}",
                F64,
                1.0,
                Value::F64(1.23456),
                "VOLT 1.235",
            ),
            (
                "SP1,{value:.2e}",
                F64,
                1.0,
                Value::F64(0.0015),
                "SP1,1.50E-03",
            ),
            ("S{value:06.1}", F64, 1.0, Value::F64(-2.5), "S-002.5"),
            ("{value}", F64, 0.1, Value::F64(0.3), "3"),
            ("{value}", F64, 1.0, Value::F64(2.5e-12), "2.5E-12"),
            ("#{unit}T{value:04}", I16, 0.1, Value::F64(21.46), "#7T0215"),
            ("{value}", I16, 0.1, Value::F64(-0.01), "0"),
            ("{M00{value:04X}", I16, 0.01, Value::F64(20.0), "{M0007D0"),
            ("{M00{value:04X}", I16, 0.01, Value::F64(-2.0), "{M00FF38"),
            ("{M14{value:04X}", Bool, 1.0, Value::Bool(true), "{M140001"),
            ("{value:x}", U64, 1.0, Value::U64(255), "ff"),
            (
                "{value}",
                U64,
                1.0,
                Value::U64(u64::MAX),
                "18446744073709551615",
            ),
            (
                "{\"on\":{value},\"n\":{id}}{",
                Bool,
                1.0,
                Value::Bool(true),
                "{\"on\":1,\"n\":4-2}{",
            ),
            (
                "DISP {value}",
                Text(9),
                1.0,
                Value::Text("{unit}".into()),
                "DISP {unit}",
            ),
            (
                "DISP \"{value}\"",
                Text(9),
                1.0,
                Value::Text("5\" o'k".into()),
                "DISP \"5\"\" o'k\"",
            ),
            (
                "DISP \"a\",'{value}'",
                Text(9),
                1.0,
                Value::Text("5\" o'k".into()),
                "DISP \"a\",'5\" o''k'",
            ),
            (
                "DISP {value}",
                Text(9),
                1.0,
                Value::Text("\"a\"".into()),
                "DISP \"a\"",
            ),
        ] {
            let tag = TagSpec {
                value_type,
                scale,
                ..TagSpec::default()
            };
            assert_eq!(
                Template::parse(template)
                    .unwrap()
                    .fill(&tag, &value, 7, "4-2"),
                line
            );
        }
        for unknown in ["{value:.3f}", "{value:5}", "{value:.999}"] {
            assert!(Template::parse(unknown).unwrap_err().starts_with(unknown));
        }
    }
}
