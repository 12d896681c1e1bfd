//! The hours of the week in which a notification route is active.
//!
//! ```text
//!   Mon-Fri 18:00-08:00; Sat,Sun        periods, each with weekdays, a range of times, or both
//! ```
//!
//! A weekday is a calendar day, also for a range that spans midnight. The hours above are
//! thus exactly those that `Mon-Fri 08:00-18:00` leaves. If a night belonged to the day on which it
//! begins, Monday morning would have no receiver.
//!
//! This module knows no time zones. [`super::Schedule`] converts a time to the local clock first.

use crate::Timestamp;
use std::fmt;

const DAY_NAMES: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const EVERY_DAY: Weekdays = [true; 7];
/// The first day of 1970 was a Thursday.
const EPOCH_WEEKDAY: i64 = 3;
const MINUTE_NS: i64 = 60_000_000_000;
const DAY_MINUTES: i64 = 24 * 60;
/// The minute that `24:00` stands for.
const END_OF_DAY: u16 = 24 * 60;
/// Maximum number of periods. It allows three different ones on each day.
const PERIODS_MAX: usize = 21;

/// Whether each day is included, from Monday on.
type Weekdays = [bool; 7];

/// One or more periods that recur every week.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hours {
    periods: Vec<Period>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Period {
    days: Weekdays,
    /// The start and the exclusive end, in minutes since midnight; `None` for the whole day.
    range: Option<(u16, u16)>,
}

impl Hours {
    /// Creates the same range on every day, from minutes since midnight.
    pub fn daily(from: u16, until: u16) -> Self {
        let period = Period {
            days: EVERY_DAY,
            range: Some((from, until)),
        };
        Self {
            periods: vec![period],
        }
    }

    /// Returns the range, if the hours are one range on every day.
    pub fn as_daily(&self) -> Option<(u16, u16)> {
        match self.periods.as_slice() {
            [only] if only.days == EVERY_DAY => only.range,
            _ => None,
        }
    }

    /// Parses a text such as `Mon-Fri 18:00-08:00; Sat,Sun`.
    pub fn parse(text: &str) -> Option<Self> {
        if text.split(';').count() > PERIODS_MAX {
            return None;
        }

        let periods = text.split(';').map(Period::parse).collect::<Option<_>>()?;
        Some(Self { periods })
    }

    /// Returns the start and the end of each range, in minutes since midnight.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (u16, u16)> {
        self.periods.iter().filter_map(|period| period.range)
    }

    /// Returns when the hours next begin after a pause, if that is today or tomorrow.
    pub fn next_start(&self, now: Timestamp) -> Option<Timestamp> {
        let minutes = now.0.div_euclid(MINUTE_NS);
        let today = minutes - minutes.rem_euclid(DAY_MINUTES);
        let tomorrow = today + DAY_MINUTES;

        // The hours can only begin with a weekday or with a range.
        let mut candidates = vec![tomorrow];
        for (from, _) in self.ranges() {
            candidates.push(today + i64::from(from));
            candidates.push(tomorrow + i64::from(from));
        }

        candidates
            .into_iter()
            .filter(|minute| !self.contains(start_of_minute(minute - 1)))
            .map(start_of_minute)
            .filter(|time| *time > now && self.contains(*time))
            .min()
    }

    /// Returns the first minute of the week that none of these hours include, such as `Sat 08:00`.
    /// Each comes with the minutes by which its clock is ahead of the result's clock.
    pub fn first_gap(all: &[(&Self, i64)]) -> Option<String> {
        let mut since_1970 = -EPOCH_WEEKDAY * DAY_MINUTES;
        for day_name in DAY_NAMES {
            for minute in 0..24 * 60 {
                let is_covered = all
                    .iter()
                    .any(|(hours, ahead)| hours.contains(start_of_minute(since_1970 + ahead)));
                if !is_covered {
                    return Some(format!("{day_name} {}", format_time(minute)));
                }
                since_1970 += 1;
            }
        }
        None
    }

    /// Returns whether one of the periods includes this time.
    pub fn contains(&self, time: Timestamp) -> bool {
        let minutes = time.0.div_euclid(MINUTE_NS);
        let days = minutes.div_euclid(DAY_MINUTES);

        // Both remainders are small and not negative, so the conversions cannot fail.
        let weekday = usize::try_from((days + EPOCH_WEEKDAY).rem_euclid(7)).unwrap_or(0);
        let minute = u16::try_from(minutes.rem_euclid(DAY_MINUTES)).unwrap_or(0);

        self.periods
            .iter()
            .any(|period| period.days[weekday] && period.contains_minute(minute))
    }
}

