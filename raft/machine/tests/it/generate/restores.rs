//! Generates starts and cancellations of restores, and the owner's reports that advance them.

use super::{actor, tag, text, value};
use labkeeper_machine::restores::{RestoreRequest, RestoreRow};
use labkeeper_machine::{CommandReport, LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::{CommandId, CommandState, Epoch, Name, NodeId, Revision, Timestamp, Value};
use proptest::collection::btree_map;
use proptest::prelude::*;

/// The id in a report that [`resolve_report`] replaces with that of a row in progress.
const ROW_IN_PROGRESS: CommandId = CommandId([0xab; 16]);

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let id = || (1..30u8).prop_map(|id| CommandId([id; 16]));
    let row_value = prop_oneof![12 => (5..40i64).prop_map(Value::I64), 1 => value()];
    let rows = btree_map(tag(), (row_value, prop::bool::weighted(0.7)), 1..4).prop_map(|rows| {
        let row = |(tag, (value, wait))| RestoreRow {
            tag,
            value,
            unit: String::new(),
            wait,
            before: None,
            revision: Revision(0),
        };
        rows.into_iter().map(row).collect::<Vec<_>>()
    });
    let start = (id(), rows, actor(), text()).prop_map(|(id, rows, actor, reason)| {
        let request = RestoreRequest {
            id,
            preset: Name::new("night").expect("a name"),
            undoes: None,
            deadline: Timestamp(i64::MAX),
            rows,
            equal_rows: vec![],
        };
        Operation::StartRestore(request).into_command(RequestOrigin::new(actor, reason))
    });
    let cancel = (id(), actor()).prop_map(|(id, actor)| {
        Operation::CancelRestore { id }.into_command(RequestOrigin::new(actor, ""))
    });
    let state = prop_oneof![8 => Just(CommandState::Verified), 2 => Just(CommandState::Written), 1 => Just(CommandState::Failed)];
    let report = state.prop_map(|state| {
        let id = ROW_IN_PROGRESS;
        let epoch = Epoch(1);
        let time = Timestamp(0);
        let report = CommandReport {
            id,
            epoch,
            state,
            time,
            error: None,
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        };
        LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report],
        }
    });
    prop_oneof![6 => start, 1 => cancel, 6 => report].boxed()
}

/// Gives each row the revision that a node would have read.
pub(super) fn resolve(request: &mut RestoreRequest, machine: &Machine) {
    for row in &mut request.rows {
        row.revision = machine
            .setpoint(&row.tag)
            .map_or(Revision(0), |setpoint| setpoint.revision);
    }
}

/// Directs a cancellation with an even id at the latest restore. Otherwise almost every
/// cancellation would be refused.
pub(super) fn resolve_cancel(id: &mut CommandId, machine: &Machine) {
    if let Some(latest) = machine
        .restores()
        .last()
        .filter(|_| id.0[0].is_multiple_of(2))
    {
        *id = latest.request.id;
    }
}

/// Directs a report of this module at a row in progress. Returns whether it did.
pub(super) fn resolve_report(report: &mut CommandReport, machine: &Machine) -> bool {
    let mut in_progress = machine.restores().iter().filter_map(|restore| {
        restore
            .results
            .iter()
            .position(|result| !result.is_ended)
            .map(|row| restore.request.command_id(row))
    });
    let Some(id) = in_progress.next().filter(|_| report.id == ROW_IN_PROGRESS) else {
        return false;
    };
    report.id = id;
    true
}
