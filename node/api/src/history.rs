//! Serves history queries. Results are streamed tag by tag, each as soon as it is ready.
//!
//! Queries run on a small number of blocking threads, so that a query over a year never delays
//! devices, commands or live values.

pub mod any_node;
pub(crate) mod check;
pub mod export;
pub mod follow;
pub(crate) mod forward;
pub mod import_file;
pub mod ingest;
mod missing;
mod overlap;
mod piecewise;
pub mod remove;
mod route;
mod route_follow;
pub(crate) mod series_filter;
mod threads;
mod unconfigured;

use crate::error::ApiError;
use crate::history::follow::{FOLLOWERS_MAX, FollowPositions, to_wire};
use crate::history::forward::{relay_stream, send_or_abort};
use crate::history::series_filter::SeriesFilter;
use crate::tags::Tags;
use futures::{StreamExt as _, stream};
use labkeeper_field::telemetry::history_sync::positions_from_wire;
use labkeeper_history::gap::{Gap, GapDetail, GapReason};
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::{Series, has_setpoint};
use labkeeper_history::trend::{self, HOUR_MS};
use labkeeper_history::wire;
use labkeeper_host::clock;
use labkeeper_host::task::{spawn, spawn_blocking};
use labkeeper_model::site::{DeviceSpec, FormerName, TagSpec};
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::v1;
use labkeeper_recorder::{PreviousName, QueriedTag, QueryOptions, Recorder, TooManyRows};
use piecewise::PiecewiseReader;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

/// Blocking threads that read history at the same time, sized for a small machine with two cores.
const THREADS_MAX: usize = 2;
/// Maximum concurrent queries; more are rejected. A web page runs one query, and a screen full of
/// trends about twenty.
const QUERIES_MAX: usize = 64;
/// Maximum samples of one tag, and of a whole query. That many samples take 170 MB, more than any
/// client requests on purpose.
const ROWS_MAX: usize = 10_000_000;
/// Number of tags that are read in one batch. A batch reads each file's metadata once, but other
/// queries wait for its thread. From hourly rollups, a year of one batch is 40 MB and takes a
/// second. Aggregated from raw samples, a week of one batch takes 0.2 s. Raw samples are large, so
/// they are read tag by tag.
const ROLLUP_BATCH_TAGS: usize = 100;
const AGGREGATE_BATCH_TAGS: usize = 4;
/// How long a query waits for a starting node to open its history. Ten years of files take about
/// as long on a slow host, and a client's default timeout is longer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client may take to read one message. It allows for 4 MB at 1 Mbit/s.
pub(crate) const SEND_TIMEOUT: Duration = Duration::from_secs(35);

/// The history service behind the gRPC and HTTP handlers.
#[derive(Clone)]
pub struct History {
    pub(crate) tags: Tags,
    pub(crate) recorder: Arc<Recorder>,
    /// How long this node keeps samples.
    retention: Duration,
    queries: Arc<Semaphore>,
    pub(crate) threads: Arc<Semaphore>,
    pub(crate) followers: Arc<Semaphore>,
    sinks: Sinks,
}

/// The status of each external database (sink) that this node sends history to, by name.
pub type Sinks = Arc<Mutex<BTreeMap<String, v1::HistorySink>>>;

/// The response stream of a query.
pub type QueryStream = mpsc::Receiver<Result<v1::QueryHistoryResponse, ApiError>>;

/// A validated query whose globs are resolved to series.
pub(crate) struct ResolvedQuery {
    pub(crate) series: Vec<Series>,
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
    points_max: u32,
    is_summary: bool,
    /// This node's stream positions at the start of the query, if the client requested them.
    positions: Option<FollowPositions>,
}

impl ResolvedQuery {
    /// Returns the aggregation interval in milliseconds, or 0 for raw samples.
    pub(crate) fn interval_ms(&self) -> i64 {
        if self.points_max > 0 && !self.is_summary {
            trend::interval_ms(self.to_ms.saturating_sub(self.from_ms), self.points_max)
        } else {
            0
        }
    }

