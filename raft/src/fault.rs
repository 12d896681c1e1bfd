//! Records the fatal fault that stops consensus on this node. Only the first fault is kept. The
//! process reports it and exits, and the next process recovers from the data that actually reached
//! the disk.

use crate::error::is_disk_full;
use labkeeper_disk::descriptors::is_shortage;
use labkeeper_model::ErrorCode;
use std::{fmt, io};
use tokio::sync::watch;

/// Why consensus has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// For example, a full disk or an internal error.
    pub code: ErrorCode,
    pub message: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

/// Holds the first reported fault. Clones share it.
#[derive(Clone)]
pub(crate) struct Faults(watch::Sender<Option<Fault>>);

impl Default for Faults {
    fn default() -> Self {
        Self(watch::channel(None).0)
    }
}

impl Faults {
    pub(crate) fn report(&self, code: ErrorCode, message: impl Into<String>) {
        let message = message.into();
        self.0.send_if_modified(|fault| {
            if fault.is_some() {
                return false;
            }

            tracing::error!(%code, %message, "fatal consensus error on this node");
            *fault = Some(Fault { code, message });
            true
        });
    }

    pub(crate) fn report_io(&self, context: &str, error: &io::Error) {
        let code = match error {
            _ if is_disk_full(error) => ErrorCode::DiskFull,
            _ if is_shortage(error) => ErrorCode::TooManyOpenFiles,
            _ => ErrorCode::DataDirUnusable,
        };
        self.report(code, format!("{context}: {error}"));
    }

    pub(crate) fn current(&self) -> Option<Fault> {
        self.0.borrow().clone()
    }

    /// Waits for the first fault.
    pub(crate) async fn first(&self) -> Fault {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(fault) = changes.borrow_and_update().clone() {
                return fault;
            }
            if changes.changed().await.is_err() {
                // All senders are gone without having reported a fault, so none can follow.
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptor_exhaustion_is_not_reported_as_a_data_directory_error() {
        let faults = Faults::default();
        faults.report_io(
            "the log cannot be written",
            &rustix::io::Errno::MFILE.into(),
        );
        assert_eq!(
            faults.current().map(|fault| fault.code),
            Some(ErrorCode::TooManyOpenFiles)
        );
    }
}
