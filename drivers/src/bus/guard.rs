//! The write guard. The bus builds the permit of every write of a tag here, so no caller can leave
//! out a check.
//!
//! | write | lease | epoch, holds, interlocks, the caller's condition | deadline |
//! |---|---|---|---|
//! | a command, a step of a ramp, a takeover write, a heartbeat, a safe value | each send | each send | each send, if it has one |
//! | the first step of an action with its own timeout | each send | each send | its start |
//! | a later step of an action | each send | its start | none |
//! | a later step of a long setter | each send | its start; holds and interlocks also each send outside its cleanup | none |
//! | an `@on` method | each send | its start; holds and interlocks also each setter that it calls | none |
//! | the cleanup of an action or a long setter | each send | none | none |
//!
//! A refused send closes the link, and the cleanup could then not stop a motion. That is why a
//! later step is checked only at its start. The setters that a driver's own code calls are always
//! checked, by the same [`WriteRules`].

use super::handle::BusShared;
use super::options::BusOptions;
use crate::clock::Clock;
use crate::driver::{ActionStep, WriteRequest};
use crate::send_permit::{SendPermit, WriteDenied, WriteGuard};
use labkeeper_model::{LogIndex, Name, Timestamp, Value};
use std::sync::Arc;

/// The owner's conditions for writes, other than its lease. No method may block. The defaults allow
/// everything.
pub trait WriteRules: Send + Sync {
    /// Checks that this node still owns the devices under the epoch of the bus.
    fn check_owner(&self) -> Result<(), WriteDenied> {
        Ok(())
    }

    /// Checks the holds and the interlocks of a tag. For a step of a ramp, the value is its target.
    fn check_tag(&self, _device: &Name, _tag: &Name, _value: &Value) -> Result<(), WriteDenied> {
        Ok(())
    }

    /// Returns the last log entry that the owner has applied.
    fn applied(&self) -> LogIndex {
        0
    }

    /// Checks that no safe value or stop has overtaken work that began at this log entry.
    fn check_not_overtaken(
        &self,
        _device: &Name,
        _tag: &Name,
        _value: &Value,
        _began: LogIndex,
    ) -> Result<(), WriteDenied> {
        Ok(())
    }

    /// Returns why the device must not receive a write whose tag is unknown.
    fn restriction(&self, _device: &Name) -> Option<Restriction> {
        None
    }
}

/// The rules of a bus that has no site, or whose lease check refuses every write.
pub struct NoRules;

impl WriteRules for NoRules {}

/// The reason why a device must not receive a write whose tag is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// One of its interlocks has no verdict yet. This ends within the interlock's `max_age` after a
    /// takeover.
    Undecided,
    /// One of its tags is forced or held. Holds a description.
    Protected(String),
}

impl BusOptions {
    /// Checks the epoch and the lease. The lease comes last, because the check of the epoch can
    /// wait for a lock.
    pub(crate) fn check_control(&self) -> Result<(), WriteDenied> {
        let ownership = self.rules.check_owner();
        (self.lease_check)()?;
        ownership
    }

    /// Returns a permit that checks the lease before each send, and logs a send that follows the
    /// lease's end.
    pub(crate) fn lease_permit(&self, clock: Arc<dyn Clock>) -> SendPermit {
        let lease_check = Arc::clone(&self.lease_check);
        SendPermit::new(Box::new(move || lease_check()), clock)
            .under_lease(Arc::clone(&self.has_lease))
    }
}

impl BusShared {
    /// Returns the permit for a frame that writes no tag, such as a handshake or a claim.
    pub(super) fn lease_only_permit(&self) -> Arc<SendPermit> {
        Arc::new(self.options.lease_permit(Arc::clone(&self.clock)))
    }

    /// Returns the permit for a write of a tag. `condition` is the caller's own, such as that its
    /// command is still open.
    pub(super) fn write_permit(
        &self,
        (device, tag): (&Name, &Name),
        request: &WriteRequest,
        deadline: Option<Timestamp>,
        condition: WriteGuard,
    ) -> Arc<SendPermit> {
        let own_timeout = self
            .spec
            .devices
            .get(device)
            .and_then(|spec| spec.tags.get(tag)?.action.as_ref()?.timeout);

        let rules = Arc::clone(&self.options.rules);
        let device = device.clone();
        let tag = tag.clone();
        // A ramp to the safe value passes through other values, which an interlock would block. So
        // each step is judged by the target.
        let value = request.target().clone();
        let rules: WriteGuard = Box::new(move || {
            rules.check_owner()?;
            rules.check_tag(&device, &tag, &value)?;
            condition()
        });

        let permit = self.options.lease_permit(Arc::clone(&self.clock));
        // The table at the top of this file lists these cases.
        Arc::new(match request.step {
            // Such an action may run for longer than its deadline, which only limits when it
            // starts.
            Some(ActionStep::Start(_)) if own_timeout.is_some() => permit
                .for_each_send(Some(rules), None)
                .for_start(None, deadline),
            None | Some(ActionStep::Start(_)) => permit.for_each_send(Some(rules), deadline),
            Some(ActionStep::Resume) => permit.for_start(Some(rules), None),
            // A new configuration may have ended the command or the epoch. The device is released
            // only after its bus has ended (A15).
            Some(ActionStep::Stop) => permit,
        })
    }
}
