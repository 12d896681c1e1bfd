//! Read-only accessors for control locks, and the check whether a lock allows a write to a tag.

use super::lifecycle::describe_lock;
use super::{ControlLock, ControlLocks, LockLoss};
use crate::Machine;
use crate::context::Context;
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{ErrorCode, Message, Scope, TagPath, Timestamp, Value, msg};

impl ControlLocks {
    /// See [`Machine::control_locks`].
    pub(crate) fn active(&self, now: Timestamp) -> impl Iterator<Item = (&Scope, &ControlLock)> {
        self.held
            .iter()
            .filter(move |(_, lock)| lock.is_active(now))
    }

    /// See [`Machine::control_lock_of`].
    pub(crate) fn covering(
        &self,
        context: &Context,
        device: &str,
    ) -> Option<(&Scope, &ControlLock)> {
        let covering = self
            .active(context.time)
            .filter(|(scope, _)| scope.covers(&context.site, device));
        covering.min_by_key(|(_, lock)| lock.since)
    }

    /// Checks whether the control locks allow this actor to write a value that the tag has
    /// accepted. The safe value is always allowed.
    ///
    /// # Errors
    /// Returns the code and message if another user holds the lock, or if the device needs a lock
    /// and has none.
    pub(crate) fn check_write(
        &self,
        context: &Context,
        tag: &TagPath,
        value: &Value,
        actor: &str,
    ) -> Result<(), (ErrorCode, Message)> {
        let Some((device, spec)) = context.site.tag(tag) else {
            return Ok(());
        };
        if spec.is_safe(value) {
            Ok(())
        } else {
            self.check_any_write(context, tag, device, actor)
        }
    }

    /// See [`Machine::check_control_for_any_value`].
    pub(crate) fn check_any_write(
        &self,
        context: &Context,
        tag: &TagPath,
        device: &DeviceSpec,
        actor: &str,
    ) -> Result<(), (ErrorCode, Message)> {
        match self.covering(context, tag.device()) {
            Some((scope, lock)) if lock.holder != actor => {
                Err((ErrorCode::ControlTaken, describe_lock(scope, lock)))
            }
            None if device.exclusive => Err((
                ErrorCode::ControlNeeded,
                msg!(control_needed, tag, tag.device()),
            )),
            _ => Ok(()),
        }
    }
}

impl Machine {
    /// Returns the locks that are active at the site time, ordered by scope.
    pub fn control_locks(&self) -> impl Iterator<Item = (&Scope, &ControlLock)> {
        self.control_locks.active(self.time)
    }

    /// Returns, for each scope, the latest loss of a lock that was not given back.
    pub fn control_losses(&self) -> impl Iterator<Item = (&Scope, &LockLoss)> {
        self.control_locks.lost.iter()
    }

    /// Returns the lock that covers a device. There is at most one, unless the configuration has
    /// changed since the locks were taken. In that case the oldest lock counts.
    pub fn control_lock_of(&self, device: &str) -> Option<(&Scope, &ControlLock)> {
        self.control_locks.covering(&self.context(), device)
    }

    /// Checks whether the control locks allow this actor to write any value to a tag.
    ///
    /// # Errors
    /// Returns the code and message if another user holds the lock, or if the device needs a lock
    /// and has none.
    pub fn check_control_for_any_value(
        &self,
        tag: &TagPath,
        device: &DeviceSpec,
        actor: &str,
    ) -> Result<(), (ErrorCode, Message)> {
        self.control_locks
            .check_any_write(&self.context(), tag, device, actor)
    }
}
