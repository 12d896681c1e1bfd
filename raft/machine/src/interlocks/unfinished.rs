//! Remembers the outputs that an interlock has begun to force, from feature level 5 on. A ramp to
//! the safe value can outlast both its trip and its owner.
//!
//! ```text
//!            a trip, or the end of a defeat
//!   (none) ─────────────────────────────────► unfinished
//!      ▲                                          │
//!      └──────────────────────────────────────────┘
//!        the owner's report, a write of another value, a defeat, or an edit
//! ```

use super::report::is_in_segment;
use super::{Interlocks, Verdict};
use crate::commands::operate::{stop_action, withdraw_setpoint};
use crate::commands::safe_value::{has_safe_setpoint, is_safe_action, is_safe_value};
use crate::context::Context;
use crate::reply::Effect;
use crate::{FeatureLevel, Machine, TagCommand};
use labkeeper_model::site::{SafeRamp, SiteSpec, Takeover};
use labkeeper_model::{CommandState, ErrorCode, Name, TagPath, Value, msg};
use std::collections::BTreeSet;

impl Interlocks {
    /// Returns whether an interlock has begun to force a tag, and no owner has finished that.
    pub(crate) fn is_forcing_unfinished(&self, tag: &TagPath) -> bool {
        self.unfinished.contains_key(tag)
    }

    fn add_unfinished(&mut self, context: &Context, interlock: &Name, tag: &TagPath) {
        if can_be_forced(context, tag) {
            let forcing = self.unfinished.entry(tag.clone()).or_default();
            forcing.insert(interlock.clone());
        }
    }

    /// Applies an owner's report that a tag is safe.
    pub(super) fn finish_forcing(&mut self, tag: &TagPath, effects: &mut Vec<Effect>) {
        for interlock in self.unfinished.remove(tag).unwrap_or_default() {
            effects.push(Effect::InterlockChanged { interlock });
        }
    }

    /// Ends a forcing when a newer command reaches the device. After a command that fails before
    /// that, the output would otherwise stay half way, at a value that nobody has chosen.
    pub(crate) fn replace_forcing_if_sent(&mut self, site: &SiteSpec, record: &TagCommand) {
        use CommandState::{Dispatched, Verified, Written};

        if matches!(record.state(), Dispatched | Written | Verified)
            && let Some(value) = &record.accepted
        {
            self.replace_forcing(site, &record.tag, value);
        }
    }

    /// Ends the forcing that a new setpoint replaces.
    pub(crate) fn replace_forcing(&mut self, site: &SiteSpec, tag: &TagPath, value: &Value) {
        if self.is_forcing_unfinished(tag) && !is_safe_value(site, tag, value) {
            self.unfinished.remove(tag);
        }
    }

    /// Withdraws the unsent safe actions that would undo a new action.
    pub(crate) fn replace_safe_actions(&mut self, site: &SiteSpec, action: &TagPath) {
        if self.unfinished.is_empty() {
            return;
        }

        let guards_action = |interlock: &Name| {
            let spec = site.interlocks.get(interlock);
            spec.is_some_and(|spec| spec.tags.contains(action))
        };
        self.retain_forcings(|_, interlock, tag| {
            !guards_action(interlock)
                || tag.device() != action.device()
                || !is_safe_action(site, tag)
        });
    }

    /// Returns a tag whose unfinished forcing should have been dropped.
    pub(crate) fn first_removed_forcing(&self, context: &Context) -> Option<&TagPath> {
        for (tag, forcing) in &self.unfinished {
            if forcing.is_empty()
                || forcing
                    .iter()
                    .any(|name| !self.may_force(context, name, tag))
            {
                return Some(tag);
            }
        }
        None
    }

    fn retain_forcings(&mut self, keep: impl Fn(&Self, &Name, &TagPath) -> bool) {
        let mut unfinished = std::mem::take(&mut self.unfinished);
        unfinished.retain(|tag, forcing| {
            forcing.retain(|interlock| keep(self, interlock, tag));
            !forcing.is_empty()
        });
        self.unfinished = unfinished;
    }

    fn may_force(&self, context: &Context, interlock: &Name, tag: &TagPath) -> bool {
        let Some(spec) = context.site.interlocks.get(interlock) else {
            return false;
        };
        let state = self.states.get(interlock);

        spec.stage.forces_safe()
            && state.is_none_or(|state| state.defeat.is_none())
            && spec.tags.contains(tag)
            && can_be_forced(context, tag)
    }
}

impl Machine {
    /// Returns the interlocks and tags of a segment's unfinished forcings, in the configured order.
    /// It omits those that wait for the outcome of a newer command.
    pub fn unfinished_forcings(&self, segment: &str) -> Vec<(Name, TagPath)> {
        let mut forcings = Vec::new();
        if self.interlocks.unfinished.is_empty() {
            return forcings;
        }

        for (interlock, spec) in &self.site.interlocks {
            if !is_in_segment(spec, segment) {
                continue;
            }
            for tag in &spec.tags {
                let forcing = self.interlocks.unfinished.get(tag);
                if forcing.is_some_and(|names| names.contains(interlock))
                    && !self.has_replacing_command(tag)
                {
                    forcings.push((interlock.clone(), tag.clone()));
                }
            }
        }

        forcings
    }

