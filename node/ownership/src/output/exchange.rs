//! What a controller exchanges with the task that performs its I/O.

use super::OutputSpec;
use crate::Moment;
use crate::arrival::Motion;
use crate::job::Event;
use crate::ramp::RampControl;
use crate::ramp_job::RampReport;
use crate::safe_write::OutputState;
use labkeeper_model::{Sample, TagPath, Timestamp, Value};
use std::time::Duration;

/// The next I/O for a demand.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// How long to wait first.
    pub delay: Duration,
    pub operation: Operation,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Nothing follows the delay.
    Wait,
    /// Wait for the next evaluation of the interlocks. Demands continue in the order in which they
    /// began to wait, which keeps the order of a trip.
    Watch,
    /// Take the [`PositionReadings`].
    ReadPosition,
    /// Read the `done` tag and then the readback, each within the time limit.
    ReadEvidence(Option<Duration>),
    Write(Value),
    /// Send the output's stop action. With `confirms`, also ask the driver whether it is at rest.
    Stop {
        confirms: bool,
    },
    /// Pause the command's work with an alarm, for this reason.
    Pause(String),
    End,
}

impl Operation {
    pub(super) fn after(self, delay: Duration) -> Request {
        Request {
            delay,
            operation: self,
        }
    }
}

impl From<Operation> for Request {
    fn from(operation: Operation) -> Self {
        operation.after(Duration::ZERO)
    }
}

/// The result of a [`Request`].
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Waited,
    Position(PositionReadings),
    Evidence(Motion, Result<Sample, String>),
    Write(Event),
    /// Only an intermediary, such as an MQTT broker, has accepted the write.
    Forwarded,
    Stop(Result<(), String>),
    /// The work cannot be paused. Holds the reason for the pause.
    NotPaused(String),
}

impl Response {
    /// Returns whether the device was busy, or could not be reached or read.
    pub fn is_failed_attempt(&self) -> bool {
        match self {
            Self::Write(Event::NotSent(_) | Event::Busy(_)) | Self::Evidence(_, Err(_)) => true,
            Self::Position(readings) => {
                matches!(readings.own, Some(Err(_))) || matches!(readings.separate, Some(Err(_)))
            }
            _ => false,
        }
    }
}

/// The readings that precede a step of a ramp.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PositionReadings {
    /// The reading of [`super::OutputSpec::separate_reading`], if there is one.
    pub separate: Option<Result<Sample, String>>,
    /// The tag's own reading, unless it is write-only.
    pub own: Option<Result<Sample, String>>,
    /// What the `done` tag says. It is read last, and only together with a separate reading.
    pub motion: Motion,
}

impl PositionReadings {
    /// Returns the reading without which the position is unknown.
    pub(super) fn essential(&self, spec: &OutputSpec) -> Result<Sample, String> {
        let reading = match spec.separate_position() {
            Some(_) => &self.separate,
            None => &self.own,
        };
        reading
            .clone()
            .unwrap_or_else(|| Err("no tag to read back".into()))
    }
}

/// What the bus knows about an output just before it sends a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct LatestReadings {
    /// The current value of [`Facts::interruptions`].
    pub interruptions: u64,
    /// The latest good readings of the tag and of its separate position.
    pub own: Option<f64>,
    pub position: Option<f64>,
}

/// Progress that the source of a demand passes on.
#[derive(Clone, Debug, PartialEq)]
pub enum Report {
    /// The state of a command or of its ramp has changed.
    Progress(RampReport),
    /// The device has accepted the safe value or the stop of a forcing.
    Forced,
    /// An attempt to force the output has failed.
    NotForced(String),
}

/// Whether a command's work waits after an outage (ADR 0062).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Suspension {
    #[default]
    None,
    /// The suspension of some work is being committed.
    Requested,
    Checking,
    /// The work waits for a user, who may resume it from any value.
    Paused,
}

impl Suspension {
    /// The reason in the error of a command that has waited until its deadline.
    pub const REASON: &str = "it relies on a device that is faulty or has not been checked yet; \
        see the alarms and `labkeeper outage`";
}

/// What the owner knows when a demand takes its next step.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub now: Moment,
    /// The site time.
    pub time: Timestamp,
    /// The number of moments at which the device may have restarted.
    pub interruptions: u64,
    /// Whether the demand must not write at present, as under the hold after a restore.
    pub is_held: bool,

    // For a requested move:
    /// The command's deadline, which moves with a correction of the site time.
    pub deadline: Option<Timestamp>,
    /// How much later the command may start, because it has waited behind an action.
    pub deadline_extension: Duration,
    pub control: RampControl,
    pub suspension: Suspension,
    /// Whether a ramp continues by itself after a restart of its device.
    pub resumes_unattended: bool,
    /// Why a tripped interlock blocks the target.
    pub blocked: Option<String>,
    /// Why the command must end instead of being sent.
    pub cancellation: Option<String>,
    /// A safe action that waits until this command is confirmed or has ended.
    pub delayed_safe_action: Option<TagPath>,

    // For a long setter:
    /// Whether a run or a restore relies on the command, and can be paused for it.
    pub has_waiting_sender: bool,
    /// How long the setter may stay interrupted, and still be called again without a user.
    pub repeat_within: Duration,

    // For a forced move:
    /// The latest readings.
    pub readings: OutputState,
    /// The latest reading of [`OutputSpec::separate_position`].
    pub position: Option<Sample>,
    /// The latest reading of [`OutputSpec::separate_reading`] for the safe value.
    pub effect: Option<Sample>,
    /// What the latest reading of the `done` tag says.
    pub done: Motion,
    /// Whether the device has been read under this ownership.
    pub is_read: bool,
    /// Whether the bus polls, which it does not while it is restarting or quarantined.
    pub is_polled: bool,
    /// Whether the stop action would also stop another output on its way to its safe value.
    pub stops_safe_move: bool,
}
