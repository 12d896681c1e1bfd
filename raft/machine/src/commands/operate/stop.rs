//! Stops a tag. A stop is an ordinary action that a setpoint names as its `stop`. The entry that
//! commits it also ends the commands that could start the move again, so no owner sends them
//! afterwards. All of this applies from feature level 4 on.

use super::{RampOp, RampState};
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{CommandKind, Setpoints, TagCommand};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::{SafeRamp, SiteSpec, Takeover};
use labkeeper_model::{CommandState, ErrorCode, Message, TagPath, Value, msg};
use std::sync::Arc;

impl Machine {
    /// Returns the stop action of a setpoint.
    pub fn stop_action(&self, setpoint: &TagPath) -> Option<TagPath> {
        stop_action(&self.site, self.feature_level, setpoint)
    }

    /// Returns whether a command is a stop. It then overtakes other commands, and no hold, control
    /// lock or interlock blocks it.
    pub fn is_stop(&self, record: &TagCommand) -> bool {
        record.kind == CommandKind::Action
            && self
                .accept_as_stop(&record.tag, Some(&record.requested), &record.call.arguments)
                .is_some()
    }

    /// Returns the value to write if a request for an action is a stop. With another value or with
    /// arguments, it could do anything.
    pub fn accept_as_stop(
        &self,
        tag: &TagPath,
        value: Option<&Value>,
        arguments: &str,
    ) -> Option<Value> {
        if self.feature_level() < FeatureLevel::Four || !arguments.is_empty() {
            return None;
        }

        let (_, spec) = self.site.tag(tag)?;
        let accepted = spec
            .stop_value()
            .filter(|stop| value.is_none_or(|value| spec.accept(value).as_ref() == Ok(stop)))?;
        (!self.site.stopped_by(tag).is_empty()).then_some(accepted)
    }

    /// Returns the tags whose earlier ramps go on after a safe action of their device. Only the site
    /// knows whether they can undo it, and it declares that with `stop`.
    pub fn ramps_that_outlast(&self, action: &TagCommand) -> Vec<&TagPath> {
        let is_sent = matches!(
            action.state(),
            CommandState::Written | CommandState::Verified
        );
        if action.kind != CommandKind::Action || !is_sent || !self.sets_safe_value(action) {
            return vec![];
        }

        let is_ramping = |record: &TagCommand| {
            self.ramp_of(record)
                .is_some_and(|ramp| ramp.state == RampState::Ramping)
        };
        self.outstanding(action.tag.segment())
            .filter(|record| record.log_index < action.log_index)
            .filter(|record| record.tag.device() == action.tag.device())
            .filter(|record| is_ramping(record) && !self.sets_safe_value(record))
            .map(|record| &record.tag)
            .collect()
    }

    /// Ends the commands that a stop overtakes. These include the device's actions, because any of
    /// them may start a move.
    pub(crate) fn cancel_for_stop(&mut self, stop: &TagCommand, effects: &mut Vec<Effect>) {
        let setpoints = self.site.stopped_by(&stop.tag);
        for tag in &setpoints {
            self.cancel_move(tag, (&stop.actor, &stop.reason), effects);
        }

        let is_affected = |tag: &TagPath| {
            setpoints
                .iter()
                .any(|setpoint| setpoint.device() == tag.device())
        };
        self.cancel_actions(stop.tag.segment(), is_affected, &stop.actor, effects);
    }

    /// Cancels the setpoint of a tag whose device is being stopped, unless the device is known to
    /// have arrived.
    pub(crate) fn cancel_move(
        &mut self,
        tag: &TagPath,
        (actor, reason): (&str, &str),
        effects: &mut Vec<Effect>,
    ) {
        if self.outstanding_setpoint_command(tag).is_some() {
            let stop = self.ramp_op(tag, RampOp::Stop, (actor, reason), effects);
            let is_stopping = self
                .ramp(tag)
                .is_some_and(|ramp| ramp.state == RampState::Stopping);
            if stop.is_ok() && is_stopping {
                // The device may lag behind the ramp, so its last step must not become the
                // setpoint.
                self.finish_ramp_stop(tag, None, effects);
            }
        }
        if let Some(id) = self.outstanding_setpoint_command(tag) {
            self.end_command(&id, CommandState::Cancelled, stopped_by(actor), effects);
        }

        // A tag that is its own readback can show the target while the device is still moving. Only
        // `done` or a separate readback shows that it has arrived.
        let has_evidence = self.site.tag(tag).is_some_and(|(_, spec)| {
            spec.done.is_some()
                || spec
                    .verify
                    .as_ref()
                    .is_some_and(|verify| verify.readback.as_str() != tag.tag())
        });
        let is_ramp_stopped = self
            .ramp(tag)
            .is_some_and(|ramp| ramp.state == RampState::Stopped);
        if !has_evidence || self.drifts.contains(tag) || is_ramp_stopped {
            withdraw_setpoint(&mut self.setpoints, tag, effects);
        }

        self.end_policy_ramp(tag, effects);
    }

