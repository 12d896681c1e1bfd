//! Turns the contents of history files into import requests that keep their gaps, units and hourly
//! rollups.
//!
//! A node stores each request as one chunk. A chunk belongs to one UTC day, and its gaps apply to
//! all of its tags. The contents are therefore split by day, and tags are grouped by their gaps.

use crate::files::{DAY_MS, day_of};
use crate::gap::{Gap, GapDetail, GapReason, normalize_gaps};
use crate::overlay::subtract_range;
use crate::query::{QueryResult, SampleRun};
use crate::record::Loss;
use crate::rows::{Rollup, Rows};
use crate::series::split_setpoint_suffix;
use crate::span::ChunkSpan;
use crate::stored_value::StoredValue;
use crate::trend::HOUR_MS;
use crate::wire;
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum gaps per request. A query compares each of them with the gaps already known, and a
/// million comparisons take about a millisecond.
const GAPS_MAX: usize = 1_000;
/// A request is full at this size. With one more message it stays below a node's limits of 8 MiB
/// and 262,144 samples (17 bytes each).
const REQUEST_BYTES_MAX: usize = 2 << 20;
/// Maximum rows of text per message: 4 MB at the maximum text length of 1,000 bytes.
const TEXT_ROWS_MAX: usize = 4_096;

/// The period of one day for which a request holds the history of its tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// UTC, milliseconds.
    pub period: Range<i64>,
    /// The gaps within the period, sorted by time.
    pub gaps: Vec<Loss>,
}

impl Coverage {
    /// Validates the coverage of a request. `latest_ms` is the latest time that a sample may have.
    pub fn parse(wire: &v1::HistoryCoverage, latest_ms: i64) -> Result<Self, String> {
        let period = wire.from_unix_ms..wire.to_unix_ms;
        if period.is_empty() || period.start < 0 || day_of(period.start) != day_of(period.end - 1) {
            return Err("the period must lie within one UTC day since 1970".to_owned());
        }
        if period.end - 1 > latest_ms {
            return Err("the period ends in the future".to_owned());
        }
        if wire.gaps.len() > GAPS_MAX {
            return Err(format!("more than {GAPS_MAX} gaps; split the period"));
        }

        let loss = |gap: &v1::HistoryGap| Loss {
            from_ms: gap.from_unix_ms,
            to_ms: gap.to_unix_ms,
            reason: gap.reason().into(),
            samples: 0,
            tag: None,
        };
        let gaps: Vec<Loss> = wire.gaps.iter().map(loss).collect();
        let times = gaps.iter().flat_map(|gap| [gap.from_ms, gap.to_ms]);
        if !std::iter::once(period.start)
            .chain(times)
            .chain([period.end])
            .is_sorted()
        {
            return Err(
                "the gaps must lie within the period, in order and without overlap".to_owned(),
            );
        }

        Ok(Self { period, gaps })
    }

    /// Returns the time range and gaps of the request's chunk. A chunk is stored under the day on
    /// which it ends, so a boundary at midnight moves back by a millisecond.
    pub fn span(self) -> ChunkSpan {
        let moved = |time: i64| time - i64::from(time > 0 && time % DAY_MS == 0);
        let losses = self
            .gaps
            .into_iter()
            .map(|gap| Loss {
                from_ms: moved(gap.from_ms),
                to_ms: moved(gap.to_ms),
                ..gap
            })
            .collect();

        ChunkSpan {
            from_ms: moved(self.period.start),
            to_ms: moved(self.period.end),
            losses,
            ..ChunkSpan::default()
        }
    }
}

/// The history in one file.
#[derive(Clone, Debug, Default)]
pub struct FileContents {
    /// The period that the file covers: UTC, milliseconds.
    pub period: Range<i64>,
    /// The rows and gaps of each tag, by its full name.
    pub tags: Vec<(String, QueryResult)>,
}

/// Builds the import requests for a series of files, which must be given in time order.
#[derive(Debug, Default)]
pub struct Restore {
    /// The last value of each setpoint, and the end of the period in which it was in effect.
    setpoints: BTreeMap<String, (i64, StoredValue)>,
}

