//! Scenarios: runs with a single fault on a stable network. Without other faults, the set of healthy nodes is known, and the invariants
//! can require exact times.

use crate::observation::Observation;
use crate::world::World;

/// The single fault of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// A node is killed or frozen for good. It is the leader in most runs.
    NodeDies,
    /// The leader is killed or frozen for good, and the election is long.
    LongElection,
    /// A leadership transfer is slow. Until it ends, the leader keeps its role and refuses all proposals, as in openraft.
    SlowTransfer,
}

impl Scenario {
    /// Every scenario.
    pub const ALL: [Self; 3] = [Self::NodeDies, Self::LongElection, Self::SlowTransfer];

    /// Returns the scenario with the given variant name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scenario| format!("{scenario:?}") == name)
    }
}

impl World {
    pub(crate) fn begin_scenario(&mut self, scenario: Scenario) {
        let leader = self.log.leader().0.expect("a leader is elected in the first second");
        // An outage lasts up to 2.5 times the leader's wait. It can end before the leases do, before the timers do, or after both.
        let wait_ms = u64::try_from(self.env.config.terms.expiry_delay().as_millis()).expect("a few seconds");
        let outage = self.env.rng.ms(0, wait_ms * 5 / 2);
        self.env.log(|| format!("{scenario:?} begins under leader n{leader}"));
        match scenario {
            Scenario::NodeDies => {
                let node = if self.env.rng.permille(500) { leader } else { self.env.rng.below(self.nodes.len()) };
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
        }
    }

    fn kill_or_freeze(&mut self, node: usize) {
        if self.env.rng.permille(500) {
            self.nodes[node].kill(&mut self.env);
        } else {
            self.nodes[node].freeze(&mut self.env);
        }
    }
}
