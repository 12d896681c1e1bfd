//! Calls a setter, or runs one step of an action.
//!
//! ```text
//!   build the message ─► check the permit and send ─► answer the process's questions ─► classify the outcome
//! ```

use super::PythonDriver;
use crate::bus::Restriction;
use crate::driver::{ActionStep, Delivery, DriverError, NotSentReason, WriteError, WriteRequest};
use crate::python::permission::UNGUARDED;
use crate::python::wire::{self, FromDriverKind, ToDriverKind, pb};
use crate::send_permit::SendPermit;
use labkeeper_model::site::PythonLink;
use std::time::Duration;
use tokio::time::Instant;

impl PythonDriver {
    pub(super) async fn write_tag(
        &mut self,
        request: &WriteRequest,
        permit: &SendPermit,
    ) -> Result<Delivery, WriteError> {
        let timeout = self.write_timeout(request);
        let message = self
            .write_message(request)
            .map_err(|reason| WriteError::NotSent(NotSentReason::Unencodable(reason)))?;
        self.check_unguarded_step(request)?;

        self.send_write(message, permit)?;
        self.prepare_permissions(request);

        // A runtime that asks first changes nothing until it has its permission.
        let asks_first = self.process.class.is_guarded && self.python.link != PythonLink::Tcp;
        if self.python.link == PythonLink::Tcp {
            permit.mark_started();
        } else if !asks_first {
            permit.mark_sent();
        }

        let result = self.await_delivery(request, timeout, permit).await;
        classify(result, permit, asks_first)
    }

    /// Returns how long a setter or a step of an action may take.
    fn write_timeout(&mut self, request: &WriteRequest) -> Duration {
        let (_, tag) = &self.tags[request.tag];
        let Some(timeout) = tag.action.as_ref().and_then(|action| action.timeout) else {
            return self.device.timeout;
        };

        self.action
            .time_step(request.step.as_ref(), timeout, self.device.timeout)
    }

    /// Returns the message for the process, or the reason why its class cannot perform the write.
    fn write_message(&self, request: &WriteRequest) -> Result<ToDriverKind, String> {
        let class = &self.process.class;
        let (name, tag) = &self.tags[request.tag];
        let write = pb::to_driver::Write {
            tag: name.to_string(),
            value: Some(wire::value(&request.value)),
            is_safe: tag.is_safe(request.target()),
        };

        let (message, missing) = match (&tag.action, &request.step) {
            (Some(_), Some(step)) if class.runs_steps => (
                wire::action_request(write, step),
                self.missing_member(name, "action", &class.run),
            ),
            (Some(_), Some(ActionStep::Start(start))) if !start.arguments.is_empty() => {
                let reason = "the driver's runtime does not support named arguments; reinstall the driver with this version's package";
                (ToDriverKind::Run(write), Some(reason.to_owned()))
            }
            (Some(_), _) => (
                ToDriverKind::Run(write),
                self.missing_member(name, "action", &class.run),
            ),
            (None, _) => (
                ToDriverKind::Write(write),
                self.missing_member(name, "setter", &class.written),
            ),
        };

        match missing {
            Some(reason) => Err(reason),
            None => Ok(message),
        }
    }

    /// Refuses to continue an action beside a forced or held tag, if the runtime cannot check the
    /// action's writes. Its cleanup may still run.
    fn check_unguarded_step(&self, request: &WriteRequest) -> Result<(), WriteError> {
        if !self.process.class.is_guarded
            && request.step == Some(ActionStep::Resume)
            && matches!(
                self.permissions.restriction(),
                Some(Restriction::Protected(_))
            )
        {
            return Err(WriteError::NotSent(NotSentReason::Guard(
                UNGUARDED.to_owned(),
            )));
        }
        Ok(())
    }

    /// Passes the message to the process if the permit allows that. It is not async, so no await
    /// lies between the check and the send.
    fn send_write(&mut self, message: ToDriverKind, permit: &SendPermit) -> Result<(), WriteError> {
        let begin_by = self.begin_by();
        let port = self
            .process
            .port_mut()
            .map_err(|error| WriteError::NotSent(error.into()))?;
        if !permit.check() {
            return Err(refusal_error(permit));
        }

        let written_at = Instant::now().into_std();
        port.send(message, begin_by);
        port.pushed.mark_overtaken(written_at);
        Ok(())
    }

    /// Describes the write to the permissions, which answer the process's questions during it.
    fn prepare_permissions(&mut self, request: &WriteRequest) {
        let (name, tag) = &self.tags[request.tag];
        let is_stop = tag.stop_value().as_ref() == Some(&request.value)
            && self
                .tags
                .iter()
                .any(|(_, tag)| tag.stop.as_ref() == Some(name));
        self.permissions.making_safe =
            (is_stop || tag.is_safe(request.target())).then(|| name.clone());

        if tag.action.is_none() {
            self.permissions.runs_setter = true;
            self.permissions
                .last_writes
                .insert(name.clone(), request.clone());
        }

        if matches!(request.step, Some(ActionStep::Start(_))) {
            self.action.begin_at(self.options.rules.applied());
        }
        self.permissions.action_began = request.step.is_some().then_some(self.action.began());
    }

    async fn await_delivery(
        &mut self,
        request: &WriteRequest,
        timeout: Duration,
        permit: &SendPermit,
    ) -> Result<Delivery, DriverError> {
        let name = self.tags[request.tag].0.clone();
        let (response, delivery) = match self.await_response(name.as_str(), timeout, permit).await {
            Ok(FromDriverKind::Action(reply)) => (
                Ok(FromDriverKind::Done(pb::Value::default())),
                Delivery::Step(reply.into()),
            ),
            response => (response, Delivery::Confirmed),
        };
        if request.step.is_some() {
            self.action.record_step(name, &delivery);
        }

        self.finish_call(response)?;
        Ok(delivery)
    }
}

/// Decides how far a write has come. A refusal by the guard takes precedence over the result of the
/// method.
fn classify(
    result: Result<Delivery, DriverError>,
    permit: &SendPermit,
    asks_first: bool,
) -> Result<Delivery, WriteError> {
    match (result, permit.refusal()) {
        (_, Some(_)) if !permit.was_sent() => Err(refusal_error(permit)),
        (_, Some(reason)) => Err(WriteError::MayHaveReached(DriverError::unreachable(
            format!("the write was only partly sent: {reason}"),
        ))),
        (Err(error), None) if asks_first && !permit.was_sent() && !error.device_responded() => {
            Err(WriteError::NotSent(error.into()))
        }
        (Err(error), None) => Err(WriteError::after_sending(error)),
        (Ok(delivery), None) => {
            // A setter may store its value without sending anything.
            if !permit.was_sent() {
                permit.mark_stored();
            }
            Ok(delivery)
        }
    }
}

fn refusal_error(permit: &SendPermit) -> WriteError {
    let reason = permit.refusal().unwrap_or_default();
    WriteError::NotSent(NotSentReason::Guard(reason.to_owned()))
}
