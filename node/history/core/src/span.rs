//! The metadata of a chunk, and the choice between several copies of a chunk.

use crate::block_ends::BlockEnds;
use crate::files::day_of;
use crate::record::{Loss, RemovedPeriod};
use labkeeper_model::Epoch;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Losses of one tag that are at most this far apart are joined. A lasting overload then adds at
/// most 60 lines per tag to a chunk's footer.
const LOSSES_JOINED_MS: i64 = 10_000;

/// The record numbers, time range and losses of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkSpan {
    /// The stream's epoch.
    pub epoch: Epoch,
    /// The number of the first record.
    pub first: u64,
    /// The number after the last record.
    pub next: u64,
    /// The start time, in UTC milliseconds.
    pub from_ms: i64,
    /// The chunk contains all samples up to this time.
    pub to_ms: i64,
    /// The periods in which samples are missing.
    pub losses: Vec<Loss>,
    /// The times of the imported samples whose value does not hold, by "device/tag". They lie in the
    /// losses, which therefore do not show them.
    pub instants_ms: BTreeMap<String, Vec<i64>>,
    pub block_ends: BlockEnds,
    /// What this chunk takes back of earlier imports, sorted by tag. Such a chunk has no samples.
    pub removals: Vec<RemovedPeriod>,
    /// In hourly rollups that were built from all samples of their time, a checksum of the chunks
    /// that were read. Such rollups never count a moment twice, so they can be added.
    pub inputs: Option<u32>,
}

impl ChunkSpan {
    /// Returns the key that identifies the chunk within its segment.
    pub const fn key(&self) -> (Epoch, u64) {
        (self.epoch, self.first)
    }

    /// Returns a copy without the block ends, which are large and are needed only beside the
    /// samples.
    pub fn without_block_ends(&self) -> Self {
        Self {
            losses: self.losses.clone(),
            instants_ms: self.instants_ms.clone(),
            removals: self.removals.clone(),
            block_ends: BlockEnds::default(),
            ..*self
        }
    }

    /// Returns the losses that affect "device/tag".
    pub(crate) fn losses_of(&self, tag: &str) -> impl Iterator<Item = &Loss> {
        self.losses.iter().filter(move |loss| loss.applies_to(tag))
    }

    /// Adds a loss, or extends a recent loss of the same tag.
    pub(crate) fn add_loss(&mut self, loss: Loss) {
        if loss.tag.is_some()
            && let Some(last) = self.losses.iter_mut().rfind(|other| other.tag == loss.tag)
            && loss.from_ms <= last.to_ms.saturating_add(LOSSES_JOINED_MS)
        {
            last.from_ms = last.from_ms.min(loss.from_ms);
            last.to_ms = last.to_ms.max(loss.to_ms);
            last.samples = last.samples.saturating_add(loss.samples);
            return;
        }

        self.losses.push(loss);
    }
}

/// Returns, for each chunk of each source, whether that copy is the one to use. The longest copy
/// wins, and among equal copies the first source wins.
pub fn select_copies(sources: &[Vec<&ChunkSpan>]) -> Vec<Vec<bool>> {
    let mut copies = vec![];
    for (source, spans) in sources.iter().enumerate() {
        for (index, span) in spans.iter().enumerate() {
            copies.push((span.key(), Reverse(span.next), source, index));
        }
    }
    // Years have hundreds of thousands of chunks. Those of a source are mostly in order, so the
    // stable sort only merges them.
    copies.sort();

    let mut selected: Vec<_> = sources
        .iter()
        .map(|spans| vec![false; spans.len()])
        .collect();
    for same_chunk in copies.chunk_by(|one, next| one.0 == next.0) {
        let (_, _, best_source, _) = same_chunk[0];
        for &(_, _, source, index) in same_chunk {
            selected[source][index] = source == best_source;
        }
    }
    selected
}

/// A selected chunk. The order of the fields is the order of precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedChunk {
    /// Imports into different days never overlap.
    import_day: Option<i64>,
    key: (Epoch, u64),
    source: usize,
    /// The chunk's position in its source.
    index: usize,
    /// Whether it is an import whose rollups were built together with the recording.
    is_resolved: bool,
}

