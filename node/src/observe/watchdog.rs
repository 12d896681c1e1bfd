//! Notifies systemd that the node is ready, and then sends keep-alive messages. systemd kills and
//! restarts a frozen node, so that it cannot resume with stale state. The node extends the unit's
//! timeout to suit its lease.
//!
//! The protocol is `sd_notify(3)`: datagrams to the socket in `NOTIFY_SOCKET`, with `WATCHDOG_USEC`
//! from the unit's `WatchdogSec`. Without these variables, as in a terminal or a container, nothing
//! is sent. A keep-alive message is sent only while this runtime and the consensus runtime schedule
//! tasks, and while neither the disk nor the state machine hangs.

use labkeeper_field::health::Health;
use labkeeper_supervision::{ChildError, Context};
use libsystemd::daemon::{self, NotifyState};
use libsystemd::errors::SdError;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// systemd's manual recommends two. A pause of a whole lease, which is half of the timeout, would
/// then leave no margin.
const MESSAGES_PER_TIMEOUT: u32 = 4;

/// Runs until the task is cancelled. `consensus` is the consensus runtime.
///
/// # Errors
/// Fails if systemd's socket cannot be used, or if the consensus runtime has shut down.
pub async fn run(
    consensus: Handle,
    health: &Health,
    lease: Duration,
    ctx: Context,
) -> Result<(), ChildError> {
    let has_systemd = notify(NotifyState::Ready)?;
    ctx.ready();

    let timeout =
        daemon::watchdog_enabled(false).filter(|timeout| has_systemd && !timeout.is_zero());
    let keep_alive_loop = async {
        let Some(timeout) = timeout else {
            return std::future::pending().await;
        };

        let timeout = timeout_for(lease, timeout);
        notify(NotifyState::WatchdogUsec(timeout.as_micros().try_into()?))?;

        loop {
            consensus.spawn(async {}).await?;
            if !health.is_hung() {
                notify(NotifyState::Watchdog)?;
            }
            sleep(timeout / MESSAGES_PER_TIMEOUT).await;
        }
    };

    let result = ctx
        .token()
        .run_until_cancelled(keep_alive_loop)
        .await
        .unwrap_or(Ok(()));
    notify(NotifyState::Stopping)?;
    result
}

/// Returns the watchdog's timeout. A longer `WatchdogSec` is the administrator's choice, and stays.
fn timeout_for(lease: Duration, unit_timeout: Duration) -> Duration {
    unit_timeout.max(lease * 2)
}

/// Returns whether the node runs under systemd.
fn notify(state: NotifyState) -> Result<bool, SdError> {
    // The call blocks while systemd does not read its socket.
    labkeeper_raft::run_blocking(|| daemon::notify(false, &[state]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_that_the_lease_tolerates_does_not_trip_the_watchdog() {
        let unit_timeout = Duration::from_secs(3);

        for lease in [500, 1_500, 6_000, 60_000].map(Duration::from_millis) {
            let timeout = timeout_for(lease, unit_timeout);
            let longest_silence = timeout / MESSAGES_PER_TIMEOUT + lease;

            assert!(longest_silence < timeout, "{lease:?}");
            assert!(timeout >= unit_timeout, "{lease:?}");
        }
    }
}
