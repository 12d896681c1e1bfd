//! Notifies systemd that the node is ready, and then sends a keep-alive message at half the
//! watchdog interval. systemd kills and restarts a frozen node, so that it cannot resume with stale
//! state.
//!
//! The protocol is `sd_notify(3)`: datagrams to the socket in `NOTIFY_SOCKET`, with `WATCHDOG_USEC`
//! from the unit's `WatchdogSec`. Without these variables, as in a terminal or a container, nothing
//! is sent. A keep-alive message is sent only while this runtime and the consensus runtime schedule
//! tasks, and while neither the disk nor the state machine hangs.

use labkeeper_field::health::Health;
use labkeeper_supervision::{ChildError, Context};
use libsystemd::daemon::{self, NotifyState};
use libsystemd::errors::SdError;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// Runs until the task is cancelled. `consensus` is the consensus runtime.
///
/// # Errors
/// Fails if systemd's socket cannot be used, or if the consensus runtime has shut down.
pub async fn run(consensus: Handle, health: &Health, ctx: Context) -> Result<(), ChildError> {
    let has_systemd = notify(NotifyState::Ready)?;
    ctx.ready();
    let timeout =
        daemon::watchdog_enabled(false).filter(|timeout| has_systemd && !timeout.is_zero());
    let keep_alive_loop = async {
        let Some(timeout) = timeout else {
            return std::future::pending().await;
        };
        loop {
            consensus.spawn(async {}).await?;
            if !health.is_hung() {
                notify(NotifyState::Watchdog)?;
            }
            // systemd's manual recommends this period.
            sleep(timeout / 2).await;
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

/// Returns whether the node runs under systemd.
fn notify(state: NotifyState) -> Result<bool, SdError> {
    // The call blocks while systemd does not read its socket.
    labkeeper_raft::run_blocking(|| daemon::notify(false, &[state]))
}