impl RankedChunk {
    /// Returns what all chunks of a layer have in common.
    const fn layer_kind(&self) -> (usize, bool) {
        (self.source, self.is_resolved)
    }
}

/// Splits the selected chunks of each source into layers, each given as a selection mask. No
/// selected chunk of another source ranks between two chunks of a layer. Whole layers can therefore
/// be overlaid in the order of their first chunks. A source is usually a single layer.
///
/// Imported rollups with [`ChunkSpan::inputs`] never share a layer with those without. The former
/// are added to the recording and the latter may correct it, so a query must tell their rows apart.
pub fn split_into_layers(sources: &[Vec<&ChunkSpan>]) -> Vec<Vec<Vec<bool>>> {
    let mut chunks = vec![];
    for (source, (spans, selected)) in sources.iter().zip(select_copies(sources)).enumerate() {
        for (index, span) in spans.iter().enumerate() {
            if selected[index] {
                chunks.push(RankedChunk {
                    import_day: span.is_imported().then(|| day_of(span.to_ms)),
                    key: span.key(),
                    source,
                    index,
                    is_resolved: span.is_imported() && span.inputs.is_some(),
                });
            }
        }
    }
    chunks.sort();

    // A layer ranks by its oldest chunk. For a day with imports in several layers, that chunk
    // must be of the same day.
    let shared_days: BTreeSet<Option<i64>> = chunks
        .windows(2)
        .filter(|pair| pair[0].import_day == pair[1].import_day)
        .filter(|pair| pair[0].layer_kind() != pair[1].layer_kind())
        .map(|pair| pair[0].import_day)
        .collect();
    let is_same_layer = |one: &RankedChunk, next: &RankedChunk| {
        let has_shared_day =
            shared_days.contains(&one.import_day) || shared_days.contains(&next.import_day);
        one.layer_kind() == next.layer_kind()
            && (one.import_day == next.import_day || !has_shared_day)
    };

    let mut layers = vec![vec![]; sources.len()];
    for layer in chunks.chunk_by(is_same_layer) {
        let source = layer[0].source;
        let mut selected = vec![false; sources[source].len()];
        for chunk in layer {
            selected[chunk.index] = true;
        }
        layers[source].push(selected);
    }

    layers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::DAY_MS;
    use crate::import::ImportWriter;
    use labkeeper_model::NodeId;

    #[test]
    fn source_is_split_where_another_source_ranks_between_its_chunks() {
        let [first, second, late, last] = [6, 7, 8, 9].map(|epoch| ChunkSpan {
            epoch: Epoch(epoch),
            ..ChunkSpan::default()
        });
        let layers = split_into_layers(&[vec![&first, &second, &last], vec![&late], vec![&second]]);
        assert_eq!(
            layers,
            [
                vec![vec![true, true, false], vec![false, false, true]],
                vec![vec![true]],
                vec![]
            ]
        );
    }

    #[test]
    fn imported_day_with_several_sources_has_layers_of_its_own() {
        let import = |arrived_ms, day: i64| ChunkSpan {
            epoch: ImportWriter::epoch(NodeId(1), arrived_ms),
            to_ms: day * DAY_MS,
            ..ChunkSpan::default()
        };
        let [other_day, late, correction] = [import(1, 2), import(2, 1), import(3, 1)];

        // As one layer, the first source would start with its oldest chunk and rank below `late`.
        let layers = split_into_layers(&[vec![&other_day, &correction], vec![&late]]);
        assert_eq!(layers[0], [[false, true], [true, false]]);
    }

    #[test]
    fn longest_copy_is_selected_once() {
        let span = |epoch, first, next| ChunkSpan {
            epoch,
            first,
            next,
            ..ChunkSpan::default()
        };
        let short = span(Epoch(7), 0, 5);
        let long = span(Epoch(7), 0, 9);
        let other = span(Epoch(8), 0, 3);
        let selected = select_copies(&[vec![&short, &other], vec![&long], vec![&long, &other]]);
        assert_eq!(
            selected,
            [vec![false, true], vec![true], vec![false, false]]
        );
    }
}