    /// Returns the end of the queried period for a segment. The end is capped at the stream
    /// positions, because a client that follows the history from those positions receives the later
    /// samples that way.
    fn to_ms(&self, segment: &str) -> i64 {
        let until_ms = self
            .positions
            .iter()
            .flatten()
            .filter(|(stream, _)| stream.segment == segment)
            .map(|(_, (_, until_ms))| *until_ms);
        until_ms.max().map_or(self.to_ms, |until_ms| {
            self.to_ms.min(until_ms.saturating_add(1))
        })
    }
}

impl History {
    pub fn new(tags: Tags, recorder: Arc<Recorder>, retention: Duration) -> Self {
        Self {
            tags,
            recorder,
            retention,
            queries: Arc::new(Semaphore::new(QUERIES_MAX)),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            followers: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
            sinks: Sinks::default(),
        }
    }

    pub fn recorder(&self) -> &Arc<Recorder> {
        &self.recorder
    }

    /// Returns the table in which the sink tasks publish their status.
    pub fn sinks(&self) -> &Sinks {
        &self.sinks
    }

    /// Starts a query. It stops when the receiver is dropped.
    ///
    /// # Errors
    /// Fails if a glob is malformed, the period ends before it starts, a tag has never existed, or
    /// too many queries are running.
    pub async fn query(&self, request: &v1::QueryHistoryRequest) -> Result<QueryStream, ApiError> {
        if request.segment.is_empty() && !request.passed_on && !self.keeps_all() {
            return self.route_query(request).await;
        }
        self.query_here(request).await
    }

    async fn query_here(&self, request: &v1::QueryHistoryRequest) -> Result<QueryStream, ApiError> {
        let query = self.resolve_query(request, false).await?;
        let permit = self.acquire_query_slot()?;

        if !request.passed_on
            && let Some(mut peer) = self.node_with_older_samples(&query).await
            && let Ok(response) = peer
                .query_history(v1::QueryHistoryRequest {
                    passed_on: true,
                    ..request.clone()
                })
                .await
        {
            return Ok(relay_stream(response.into_inner(), permit));
        }

        let (out, messages) = mpsc::channel(1);
        let history = self.clone();
        spawn(async move {
            history.stream_results(query, out).await;
            drop(permit);
        });
        Ok(messages)
    }

    /// Reserves one of the limited slots for concurrent queries.
    pub fn acquire_query_slot(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let limit_error = |_| {
            ApiError::new(
                ErrorCode::Overloaded,
                format!("too many concurrent history queries (limit {QUERIES_MAX})"),
            )
        };
        self.queries
            .clone()
            .try_acquire_owned()
            .map_err(limit_error)
    }

    /// Validates a request and resolves its globs. With `with_unconfigured`, globs also match
    /// recorded tags that are not in the site configuration.
    pub(crate) async fn resolve_query(
        &self,
        request: &v1::QueryHistoryRequest,
        with_unconfigured: bool,
    ) -> Result<ResolvedQuery, ApiError> {
        let to_ms = end_of_period(request)?;

        // After the timeout, the result's gaps say that the history has not been read.
        let _ = tokio::time::timeout(OPEN_TIMEOUT, self.recorder.wait_until_opened()).await;

        let mut series = self.matching_series(&request.selectors).await?;

        // A client that requests positions is going to follow new samples, so it only needs
        // configured tags.
        if with_unconfigured
            || (!request.positions
                && self
                    .first_unmatched_glob(&request.selectors, &series)
                    .is_some())
        {
            series.extend(
                self.unconfigured_series(&request.selectors, request.from_unix_ms)
                    .await?,
            );
            series.sort();
            series.dedup();
        }

        series
            .retain(|series| request.segment.is_empty() || series.tag.segment() == request.segment);
        let positions = request
            .positions
            .then(|| labkeeper_raft::run_blocking(|| self.recorder.end_positions()));

        Ok(ResolvedQuery {
            series,
            from_ms: request.from_unix_ms,
            to_ms,
            points_max: request.points_max,
            is_summary: request.summary,
            positions,
        })
    }

