//! Opens and closes a device, and keeps the state of its link.

use super::{OPEN_MAX, PythonDriver};
use crate::driver::{ActionStep, Driver as _, DriverError, SHUT_DOWN_TIMEOUT};
use crate::link::Link;
use crate::python::wire::{self, ToDriverKind, pb};
use crate::send_permit::SendPermit;
use labkeeper_model::BadReason;
use labkeeper_model::site::PythonLink;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The name of the request that opens a device.
pub(super) const OPEN: &str = "open()";

/// The link to the instrument, as one device uses it.
pub(super) struct Connection {
    pub(super) link: Link,
    /// The node's connection to the instrument, while this device has the turn.
    pub(super) stream: Option<TcpStream>,
    /// Whether the class's `open()` has succeeded, and the device was not closed since.
    is_open: bool,
    /// The number of consecutive calls that got no response.
    pub(super) errors: usize,
    /// Whether other devices use the same link. Closing this device then leaves `stream` open.
    pub(super) is_shared: bool,
    /// The number of timeouts since the link was last resynchronized.
    timeouts: Arc<AtomicU32>,
    pub(super) interrupter: Arc<Notify>,
}

impl Connection {
    /// Creates a closed connection. All drivers of one bus share `timeouts`, because a late
    /// response can outlast a restart.
    pub(super) const fn new(
        link: Link,
        is_shared: bool,
        timeouts: Arc<AtomicU32>,
        interrupter: Arc<Notify>,
    ) -> Self {
        Self {
            link,
            stream: None,
            is_open: false,
            errors: 0,
            is_shared,
            timeouts,
            interrupter,
        }
    }

    /// Moves this connection to the bus of `other`, by taking the parts that belong to a bus.
    pub(super) fn join_bus_of(&mut self, other: &Self) {
        self.is_shared = other.is_shared;
        self.timeouts = Arc::clone(&other.timeouts);
        self.interrupter = Arc::clone(&other.interrupter);
    }

    pub(super) const fn is_open(&self) -> bool {
        self.is_open
    }

    /// Closes the device, and the node's connection unless other devices use it.
    pub(super) fn close_device(&mut self) {
        self.is_open = false;
        if !self.is_shared {
            self.stream = None;
        }
    }

    /// Closes the device and the node's connection, even a shared one.
    pub(super) fn close_link(&mut self) {
        self.is_open = false;
        self.stream = None;
    }

    pub(super) fn timeouts(&self) -> u32 {
        self.timeouts.load(Ordering::Relaxed)
    }

    pub(super) fn set_timeouts(&self, count: u32) {
        self.timeouts.store(count, Ordering::Relaxed);
    }

    /// Records a query whose response may still arrive.
    pub(super) fn count_timeout(&self) {
        self.timeouts.fetch_add(1, Ordering::Relaxed);
    }
}

impl PythonDriver {
    /// Returns whether the node's connection is open, or the device needs none.
    pub(super) fn has_transport(&self) -> bool {
        self.connection.stream.is_some() || self.python.link != PythonLink::Tcp
    }

    /// Returns whether `close()` and `open()` give the driver a new connection.
    pub(super) fn can_reopen(&self) -> bool {
        self.python.link == PythonLink::Tcp
            || self.python.link.is_opened_by_runtime()
            || !self.process.class.lacks_open
    }

    /// Opens the device anew. Starts a process if none runs.
    pub(super) async fn reopen(&mut self) -> Result<(), DriverError> {
        self.close();
        let timeout = OPEN_MAX + self.device.timeout;

        // A program that failed to open may need a new token, which only a new process receives.
        if self.process.is_running() && self.python.link != PythonLink::None {
            self.request("close()", ToDriverKind::Close(false), timeout)
                .await?;
        } else {
            self.start()
                .await
                .inspect_err(|_| self.process.port = None)?;
        }

        (self.options.lease_check)().map_err(DriverError::unreachable)?;
        if !self.has_transport() {
            self.connection.stream = Some(self.connection.link.open().await?);
        }
        self.open().await.inspect_err(|_| self.close())?;

        self.connection.is_open = true;
        self.connection.errors = 0;
        self.action.end();
        Ok(())
    }

    async fn open(&mut self) -> Result<(), DriverError> {
        let timeout = self.python.open_time_max(self.device.timeout);
        let started = Instant::now();
        match self.request(OPEN, ToDriverKind::Open(true), timeout).await {
            // The node's link refuses to wait beyond the deadline, which looks like a silent
            // instrument.
            Err(error)
                if self.process.is_running()
                    && error.reason() == BadReason::Timeout
                    && started.elapsed() >= timeout =>
            {
                Err(DriverError::timeout(format!(
                    "open() did not finish within {timeout:?}; increase `open_timeout` if it needs longer"
                )))
            }
            response => response.map(drop),
        }
    }

    /// Runs the cleanup of a running action, and then `close()`, for as long as `permit` allows.
    pub(super) async fn close_in_order(&mut self, permit: &SendPermit) {
        let mut requests = vec![];
        if let Some(action) = self.action.end()
            && self.connection.is_open
        {
            let write = pb::to_driver::Write {
                tag: action.to_string(),
                value: None,
                is_safe: false,
            };
            let cleanup = wire::action_request(write, &ActionStep::Stop);
            requests.push(("the cleanup of an action", cleanup));
        }
        requests.push(("close()", ToDriverKind::Close(true)));

        for (operation, message) in requests {
            let Some(port) = self.process.port.as_ref().filter(|_| permit.check()) else {
                return;
            };

            port.send(message, self.begin_by());
            if !matches!(self.python.link, PythonLink::Tcp | PythonLink::None) {
                permit.mark_sent();
            }
            if let Err(error) = self
                .await_response(operation, SHUT_DOWN_TIMEOUT, permit)
                .await
            {
                tracing::warn!(device = self.path, operation, %error, "a driver failed while it was stopped");
            }
        }
    }
}
