//! Faults that leave a node running but unable to do part of its work (gray failures). Each run
//! begins with one lasting fault of this kind, which the liveness invariant checks. Later, short
//! ones overlap with all other faults.

use crate::clock::SimTime;
use crate::event::Event;
use crate::fault::{ActiveFault, FaultEvent};
use crate::observation::Observation;
use crate::rng::SimRng;
use crate::world::World;
use labkeeper_machine::FeatureLevel;
use std::time::Duration;

/// The kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HalfAliveKind {
    /// A firewall blocks calls to the node. Its own calls, and their responses, pass.
    Inbound,
    /// A firewall blocks the node's own calls.
    Outbound,
    /// No calls pass between the node and this other one.
    Pair(usize),
    /// Syncs never complete.
    HungDisk,
    /// The node stores entries, but does not apply them.
    CannotApply,
    /// The node's link alternates between being down for the first duration and up for the second.
    Flapping(Duration, Duration),
    /// Every sync takes this long.
    SlowDisk(Duration),
    /// The node cannot open new connections to devices.
    NoFiles,
}

/// A fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfAlive {
    /// The affected node.
    pub node: usize,
    /// The fault.
    pub kind: HalfAliveKind,
}

impl HalfAlive {
    /// Draws a fault. The last three kinds are handled by a replicated alarm, so they need level 3.
    fn draw(node: usize, nodes: usize, level: FeatureLevel, rng: &mut SimRng) -> Self {
        let kind = match rng.below(if level >= FeatureLevel::Three { 8 } else { 5 }) {
            0 => HalfAliveKind::Inbound,
            1 => HalfAliveKind::Outbound,
            2 => HalfAliveKind::Pair((node + 1 + rng.below(nodes - 1)) % nodes),
            3 => HalfAliveKind::HungDisk,
            4 => HalfAliveKind::CannotApply,
            5 => HalfAliveKind::Flapping(rng.ms(100, 4_000), rng.ms(300, 3_000)),
            6 => HalfAliveKind::SlowDisk(rng.ms(400, 2_500)),
            _ => HalfAliveKind::NoFiles,
        };
        Self { node, kind }
    }

    /// Returns whether this fault blocks a call from one node to another.
    pub(crate) fn blocks(self, from: usize, to: usize) -> bool {
        match self.kind {
            HalfAliveKind::Inbound => to == self.node,
            HalfAliveKind::Outbound => from == self.node,
            HalfAliveKind::Pair(other) => {
                (from, to) == (self.node, other) || (from, to) == (other, self.node)
            }
            _ => false,
        }
    }
}

impl World {
    /// Begins the lasting fault. In half of the runs, it deliberately affects the leader.
    pub(crate) fn begin_lasting_fault(&mut self) {
        let random_node = self.env.rng.below(self.nodes.len());
        let node = self
            .log
            .leader()
            .0
            .filter(|_| self.env.rng.permille(500))
            .unwrap_or(random_node);
        let until = self.env.config.random_faults_from;
        let fault = self.begin_half_alive(node, until.since(self.env.now));
        self.env.observations.push(Observation::LastingFault(fault));
        self.env.at(
            SimTime(until.0 - 1),
            Event::Fault(FaultEvent::EndOfLastingFault),
        );
    }

    pub(crate) fn begin_half_alive(&mut self, node: usize, duration: Duration) -> HalfAlive {
        let fault = HalfAlive::draw(
            node,
            self.nodes.len(),
            self.env.config.level,
            &mut self.env.rng,
        );
        self.env.counts.half_alive += 1;
        self.half_alive.push(fault);
        self.schedule_repair(ActiveFault::HalfAlive(fault), duration);
        self.flap(fault);
        fault
    }

    pub(crate) fn end_half_alive(&mut self, fault: HalfAlive) {
        if let Some(index) = self.half_alive.iter().position(|active| *active == fault) {
            self.half_alive.remove(index);
        }
    }

    /// Takes a flapping link down once more, while its fault lasts.
    pub(crate) fn flap(&mut self, fault: HalfAlive) {
        let (HalfAliveKind::Flapping(down, up), true) =
            (fault.kind, self.half_alive.contains(&fault))
        else {
            return;
        };
        let others = (0..self.nodes.len()).filter(|other| *other != fault.node);
        let links: Vec<_> = others
            .flat_map(|other| [(fault.node, other), (other, fault.node)])
            .collect();
        links
            .iter()
            .for_each(|(from, to)| self.network.cut(*from, *to, true));
        self.schedule_repair(ActiveFault::LinksCut(links), down);
        self.schedule_fault_event(down + up, FaultEvent::Flap(fault));
    }

    /// Returns whether a node has a fault of this kind.
    pub(crate) fn has_fault(&self, node: usize, kind: HalfAliveKind) -> bool {
        self.half_alive.contains(&HalfAlive { node, kind })
    }

    pub(crate) fn is_flapping(&self, node: usize) -> bool {
        self.half_alive
            .iter()
            .any(|fault| fault.node == node && matches!(fault.kind, HalfAliveKind::Flapping(..)))
    }

    /// Returns whether no firewall blocks a call from one node to another.
    pub(crate) fn may_call(&self, from: usize, to: usize) -> bool {
        from == to || !self.half_alive.iter().any(|fault| fault.blocks(from, to))
    }

    /// Returns how long a sync takes on a node's disk, or `None` if it never completes.
    pub(crate) fn sync_time(&self, node: usize) -> Option<Duration> {
        let slow = |fault: &HalfAlive| {
            if let HalfAliveKind::SlowDisk(time) = fault.kind {
                Some(time)
            } else {
                None
            }
        };
        let slowest = self
            .half_alive
            .iter()
            .filter(|fault| fault.node == node)
            .filter_map(slow)
            .max();
        (!self.has_fault(node, HalfAliveKind::HungDisk)).then(|| slowest.unwrap_or_default())
    }
}
