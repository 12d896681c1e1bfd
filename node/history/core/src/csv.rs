//! Formats history as CSV, with one row per sample or interval.

use crate::wire::{Row, rows};
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_proto::v1;
use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

/// The header line. The column names are a stable interface.
pub const HEADER: &str = "tag,time,value,unit,min,max,quality\n";

/// Returns the CSV lines of a message, or `None` if its columns are inconsistent.
#[must_use]
pub fn lines(message: &v1::TagHistory) -> Option<String> {
    let mut lines = String::new();
    for Row { time_ms, value, min_max, text, quality } in rows(message)? {
        let format_number = |number: f64| if number.is_nan() { String::new() } else { number.to_string() };
        let value = text.map_or_else(|| format_number(value), |text| quoted(&escape_cell(text)));
        let (min, max) = min_max.map_or_else(Default::default, |(min, max)| (format_number(min), format_number(max)));
        let tag = &message.tag;
        let unit = quoted(&escape_cell(&message.unit));
        let time = format_time(time_ms);
        // Writing into a String cannot fail.
        let _ = writeln!(lines, "{tag},{time},{value},{unit},{min},{max},{quality}");
    }
    Some(lines)
}

/// Formats a timestamp as RFC 3339 in UTC, to the millisecond.
#[must_use]
pub fn format_time(unix_ms: i64) -> String {
    // No sample is older than 1970.
    let since = Duration::from_millis(u64::try_from(unix_ms).unwrap_or(0));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since).to_string()
}

pub(crate) fn quoted(text: &str) -> String {
    if text.contains([',', '"', '\n', '\r']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_and_not_interpreted_as_a_formula() {
        let column = |numbers: [f64; 2]| numbers.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>();
        let times = [1_772_366_400_123_i64, 1_772_366_401_000].iter().flat_map(|time| time.to_le_bytes()).collect();
        let message = v1::TagHistory {
            tag: "cryo/a/state".into(),
            unit: "K,x".into(),
            time_ms: times,
            value: column([12.5, f64::NAN]),
            quality: vec![1, 6],
            text: [(1, "=1+1, \"so\"".to_owned())].into(),
            ..Default::default()
        };
        let expected = "cryo/a/state,2026-03-01T12:00:00.123Z,12.5,\"K,x\",,,good\n\
                        cryo/a/state,2026-03-01T12:00:01.000Z,\"'=1+1, \"\"so\"\"\",\"K,x\",,,bad:timeout\n";
        assert_eq!(lines(&message).as_deref(), Some(expected));
    }
}
