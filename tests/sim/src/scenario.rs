//! Scenarios: runs with a single fault on a stable network. Without other faults, the set of
//! healthy nodes is known, and the invariants can require exact times.

use crate::fault::ActiveFault;
use crate::observation::Observation;
use crate::world::World;
use std::time::Duration;

/// The segment whose devices or paths fail in a scenario. Its home is the node with the same index,
/// and every node is configured to reach it.
pub(crate) const FIELD_SEGMENT: usize = 1;
/// The longest `failback` of a run.
const FAILBACK_MAX: Duration = Duration::from_secs(15);

/// The single fault of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// A node is killed or frozen for good. It is the leader in most runs.
    NodeDies,
    /// The leader is killed or frozen for good, and the election is long.
    LongElection,
    /// A leadership transfer is slow. Until it ends, the leader keeps its role and refuses all
    /// proposals, as in openraft.
    SlowTransfer,
    /// A segment's owner loses its path to the devices.
    OwnerPathLost,
    /// All standbys of a segment lose their paths.
    StandbyPathsLost,
    /// The same, and the owner is drained before they have noticed.
    DrainWithoutPath,
    /// All devices of a segment are switched off.
    DevicesOff,
}

impl Scenario {
    /// Every scenario.
    pub const ALL: [Self; 7] = [
        Self::NodeDies,
        Self::LongElection,
        Self::SlowTransfer,
        Self::OwnerPathLost,
        Self::StandbyPathsLost,
        Self::DrainWithoutPath,
        Self::DevicesOff,
    ];

    /// Returns how long the devices or their paths are faulty, if they are. Five nodes need
    /// cooldowns of 150 s to try a segment in turn.
    pub(crate) const fn field_outage(self) -> Option<Duration> {
        match self {
            Self::NodeDies | Self::LongElection | Self::SlowTransfer => None,
            Self::OwnerPathLost | Self::StandbyPathsLost => Some(Duration::from_secs(40)),
            Self::DrainWithoutPath | Self::DevicesOff => Some(Duration::from_secs(190)),
        }
    }

    /// Returns how long the fault waits for the segments to arrive at their home nodes.
    pub(crate) fn delay(self) -> Duration {
        self.field_outage().map_or(Duration::ZERO, |_| FAILBACK_MAX)
    }

    /// Returns by how much the run is extended for the delay, the outage and the failback after it.
    pub(crate) fn extra_time(self) -> Duration {
        self.field_outage()
            .map_or(Duration::ZERO, |outage| outage + 2 * FAILBACK_MAX)
    }

    /// Returns the scenario with the given variant name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|scenario| format!("{scenario:?}") == name)
    }
}

impl World {
    pub(crate) fn begin_scenario(&mut self, scenario: Scenario) {
        let leader = self
            .log
            .leader()
            .0
            .expect("a leader is elected in the first second");
        // An outage lasts up to 2.5 times the leader's wait. It can end before the leases do,
        // before the timers do, or after both.
        let wait_ms =
            u64::try_from(self.env.config.terms.expiry_delay().as_millis()).expect("a few seconds");
        let outage = self.env.rng.ms(0, wait_ms * 5 / 2);
        self.env
            .log(|| format!("{scenario:?} begins under leader n{leader}"));
        match scenario {
            Scenario::NodeDies => {
                let node = if self.env.rng.permille(500) {
                    leader
                } else {
                    self.env.rng.below(self.nodes.len())
                };
                self.kill_or_freeze(node);
                self.env.observations.push(Observation::NodeDied { node });
            }
            Scenario::LongElection => {
                self.kill_or_freeze(leader);
                self.leaderless = Some((self.env.now, outage));
            }
            Scenario::SlowTransfer => {
                self.is_transferring = true;
                self.leaderless = Some((self.env.now, outage));
            }
            Scenario::OwnerPathLost
            | Scenario::StandbyPathsLost
            | Scenario::DrainWithoutPath
            | Scenario::DevicesOff => self.begin_field_outage(scenario),
        }
    }

    fn begin_field_outage(&mut self, scenario: Scenario) {
        let outage = scenario.field_outage().unwrap_or_default();
        let is_cut = |node: &usize| {
            scenario == Scenario::DevicesOff
                || (*node == FIELD_SEGMENT) == (scenario == Scenario::OwnerPathLost)
        };
        let links: Vec<(usize, usize)> = (0..self.nodes.len())
            .filter(is_cut)
            .map(|node| (node, FIELD_SEGMENT))
            .collect();
        links
            .iter()
            .for_each(|(node, segment)| self.field.cut(*node, *segment, true));
        self.schedule_repair(ActiveFault::FieldLinksCut(links), outage);
        if scenario == Scenario::DrainWithoutPath {
            self.drain_once(FIELD_SEGMENT);
        }
        self.env.observations.push(Observation::FieldOutage {
            until: self.env.now.after(outage),
        });
    }

    fn kill_or_freeze(&mut self, node: usize) {
        if self.env.rng.permille(500) {
            self.nodes[node].kill(&mut self.env);
        } else {
            self.nodes[node].freeze(&mut self.env);
        }
    }
}
