//! The list of an archive's files. It finds the missing entries, and the files to delete. It does
//! no I/O.

use crate::file::Header;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The start of 2020. An earlier time comes from a clock that was not set, and says nothing about
/// an entry's age.
const PLAUSIBLE_FROM_MS: i64 = 1_577_836_800_000;

/// A range of entry numbers.
pub type Numbers = RangeInclusive<u64>;

/// The files of an archive. No two of them share an entry.
#[derive(Clone, Debug, Default)]
pub struct Index {
    /// Each file's header and size, by the number of its first entry.
    pub(crate) files: BTreeMap<u64, (Arc<Header>, u64)>,
    /// Entries before this number were deleted on purpose. It is 0 if there are none.
    pub(crate) start: u64,
    /// The lowest number in any file, including damaged and lost ones.
    pub(crate) oldest: Option<u64>,
}

impl Index {
    pub(crate) fn note_number(&mut self, number: u64) {
        self.oldest = Some(self.oldest.map_or(number, |oldest| oldest.min(number)));
    }

    /// Returns the headers, oldest first.
    pub fn headers(&self) -> impl DoubleEndedIterator<Item = &Arc<Header>> {
        self.files.values().map(|(header, _)| header)
    }

    /// Returns the size of all files.
    pub fn bytes(&self) -> u64 {
        self.files.values().map(|(_, bytes)| bytes).sum()
    }

    /// Returns the number before which entries were deleted on purpose.
    pub fn start(&self) -> u64 {
        self.start
    }

    /// Returns the number from which the archive should be complete. Earlier entries were deleted
    /// on purpose, or were never archived.
    pub fn expected_from(&self) -> Option<u64> {
        if self.start > 0 {
            Some(self.start)
        } else {
            self.oldest
        }
    }

    /// Returns the newest file that has an entry from `first` to `last`.
    pub fn newest_in(&self, first: u64, last: u64) -> Option<Arc<Header>> {
        self.files
            .range(..=last)
            .next_back()
            .map(|(_, (header, _))| Arc::clone(header))
            .filter(|header| header.last >= first)
    }

    /// Returns the entry from which there is no gap up to the file that begins with `first`.
    pub fn complete_from(&self, first: u64) -> u64 {
        let mut from = first;

        for (_, (header, _)) in self.files.range(..first).rev() {
            if header.last + 1 != from {
                break;
            }
            from = header.first;
        }
        from
    }

    /// Returns the entries from `first` to `last` that are in no file and were not deleted on
    /// purpose, oldest first.
    pub fn missing(&self, first: u64, last: u64) -> Vec<Numbers> {
        let mut next = first.max(self.start);
        // A file that begins before `next` may contain it.
        let from = self
            .newest_in(next, next)
            .map_or(next, |header| header.first);

        let mut missing = Vec::new();
        for (_, (header, _)) in self
            .files
            .range(from..)
            .take_while(|(number, _)| **number <= last)
        {
            missing.push(next..=header.first - 1);
            next = header.last + 1;
        }

        missing.push(next..=last);
        missing.retain(|numbers| !numbers.is_empty());
        missing
    }

    /// Returns the number before which all files are older than `cutoff_ms`. Times can go back, so
    /// the first younger file ends the search.
    pub fn start_for_age(&self, cutoff_ms: i64) -> u64 {
        let expired = self
            .headers()
            .take_while(|header| header.latest_unix_ms < cutoff_ms);
        expired
            .filter(|header| header.latest_unix_ms >= PLAUSIBLE_FROM_MS)
            .map(|header| header.last + 1)
            .max()
            .unwrap_or(0)
    }

    /// Returns the number from which the files fit into `bytes_max`, or 0 if all fit.
    pub fn start_for_budget(&self, bytes_max: u64) -> u64 {
        let mut total = 0_u64;
        for (header, bytes) in self.files.values().rev() {
            total += bytes;
            if total > bytes_max {
                return header.last + 1;
            }
        }
        0
    }
}
