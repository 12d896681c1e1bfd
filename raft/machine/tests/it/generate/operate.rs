//! Generates action, ramp and selection commands, and resolves their placeholders to the owner's
//! epoch and the current command.

use super::control::user;
use super::ownership::{node, number, segment};
use super::{id, tag, text, value};
use labkeeper_machine::{
    ActionRequest, LogCommand, Machine, OperateCommand, Operation, RampOp, RampProgress,
    RequestOrigin, SelectionRequest,
};
use labkeeper_model::{CommandId, Epoch, Timestamp};
use proptest::option;
use proptest::prelude::*;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let operate = prop_oneof![
        6 => (tag(), ramp_op(), user(), text()).prop_map(|(tag, op, actor, reason)| Operation::Ramp { tag, op }.into_command(RequestOrigin::new(actor, reason))),
        8 => (node(), segment(), number(), tag(), id(), progress()).prop_map(|(node, segment, epoch, tag, command, progress)| {
            LogCommand::Operate(OperateCommand::ReportRamp { node, segment, epoch: Epoch(epoch), tag, command, progress })
        }),
        6 => (id(), tag(), option::weighted(0.9, value()), user()).prop_map(|(id, tag, value, actor)| {
            Operation::Select(SelectionRequest { id, tag, value }).into_command(RequestOrigin::new(actor, ""))
        }),
        1 => (id(), tag(), user()).prop_map(|(id, tag, actor)| Operation::Deselect { id, tag }.into_command(RequestOrigin::new(actor, ""))),
        1 => (id(), tag(), option::of(value()), user(), text()).prop_map(|(id, tag, value, actor, reason)| {
            let request = ActionRequest { id, tag, value, deadline: Timestamp(i64::MAX), arguments: String::new(), sender: labkeeper_machine::ActionSender::Client };
            Operation::Action(request).into_command(RequestOrigin::new(actor, reason))
        }),
        1 => (id(), user(), text()).prop_map(|(id, actor, reason)| Operation::Cancel { id }.into_command(RequestOrigin::new(actor, reason))),
    ];
    operate.boxed()
}

fn ramp_op() -> BoxedStrategy<RampOp> {
    prop::sample::select(vec![RampOp::Pause, RampOp::Resume, RampOp::Stop]).boxed()
}

fn progress() -> BoxedStrategy<RampProgress> {
    prop_oneof![
        2 => value().prop_map(RampProgress::Started),
        1 => value().prop_map(RampProgress::Paused),
        1 => value().prop_map(RampProgress::Resumed),
        2 => option::weighted(0.8, value()).prop_map(RampProgress::Stopped),
    ]
    .boxed()
}

/// Makes a ramp report with the placeholder epoch come from the current owner and refer to the
/// tag's current command.
pub(crate) fn resolve(command: &mut OperateCommand, machine: &Machine) {
    let OperateCommand::ReportRamp {
        node,
        segment,
        epoch,
        tag,
        command,
        ..
    } = command;
    let ownership = machine.ownership(tag.segment());
    if *epoch == Epoch(super::ownership::CURRENT) {
        *node = ownership.owner.unwrap_or(*node);
        *epoch = ownership.epoch;
        tag.segment().clone_into(segment);
        *command = machine
            .setpoint(tag)
            .map_or(CommandId([1; 16]), |setpoint| setpoint.command_id);
    }
}
