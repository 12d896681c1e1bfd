//! What the history may answer after `--replace` or a removal has changed an expired hour.
//!
//! A rollup cannot be separated into its samples, so such an hour may be inexact. It must then not
//! have good quality. A good answer is exact, or is exact without the changed hours' readings.

use super::reference::{Reference, Slot};
use super::week::{DAY, HOUR, START};
use std::collections::BTreeSet;
use std::ops::Range;

/// The hours whose recorded samples were changed when they were older than `keep`.
#[derive(Default)]
pub(super) struct ChangedHours {
    /// Their first slots.
    all: BTreeSet<i64>,
    /// Those whose samples a compaction had already deleted.
    expired: BTreeSet<i64>,
}

/// Where and how an answer may differ from the reference.
#[derive(Default)]
pub(super) struct Exceptions {
    /// The first slots of the hours that may be inexact.
    hours: BTreeSet<i64>,
    /// The slots of the week without the readings of the changed hours.
    pub(super) replaced: Vec<Slot>,
}

impl Exceptions {
    pub(super) fn reach_into(&self, period: &Range<i64>) -> bool {
        let first = period.start - period.start % HOUR;
        self.hours.range(first..period.end).next().is_some()
    }
}

impl ChangedHours {
    /// Adds the hours of a period in which imports meet the recording.
    pub(super) fn add(
        &mut self,
        reference: &Reference,
        period: Range<i64>,
        expired_days: &BTreeSet<i64>,
    ) {
        // An import that lasts until a recording starts has given it its first value.
        let is_handed_on = |slot: &i64| {
            reference.imported_slots.contains(&(slot - 1))
                && !reference.recorded_slots.contains(&(slot - 1))
                && reference.recorded_slots.contains(slot)
        };
        let handed_on = Some(period.end).filter(|end| !period.is_empty() && is_handed_on(end));

        let corrected = period
            .filter(|slot| reference.is_corrected(*slot))
            .chain(handed_on);
        for hour in corrected.map(|slot| slot - slot % HOUR) {
            self.all.insert(hour);
            if expired_days.contains(&(hour / DAY)) {
                self.expired.insert(hour);
            }
        }
    }

    pub(super) fn exceptions(&self, reference: &Reference, now: i64) -> Exceptions {
        if self.all.is_empty() {
            return Exceptions::default();
        }

        // An inexact value holds into the next hour, and on until a good reading.
        let mut hours = BTreeSet::new();
        for &first in &self.all {
            let mut later = reference.recorded.range(first + HOUR..);
            let reading = later.find(|(_, (number, _))| number.is_some());
            let last = reading.map_or(now, |(slot, _)| *slot);

            hours.extend((first / HOUR..=last / HOUR).map(|hour| hour * HOUR));
        }

        let mut without_readings = reference.clone();
        let is_changed = |slot: i64| self.expired.contains(&(slot - slot % HOUR));
        without_readings
            .recorded
            .retain(|slot, _| !is_changed(*slot));

        let replaced = without_readings.slots(START..now);
        Exceptions { hours, replaced }
    }
}
