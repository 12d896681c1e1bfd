//! Exchanges one request with a device's process, and decides what its failure closes.

use super::connection::OPEN;
use super::{ERRORS_MAX, PythonDriver};
use crate::clock::SystemClock;
use crate::driver::{Driver as _, DriverError};
use crate::python::call::{GRACE, PendingCall};
use crate::python::port::PortLost;
use crate::python::wire::{FromDriverKind, ToDriverKind, pb};
use crate::send_permit::SendPermit;
use labkeeper_model::BadReason;
use labkeeper_model::site::PythonLink;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl PythonDriver {
    /// Sends a request and waits for its response. The bytes that the driver sends to the
    /// instrument during this request need only the lease check.
    pub(super) async fn request(
        &mut self,
        operation: &str,
        message: ToDriverKind,
        timeout: Duration,
    ) -> Result<FromDriverKind, DriverError> {
        self.process.port()?.send(message, 0);
        self.await_response(
            operation,
            timeout,
            &self.options.lease_permit(Arc::new(SystemClock)),
        )
        .await
    }

    pub(super) async fn await_response(
        &mut self,
        operation: &str,
        timeout: Duration,
        permit: &SendPermit,
    ) -> Result<FromDriverKind, DriverError> {
        let port = self.process.port_mut()?;
        let permissions = &self.permissions;
        let deadline = Instant::now() + timeout;
        let response = PendingCall {
            port,
            stream: &mut self.connection.stream,
            permit,
            permissions,
            deadline,
            interrupter: &self.connection.interrupter,
        }
        .response()
        .await;

        // These describe the request that has ended, and must not apply to the next one.
        self.permissions.making_safe = None;
        self.permissions.action_began = None;
        self.permissions.refuses_sends = false;
        self.permissions.runs_setter = false;

        let key = if operation == OPEN {
            "open_timeout"
        } else {
            "timeout"
        };
        let hung = || {
            PortLost::TimedOut(format!(
                "{operation} hung for {:?}; increase `{key}` if it needs that long",
                timeout + GRACE
            ))
        };

        let error = match response.unwrap_or_else(|| Err(hung())) {
            Ok(FromDriverKind::Failure(failure)) => failure.into(),
            Ok(message) => return Ok(message),
            Err(lost) => self.on_port_lost(lost),
        };

        if error.reason() == BadReason::Timeout {
            self.connection.count_timeout();
        }
        Err(error)
    }

    /// Extracts the result of a getter or setter, and closes the connection after too many
    /// consecutive errors.
    pub(super) fn finish_call(
        &mut self,
        response: Result<FromDriverKind, DriverError>,
    ) -> Result<pb::Value, DriverError> {
        let error = match response {
            Ok(FromDriverKind::Done(value)) => {
                self.connection.errors = 0;
                return Ok(value);
            }
            Ok(_) => self.on_port_lost(PortLost::Ended(
                "the driver process sent an unexpected response".into(),
            )),
            Err(error) if error.device_responded() => return Err(error),
            Err(error) => error,
        };

        self.process.set_may_be_shifted(true);
        self.connection.errors += 1;
        let errors_max = match self.python.link {
            PythonLink::None => usize::MAX,
            _ if error.reason() == BadReason::Timeout && self.can_reopen() => 1,
            PythonLink::Tcp | PythonLink::Visa | PythonLink::Serial => 1,
            PythonLink::Own | PythonLink::Host => ERRORS_MAX,
        };

        if self.connection.errors >= errors_max {
            self.close();
        }
        Err(error)
    }
}
