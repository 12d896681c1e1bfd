//! Decides when an imported tag has a value: from one of its samples to the next, unless the pause
//! between them is too long. Other tags have no influence on that.
//!
//! ```text
//!   tag a     x x x x x x x x x│x x x x x x
//!   tag b     x x x            │      x x x
//!   periods   ─────────────────│───────────     a
//!             ─────            │      ─────     b
//!                           midnight
//! ```

use crate::files::{DAY_MS, day_of};
use crate::gap::GapReason;
use crate::record::{Loss, TagHeader, TagPeriod, TagSample};
use crate::trend::HOUR_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The longest pause through which a value holds. It allows for a sample each year, and bounds how
/// far a query looks back.
pub const HOLD_MS_MAX: i64 = 400 * DAY_MS;

/// A value in a file holds for this many of its tag's usual intervals, and at least for an hour.
const HOLD_INTERVALS: i64 = 10;

/// The longest pause between two corrections through which a value holds. Without any, a corrected
/// export would store a period for each of its samples.
const CORRECTION_HOLD_MS: i64 = 60_000;

/// Returns the longest pause through which a value in a file holds. `times_ms` are its tag's sorted
/// timestamps.
pub(crate) fn usual_hold_ms(times_ms: &[i64]) -> i64 {
    usual_interval_ms(times_ms)
        .saturating_mul(HOLD_INTERVALS)
        .max(HOUR_MS)
}

/// Returns the median interval between sorted timestamps, or 0 if there is none.
pub(crate) fn usual_interval_ms(times_ms: &[i64]) -> i64 {
    let mut intervals_ms: Vec<i64> = times_ms.windows(2).map(|pair| pair[1] - pair[0]).collect();
    if intervals_ms.is_empty() {
        return 0;
    }

    let middle = intervals_ms.len() / 2;
    *intervals_ms.select_nth_unstable(middle).1
}

/// The part of a batch that goes into one chunk. It lies within one day, or starts at the last
/// millisecond of the previous day.
#[derive(Debug, Default)]
pub(crate) struct Piece {
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
    pub(crate) periods: Vec<TagPeriod>,
    /// Sorted by tag and time. There are none if values only hold through this time.
    pub(crate) samples: Vec<TagSample>,
}

/// An imported sample at one end of a pause.
#[derive(Clone, Copy, Debug)]
struct PauseEnd {
    time_ms: i64,
    is_correction: bool,
}

/// Returns whether a value holds from one sample to the next.
fn is_held(earlier: PauseEnd, later: PauseEnd, mut hold_ms: i64) -> bool {
    // Two corrections say nothing about the time between them, so an outage there stays a gap.
    if earlier.is_correction && later.is_correction {
        hold_ms = hold_ms.min(CORRECTION_HOLD_MS);
    }
    (0..=hold_ms).contains(&(later.time_ms - earlier.time_ms))
}

/// The sample that was imported last for each "device/tag". A later batch continues from it.
#[derive(Debug, Default)]
pub(crate) struct LastSamples(BTreeMap<String, PauseEnd>);

impl LastSamples {
    /// Makes the next batch of "device/tag" start with its own first sample.
    pub(crate) fn forget(&mut self, tag: &str) {
        self.0.remove(tag);
    }

    /// Returns the periods in which the tags of a batch have a value. The samples must be sorted by
    /// tag and time. `hold_ms` returns the longest pause of a tag.
    pub(crate) fn periods(
        &mut self,
        tags: &[TagHeader],
        samples: &[TagSample],
        hold_ms: impl Fn(u32) -> i64,
        corrections: &BTreeSet<(i64, u32)>,
    ) -> Vec<TagPeriod> {
        let names: BTreeMap<u32, &str> = tags
            .iter()
            .map(|tag| (tag.number, tag.tag.as_str()))
            .collect();

        let mut periods = vec![];
        for same_tag in samples.chunk_by(|a, b| a.tag == b.tag) {
            let tag = same_tag[0].tag;
            let hold_ms = hold_ms(tag).min(HOLD_MS_MAX);
            let end_at = |sample: &TagSample| PauseEnd {
                time_ms: sample.time_ms,
                is_correction: corrections.contains(&(sample.time_ms, tag)),
            };

            let name = names.get(&tag).copied().unwrap_or_default();
            let last = end_at(&same_tag[same_tag.len() - 1]);
            let mut previous = self.0.insert(name.to_owned(), last);

            for run in same_tag.chunk_by(|a, b| is_held(end_at(a), end_at(b), hold_ms)) {
                let first = end_at(&run[0]);
                let continued = previous
                    .take()
                    .filter(|previous| is_held(*previous, first, hold_ms));
                periods.push(TagPeriod {
                    tag,
                    from_ms: continued.unwrap_or(first).time_ms,
                    to_ms: run[run.len() - 1].time_ms,
                });
            }
        }
        periods
    }
}

