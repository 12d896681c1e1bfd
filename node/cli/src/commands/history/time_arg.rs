//! Parses time arguments: `-1h` or `1h` (both an hour ago), `now`, `2026-12-01`,
//! `2026-12-01T08:00`, `2026-12-01T08:00:00+01:00`, and the forms of [`super::time_of_day`].

use super::time_of_day::{TimeOfDay, parse_clock};
use crate::error::CliError;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use labkeeper_model::{ErrorCode, Timestamp};
use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

/// The options that take a time.
const TIME_OPTIONS: [&str; 6] = ["--from", "--to", "--since", "--until", "--at", "--before"];

/// A relative or absolute time from the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeArg {
    /// This long before now.
    Ago(Duration),
    /// An absolute time.
    At(Timestamp),
    /// A time without an offset.
    Local(DateTime),
    /// A time without a date.
    OfDay(TimeOfDay),
}

impl TimeArg {
    pub(super) const fn is_local(self) -> bool {
        matches!(self, Self::Local(_))
    }

    pub(super) const fn is_time_of_day(self) -> bool {
        matches!(self, Self::OfDay(_))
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
            Self::OfDay(time) => {
                let now_there = jiff::Timestamp::from_millisecond(now.as_millis())
                    .map(|now| zone.to_datetime(now));
                let local = now_there.ok().and_then(|now| time.at(now));
                let local = local.ok_or_else(|| CliError::internal("the clock is out of range"))?;
                Self::Local(local).unix_ms(now, zone)
            }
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
                    CliError::usage(ErrorCode::BadRequest, message, "give it with its date and its UTC offset, such as +01:00")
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
                .or_else(|| ago(text.strip_suffix(" ago").unwrap_or(text)))
                .or_else(|| TimeOfDay::parse(text).map(Self::OfDay)),
        };
        parsed.ok_or_else(|| {
            "expected a time such as -1h, -7d, 18:00, yesterday 18:00, 2026-12-01 or 2026-12-01T08:00".to_owned()
        })
    }
}

/// Lets `--from yesterday 18:00` and `--from 2026-12-01 18:00` work without quotes.
pub(crate) fn join_days_and_times(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let is_day = |text: &str| {
        let is_named_day = TimeOfDay::parse(text).is_some_and(TimeOfDay::has_day);
        !text.contains(':') && (is_named_day || text.parse::<Date>().is_ok())
    };

    let mut joined: Vec<OsString> = vec![];
    for word in words {
        if let [.., option, day] = joined.as_mut_slice()
            && option
                .to_str()
                .is_some_and(|name| TIME_OPTIONS.contains(&name))
            && day.to_str().is_some_and(is_day)
            && word.to_str().and_then(parse_clock).is_some()
        {
            day.push(" ");
            day.push(word);
        } else {
            joined.push(word);
        }
    }
    joined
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
            ("2 hours ago", "2026-03-01T10:00:00Z"),
            ("8:00", "2026-03-01T08:00:00Z"),
            ("12:00", "2026-03-01T12:00:00Z"),
            ("18:00:30", "2026-02-28T18:00:30Z"),
            ("6pm", "2026-02-28T18:00:00Z"),
            ("12:15 am", "2026-03-01T00:15:00Z"),
            ("today", "2026-03-01T00:00:00Z"),
            ("today 18:00", "2026-03-01T18:00:00Z"),
            ("Yesterday", "2026-02-28T00:00:00Z"),
            ("yesterday 8:00", "2026-02-28T08:00:00Z"),
            ("fri 17:00", "2026-02-27T17:00:00Z"),
            ("sunday 8:00", "2026-03-01T08:00:00Z"),
            ("sunday 18:00", "2026-02-22T18:00:00Z"),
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
            "tomorrow",
            "18",
            "25:00",
            "13pm",
            "yesterday 18",
            "2026-13-01",
            "01.02.2026",
        ] {
            assert!(at(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn day_and_time_are_joined_only_after_a_time_option() {
        let joined = |line: &str| join_days_and_times(line.split(' ').map(OsString::from));

        assert_eq!(
            joined("--from yesterday 18:00 a/b/c"),
            ["--from", "yesterday 18:00", "a/b/c"]
        );
        assert_eq!(
            joined("--to 2026-12-01 08:00"),
            ["--to", "2026-12-01 08:00"]
        );
        for unchanged in [
            "--at -1h 18:00",
            "--reason today 18:00",
            "--from today a/b/c",
        ] {
            assert_eq!(joined(unchanged).len(), 3, "{unchanged}");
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
