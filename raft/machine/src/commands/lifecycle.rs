//! The state transitions of a tag command, and the one function that performs them.
//!
//! ```text
//!   committed --> dispatched --> written --> verified              reported by the owner
//!       |             |             |
//!       +-------------+-------------+--> failed, verify_failed, unknown      reported by the owner
//!       +-------------+-------------+--> superseded                the tag has a newer setpoint
//!       +-------------+-------------+--> cancelled                 the tag was removed, or the ramp was stopped
//!       |
//!       +--> expired                                               the deadline passed before the owner started
//!
//!   rejected, expired                                              at once, without being committed
//! ```
//!
//! Actions follow the same transitions, with two differences: nothing supersedes an action, and an
//! action is never sent before its `dispatched` report is committed.
//!
//! A report may be lost, so steps may be skipped. A step is never undone. `written` is the final
//! state for a tag without verification: neither the tag nor a readback tag can be read, so nothing
//! more will ever be known.

use crate::Machine;
use crate::commands::CommandPhase;
use crate::invariant::Invariant;
use crate::reply::Effect;
use crate::state::{CommandKind, Setpoint, Setpoints, TagCommand};
use crate::text::MESSAGE_LEN_MAX;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, Message, NodeId, TagPath, Timestamp, Value,
};
use std::sync::Arc;

/// One state transition of a command.
pub(crate) struct CommandStep {
    pub(crate) state: CommandState,
    pub(crate) time: Timestamp,
    pub(crate) error: Option<(ErrorCode, Message)>,
    /// The node that reported the step.
    pub(crate) owner: Option<NodeId>,
    /// Present only with `dispatched`.
    pub(crate) intent: Option<DispatchIntent>,
}

/// An owner's report that it is about to execute a command.
pub(crate) struct DispatchIntent {
    pub(crate) epoch: Epoch,
    pub(crate) probe_before: Option<Value>,
}

/// Returns whether a command may go from one state to another.
pub(crate) fn is_valid_transition(from: CommandState, to: CommandState) -> bool {
    match to {
        // A request is rejected instead of being committed, never afterwards.
        CommandState::Rejected => false,
        // `expired` guarantees that nothing was written, and a dispatched command may have been.
        CommandState::Expired => from == CommandState::Committed,
        _ => !from.is_terminal() && rank(to) > rank(from),
    }
}

fn rank(state: CommandState) -> u8 {
    match state {
        CommandState::Received => 0,
        CommandState::Validated => 1,
        CommandState::Committed => 2,
        CommandState::Dispatched => 3,
        CommandState::Written => 4,
        _ => 5,
    }
}

/// Returns whether the owner has work left for an action, or for the command that made a tag's
/// current setpoint.
pub(crate) fn phase_by_state(site: &SiteSpec, record: &TagCommand) -> CommandPhase {
    match record.state() {
        CommandState::Committed | CommandState::Dispatched => CommandPhase::Outstanding,
        CommandState::Written if is_verified_by_reading(site, record) => CommandPhase::Outstanding,
        _ => CommandPhase::Ended,
    }
}

fn is_verified_by_reading(site: &SiteSpec, record: &TagCommand) -> bool {
    let verification = || {
        let (device, tag) = site.tag(&record.tag)?;
        let (name, _) = device.tags.get_key_value(record.tag.tag())?;
        // Reading an action's own tag afterwards does not show whether the action was executed.
        if record.kind == CommandKind::Action {
            tag.verify.clone()
        } else {
            tag.verification(name, record.accepted.as_ref()?)
        }
    };
    verification().is_some()
}

/// Returns whether a command made this setpoint. The id alone is not enough: a setpoint outlives
/// the record of its command, and an evicted id may be reused for another request.
pub(crate) fn is_set_by(setpoint: &Setpoint, record: &TagCommand) -> bool {
    setpoint.command_id == record.id && setpoint.revision == record.revision
}

/// Returns whether the owner has work left for a command. Of a tag's setpoint commands, only
/// the one that made the current setpoint can be outstanding.
pub(crate) fn command_phase(
    site: &SiteSpec,
    setpoints: &Setpoints,
    record: &TagCommand,
) -> CommandPhase {
    if record.kind == CommandKind::Action {
        return phase_by_state(site, record);
    }

    let is_latest = setpoints
        .get(&record.tag)
        .is_some_and(|setpoint| is_set_by(setpoint, record));
    if is_latest {
        phase_by_state(site, record)
    } else {
        CommandPhase::Ended
    }
}

