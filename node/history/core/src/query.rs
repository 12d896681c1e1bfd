//! Builds the result of a history query for one tag: runs of samples, and gaps with their reasons.
//!
//! ```text
//!   chunks     [ epoch 7        ][ epoch 7   ]          [ epoch 9 ...
//!   samples      . . . . . . . .   . . . .    no owner    . . .
//! ```
//!
//! Where two owners recorded the same period, the later owner takes precedence from its first
//! record on. A partitioned owner keeps recording for a while, and its samples must not mix with
//! those of its successor. Imported samples are overlaid on top of all recorded ones.

use crate::gap::{Gap, GapDetail, GapReason, normalize_gaps};
use crate::head::Chunk;
use crate::hourly::continue_rollups;
use crate::overlay;
use crate::record::{ChunkHeader, Loss, READ_ONLY_CAUSE};
use crate::removal::RemovedTime;
use crate::rows::Rows;
use crate::setpoints::remove_repetitions;
use crate::span::ChunkSpan;
use crate::trend::HOUR_MS;
use labkeeper_model::Epoch;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

pub use crate::held_hours::held_since_ms;
pub use overlay::{has_usable_reading, lacks_start_value, recorded_since_ms};

/// How old the newest record may be before the time since then is a gap. An owner writes a record
/// at least every ten seconds, even without new samples, and replication takes a second or two.
const SILENCE_MS_MAX: i64 = 15_000;
/// A block can be a minute old when it is pushed. This allows another minute in the queues.
const BLOCK_AGE_MS_MAX: i64 = 120_000;

/// Consecutive samples of a tag that have the same unit and type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleRun {
    pub unit: String,
    /// The tag's value type, such as "f32".
    pub kind: String,
    /// The samples. The first may precede the queried range: it is the value that was in effect at
    /// the start of the range.
    pub rows: Rows,
}

/// The history of one tag in a time range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryResult {
    /// Sorted by time.
    pub runs: Vec<SampleRun>,
    /// Sorted by time.
    pub gaps: Vec<Gap>,
}

/// The current state of a segment, as known to the node that runs the query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryContext {
    /// UTC, milliseconds.
    pub now_ms: i64,
    /// The segment's current epoch.
    pub epoch: Epoch,
    /// Name of the node that controls the segment. Empty if there is none.
    pub owner: String,
    /// The epochs for which another node has more records than this node, each with the name of
    /// that node.
    pub peers_ahead: BTreeMap<Epoch, String>,
    /// Whether another node may have data that this node lacks.
    pub peers_may_have_more: bool,
    /// Whether this node is the owner and cannot write, so that no node has the latest samples.
    pub is_own_write_failing: bool,
}

/// The data of one tag in one source: a chunk in memory or a file of chunks. Each chunk must appear
/// in only one part.
#[derive(Clone, Debug, Default)]
pub struct TagPart<'c> {
    /// The chunks, sorted by epoch and first record.
    pub chunks: Vec<ChunkInfo<'c>>,
    /// The tag's samples, sorted by time.
    pub pieces: Vec<TagPiece<'c>>,
    /// Whether the source is a file of hourly rollups.
    pub is_hourly: bool,
    /// The periods that were removed of chunks that had been built into rollups.
    pub removed: Vec<RemovedTime>,
}

/// The metadata of a chunk that a query for one tag needs.
#[derive(Clone, Copy, Debug)]
pub struct ChunkInfo<'c> {
    pub span: &'c ChunkSpan,
    /// The part of the chunk's time that counts. Only a removal makes it shorter.
    pub from_ms: i64,
    pub to_ms: i64,
    /// The node that recorded the chunk.
    pub node: &'c str,
    /// Why that node became the owner of the segment.
    pub cause: &'c str,
    /// Whether the tag was recorded in this chunk.
    pub is_recorded: bool,
    /// The tag, as "device/tag". It may be empty if the tag was not recorded.
    pub tag: &'c str,
}

