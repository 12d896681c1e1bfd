//! What one entry may do to control.

use super::wished;
use labkeeper_machine::authority::{ASK_GRACE, Control};
use labkeeper_machine::{Command, ControlDeed, Deed, Dump, Machine, Origin, Reply};
use labkeeper_model::{CommandState, Scope};
use proptest::prelude::*;

pub(crate) fn check_control(before: &Dump, command: &Command, reply: Option<&Reply>, machine: &Machine) -> Result<(), TestCaseError> {
    let after = machine.dump();
    for (scope, control) in &before.authority.held {
        let now = after.authority.held.get(scope);
        let kept = now.is_some_and(|now| now.holder == control.holder && now.since == control.since);
        prop_assert!(kept || may_lose(before, command, scope, control, &after), "{scope}: {control:?} -> {now:?} by {command:?}");
    }
    for (scope, control) in &after.authority.held {
        let takes = matches!(wished(command), Some((Origin { actor, .. }, Deed::Control(taken, ControlDeed::Take { .. }))) if taken == scope && *actor == control.holder);
        let earlier = before.authority.held.get(scope).is_some_and(|earlier| earlier.holder == control.holder);
        prop_assert!(takes || earlier, "{scope}: {control:?} by {command:?}");
    }
    if let (Some((origin, Deed::Setpoint(request))), Some(Reply::Command(record))) = (wished(command), reply) {
        let is_fresh = before.commands.iter().all(|earlier| earlier.id != record.id);
        let tag = before.site.tag(&request.tag).filter(|_| is_fresh && record.state() == CommandState::Committed);
        if let (Some((device, tag)), Some(accepted)) = (tag, &record.accepted)
            && !tag.is_safe(accepted)
        {
            let holder = machine.control_of(request.tag.device()).map(|(_, control)| &control.holder);
            prop_assert!(holder.map_or(!device.exclusive, |holder| *holder == origin.actor), "{request:?} against {holder:?}");
        }
    }
    Ok(())
}

/// Whether control may end by this command: given back, run out, broken with a reason, taken after the grace, or not declared any more.
fn may_lose(before: &Dump, command: &Command, scope: &Scope, control: &Control, after: &Dump) -> bool {
    let runs_out = after.time >= control.until;
    let gone = !scope.is_declared(&after.site);
    let deed = match wished(command) {
        Some((Origin { actor, .. }, Deed::Control(given, ControlDeed::Give))) => given == scope && *actor == control.holder,
        Some((Origin { actor, reason, .. }, Deed::Control(broken, ControlDeed::Break))) => {
            broken.overlaps(scope, &before.site) && *actor != control.holder && !reason.is_empty()
        }
        Some((Origin { actor, .. }, Deed::Control(taken, ControlDeed::Take { .. }))) => {
            let asked = control.asked.as_ref().is_some_and(|asked| asked.at.saturating_add(ASK_GRACE) <= after.time);
            taken.overlaps(scope, &before.site) && *actor != control.holder && asked
        }
        _ => false,
    };
    runs_out || gone || deed
}
