//! Lists the history and the run data of a node, and finds the part that other nodes lack.

use crate::StreamId;
use crate::exchange::StoredFile;
use crate::files::Tier;
use crate::runs::files::{RunFile, RunKey, covers};
use crate::sources::Positions;
use std::collections::BTreeMap;
use std::ops::Range;

/// Consecutive records of one stream in one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePart {
    pub tier: Tier,
    pub day: i64,
    records: Range<u64>,
    /// The first record of its last chunk.
    last_chunk: u64,
}

/// The data of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    pub files: BTreeMap<StreamId, Vec<FilePart>>,
    /// The end of each stream that has records in memory.
    pub positions: Positions,
    pub runs: BTreeMap<RunKey, Vec<RunFile>>,
}

impl Inventory {
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.positions.is_empty() && self.runs.is_empty()
    }

    pub fn add_file(&mut self, tier: Tier, file: &StoredFile) {
        let mut previous_end = None;

        for (&(epoch, first), &next) in &file.chunks {
            let segment = file.name.segment.clone();
            let parts = self.files.entry(StreamId { segment, epoch }).or_default();

            if previous_end == Some((epoch, first))
                && let Some(part) = parts.last_mut()
            {
                part.records.end = next;
                part.last_chunk = first;
            } else {
                parts.push(FilePart {
                    tier,
                    day: file.name.day,
                    records: first..next,
                    last_chunk: first,
                });
            }
            previous_end = Some((epoch, next));
        }
    }

    /// Removes everything of which `other` has a copy.
    pub fn subtract(&mut self, other: &Self) {
        self.files.retain(|stream, parts| {
            let samples = other.ranges(stream, Tier::Samples);
            let hours = other.ranges(stream, Tier::Hours);

            parts.retain(|part| {
                // A position proves only the last chunk, because a new node skips the earlier ones.
                let mut needed = part.records.clone();
                if other.positions.get(stream) == Some(&needed.end) {
                    needed.end = part.last_chunk;
                }

                match part.tier {
                    Tier::Samples => !contains(&samples, &needed),
                    Tier::Hours => !contains(&hours, &needed),
                }
            });
            !parts.is_empty()
        });

        self.subtract_positions(&other.positions);
        self.positions.retain(|stream, next| {
            let in_files = other.ranges(stream, Tier::Samples);
            in_files.iter().all(|records| records.end < *next)
        });

        self.runs.retain(|run, files| {
            if let Some(copies) = other.runs.get(run) {
                files.retain(|file| !covers(copies, file));
            }
            !files.is_empty()
        });
    }

    /// Removes the streams in memory that another node has pulled at least as far.
    pub fn subtract_positions(&mut self, other: &Positions) {
        self.positions
            .retain(|stream, next| other.get(stream).is_none_or(|pulled| *pulled < *next));
    }

    /// Returns the records that the files have for a tier, sorted and joined. Samples also count as
    /// rollups, which a node builds from them.
    fn ranges(&self, stream: &StreamId, tier: Tier) -> Vec<Range<u64>> {
        let parts = self.files.get(stream).into_iter().flatten();
        let mut ranges: Vec<Range<u64>> = parts
            .filter(|part| part.tier == tier || part.tier == Tier::Samples)
            .map(|part| part.records.clone())
            .collect();
        ranges.sort_by_key(|records| records.start);

        let mut joined: Vec<Range<u64>> = vec![];
        for records in ranges {
            match joined.last_mut() {
                Some(last) if records.start <= last.end => last.end = last.end.max(records.end),
                _ => joined.push(records),
            }
        }
        joined
    }
}

fn contains(ranges: &[Range<u64>], needed: &Range<u64>) -> bool {
    let has_all = |records: &Range<u64>| records.start <= needed.start && needed.end <= records.end;
    needed.is_empty() || ranges.iter().any(has_all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::FileName;
    use crate::runs::files::Content;
    use labkeeper_model::Epoch;

    /// Returns a node with one file that has chunks of ten records, and a position unless it is 0.
    fn node(tier: Tier, firsts: &[u64], position: u64) -> Inventory {
        let epoch = Epoch(1);
        let file = StoredFile {
            name: FileName {
                segment: "cryo".into(),
                day: 5,
                number: 1,
            },
            bytes: 1,
            chunks: firsts
                .iter()
                .map(|first| ((epoch, *first), first + 10))
                .collect(),
        };

        let mut inventory = Inventory::default();
        inventory.add_file(tier, &file);
        if position > 0 {
            let segment = file.name.segment;
            inventory
                .positions
                .insert(StreamId { segment, epoch }, position);
        }
        inventory
    }

    fn is_copied(leaving: &Inventory, other: &Inventory) -> bool {
        let mut rest = leaving.clone();
        rest.subtract(other);
        rest.is_empty()
    }

    #[test]
    fn new_node_that_follows_the_live_stream_still_lacks_the_files() {
        let old = node(Tier::Samples, &[0, 10, 20], 35);

        assert!(!is_copied(&old, &node(Tier::Samples, &[], 35)));
        assert!(!is_copied(&old, &node(Tier::Samples, &[0, 20], 35)));
        assert!(!is_copied(&old, &node(Tier::Samples, &[0, 10, 20], 34)));
        assert!(is_copied(&old, &node(Tier::Samples, &[0, 10, 20], 36)));
    }

    #[test]
    fn last_chunk_counts_in_memory_and_in_a_file() {
        let flushed = node(Tier::Samples, &[0, 10], 0);
        let unflushed = node(Tier::Samples, &[0], 20);

        assert!(is_copied(&flushed, &unflushed));
        assert!(is_copied(&unflushed, &flushed));
    }

    #[test]
    fn rollups_are_no_copy_of_samples() {
        let samples = node(Tier::Samples, &[0], 0);
        let hours = node(Tier::Hours, &[0], 0);

        assert!(!is_copied(&samples, &hours));
        assert!(is_copied(&hours, &samples));
    }

    #[test]
    fn run_needs_all_of_its_rows() {
        let with_rows = |end| {
            let run = RunKey { id: 1, nonce: 2 };
            let rows = Content::Rows {
                attempt: 1,
                first: 0,
                end,
            };
            Inventory {
                runs: [(run, vec![RunFile::new(run, rows, 1, b"")])].into(),
                ..Inventory::default()
            }
        };

        assert!(!is_copied(&with_rows(9), &with_rows(8)));
        assert!(is_copied(&with_rows(8), &with_rows(9)));
    }
}
