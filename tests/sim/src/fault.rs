//! Random fault injection: the kinds of faults, their durations and their repair. Faults may
//! overlap. All are repaired before the final stable phase begins.

use crate::clock::SimTime;
use crate::env::Env;
use crate::event::Event;
use crate::half_alive::HalfAlive;
use crate::node::ProcessState;
use crate::observation::Observation;
use crate::scenario::Scenario;
use crate::world::World;
use labkeeper_model::Value;
use std::time::Duration;

/// An event of the fault schedule.
#[derive(Clone, Debug)]
pub enum FaultEvent {
    /// Injects a random fault and schedules the next one.
    InjectRandom,
    /// The single fault of a scenario begins.
    BeginScenario(Scenario),
    /// The lasting fault begins.
    BeginLastingFault,
    /// The lasting fault is about to end.
    EndOfLastingFault,
    /// A flapping link goes down again.
    Flap(HalfAlive),
    /// Repairs one fault.
    Heal(ActiveFault),
    /// The final stable phase begins. No fault is injected after this.
    FaultsEnded,
}

/// A fault that stays active until it is repaired.
#[derive(Clone, Debug)]
pub enum ActiveFault {
    /// A node has no process.
    Dead(usize),
    /// A node's process is frozen.
    Frozen(usize),
    /// Network links are cut, each in one direction: (sender, receiver).
    LinksCut(Vec<(usize, usize)>),
    /// Links from nodes to segments are cut: (node, segment).
    FieldLinksCut(Vec<(usize, usize)>),
    /// A device is off.
    DeviceOff(usize),
    /// Many more messages are lost or delayed.
    LossyNetwork,
    /// Disks are slow.
    SlowDisks,
    /// Bandwidth is low. A large entry takes long to replicate, and delays all entries behind it.
    SlowLinks,
    /// A node runs, but cannot do part of its work.
    HalfAlive(HalfAlive),
    /// A node is drained.
    Drained(usize),
    /// A segment is removed from the site configuration.
    SegmentRemoved,
}

impl World {
    pub(crate) fn handle_fault_event(&mut self, fault: FaultEvent) {
        match fault {
            FaultEvent::InjectRandom => {
                self.inject_random_fault();
                let gap = self.env.rng.ms(200, 3_500);
                self.schedule_fault_event(gap, FaultEvent::InjectRandom);
            }
            FaultEvent::BeginScenario(scenario) => self.begin_scenario(scenario),
            FaultEvent::BeginLastingFault => self.begin_lasting_fault(),
            FaultEvent::EndOfLastingFault => {
                self.env.observations.push(Observation::LastingFaultOver)
            }
            FaultEvent::Flap(fault) => self.flap(fault),
            FaultEvent::Heal(active) => self.heal(active),
            FaultEvent::FaultsEnded => {
                self.env.log(|| "all faults have ended");
                self.env.observations.push(Observation::FaultsEnded);
            }
        }
    }

    pub(crate) fn schedule_fault_event(&mut self, after: Duration, fault: FaultEvent) {
        let at = self.env.now.after(after);
        let faults_until = self.env.config.random_faults_until;
        match fault {
            FaultEvent::Heal(_) => self
                .env
                .at(at.min(SimTime(faults_until.0 - 1)), Event::Fault(fault)),
            _ if at < faults_until => self.env.at(at, Event::Fault(fault)),
            _ => {}
        }
    }

    pub(crate) fn schedule_repair(&mut self, active: ActiveFault, duration: Duration) {
        self.env.log(|| format!("{active:?} for {duration:?}"));
        self.schedule_fault_event(duration, FaultEvent::Heal(active));
    }

