//! Encodes and decodes the commands and state of actions, selections and ramps, for the log and for
//! snapshots.

use super::command::value_required;
use labkeeper_machine::commands::operate::{OperateCommand, OperateState, UnseenFailure};
use labkeeper_machine::{
    ActionRequest, ActionSender, Assignment, LogCommand, Operation, Ramp, RampOp, RampProgress,
    RampState, RequestOrigin, Selection, SelectionRequest,
};
use labkeeper_model::{Epoch, NodeId, Revision, TagPath, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id, name, required, tag_path, value_opt};
use labkeeper_proto::v1::operate_command_record::Kind;
use labkeeper_proto::v1::report_ramp::Progress;
use labkeeper_proto::{map_enum, v1};
use std::time::Duration;

pub(super) fn command_to_wire(command: &OperateCommand) -> v1::OperateCommandRecord {
    let OperateCommand::ReportRamp {
        node,
        segment,
        epoch,
        tag,
        command,
        progress,
    } = command;
    let report = v1::ReportRamp {
        node_id: node.0,
        segment: segment.clone(),
        epoch: epoch.0,
        tag: tag.to_string(),
        command_id: command.0.to_vec(),
        progress: Some(progress_to_wire(progress)),
    };
    v1::OperateCommandRecord {
        kind: Some(Kind::ReportRamp(report)),
    }
}

pub(super) fn select_to_wire(
    request: &SelectionRequest,
    actor: String,
    client: String,
) -> v1::SelectRecord {
    let SelectionRequest { id, tag, value } = request;
    v1::SelectRecord {
        id: id.0.to_vec(),
        tag: tag.to_string(),
        value: value.as_ref().map(Into::into),
        actor,
        client,
    }
}

fn select_from_wire(
    select: v1::SelectRecord,
    make_op: fn(SelectionRequest) -> Operation,
) -> Result<LogCommand, ConvertError> {
    let id = command_id("id", &select.id)?;
    let tag = tag_path("tag", &select.tag)?;
    let value = value_opt(select.value)?;
    Ok(make_op(SelectionRequest { id, tag, value })
        .into_command(RequestOrigin::new(select.actor, "").with_client(select.client)))
}

pub(super) fn command_from_wire(
    record: v1::OperateCommandRecord,
) -> Result<LogCommand, ConvertError> {
    Ok(match required("operate", record.kind)? {
        Kind::SubmitAction(submit) => {
            let id = command_id("id", &submit.id)?;
            let tag = tag_path("tag", &submit.tag)?;
            let value = value_opt(submit.value)?;
            let deadline = Timestamp(submit.deadline_unix_ns);
            let sender = sender_from_wire(submit.sender)?;
            let request = ActionRequest {
                id,
                tag,
                value,
                deadline,
                arguments: submit.arguments,
                sender,
            };
            Operation::Action(request).into_command(RequestOrigin::new(submit.actor, submit.reason))
        }
        Kind::Cancel(cancel) => Operation::Cancel {
            id: command_id("id", &cancel.id)?,
        }
        .into_command(RequestOrigin::new(cancel.actor, cancel.reason)),
        Kind::Steer(steer) => Operation::Ramp {
            op: steer_from_wire(steer.how()).ok_or_else(|| {
                ConvertError::new("steer.how", "the ramp operation is missing or unknown")
            })?,
            tag: tag_path("tag", &steer.tag)?,
        }
        .into_command(RequestOrigin::new(steer.actor, steer.reason)),
        Kind::ReportRamp(report) => LogCommand::Operate(OperateCommand::ReportRamp {
            node: NodeId(report.node_id),
            segment: report.segment,
            epoch: Epoch(report.epoch),
            tag: tag_path("tag", &report.tag)?,
            command: command_id("command_id", &report.command_id)?,
            progress: progress_from_wire(required("progress", report.progress)?)?,
        }),
        Kind::Select(select) => select_from_wire(select, Operation::Select)?,
        Kind::Countersign(signed) => select_from_wire(signed, Operation::Countersign)?,
        Kind::Deselect(deselect) => Operation::Deselect {
            id: command_id("id", &deselect.id)?,
            tag: tag_path("tag", &deselect.tag)?,
        }
        .into_command(RequestOrigin::new(deselect.actor, "")),
    })
}