    /// Returns the series that the globs match, sorted by name. Setpoint series are included only
    /// if a glob asks for them.
    async fn matching_series(&self, texts: &[String]) -> Result<Vec<Series>, ApiError> {
        let filter = SeriesFilter::parse(texts)?;
        let site = self.tags.cluster.read(|machine| machine.site().clone());

        let series_of = |(path, (_, tag)): (TagPath, (&DeviceSpec, &TagSpec))| {
            let read = tag
                .access
                .is_readable()
                .then(|| Series::readings(path.clone()));
            read.into_iter()
                .chain(has_setpoint(tag).then(|| Series::setpoints(path)))
        };

        let mut matching: Vec<Series> = site
            .select(&filter.globs())
            .into_iter()
            .flat_map(series_of)
            .filter(|series| filter.matches(series))
            .collect();

        // A tag that was removed from the site may still have history.
        let is_unconfigured = |series: &Series| {
            site.tag(&series.tag)
                .is_none_or(|(_, tag)| series.is_setpoint && !has_setpoint(tag))
        };
        for literal in texts
            .iter()
            .filter_map(|text| Series::parse(text).ok())
            .filter(is_unconfigured)
        {
            let recorder = self.recorder.clone();
            let candidate = literal.clone();
            if !spawn_blocking(move || recorder.has_history(&candidate))
                .await
                .unwrap_or(false)
            {
                let problem = if site.tag(&literal.tag).is_some() {
                    "takes no setpoints"
                } else {
                    "is not a tag of this site"
                };
                return Err(ApiError::unknown_tag(
                    literal.tag.as_str(),
                    format!("{} {problem}, and nothing was recorded", literal.tag),
                ));
            }
            matching.push(literal);
        }

        matching.sort();
        matching.dedup();
        Ok(matching)
    }

    /// Sends the results in order, and reads the next batches in the meantime.
    async fn stream_results(
        &self,
        query: ResolvedQuery,
        out: mpsc::Sender<Result<v1::QueryHistoryResponse, ApiError>>,
    ) {
        let (batch_size, concurrency) = match query.interval_ms() {
            0 => (1, 1),
            HOUR_MS.. => (ROLLUP_BATCH_TAGS, THREADS_MAX),
            _ => (AGGREGATE_BATCH_TAGS, THREADS_MAX),
        };

        // The series are sorted, so those of one segment are adjacent.
        let by_segment = query
            .series
            .chunk_by(|a, b| a.tag.segment() == b.tag.segment());
        let batches: Vec<Vec<Series>> = by_segment
            .flat_map(|segment_series| segment_series.chunks(batch_size))
            .map(<[Series]>::to_vec)
            .collect();

        if let Some(positions) = &query.positions {
            let message = v1::QueryHistoryResponse {
                positions: to_wire(positions),
                ..Default::default()
            };
            if out.send(Ok(message)).await.is_err() {
                return;
            }
        }

        let query = Arc::new(query);
        let rows_sent = Arc::new(AtomicUsize::new(0));
        let tasks = batches.into_iter().map(|series| {
            let history = self.clone();
            let query = query.clone();
            let rows_sent = rows_sent.clone();
            // Use a separate task. Otherwise the future could be granted a thread permit while the
            // client is still reading, and hold it unused.
            AbortOnDropHandle::new(spawn(async move {
                if query.is_summary {
                    history.summarize(&series, &query).await
                } else {
                    history.read_batch(&series, &query, &rows_sent).await
                }
            }))
        });

        let mut tasks = stream::iter(tasks).buffered(concurrency);
        while let Some(messages) = tasks.next().await {
            let messages = match messages.map_err(internal_error).flatten() {
                Ok(messages) => messages,
                Err(error) => {
                    let _ = out.send(Err(error)).await;
                    return;
                }
            };

            for message in messages {
                // A client that does not read blocks no other query, and times out.
                let message = v1::QueryHistoryResponse {
                    tags: vec![message],
                    ..Default::default()
                };
                if !send_or_abort(&out, Ok(message)).await {
                    return;
                }
            }
        }
    }

