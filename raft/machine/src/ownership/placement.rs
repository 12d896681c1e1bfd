//! Decides which node should own a segment, and explains why. The decision depends only on the
//! known state of the nodes, and has no side effects.
//!
//! ```text
//!   no owner                any usable node may get it; the order of preference is:
//!                             no poor reach reported, not stalled, fewest unopened devices, the home node, fewest segments, smallest id
//!   the owner must leave    (removed, not configured to reach it, lacks a driver, being drained, stalled)
//!                             the successor that was chosen before, while it is suitable; else a suitable node, in the order above;
//!                             if no node is suitable, the segment stays
//!   the owner has no path   a suitable node that reaches this output and all that the owner reaches; the cooldown applies
//!     to a forced output
//!   the owner may not open  a usable node that may, once it has been alive for 5 s; no stall and no poor reach moves the segment
//!     a forced output or      away from such a node, and no drain does if that would abandon a forced output or every instrument
//!     most devices
//!   the home node is back   (suitable, and alive without poor reach for `failback`): the home node, once that disturbs nothing;
//!                             a node that opens more devices than the owner comes before the home node
//!   the owner reaches       a node that has probed and reaches at least half and more devices than the owner, once the cooldown
//!     less than half        after the last move for this reason is over or does not apply to that node
//!   otherwise               the segment stays
//!
//!   usable   = alive, configured to reach the segment, has all its drivers, not being drained
//!   suitable = usable, not stalled, and not known to reach less than half of the devices (poor reach)
//! ```
//!
//! **Why placement converges.** An owned segment moves only for the reasons above, and none of them
//! applies to the node that it moves to. That node is suitable, so it is not removed, drained or
//! stalled, and its reach is not poor. A return only goes to a node that opens more devices, or
//! as many and is the home. A node that lost a segment because of poor reach is unsuitable until it reports otherwise,
//! and then still waits for `failback`. Loads are considered only for segments that must move
//! anyway, so segments do not trade places. A segment could still flap if a node's field network
//! comes and goes, so the cooldown grows with each such move.
//! A move for a forced output gains a device, and an optional return never loses one.
//!
//! **Time** affects the decision through `failback` and the cooldown. [`PlacementDecision::due`] is
//! the time at which one of them will change the decision if nothing else happens, so the leader
//! does not have to poll.
//!
//! This module does not deal with epochs, session ids or the handover itself.

use crate::state::{ReachReport, TakeoverCause};
use labkeeper_model::message::Argument;
use labkeeper_model::{Message, NodeId, Timestamp, msg};
use std::cmp::Reverse;
use std::fmt;
use std::time::Duration;

/// How long a node must have been alive before an urgent return. A node that crashes at each start
/// then does not interrupt the other devices.
const URGENT_RETURN_AFTER: Duration = Duration::from_secs(5);

/// The input of the placement decision for one segment.
#[derive(Clone, Debug)]
pub(crate) struct PlacementInput {
    /// The site time.
    pub(crate) now: Timestamp,
    /// How long the home node must have been back before the segment returns to it. `None` means
    /// that the segment never returns.
    pub(crate) failback: Option<Duration>,
    /// Whether a return to the home node would disturb something.
    pub(crate) is_return_deferred: bool,
    /// The current owner. It is alive, but may have been removed from the site.
    pub(crate) owner: Option<NodeId>,
    /// The successor that an earlier decision chose.
    pub(crate) successor: Option<NodeId>,
    /// Before this time, poor reach moves the segment only to a node that skips the cooldown.
    pub(crate) cooldown_until: Timestamp,
    /// Every node of the site, ordered by id.
    pub(crate) nodes: Vec<NodeView>,
}

