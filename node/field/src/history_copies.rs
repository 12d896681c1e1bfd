//! Updates this node's view of the history's copies: the segments that it keeps, the copies that
//! others keep, and the alarms about them.

use crate::computed::history_needed_by;
use crate::peers::Peers;
use crate::telemetry::history_sync::positions_from_wire;
use labkeeper_history::lag::{LAG_MAX, SegmentLags};
use labkeeper_history::placement::{
    Candidate, CopyAlarm, HistoryScope, KeptHistory, Placement, Segments, assign,
};
use labkeeper_history::sources::Positions;
use labkeeper_host::clock;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Moment, NodeId};
use labkeeper_raft::{Cluster, run_blocking};
use labkeeper_recorder::Recorder;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The history grows once a second.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The copies of a node that is silent for this long are made again elsewhere. A reboot takes less,
/// and must not move weeks of files.
const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// How long copies must be missing before the alarm. A restart of a node takes less.
const SHORTAGE_MAX: Duration = Duration::from_secs(60);
/// A copy within this many records of the newest one has caught up. They are the records of a few
/// seconds.
const RECORDS_BEHIND_MAX: u64 = 8;

/// Updates the recorder's placement forever. `scope` and `copies` are this node's settings.
pub async fn run(
    cluster: &Cluster,
    me: NodeId,
    recorder: &Recorder,
    peers: &Peers,
    scope: HistoryScope,
    copies: u32,
) {
    let members = Members::default();
    let needs = Needs::default();
    let lag = SegmentLags::default();
    let mut planner = Planner {
        cluster,
        me,
        recorder,
        peers,
        members,
        needs,
        lag,
        shortages: Shortages::default(),
    };

    loop {
        // Nodes of earlier versions expect every node to have all segments.
        let has_level = cluster.read(|machine| machine.feature_level() >= FeatureLevel::Four);
        let local = KeptHistory {
            scope: if has_level { scope } else { HistoryScope::All },
            copies,
            is_first_copy_unfinished: recorder.is_first_copy_unfinished(),
            ..KeptHistory::default()
        };
        if let Some(placement) = planner.plan(local, clock::boot()) {
            recorder.set_placement(placement);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// For each member: when it last responded, its scope, and the number of copies that it requires.
#[derive(Default)]
struct Members(BTreeMap<NodeId, (Moment, HistoryScope, u32)>);

impl Members {
    /// Notes a member's response or silence. A member that has never responded is assumed to keep
    /// only its own segments.
    fn note(&mut self, id: NodeId, kept: Option<&KeptHistory>, now: Moment) {
        let known = self.0.entry(id).or_insert((now, HistoryScope::Own, 1));
        if let Some(kept) = kept {
            *known = (now, kept.scope, kept.copies);
        }
    }

    fn scope(&self, id: NodeId, now: Moment) -> HistoryScope {
        let recent = self
            .0
            .get(&id)
            .filter(|(seen, ..)| now.saturating_since(*seen) < REPLACE_AFTER);
        recent.map_or(HistoryScope::Nothing, |(_, scope, _)| *scope)
    }

    fn copies(&self) -> u32 {
        self.0
            .values()
            .map(|(.., copies)| *copies)
            .max()
            .unwrap_or(1)
    }
}

/// The history that a configuration needs besides the assigned copies.
#[derive(Default)]
struct Needs {
    site: Arc<SiteSpec>,
    /// For each segment, the segments that its computed tags read after a takeover.
    computed: BTreeMap<String, Segments>,
    /// The current and the former segment of each renamed tag. One node answers for both names.
    moves: BTreeSet<(String, String)>,
}

impl Needs {
    fn of(site: &Arc<SiteSpec>) -> Self {
        let computed = site
            .segments
            .keys()
            .map(|name| (name.to_string(), history_needed_by(site, name.as_str())))
            .collect();

        let mut moves = BTreeSet::new();
        for (path, _, tag) in site.tags() {
            moves.extend(
                tag.was
                    .iter()
                    .map(|former| (path.segment().to_owned(), former.tag.segment().to_owned())),
            );
        }

        Self {
            site: site.clone(),
            computed,
            moves,
        }
    }

    fn add_to(&self, kept: &mut Segments, reach: &[String]) {
        for (segment, needed) in &self.computed {
            if reach.iter().any(|entry| entry == "*" || entry == segment) {
                kept.extend(needed.iter().cloned());
            }
        }

        while let Some((_, former)) = self
            .moves
            .iter()
            .find(|(current, former)| kept.contains(current) && !kept.contains(former))
        {
            kept.insert(former.clone());
        }
    }
}

struct Planner<'a> {
    cluster: &'a Cluster,
    me: NodeId,
    recorder: &'a Recorder,
    peers: &'a Peers,
    members: Members,
    needs: Needs,
    lag: SegmentLags,
    shortages: Shortages,
}

impl Planner<'_> {
    /// Returns `None` until this node has applied its own admission, and while a member has not
    /// been asked for its status.
    fn plan(&mut self, local: KeptHistory, now: Moment) -> Option<Placement> {
        let (site, ids) = self.cluster.read(|machine| {
            (
                machine.site().clone(),
                machine.nodes().keys().copied().collect::<Vec<_>>(),
            )
        });

        // A node that has just joined has its id, but neither the members nor the feature level.
        if !ids.contains(&self.me) {
            return None;
        }

        let mut placement = Placement {
            local,
            ..Placement::default()
        };
        let mut newest = Positions::new();

        self.members.0.retain(|id, _| ids.contains(id));
        self.members.note(self.me, Some(&placement.local), now);
        let me = self.me;
        for id in ids.into_iter().filter(|id| *id != me) {
            if let Some(state) = self.peers.state(id) {
                for (stream, next) in positions_from_wire(&state.history) {
                    let longest = newest.entry(stream).or_default();
                    *longest = next.max(*longest);
                }
                placement.peers.insert(
                    id,
                    state
                        .kept_history
                        .map(KeptHistory::from)
                        .unwrap_or_default(),
                );
            } else if !self.peers.is_unreached(id) {
                return None;
            }
            self.members.note(id, placement.peers.get(&id), now);
        }

        self.choose_segments(&mut placement, &site, now);
        self.check_progress(&mut placement, newest, now);
        placement.copies_alarm = self.check_copies(&placement, &site, now);
        Some(placement)
    }

    fn choose_segments(&mut self, placement: &mut Placement, site: &Arc<SiteSpec>, now: Moment) {
        // Only the nodes that have data of a removed segment know its name, so they keep it.
        let mut kept = self.recorder.stored_segments();
        kept.retain(|segment| !site.segments.contains_key(segment.as_str()));

        let of_peers = placement.peers.values().flat_map(|peer| &peer.segments);
        placement.segments = of_peers
            .chain(&kept)
            .cloned()
            .chain(site.segments.keys().map(ToString::to_string))
            .collect();

        placement.local.segments = match placement.local.scope {
            HistoryScope::All => placement.segments.clone(),
            HistoryScope::Nothing => Segments::new(),
            HistoryScope::Own => {
                let candidates = self.candidates(site, now);
                let copies = self.members.copies();
                kept.extend(
                    placement
                        .segments
                        .iter()
                        .filter(|segment| assign(segment, &candidates, copies).contains(&self.me))
                        .cloned(),
                );

                if !Arc::ptr_eq(&self.needs.site, site) {
                    self.needs = run_blocking(|| Needs::of(site));
                }
                let reach = self
                    .cluster
                    .read(|machine| machine.nodes().get(&self.me).map(|node| node.reach.clone()));
                self.needs.add_to(&mut kept, &reach.unwrap_or_default());
                kept
            }
        };
    }

    fn candidates(&self, site: &SiteSpec, now: Moment) -> Vec<Candidate> {
        let mut candidates = vec![];
        for (id, node) in self.cluster.read(|machine| machine.nodes().clone()) {
            let at_home = site
                .segments
                .iter()
                .filter(|(_, segment)| segment.home.as_ref() == Some(&node.name));
            let own = at_home
                .map(|(name, _)| name.to_string())
                .chain(node.reach.iter().cloned())
                .collect();
            candidates.push(Candidate {
                id,
                scope: self.members.scope(id, now),
                own,
            });
        }
        candidates
    }

    /// Finds a lagging copy, and the complete ones. `newest` has the highest position of any other
    /// node in each stream.
    fn check_progress(&mut self, placement: &mut Placement, mut newest: Positions, now: Moment) {
        let positions = self.recorder.positions();
        let previous = self.recorder.placement();

        // Only current streams count, because the end of another stream may exist only in files.
        self.cluster.read(|machine| {
            newest.retain(|stream, _| {
                placement.local.keeps(&stream.segment)
                    && machine.ownership(&stream.segment).epoch == stream.epoch
            });
        });

        let mut complete = placement.local.segments.clone();
        complete
            .retain(|segment| self.recorder.is_readable() && self.recorder.has_fetched(segment));
        let lagging = self.lag.check(&positions, newest.clone(), now);
        for (stream, next) in &newest {
            let is_behind = positions
                .get(stream)
                .is_none_or(|local| next.saturating_sub(*local) > RECORDS_BEHIND_MAX);
            if is_behind
                && (!lagging.is_empty() || !previous.local.complete.contains(&stream.segment))
            {
                complete.remove(&stream.segment);
            }
        }

        placement.local.complete = complete;

        let segments = lagging.join(", ");
        let text = format!(
            "its copy of the history of {segments} is over {LAG_MAX:?} behind: check its network link and its history disk"
        );
        placement.lag_alarm = CopyAlarm {
            text: (!lagging.is_empty()).then_some(text),
            causes: lagging,
        };
    }

    fn check_copies(&mut self, placement: &Placement, site: &SiteSpec, now: Moment) -> CopyAlarm {
        let required = self.members.copies() as usize;
        let owner = |segment: &str| {
            self.cluster
                .read(|machine| machine.ownership(segment).owner)
        };
        let segments = site.segments.keys().filter(|segment| {
            reports_copies(
                placement,
                self.me,
                segment.as_str(),
                owner(segment.as_str()),
            )
        });

        let counts: BTreeMap<&str, usize> = segments
            .map(|segment| (segment.as_str(), placement.sources(segment.as_str()).len()))
            .collect();
        self.shortages.check(&counts, required, now)
    }
}

/// Since when each copy of a segment has been missing. Each is a cause of the alarm.
#[derive(Default)]
struct Shortages(BTreeMap<String, Moment>);

impl Shortages {
    fn check(&mut self, counts: &BTreeMap<&str, usize>, required: usize, now: Moment) -> CopyAlarm {
        let before = std::mem::take(&mut self.0);
        let mut alarm = CopyAlarm::default();
        let mut newest: Option<Moment> = None;

        for (segment, &count) in counts {
            for copy in count..required {
                let cause = format!("{segment}/{copy}");
                let since = before.get(&cause).copied().unwrap_or(now);
                self.0.insert(cause.clone(), since);
                if now.saturating_since(since) < SHORTAGE_MAX {
                    continue;
                }

                // The text must name the cause that is being announced.
                alarm.causes.push(cause);
                if newest.is_none_or(|newest| since > newest) {
                    newest = Some(since);
                    alarm.text = Some(format!(
                        "the history of {segment} has {count} of {required} copies: start, reconnect or add a node, or lower `copies`"
                    ));
                }
            }
        }
        alarm
    }
}

/// Returns whether this node reports a segment's missing copies. Of the nodes that respond, the one
/// with the lowest id does. So does a node whose copy is cut off from the owner, because the other
/// nodes still count that copy.
fn reports_copies(placement: &Placement, me: NodeId, segment: &str, owner: Option<NodeId>) -> bool {
    let is_cut_off =
        owner.is_some_and(|owner| owner != me && !placement.peers.contains_key(&owner));
    placement.peers.keys().all(|id| *id > me) || (is_cut_off && placement.local.keeps(segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_node_is_replaced_after_ten_minutes_and_its_number_of_copies_stays() {
        let mut members = Members::default();
        let id = NodeId(2);
        let minute = |n: u64| Moment(n * 60_000_000_000);
        members.note(
            id,
            Some(&KeptHistory {
                copies: 3,
                ..KeptHistory::default()
            }),
            minute(1),
        );
        members.note(id, None, minute(9));
        assert_eq!(
            [10, 11].map(|n| members.scope(id, minute(n))),
            [HistoryScope::All, HistoryScope::Nothing]
        );
        assert_eq!(members.copies(), 3);
    }

    #[test]
    fn copy_that_is_cut_off_from_its_owner_reports_itself() {
        let placement = Placement {
            peers: [(NodeId(1), KeptHistory::default())].into(),
            ..Placement::default()
        };
        assert_eq!(
            [1, 2, 3].map(|owner| reports_copies(
                &placement,
                NodeId(2),
                "cryo",
                Some(NodeId(owner))
            )),
            [false, false, true]
        );
    }

    #[test]
    fn standby_keeps_the_inputs_of_computed_tags_and_their_former_segments() {
        let computed = [("cryo".to_owned(), Segments::from(["hall".to_owned()]))].into();
        let needs = Needs {
            computed,
            moves: [("hall".to_owned(), "shed".to_owned())].into(),
            ..Needs::default()
        };
        for (reach, expected) in [("cryo", 2), ("*", 2), ("furnace", 0)] {
            let mut kept = Segments::new();
            needs.add_to(&mut kept, &[reach.to_owned()]);
            assert_eq!(kept.len(), expected, "{reach}: {kept:?}");
        }
    }

    #[test]
    fn each_missing_copy_becomes_a_cause_after_its_own_delay() {
        let mut shortages = Shortages::default();
        for (minute, count, expected) in [(0, 2, 0), (1, 1, 1), (2, 1, 2), (3, 3, 0)] {
            let counts = BTreeMap::from([("cryo", count)]);
            let alarm = shortages.check(&counts, 3, Moment(minute * 60_000_000_000));
            assert_eq!(alarm.causes.len(), expected);
            assert_eq!(alarm.text.is_some(), expected > 0);
        }
    }
}
