//! Passes the samples that a process pushes to the bus. It listens to the process between two
//! requests, so it also notices a missing heartbeat.

use super::PythonDriver;
use crate::driver::{DriverError, Pushed};
use crate::python::port::PortLost;
use crate::python::wire::FromDriverKind;
use std::time::Duration;
use tokio::time::timeout_at;

/// The process sends a heartbeat every second. After five missed ones, it is considered hung.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What the driver has to report besides the samples in its port.
#[derive(Default)]
pub(super) struct Updates {
    /// Bad readings that still have to be reported, for tags that are configured as pushed but that
    /// the class does not push.
    unsupported: Vec<Pushed>,
    /// The reports of samples that were still waiting when their process ended.
    undelivered: Vec<Pushed>,
    /// The next warning about dropped pushes is logged when their count exceeds this.
    dropped_warn_above: u64,
}

impl Updates {
    pub(super) fn set_unsupported(&mut self, readings: Vec<Pushed>) {
        self.unsupported = readings;
    }

    pub(super) fn add_undelivered(&mut self, reports: Vec<Pushed>) {
        self.undelivered.extend(reports);
    }

    pub(super) fn take_undelivered(&mut self) -> Vec<Pushed> {
        std::mem::take(&mut self.undelivered)
    }

    /// Warns each time the count has doubled, so that a fast driver does not fill the log.
    fn warn_of_dropped(&mut self, device: &str, dropped: u64) {
        if dropped > self.dropped_warn_above {
            self.dropped_warn_above = dropped.saturating_mul(2);
            tracing::warn!(
                device,
                dropped,
                "a driver pushes samples too fast; older samples were dropped"
            );
        }
    }
}

impl PythonDriver {
    /// Waits until the process has pushed samples, or has asked for an event.
    pub(super) async fn wait_for_updates(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let lost = loop {
            let port = self.process.port_mut()?;
            self.updates.warn_of_dropped(&self.path, port.dropped);

            // A backlog can consist of tags that are not configured. The bus must not wait for
            // further samples then.
            let had_backlog = !port.pushed.is_empty();
            let (mut updates, credit) = port.pushed.take(&self.tags);
            port.return_credit(credit);
            updates.append(&mut self.updates.unsupported);
            if !updates.is_empty() || port.has_event || port.has_due_setter || had_backlog {
                return Ok(updates);
            }

            match timeout_at(port.last_received_at + SILENCE_MAX, port.next()).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(FromDriverKind::Ask(ask)))) => {
                    port.send(self.permissions.answer(ask, None), 0)
                }
                Ok(Ok(Some(_))) => {
                    break PortLost::Ended("the driver process sent an unexpected response".into());
                }
                Ok(Err(lost)) => break lost,
                Err(_) => {
                    break PortLost::TimedOut(format!(
                        "the driver process sent no heartbeat for {SILENCE_MAX:?}"
                    ));
                }
            }
        };

        Err(self.on_port_lost(lost))
    }
}
