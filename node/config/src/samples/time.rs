//! Parses timestamps in the formats that data loggers and spreadsheets write.
//!
//! ```text
//!   2025-12-31T23:59:59.5+01:00    31.12.2025 23:59    12/31/25 11:59 PM    31-Dec-2025 23:59:59    20251231 235959
//!   12/31/2025 23:59:59:500        with milliseconds, as Keysight writes it
//!   1767225599.5                   a number, which `epoch.rs` interprets
//! ```
//!
//! An ambiguous timestamp is an error. The user has to resolve it with an option.

use super::OptionHints;
use super::epoch::{Epoch, Meaning};
use crate::spreadsheet::cell::UNICODE_MINUS;
use crate::values::InvalidValue;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use std::str::FromStr;

/// Descriptions of a time format that may follow `UTC` in a header, in lower case and without
/// spaces. Their digits are not an offset.
const FORMAT_NAMES: [&str; 7] = [
    "iso8601",
    "iso-8601",
    "iso_8601",
    "rfc3339",
    "1970-01-01",
    "1970",
    "24h",
];
const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];

/// The time zone for timestamps without an offset: `Europe/Berlin`, `+01:00` or `UTC`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(pub TimeZone);

impl Zone {
    pub(super) const UTC: Self = Self(TimeZone::UTC);

    /// Finds the zone in a header such as `Date Time, GMT-07:00`, `Time (UTC)`, `Time (+02:00)` or
    /// `Time [Europe/Berlin]`.
    pub(super) fn in_header(header: &str) -> Option<Self> {
        let header = header.replace([UNICODE_MINUS, '\u{2013}'], "-");
        // The name `Etc/GMT+5` means five hours behind UTC, so it must not be read as an offset.
        let Some((_, rest)) = split_at_utc(&header).filter(|(before, _)| !before.ends_with("Etc/"))
        else {
            let parts = header
                .split(['(', ')', '[', ']', ','])
                .skip(1)
                .map(str::trim);
            return parts
                .filter(|part| part.starts_with(['+', '-']) || part.contains('/'))
                .find_map(|part| part.parse().ok());
        };

        let rest = FORMAT_NAMES
            .iter()
            .fold(rest.to_ascii_lowercase().replace(' ', ""), |rest, name| {
                rest.replace(*name, "")
            });
        if rest
            .strip_prefix(['+', '-'])
            .is_some_and(|offset| offset.starts_with(|c: char| c.is_ascii_digit()))
        {
            let end = rest
                .find(|c: char| !c.is_ascii_digit() && !"+-:.".contains(c))
                .unwrap_or(rest.len());
            return offset(&rest[..end]).map(TimeZone::fixed).map(Self);
        }

        // Windows calls British time "GMT Standard Time" and "GMT Daylight Time". An offset in any
        // other form is not guessed.
        let is_other_zone = rest.starts_with("standard")
            || rest.starts_with("daylight")
            || rest.contains(|c: char| c.is_ascii_digit());
        (!is_other_zone && !rest.starts_with('+')).then_some(Self::UTC)
    }

    /// Checks whether the zone always has the same UTC offset.
    pub(super) fn is_fixed(&self) -> bool {
        self.0.to_fixed_offset().is_ok()
    }

    /// Checks whether two zones are equal, or have the same fixed offset.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self == other
            || (self.is_fixed() && self.0.to_fixed_offset().ok() == other.0.to_fixed_offset().ok())
    }
}

/// Returns the text before and after `UTC` or `GMT`, in any letter case.
fn split_at_utc(text: &str) -> Option<(&str, &str)> {
    let lowercase = text.to_ascii_lowercase();
    let index = lowercase.find("utc").or_else(|| lowercase.find("gmt"))?;
    Some((&text[..index], &text[index + "utc".len()..]))
}

/// Checks whether a cell of the time column has digits outside a zone such as `UTC-07:00`. A header
/// or a unit has none.
pub(super) fn has_time_digits(cell: &str) -> bool {
    split_at_utc(cell)
        .map_or(cell, |(before, _)| before)
        .contains(|c: char| c.is_ascii_digit())
}

/// The instant that a timestamp means, or both instants if its local time occurs twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowTime {
    /// The first occurrence, in Unix milliseconds.
    pub(super) first_ms: i64,
    /// The time until the second occurrence, or 0 if there is none.
    pub(super) repeat_ms: i64,
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case("utc") {
            return Ok(Self::UTC);
        }
        let named = || TimeZone::get(text).ok();
        let zone = offset(text).map(TimeZone::fixed).or_else(named);
        zone.map(Self).ok_or_else(|| {
            format!("{text:?} is not a known time zone; write it like Europe/Berlin, +01:00 or UTC")
        })
    }
}

