//! Gives a meaning to timestamps that are plain numbers.
//!
//! ```text
//!   1767225599.5     Unix time in s, ms, us or ns, detected by magnitude
//!   3850070399       LabVIEW: seconds since 1904, in UTC
//!   3976387199       Quantum Design: seconds on the local clock since 30 December 1899
//!   46022.99999      a spreadsheet: days on the local clock since 30 December 1899
//!   60.0             the time since the start of a log
//! ```
//!
//! A number does not show its epoch. If the user specifies none, the caller names the assumed one.

use super::time::parse_origin;
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::tz::Offset;
use std::ops::Range;
use std::str::FromStr;

/// Day 0 of spreadsheets. They count 1 January 1900 as day 1, and wrongly treat 1900 as a leap
/// year.
const SPREADSHEET_ORIGIN: DateTime = date(1899, 12, 30).at(0, 0, 0, 0);
/// The serial dates of the years 1954 to 2173.
const SPREADSHEET_DAYS: Range<f64> = 20_000.0..100_000.0;
/// Second counts that are taken to start around 1900. As Unix time, they would be in 2077 or later.
pub(super) const CENTURY_OF_SECONDS: Range<f64> = 3.4e9..1e11;
/// The longest time from an origin in seconds, about 3,000 years. It keeps dates in their range.
const ELAPSED_S_MAX: f64 = 1e11;

/// The origin of numeric timestamps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Epoch {
    /// Unix time in seconds, milliseconds, microseconds or nanoseconds.
    Unix,
    /// The serial dates of a spreadsheet.
    Spreadsheet,
    /// Seconds on the local clock, which jump with daylight saving time.
    LocalClock(DateTime),
    /// A steady counter of seconds, which showed `count_s` at this time.
    Counter {
        time: DateTime,
        /// `None` if the time is in the zone of the file.
        offset: Option<Offset>,
        count_s: f64,
    },
}

/// What a numeric timestamp means.
pub(super) enum Meaning {
    UnixMs(i64),
    Local(DateTime),
    /// A number of milliseconds after a time with an optional UTC offset.
    After(DateTime, Option<Offset>, i64),
}

impl Epoch {
    pub(super) const LABVIEW: Self = Self::Counter {
        time: date(1904, 1, 1).at(0, 0, 0, 0),
        offset: Some(Offset::UTC),
        count_s: 0.0,
    };
    pub(super) const QUANTUM_DESIGN: Self = Self::LocalClock(SPREADSHEET_ORIGIN);

    /// Returns the usual epoch of numbers of this size.
    pub(super) fn guess(number: f64) -> Option<Self> {
        if SPREADSHEET_DAYS.contains(&number) {
            Some(Self::Spreadsheet)
        } else if CENTURY_OF_SECONDS.contains(&number) {
            Some(Self::LABVIEW)
        } else {
            to_unix_ms(number).map(|_| Self::Unix)
        }
    }

    /// Returns `None` if the number is outside the range of this epoch. `unit_s` is the length of
    /// one count, for the epochs that count seconds by default.
    pub(super) fn meaning(self, number: f64, unit_s: f64) -> Option<Meaning> {
        let local = |origin: DateTime, seconds: f64| {
            let since = SignedDuration::from_millis(to_ms(seconds)?);
            origin.checked_add(since).ok().map(Meaning::Local)
        };

        match self {
            Self::Unix => to_unix_ms(number).map(Meaning::UnixMs),
            Self::Spreadsheet if SPREADSHEET_DAYS.contains(&number) => {
                local(SPREADSHEET_ORIGIN, number * 86_400.0)
            }
            Self::Spreadsheet => None,
            Self::LocalClock(origin) => local(origin, number * unit_s),
            Self::Counter {
                time,
                offset,
                count_s,
            } => Some(Meaning::After(
                time,
                offset,
                to_ms(number * unit_s - count_s)?,
            )),
        }
    }

    /// Returns a description of an assumed epoch, and the value of the option that confirms it.
    pub(super) fn describe(self) -> (String, String) {
        match self {
            Self::Unix => (
                "Unix time, which counts from 1970 in UTC".into(),
                "unix".into(),
            ),
            Self::Spreadsheet => (
                "a spreadsheet's days since 1899-12-30".into(),
                "spreadsheet".into(),
            ),
            Self::LocalClock(origin) => (
                format!("seconds on the local clock since {}", origin.date()),
                origin.date().to_string(),
            ),
            _ if self == Self::LABVIEW => (
                "LabVIEW's seconds since 1904 in UTC".into(),
                "labview".into(),
            ),
            Self::Counter { time, .. } => (format!("seconds since {time}"), time.to_string()),
        }
    }
}

impl FromStr for Epoch {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "unix" => return Ok(Self::Unix),
            "labview" => return Ok(Self::LABVIEW),
            "spreadsheet" => return Ok(Self::Spreadsheet),
            _ => {}
        }

        let (time, offset) = parse_origin(text, None).ok_or_else(|| {
            format!("{text:?} is not an epoch; write unix, labview, spreadsheet, a date like 1899-12-30, or the start of the log like 2025-12-31T08:00")
        })?;

        if offset.is_none() && !text.contains(':') {
            return Ok(Self::LocalClock(time));
        }
        Ok(Self::Counter {
            time,
            offset,
            count_s: 0.0,
        })
    }
}

/// Converts the seconds since an origin. A counter that is before its origin has been reset.
#[expect(clippy::cast_possible_truncation, reason = "whole milliseconds")]
fn to_ms(seconds: f64) -> Option<i64> {
    // An origin may have been rounded to a whole second.
    (-1.0..ELAPSED_S_MAX)
        .contains(&seconds)
        .then(|| (seconds * 1e3).round() as i64)
}

/// Converts Unix time to milliseconds, and infers its unit from its magnitude. Each unit covers a
/// range a thousand times that of the previous unit, and all results lie between 1973 and 5138.
#[expect(clippy::cast_possible_truncation, reason = "whole milliseconds")]
fn to_unix_ms(number: f64) -> Option<i64> {
    let ms = match number {
        ..1e8 => return None,
        ..1e11 => number * 1e3,
        ..1e14 => number,
        ..1e17 => number / 1e3,
        ..1e20 => number / 1e6,
        _ => return None,
    };
    Some(ms.round() as i64)
}
