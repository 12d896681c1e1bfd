//! What the history may answer after `--replace` or a removal has changed an expired hour.
//!
//! A rollup cannot be separated into its samples, so such an hour may be inexact. It must then not
//! have good quality. A good answer is exact, or is exact without the readings that were replaced.
//!
//! A day can outlast `keep`, and a crash can undo its deletion. An hour may therefore still have its
//! own readings, while the earlier ones are replaced.

use super::reference::{Reference, Slot};
use super::week::{HOUR, START};
use std::collections::BTreeSet;
use std::ops::Range;

/// The first slots of the hours whose recorded samples were changed when they were older than `keep`.
#[derive(Default)]
pub(super) struct ChangedHours(BTreeSet<i64>);

/// Where and how an answer may differ from the reference.
pub(super) struct Exceptions {
    /// The first slots of the hours that may be inexact.
    hours: BTreeSet<i64>,
    changed: BTreeSet<i64>,
    reference: Reference,
}

impl Exceptions {
    /// Returns the slots until the end of an hour, without the readings of the changed hours. In
    /// the second list, the hour itself keeps its readings.
    pub(super) fn replaced_until(&self, hour: i64) -> [Vec<Slot>; 2] {
        [hour + HOUR, hour].map(|kept_since| {
            let is_replaced =
                |slot: i64| slot < kept_since && self.changed.contains(&(slot - slot % HOUR));

            let mut reference = self.reference.clone();
            reference.recorded.retain(|slot, _| !is_replaced(*slot));
            reference.slots(START..hour + HOUR)
        })
    }

    pub(super) fn reach_into(&self, period: &Range<i64>) -> bool {
        let first = period.start - period.start % HOUR;
        self.hours.range(first..period.end).next().is_some()
    }
}

impl ChangedHours {
    /// Adds the hours of a period in which imports meet the recording.
    pub(super) fn add(&mut self, reference: &Reference, period: Range<i64>) {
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
        self.0.extend(corrected.map(|slot| slot - slot % HOUR));
    }

    /// Adds the last hour of a recording that ends at an imported sample. The recording includes that
    /// millisecond, and its rollup does not show whether it had a sample there.
    pub(super) fn add_sample(&mut self, reference: &Reference, slot: i64) {
        let last = slot - 1;
        let recorded = &reference.recorded_slots;
        if recorded.contains(&last) && !recorded.contains(&slot) {
            self.0.insert(last - last % HOUR);
        }
    }

    pub(super) fn exceptions(&self, reference: &Reference, now: i64) -> Exceptions {
        // An inexact value holds into the next hour, and on until a good reading.
        let mut hours = BTreeSet::new();
        for &first in &self.0 {
            let mut later = reference.recorded.range(first + HOUR..);
            let reading = later.find(|(_, (number, _))| number.is_some());
            let last = reading.map_or(now, |(slot, _)| *slot);

            hours.extend((first / HOUR..=last / HOUR).map(|hour| hour * HOUR));
        }

        Exceptions {
            hours,
            changed: self.0.clone(),
            reference: reference.clone(),
        }
    }
}
