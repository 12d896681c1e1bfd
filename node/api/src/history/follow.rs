//! Streams every recorded sample to a client. The client can resume at any node from the last
//! positions that it received.
//!
//! ```text
//!   client's positions ─► missing records, from memory or files ─► send the samples, then the new positions ─┐
//!           ▲                                                                                                │
//!           └────────────────────────────── new records, about a second later ───────────────────────────────┘
//! ```

use crate::error::ApiError;
use crate::history::series_filter::SeriesFilter;
use crate::history::{History, SEND_TIMEOUT};
use labkeeper_history::import::base_segment;
use labkeeper_history::placement::Segments;
use labkeeper_history::query::SampleRun;
use labkeeper_history::rows::Rows;
use labkeeper_history::series::Series;
use labkeeper_history::{StreamId, wire};
use labkeeper_host::task::{spawn, spawn_blocking};
use labkeeper_model::{Epoch, ErrorCode};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use labkeeper_recorder::{FollowBatch, Recorder, SeriesInfo, TimedValue};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// Maximum concurrent followers. While it catches up, each one occupies a blocking thread and about
/// 5 MB.
pub(crate) const FOLLOWERS_MAX: usize = 16;
/// Number of samples that are buffered before they are sent. This many fit into one message.
const BUFFERED_MAX: usize = 65_536;
/// How often to check for new records if no notification arrives.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The response stream of a follower.
pub type FollowStream = mpsc::Receiver<Result<v1::FollowHistoryResponse, ApiError>>;

/// Maps each stream to the number of its next record, and to the time in ms up to which the earlier
/// records have samples.
pub(crate) type FollowPositions = BTreeMap<StreamId, (u64, i64)>;

/// A client that follows the history.
struct HistoryFollower {
    cluster: Cluster,
    recorder: Arc<Recorder>,
    threads: Arc<Semaphore>,
    filter: SeriesFilter,
    /// The segments to follow; empty for all.
    segments: Segments,
    out: mpsc::Sender<Result<v1::FollowHistoryResponse, ApiError>>,
}

impl History {
    /// Starts streaming. Stops when the receiver is dropped or the client stops reading.
    ///
    /// # Errors
    /// Fails if a glob is malformed or there are too many followers.
    pub async fn follow(
        &self,
        request: &v1::FollowHistoryRequest,
    ) -> Result<FollowStream, ApiError> {
        if request.segments.is_empty() && !self.keeps_all() {
            return self.route_follow(request.clone()).await;
        }
        self.follow_here(request)
    }

    pub(super) fn follow_here(
        &self,
        request: &v1::FollowHistoryRequest,
    ) -> Result<FollowStream, ApiError> {
        let filter = SeriesFilter::parse(&request.selectors)?;
        let limit_error = |_| {
            ApiError::new(
                ErrorCode::Overloaded,
                format!(
                    "too many history followers at this node (limit {FOLLOWERS_MAX}); use another node"
                ),
            )
        };
        let permit = self
            .followers
            .clone()
            .try_acquire_owned()
            .map_err(limit_error)?;

        let mut positions = match request.positions.as_slice() {
            [] if request.everything => FollowPositions::new(),
            [] => labkeeper_raft::run_blocking(|| self.recorder.end_positions()),
            requested => requested
                .iter()
                .map(|position| {
                    (
                        StreamId {
                            segment: position.segment.clone(),
                            epoch: Epoch(position.epoch),
                        },
                        (position.next, position.until_unix_ms),
                    )
                })
                .collect(),
        };

        let segments: Segments = request.segments.iter().cloned().collect();
        let (out, receiver) = mpsc::channel(1);
        let follower = Arc::new(HistoryFollower {
            cluster: self.tags.cluster.clone(),
            recorder: self.recorder.clone(),
            threads: self.threads.clone(),
            filter,
            segments,
            out,
        });
        positions.retain(|stream, _| follower.follows(base_segment(&stream.segment)));

        spawn(async move {
            if let Err(error) = follower.run(positions).await
                && error.kind() != io::ErrorKind::BrokenPipe
            {
                let message =
                    format!("reading the history failed: {error}; resume from the last positions");
                let _ = follower
                    .out
                    .send(Err(ApiError::new(ErrorCode::Internal, message)))
                    .await;
            }
            drop(permit);
        });

        Ok(receiver)
    }
}

