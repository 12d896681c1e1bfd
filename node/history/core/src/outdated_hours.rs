//! Finds the hours whose rollups were built without a later correction or removal.
//!
//! That happens if their samples had expired at this node, but not at the node that built the
//! rollups of the change. The rollups of one day then have different checksums of their inputs.

use crate::files::day_of;
use crate::gap_set::GapSet;
use crate::overlay::{chunks_with_tag, overlapping_hours};
use crate::query::{ChunkInfo, TagPart};
use crate::removal::corrected_hours;
use crate::trend::HOUR_MS;
use std::collections::{BTreeMap, BTreeSet};

/// The checksum of the inputs of a day's rollups, or `None` if some of them had expired.
type Inputs = Option<u32>;

/// Returns the outdated hours. `gaps` has no imports.
pub(crate) fn outdated_hours(
    recorded: &[TagPart<'_>],
    imported: &[TagPart<'_>],
    gaps: &GapSet,
) -> BTreeSet<i64> {
    let mut hours = outdated_recordings(recorded, imported, gaps);
    hours.extend(outdated_imports(imported));
    hours
}

fn hourly_chunks<'p>(parts: &'p [TagPart<'_>]) -> impl Iterator<Item = ChunkInfo<'p>> {
    let hourly = parts.iter().filter(|part| part.is_hourly);
    hourly.flat_map(chunks_with_tag)
}

fn outdated_recordings(
    recorded: &[TagPart<'_>],
    imported: &[TagPart<'_>],
    gaps: &GapSet,
) -> BTreeSet<i64> {
    if !recorded.iter().any(|part| part.is_hourly) {
        return BTreeSet::new();
    }

    let mut expected = vec![];
    for part in imported {
        for chunk in chunks_with_tag(part).filter(|chunk| chunk.span.inputs.is_some()) {
            let hours = changed_hours(&chunk, gaps);
            expected.extend(hours.into_iter().map(|hour| (hour, chunk.span.inputs)));
        }
    }
    expected.extend(removed_hours(recorded, imported, gaps));
    if expected.is_empty() {
        return BTreeSet::new();
    }

    let built_from: BTreeMap<i64, Inputs> = hourly_chunks(recorded)
        .map(|chunk| (day_of(chunk.span.to_ms), chunk.span.inputs))
        .collect();
    let is_outdated = |(hour, inputs): &(i64, Inputs)| {
        let actual = built_from.get(&day_of(hour * HOUR_MS));
        actual.is_some_and(|actual| actual != inputs)
    };
    let outdated = expected.into_iter().filter(is_outdated);
    outdated.map(|(hour, _)| hour).collect()
}

/// Returns the recorded hours that a removal has reached, each with the removal's checksum.
fn removed_hours(
    recorded: &[TagPart<'_>],
    imported: &[TagPart<'_>],
    gaps: &GapSet,
) -> Vec<(i64, Inputs)> {
    let all_removed = || imported.iter().flat_map(|part| &part.removed);
    let keys_by_start: BTreeMap<_, _> = all_removed()
        .map(|removed| (removed.period.start, removed.key))
        .collect();

    let mut hours = vec![];
    for removed in all_removed() {
        // Each day has its own checksum. If a removal goes on after midnight, only its period of
        // the next day can tell whether that day's rollups know it.
        let period = &removed.period;
        let goes_on = keys_by_start.get(&period.end) > Some(&removed.key);
        let is_own = |hour: &i64| !goes_on || hour * HOUR_MS < period.end;

        for piece in recorded.iter().flat_map(|part| &part.pieces) {
            let reached = corrected_hours(&piece.rows, gaps, period).filter(is_own);
            hours.extend(reached.map(|hour| (hour, removed.inputs)));
        }
    }
    hours
}

/// Returns the hours in which an import overlaps an earlier one whose rollups have other inputs.
fn outdated_imports(imported: &[TagPart<'_>]) -> Vec<i64> {
    let mut hours = vec![];
    let mut by_day: BTreeMap<i64, BTreeMap<Inputs, Vec<ChunkInfo<'_>>>> = BTreeMap::new();

    for chunk in hourly_chunks(imported) {
        let inputs = chunk.span.inputs;
        let earlier = by_day.entry(day_of(chunk.span.to_ms)).or_default();

        // Rollups without a checksum know no earlier import, so the query overlays them itself.
        if inputs.is_some() && earlier.keys().any(|other| *other != inputs) {
            let mut uncovered = GapSet::all_time();
            for (_, chunks) in earlier.iter().filter(|(other, _)| **other != inputs) {
                chunks.iter().for_each(|chunk| uncovered.fill(chunk));
            }
            hours.extend(changed_hours(&chunk, &uncovered));
        }

        earlier.entry(inputs).or_default().push(chunk);
    }
    hours
}

/// Returns the hours in which a chunk has a sample or a value outside the gaps.
fn changed_hours(chunk: &ChunkInfo<'_>, gaps: &GapSet) -> Vec<i64> {
    let mut hours = overlapping_hours(chunk, gaps);
    hours.extend(hours_of_instants(chunk, gaps));
    hours
}

/// Returns the hours in which a chunk has a sample within its own pauses, but in none of the gaps.
/// The chunk's rollups lack such a sample, because it belongs to those of the recording.
fn hours_of_instants(chunk: &ChunkInfo<'_>, gaps: &GapSet) -> Vec<i64> {
    let is_in_gap = |time_ms: i64| {
        let periods = gaps.periods_within(time_ms..time_ms + 1);
        periods
            .iter()
            .any(|gap| gap.start < time_ms && time_ms < gap.end)
    };

    let corrected_ms = chunk.instants_ms().filter(|time_ms| !is_in_gap(*time_ms));
    corrected_ms
        .map(|time_ms| time_ms.div_euclid(HOUR_MS))
        .collect()
}
