//! Makes the client prefer a node that is ready. A node without a quorum still responds, but with
//! old values. If no node is ready, any of them is better than none.

use super::{Client, connection, is_ready};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How often the preferred node is checked. A node takes about as long to notice a lost quorum.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// After a search without a result, the next one waits for this multiple of its duration. Searches
/// thus take at most a tenth of the time at a site without a quorum.
const BACKOFF: u32 = 9;

impl Client {
    /// Checks the preferred node if that is due. If it is not ready, prefers another one that is,
    /// and returns `true`. Each of these two steps takes at most `patience`.
    pub(super) async fn switch_to_ready_node(&self, patience: Duration) -> bool {
        let began = Instant::now();
        if began < *self.next_check() {
            return false;
        }
        *self.next_check() = began + CHECK_EVERY;

        let current = self.preferred.load(Ordering::Relaxed);
        if self.endpoints.len() == 1 || self.is_node_ready(current, patience).await {
            return false;
        }

        let others = (0..self.endpoints.len()).filter(|index| *index != current);
        let mut checks: FuturesUnordered<_> = others
            .map(|index| async move { self.is_node_ready(index, patience).await.then_some(index) })
            .collect();
        while let Some(result) = checks.next().await {
            if let Some(index) = result {
                self.preferred.store(index, Ordering::Relaxed);
                return true;
            }
        }

        *self.next_check() += began.elapsed() * BACKOFF;
        false
    }

    pub(super) fn next_check(&self) -> MutexGuard<'_, Instant> {
        self.next_check
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn is_node_ready(&self, index: usize, patience: Duration) -> bool {
        let check = async {
            match connection::open(&self.endpoints[index], patience, &self.trust).await {
                Ok(channel) => is_ready(channel).await.unwrap_or(false),
                Err(_) => false,
            }
        };
        timeout(patience, check).await.unwrap_or(false)
    }
}