/// The order of day and month in a date such as `01/02/2025`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DayMonthOrder {
    /// The first of February.
    DayFirst,
    /// The second of January.
    MonthFirst,
    /// Year, month and day, for dates with a two-digit year such as `25-02-01`.
    YearFirst,
}

/// An error in parsing a timestamp.
#[derive(Debug)]
pub(super) struct TimeError {
    pub(super) invalid: InvalidValue,
    /// Whether the cause is a missing option that applies to the whole file.
    pub(super) affects_all_rows: bool,
}

impl From<InvalidValue> for TimeError {
    fn from(invalid: InvalidValue) -> Self {
        Self {
            invalid,
            affects_all_rows: false,
        }
    }
}

/// Parses the timestamps of one file.
pub(super) struct TimeParser {
    /// The file's time zone, if it is known.
    pub(super) zone: Option<Zone>,
    /// The file's date order, once it is specified or detected.
    pub(super) dates: Option<DayMonthOrder>,
    /// Hints on how to specify the zone and the date order.
    pub(super) hints: OptionHints,
    /// The origin of numeric timestamps. If it is `None`, it is inferred from each number's size.
    pub(super) epoch: Option<Epoch>,
    /// The unit of numeric timestamps, in seconds.
    pub(super) unit_s: f64,
}

impl TimeParser {
    pub(super) const fn new(zone: Option<Zone>, dates: Option<DayMonthOrder>) -> Self {
        Self {
            zone,
            dates,
            hints: OptionHints::COMMAND_LINE,
            epoch: None,
            unit_s: 1.0,
        }
    }

    /// Checks whether a text is a timestamp in any zone and date order.
    pub(super) fn is_time(text: &str) -> bool {
        [
            DayMonthOrder::DayFirst,
            DayMonthOrder::MonthFirst,
            DayMonthOrder::YearFirst,
        ]
        .into_iter()
        .any(|order| Self::new(Some(Zone::UTC), Some(order)).read(text).is_ok())
    }

    /// Detects the date order from a timestamp, if the timestamp is unambiguous.
    pub(super) fn detect_date_order(&mut self, text: &str) {
        if self.dates.is_none() && text.contains(['/', '-']) {
            let numbers: Vec<u32> = split_date_time(text)
                .0
                .split(['/', '-'])
                .take(2)
                .filter_map(|part| part.trim().parse().ok())
                .collect();
            self.dates = match numbers[..] {
                [13..=31, 1..=12] => Some(DayMonthOrder::DayFirst),
                [1..=12, 13..=31] => Some(DayMonthOrder::MonthFirst),
                _ => None,
            };
        }
    }

    /// Returns a warning if a timestamp is read with a two-digit year at its end, but would also be
    /// valid with the year first.
    pub(super) fn ambiguous_year_warning(&self, text: &str) -> Option<InvalidValue> {
        let text = split_offset(text.trim()).0;
        let has_short_fields = split_date_time(text)
            .0
            .split(|c: char| !c.is_ascii_digit())
            .all(|digits| digits.len() <= 2);
        if !has_short_fields || text.starts_with(char::is_alphabetic) {
            return None;
        }

        let year_first = Self::new(None, Some(DayMonthOrder::YearFirst));
        let used = self.civil(text).ok()??.date();
        let other = year_first.civil(text).ok()??.date();
        let message = format!("{text:?} is read as {used}, but is {other} if the year comes first");
        Some(InvalidValue::new(
            message,
            format!("specify the date order: {}", self.hints.dates),
        ))
    }

    /// Parses a timestamp.
    pub(super) fn read(&self, text: &str) -> Result<RowTime, TimeError> {
        let text = text.trim();
        let meaning = parse_number(text).and_then(|number| {
            let epoch = self.epoch.or_else(|| Epoch::guess(number))?;
            epoch.meaning(number, self.unit_s)
        });

        match meaning {
            Some(Meaning::UnixMs(first_ms)) => Ok(RowTime {
                first_ms,
                repeat_ms: 0,
            }),
            Some(Meaning::Local(civil)) => self.locate(text, civil, None),
            Some(Meaning::After(origin, offset, elapsed_ms)) => {
                let origin_ms = self.locate_origin(origin, offset)?;
                Ok(RowTime {
                    first_ms: origin_ms + elapsed_ms,
                    repeat_ms: 0,
                })
            }
            None => {
                let (text, offset) = split_offset(text);
                let civil = self.civil(text)?.ok_or_else(|| self.not_a_time(text))?;
                self.locate(text, civil, offset)
            }
        }
    }

