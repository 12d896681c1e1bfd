//! A slow subscriber. It watches every tag on one node and reads far fewer messages than are
//! available.

use super::ROUND_COUNTER;
use crate::watchers::connect;
use anyhow::Context as _;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{WatchTagsRequest, WatchTagsResponse};
use labkeeper_tests::Node;
use labkeeper_tests::harness::wait;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Streaming;

/// The interval between two reads. The node has twenty messages to send in this time.
const READ_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Subscriber {
    stream: Streaming<WatchTagsResponse>,
    /// The id of the node process that serves the stream.
    process: u32,
    /// The error that ended the stream.
    ended: Option<anyhow::Error>,
    round: Option<Kind>,
    skipped: u64,
    /// Samples skipped by earlier processes of the node.
    skipped_before: u64,
}

impl Subscriber {
    pub(super) async fn subscribe(node: &mut Node) -> anyhow::Result<Self> {
        let stream = TagServiceClient::new(connect(node).await?)
            .watch_tags(WatchTagsRequest::default())
            .await?
            .into_inner();
        Ok(Self {
            stream,
            process: node.process()?.id(),
            ended: None,
            round: None,
            skipped: 0,
            skipped_before: 0,
        })
    }

    /// Subscribes again if the node was restarted. Nothing else may end a stream.
    pub(super) async fn resubscribe_if_restarted(&mut self, node: &mut Node) -> anyhow::Result<()> {
        if node.process()?.id() != self.process {
            *self = Self {
                skipped_before: self.skipped(),
                ..Self::subscribe(node).await?
            };
        }
        Ok(())
    }

    /// Reads slowly until the scenario is done.
    pub(super) async fn read_slowly(&mut self, mut done: watch::Receiver<bool>) {
        let slowly = async {
            while self.ended.is_none() {
                sleep(READ_EVERY).await;
                self.ended = self.read().await.err();
            }
        };
        tokio::select! {
            () = slowly => {}
            _ = done.changed() => {}
        }
    }

    /// Reads at full speed until the round counter has the value `round`.
    pub(super) async fn catch_up(&mut self, round: u64) -> anyhow::Result<()> {
        self.ended.take().map_or(Ok(()), Err)?;
        let read_all = async {
            while self.round != Some(Kind::Unsigned(round)) {
                self.read().await?;
            }
            anyhow::Ok(())
        };
        timeout(wait::SOON, read_all).await.with_context(|| {
            format!(
                "{ROUND_COUNTER} is {round}, but the subscriber still has {:?}",
                self.round
            )
        })?
    }

    /// Returns the number of samples that the node skipped because this subscriber was too slow.
    pub(super) fn skipped(&self) -> u64 {
        self.skipped_before + self.skipped
    }

    async fn read(&mut self) -> anyhow::Result<()> {
        let WatchTagsResponse {
            readings,
            samples,
            skipped,
            ..
        } = self
            .stream
            .message()
            .await?
            .context("the stream has ended")?;
        let update = readings
            .into_iter()
            .map(|update| (update.tag, update.sample))
            .chain(
                samples
                    .into_iter()
                    .map(|update| (update.tag, update.sample)),
            );
        for (_, sample) in update.filter(|(tag, _)| tag == ROUND_COUNTER) {
            self.round = sample.and_then(|sample| sample.value?.kind);
        }
        self.skipped = self.skipped.max(skipped);
        Ok(())
    }
}
