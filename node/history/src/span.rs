//! What there is to know of a chunk without its samples, and which copy of it counts.

use crate::files::day_of;
use crate::record::Loss;
use labkeeper_model::Epoch;
use std::collections::BTreeMap;

/// Some minutes of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The stream's epoch.
    pub epoch: Epoch,
    /// The number of its first record.
    pub first: u64,
    /// The number behind its last record.
    pub next: u64,
    /// When it begins: UTC, milliseconds.
    pub from_ms: i64,
    /// Until when everything is in it.
    pub to_ms: i64,
    /// What is missing.
    pub losses: Vec<Loss>,
}

impl Span {
    /// By which it is known among those of its segment.
    #[must_use]
    pub const fn key(&self) -> (Epoch, u64) {
        (self.epoch, self.first)
    }
}

/// Which chunks of each source count: of several copies the longest, and of equal ones that of the first source.
#[must_use]
pub fn counted(sources: &[Vec<&Span>]) -> Vec<Vec<bool>> {
    let mut best: BTreeMap<(Epoch, u64), (u64, usize)> = BTreeMap::new();
    for (source, spans) in sources.iter().enumerate() {
        for span in spans {
            let longest = best.entry(span.key()).or_insert((span.next, source));
            if span.next > longest.0 {
                *longest = (span.next, source);
            }
        }
    }
    let counts = |source: usize, span: &Span| best.get(&span.key()).is_some_and(|(_, best)| *best == source);
    sources.iter().enumerate().map(|(source, spans)| spans.iter().map(|span| counts(source, span)).collect()).collect()
}

/// The chunks that count of each source, in layers: between two chunks of a layer counts none of another source. So layers can be laid over each other
/// as wholes, in the order of their first chunks. As a rule a source is one layer.
#[must_use]
pub fn layers(sources: &[Vec<&Span>]) -> Vec<Vec<Vec<bool>>> {
    let mut chunks = vec![];
    for (source, (spans, counted)) in sources.iter().zip(counted(sources)).enumerate() {
        // What was brought in of different days never meets.
        let lane = |span: &Span| span.is_imported().then(|| day_of(span.to_ms));
        chunks
            .extend((0..spans.len()).filter(|place| counted[*place]).map(|place| (lane(spans[place]), spans[place].key(), source, place)));
    }
    chunks.sort();
    let mut layers = vec![vec![]; sources.len()];
    for layer in chunks.chunk_by(|(_, _, one, _), (_, _, other, _)| one == other) {
        let (_, _, source, _) = layer[0];
        let mut counted = vec![false; sources[source].len()];
        layer.iter().for_each(|(.., place)| counted[*place] = true);
        layers[source].push(counted);
    }
    layers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_comes_apart_where_another_one_counts_between_its_chunks() {
        let [first, second, late, last] = [6, 7, 8, 9].map(|epoch| Span { epoch, ..Span::default() });
        let found = layers(&[vec![&first, &second, &last], vec![&late], vec![&second]]);
        assert_eq!(found, [vec![vec![true, true, false], vec![false, false, true]], vec![vec![true]], vec![]]);
    }

    #[test]
    fn the_longest_copy_counts_once() {
        let span = |epoch, first, next| Span { epoch, first, next, ..Span::default() };
        let (short, whole, other) = (span(7, 0, 5), span(7, 0, 9), span(8, 0, 3));
        let found = counted(&[vec![&short, &other], vec![&whole], vec![&whole, &other]]);
        assert_eq!(found, [vec![false, true], vec![true], vec![false, false]]);
    }
}
