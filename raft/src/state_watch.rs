//! Wakes a reconciliation loop when the replicated state has changed, at a limited rate.
//!
//! After a quiet period the loop wakes immediately. While entries stream in, it wakes every few
//! milliseconds. A node has about six such loops, and a busy site applies thousands of entries a
//! second. Waking them for each entry would use more CPU on a small host than consensus does.

use labkeeper_model::LogIndex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::sync::watch::error::RecvError;
use tokio::time::{Instant, sleep_until};

/// Minimum interval between wake-ups. The shortest lease interval is 200 ms, and users react more
/// slowly still.
const WAKE_INTERVAL_MIN: Duration = Duration::from_millis(5);

/// One loop's subscription to state changes.
pub struct StateWatch {
    applied: watch::Receiver<LogIndex>,
    not_before: Instant,
}

impl StateWatch {
    pub(crate) fn new(applied: watch::Receiver<LogIndex>) -> Self {
        Self {
            applied,
            not_before: Instant::now(),
        }
    }

    /// Waits for a change that the caller's last read cannot have seen. This is not cancel-safe:
    /// after a cancelled wait, the caller must read the state before it waits again.
    pub async fn changed(&mut self) -> Result<(), RecvError> {
        self.applied.changed().await?;
        sleep_until(self.not_before).await;
        // The caller's next read also sees the changes that were made during the sleep.
        self.applied.mark_unchanged();
        self.not_before = Instant::now() + WAKE_INTERVAL_MIN;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wakeups_are_rate_limited_and_the_last_change_is_seen() {
        let (applied, receiver) = watch::channel(0);
        let mut state_watch = StateWatch::new(receiver.clone());
        let started = Instant::now();
        let writing = std::thread::spawn(move || {
            for index in 1..=1_000 {
                applied.send_replace(index);
                std::thread::sleep(Duration::from_micros(50));
            }
        });
        let mut wakeups = 0;
        let mut seen = 0;
        while state_watch.changed().await.is_ok() {
            wakeups += 1;
            seen = *receiver.borrow();
        }
        writing.join().expect("no panic");
        let wakeups_max = started.elapsed().as_millis() / WAKE_INTERVAL_MIN.as_millis() + 2;
        assert_eq!(seen, 1_000);
        assert!(
            wakeups <= wakeups_max,
            "{wakeups} wake-ups, expected at most {wakeups_max}"
        );
    }
}
