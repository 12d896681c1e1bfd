//! Validates the display settings of a tag, and the site's time zone.

use super::Findings;
use crate::Value;
use crate::site::{AlarmKind, TagDisplay, TagSpec, ValueType};

/// Maximum length in bytes of a title, a label or the name of a time zone. A longer title does not fit two lines of a card.
const NAME_LEN_MAX: usize = 64;

/// Checks the form of the name only. Hosts have different time zone databases, and every replica must come to the same result.
pub(super) fn check_timezone(findings: &mut Findings, name: &str) {
    if name.len() > NAME_LEN_MAX || !name.chars().all(|c| c.is_ascii_alphanumeric() || "/_+-".contains(c)) {
        findings.error(&["site", "timezone"], "is not the name of a time zone".into(), "write an IANA name, like \"Europe/Berlin\"");
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
    let TagDisplay { title, digits, decimals, min, max, log, bool_labels } = &tag.display;
    if !title.is_empty() && !is_short_name(title) {
        let message = format!("is not one line of at most {NAME_LEN_MAX} bytes without spaces around it");
        findings.error(&["title"], message, "shorten it, and put the details into description");
    }
    let has_scale = min.is_some() || max.is_some() || *log;
    for (key, is_given) in [("digits", digits.is_some()), ("decimals", decimals.is_some()), ("display", has_scale)] {
        if is_given && !tag.value_type.is_number() {
            findings.error(&[key], "applies only to a number".into(), "remove it");
        }
    }
    for (key, count, least) in [("digits", digits, 1), ("decimals", decimals, 0)] {
        if let Some(count) = count.filter(|count| !(least..=TagDisplay::DIGITS_MAX).contains(count)) {
            findings.error(
                &[key],
                format!("{count} is not between {least} and {}", TagDisplay::DIGITS_MAX),
                "choose a number in that range",
            );
        }
    }
    if digits.is_some() && decimals.is_some() {
        findings.error(&["decimals"], "the tag has both digits and decimals".into(), "keep one of them");
    }
    let ends = || min.iter().chain(max);
    if ends().any(|end| !end.is_finite()) || min.zip(*max).is_some_and(|(min, max)| min >= max) {
        findings.error(&["display"], "min and max are not a range".into(), "give finite numbers with min < max");
    } else if *log && ends().any(|end| *end <= 0.0) {
        findings.error(&["display"], "a logarithmic scale cannot reach zero".into(), "give min and max above 0, or remove log");
    }
    if let Some(labels) = bool_labels {
        check_bool_labels(findings, tag, labels);
    }
}

fn check_bool_labels(findings: &mut Findings, tag: &TagSpec, [when_false, when_true]: &[String; 2]) {
    const REMEDY: &str = "write it like { false = \"closed\", true = \"open\" }";
    // Clients accept these words for any bool, so a label must not give them the opposite meaning.
    let is_value =
        |label: &str, opposite: [&str; 2]| label.parse::<f64>().is_ok() || opposite.contains(&label.to_ascii_lowercase().as_str());
    let alarms = tag.alarms.iter().filter_map(|alarm| if let AlarmKind::Equals { value } = &alarm.kind { Some(value) } else { None });
    let message = if tag.value_type != ValueType::Bool {
        "only a bool has labels for false and true".to_owned()
    } else if !is_short_name(when_false) || !is_short_name(when_true) || when_false.eq_ignore_ascii_case(when_true) {
        format!("a bool needs two different labels of 1 to {NAME_LEN_MAX} bytes")
    } else if is_value(when_false, ["on", "true"]) || is_value(when_true, ["off", "false"]) {
        "a label could be taken for another value".to_owned()
    } else if alarms.chain(&tag.safe).any(|value| matches!(value, Value::Text(label) if tag.display.bool_of(label).is_some())) {
        return findings.error(
            &["labels"],
            "safe or an alarm has a label, which only a site file converts".into(),
            "give true or false there",
        );
    } else {
        return;
    };
    findings.error(&["labels"], message, REMEDY);
}

fn is_short_name(text: &str) -> bool {
    (1..=NAME_LEN_MAX).contains(&text.len()) && text.trim() == text && !text.contains(char::is_control)
}
