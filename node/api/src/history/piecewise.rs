//! Builds trends and summaries from more samples than fit in memory. The period is read in pieces,
//! and each piece is aggregated before the next is read.
//!
//! ```text
//!   ten years ─► before the first sample │ a day │ a day │ half a day │ half a day │ ... ─► aggregates ─► one trend
//! ```
//!
//! The thread permit is released between pieces, so that a query over years does not block other
//! queries.

use super::threads::on_thread;
use super::{ROWS_MAX, too_many_samples};
use crate::error::ApiError;
use labkeeper_history::files::DAY_MS;
use labkeeper_history::gap::normalize_gaps;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::statistics::Statistics;
use labkeeper_recorder::{QueriedTag, QueryOptions, Recorder, TooManyRows};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The shortest piece that is tried. No device is read ten million times in a second.
const PIECE_MS_MIN: i64 = 1_000;

/// Reads from the recorder, using the limited history threads.
pub(super) struct PiecewiseReader {
    pub(super) recorder: Arc<Recorder>,
    pub(super) threads: Arc<Semaphore>,
}

impl PiecewiseReader {
    /// Reads one series and aggregates it by the trend's interval.
    ///
    /// # Errors
    /// Fails if a single second has too many samples.
    pub(super) async fn read_aggregated(
        &self,
        query: &QueriedTag,
        (from_ms, to_ms): (i64, i64),
        context: &Arc<QueryContext>,
        options: QueryOptions,
    ) -> Result<QueryResult, ApiError> {
        let mut total = QueryResult::default();
        let reduce = move |result: QueryResult, (start_ms, end_ms): (i64, i64)| {
            result.rolled_up(start_ms..end_ms, options.interval_ms)
        };
        let append = |piece, until_ms| append_piece(&mut total, piece, (from_ms, until_ms));
        self.read(query, (from_ms, to_ms), context, options, reduce, append)
            .await?;
        Ok(total)
    }

    /// Summarizes all samples of one series.
    ///
    /// # Errors
    /// Fails if a single second has too many samples.
    pub(super) async fn read_summary(
        &self,
        query: &QueriedTag,
        (from_ms, to_ms): (i64, i64),
        context: &Arc<QueryContext>,
    ) -> Result<Statistics, ApiError> {
        let mut total = Statistics::default();
        let options = QueryOptions {
            rows_max: ROWS_MAX,
            interval_ms: 0,
        };
        let reduce = |result, (from_ms, to_ms): (i64, i64)| Statistics::of(&result, from_ms..to_ms);
        let append = |piece: Statistics, _| total.append(&piece);

        self.read(query, (from_ms, to_ms), context, options, reduce, append)
            .await?;

        Ok(total)
    }

    /// Reads the pieces in order. `reduce` gets each piece with its period, and `append` gets the
    /// result with the end of that period.
    async fn read<T: Send + 'static>(
        &self,
        query: &QueriedTag,
        (from_ms, to_ms): (i64, i64),
        context: &Arc<QueryContext>,
        options: QueryOptions,
        reduce: impl Fn(QueryResult, (i64, i64)) -> T + Copy + Send + 'static,
        mut append: impl FnMut(T, i64) + Send,
    ) -> Result<(), ApiError> {
        let names = query
            .former_names
            .iter()
            .map(|former| &former.series)
            .chain([&query.series]);
        let first_day = labkeeper_raft::run_blocking(|| {
            names
                .map(|series| self.recorder.first_day(series.tag.segment()))
                .min()
        })
        .unwrap_or(i64::MAX);
        let first_ms = first_day.saturating_mul(DAY_MS);

        // The last value must not count for the future.
        let to_ms = to_ms.min(context.now_ms);

        let mut at_ms = from_ms;
        let mut length_ms = DAY_MS;
        while at_ms < to_ms {
            let until_ms = if at_ms < first_ms {
                first_ms
            } else {
                (at_ms.div_euclid(length_ms) + 1) * length_ms
            }
            .min(to_ms);

            let recorder = self.recorder.clone();
            let query = [query.clone()];
            let context = context.clone();

            let piece = on_thread(&self.threads, move || {
                recorder.query_with_former_names(
                    &query,
                    (at_ms, until_ms),
                    &context,
                    options,
                    |_, result| reduce(result, (at_ms, until_ms)),
                )
            });

            match piece.await? {
                Ok(pieces) => {
                    for piece in pieces {
                        append(piece, until_ms);
                    }
                    at_ms = until_ms;
                    length_ms = DAY_MS.min(length_ms * 2);
                }
                Err(TooManyRows) if length_ms <= PIECE_MS_MIN => return Err(too_many_samples()),
                Err(TooManyRows) => length_ms /= 2,
            }
        }

        Ok(())
    }
}

