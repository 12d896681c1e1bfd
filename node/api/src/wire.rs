//! Converts the replicated state to protobuf messages. Conversions that need no state are in
//! `labkeeper_proto::convert`.

use crate::error::ApiError;
use crate::{message_fields, setpoint_origin};
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_field::telemetry::setpoint_loss::VerifiedSetpoint;
use labkeeper_keys::KeyError;
use labkeeper_machine::Machine;
use labkeeper_machine::state::{
    CommandKind, Drift, Hold, HoldReason, ReconcileOutcome, Setpoint, TagCommand, TakeoverCause,
};
use labkeeper_model::site::{Access, DeviceSpec, SiteSpec, TagDisplay, TagSpec};
use labkeeper_model::{CommandState, ErrorCode, Name, Sample, TagPath, Timestamp, WaitLevel};
use labkeeper_proto::v1;
use labkeeper_raft::{ClusterError, ProposeError};

/// Returns the standbys of a segment of `site`, or `None` if there is only one node.
pub fn standbys(machine: &Machine, site: &SiteSpec, segment: &Name) -> Option<v1::Standbys> {
    if machine.nodes().len() < 2 {
        return None;
    }

    let standbys = machine.standbys(site, segment);
    Some(v1::Standbys {
        nodes: standbys.nodes.iter().map(Name::to_string).collect(),
        devices_without: standbys
            .devices_without
            .iter()
            .map(Name::to_string)
            .collect(),
    })
}

/// Converts a tag's access mode.
pub fn access(access: Access) -> v1::Access {
    access.into()
}

/// Converts a tag with its latest sample and its metadata.
pub fn reading(
    readings: &Readings<'_>,
    path: &TagPath,
    device: &DeviceSpec,
    tag: &TagSpec,
) -> v1::TagReading {
    let sample = tag
        .access
        .is_readable()
        .then(|| readings.sample(path, device));
    let why = sample
        .as_ref()
        .map(|sample| readings.quality_message(path, sample.quality))
        .unwrap_or_default();

    let mut reading = reading_without_sample(readings.machine, path, device, tag);
    if let Some(setpoint) = &mut reading.setpoint {
        setpoint.lost = setpoint_loss(readings, path, setpoint.revision, sample.as_ref());
    }

    v1::TagReading {
        sample: sample.as_ref().map(Into::into),
        why,
        ..reading
    }
}

/// Returns how the device differs from the setpoint with this revision. `shown` is the sample of
/// the tag that the client gets with it.
pub(crate) fn setpoint_loss(
    readings: &Readings<'_>,
    path: &TagPath,
    revision: u64,
    shown: Option<&Sample>,
) -> Option<v1::SetpointLoss> {
    let verified = VerifiedSetpoint::of(readings.machine, path)
        .filter(|verified| verified.setpoint.revision.0 == revision)?;
    let loss = verified.loss(|tag| {
        if tag == path {
            shown.cloned()
        } else {
            Some(readings.latest.get(tag)?.sample)
        }
    })?;
    Some(v1::SetpointLoss {
        actual: Some((&loss.actual).into()),
        cause: loss.cause.unwrap_or_default(),
    })
}

