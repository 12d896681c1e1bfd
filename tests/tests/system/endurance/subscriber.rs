//! Somebody who subscribes to every tag at one node, and reads far less than there is.

use super::CALENDAR;
use crate::watchers::connect;
use anyhow::Context as _;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{WatchTagsRequest, WatchTagsResponse};
use labkeeper_tests::{Node, wait};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Streaming;

/// Twenty messages are due in this time.
const READ_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Subscriber {
    stream: Streaming<WatchTagsResponse>,
    /// Which of the node's lives serves it.
    process: u32,
    /// Why the stream has ended.
    ended: Option<anyhow::Error>,
    date: Option<Kind>,
    skipped: u64,
    /// In the node's earlier lives.
    skipped_before: u64,
}

impl Subscriber {
    pub(super) async fn at(node: &mut Node) -> anyhow::Result<Self> {
        let stream = TagServiceClient::new(connect(node).await?).watch_tags(WatchTagsRequest::default()).await?.into_inner();
        Ok(Self { stream, process: node.process()?.id(), ended: None, date: None, skipped: 0, skipped_before: 0 })
    }

    /// Subscribes anew if the node was started anew: nothing else may end a stream.
    pub(super) async fn follow(&mut self, node: &mut Node) -> anyhow::Result<()> {
        if node.process()?.id() != self.process {
            *self = Self { skipped_before: self.skipped(), ..Self::at(node).await? };
        }
        Ok(())
    }

    /// Reads slowly until the day is done.
    pub(super) async fn dawdle(&mut self, mut done: watch::Receiver<bool>) {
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

    /// Reads on until the calendar shows this.
    pub(super) async fn catch_up(&mut self, date: u64) -> anyhow::Result<()> {
        self.ended.take().map_or(Ok(()), Err)?;
        let hastily = async {
            while self.date != Some(Kind::Unsigned(date)) {
                self.read().await?;
            }
            anyhow::Ok(())
        };
        timeout(wait::SOON, hastily).await.with_context(|| format!("{CALENDAR} is {date}, and stays {:?}", self.date))?
    }

    /// Samples that it was too slow to see, as its node says.
    pub(super) fn skipped(&self) -> u64 {
        self.skipped_before + self.skipped
    }

    async fn read(&mut self) -> anyhow::Result<()> {
        let WatchTagsResponse { readings, samples, skipped, .. } = self.stream.message().await?.context("the stream has ended")?;
        let told = readings.into_iter().map(|told| (told.tag, told.sample)).chain(samples.into_iter().map(|told| (told.tag, told.sample)));
        for (_, sample) in told.filter(|(tag, _)| tag == CALENDAR) {
            self.date = sample.and_then(|sample| sample.value?.kind);
        }
        self.skipped = self.skipped.max(skipped);
        Ok(())
    }
}
