//! Checks the state transition of a single log entry, with rules that hold for any command and any
//! previous state.

mod control;
mod interlocks;
mod operate;
mod ownership;
mod restores;

use control::check_control;
use interlocks::check_interlocks;
use labkeeper_machine::{
    ApplyResult, ControlOp, Dump, Effect, LogCommand, Machine, Operation, Ownership, RequestOrigin,
    StoredCommand, TagCommand,
};
use labkeeper_model::NodeId;
use operate::check_operate;
use ownership::check_ownership;
use proptest::prelude::*;
use std::sync::Arc;

/// Returns the `Debug` text of a value, for comparing states. Unlike `==`, this treats NaN as equal
/// to NaN and 0 as different from -0, as a comparison of replicas must.
pub(crate) fn debug_text(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}")
}

/// Returns the origin and the operation of a client request, or `None` for a node's own command.
fn as_request(command: &LogCommand) -> Option<(&RequestOrigin, &Operation)> {
    if let LogCommand::Request(request) = command {
        Some((&request.origin, &request.operation))
    } else {
        None
    }
}

/// Checks that a refusal adds at most one audit entry, with the right error code. A refused user
/// operation must add one.
fn check_refusal_audited(
    before: &Dump,
    after: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
) -> Result<(), TestCaseError> {
    let by_user = command
        .operation()
        .is_some_and(|op| !matches!(op, Operation::Control(_, ControlOp::Renew)));
    let code = applied.reply.as_ref().err().map(|rejection| rejection.code);
    let added = after.audit_next.saturating_sub(before.audit_next);
    prop_assert!(
        added <= 1 && (added == 1 || !by_user || before.site_id.is_none()),
        "{command:?}: {added} entries"
    );
    let audited = after.audit.last().and_then(|entry| entry.refused);
    prop_assert!(
        added == 0 || audited == code,
        "{command:?}: {audited:?} for {code:?}"
    );
    Ok(())
}

/// Checks the state transition of one entry. A new request with a request id must behave as it
/// would without one. A request whose id is already stored must have no effect.
pub(crate) fn check_step(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    let Some((origin @ RequestOrigin { id: Some(id), .. }, op)) = as_request(command) else {
        prop_assert_eq!(
            debug_text(&before.dedup_table),
            debug_text(machine.dedup_table()),
            "only requests with an id enter the dedup table"
        );
        return check_transition(before, command, applied, machine);
    };
    let LogCommand::Request(without_id) = op.clone().into_command(RequestOrigin {
        id: None,
        ..origin.clone()
    }) else {
        unreachable!("an operation always becomes a client request")
    };
    let Some(stored) = before.dedup_table.get(id) else {
        let inserted = machine.dedup_table().get(id);
        prop_assert_eq!(inserted, applied.reply.is_ok().then_some(&*without_id));
        return check_transition(before, command, applied, machine);
    };
    let after = machine.dump();
    prop_assert_eq!(
        applied.reply.is_ok(),
        stored == &*without_id,
        "{:?}",
        applied.reply
    );
    prop_assert_eq!(&applied.effects, &vec![]);
    let unchanged = Dump {
        applied: after.applied,
        time: after.time,
        term: after.term,
        commands: after.commands.clone(),
        ..before.clone()
    };
    let is_audited = applied.reply.is_err();
    let with_audit = Dump {
        audit: after.audit.clone(),
        audit_next: after.audit_next,
        audit_anchor: after.audit_anchor,
        ..unchanged.clone()
    };
    prop_assert_eq!(
        debug_text(&if is_audited { with_audit } else { unchanged }),
        debug_text(&after),
        "an operation was executed twice"
    );
    Ok(())
}

fn check_transition(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    let after = machine.dump();
    prop_assert!(after.applied >= before.applied && after.time >= before.time);
    for (segment, old) in &before.ownerships {
        let new = after.ownerships[segment];
        let with_new_successor = Ownership {
            successor: new.successor,
            ..*old
        };
        prop_assert!(
            new == with_new_successor || new.epoch > old.epoch,
            "{}: {:?} after {:?}",
            segment,
            new,
            old
        );
        prop_assert!(
            new.owner == old.owner || new.epoch > old.epoch,
            "{}: {:?} after {:?}",
            segment,
            new,
            old
        );
    }
    for id in after
        .nodes
        .keys()
        .filter(|id| !before.nodes.contains_key(id))
    {
        prop_assert!(
            *id > NodeId(before.applied) || *id == NodeId(after.applied) || *id == NodeId(1),
            "node id {} may have been assigned before",
            id
        );
    }
    if applied.reply.is_err() {
        prop_assert_eq!(&applied.effects, &vec![]);
        check_refusal_audited(before, &after, command, applied)?;
        let expected = Dump {
            applied: after.applied,
            time: after.time,
            term: after.term,
            commands: after.commands.clone(),
            audit: after.audit.clone(),
            audit_next: after.audit_next,
            audit_anchor: after.audit_anchor,
            ..before.clone()
        };
        prop_assert_eq!(
            debug_text(&expected),
            debug_text(&after),
            "refused: {:?}",
            applied.reply
        );
        let is_unchanged = |record: Arc<TagCommand>| {
            before
                .commands
                .iter()
                .filter_map(StoredCommand::load)
                .any(|earlier| Arc::ptr_eq(&earlier, &record))
        };
        prop_assert!(
            after
                .commands
                .iter()
                .filter_map(StoredCommand::load)
                .all(is_unchanged),
            "refused: {:?}",
            applied.reply
        );
    }
    if let LogCommand::ReportCommands { node, reports } = command {
        for effect in &applied.effects {
            let Effect::CommandChanged { id } = effect else {
                continue;
            };
            let Some(record) = machine.command(id) else {
                continue;
            };
            if restores::is_changed_by_new_row(before, record, machine) {
                continue;
            }
            let ownership = after.ownerships[record.tag.segment()];
            let is_reported = reports
                .iter()
                .any(|report| report.id == *id && report.epoch == ownership.epoch);
            prop_assert!(
                is_reported && ownership.owner == Some(*node),
                "a report from node {:?} was accepted for {:?}",
                node,
                record
            );
        }
    }
    check_control(before, command, applied.reply.as_ref().ok(), machine)?;
    restores::check_restores(before, machine)?;
    check_operate(before, command, applied, machine)?;
    check_interlocks(before, command, applied.reply.as_ref().ok(), machine)?;
    check_ownership(before, command, applied, &after)
}