pub(super) fn sender_to_wire(sender: &ActionSender) -> Option<v1::ActionSenderRecord> {
    match sender {
        ActionSender::Client => None,
        ActionSender::Cast => Some(v1::ActionSenderRecord::default()),
        ActionSender::Blocked { device, wait } => Some(v1::ActionSenderRecord {
            blocked_device: device.to_string(),
            blocked_ms: wait.as_millis().try_into().unwrap_or(u64::MAX),
        }),
    }
}

pub(super) fn sender_from_wire(
    record: Option<v1::ActionSenderRecord>,
) -> Result<ActionSender, ConvertError> {
    let Some(record) = record else {
        return Ok(ActionSender::Client);
    };
    if record.blocked_device.is_empty() {
        return Ok(ActionSender::Cast);
    }
    let device = name("sender.blocked_device", &record.blocked_device)?;
    Ok(ActionSender::Blocked {
        device,
        wait: Duration::from_millis(record.blocked_ms),
    })
}

pub(super) fn assignment_to_wire(assignment: &Assignment) -> v1::AssignmentRecord {
    v1::AssignmentRecord {
        tag: assignment.tag.to_string(),
        value: Some((&assignment.value).into()),
        revision: assignment.revision.0,
    }
}

pub(super) fn assignment_from_wire(
    record: v1::AssignmentRecord,
) -> Result<Assignment, ConvertError> {
    Ok(Assignment {
        tag: name("assignments.tag", &record.tag)?,
        value: value_required("assignments.value", record.value)?,
        revision: Revision(record.revision),
    })
}

pub(super) fn state_to_wire(state: &OperateState) -> v1::OperateStateRecord {
    v1::OperateStateRecord {
        ramps: state
            .ramps
            .iter()
            .map(|(tag, ramp)| ramp_to_wire(tag, ramp))
            .collect(),
        selections: state
            .selections
            .iter()
            .map(|(tag, selection)| selection_to_wire(tag, selection))
            .collect(),
        unseen: state.unseen.iter().map(failure_to_wire).collect(),
    }
}

pub(super) fn state_from_wire(
    record: Option<v1::OperateStateRecord>,
) -> Result<OperateState, ConvertError> {
    let record = record.unwrap_or_default();
    Ok(OperateState {
        ramps: record
            .ramps
            .into_iter()
            .map(ramp_from_wire)
            .collect::<Result<_, _>>()?,
        selections: record
            .selections
            .into_iter()
            .map(selection_from_wire)
            .collect::<Result<_, _>>()?,
        unseen: record
            .unseen
            .iter()
            .map(failure_from_wire)
            .collect::<Result<_, _>>()?,
    })
}

map_enum! {
    pub(super) fn steer_to_wire;
    /// Converts a ramp operation from its wire enum. Returns `None` if it is unspecified.
    pub fn steer_from_wire;
    RampOp => v1::RampSteer {
        Pause => Hold,
        Resume => Resume,
        Stop => Stop,
        Halt => Halt,
    }
    Unspecified => None
}

map_enum! {
    /// Converts a ramp's state to its wire enum.
    pub fn ramp_state_to_wire;
    fn ramp_state_from_wire;
    RampState => v1::RampState {
        Ramping => Ramping,
        Paused => Held,
        Stopping => Stopping,
        Stopped => Stopped,
        Done => Done,
    }
    Unspecified => None
}

fn progress_to_wire(progress: &RampProgress) -> Progress {
    match progress {
        RampProgress::Started(value) => Progress::Started(value.into()),
        RampProgress::Paused(value) => Progress::Held(value.into()),
        RampProgress::Resumed(value) => Progress::Resumed(value.into()),
        RampProgress::Stopped(at) => Progress::Stopped(v1::RampStopped {
            at: at.as_ref().map(Into::into),
        }),
    }
}