/// Converts a follower's positions to protobuf.
pub(crate) fn to_wire(positions: &FollowPositions) -> Vec<v1::HistoryPosition> {
    let position =
        |(stream, (next, until_unix_ms)): (&StreamId, &(u64, i64))| v1::HistoryPosition {
            segment: stream.segment.clone(),
            epoch: stream.epoch.0,
            next: *next,
            until_unix_ms: *until_unix_ms,
        };
    positions.iter().map(position).collect()
}

impl HistoryFollower {
    fn follows(&self, segment: &str) -> bool {
        self.segments.is_empty() || self.segments.contains(segment)
    }

    /// Streams until the client stops reading, which is reported as `BrokenPipe`.
    async fn run(self: &Arc<Self>, mut positions: FollowPositions) -> io::Result<()> {
        let mut new_records = self.recorder.subscribe();
        self.send(vec![], to_wire(&positions)).await?;
        loop {
            new_records.mark_unchanged();
            let follower = self.clone();
            positions = spawn_blocking(move || follower.catch_up(positions))
                .await
                .map_err(io::Error::other)
                .flatten()?;

            tokio::select! {
                _ = timeout(POLL_INTERVAL, new_records.changed()) => {}
                () = self.out.closed() => return Err(io::ErrorKind::BrokenPipe.into()),
            }
        }
    }

    async fn send(
        &self,
        tags: Vec<v1::TagHistory>,
        positions: Vec<v1::HistoryPosition>,
    ) -> io::Result<()> {
        let message = v1::FollowHistoryResponse { tags, positions };
        match timeout(SEND_TIMEOUT, self.out.send(Ok(message))).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    /// Sends all available records and returns the new positions. Must run on a blocking thread.
    fn catch_up(&self, mut positions: FollowPositions) -> io::Result<FollowPositions> {
        loop {
            let from = positions
                .iter()
                .map(|(stream, (next, _))| (stream.clone(), *next))
                .collect();
            let batches = self
                .recorder
                .next_batches_of(&from, |segment| self.follows(segment))?;
            if batches.is_empty() {
                return Ok(positions);
            }

            for batch in batches {
                let advanced = self.send_batch(&batch, &positions)?;
                positions.extend(advanced);
            }
        }
    }

    /// Sends the samples of one batch that match the filter. Returns the new positions of the
    /// batch's streams.
    fn send_batch(
        &self,
        batch: &FollowBatch,
        positions: &FollowPositions,
    ) -> io::Result<FollowPositions> {
        let runtime = Handle::current();
        let acquire_thread = || {
            runtime
                .block_on(self.threads.acquire())
                .map_err(io::Error::other)
        };

        // The client may already have the first part of a chunk that is read from a file.
        let position_ms = batch
            .positions
            .keys()
            .filter_map(|stream| positions.get(stream))
            .map(|(_, until_ms)| *until_ms)
            .max();

        let mut thread_permit = Some(acquire_thread()?);
        let mut buffered = vec![];
        let mut count = 0;
        let is_wanted =
            |tag: &str| Series::parse(tag).is_ok_and(|series| self.filter.matches(&series));
        let site = self.cluster.read(|machine| machine.site().clone());

        self.recorder.read_resumed(
            batch,
            position_ms,
            &site,
            is_wanted,
            |series_info, mut samples, sent| {
                let run = sample_run(&series_info, samples.split_off(sent));
                count += run.rows.len();
                buffered.push((series_info.tag.to_owned(), run));
                if count >= BUFFERED_MAX {
                    count = 0;
                    // Release the thread permit, so that other queries can run while this client
                    // reads.
                    thread_permit = None;
                    wire::batches(&std::mem::take(&mut buffered))
                        .try_for_each(|tags| runtime.block_on(self.send(tags, vec![])))?;
                    thread_permit = Some(acquire_thread()?);
                }
                Ok(())
            },
        )?;
        drop(thread_permit);
        wire::batches(&buffered).try_for_each(|tags| runtime.block_on(self.send(tags, vec![])))?;

        let advanced: FollowPositions = batch
            .positions
            .iter()
            .map(|(stream, next)| (stream.clone(), (*next, batch.until_ms)))
            .collect();
        runtime.block_on(self.send(vec![], to_wire(&advanced)))?;
        Ok(advanced)
    }
}

fn sample_run(series_info: &SeriesInfo<'_>, samples: Vec<TimedValue>) -> SampleRun {
    let mut rows = Rows::default();
    samples
        .into_iter()
        .for_each(|(time_ms, value)| rows.push(time_ms, value));
    SampleRun {
        unit: series_info.unit.to_owned(),
        kind: series_info.kind.to_owned(),
        rows,
    }
}
