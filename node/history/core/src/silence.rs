//! Detects silences: periods in which a recorded tag has neither a sample nor a gap for longer than
//! its maximum sample interval. A silence indicates a bug in Labkeeper.
//!
//! ```text
//!   chunks     [ every 60 s          ][             ]        [ another owner
//!   samples     .    .    .    .               .    .         .    .
//!                              |-- silence ----|
//! ```

use crate::head::Chunks;
use crate::span::ChunkSpan;
use labkeeper_model::Epoch;

/// Tolerance on top of the maximum sample interval. The recorder checks its tags once per second,
/// later on a busy host, and its clock may be slewing.
const TOLERANCE_MS: i64 = 10_000;

/// A period in which a tag has neither a sample nor a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The tag's name, as "device/tag".
    pub tag: String,
    /// The start time, in UTC milliseconds.
    pub from_ms: i64,
    /// The end time, in UTC milliseconds.
    pub to_ms: i64,
}

impl Silence {
    /// Prefixes the tag with its segment.
    #[must_use]
    pub fn with_segment(self, segment: &str) -> Self {
        Self {
            tag: format!("{segment}/{}", self.tag),
            ..self
        }
    }
}

/// A period in which a tag was recorded, with its maximum sample interval.
#[derive(Clone, Copy, Debug)]
struct RecordedPeriod {
    from_ms: i64,
    to_ms: i64,
    every_ms: i64,
}

/// Returns the recorded spans of a segment, sorted by epoch and first record. Each span is cut off
/// where the next owner starts. Imported spans are omitted.
pub fn effective_spans<'s>(spans: impl IntoIterator<Item = &'s ChunkSpan>) -> Vec<ChunkSpan> {
    let mut spans: Vec<ChunkSpan> = spans
        .into_iter()
        .filter(|span| !span.is_imported())
        .cloned()
        .collect();
    spans.sort_by_key(ChunkSpan::key);

    let mut epoch = Epoch::MAX;
    let mut from_ms = i64::MAX;
    let mut until_ms = i64::MAX;
    for span in spans.iter_mut().rev() {
        if span.epoch != epoch {
            epoch = span.epoch;
            until_ms = from_ms;
        }
        from_ms = span.from_ms;
        span.to_ms = span.to_ms.min(until_ms);
    }

    spans
}

/// Returns the silences of one tag. `spans` are the chunks in which it was recorded, each with its
/// maximum sample interval. `times` are the sorted timestamps of its samples.
pub fn find_silences<'s>(
    spans: impl IntoIterator<Item = (&'s ChunkSpan, i64)>,
    times: &[i64],
) -> Vec<(i64, i64)> {
    let mut covered: Vec<RecordedPeriod> = spans
        .into_iter()
        .filter(|(_, every_ms)| *every_ms > 0)
        .flat_map(without_losses)
        .collect();
    covered.sort_by_key(|part| part.from_ms);

    let mut joined: Vec<RecordedPeriod> = vec![];
    for part in covered {
        match joined
            .last_mut()
            .filter(|last| last.every_ms == part.every_ms && last.to_ms >= part.from_ms)
        {
            Some(last) => last.to_ms = last.to_ms.max(part.to_ms),
            None => joined.push(part),
        }
    }

    let silent = |RecordedPeriod {
                      from_ms,
                      to_ms,
                      every_ms,
                  }: RecordedPeriod| {
        let inside = &times[times.partition_point(|time| *time < from_ms)
            ..times.partition_point(|time| *time <= to_ms)];
        let ends = inside.iter().copied().chain([to_ms]);
        let starts = std::iter::once(from_ms).chain(inside.iter().copied());
        starts
            .zip(ends)
            .filter(move |(from, to)| to - from > every_ms + TOLERANCE_MS)
    };

    joined.into_iter().flat_map(silent).collect()
}

/// Returns the periods of a chunk that are not covered by a loss of the whole segment.
fn without_losses((span, every_ms): (&ChunkSpan, i64)) -> Vec<RecordedPeriod> {
    let mut losses: Vec<(i64, i64)> = span
        .losses
        .iter()
        .filter(|loss| loss.tag.is_none())
        .map(|loss| (loss.from_ms, loss.to_ms))
        .collect();
    losses.sort_unstable();

    let mut parts = vec![];
    let mut from_ms = span.from_ms;
    for (lost_ms, resumed_ms) in losses.into_iter().chain([(span.to_ms, span.to_ms)]) {
        let to_ms = lost_ms.min(span.to_ms);
        if from_ms < to_ms {
            parts.push(RecordedPeriod {
                from_ms,
                to_ms,
                every_ms,
            });
        }
        from_ms = from_ms.max(resumed_ms);
    }

    parts
}