/// Splits a batch at each midnight, and where all tags pause for longer than `pause_ms`. Returns the
/// pieces in time order.
pub(crate) fn split_into_pieces(
    periods: &[TagPeriod],
    samples: Vec<TagSample>,
    pause_ms: i64,
) -> Vec<Piece> {
    let mut of_days: Vec<TagPeriod> = periods.iter().flat_map(split_into_days).collect();
    of_days.sort_by_key(|period| (day_of(period.to_ms), period.from_ms));

    let mut pieces: Vec<Piece> = vec![];
    for period in of_days {
        let continues = |piece: &&mut Piece| {
            day_of(piece.to_ms) == day_of(period.to_ms) && period.from_ms - piece.to_ms <= pause_ms
        };
        match pieces.last_mut().filter(continues) {
            Some(piece) => {
                piece.to_ms = piece.to_ms.max(period.to_ms);
                piece.periods.push(period);
            }
            None => pieces.push(Piece {
                from_ms: period.from_ms,
                to_ms: period.to_ms,
                periods: vec![period],
                samples: vec![],
            }),
        }
    }

    if let [only] = &mut pieces[..] {
        only.samples = samples;
        return pieces;
    }
    for sample in samples {
        let index = pieces.partition_point(|piece| piece.to_ms < sample.time_ms);
        pieces[index].samples.push(sample);
    }
    pieces
}

fn split_into_days(period: &TagPeriod) -> impl Iterator<Item = TagPeriod> {
    (day_of(period.from_ms)..=day_of(period.to_ms)).map(|day| TagPeriod {
        tag: period.tag,
        from_ms: period.from_ms.max(day * DAY_MS - 1),
        to_ms: period.to_ms.min((day + 1) * DAY_MS - 1),
    })
}

/// The periods that the records of one chunk have declared, by the number of their tag. An empty
/// period is a single sample.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeclaredPeriods(BTreeMap<u32, Vec<Range<i64>>>);

impl DeclaredPeriods {
    pub(crate) fn add(&mut self, periods: &[TagPeriod]) {
        for period in periods {
            let of_tag = self.0.entry(period.tag).or_default();
            match of_tag.last_mut() {
                _ if period.from_ms > period.to_ms => {}
                Some(last) if period.from_ms <= last.end => last.end = last.end.max(period.to_ms),
                _ => of_tag.push(period.from_ms..period.to_ms),
            }
        }
    }

    /// Returns the times of the samples that lie in the [gaps](Self::gaps), by "device/tag". These are
    /// the single samples, and the last one before each pause.
    pub(crate) fn instants_ms(
        &self,
        tags: &[TagHeader],
        chunk_end_ms: i64,
    ) -> BTreeMap<String, Vec<i64>> {
        let mut instants_ms = BTreeMap::new();
        for header in tags {
            let declared = self.0.get(&header.number).into_iter().flatten();
            let times_ms: Vec<i64> = declared
                .filter(|period| period.is_empty() || period.end < chunk_end_ms)
                .map(|period| period.end)
                .collect();

            if !times_ms.is_empty() {
                instants_ms.insert(header.tag.clone(), times_ms);
            }
        }
        instants_ms
    }

    /// Returns the rest of the chunk's time for each tag.
    pub(crate) fn gaps(&self, tags: &[TagHeader], chunk: Range<i64>) -> Vec<Loss> {
        let mut gaps = vec![];
        for header in tags {
            let declared = self.0.get(&header.number).into_iter().flatten().cloned();
            let declared = declared.filter(|period| !period.is_empty());
            let mut from_ms = chunk.start;
            // A chunk of one instant has no time left over, but only some tags have a sample in it.
            let is_absent = !self.0.contains_key(&header.number);

            for period in declared.chain(std::iter::once(chunk.end..chunk.end)) {
                if from_ms < period.start || is_absent {
                    gaps.push(Loss {
                        from_ms,
                        to_ms: period.start,
                        reason: GapReason::Expired,
                        samples: 0,
                        tag: Some(header.tag.clone()),
                    });
                }
                from_ms = period.end;
            }
        }
        gaps
    }
}
