//! The inputs of an evaluation besides the reading itself: the time, other tags and setpoints. The
//! caller of the detectors provides them.

use labkeeper_model::{Moment, TagPath, Timestamp, Value};
use std::time::Duration;

/// One instant on two clocks. `time` is shown to users. Durations are measured with `moment`, whose
/// clock is monotonic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// UTC.
    pub time: Timestamp,
    /// The node's boot clock.
    pub moment: Moment,
}

/// The last write to a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct LastWrite {
    /// The value, in the tag's unit.
    pub value: Value,
    /// The time since the write.
    pub age: Duration,
}

/// How far the ramp of a tag has come.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RampPosition {
    /// The value of the last step.
    At(f64),
    /// The owner has no position, for example before the ramp's first reading.
    Unknown,
}

/// The values that an evaluation can query, in addition to the inputs of expressions.
pub trait Inputs: labkeeper_expression::Inputs {
    /// Returns the setpoint of a tag, if it has one.
    fn setpoint(&self, tag: &TagPath) -> Option<Value>;
    /// Returns the position of a tag's running or paused ramp, if it has one.
    fn ramp_position(&self, _tag: &TagPath) -> Option<RampPosition> {
        None
    }
    /// Returns the last write to a tag, if it is known and no other write to the tag is in
    /// progress.
    fn last_write(&self, tag: &TagPath) -> Option<LastWrite>;
}
