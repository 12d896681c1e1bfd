//! Adapts the replicated state for the alarm detectors, and converts their reports for the state
//! machine.

use crate::output::Controllers;
use crate::telemetry::inputs::TagInputs;
use labkeeper_detect::{
    ConditionLevel, Inputs, LastWrite, Now, PendingReport, RampPosition, RecordedCondition,
    SEVERITY_INNER,
};
use labkeeper_expression::Input;
use labkeeper_host::clock;
use labkeeper_machine::alarms::ConditionReport;
use labkeeper_machine::{FeatureLevel, Machine, RampState};
use labkeeper_model::site::Takeover;
use labkeeper_model::{AlarmId, AlarmReport, CommandState, Moment, TagPath, Timestamp, Value};
use labkeeper_raft::Cluster;
use std::sync::Arc;
use std::time::Duration;

/// The time in which a new owner starts the ramps of its takeover policies. It is twice the
/// duration of a takeover.
const POLICY_START_MAX: Duration = Duration::from_secs(5);

/// Returns the current time on both clocks.
pub(super) fn now() -> Now {
    Now {
        time: clock::now(),
        moment: clock::boot(),
    }
}

/// Returns an alarm's condition as recorded in the replicated state.
pub(super) fn recorded(machine: &Machine, alarm: &AlarmId) -> RecordedCondition {
    let Some(alarm) = machine.alarm(alarm) else {
        return RecordedCondition::default();
    };

    let reported = alarm.reported();
    RecordedCondition {
        level: reported.active.map_or(ConditionLevel::Clear, |severity| {
            ConditionLevel::Active(severity.max(SEVERITY_INNER))
        }),
        before_delay: alarm
            .condition
            .severity_before_delay()
            .map(ConditionLevel::from_severity),
        merges_up_to: ConditionLevel::from_severity(alarm.merged_severity()),
        is_bad: reported.bad,
        is_suppressed: reported.suppressed,
        reported_at: alarm.last_report_at,
    }
}

/// Converts the detectors' reports for the state machine. Below feature level 5, only the state
/// machine's own timer ends a delay.
pub(super) fn to_condition_reports(
    pending: &[PendingReport],
    level: FeatureLevel,
) -> Vec<ConditionReport> {
    pending
        .iter()
        .filter(|pending| level >= FeatureLevel::Five || !is_about_delay(&pending.report))
        .map(|pending| ConditionReport {
            alarm: pending.alarm.clone(),
            at: pending.at,
            report: pending.report.clone(),
        })
        .collect()
}

const fn is_about_delay(report: &AlarmReport) -> bool {
    matches!(
        report,
        AlarmReport::DelayPassed | AlarmReport::DelayElapsed { .. }
    )
}

/// The tag values and setpoints that detectors can read.
pub(super) struct DetectorInputs {
    pub(super) tags: TagInputs,
    /// The source of setpoints.
    pub(super) cluster: Cluster,
    /// The source of the positions of ramps.
    pub(super) outputs: Arc<Controllers>,
    /// When this owner began to detect alarms.
    pub(super) started_at: Moment,
}

impl DetectorInputs {
    /// Returns whether a ramp without a command may be about to start, or has forced the tag.
    fn expects_ramp(&self, machine: &Machine, tag: &TagPath) -> bool {
        let Some((_, spec)) = machine.site().tag(tag) else {
            return false;
        };

        let has_safe_rate = spec
            .safe_ramp
            .is_some_and(|ramp| ramp.rate_per_s().is_some());
        if !has_safe_rate && spec.ramp_per_s.is_none() {
            return false;
        }

        let is_forced =
            machine.is_forcing_unfinished(tag) || self.outputs.forced_value(tag).is_some();
        let is_new_owner = clock::boot().saturating_since(self.started_at) < POLICY_START_MAX;
        let has_policy = matches!(spec.takeover, Takeover::Reassert | Takeover::Safe);
        (is_forced && has_safe_rate) || (is_new_owner && has_policy)
    }
}

impl labkeeper_expression::Inputs for DetectorInputs {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        self.tags.input(tag)
    }
}

impl Inputs for DetectorInputs {
    fn setpoint(&self, tag: &TagPath) -> Option<Value> {
        self.cluster
            .read(|machine| machine.setpoint(tag).map(|setpoint| setpoint.value.clone()))
    }

    fn ramp_position(&self, tag: &TagPath) -> Option<RampPosition> {
        if let Some(position) = self.outputs.ramp_position(tag) {
            return Some(RampPosition::At(position));
        }

        self.cluster.read(|machine| {
            if self.expects_ramp(machine, tag) {
                return Some(RampPosition::Unknown);
            }
            commanded_ramp(machine, tag)
        })
    }

    fn last_write(&self, tag: &TagPath) -> Option<LastWrite> {
        self.cluster
            .read(|machine| last_write(machine, tag, clock::now()))
    }
}

/// Returns what the replicated state knows about the unfinished ramp of a tag's setpoint.
fn commanded_ramp(machine: &Machine, tag: &TagPath) -> Option<RampPosition> {
    let setpoint = machine.setpoint(tag)?;
    if !matches!(
        setpoint.state,
        CommandState::Committed | CommandState::Dispatched
    ) {
        return None;
    }

    let command = machine.command(&setpoint.command_id)?;
    let Some(ramp) = machine.ramp_of(command) else {
        let (_, spec) = machine.site().tag(tag)?;
        let rate = spec.ramp_rate(&setpoint.value, command.ramp_per_s);
        return rate.map(|_| RampPosition::Unknown);
    };

    match ramp.position.as_ref().and_then(Value::as_f64) {
        Some(position) if ramp.state == RampState::Paused => Some(RampPosition::At(position)),
        _ => Some(RampPosition::Unknown),
    }
}

/// Returns the last value written to a tag, and its age. Returns `None` while a command is in
/// flight, after a command has failed, and if a takeover left a different value.
fn last_write(machine: &Machine, tag: &TagPath, now: Timestamp) -> Option<LastWrite> {
    let setpoint = machine.setpoint(tag)?;
    if machine.drift(tag).is_some() {
        return None;
    }

    let is_written = |state| {
        matches!(
            state,
            CommandState::Written | CommandState::Verified | CommandState::VerifyFailed
        )
    };
    if !is_written(setpoint.state) {
        return None;
    }

    // A command that has been evicted was written long ago, because commands are retained for
    // longer than any settling time.
    let steps = machine
        .command(&setpoint.command_id)
        .map(|command| command.steps.clone())
        .unwrap_or_default();
    let at = steps
        .iter()
        .find(|(state, _)| is_written(*state))
        .map_or(Timestamp(0), |(_, at)| *at);

    Some(LastWrite {
        value: setpoint.value.clone(),
        age: now.saturating_since(at),
    })
}