impl Period {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        if !text.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return Self::with_range(EVERY_DAY, text);
        }

        let Some(range_start) = text.find(|c: char| c.is_ascii_digit()) else {
            return Some(Self {
                days: parse_days(text)?,
                range: None,
            });
        };

        let (days, range) = text.split_at(range_start);
        Self::with_range(parse_days(days)?, range)
    }

    /// Parses the range of a period. `24:00` is stored as `00:00`, which every version can read.
    fn with_range(days: Weekdays, text: &str) -> Option<Self> {
        let range = match parse_range(text)? {
            (0, END_OF_DAY) => None,
            (from, until) => Some((from % END_OF_DAY, until % END_OF_DAY)),
        };
        Some(Self { days, range })
    }

    fn contains_minute(&self, minute: u16) -> bool {
        match self.range {
            None => true,
            Some((from, until)) if from <= until => (from..until).contains(&minute),
            Some((from, until)) => minute >= from || minute < until,
        }
    }
}

/// Converts minutes since 1970 to a time.
const fn start_of_minute(minute: i64) -> Timestamp {
    Timestamp(minute.saturating_mul(MINUTE_NS))
}

/// Parses a list such as `Wed,Fri-Mon`.
fn parse_days(text: &str) -> Option<Weekdays> {
    let mut days = [false; 7];
    for item in text.split(',') {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        let mut day = parse_day(first)?;
        let last = parse_day(last)?;

        days[day] = true;
        while day != last {
            day = (day + 1) % days.len();
            days[day] = true;
        }
    }
    Some(days)
}

fn parse_day(text: &str) -> Option<usize> {
    DAY_NAMES
        .iter()
        .position(|name| name.eq_ignore_ascii_case(text.trim()))
}

fn parse_range(text: &str) -> Option<(u16, u16)> {
    let (from, until) = text.split_once('-')?;
    Some((parse_time(from)?, parse_time(until)?))
}

fn parse_time(text: &str) -> Option<u16> {
    let (hour, minute) = text.trim().split_once(':')?;
    let hour: u16 = hour.parse().ok()?;
    let minute: u16 = minute.parse().ok()?;
    let is_valid = (hour < 24 && minute < 60) || (hour, minute) == (24, 0);
    is_valid.then(|| hour * 60 + minute)
}

/// Lists the days, with consecutive ones as a range.
fn format_days(days: Weekdays) -> String {
    let included: Vec<usize> = (0..days.len()).filter(|day| days[*day]).collect();

    let mut items = Vec::new();
    for consecutive in included.chunk_by(|day, next| day + 1 == *next) {
        match *consecutive {
            [] => {}
            [day] => items.push(DAY_NAMES[day].to_owned()),
            [first, .., last] => items.push(format!("{}-{}", DAY_NAMES[first], DAY_NAMES[last])),
        }
    }
    items.join(",")
}

fn format_time(minute: u16) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((from, until)) = self.range else {
            return f.write_str(&format_days(self.days));
        };

        if self.days != EVERY_DAY {
            write!(f, "{} ", format_days(self.days))?;
        }
        write!(f, "{}-{}", format_time(from), format_time(until))
    }
}

/// This text is stored, so it must not change.
impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let periods: Vec<String> = self.periods.iter().map(Period::to_string).collect();
        f.write_str(&periods.join("; "))
    }
}