    /// Returns whether an interlock has begun to force a tag, and no owner has finished that.
    pub fn is_forcing_unfinished(&self, tag: &TagPath) -> bool {
        self.interlocks.is_forcing_unfinished(tag)
    }

    /// Returns an interlock that forces a tag now, or whose forcing has outlasted its trip.
    pub fn forcing_interlock(&self, tag: &TagPath) -> Option<Name> {
        let unfinished = self.interlocks.unfinished.get(tag);
        let mut guarding = self.interlocks_of(tag).map(|(name, _)| name);

        let forcing = guarding.find(|name| {
            let is_unfinished = unfinished.is_some_and(|names| names.contains(*name));
            is_unfinished || self.tags_forced_by(name).contains(tag)
        });
        forcing.cloned()
    }

    /// Records that an interlock starts to force its tags, if it does. Call it before their
    /// commands are ended, which hides the moves that a stop interrupts.
    pub(super) fn start_forcing(&mut self, interlock: &Name) {
        let cause = msg!(by_interlock, interlock);

        for tag in self.tags_forced_by(interlock) {
            self.interlocks
                .add_unfinished(&self.context(), interlock, &tag);
            self.interrupt_work_on(&tag, ErrorCode::InterlockTripped, &cause);
        }
        for action in self.actions_undone_by(interlock) {
            self.outages.mark_forced_in_runs(&action);
        }
    }

    /// Starts the forcings that the hold after a restore has kept from a tag.
    pub(crate) fn start_held_forcings(&mut self, tag: &TagPath) {
        let guarding: Vec<Name> = self
            .interlocks_of(tag)
            .map(|(name, _)| name.clone())
            .collect();

        for interlock in guarding {
            if self.tags_forced_by(&interlock).contains(tag) {
                self.interlocks
                    .add_unfinished(&self.context(), &interlock, tag);
            }
        }
    }

    /// Returns the tags that an interlock forces now.
    fn tags_forced_by(&self, interlock: &Name) -> Vec<TagPath> {
        let Some(view) = self.interlock(interlock.as_str()) else {
            return Vec::new();
        };
        let is_tripped =
            view.state.latched || matches!(view.state.verdict, Some(Verdict::Tripped { .. }));
        let is_forcing = is_tripped && view.spec.stage.forces_safe() && view.defeat().is_none();
        if self.feature_level < FeatureLevel::Five || !is_forcing {
            return Vec::new();
        }

        let tags = view.spec.tags.iter();
        tags.filter(|tag| !self.has_restore_hold(tag))
            .cloned()
            .collect()
    }

    /// Returns a forcing interlock's other actions on the devices to which it sends a safe action,
    /// such as the `start` of a pump that it switches `off`.
    pub(super) fn actions_undone_by(&self, interlock: &Name) -> BTreeSet<TagPath> {
        let tags = self.tags_forced_by(interlock);
        let safe_actions = tags.iter().filter(|tag| is_safe_action(&self.site, tag));
        let devices: BTreeSet<&str> = safe_actions.map(TagPath::device).collect();

        let mut undone = BTreeSet::new();
        for tag in &tags {
            let is_action = self
                .site
                .tag(tag)
                .is_some_and(|(_, spec)| spec.action.is_some());
            let is_on_safe_device = devices.contains(tag.device());
            if !is_action || !is_on_safe_device {
                continue;
            }

            let is_stop = self.accept_as_stop(tag, None, "").is_some();
            if !is_safe_action(&self.site, tag) && !is_stop {
                undone.insert(tag.clone());
            }
        }

        undone
    }

    fn has_replacing_command(&self, tag: &TagPath) -> bool {
        let open = self.outstanding_setpoint_command(tag);
        open.and_then(|id| self.commands.get(&id))
            .is_some_and(|record| !self.sets_safe_value(record))
    }

    /// Ends the forcings that a defeat or an edit has removed.
    pub(super) fn drop_removed_forcings(&mut self, effects: &mut Vec<Effect>) {
        let forced: Vec<TagPath> = self.interlocks.unfinished.keys().cloned().collect();
        let context = self.context();
        self.interlocks
            .retain_forcings(|interlocks, name, tag| interlocks.may_force(&context, name, tag));

        // A ramp ends somewhere on its way, and `takeover = "reassert"` must not undo it. A new
        // revision would also end the ramp of `takeover = "safe"`, which must go on.
        for tag in forced {
            let Some((_, spec)) = self.site.tag(&tag) else {
                continue;
            };

            let has_safe_rate = matches!(spec.safe_ramp, Some(SafeRamp::PerSecond(_)));
            let was_interrupted = has_safe_rate && !self.is_forcing_unfinished(&tag);
            let has_command = self.outstanding_setpoint_command(&tag).is_some();
            if was_interrupted && spec.takeover != Takeover::Safe && !has_command {
                withdraw_setpoint(&mut self.setpoints, &tag, effects);
            }
        }
    }
}

fn can_be_forced(context: &Context, tag: &TagPath) -> bool {
    has_safe_setpoint(&context.site, tag)
        || is_safe_action(&context.site, tag)
        || stop_action(&context.site, context.feature_level, tag).is_some()
}
