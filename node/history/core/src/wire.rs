//! Encodes query results as columnar protobuf messages, and decodes such messages into rows.

use crate::files::day_of;
use crate::gap::Gap;
use crate::import_periods::{usual_hold_ms, usual_interval_ms};
use crate::query::{QueryResult, SampleRun};
use crate::rows::Rows;
use crate::stored_value::QualityByte;
use crate::trend::{HOUR_MS, interval_ms, trend};
use labkeeper_model::Quality;
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum rows per message. At 33 bytes per row this is 2.2 MB, below the 4 MB that a gRPC client
/// accepts.
pub(crate) const ROWS_MAX: usize = 65_536;

/// Encodes the result for a period as messages. If `points_max` is not 0, a run with
/// more samples is downsampled. Text values are never downsampled.
pub fn messages(
    tag: &str,
    result: &QueryResult,
    period: Range<i64>,
    now_ms: i64,
    points_max: u32,
) -> Vec<v1::TagHistory> {
    let from_ms = period.start;
    let to_ms = period.end;

    let encode_run = |run: &SampleRun| {
        let rows = &run.rows;
        let end_ms = result.end_of_run(run, to_ms.min(now_ms));

        // The run starts with rollups if the samples have expired or if the query read rollups
        // instead of them.
        let rollups_end = rows.rollups.last_key_value().map_or(0, |(row, _)| row + 1);
        if points_max > 0 && rows.len() > points_max as usize && rows.text.is_empty() {
            let interval = interval_ms(to_ms.saturating_sub(from_ms), points_max)
                .max(rows.max_rollup_interval_ms());
            return interval_messages(run, &result.gaps, from_ms, end_ms, interval);
        }

        // A text tag has rollups without a mean for a period in which it was always bad. Sending
        // intervals would drop the earlier texts.
        let has_only_texts =
            !rows.text.is_empty() && rows.rollups.keys().all(|row| rows.value[*row].is_nan());
        if rollups_end == 0 || has_only_texts {
            return sample_messages(run);
        }

        let part = |range| {
            let mut part = Rows::default();
            part.extend(rows, range);
            SampleRun {
                rows: part,
                ..run.clone()
            }
        };
        let older = part(0..rollups_end);
        let newer = part(rollups_end..rows.len());
        let until = newer.rows.time_ms.first().copied().unwrap_or(end_ms);
        [
            interval_messages(
                &older,
                &result.gaps,
                from_ms,
                until,
                rows.max_rollup_interval_ms(),
            ),
            sample_messages(&newer),
        ]
        .concat()
    };

    let mut messages: Vec<v1::TagHistory> = result.runs.iter().flat_map(encode_run).collect();
    if messages.is_empty() {
        messages.push(v1::TagHistory::default());
    }
    messages[0].gaps = result.gaps.iter().map(encode_gap).collect();
    messages
        .iter_mut()
        .for_each(|message| tag.clone_into(&mut message.tag));

    messages
}

pub(crate) fn encode_gap(gap: &Gap) -> v1::HistoryGap {
    let reason = v1::HistoryGapReason::from(gap.reason).into();
    v1::HistoryGap {
        from_unix_ms: gap.from_ms,
        to_unix_ms: gap.to_ms,
        reason,
        why: gap.to_string(),
    }
}

pub(crate) fn sample_messages(run: &SampleRun) -> Vec<v1::TagHistory> {
    let rows = &run.rows;
    let message = |from: usize| {
        let range = from..rows.len().min(from + ROWS_MAX);
        let text = rows
            .text
            .range(range.clone())
            .map(|(row, text)| (u32::try_from(row - from).unwrap_or(u32::MAX), text.clone()));
        v1::TagHistory {
            time_ms: encode_i64s(&rows.time_ms[range.clone()]),
            value: encode_f64s(&rows.value[range.clone()]),
            quality: encode_qualities(&rows.quality_byte[range]),
            text: text.collect(),
            ..empty_message(run)
        }
    };

    (0..rows.len()).step_by(ROWS_MAX).map(message).collect()
}

fn interval_messages(
    run: &SampleRun,
    gaps: &[Gap],
    from_ms: i64,
    to_ms: i64,
    interval_ms: i64,
) -> Vec<v1::TagHistory> {
    let trend = trend(&run.rows, gaps, from_ms, to_ms, interval_ms);
    let message = |from: usize| {
        let range = from..trend.time_ms.len().min(from + ROWS_MAX);
        v1::TagHistory {
            interval_ms: u64::try_from(trend.interval_ms).unwrap_or(0),
            time_ms: encode_i64s(&trend.time_ms[range.clone()]),
            value: encode_f64s(&trend.mean[range.clone()]),
            min: encode_f64s(&trend.min[range.clone()]),
            max: encode_f64s(&trend.max[range.clone()]),
            quality: encode_qualities(&trend.quality_byte[range]),
            ..empty_message(run)
        }
    };

    (0..trend.time_ms.len())
        .step_by(ROWS_MAX)
        .map(message)
        .collect()
}