    fn inject_random_fault(&mut self) {
        let node = self.env.rng.below(self.nodes.len());
        if self.env.rng.permille(200) {
            self.nodes[node].copy_disk();
        }
        match self.env.rng.below(112) {
            0..14 => self.kill(node),
            14..20 => self.stop(node),
            20..36 => self.freeze(node),
            36..62 => self.cut_network(node),
            62..72 => self.cut_field(node),
            72..74 => self.switch_off(),
            74..76 => self.crash_segment(node),
            76..80 => {
                self.network.loss_faults += 1;
                let duration = self.env.rng.ms(300, 3_000);
                self.schedule_repair(ActiveFault::LossyNetwork, duration);
            }
            80..85 => {
                self.log.slow_disks += 1;
                let duration = self.env.rng.ms(300, 3_000);
                self.schedule_repair(ActiveFault::SlowDisks, duration);
            }
            85..90 => self.drain_for_a_while(node),
            90..94 => {
                let step_ns = self.env.rng.number(-60_000, 60_000) * 1_000_000;
                self.env
                    .log(|| format!("the wall clock of n{node} is stepped by {step_ns} ns"));
                self.nodes[node].clock.step_wall(step_ns);
            }
            94..96 if self.can_be_elected(node) => self.elect(node),
            94..98 => self.reconfigure_site(),
            104.. => {
                let duration = self.env.rng.ms(500, 8_000);
                self.begin_half_alive(node, duration);
            }
            100..104 => {
                self.log.slow_links += 1;
                self.reconfigure_site();
                let duration = self.env.rng.ms(1_000, 8_000);
                self.schedule_repair(ActiveFault::SlowLinks, duration);
            }
            _ => self.change_value_locally(),
        }
    }

    fn kill(&mut self, node: usize) {
        if !self.nodes[node].is_running() {
            return;
        }
        self.nodes[node].kill(&mut self.env);
        if self.env.rng.permille(300) {
            self.nodes[node].roll_back_disk(&mut self.env);
        }
        let duration = if self.env.rng.permille(300) {
            self.env.rng.ms(20, 200)
        } else {
            self.env.rng.ms(200, 8_000)
        };
        self.schedule_repair(ActiveFault::Dead(node), duration);
    }

    /// Begins a planned stop. The process exits once it has released everything, or is killed when
    /// its restart is due.
    fn stop(&mut self, node: usize) {
        let process = &mut self.nodes[node];
        if !process.is_running() || std::mem::replace(&mut process.process.is_stopping, true) {
            return;
        }
        self.env.counts.process_exits += 1;
        self.nodes[node].poll_all(&mut self.env);
        let duration = self.env.rng.ms(1_500, 6_000);
        self.schedule_repair(ActiveFault::Dead(node), duration);
    }

    fn freeze(&mut self, node: usize) {
        if !self.nodes[node].is_running() {
            return;
        }
        self.nodes[node].freeze(&mut self.env);
        let duration = if self.env.rng.permille(400) {
            self.env.rng.ms(10, 200)
        } else {
            self.env.rng.ms(200, 6_000)
        };
        self.schedule_repair(ActiveFault::Frozen(node), duration);
    }

    fn cut_network(&mut self, node: usize) {
        let all = 0..self.nodes.len();
        let to_others = |index: usize| {
            (0..self.nodes.len())
                .filter(move |other| *other != index)
                .map(move |other| (index, other))
        };
        let from_others = |index: usize| to_others(index).map(|(index, other)| (other, index));
        let links: Vec<(usize, usize)> = match self.env.rng.below(5) {
            0 | 1 => to_others(node).chain(from_others(node)).collect(),
            2 => to_others(node).collect(),
            3 => from_others(node).collect(),
            _ => {
                let sides: Vec<bool> = all.clone().map(|_| self.env.rng.permille(500)).collect();
                all.flat_map(to_others)
                    .filter(|(a, b)| sides[*a] != sides[*b])
                    .collect()
            }
        };
        links
            .iter()
            .for_each(|(from, to)| self.network.cut(*from, *to, true));
        let duration = self.env.rng.ms(100, 7_000);
        self.schedule_repair(ActiveFault::LinksCut(links), duration);
    }

