//! Segment ownership: grants a segment, plans its move, and takes it back.
//!
//! ```text
//!             grant                     plan                      release by the owner
//!   unowned --------> owned by a -----------------> a, next b ---------------------------> owned by b
//!       ^                |  ^                          | |
//!       |                |  +--------------------------+ |  the plan is dropped
//!       +----------------+-------------------------------+
//!         a's session ends, and no other node can take the segment
//! ```
//!
//! **An owner leaves a segment in only two ways**: its session ends, or it reports that it has
//! released the segment. Any other reason for a move (the home node is back, the node is drained or
//! removed, the configuration changed) only creates a plan, [`Ownership::successor`]. The current
//! owner keeps control until it has closed its connections. So two nodes are never allowed to
//! control one segment at the same time, however late one of them applies an entry. A removed
//! segment, and the segments of a removed node, are released in the same way.
//!
//! Every grant takes the next epoch, including a grant to no node and a new grant to the same node.
//! Reports with an earlier epoch are rejected. The epoch of a removed segment is kept, and
//! continues from there if the segment is added again. (This map grows with the number of segment
//! names that were ever used. Each takes a few bytes, and users choose them.)
//!
//! `placement` decides which node should own a segment. Before a site's first session,
//! `sessionless` decides.

pub(crate) mod attachment;
mod attachment_problems;
pub(crate) mod device_moves;
pub(crate) mod disturbance;
pub(crate) mod drain;
pub(crate) mod drift;
pub(crate) mod failover;
mod handover_trips;
pub(crate) mod hold;
pub(crate) mod hold_exemption;
pub(crate) mod paths;
pub mod placement;
mod planned_moves;
pub(crate) mod quarantine;
pub(crate) mod reach;
pub(crate) mod reach_view;
pub(crate) mod reconcile;
pub(crate) mod session;
pub(crate) mod sessionless;
pub(crate) mod standbys;
pub(crate) mod table;
pub(crate) mod takeover;
pub(crate) mod timing;

use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::feature_level::FeatureLevel;
use crate::cluster::nodes::{Nodes, missing_driver};
use crate::invariant::Invariant;
use crate::log_command::NodeInfo;
use crate::ownership::placement::{NodeView, PlacementDecision, PlacementInput, decide};
use crate::ownership::table::Ownerships;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Ownership, TakeoverCause, Vacancy};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, Name, NodeId, SessionId, Timestamp, msg};
use std::collections::{BTreeMap, BTreeSet};

/// The start of 2020, UTC.
const YEAR_2020: Timestamp = Timestamp(1_577_836_800_000_000_000);

/// The circumstances in which an owner leaves a segment.
#[derive(Clone, Copy)]
pub(crate) struct OwnerExit {
    pub(crate) cause: TakeoverCause,
    /// When the owner's session was last renewed.
    pub(crate) last_renewal: Timestamp,
}

/// The number of segments that each node owns or will be granted.
#[derive(Default)]
pub(crate) struct NodeLoads(BTreeMap<NodeId, usize>);

impl Machine {
    /// Grants every unowned segment to the node that placement chooses, and plans the moves of the
    /// others.
    pub(crate) fn review_placement(&mut self, effects: &mut Vec<Effect>) {
        if self.sessions.is_sessionless() {
            self.ownerships.assign_without_sessions(
                &self.context(),
                &self.nodes,
                &mut self.audit,
                effects,
            );
            return;
        }

        let mut loads = NodeLoads::of(&self.site, &self.ownerships);
        for segment in self.site.segments.keys().cloned().collect::<Vec<Name>>() {
            let before = self.ownerships.stored(segment.as_str());
            let choice = self.placement_decision(&segment, before, &loads).choice;
            match before.owner {
                None => self.grant(segment.as_str(), choice, None, effects),
                // The owner may be writing, so the segment moves only when the owner has released
                // it.
                Some(owner) => self.ownerships.plan_move(
                    segment.as_str(),
                    choice.filter(|choice| *choice != owner),
                    effects,
                ),
            }
            // The next decision must count this one, or all segments would choose the same node.
            loads.record_move(before, self.ownerships.stored(segment.as_str()));
        }

        // A removed segment has no successor. Its owner still has to release it.
        for segment in self.ownerships.removed_segments(&self.site) {
            self.ownerships.plan_move(&segment, None, effects);
        }
    }

