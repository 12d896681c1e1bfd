//! Reads and writes the TOML text of a preset. The canonical text has one line for each row, so
//! that a changed value is a one-line diff.
//!
//! ```toml
//! description = "Overnight"
//! rows = [
//!   { tag = "cryo/chiller-1/temperature_setpoint", value = 12.5, unit = "degC" },
//!   { tag = "cryo/chiller-1/running", value = true, wait = false },
//! ]
//! ```

use crate::finding::ConfigError;
use crate::source::{Table, TomlSource};
use crate::values::{self, InvalidValue};
use labkeeper_model::{ErrorCode, TagPath, Value};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use toml::de::DeValue;

/// Maximum number of rows. It equals the limit of a restore.
pub const PRESET_ROWS_MAX: usize = 500;
/// Maximum length of a description, a unit or a text value, in bytes. It is a short paragraph, and
/// twice the longest text of a tag.
const TEXT_BYTES_MAX: usize = 500;
/// The start of each row's line in the canonical text. The state machine relies on it to authorize
/// each row.
const ROW_START: &str = "  { tag = ";

/// An ordered set of setpoints.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Preset {
    pub description: String,
    pub rows: Vec<PresetRow>,
}

/// One setpoint of a preset.
#[derive(Clone, Debug, PartialEq)]
pub struct PresetRow {
    pub tag: TagPath,
    pub value: Value,
    /// The unit that the tag must have; empty if it is not checked.
    pub unit: String,
    /// Whether a restore waits for this row before it starts the next one.
    pub wait: bool,
}

impl Preset {
    /// Parses a preset. `file` names it in errors. The tags are not checked against a site.
    ///
    /// # Errors
    /// Returns all errors of the text, with their lines.
    pub fn parse(file: &str, text: &str) -> Result<Self, ConfigError> {
        let source = TomlSource::parse(file, text);
        let preset = if source.is_readable() {
            read(source.root())
        } else {
            Self::default()
        };

        if source.has_errors() {
            Err(ConfigError {
                code: ErrorCode::ConfigInvalid,
                findings: source.into_findings(),
            })
        } else {
            Ok(preset)
        }
    }

    /// Returns the canonical text, which omits default values.
    pub fn to_toml(&self) -> String {
        let mut text = if self.description.is_empty() {
            String::new()
        } else {
            format!("description = {}\n", quoted(&self.description))
        };

        text.push_str("rows = [\n");
        for row in &self.rows {
            let value = match &row.value {
                Value::Text(value) => quoted(value),
                // This is the shortest text that gives the same number. It always has a point or an
                // exponent.
                Value::F64(value) => format!("{value:?}"),
                other => other.to_string(),
            };
            let unit = if row.unit.is_empty() {
                String::new()
            } else {
                format!(", unit = {}", quoted(&row.unit))
            };
            let wait = if row.wait { "" } else { ", wait = false" };
            // Writing to a String cannot fail.
            let _ = writeln!(
                text,
                "{ROW_START}\"{}\", value = {value}{unit}{wait} }},",
                row.tag
            );
        }

        text + "]\n"
    }

    /// Returns the description and the number of rows of a canonical text, without parsing the
    /// rows.
    pub fn summarize(canonical: &str) -> (String, usize) {
        let description = canonical
            .lines()
            .next()
            .and_then(|line| DeValue::parse(line.strip_prefix("description = ")?).ok());
        let description = description
            .and_then(|value| values::text(value.get_ref()).ok())
            .unwrap_or_default();

        (
            description,
            canonical
                .lines()
                .filter(|line| line.starts_with(ROW_START))
                .count(),
        )
    }
}

fn read(root: Table<'_>) -> Preset {
    let description = root.get("description", short_text).unwrap_or_default();
    let tables = root.list_of_tables("rows");
    if !(1..=PRESET_ROWS_MAX).contains(&tables.len()) {
        let remedy = format!(
            "list 1 to {PRESET_ROWS_MAX} rows such as {{ tag = \"cryo/chiller-1/running\", value = true }}"
        );
        root.error(
            "rows",
            InvalidValue::new(format!("has {} rows", tables.len()), remedy),
        );
    }

    let mut tags = BTreeSet::new();
    let mut rows = Vec::new();
    for table in tables.into_iter().take(PRESET_ROWS_MAX) {
        let tag = table.require("tag", "\"segment/device/tag\"", tag_path);
        let value = table.require("value", "12.5", setpoint);
        let unit = table.get("unit", short_text).unwrap_or_default();
        let wait = table.get("wait", values::flag).unwrap_or(true);
        if let Some(tag) = &tag
            && !tags.insert(tag.clone())
        {
            table.error(
                "tag",
                InvalidValue::new(
                    format!("{tag} has an earlier row"),
                    "remove one of the rows",
                ),
            );
        }

        rows.extend(tag.zip(value).map(|(tag, value)| PresetRow {
            tag,
            value,
            unit,
            wait,
        }));
        table.finish();
    }

    root.finish();
    Preset { description, rows }
}

