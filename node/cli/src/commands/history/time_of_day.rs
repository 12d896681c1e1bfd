//! Parses the times that refer to the user's own clock: `18:00`, `6pm`, `yesterday 18:00`,
//! `monday`.

use jiff::civil::{DateTime, Time, Weekday};

const WEEKDAYS: [(&str, Weekday); 7] = [
    ("monday", Weekday::Monday),
    ("tuesday", Weekday::Tuesday),
    ("wednesday", Weekday::Wednesday),
    ("thursday", Weekday::Thursday),
    ("friday", Weekday::Friday),
    ("saturday", Weekday::Saturday),
    ("sunday", Weekday::Sunday),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Day {
    /// The latest day on which the time has passed.
    Latest,
    Today,
    Yesterday,
    /// The latest such day on which the time has passed.
    Weekday(Weekday),
}

/// A time on a day that depends on the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeOfDay {
    day: Day,
    time: Time,
}

impl TimeOfDay {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_lowercase();
        let (first, rest) = text.split_once(' ').unwrap_or((text.as_str(), ""));

        let (day, time) = match parse_day(first) {
            Some(day) if rest.is_empty() => (day, Time::midnight()),
            Some(day) => (day, parse_clock(rest)?),
            None => (Day::Latest, parse_clock(&text)?),
        };
        Some(Self { day, time })
    }

    pub(super) fn has_day(self) -> bool {
        self.day != Day::Latest
    }

    pub(super) const fn today(self) -> Self {
        Self {
            day: Day::Today,
            ..self
        }
    }

    /// Returns the local time that is meant at the local time `now`.
    pub(super) fn at(self, now: DateTime) -> Option<DateTime> {
        let mut date = now.date();
        match self.day {
            Day::Today => {}
            Day::Yesterday => date = date.yesterday().ok()?,
            Day::Latest | Day::Weekday(_) => {
                if self.time > now.time() {
                    date = date.yesterday().ok()?;
                }
                while matches!(self.day, Day::Weekday(day) if day != date.weekday()) {
                    date = date.yesterday().ok()?;
                }
            }
        }
        Some(date.to_datetime(self.time))
    }
}

fn parse_day(word: &str) -> Option<Day> {
    match word {
        "today" => Some(Day::Today),
        "yesterday" => Some(Day::Yesterday),
        _ => WEEKDAYS
            .iter()
            .find(|(name, _)| word.len() >= 3 && name.starts_with(word))
            .map(|(_, day)| Day::Weekday(*day)),
    }
}

/// Parses `8:00`, `18:00:30`, `6pm` or `6:30 am`. A number alone is not a time of day.
pub(super) fn parse_clock(text: &str) -> Option<Time> {
    let text = text.trim();
    let (digits, half_day_start) = match (text.strip_suffix("am"), text.strip_suffix("pm")) {
        (Some(digits), _) => (digits, Some(0)),
        (_, Some(digits)) => (digits, Some(12)),
        _ => (text, None),
    };

    let number = |part: &str| {
        let is_number = part.bytes().all(|byte| byte.is_ascii_digit());
        part.parse::<i8>().ok().filter(|_| is_number)
    };
    let parts: Vec<i8> = digits
        .trim()
        .split(':')
        .map(number)
        .collect::<Option<_>>()?;
    let (hour, minute, second) = match parts[..] {
        [hour] if half_day_start.is_some() => (hour, 0, 0),
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };

    let hour = match half_day_start {
        Some(start) if (1..=12).contains(&hour) => hour % 12 + start,
        Some(_) => return None,
        None => hour,
    };
    Time::new(hour, minute, second, 0).ok()
}
