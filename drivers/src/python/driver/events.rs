//! Runs the work that a process asks for: the steps of long setters, and `@on` methods.

use super::PythonDriver;
use crate::bus::Restriction;
use crate::clock::SystemClock;
use crate::driver::DriverError;
use crate::python::port::Port;
use crate::python::wire::ToDriverKind;
use crate::send_permit::SendPermit;
use labkeeper_model::site::PythonLink;
use std::sync::Arc;

/// The work of the latest event request.
#[derive(Default)]
pub(super) struct Events {
    is_setter_due: bool,
    is_change_waiting: bool,
    /// Whether tag changes wait, because the runtime cannot check the writes of its methods.
    are_paused: bool,
}

impl Events {
    /// Takes the work that the process has announced. Returns whether there is any.
    pub(super) fn take_request(&mut self, port: &mut Port) -> bool {
        self.is_setter_due = std::mem::take(&mut port.has_due_setter);
        self.is_change_waiting = std::mem::take(&mut port.has_event);
        self.is_setter_due || self.is_change_waiting
    }

    pub(super) const fn are_paused(&self) -> bool {
        self.are_paused
    }
}

impl PythonDriver {
    pub(super) async fn run_requested_work(&mut self) -> Result<(), DriverError> {
        self.resynchronize(None).await?;
        if self.events.is_setter_due {
            self.resume_setter().await?;
        }
        if self.events.is_change_waiting {
            self.handle_change().await?;
        }
        Ok(())
    }

    /// Runs one step of a long setter. The process asks the write guard about its tag and value
    /// before the step and before each send.
    async fn resume_setter(&mut self) -> Result<(), DriverError> {
        let Some(permit) = self.step_permit() else {
            return Ok(());
        };

        self.process
            .port()?
            .send(ToDriverKind::ResumeSetter(true), self.begin_by());
        self.permissions.runs_setter = true;
        let response = self
            .await_response("a step of a long setter", self.device.timeout, &permit)
            .await;
        self.finish_call(response).map(drop)
    }

    /// Runs the `@on` method of a tag change, unless a restriction makes it wait.
    async fn handle_change(&mut self) -> Result<(), DriverError> {
        let restriction = self.permissions.restriction();
        let is_unguarded = !self.process.class.is_guarded
            && matches!(restriction, Some(Restriction::Protected(_)));
        // On the node's link, the method can run, because the node can refuse its sends.
        self.events.are_paused =
            is_unguarded && matches!(self.python.link, PythonLink::Own | PythonLink::Host);
        self.process.port_mut()?.has_refused_send &= is_unguarded;

        let message = match restriction {
            None => ToDriverKind::HandleEvent(true),
            Some(Restriction::Protected(reason)) if self.process.class.is_guarded => {
                ToDriverKind::HandleRestrictedEvent(reason)
            }
            Some(Restriction::Protected(_)) if !self.events.are_paused => {
                ToDriverKind::HandleEvent(true)
            }
            // The change keeps waiting, and the process announces it again with each heartbeat.
            Some(_) => return Ok(()),
        };

        let Some(permit) = self.step_permit() else {
            return Ok(());
        };
        self.process.port()?.send(message, self.begin_by());

        self.permissions.refuses_sends = is_unguarded;
        let response = self
            .await_response("an @on method", self.device.timeout, &permit)
            .await;
        self.finish_call(response).map(drop)
    }

    /// Returns the permit for a step of a long setter or for an `@on` method. Without control, they
    /// wait for the end of their bus.
    ///
    /// As for an action, the epoch is checked only at the start, because a refused send closes the
    /// link that a cleanup needs.
    fn step_permit(&self) -> Option<SendPermit> {
        self.options.check_control().ok()?;
        Some(self.options.lease_permit(Arc::new(SystemClock)))
    }
}