fn short_text(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    if text.len() > TEXT_BYTES_MAX {
        return Err(InvalidValue::new(
            format!("has {} bytes", text.len()),
            format!("shorten it to {TEXT_BYTES_MAX} bytes"),
        ));
    }
    Ok(text)
}

fn tag_path(value: &DeValue<'_>) -> Result<TagPath, InvalidValue> {
    TagPath::parse(&values::text(value)?).map_err(|error| {
        InvalidValue::new(
            error.to_string(),
            "write it like \"cryo/chiller-1/running\"",
        )
    })
}

fn setpoint(value: &DeValue<'_>) -> Result<Value, InvalidValue> {
    match value {
        DeValue::Boolean(flag) => Ok(Value::Bool(*flag)),
        DeValue::String(_) => short_text(value).map(Value::Text),
        DeValue::Integer(integer) => {
            let digits = integer.as_str();
            let radix = integer.radix();
            let parsed = i64::from_str_radix(digits, radix)
                .map(Value::I64)
                .or_else(|_| u64::from_str_radix(digits, radix).map(Value::U64));
            parsed.map_err(|_| {
                InvalidValue::new(
                    "does not fit into 64 bits",
                    "write it with an exponent, like 1e20",
                )
            })
        }
        DeValue::Float(_) => {
            let number = Some(values::number(value)?).filter(|number| number.is_finite());
            number.map(Value::F64).ok_or_else(|| {
                InvalidValue::new("is not a finite number", "write a number like 12.5")
            })
        }
        other => Err(InvalidValue::wrong_type(
            "a number, a string, or true or false",
            other,
        )),
    }
}

/// Writes a text as a basic TOML string on one line.
fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            _ if character.is_control() => {
                let _ = write!(out, "\\u{:04X}", u32::from(character));
            }
            _ => out.push(character),
        }
    }
    out + "\""
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn any_layout_becomes_the_canonical_text() {
        let text = "# mine\r\n[[rows]]\r\nvalue = 1.50e1\r\ntag = 'a/b/c'\r\nwait = true\r\n[[rows]]\r\ntag = 'a/b/d'\r\nvalue = 0x10\r\nwait = false\r\n";
        let expected = "rows = [\n  { tag = \"a/b/c\", value = 15.0 },\n  { tag = \"a/b/d\", value = 16, wait = false },\n]\n";
        assert_eq!(
            Preset::parse("night.toml", text)
                .expect("a preset")
                .to_toml(),
            expected
        );
    }

    #[test]
    fn all_errors_are_reported_with_their_lines() {
        let text = "rows = [\n{ tag = 'a/b/c', value = nan },\n{ tag = 'a/b/c', value = 1, wiat = false },\n{ tag = 'a/b' },\n]\n";
        let findings = Preset::parse("night.toml", text)
            .expect_err("errors")
            .findings;
        let places: BTreeSet<_> = findings
            .iter()
            .map(|finding| (finding.line.expect("a line"), finding.key.as_str()))
            .collect();
        let expected = [
            (2, "rows.0.value"),
            (3, "rows.1.tag"),
            (3, "rows.1.wiat"),
            (4, "rows.2.tag"),
            (4, "rows.2.value"),
        ];
        assert_eq!(places, BTreeSet::from(expected));
        assert_eq!(
            Preset::parse("night.toml", "")
                .expect_err("no rows")
                .findings[0]
                .message,
            "has 0 rows"
        );
    }

    fn any_value() -> impl Strategy<Value = Value> {
        prop_oneof![
            any::<bool>().prop_map(Value::Bool),
            any::<i64>().prop_map(Value::I64),
            ((1_u64 << 63)..=u64::MAX).prop_map(Value::U64),
            any::<f64>()
                .prop_filter("finite", |number| number.is_finite())
                .prop_map(Value::F64),
            "(?s).{0,20}".prop_map(Value::Text),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(45), ..ProptestConfig::default() })]

        #[test]
        fn canonical_text_round_trips(
            description in "(?s).{0,40}",
            rows in prop::collection::vec((any_value(), "(?s).{0,5}", any::<bool>()), 1..6),
        ) {
            let tag = |index: usize| TagPath::parse(&format!("a/b/t{index}")).expect("a path");
            let rows = rows.into_iter().enumerate().map(|(index, (value, unit, wait))| PresetRow { tag: tag(index), value, unit, wait });
            let preset = Preset { description, rows: rows.collect() };
            let text = preset.to_toml();
            prop_assert_eq!(Preset::summarize(&text), (preset.description.clone(), preset.rows.len()));
            prop_assert_eq!(Preset::parse("night.toml", &text), Ok(preset));
        }
    }
}