/// The state of a node with respect to one segment.
#[derive(Clone, Debug)]
pub(crate) struct NodeView {
    pub(crate) id: NodeId,
    /// Whether the node is the segment's home.
    pub(crate) is_home: bool,
    /// The time from which `failback` counts; `None` if the node has no live session.
    pub(crate) alive_since: Option<Timestamp>,
    pub(crate) draining: bool,
    /// Whether its `node-stalled` alarm is active.
    pub(crate) is_stalled: bool,
    /// Whether the node is configured to reach the segment.
    pub(crate) in_reach: bool,
    /// Whether the node has all Python drivers of the segment.
    pub(crate) has_drivers: bool,
    pub(crate) unopened: UnopenedShare,
    /// The node's latest reach report for the segment.
    pub(crate) reach: Option<ReachReport>,
    /// Whether it reaches a forced output that the owner misses, and all that the owner reaches.
    pub(crate) reaches_forced_output: bool,
    /// Whether a move to this node cannot be part of flapping.
    pub(crate) skips_cooldown: bool,
    /// The number of other segments that the node owns or will be granted.
    pub(crate) segments: usize,
}

/// The part of a segment that a node may not open.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnopenedShare {
    pub(crate) devices: usize,
    /// Whether they are more than half of the segment's instruments.
    pub(crate) is_most: bool,
    pub(crate) is_all: bool,
    /// Whether one of them has an output that must be safe.
    pub(crate) has_forced_output: bool,
}

impl UnopenedShare {
    /// Returns whether a move from a node with the share `owner` would leave a forced output
    /// without control, or every instrument. Not even a drain does that.
    const fn abandons(self, owner: Self) -> bool {
        (self.has_forced_output && !owner.has_forced_output) || (self.is_all && !owner.is_all)
    }

    /// Returns whether the segment would urgently return from this node to the one with `other`.
    const fn is_much_worse_than(self, other: Self) -> bool {
        self.abandons(other) || (self.is_most && !other.is_most)
    }
}

/// The result of the placement decision for one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlacementDecision {
    /// The node that should own the segment; `None` if no node can.
    pub(crate) choice: Option<NodeId>,
    /// Why the segment should leave its owner; `None` if it has no owner or should stay.
    pub(crate) cause: Option<TakeoverCause>,
    /// When the passing of time alone will change this decision.
    pub(crate) due: Option<Timestamp>,
}

/// Decides which node should own a segment.
pub(crate) fn decide(input: &PlacementInput) -> PlacementDecision {
    let Some(owner) = input.owner else {
        return PlacementDecision {
            // A stalled node or one with poor reach is still better than no owner, so a node need
            // only be usable here.
            choice: best_candidate(input.nodes.iter().filter(|node| node.is_usable())),
            cause: None,
            due: None,
        };
    };

    let keep_owner = PlacementDecision {
        choice: Some(owner),
        cause: None,
        due: None,
    };
    let move_to = |to: Option<NodeId>, cause| {
        to.map(|to| PlacementDecision {
            choice: Some(to),
            cause: Some(cause),
            due: None,
        })
    };

    if let Some(cause) = forced_move_cause(input, owner) {
        // Without a suitable successor, a move would gain nothing and would interrupt control.
        return move_to(suitable_successor(input, owner), cause).unwrap_or(keep_owner);
    }

    let forced = path_to_forced_output(input);
    let home = if input.is_return_deferred {
        None
    } else {
        home_return(input, owner)
    };
    let reach = better_reach(input, owner);
    let is_due = |&(_, due): &(NodeId, Timestamp)| due <= input.now;

    // An output that must be safe matters more than the home node, so this move comes first.
    if let Some((node, _)) = forced.filter(is_due) {
        return move_to(Some(node), TakeoverCause::PoorReach).unwrap_or(keep_owner);
    }
    if let Some((node, _)) = home.filter(is_due) {
        return move_to(Some(node), TakeoverCause::HomeReturn).unwrap_or(keep_owner);
    }
    if let Some((node, _)) = reach.filter(is_due) {
        return move_to(Some(node), TakeoverCause::PoorReach).unwrap_or(keep_owner);
    }

    // No move is due yet. The earliest one tells the leader when to decide again.
    PlacementDecision {
        due: home
            .into_iter()
            .chain(reach)
            .chain(forced)
            .map(|(_, due)| due)
            .min(),
        ..keep_owner
    }
}

impl NodeView {
    pub(crate) fn is_usable(&self) -> bool {
        self.alive_since.is_some() && self.in_reach && self.has_drivers && !self.draining
    }

