//! Applies owners' reports on interlocks, and updates the interlock states after a configuration
//! change.

use super::{InterlockState, Interlocks, SwitchOff, Verdict};
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::commands::safe_value::is_safe_action;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Drift, ReconcileOutcome};
use crate::text::{self, MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::{InterlockSpec, InterlockStage, SiteSpec};
use labkeeper_model::{
    AlarmId, CommandState, Epoch, ErrorCode, Message, Name, NodeId, TagPath, msg,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The content of one report.
pub(super) struct InterlockReport {
    pub(super) states: Vec<(Name, Verdict)>,
    pub(super) forced: Vec<(Name, TagPath)>,
    pub(super) finished: Vec<TagPath>,
    pub(super) found_on: BTreeSet<TagPath>,
    pub(super) switched_off: Vec<SwitchOff>,
}

impl InterlockReport {
    /// Such a report exists only from feature level 6 on.
    fn has_only_switch_offs(&self) -> bool {
        let changes_state =
            !(self.states.is_empty() && self.forced.is_empty() && self.finished.is_empty());
        !changes_state && !self.switched_off.is_empty()
    }
}

/// What follows from a verdict that has changed an interlock's record.
struct VerdictChange {
    may_start_forcing: bool,
    /// `None` if the change needs no audit entry.
    audit_detail: Option<Message>,
}

/// Returns whether the owner of this segment evaluates an interlock. All tags of an interlock are
/// in one segment.
pub(super) fn is_in_segment(spec: &InterlockSpec, segment: &str) -> bool {
    spec.tags
        .first()
        .is_some_and(|tag| tag.segment() == segment)
}

impl Interlocks {
    /// Stores an owner's verdict. Returns `None` if it only repeats the stored one.
    fn store_verdict(
        &mut self,
        context: &Context,
        interlock: &Name,
        spec: &InterlockSpec,
        epoch: Epoch,
        verdict: Verdict,
    ) -> Option<VerdictChange> {
        let verdict = match verdict {
            Verdict::Healthy => Verdict::Healthy,
            Verdict::Pending { reason } => Verdict::Pending {
                reason: truncate(reason, MESSAGE_LEN_MAX),
            },
            Verdict::Tripped { reason } => Verdict::Tripped {
                reason: truncate(reason, MESSAGE_LEN_MAX),
            },
        };

        let previous = self.states.get(interlock).cloned().unwrap_or_default();
        let has_changed = !is_same_kind(previous.verdict.as_ref(), &verdict);
        if previous.epoch == epoch && !has_changed {
            return None;
        }

        // An edit may have added tags to an interlock that stays tripped or latched.
        let follows_edit = previous.epoch == Epoch(0);
        let has_tripped = has_changed && matches!(verdict, Verdict::Tripped { .. });
        let mut state = InterlockState { epoch, ..previous };
        if has_changed {
            state.delay_used = state
                .delay_used_at(spec.delay, context.time)
                .min(spec.delay);
            state.since = context.time;
        }

        let detail = match &verdict {
            Verdict::Tripped { reason } => {
                // A safe value of the previous trip may have arrived after that trip had ended.
                if has_changed && context.feature_level >= FeatureLevel::Four {
                    state.forced.clear();
                }
                latch(&mut state, spec.stage, reason);
                msg!(interlock_tripped, reason)
            }
            Verdict::Pending { reason } => msg!(interlock_delay_started, reason),
            Verdict::Healthy => {
                state.forced.clear();
                if state.latched {
                    msg!(interlock_latched)
                } else {
                    msg!(interlock_healthy)
                }
            }
        };

        // The very first verdict is not audited if it is healthy.
        let needs_audit = has_changed && (state.verdict.is_some() || verdict != Verdict::Healthy);
        state.verdict = Some(verdict);
        self.states.insert(interlock.clone(), state);

        Some(VerdictChange {
            may_start_forcing: has_tripped || follows_edit,
            audit_detail: needs_audit.then_some(detail),
        })
    }

    /// Records that an interlock has forced a tag. Returns whether that is new since its trip.
    fn mark_forced(&mut self, interlock: &Name, tag: &TagPath) -> bool {
        let state = self.states.get_mut(interlock);
        state.is_some_and(|state| state.forced.insert(tag.clone()))
    }

    /// Audits a safe action, once for each trip.
    fn record_safe_action(
        &mut self,
        context: &Context,
        interlock: &Name,
        tag: &TagPath,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        if !is_safe_action(&context.site, tag) {
            return;
        }
        if !self.mark_forced(interlock, tag) {
            return;
        }

        audit.write(
            context,
            AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "interlock",
                target: tag.as_str(),
                detail: msg!(safe_action_sent, interlock),
                reason: "",
            },
        );
        effects.push(Effect::InterlockChanged {
            interlock: interlock.clone(),
        });
    }

    /// Updates one record for a new configuration. Returns whether it has changed.
    fn apply_config(&mut self, interlock: &Name, previous: &SiteSpec, site: &SiteSpec) -> bool {
        let Some(state) = self.states.get_mut(interlock) else {
            return false;
        };

        match site.interlocks.get(interlock) {
            Some(spec) if Some(spec) == previous.interlocks.get(interlock) => return false,
            Some(spec) => {
                state.epoch = Epoch(0);
                state.forced.clear();
                if spec.stage != InterlockStage::Protect {
                    state.latched = false;
                    state.latch_cause = String::new();
                }
            }
            None => drop(self.states.remove(interlock)),
        }
        true
    }
}

impl Machine {
    pub(super) fn report_interlocks(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        report: InterlockReport,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        // A switch-off has happened even if its owner has lost the segment before it could say so.
        let needs_no_owner = report.has_only_switch_offs() && self.nodes.contains(node);
        if !needs_no_owner {
            self.ownerships
                .require_owner(&self.nodes, node, segment, epoch)?;
        }

        let site = Arc::clone(&self.site);
        let mut refused: u32 = 0;
        for (interlock, verdict) in report.states {
            let configured = site
                .interlocks
                .get(&interlock)
                .filter(|spec| is_in_segment(spec, segment));
            match configured {
                Some(spec) => self.apply_verdict(&interlock, spec, epoch, verdict, effects),
                None => refused = refused.saturating_add(1),
            }
        }

        let mut guarded = BTreeSet::new();
        for (interlock, spec) in &site.interlocks {
            if is_in_segment(spec, segment) && spec.stage.forces_safe() {
                guarded.extend(spec.tags.iter().map(|tag| (interlock, tag)));
            }
        }

        let mut switched_off = Vec::new();
        for (interlock, tag) in &report.forced {
            if guarded.contains(&(interlock, tag)) {
                let state = self.interlocks.states.get(interlock);
                let is_first = state.is_some_and(|state| !state.forced.contains(tag));
                let was_off = self.drifts.was_driven_safe(tag);

                self.interlocks.record_safe_action(
                    &self.context(),
                    interlock,
                    tag,
                    &mut self.audit,
                    effects,
                );
                self.record_stopped_tag(interlock, tag, effects);
                self.record_forced_tag(interlock, tag, epoch, effects);

                let has_left_setpoint = !was_off && self.drifts.was_driven_safe(tag);
                let was_on = has_left_setpoint || (is_first && report.found_on.contains(tag));
                if was_on && self.is_silent_trip(interlock, tag) {
                    switched_off.push(tag.clone());
                }
            } else {
                refused = refused.saturating_add(1);
            }
        }

        switched_off.sort();
        switched_off.dedup();
        self.announce_switch_off(&switched_off, |tags| msg!(outputs_tripped, tags), effects);

        // The interlock may have been removed since, which does not undo the switch-off.
        let is_own = |it: &&SwitchOff| it.tag.segment() == segment && site.tag(&it.tag).is_some();
        if self.feature_level() >= FeatureLevel::Six {
            let own: Vec<&SwitchOff> = report.switched_off.iter().filter(is_own).collect();
            self.announce_trip_switch_offs(&own, effects);
        }

        for tag in &report.finished {
            if tag.segment() == segment {
                self.interlocks.finish_forcing(tag, effects);
            } else {
                refused = refused.saturating_add(1);
            }
        }

        Ok(Reply::Reported { refused })
    }

    fn apply_verdict(
        &mut self,
        interlock: &Name,
        spec: &InterlockSpec,
        epoch: Epoch,
        verdict: Verdict,
        effects: &mut Vec<Effect>,
    ) {
        let context = self.context();
        let Some(change) = self
            .interlocks
            .store_verdict(&context, interlock, spec, epoch, verdict)
        else {
            return;
        };

        if change.may_start_forcing {
            self.start_forcing(interlock);
        }
        if let Some(detail) = change.audit_detail {
            self.write_audit(AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "interlock",
                target: interlock.as_str(),
                detail,
                reason: "",
            });
        }

        self.interlock_changed(interlock, effects);
    }

    /// Records that an interlock has run a tag's stop action, and cancels the move. A move to the
    /// safe value continues.
    fn record_stopped_tag(&mut self, interlock: &Name, tag: &TagPath, effects: &mut Vec<Effect>) {
        if self.stop_action(tag).is_none() {
            return;
        }
        let Some((_, spec)) = self.site.tag(tag) else {
            return;
        };

        let is_to_safe = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| spec.is_safe(&setpoint.value));
        let has_safe = spec.safe.is_some();
        if !has_safe || (!is_to_safe && self.outstanding_setpoint_command(tag).is_some()) {
            self.cancel_move(tag, (&format!("interlock {interlock}"), ""), effects);
        }

        // `record_forced_tag` records a tag that has a safe value.
        if has_safe {
            return;
        }
        if !self.interlocks.mark_forced(interlock, tag) {
            return;
        }

        let detail = msg!(stopped_by, interlock);
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "interlock",
            target: tag.as_str(),
            detail,
            reason: "",
        });
        effects.push(Effect::InterlockChanged {
            interlock: interlock.clone(),
        });
    }

    /// Records that a tag was forced to its safe value. If that differs from the setpoint, it is
    /// shown as a drift, as after a takeover.
    fn record_forced_tag(
        &mut self,
        interlock: &Name,
        tag: &TagPath,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        let Some(safe) = self
            .site
            .tag(tag)
            .and_then(|(_, spec)| spec.accept(spec.safe.as_ref()?).ok())
        else {
            return;
        };
        self.keep_safe_value(tag, &safe);

        if !self.interlocks.mark_forced(interlock, tag) {
            return;
        }

        let unit = self
            .site
            .tag(tag)
            .map_or("", |(_, spec)| spec.unit.as_str());
        let detail = msg!(
            safe_value_forced,
            text::with_unit(&text::value(&safe), unit),
            interlock
        );
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "interlock",
            target: tag.as_str(),
            detail,
            reason: "",
        });

        if self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.value != safe)
        {
            let drift = Drift {
                outcome: ReconcileOutcome::DrivenSafe { actual: safe },
                epoch,
                since: self.time,
            };
            self.drifts.insert(tag.clone(), drift);
        }

        effects.push(Effect::TagChanged { tag: tag.clone() });
        effects.push(Effect::InterlockChanged {
            interlock: interlock.clone(),
        });
    }

    /// Ends the ramps and the unconfirmed setpoints of the tags that an interlock forces, so that
    /// no owner continues them after the trip.
    fn end_forced_setpoints(&mut self, interlock: &Name, effects: &mut Vec<Effect>) {
        let forcing = self
            .site
            .interlocks
            .get(interlock)
            .filter(|spec| spec.stage.forces_safe());
        for tag in forcing.map(|spec| spec.tags.clone()).unwrap_or_default() {
            let Some(id) = self.outstanding_setpoint_command(&tag) else {
                continue;
            };
            let Some(((_, spec), setpoint)) = self.site.tag(&tag).zip(self.setpoints.get(&tag))
            else {
                continue;
            };

            let is_written = setpoint.state == CommandState::Written;
            let stays_open = is_written && self.feature_level() < FeatureLevel::Five;
            if stays_open || spec.is_safe(&setpoint.value) {
                continue;
            }

            if self.stop_action(&tag).is_some() {
                self.cancel_move(&tag, (&format!("interlock {interlock}"), ""), effects);
            } else if spec.safe.is_some() {
                let message = msg!(tripped_after_acceptance, interlock);
                let state = if is_written {
                    CommandState::VerifyFailed
                } else {
                    CommandState::Failed
                };
                self.end_command(&id, state, (ErrorCode::InterlockTripped, message), effects);
            }
        }
    }

    /// Fails the unsent actions that would undo an interlock's safe action after the trip.
    fn end_undone_actions(&mut self, interlock: &Name, effects: &mut Vec<Effect>) {
        let undone = self.actions_undone_by(interlock);
        if undone.is_empty() {
            return;
        }

        let mut unsent = Vec::new();
        for record in self.commands.all_outstanding() {
            if undone.contains(&record.tag)
                && record.state() == CommandState::Committed
                && !self.sets_safe_value(record)
            {
                unsent.push(record.id);
            }
        }
        for id in unsent {
            let message = msg!(tripped_after_acceptance, interlock);
            let error = (ErrorCode::InterlockTripped, message);
            self.end_command(&id, CommandState::Failed, error, effects);
        }
    }

    /// Signals that an interlock's record has changed, and updates its alarms and the commands of
    /// its tags to match.
    pub(super) fn interlock_changed(&mut self, interlock: &Name, effects: &mut Vec<Effect>) {
        effects.push(Effect::InterlockChanged {
            interlock: interlock.clone(),
        });

        let priority = self
            .site
            .interlocks
            .get(interlock)
            .map_or_else(Default::default, |spec| spec.priority);
        let state = self
            .interlocks
            .states
            .get(interlock)
            .cloned()
            .unwrap_or_default();
        let (tripped, reason) = match &state.verdict {
            Some(Verdict::Tripped { reason }) => (true, reason.as_str().into()),
            _ => (state.latched, msg!(needs_reset_after, state.latch_cause)),
        };

        // With epoch 0, the verdict refers to an earlier configuration.
        let is_enforced = state.defeat.is_none() && state.epoch != Epoch(0);
        if tripped && is_enforced && self.feature_level() >= FeatureLevel::Four {
            self.end_forced_setpoints(interlock, effects);
            self.end_undone_actions(interlock, effects);
        }

        self.set_internal_alarm(
            &AlarmId::interlock_tripped(interlock),
            tripped,
            priority,
            reason,
            effects,
        );

        let describe_defeat = |defeat: &super::Defeat| {
            msg!(
                defeated_by,
                defeat.by,
                text::time_of_day(defeat.until),
                defeat.reason
            )
        };
        let defeated = state.defeat.as_ref().map(describe_defeat);
        let text = defeated.clone().unwrap_or_default();
        self.set_internal_alarm(
            &AlarmId::interlock_defeated(interlock),
            defeated.is_some(),
            priority,
            text,
            effects,
        );
    }

    /// Removes the interlocks that a new configuration does not have, and invalidates the verdicts
    /// of those whose configuration changed. Their state is unknown until the owner evaluates them
    /// again. A latch is kept, unless the interlock's new stage does not latch.
    pub(crate) fn apply_config_to_interlocks(
        &mut self,
        previous: &SiteSpec,
        effects: &mut Vec<Effect>,
    ) {
        self.drop_removed_forcings(effects);

        for interlock in self.interlocks.states.keys().cloned().collect::<Vec<_>>() {
            if self
                .interlocks
                .apply_config(&interlock, previous, &self.site)
            {
                self.interlock_changed(&interlock, effects);
            }
        }
    }
}

/// Latches a tripped `protect` interlock, unless it is defeated. The cause of the first trip is
/// kept.
pub(super) fn latch(state: &mut InterlockState, stage: InterlockStage, reason: &str) {
    if stage == InterlockStage::Protect && state.defeat.is_none() && !state.latched {
        state.latched = true;
        state.latch_cause = reason.to_owned();
    }
}

fn is_same_kind(previous: Option<&Verdict>, verdict: &Verdict) -> bool {
    matches!(
        (previous, verdict),
        (Some(Verdict::Healthy), Verdict::Healthy)
            | (Some(Verdict::Pending { .. }), Verdict::Pending { .. })
            | (Some(Verdict::Tripped { .. }), Verdict::Tripped { .. })
    )
}