impl Machine {
    /// Returns the command that made a tag's current setpoint, if the owner has not finished it.
    pub(crate) fn outstanding_setpoint_command(&self, tag: &TagPath) -> Option<CommandId> {
        let setpoint = self.setpoints.get(tag)?;
        let record = self.commands.get(&setpoint.command_id)?;
        (record.tag == *tag && is_set_by(setpoint, record) && self.commands.is_outstanding(record))
            .then_some(record.id)
    }

    /// Moves a command, and the setpoint that it made, to another state. A step's time is raised to
    /// that of the previous step if it is earlier: the clocks of nodes differ, but the order of the
    /// steps is certain.
    pub(crate) fn advance_command(
        &mut self,
        id: &CommandId,
        step: CommandStep,
        effects: &mut Vec<Effect>,
    ) {
        let Some(mut record) = self.commands.remove(id) else {
            return;
        };

        let before = record.state();
        self.violation_log.check(
            is_valid_transition(before, step.state),
            Invariant::LifecycleForward,
            self.applied,
            || format!("command {id} from {before} to {}", step.state),
        );

        let changed = Arc::make_mut(&mut record);
        let earliest = changed.steps.last().map_or(step.time, |last| last.1);
        changed.steps.push((step.state, step.time.max(earliest)));
        changed.error = step
            .error
            .map(|(code, message)| (code, self.stored(message, MESSAGE_LEN_MAX)));
        changed.owner = step.owner.or(changed.owner);
        if let Some(intent) = step.intent {
            changed.probe_before = intent.probe_before;
            changed.dispatched_epoch = Some(intent.epoch);
        }

        // A command that a newer setpoint has replaced must not change that setpoint's state.
        if let Some(setpoint) = self.setpoints.get_mut(&record.tag)
            && is_set_by(setpoint, &record)
        {
            Arc::make_mut(setpoint).state = step.state;
        }
        self.audit.write_outcome(&self.context(), &record);

        let phase = command_phase(&self.site, &self.setpoints, &record);
        let may_undo = before == CommandState::Committed
            && record.kind == CommandKind::Setpoint
            && record.probe_before.is_some();
        // A ramp that has started may have taken a step.
        let unsent = (may_undo && self.ramp_of(&record).is_none()).then(|| Arc::clone(&record));

        self.interlocks.replace_forcing_if_sent(&self.site, &record);
        self.commands.insert(record, phase);
        self.operate
            .sync_ramp_with_command(&self.commands, id, self.time);
        effects.push(Effect::CommandChanged { id: *id });

        if let Some(record) = unsent {
            self.undo_undelivered(&record, effects);
        }
    }

    /// Ends a command by the state machine's own decision, without a report from an owner.
    pub(crate) fn end_command(
        &mut self,
        id: &CommandId,
        state: CommandState,
        error: (ErrorCode, Message),
        effects: &mut Vec<Effect>,
    ) {
        let step = CommandStep {
            state,
            time: self.time,
            error: Some(error),
            owner: None,
            intent: None,
        };
        self.advance_command(id, step, effects);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CommandState::{
        Cancelled, Committed, Dispatched, Expired, Failed, Superseded, Unknown, Verified,
        VerifyFailed, Written,
    };

    #[test]
    fn states_only_go_forward_and_end_once() {
        for from in CommandState::ALL {
            for to in CommandState::ALL {
                let expected = match from {
                    Committed => [
                        Dispatched,
                        Written,
                        Verified,
                        Expired,
                        Superseded,
                        Cancelled,
                        Failed,
                        VerifyFailed,
                        Unknown,
                    ]
                    .contains(&to),
                    Dispatched => [
                        Written,
                        Verified,
                        Superseded,
                        Cancelled,
                        Failed,
                        VerifyFailed,
                        Unknown,
                    ]
                    .contains(&to),
                    Written => [
                        Verified,
                        Superseded,
                        Cancelled,
                        Failed,
                        VerifyFailed,
                        Unknown,
                    ]
                    .contains(&to),
                    _ => continue,
                };
                assert_eq!(is_valid_transition(from, to), expected, "{from} -> {to}");
            }
            if from.is_terminal() {
                assert!(
                    CommandState::ALL
                        .iter()
                        .all(|to| !is_valid_transition(from, *to)),
                    "{from} is an end"
                );
            }
        }
    }
}