    pub(crate) fn is_suitable(&self) -> bool {
        self.is_usable() && !self.is_stalled && !self.has_poor_reach()
    }

    /// A segment returns to the node with the smallest rank.
    const fn return_rank(&self) -> (usize, bool) {
        (self.unopened.devices, !self.is_home)
    }

    fn has_poor_reach(&self) -> bool {
        self.reach.is_some_and(|report| report.is_poor())
    }
}

/// Returns the best of several nodes for a segment that needs a new owner anyway.
fn best_candidate<'a>(nodes: impl Iterator<Item = &'a NodeView>) -> Option<NodeId> {
    nodes
        .min_by_key(|node| {
            (
                node.has_poor_reach(),
                node.is_stalled,
                node.return_rank(),
                node.segments,
                node.id,
            )
        })
        .map(|node| node.id)
}

/// Returns why the owner should give up the segment regardless of the state of the other nodes.
fn forced_move_cause(input: &PlacementInput, owner: NodeId) -> Option<TakeoverCause> {
    match input.nodes.iter().find(|node| node.id == owner) {
        None => Some(TakeoverCause::NodeRemoved),
        Some(node) if !node.in_reach || !node.has_drivers => Some(TakeoverCause::SiteChanged),
        Some(node) if node.draining => Some(TakeoverCause::Drained),
        Some(node) if node.is_stalled => Some(TakeoverCause::Stalled),
        Some(_) => None,
    }
}

/// Returns the successor of an owner that must leave. An earlier choice is kept, because the owner
/// may already be releasing the segment.
pub(super) fn suitable_successor(input: &PlacementInput, owner: NodeId) -> Option<NodeId> {
    let kept = unopened_by(input, owner);
    let loses_too_much = |node: &NodeView| match forced_move_cause(input, owner) {
        Some(TakeoverCause::Stalled) => node.unopened.is_much_worse_than(kept),
        Some(TakeoverCause::Drained) | None => node.unopened.abandons(kept),
        // The owner was removed or is unable to run the segment, so any suitable node is better.
        Some(_) => false,
    };
    let suitable = || {
        input
            .nodes
            .iter()
            .filter(|node| node.id != owner && node.is_suitable() && !loses_too_much(node))
    };

    suitable()
        .find(|node| Some(node.id) == input.successor)
        .map(|node| node.id)
        .or_else(|| best_candidate(suitable()))
}

fn unopened_by(input: &PlacementInput, id: NodeId) -> UnopenedShare {
    let node = input.nodes.iter().find(|node| node.id == id);
    node.map(|node| node.unopened).unwrap_or_default()
}

/// Returns the node to which the segment should return, and when: its home, or a node that opens
/// more of its devices. The node must have been alive, without poor reach, for `failback`.
fn home_return(input: &PlacementInput, owner: NodeId) -> Option<(NodeId, Timestamp)> {
    let owner = input.nodes.iter().find(|node| node.id == owner)?;
    let home = input
        .nodes
        .iter()
        .filter(|node| node.return_rank() < owner.return_rank())
        .filter(|node| node.is_suitable() || is_urgent(owner, node))
        .min_by_key(|node| (!node.is_suitable(), node.return_rank(), node.id))?;

    let wait = if is_urgent(owner, home) {
        URGENT_RETURN_AFTER
    } else {
        input.failback?
    };

    let alive_since = home.alive_since?;
    // A node that has only just regained its devices may lose them again, so its wait starts again.
    let since = home
        .reach
        .map_or(alive_since, |report| report.since.max(alive_since));
    Some((home.id, since.saturating_add(wait)))
}

/// A poor report does not count here. It may be from a time when the attached instruments were
/// switched off, and a standby cannot check them again. A stalled node may still make an output safe.
fn is_urgent(owner: &NodeView, home: &NodeView) -> bool {
    let can_work = home.is_usable() && (!home.is_stalled || owner.unopened.has_forced_output);
    can_work && owner.unopened.is_much_worse_than(home.unopened)
}

