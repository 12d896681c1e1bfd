//! The metadata of a chunk, and the choice between several copies of a chunk.

use crate::block_ends::BlockEnds;
use crate::files::day_of;
use crate::record::Loss;
use labkeeper_model::Epoch;
use std::collections::BTreeMap;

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
    pub block_ends: BlockEnds,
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
            block_ends: BlockEnds::default(),
            ..*self
        }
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
    let mut best: BTreeMap<(Epoch, u64), (u64, usize)> = BTreeMap::new();
    for (source, spans) in sources.iter().enumerate() {
        for span in spans {
            let longest = best.entry(span.key()).or_insert((span.next, source));
            if span.next > longest.0 {
                *longest = (span.next, source);
            }
        }
    }

    let is_selected = |source: usize, span: &ChunkSpan| {
        best.get(&span.key())
            .is_some_and(|(_, best)| *best == source)
    };
    sources
        .iter()
        .enumerate()
        .map(|(source, spans)| spans.iter().map(|span| is_selected(source, span)).collect())
        .collect()
}

/// Splits the selected chunks of each source into layers, each given as a selection mask. No
/// selected chunk of another source ranks between two chunks of a layer. Whole layers can therefore
/// be overlaid in the order of their first chunks. A source is usually a single layer.
pub fn split_into_layers(sources: &[Vec<&ChunkSpan>]) -> Vec<Vec<Vec<bool>>> {
    let mut chunks = vec![];
    for (source, (spans, selected)) in sources.iter().zip(select_copies(sources)).enumerate() {
        // Imports into different days never overlap.
        let import_day = |span: &ChunkSpan| span.is_imported().then(|| day_of(span.to_ms));
        chunks.extend(
            (0..spans.len())
                .filter(|index| selected[*index])
                .map(|index| (import_day(spans[index]), spans[index].key(), source, index)),
        );
    }
    chunks.sort();

    let mut layers = vec![vec![]; sources.len()];
    for layer in chunks.chunk_by(|(_, _, one, _), (_, _, other, _)| one == other) {
        let (_, _, source, _) = layer[0];
        let mut selected = vec![false; sources[source].len()];
        layer.iter().for_each(|(.., index)| selected[*index] = true);
        layers[source].push(selected);
    }

    layers
}

#[cfg(test)]
mod tests {
    use super::*;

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
