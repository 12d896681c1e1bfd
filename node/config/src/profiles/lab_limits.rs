//! Finds the setpoints of a profile whose limits only the lab can know, and fills them in.
//!
//! These are the writable numbers without `limits`. A profile can also give the instrument's own
//! range, and ask for a narrower one with the comment [`MARK`] at the end of that line.

use super::Profile;
use labkeeper_model::site::{Limits, ValueType};
use std::collections::BTreeMap;
use toml_edit::{InlineTable, Item, Value};

const MARK: &str = "# lab limits";

/// The lab's limits, by the name of the tag.
pub type ChosenLimits = BTreeMap<String, Limits>;

/// A setpoint whose limits depend on what is connected to the instrument.
#[derive(Clone, Debug, PartialEq)]
pub struct LabLimit {
    pub tag: String,
    pub unit: String,
    /// The instrument's own range, if the profile gives it.
    pub range: Option<Limits>,
}

impl LabLimit {
    /// Parses the limits that a user has typed, such as `0 325`.
    pub fn parse(&self, answer: &str) -> Result<Limits, String> {
        let numbers: Vec<Option<f64>> = answer
            .split_whitespace()
            .filter(|word| *word != "to")
            .map(|word| word.parse().ok().filter(|number: &f64| number.is_finite()))
            .collect();
        let [Some(min), Some(max)] = numbers[..] else {
            return Err("type two numbers with a space between them, such as `0 12.5`".into());
        };
        if min > max {
            return Err("type the lower limit first".into());
        }

        if let Some(range) = self.range
            && (min < range.min || max > range.max)
        {
            return Err(format!(
                "the instrument's range is {} to {}; type limits within it",
                range.min, range.max
            ));
        }
        Ok(Limits { min, max })
    }
}

impl Profile {
    /// Returns the setpoints whose limits only the lab can know, in the order of the profile.
    pub fn lab_limits(self) -> Vec<LabLimit> {
        let document = self.document();
        tags_of(&document["profiles"][self.name])
            .filter(|(_, tag)| is_numeric_setpoint(tag))
            .filter(|(_, tag)| limits_of(tag).is_none() || is_marked(tag))
            .map(|(name, tag)| LabLimit {
                tag: name.to_owned(),
                unit: text_of(tag, "unit").to_owned(),
                range: limits_of(tag),
            })
            .collect()
    }

    /// Returns the profile's text with these limits.
    pub(super) fn text_with(self, limits: &ChosenLimits) -> String {
        let mut document = self.document();
        for (name, Limits { min, max }) in limits {
            let tag = &mut document["profiles"][self.name]["tags"][name.as_str()];
            let range = InlineTable::from_iter([("min", *min), ("max", *max)]);
            tag["limits"] = toml_edit::value(range);

            // Otherwise the space before the closing brace would stand before the new comma.
            if let Some(inline) = tag.as_inline_table_mut() {
                inline.fmt();
            }
        }
        document.to_string()
    }
}

pub(super) fn tags_of(profile: &Item) -> impl Iterator<Item = (&str, &Item)> {
    let tags = profile.get("tags").and_then(Item::as_table_like);
    tags.into_iter().flat_map(|tags| tags.iter())
}

/// Returns a string key of a table, or an empty text.
pub(super) fn text_of<'t>(table: &'t Item, key: &str) -> &'t str {
    table.get(key).and_then(Item::as_str).unwrap_or_default()
}

pub(super) fn limits_of(tag: &Item) -> Option<Limits> {
    let bound = |key: &str| number_of(tag.get("limits")?.get(key)?.as_value()?);
    Some(Limits {
        min: bound("min")?,
        max: bound("max")?,
    })
}

pub(super) fn number_of(value: &Value) -> Option<f64> {
    match value.as_integer() {
        Some(integer) => labkeeper_model::Value::I64(integer).as_f64(),
        None => value.as_float(),
    }
}

fn is_numeric_setpoint(tag: &Item) -> bool {
    let is_writable = matches!(text_of(tag, "access"), "rw" | "w");
    let is_number = ValueType::parse(text_of(tag, "type")).is_some_and(ValueType::is_number);
    is_writable && is_number && tag.get("labels").is_none() && tag.get("action").is_none()
}

fn is_marked(tag: &Item) -> bool {
    let ends_with_mark = |item: &Item| {
        let comment = item
            .as_value()
            .and_then(|value| value.decor().suffix()?.as_str());
        comment.is_some_and(|comment| comment.contains(MARK))
    };
    ends_with_mark(tag) || tag.get("limits").is_some_and(ends_with_mark)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVEN: Profile = Profile {
        name: "oven",
        text: r#"[profiles.oven.tags]
reading = { type = "f64" }
target = { type = "f64", unit = "K", access = "rw" }
power = { type = "f64", access = "rw", limits = { min = 0, max = 100 } } # lab limits
gain = { type = "f64", access = "rw", limits = { min = 0, max = 9 } }
mode = { type = "u16", access = "rw", labels = { 0 = "off" } }
reset = { type = "u16", access = "w", action = true }
"#,
    };

    #[test]
    fn open_and_marked_setpoints_are_asked_for_and_filled_in() {
        let open = OVEN.lab_limits();
        let names: Vec<&str> = open.iter().map(|limit| limit.tag.as_str()).collect();
        assert_eq!(names, ["target", "power"]);

        let chosen = open
            .iter()
            .map(|limit| (limit.tag.clone(), limit.parse("1.5 to 80").unwrap()))
            .collect();
        let text = OVEN.text_with(&chosen);
        assert_eq!(
            text.matches(r#"access = "rw", limits = { min = 1.5, max = 80.0 } }"#)
                .count(),
            2,
            "{text}"
        );
    }

    #[test]
    fn unclear_or_impossible_limits_are_refused() {
        let power = &OVEN.lab_limits()[1];
        for answer in [
            "5", "1 2 3", "0,5 10", "0 10W", "0 nan", "9 1", "0 101", "-1 5",
        ] {
            assert!(power.parse(answer).is_err(), "{answer}");
        }
    }
}
