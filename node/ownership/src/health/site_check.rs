//! Finds stalled nodes and uncontrolled segments, with their causes.
//!
//! A stalled node may have no session and no way to propose, so the leader reports for it. Every
//! node runs the check, so a new leader continues with the same timers.

use super::absence::Absences;
use super::stall_causes::{Cause, StallCauses};
use super::{CHECK_EVERY, LINGER, LOSES_LEASE, PeerMap, checks, starvation_fault};
use labkeeper_machine::alarms::{COMMIT_GAP_MAX, SystemReport};
use labkeeper_machine::{FeatureLevel, Machine, Session};
use labkeeper_model::legacy_text::FLAPPING;
use labkeeper_model::{Name, NodeId, SessionId, SystemAlarm};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node's fault must last before it raises an alarm. After a restart or a partition, the
/// two directions of a link recover up to a second or two apart.
const STALLED_AFTER: u32 = checks(Duration::from_secs(2));
/// How long a segment may be uncontrolled. Detecting a missed renewal takes another half second, so
/// the alarm is raised after 5 s. A takeover takes 2 to 3 s.
const UNCONTROLLED_AFTER: u32 = checks(Duration::from_millis(4_500));
/// How long the leader may take to commit the alarm for an uncontrolled segment. After that, this
/// node shows the outage without a committed alarm.
const REPORT_WITHIN: u32 = checks(Duration::from_secs(1));
/// How long the effects of an election last. A node whose renewal was late may still lose its
/// lease, and then opens a new session.
const SETTLE: u32 = checks(Duration::from_millis(1_500));

/// The fault of a node that has had two outages in a short time.
const UNSTABLE: &str =
    "keeps losing its lease: its connection is unstable, or its process stalls or restarts";

/// The recent history of one node.
#[derive(Clone, Debug, Default)]
struct NodeHistory {
    session: Option<Session>,
    /// The number of checks since the node's session was opened or renewed.
    since_renewal: u32,
    /// Whether the last renewal came so late that the lease had almost or fully run out.
    was_late: bool,
    /// For how many more checks the node's last outage is remembered.
    outage: u32,
    /// For how many more checks the node counts as unstable.
    unstable: u32,
    /// For how many more checks the node counts as flapping if no newer status arrives. A flapping
    /// node's status often does not.
    flapping: u32,
    /// For how many more checks the node counts as starved. Its symptoms outlast the starvation,
    /// and its status may not arrive.
    starved: u32,
    /// The node's fault at the last check, as a sentence, and for how many checks it has had a
    /// fault.
    fault: Option<(String, u32)>,
    causes: StallCauses,
}

impl NodeHistory {
    /// Tracks outages of the node's session. A node that comes back just before its session expires
    /// keeps its segments. If it does that repeatedly, they would never move without this check.
    fn track_session(&mut self, session: Option<Session>) {
        self.outage = self.outage.saturating_sub(1);
        self.unstable = self.unstable.saturating_sub(1);

        let previous = std::mem::replace(&mut self.session, session);
        let (before, now) = match (previous, session) {
            (Some(before), Some(now)) if (before.id, before.seq) != (now.id, now.seq) => {
                (before, now)
            }
            _ => {
                self.since_renewal = self.since_renewal.saturating_add(1);
                return;
            }
        };
        self.was_late = self.is_renewal_overdue(&before);
        self.since_renewal = 0;

        let was_planned = has_ended_as_planned(&before);
        // After a partition, a delayed opening can be committed just before the node's next one.
        // Both belong to the same outage.
        let was_unused = before.id != now.id && before.alive && before.seq == 0;
        let was_interrupted = self.was_late || before.id != now.id;
        if was_interrupted && !was_planned && !was_unused {
            if self.outage > 0 {
                self.unstable = LINGER;
            }
            self.outage = LINGER;
        }
    }

    /// After three quarters of its lease, an owner has started to write the safe values.
    fn is_renewal_overdue(&self, session: &Session) -> bool {
        self.since_renewal >= checks(session.terms.lease * 3 / 4)
    }

    /// Returns whether the node has had two outages in a short time. The second one counts from its
    /// start, so that the alarm is active before a new session can regain the node's segments.
    fn is_unstable(&self) -> bool {
        // A session that was never renewed is still part of the previous outage.
        let is_in_new_outage = self.session.is_some_and(|session| {
            session.seq > 0 && self.is_renewal_overdue(&session) && !has_ended_as_planned(&session)
        });

        self.unstable > 0 || (self.outage > 0 && is_in_new_outage)
    }

