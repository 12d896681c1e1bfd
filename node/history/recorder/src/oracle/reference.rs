//! The meaning of one tag's history. Time is counted in slots, and all events are at their starts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(super) const SLOT_MS: i64 = 60_000;

/// A number with its unit. A bad reading has no number.
pub(super) type Reading = (Option<f64>, &'static str);

#[derive(Clone, Default)]
pub(super) struct Reference {
    pub(super) recorded: BTreeMap<i64, Reading>,
    pub(super) recorded_slots: BTreeSet<i64>,
    pub(super) imported: BTreeMap<i64, Reading>,
    pub(super) imported_slots: BTreeSet<i64>,
    /// The slots with a sample, and the slots that are covered, of the imports under each name.
    by_name: BTreeMap<&'static str, [BTreeSet<i64>; 2]>,
    /// The slot of the last imported sample under each name, unless the node has restarted since.
    pub(super) last_import: BTreeMap<&'static str, i64>,
    /// The last sample that was ever stored for each slot. A sink keeps these.
    pub(super) sent: BTreeMap<i64, Reading>,
}

/// What the history has for one slot.
#[derive(Clone, Copy, Default)]
pub(super) struct Slot {
    /// The sample at its start.
    pub(super) sample: Option<Reading>,
    /// The value that holds during it.
    pub(super) held: Option<Reading>,
}

impl Reference {
    pub(super) fn import(&mut self, name: &'static str, slot: i64, reading: Reading, hold: i64) {
        let [samples, covered] = self.by_name.entry(name).or_default();
        samples.insert(slot);

        if let Some(last) = self
            .last_import
            .insert(name, slot)
            .filter(|last| slot - last <= hold)
        {
            covered.extend(last..slot);
            self.imported_slots.extend(last..slot);
        }
        self.imported.insert(slot, reading);
        self.sent.insert(slot, reading);
    }

    /// Takes back imports, each until the next sample under its name. Returns the number of samples.
    pub(super) fn remove(&mut self, period: Range<i64>) -> usize {
        self.imported_slots.clear();
        let mut count = 0;

        for [samples, covered] in self.by_name.values_mut() {
            let mut end = period.end;
            while covered.contains(&end) && !samples.contains(&end) {
                end += 1;
            }

            covered.retain(|slot| !(period.start..end).contains(slot));
            count += samples.extract_if(period.clone(), |_| true).count();
            self.imported_slots.extend(covered.iter());
        }

        self.imported.retain(|slot, _| !period.contains(slot));
        count
    }

    /// Returns whether an import has a sample or a value in a recorded slot.
    pub(super) fn is_corrected(&self, slot: i64) -> bool {
        let is_imported = self.imported_slots.contains(&slot) || self.imported.contains_key(&slot);
        is_imported && self.recorded_slots.contains(&slot)
    }

    /// Returns the slots of a period. No sample may be earlier.
    pub(super) fn slots(&self, period: Range<i64>) -> Vec<Slot> {
        let mut held = None;
        let mut is_held_by_import = false;

        let next_slot = |slot: i64| {
            let is_imported = self.imported_slots.contains(&slot);
            let counts =
                |(number, _): &Reading| number.is_some() || !(is_held_by_import && is_imported);
            let recorded = self.recorded.get(&slot).copied().filter(counts);
            let imported = self.imported.get(&slot).copied();

            let sample = imported.or(recorded);
            if sample.is_some() {
                held = sample;
                is_held_by_import = imported.is_some();
            }

            is_held_by_import &= is_imported;
            if !is_imported && !self.recorded_slots.contains(&slot) {
                held = None;
            }
            Slot { sample, held }
        };
        period.map(next_slot).collect()
    }
}
