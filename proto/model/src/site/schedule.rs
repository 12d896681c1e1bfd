//! Applies a route's hours in a time zone.
//!
//! The zone is a table of offsets, and this module reads no time zone database. Nodes whose
//! databases differ therefore get the same results from the same table.
//!
//! The hours follow the local clock. A time that the clock skips does not occur, and a time that it
//! repeats occurs twice.

use super::Hours;
use crate::Timestamp;

const SECOND_NS: i64 = 1_000_000_000;
const MINUTE_NS: i64 = 60 * SECOND_NS;
const WEEK_MINUTES: i64 = 7 * 24 * 60;
const DAY_NS: i64 = 24 * 60 * MINUTE_NS;

/// An offset from UTC that applies until the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZoneOffset {
    pub from: Timestamp,
    /// How far the local time is ahead of UTC.
    pub seconds: i32,
}

/// The offsets of a time zone for some years.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneOffsets {
    /// The zone's IANA name.
    pub zone: String,
    /// Ordered by time. The first one also applies before its start.
    pub offsets: Vec<ZoneOffset>,
}

impl ZoneOffsets {
    /// The maximum number of offsets. A table covers four years, and no zone changes its clocks
    /// more than four times a year.
    pub const LEN_MAX: usize = 32;
}

/// The times at which a route is active.
#[derive(Clone, Copy, Debug)]
pub struct Schedule<'a> {
    pub hours: &'a Hours,
    /// Empty for UTC.
    pub offsets: &'a [ZoneOffset],
}

impl Schedule<'_> {
    /// Returns whether the hours include this time.
    pub fn contains(&self, time: Timestamp) -> bool {
        self.hours.contains(shifted(time, self.offset_ns(time)))
    }

    /// Returns the first included time from `start` to `end`, in steps of a minute.
    pub fn first_between(&self, start: Timestamp, end: Timestamp) -> Option<Timestamp> {
        // The clocks may skip the only included time of a week.
        let minutes = if self.offsets.is_empty() {
            WEEK_MINUTES
        } else {
            2 * WEEK_MINUTES
        };

        (0..minutes)
            .map(|minute| shifted(start, minute * MINUTE_NS))
            .take_while(|time| *time <= end)
            .find(|time| self.contains(*time))
    }

    /// Returns when the hours next begin after a pause. It may return `None` if that is more than a
    /// day ahead.
    pub fn next_start(&self, now: Timestamp) -> Option<Timestamp> {
        let horizon = shifted(now, 2 * DAY_NS);
        let changes = self.offsets.iter().map(|offset| offset.from);

        let mut from = now;
        for change in changes.filter(|change| *change > now && *change <= horizon) {
            let start = self.next_start_at_fixed_offset(from);
            if start.is_some_and(|start| start < change) {
                return start;
            }

            // The clocks can jump into the hours.
            if self.contains(change) && !self.contains(shifted(change, -1)) {
                return Some(change);
            }
            from = change;
        }

        self.next_start_at_fixed_offset(from)
    }

    fn next_start_at_fixed_offset(&self, now: Timestamp) -> Option<Timestamp> {
        let offset_ns = self.offset_ns(now);
        let local_start = self.hours.next_start(shifted(now, offset_ns))?;
        Some(shifted(local_start, -offset_ns))
    }

    fn offset_ns(&self, time: Timestamp) -> i64 {
        let current = self.offsets.iter().rfind(|offset| offset.from <= time);
        let offset = current.or(self.offsets.first());
        offset.map_or(0, |offset| i64::from(offset.seconds) * SECOND_NS)
    }
}

const fn shifted(time: Timestamp, by_ns: i64) -> Timestamp {
    Timestamp(time.0.saturating_add(by_ns))
}