    fn not_a_time(&self, text: &str) -> InvalidValue {
        let remedy = match (parse_number(text), self.epoch) {
            (None, _) if self.fits_swapped_order(text) => format!(
                "day and month may be swapped, also in the other rows, so check the date order: {}",
                self.hints.dates
            ),
            (None, _) => "write it like 2025-12-31 23:59:59".to_owned(),
            (Some(_), Some(_)) => {
                "it is outside the range of the epoch, so the clock may have been reset".to_owned()
            }
            (Some(_), None) => format!(
                "if it counts from the start of the log, specify that, like {}2025-12-31T08:00",
                self.hints.epoch
            ),
        };
        InvalidValue::new(format!("{text:?} is not a valid time"), remedy)
    }

    /// Checks whether a timestamp is valid with day and month in the other order.
    fn fits_swapped_order(&self, text: &str) -> bool {
        let swapped = match self.dates {
            Some(DayMonthOrder::DayFirst) => DayMonthOrder::MonthFirst,
            Some(DayMonthOrder::MonthFirst) => DayMonthOrder::DayFirst,
            Some(DayMonthOrder::YearFirst) | None => return false,
        };
        matches!(Self::new(None, Some(swapped)).civil(text), Ok(Some(_)))
    }

    /// Returns the origin of a counter in Unix milliseconds.
    fn locate_origin(&self, origin: DateTime, offset: Option<Offset>) -> Result<i64, TimeError> {
        let for_all_rows = |invalid| TimeError {
            invalid,
            affects_all_rows: true,
        };
        let text = origin.to_string();

        let time = self
            .locate(&text, origin, offset)
            .map_err(|error| for_all_rows(error.invalid))?;
        if time.repeat_ms > 0 {
            return Err(for_all_rows(InvalidValue::new(
                format!("the start, {text}, occurs twice, because daylight saving time ends"),
                "specify the UTC offset at that time as the zone",
            )));
        }
        Ok(time.first_ms)
    }

    /// Finds the instant of a local time. `text` is its spelling for messages.
    fn locate(
        &self,
        text: &str,
        civil: DateTime,
        offset: Option<Offset>,
    ) -> Result<RowTime, TimeError> {
        let zone = match (offset, &self.zone) {
            (Some(offset), _) => TimeZone::fixed(offset),
            (None, Some(Zone(zone))) => zone.clone(),
            (None, None) => {
                let message = format!("{text:?} has no time zone");
                return Err(TimeError {
                    invalid: InvalidValue::new(
                        message,
                        format!("specify the zone: {}", self.hints.zone),
                    ),
                    affects_all_rows: true,
                });
            }
        };

        let times = zone.to_ambiguous_timestamp(civil);
        let repeat_ms = match times.offset() {
            AmbiguousOffset::Unambiguous { .. } => 0,
            AmbiguousOffset::Fold { before, after } => {
                i64::from(before.seconds() - after.seconds()) * 1_000
            }
            AmbiguousOffset::Gap { .. } => {
                let message = format!(
                    "{text:?} does not exist in this time zone, because the clocks were set forward"
                );
                let remedy = "if the logger ignores daylight saving time, specify its fixed UTC offset as the zone, like +01:00";
                return Err(InvalidValue::new(message, remedy).into());
            }
        };

        let first = times
            .earlier()
            .map_err(|error| InvalidValue::new(format!("{text:?}: {error}"), "correct it"))?;
        Ok(RowTime {
            first_ms: first.as_millisecond(),
            repeat_ms,
        })
    }

