//! Delay-based congestion control for large messages: limits the bytes in flight, so that the link
//! is fully used but its queue stays short.
//!
//! Heartbeats share the link with entries. Data that is sent faster than the link can carry queues
//! up in it, and a heartbeat behind one second of entries is effectively lost. New parts are
//! therefore sent as earlier ones are acknowledged. The round-trip time of a part, minus the
//! round-trip time on an idle link, measures the queueing delay. This module does no I/O, and the
//! caller passes in the time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The target queueing delay. It is less than half a heartbeat interval (60 ms), because the leader
/// waits for a heartbeat's response only until the next heartbeat.
const TARGET_QUEUE_DELAY: Duration = Duration::from_millis(25);
/// The initial window. Sending it takes 65 ms on a 2 Mbit/s link. On a fast link, the window
/// doubles several times within a few milliseconds.
const BYTES_INITIAL: usize = 16 * 1024;
/// The smallest window. Sending it takes 32 ms on a 2 Mbit/s link. A busy host looks like a slow
/// link, and even then this allows half a megabyte a second.
const BYTES_MIN: usize = 8 * 1024;
/// The largest window. It fills a 100 Mbit/s link with a round trip of 80 ms, or the fastest local
/// link.
const BYTES_MAX: usize = 1024 * 1024;
/// The number of parts in a full window. There are enough for the first to be acknowledged while
/// the last is being sent.
const PARTS: usize = 4;
/// Maximum size of a part. Larger parts would not be more efficient.
const PART_BYTES_MAX: usize = 64 * 1024;

/// The parts in flight, and the current limit on their total size.
#[derive(Debug)]
pub(crate) struct SendWindow {
    bytes: usize,
    /// The shortest round-trip time of a part since the link was last idle.
    min_rtt: Duration,
    in_flight: VecDeque<(usize, Instant)>,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            bytes: BYTES_INITIAL,
            min_rtt: Duration::MAX,
            in_flight: VecDeque::new(),
        }
    }
}

impl SendWindow {
    /// Returns the maximum size of the next part, or `None` if it must wait for earlier parts to be
    /// acknowledged.
    pub(crate) fn next_part_size(&self) -> Option<usize> {
        let part = (self.bytes / PARTS).min(PART_BYTES_MAX);
        let sent: usize = self.in_flight.iter().map(|(bytes, _)| bytes).sum();
        (sent + part <= self.bytes).then_some(part)
    }

    pub(crate) fn on_sent(&mut self, bytes: usize, now: Instant) {
        if self.in_flight.is_empty() {
            // The route may have changed while the link was idle.
            self.min_rtt = Duration::MAX;
        }
        self.in_flight.push_back((bytes, now));
    }

    /// Records that the oldest parts were acknowledged, and adjusts the window towards a queueing
    /// delay of [`TARGET_QUEUE_DELAY`]. The window at most doubles or halves within one round trip.
    pub(crate) fn on_acked(&mut self, parts: u32, now: Instant) {
        let acked = self.in_flight.len().min(parts as usize);
        for (bytes, at) in self.in_flight.drain(..acked) {
            let rtt = now.saturating_duration_since(at);
            self.min_rtt = self.min_rtt.min(rtt);
            let queue_delay = (rtt - self.min_rtt).min(TARGET_QUEUE_DELAY * 2);

            let percent_of_target = |part: Duration| {
                usize::try_from(part.as_micros() * 100 / TARGET_QUEUE_DELAY.as_micros())
                    .unwrap_or(0)
            };
            // A delay below the target grows the window, and one above it shrinks the window.
            let grown = self.bytes
                + bytes * percent_of_target(TARGET_QUEUE_DELAY.saturating_sub(queue_delay)) / 100;
            let shrunk =
                bytes * percent_of_target(queue_delay.saturating_sub(TARGET_QUEUE_DELAY)) / 100;
            self.bytes = grown.saturating_sub(shrunk).clamp(BYTES_MIN, BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 4 MB over a simulated link with an unbounded queue. Returns the total time, and the
    /// longest queueing delay after the first half second.
    fn send(bytes_per_s: u64, one_way_delay: Duration) -> (Duration, Duration) {
        let started = Instant::now();
        let mut now = started;
        let mut link_free_at = started;
        let mut window = SendWindow::default();
        let mut remaining = 4_000_000usize;
        let mut arrivals = VecDeque::new();
        let mut queued_max = Duration::ZERO;
        while remaining > 0 || !arrivals.is_empty() {
            if let Some(part) = window.next_part_size().filter(|_| remaining > 0) {
                let bytes = part.min(remaining);
                remaining -= bytes;
                if now > started + Duration::from_millis(500) {
                    queued_max = queued_max.max(link_free_at.saturating_duration_since(now));
                }
                link_free_at = link_free_at.max(now)
                    + Duration::from_micros(bytes as u64 * 1_000_000 / bytes_per_s);
                window.on_sent(bytes, now);
                arrivals.push_back(link_free_at + one_way_delay * 2);
            } else if let Some(next) = arrivals.pop_front() {
                now = now.max(next);
                window.on_acked(1, now);
            }
        }
        (now - started, queued_max)
    }

    #[test]
    fn link_is_fully_used_and_its_queue_stays_short() {
        for (mbit, delay_ms, queue_ms_max) in [
            (2, 1, 50),
            (10, 1, 50),
            (10, 40, 50),
            (100, 1, 50),
            (1_000, 0, 50),
        ] {
            let bytes_per_s = mbit * 125_000;
            let (elapsed, queued) = send(bytes_per_s, Duration::from_millis(delay_ms));
            let best = Duration::from_micros(4_000_000 * 1_000_000 / bytes_per_s)
                + Duration::from_millis(delay_ms * 2);
            assert!(
                queued <= Duration::from_millis(queue_ms_max),
                "{mbit} Mbit/s: {queued:?} in the queue"
            );
            // A link with high latency takes several round trips to fill.
            assert!(
                elapsed < best * 5 / 4 + Duration::from_millis(delay_ms * 20),
                "{mbit} Mbit/s over {delay_ms} ms: {elapsed:?} instead of {best:?}"
            );
        }
    }

    #[test]
    fn acks_for_unsent_parts_are_ignored() {
        let mut window = SendWindow::default();
        window.on_acked(u32::MAX, Instant::now());
        assert_eq!(window.next_part_size(), Some(BYTES_INITIAL / PARTS));
    }
}