    /// Ends Labkeeper's own writes to a tag that has no stop action. A written setpoint stays open,
    /// because the device continues.
    pub(super) fn halt(
        &mut self,
        tag: &TagPath,
        (actor, reason): (&str, &str),
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        match self.ramp_op(tag, RampOp::Stop, (actor, reason), effects) {
            Err(rejection) if rejection.code == ErrorCode::NoRamp => {}
            Err(rejection) => return Err(rejection),
            Ok(_) if self.outstanding_setpoint_command(tag).is_some() => return Ok(Reply::Done),
            Ok(_) => {}
        }

        let effects_before = effects.len();
        let is_unwritten = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.state != CommandState::Written);
        if is_unwritten && let Some(id) = self.outstanding_setpoint_command(tag) {
            self.end_command(&id, CommandState::Cancelled, stopped_by(actor), effects);
        }
        self.cancel_actions(tag.segment(), |action| action == tag, actor, effects);
        self.end_policy_ramp(tag, effects);

        // A halt that found nothing to end, such as a retry, leaves no audit entry.
        if effects.len() > effects_before {
            self.write_audit(AuditEvent {
                actor,
                action: "ramp",
                target: tag.as_str(),
                detail: msg!(writes_cancelled),
                reason,
            });
        }
        Ok(Reply::Done)
    }

    /// Gives the setpoint a new revision if a new owner may be ramping the tag without a command.
    /// That ends such a ramp.
    fn end_policy_ramp(&mut self, tag: &TagPath, effects: &mut Vec<Effect>) {
        let has_policy_ramp = self.site.tag(tag).is_some_and(|(_, spec)| {
            let has_safe_rate = matches!(spec.safe_ramp, Some(SafeRamp::PerSecond(_)));
            (spec.ramp_per_s.is_some() || has_safe_rate)
                && matches!(spec.takeover, Takeover::Reassert | Takeover::Safe)
        });
        if has_policy_ramp
            && self.outstanding_setpoint_command(tag).is_none()
            && let Some(setpoint) = self.setpoints.get_mut(tag).map(Arc::make_mut)
        {
            setpoint.revision = setpoint.revision.next();
            effects.push(Effect::TagChanged { tag: tag.clone() });
        }
    }

    /// Cancels the waiting actions of some tags, and asks the started ones to stop. Only the owner
    /// knows whether it has sent those.
    fn cancel_actions(
        &mut self,
        segment: &str,
        is_affected: impl Fn(&TagPath) -> bool,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) {
        let actions = self
            .outstanding(segment)
            .filter(|record| record.kind == CommandKind::Action && is_affected(&record.tag));
        // An earlier stop is kept, because it cannot start a move.
        let actions: Vec<_> = actions
            .filter(|record| !self.is_stop(record) && record.call.stop_requested_by.is_none())
            .cloned()
            .collect();

        for record in actions {
            // An action is sent only after its `dispatched` report is committed (A16), so no owner
            // has sent this one.
            if record.state() == CommandState::Committed {
                self.end_command(
                    &record.id,
                    CommandState::Cancelled,
                    stopped_by(actor),
                    effects,
                );
            } else {
                self.commands.update_call(&record.id, |call| {
                    call.stop_requested_by = Some(actor.to_owned())
                });
                effects.push(Effect::CommandChanged { id: record.id });
            }
        }
    }
}

fn stopped_by(actor: &str) -> (ErrorCode, Message) {
    (ErrorCode::Cancelled, msg!(stopped_by, actor))
}

/// Returns the stop action of a setpoint.
pub(crate) fn stop_action(
    site: &SiteSpec,
    level: FeatureLevel,
    setpoint: &TagPath,
) -> Option<TagPath> {
    site.stop_action(setpoint)
        .filter(|_| level >= FeatureLevel::Four)
}

/// Marks a setpoint whose command has succeeded as cancelled. No takeover policy writes it
/// again.
pub(crate) fn withdraw_setpoint(
    setpoints: &mut Setpoints,
    tag: &TagPath,
    effects: &mut Vec<Effect>,
) {
    if let Some(setpoint) = setpoints.get_mut(tag)
        && matches!(
            setpoint.state,
            CommandState::Written | CommandState::Verified
        )
    {
        let setpoint = Arc::make_mut(setpoint);
        setpoint.state = CommandState::Cancelled;
        setpoint.revision = setpoint.revision.next();
        effects.push(Effect::TagChanged { tag: tag.clone() });
    }
}
