//! A timer that wakes a bus precisely when its poll is due.
//!
//! tokio rounds a deadline up to the next millisecond, and then rounds its wait up again, so it can
//! be up to 2 ms late. A bus that polls fast also uses a kernel timer (timerfd), which wakes it
//! within about 0.1 ms. The tokio timer stays active too: tests can pause it, and it is the
//! fallback if no file descriptor is available.

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::os::fd::OwnedFd;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The longest interval that uses the kernel timer. For longer intervals, 2 ms is less than 1 %,
/// which is not worth a file descriptor.
pub(super) const FAST_POLL_MAX: Duration = Duration::from_millis(200);

/// The origin of the slots in which fast buses poll. All buses of the process use it, so that
/// several of them share each wake-up. Waking an idle process costs about as much processor time as
/// a poll.
pub(super) static SLOT_ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Reads tokio's monotonic clock, which a test can pause.
pub(super) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The timer of one bus.
pub(super) struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    #[expect(
        deprecated,
        reason = "the replacement is unsafe and needs a guarantee that `OwnedFd` gives: the descriptor stays open until it is dropped"
    )]
    pub(super) fn new(is_fast: bool) -> Self {
        let exact = || {
            let timer = timerfd_create(
                TimerfdClockId::Monotonic,
                TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
            )
            .ok()?;
            AsyncFd::with_interest(timer, Interest::READABLE).ok()
        };
        Self(is_fast.then(exact).flatten())
    }

    /// Waits until `deadline`. It may return early after a cancelled wait, so the caller must check
    /// the clock.
    pub(super) async fn until(&self, deadline: Instant) {
        let wait = deadline.saturating_duration_since(now());
        if wait.is_zero() {
            return;
        }

        tokio::select! {
            biased;
            Some(()) = self.wait_precisely(wait) => {}
            () = tokio::time::sleep_until(deadline.into()) => {}
        }
    }

    async fn wait_precisely(&self, wait: Duration) -> Option<()> {
        let timer = self.0.as_ref()?;
        let one_shot = Itimerspec {
            it_interval: Timespec::default(),
            it_value: wait.try_into().ok()?,
        };

        // Setting the timer resets its expiration count, so it need not be read.
        timerfd_settime(timer, TimerfdTimerFlags::empty(), &one_shot).ok()?;
        timer.readable().await.ok()?.clear_ready();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn kernel_timer_fires_each_time_and_never_early() {
        let timer = Timer::new(true);
        let wait = Duration::from_micros(1_500);
        for _ in 0..3 {
            let started = Instant::now();
            assert_eq!(
                tokio::time::timeout(Duration::from_secs(20), timer.wait_precisely(wait)).await,
                Ok(Some(()))
            );
            assert!(started.elapsed() >= wait);
        }
    }
}