    /// Returns the fault of a node that reports none itself.
    fn observed_fault(
        &self,
        link_fault: Option<String>,
        is_observer_starved: bool,
    ) -> Option<String> {
        let is_starved = self.starved > 0;
        let symptom = match link_fault {
            Some(fault) => fault,
            None if self.is_unstable() && is_starved => LOSES_LEASE.to_owned(),
            None if self.is_unstable() => UNSTABLE.to_owned(),
            None => return (self.flapping > 0).then(|| FLAPPING.to_owned()),
        };

        if is_starved {
            Some(starvation_fault(&symptom))
        } else if is_observer_starved {
            Some(format!(
                "{symptom}; the probable cause is that the leader lacks processor time"
            ))
        } else {
            Some(symptom)
        }
    }

    fn is_renewing(&self) -> bool {
        self.session.is_some_and(|session| {
            session.alive && self.since_renewal <= checks(session.terms.renew)
        })
    }
}

/// The state of one node's check of the whole site.
#[derive(Clone, Debug, Default)]
pub struct SiteCheck {
    nodes: BTreeMap<NodeId, NodeHistory>,
    absences: Absences,
    /// For how many checks each segment has been uncontrolled.
    uncontrolled: BTreeMap<Name, u32>,
    segment_causes: BTreeMap<Name, StallCauses>,
    /// This node's session at the last check, and whether it has ever had one.
    own_session: Option<SessionId>,
    has_had_session: bool,
    /// For how many more checks outages are attributed to an interruption of the whole site.
    settling: u32,
    /// The applied index, and for how many checks it has not advanced.
    silence: (u64, u32),
}

impl SiteCheck {
    /// Runs one check. `peers` includes this node, and `callers` are the nodes from which this node
    /// has recently received calls.
    pub fn check(
        &mut self,
        machine: &Machine,
        me: NodeId,
        session: Option<SessionId>,
        peers: &PeerMap,
        callers: &BTreeSet<NodeId>,
    ) {
        let kept_session = session.is_some() && self.own_session == session;
        self.own_session = session;
        let is_site_steady =
            kept_session && self.nodes.get(&me).is_some_and(NodeHistory::is_renewing);
        self.settling = if is_site_steady {
            self.settling.saturating_sub(1)
        } else {
            SETTLE
        };

        let is_observer_starved = peers.get(&me).is_some_and(|own| own.health.is_starved);
        self.nodes.retain(|id, _| machine.nodes().contains_key(id));
        for id in machine.nodes().keys() {
            let node = self.nodes.entry(*id).or_default();
            node.track_session(machine.session(*id).copied());
            if self.settling > 0 {
                // An election or a loss of quorum interrupts all nodes, and is not this node's
                // fault.
                node.outage = 0;
            }

            node.starved = match peers.get(id) {
                Some(peer) if peer.health.is_starved => LINGER,
                _ => node.starved.saturating_sub(1),
            };
            node.flapping = match peers.get(id).map(|peer| &peer.health) {
                Some(health) if health.is_flapping => LINGER,
                Some(health) if !health.is_blocked => 0,
                _ => node.flapping.saturating_sub(1),
            };

            let own_stall = peers.get(id).and_then(|peer| peer.health.stall.clone());
            let link_fault = link_fault(machine, me, *id, peers, callers);
            let fault = own_stall.or_else(|| node.observed_fault(link_fault, is_observer_starved));

            // A pause in the calls of a node that keeps its session does not end its alarm. Its
            // segments would return during each pause.
            let is_silent =
                !peers.contains_key(id) && node.session.is_some_and(|session| session.alive);
            let is_stalled = node
                .fault
                .as_ref()
                .is_some_and(|(_, elapsed_checks)| *elapsed_checks >= STALLED_AFTER);
            if fault.is_none() && is_silent && is_stalled {
                continue;
            }

            if fault.is_some() {
                node.causes.check(peers.get(id).map(|peer| &peer.health));
            } else {
                node.causes = StallCauses::default();
            }

            let elapsed_checks = node
                .fault
                .as_ref()
                .map_or(0, |(_, elapsed_checks)| elapsed_checks.saturating_add(1));
            node.fault = fault.map(|fault| {
                (
                    format!("{} {fault}", machine.node_name(*id)),
                    elapsed_checks,
                )
            });
        }

        self.absences.check(machine, session.is_some());
        self.update_segment_timers(machine, peers);
        self.update_segment_causes(machine, peers);
    }