pub(crate) fn empty_message(run: &SampleRun) -> v1::TagHistory {
    v1::TagHistory {
        unit: run.unit.clone(),
        r#type: run.kind.clone(),
        ..Default::default()
    }
}

fn encode_i64s(column: &[i64]) -> Vec<u8> {
    column
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect()
}

pub(crate) fn encode_f64s(column: &[f64]) -> Vec<u8> {
    column
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect()
}

fn encode_qualities(column: &[QualityByte]) -> Vec<u8> {
    column
        .iter()
        .map(|quality_byte| quality_byte.quality_code())
        .collect()
}

/// Splits the samples of several tags into batches for an import, ordered by day. Each batch fits
/// into one request.
pub fn batches(tags: &[(String, SampleRun)]) -> impl Iterator<Item = Vec<v1::TagHistory>> {
    let mut rows_of_day: BTreeMap<i64, usize> = BTreeMap::new();
    for time in tags.iter().flat_map(|(_, run)| &run.rows.time_ms) {
        *rows_of_day.entry(day_of(*time)).or_default() += 1;
    }

    // Days with few rows share a batch.
    let mut spans: Vec<(std::ops::RangeInclusive<i64>, usize)> = vec![];
    for (day, count) in rows_of_day {
        match spans.last_mut() {
            Some((days, total)) if *total + count <= ROWS_MAX => {
                *days = *days.start()..=day;
                *total += count;
            }
            _ => spans.push((day..=day, count)),
        }
    }

    spans.into_iter().flat_map(move |(days, _)| {
        let mut batches: Vec<(usize, Vec<v1::TagHistory>)> = vec![];
        for (tag, run) in tags {
            let first_row_of =
                |day: i64| run.rows.time_ms.partition_point(|time| day_of(*time) < day);
            let mut rows = Rows::default();
            rows.extend(
                &run.rows,
                first_row_of(*days.start())..first_row_of(days.end() + 1),
            );

            for message in sample_messages(&SampleRun {
                unit: run.unit.clone(),
                kind: run.kind.clone(),
                rows,
            }) {
                let count = message.quality.len();
                let message = v1::TagHistory {
                    tag: tag.clone(),
                    ..message
                };
                match batches.last_mut() {
                    Some((total, batch)) if *total + count <= ROWS_MAX => {
                        *total += count;
                        batch.push(message);
                    }
                    _ => batches.push((count, vec![message])),
                }
            }
        }

        batches.into_iter().map(|(_, batch)| batch)
    })
}

/// Returns the requests that import the samples of a file.
pub fn import_requests(
    tags: &[(String, SampleRun)],
) -> impl Iterator<Item = v1::IngestHistoryRequest> {
    let holds_ms: BTreeMap<&str, u64> = tags
        .iter()
        .map(|(tag, run)| {
            (
                tag.as_str(),
                usual_hold_ms(&run.rows.time_ms).unsigned_abs(),
            )
        })
        .collect();
    // A node before version 0.6 knows only one time for all tags.
    let hold_ms = holds_ms.values().copied().max().unwrap_or(0);

    batches(tags).map(move |mut tags| {
        for message in &mut tags {
            message.hold_ms = holds_ms.get(message.tag.as_str()).copied().unwrap_or(0);
        }
        v1::IngestHistoryRequest {
            tags,
            hold_ms,
            ..Default::default()
        }
    })
}

/// Returns the period that a run replaces: from its first row to the end of its last. Before
/// `kept_from_ms`, only whole hours can be replaced, so an hour counts if it lacks no sample.
pub fn period_of(tag: &str, run: &SampleRun, kept_from_ms: i64) -> Option<v1::HistoryPeriod> {
    let Range { mut start, mut end } = run.rows.time_range();
    let usual_ms = usual_interval_ms(&run.rows.time_ms);

    let before_ms = start.rem_euclid(HOUR_MS);
    if start < kept_from_ms && before_ms < usual_ms {
        start -= before_ms;
    }
    let after_ms = (-end).rem_euclid(HOUR_MS);
    if end < kept_from_ms && after_ms < usual_ms {
        end += after_ms;
    }

    (start < end).then(|| v1::HistoryPeriod {
        tag: tag.to_owned(),
        from_unix_ms: start,
        to_unix_ms: end,
    })
}

