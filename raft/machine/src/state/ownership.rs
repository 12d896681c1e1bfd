//! The records of sessions, segment ownership and takeovers.
//!
//! All times are in site time, unless a field is documented as reported by a node.

use labkeeper_model::{Epoch, LeaseTerms, LogIndex, Message, NodeId, SessionId, Timestamp, msg};
use std::fmt;
use std::time::Duration;

/// A node's newest session. The node keeps it alive by renewing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// Unique in the site, and never reused.
    pub id: SessionId,
    /// Number of the newest renewal; 0 when the session is opened.
    pub seq: u64,
    /// Whether the session has not ended. Only a node with a live session can own segments.
    pub alive: bool,
    pub opened: Timestamp,
    /// When the session was last renewed. Opening it counts as the first renewal.
    pub renewed: Timestamp,
    /// If the newest renewals came too late to extend the lease, the time from the last one that
    /// did until `renewed`. Otherwise zero. Always zero below feature level 4.
    pub lapse: Duration,
    /// When the session ended; `None` while it is alive.
    pub ended: Option<Timestamp>,
    /// The terms from which the node computes its lease, and from which the leader computes how
    /// long to wait before it expires the session.
    pub terms: LeaseTerms,
}

impl Session {
    /// Returns the value of `lapse` after a renewal at `now`. Renewals that have waited for a
    /// stalled log arrive together. A later one shows that the node still uses the session.
    pub(crate) fn lapse_after_renewal(&self, now: Timestamp) -> Duration {
        let interval = now.saturating_since(self.renewed);
        if interval > self.terms.lease {
            interval
        } else if !self.lapse.is_zero() && interval < self.terms.renew / 2 {
            self.lapse.saturating_add(interval)
        } else {
            Duration::ZERO
        }
    }

    /// Returns the time of the last renewal that extended the lease.
    pub(crate) fn last_timely_renewal(&self) -> Timestamp {
        let lapse_ns = i64::try_from(self.lapse.as_nanos()).unwrap_or(i64::MAX);
        Timestamp(self.renewed.0.saturating_sub(lapse_ns))
    }
}

/// The ownership of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// `None` if the segment is unowned.
    pub owner: Option<NodeId>,
    /// The session under which the segment was granted; 0 without an owner.
    pub session: SessionId,
    /// The fencing token. It grows with each grant, including a grant to no node, and is kept when
    /// the segment is removed from the site.
    pub epoch: Epoch,
    /// The time of the last grant.
    pub since: Timestamp,
    /// The target of a planned move, which gets the segment once the owner has released it. The
    /// owner keeps control until then.
    pub successor: Option<NodeId>,
    /// How the last owner left the segment. Set only while the segment is unowned.
    pub vacancy: Option<Vacancy>,
}

/// Records how a segment lost its last owner, until it has a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vacancy {
    /// The last owner.
    pub from: NodeId,
    pub cause: TakeoverCause,
    /// When the last owner's session was last renewed.
    pub last_renewal: Timestamp,
    /// When the last owner lost the segment.
    pub since: Timestamp,
}

/// Why a segment was granted to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TakeoverCause {
    FirstOwner,
    SessionExpired,
    SessionEnded,
    Restarted,
    Drained,
    HomeReturn,
    PoorReach,
    SiteChanged,
    NodeRemoved,
    Released,
    Stalled,
}

impl TakeoverCause {
    /// Every cause.
    pub const ALL: [Self; 11] = [
        Self::FirstOwner,
        Self::SessionExpired,
        Self::SessionEnded,
        Self::Restarted,
        Self::Drained,
        Self::HomeReturn,
        Self::PoorReach,
        Self::SiteChanged,
        Self::NodeRemoved,
        Self::Released,
        Self::Stalled,
    ];

    /// Returns a short description.
    pub fn describe(self) -> Message {
        match self {
            Self::FirstOwner => msg!(cause_first_owner),
            Self::SessionExpired => msg!(cause_session_expired),
            Self::SessionEnded => msg!(cause_session_ended),
            Self::Restarted => msg!(cause_restarted),
            Self::Drained => msg!(cause_drained),
            Self::HomeReturn => msg!(cause_home_return),
            Self::PoorReach => msg!(cause_poor_reach),
            Self::SiteChanged => msg!(cause_site_changed),
            Self::NodeRemoved => msg!(cause_node_removed),
            Self::Released => msg!(cause_released),
            Self::Stalled => msg!(cause_stalled),
        }
    }

