//! Text helpers for the `/lite` page: escaping, and the same formats for times and names as in the
//! web UI.

use jiff::tz::TimeZone;
use labkeeper_model::Timestamp;
use std::fmt::{self, Display, Formatter, Write as _};
use std::time::Duration;

/// Displays text with HTML escaping. The result is safe between tags and in a quoted attribute.
pub(super) struct HtmlEscaped<'a>(pub(super) &'a str);

impl Display for HtmlEscaped<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|char| match char {
            '&' => f.write_str("&amp;"),
            '<' => f.write_str("&lt;"),
            '>' => f.write_str("&gt;"),
            '"' => f.write_str("&quot;"),
            '\'' => f.write_str("&#39;"),
            other => f.write_char(other),
        })
    }
}

/// Displays text with percent-encoding, for use as a value in a URL query.
pub(super) struct UrlEncoded<'a>(pub(super) &'a str);

impl Display for UrlEncoded<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.bytes().try_for_each(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'/' | b'*' => {
                f.write_char(char::from(byte))
            }
            other => write!(f, "%{other:02X}"),
        })
    }
}

/// Returns the site's time zone, or UTC if the site has none or this host does not know it.
pub(super) fn site_zone(name: &str) -> TimeZone {
    if name.is_empty() {
        TimeZone::UTC
    } else {
        TimeZone::get(name).unwrap_or(TimeZone::UTC)
    }
}

/// Formats a timestamp as `2026-11-22`, `16:24:05` and the zone's abbreviation.
pub(super) fn date_and_time(time: Timestamp, zone: &TimeZone) -> [String; 3] {
    // Every 64-bit count of nanoseconds lies between the years 1677 and 2262, which jiff can
    // represent.
    let zoned = jiff::Timestamp::from_nanosecond(i128::from(time.0))
        .unwrap_or_default()
        .to_zoned_datetime(zone.clone());
    ["%F", "%T", "%Z"].map(|format| zoned.strftime(format).to_string())
}

/// Formats the time of day, with the date if it is not today.
pub(super) fn format_time(time: Timestamp, now: Timestamp, zone: &TimeZone) -> String {
    let [day, clock, _] = date_and_time(time, zone);
    let [today, ..] = date_and_time(now, zone);
    if day == today {
        clock
    } else {
        format!("{day} {clock}")
    }
}

/// Formats an age as a single number with a unit.
pub(super) fn format_age(age: Duration) -> String {
    match age.as_secs() {
        0 => "less than 1 s".to_owned(),
        s @ ..60 => format!("{s} s"),
        s @ ..3_600 => format!("{} min", s / 60),
        s @ ..172_800 => format!("{} h", s / 3_600),
        s => format!("{} d", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_and_url_special_characters_are_escaped() {
        assert_eq!(
            HtmlEscaped(r#"<b a='1'>"&"#).to_string(),
            "&lt;b a=&#39;1&#39;&gt;&quot;&amp;"
        );
        assert_eq!(
            UrlEncoded("cryo/**&x=\"é").to_string(),
            "cryo/**%26x%3D%22%C3%A9"
        );
    }

    #[test]
    fn time_on_another_day_includes_the_date() {
        let noon = Timestamp::from_millis(1_772_366_400_000);
        assert_eq!(format_time(noon, noon, &TimeZone::UTC), "12:00:00");
        assert_eq!(
            format_time(
                Timestamp::from_millis(1_772_236_800_000),
                noon,
                &site_zone("No/Where")
            ),
            "2026-02-28 00:00:00"
        );
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        assert_eq!(
            date_and_time(noon, &berlin),
            ["2026-03-01", "13:00:00", "CET"]
        );
    }

    #[test]
    fn age_is_formatted_with_a_single_unit() {
        let texts =
            [0, 14, 60, 7_199, 200_000].map(|seconds| format_age(Duration::from_secs(seconds)));
        assert_eq!(texts, ["less than 1 s", "14 s", "1 min", "1 h", "2 d"]);
    }
}
