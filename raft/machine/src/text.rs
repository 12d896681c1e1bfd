//! Length limits and formatting for the texts that are stored in the state.
//!
//! Every stored text is bounded, so that 100,000 stored commands have a known maximum size. Stored
//! texts must also be identical on every node, whichever compiler built it. The escapes of `{:?}`
//! follow the Unicode tables of the standard library and could differ between two builds, so this
//! module implements its own quoting.

use crate::reply::Rejection;
use crate::{FeatureLevel, Machine};
use labkeeper_model::message::Wording;
use labkeeper_model::site::TagSpec;
use labkeeper_model::{ErrorCode, Message, Timestamp, Value, joined, msg};
use std::fmt::Write;
use std::time::Duration;

/// Maximum length of an actor's name, in bytes. It is twice the maximum length of a node or user
/// name.
pub const ACTOR_LEN_MAX: usize = 128;
/// Maximum length of a reason, in bytes. It is enough for a short paragraph.
pub const REASON_LEN_MAX: usize = 500;
/// Maximum length of a text value, in bytes. It is four times the longest text that any tag accepts
/// (250), so that a value that is somewhat too long gets an error that names the tag.
pub const VALUE_LEN_MAX: usize = 1_000;
/// Maximum length of a stored error message, in bytes. A longer message is truncated.
pub const MESSAGE_LEN_MAX: usize = 500;
/// Maximum length of the detail of an audit entry, in bytes. A longer detail is truncated.
pub const DETAIL_LEN_MAX: usize = 2_000;

/// Rejects a text that is longer than `len_max` bytes.
pub(crate) fn check_len(label: &str, text: &str, len_max: usize) -> Result<(), Rejection> {
    if text.len() <= len_max {
        return Ok(());
    }
    Err(Rejection::new(
        ErrorCode::BadRequest,
        msg!(text_too_long, label, text.len(), len_max),
    ))
}

/// Returns a message as the state stores it at a feature level, in at most `len_max` bytes. Below
/// level 4, it is the plain sentence that the released versions store.
pub(crate) fn stored(message: Message, level: FeatureLevel, len_max: usize) -> Message {
    if message.has_id() && level >= FeatureLevel::Four {
        message.with_arguments_cut_to(len_max)
    } else {
        truncate(message.worded(Wording::Level3), len_max).into()
    }
}

impl Machine {
    /// Applies [`stored`] at the site's feature level. Every message passes through it before it
    /// enters the state.
    pub(crate) fn stored(&self, message: impl Into<Message>, len_max: usize) -> Message {
        stored(message.into(), self.feature_level, len_max)
    }
}

/// Truncates a text to `len_max` bytes at a character boundary, and marks the truncation with an
/// ellipsis.
pub(crate) fn truncate(mut text: String, len_max: usize) -> String {
    const ELLIPSIS: &str = "...";
    if text.len() > len_max {
        let end = (0..=len_max.saturating_sub(ELLIPSIS.len()))
            .rev()
            .find(|at| text.is_char_boundary(*at))
            .unwrap_or(0);
        text.truncate(end);
        text.push_str(ELLIPSIS);
    }
    text
}

/// Puts a text in quotation marks, and escapes `"`, `\` and ASCII control characters.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if c.is_ascii_control() => {
                // Writing to a String cannot fail.
                let _ = write!(out, "\\x{:02x}", u32::from(c));
            }
            c => out.push(c),
        }
    }

    out.push('"');
    out
}

/// Formats a value for display. A text is quoted.
pub(crate) fn value(value: &Value) -> String {
    match value {
        Value::Text(text) => quoted(text),
        number => number.to_string(),
    }
}

/// Formats a value of a tag for display, as its label if it has one.
pub(crate) fn tag_value(tag: Option<&TagSpec>, raw: &Value) -> String {
    tag.and_then(|tag| tag.labels.label(raw))
        .map_or_else(|| value(raw), str::to_owned)
}

