//! Wakes one task, at once or after a delay. Waiting requests are merged into the earliest.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The next time at which a task must run.
#[derive(Debug, Default)]
pub struct Wakeup {
    due: Mutex<Option<Instant>>,
    changed: Notify,
}

impl Wakeup {
    pub(crate) fn request(&self, delay: Duration) {
        let requested = Instant::now() + delay;
        let mut due = self.due.lock();

        if due.is_none_or(|due| requested < due) {
            *due = Some(requested);
            self.changed.notify_one();
        }
    }

    /// Waits until a request is due. One without a delay needs no timer. Cancel safe.
    pub(crate) async fn wait(&self) {
        while !self.take_if_due() {
            let due = *self.due.lock();
            if let Some(due) = due {
                let _ = timeout_at(due, self.changed.notified()).await;
            } else {
                self.changed.notified().await;
            }
        }
    }

    pub(super) fn take_if_due(&self) -> bool {
        let mut due = self.due.lock();
        due.take_if(|due| *due <= Instant::now()).is_some()
    }
}
