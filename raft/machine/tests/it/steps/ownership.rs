//! Checks how a single log entry may change sessions, segment ownership and write holds.

use labkeeper_machine::{
    ApplyResult, Dump, FeatureLevel, LogCommand, Operation, Ownership, Reply, Session,
};
use labkeeper_model::site::Takeover;
use labkeeper_model::{CommandState, NodeId, SessionId};
use proptest::prelude::*;

pub(crate) fn check_ownership(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    after: &Dump,
) -> Result<(), TestCaseError> {
    for (segment, new) in &after.ownerships {
        let old = before.ownerships.get(segment).copied().unwrap_or_default();
        if old.session != SessionId(0) && (old.owner, old.session) != (new.owner, new.session) {
            prop_assert!(
                may_end_ownership(before, command, segment, &old),
                "{segment}: {old:?} -> {new:?} by {command:?}"
            );
        }
        if new.epoch != old.epoch && new.session != SessionId(0) {
            if old.session != SessionId(0) && after.feature_level >= FeatureLevel::Five {
                check_safe_policy(before, segment, after)?;
            }
            prop_assert!(
                is_valid_grant(after, segment, &old, new),
                "{segment}: {old:?} -> {new:?} by {command:?}"
            );
        }
    }
    check_sessions(before, command, applied, after)?;
    if let (Some(Operation::Setpoint(request)), Ok(Reply::Command(record))) =
        (command.operation(), &applied.reply)
    {
        let is_new = before
            .commands
            .iter()
            .all(|earlier| earlier.id() != record.id);
        let committed = is_new && record.state() == CommandState::Committed;
        let spec = after.site.tag(&request.tag).map(|(_, spec)| spec);
        let safe = spec.and_then(|spec| spec.accept(spec.safe.as_ref()?).ok());
        let passes_hold = after.feature_level >= FeatureLevel::Five && safe == record.accepted;
        prop_assert!(
            !committed || passes_hold || !before.holds.contains_key(&request.tag),
            "{} is held",
            request.tag
        );
    }
    Ok(())
}

/// Checks that a new owner inherits no write that would undo `takeover = "safe"`.
fn check_safe_policy(before: &Dump, segment: &str, after: &Dump) -> Result<(), TestCaseError> {
    for (tag, _, spec) in after.site.tags_of(segment) {
        let Some(setpoint) = after.setpoints.get(&tag) else {
            continue;
        };
        let is_inherited = before.setpoints.get(&tag) == Some(setpoint);
        let is_open = matches!(
            setpoint.state,
            CommandState::Committed | CommandState::Dispatched
        );
        if spec.takeover == Takeover::Safe && is_inherited && is_open {
            prop_assert!(spec.is_safe(&setpoint.value), "{tag}: {setpoint:?}");
        }
    }
    Ok(())
}

/// Returns whether `command` may end this ownership. Only the end of the owner's session or a
/// release by the owner may do so.
fn may_end_ownership(before: &Dump, command: &LogCommand, segment: &str, old: &Ownership) -> bool {
    let session = old
        .owner
        .and_then(|owner| before.sessions.get(&owner))
        .copied();
    let is_owner = |node: &NodeId, id: &SessionId| old.owner == Some(*node) && *id == old.session;
    match command {
        LogCommand::OpenSession { node, .. } => old.owner == Some(*node),
        LogCommand::ExpireSession {
            node,
            session: id,
            seq,
        } => is_owner(node, id) && session.is_some_and(|session| session.seq == *seq),
        LogCommand::EndSession { node, session: id } => is_owner(node, id),
        LogCommand::ReleaseSegment {
            node,
            session: id,
            segment: released,
            epoch,
        } => is_owner(node, id) && released == segment && *epoch == old.epoch,
        _ => false,
    }
}

/// Returns whether this grant is allowed. The session must be alive. A new owner must also not be
/// draining, and must have the segment in its reach list.
fn is_valid_grant(after: &Dump, segment: &str, old: &Ownership, new: &Ownership) -> bool {
    let Some(owner) = new.owner else { return false };
    let alive = after
        .sessions
        .get(&owner)
        .is_some_and(|session| session.alive && session.id == new.session);
    let reaches = after.nodes.get(&owner).is_some_and(|node| {
        node.reach
            .iter()
            .any(|reached| reached == "*" || reached == segment)
    });
    alive && (old.owner == Some(owner) || (reaches && !after.draining.contains(&owner)))
}

fn check_sessions(
    before: &Dump,
    command: &LogCommand,
    applied: &ApplyResult,
    after: &Dump,
) -> Result<(), TestCaseError> {
    prop_assert!(after.last_session >= before.last_session);
    for (node, new) in &after.sessions {
        match before.sessions.get(node) {
            Some(old) if old.id == new.id => {
                prop_assert!(
                    new.seq >= old.seq && new.renewed >= old.renewed && (old.alive || new == old),
                    "{old:?} -> {new:?}"
                );
            }
            _ => prop_assert!(
                new.id > before.last_session || before.last_session == SessionId::MAX,
                "{new:?} by {command:?}"
            ),
        }
    }
    let previous = |node: &NodeId| before.sessions.get(node).copied();
    match (command, &applied.reply) {
        (LogCommand::RenewSession { node, session, seq }, Ok(_)) => {
            let is_renewable =
                |current: Session| current.alive && current.id == *session && current.seq < *seq;
            prop_assert!(
                previous(node).is_some_and(is_renewable),
                "{:?} renewed by {command:?}",
                previous(node)
            );
        }
        (LogCommand::ExpireSession { node, session, seq }, Ok(Reply::Expired { ended })) => {
            let matches =
                |current: Session| current.alive && (current.id, current.seq) == (*session, *seq);
            prop_assert_eq!(
                *ended,
                previous(node).is_some_and(matches),
                "{:?} by {:?}",
                previous(node),
                command
            );
        }
        (
            LogCommand::OpenSession {
                node, after: known, ..
            },
            Ok(_),
        ) => {
            prop_assert!(
                previous(node).is_none_or(|current| current.id <= *known),
                "{:?} replaced by {command:?}",
                previous(node)
            );
        }
        _ => {}
    }
    Ok(())
}
