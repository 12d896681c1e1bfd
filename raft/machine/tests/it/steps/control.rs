//! Checks how a single log entry may change control locks.

use super::as_request;
use labkeeper_machine::commands::control_lock::{ControlLock, HANDOVER_GRACE};
use labkeeper_machine::{ControlOp, Dump, LogCommand, Machine, Operation, Reply, RequestOrigin};
use labkeeper_model::{CommandState, Scope};
use proptest::prelude::*;

pub(crate) fn check_control(
    before: &Dump,
    command: &LogCommand,
    reply: Option<&Reply>,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    let after = machine.dump();
    for (scope, lock) in &before.control_locks.held {
        let lock_after = after.control_locks.held.get(scope);
        let is_retained = lock_after
            .is_some_and(|current| current.holder == lock.holder && current.since == lock.since);
        prop_assert!(
            is_retained || may_end_lock(before, command, scope, lock, &after),
            "{scope}: {lock:?} -> {lock_after:?} by {command:?}"
        );
    }
    for (scope, lock) in &after.control_locks.held {
        let is_taken = matches!(
            as_request(command),
            Some((RequestOrigin { actor, .. }, Operation::Control(taken, ControlOp::Take { .. })))
                if taken == scope && *actor == lock.holder
        );
        let earlier = before
            .control_locks
            .held
            .get(scope)
            .is_some_and(|earlier| earlier.holder == lock.holder);
        prop_assert!(is_taken || earlier, "{scope}: {lock:?} by {command:?}");
    }
    if let (Some((origin, Operation::Setpoint(request))), Some(Reply::Command(record))) =
        (as_request(command), reply)
    {
        let is_new = before
            .commands
            .iter()
            .all(|earlier| earlier.id() != record.id);
        let tag = before
            .site
            .tag(&request.tag)
            .filter(|_| is_new && record.state() == CommandState::Committed);
        if let (Some((device, tag)), Some(accepted)) = (tag, &record.accepted)
            && !tag.is_safe(accepted)
        {
            let holder = machine
                .control_lock_of(request.tag.device())
                .map(|(_, lock)| &lock.holder);
            prop_assert!(
                holder.map_or(!device.exclusive, |holder| *holder == origin.actor),
                "{request:?} against {holder:?}"
            );
        }
    }
    Ok(())
}

/// Returns whether `command` may end this control lock. A lock may be released, expire, be broken
/// with a reason, be taken over after the grace period, or lose its scope in the configuration.
fn may_end_lock(
    before: &Dump,
    command: &LogCommand,
    scope: &Scope,
    lock: &ControlLock,
    after: &Dump,
) -> bool {
    let is_expired = after.time >= lock.until;
    let is_unconfigured = !scope.is_configured(&after.site);
    let is_ended_by_op = match as_request(command) {
        Some((RequestOrigin { actor, .. }, Operation::Control(given, ControlOp::Give))) => {
            given == scope && *actor == lock.holder
        }
        Some((
            RequestOrigin { actor, reason, .. },
            Operation::Control(broken, ControlOp::Break),
        )) => broken.overlaps(scope, &before.site) && *actor != lock.holder && !reason.is_empty(),
        Some((RequestOrigin { actor, .. }, Operation::Control(taken, ControlOp::Take { .. }))) => {
            let handover = lock
                .handover_request
                .as_ref()
                .is_some_and(|handover| handover.at.saturating_add(HANDOVER_GRACE) <= after.time);
            taken.overlaps(scope, &before.site) && *actor != lock.holder && handover
        }
        _ => false,
    };
    is_expired || is_unconfigured || is_ended_by_op
}