/// One row of a message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Row<'m> {
    /// The timestamp of the sample, or the start of the interval. UTC, milliseconds.
    pub time_ms: i64,
    /// The value, or the mean of an interval. NaN if there is none.
    pub value: f64,
    /// The minimum and maximum of an interval.
    pub min_max: Option<(f64, f64)>,
    /// The value as text, if an f64 cannot represent it.
    pub text: Option<&'m str>,
    pub quality: Quality,
}

/// Decodes the rows of a message. Returns `None` if the column lengths are inconsistent.
pub fn rows(message: &v1::TagHistory) -> Option<Vec<Row<'_>>> {
    let count = message.quality.len();
    let column =
        |bytes: &[u8]| (bytes.len() == 8 * count).then(|| bytes.as_chunks::<8>().0.to_vec());
    let times = column(&message.time_ms)?;
    let values = column(&message.value)?;
    let extremes = if message.interval_ms > 0 {
        Some((column(&message.min)?, column(&message.max)?))
    } else {
        None
    };

    let row = |row: usize| Row {
        time_ms: i64::from_le_bytes(times[row]),
        value: f64::from_le_bytes(values[row]),
        min_max: extremes
            .as_ref()
            .map(|(min, max)| (f64::from_le_bytes(min[row]), f64::from_le_bytes(max[row]))),
        text: u32::try_from(row)
            .ok()
            .and_then(|row| message.text.get(&row))
            .map(String::as_str),
        quality: QualityByte(message.quality[row]).quality(),
    };
    Some((0..count).map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use crate::stored_value::StoredValue;
    use crate::trend::{HOUR_MS, roll_up};
    use labkeeper_model::{BadReason, Value};

    fn sample_run(count: usize, value: impl Fn(usize) -> Value) -> SampleRun {
        let mut rows = Rows::default();
        (0..count).for_each(|row| {
            rows.push(
                i64::try_from(row).expect("in range") * 100,
                StoredValue::new(Some(&value(row)), Quality::Good),
            )
        });
        SampleRun {
            unit: "K".into(),
            kind: "f32".into(),
            rows,
        }
    }

    #[test]
    fn complete_hour_is_replaced_as_a_whole_once_it_has_expired() {
        let period = |minutes: Range<i64>, kept_from_ms| {
            let mut run = SampleRun::default();
            for minute in minutes {
                run.rows
                    .extend_numbers(&[minute * 60_000 + 5], &[1.0], &[1]);
            }
            let period = period_of("a/b/c", &run, kept_from_ms).expect("rows");
            period.from_unix_ms..period.to_unix_ms
        };

        assert_eq!(period(0..60, i64::MAX), 0..HOUR_MS);
        assert_eq!(period(1..59, i64::MAX), 60_005..3_480_006);
        assert_eq!(period(0..60, 0), 5..3_540_006);
    }

    #[test]
    fn each_tag_of_a_file_holds_by_its_own_interval() {
        let every = |minutes: i64| {
            let mut run = SampleRun::default();
            let times_ms = [0, 1, 2].map(|row| row * minutes * 60_000);
            run.rows.extend_numbers(&times_ms, &[1.0; 3], &[1; 3]);
            (format!("a/b/{minutes}"), run)
        };

        let tags = [every(1), every(360)];
        let messages = import_requests(&tags).flat_map(|request| request.tags);
        let hours: Vec<u64> = messages
            .map(|message| message.hold_ms / 3_600_000)
            .collect();
        assert_eq!(hours, [1, 60]);
    }

    #[test]
    #[expect(clippy::cast_precision_loss, reason = "few")]
    fn long_run_is_split_into_messages_and_round_trips() {
        let gaps = vec![Gap {
            from_ms: 1,
            to_ms: 2,
            reason: GapReason::Disk,
            detail: GapDetail::None,
        }];
        let result = QueryResult {
            runs: vec![sample_run(ROWS_MAX + 5, |row| Value::F64(row as f64))],
            gaps,
        };
        let sent = messages("cryo/a/t", &result, 0..10_000_000, i64::MAX, 0);
        let decoded: Vec<f64> = sent
            .iter()
            .flat_map(|message| rows(message).expect("consistent columns"))
            .map(|row| row.value)
            .collect();
        assert_eq!(
            (sent.len(), decoded.len(), decoded[ROWS_MAX + 4]),
            (2, ROWS_MAX + 5, (ROWS_MAX + 4) as f64)
        );
        assert_eq!((sent[0].gaps.len(), sent[1].gaps.len()), (1, 0));
        let downsampled = messages("cryo/a/t", &result, 0..6_554_100, i64::MAX, 300);
        let decoded = rows(&downsampled[0]).expect("consistent columns");
        assert!(
            downsampled[0].interval_ms == 30_000 && decoded.len() <= 300 && decoded.len() > 200,
            "{}",
            decoded.len()
        );
        assert_eq!(decoded[1].min_max, Some((300.0, 599.0)));
    }

    /// Returns the start and the mean of each interval of one second, for each run.
    fn means(runs: Vec<SampleRun>, now_ms: i64) -> Vec<Vec<(i64, f64)>> {
        let result = QueryResult { runs, gaps: vec![] };
        let decode = |message: &v1::TagHistory| {
            assert_eq!(message.interval_ms, 1_000);
            let rows = rows(message).expect("consistent columns");
            let mean = |row: &Row<'_>| (row.time_ms, row.value.round());
            rows.iter().map(mean).collect()
        };

        let sent = messages("cryo/a/t", &result, 0..4_000, now_ms, 6);
        sent.iter().map(decode).collect()
    }

    /// Returns 15 samples, of which only the last one is 100.
    fn rising_run() -> SampleRun {
        sample_run(15, |row| Value::F64(if row < 14 { 0.0 } else { 100.0 }))
    }

    #[test]
    fn last_value_does_not_count_for_the_future() {
        let expected = [[(0, 0.0), (1_000, 20.0)]];
        assert_eq!(means(vec![rising_run()], 1_500), expected);
    }

    #[test]
    fn last_value_of_a_unit_ends_with_that_unit() {
        let mut later = sample_run(10, |_| Value::F64(7.0));
        later.unit = "mK".into();
        for time_ms in &mut later.rows.time_ms {
            *time_ms += 1_500;
        }

        let means = means(vec![rising_run(), later], 3_000);
        assert_eq!(means[0], [(0, 0.0), (1_000, 20.0)]);
        assert_eq!(means[1], [(1_000, 7.0), (2_000, 7.0)]);
    }

    #[test]
    fn rollups_and_samples_are_sent_in_separate_messages() {
        let mut old = sample_run(2, |_| Value::F64(5.0));
        old.rows = roll_up(&old.rows, &[], 0, 2 * HOUR_MS, HOUR_MS);
        old.rows.push(
            2 * HOUR_MS,
            StoredValue::new(Some(&Value::F64(7.0)), Quality::Good),
        );
        let result = QueryResult {
            runs: vec![old],
            gaps: vec![],
        };
        for points_max in [0, 9] {
            let sent = messages("cryo/a/t", &result, 0..3 * HOUR_MS, i64::MAX, points_max);
            let shapes: Vec<_> = sent
                .iter()
                .map(|message| {
                    (
                        message.interval_ms,
                        rows(message).expect("consistent columns").len(),
                    )
                })
                .collect();
            assert_eq!(shapes, [(3_600_000, 2), (0, 1)]);
        }
        assert_eq!(
            messages("cryo/a/t", &result, 0..3 * HOUR_MS, i64::MAX, 2)[0].interval_ms,
            14_400_000
        );
    }

    #[test]
    fn texts_before_a_period_without_values_are_kept() {
        let bad = Quality::Bad(BadReason::Timeout);
        let mut outage = Rows::default();
        outage.push(HOUR_MS, StoredValue::new(None, bad));
        let outage = roll_up(&outage, &[], HOUR_MS, 2 * HOUR_MS, HOUR_MS);
        assert_eq!(outage.rollups.len(), 1);
        let mut run = sample_run(1, |_| Value::Text("idle".into()));
        run.rows.extend(&outage, 0..outage.len());
        let result = QueryResult {
            runs: vec![run],
            gaps: vec![],
        };
        let sent = messages("cryo/a/state", &result, 0..2 * HOUR_MS, i64::MAX, 0);
        let decoded = sent
            .iter()
            .flat_map(|message| rows(message).expect("consistent columns"));
        let decoded: Vec<_> = decoded
            .map(|row| (row.time_ms, row.text, row.quality))
            .collect();
        assert_eq!(
            decoded,
            [(0, Some("idle"), Quality::Good), (HOUR_MS, None, bad)]
        );
    }

    #[test]
    fn texts_keep_their_row_indices_across_messages() {
        let text = |row: usize| {
            if row.is_multiple_of(2) {
                Value::Text(format!("state {row}"))
            } else {
                Value::F64(0.5)
            }
        };
        let result = QueryResult {
            runs: vec![sample_run(ROWS_MAX + 4, text)],
            gaps: vec![],
        };
        let sent = messages("cryo/a/t", &result, 0..10_000_000, i64::MAX, 2);
        let second = rows(&sent[1]).expect("consistent columns");
        assert_eq!(
            (second[0].text, second[1].text),
            (Some(format!("state {ROWS_MAX}").as_str()), None)
        );
    }

    #[test]
    fn inconsistent_columns_are_rejected() {
        let message = v1::TagHistory {
            quality: vec![1],
            time_ms: vec![0; 8],
            value: vec![0; 7],
            ..Default::default()
        };
        assert_eq!(rows(&message), None);
    }
}
