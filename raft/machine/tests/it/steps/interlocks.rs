//! Checks how a single log entry may change interlocks.

use labkeeper_machine::interlocks::{DEFEAT_MAX, InterlockState, Verdict};
use labkeeper_machine::{
    Dump, FeatureLevel, InterlockCommand, InterlockOp, LogCommand, Machine, Operation, Reply,
};
use labkeeper_model::site::InterlockStage;
use labkeeper_model::{CommandState, Name};
use proptest::prelude::*;

pub(crate) fn check_interlocks(
    before: &Dump,
    command: &LogCommand,
    reply: Option<&Reply>,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    let after = machine.dump();
    prop_assert!(
        after.feature_level >= FeatureLevel::Five || after.interlocks.unfinished.is_empty()
    );
    let blank = InterlockState::default();
    for name in after.site.interlocks.keys() {
        let old = before.interlocks.states.get(name).unwrap_or(&blank);
        let new = after.interlocks.states.get(name).unwrap_or(&blank);
        let reconfigured = before.site.interlocks.get(name) != after.site.interlocks.get(name);
        let reset = matches!(command.operation(), Some(Operation::Interlock(interlock, InterlockOp::Reset)) if interlock == name);
        let was_healthy = old.verdict == Some(Verdict::Healthy) && old.epoch == new.epoch;
        prop_assert!(
            !old.latched || new.latched || reconfigured || (reset && was_healthy),
            "{name}: {old:?} -> {new:?} by {command:?}"
        );
        let is_report = matches!(
            command,
            LogCommand::Interlock(InterlockCommand::Report { .. })
        );
        prop_assert!(
            old.verdict == new.verdict || is_report || reconfigured,
            "{name}: {old:?} -> {new:?} by {command:?}"
        );
        let bounded = new
            .defeat
            .as_ref()
            .is_none_or(|defeat| defeat.until <= after.time.saturating_add(DEFEAT_MAX));
        prop_assert!(bounded, "{name}: {new:?}");
        check_trip(name, new, machine)?;
    }
    if let (Some(Operation::Setpoint(request)), Some(Reply::Command(record))) =
        (command.operation(), reply)
    {
        let is_new = before
            .commands
            .iter()
            .all(|earlier| earlier.id() != record.id);
        let tag = machine
            .site()
            .tag(&request.tag)
            .filter(|_| is_new && record.state() == CommandState::Committed);
        let is_non_safe_write = tag
            .zip(record.accepted.as_ref())
            .is_some_and(|((_, spec), accepted)| !spec.is_safe(accepted));
        prop_assert!(
            !is_non_safe_write
                || machine
                    .unfinished_forcings(request.tag.segment())
                    .iter()
                    .all(|(_, tag)| *tag != request.tag),
            "{request:?} has not ended the forcing"
        );
        let blocking = machine
            .interlocks_of(&request.tag)
            .find(|(_, view)| view.blocks() && !machine.awaits_verdict(view));
        prop_assert!(
            !is_non_safe_write || blocking.is_none(),
            "{request:?} in spite of {blocking:?}"
        );
    }
    Ok(())
}

/// Checks that a tripped interlock blocks writes to its tags, and latches if its stage is
/// `Protect`. A defeated interlock is exempt.
fn check_trip(name: &Name, state: &InterlockState, machine: &Machine) -> Result<(), TestCaseError> {
    let view = machine
        .interlock(name.as_str())
        .ok_or_else(|| TestCaseError::fail(name.to_string()))?;
    let tripped = matches!(state.verdict, Some(Verdict::Tripped { .. })) && state.defeat.is_none();
    prop_assert!(!tripped || view.blocks(), "{name}: {view:?}");
    let latches = tripped && view.is_current && view.spec.stage == InterlockStage::Protect;
    prop_assert!(!latches || state.latched, "{name}: {view:?}");
    Ok(())
}
