//! Adapts the replicated state for the alarm detectors, and converts their reports for the state
//! machine.

use crate::telemetry::inputs::TagInputs;
use labkeeper_detect::{
    ConditionLevel, Inputs, LastWrite, Now, PendingReport, RecordedCondition, SEVERITY_INNER,
};
use labkeeper_expression::Input;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::alarms::ConditionReport;
use labkeeper_model::{AlarmId, CommandState, TagPath, Timestamp, Value};
use labkeeper_raft::Cluster;

/// Returns the current time on both clocks.
#[must_use]
pub(super) fn now() -> Now {
    Now {
        time: clock::now(),
        moment: clock::boot(),
    }
}

/// Returns an alarm's condition as recorded in the replicated state.
#[must_use]
pub(super) fn recorded(machine: &Machine, alarm: &AlarmId) -> RecordedCondition {
    let Some(alarm) = machine.alarm(alarm) else {
        return RecordedCondition::default();
    };
    let reported = alarm.reported();
    RecordedCondition {
        level: reported.active.map_or(ConditionLevel::Clear, |severity| {
            ConditionLevel::Active(severity.max(SEVERITY_INNER))
        }),
        is_bad: reported.bad,
        is_suppressed: reported.suppressed,
        reported_at: alarm.last_report_at,
    }
}

/// Converts a detector's report for the state machine.
#[must_use]
pub(super) fn to_condition_report(pending: PendingReport) -> ConditionReport {
    ConditionReport {
        alarm: pending.alarm,
        at: pending.at,
        report: pending.report,
    }
}

/// The tag values and setpoints that detectors can read.
pub(super) struct DetectorInputs {
    pub(super) tags: TagInputs,
    /// The source of setpoints.
    pub(super) cluster: Cluster,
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

    fn last_write(&self, tag: &TagPath) -> Option<LastWrite> {
        self.cluster
            .read(|machine| last_write(machine, tag, clock::now()))
    }
}

/// Returns the last value written to a tag, and its age. Returns `None` while a command is in
/// flight, after a command has failed, and if a takeover left a different value.
fn last_write(machine: &Machine, tag: &TagPath, now: Timestamp) -> Option<LastWrite> {
    let setpoint = machine
        .setpoint(tag)
        .filter(|_| machine.drift(tag).is_none())?;
    let is_written = |state| {
        matches!(
            state,
            CommandState::Written | CommandState::Verified | CommandState::VerifyFailed
        )
    };
    is_written(setpoint.state).then_some(())?;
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
