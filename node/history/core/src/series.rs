//! Names the two series that the history can hold for a tag: its readings and its setpoints.
//!
//! ```text
//!   cryo/chiller-1/supply              values read from the device
//!   cryo/chiller-1/supply@setpoint     committed setpoints
//! ```
//!
//! Tag names cannot contain `@`. The two series therefore cannot be confused, and a glob over tags
//! never matches setpoints by accident.

use labkeeper_model::site::TagSpec;
use labkeeper_model::{NameError, TagPath};
use std::fmt;

/// The suffix that selects a tag's setpoint series.
const SETPOINT_SUFFIX: &str = "@setpoint";

/// The readings or the setpoints of a tag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub tag: TagPath,
    pub is_setpoint: bool,
}

/// Splits a name or glob into the part before the setpoint suffix and whether that suffix is
/// present.
pub fn split_setpoint_suffix(text: &str) -> (&str, bool) {
    text.strip_suffix(SETPOINT_SUFFIX)
        .map_or((text, false), |tag| (tag, true))
}

/// Returns whether a tag has setpoints. An action has none, because a write to it triggers an
/// operation.
pub const fn has_setpoint(tag: &TagSpec) -> bool {
    tag.access.is_writable() && tag.action.is_none()
}

impl Series {
    /// Returns the series of the tag's readings.
    pub const fn readings(tag: TagPath) -> Self {
        Self {
            tag,
            is_setpoint: false,
        }
    }

    /// Returns the series of the tag's setpoints.
    pub const fn setpoints(tag: TagPath) -> Self {
        Self {
            tag,
            is_setpoint: true,
        }
    }

    /// Parses a series name.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let (tag, is_setpoint) = split_setpoint_suffix(text);
        Ok(Self {
            tag: TagPath::parse(tag)?,
            is_setpoint,
        })
    }

    /// Returns "device/tag" or "device/tag@setpoint", the name used in records and files. The
    /// stream supplies the segment.
    pub fn name(&self) -> String {
        format!("{}/{}{}", self.tag.device(), self.tag.tag(), self.suffix())
    }

    const fn suffix(&self) -> &'static str {
        if self.is_setpoint {
            SETPOINT_SUFFIX
        } else {
            ""
        }
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.tag, self.suffix())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_and_setpoints_have_distinct_names() {
        for (text, name, is_setpoint) in [
            ("cryo/chiller/supply", "chiller/supply", false),
            (
                "cryo/chiller/supply@setpoint",
                "chiller/supply@setpoint",
                true,
            ),
        ] {
            let series = Series::parse(text).expect("a series");
            assert_eq!(
                (
                    series.to_string().as_str(),
                    series.name().as_str(),
                    series.is_setpoint
                ),
                (text, name, is_setpoint)
            );
        }
        assert!(
            Series::parse("cryo/chiller/supply@wish").is_err()
                && Series::parse("cryo@setpoint").is_err()
        );
        assert_eq!(split_setpoint_suffix("cryo/**@setpoint"), ("cryo/**", true));
    }
}
