//! Formats a tag's reading according to its quality. A good value is shown alone. Any other value
//! gets a text that explains the problem, and differs in form as well as in colour.

use super::text::{HtmlEscaped, format_age};
use labkeeper_model::Timestamp;
use labkeeper_model::site::TagDisplay;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, Quality};

/// A reading formatted as HTML.
#[derive(Debug, PartialEq)]
pub(super) struct FormattedReading {
    /// The value: plain if it is good, with a `~` if it is uncertain, or a dash if the current
    /// value is unknown.
    pub(super) value: String,
    pub(super) unit: String,
    /// Describes the quality problem. Empty if the value is good.
    pub(super) quality_note: String,
}

/// Returns the label of a quality, and whether the value should still be shown as the current
/// value.
fn quality_label(quality: i32) -> (&'static str, bool) {
    match Quality::try_from(quality) {
        Ok(Quality::Good) => ("", true),
        Ok(Quality::UncertainStale) => ("Stale", true),
        Ok(Quality::UncertainOutOfRange) => ("Out of range", true),
        Ok(Quality::UncertainSource) => ("Uncertain", true),
        Ok(Quality::Unspecified) => ("No reading", false),
        Ok(Quality::BadNotYetRead) => ("Not read yet", false),
        Ok(Quality::BadCommFailure) => ("No connection", false),
        Ok(Quality::BadTimeout) => ("No answer", false),
        Ok(Quality::BadProtocol) => ("Invalid answer", false),
        Ok(Quality::BadDeviceError) => ("Device error", false),
        Ok(Quality::BadConfiguration) => ("Misconfigured", false),
        Ok(Quality::BadNotOwned) => ("No owner", false),
        Ok(Quality::BadOwnerUnreachable) => ("Owner silent", false),
        Ok(Quality::BadQuarantined) => ("Quarantined", false),
        Ok(Quality::BadNoValue) => ("No value", false),
        Ok(Quality::BadOverRange) => ("Over range", false),
        Ok(Quality::BadUnderRange) => ("Under range", false),
        Err(_) => ("Not known", false),
    }
}

pub(super) fn format_reading(reading: &v1::TagReading, now: Timestamp) -> FormattedReading {
    let sample = reading.sample.clone().unwrap_or_default();
    let (label, shows_value) = quality_label(sample.exact_quality().into());
    let value = sample
        .value
        .and_then(|value| value.kind)
        .map(|kind| format_value(&apply_display(apply_label(kind, reading), reading)));
    let unit = HtmlEscaped(unit_symbol(&reading.unit)).to_string();
    let age = format_age(now.saturating_since(Timestamp(sample.time_unix_ns)));

    let (value, quality_note) = match value {
        Some(value) if label.is_empty() => (value, String::new()),
        Some(value) if shows_value => (format!("~ {value}"), format!("{label}, {age} old")),
        Some(value) => (
            "—".to_owned(),
            format!("{label}; was {value} {unit} {age} ago"),
        ),
        None if label.is_empty() => ("—".to_owned(), "No value".to_owned()),
        None => ("—".to_owned(), label.to_owned()),
    };

    FormattedReading {
        value,
        unit,
        quality_note,
    }
}

/// Replaces an integer code or a bool with the tag's label for it, if there is one.
fn apply_label(value: Kind, reading: &v1::TagReading) -> Kind {
    let code = match value {
        Kind::Boolean(flag) => Some(i64::from(flag)),
        Kind::Integer(code) => Some(code),
        Kind::Unsigned(code) => i64::try_from(code).ok(),
        _ => None,
    };
    code.and_then(|code| reading.labels.get(&code))
        .map_or(value, |label| Kind::Text(label.clone()))
}

/// Replaces a number with its text, if the tag has `digits` or `decimals`.
fn apply_display(value: Kind, reading: &v1::TagReading) -> Kind {
    let Kind::Number(number) = value else {
        return value;
    };
    let text = reading
        .display
        .clone()
        .and_then(|display| TagDisplay::from(display).format_number(number));
    text.map_or(value, |text| Kind::Text(with_minus(&text)))
}

/// Returns the tag's title, if it has one.
pub(super) fn title(reading: &v1::TagReading) -> Option<&str> {
    reading
        .display
        .as_ref()
        .map(|display| display.title.as_str())
        .filter(|title| !title.is_empty())
}

/// Formats a value for an operator.
fn format_value(value: &Kind) -> String {
    match value {
        Kind::Boolean(value) => if *value { "on" } else { "off" }.to_owned(),
        Kind::Integer(value) => group_digits(&value.to_string()),
        Kind::Unsigned(value) => group_digits(&value.to_string()),
        Kind::Number(value) => format_number(*value),
        Kind::Text(value) => HtmlEscaped(value).to_string(),
    }
}

/// Formats a number with at least four significant digits. Very small and very large numbers, such
/// as pressures, use scientific notation.
fn format_number(value: f64) -> String {
    let magnitude = value.abs();
    let text = match magnitude {
        _ if value.is_nan() => return "not a number".to_owned(),
        _ if magnitude.is_infinite() => "-∞"
            .trim_start_matches(if value > 0.0 { "-" } else { "" })
            .to_owned(),
        _ if magnitude != 0.0 && !(1e-2..1e12).contains(&magnitude) => format!("{value:.3e}"),
        _ if (0.01..0.1).contains(&magnitude) => format!("{value:.5}"),
        _ if (0.1..1.0).contains(&magnitude) => format!("{value:.4}"),
        _ => {
            let integer_digits = format!("{:.0}", magnitude.trunc()).len();
            format!("{value:.*}", 4usize.saturating_sub(integer_digits).max(1))
        }
    };
    with_minus(&text)
}

