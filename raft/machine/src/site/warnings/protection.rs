//! Warns of the latches, forcings, defeats and holds that an edit ends.
//!
//! A trip or a takeover can happen between the plan and the edit. So there is also a warning for a
//! latch or a hold that does not exist yet.

use super::{Review, Warnings};
use labkeeper_model::site::{InterlockSpec, InterlockStage, SiteSpec, Takeover};
use labkeeper_model::{Name, TagPath, msg};
use std::collections::BTreeSet;

impl Review<'_> {
    pub(super) fn warn_of_lost_protection(&self, warnings: &mut Warnings) {
        for (name, spec) in &self.succession.old.interlocks {
            self.warn_of_released_latch(name, spec, warnings);
            self.warn_of_ended_forcings(name, spec, warnings);
        }

        self.warn_of_ended_defeats(warnings);
        self.warn_of_released_holds(warnings);
        self.warn_of_rewired_tags(warnings);
        self.warn_of_forgotten_tags(warnings);
    }

    fn warn_of_released_latch(&self, name: &Name, spec: &InterlockSpec, warnings: &mut Warnings) {
        if spec.stage != InterlockStage::Protect {
            return;
        }

        let latching = self.tags_after(name, |stage| stage == InterlockStage::Protect);
        let mut released = Vec::new();
        for tag in &spec.tags {
            let successor = self.succession.tag(tag);
            if successor.is_none_or(|new| !latching.contains(new)) {
                released.push(tag.as_str());
            }
        }
        if released.is_empty() {
            return;
        }

        let state = self.machine.interlocks.states.get(name);
        let message = if state.is_some_and(|state| state.latched) {
            msg!(edit_releases_latch, name, released.join(", "))
        } else {
            msg!(edit_may_release_latch, name, released.join(", "))
        };
        warnings.about_interlock(name, message, msg!(edit_check_equipment));
    }

    fn warn_of_ended_forcings(&self, name: &Name, spec: &InterlockSpec, warnings: &mut Warnings) {
        let forced = self.tags_after(name, InterlockStage::forces_safe);

        for tag in &spec.tags {
            let forcing = self.machine.interlocks.unfinished.get(tag);
            if forcing.is_none_or(|interlocks| !interlocks.contains(name)) {
                continue;
            }

            let continues = self
                .succession
                .tag(tag)
                .is_some_and(|new| forced.contains(new) && can_be_forced(self.succession.new, new));
            if !continues {
                let message = msg!(edit_ends_forcing, name, tag);
                warnings.about_interlock(name, message, msg!(edit_wait_until_safe));
            }
        }
    }

    fn warn_of_ended_defeats(&self, warnings: &mut Warnings) {
        for (&old, &new) in &self.succession.renamed_interlocks {
            let state = self.machine.interlocks.states.get(old);
            if state.is_some_and(|state| state.defeat.is_some()) {
                let message = msg!(edit_ends_defeat, old, new);
                warnings.about_interlock(old, message, msg!(edit_rename_later));
            }
        }
    }

    fn warn_of_released_holds(&self, warnings: &mut Warnings) {
        for tag in self.machine.holds.by_tag().keys() {
            if !self.stays_writable(tag) {
                warnings.about_tag(
                    tag,
                    msg!(edit_releases_hold, tag),
                    msg!(edit_name_former_tag),
                );
            }
        }
    }

    fn warn_of_rewired_tags(&self, warnings: &mut Warnings) {
        let mut protected: BTreeSet<&TagPath> = self.machine.holds.by_tag().keys().collect();
        for (_, interlock) in self.machine.interlocks() {
            if interlock.state.latched {
                protected.extend(&interlock.spec.tags);
            }
        }

        for (tag, edit) in &self.succession.edits {
            if edit.is_rewired && protected.contains(tag) {
                warnings.about_tag(tag, msg!(edit_rewires, tag), msg!(edit_check_equipment));
            }
        }
    }

    fn warn_of_forgotten_tags(&self, warnings: &mut Warnings) {
        for tag in &self.succession.vanished {
            let is_protected = self.succession.old.tag(tag).is_some_and(|(_, spec)| {
                spec.dangerous || matches!(spec.takeover, Takeover::Safe | Takeover::Hold)
            });
            if is_protected && !self.stays_writable(tag) {
                warnings.about_tag(tag, msg!(edit_forgets_tag, tag), msg!(edit_name_former_tag));
            }
        }
    }

    /// Returns the tags of the interlock that inherits the state of `interlock` in the edit. The
    /// set is empty if there is no such interlock, or if `fits` rejects its stage.
    fn tags_after(&self, interlock: &Name, fits: fn(InterlockStage) -> bool) -> BTreeSet<&TagPath> {
        let name = if self.carries_over {
            self.succession.interlock(interlock)
        } else {
            interlock
        };

        match self.succession.new.interlocks.get(name) {
            Some(spec) if fits(spec.stage) => spec.tags.iter().collect(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns whether a writable tag inherits the records of `tag` in the edit.
    fn stays_writable(&self, tag: &TagPath) -> bool {
        let path = if self.carries_over {
            self.succession.tag(tag)
        } else {
            Some(tag)
        };

        path.and_then(|path| self.succession.new.tag(path))
            .is_some_and(|(_, spec)| spec.access.is_writable())
    }
}

/// Returns whether an interlock can force a tag. Only an action needs a check here, because
/// validation ensures that a forcing interlock can force all of its other tags.
fn can_be_forced(site: &SiteSpec, tag: &TagPath) -> bool {
    site.tag(tag)
        .is_some_and(|(_, spec)| spec.action.is_none() || spec.safe_action_value().is_some())
}
