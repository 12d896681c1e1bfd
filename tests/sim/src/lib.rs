//! Deterministic simulation of segment ownership. It runs the product's ownership logic, which does
//! no I/O, on top of a model of the Raft log. The simulated world has several nodes with drifting
//! clocks, a network that loses and delays messages, processes that crash and freeze, devices with
//! requests in flight, and clients that submit setpoints. The seed determines everything.
//!
//! ```text
//!   seed --> config --> world: event queue --> nodes (the product's logic: lease, expiry, assignment, takeover, reach, job, health)
//!                         |        ^             |                      |
//!                         |        +---- log <---+ proposals            +--> field (devices)
//!                         v
//!                    observations --> invariants: one file each; the first violation ends the run
//! ```
//!
//! The guarantees of consensus are assumed here and tested elsewhere: there is one log, and
//! replicas that have applied the same entries have the same state. The simulation tests the
//! guarantees that build on them: two nodes never control the same device, and no device stays
//! uncontrolled.
//!
//! The same seed gives the same trace, line for line, in any process. A [`mutation`] disables one
//! rule of the product, to show that the invariants detect it.

mod client;
pub mod clock;
pub mod config;
pub mod env;
pub mod event;
mod event_queue;
pub mod fault;
pub mod field;
pub mod half_alive;
mod health;
pub mod invariants;
pub mod lease;
pub mod log;
pub mod mutation;
pub mod network;
pub mod node;
pub mod observation;
pub mod plant;
pub mod rng;
pub mod runner;
pub mod scenario;
pub mod timers;
pub mod trace;
pub mod world;

use crate::clock::SimTime;
use crate::env::Counts;
use crate::invariants::Invariant;
use crate::mutation::Mutation;
use crate::observation::Observation;
use crate::scenario::Scenario;
use crate::trace::Trace;
use crate::world::World;
use labkeeper_machine::LogCommand;
use std::fmt;

/// Options for simulating a seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunOptions {
    /// The rule to disable, if any.
    pub mutation: Option<Mutation>,
    /// The single fault to inject instead of the lasting fault and the random faults, if any.
    pub scenario: Option<Scenario>,
    /// Whether the nodes use the fast timing preset.
    pub is_fast: bool,
    /// Whether to record the trace.
    pub is_traced: bool,
    /// The names of the invariants to check. If empty, all are checked.
    pub invariants: &'static [&'static str],
}

/// The result of simulating one seed.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// The first invariant violation, if any.
    pub violation: Option<Violation>,
    /// How often each kind of event occurred.
    pub counts: Counts,
    /// The trace, if it was requested.
    pub trace: Vec<String>,
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub detail: String,
    /// The true time at which it was detected.
    pub at: SimTime,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} broken at {}: {}",
            self.invariant, self.at, self.detail
        )
    }
}

/// Simulates a seed until the end of the run or the first invariant violation.
pub fn simulate(seed: u64, options: RunOptions) -> RunResult {
    let mut world = World::new(seed, options, Trace::new(options.is_traced));
    let mut invariants = invariants::all();
    invariants.retain(|invariant| {
        options.invariants.is_empty() || options.invariants.contains(&invariant.name())
    });
    if options.scenario.is_some() || options.is_fast {
        invariants.retain(|invariant| !crate::invariants::RECOVERY.contains(&invariant.name()));
    }
    let mut violation = check_invariants(&mut world, &mut invariants);
    while violation.is_none() {
        let Some(event) = world.env.next() else { break };
        world.handle(event);
        violation = check_invariants(&mut world, &mut invariants);
    }
    if violation.is_none() {
        world.env.observations.push(Observation::End);
        violation = check_invariants(&mut world, &mut invariants);
    }
    if let Some(violation) = &violation {
        world.env.log(|| violation);
    }
    RunResult {
        violation,
        counts: world.env.counts,
        trace: world.env.trace().lines().to_vec(),
    }
}

/// Passes the pending observations to the invariants, and returns the first violation.
fn check_invariants(world: &mut World, invariants: &mut [Box<dyn Invariant>]) -> Option<Violation> {
    // Checking adds no observations, so the vector can be taken out and reused afterwards.
    let mut observations = std::mem::take(&mut world.env.observations);
    for observation in &observations {
        for invariant in invariants.iter_mut() {
            if let Err(detail) = invariant.observe(observation, world) {
                return Some(Violation {
                    invariant: invariant.name(),
                    detail,
                    at: world.env.now,
                });
            }
        }
        update_counts(world, observation);
    }
    observations.clear();
    world.env.observations = observations;
    None
}

/// Updates the counters that need the state of the whole world.
fn update_counts(world: &mut World, observation: &Observation) {
    let reference = world.log.reference();
    match observation {
        Observation::Committed => {
            let Some(LogCommand::ReportCommands { reports, .. }) =
                world.log.newest().map(|entry| &*entry.proposed)
            else {
                return;
            };
            let epoch = |id| {
                reference
                    .command(id)
                    .map(|record| reference.ownership(record.tag.segment()).epoch)
            };
            let stale = reports
                .iter()
                .filter(|report| epoch(&report.id).is_some_and(|epoch| epoch != report.epoch));
            world.env.counts.stale_reports += stale.count() as u64;
        }
        Observation::End => {
            let takeovers = reference
                .takeovers()
                .filter(|takeover| takeover.from.is_some_and(|from| from != takeover.to));
            world.env.counts.takeovers += takeovers.count() as u64;
        }
        _ => {}
    }
}