    pub(crate) fn place_segments(&mut self, effects: &mut Vec<Effect>) -> Reply {
        self.review_placement(effects);
        Reply::Done
    }

    /// Takes segments from an owner that has left them, and grants each to the node that placement
    /// chooses.
    pub(crate) fn reassign_segments(
        &mut self,
        segments: Vec<String>,
        exit: OwnerExit,
        effects: &mut Vec<Effect>,
    ) {
        let mut loads = NodeLoads::of(&self.site, &self.ownerships);
        for segment in segments {
            let before = self.ownerships.stored(&segment);
            let configured = self
                .site
                .segments
                .get_key_value(segment.as_str())
                .map(|(name, _)| name.clone());
            let vacant = Ownership {
                owner: None,
                successor: None,
                ..before
            };
            loads.record_move(before, vacant);

            let choice =
                configured.and_then(|name| self.placement_decision(&name, vacant, &loads).choice);
            self.grant(&segment, choice, Some(exit), effects);
            loads.record_move(vacant, self.ownerships.stored(&segment));
        }
    }

    /// Grants a segment under the next epoch, either to a node with a live session or to no node.
    /// `exit` describes how the current owner leaves, if there is one.
    pub(crate) fn grant(
        &mut self,
        segment: &str,
        to: Option<NodeId>,
        exit: Option<OwnerExit>,
        effects: &mut Vec<Effect>,
    ) {
        let before = self.ownerships.stored(segment);
        // Only the end of a session takes a segment from a lost owner, so a node without a live
        // session must not get one.
        let session = to
            .and_then(|to| self.sessions.get(to))
            .filter(|session| session.alive)
            .map_or(SessionId(0), |session| session.id);
        let owner = if session == SessionId(0) { None } else { to };
        // The segment stays unowned. A new epoch would fence no owner, and every review would add
        // an audit entry.
        if owner.is_none() && before.owner.is_none() {
            return;
        }

        let epoch = self.next_epoch(before.epoch);
        let vacancy = vacancy(self.time, before, exit);
        let after = Ownership {
            owner,
            session,
            epoch,
            since: self.time,
            successor: None,
            // The vacancy is kept for the next owner, whose holds depend on how the last one left.
            vacancy: if owner.is_none() { vacancy } else { None },
        };

        self.check_grant(segment, before, after);
        self.ownerships.set(segment, after);
        self.write_audit(grant_event(&self.nodes, segment, before, after, vacancy));
        effects.push(Effect::OwnershipChanged {
            segment: segment.to_owned(),
        });

        self.paths.outdate(segment);
        self.quarantines
            .end_after_grant(&self.context(), segment, &mut self.audit, effects);

        if let Some(to) = owner {
            self.begin_takeover(segment, to, vacancy);
            if let Some(vacancy) = vacancy {
                self.force_for_takeover(segment, vacancy.since, effects);
            }
            self.suspend_for_takeover(effects);

            // A process that gets its own segment back has released it itself, so no unknown write
            // can follow. After a restart, the node's previous process may have been lost in the
            // middle of a write.
            let same_process = before.owner == owner
                && vacancy.is_some_and(|vacancy| vacancy.cause != TakeoverCause::Restarted);
            if !same_process {
                let cause = vacancy.map_or(TakeoverCause::FirstOwner, |vacancy| vacancy.cause);
                self.hold_tags(segment, before.epoch, cause, effects);
            }
        }

        if vacancy.is_some_and(|vacancy| vacancy.cause == TakeoverCause::PoorReach) {
            self.reach.start_cooldown(self.time, segment);
        }
    }

    /// Returns the next epoch. From feature level 2 on it is at least the number of minutes
    /// since 2020. The reason is that a device or gate remembers the newest epoch that it saw, even
    /// if the site is lost and initialized again. If the lost site had less than one takeover a
    /// minute, its epochs did not exceed the minute count at its last takeover, so the new site
    /// starts above them. A fence register has 32 bits, which last 8,000 years. The epoch saturates
    /// after 2^64 changes of one segment, which takes half a million years at one per microsecond.
    fn next_epoch(&self, before: Epoch) -> Epoch {
        let next = before.next();
        if self.feature_level < FeatureLevel::Two {
            return next;
        }

        next.max(self.min_epoch())
    }

