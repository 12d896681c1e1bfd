//! Checks how a single log entry may change ramps and selections.

use super::as_request;
use labkeeper_machine::{
    ApplyResult, Dump, LogCommand, Machine, OperateCommand, Operation, RampOp, RampProgress,
    RampState, Reply,
};
use labkeeper_model::{CommandState, ErrorCode};
use proptest::prelude::*;

pub(crate) fn check_operate(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    check_pause_and_stop_allowed(command, applied)?;
    check_selection_required(before, command, applied, machine)?;
    let after = machine.dump();
    for (tag, ramp) in &after.operate.ramps {
        let previous = before.operate.ramps.get(tag).filter(|previous| {
            previous.command == ramp.command && previous.revision == ramp.revision
        });
        let is_ramp_op = matches!(command.operation(), Some(Operation::Ramp { tag: target, .. }) if target == tag)
            && applied.reply.is_ok();
        let is_ramp_op = is_ramp_op
            || (matches!(command.operation(), Some(Operation::CancelRestore { .. }))
                && ramp.state != RampState::Done);
        let is_stopped = matches!(
            command,
            LogCommand::Operate(OperateCommand::ReportRamp {
                progress: RampProgress::Stopped(_),
                ..
            })
        );
        let is_unchanged =
            previous.map_or(RampState::Ramping, |previous| previous.state) == ramp.state;
        let is_completed =
            ramp.state == RampState::Done && matches!(command, LogCommand::ReportCommands { .. });
        prop_assert!(
            is_unchanged
                || is_ramp_op
                || is_completed
                || (is_stopped && ramp.state == RampState::Stopped),
            "{command:?}: {previous:?} to {ramp:?}"
        );
        if ramp.state == RampState::Stopped && !is_unchanged {
            let outstanding = machine
                .outstanding(tag.segment())
                .any(|record| record.id == ramp.command && record.revision == ramp.revision);
            prop_assert!(
                !outstanding,
                "the command of a stopped ramp is still outstanding: {ramp:?}"
            );
        }
    }
    Ok(())
}

/// Checks that pausing or stopping a ramp is refused only if the request is invalid or there is no
/// ramp.
fn check_pause_and_stop_allowed(
    command: &LogCommand,
    applied: &ApplyResult,
) -> Result<(), TestCaseError> {
    if let (
        Some(Operation::Ramp {
            op: RampOp::Pause | RampOp::Stop,
            ..
        }),
        Err(refused),
    ) = (command.operation(), &applied.reply)
    {
        let allowed = [
            ErrorCode::NoRamp,
            ErrorCode::UnknownTag,
            ErrorCode::BadRequest,
            ErrorCode::NotInitialised,
        ];
        prop_assert!(allowed.contains(&refused.code), "{refused}");
    }
    Ok(())
}

/// Checks that a command to a select-before-operate tag is committed only with a matching, valid
/// selection.
fn check_selection_required(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    let requested = match as_request(command) {
        Some((origin, Operation::Setpoint(request))) => Some((request.id, &origin.actor)),
        Some((origin, Operation::Action(request))) => Some((request.id, &origin.actor)),
        _ => None,
    };
    let (Some((id, actor)), Ok(Reply::Command(record))) = (requested, &applied.reply) else {
        return Ok(());
    };
    let is_new = before.commands.iter().all(|earlier| earlier.id() != id)
        && record.state() == CommandState::Committed;
    let Some((_, spec)) = before
        .site
        .tag(&record.tag)
        .filter(|(_, spec)| is_new && spec.select.is_some())
    else {
        return Ok(());
    };
    let Some(accepted) = record
        .accepted
        .as_ref()
        .filter(|accepted| !spec.is_safe(accepted))
    else {
        return Ok(());
    };
    let used = before
        .operate
        .selections
        .get(&record.tag)
        .filter(|selection| selection.id == id);
    let is_valid = used.is_some_and(|selection| {
        selection.actor == *actor
            && selection.value == *accepted
            && machine.time() < selection.until
            && selection.term == before.term
    });
    prop_assert!(is_valid, "{record:?} with {used:?}");
    prop_assert!(
        machine
            .selection(&record.tag)
            .is_none_or(|remaining| remaining.id != id),
        "a selection must be consumed by its command"
    );
    Ok(())
}