    /// Parses a date and time without a zone. Returns `None` if the text is not a valid date and
    /// time.
    fn civil(&self, text: &str) -> Result<Option<DateTime>, TimeError> {
        let (day, clock) = split_date_time(text);
        // Dates with dots have the day first, unless the file is known to have the month first.
        let is_day_first = day.contains('.') && self.dates != Some(DayMonthOrder::MonthFirst);
        let parts: Vec<&str> = day
            .split(['-', '/', '.', ' ', ','])
            .filter(|part| !part.is_empty())
            .collect();

        let integer = |part: &str| part.parse::<i16>().ok();
        let year = |part: &str| match part.len() {
            4 => integer(part),
            // Digital logs do not date from before 1970.
            2 => integer(part).map(|year| {
                if year < 70 {
                    2_000 + year
                } else {
                    1_900 + year
                }
            }),
            _ => None,
        };

        let found = match parts[..] {
            [one] if one.len() == 8 && one.is_ascii() => {
                (integer(&one[..4]), integer(&one[4..6]), integer(&one[6..]))
            }
            [first, month, day] if first.len() == 4 => {
                (integer(first), parse_month(month), integer(day))
            }
            [month, day, last] if month.starts_with(char::is_alphabetic) => {
                (year(last), parse_month(month), integer(day))
            }
            [first, month, day]
                if self.dates == Some(DayMonthOrder::YearFirst) && day.len() <= 2 =>
            {
                (year(first), parse_month(month), integer(day))
            }
            [day, month, last] if month.starts_with(char::is_alphabetic) || is_day_first => {
                (year(last), parse_month(month), integer(day))
            }
            [a, b, last] => match self.dates {
                Some(DayMonthOrder::DayFirst) => (year(last), integer(b), integer(a)),
                Some(DayMonthOrder::MonthFirst) => (year(last), integer(a), integer(b)),
                Some(DayMonthOrder::YearFirst) => (None, None, None),
                None => match (year(last), integer(a), integer(b)) {
                    (Some(year), Some(a @ 1..=12), Some(b @ 1..=12)) if a != b => {
                        let day_first = format!("{year}-{b:02}-{a:02}");
                        let month_first = format!("{year}-{a:02}-{b:02}");
                        let message = format!(
                            "{text:?} may be {day_first} or {month_first}, and no other date in the file shows which"
                        );
                        let remedy = format!("specify the date order: {}", self.hints.dates);
                        return Err(TimeError {
                            invalid: InvalidValue::new(message, remedy),
                            affects_all_rows: true,
                        });
                    }
                    same => same,
                },
            },
            _ => (None, None, None),
        };

        let (Some(year), Some(month), Some(day)) = found else {
            return Ok(None);
        };
        let (Ok(month), Ok(day)) = (i8::try_from(month), i8::try_from(day)) else {
            return Ok(None);
        };
        let Ok(date) = Date::new(year, month, day) else {
            return Ok(None);
        };

        // Campbell loggers can write midnight as 24:00:00 of the day that ends.
        if clock
            .strip_prefix("24:")
            .is_some_and(|rest| parse_time_of_day(&format!("00:{rest}")) == Some(Time::midnight()))
        {
            return Ok(date
                .tomorrow()
                .ok()
                .map(|next| next.to_datetime(Time::midnight())));
        }

        Ok(parse_time_of_day(clock).map(|time| date.to_datetime(time)))
    }
}

/// Parses a timestamp that is a plain number, with a decimal point or comma.
pub(super) fn parse_number(text: &str) -> Option<f64> {
    let number: f64 = text.trim().replace(',', ".").parse().ok()?;
    number.is_finite().then_some(number)
}

/// Parses a date with an optional time and UTC offset.
pub(super) fn parse_origin(
    text: &str,
    dates: Option<DayMonthOrder>,
) -> Option<(DateTime, Option<Offset>)> {
    let (text, offset) = split_offset(text.trim());
    let civil = TimeParser::new(None, dates).civil(text).ok()??;
    Some((civil, offset))
}

/// Checks whether a cell is a date or a time of day, and not a plain number.
pub(super) fn is_date_or_clock(cell: &str) -> bool {
    let cell = cell.trim();
    if !cell.contains(|c: char| c.is_ascii_digit()) || parse_number(cell).is_some() {
        return false;
    }
    TimeParser::is_time(cell) || (cell.contains(':') && parse_time_of_day(cell).is_some())
}

/// Splits a timestamp into its date and its time of day.
fn split_date_time(text: &str) -> (&str, &str) {
    let clock = text.find(':').map(|colon| {
        text[..colon]
            .rfind([' ', 'T', 't', '_'])
            .map_or(0, |index| index + 1)
    });

    match clock.or_else(|| {
        text.rfind([' ', 'T'])
            .map(|index| index + 1)
            .filter(|index| text.len() - index == 6)
    }) {
        Some(index) => (
            text[..index].trim_end_matches([' ', 'T', 't', '_']),
            &text[index..],
        ),
        None => (text, ""),
    }
}