    /// Returns the minutes since 2020, plus a fixed offset for each previous cluster. The nodes of
    /// a previous cluster count the same minutes, so without the offset their epochs would be
    /// higher whenever they came back.
    pub(crate) fn min_epoch(&self) -> Epoch {
        const MINUTE_NS: u64 = 60 * 1_000_000_000;
        // Ten years, in minutes. The 32 bits of a fence register hold 800 such offsets.
        const EPOCH_OFFSET: u64 = 5_259_600;

        let minutes =
            u64::try_from(self.time.0.saturating_sub(YEAR_2020.0)).unwrap_or(0) / MINUTE_NS;

        self.previous_clusters
            .iter()
            .fold(Epoch(minutes), |epoch, _| {
                Epoch(epoch.0.saturating_add(EPOCH_OFFSET))
            })
    }

    fn check_grant(&mut self, segment: &str, before: Ownership, after: Ownership) {
        let grows = after.epoch > before.epoch || before.epoch == Epoch::MAX;
        self.violation_log
            .check(grows, Invariant::EpochGrows, self.applied, || {
                format!("{segment}: {after:?} after {before:?}")
            });

        let new_owner = after.owner.filter(|owner| before.owner != Some(*owner));
        let configured = self.site.segments.get_key_value(segment);
        let reached = new_owner
            .is_none_or(|owner| configured.is_some_and(|(name, _)| self.is_in_reach(owner, name)));
        self.violation_log
            .check(reached, Invariant::OwnerReaches, self.applied, || {
                format!("{segment}: {after:?} after {before:?}")
            });
    }

    /// Handles an owner's release of a segment. The segment goes to the planned successor if
    /// placement still chooses that node. Otherwise it is placed again.
    pub(crate) fn release_segment(
        &mut self,
        node: NodeId,
        session: SessionId,
        segment: &str,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let last_renewal = self
            .sessions
            .require_live(node, session)?
            .last_timely_renewal();
        let before = self
            .ownerships
            .require_owner(&self.nodes, node, segment, epoch)?;

        let configured = self
            .site
            .segments
            .get_key_value(segment)
            .map(|(name, _)| name.clone());
        let planned = configured.as_ref().map(|name| {
            self.placement_decision(name, before, &NodeLoads::of(&self.site, &self.ownerships))
        });
        // The successor may have failed or been drained while the owner was closing its
        // connections.
        let planned = planned
            .filter(|decision| decision.choice == before.successor && before.successor.is_some());

        if let Some(PlacementDecision { choice, cause, .. }) = planned {
            let cause = cause.unwrap_or(TakeoverCause::Released);
            let exit = OwnerExit {
                cause,
                last_renewal,
            };
            self.grant(segment, choice, Some(exit), effects);
        } else {
            let cause = if configured.is_some() {
                TakeoverCause::Released
            } else {
                TakeoverCause::SiteChanged
            };
            let exit = OwnerExit {
                cause,
                last_renewal,
            };
            self.reassign_segments(vec![segment.to_owned()], exit, effects);
        }

        self.review_placement(effects);
        Ok(Reply::Done)
    }

    /// Decides which node should own a configured segment.
    pub(crate) fn placement_decision(
        &self,
        segment: &Name,
        ownership: Ownership,
        loads: &NodeLoads,
    ) -> PlacementDecision {
        decide(&self.placement_input(segment, ownership, loads))
    }

    /// Collects the input for `placement`.
    pub(crate) fn placement_input(
        &self,
        segment: &Name,
        ownership: Ownership,
        loads: &NodeLoads,
    ) -> PlacementInput {
        let mut input = self.placement_input_for(&self.site, segment, ownership, loads);

        let mut disturbances = self.disturbances_of_return(segment.as_str(), &input);
        input.is_return_deferred = disturbances.next().is_some();
        input
    }

