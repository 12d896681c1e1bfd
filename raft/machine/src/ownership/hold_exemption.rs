//! Decides which commands pass a write hold. From feature level 5 on, those for exactly the safe
//! value do. The hold itself stays.
//!
//! After a restore from a backup, the safe value may be outdated, so only a person may set it. The
//! restore has ended all earlier commands. An open command under such a hold is thus a person's.

use crate::access::CallerKind;
use crate::commands::safe_value::is_safe_value;
use crate::context::Context;
use crate::ownership::hold::Holds;
use crate::{FeatureLevel, HoldReason, Machine, TagCommand};
use labkeeper_model::{Message, TagPath, Value};

impl Holds {
    /// Describes the hold that refuses an actor's new command for a value.
    pub(crate) fn refusal(
        &self,
        context: &Context,
        tag: &TagPath,
        value: &Value,
        actor: &str,
    ) -> Option<Message> {
        let description = self.describe(tag)?;

        let is_person = context.caller.kind(actor) == CallerKind::Person;
        let passes = context.feature_level >= FeatureLevel::Five
            && is_safe_value(&context.site, tag, value)
            && (is_person || !self.is_held_for(tag, HoldReason::Restored));

        (!passes).then_some(description)
    }
}

impl Machine {
    /// Returns whether a command's tag has no hold, or the command passes it.
    pub fn hold_admits(&self, record: &TagCommand) -> bool {
        !self.holds.contains(&record.tag) || self.is_safe_move(record)
    }

    /// Returns whether a person has an open command for this value, and it is the safe one.
    pub fn restore_hold_admits(&self, tag: &TagPath, value: &Value) -> bool {
        is_safe_value(&self.site, tag, value)
            && self
                .outstanding(tag.segment())
                .any(|record| record.tag == *tag && self.is_safe_move(record))
    }

    /// Returns whether a write hold keeps a tag's ramp from moving.
    pub fn is_ramp_held(&self, tag: &TagPath) -> bool {
        if !self.holds.contains(tag) {
            return false;
        }

        let record = self
            .ramp(tag)
            .and_then(|ramp| self.commands.get(&ramp.command));
        record.is_none_or(|record| !self.is_safe_move(record))
    }

    /// Returns whether a command waits for no hold and no outage, because its target is safe.
    pub fn is_safe_move(&self, record: &TagCommand) -> bool {
        self.feature_level >= FeatureLevel::Five && self.sets_safe_value(record)
    }
}
