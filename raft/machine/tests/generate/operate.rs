//! Random commands about actions, ramps and selections, and how they are meant: an owner knows its epoch and the command it carries out.

use super::control::person;
use super::tenure::{node, number, segment};
use super::{id, tag, text, value};
use labkeeper_machine::{ActionRequest, Command, Deed, Machine, OperateCommand, Origin, RampProgress, SelectionRequest, Steer};
use labkeeper_model::{CommandId, Timestamp};
use proptest::option;
use proptest::prelude::*;

pub(crate) fn command() -> BoxedStrategy<Command> {
    let operate = prop_oneof![
        6 => (tag(), how(), person(), text()).prop_map(|(tag, how, actor, reason)| Deed::Steer { tag, how }.of(Origin::new(actor, reason))),
        8 => (node(), segment(), number(), tag(), id(), progress()).prop_map(|(node, segment, epoch, tag, command, progress)| {
            Command::Operate(OperateCommand::ReportRamp { node, segment, epoch, tag, command, progress })
        }),
        6 => (id(), tag(), option::weighted(0.9, value()), person()).prop_map(|(id, tag, value, actor)| {
            Deed::Select(SelectionRequest { id, tag, value }).of(Origin::new(actor, ""))
        }),
        1 => (id(), tag(), person()).prop_map(|(id, tag, actor)| Deed::Deselect { id, tag }.of(Origin::new(actor, ""))),
        1 => (id(), tag(), option::of(value()), person(), text()).prop_map(|(id, tag, value, actor, reason)| {
            Deed::Action(ActionRequest { id, tag, value, deadline: Timestamp(i64::MAX) }).of(Origin::new(actor, reason))
        }),
        1 => (id(), person(), text()).prop_map(|(id, actor, reason)| Deed::Cancel { id }.of(Origin::new(actor, reason))),
    ];
    operate.boxed()
}

fn how() -> BoxedStrategy<Steer> {
    prop::sample::select(vec![Steer::Hold, Steer::Resume, Steer::Stop]).boxed()
}

fn progress() -> BoxedStrategy<RampProgress> {
    prop_oneof![
        2 => value().prop_map(RampProgress::Started),
        1 => value().prop_map(RampProgress::Held),
        1 => value().prop_map(RampProgress::Resumed),
        2 => option::weighted(0.8, value()).prop_map(RampProgress::Stopped),
    ]
    .boxed()
}

/// Makes most reports of ramps those of the owner about the command that the tag has; a selection is often for the next command's id.
pub(crate) fn meant(command: &mut OperateCommand, machine: &Machine) {
    let OperateCommand::ReportRamp { node, segment, epoch, tag, command, .. } = command;
    let ownership = machine.ownership(tag.segment());
    if *epoch == super::tenure::KNOWN {
        (*node, *epoch) = (ownership.owner.unwrap_or(*node), ownership.epoch);
        tag.segment().clone_into(segment);
        *command = machine.setpoint(tag).map_or(CommandId([1; 16]), |setpoint| setpoint.command_id);
    }
}
