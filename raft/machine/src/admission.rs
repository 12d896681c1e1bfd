//! Whether somebody may have a tag driven to a value: the one check for setpoints, actions, selections, and ramps that go on.
//!
//! ```text
//!   the tag takes it ──► it is not held ──► nobody else has control ──► no interlock is against it ──► admitted
//! ```
//!
//! Whoever is refused hears of the first that says no, so the order is a promise. What belongs to one kind of command alone (revisions,
//! deadlines, selections) is judged with it, afterwards.

use crate::Machine;
use crate::text;
use labkeeper_model::site::{TagSpec, UnfitValue};
use labkeeper_model::{ErrorCode, TagPath, Value};

/// Why not: code and message.
pub(crate) type Objection = (ErrorCode, String);

impl Machine {
    /// The value as the tag takes it.
    ///
    /// # Errors
    /// The first objection.
    pub(crate) fn admit(&self, (tag, spec): (&TagPath, &TagSpec), asked: &Value, actor: &str) -> Result<Value, Objection> {
        let accepted = spec.accept(asked).map_err(|unfit| unfit_in_words(tag, spec, asked, &unfit))?;
        if let Some(message) = self.held_in_words(tag) {
            return Err((ErrorCode::Held, message));
        }
        self.admit_actor(tag, &accepted, actor)?;
        Ok(accepted)
    }

    /// The second half: whether this actor may have the tag driven to a value that it took, now.
    ///
    /// # Errors
    /// The first objection.
    pub(crate) fn admit_actor(&self, tag: &TagPath, accepted: &Value, actor: &str) -> Result<(), Objection> {
        self.check_authority(tag, accepted, actor)?;
        self.check_interlocks(tag, accepted)
    }

    /// Since when and why a tag is held; `None` if it is not.
    pub(crate) fn held_in_words(&self, tag: &TagPath) -> Option<String> {
        let hold = self.holds.get(tag)?;
        Some(format!("{tag} is held since the takeover of epoch {}: it is {}", hold.epoch, hold.reason.in_words()))
    }
}

/// Code and message for a value that a tag does not take.
pub(crate) fn unfit_in_words(tag: &TagPath, spec: &TagSpec, value: &Value, unfit: &UnfitValue) -> Objection {
    let code = match unfit {
        UnfitValue::ReadOnly => ErrorCode::ReadOnlyTag,
        UnfitValue::WrongType { .. } | UnfitValue::NotWhole | UnfitValue::NoLabel { .. } | UnfitValue::EndsLine => ErrorCode::WrongType,
        UnfitValue::NotFinite => ErrorCode::NotFinite,
        UnfitValue::OutOfLimits { .. } => ErrorCode::OutOfLimits,
        UnfitValue::OutOfRange { .. } | UnfitValue::TooLong { .. } => ErrorCode::OutOfRange,
    };
    let unit = match unfit {
        UnfitValue::OutOfLimits { .. } | UnfitValue::OutOfRange { .. } => spec.unit.as_str(),
        _ => "",
    };
    let value = text::cut(text::value(value), 100);
    (code, format!("{tag} cannot be set to {value}: {}", text::with_unit(&unfit.to_string(), unit)))
}