/// Like [`reading`], but without the sample. The result changes only when the replicated state
/// does.
pub fn reading_without_sample(
    machine: &Machine,
    path: &TagPath,
    device: &DeviceSpec,
    tag: &TagSpec,
) -> v1::TagReading {
    v1::TagReading {
        tag: path.to_string(),
        unit: tag.unit.clone(),
        labels: tag.display.bool_labels.clone().map_or_else(
            || tag.labels.0.clone(),
            |labels| (0..).zip(labels).collect(),
        ),
        display: (*tag.display != TagDisplay::default()).then(|| (&*tag.display).into()),
        parameters: tag
            .action
            .as_ref()
            .map(|action| action.parameters.clone())
            .unwrap_or_default(),
        signature: tag
            .action
            .iter()
            .flat_map(|action| &action.signature)
            .map(Into::into)
            .collect(),
        is_array: tag.array.is_some(),
        x: tag
            .array
            .as_ref()
            .and_then(|array| array.x.as_ref())
            .map(|x| format!("{}/{}/{x}", path.segment(), path.device()))
            .unwrap_or_default(),
        on_request: tag.on_request,
        sample: None,
        why: String::new(),
        owner: machine
            .ownership(path.segment())
            .owner
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        access: access(tag.access).into(),
        limits: tag.limits.map(|l| v1::Limits {
            min: l.min,
            max: l.max,
        }),
        setpoint: machine.setpoint(path).map(|set| setpoint(machine, set)),
        description: tag.description.clone(),
        r#type: tag.value_type.to_string(),
        poll_ms: u64::try_from(device.poll_interval(tag).as_millis()).unwrap_or(u64::MAX),
        drift: machine.drift(path).map(drift),
        hold: machine.hold(path).map(hold),
        rung: if labkeeper_field::capabilities(device).is_controlled {
            device.fencing.level().to_string()
        } else {
            String::new()
        },
        ramp: machine
            .ramp(path)
            .map(|ramp| super::ramp::to_wire(machine, path, ramp)),
    }
}

pub fn setpoint(machine: &Machine, setpoint: &Setpoint) -> v1::Setpoint {
    v1::Setpoint {
        value: Some((&setpoint.value).into()),
        revision: setpoint.revision.0,
        state: v1::CommandState::from(setpoint.state).into(),
        actor: setpoint.actor.clone(),
        reason: setpoint.reason.clone(),
        command_id: setpoint.command_id.to_string(),
        set_unix_ms: setpoint_origin::time(machine, setpoint).map_or(0, Timestamp::as_millis),
        lost: None,
    }
}

/// Converts a difference between a device's value and its setpoint that was found during a
/// takeover.
pub fn drift(drift: &Drift) -> v1::TagDrift {
    let outcome = match drift.outcome {
        ReconcileOutcome::Matches => v1::ReconcileOutcome::Matches,
        ReconcileOutcome::Adopted { .. } => v1::ReconcileOutcome::Adopted,
        ReconcileOutcome::Reasserted { .. } => v1::ReconcileOutcome::Reasserted,
        ReconcileOutcome::DrivenSafe { .. } => v1::ReconcileOutcome::DrivenSafe,
        ReconcileOutcome::Held { .. } => v1::ReconcileOutcome::Held,
        ReconcileOutcome::Unreadable => v1::ReconcileOutcome::Unreadable,
    };
    v1::TagDrift {
        outcome: outcome.into(),
        actual: drift.outcome.actual().map(Into::into),
        epoch: drift.epoch.0,
        since_unix_ms: drift.since.as_millis(),
    }
}

/// Converts a write hold, which blocks a tag's setpoints until an operator confirms it.
pub fn hold(hold: &Hold) -> v1::TagHold {
    let reason = match hold.reason {
        HoldReason::Restored => v1::TagHoldReason::Restored,
        HoldReason::Outage => v1::TagHoldReason::Outage,
        HoldReason::Policy => v1::TagHoldReason::Policy,
        HoldReason::Dangerous => v1::TagHoldReason::Dangerous,
    };
    v1::TagHold {
        reason: reason.into(),
        actual: hold.actual.as_ref().map(Into::into),
        epoch: hold.epoch.0,
        since_unix_ms: hold.since.as_millis(),
    }
}

/// Converts the reason why a segment was assigned to its owner.
pub fn cause(cause: TakeoverCause) -> v1::GrantCause {
    match cause {
        TakeoverCause::FirstOwner => v1::GrantCause::First,
        TakeoverCause::SessionExpired => v1::GrantCause::SessionExpired,
        TakeoverCause::SessionEnded => v1::GrantCause::SessionEnded,
        TakeoverCause::Restarted => v1::GrantCause::Restarted,
        TakeoverCause::Drained => v1::GrantCause::Drained,
        TakeoverCause::HomeReturn => v1::GrantCause::HomeReturn,
        TakeoverCause::PoorReach => v1::GrantCause::Reach,
        TakeoverCause::SiteChanged => v1::GrantCause::SiteChanged,
        TakeoverCause::NodeRemoved => v1::GrantCause::NodeRemoved,
        TakeoverCause::Released => v1::GrantCause::Released,
        TakeoverCause::Stalled => v1::GrantCause::Stalled,
    }
}

