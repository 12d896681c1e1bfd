//! Waits for the signal to shut down, and ignores SIGHUP.

use std::io::IsTerminal as _;
use tokio::signal::unix::{SignalKind, signal};

/// Ignores SIGHUP from now on, unless the process logs to a terminal. systemd counts an exit by
/// SIGHUP as clean, and would not restart the node. In a terminal, the signal means that the user
/// has closed it. Must be called inside a tokio runtime.
pub fn ignore_hangup() {
    // tokio keeps its handler installed after the listener is dropped.
    if !std::io::stderr().is_terminal()
        && let Err(error) = signal(SignalKind::hangup())
    {
        tracing::warn!(%error, "cannot ignore SIGHUP");
    }
}

/// Waits for SIGTERM or SIGINT.
pub async fn shutdown_signal() {
    match (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) {
        (Ok(mut terminate), Ok(mut interrupt)) => {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        }
        _ => std::future::pending().await,
    }
}
