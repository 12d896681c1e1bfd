//! Finds the history that should exist and does not. The evidence is the replicated record of who
//! controlled a segment, which survives the loss of every history file.

use crate::StreamId;
use crate::files::{DAY_MS, day_of};
use crate::import::import_segment;
use labkeeper_model::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// A shorter part of a day proves nothing. The owner may have died before its records were pulled,
/// or they may still be on their way.
const CONTROL_MS_MIN: i64 = 60_000;

/// For each storage name and day, the epochs of which a node has records.
pub type StoredDays = BTreeMap<(String, i64), BTreeSet<Epoch>>;

/// A period in which one owner recorded a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    pub stream: StreamId,
    pub from_ms: i64,
    pub to_ms: i64,
}

/// Returns the parts of a period, from `oldest_day` on, of which nothing is stored. An import counts
/// for its day, because it is one way to restore history.
pub fn missing_parts(period: &Period, stored: &StoredDays, oldest_day: i64) -> Vec<Period> {
    let StreamId { segment, epoch } = &period.stream;
    let mut missing: Vec<Period> = vec![];

    for day in day_of(period.from_ms).max(oldest_day)..=day_of(period.to_ms) {
        let from_ms = period.from_ms.max(day * DAY_MS);
        let to_ms = period.to_ms.min((day + 1) * DAY_MS);

        let epochs = stored.get(&(segment.clone(), day));
        let is_stored = epochs.is_some_and(|epochs| epochs.contains(epoch));
        let is_imported = stored.contains_key(&(import_segment(segment), day));
        if is_stored || is_imported || to_ms - from_ms < CONTROL_MS_MIN {
            continue;
        }

        match missing.last_mut() {
            Some(last) if last.to_ms == from_ms => last.to_ms = to_ms,
            _ => missing.push(Period {
                stream: period.stream.clone(),
                from_ms,
                to_ms,
            }),
        }
    }

    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retained_days_without_records_of_their_owner_are_missing() {
        let period = Period {
            stream: StreamId {
                segment: "cryo".into(),
                epoch: Epoch(1),
            },
            from_ms: 0,
            to_ms: 7 * DAY_MS + 1_000,
        };
        let stored = StoredDays::from([
            (("cryo".to_owned(), 4), [Epoch(1)].into()),
            ((import_segment("cryo"), 5), [Epoch(9)].into()),
            (("cryo".to_owned(), 6), [Epoch(2)].into()),
        ]);

        let days: Vec<_> = missing_parts(&period, &stored, 2)
            .iter()
            .map(|part| part.from_ms..part.to_ms)
            .collect();
        assert_eq!(days, [2 * DAY_MS..4 * DAY_MS, 6 * DAY_MS..7 * DAY_MS]);
    }
}
