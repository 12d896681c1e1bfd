//! Encodes and decodes the commands and state of control locks, for the log and for snapshots.

use labkeeper_machine::commands::control_lock::{
    ControlLock, ControlLocks, HandoverRequest, LockLoss, LockLossCause,
};
use labkeeper_machine::{ControlOp, LogCommand, Operation, RequestOrigin};
use labkeeper_model::{Scope, Timestamp};
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::v1;
use labkeeper_proto::v1::authority_command_record::Kind;
use std::time::Duration;

pub(super) fn op_to_wire(
    scope: String,
    op: ControlOp,
    actor: String,
    client: String,
    reason: String,
) -> v1::AuthorityCommandRecord {
    let kind = match op {
        ControlOp::Take { duration } => Kind::Take(v1::TakeControl {
            scope,
            actor,
            client,
            reason,
            hold_ns: nanos(duration),
        }),
        ControlOp::Renew => Kind::Renew(v1::RenewControl {
            scope,
            actor,
            client,
        }),
        ControlOp::Give => Kind::Give(v1::GiveControl { scope, actor }),
        ControlOp::Ask => Kind::Ask(v1::AskForControl {
            scope,
            actor,
            reason,
        }),
        ControlOp::Break => Kind::Break(v1::BreakControl {
            scope,
            actor,
            reason,
        }),
    };
    v1::AuthorityCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(
    record: v1::AuthorityCommandRecord,
) -> Result<LogCommand, ConvertError> {
    Ok(match required("authority.kind", record.kind)? {
        Kind::Take(take) => Operation::Control(
            scope(&take.scope)?,
            ControlOp::Take {
                duration: Duration::from_nanos(take.hold_ns),
            },
        )
        .into_command(RequestOrigin::new(take.actor, take.reason).with_client(take.client)),
        Kind::Renew(renew) => Operation::Control(scope(&renew.scope)?, ControlOp::Renew)
            .into_command(RequestOrigin::new(renew.actor, "").with_client(renew.client)),
        Kind::Give(give) => Operation::Control(scope(&give.scope)?, ControlOp::Give)
            .into_command(RequestOrigin::new(give.actor, "")),
        Kind::Ask(ask) => Operation::Control(scope(&ask.scope)?, ControlOp::Ask)
            .into_command(RequestOrigin::new(ask.actor, ask.reason)),
        Kind::Break(broken) => Operation::Control(scope(&broken.scope)?, ControlOp::Break)
            .into_command(RequestOrigin::new(broken.actor, broken.reason)),
    })
}

pub(super) fn state_to_wire(state: &ControlLocks) -> v1::AuthorityStateRecord {
    v1::AuthorityStateRecord {
        held: state
            .held
            .iter()
            .map(|(scope, lock)| lock_to_wire(scope, lock))
            .collect(),
        lost: state
            .lost
            .iter()
            .map(|(scope, loss)| loss_to_wire(scope, loss))
            .collect(),
    }
}

pub(super) fn state_from_wire(
    record: Option<v1::AuthorityStateRecord>,
) -> Result<ControlLocks, ConvertError> {
    let record = record.unwrap_or_default();
    Ok(ControlLocks {
        held: record
            .held
            .into_iter()
            .map(lock_from_wire)
            .collect::<Result<_, _>>()?,
        lost: record
            .lost
            .into_iter()
            .map(loss_from_wire)
            .collect::<Result<_, _>>()?,
    })
}

fn lock_to_wire(scope: &Scope, lock: &ControlLock) -> v1::ControlRecord {
    let request = lock
        .handover_request
        .as_ref()
        .map(|request| v1::ControlAskedRecord {
            actor: request.actor.clone(),
            reason: request.reason.clone(),
            at_unix_ns: request.at.0,
        });
    v1::ControlRecord {
        scope: scope.to_string(),
        holder: lock.holder.clone(),
        client: lock.client.clone(),
        reason: lock.reason.clone(),
        since_unix_ns: lock.since.0,
        hold_ns: nanos(lock.duration),
        until_unix_ns: lock.until.0,
        asked: request,
    }
}

fn lock_from_wire(record: v1::ControlRecord) -> Result<(Scope, ControlLock), ConvertError> {
    let request = record.asked.map(|request| HandoverRequest {
        actor: request.actor,
        reason: request.reason,
        at: Timestamp(request.at_unix_ns),
    });
    let lock = ControlLock {
        holder: record.holder,
        client: record.client,
        reason: record.reason,
        since: Timestamp(record.since_unix_ns),
        duration: Duration::from_nanos(record.hold_ns),
        until: Timestamp(record.until_unix_ns),
        handover_request: request,
    };
    Ok((scope(&record.scope)?, lock))
}

fn loss_to_wire(scope: &Scope, loss: &LockLoss) -> v1::ControlLossRecord {
    let (by, reason) = match &loss.cause {
        LockLossCause::Expired => ("", ""),
        LockLossCause::Taken { by } => (by.as_str(), ""),
        LockLossCause::Broken { by, reason } => (by.as_str(), reason.as_str()),
    };
    v1::ControlLossRecord {
        scope: scope.to_string(),
        holder: loss.holder.clone(),
        client: loss.client.clone(),
        at_unix_ns: loss.at.0,
        by: by.to_owned(),
        reason: reason.to_owned(),
    }
}

/// Infers how control was lost from the empty fields. This is unambiguous: the actor who takes or
/// breaks control is never empty, and neither is the reason for breaking it.
fn loss_from_wire(record: v1::ControlLossRecord) -> Result<(Scope, LockLoss), ConvertError> {
    let cause = match (record.by, record.reason) {
        (by, _) if by.is_empty() => LockLossCause::Expired,
        (by, reason) if reason.is_empty() => LockLossCause::Taken { by },
        (by, reason) => LockLossCause::Broken { by, reason },
    };
    Ok((
        scope(&record.scope)?,
        LockLoss {
            holder: record.holder,
            client: record.client,
            at: Timestamp(record.at_unix_ns),
            cause,
        },
    ))
}

fn scope(text: &str) -> Result<Scope, ConvertError> {
    Scope::parse(text)
        .ok_or_else(|| ConvertError::new("authority.scope", format!("{text:?} is not a scope")))
}

/// Converts to nanoseconds, saturating at 584 years.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