/// Returns the silences in the unflushed chunks of a segment.
pub fn silences_in_chunks(chunks: &Chunks) -> Vec<Silence> {
    let mut result = vec![];
    let spans = effective_spans(chunks.values().map(|chunk| &chunk.span));

    // A tag that is in several chunks is checked once.
    let mut tags: Vec<&str> = chunks
        .values()
        .flat_map(|chunk| chunk.table.header.tags.iter())
        .map(|tag| tag.tag.as_str())
        .collect();
    tags.sort_unstable();
    tags.dedup();

    for tag in tags {
        let mut tag_spans = vec![];
        let mut times = vec![];
        for span in &spans {
            let Some(chunk) = chunks.get(&span.key()) else {
                continue;
            };
            let Some((header, rows)) = chunk.tag(tag) else {
                continue;
            };
            if chunk.needs_flush() {
                tag_spans.push((span, i64::from(header.every_ms)));
            }
            times.extend(rows.time_ms.iter().filter(|time| **time <= span.to_ms));
        }

        times.sort_unstable();
        result.extend(
            find_silences(tag_spans, &times)
                .into_iter()
                .map(|(from_ms, to_ms)| Silence {
                    tag: tag.to_owned(),
                    from_ms,
                    to_ms,
                }),
        );
    }

    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::GapReason;
    use crate::record::Loss;

    fn span(epoch: Epoch, from_s: i64, to_s: i64, losses: &[(i64, i64)]) -> ChunkSpan {
        let loss = |(from, to): &(i64, i64)| Loss {
            from_ms: from * 1_000,
            to_ms: to * 1_000,
            reason: GapReason::Disk,
            samples: 0,
            tag: None,
        };
        let first = u64::try_from(from_s).expect("in range");
        ChunkSpan {
            epoch,
            first,
            next: first + 1,
            from_ms: from_s * 1_000,
            to_ms: to_s * 1_000,
            losses: losses.iter().map(loss).collect(),
            ..ChunkSpan::default()
        }
    }

    /// Returns the silences, in seconds, of a tag whose maximum sample interval is one minute.
    fn silences_in_seconds(spans: &[ChunkSpan], times: &[i64]) -> Vec<(i64, i64)> {
        let spans = effective_spans(spans);
        let times = times.iter().map(|time| time * 1_000).collect::<Vec<_>>();
        find_silences(spans.iter().map(|span| (span, 60_000)), &times)
            .into_iter()
            .map(|(from, to)| (from / 1_000, to / 1_000))
            .collect()
    }

    #[test]
    fn silence_is_detected_across_chunks_and_at_their_ends() {
        let spans = [span(Epoch(7), 0, 100, &[]), span(Epoch(7), 100, 300, &[])];
        assert_eq!(
            silences_in_seconds(&spans, &[30, 95, 160, 229, 290]),
            [],
            "a slightly late sample is tolerated"
        );
        assert_eq!(
            silences_in_seconds(&spans, &[30, 95, 229, 290]),
            [(95, 229)]
        );
        assert_eq!(
            silences_in_seconds(&spans, &[75, 140, 200]),
            [(0, 75), (200, 300)]
        );
    }

    #[test]
    fn gap_is_not_a_silence() {
        assert_eq!(
            silences_in_seconds(&[span(Epoch(7), 0, 300, &[(70, 230)])], &[10, 50, 240]),
            []
        );
        assert_eq!(
            silences_in_seconds(&[span(Epoch(7), 0, 300, &[(70, 130)])], &[10, 50, 240]),
            [(130, 240)]
        );
        // First there is a period without an owner. Then the first owner keeps recording after the
        // second has started.
        assert_eq!(
            silences_in_seconds(
                &[span(Epoch(7), 0, 60, &[]), span(Epoch(9), 200, 260, &[])],
                &[10, 210]
            ),
            []
        );
        assert_eq!(
            silences_in_seconds(
                &[span(Epoch(7), 0, 400, &[]), span(Epoch(9), 60, 100, &[])],
                &[10, 70]
            ),
            []
        );
    }

    #[test]
    fn tag_without_a_sample_interval_has_no_silence() {
        assert_eq!(find_silences([(&span(Epoch(7), 0, 900, &[]), 0)], &[]), []);
    }
}