fn parse_month(text: &str) -> Option<i16> {
    let named = |text: &str| {
        MONTHS
            .iter()
            .position(|month| text.to_lowercase().starts_with(month))
            .and_then(|index| i16::try_from(index + 1).ok())
    };
    text.parse().ok().or_else(|| named(text))
}

/// Parses a time of day: `23:59`, `23:59:59,5`, `11:59:59 PM` or `235959`. An empty string is
/// midnight.
fn parse_time_of_day(text: &str) -> Option<Time> {
    let text = text.trim().to_ascii_lowercase();
    let (text, hour_offset) = match (text.strip_suffix("am"), text.strip_suffix("pm")) {
        (Some(morning), _) => (morning.trim(), Some(0)),
        (_, Some(afternoon)) => (afternoon.trim(), Some(12)),
        _ => (text.as_str(), None),
    };

    let parts: Vec<&str> = match text {
        "" => vec!["0"],
        text if text.len() == 6 && text.bytes().all(|byte| byte.is_ascii_digit()) => {
            vec![&text[..2], &text[2..4], &text[4..]]
        }
        text => text.split(':').collect(),
    };
    let (hour, minute, second) = match parts[..] {
        [hour] => (hour, "0", "0".to_owned()),
        [hour, minute] => (hour, minute, "0".to_owned()),
        [hour, minute, second] => (hour, minute, second.replace(',', ".")),
        [hour, minute, second, ms] if ms.len() == 3 => (hour, minute, format!("{second}.{ms}")),
        _ => return None,
    };

    let hour: i8 = hour.parse().ok()?;
    let hour = hour_offset.map_or(Some(hour), |hour_offset| {
        (1..=12).contains(&hour).then_some(hour % 12 + hour_offset)
    })?;

    let (second, rest) = second.split_once('.').unwrap_or((&second, ""));
    let nanoseconds = if rest.bytes().all(|byte| byte.is_ascii_digit()) {
        format!("{rest:0<9}").get(..9)?.parse().ok()?
    } else {
        return None;
    };

    Time::new(
        hour,
        minute.parse().ok()?,
        second.parse().ok()?,
        nanoseconds,
    )
    .ok()
}

/// Splits off a trailing UTC offset: `Z`, `UTC`, `GMT`, `+01:00` or `GMT+01:00`.
fn split_offset(text: &str) -> (&str, Option<Offset>) {
    for suffix in ["Z", "UTC", "GMT"] {
        if let Some(rest) = text
            .strip_suffix(suffix)
            .filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit() || c == ' '))
        {
            return (rest.trim_end(), Some(Offset::UTC));
        }
    }

    let sign = text
        .find(':')
        .and_then(|colon| text[colon..].find(['+', '-']).map(|index| colon + index));
    match sign.and_then(|sign| Some((sign, offset(&text[sign..])?))) {
        Some((sign, offset)) => (
            text[..sign]
                .trim_end_matches("UTC")
                .trim_end_matches("GMT")
                .trim_end(),
            Some(offset),
        ),
        None => (text, None),
    }
}

