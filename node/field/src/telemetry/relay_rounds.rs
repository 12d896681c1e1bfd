//! Collects and encodes this node's samples once for all relay streams. The caller passes in the
//! time.
//!
//! ```text
//!   a stream asks for samples ──► it starts a new round, if one is due
//!       it has sent the previous round ...... it gets the shared bytes of this round
//!       it is new, or has missed a round .... it gets its own batch, with the tags that have changed since
//! ```
//!
//! Only the latest round is kept. A slow stream therefore delays no other, and needs no queue (A8).

use super::filter::Filter;
use super::latest::{LatestSamples, RelayBatch};
use super::relay::FLUSH_INTERVAL;
use super::relay_encoding::EncodedBatch;
use super::subscription::Subscription;
use labkeeper_model::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The shortest time between two rounds with urgent changes. It is half of the 10 ms in which a
/// trip should cross nodes, and limits a noisy input to 200 messages per second.
const URGENT_INTERVAL: Duration = Duration::from_millis(5);

/// How far one stream has come.
#[derive(Debug, Default)]
pub(super) struct Position {
    /// The last round that it has sent; 0 for a new stream.
    pub(super) round: u64,
    /// The number of the first change that it has not sent.
    pub(super) next_change: Option<u64>,
}

#[derive(Debug)]
pub(super) struct RelayRounds {
    origin: NodeId,
    /// The tags that have changed since the latest round.
    pub(super) pending: Arc<Subscription>,
    /// Signals each new round.
    pub(super) signal: watch::Sender<()>,
    /// The earliest time of the next regular round.
    pub(super) due: Instant,
    /// The earliest time of the next round if an urgent input has changed.
    pub(super) urgent_due: Instant,
    /// The number of the latest round, counted from 1.
    round: u64,
    /// The number of the first change in the latest round.
    first_change: Option<u64>,
    batch: RelayBatch,
    /// The shared bytes of `batch`. The first stream that needs them encodes them.
    encoded: Option<Arc<EncodedBatch>>,
    /// The last round that included each tag, indexed by tag id; 0 if none did.
    last_rounds: Vec<u64>,
}

impl RelayRounds {
    pub(super) fn new(latest: &LatestSamples, origin: NodeId, now: Instant) -> Self {
        Self {
            origin,
            pending: latest.subscribe(Filter::by_origin(origin)),
            signal: watch::channel(()).0,
            due: now,
            urgent_due: now,
            round: 0,
            first_change: None,
            batch: RelayBatch::default(),
            encoded: None,
            last_rounds: vec![],
        }
    }

    /// Returns the samples that a stream has not sent yet, and advances its position.
    pub(super) fn read(
        &mut self,
        latest: &LatestSamples,
        position: &mut Position,
        now: Instant,
    ) -> Arc<EncodedBatch> {
        let has_urgent_change = *latest.urgent_end.borrow() > self.batch.next_change;
        let is_urgent = has_urgent_change && now >= self.urgent_due;
        if is_urgent {
            self.urgent_due = now + URGENT_INTERVAL;
        }
        if is_urgent || now >= self.due {
            self.start_round(latest);
            self.due = now + FLUSH_INTERVAL;
        }

        let sent = self.changes_already_sent(position);
        let batch = &self.batch;
        let encoded = match sent {
            Some(0) => Arc::clone(
                self.encoded
                    .get_or_insert_with(|| Arc::new(EncodedBatch::new(batch, 0))),
            ),
            Some(sent) => Arc::new(EncodedBatch::new(batch, sent)),
            None => Arc::new(EncodedBatch::new(&self.catch_up(latest, position), 0)),
        };

        *position = Position {
            round: self.round,
            next_change: Some(encoded.next_change),
        };
        encoded
    }

    fn start_round(&mut self, latest: &LatestSamples) {
        self.first_change = (self.round > 0).then_some(self.batch.next_change);
        self.batch = latest.read_for_relay(self.first_change, || self.pending.take());
        self.encoded = None;
        self.round += 1;

        for (id, _) in &self.batch.samples {
            let index = *id as usize;
            if self.last_rounds.len() <= index {
                self.last_rounds.resize(index + 1, 0);
            }
            self.last_rounds[index] = self.round;
        }

        self.signal.send_replace(());
    }

    /// Returns how many changes of the latest round a stream has already sent while it caught up.
    /// Returns `None` if the round does not continue the stream.
    fn changes_already_sent(&self, position: &Position) -> Option<usize> {
        let next_change = position.next_change?;
        let first_change = self.first_change?;
        let sent = usize::try_from(next_change.checked_sub(first_change)?).ok()?;

        let has_sent_previous_round = position.round + 1 == self.round;
        // If changes were discarded, the round's samples do not start with its first change.
        let can_skip_sent = sent == 0 || self.batch.missed.is_empty();
        (has_sent_previous_round && can_skip_sent).then_some(sent)
    }

    /// Builds a batch for one stream, with the tags that have changed since its last round.
    fn catch_up(&self, latest: &LatestSamples, position: &Position) -> RelayBatch {
        let ids: Vec<u32> = (0_u32..)
            .zip(&self.last_rounds)
            .filter(|(_, round)| **round > position.round)
            .map(|(id, _)| id)
            .collect();
        let mut batch = latest.read_for_relay(position.next_change, || ids);

        // Another node may have taken a tag over since its last round.
        batch
            .samples
            .retain(|(_, measured)| measured.origin == self.origin);
        batch
    }
}

#[cfg(test)]
#[path = "relay_rounds_tests.rs"]
mod tests;
