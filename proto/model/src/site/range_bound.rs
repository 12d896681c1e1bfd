//! An instrument's reports that its quantity is above or below its measuring range.

use super::keys::kinds::*;
use super::{TagSpec, ValueType, codes};
use crate::{BadReason, Quality, Value};
use std::fmt;

/// One end of a measuring range, in the tag's unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeSide {
    Over,
    Under,
}

impl RangeSide {
    /// Returns the side that a quality reports, if any.
    pub const fn of_quality(quality: Quality) -> Option<Self> {
        match quality {
            Quality::Bad(BadReason::OverRange) => Some(Self::Over),
            Quality::Bad(BadReason::UnderRange) => Some(Self::Under),
            _ => None,
        }
    }

    /// Returns the reason for the bad quality of a reading on this side.
    pub const fn reason(self) -> BadReason {
        match self {
            Self::Over => BadReason::OverRange,
            Self::Under => BadReason::UnderRange,
        }
    }

    /// Returns the tag's key in site.toml.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Over => "over_range",
            Self::Under => "under_range",
        }
    }
}

impl fmt::Display for RangeSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key().replace('_', " "))
    }
}

keys! {
    /// How an instrument reports one side of its range, and what that counts as.
    #[derive(Clone, Debug, PartialEq)]
    pub struct RangeBound in BOUND {
        /// The raw numbers that report this side, such as `[0x7FFF]` or `[9.9e37]`. They take
        /// precedence over `invalid`.
        pub codes: Vec<f64> => "codes": list(number()),
        /// The [words](instruments.md#words-in-place-of-a-value) that report this side, such as
        /// `["OVER"]`. They take precedence over `invalid`.
        pub words: Vec<String> => "words": list(text()),
        /// The text of the tag's [`status` field](instruments.md) that reports this side.
        pub status: Option<String> => "status": text(),
        /// Makes the report a good reading of this value, in the tag's unit. Default: no reading
        pub value: Option<f64> => "value": number().in_tag_unit(),
    }
}

/// The table is boxed, because few tags have one.
pub(super) fn bound() -> Kind<Box<RangeBound>> {
    table(&BOUND).map::<Box<RangeBound>>(
        |bound| Some(RangeBound::clone(bound)),
        |bound| Some(Box::new(bound)),
    )
}

impl TagSpec {
    /// Returns the declared bounds.
    pub fn range_bounds(&self) -> impl Iterator<Item = (RangeSide, &RangeBound)> {
        let over = self
            .over_range
            .as_deref()
            .map(|bound| (RangeSide::Over, bound));
        let under = self
            .under_range
            .as_deref()
            .map(|bound| (RangeSide::Under, bound));
        over.into_iter().chain(under)
    }

    /// Returns the side that a raw number of this type reports, before scale and offset.
    pub fn side_of_code(&self, value_type: ValueType, raw: f64) -> Option<RangeSide> {
        self.range_bounds()
            .find(|(_, bound)| codes::is_listed(&bound.codes, value_type, raw))
            .map(|(side, _)| side)
    }

    /// Returns the side that a word in place of the value reports.
    pub fn side_of_word(&self, text: &str) -> Option<RangeSide> {
        self.range_bounds()
            .find(|(_, bound)| codes::has_word(&bound.words, text))
            .map(|(side, _)| side)
    }

    /// Returns the side that the text of a status field reports.
    pub fn side_of_status(&self, status: &str) -> Option<RangeSide> {
        self.range_bounds()
            .find(|(_, bound)| bound.status.as_deref() == Some(status))
            .map(|(side, _)| side)
    }

    /// Returns the reading that the site accepts in place of a report of this side.
    pub fn bound_value(&self, side: RangeSide) -> Option<Value> {
        let (_, bound) = self.range_bounds().find(|(other, _)| *other == side)?;
        let value = Value::F64(bound.value.filter(|value| value.is_finite())?);
        if !(self.value_type.is_integer() && self.is_unscaled()) {
            return Some(value);
        }

        // The readings of an unscaled integer stay integers.
        let type_only = Self {
            value_type: self.value_type,
            ..Self::default()
        };
        type_only.coerce(&value).ok()
    }
}
