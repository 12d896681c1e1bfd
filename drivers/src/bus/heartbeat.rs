//! Computes the time and the value of the next heartbeat for a device's watchdog.
//!
//! The sequence continues from the value that the device holds, so a new owner's first heartbeat
//! also changes the value. A heartbeat is an ordinary write, and passes the write guard.

use labkeeper_model::site::{DeviceSpec, TagSpec, ValueType};
use labkeeper_model::{Name, Value};
use std::time::{Duration, Instant};

/// The heartbeat of one device.
pub(super) struct Heartbeat {
    pub(super) device: usize,
    pub(super) tag: usize,
    pub(super) name: Name,
    pub(super) due: Instant,
    interval: Duration,
    spec: TagSpec,
    /// The last value that the device is known to have accepted.
    pub(super) last: Option<Value>,
}

impl Heartbeat {
    /// Returns the heartbeat of a device, if one is configured.
    pub(super) fn of(device: usize, spec: &DeviceSpec, now: Instant) -> Option<Self> {
        let heartbeat = spec.heartbeat.as_ref()?;
        let (tag, (name, spec)) = spec
            .tags
            .iter()
            .enumerate()
            .find(|(_, (name, _))| **name == heartbeat.tag)?;

        Some(Self {
            device,
            tag,
            name: name.clone(),
            due: now,
            interval: heartbeat.every,
            spec: spec.clone(),
            last: None,
        })
    }

    /// Returns the next value. `read` is the value that was last read from the tag. After the tag's
    /// maximum, the counter wraps to 0.
    pub(super) fn next(&self, read: Option<&Value>) -> Option<Value> {
        let last = self.last.as_ref().or(read);
        if self.spec.value_type == ValueType::Bool {
            return Some(Value::Bool(last != Some(&Value::Bool(true))));
        }

        let next = match last {
            Some(Value::I64(count)) => Value::I64(count.wrapping_add(1)),
            Some(Value::U64(count)) => Value::U64(count.wrapping_add(1)),
            _ => Value::U64(1),
        };

        self.spec
            .accept(&next)
            .or_else(|_| self.spec.accept(&Value::U64(0)))
            .ok()
    }

    /// Schedules the next heartbeat, whether or not this one succeeded. Missed heartbeats are
    /// skipped.
    pub(super) fn schedule_next(&mut self, now: Instant) {
        let next = self.due + self.interval;
        self.due = if next > now {
            next
        } else {
            now + self.interval
        };
    }
}