/// Returns the home node, if the segment is to return there and that can wait. It cannot wait if the
/// owner must leave, has lost most of its devices, or is already releasing the segment.
pub(super) fn optional_return(input: &PlacementInput) -> Option<NodeId> {
    let owner = input
        .nodes
        .iter()
        .find(|node| Some(node.id) == input.owner)?;
    let (home, _) = home_return(input, owner.id)?;
    let home = input.nodes.iter().find(|node| node.id == home)?;

    let can_wait =
        owner.is_suitable() && input.successor != Some(home.id) && !is_urgent(owner, home);
    can_wait.then_some(home.id)
}

/// Returns a node that can make an output safe to which the owner has no path, and the time from
/// which the segment may move to it.
fn path_to_forced_output(input: &PlacementInput) -> Option<(NodeId, Timestamp)> {
    let nodes = input.nodes.iter();
    best_after_cooldown(
        input,
        nodes.filter(|node| node.reaches_forced_output && node.is_suitable()),
    )
}

/// Returns a node that reaches clearly more devices than an owner with poor reach, and the time
/// from which the segment may move to it.
fn better_reach(input: &PlacementInput, owner: NodeId) -> Option<(NodeId, Timestamp)> {
    let owner_report = input
        .nodes
        .iter()
        .find(|node| node.id == owner)?
        .reach
        .filter(ReachReport::is_poor)?;

    let kept = unopened_by(input, owner);
    let others = input.nodes.iter().filter(|node| {
        node.id != owner && node.is_suitable() && !node.unopened.is_much_worse_than(kept)
    });
    // A report from before the owner lost its devices does not show whether this node still
    // reaches them.
    let better_nodes = others.filter(|node| {
        node.reach.is_some_and(|report| {
            report.at >= owner_report.at && report.is_clearly_better_than(&owner_report)
        })
    });

    best_after_cooldown(input, better_nodes)
}

/// Chooses among nodes with better paths than the owner, and returns when the cooldown allows the
/// move. An earlier choice is kept.
fn best_after_cooldown<'a>(
    input: &PlacementInput,
    nodes: impl Iterator<Item = &'a NodeView>,
) -> Option<(NodeId, Timestamp)> {
    let reached = |node: &NodeView| node.reach.map_or(0, |report| report.reached);
    let must_wait = |node: &NodeView| !node.skips_cooldown && input.cooldown_until > input.now;
    // The smallest rank wins, and `false` sorts before `true`.
    let rank = |node: &&NodeView| {
        (
            Some(node.id) != input.successor,
            must_wait(node),
            Reverse(node.is_home),
            Reverse(reached(node)),
            node.segments,
            node.id,
        )
    };

    let node = nodes.min_by_key(rank)?;
    let from = if node.skips_cooldown {
        input.now
    } else {
        input.cooldown_until
    };
    Some((node.id, from))
}

/// The placement decision for a segment, with the reason for or against each node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The node that should own the segment; `None` if no node can.
    pub choice: Option<NodeId>,
    /// Every node of the site, ordered by id.
    pub candidates: Vec<Candidate>,
    /// The decision as one sentence.
    pub summary: String,
}

/// A node as a candidate for a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    /// Whether the node could be granted the segment if it were unowned.
    pub eligible: bool,
    pub reason: PlacementReason,
}

/// The deciding reason for or against a candidate: the first variant that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementReason {
    /// The node has no live session.
    NotAlive,
    /// The node is not configured to reach the segment's network.
    DoesNotReach,
    /// A Python driver is not installed on the node.
    LacksDriver,
    /// The node is being drained.
    Draining,
    /// The node has reported that it reaches less than half of the devices.
    PoorReach {
        /// The number of devices that responded.
        reached: u32,
        /// The total number of devices.
        total: u32,
    },
    /// The node is stalled, and gets the segment only if no other node can.
    Stalled,
    /// The node owns the segment.
    Owner,
    /// The node may not open some devices, because they are attached to other hosts.
    CannotOpen {
        /// The number of those devices.
        devices: usize,
        /// Whether the segment therefore stays with an owner that is drained.
        is_essential: bool,
    },
    /// The node is not the home, but may open more devices than the owner.
    OpensMore,
    /// The node is the segment's home.
    Home,
    /// The node is the segment's home, but has not been back for long enough.
    FailbackPending {
        /// When the segment will return.
        until: Timestamp,
    },
    /// The node is the segment's home, but the return would disturb something.
    ReturnDeferred,
    /// The node is the segment's home, but failback is off in this site.
    FailbackOff,
    /// The node reaches clearly more devices than the owner.
    ReachesMore {
        /// The number of devices that responded.
        reached: u32,
        /// The total number of devices.
        total: u32,
        /// The segment does not move before this time.
        from: Timestamp,
    },
    /// None of the other reasons applies.
    Available {
        /// The number of other segments that the node has.
        segments: usize,
    },
}

