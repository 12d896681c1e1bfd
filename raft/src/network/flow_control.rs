//! Flow control and stall detection for one outgoing stream. The task that sends and the task that
//! reads responses share this state: whether the peer supports parts, the data in flight, and the
//! outstanding responses.
//!
//! A stream fails when it makes no progress for a while, never because the whole transfer takes
//! long. Acknowledged parts count as progress. Nodes of version 0.1 accept only unsplit messages
//! and send nothing before the response, so their timeout grows with the message size.

use crate::network::window::SendWindow;
use labkeeper_model::time::max_transfer_time;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Maximum total size of the unsplit messages that await a response. This size holds 300 commands,
/// and takes 50 ms on a 10 Mbit/s link. Without this limit, catching up a node that has missed a
/// million small entries would saturate the link just as one large entry would.
const OUTSTANDING_BYTES_MAX: usize = 64 * 1024;

/// Shared by the sender and the response reader of one stream.
#[derive(Clone, Default)]
pub(crate) struct FlowControl(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    progress: Notify,
}

#[derive(Default)]
struct State {
    /// `None` until the other node's response headers have arrived.
    supports_parts: Option<bool>,
    window: SendWindow,
    /// The size of each message that awaits a response. It is 0 for a message that was sent in
    /// parts, because [`SendWindow`] counts those.
    outstanding: VecDeque<usize>,
    /// The start of the stall timer: when a response became outstanding, or when the peer last sent
    /// anything.
    last_progress: Option<Instant>,
}

impl State {
    fn outstanding_bytes(&self) -> usize {
        self.outstanding.iter().sum()
    }
}

impl FlowControl {
    /// Records whether the other node supports parts.
    pub(crate) fn set_supports_parts(&self, supports_parts: bool) {
        self.0.state.lock().supports_parts = Some(supports_parts);
        self.0.progress.notify_one();
    }

    /// Waits until it is known whether the other node supports parts, and returns that.
    pub(crate) async fn supports_parts(&self) -> bool {
        self.wait_until(|state| state.supports_parts).await
    }

    /// Waits until the link has capacity, and returns the maximum size of the next part.
    pub(crate) async fn next_part_size(&self) -> usize {
        self.wait_until(|state| state.window.next_part_size()).await
    }

    pub(crate) fn on_part_sent(&self, bytes: usize) {
        self.0
            .state
            .lock()
            .window
            .on_sent(bytes, Instant::now().into_std());
    }

    pub(crate) fn on_parts_acked(&self, parts: u32) {
        let mut state = self.0.state.lock();
        let now = Instant::now();
        state.window.on_acked(parts, now.into_std());
        state.last_progress = Some(now);
        drop(state);
        self.0.progress.notify_one();
    }

    /// Waits until an unsplit message of this size may be sent.
    pub(crate) async fn wait_for_capacity(&self, bytes: usize) {
        self.wait_until(|state| {
            // A message that exceeds the limit is sent alone.
            let outstanding = state.outstanding_bytes();
            let has_capacity = outstanding == 0 || outstanding + bytes <= OUTSTANDING_BYTES_MAX;
            has_capacity.then_some(())
        })
        .await;
    }

    /// Records that a request was sent and awaits a response.
    pub(crate) fn on_request_sent(&self, unsplit_bytes: usize) {
        let mut state = self.0.state.lock();
        if state.outstanding.is_empty() {
            state.last_progress = Some(Instant::now());
        }
        state.outstanding.push_back(unsplit_bytes);
    }

    pub(crate) fn on_response(&self) {
        let mut state = self.0.state.lock();
        state.outstanding.pop_front();
        state.last_progress = Some(Instant::now());
        drop(state);
        self.0.progress.notify_one();
    }

    /// Returns the time until the stream counts as stalled, or `None` if it already does. The timer
    /// runs only while a response is outstanding.
    pub(crate) fn remaining_timeout(&self, base_timeout: Duration) -> Option<Duration> {
        let state = self.0.state.lock();
        let timeout = if state.supports_parts == Some(true) {
            base_timeout
        } else {
            base_timeout + max_transfer_time(state.outstanding_bytes())
        };

        let time_without_progress = match state.last_progress {
            Some(last_progress) if !state.outstanding.is_empty() => last_progress.elapsed(),
            _ => Duration::ZERO,
        };
        timeout
            .checked_sub(time_without_progress)
            .filter(|remaining| !remaining.is_zero())
    }

    /// Waits until `condition` returns a value. Only the sender calls this, so there is at most one
    /// waiter.
    async fn wait_until<T>(&self, condition: impl Fn(&State) -> Option<T>) -> T {
        loop {
            // The lock is released at the end of this statement, before the wait.
            let result = condition(&self.0.state.lock());
            match result {
                Some(value) => return value,
                None => self.0.progress.notified().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE_TIMEOUT: Duration = Duration::from_millis(200);

    #[tokio::test(start_paused = true)]
    async fn stall_timer_runs_only_while_a_response_is_outstanding() {
        let flow = FlowControl::default();
        flow.set_supports_parts(true);
        tokio::time::advance(BASE_TIMEOUT).await;
        assert_eq!(
            flow.remaining_timeout(BASE_TIMEOUT),
            Some(BASE_TIMEOUT),
            "no request is outstanding"
        );
        flow.on_request_sent(0);
        assert!(
            flow.remaining_timeout(BASE_TIMEOUT).is_some(),
            "the request was just sent"
        );
        tokio::time::advance(BASE_TIMEOUT).await;
        assert_eq!(flow.remaining_timeout(BASE_TIMEOUT), None);
        flow.on_parts_acked(1);
        assert!(
            flow.remaining_timeout(BASE_TIMEOUT).is_some(),
            "an acknowledged part counts as progress"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_grows_with_message_size_for_peers_without_acks() {
        let flow = FlowControl::default();
        flow.set_supports_parts(false);
        flow.on_request_sent(1_000_000);
        tokio::time::advance(BASE_TIMEOUT).await;
        assert!(
            flow.remaining_timeout(BASE_TIMEOUT)
                .is_some_and(|left| left > Duration::from_secs(7))
        );
        flow.on_response();
        assert_eq!(flow.remaining_timeout(BASE_TIMEOUT), Some(BASE_TIMEOUT));
    }
}