    /// Returns the alarms whose state or text in the replicated state differs from the findings.
    /// Each has its id, whether it is active, and its text.
    pub fn changes(&self, machine: &Machine, peers: &PeerMap) -> Vec<SystemReport> {
        let stalled = self.nodes.iter().filter_map(|(id, node)| {
            let (fault, _) = node.fault.as_ref().filter(|(_, elapsed_checks)| {
                *elapsed_checks >= STALLED_AFTER || node.is_unstable() || node.flapping > 0
            })?;
            let alarm = SystemAlarm::NodeStalled.id(&machine.nodes().get(id)?.name);
            let cause = node.causes.key(machine.stall_cause(*id).is_some());
            Some(SystemReport::new(alarm, true, fault.clone()).with_causes(cause))
        });
        let uncontrolled = self
            .uncontrolled
            .iter()
            .filter(|(_, elapsed_checks)| **elapsed_checks >= UNCONTROLLED_AFTER)
            .map(|(segment, _)| {
                let cause = self.cause(machine, segment, peers);
                let text = format!("{segment} is not controlled: {cause}");
                let alarm = SystemAlarm::NotControlled.id(segment);

                let is_active = machine.recorded_report(&alarm).is_some();
                let causes = self.segment_causes.get(segment);
                let key = causes.and_then(|causes| causes.key(is_active));
                SystemReport::new(alarm, true, text).with_causes(key)
            });
        let absent = self
            .absences
            .alarms(machine)
            .into_iter()
            .map(|(alarm, text)| SystemReport::new(alarm, true, text));

        machine.health_alarm_changes(stalled.chain(uncontrolled).chain(absent).collect())
    }

    /// Returns how long a segment has been uncontrolled, if its alarm is overdue. The quorum is
    /// then lost, or too slow to commit the alarm.
    pub fn unreported_outage(&self, machine: &Machine) -> Option<Duration> {
        if machine.feature_level() < FeatureLevel::Three {
            return None;
        }

        let is_reported = |segment| {
            machine
                .alarm(&SystemAlarm::NotControlled.id(segment))
                .is_some_and(|alarm| alarm.reported().active.is_some())
        };

        let overdue = self
            .uncontrolled
            .iter()
            .filter(|(segment, elapsed_checks)| {
                **elapsed_checks >= UNCONTROLLED_AFTER + REPORT_WITHIN && !is_reported(segment)
            });
        overdue
            .map(|(_, elapsed_checks)| CHECK_EVERY * *elapsed_checks)
            .max()
    }

    fn update_segment_timers(&mut self, machine: &Machine, peers: &PeerMap) {
        let silent = if self.silence.0 == machine.applied() {
            self.silence.1.saturating_add(1)
        } else {
            0
        };
        self.silence = (machine.applied(), silent);
        self.has_had_session |= self.own_session.is_some();

        let before = std::mem::take(&mut self.uncontrolled);
        // A site without a quorum has its own alarm. When the quorum is back, and after a start,
        // the segments get the usual time for their takeovers.
        if !self.has_had_session || silent >= checks(COMMIT_GAP_MAX) {
            return;
        }

        // On a very slow quorum, each renewal is committed after its lease has run out. Such a
        // renewal does not end an outage.
        let was_late = |segment: &Name| {
            machine
                .ownership(segment.as_str())
                .owner
                .and_then(|owner| self.nodes.get(&owner))
                .is_some_and(|owner| owner.was_late)
        };
        let is_uncontrolled = |segment: &&Name| {
            !self.is_controlled(machine, segment.as_str(), peers)
                || (before.contains_key(*segment) && was_late(segment))
        };

        let uncontrolled = machine.site().segments.keys().filter(is_uncontrolled);
        let elapsed = |segment| {
            before
                .get(segment)
                .copied()
                .or_else(|| checks_without_devices(machine, segment))
                .unwrap_or(0)
        };
        self.uncontrolled = uncontrolled
            .map(|segment| (segment.clone(), elapsed(segment).saturating_add(1)))
            .collect();
    }

    fn update_segment_causes(&mut self, machine: &Machine, peers: &PeerMap) {
        let mut before = std::mem::take(&mut self.segment_causes);

        for segment in self.uncontrolled.keys() {
            let owner = machine.ownership(segment.as_str()).owner;
            let renewing =
                owner.filter(|owner| self.nodes.get(owner).is_some_and(NodeHistory::is_renewing));
            let cause = match renewing {
                Some(owner) if has_failed(peers, owner, segment.as_str()) => Cause::Tasks,
                Some(_) => Cause::Devices,
                None => Cause::Connection,
            };

            let mut causes = before.remove(segment).unwrap_or_default();
            causes.observe(cause);
            self.segment_causes.insert(segment.clone(), causes);
        }
    }

