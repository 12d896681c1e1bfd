//! Carries the state over to a new configuration, from feature level 5 on.
//!
//! | record of a renamed or rescaled tag | result |
//! |---|---|
//! | open command, ramp, selection, running restore | ends, because its user has asked for the old number |
//! | setpoint | converted, or marked as cancelled |
//! | hold, drift, unfinished forcing | follows the tag |
//!
//! A renamed interlock keeps its trip, its latch and the used part of its delay. `warnings`
//! announces these results.

use super::succession::Succession;
use super::tag_edit::TagEdit;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::interlocks::{InterlockState, Interlocks, Verdict};
use crate::reply::Effect;
use crate::restores::{Restore, RestoreState};
use crate::{CommandKind, FeatureLevel, Machine, TagCommand, text};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{CommandId, CommandState, ErrorCode, Message, TagPath, Value, msg};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The setpoint of a renamed or rescaled tag after the edit.
pub(super) struct CarriedSetpoint {
    value: Value,
    /// An ended setpoint stays as a cancelled one, because the takeover policies `safe` and `hold`
    /// protect only a tag that has a setpoint.
    pub(super) is_ended: bool,
    /// For the plan and the audit log.
    pub(super) description: Message,
}

impl Interlocks {
    /// A defeat is not carried over, because the match of two interlocks can be wrong.
    fn carry_trips(&mut self, succession: &Succession<'_>) {
        let states = &mut self.states;

        for (&old, &new) in &succession.renamed_interlocks {
            let Some(state) = states.get(old) else {
                continue;
            };
            let has_tripped =
                state.latched || matches!(state.verdict, Some(Verdict::Tripped { .. }));
            let has_used_delay = !state.delay_used.is_zero()
                || matches!(state.verdict, Some(Verdict::Pending { .. }));

            // One interlock can replace several. A latch outranks a trip, and a trip a delay.
            let is_carried = match states.get(new) {
                Some(other) => has_tripped && !other.latched,
                None => has_tripped || has_used_delay,
            };
            if is_carried {
                let carried = InterlockState {
                    defeat: None,
                    ..state.clone()
                };
                states.insert(new.clone(), carried);
            }
        }
    }

    fn carry_forcings(&mut self, succession: &Succession<'_>) {
        for (tag, interlocks) in std::mem::take(&mut self.unfinished) {
            if let Some(tag) = succession.tag(&tag) {
                let renamed = interlocks
                    .iter()
                    .map(|name| succession.interlock(name).clone());
                self.unfinished.insert(tag.clone(), renamed.collect());
            }
        }
    }
}

impl Machine {
    /// Returns the open commands that a configuration would end although their tags remain.
    pub fn commands_ended_by(&self, next: &SiteSpec) -> BTreeSet<CommandId> {
        if self.feature_level() < FeatureLevel::Five {
            return BTreeSet::new();
        }

        let commands = self.outdated_commands(&Succession::new(&self.site, next));
        commands.iter().map(|record| record.id).collect()
    }

    /// Call it while the old configuration is active, so that ended work is described in its units.
    pub(super) fn carry_over(&mut self, next: &SiteSpec, effects: &mut Vec<Effect>) {
        let old = Arc::clone(&self.site);
        let succession = Succession::new(&old, next);

        // The plan has decided from the state in which the commands are still open.
        let mut tags = Vec::new();
        for (tag, edit) in &succession.edits {
            if edit.outdates_records() {
                tags.push((tag, edit, self.carried_setpoint(tag, edit)));
            }
        }

        self.end_outdated_commands(&succession, effects);
        self.fail_outdated_restores(&succession, effects);

        let mut descriptions = Vec::new();
        for (tag, edit, setpoint) in tags {
            if let Some(setpoint) = setpoint {
                self.carry_setpoint(tag, edit, &setpoint);
                descriptions.push(setpoint.description);
                effects.push(Effect::TagChanged {
                    tag: edit.path.clone(),
                });
            }
            let convert = |actual: &Value| edit.reading(actual);
            self.holds.carry_over(tag, &edit.path, convert);
            // The drift keeps `reassert` from switching on an output that a trip has made safe.
            self.drifts.carry_over(tag, &edit.path, convert);
            self.operate.ramps.remove(tag);
            self.operate.selections.remove(tag);
        }
        self.audit_carried_setpoints(descriptions);

        self.interlocks.carry_trips(&succession);
        self.interlocks.carry_forcings(&succession);
    }

