//! Lets only a few driver processes start at a time. A hundred that import their libraries together
//! would take the processor from the node's leases, and all would be ready last.
//!
//! Each priority has its own turns, so no start waits for one of a lower priority. No start begins
//! while one of a higher priority waits.

use labkeeper_host::task::spawn;
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;

/// The longest turn. It covers the import of PyMeasure with pandas from a cold disk. A driver that
/// computes without end, or whose disk hangs, delays the others by no more than this.
const TURN_MAX: Duration = Duration::from_secs(5);

/// The order in which waiting processes start. The launcher's protocol has these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPriority {
    /// The device has an input or an output of an interlock.
    Interlock = 0,
    /// The device has a safe value, a stop or a heartbeat.
    SafeValue = 1,
    Ordinary = 2,
}

const PRIORITIES: usize = StartPriority::ALL.len();

impl StartPriority {
    /// Indexed by their numbers.
    pub(in crate::python) const ALL: [Self; 3] = [Self::Interlock, Self::SafeValue, Self::Ordinary];
}

/// Both fields are indexed by the priority's number.
pub(super) struct StartQueue {
    turns: [Arc<Semaphore>; PRIORITIES],
    waiting: watch::Sender<[usize; PRIORITIES]>,
}

/// The right to start one process. It ends when this is dropped, or after [`TURN_MAX`].
pub(super) struct Turn {
    _is_running: oneshot::Sender<()>,
}

/// Counts one waiting start, even if its caller gives up.
struct Waiting<'q> {
    queue: &'q StartQueue,
    rank: usize,
}

impl<'q> Waiting<'q> {
    fn new(queue: &'q StartQueue, rank: usize) -> Self {
        queue.waiting.send_modify(|counts| counts[rank] += 1);
        Self { queue, rank }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.queue
            .waiting
            .send_modify(|counts| counts[self.rank] -= 1);
    }
}

impl StartQueue {
    /// Allows one start for each processor. More would not finish sooner.
    pub(super) fn for_this_host() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, NonZero::get))
    }

    fn new(turns: usize) -> Self {
        Self {
            turns: std::array::from_fn(|_| Arc::new(Semaphore::new(turns))),
            waiting: watch::Sender::new([0; PRIORITIES]),
        }
    }

    /// Starts of one priority get their turns in the order of their requests. Cancel safe.
    pub(super) async fn wait_for_turn(&self, priority: StartPriority) -> Turn {
        let rank = priority as usize;
        let _waiting = Waiting::new(self, rank);

        // The semaphores and the channel are never closed, so neither wait fails.
        let permit = Arc::clone(&self.turns[rank]).acquire_owned().await;
        let is_first =
            |counts: &[usize; PRIORITIES]| counts[..rank].iter().all(|count| *count == 0);
        let _ = self.waiting.subscribe().wait_for(is_first).await;

        let (_is_running, ended) = oneshot::channel();
        spawn(async move {
            let _ = timeout(TURN_MAX, ended).await;
            drop(permit);
        });
        Turn { _is_running }
    }
}

impl Turn {
    /// Keeps the turn while the process is starting.
    pub(super) async fn end_after(self, start: impl Future<Output = ()>) {
        let _ = timeout(TURN_MAX, start).await;
    }
}

#[cfg(test)]
mod tests {
    use super::StartPriority::{Interlock, Ordinary, SafeValue};
    use super::*;
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    /// Requests all starts at once, and returns the second in which each begins.
    async fn begin_times(turns: usize, starts: &[(StartPriority, u64)]) -> Vec<u64> {
        let queue = &StartQueue::new(turns);
        let requested_at = Instant::now();

        join_all(starts.iter().map(|&(priority, seconds)| async move {
            let turn = queue.wait_for_turn(priority).await;
            let begin = requested_at.elapsed().as_secs();
            sleep(Duration::from_secs(seconds)).await;
            drop(turn);
            begin
        }))
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn few_processes_start_at_a_time() {
        assert_eq!(begin_times(2, &[(Ordinary, 1); 5]).await, [0, 0, 1, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn devices_of_interlocks_overtake_the_others() {
        let [other, protective] = [(Ordinary, 1), (Interlock, 2)];
        let starts = [other, other, protective, protective, protective];
        assert_eq!(begin_times(1, &starts).await, [0, 4, 0, 2, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn devices_with_safe_values_come_second() {
        let starts = [
            (Interlock, 1),
            (Interlock, 1),
            (Ordinary, 1),
            (SafeValue, 1),
            (SafeValue, 1),
        ];
        let times = begin_times(1, &starts).await;
        assert_eq!(times, [0, 1, 2, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn start_that_never_ends_loses_its_turn() {
        let starts = [(Ordinary, 1_000), (Ordinary, 1)];
        assert_eq!(begin_times(1, &starts).await, [0, TURN_MAX.as_secs()]);
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_request_blocks_nobody() {
        let queue = StartQueue::new(1);
        let _running = queue.wait_for_turn(Interlock).await;
        let abandoned = timeout(Duration::from_secs(1), queue.wait_for_turn(Interlock));
        assert!(abandoned.await.is_err());

        let ordinary = timeout(Duration::ZERO, queue.wait_for_turn(Ordinary));
        assert!(ordinary.await.is_ok());
    }
}
