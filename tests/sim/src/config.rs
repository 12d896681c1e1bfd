//! The parameters that a seed determines before the run starts: the number of nodes, their clock
//! drift and the lease terms.

use crate::RunOptions;
use crate::clock::{Clock, SimTime};
use crate::mutation::Mutation;
use crate::rng::SimRng;
use crate::scenario::{FIELD_SEGMENT, Scenario};
use labkeeper_machine::FeatureLevel;
use labkeeper_model::LeaseTerms;
use std::time::Duration;

/// The constants of one run.
#[derive(Clone, Debug)]
pub struct SimConfig {
    pub seed: u64,
    /// The rule to disable, if any.
    pub mutation: Option<Mutation>,
    /// The single fault of this run, if it has no random faults.
    pub scenario: Option<Scenario>,
    /// The shortest and the longest election timeout, in milliseconds.
    pub election_timeout_ms: (u64, u64),
    /// The lease terms, which are the same for every node.
    pub terms: LeaseTerms,
    /// The maximum real clock drift, in parts per million. The lease terms assume the same value,
    /// unless a mutation changes them.
    pub drift_ppm: u32,
    /// The maximum time from sending a write until it takes effect.
    pub t_io: Duration,
    /// The maximum stall between the lease check and sending, for devices that only the lease
    /// protects.
    pub stall: Duration,
    /// The clocks, one for each node.
    pub clocks: Vec<Clock>,
    /// The delay before a segment returns to its home node.
    pub failback: Duration,
    /// The site's feature level.
    pub level: FeatureLevel,
    /// Whether only the first node reaches the first segment.
    pub has_exclusive_segment: bool,
    /// The time at which the lasting fault ends and random faults begin. The lasting fault is the
    /// single gray failure with which each run starts.
    pub random_faults_from: SimTime,
    /// Random faults begin only before this time, and all have ended by then.
    pub random_faults_until: SimTime,
    /// The end of the run.
    pub end: SimTime,
}

/// The lasting fault begins within the first 5 s. This leaves 10 s to recover and 10 s to show that
/// control is stable.
const RANDOM_FAULTS_FROM: SimTime = SimTime::ms(25_000);
/// The end of a run. Random faults arrive about every two seconds, which gives about twenty per
/// run. The final stable phase is long enough for the slowest recovery (8 s for a lease of 6 s at
/// 10 % drift), and for the remaining device requests.
const END: SimTime = SimTime::ms(82_000);
const RANDOM_FAULTS_UNTIL: SimTime = SimTime::ms(64_000);
/// The end of a scenario. Its fault begins within 5 s and lasts up to 5 s. Clients send requests
/// until 13 s before the end, so they are active when it begins.
const SCENARIO_END: SimTime = SimTime::ms(20_000);

impl SimConfig {
    /// Draws the parameters for a seed.
    pub fn draw(seed: u64, options: RunOptions, rng: &mut SimRng) -> Self {
        let RunOptions {
            mutation,
            scenario,
            is_fast,
            ..
        } = options;
        let has_bad_clocks = (rng.permille(150) && scenario.is_none() && !is_fast)
            || mutation == Some(Mutation::NoDriftFactor);
        let or_scenario_end =
            |at: SimTime| scenario.map_or(at, |scenario| SCENARIO_END.after(scenario.extra_time()));
        let drift_ppm = if has_bad_clocks {
            LeaseTerms::DRIFT_PPM_MAX
        } else {
            LeaseTerms::default().drift_ppm
        };
        let nodes = if rng.permille(800) { 3 } else { 5 };
        Self {
            seed,
            mutation,
            scenario,
            election_timeout_ms: if is_fast { (75, 150) } else { (200, 550) },
            terms: terms(drift_ppm, has_bad_clocks, options),
            drift_ppm,
            t_io: Duration::from_millis(if is_fast { 100 } else { 200 }),
            stall: Duration::from_millis(if is_fast { 50 } else { 200 }),
            clocks: (0..nodes).map(|_| clock(drift_ppm, rng)).collect(),
            failback: rng.ms(3_000, 15_000),
            level: if rng.permille(200) {
                FeatureLevel::One
            } else {
                FeatureLevel::NEWEST
            },
            has_exclusive_segment: rng.permille(250),
            random_faults_from: or_scenario_end(RANDOM_FAULTS_FROM),
            random_faults_until: or_scenario_end(RANDOM_FAULTS_UNTIL),
            end: or_scenario_end(END),
        }
    }

