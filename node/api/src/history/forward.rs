//! Forwards history queries to a node with longer retention. A node with a small disk keeps raw
//! samples for a few days and hourly rollups for years.
//!
//! ```text
//!   client ──► any node ──has raw samples of that time, or the query was forwarded──► answers itself
//!                  └──────has only hourly rollups, and another node has samples─────► streams that node's response
//! ```

use crate::error::ApiError;
use crate::history::{History, ResolvedQuery, SEND_TIMEOUT};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_history::files::{Tier, day_of};
use labkeeper_history::placement::KeptHistory;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_host::task::spawn;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

impl History {
    /// Returns a client for another node if the query needs raw samples, that node has them, and
    /// this node has only hourly rollups of that time.
    pub(crate) async fn node_with_older_samples(
        &self,
        query: &ResolvedQuery,
    ) -> Option<HistoryServiceClient<Channel>> {
        let own_oldest_day = self.recorder.oldest_day(Tier::Samples)?;
        if query.interval_ms() >= HOUR_MS || day_of(query.from_ms) >= own_oldest_day {
            return None;
        }

        let nodes = self.tags.cluster.read(|machine| {
            machine
                .nodes()
                .iter()
                .map(|(id, node)| (*id, node.grpc.clone()))
                .collect::<Vec<_>>()
        });

        let oldest_day_of = |id| {
            let state = self.tags.peers.state(id)?;
            let kept = state
                .kept_history
                .map(KeptHistory::from)
                .unwrap_or_default();
            let has_segments = kept.keeps_all()
                || query
                    .series
                    .iter()
                    .all(|series| kept.complete.contains(series.tag.segment()));
            state.samples_from_day.filter(|_| has_segments)
        };

        let others = nodes
            .into_iter()
            .filter_map(|(id, address)| Some((oldest_day_of(id)?, address)));
        let (_, address) = others.filter(|(day, _)| *day < own_oldest_day).min()?;

        // If that node is unreachable, fall back to the local hourly rollups.
        Some(HistoryServiceClient::new(
            self.tags.cluster.channel(&address).await.ok()?,
        ))
    }
}

/// The responses of this node or of another one.
pub(super) type Responses<M> = BoxStream<'static, Result<M, ApiError>>;

/// Relays another node's response stream for as long as the client reads it.
pub(crate) fn relay_stream<M: Send + 'static>(
    upstream: Streaming<M>,
    permit: OwnedSemaphorePermit,
) -> mpsc::Receiver<Result<M, ApiError>> {
    relay(upstream.map_err(ApiError::from).boxed(), permit)
}

/// Relays responses up to the first error.
pub(super) fn relay<M: Send + 'static>(
    mut upstream: Responses<M>,
    permit: OwnedSemaphorePermit,
) -> mpsc::Receiver<Result<M, ApiError>> {
    let (out, messages) = mpsc::channel(1);
    spawn(async move {
        while let Some(message) = upstream.next().await {
            let is_error = message.is_err();
            if !send_or_abort(&out, message).await || is_error {
                break;
            }
        }
        drop(permit);
    });
    messages
}

/// Sends a response, and returns whether the stream continues. A client that has paused for too
/// long gets an error when it reads again, because it would take a plain end for a complete result.
pub(super) async fn send_or_abort<M: Send + 'static>(
    out: &mpsc::Sender<Result<M, ApiError>>,
    message: Result<M, ApiError>,
) -> bool {
    if let Ok(sent) = timeout(SEND_TIMEOUT, out.send(message)).await {
        return sent.is_ok();
    }

    let error = ApiError::new(
        ErrorCode::Overloaded,
        format!("the result is incomplete: the client did not read it for {SEND_TIMEOUT:?}"),
    );
    let out = out.clone();
    // This task holds no query slot, and ends with the client's stream.
    spawn(async move { out.send(Err(error)).await.is_ok() });
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::sync::Semaphore;

    #[tokio::test(start_paused = true)]
    async fn paused_client_frees_its_slot_and_gets_an_error() {
        let slots = Arc::new(Semaphore::new(1));
        let permit = slots.clone().try_acquire_owned().expect("a slot");
        let mut messages = relay(futures::stream::iter([Ok(1_u8), Ok(2)]).boxed(), permit);
        tokio::time::sleep(SEND_TIMEOUT * 2).await;
        assert_eq!(slots.available_permits(), 1);
        assert!(matches!(messages.recv().await, Some(Ok(1))));
        assert!(matches!(messages.recv().await, Some(Err(_))));
    }
}
