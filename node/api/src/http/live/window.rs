//! How much may be on its way to a page. Pure.
//!
//! What was written to a socket waits in kernels, proxies and the browser, where nothing newer can overtake it. So a page says how much it has
//! taken, and no more is sent ahead than it took in the last half second: a fast link doubles that with each round trip, a thin one keeps it.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How long a message may wait behind others: more than the round trip of a far link, which is then used in full.
const QUEUE_MAX: Duration = Duration::from_millis(500);
/// What may always be on its way: more than the 16 kB after which a page must speak, and 0.3 s of 0.6 Mbit/s.
const BYTES_MIN: u64 = 24 << 10;
/// Words of the page that are remembered: 16 kB each make a window of 4 MB, which is two snapshots of 10,000 tags.
const WORDS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Window {
    sent: u64,
    taken: u64,
    /// When the page took how many bytes, newest first.
    lately: VecDeque<(Instant, u64)>,
}

impl Window {
    pub(super) const fn send(&mut self, bytes: usize) {
        self.sent += bytes as u64;
    }

    /// The page has taken so many bytes in all.
    pub(super) fn take(&mut self, taken: u64, now: Instant) {
        let taken = taken.clamp(self.taken, self.sent);
        self.lately.truncate(WORDS_MAX - 1);
        self.lately.push_front((now, taken - self.taken));
        self.taken = taken;
    }

    pub(super) fn has_room(&self, now: Instant) -> bool {
        let lately: u64 = self.lately.iter().take_while(|(at, _)| now - *at < QUEUE_MAX).map(|(_, bytes)| bytes).sum();
        self.sent - self.taken < lately.max(BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends parts of 20 kB for a minute; the share of the link that was used, and the longest wait of a part in ms.
    fn played(bytes_per_ms: u64, round_trip_ms: u64) -> (u64, u64) {
        const PART: u64 = 20_000;
        let (mut window, began) = (Window::default(), Instant::now());
        let (mut words, mut free_at, mut longest) = (VecDeque::<(u64, u64)>::new(), 0, 0);
        for ms in 0..60_000 {
            let now = began + Duration::from_millis(ms);
            if let Some((_, taken)) = words.front().copied().filter(|(at, _)| *at <= ms) {
                words.pop_front();
                window.take(taken, now);
            }
            if window.has_room(now) {
                window.send(PART as usize);
                free_at = ms.max(free_at) + PART / bytes_per_ms;
                longest = longest.max(free_at - ms);
                words.push_back((free_at + round_trip_ms, window.sent));
            }
        }
        (100 * window.taken / (60_000 * bytes_per_ms), longest)
    }

    #[test]
    fn thin_and_far_links_are_used_in_full_and_nothing_waits_long() {
        for (bytes_per_ms, round_trip_ms) in [(75, 40), (500, 40), (2_500, 200)] {
            let (percent, longest_ms) = played(bytes_per_ms, round_trip_ms);
            assert!(percent >= 90 && longest_ms <= 800, "{bytes_per_ms} kB/s: {percent} %, {longest_ms} ms");
        }
    }

    #[test]
    fn a_page_cannot_take_what_was_not_sent_nor_give_it_back() {
        let (mut window, now) = (Window::default(), Instant::now());
        window.send(10);
        window.take(u64::MAX, now);
        window.take(0, now);
        window.send(100_000);
        assert!(!window.has_room(now));
    }
}