    /// Collects that input for any configuration, as if nothing deferred a return.
    fn placement_input_for(
        &self,
        site: &SiteSpec,
        segment: &Name,
        ownership: Ownership,
        loads: &NodeLoads,
    ) -> PlacementInput {
        let home = site
            .segments
            .get(segment)
            .and_then(|spec| spec.home.as_ref());
        // A planned move already counts for the successor, as it does in `NodeLoads`.
        let next = ownership.successor.or(ownership.owner);

        let unopened = self.ownerships.unopened_by_node(
            self.feature_level,
            &self.nodes,
            site,
            segment.as_str(),
        );
        let unopened_by = |node: NodeId| unopened.get(&node).into_iter().flat_map(BTreeMap::keys);
        let by_owner: BTreeSet<&Name> = ownership.owner.into_iter().flat_map(unopened_by).collect();

        let context = self.context();
        let nodes = self.nodes.iter().map(|(id, node)| NodeView {
            id: *id,
            is_home: home == Some(&node.name),
            alive_since: self.sessions.alive_since(&context, *id),
            draining: self.nodes.is_draining(*id),
            is_stalled: self.stall_cause(*id).is_some(),
            in_reach: reaches(node, segment),
            has_drivers: missing_driver(site, node, segment.as_str()).is_none(),
            unopened: self.unopened_share(site, segment, unopened.get(id)),
            reach: self.reach.report(segment.as_str(), *id),
            reaches_forced_output: ownership.owner.is_some_and(|owner| {
                self.reaches_forced_output(segment.as_str(), owner, *id)
                    && unopened_by(*id).all(|device| by_owner.contains(device))
            }),
            skips_cooldown: self.skips_cooldown(segment.as_str(), *id),
            // The loads include this segment, which must not count against the node that has it.
            segments: loads
                .of_node(*id)
                .saturating_sub(usize::from(next == Some(*id))),
        });

        PlacementInput {
            now: self.time,
            failback: site.failback,
            owner: ownership.owner,
            successor: ownership.successor,
            cooldown_until: self.reach.cooldown_until(segment.as_str()),
            nodes: nodes.collect(),
            is_return_deferred: false,
        }
    }

    pub(crate) fn has_segment(&self, segment: &str) -> bool {
        self.site.segments.contains_key(segment)
    }
}

impl NodeLoads {
    pub(crate) fn of(site: &SiteSpec, ownerships: &Ownerships) -> Self {
        let mut loads = Self(BTreeMap::new());
        for segment in site.segments.keys() {
            loads.record_move(Ownership::default(), ownerships.stored(segment.as_str()));
        }
        loads
    }

    fn of_node(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or(0)
    }

    /// Updates the counts for a change of one segment's ownership. The counts are numbers of
    /// segments, so they cannot overflow. The arithmetic saturates because a removed segment was
    /// not counted before it is released.
    fn record_move(&mut self, from: Ownership, to: Ownership) {
        if let Some(node) = from.successor.or(from.owner) {
            let count = self.0.entry(node).or_default();
            *count = count.saturating_sub(1);
        }
        if let Some(node) = to.successor.or(to.owner) {
            let count = self.0.entry(node).or_default();
            *count = count.saturating_add(1);
        }
    }
}

/// Returns whether a node is configured to reach a segment's network.
pub fn reaches(node: &NodeInfo, segment: &Name) -> bool {
    node.reach
        .iter()
        .any(|reached| reached == "*" || reached == segment.as_str())
}

fn grant_event<'a>(
    nodes: &Nodes,
    segment: &'a str,
    before: Ownership,
    after: Ownership,
    vacancy: Option<Vacancy>,
) -> AuditEvent<'a> {
    let cause = vacancy
        .map_or(TakeoverCause::FirstOwner, |vacancy| vacancy.cause)
        .describe();
    let detail = msg!(
        owner_changed,
        nodes.owner_name(before.owner),
        nodes.owner_name(after.owner),
        after.epoch,
        cause
    );

    AuditEvent {
        actor: SYSTEM_ACTOR,
        action: "ownership",
        target: segment,
        detail,
        reason: "",
    }
}

/// Returns how the last owner left: the current owner, or an earlier one if the segment is
/// unowned.
fn vacancy(now: Timestamp, before: Ownership, exit: Option<OwnerExit>) -> Option<Vacancy> {
    let (Some(from), Some(exit)) = (before.owner, exit) else {
        return before.vacancy;
    };

    Some(Vacancy {
        from,
        cause: exit.cause,
        last_renewal: exit.last_renewal,
        since: now,
    })
}