/// Converts a command and its outcome.
pub fn command(machine: &Machine, record: &TagCommand) -> v1::Command {
    let state: CommandState = record.state();
    let action_timeout = machine
        .site()
        .tag(&record.tag)
        .and_then(|(_, tag)| tag.action.as_ref()?.timeout)
        .unwrap_or_default();

    v1::Command {
        id: record.id.to_string(),
        tag: record.tag.to_string(),
        value: Some(record.accepted.as_ref().unwrap_or(&record.requested).into()),
        label: record
            .accepted
            .as_ref()
            .and_then(|value| machine.site().label(&record.tag, value))
            .unwrap_or_default()
            .to_owned(),
        revision: record.revision.0,
        state: v1::CommandState::from(state).into(),
        error: setpoint_origin::command_error(machine, record),
        failure: message_fields::failure_of(record),
        ends_when_written: ends_when_written(machine, record),
        log_index: record.log_index,
        actor: record.actor.clone(),
        reason: record.reason.clone(),
        deadline_unix_ms: record.deadline.as_millis(),
        deadline_extension_ms: deadline_extension_ms(machine, record),
        passed_action: machine
            .passed_action(record)
            .map(ToString::to_string)
            .unwrap_or_default(),
        continuing_ramps: machine
            .ramps_that_outlast(record)
            .iter()
            .map(ToString::to_string)
            .collect(),
        steps: record.steps.iter().map(Into::into).collect(),
        owner: record
            .owner
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        kind: match record.kind {
            CommandKind::Setpoint => v1::CommandKind::Setpoint,
            CommandKind::Action => v1::CommandKind::Action,
        }
        .into(),
        arguments_json: record.call.arguments.clone(),
        result_json: record.call.result.clone(),
        progress: record.call.progress.clone(),
        action_timeout_ms: u64::try_from(action_timeout.as_millis()).unwrap_or(u64::MAX),
        stop_requested_by: record.call.stop_requested_by.clone().unwrap_or_default(),
        ramp_per_s: record.ramp_per_s,
        ramp: machine
            .ramp_of(record)
            .map(|ramp| super::ramp::to_wire(machine, &record.tag, ramp)),
    }
}

/// Returns how much longer a client should wait for a command to start. The value grows only while
/// the segment has an owner and the log advances, so the client's wait always ends.
fn deadline_extension_ms(machine: &Machine, record: &TagCommand) -> u64 {
    if record.state() != CommandState::Committed {
        return 0;
    }

    let extension = machine.deadline_extension(record, machine.time());
    if extension.is_zero() || machine.ownership(record.tag.segment()).owner.is_none() {
        return 0;
    }
    u64::try_from(extension.as_millis()).unwrap_or(u64::MAX)
}

/// Returns whether a command has no readback, so that it can never be verified.
pub(crate) fn ends_when_written(machine: &Machine, record: &TagCommand) -> bool {
    let Some((_, tag)) = machine.site().tag(&record.tag) else {
        return false;
    };

    // Reading an action's own tag does not show whether the action was executed.
    let is_own_readback = record.kind == CommandKind::Setpoint && tag.access.is_readable();
    tag.verify.is_none() && !is_own_readback
}

/// Parses the wait level of a request.
pub fn wait_level(number: i32) -> Result<WaitLevel, ApiError> {
    labkeeper_proto::convert::wait_level("wait", number)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, error.to_string()))
}

/// Converts the error of a proposal that failed or whose outcome is unknown.
pub fn propose_error(error: ProposeError) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}

/// Converts the error of a failed key operation.
pub(crate) fn key_error(error: KeyError) -> ApiError {
    ApiError::new(error.code, error.message)
}

/// Converts the error of a failed membership change.
pub fn cluster_error(error: ClusterError) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}
