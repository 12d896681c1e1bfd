//! Parses time arguments: `-1h` or `1h` (both an hour ago), `now`, `2026-12-01`, `2026-12-01T08:00`, `2026-12-01T08:00:00+01:00`.

use labkeeper_model::Timestamp;
use std::str::FromStr;
use std::time::Duration;

/// A relative or absolute time from the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeArg {
    /// This long before now.
    Ago(Duration),
    /// An absolute time.
    At(Timestamp),
}

impl TimeArg {
    /// Converts the argument to an absolute time.
    pub(crate) fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::Ago(since) => Timestamp(now.0.saturating_sub(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))),
            Self::At(time) => time,
        }
    }
}

impl FromStr for TimeArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ago = |since: &str| humantime::parse_duration(since).ok().map(Self::Ago);
        let absolute = |time: jiff::Timestamp| i64::try_from(time.as_nanosecond()).ok().map(|nanos| Self::At(Timestamp(nanos)));
        let utc = |text: &str| {
            let civil: jiff::civil::DateTime = text.parse().ok()?;
            civil.to_zoned(jiff::tz::TimeZone::UTC).ok().map(|zoned| zoned.timestamp())
        };
        let parsed = match text.strip_prefix('-') {
            Some(since) => ago(since),
            None if text == "now" => Some(Self::Ago(Duration::ZERO)),
            None => text.parse().ok().or_else(|| utc(text)).and_then(absolute).or_else(|| ago(text)),
        };
        parsed.ok_or_else(|| "expected a time such as -1h, -7d, 2026-12-01 or 2026-12-01T08:00 (UTC)".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_and_absolute_times_are_parsed() {
        let now = Timestamp::from_millis(1_772_366_400_000);
        let at = |text: &str| text.parse::<TimeArg>().map(|when| super::super::time(when.resolve(now).as_millis()));
        for (text, expected) in [
            ("now", "2026-03-01T12:00:00Z"),
            ("-1h", "2026-03-01T11:00:00Z"),
            ("-1h 30m", "2026-03-01T10:30:00Z"),
            ("10m", "2026-03-01T11:50:00Z"),
            ("-7d", "2026-02-22T12:00:00Z"),
            ("2026-02-01", "2026-02-01T00:00:00Z"),
            ("2026-02-01T08:00", "2026-02-01T08:00:00Z"),
            ("2026-02-01 08:00:05", "2026-02-01T08:00:05Z"),
            ("2026-02-01T08:00:00Z", "2026-02-01T08:00:00Z"),
            ("2026-02-01T08:00:00+01:00", "2026-02-01T07:00:00Z"),
        ] {
            assert_eq!(at(text).as_deref(), Ok(expected), "{text}");
        }
        for bad in ["", "-", "2026", "-1x", "yesterday", "2026-13-01", "01.02.2026"] {
            assert!(at(bad).is_err(), "{bad}");
        }
    }
}
