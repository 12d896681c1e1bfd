//! The configuration of a tag: one readable or writable quantity of a device.

use super::{AlarmSpec, ArraySpec, Done, Labels, NoValueCodes, Register, Source, TagDisplay, ValueType};
use crate::{Name, TagPath, Value};
use std::time::Duration;

/// Whether a tag is read, written or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    #[default]
    Read,
    ReadWrite,
    /// Write-only. The tag is never polled, so its value is never known.
    Write,
}

impl Access {
    /// Returns whether the tag is polled.
    #[must_use]
    pub const fn is_readable(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    /// Returns whether the tag accepts setpoints.
    #[must_use]
    pub const fn is_writable(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }
}

/// An inclusive range of setpoints or readings, in the tag's unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limits {
    pub min: f64,
    pub max: f64,
}

/// How a write is verified: `readback` must be within `tolerance` of the setpoint before `timeout` has passed.
#[derive(Clone, Debug, PartialEq)]
pub struct Verify {
    /// A readable tag of the same device, often the written tag itself.
    pub readback: Name,
    /// The largest absolute difference that counts as equal, in the tag's unit.
    pub tolerance: f64,
    /// The tolerance as a fraction of the setpoint. The larger of the two tolerances applies.
    pub relative: f64,
    /// How long the reading may take to follow.
    pub timeout: Duration,
}

/// What a new owner does with a setpoint that was written before the takeover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takeover {
    /// Adopt the device's current value and write nothing.
    #[default]
    Adopt,
    /// Write the desired value again if the device differs.
    Reassert,
    /// Write the safe value.
    Safe,
    /// Write nothing until an operator confirms.
    Hold,
}

/// Marks a tag as an action: a write triggers something that must not be repeated, such as a pulse or a start. An action has no desired
/// value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionSpec {
    /// A readable tag of the same device, which the device increments each time it performs the action. It shows whether an action was
    /// performed when its outcome was lost.
    pub probe: Option<Name>,
    /// The longest time from a write until the `probe` counter has counted it. `None` means [`Self::WITHIN_DEFAULT`].
    pub within: Option<Duration>,
    /// How long the method of a Python driver or an OPC UA server may run. `None` means the device's timeout.
    pub timeout: Option<Duration>,
    /// The parameter names of the method of a Python driver, in order.
    pub parameters: Vec<String>,
    /// Whether a request without a value is rejected. Otherwise it writes true, or 1.
    pub needs_value: bool,
}

impl ActionSpec {
    /// The default for `within`. It is longer than the stroke of a typical valve, shutter or sample changer, and equal to a command's
    /// default deadline.
    pub const WITHIN_DEFAULT: Duration = Duration::from_secs(10);

    #[must_use]
    pub fn within_or_default(&self) -> Duration {
        self.within.unwrap_or(Self::WITHIN_DEFAULT)
    }
}

/// A previous name of a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct FormerName {
    pub tag: TagPath,
    /// The factor that converts the old values to the current unit. `None` if the unit was the same, or if the old values are shown in
    /// their own unit.
    pub factor: Option<f64>,
}

/// Selects the readings that are recorded in a tag's history: each change, and an unchanged reading periodically.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Recording {
    /// The interval at which an unchanged reading is recorded.
    pub every: Duration,
    /// The smallest change that is recorded, in the tag's unit. 0 records every change.
    pub deadband: f64,
}

impl Default for Recording {
    /// Records every change, because even a small one may matter later. Records an unchanged reading once a minute, because a gap would be
    /// ambiguous.
    fn default() -> Self {
        Self { every: Duration::from_secs(60), deadband: 0.0 }
    }
}

/// The configuration of one tag.
#[derive(Clone, Debug, PartialEq)]
pub struct TagSpec {
    pub description: String,
    pub source: Source,
    pub value_type: ValueType,
    pub access: Access,
    /// The engineering unit for display ("degC", "mbar"), or empty.
    pub unit: String,
    /// The factor in `value = raw x scale + offset`. It is never zero.
    pub scale: f64,
    /// The offset in `value = raw x scale + offset`.
    pub offset: f64,
    /// The smallest change that is reported, in the tag's unit. 0 reports every reading.
    pub deadband: f64,
    /// The allowed range of setpoints.
    pub limits: Option<Limits>,
    /// How writes are verified. By default, a readable tag is verified by reading it back.
    pub verify: Option<Verify>,
    /// The action of the same device that stops a move to this setpoint.
    pub stop: Option<Name>,
    /// How the device shows that a move to this setpoint has ended.
    pub done: Option<Done>,
    pub takeover: Takeover,
    /// The safe value, in the tag's unit. It is used for `takeover = "safe"` and when a device loses its owner.
    pub safe: Option<Value>,
    /// Whether a wrong write could cause damage. If only the lease protects the device, an operator must then confirm an unplanned
    /// takeover.
    pub dangerous: bool,
    /// Whether the loss of a verified setpoint raises the device's `setpoint-lost` alarm.
    pub setpoint_alarm: bool,
    /// Whether a measurement on request needs the `operate` permission, obeys control locks and is audited.
    pub measure_needs_operate: bool,
    pub alarms: Vec<AlarmSpec>,
    /// Set if the tag is an action, whose write must not be repeated. `None` for a setpoint.
    pub action: Option<ActionSpec>,
    /// The lifetime of a selection, if commands require select-before-operate.
    pub select: Option<Duration>,
    /// Whether a second user must countersign a selection before it can be used.
    pub two_person: bool,
    /// The maximum ramp rate in units per second. `None` means that setpoints are written in one step, unless a command requests a rate.
    pub ramp_per_s: Option<f64>,
    /// Which readings are recorded. `None` disables recording.
    pub record: Option<Recording>,
    /// Previous names, newest first. The tag's history starts with the history that was recorded under these names.
    pub was: Vec<FormerName>,
    /// The poll interval. `None` means the device's interval.
    pub poll: Option<Duration>,
    /// Whether the tag is never polled, and is read only when a client measures it.
    pub on_request: bool,
    /// The age at which a value becomes stale. `None` means the device's `max_age`.
    pub max_age: Option<Duration>,
    /// Set if the tag is an array. `value_type` is then [`ArraySpec::SUMMARY_TYPE`].
    pub array: Option<ArraySpec>,
    pub labels: Labels,
    pub display: TagDisplay,
    /// The range of plausible readings. Others have the quality `uncertain:out_of_range`.
    pub valid: Option<Limits>,
    /// The raw numbers that give the quality `bad:no_value`.
    pub invalid: NoValueCodes,
}

impl Default for TagSpec {
    /// Returns the defaults of a site file. The source and the type are placeholders.
    fn default() -> Self {
        Self {
            description: String::new(),
            source: Register { table: super::Table::Input, address: 0 }.into(),
            value_type: ValueType::U16,
            access: Access::default(),
            unit: String::new(),
            scale: 1.0,
            offset: 0.0,
            deadband: 0.0,
            limits: None,
            verify: None,
            stop: None,
            done: None,
            takeover: Takeover::default(),
            safe: None,
            dangerous: false,
            setpoint_alarm: true,
            measure_needs_operate: false,
            alarms: vec![],
            action: None,
            select: None,
            two_person: false,
            ramp_per_s: None,
            record: Some(Recording::default()),
            was: vec![],
            poll: None,
            on_request: false,
            max_age: None,
            array: None,
            labels: Labels::default(),
            display: TagDisplay::default(),
            valid: None,
            invalid: NoValueCodes::Never,
        }
    }
}