    /// Reads some series of one segment on a blocking thread. `rows_sent` counts the samples of
    /// this query's earlier batches.
    async fn read_batch(
        &self,
        series: &[Series],
        query: &ResolvedQuery,
        rows_sent: &AtomicUsize,
    ) -> Result<Vec<v1::TagHistory>, ApiError> {
        let Some(segment) = series.first().map(|series| series.tag.segment()) else {
            return Ok(vec![]);
        };

        let thread_permit = self
            .threads
            .clone()
            .acquire_owned()
            .await
            .map_err(internal_error)?;

        let context = Arc::new(self.segment_state(segment));
        let recorder = self.recorder.clone();
        let queried: Arc<[QueriedTag]> = series
            .iter()
            .map(|series| self.recorder_query(series.clone()))
            .collect();
        let from_ms = query.from_ms;
        let to_ms = query.to_ms(segment);
        let now_ms = context.now_ms;
        let points_max = query.points_max;
        let options = QueryOptions {
            rows_max: ROWS_MAX.saturating_sub(rows_sent.load(Ordering::Relaxed)),
            interval_ms: query.interval_ms(),
        };

        let to_messages = move |queried: &QueriedTag, result: &QueryResult| {
            wire::messages(
                &queried.series.to_string(),
                result,
                from_ms..to_ms,
                now_ms,
                points_max,
            )
        };

        let is_partial =
            !self.keeps_all() && !self.recorder.placement().local.complete.contains(segment);
        let batch = queried.clone();
        let segment_state = context.clone();

        let result = spawn_blocking(move || {
            let _thread = thread_permit;
            let mut rows = 0;
            let is_readable = recorder.is_readable();
            let messages = recorder.query_with_former_names(
                &batch,
                (from_ms, to_ms),
                &segment_state,
                options,
                |queried, mut result| {
                    if !is_readable {
                        result.gaps.iter_mut().for_each(mark_as_unread);
                    }
                    if is_partial {
                        result.gaps.iter_mut().for_each(mark_as_elsewhere);
                    }
                    rows += result.runs.iter().map(|run| run.rows.len()).sum::<usize>();
                    to_messages(queried, &result)
                },
            )?;
            Ok((rows, messages))
        });

        let (rows, result) = match result.await.map_err(internal_error)? {
            Ok(result) => result,
            Err(TooManyRows) if options.interval_ms == 0 => return Err(too_many_samples()),
            Err(TooManyRows) => {
                let reader = PiecewiseReader {
                    recorder: self.recorder.clone(),
                    threads: self.threads.clone(),
                };
                let mut result = vec![];
                for queried in &*queried {
                    let mut aggregated = reader
                        .read_aggregated(queried, (from_ms, to_ms), &context, options)
                        .await?;
                    if is_partial {
                        aggregated.gaps.iter_mut().for_each(mark_as_elsewhere);
                    }
                    result.push(to_messages(queried, &aggregated));
                }
                (0, result)
            }
        };

        if points_max == 0 {
            rows_sent.fetch_add(rows, Ordering::Relaxed);
        }
        Ok(result.into_iter().flatten().collect())
    }

    /// Computes the statistics of some series from all their samples.
    async fn summarize(
        &self,
        batch: &[Series],
        query: &ResolvedQuery,
    ) -> Result<Vec<v1::TagHistory>, ApiError> {
        let reader = PiecewiseReader {
            recorder: self.recorder.clone(),
            threads: self.threads.clone(),
        };

        let mut messages = vec![];
        for series in batch {
            let segment = series.tag.segment();
            let queried = self.recorder_query(series.clone());
            let context = Arc::new(self.segment_state(segment));
            let statistics = reader
                .read_summary(&queried, (query.from_ms, query.to_ms(segment)), &context)
                .await?;
            messages.extend(statistics.into_messages(&series.to_string()));
        }

        Ok(messages)
    }