    /// Decides about a tag's setpoint, if it has one.
    pub(super) fn carried_setpoint(
        &self,
        tag: &TagPath,
        edit: &TagEdit<'_>,
    ) -> Option<CarriedSetpoint> {
        let setpoint = self.setpoints.get(tag)?;
        let old = quantity(&setpoint.value, edit.old);
        let is_open = self.outstanding_setpoint_command(tag).is_some();

        let converted = if is_open {
            None
        } else {
            edit.setpoint(&setpoint.value)
        };
        let Some(value) = converted else {
            return Some(CarriedSetpoint {
                value: edit.reading(&setpoint.value),
                is_ended: true,
                description: msg!(edit_ends_setpoint, tag, old),
            });
        };

        let description = if edit.is_rescaled() {
            msg!(edit_converts_setpoint, tag, old, quantity(&value, edit.new))
        } else {
            msg!(edit_moves_setpoint, tag, edit.path)
        };
        Some(CarriedSetpoint {
            value,
            is_ended: false,
            description,
        })
    }

    pub(super) fn outdated_commands(&self, succession: &Succession<'_>) -> Vec<Arc<TagCommand>> {
        self.commands
            .all_outstanding()
            .filter(|record| {
                succession.outdates(&record.tag) || self.loses_rate(record, succession.new)
            })
            .cloned()
            .collect()
    }

    /// Returns whether a ramp would jump to a target that is not the safe value.
    pub(super) fn loses_rate(&self, record: &TagCommand, next: &SiteSpec) -> bool {
        let Some((_, ramp)) = self.active_ramp(&record.tag) else {
            return false;
        };
        let Some((_, spec)) = next.tag(&record.tag) else {
            return false;
        };
        spec.ramp_rate(&ramp.target, record.ramp_per_s).is_none() && !spec.is_safe(&ramp.target)
    }

    fn end_outdated_commands(&mut self, succession: &Succession<'_>, effects: &mut Vec<Effect>) {
        for record in self.outdated_commands(succession) {
            let cause = msg!(edit_changed_tag, record.tag);
            self.raise_ramp_failed(&record.id, &cause, effects);
            self.await_caller(&record.id, effects);

            let may_have_run =
                record.kind == CommandKind::Action && record.state() != CommandState::Committed;
            if may_have_run {
                let error = (ErrorCode::OutcomeUnknown, cause);
                self.end_command(&record.id, CommandState::Unknown, error, effects);
            } else {
                let error = (ErrorCode::Cancelled, cause);
                self.end_command(&record.id, CommandState::Cancelled, error, effects);
            }
        }
    }

    fn fail_outdated_restores(&mut self, succession: &Succession<'_>, effects: &mut Vec<Effect>) {
        for index in 0..self.restores.len() {
            if let Some(tag) = outdated_row(&self.restores[index], succession) {
                let error = (ErrorCode::Cancelled, msg!(edit_changed_tag, tag));
                self.fail_restore(index, error, effects);
            }
        }
    }

    fn carry_setpoint(&mut self, tag: &TagPath, edit: &TagEdit<'_>, carried: &CarriedSetpoint) {
        let Some(mut stored) = self.setpoints.remove(tag) else {
            return;
        };

        // The new revision ends a policy's ramp, and refuses a write that expects the old one.
        let setpoint = Arc::make_mut(&mut stored);
        setpoint.revision = setpoint.revision.next();
        setpoint.value = carried.value.clone();
        if carried.is_ended {
            setpoint.state = CommandState::Cancelled;
        }
        self.setpoints.insert(edit.path.clone(), stored);
    }

    /// Writes one entry for all tags, because a renamed segment can have thousands.
    fn audit_carried_setpoints(&mut self, descriptions: Vec<Message>) {
        if descriptions.is_empty() {
            return;
        }

        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "reconcile",
            target: "site",
            detail: Message::join(descriptions, "\n"),
            reason: "",
        });
    }
}

/// Returns a renamed or rescaled tag that a running restore writes or relies on.
pub(super) fn outdated_row<'a>(
    restore: &'a Restore,
    succession: &Succession<'_>,
) -> Option<&'a TagPath> {
    if restore.state != RestoreState::Running {
        return None;
    }

    let rows = restore
        .request
        .rows
        .iter()
        .chain(&restore.request.equal_rows);
    rows.map(|row| &row.tag)
        .find(|tag| succession.outdates(tag))
}

/// Formats a value with its tag's unit.
pub(super) fn quantity(value: &Value, spec: &TagSpec) -> String {
    text::with_unit(&text::value(value), &spec.unit)
}
