//! Batches notifications that occur close together. For example, thirty devices behind a failed
//! switch cause one mail.
//!
//! ```text
//!   first message --opens a batch--> quiet for QUIET_PERIOD, or DELAY_MAX has passed --> one send --> all callers get the result
//!   later messages ---join it---^
//! ```
//!
//! The batcher is independent of the channel and the recipients. All callers are tasks of the same
//! worker, so if the one that opened a batch is cancelled, the others are too.

use super::message::Message;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A batch is sent once no message has been added for this long. The devices behind one switch fail
/// within a few seconds of each other, because each has its own poll interval and timeout.
const QUIET_PERIOD: Duration = Duration::from_secs(5);
/// The longest delay of the first message in a batch. Half a minute is an acceptable delay for
/// mail.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The open batches, keyed by destination `K`. `R` is the result of sending a batch.
pub(super) struct MessageBatcher<K, R> {
    batches: Mutex<BTreeMap<K, MessageBatch<R>>>,
}

struct MessageBatch<R> {
    messages: Vec<Message>,
    last_added: Instant,
    outcome: watch::Sender<Option<R>>,
}

impl<K, R> Default for MessageBatcher<K, R> {
    fn default() -> Self {
        Self {
            batches: Mutex::default(),
        }
    }
}

impl<K: Ord + Clone, R: Clone> MessageBatcher<K, R> {
    /// Adds a message to the batch for `to`, and returns the result of sending that batch. Only the
    /// first caller's `send` is used.
    pub(super) async fn send_batched<F: Future<Output = R>>(
        &self,
        to: K,
        message: Message,
        send: impl FnOnce(Vec<Message>) -> F,
    ) -> R {
        let (is_first, mut outcome) = self.join(to.clone(), message);
        if !is_first {
            if let Ok(outcome) = outcome.wait_for(Option::is_some).await
                && let Some(outcome) = outcome.clone()
            {
                return outcome;
            }
            // The task that sends the batch was cancelled, and this task is about to be.
            return std::future::pending().await;
        }

        let started = Instant::now();
        while let Some(deadline) = self
            .send_deadline(&to, started)
            .filter(|deadline| *deadline > Instant::now())
        {
            sleep_until(deadline).await;
        }

        let batch = self.lock_batches().remove(&to);
        let (messages, outcome_sender) = batch.map_or_else(
            || (vec![], None),
            |batch| (batch.messages, Some(batch.outcome)),
        );

        let outcome = send(messages).await;
        if let Some(outcome_sender) = outcome_sender {
            outcome_sender.send_replace(Some(outcome.clone()));
        }
        outcome
    }

    /// Returns the time at which a batch opened at `started` is sent, unless another message is
    /// added.
    fn send_deadline(&self, to: &K, started: Instant) -> Option<Instant> {
        self.lock_batches()
            .get(to)
            .map(|batch| (batch.last_added + QUIET_PERIOD).min(started + DELAY_MAX))
    }

    fn join(&self, to: K, message: Message) -> (bool, watch::Receiver<Option<R>>) {
        let mut batches = self.lock_batches();
        let now = Instant::now();
        let batch = batches.entry(to).or_insert_with(|| MessageBatch {
            messages: vec![],
            last_added: now,
            outcome: watch::Sender::new(None),
        });
        batch.messages.push(message);
        batch.last_added = now;
        (batch.messages.len() == 1, batch.outcome.subscribe())
    }

    fn lock_batches(&self) -> MutexGuard<'_, BTreeMap<K, MessageBatch<R>>> {
        self.batches.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::tests::message;
    use super::*;
    use std::sync::Arc;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    /// Submits a message at each of these times, in milliseconds. Returns each message's batch size
    /// and send time, in seconds.
    async fn run_batcher(at: &[u64]) -> Vec<(usize, u64)> {
        let batcher = Arc::new(MessageBatcher::default());
        let started = Instant::now();
        let mut tasks = JoinSet::new();
        for at in at.iter().copied() {
            let batcher = Arc::clone(&batcher);
            tasks.spawn(async move {
                sleep(Duration::from_millis(at)).await;
                let send = |messages: Vec<Message>| async move {
                    (messages.len(), started.elapsed().as_secs())
                };
                batcher.send_batched("ops", message(), send).await
            });
        }
        let mut sent = tasks.join_all().await;
        sent.sort_by_key(|(_, at)| *at);
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn messages_close_in_time_are_sent_as_one_batch() {
        assert_eq!(run_batcher(&[0, 1_000, 4_000]).await, [(3, 9); 3]);
        assert_eq!(run_batcher(&[0, 6_000]).await, [(1, 5), (1, 11)]);
        let every_two_seconds: Vec<u64> = (0..20).map(|n| n * 2_100).collect();
        let batches = run_batcher(&every_two_seconds).await;
        assert_eq!(
            (batches[0], batches[19]),
            ((15, 30), (5, 44)),
            "no message waits longer than 30 s"
        );
    }
}
