//! What a tag reads, as far as that can be trusted: a good value stands alone, and any other says in words what is wrong with it, in another
//! form as well as in another colour.

use super::text::{Text, age};
use labkeeper_model::Timestamp;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, Quality};

/// A reading, ready for the page.
#[derive(Debug, PartialEq)]
pub(super) struct Shown {
    /// The value: alone if it is good, with a `~` if it is doubtful, a dash if nothing is known now.
    pub(super) value: String,
    pub(super) unit: String,
    /// What is wrong with it; empty if nothing is.
    pub(super) doubt: String,
}

/// What a quality is called, and whether its value is still worth showing in the value's place.
fn words(quality: i32) -> (&'static str, bool) {
    match Quality::try_from(quality) {
        Ok(Quality::Good) => ("", true),
        Ok(Quality::UncertainStale) => ("Stale", true),
        Ok(Quality::UncertainOutOfRange) => ("Out of range", true),
        Ok(Quality::Unspecified) => ("No reading", false),
        Ok(Quality::BadNotYetRead) => ("Not read yet", false),
        Ok(Quality::BadCommFailure) => ("No connection", false),
        Ok(Quality::BadTimeout) => ("No answer", false),
        Ok(Quality::BadProtocol) => ("Garbled answer", false),
        Ok(Quality::BadDeviceError) => ("Device error", false),
        Ok(Quality::BadConfiguration) => ("Misconfigured", false),
        Ok(Quality::BadNotOwned) => ("No owner", false),
        Ok(Quality::BadOwnerUnreachable) => ("Owner silent", false),
        Ok(Quality::BadQuarantined) => ("Quarantined", false),
        Ok(Quality::BadNoValue) => ("No value", false),
        Err(_) => ("Not known", false),
    }
}

/// Shows a reading.
pub(super) fn shown(reading: &v1::TagReading, now: Timestamp) -> Shown {
    let sample = reading.sample.clone().unwrap_or_default();
    let (words, is_worth_showing) = words(sample.quality);
    let value = sample.value.and_then(|value| value.kind).map(|kind| in_figures(&labelled(kind, reading)));
    let unit = Text(on_instruments(&reading.unit)).to_string();
    let old = age(now.saturating_since(Timestamp(sample.time_unix_ns)));
    let (value, doubt) = match value {
        Some(value) if words.is_empty() => (value, String::new()),
        Some(value) if is_worth_showing => (format!("~ {value}"), format!("{words}, {old} old")),
        Some(value) => ("—".to_owned(), format!("{words}; was {value} {unit} {old} ago")),
        None if words.is_empty() => ("—".to_owned(), "No value".to_owned()),
        None => ("—".to_owned(), words.to_owned()),
    };
    Shown { value, unit, doubt }
}

/// A code as the word that its tag has for it.
fn labelled(value: Kind, reading: &v1::TagReading) -> Kind {
    let code = match value {
        Kind::Integer(code) => Some(code),
        Kind::Unsigned(code) => i64::try_from(code).ok(),
        _ => None,
    };
    code.and_then(|code| reading.labels.get(&code)).map_or(value, |word| Kind::Text(word.clone()))
}

/// A value as an operator reads it.
fn in_figures(value: &Kind) -> String {
    match value {
        Kind::Boolean(value) => if *value { "on" } else { "off" }.to_owned(),
        Kind::Integer(value) => in_threes(&value.to_string()),
        Kind::Unsigned(value) => in_threes(&value.to_string()),
        Kind::Number(value) => number(*value),
        Kind::Text(value) => Text(value).to_string(),
    }
}

/// Some four significant digits; very small and large ones (pressures) with a power of ten.
fn number(value: f64) -> String {
    let size = value.abs();
    let text = match size {
        _ if value.is_nan() => return "not a number".to_owned(),
        _ if size.is_infinite() => "-∞".trim_start_matches(if value > 0.0 { "-" } else { "" }).to_owned(),
        _ if size != 0.0 && !(1e-2..1e6).contains(&size) => format!("{value:.2e}"),
        _ => {
            let whole = format!("{:.0}", size.trunc()).len();
            format!("{value:.*}", 4usize.saturating_sub(whole).max(1))
        }
    };
    with_minus(&text)
}

/// Digits in groups of three with thin spaces between them.
fn in_threes(digits: &str) -> String {
    let count = digits.trim_start_matches('-').len();
    let begin = digits.len() - count;
    let grouped = digits.char_indices().flat_map(|(at, char)| {
        let gap = at > begin && (digits.len() - at).is_multiple_of(3);
        gap.then_some('\u{2009}').into_iter().chain([char])
    });
    with_minus(&grouped.collect::<String>())
}

/// A minus is as wide as a plus, a hyphen is not.
fn with_minus(text: &str) -> String {
    text.replace('-', "−")
}

/// A unit as it is printed on instruments.
fn on_instruments(unit: &str) -> &str {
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

    fn reading(kind: Option<Kind>, quality: Quality, age_s: i64) -> Shown {
        let sample = v1::Sample {
            time_unix_ns: NOW.0 - age_s * 1_000_000_000,
            value: kind.map(|kind| v1::Value { kind: Some(kind) }),
            quality: quality.into(),
        };
        shown(&v1::TagReading { unit: "degC".into(), sample: Some(sample), ..Default::default() }, NOW)
    }

    #[test]
    fn only_a_good_value_stands_alone() {
        let good = reading(Some(Kind::Number(17.5)), Quality::Good, 0);
        assert_eq!((good.value.as_str(), good.unit.as_str(), good.doubt.as_str()), ("17.50", "°C", ""));
        for number in 0..=13 {
            let Ok(quality) = Quality::try_from(number) else { panic!("quality {number} is not known") };
            let shown = reading(Some(Kind::Number(17.5)), quality, 14);
            let is_alone = shown.value == "17.50" || shown.doubt.is_empty();
            assert_eq!(is_alone, quality == Quality::Good, "{quality:?}: {shown:?}");
        }
        assert!(Quality::try_from(14).is_err(), "a new quality needs its words here");
    }

    #[test]
    fn a_doubtful_value_has_its_age_and_a_bad_one_is_history() {
        let stale = reading(Some(Kind::Number(41.0)), Quality::UncertainStale, 14);
        assert_eq!((stale.value.as_str(), stale.doubt.as_str()), ("~ 41.00", "Stale, 14 s old"));
        let silent = reading(Some(Kind::Number(41.0)), Quality::BadTimeout, 120);
        assert_eq!((silent.value.as_str(), silent.doubt.as_str()), ("—", "No answer; was 41.00 °C 2 min ago"));
        assert_eq!(reading(None, Quality::BadNotYetRead, 0).doubt, "Not read yet");
        assert_eq!(reading(None, Quality::Good, 0).doubt, "No value");
    }

    #[test]
    fn figures_are_those_of_the_whole_page() {
        let texts = [-115.5, 0.0, 1013.25, 3.2e-7, 9.996, 2e6, f64::NEG_INFINITY].map(number);
        assert_eq!(texts, ["−115.5", "0.000", "1013.2", "3.20e−7", "9.996", "2.00e6", "−∞"]);
        assert_eq!(in_figures(&Kind::Unsigned(45_000)), "45\u{2009}000");
        assert_eq!(in_figures(&Kind::Integer(-123_456)), "−123\u{2009}456");
        assert_eq!(in_figures(&Kind::Integer(12)), "12");
        assert_eq!(in_figures(&Kind::Text("<on>".into())), "&lt;on&gt;");
    }
}