    /// Returns whether the previous owner never confirmed that it had stopped. Its process may be
    /// frozen, and may resume later.
    pub const fn is_unplanned(self) -> bool {
        matches!(self, Self::SessionExpired)
    }
}

impl fmt::Display for TakeoverCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.describe().as_str())
    }
}

/// One grant of a segment, from the loss of the previous owner until the new owner has control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakeoverRecord {
    pub segment: String,
    /// The previous owner; `None` if the segment never had one.
    pub from: Option<NodeId>,
    /// The new owner.
    pub to: NodeId,
    /// The epoch of the grant.
    pub epoch: Epoch,
    pub cause: TakeoverCause,
    /// When the previous owner's session was last renewed; `None` without a previous owner.
    pub last_renewal: Option<Timestamp>,
    /// When the previous owner lost the segment; `None` without a previous owner.
    pub ended: Option<Timestamp>,
    /// When the segment was granted.
    pub assigned: Timestamp,
    /// The log entry that granted it.
    pub log_index: LogIndex,
    /// The new owner's report; `None` until it arrives.
    pub report: Option<TakeoverReport>,
    /// Whether the new owner has had control under this grant; `None` without a report, and below
    /// feature level 4.
    pub gained_control: Option<bool>,
}

/// The timing of a takeover, by the new owner's clock. When it is stored, the times are clamped so
/// that no step precedes the grant or the step before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverReport {
    /// When the first device was connected.
    pub connected: Timestamp,
    /// When all responding devices had been read.
    pub read: Timestamp,
    /// When control was enabled.
    pub enabled: Timestamp,
    /// The number of devices that responded.
    pub devices_reached: u32,
    /// The total number of devices.
    pub devices: u32,
}

impl TakeoverRecord {
    /// Returns when the outage began. If the previous owner was lost or restarted, this is its last
    /// renewal. Otherwise it is the time of its release, or the time of the grant if there was no
    /// previous owner.
    pub fn began(&self) -> Timestamp {
        let was_lost = matches!(
            self.cause,
            TakeoverCause::SessionExpired | TakeoverCause::Restarted
        );
        if was_lost && let Some(last_renewal) = self.last_renewal {
            return last_renewal;
        }

        self.ended.unwrap_or(self.assigned)
    }

    /// Returns when the previous owner was last known to have control. A planned exit can be
    /// committed long after a loss of quorum.
    pub(crate) fn last_controlled(&self) -> Timestamp {
        self.last_renewal.unwrap_or_else(|| self.began())
    }

    /// Returns how long the segment was uncontrolled; `None` until the new owner has reported.
    pub fn gap(&self) -> Option<Duration> {
        self.report
            .map(|report| report.enabled.saturating_since(self.began()))
    }
}

/// The time for which a segment stays with its owner after a move because of poor reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cooldown {
    /// When the segment moved.
    pub moved: Timestamp,
    pub duration: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(cause: TakeoverCause) -> TakeoverRecord {
        let at = Timestamp::from_millis;
        TakeoverRecord {
            segment: "cryo".into(),
            from: Some(NodeId(1)),
            to: NodeId(2),
            epoch: Epoch(2),
            cause,
            last_renewal: Some(at(1_000)),
            ended: Some(at(2_600)),
            assigned: at(2_600),
            log_index: 9,
            report: Some(TakeoverReport {
                connected: at(2_650),
                read: at(2_700),
                enabled: at(2_750),
                devices_reached: 3,
                devices: 4,
            }),
            gained_control: None,
        }
    }

    #[test]
    fn gap_starts_at_last_renewal_if_lost_and_at_release_if_planned() {
        assert_eq!(
            record(TakeoverCause::SessionExpired).gap(),
            Some(Duration::from_millis(1_750))
        );
        assert_eq!(
            record(TakeoverCause::Drained).gap(),
            Some(Duration::from_millis(150))
        );
        assert_eq!(
            TakeoverRecord {
                report: None,
                ..record(TakeoverCause::Drained)
            }
            .gap(),
            None
        );
        assert_eq!(
            TakeoverRecord {
                ended: None,
                last_renewal: None,
                ..record(TakeoverCause::FirstOwner)
            }
            .began(),
            Timestamp::from_millis(2_600)
        );
    }

    #[test]
    fn every_cause_has_its_own_description() {
        let descriptions: std::collections::BTreeSet<String> =
            TakeoverCause::ALL.iter().map(ToString::to_string).collect();
        assert_eq!(descriptions.len(), 11);
    }
}
