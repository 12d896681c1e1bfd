//! Undoes a setpoint of a kept tag that was never delivered. This applies from feature level 4 on.
//!
//! An actor or a program has no instrument, so each new process takes its state from the setpoints.
//! It must not find a value whose sender was told that nothing was written. The command therefore
//! carries the previous value, in [`TagCommand::probe_before`].

use crate::audit::SYSTEM_ACTOR;
use crate::commands::CommandPhase;
use crate::commands::lifecycle::is_set_by;
use crate::reply::Effect;
use crate::runs::is_program;
use crate::{FeatureLevel, Machine, TagCommand};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{CommandState, Name, TagPath, Value};
use std::sync::Arc;

/// The tags of a program whose undelivered setpoints have their own rules, in `run_records`.
const CONTROL_TAGS: [&str; 2] = ["running", "progress"];

/// Returns whether a command in this state has left its tag unchanged.
pub(crate) const fn is_undelivered(state: CommandState) -> bool {
    matches!(
        state,
        CommandState::Expired | CommandState::Cancelled | CommandState::Failed
    )
}

impl Machine {
    /// Returns the value that a kept tag has now. Returns `None` if it has its default, or if it is
    /// another kind of tag.
    pub(crate) fn kept_value(&self, tag: &TagPath) -> Option<Value> {
        let spec = kept_spec(&self.site, self.feature_level, tag)?;
        let setpoint = self.setpoints.get(tag)?;

        // The safe value has replaced the setpoint, so an undo must not bring that setpoint back.
        if self.drifts.was_driven_safe(tag) {
            return spec.safe.clone();
        }

        match setpoint.state {
            // This setpoint may not have been delivered, so the value from before it still counts.
            CommandState::Committed => self
                .commands
                .get(&setpoint.command_id)?
                .probe_before
                .clone(),
            state if is_undelivered(state) => None,
            _ => Some(setpoint.value.clone()),
        }
    }

    /// Makes the safe value that an interlock has written the previous value of a waiting setpoint.
    /// Its expiry must not undo the trip.
    pub(crate) fn keep_safe_value(&mut self, tag: &TagPath, safe: &Value) {
        let is_waiting = kept_spec(&self.site, self.feature_level, tag).is_some()
            && self
                .setpoints
                .get(tag)
                .is_some_and(|setpoint| setpoint.state == CommandState::Committed);
        if !is_waiting {
            return;
        }
        let Some(id) = self.outstanding_setpoint_command(tag) else {
            return;
        };

        let Some(mut record) = self.commands.remove(&id) else {
            return;
        };
        Arc::make_mut(&mut record).probe_before = Some(safe.clone());
        self.commands.insert(record, CommandPhase::Outstanding);
    }

    /// Makes the previous value the setpoint again, if this command of a kept tag has just ended
    /// without being sent.
    pub(crate) fn undo_undelivered(&mut self, record: &TagCommand, effects: &mut Vec<Effect>) {
        if !is_undelivered(record.state()) {
            return;
        }
        let Some(previous) = &record.probe_before else {
            return;
        };

        let is_current = self
            .setpoints
            .get(&record.tag)
            .is_some_and(|setpoint| is_set_by(setpoint, record));
        // The tag's type or limits may have changed since the previous value was set.
        let accepted = self
            .site
            .tag(&record.tag)
            .and_then(|(_, spec)| spec.accept(previous).ok());
        if is_current && let Some(value) = accepted {
            self.adopt_reading(&record.tag, value, (SYSTEM_ACTOR, ""), effects);
            effects.push(Effect::TagChanged {
                tag: record.tag.clone(),
            });
        }
    }
}

fn kept_spec<'a>(site: &'a SiteSpec, level: FeatureLevel, tag: &TagPath) -> Option<&'a TagSpec> {
    let (device, spec) = site
        .tag(tag)
        .filter(|(device, _)| device.python.is_some())?;
    let is_control_tag = device.has_program_tags() && CONTROL_TAGS.contains(&tag.tag());
    if level < FeatureLevel::Four
        || is_control_tag
        || !is_program(site, &Name::new(tag.device()).ok()?)
    {
        return None;
    }

    Some(spec)
}
