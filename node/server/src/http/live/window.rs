//! Flow control for a live socket. Does no I/O.
//!
//! Bytes written to a socket wait in kernels, proxies and the browser, where newer data cannot
//! overtake them. The client therefore acknowledges what it has received, and the bytes in flight
//! are limited to what it acknowledged in the last half second. On a fast link the window doubles
//! with each round trip. On a slow link it stays constant.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How long a message may be queued behind others. This exceeds the round trip of a high-latency
/// link, so such a link is fully used.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(500);
/// The minimum window. It exceeds the 16 kB after which a client must acknowledge, and equals 0.3 s
/// at 0.6 Mbit/s.
const BYTES_MIN: u64 = 24 << 10;
/// Acknowledgements that are remembered. At 16 kB each they allow a window of 4 MB, which is two
/// snapshots of 10,000 tags.
const ACKS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct SendWindow {
    sent: u64,
    acked: u64,
    /// The time and the byte count of recent acknowledgements, newest first.
    recent_acks: VecDeque<(Instant, u64)>,
}

impl SendWindow {
    pub(super) const fn record_sent(&mut self, bytes: usize) {
        self.sent += bytes as u64;
    }

    /// Records that the client has received `acked` bytes in total.
    pub(super) fn record_ack(&mut self, acked: u64, now: Instant) {
        let acked = acked.clamp(self.acked, self.sent);
        self.recent_acks.truncate(ACKS_MAX - 1);
        self.recent_acks.push_front((now, acked - self.acked));
        self.acked = acked;
    }

    pub(super) fn has_room(&self, now: Instant) -> bool {
        let recent: u64 = self
            .recent_acks
            .iter()
            .take_while(|(at, _)| now - *at < QUEUE_DELAY_MAX)
            .map(|(_, bytes)| bytes)
            .sum();
        self.sent - self.acked < recent.max(BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates sending 20 kB parts for a minute. Returns the link utilization in percent, and the
    /// longest wait of a part in ms.
    fn simulate_link(bytes_per_ms: u64, round_trip_ms: u64) -> (u64, u64) {
        const PART: u64 = 20_000;
        let mut window = SendWindow::default();
        let start = Instant::now();
        let mut acks = VecDeque::<(u64, u64)>::new();
        let mut free_at = 0;
        let mut longest = 0;
        for ms in 0..60_000 {
            let now = start + Duration::from_millis(ms);
            if let Some((_, acked)) = acks.front().copied().filter(|(at, _)| *at <= ms) {
                acks.pop_front();
                window.record_ack(acked, now);
            }
            if window.has_room(now) {
                window.record_sent(PART as usize);
                free_at = ms.max(free_at) + PART / bytes_per_ms;
                longest = longest.max(free_at - ms);
                acks.push_back((free_at + round_trip_ms, window.sent));
            }
        }
        (100 * window.acked / (60_000 * bytes_per_ms), longest)
    }

    #[test]
    fn slow_and_high_latency_links_are_fully_used_with_short_queues() {
        for (bytes_per_ms, round_trip_ms) in [(75, 40), (500, 40), (2_500, 200)] {
            let (percent, longest_ms) = simulate_link(bytes_per_ms, round_trip_ms);
            assert!(
                percent >= 90 && longest_ms <= 800,
                "{bytes_per_ms} kB/s: {percent} %, {longest_ms} ms"
            );
        }
    }

    #[test]
    fn acknowledgements_cannot_exceed_sent_bytes_or_decrease() {
        let mut window = SendWindow::default();
        let now = Instant::now();
        window.record_sent(10);
        window.record_ack(u64::MAX, now);
        window.record_ack(0, now);
        window.record_sent(100_000);
        assert!(!window.has_room(now));
    }
}