fn progress_from_wire(progress: Progress) -> Result<RampProgress, ConvertError> {
    let value = |value| value_required("progress", Some(value));
    Ok(match progress {
        Progress::Started(at) => RampProgress::Started(value(at)?),
        Progress::Held(at) => RampProgress::Paused(value(at)?),
        Progress::Resumed(at) => RampProgress::Resumed(value(at)?),
        Progress::Stopped(stopped) => RampProgress::Stopped(value_opt(stopped.at)?),
    })
}

fn ramp_to_wire(tag: &TagPath, ramp: &Ramp) -> v1::RampRecord {
    let state = ramp_state_to_wire(ramp.state);
    v1::RampRecord {
        tag: tag.to_string(),
        command_id: ramp.command.0.to_vec(),
        revision: ramp.revision.0,
        target: Some((&ramp.target).into()),
        rate_per_s: ramp.rate_per_s,
        start: ramp.start.as_ref().map(|(value, _)| value.into()),
        started_unix_ns: ramp.start.as_ref().map_or(0, |(_, at)| at.0),
        at: ramp.position.as_ref().map(Into::into),
        state: state.into(),
        since_unix_ns: ramp.since.0,
        by: ramp.by.clone(),
        reason: ramp.reason.clone(),
    }
}

fn ramp_from_wire(record: v1::RampRecord) -> Result<(TagPath, Ramp), ConvertError> {
    let state = ramp_state_from_wire(record.state())
        .ok_or_else(|| ConvertError::new("ramps.state", "the ramp state is missing or unknown"))?;
    let started = Timestamp(record.started_unix_ns);
    let ramp = Ramp {
        command: command_id("ramps.command_id", &record.command_id)?,
        revision: Revision(record.revision),
        target: value_required("ramps.target", record.target)?,
        rate_per_s: record.rate_per_s,
        start: value_opt(record.start)?.map(|value| (value, started)),
        position: value_opt(record.at)?,
        state,
        since: Timestamp(record.since_unix_ns),
        by: record.by,
        reason: record.reason,
    };
    Ok((tag_path("ramps.tag", &record.tag)?, ramp))
}

fn selection_to_wire(tag: &TagPath, selection: &Selection) -> v1::SelectionRecord {
    v1::SelectionRecord {
        tag: tag.to_string(),
        id: selection.id.0.to_vec(),
        value: Some((&selection.value).into()),
        actor: selection.actor.clone(),
        client: selection.client.clone(),
        until_unix_ns: selection.until.0,
        term: selection.term,
        countersigned_by: selection.countersigned_by.clone(),
    }
}

fn selection_from_wire(record: v1::SelectionRecord) -> Result<(TagPath, Selection), ConvertError> {
    let selection = Selection {
        id: command_id("selections.id", &record.id)?,
        value: value_required("selections.value", record.value)?,
        actor: record.actor,
        client: record.client,
        until: Timestamp(record.until_unix_ns),
        term: record.term,
        countersigned_by: record.countersigned_by,
    };
    Ok((tag_path("selections.tag", &record.tag)?, selection))
}

fn failure_to_wire(failure: &UnseenFailure) -> v1::UnseenFailureRecord {
    v1::UnseenFailureRecord {
        command_id: failure.command.0.to_vec(),
        due_unix_ns: failure.due.0,
    }
}

fn failure_from_wire(record: &v1::UnseenFailureRecord) -> Result<UnseenFailure, ConvertError> {
    Ok(UnseenFailure {
        command: command_id("unseen.command_id", &record.command_id)?,
        due: Timestamp(record.due_unix_ns),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::CommandId;

    #[test]
    fn unseen_failures_round_trip() {
        let mut state = OperateState::default();
        state.unseen.push_back(UnseenFailure {
            command: CommandId([7; 16]),
            due: Timestamp(9),
        });

        let decoded = state_from_wire(Some(state_to_wire(&state))).expect("a state");
        assert_eq!(decoded, state);
    }
}