    /// Returns whether nodes can check their paths to a segment's devices. In every third run, the
    /// drivers of one segment have their own links.
    pub const fn has_addresses(&self, segment: usize) -> bool {
        segment != FIELD_SEGMENT || self.seed % 3 != 1
    }

    /// Returns the number of nodes.
    pub fn nodes(&self) -> usize {
        self.clocks.len()
    }

    /// Returns the true time that passes while the slowest allowed clock measures `duration`.
    pub fn on_slowest_clock(&self, duration: Duration) -> Duration {
        duration.mul_f64(1.0 / (1.0 - f64::from(self.drift_ppm) / 1e6))
    }

    /// Returns the maximum true time until a lost owner's segment is granted to another node: the
    /// leader's wait on the slowest clock, plus two elections.
    pub fn takeover_max(&self) -> Duration {
        self.on_slowest_clock(self.terms.expiry_delay()) + 2 * self.election_max()
    }

    /// Returns the maximum true time from a node's death to the end of its session, if there is no
    /// other fault. It is the leader's wait on the slowest clock, plus 30 ms to wake up and commit.
    /// A renewal that is in flight at the death adds an election, and 50 ms for the new leader to
    /// apply that renewal.
    pub fn expiry_max(&self, has_renewal_in_flight: bool) -> Duration {
        let ms = Duration::from_millis;
        let late_start = if has_renewal_in_flight {
            self.election_max() + ms(50)
        } else {
            Duration::ZERO
        };
        late_start + self.on_slowest_clock(self.terms.expiry_delay()) + ms(30)
    }

    /// Returns whether a former leader forwards its expiries to the next leader. Version 0.2 does,
    /// which is the harder case for safety, so runs with random faults do too.
    pub fn forwards_expiries(&self) -> bool {
        self.scenario.is_none() || self.mutation == Some(Mutation::ForwardExpiry)
    }

    /// Returns the maximum time from the loss of a leader to the election of the next one: the
    /// longest timeout and two ticks of 50 ms.
    fn election_max(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms.1 + 100)
    }
}

fn terms(drift_ppm: u32, is_long: bool, options: RunOptions) -> LeaseTerms {
    let ms = Duration::from_millis;
    let default_terms = LeaseTerms {
        drift_ppm,
        ..LeaseTerms::default()
    };
    let terms = if options.is_fast {
        // The preset in docs/concepts/failover.md.
        LeaseTerms {
            renew: ms(75),
            lease: ms(500),
            guard: ms(150),
            drift_ppm,
        }
    } else if is_long {
        // With such large drift, a longer lease makes the drift allowance the largest addition to
        // the leader's wait.
        LeaseTerms {
            renew: Duration::from_secs(1),
            lease: Duration::from_secs(6),
            ..default_terms
        }
    } else {
        default_terms
    };
    match options.mutation {
        Some(Mutation::NoGuard) => LeaseTerms {
            guard: Duration::ZERO,
            ..terms
        },
        Some(Mutation::NoDriftFactor) => LeaseTerms {
            drift_ppm: 0,
            ..terms
        },
        _ => terms,
    }
}

/// Draws a clock whose drift is within the limit. Half of the clocks drift by exactly the limit.
fn clock(drift_ppm: u32, rng: &mut SimRng) -> Clock {
    let limit = i64::from(drift_ppm);
    let drift = match rng.below(4) {
        0 => limit,
        1 => -limit,
        _ => rng.number(-limit, limit),
    };
    let boot_begin = rng.us(0, 1_000_000_000);
    Clock::new(crate::clock::nanos(boot_begin), drift)
}