/// Groups digits in threes, separated by thin spaces.
fn group_digits(digits: &str) -> String {
    let count = digits.trim_start_matches('-').len();
    let sign_len = digits.len() - count;
    let grouped = digits.char_indices().flat_map(|(at, char)| {
        let starts_group = at > sign_len && (digits.len() - at).is_multiple_of(3);
        starts_group.then_some('\u{2009}').into_iter().chain([char])
    });
    with_minus(&grouped.collect::<String>())
}

/// Replaces hyphens with minus signs, which are as wide as plus signs.
fn with_minus(text: &str) -> String {
    text.replace('-', "−")
}

/// Returns the symbol of a unit, as it is printed on instruments.
fn unit_symbol(unit: &str) -> &str {
    match unit {
        "degC" => "°C",
        "degF" => "°F",
        "deg" => "°",
        "ohm" => "Ω",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(100_000);

    fn reading(kind: Option<Kind>, quality: Quality, age_s: i64) -> FormattedReading {
        let sample = v1::Sample {
            time_unix_ns: NOW.0 - age_s * 1_000_000_000,
            value: kind.map(|kind| v1::Value { kind: Some(kind) }),
            quality: quality.into(),
            ..Default::default()
        };
        format_reading(
            &v1::TagReading {
                unit: "degC".into(),
                sample: Some(sample),
                ..Default::default()
            },
            NOW,
        )
    }

    #[test]
    fn only_good_values_have_no_quality_note() {
        let good = reading(Some(Kind::Number(17.5)), Quality::Good, 0);
        assert_eq!(
            (
                good.value.as_str(),
                good.unit.as_str(),
                good.quality_note.as_str()
            ),
            ("17.50", "°C", "")
        );
        for number in 0..=16 {
            let Ok(quality) = Quality::try_from(number) else {
                panic!("quality {number} is not known")
            };
            let shown = reading(Some(Kind::Number(17.5)), quality, 14);
            let is_shown_as_good = shown.value == "17.50" || shown.quality_note.is_empty();
            assert_eq!(
                is_shown_as_good,
                quality == Quality::Good,
                "{quality:?}: {shown:?}"
            );
        }
        assert!(
            Quality::try_from(17).is_err(),
            "a new quality needs a label here"
        );
    }

    #[test]
    fn uncertain_value_shows_its_age_and_bad_value_shows_the_last_one() {
        let stale = reading(Some(Kind::Number(41.0)), Quality::UncertainStale, 14);
        assert_eq!(
            (stale.value.as_str(), stale.quality_note.as_str()),
            ("~ 41.00", "Stale, 14 s old")
        );
        let timed_out = reading(Some(Kind::Number(41.0)), Quality::BadTimeout, 120);
        assert_eq!(
            (timed_out.value.as_str(), timed_out.quality_note.as_str()),
            ("—", "No answer; was 41.00 °C 2 min ago")
        );
        assert_eq!(
            reading(None, Quality::BadNotYetRead, 0).quality_note,
            "Not read yet"
        );
        assert_eq!(reading(None, Quality::Good, 0).quality_note, "No value");
    }

    #[test]
    fn digits_and_bool_labels_apply() {
        let shown = |kind| {
            let sample = v1::Sample {
                time_unix_ns: NOW.0,
                value: Some(v1::Value { kind: Some(kind) }),
                quality: Quality::Good.into(),
                ..Default::default()
            };
            let display = Some(v1::TagDisplay {
                digits: Some(4),
                ..Default::default()
            });
            let labels = [(1, "open".to_owned())].into();
            format_reading(
                &v1::TagReading {
                    sample: Some(sample),
                    display,
                    labels,
                    ..Default::default()
                },
                NOW,
            )
            .value
        };
        assert_eq!(
            [Kind::Number(-0.012_49), Kind::Boolean(true)].map(shown),
            ["−0.01249", "open"]
        );
    }

    #[test]
    fn number_format_matches_the_web_ui() {
        let texts =
            [-115.5, 0.0, 1013.25, 3.2e-7, 9.996, 2e6, f64::NEG_INFINITY].map(format_number);
        assert_eq!(
            texts,
            [
                "−115.5",
                "0.000",
                "1013.2",
                "3.200e−7",
                "9.996",
                "2000000.0",
                "−∞"
            ]
        );
        assert_eq!(
            [0.012_49, 0.35, 10_000_014.8].map(format_number),
            ["0.01249", "0.3500", "10000014.8"]
        );
        assert_eq!(format_value(&Kind::Unsigned(45_000)), "45\u{2009}000");
        assert_eq!(format_value(&Kind::Integer(-123_456)), "−123\u{2009}456");
        assert_eq!(format_value(&Kind::Integer(12)), "12");
        assert_eq!(format_value(&Kind::Text("<on>".into())), "&lt;on&gt;");
    }
}