    /// Builds the recorder's query for a series, including the tag's former names.
    pub(crate) fn recorder_query(&self, series: Series) -> QueriedTag {
        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let Some((_, spec)) = site.tag(&series.tag) else {
            return QueriedTag {
                series,
                unit: String::new(),
                kind: String::new(),
                former_names: vec![],
            };
        };

        let former = |former: &FormerName| PreviousName {
            series: Series {
                tag: former.tag.clone(),
                ..series
            },
            factor: former.factor,
            is_reused: site.tag(&former.tag).is_some(),
            context: Arc::new(self.segment_state(former.tag.segment())),
        };
        let former_names = spec.was.iter().map(former).collect();

        QueriedTag {
            unit: spec.unit.clone(),
            kind: spec.value_type.to_string(),
            former_names,
            series,
        }
    }

    /// Returns this node's view of a segment: its owner and epoch, and the nodes that have records
    /// which this node lacks.
    pub(crate) fn segment_state(&self, segment: &str) -> QueryContext {
        let local = self.recorder.positions();
        let (ownership, owner, nodes) = self.tags.cluster.read(|machine| {
            let ownership = machine.ownership(segment);
            let nodes: Vec<_> = machine
                .nodes()
                .keys()
                .map(|id| (*id, machine.node_name(*id)))
                .collect();
            (
                ownership,
                ownership
                    .owner
                    .map(|id| machine.node_name(id))
                    .unwrap_or_default(),
                nodes,
            )
        });

        let mut peers_ahead = BTreeMap::new();
        for (id, name) in nodes {
            let Some(state) = self.tags.peers.state(id) else {
                continue;
            };
            let streams_ahead =
                positions_from_wire(&state.history)
                    .into_iter()
                    .filter(|(stream, next)| {
                        stream.segment == segment
                            && local.get(stream).is_none_or(|local| local < next)
                    });
            peers_ahead.extend(streams_ahead.map(|(stream, _)| (stream.epoch, name.clone())));
        }

        let me = self.tags.cluster.identity();
        let is_owner = me.is_some_and(|me| ownership.owner == Some(me.node_id));
        QueryContext {
            now_ms: clock::now().as_millis(),
            epoch: ownership.epoch,
            owner,
            peers_ahead,
            peers_may_have_more: !self.recorder.is_complete(),
            is_own_write_failing: is_owner && self.recorder.is_write_failing(),
        }
    }
}

/// Returns the end of the requested period, which must be after its start.
fn end_of_period(request: &v1::QueryHistoryRequest) -> Result<i64, ApiError> {
    let now_ms = clock::now().as_millis();
    let to_ms = if request.to_unix_ms == 0 {
        now_ms
    } else {
        request.to_unix_ms
    };

    if request.from_unix_ms >= to_ms {
        let message = format!(
            "from_unix_ms: {} is not before the end, {to_ms}",
            request.from_unix_ms
        );
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }
    Ok(to_ms)
}

/// Corrects a gap in a segment of which this node has only a part. Another node may have data for
/// that period.
fn mark_as_elsewhere(gap: &mut Gap) {
    if matches!(
        gap.reason,
        GapReason::Expired | GapReason::NoOwner | GapReason::Lost
    ) {
        gap.reason = GapReason::NotHere;
        gap.detail = GapDetail::text("no node with a complete copy of this segment has responded");
    }
}

/// Corrects a gap that was found before the history was opened. The disk may have data for that
/// period.
fn mark_as_unread(gap: &mut Gap) {
    if gap.reason == GapReason::Expired {
        gap.reason = GapReason::Disk;
        gap.detail = GapDetail::text("this node has not been able to read its history yet");
    }
}

fn too_many_samples() -> ApiError {
    let message = format!(
        "the result has more than {ROWS_MAX} samples; request a shorter period or fewer tags, or set points to aggregate them"
    );
    ApiError::new(ErrorCode::TooLarge, message)
}

pub(crate) fn internal_error(error: impl Display) -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        format!("the history request failed: {error}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_history_is_not_reported_as_expired() {
        let mut gap = Gap {
            from_ms: 0,
            to_ms: 1,
            reason: GapReason::Expired,
            detail: GapDetail::None,
        };
        mark_as_unread(&mut gap);
        assert_eq!(gap.reason, GapReason::Disk);
    }
}
