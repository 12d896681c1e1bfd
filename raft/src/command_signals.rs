//! Wakes the tasks that wait for a tag command when that command changes. An entry does not wake
//! all the clients that wait for long ramps.

use labkeeper_model::CommandId;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Commands share this many signals (32 kB), so a waiter needs no registration. With 1,000 waiters,
/// a change wakes about one of them needlessly. The number is prime, so that all bytes of an id
/// count.
const SIGNALS: u128 = 1_021;

pub(crate) struct CommandSignals(Vec<Notify>);

impl Default for CommandSignals {
    fn default() -> Self {
        Self((0..SIGNALS).map(|_| Notify::new()).collect())
    }
}

impl CommandSignals {
    fn signal(&self, id: CommandId) -> &Notify {
        &self.0[(u128::from_be_bytes(id.0) % SIGNALS) as usize]
    }

    /// Wakes a command's waiters. Call it during or after the change of the state.
    pub(crate) fn notify(&self, id: CommandId) {
        self.signal(id).notify_waiters();
    }

    pub(crate) fn notify_all(&self) {
        self.0.iter().for_each(Notify::notify_waiters);
    }

    /// Calls `is_done` at once and after each change of the command, until it returns true or
    /// `until` has passed.
    pub(crate) async fn wait(
        &self,
        id: CommandId,
        until: Instant,
        mut is_done: impl FnMut() -> bool,
    ) {
        loop {
            // Subscribe before the check, so that no change falls between the check and the wait.
            let changed = self.signal(id).notified();
            if is_done() || Instant::now() >= until {
                return;
            }
            let _ = timeout_at(until, changed).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const ID: CommandId = CommandId([1; 16]);
    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns the duration of a wait that needs a number of checks. `change` runs at the end of
    /// each check.
    async fn time_to_finish(mut checks: u32, change: impl Fn(&CommandSignals)) -> Duration {
        let signals = CommandSignals::default();
        let started = Instant::now();
        let is_done = || {
            checks -= 1;
            change(&signals);
            checks == 0
        };
        signals.wait(ID, started + TIMEOUT, is_done).await;
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn change_before_or_during_a_check_is_not_missed() {
        assert_eq!(time_to_finish(1, |_| {}).await, Duration::ZERO);
        assert_eq!(
            time_to_finish(2, |signals| signals.notify(ID)).await,
            Duration::ZERO
        );
        assert_eq!(
            time_to_finish(2, CommandSignals::notify_all).await,
            Duration::ZERO
        );
    }

    #[tokio::test(start_paused = true)]
    async fn another_command_does_not_wake_a_waiter() {
        assert!(time_to_finish(2, |signals| signals.notify(CommandId([2; 16]))).await >= TIMEOUT);
    }
}
