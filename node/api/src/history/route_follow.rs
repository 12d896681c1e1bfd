//! Follows the history at a node that does not keep all segments, by merging the streams of the
//! nodes that keep them.
//!
//! A client takes a position to cover all samples before it. The streams are therefore merged in
//! whole batches.

use super::follow::FollowStream;
use super::forward::Responses;
use super::route::no_copy;
use super::series_filter::SeriesFilter;
use super::{History, SEND_TIMEOUT};
use crate::error::ApiError;
use futures::future::{pending, select_all};
use futures::{FutureExt as _, StreamExt as _};
use labkeeper_history::placement::Source;
use labkeeper_host::task::spawn;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;

/// How often the sources are chosen again. The placement changes at most this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Message = Result<v1::FollowHistoryResponse, ApiError>;
/// The segments to follow at each node.
type Plan = BTreeMap<Source, Vec<String>>;

struct MergedFollower {
    history: History,
    filter: SeriesFilter,
    request: v1::FollowHistoryRequest,
    /// The positions that the client has reached, by segment and epoch.
    positions: BTreeMap<(String, u64), v1::HistoryPosition>,
    plan: Plan,
    streams: Vec<Responses<v1::FollowHistoryResponse>>,
    out: mpsc::Sender<Message>,
}

impl History {
    pub(super) async fn route_follow(
        &self,
        request: v1::FollowHistoryRequest,
    ) -> Result<FollowStream, ApiError> {
        let filter = SeriesFilter::parse(&request.selectors)?;
        let permit = self.acquire_query_slot()?;

        let (out, receiver) = mpsc::channel(1);
        let positions = request
            .positions
            .iter()
            .map(|position| ((position.segment.clone(), position.epoch), position.clone()))
            .collect();
        let mut follower = MergedFollower {
            history: self.clone(),
            filter,
            request,
            positions,
            plan: Plan::new(),
            streams: vec![],
            out,
        };

        let (plan, without_copy) = follower.choose_sources();
        if let Some(segment) = without_copy {
            return Err(no_copy(&segment));
        }
        follower.open(plan).await?;

        spawn(async move {
            if let Err(error) = follower.run().await {
                // The client may have disconnected.
                let _ = timeout(SEND_TIMEOUT, follower.out.send(Err(error))).await;
            }
            drop(permit);
        });

        Ok(receiver)
    }

    async fn follow_at(
        &self,
        source: Source,
        request: v1::FollowHistoryRequest,
    ) -> Result<Responses<v1::FollowHistoryResponse>, ApiError> {
        let Source::Peer(id) = source else {
            return Ok(ReceiverStream::new(self.follow_here(&request)?).boxed());
        };
        let segments = request.segments.join(", ");
        let mut peer = self.connect(id).await.ok_or_else(|| no_copy(&segments))?;
        self.unless_unreachable(id, peer.follow_history(request).boxed())
            .await?
            .ok_or_else(|| no_copy(&segments))
    }
}

impl MergedFollower {
    /// Also returns a segment that has no source.
    fn choose_sources(&self) -> (Plan, Option<String>) {
        let placement = self.history.recorder.placement();
        let mut plan = Plan::new();
        let mut without_copy = None;

        for segment in self.history.segments_for(&self.filter) {
            match placement.sources(&segment).first() {
                Some(source) => plan.entry(*source).or_default().push(segment),
                None => without_copy = Some(segment),
            }
        }

        (plan, without_copy)
    }

    async fn open(&mut self, plan: Plan) -> Result<(), ApiError> {
        self.streams.clear();
        self.request.positions = self.positions.values().cloned().collect();

        let mut positions = vec![];
        for (source, segments) in plan.clone() {
            let request = v1::FollowHistoryRequest {
                segments,
                ..self.request.clone()
            };
            let mut stream = self.history.follow_at(source, request).await?;
            positions.extend(stream.next().await.ok_or_else(interrupted)??.positions);
            self.streams.push(stream);
        }

        self.advance(&positions);
        // A stream without a position is new from here on, so it is followed from its start.
        self.request.everything = true;
        self.plan = plan;
        Ok(())
    }

    async fn run(&mut self) -> Result<(), ApiError> {
        let positions = self.positions.values().cloned().collect();
        self.send(v1::FollowHistoryResponse {
            tags: vec![],
            positions,
        })
        .await?;

        while !self.out.is_closed() {
            let check_at = Instant::now() + CHECK_INTERVAL;
            while Instant::now() < check_at {
                let Ok((message, index)) = timeout_at(check_at, self.next_message()).await else {
                    break;
                };
                self.send_batch(message, index).await?;
            }

            // A segment without a source continues from its positions when it has one again.
            let (plan, _) = self.choose_sources();
            if plan != self.plan {
                self.open(plan).await?;
            }
        }
        Ok(())
    }

    /// Returns the next message of any stream, with the index of that stream.
    async fn next_message(&mut self) -> (Option<Message>, usize) {
        let mut reads = vec![];
        for stream in &mut self.streams {
            reads.push(stream.next());
        }

        if reads.is_empty() {
            return pending().await;
        }

        let (message, index, _) = select_all(reads).await;
        (message, index)
    }

    /// Sends the messages of one stream up to its next positions. The other streams then get their
    /// turn.
    async fn send_batch(
        &mut self,
        mut next: Option<Message>,
        index: usize,
    ) -> Result<(), ApiError> {
        loop {
            let message = next.ok_or_else(interrupted)??;
            let is_last = !message.positions.is_empty();
            self.send(message).await?;
            if is_last {
                self.streams.rotate_left(index + 1);
                return Ok(());
            }

            next = self.streams[index].next().await;
        }
    }

    async fn send(&mut self, message: v1::FollowHistoryResponse) -> Result<(), ApiError> {
        self.advance(&message.positions);
        self.out
            .send_timeout(Ok(message), SEND_TIMEOUT)
            .await
            .map_err(|_| interrupted())
    }

    fn advance(&mut self, positions: &[v1::HistoryPosition]) {
        for position in positions {
            self.positions
                .insert((position.segment.clone(), position.epoch), position.clone());
        }
    }
}

fn interrupted() -> ApiError {
    ApiError::new(
        ErrorCode::NodeUnreachable,
        "the history stream from another node has ended; resume from the last positions",
    )
}