    fn cut_field(&mut self, node: usize) {
        let segments = 0..self.plant.segments.len();
        let links: Vec<(usize, usize)> = match self.env.rng.below(3) {
            0 => segments.map(|segment| (node, segment)).collect(),
            1 => {
                let segment = self.env.rng.below(segments.len());
                vec![(node, segment)]
            }
            _ => {
                let segment = self.env.rng.below(segments.len());
                (0..self.nodes.len()).map(|node| (node, segment)).collect()
            }
        };
        links
            .iter()
            .for_each(|(node, segment)| self.field.cut(*node, *segment, true));
        let duration = self.env.rng.ms(200, 9_000);
        self.schedule_repair(ActiveFault::FieldLinksCut(links), duration);
    }

    fn switch_off(&mut self) {
        let device = self.env.rng.below(self.plant.devices.len());
        self.field.switch(device, true);
        let duration = self.env.rng.ms(200, 6_000);
        self.schedule_repair(ActiveFault::DeviceOff(device), duration);
    }

    /// Crashes the task of a random segment on this node. The supervisor's restart delay is
    /// modelled as the time until the node next checks its assignments.
    fn crash_segment(&mut self, node: usize) {
        let segment = self.env.rng.below(self.plant.segments.len());
        let node = &mut self.nodes[node];
        if node.is_running() {
            node.crash_segment(&mut self.env, segment);
            node.poll_all(&mut self.env);
        }
    }

    fn drain_for_a_while(&mut self, node: usize) {
        if !self.desired.drained.insert(node) {
            return;
        }
        let duration = self.env.rng.ms(2_000, 9_000);
        self.schedule_repair(ActiveFault::Drained(node), duration);
    }

    /// Changes the desired site configuration: rotates the home nodes, and sometimes removes a
    /// segment for a while.
    fn reconfigure_site(&mut self) {
        self.desired.home_shift = self.env.rng.below(self.nodes.len());
        if self.desired.removed_segment.is_none() && self.env.rng.permille(400) {
            self.desired.removed_segment = Some(self.env.rng.below(self.plant.segments.len()));
            let duration = self.env.rng.ms(1_000, 9_000);
            self.schedule_repair(ActiveFault::SegmentRemoved, duration);
        }
        self.update_desired_site();
    }

    fn update_desired_site(&mut self) {
        self.desired.site = self
            .plant
            .reconfigured(self.desired.home_shift, self.desired.removed_segment);
    }

    /// Changes a tag's value at the device itself, as a user at its front panel would.
    fn change_value_locally(&mut self) {
        let device = self.env.rng.below(self.plant.devices.len());
        let tag = self.env.rng.pick(&self.plant.devices[device].tags).clone();
        self.env
            .log(|| format!("{tag} of d{device} is changed at the device"));
        self.field.set_locally(device, &tag, Value::F64(0.5));
    }

    fn heal(&mut self, active: ActiveFault) {
        self.env.log(|| format!("healed: {active:?}"));
        match active {
            ActiveFault::Dead(node) => {
                restart(&mut self.env, &mut self.nodes[node]);
            }
            ActiveFault::Frozen(node) => self.nodes[node].unfreeze(&mut self.env),
            ActiveFault::LinksCut(links) => {
                links
                    .iter()
                    .for_each(|(from, to)| self.network.cut(*from, *to, false));
            }
            ActiveFault::FieldLinksCut(links) => links
                .iter()
                .for_each(|(node, segment)| self.field.cut(*node, *segment, false)),
            ActiveFault::DeviceOff(device) => self.field.switch(device, false),
            ActiveFault::LossyNetwork => self.network.loss_faults -= 1,
            ActiveFault::SlowDisks => self.log.slow_disks -= 1,
            ActiveFault::SlowLinks => self.log.slow_links -= 1,
            ActiveFault::HalfAlive(fault) => self.end_half_alive(fault),
            ActiveFault::Drained(node) => drop(self.desired.drained.remove(&node)),
            ActiveFault::SegmentRemoved => {
                self.desired.removed_segment = None;
                self.update_desired_site();
            }
        }
    }
}

/// Restarts a node. If its process has not exited, kills it first.
fn restart(env: &mut Env, node: &mut crate::node::Node) {
    if !matches!(node.state, ProcessState::Dead) {
        node.kill(env);
    }
    node.start(env);
}