impl ChunkInfo<'_> {
    /// Returns the periods in which the tag has no value. One at the end includes the chunk's last
    /// millisecond.
    pub(crate) fn pauses(&self) -> impl Iterator<Item = Range<i64>> {
        let losses = self.span.losses_of(self.tag);
        losses.map(|loss| loss.from_ms..loss.to_ms + i64::from(loss.to_ms == self.span.to_ms))
    }

    /// Returns the times of the tag's imported samples that lie in its pauses, and were not removed.
    pub(crate) fn instants_ms(&self) -> impl Iterator<Item = i64> {
        let period = self.from_ms..self.to_ms + i64::from(self.to_ms == self.span.to_ms);
        let all = self.span.instants_ms.get(self.tag).into_iter().flatten();
        all.copied().filter(move |time_ms| period.contains(time_ms))
    }
}

/// Samples from one source that have the same unit and type.
#[derive(Clone, Debug)]
pub struct TagPiece<'c> {
    pub unit: Cow<'c, str>,
    /// The tag's value type, such as "f32".
    pub kind: Cow<'c, str>,
    pub rows: Cow<'c, Rows>,
}

impl<'c> TagPart<'c> {
    /// Returns the data of "device/tag" in a chunk in memory.
    pub fn from_chunk(chunk: &'c Chunk, tag: &str) -> Self {
        let recorded = chunk.tag(tag);
        let ChunkHeader { node, cause, .. } = &chunk.table.header;
        let tag = chunk
            .tag_header(tag)
            .map_or("", |header| header.tag.as_str());

        let info = ChunkInfo {
            span: &chunk.span,
            from_ms: chunk.span.from_ms,
            to_ms: chunk.span.to_ms,
            node,
            cause,
            is_recorded: recorded.is_some(),
            tag,
        };
        let piece = recorded.map(|(header, rows)| TagPiece {
            unit: Cow::Borrowed(&header.unit),
            kind: Cow::Borrowed(&header.kind),
            rows: Cow::Owned(rows),
        });

        Self {
            chunks: vec![info],
            pieces: piece.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// Returns the time from which a query that starts at `from_ms` needs all rows of a source. Of the
/// earlier rows, it needs only the last. `held_ms` is the result of [`held_since_ms`].
///
/// An hour is uncertain if its first value comes from an inexact hour, and each rollup of that hour
/// can show this.
pub fn needed_since_ms(from_ms: i64, held_ms: i64, is_hourly: bool) -> i64 {
    if is_hourly {
        (from_ms.min(held_ms).div_euclid(HOUR_MS) - 1).saturating_mul(HOUR_MS)
    } else {
        from_ms
    }
}

/// Builds the result for `from <= time < to`.
pub fn build_result(
    mut parts: Vec<TagPart<'_>>,
    from_ms: i64,
    to_ms: i64,
    context: &QueryContext,
) -> QueryResult {
    assemble(&mut parts, (from_ms, to_ms), context, false).0
}

/// Builds the result for a setpoint series. It contains only changes. Periods without an owner are
/// not gaps, because the setpoint stayed in effect.
pub fn build_setpoint_result(
    mut parts: Vec<TagPart<'_>>,
    from_ms: i64,
    to_ms: i64,
    context: &QueryContext,
) -> QueryResult {
    assemble(&mut parts, (from_ms, to_ms), context, true).0
}

/// Sorts parts by their rank, and returns the recorded and the imported ones.
pub(crate) fn split_imported<'p, 'c>(
    parts: &'p mut [TagPart<'c>],
) -> (&'p [TagPart<'c>], &'p [TagPart<'c>]) {
    parts.sort_by_key(|part| part.chunks.first().map(|chunk| chunk.span.key()));

    let is_recorded = |part: &TagPart<'_>| {
        let first = part.chunks.first();
        first.is_none_or(|chunk| !chunk.span.is_imported())
    };
    parts.split_at(parts.partition_point(is_recorded))
}