impl fmt::Display for PlacementReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for PlacementReason {
    fn to_message(&self) -> Message {
        match self {
            Self::NotAlive => msg!(node_has_no_session),
            Self::DoesNotReach => msg!(node_out_of_reach),
            Self::LacksDriver => msg!(node_lacks_driver_code),
            Self::Draining => msg!(node_draining),
            Self::PoorReach { reached, total } => msg!(node_reaches, reached, total),
            Self::Stalled => msg!(node_stalled),
            Self::Owner => msg!(node_is_owner),
            Self::CannotOpen { devices, .. } => msg!(node_cannot_open, devices),
            Self::OpensMore => msg!(node_opens_more),
            Self::Home => msg!(node_is_home),
            Self::FailbackPending { .. } => msg!(node_awaits_failback),
            Self::ReturnDeferred => msg!(node_awaits_idle_segment),
            Self::FailbackOff => msg!(node_is_home_without_failback),
            Self::ReachesMore { reached, total, .. } => msg!(node_reaches_more, reached, total),
            Self::Available { segments } => msg!(node_available, segments),
        }
    }
}

/// Returns every node as a candidate, with its deciding reason.
pub(crate) fn candidates(input: &PlacementInput) -> Vec<Candidate> {
    input
        .nodes
        .iter()
        .map(|node| Candidate {
            node: node.id,
            eligible: node.is_usable(),
            reason: candidate_reason(input, node),
        })
        .collect()
}

fn candidate_reason(input: &PlacementInput, node: &NodeView) -> PlacementReason {
    let reaches_more = || {
        let (better, from) = better_reach(input, input.owner?)?;
        if better != node.id {
            return None;
        }

        let report = node.reach?;
        Some(PlacementReason::ReachesMore {
            reached: report.reached,
            total: report.total,
            from,
        })
    };

    let is_return_target = || {
        let target = input.owner.and_then(|owner| home_return(input, owner));
        target.is_some_and(|(target, _)| target == node.id)
    };

    match node.reach {
        _ if node.alive_since.is_none() => PlacementReason::NotAlive,
        _ if !node.in_reach => PlacementReason::DoesNotReach,
        _ if !node.has_drivers => PlacementReason::LacksDriver,
        _ if node.draining => PlacementReason::Draining,
        Some(report) if report.is_poor() => PlacementReason::PoorReach {
            reached: report.reached,
            total: report.total,
        },
        _ if node.is_stalled => PlacementReason::Stalled,
        _ if input.owner == Some(node.id) => PlacementReason::Owner,
        _ if node.unopened.devices > 0 => PlacementReason::CannotOpen {
            devices: node.unopened.devices,
            is_essential: input
                .owner
                .is_some_and(|owner| node.unopened.abandons(unopened_by(input, owner))),
        },
        _ if node.is_home => home_reason(input),
        _ if is_return_target() => PlacementReason::OpensMore,
        _ => reaches_more().unwrap_or(PlacementReason::Available {
            segments: node.segments,
        }),
    }
}

/// Returns the reason for a home node that is suitable and is not the owner.
fn home_reason(input: &PlacementInput) -> PlacementReason {
    let Some(owner) = input.owner else {
        return PlacementReason::Home;
    };

    match home_return(input, owner) {
        Some(_) if input.is_return_deferred => PlacementReason::ReturnDeferred,
        Some((_, due)) if due <= input.now => PlacementReason::Home,
        Some((_, until)) => PlacementReason::FailbackPending { until },
        None => PlacementReason::FailbackOff,
    }
}

#[cfg(test)]
#[path = "placement_tests.rs"]
mod tests;
