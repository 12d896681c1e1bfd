//! Keeps a device's process until it ends, and limits what it may do near the end of the lease.

use super::PythonDriver;
use crate::clock::{Clock as _, SystemClock};
use crate::driver::{Driver as _, DriverError};
use crate::python::TokensInUse;
use crate::python::port::{Port, PortLost};
use crate::python::wire::pb;
use labkeeper_model::Name;
use labkeeper_model::site::PythonLink;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The process that runs the class, on this host or on a driver host.
#[derive(Default)]
pub(super) struct DriverProcess {
    /// `None` while no process runs.
    pub(super) port: Option<Port>,
    /// Keeps the process's token in [`TokensInUse`].
    token: Option<Arc<str>>,
    /// The description that the latest process has given of its class.
    pub(super) class: pb::from_driver::Description,
    /// Whether the class has methods that handle tag changes. Like setters, they can change the
    /// device.
    subscribes: Arc<AtomicBool>,
    /// Why the process has ended, if its supervisor must learn that.
    fault: Option<String>,
}

impl DriverProcess {
    pub(super) const fn is_running(&self) -> bool {
        self.port.is_some()
    }

    pub(super) fn port(&self) -> Result<&Port, DriverError> {
        self.port.as_ref().ok_or_else(not_running_error)
    }

    pub(super) fn port_mut(&mut self) -> Result<&mut Port, DriverError> {
        self.port.as_mut().ok_or_else(not_running_error)
    }

    /// Records the first token that the process receives, because a program keeps that one.
    pub(super) fn register_token(&mut self, tokens: &TokensInUse, device: &Name, token: &str) {
        if self.token.is_none() {
            self.token = Some(tokens.register(device, token));
        }
    }

    pub(super) fn mark_subscribing(&self) {
        self.subscribes.store(true, Ordering::Relaxed);
    }

    /// Takes the array that the latest request has returned.
    pub(super) fn take_array(&mut self) -> Option<pb::from_driver::ArrayPart> {
        self.port.as_mut()?.array.take()
    }

    /// Returns whether a response of the instrument to this process may be outstanding.
    pub(super) fn may_be_shifted(&self) -> bool {
        self.port.as_ref().is_some_and(|port| port.may_be_shifted)
    }

    /// Returns the previous value.
    pub(super) fn set_may_be_shifted(&mut self, may_be_shifted: bool) -> bool {
        self.port
            .as_mut()
            .is_some_and(|port| std::mem::replace(&mut port.may_be_shifted, may_be_shifted))
    }

    pub(super) const fn take_fault(&mut self) -> Option<String> {
        self.fault.take()
    }
}

impl PythonDriver {
    /// Returns whether the process can change the device without going through the node. It must
    /// then be killed when the lease ends.
    fn needs_kill_timer(&self) -> bool {
        !self.python.link.has_address()
            && (self.process.subscribes.load(Ordering::Relaxed)
                || self.tags.iter().any(|(_, tag)| tag.access.is_writable()))
    }

    /// Returns the latest boot-clock time at which the process may start a method that changes the
    /// device, or 0 for no limit.
    pub(super) fn begin_by(&self) -> u64 {
        if !self.needs_kill_timer() {
            return 0;
        }
        boot_ns_after(|| self.permissions.start_within())
    }

    /// Returns the function that gives a new process the boot-clock time at which it must be
    /// killed, or 0 for never.
    pub(super) fn kill_deadline(&self) -> impl Fn() -> u64 + Send + Sync + use<> {
        let link = self.python.link;
        let lease = Arc::clone(&self.options.protocols.python.lease_remaining);

        // The description, which arrives later, shows whether the class subscribes to tags.
        let needs_timer = self.needs_kill_timer();
        let subscribes = Arc::clone(&self.process.subscribes);
        move || {
            if needs_timer || (!link.has_address() && subscribes.load(Ordering::Relaxed)) {
                boot_ns_after(&*lease)
            } else {
                0
            }
        }
    }

    pub(super) fn end_process(&mut self) {
        self.process.token = None;
        if let Some(port) = self.process.port.take() {
            self.updates
                .add_undelivered(port.pushed.discard(&self.tags));
        }
    }

    /// Ends the process after its port was lost. Samples get the first line of the reason, and the
    /// supervisor gets all of it.
    pub(super) fn on_port_lost(&mut self, lost: PortLost) -> DriverError {
        self.end_process();
        self.close();

        // The network may be the cause of a driver host's silence, so that is no fault.
        let is_fault = matches!(lost, PortLost::Ended(_)) || self.python.link != PythonLink::Host;
        let (error, reason): (fn(String) -> DriverError, _) = match lost {
            PortLost::Ended(reason) => (DriverError::unreachable, reason),
            PortLost::Closed => (
                DriverError::unreachable,
                "the connection to the driver process has ended".to_owned(),
            ),
            PortLost::TimedOut(reason) => (DriverError::timeout, reason),
        };

        let error = error(reason.lines().next().unwrap_or_default().to_owned());
        self.process.fault = is_fault.then_some(reason);

        // Without a lease, its timer has ended the process.
        let access = &self.options.protocols.python;
        if self.python.link == PythonLink::None && !(access.lease_remaining)().is_zero() {
            let name = self.permissions.name.clone();
            access.crashed_programs.lock().insert(name);
        }
        error
    }
}

/// Returns the boot-clock time that is `ahead` from now. The clock is read first, so a stall in
/// between makes the result earlier, never later.
fn boot_ns_after(ahead: impl FnOnce() -> Duration) -> u64 {
    SystemClock
        .boot_ns()
        .saturating_add(ahead().as_nanos().try_into().unwrap_or(u64::MAX))
}

fn not_running_error() -> DriverError {
    DriverError::unreachable("the driver process is not running")
}
