//! The records that result from reports about the field: reconciliation outcomes, drifts, write
//! holds, quarantines and reach.

use labkeeper_model::{Epoch, Message, Name, NodeId, Timestamp, Value, msg};

/// The result of a new owner's reconciliation of one setpoint with the value that it read from the
/// device.
#[derive(Clone, Debug, PartialEq)]
pub enum ReconcileOutcome {
    /// The device has the desired value.
    Matches,
    /// The device has another value, and keeps it.
    Adopted {
        /// The value that the device has.
        actual: Value,
    },
    /// The device had another value, and the setpoint was written.
    Reasserted {
        /// The value that the device had.
        actual: Value,
    },
    /// The safe value was written to the device.
    DrivenSafe {
        /// After a takeover, the value that the device had. After an interlock trip, the safe
        /// value.
        actual: Value,
    },
    /// Nothing was written, because an operator must confirm first.
    Held {
        /// The value that the device has.
        actual: Value,
    },
    /// The device could not be read, so nothing was written.
    Unreadable,
}

impl ReconcileOutcome {
    /// Returns the stable name that the audit log and clients use.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Matches => "matches",
            Self::Adopted { .. } => "adopted",
            Self::Reasserted { .. } => "reasserted",
            Self::DrivenSafe { .. } => "driven_safe",
            Self::Held { .. } => "held",
            Self::Unreadable => "unreadable",
        }
    }

    /// Returns the value that the device had.
    pub const fn actual(&self) -> Option<&Value> {
        match self {
            Self::Adopted { actual }
            | Self::Reasserted { actual }
            | Self::DrivenSafe { actual }
            | Self::Held { actual } => Some(actual),
            Self::Matches | Self::Unreadable => None,
        }
    }
}

/// A difference between a setpoint and the device's value, which began with a takeover or an
/// interlock trip. It ends with the next setpoint, or with the next takeover that finds the two
/// values equal.
#[derive(Clone, Debug, PartialEq)]
pub struct Drift {
    /// The value that the owner found, and the action that it took.
    pub outcome: ReconcileOutcome,
    /// The epoch under which the owner reported it.
    pub epoch: Epoch,
    /// When the drift began, in site time.
    pub since: Timestamp,
}

/// A write hold: the tag accepts no setpoints and is not written until an operator confirms.
#[derive(Clone, Debug, PartialEq)]
pub struct Hold {
    pub reason: HoldReason,
    /// The epoch of the takeover.
    pub epoch: Epoch,
    /// When the hold was placed, in site time.
    pub since: Timestamp,
    /// The value that the owner read; `None` until it has read one.
    pub actual: Option<Value>,
}

/// Why a tag is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldReason {
    /// The tag is configured with `takeover = "hold"`.
    Policy,
    /// The tag is dangerous, and only the lease protects its device from a late write of a lost
    /// owner.
    Dangerous,
    /// The site was restored, so the tag's setpoint and safe value may be outdated. Not even an
    /// interlock writes to it.
    Restored,
    /// The tag has `takeover = "reassert"`, and control has returned too late for that.
    Outage,
}

impl HoldReason {
    /// Describes the reason, as a phrase that follows "it is".
    pub fn describe(self) -> Message {
        match self {
            Self::Restored => msg!(hold_restored),
            Self::Outage => msg!(hold_outage),
            Self::Policy => msg!(hold_policy),
            Self::Dangerous => msg!(hold_dangerous),
        }
    }
}

/// A device that its owner has stopped using because its driver failed too often.
#[derive(Clone, Debug, PartialEq)]
pub struct Quarantine {
    /// The owner that reported the quarantine.
    pub node: NodeId,
    /// The owner's epoch. A new epoch ends the quarantine.
    pub epoch: Epoch,
    /// When the quarantine was reported, in site time.
    pub since: Timestamp,
    /// The cause, as the owner reported it.
    pub reason: String,
    /// The device's segment.
    pub segment: Name,
}

/// A node's report of how many devices of a segment it reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReachReport {
    /// The number of devices that responded.
    pub reached: u32,
    /// The total number of devices.
    pub total: u32,
    /// When the node reported this, in site time. An owner's report of a repaired path has the time
    /// of its grant.
    pub at: Timestamp,
    /// When the node's reach last changed between poor and good.
    pub since: Timestamp,
}

impl ReachReport {
    /// Returns whether the node reaches less than half of the devices.
    pub const fn is_poor(&self) -> bool {
        // Widened to u64, so that the doubling cannot overflow.
        (self.reached as u64) * 2 < self.total as u64
    }

    /// Returns whether the reporting node would be a better owner: it reaches at least half of the
    /// devices, and more than `owner` reports.
    pub const fn is_clearly_better_than(&self, owner: &Self) -> bool {
        self.total > 0 && !self.is_poor() && self.reached > owner.reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn report(reached: u32, total: u32) -> ReachReport {
        ReachReport {
            reached,
            total,
            at: Timestamp(0),
            since: Timestamp(0),
        }
    }

    #[test]
    fn reach_is_poor_below_half_but_not_for_zero_devices() {
        let cases = [
            (0, 0, false),
            (0, 1, true),
            (1, 2, false),
            (1, 3, true),
            (2, 4, false),
            (u32::MAX, u32::MAX, false),
        ];
        for (reached, total, poor) in cases {
            assert_eq!(
                report(reached, total).is_poor(),
                poor,
                "{reached} of {total}"
            );
        }
    }

    #[test]
    fn better_reach_needs_at_least_half_and_more_than_the_owner() {
        let cases = [
            ((2, 4), (1, 4), true),
            ((1, 4), (0, 4), false),
            ((2, 4), (2, 4), false),
            ((0, 0), (0, 4), false),
        ];
        for ((reached, total), owner, better) in cases {
            assert_eq!(
                report(reached, total).is_clearly_better_than(&report(owner.0, owner.1)),
                better,
                "{reached} of {total} over {owner:?}"
            );
        }
    }
}
