//! Tracks whether this node lacks data that other nodes may have, and triggers a file comparison
//! with them.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Shared between the code that detects missing data and the task that fetches files.
#[derive(Debug, Default)]
pub(crate) struct MissingData {
    detected: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// More missing data was detected after the current comparison started, so its result is
    /// outdated.
    is_new: bool,
    /// No other node has data that this node lacks.
    is_complete: bool,
}

impl MissingData {
    /// Reports that data is missing.
    pub(crate) fn report(&self) {
        *self.state.lock() = State {
            is_new: true,
            is_complete: false,
        };
        self.detected.notify_one();
    }

    /// Waits until data is reported missing. The caller must then compare files with the other
    /// nodes.
    pub(crate) async fn wait(&self) {
        self.detected.notified().await;
        self.state.lock().is_new = false;
    }

    /// Stores the result of a comparison. `is_complete` means that all nodes were reached and none
    /// has data that this node lacks. Returns `false` if more missing data was detected in the
    /// meantime, so that the comparison must be repeated.
    pub(crate) fn finish_comparison(&self, is_complete: bool) -> bool {
        let mut state = self.state.lock();
        state.is_complete = is_complete && !state.is_new;
        !state.is_new
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.state.lock().is_complete
    }
}

#[cfg(test)]
#[path = "missing_tests.rs"]
mod tests;