/// Returns the result, and the times of its rows that continue an imported value from a rollup.
pub(crate) fn assemble(
    parts: &mut [TagPart<'_>],
    (from_ms, to_ms): (i64, i64),
    context: &QueryContext,
    is_setpoint: bool,
) -> (QueryResult, Vec<i64>) {
    let to_ms = to_ms.min(context.now_ms);
    let (parts, imported) = split_imported(parts);

    let mut chunks: Vec<ChunkInfo<'_>> = parts
        .iter()
        .flat_map(|part| &part.chunks)
        .copied()
        .collect();
    chunks.sort_by_key(|chunk| chunk.span.key());
    let owners = Owners::of(&chunks);

    let since_ms = recorded_since_ms(imported, from_ms);
    let held_ms = held_since_ms(parts.iter().chain(imported), from_ms);
    let mut runs = recorded_runs(parts, &owners, (since_ms, held_ms), to_ms);
    let mut gaps = recorded_gaps(&chunks, &owners, context, is_setpoint);
    if is_setpoint {
        end_expired_gaps_at_first_row(&runs, &mut gaps);
    }

    overlay::apply(parts, imported, (from_ms, to_ms), &mut runs, &mut gaps);
    let all_parts: Vec<&TagPart<'_>> = parts.iter().chain(imported).collect();
    let continued_ms = continue_rollups(&all_parts, &mut runs, &gaps, to_ms);
    overlay::drop_bad_readings(imported, &continued_ms, &mut runs);

    trim_runs(&mut runs, from_ms, &gaps);
    if is_setpoint {
        runs.iter_mut()
            .for_each(|run| remove_repetitions(&mut run.rows, &gaps));
    }

    let gaps = normalize_gaps(gaps, from_ms, to_ms);
    (QueryResult { runs, gaps }, continued_ms)
}

/// The epoch of each owner, with the time from which it supersedes the earlier ones. There are few
/// owners but thousands of chunks.
struct Owners(Vec<(Epoch, i64)>);

impl Owners {
    /// The chunks must be sorted by their keys.
    fn of(chunks: &[ChunkInfo<'_>]) -> Self {
        let mut owners: Vec<(Epoch, i64)> = chunks
            .chunk_by(|a, b| a.span.epoch == b.span.epoch)
            .filter_map(|same_epoch| same_epoch.first())
            .map(|first| (first.span.epoch, first.span.from_ms))
            .collect();

        // After the site's time was set back, a later owner starts before earlier owners. It then
        // supersedes all of them.
        for index in (1..owners.len()).rev() {
            owners[index - 1].1 = owners[index - 1].1.min(owners[index].1);
        }
        Self(owners)
    }

    fn successor_start_ms(&self, epoch: Epoch) -> i64 {
        let successor = self.0.partition_point(|(other, _)| *other <= epoch);
        self.0
            .get(successor)
            .map_or(i64::MAX, |(_, from_ms)| *from_ms)
    }

    /// Returns the time until which a chunk is in effect.
    fn end_ms(&self, span: &ChunkSpan) -> i64 {
        span.to_ms.min(self.successor_start_ms(span.epoch))
    }
}

/// Returns the rows before `to_ms` that no later owner supersedes. Those before
/// [`needed_since_ms`] may be incomplete.
fn recorded_runs(
    parts: &[TagPart<'_>],
    owners: &Owners,
    (since_ms, held_ms): (i64, i64),
    to_ms: i64,
) -> Vec<SampleRun> {
    let mut runs: Vec<SampleRun> = vec![];
    for part in parts {
        let Some(last) = part.chunks.last() else {
            continue;
        };
        let until_ms = owners.successor_start_ms(last.span.epoch).min(to_ms);
        // If a part ends before the range starts, only its last value can still be in effect.
        let ends_before_range =
            owners.end_ms(last.span) < needed_since_ms(since_ms, held_ms, part.is_hourly);

        for TagPiece { unit, kind, rows } in &part.pieces {
            if runs
                .last()
                .is_none_or(|last| last.unit != *unit || last.kind != *kind)
            {
                runs.push(SampleRun {
                    unit: unit.clone().into_owned(),
                    kind: kind.clone().into_owned(),
                    ..SampleRun::default()
                });
            }

            let until = rows.first_row_from(until_ms);
            if let (Some(run), true) = (runs.last_mut(), until > 0) {
                if ends_before_range {
                    run.rows = Rows::default();
                }
                run.rows
                    .extend(rows, if ends_before_range { until - 1 } else { 0 }..until);
            }
        }
    }
    runs
}

/// Returns the gaps before, within and after the recorded chunks, which must be sorted by their keys.
fn recorded_gaps(
    chunks: &[ChunkInfo<'_>],
    owners: &Owners,
    context: &QueryContext,
    is_setpoint: bool,
) -> Vec<Gap> {
    let mut gaps: Vec<Gap> = vec![];
    let mut previous = None;

    for (index, chunk) in chunks.iter().enumerate() {
        // A new owner also records the setpoints that were committed since the previous owner
        // stopped.
        let is_missing = |gap: &Gap| !is_setpoint || gap.reason != GapReason::NoOwner;
        // A partitioned owner keeps reporting gaps for periods that its successor has recorded.
        let clip = |gap: Gap| Gap {
            to_ms: gap.to_ms.min(owners.successor_start_ms(chunk.span.epoch)),
            ..gap
        };
        let widen = |gap: Gap| Gap {
            from_ms: end_of_blocks(&chunks[..index], gap.from_ms),
            ..gap
        };

        let before = gap_before(previous, chunk, context);
        gaps.extend(before.filter(is_missing).map(widen).map(clip));

        let end_ms = owners.end_ms(chunk.span);
        if chunk.is_recorded {
            let losses = chunk.span.losses_of(chunk.tag);
            gaps.extend(
                losses
                    .map(|loss| gap_from_loss(loss, chunk.cause))
                    .map(clip),
            );
        } else {
            gaps.push(Gap {
                from_ms: chunk.span.from_ms,
                to_ms: end_ms,
                reason: GapReason::NotRecorded,
                detail: GapDetail::None,
            });
        }
        previous = Some((chunk.span, end_ms));
    }

    gaps.extend(trailing_gap(previous, context));
    gaps
}

/// Shortens the gap before a setpoint series. The first chunk also holds setpoints that were
/// committed before it began.
fn end_expired_gaps_at_first_row(runs: &[SampleRun], gaps: &mut [Gap]) {
    let times_ms = runs.iter().flat_map(|run| &run.rows.time_ms);
    let first_ms = times_ms.min().copied().unwrap_or(i64::MAX);

    for gap in gaps {
        if gap.reason == GapReason::Expired {
            gap.to_ms = gap.to_ms.min(first_ms);
        }
    }
}

/// Returns the time from which a tag lacks samples if its records end at `end_ms`. A block that was
/// never written can be older than that.
fn end_of_blocks(chunks: &[ChunkInfo<'_>], end_ms: i64) -> i64 {
    let epoch = chunks.last().map(|last| last.span.epoch);
    let since_ms = end_ms.saturating_sub(BLOCK_AGE_MS_MAX);
    let mut recent = chunks
        .iter()
        .rev()
        .take_while(|chunk| Some(chunk.span.epoch) == epoch && chunk.span.to_ms >= since_ms);
    let last_ms = recent.find_map(|chunk| chunk.span.block_ends.last_before(chunk.tag, u64::MAX));
    last_ms.map_or(end_ms, |last_ms| {
        last_ms.saturating_add(1).clamp(since_ms, end_ms)
    })
}

/// Converts a loss that a chunk recorded into a gap.
fn gap_from_loss(loss: &Loss, cause: &str) -> Gap {
    let detail = match loss.reason {
        GapReason::NoOwner if cause == READ_ONLY_CAUSE => GapDetail::text(cause),
        _ if loss.tag.is_some() => GapDetail::TagSamples(loss.samples),
        _ if loss.samples > 0 => {
            GapDetail::Text(format!("{} samples of the segment", loss.samples))
        }
        _ => GapDetail::None,
    };

    Gap {
        from_ms: loss.from_ms,
        to_ms: loss.to_ms,
        reason: loss.reason,
        detail,
    }
}

/// Returns the gap before a chunk, if any. `previous` is the preceding chunk and the time until
/// which it is in effect.
fn gap_before(
    previous: Option<(&ChunkSpan, i64)>,
    chunk: &ChunkInfo<'_>,
    context: &QueryContext,
) -> Option<Gap> {
    let gap = |from_ms, (reason, detail)| {
        Some(Gap {
            from_ms,
            to_ms: chunk.span.from_ms,
            reason,
            detail,
        })
    };
    let Some((previous, end_ms)) = previous else {
        return gap(i64::MIN, (GapReason::Expired, GapDetail::None));
    };

    // The missing records are attributed to the node that recorded the next chunk.
    let missing = || {
        if context.peers_may_have_more {
            (GapReason::NotHere, GapDetail::AtNode(chunk.node.to_owned()))
        } else {
            (GapReason::Lost, GapDetail::None)
        }
    };
    // An owner that could not write skips record numbers and records the loss itself.
    let is_explained = chunk
        .span
        .losses
        .iter()
        .any(|loss| loss.explains_records_after(end_ms));

    if previous.epoch == chunk.span.epoch {
        return if previous.next == chunk.span.first || is_explained {
            None
        } else {
            gap(end_ms, missing())
        };
    }

    let begins_with_a_loss = chunk
        .span
        .losses
        .iter()
        .any(|loss| loss.reason == GapReason::Disk);
    match context
        .peers_ahead
        .range(previous.epoch..chunk.span.epoch)
        .next()
    {
        Some((_, node)) => gap(
            end_ms,
            (GapReason::NotHere, GapDetail::AtNode(node.clone())),
        ),
        // A stream starts at record 0, so earlier records existed. The exception is an owner whose
        // disk was full from the start.
        None if chunk.span.first > 0
            && !is_explained
            && (context.peers_may_have_more || !begins_with_a_loss) =>
        {
            gap(end_ms, missing())
        }
        None => gap(end_ms, (GapReason::NoOwner, GapDetail::text(chunk.cause))),
    }
}

/// Returns the gap after the last chunk, if any. `last` is that chunk and the time until which it
/// is in effect.
fn trailing_gap(last: Option<(&ChunkSpan, i64)>, context: &QueryContext) -> Option<Gap> {
    let Some((last, end_ms)) = last else {
        return Some(Gap {
            from_ms: i64::MIN,
            to_ms: context.now_ms,
            reason: GapReason::Expired,
            detail: GapDetail::None,
        });
    };

    let gap = |reason, detail| {
        Some(Gap {
            from_ms: end_ms,
            to_ms: context.now_ms,
            reason,
            detail,
        })
    };

    let peer_ahead = context.peers_ahead.range(last.epoch..).next();
    match peer_ahead {
        None if context.owner.is_empty() => gap(GapReason::NoOwner, GapDetail::None),
        None if context.is_own_write_failing => gap(GapReason::Disk, GapDetail::None),
        None if context.epoch != last.epoch => gap(
            GapReason::NoOwner,
            GapDetail::Text(format!("{} is taking it over", context.owner)),
        ),
        _ if context.now_ms - end_ms <= SILENCE_MS_MAX => None,
        peer_ahead => gap(
            GapReason::NotHere,
            GapDetail::AtNode(peer_ahead.map_or(&context.owner, |(_, node)| node).clone()),
        ),
    }
}

/// Removes all rows before `from_ms`, except for the one that has the value at that time.
pub(crate) fn trim_runs(runs: &mut Vec<SampleRun>, from_ms: i64, gaps: &[Gap]) {
    // Only the last run that has begun by the start can have the value at that time.
    let has_begun = |run: &SampleRun| {
        run.rows
            .time_ms
            .first()
            .is_some_and(|first| *first <= from_ms)
    };
    let begun = runs.iter().rposition(has_begun).unwrap_or(0);
    let ended = runs[..begun]
        .iter()
        .take_while(|run| run.rows.time_range().end <= from_ms)
        .count();
    runs.drain(..ended);

    for run in runs.iter_mut() {
        trim_start(&mut run.rows, from_ms, gaps);
    }
    runs.retain(|run| !run.rows.is_empty());
}

/// Removes the rows before `from_ms`, but keeps the last of them if its value was still in effect
/// at that time.
fn trim_start(rows: &mut Rows, from_ms: i64, gaps: &[Gap]) {
    rows.sort_and_dedup();
    let first = rows.first_row_from(from_ms);
    let Some(last) = first.checked_sub(1) else {
        return;
    };

    // A rollup across the start can have values after a gap.
    let is_known = rows.end(last) > from_ms
        || gaps
            .iter()
            .all(|gap| gap.to_ms <= rows.time_ms[last].max(gap.from_ms) || gap.from_ms > from_ms);
    let rest = std::mem::take(rows);
    rows.extend(&rest, if is_known { last } else { first }..rest.len());
}

#[cfg(test)]
#[path = "query_tests.rs"]
mod tests;