/// Appends a piece to the result so far. An aggregation interval may span the boundary between
/// them.
fn append_piece(total: &mut QueryResult, piece: QueryResult, (from_ms, until_ms): (i64, i64)) {
    for run in piece.runs {
        match total
            .runs
            .last_mut()
            .filter(|last| last.unit == run.unit && last.kind == run.kind)
        {
            Some(last) => last.rows.extend(&run.rows, 0..run.rows.len()),
            None => total.runs.push(run),
        }
    }

    total.gaps = normalize_gaps(
        [std::mem::take(&mut total.gaps), piece.gaps].concat(),
        from_ms,
        until_ms,
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_history::gap::{Gap, GapDetail, GapReason};
    use labkeeper_history::import::ImportBatch;
    use labkeeper_history::query::SampleRun;
    use labkeeper_history::record::{TagHeader, TagSample};
    use labkeeper_history::rows::Rows;
    use labkeeper_history::series::Series;
    use labkeeper_history::stored_value::StoredValue;
    use labkeeper_history::trend;
    use labkeeper_history::wire;
    use labkeeper_model::NodeId;
    use labkeeper_model::{Quality, TagPath, Value};
    use labkeeper_proto::v1;
    use labkeeper_recorder::{RecorderConfig, run};
    use std::time::Duration;
    use tokio_util::sync::CancellationToken;

    /// Returns one sample per minute of the range, whose value is the minute's number, and then a
    /// gap until `to_ms`.
    fn minute_samples(minutes: std::ops::Range<i32>, to_ms: i64) -> QueryResult {
        let mut rows = Rows::default();
        minutes.clone().for_each(|n| {
            rows.push(
                i64::from(n) * 60_000,
                StoredValue::new(Some(&Value::F64(n.into())), Quality::Good),
            )
        });
        let gap = Gap {
            from_ms: i64::from(minutes.end) * 60_000,
            to_ms,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        };
        QueryResult {
            runs: vec![SampleRun {
                unit: "K".into(),
                kind: "f64".into(),
                rows,
            }],
            gaps: normalize_gaps(vec![gap], 0, to_ms),
        }
    }

    #[test]
    fn piecewise_trend_equals_trend_read_at_once() {
        let to_ms = 20 * 3_600_000;
        let points = 7;
        let read_at_once = wire::messages(
            "cryo/a/t",
            &minute_samples(0..900, to_ms),
            0..to_ms,
            to_ms,
            points,
        );
        let interval_ms = trend::interval_ms(to_ms, points);
        let mut joined = QueryResult::default();
        for (from, until) in [(0, 5), (5, 700), (700, 900), (900, 1_200)] {
            let from_ms = i64::from(from) * 60_000;
            let until_ms = i64::from(until) * 60_000;
            let piece = minute_samples(from..until.min(900), until_ms);
            append_piece(
                &mut joined,
                piece.rolled_up(from_ms..until_ms, interval_ms),
                (0, until_ms),
            );
        }
        let joined = wire::messages("cryo/a/t", &joined, 0..to_ms, to_ms, points);
        let columns = |message: &v1::TagHistory| {
            (
                message.interval_ms,
                message.time_ms.clone(),
                message.min.clone(),
                message.max.clone(),
            )
        };
        assert_eq!(
            (joined.len(), columns(&joined[0]), &joined[0].gaps),
            (1, columns(&read_at_once[0]), &read_at_once[0].gaps)
        );
        // Aggregating in parts adds a rounding step.
        let [found, means] =
            [&joined, &read_at_once].map(|messages| wire::rows(&messages[0]).expect("rows"));
        assert!(
            found
                .iter()
                .zip(&means)
                .all(|(found, mean)| (found.value - mean.value).abs() < 1e-9),
            "{found:?} {means:?}"
        );
    }

    /// Imports one good sample with the value 7 per second, for two days.
    async fn import_two_days(recorder: &Arc<Recorder>, begin_ms: i64) {
        let value = StoredValue::new(Some(&Value::F64(7.0)), Quality::Good);
        let samples = (0..2 * DAY_MS / 1_000).map(|second| TagSample {
            tag: 0,
            time_ms: begin_ms + second * 1_000,
            value: value.clone(),
        });
        let tags = vec![TagHeader {
            number: 0,
            tag: "a/t".into(),
            unit: "K".into(),
            kind: "f64".into(),
            every_ms: 0,
        }];
        let segment = "cryo".to_owned();
        let node = (NodeId(1), "lab-a".to_owned());
        let cause = String::new();
        assert!(
            recorder
                .import(ImportBatch {
                    segment,
                    node,
                    cause,
                    tags,
                    samples: samples.collect(),
                    hold_ms: 3_600_000,
                    tag_holds_ms: Default::default(),
                    corrections: Default::default(),
                    coverage: None
                })
                .await
        );
    }

    #[tokio::test]
    async fn trend_over_the_row_limit_includes_all_samples() {
        let dir = tempfile::tempdir().expect("a folder");
        let recorder = Arc::new(Recorder::default());
        let stop = CancellationToken::new();
        let config = RecorderConfig {
            path: dir.path().to_owned(),
            mount_record: None,
            site: "lab".into(),
            retention: Duration::from_secs(90 * 86_400),
            bytes_max: Some(1 << 30),
        };
        let running = tokio::spawn({
            let recorder = recorder.clone();
            let stop = stop.clone();
            async move { run(recorder, config, &stop).await }
        });
        let now_ms = labkeeper_host::clock::now().as_millis();
        let begin_ms = (now_ms / DAY_MS - 5) * DAY_MS;
        import_two_days(&recorder, begin_ms).await;

        let series = Series::readings(TagPath::parse("cryo/a/t").expect("a tag"));
        let query = QueriedTag {
            series,
            unit: "K".into(),
            kind: "f64".into(),
            former_names: vec![],
        };
        let context = Arc::new(QueryContext {
            now_ms,
            ..QueryContext::default()
        });
        let options = QueryOptions {
            rows_max: 30_000,
            interval_ms: 3_600_000,
        };
        let span = (begin_ms - 3_000 * DAY_MS, now_ms);
        let read_at_once = recorder.query_with_former_names(
            std::slice::from_ref(&query),
            span,
            &context,
            options,
            |_, result| result,
        );
        assert_eq!(read_at_once, Err(TooManyRows), "the day alone is too large");
        let reader = PiecewiseReader {
            recorder,
            threads: Arc::new(Semaphore::new(1)),
        };
        let trend = reader
            .read_aggregated(&query, span, &context, options)
            .await
            .expect("a trend");
        let [SampleRun { rows, .. }] = &trend.runs[..] else {
            panic!("{trend:?}")
        };
        assert!(rows.value.iter().all(|value| *value == 7.0), "{rows:?}");
        let held_ms: f64 = rows.rollups.values().map(|rollup| rollup.held_ms).sum();
        assert!(
            (held_ms - 2.0 * 86_400_000.0).abs() < 2_000.0,
            "{held_ms} ms"
        );
        assert_eq!(
            trend.gaps.iter().map(|gap| gap.from_ms).collect::<Vec<_>>(),
            [span.0, begin_ms + 2 * DAY_MS - 1_000],
            "{:?}",
            trend.gaps
        );
        stop.cancel();
        running.await.expect("no panic").expect("no panic");
    }
}