    /// Returns whether the owner renews its lease, has read a device under its epoch, and still
    /// runs the segment's tasks. A device that stops responding later has its own alarm.
    fn is_controlled(&self, machine: &Machine, segment: &str, peers: &PeerMap) -> bool {
        let ownership = machine.ownership(segment);
        let Some(owner) = ownership
            .owner
            .filter(|owner| self.nodes.get(owner).is_some_and(NodeHistory::is_renewing))
        else {
            return false;
        };

        let takeover = machine
            .takeovers()
            .rev()
            .find(|record| record.segment == segment && record.epoch == ownership.epoch);
        let is_polled = peers
            .get(&owner)
            .is_some_and(|peer| peer.polled.contains(segment));
        !has_failed(peers, owner, segment)
            && (is_polled || takeover.is_none_or(|record| record.report.is_some()))
    }

    fn cause(&self, machine: &Machine, segment: &Name, peers: &PeerMap) -> String {
        let fault = |id: NodeId| {
            self.nodes
                .get(&id)
                .and_then(|node| node.fault.as_ref())
                .map(|(fault, _)| fault.clone())
        };

        let Some(owner) = machine.ownership(segment.as_str()).owner else {
            let candidates = machine
                .placement(segment.as_str())
                .into_iter()
                .flat_map(|placement| placement.candidates);
            let reasons = candidates.map(|candidate| {
                fault(candidate.node).unwrap_or_else(|| {
                    format!("{} {}", machine.node_name(candidate.node), candidate.reason)
                })
            });
            return format!(
                "no node can own it: {}",
                reasons.collect::<Vec<_>>().join("; ")
            );
        };

        let name = machine.node_name(owner);
        match fault(owner) {
            Some(fault) => format!("its owner {fault}"),
            None if !self.nodes.get(&owner).is_some_and(NodeHistory::is_renewing) => {
                format!("its owner {name} does not renew its lease")
            }
            None if has_failed(peers, owner, segment.as_str()) => {
                format!("its tasks on {name} have failed")
            }
            None => format!("its owner {name} has not been able to read any of its devices"),
        }
    }
}

/// Returns the fault of a node's link to node `me`. A node that neither responds nor makes calls
/// counts as lost, and a separate alarm covers that case.
fn link_fault(
    machine: &Machine,
    me: NodeId,
    id: NodeId,
    peers: &PeerMap,
    callers: &BTreeSet<NodeId>,
) -> Option<String> {
    let observer = machine.node_name(me);
    let Some(peer) = peers.get(&id) else {
        return callers
            .contains(&id)
            .then(|| format!("accepts no connection from {observer}"));
    };

    // If several peers respond and none of them can call this node, the fault is on this node.
    let others = || peers.iter().filter(|(other, _)| **other != me);
    let is_unreachable = others().count() > 1 && others().all(|(_, other)| !other.reaches_us);
    if id == me {
        is_unreachable.then(|| "accepts no connection from the other nodes".to_owned())
    } else {
        (!is_unreachable && !peer.reaches_us)
            .then(|| format!("cannot open a connection to {observer}"))
    }
}

/// Returns for how many checks a segment's owner has reached no device, if that began recently.
/// This time is part of the outage, because an owner that fails now may not have raised the
/// devices' own alarms.
fn checks_without_devices(machine: &Machine, segment: &Name) -> Option<u32> {
    let owner = machine.ownership(segment.as_str()).owner?;
    let report = machine
        .reach_view(owner, segment.as_str())?
        .report
        .filter(|report| report.is_poor() && report.reached == 0)?;
    let age = machine.time().saturating_since(report.since);
    (age < CHECK_EVERY * UNCONTROLLED_AFTER).then(|| checks(age))
}

fn has_ended_as_planned(session: &Session) -> bool {
    let lease_end = session.renewed.saturating_add(session.terms.lease);
    session.ended.is_some_and(|ended| ended < lease_end)
}

fn has_failed(peers: &PeerMap, owner: NodeId, segment: &str) -> bool {
    peers.get(&owner).is_some_and(|peer| {
        peer.health
            .failed_segments
            .iter()
            .any(|failed| failed == segment)
    })
}
