//! Validates the display settings of a tag, and the site's time zone.

use super::Findings;
use crate::site::{AlarmKind, TagDisplay, TagSpec, ValueType};
use crate::{Value, msg};

/// Maximum length in bytes of a title, a label or the name of a time zone. A longer title does not
/// fit two lines of a card.
const NAME_LEN_MAX: usize = 64;

/// Checks the form of the name only. Hosts have different time zone databases, and every replica
/// must come to the same result.
pub(super) fn check_timezone(findings: &mut Findings, name: &str) {
    if name.len() > NAME_LEN_MAX
        || !name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/_+-".contains(c))
    {
        findings.error(
            &["site", "timezone"],
            msg!(invalid_time_zone),
            msg!(example_time_zone),
        );
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
    let TagDisplay {
        title,
        digits,
        decimals,
        min,
        max,
        log,
        bool_labels,
    } = &*tag.display;

    if !title.is_empty() && !is_short_name(title) {
        let message = msg!(invalid_title, NAME_LEN_MAX);
        findings.error(&["title"], message, msg!(shorten_title));
    }

    let has_scale = min.is_some() || max.is_some() || *log;
    for (key, is_given) in [
        ("digits", digits.is_some()),
        ("decimals", decimals.is_some()),
        ("display", has_scale),
    ] {
        if is_given && !tag.value_type.is_number() {
            findings.error(&[key], msg!(applies_only_to_number), msg!(remove_it));
        }
    }

    for (key, count, least) in [("digits", digits, 1), ("decimals", decimals, 0)] {
        if let Some(count) = count.filter(|count| !(least..=TagDisplay::DIGITS_MAX).contains(count))
        {
            findings.error(
                &[key],
                msg!(not_between, count, least, TagDisplay::DIGITS_MAX),
                msg!(choose_number_in_that_range),
            );
        }
    }
    if digits.is_some() && decimals.is_some() {
        findings.error(
            &["decimals"],
            msg!(tag_has_both_digits_and_decimals),
            msg!(keep_one_of_them),
        );
    }

    let ends = || min.iter().chain(max);
    if ends().any(|end| !end.is_finite()) || min.zip(*max).is_some_and(|(min, max)| min >= max) {
        findings.error(
            &["display"],
            msg!(invalid_display_range),
            msg!(give_finite_range),
        );
    } else if *log && ends().any(|end| *end <= 0.0) {
        findings.error(
            &["display"],
            msg!(logarithmic_scale_cannot_reach_zero),
            msg!(give_positive_range),
        );
    }

    if let Some(labels) = bool_labels {
        check_bool_labels(findings, tag, labels);
    }
}

fn check_bool_labels(
    findings: &mut Findings,
    tag: &TagSpec,
    [when_false, when_true]: &[String; 2],
) {
    // Clients accept these words for any bool, so a label must not give them the opposite meaning.
    let is_value = |label: &str, opposite: [&str; 2]| {
        label.parse::<f64>().is_ok() || opposite.contains(&label.to_ascii_lowercase().as_str())
    };
    let alarms = tag.alarms.iter().filter_map(|alarm| {
        if let AlarmKind::Equals { value } = &alarm.kind {
            Some(value)
        } else {
            None
        }
    });

    let message = if tag.value_type != ValueType::Bool {
        msg!(labels_need_bool)
    } else if !is_short_name(when_false)
        || !is_short_name(when_true)
        || when_false.eq_ignore_ascii_case(when_true)
    {
        msg!(invalid_bool_labels, NAME_LEN_MAX)
    } else if is_value(when_false, ["on", "true"]) || is_value(when_true, ["off", "false"]) {
        msg!(bool_label_looks_like_value)
    } else if alarms
        .chain(&tag.safe)
        .any(|value| matches!(value, Value::Text(label) if tag.display.bool_of(label).is_some()))
    {
        return findings.error(
            &["labels"],
            msg!(label_instead_of_bool),
            msg!(use_true_or_false_instead),
        );
    } else {
        return;
    };

    findings.error(&["labels"], message, msg!(example_bool_labels));
}

fn is_short_name(text: &str) -> bool {
    (1..=NAME_LEN_MAX).contains(&text.len())
        && text.trim() == text
        && !text.contains(char::is_control)
}
