//! Answers a driver process that asks whether a write may start. Does no I/O.
//!
//! The answer is a duration, which the process counts from before its question. It therefore also
//! holds on a driver host, whose clock the node does not know.

use super::wire::{self, ToDriverKind, pb};
use crate::bus::{BusOptions, Restriction};
use crate::driver::WriteRequest;
use crate::send_permit::SendPermit;
use labkeeper_model::site::{DeviceSpec, Fencing};
use labkeeper_model::{LogIndex, Name, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// A permission is shortened by this fraction, because the clock of a driver host may run slower.
/// It is twice the default `drift_ppm`.
const DRIFT_DIVISOR: u32 = 50;
/// Why the `@on` methods and long actions of a runtime before version 0.4 are restricted.
pub(super) const UNGUARDED: &str = "a tag is forced or held, and this driver's runtime cannot check its writes; install it again with this version";

/// Applies the write guard to the writes of one driver process.
pub(super) struct Permissions {
    pub(super) name: Name,
    pub(super) device: DeviceSpec,
    pub(super) options: BusOptions,
    /// The tag of the current request, if that is a stop, a safe value or a step towards one.
    pub(super) making_safe: Option<Name>,
    /// Whether the current request must not send, because of [`UNGUARDED`].
    pub(super) refuses_sends: bool,
    /// The log entry at which the action began, if the current request is one of its steps.
    pub(super) action_began: Option<LogIndex>,
    /// The node's latest write of each tag. A long setter asks about it again at each of its steps.
    pub(super) last_writes: BTreeMap<Name, WriteRequest>,
    /// Whether the current request starts or continues a setter.
    pub(super) runs_setter: bool,
}

impl Permissions {
    /// Returns the response to a question. `permit` belongs to the request that is running, if
    /// there is one.
    pub(super) fn answer(
        &self,
        ask: pb::from_driver::Ask,
        permit: Option<&SendPermit>,
    ) -> ToDriverKind {
        let validity = ask
            .write
            .as_ref()
            .filter(|_| ask.is_assignment)
            .map_or(Ok(()), |write| self.check_assignment(write));

        ToDriverKind::Permission(
            match validity
                .and_then(|()| self.decide(ask.write, permit.filter(|_| !ask.is_background)))
            {
                Ok(valid) => {
                    let valid_ns = (valid - valid / DRIFT_DIVISOR)
                        .as_nanos()
                        .try_into()
                        .unwrap_or(u64::MAX);
                    pb::to_driver::Permission {
                        refusal: String::new(),
                        valid_ns,
                    }
                }
                Err(refusal) => pb::to_driver::Permission {
                    refusal,
                    valid_ns: 0,
                },
            },
        )
    }

    pub(super) fn restriction(&self) -> Option<Restriction> {
        self.options.rules.restriction(&self.name)
    }

    /// Returns the time within which a write must start, so that the lease outlasts it. A driver
    /// host orders the writes of two owners, so its `effect` does not count.
    pub(super) fn start_within(&self) -> Duration {
        let effect = self
            .device
            .effect
            .filter(|_| !matches!(self.device.fencing, Fencing::Gate { .. }));
        let lease = (self.options.protocols.python.lease_remaining)();
        self.device
            .timeout
            .min(lease.saturating_sub(effect.unwrap_or(self.options.write_timeout)))
    }

    fn decide(
        &self,
        write: Option<pb::to_driver::Write>,
        permit: Option<&SendPermit>,
    ) -> Result<Duration, String> {
        let is_requested = write.is_none();
        // Only a method that is running can call another one.
        if let Some(permit) = permit.filter(|_| !is_requested) {
            permit.mark_started();
        }

        let is_safe = write.map_or(Ok(false), |write| {
            self.check_tag(write, permit.and(self.making_safe.as_ref()))
        })?;

        match permit {
            None => self.options.check_control()?,
            // A method can still switch its output off after its own command was refused.
            Some(_) if is_safe => (self.options.lease_check)()?,
            Some(permit) if !permit.check() => {
                return Err(permit.refusal().unwrap_or_default().to_owned());
            }
            Some(permit) => {
                let time_left = permit.time_left();
                if is_requested {
                    permit.mark_sent();
                }
                return Ok(self.start_within().min(time_left));
            }
        }

        Ok(self.start_within())
    }

    /// Checks that the site will accept a value as a setpoint.
    fn check_assignment(&self, write: &pb::to_driver::Write) -> Result<(), String> {
        let spec = self
            .device
            .tags
            .get(write.tag.as_str())
            .ok_or("the tag is not configured; add it with `labkeeper driver tags`")?;
        let value = write
            .value
            .clone()
            .and_then(wire::model_value)
            .ok_or("the value is not a finite number")?;

        spec.accept(&value)
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Checks a write that the driver's own code makes. Returns whether it leads to the tag's safe
    /// value.
    fn check_tag(
        &self,
        write: pb::to_driver::Write,
        making_safe: Option<&Name>,
    ) -> Result<bool, String> {
        let Some((tag, spec)) = self.device.tags.get_key_value(write.tag.as_str()) else {
            return Ok(false);
        };

        // A safe value or a stop may need other settings, such as a manual mode. It must not undo
        // another safe value. A stop may also set its own setpoint to the current position.
        if making_safe.is_some() && (spec.safe.is_none() || spec.stop.as_ref() == making_safe) {
            return Ok(false);
        }

        // NaN equals no safe value.
        let value = write
            .value
            .and_then(wire::model_value)
            .and_then(|value| spec.accept_step(&value).ok())
            .unwrap_or(Value::F64(f64::NAN));
        let target = self.target_of(tag, &value);

        self.options.rules.check_tag(&self.name, tag, target)?;
        if let Some(began) = self.action_began {
            self.options
                .rules
                .check_not_overtaken(&self.name, tag, target, began)?;
        }
        Ok(spec.is_safe(target))
    }

    /// Returns the value by which rules judge a write. The process knows nothing of ramps, so a
    /// step is recognized by its value. An action or an `@on` method cannot pass as one.
    fn target_of<'a>(&'a self, tag: &Name, value: &'a Value) -> &'a Value {
        match self.last_writes.get(tag) {
            Some(write) if self.runs_setter && write.value == *value => write.target(),
            _ => value,
        }
    }
}