/// Parses an offset: `+01:00`, `-0530` or `+1`.
fn offset(text: &str) -> Option<Offset> {
    let digits: String = text.get(1..)?.split(':').collect();
    if digits.is_empty() || digits.len() > 4 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let (hours, minutes) = if digits.len() > 2 {
        digits.split_at(digits.len() - 2)
    } else {
        (digits.as_str(), "0")
    };
    let seconds = hours.parse::<i32>().ok()? * 3_600 + minutes.parse::<i32>().ok()? * 60;
    match text.as_bytes()[0] {
        b'+' => Offset::from_seconds(seconds).ok(),
        b'-' => Offset::from_seconds(-seconds).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<i64, String> {
        let mut times = TimeParser::new(Some(Zone::UTC), None);
        times.detect_date_order(text);
        times
            .read(text)
            .map(|time| time.first_ms)
            .map_err(|error| error.invalid.message)
    }

    #[test]
    fn supported_formats_parse_to_the_same_instant() {
        const END_OF_YEAR: i64 = 1_767_225_599_000;
        for text in [
            "2025-12-31T23:59:59Z",
            "2025-12-31 23:59:59",
            "2025/12/31 23:59:59.000",
            "2026-01-01T00:59:59+01:00",
            "2025-12-31 18:29:59 -0530",
            "2025-12-31 16:59:59 GMT-07:00",
            "31.12.2025 23:59:59",
            "31.12.25 23:59:59,0",
            "31/12/2025 23:59:59",
            "12/31/2025 11:59:59 PM",
            "12/31/25 11:59:59pm",
            "31-Dec-2025 23:59:59",
            "Dec 31, 2025 23:59:59 UTC",
            "12/31/2025 23:59:59:000",
            "12/31/2025 11:59:59:000 PM",
            "20251231 235959",
            "20251231T235959",
            "1767225599",
            "1767225599,000",
            "1767225599000",
            "1767225599000000",
            "1767225599000000000",
            "3850070399",
        ] {
            assert_eq!(read(text), Ok(END_OF_YEAR), "{text}");
        }
        assert_eq!(
            [read("46022.5"), read("2025-12-31")],
            [Ok(1_767_182_400_000), Ok(1_767_139_200_000)]
        );
        assert!(read("12:00:00 AM").is_err(), "no day");
    }

    #[test]
    fn specified_date_order_applies_to_every_separator() {
        for (order, expected) in [
            (DayMonthOrder::DayFirst, "2021-08-04 21:00"),
            (DayMonthOrder::MonthFirst, "2021-04-08 21:00"),
            (DayMonthOrder::YearFirst, "2004-08-21 21:00"),
        ] {
            let times = TimeParser::new(Some(Zone::UTC), Some(order));
            for text in ["04.08.21 21:00", "04/08/21 21:00", "04-08-21 21:00"] {
                let time = times.read(text).expect(text);
                assert_eq!(Ok(time.first_ms), read(expected), "{text} {order:?}");
            }
        }
        assert_eq!(read("04.08.21 21:00"), read("2021-08-04 21:00"));
    }

    #[test]
    fn hour_24_is_valid_only_at_midnight() {
        assert_eq!(
            ["2025-12-31 24:00:00", "2025-12-31 24:00"].map(read),
            [Ok(1_767_225_600_000), Ok(1_767_225_600_000)]
        );
        assert!(read("2025-12-31 24:00:01").is_err() && read("2025-12-31 24:00 PM").is_err());
    }

    #[test]
    fn ambiguous_or_invalid_timestamps_are_rejected() {
        assert!(
            read("01/02/2025 10:00")
                .expect_err("ambiguous")
                .contains("may be 2025-02-01 or 2025-01-02")
        );
        let mut times = TimeParser::new(None, None);
        times.detect_date_order("13/02/2025 10:00");
        assert!(
            times
                .read("01/02/2025 10:00")
                .expect_err("no zone")
                .invalid
                .message
                .contains("time zone")
        );
        times.zone = Some(Zone::UTC);
        assert_eq!(
            times.read("01/02/2025 10:00").ok(),
            times.read("2025-02-01 10:00").ok()
        );
        for text in [
            "",
            "soon",
            "7",
            "1e30",
            "0.1",
            "2025-13-01",
            "2025-12-31 25:00",
            "31.12.2025 23:59:59:59",
            "12:00",
            "a/b/2025",
            "0/1/2025",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn zone_is_found_in_a_header() {
        assert_eq!(
            Zone::in_header("Time [Etc/GMT+5]"),
            "Etc/GMT+5".parse::<Zone>().ok()
        );
        for (header, seconds) in [
            ("Date Time, GMT-07:00", Some(-25_200)),
            ("Time (UTC + 5:30)", Some(19_800)),
            ("Time [utc\u{2212}0800]", Some(-28_800)),
            ("Time (+02:00)", Some(7_200)),
            ("utc_time", Some(0)),
            ("UTC-Time", Some(0)),
            ("Time (UTC, ISO 8601)", Some(0)),
            ("Time (UTC - 24h)", Some(0)),
            ("Time (UTC+1, 24h)", Some(3_600)),
            ("Time (UTC+5.5)", None),
            ("Time (GMT Daylight Time)", None),
            ("Date (dd/mm/yyyy)", None),
        ] {
            assert_eq!(
                Zone::in_header(header).map(|zone| zone
                    .0
                    .to_fixed_offset()
                    .expect("fixed")
                    .seconds()),
                seconds,
                "{header}"
            );
        }
    }

    #[test]
    fn zone_is_parsed_from_a_name_or_an_offset() {
        assert_eq!(
            "+01:00".parse::<Zone>(),
            Ok(Zone(TimeZone::fixed(Offset::constant(1))))
        );
        assert!("utc".parse::<Zone>().is_ok() && "Mars/Olympus".parse::<Zone>().is_err());
    }
}
