//! Detects nodes that are running but not making progress, and segments that are not controlled.
//!
//! ```text
//!   every node   SelfCheck   own progress, peers --> NodeHealth --> readiness, watchdog, the other nodes
//!   the leader   Handover    all NodeHealth -------> a leadership transfer to a healthier voter
//!   the leader   SiteCheck   all NodeHealth, state -> system/node-stalled/NODE, system/not-controlled/SEGMENT
//! ```
//!
//! No finding stops a node from controlling devices; only its lease does that. A finding moves
//! leadership and segments to a healthier node, if there is one. A fault that all nodes share
//! therefore raises alarms and moves nothing.
//!
//! Time is counted in checks, one every [`CHECK_EVERY`]. A frozen process makes no checks, so it
//! does not mistake the freeze for a fault of its disk or its peers.

mod absence;
mod handover;
mod lateness;
mod own_link;
mod self_check;
mod site_check;
mod stall_causes;

pub use handover::{Handover, less_healthy};
pub use lateness::{LATENESS_TIMER, Lateness};
pub use own_link::{OwnLink, RESPONSE_DELAY_MAX};
pub use self_check::{Resources, SelfCheck};
pub use site_check::SiteCheck;

use labkeeper_model::{LogIndex, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between checks. Nodes exchange their health twice a second, so a shorter one would
/// gain little.
pub const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How long an intermittent fault counts after it was last seen. A node that fails every few
/// seconds is then avoided continuously.
const LINGER: u32 = checks(Duration::from_secs(10));

/// Returns the number of checks that cover a duration.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the durations are at most a few minutes"
)]
const fn checks(duration: Duration) -> u32 {
    duration.as_millis().div_ceil(CHECK_EVERY.as_millis()) as u32
}

/// A node's own findings, which it publishes to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// The node's most serious fault, as a clause that follows the node's name.
    pub stall: Option<String>,
    /// Whether the fault stops the node from following the log, so that its state is out of date.
    pub is_blocked: bool,
    /// Whether the fault is that the node's own link flaps.
    pub is_flapping: bool,
    /// Whether the node lacks processor time. That alone is not a stall.
    pub is_starved: bool,
    /// The number of peers with which the node has working calls in both directions. It is 0 while
    /// the node's own link flaps.
    pub links: u32,
    /// The node's segments whose tasks have failed too often to be restarted.
    pub failed_segments: Vec<String>,
}

/// The symptom of a starved node whose lease runs out.
const LOSES_LEASE: &str = "loses its connections and its lease";

/// Returns the fault of a starved node. `symptom` is a clause that follows the node's name.
fn starvation_fault(symptom: &str) -> String {
    format!("lacks processor time (its own timers are late), which is probably why it {symptom}")
}

/// The latest status that a node has sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The node's own findings.
    pub health: NodeHealth,
    /// The last entry that the node has applied.
    pub applied: LogIndex,
    /// Whether the node's calls to the observing node succeed.
    pub reaches_us: bool,
    /// The node's segments in which at least one device responds.
    pub polled: BTreeSet<String>,
}

/// The nodes that have recently responded to a status request.
pub type PeerMap = BTreeMap<NodeId, Peer>;

#[cfg(test)]
mod health_tests;
