//! The configuration of named conditions and of interlocks, which block writes to tags based on an
//! expression.
//!
//! An interlock protects equipment and experiments from mistakes. It is not a safety system.

use super::Priority;
use super::keys::kinds::*;
use crate::TagPath;
use std::time::Duration;

keys! {
    /// A named expression that other expressions can refer to.
    #[derive(Clone, Debug, PartialEq)]
    pub struct ConditionSpec in pub CONDITION {
        /// Free text.
        pub description: String => "description": text(),
        /// The [expression](expressions.md).
        pub expr: String => "expr": text().required("\"cryo/chiller-1/flow > 2\""),
    }
}

/// What an interlock does while its requirement is not met (the three stages of VDI/VDE/NAMUR
/// 2658).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum InterlockStage {
    /// Rejects commands, except those that set the safe value. Resets automatically.
    #[default]
    Permit,
    /// Rejects commands and forces the safe value. Resets automatically.
    Interlock,
    /// Rejects commands and forces the safe value until an operator resets it.
    Protect,
}

impl InterlockStage {
    /// All stages with their keywords in a site file.
    pub const ALL: [(Self, &'static str); 3] = [
        (Self::Permit, "permit"),
        (Self::Interlock, "interlock"),
        (Self::Protect, "protect"),
    ];

    /// Returns the keyword in a site file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Permit => "permit",
            Self::Interlock => "interlock",
            Self::Protect => "protect",
        }
    }

    /// Returns whether the stage forces the tags to their safe values.
    pub const fn forces_safe(self) -> bool {
        matches!(self, Self::Interlock | Self::Protect)
    }
}

/// The configuration of one interlock. All its tags are in one segment, whose owner evaluates it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InterlockSpec {
    pub description: String,
    pub stage: InterlockStage,
    /// The expression that must be true for writes to be allowed. If the last good reading of an
    /// input is too old, the requirement counts as not met.
    pub require: String,
    /// The tags that the interlock protects.
    pub tags: Vec<TagPath>,
    /// How long the last good reading of an input stays valid.
    pub max_age: Duration,
    /// How long the requirement may be unmet before the interlock trips.
    pub delay: Duration,
    /// The priority of the alarm that is raised when the interlock trips.
    pub priority: Priority,
}

impl InterlockSpec {
    /// The default maximum age of an input. It equals ten default poll intervals.
    pub const MAX_AGE_DEFAULT: Duration = Duration::from_secs(5);
}

keys! {
    pub INTERLOCK: InterlockSpec = InterlockSpec { max_age: InterlockSpec::MAX_AGE_DEFAULT, ..InterlockSpec::default() };
    /// Free text.
    "description" => self.description: text(),
    /// `permit` refuses all commands except the safe value. `interlock` also writes the safe value.
    /// `protect` also stays active until an operator resets it.
    "stage" => self.stage: keyword(&InterlockStage::ALL).required("\"interlock\""),
    /// The [expression](expressions.md) that must be true. If the result is unknown, for example
    /// because an input is older than `max_age`, it counts as false.
    "require" => self.require: text().required("\"cryo/chiller-1/flow > 2\""),
    /// The writable tags that the interlock protects. They must be in one segment, because its
    /// owner evaluates the interlock. With `interlock` and `protect`, each tag needs `safe` or a
    /// [stop action](../behaviour/stops.md#stops-by-an-interlock), except actions. A trip sends a
    /// [safe action](tags.md#safe-actions), and refuses the others.
    "tags" => self.tags: list(tag_path()).required("[\"furnace/furnace-1/power\"]"),
    /// How long an input's last good reading stays valid while responses are lost or the device is
    /// busy. If an input in the same segment reports that it has no value, for example because its
    /// sensor is broken, the input becomes invalid immediately.
    "max_age" => self.max_age: duration().between(MILLISECOND, super::check::safeguards::AGE_MAX),
    /// How long `require` may be false or unknown before the interlock trips. Commands wait during
    /// the [delay](../behaviour/interlocks.md#delay), and nothing is forced.
    "delay" => self.delay: duration().at_most(super::check::safeguards::DELAY_MAX),
    /// The priority of the alarm `interlock/NAME/tripped`.
    "priority" => self.priority: keyword(&Priority::ALL),
}