/// The key that groups messages into requests. Messages can share a request if they have the same
/// gaps, the same kind of rows (rollups or samples), and the same index of their sample run.
type Group = (Vec<(i64, i64, &'static str)>, bool, usize);

impl Restore {
    /// Returns the requests for one file. Only `tags` and `coverage` are set.
    pub fn requests(
        &mut self,
        FileContents { period, mut tags }: FileContents,
    ) -> Vec<v1::IngestHistoryRequest> {
        for (tag, result) in &mut tags {
            let is_setpoint = split_setpoint_suffix(tag).1;
            result.gaps = gaps_of_tag(result, is_setpoint);
            if is_setpoint {
                self.carry_setpoint(tag, result, &period);
            }
        }

        let midnights = (day_of(period.start) + 1..=day_of(period.end - 1)).map(|day| day * DAY_MS);
        let gap_limit_cuts = tags
            .iter()
            .flat_map(|(_, result)| result.gaps.iter().step_by(GAPS_MAX).skip(1))
            .map(|gap| gap.from_ms);
        let mut cuts: Vec<i64> = midnights
            .chain(gap_limit_cuts)
            .chain([period.start, period.end])
            .filter(|cut| *cut <= period.end)
            .collect();
        cuts.sort_unstable();
        cuts.dedup();

        cuts.windows(2)
            .flat_map(|cut| requests_of(&tags, cut[0]..cut[1]))
            .collect()
    }

    /// Repeats the setpoint that is in effect at the start of a file. An export holds only the
    /// changes, and a query looks back only one day.
    fn carry_setpoint(&mut self, tag: &str, result: &mut QueryResult, period: &Range<i64>) {
        let carried = self
            .setpoints
            .remove(tag)
            .filter(|(until_ms, _)| *until_ms == period.start);
        let starts_with_gap = result
            .gaps
            .first()
            .is_some_and(|gap| gap.from_ms <= period.start);
        if let (Some((_, stored)), Some(first), false) =
            (carried, result.runs.first_mut(), starts_with_gap)
        {
            let mut rows = Rows::default();
            rows.push(period.start, stored);
            rows.extend(&first.rows, 0..first.rows.len());
            rows.sort_and_dedup();
            first.rows = rows;
        }

        let Some(rows) = result.runs.last().map(|run| &run.rows) else {
            return;
        };
        let is_in_effect = |last: &usize| {
            !rows.rollups.contains_key(last)
                && result
                    .gaps
                    .iter()
                    .all(|gap| gap.to_ms <= rows.time_ms[*last])
        };
        if let Some(last) = rows.len().checked_sub(1).filter(is_in_effect) {
            self.setpoints
                .insert(tag.to_owned(), (period.end, value_at(rows, last)));
        }
    }
}

fn value_at(rows: &Rows, row: usize) -> StoredValue {
    StoredValue {
        number: rows.value[row],
        quality_byte: rows.quality_byte[row],
        text: rows.text.get(&row).cloned(),
    }
}

/// Returns the gaps that apply to one tag, without overlap. An export from before 0.5 lists the gaps
/// of all its tags together.
fn gaps_of_tag(result: &QueryResult, is_setpoint: bool) -> Vec<Gap> {
    let mut gaps = vec![];
    // A setpoint stays in effect while its segment has no owner.
    for gap in result
        .gaps
        .iter()
        .filter(|gap| !is_setpoint || gap.reason != GapReason::NoOwner)
    {
        // No node will send the samples that were missing when the file was written.
        let reason = if gap.reason == GapReason::NotHere {
            GapReason::Lost
        } else {
            gap.reason
        };

        let filled = result
            .runs
            .iter()
            .filter(|_| !gap.is_loss_of_one_tag())
            .filter_map(|run| rows_within(&run.rows, gap));
        gaps.extend(filled.fold(
            vec![Gap {
                reason,
                detail: GapDetail::None,
                ..*gap
            }],
            subtract_range,
        ));
    }

    gaps.sort_by_key(|gap| gap.from_ms);
    let mut end_ms = i64::MIN;
    for gap in &mut gaps {
        gap.from_ms = gap.from_ms.max(end_ms);
        end_ms = end_ms.max(gap.to_ms);
    }

    normalize_gaps(gaps, i64::MIN, i64::MAX)
}

/// Returns the period of the rows that lie completely inside a gap.
fn rows_within(rows: &Rows, gap: &Gap) -> Option<(i64, i64)> {
    let candidates = rows.time_ms.partition_point(|time| *time < gap.from_ms)
        ..rows.time_ms.partition_point(|time| *time < gap.to_ms);
    // The last sample before a gap may have the time at which the gap starts.
    let mut inside = candidates.filter(|row| {
        (rows.time_ms[*row] > gap.from_ms || rows.rollups.contains_key(row))
            && rows.end(*row) <= gap.to_ms
    });
    let first = inside.next()?;
    Some((
        rows.time_ms[first],
        rows.end(inside.next_back().unwrap_or(first)),
    ))
}

fn requests_of(
    tags: &[(String, QueryResult)],
    period: Range<i64>,
) -> Vec<v1::IngestHistoryRequest> {
    let mut groups: BTreeMap<Group, Vec<(usize, v1::IngestHistoryRequest)>> = BTreeMap::new();
    for (tag, result) in tags {
        let gaps = normalize_gaps(result.gaps.clone(), period.start, period.end);
        let is_all_gap = gaps.iter().map(|gap| gap.to_ms - gap.from_ms).sum::<i64>()
            == period.end - period.start;

        let key: Vec<_> = gaps
            .iter()
            .map(|gap| (gap.from_ms, gap.to_ms, gap.reason.as_str()))
            .collect();
        let coverage = v1::HistoryCoverage {
            from_unix_ms: period.start,
            to_unix_ms: period.end,
            gaps: gaps.iter().map(wire::encode_gap).collect(),
        };

        for (index, run) in result.runs.iter().enumerate() {
            let mut messages = messages_of(run, &period);
            if messages.is_empty() && index == 0 && !is_all_gap {
                // The value did not change in this period, which is not a gap.
                messages.push(wire::empty_message(run));
            }
            for message in messages {
                let message = v1::TagHistory {
                    tag: tag.clone(),
                    ..message
                };

                let requests = groups
                    .entry((key.clone(), message.interval_ms > 0, index))
                    .or_default();
                if requests
                    .last()
                    .is_none_or(|(bytes, _)| *bytes >= REQUEST_BYTES_MAX)
                {
                    requests.push((
                        0,
                        v1::IngestHistoryRequest {
                            coverage: Some(coverage.clone()),
                            ..Default::default()
                        },
                    ));
                }

                if let Some((bytes, request)) = requests.last_mut() {
                    *bytes += message.encoded_len();
                    request.tags.push(message);
                }
            }
        }
    }

    groups
        .into_values()
        .flatten()
        .map(|(_, request)| request)
        .collect()
}

/// Returns the rows of a period, with samples and hourly rollups in separate messages.
fn messages_of(sample_run: &SampleRun, period: &Range<i64>) -> Vec<v1::TagHistory> {
    let all = &sample_run.rows;
    let [from, to] =
        [period.start, period.end].map(|limit| all.time_ms.partition_point(|time| *time < limit));
    let rows: Vec<usize> = (from..to).collect();
    let rows_max = if all.text.is_empty() {
        wire::ROWS_MAX
    } else {
        TEXT_ROWS_MAX
    };

    let message = |piece: &[usize]| {
        let mut rows = Rows::default();
        rows.extend(all, piece[0]..piece[0] + piece.len());
        let column = |field: fn(&Rollup) -> f64| {
            wire::encode_f64s(&rows.rollups.values().map(field).collect::<Vec<_>>())
        };
        let min = column(|rollup| rollup.min);
        let max = column(|rollup| rollup.max);
        let held_ms = column(|rollup| rollup.held_ms);
        let interval_ms = if rows.rollups.is_empty() {
            0
        } else {
            HOUR_MS.unsigned_abs()
        };

        let samples = wire::sample_messages(&SampleRun {
            unit: sample_run.unit.clone(),
            kind: sample_run.kind.clone(),
            rows,
        })
        .pop()?;
        Some(v1::TagHistory {
            interval_ms,
            min,
            max,
            held_ms,
            ..samples
        })
    };

    let runs = rows.chunk_by(|a, b| all.rollups.contains_key(a) == all.rollups.contains_key(b));
    runs.flat_map(|run| run.chunks(rows_max))
        .filter_map(message)
        .collect()
}

#[cfg(test)]
#[path = "restore_tests.rs"]
mod tests;