/// Lists the first names, and counts the others.
pub(crate) fn short_list(names: &[&str]) -> Message {
    /// Five typical paths leave half of an alarm's text for its advice.
    const NAMED_MAX: usize = 5;

    match names.split_at_checked(NAMED_MAX) {
        Some((named, others)) if !others.is_empty() => {
            msg!(names_and_more, named.join(", "), others.len())
        }
        _ => names.join(", ").into(),
    }
}

/// Appends the unit to a formatted value, unless the unit is empty.
pub(crate) fn with_unit(text: &str, unit: &str) -> String {
    if unit.is_empty() {
        text.to_owned()
    } else {
        format!("{text} {unit}")
    }
}

/// Like [`with_unit`], for a message that ends in a value.
pub(crate) fn message_with_unit(message: Message, unit: &str) -> Message {
    if unit.is_empty() {
        message
    } else {
        joined!(message, " ", unit)
    }
}

/// Formats the UTC time of day, to the second. Meant for times within the next day.
pub(crate) fn time_of_day(time: Timestamp) -> String {
    let seconds = time.as_millis().div_euclid(1_000).rem_euclid(86_400);
    format!(
        "{:02}:{:02}:{:02} UTC",
        seconds / 3_600,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Formats the UTC date and time, to the second. This is Howard Hinnant's `civil_from_days`, whose
/// years start in March.
pub(crate) fn date_and_time(time: Timestamp) -> String {
    let days = time.as_millis().div_euclid(86_400_000) + 719_468;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;

    format!(
        "{}-{:02}-{day:02} {}",
        era * 400 + year + month / 10,
        (month + 2) % 12 + 1,
        time_of_day(time)
    )
}

/// Formats a duration in the largest unit that needs no fraction: `2s`, `250ms`, `10us`, `7ns`.
pub(crate) fn duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let (divisor, unit) = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us")]
        .into_iter()
        .find(|(divisor, _)| nanos.is_multiple_of(*divisor))
        .unwrap_or((1, "ns"));
    format!("{}{unit}", nanos / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_respects_the_limit_and_character_boundaries() {
        assert_eq!(truncate("short".into(), 10), "short");
        assert_eq!(truncate("0123456789x".into(), 10), "0123456...");
        let cut_in_a_character = truncate("\u{e9}".repeat(10), 10);
        assert_eq!(cut_in_a_character, format!("{}...", "\u{e9}".repeat(3)));
        assert_eq!(truncate("x".repeat(10), 1), "...");
    }

    #[test]
    fn quoting_escapes_quotes_backslashes_and_control_characters() {
        assert_eq!(quoted("a\"b\\c\n\u{e9}"), "\"a\\\"b\\\\c\\x0a\u{e9}\"");
    }

    #[test]
    fn time_of_day_wraps_at_midnight() {
        let cases = [
            (0, "00:00:00 UTC"),
            (86_399_999, "23:59:59 UTC"),
            (86_400_000, "00:00:00 UTC"),
            (-1, "23:59:59 UTC"),
        ];
        for (millis, text) in cases {
            assert_eq!(time_of_day(Timestamp::from_millis(millis)), text);
        }
        assert_eq!(time_of_day(Timestamp(i64::MAX)), "23:47:16 UTC");
    }

    #[test]
    fn dates_follow_leap_years() {
        let cases = [
            (-1, "1969-12-31 23:59:59 UTC"),
            (951_782_400, "2000-02-29 00:00:00 UTC"),
            (4_107_542_400, "2100-03-01 00:00:00 UTC"),
        ];
        for (seconds, text) in cases {
            assert_eq!(date_and_time(Timestamp::from_millis(seconds * 1_000)), text);
        }
    }

    #[test]
    fn durations_have_no_fractions() {
        let cases = [
            (0, "0s"),
            (7, "7ns"),
            (10_000, "10us"),
            (250_000_000, "250ms"),
            (1_500_000_000, "1500ms"),
            (2_000_000_000, "2s"),
        ];
        for (nanos, text) in cases {
            assert_eq!(duration(Duration::from_nanos(nanos)), text);
        }
        assert_eq!(
            duration(Duration::MAX),
            format!("{}ns", Duration::MAX.as_nanos())
        );
    }
}
