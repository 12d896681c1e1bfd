//! Parses time arguments: `-1h` or `1h` (both an hour ago), `now`, `2026-12-01`,
//! `2026-12-01T08:00`, `2026-12-01T08:00:00+01:00`.

use crate::error::CliError;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use labkeeper_model::{ErrorCode, Timestamp};
use std::str::FromStr;
use std::time::Duration;

/// A relative or absolute time from the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeArg {
    /// This long before now.
    Ago(Duration),
    /// An absolute time.
    At(Timestamp),
    /// A time without an offset.
    Local(DateTime),
}

impl TimeArg {
    pub(super) const fn is_local(self) -> bool {
        matches!(self, Self::Local(_))
    }

    /// Converts the argument to Unix milliseconds. Fails for a local time that a change of the
    /// clocks skips or repeats.
    pub(super) fn unix_ms(self, now: Timestamp, zone: &TimeZone) -> Result<i64, CliError> {
        match self {
            Self::Ago(since) => Ok(Timestamp(
                now.0
                    .saturating_sub(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)),
            )
            .as_millis()),
            Self::At(time) => Ok(time.as_millis()),
            Self::Local(local) => {
                let candidates = zone.to_ambiguous_timestamp(local);
                // A date means the start of its day, even where the clocks change at midnight.
                let time = if local.time() == Time::midnight() {
                    candidates.compatible()
                } else {
                    candidates.unambiguous()
                };
                time.map(jiff::Timestamp::as_millisecond).map_err(|_| {
                    let message = format!("{local} occurs twice or not at all in this time zone, because the clocks change");
                    CliError::usage(ErrorCode::BadRequest, message, "add its UTC offset, such as +01:00")
                })
            }
        }
    }
}

impl FromStr for TimeArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ago = |since: &str| humantime::parse_duration(since).ok().map(Self::Ago);
        let absolute = |time: jiff::Timestamp| {
            i64::try_from(time.as_nanosecond())
                .ok()
                .map(|nanos| Self::At(Timestamp(nanos)))
        };
        // A timestamp can hold every time of these years.
        let local = || {
            text.parse::<DateTime>()
                .ok()
                .filter(|local| (1678..2262).contains(&local.year()))
                .map(Self::Local)
        };
        let parsed = match text.strip_prefix('-') {
            Some(since) => ago(since),
            None if text == "now" => Some(Self::Ago(Duration::ZERO)),
            None => text
                .parse()
                .ok()
                .and_then(absolute)
                .or_else(local)
                .or_else(|| ago(text)),
        };
        parsed.ok_or_else(|| {
            "expected a time such as -1h, -7d, 2026-12-01 or 2026-12-01T08:00".to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_and_absolute_times_are_parsed() {
        let now = Timestamp::from_millis(1_772_366_400_000);
        let at = |text: &str| {
            text.parse::<TimeArg>()
                .map(|when| super::super::time(when.unix_ms(now, &TimeZone::UTC).expect("a time")))
        };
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
        for bad in [
            "",
            "-",
            "2026",
            "-1x",
            "yesterday",
            "2026-13-01",
            "01.02.2026",
        ] {
            assert!(at(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn zone_applies_only_to_times_without_an_offset() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let at = |text: &str| {
            text.parse::<TimeArg>()
                .expect("a time")
                .unix_ms(Timestamp(0), &berlin)
                .ok()
                .map(super::super::time)
        };
        assert_eq!(
            at("2025-07-01T14:00").as_deref(),
            Some("2025-07-01T12:00:00Z")
        );
        assert_eq!(at("2025-12-01").as_deref(), Some("2025-11-30T23:00:00Z"));
        assert_eq!(
            at("2025-07-01T14:00Z").as_deref(),
            Some("2025-07-01T14:00:00Z")
        );
        assert_eq!(
            ["2025-03-30T02:30", "2025-10-26T02:30"].map(at),
            [None, None]
        );
    }
}
