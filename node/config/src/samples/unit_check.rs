//! Decides whether the values of a file are imported unchanged, converted or refused.

use super::conversion::{self, Conversion};
use super::{OptionHints, SamplesFormat};
use crate::values::InvalidValue;
use labkeeper_model::TagPath;

/// The unit of one tag, with the options that concern it.
pub(super) struct UnitCheck {
    tag: TagPath,
    pub(super) tag_unit: String,
    /// The unit of the file's values, if the user has specified it.
    specified: Option<String>,
    may_convert: bool,
    hints: OptionHints,
}

/// An accepted unit.
#[derive(Default)]
pub(super) struct Accepted {
    /// `None` if the values stay as they are.
    pub(super) conversion: Option<Conversion>,
    pub(super) warnings: Vec<InvalidValue>,
}

impl UnitCheck {
    pub(super) fn new(
        tag: TagPath,
        tag_unit: &str,
        specified: Option<&str>,
        format: &SamplesFormat,
    ) -> Self {
        Self {
            tag,
            tag_unit: tag_unit.to_owned(),
            specified: specified.map(str::to_owned),
            may_convert: format.convert,
            hints: format.hints,
        }
    }

    /// Checks the unit that the file states. It is empty if the file has none.
    pub(super) fn check(&self, stated: &str) -> Result<Accepted, InvalidValue> {
        let Self {
            tag,
            tag_unit,
            hints,
            ..
        } = self;
        let mut accepted = Accepted::default();

        if self.specified.is_none()
            && !conversion::is_same(stated, tag_unit)
            && conversion::is_convertible(stated, tag_unit)
            && let Some(base) = conversion::base_of_mega_or_milli(stated)
        {
            return Err(self.mega_or_milli(stated, base));
        }

        let unit = self.specified.as_deref().unwrap_or(stated);
        if !conversion::is_same(stated, unit) && conversion::is_known(stated) {
            accepted.warnings.push(InvalidValue::new(
                format!("the file gives the unit {stated}"),
                format!("the specified unit {unit} is used instead"),
            ));
        }

        let conversion =
            Conversion::between(unit, tag_unit).ok_or_else(|| self.incomparable(unit))?;
        if conversion.is_identity() {
            return Ok(accepted);
        }

        let message = format!("is in {unit}, but {tag} is in {tag_unit}");
        if !self.may_convert {
            return Err(InvalidValue::new(
                message,
                format!("{conversion} with {}", hints.convert),
            ));
        }

        accepted.conversion = Some(conversion);
        accepted.warnings.push(InvalidValue::new(
            message,
            format!("the import will {conversion}"),
        ));
        Ok(accepted)
    }

    /// Returns the warning for a text that is ignored, although it may be the unit of the values.
    pub(super) fn doubt(&self, text: &str) -> Option<InvalidValue> {
        let Self { tag, tag_unit, .. } = self;
        if self.specified.is_some() || conversion::is_same(text, tag_unit) {
            return None;
        }

        Some(InvalidValue::new(
            format!("if {text} is its unit, it is in {text}, but {tag} is in {tag_unit}"),
            format!(
                "its values are taken as {tag_unit}, unless you specify their unit, like {}",
                self.option(text)
            ),
        ))
    }

    fn mega_or_milli(&self, stated: &str, base: &str) -> InvalidValue {
        InvalidValue::new(
            format!("the M of {stated} may mean milli or mega"),
            format!(
                "confirm the unit with {} or {}",
                self.option(&format!("m{base}")),
                self.option(&format!("M{base}"))
            ),
        )
    }

    fn incomparable(&self, unit: &str) -> InvalidValue {
        let Self {
            tag,
            tag_unit,
            hints,
            ..
        } = self;
        let message = if conversion::is_known(unit) {
            format!("is in {unit}, but {tag} is in {tag_unit}")
        } else {
            format!(
                "{unit:?} may be its unit, and cannot be compared with {tag_unit}, the unit of {tag}"
            )
        };

        let remedy =
            if conversion::is_gauge_pressure(unit) && conversion::is_convertible(tag_unit, "Pa") {
                let without_suffix = unit.trim_end_matches(['g', 'G', ' ']);
                format!(
                    "if the tag also counts from the air pressure, confirm that with {} and {}",
                    self.option(without_suffix),
                    hints.convert
                )
            } else {
                format!(
                    "choose another tag, or confirm the real unit of the values, like {}",
                    self.option(tag_unit)
                )
            };

        InvalidValue::new(message, remedy)
    }

    /// Returns the option that specifies a unit for this tag.
    fn option(&self, unit: &str) -> String {
        format!("{}{}={unit}", self.hints.unit, self.tag)
    }
}
