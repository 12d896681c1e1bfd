//! How a tag is shown to users. These settings affect neither its readings nor its device.

use super::keys::kinds::*;
use crate::Value;

/// The display settings of a tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TagDisplay {
    /// The name that users see, or empty.
    pub title: String,
    /// The number of significant digits of a reading.
    pub digits: Option<u32>,
    /// The number of decimal places of a reading.
    pub decimals: Option<u32>,
    /// The lower end of its scale, in the tag's unit.
    pub min: Option<f64>,
    /// The upper end of its scale, in the tag's unit.
    pub max: Option<f64>,
    /// Whether its scale is logarithmic.
    pub log: bool,
    /// For a bool: the labels of false and true. They are separate from [`super::Labels`], which
    /// drivers send to devices.
    pub bool_labels: Option<[String; 2]>,
}

impl TagDisplay {
    /// The most digits or decimals. A 64-bit float has no more reliable digits.
    pub const DIGITS_MAX: u32 = 15;

    /// Returns the label of a bool, if it has one.
    pub fn label(&self, value: &Value) -> Option<&str> {
        let Value::Bool(flag) = value else {
            return None;
        };
        self.bool_labels
            .as_ref()
            .map(|labels| labels[usize::from(*flag)].as_str())
    }

    /// Returns the bool that a label stands for, ignoring ASCII case.
    pub fn bool_of(&self, text: &str) -> Option<bool> {
        self.bool_labels
            .as_ref()?
            .iter()
            .position(|label| label.eq_ignore_ascii_case(text))
            .map(|index| index == 1)
    }

    /// Formats a finite number with `digits` or `decimals`, as the web UI does. Returns `None` if
    /// neither is set.
    pub fn format_number(&self, number: f64) -> Option<String> {
        let count = self
            .digits
            .or(self.decimals)
            .filter(|_| number.is_finite())?
            .min(Self::DIGITS_MAX) as usize;
        let text = if self.digits.is_some() {
            with_digits(number, count)
        } else {
            format!("{number:.count$}")
        };
        let is_zero = text.bytes().all(|byte| matches!(byte, b'-' | b'0' | b'.'));
        Some(if is_zero { text.replace('-', "") } else { text })
    }
}

/// Rounds to significant digits. The digits before the point are never replaced with zeros.
fn with_digits(number: f64, digits: usize) -> String {
    let precision = digits.saturating_sub(1);
    let scientific = format!("{number:.precision$e}");
    let exponent: isize = scientific
        .rsplit('e')
        .next()
        .and_then(|exponent| exponent.parse().ok())
        .unwrap_or(0);
    let decimals = precision.saturating_add_signed(-exponent);
    if (-2..6).contains(&exponent) {
        format!("{number:.decimals$}")
    } else {
        scientific
    }
}

keys! {
    pub(super) DISPLAY: TagDisplay = TagDisplay::default();
    /// The tag's scale in the web UI, such as `{ min = 1e-9, max = 1000, log = true }`. Default:
    /// from `limits` and the alarm limits
    "display" => self: table(&DISPLAY_SCALE)
        .suits(TagKind::QUANTITIES).python("Mapping[str, float | bool]"),
    /// The name that users see: one line of at most 64 bytes. Default: the tag's name in words
    "title" => self.title: text().python("str"),
    /// The significant digits of a reading. With 4, a reading of 0.01249 K is shown in full.
    /// Numbers below 0.01 or from 1,000,000 have an exponent. Without this key, large numbers have
    /// one from 1e12. Default: at least 4
    "digits" => self.digits: integer(1..=TagDisplay::DIGITS_MAX)
        .suits(TagKind::QUANTITIES).python("int"),
    /// The decimal places of a reading, instead of `digits`.
    "decimals" => self.decimals: integer(0..=TagDisplay::DIGITS_MAX)
        .suits(TagKind::QUANTITIES).python("int"),
    /// The two [labels](tags.md#labels) of a `bool`, such as `{ false = "closed", true = "open" }`.
    "labels" => self.bool_labels: bool_labels().when(|case| case.type_name == "bool")
        .suits(TagKind::CODES),
}

keys! {
    DISPLAY_SCALE: TagDisplay = TagDisplay::default();
    /// The lower end of the scale, in the tag's unit. Default: automatic
    "min" => self.min: number().in_tag_unit(),
    /// The upper end of the scale. Default: automatic
    "max" => self.max: number().in_tag_unit(),
    /// Whether the scale is logarithmic. `min` and `max` must then be above 0.
    "log" => self.log: flag(),
}

fn bool_labels() -> Kind<[String; 2]> {
    entries(Format::BoolLabels, text()).map(
        |labels: &[String; 2]| Some([false, true].into_iter().zip(labels.clone()).collect()),
        |labels| labels.into_values().collect::<Vec<_>>().try_into().ok(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_to_digits_or_decimals() {
        let digits = |digits, number| {
            TagDisplay {
                digits: Some(digits),
                ..TagDisplay::default()
            }
            .format_number(number)
        };
        for (count, number, text) in [
            (4, 0.012_49, "0.01249"),
            (3, 9.996, "10.0"),
            (2, 1013.4, "1013"),
            (3, -3.2e-7, "-3.20e-7"),
            (3, 0.0, "0.00"),
        ] {
            assert_eq!(digits(count, number).as_deref(), Some(text));
        }
        let decimals = TagDisplay {
            decimals: Some(1),
            ..TagDisplay::default()
        };
        assert_eq!(
            [21.46, -0.01].map(|number| decimals.format_number(number)),
            [Some("21.5".to_owned()), Some("0.0".to_owned())]
        );
        assert_eq!(
            (
                decimals.format_number(f64::NAN),
                TagDisplay::default().format_number(1.0)
            ),
            (None, None)
        );
    }

    #[test]
    fn bool_labels_are_looked_up_in_both_directions() {
        let valve = TagDisplay {
            bool_labels: Some(["closed".into(), "open".into()]),
            ..TagDisplay::default()
        };
        assert_eq!(
            (valve.label(&Value::Bool(true)), valve.label(&Value::I64(1))),
            (Some("open"), None)
        );
        assert_eq!(
            ["Closed", "open", "ajar"].map(|text| valve.bool_of(text)),
            [Some(false), Some(true), None]
        );
    }
}
