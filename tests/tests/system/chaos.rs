//! Runs random chaos scenarios. Owners and leaders are killed, frozen, partitioned or given slow
//! links, and disks are rolled back to older copies. Meanwhile clients send commands and apply
//! large site configurations. Every scenario checks that:
//!
//! - no device is controlled by two nodes: every write carries the current epoch and comes from
//!   that epoch's owner;
//! - a former owner that continues read-only polling writes nothing, and leaves alone a device that
//!   serves only its newest connection;
//! - no acknowledged operation is lost, and all nodes agree on setpoints, control, alarm
//!   acknowledgements and shelving;
//! - all nodes return the same history for each device, with the device's true values or the reason
//!   for each gap;
//! - no action runs twice according to the devices' counters, and an outcome is unknown only if the
//!   node that started the action had a fault;
//! - after all faults are repaired, every segment has an owner again.
//!
//! The liveness invariant ([`liveness`]) needs long faults, and nodes that are not starved of CPU
//! time. The full load saturates a debug build, so the first test adds long faults and that
//! invariant only in `make chaos`. The second test always has both, under a light load. For the
//! same reason, a lease that a debug build loses counts as a fault of its owner, and explains an
//! unknown outcome.
//!
//! `make chaos ROUNDS=200` sets the number of scenarios. `LABKEEPER_SEED` reproduces the faults and
//! their timing. `LABKEEPER_WRITE=benches/results.md` writes the outage durations and the slow
//! takeovers to that file.

use anyhow::Context as _;
use labkeeper_proto::v1::GrantCause;
use labkeeper_tests::chaos::clock_devices::{self, RecordingStats};
use labkeeper_tests::chaos::liveness::{self, Monitor};
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::{until_committed, until_controlled_with_retries};
use labkeeper_tests::chaos::slow_takeovers::{self, ScenarioRun};
use labkeeper_tests::chaos::unfinished_takeovers;
use labkeeper_tests::chaos::workloads::runner::{self, ScenarioRecords, WorkloadRunner};
use labkeeper_tests::chaos::{scenario, seed};
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::history;
use labkeeper_tests::{Cluster, Evidence, Lab, Nemesis, Oracle, Setup, Step, Victim, doc_section};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Four clients with about 15 commands a second each. A fault then hits commands at every stage of
/// processing, and a lagging node has entries to catch up on.
const LOAD: Load = Load {
    clients: 4,
    pause: Duration::from_millis(60),
    tags: 8,
    first: 0,
    commands_max: u64::MAX,
};

/// One client with four commands a second, in addition to the monitor's own. Several such clusters
/// fit on two cores.
const LIGHT_LOAD: Load = Load {
    clients: 1,
    pause: Duration::from_millis(250),
    ..LOAD
};

/// Every nth scenario, starting with the first, has a former owner that continues read-only
/// polling.
const READ_ONLY_POLLING_EVERY: u32 = 8;

/// Measurements over all scenarios.
#[derive(Default)]
struct Outages {
    /// Time from a lost owner's last lease renewal until its successor controls the segment, as the
    /// site reports it.
    takeover: Distribution,
    /// The longest gap between two acknowledged commands in each scenario that starts by losing the
    /// leader.
    leader_lost: Distribution,
    /// The longest gap between two commands that reached a device in each scenario that starts by
    /// losing the device's owner.
    owner_lost: Distribution,
    /// Recording statistics for each scenario.
    recorded: Vec<RecordingStats>,
    /// The scenarios so far, in order.
    scenarios: Vec<ScenarioRun>,
}

#[tokio::test]
async fn random_faults_cause_no_dual_control_and_no_lost_writes() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let rounds = seed::rounds(3, 8);
    let lab = liveness::add_devices(clock_devices::add_devices(
        runner::add_devices(Lab::for_chaos()?)?,
        clock_devices::rate(),
        "",
    )?)?;
    let mut cluster = Setup::new(3, lab).with_partial_faults().start().await?;
    let mut chaos = ChaosRun::start(&cluster).await?;
    // Only `make chaos` sets a sample rate.
    let is_optimised = clock_devices::rate() > 0;
    chaos.workloads.is_host_saturated = !is_optimised;
    for round in 0..rounds {
        let steps = match round % READ_ONLY_POLLING_EVERY {
            0 => scenario::read_only_polling_scenario(&mut rng),
            1 | 3 | 5 | 7 if is_optimised => scenario::long_faults(&mut rng),
            4 => scenario::hung_services_scenario(&mut rng),
            _ => scenario::chaos_scenario(&mut rng),
        };
        if let Err(error) = steps.iter().try_for_each(Step::allowed) {
            labkeeper_tests::skip::unsupported(format_args!("scenario {round}: {error:#}"));
            continue;
        }
        let describe = || format!("scenario {round} of {rounds}, LABKEEPER_SEED={seed}, {steps:?}");
        let outcome = if is_optimised {
            let (outcome, observed) = Monitor::new(&cluster)
                .during(Box::pin(chaos.run_scenario(&mut cluster, &steps, round)))
                .await;
            // Check liveness first, because a violation is the likely cause if a client gave up.
            observed?
                .check(&cluster, &chaos.nemesis)
                .await
                .with_context(describe)?;
            outcome
        } else {
            chaos.run_scenario(&mut cluster, &steps, round).await
        };
        let summary = chaos
            .check_scenario(&cluster, outcome.with_context(describe)?)
            .await
            .with_context(describe)?;
        println!(
            "scenario {round}: {:?}; {summary}",
            &steps[..steps.len() - scenario::repair().len()]
        );
    }
    println!("{}", chaos.workloads);
    assert!(
        cluster
            .nodes
            .iter()
            .any(|node| node.log().contains("polling a segment read-only")),
        "no node did read-only polling"
    );
    let report = chaos.finish(&cluster, rounds, seed).await?;
    println!("{report}");
    if let Some(path) = std::env::var_os("LABKEEPER_WRITE") {
        doc_section::write_section(Path::new(&path), "chaos", &report)?;
    }
    cluster.finish()
}

#[tokio::test]
async fn under_long_faults_failover_works_and_no_outage_is_silent() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let mut cluster = Setup::new(3, liveness::add_devices(Lab::for_chaos()?)?)
        .with_partial_faults()
        .start()
        .await?;
    let mut nemesis = Nemesis::with_disk_copies();
    let mut evidence = Evidence::default();
    let mut oracle = Oracle::default();
    let clients = cluster.clients();
    for round in 0..seed::rounds(2, 3) {
        let steps = scenario::long_faults(&mut rng);
        let name = format!(
            "scenario {round}, LABKEEPER_SEED={seed}, {:?}",
            &steps[..steps.len() - scenario::repair().len()]
        );
        if let Err(error) = steps.iter().try_for_each(Step::allowed) {
            labkeeper_tests::skip::unsupported(format_args!("{name}: {error:#}"));
            continue;
        }
        let (done, is_done) = watch::channel(false);
        let load = Load {
            first: u64::from(round) * 1_000_000,
            ..LIGHT_LOAD
        };
        let monitor = Monitor::new(&cluster);
        let (acknowledged, (), (injected, observed)) = tokio::join!(
            load.run(&clients, is_done.clone()),
            evidence.collect_grants_until(&clients, is_done.clone()),
            load::run_then_stop(
                done,
                monitor.during(Box::pin(nemesis.run(&mut cluster, &steps)))
            )
        );
        let outage = observed?
            .check(&cluster, &nemesis)
            .await
            .context(name.clone())?;
        for command in injected.and(acknowledged).context(name.clone())? {
            oracle.record(command).map_err(anyhow::Error::msg)?;
        }
        evidence.check(&cluster).await.context(name.clone())?;
        unfinished_takeovers::check(&cluster, &evidence, nemesis.faults())
            .await
            .context(name.clone())?;
        println!("{name}: longest outage {outage:.1?}");
    }
    cluster
        .wait_applied(
            oracle
                .commands()
                .map(|command| command.log_index)
                .max()
                .unwrap_or(0),
        )
        .await?;
    oracle.verify_setpoints(&clients).await?;
    cluster.finish()
}

/// The state of a series of chaos scenarios on one site: the injected faults, and the responses
/// that clients received.
#[derive(Default)]
pub(crate) struct ChaosRun {
    pub(crate) nemesis: Nemesis,
    pub(crate) oracle: Oracle,
    pub(crate) workloads: WorkloadRunner,
    evidence: Evidence,
    outages: Outages,
}

/// The results of one scenario, before they are checked.
pub(crate) struct ScenarioOutcome {
    workloads: ScenarioRecords,
    time_ms: Range<i64>,
    /// The longest time between two verified commands of a client.
    longest_gap: Duration,
}

impl ChaosRun {
    pub(crate) async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut run = Self {
            nemesis: Nemesis::with_disk_copies(),
            ..Self::default()
        };
        clock_devices::make_readings_distinct(cluster).await?;
        run.evidence.collect_grants(cluster).await?;
        Ok(run)
    }

    /// Runs one scenario under load. The resulting state must be consistent before the next
    /// scenario starts.
    pub(crate) async fn run_scenario(
        &mut self,
        cluster: &mut Cluster,
        steps: &[Step],
        round: u32,
    ) -> anyhow::Result<ScenarioOutcome> {
        let Self {
            nemesis,
            oracle,
            workloads,
            evidence,
            outages,
        } = self;
        let start_ms = history::now_ms()?;
        let fault_steps = steps
            .strip_suffix(scenario::repair().as_slice())
            .unwrap_or(steps)
            .to_vec();
        outages.scenarios.push(ScenarioRun {
            number: round,
            start_ms,
            steps: fault_steps,
        });
        let clients = cluster.clients();
        let segment = match steps.iter().find_map(victim) {
            Some(Victim::Owner(segment)) => segment,
            _ => "cryo",
        };
        let (done, is_done) = watch::channel(false);
        let first = u64::from(round) * 1_000_000;
        let load = Load { first, ..LOAD };
        let nemesis = load::run_then_stop(done, nemesis.run(cluster, steps));
        let (acknowledged, workload_results, committed, controlled, (), injected) = tokio::join!(
            load.run(&clients, is_done.clone()),
            workloads.run(&clients, &is_done, round),
            longest_gap(is_done.clone(), async |n, since| until_committed(
                &clients,
                "vacuum/bank-vacuum/s14",
                first + n,
                since
            )
            .await),
            longest_gap(is_done.clone(), async |n, since| {
                until_controlled_with_retries(&clients, &control_tag(segment), first + n, since)
                    .await
            }),
            evidence.collect_grants_until(&clients, is_done.clone()),
            nemesis
        );
        injected?;
        let workload_results = workload_results?;
        let mut scenario_oracle = Oracle::default();
        for command in acknowledged? {
            scenario_oracle
                .record(command.clone())
                .map_err(anyhow::Error::msg)?;
            oracle.record(command).map_err(anyhow::Error::msg)?;
        }
        cluster
            .wait_applied(
                scenario_oracle
                    .commands()
                    .map(|command| command.log_index)
                    .max()
                    .unwrap_or(0),
            )
            .await?;
        scenario_oracle.verify_commands(&clients).await?;
        let committed = committed?;
        let controlled = controlled?;
        match steps.iter().find_map(victim) {
            Some(Victim::Leader) => outages.leader_lost.add(committed),
            Some(Victim::Owner(_)) => outages.owner_lost.add(controlled),
            _ => {}
        }
        Ok(ScenarioOutcome {
            workloads: workload_results,
            time_ms: start_ms..history::now_ms()?,
            longest_gap: controlled,
        })
    }

    /// Checks one scenario while no client sends commands. Returns a summary of how much was
    /// checked.
    pub(crate) async fn check_scenario(
        &mut self,
        cluster: &Cluster,
        outcome: ScenarioOutcome,
    ) -> anyhow::Result<String> {
        let checked_writes = self.evidence.check(cluster).await?;
        unfinished_takeovers::check(cluster, &self.evidence, self.nemesis.faults()).await?;
        self.workloads
            .check(cluster, &self.nemesis, &self.evidence, outcome.workloads)
            .await?;
        let mut samples = 0;
        for segment in ["cryo", "furnace", "vacuum"] {
            samples +=
                history::check_setpoint_history(cluster, segment, 0, outcome.time_ms.start).await?;
        }
        let recorded = if clock_devices::rate() > 0 {
            clock_devices::check_history(
                cluster,
                outcome.time_ms,
                &self.evidence.grants().values().collect::<Vec<_>>(),
            )
            .await?
        } else {
            RecordingStats::default()
        };
        self.outages.recorded.push(recorded);
        let commands = self.oracle.len();
        let gap = outcome.longest_gap;
        let checked =
            format!("{checked_writes} writes and claims, {samples} setpoint samples, {recorded}");
        Ok(format!(
            "{commands} commands acknowledged; at most {gap:.1?} between verified commands; checked {checked}"
        ))
    }

    /// Checks the final state after all scenarios, and returns a report of the outages.
    pub(crate) async fn finish(
        mut self,
        cluster: &Cluster,
        rounds: u32,
        seed: u64,
    ) -> anyhow::Result<String> {
        self.workloads.ensure_enough_operations(rounds)?;
        self.oracle
            .verify_setpoints(&cluster.clients())
            .await
            .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
        let grants: Vec<_> = self.evidence.grants().values().collect();
        for ms in grants
            .iter()
            .filter(|grant| grant.cause() == GrantCause::SessionExpired)
            .filter_map(|grant| grant.enabled_ms)
        {
            self.outages.takeover.add(Duration::from_millis(ms));
        }
        let slow = slow_takeovers::report(&grants, self.nemesis.faults(), &self.outages.scenarios);
        Ok(format!("{}\n{slow}", report(&self.outages, rounds, seed)))
    }
}

fn control_tag(segment: &str) -> String {
    format!("{segment}/bank-{segment}/s15")
}

/// Repeats an operation until `done` is set. Returns the longest time between two successes.
async fn longest_gap(
    done: watch::Receiver<bool>,
    operation: impl AsyncFn(u64, Instant) -> anyhow::Result<Duration>,
) -> anyhow::Result<Duration> {
    let mut longest = Duration::ZERO;
    let mut n = 0;
    let mut since = Instant::now();
    while !*done.borrow() {
        longest = longest.max(operation(n, since).await?);
        since = Instant::now();
        n += 1;
    }
    Ok(longest)
}

fn victim(step: &Step) -> Option<Victim> {
    match step {
        Step::Kill(victim) | Step::Freeze(victim) | Step::Isolate(victim) | Step::Split(victim) => {
            Some(*victim)
        }
        _ => None,
    }
}

fn report(outages: &Outages, rounds: u32, seed: u64) -> String {
    let rows = [
        (
            "owner lost: from the last lease renewal until control is enabled, as the site reports it",
            &outages.takeover,
        ),
        (
            "leader lost: longest gap between two acknowledged commands of a client",
            &outages.leader_lost,
        ),
        (
            "owner lost: longest gap between two verified commands of a client",
            &outages.owner_lost,
        ),
    ];
    let mut rates: Vec<usize> = outages.recorded.iter().map(|stats| stats.per_s).collect();
    rates.sort_unstable();
    let samples: usize = outages.recorded.iter().map(|stats| stats.samples).sum();
    let recorded = format!(
        "{samples} samples checked on every node; {} a second while their segments were controlled, {} in the worst scenario",
        rates.get(rates.len() / 2).copied().unwrap_or_default(),
        rates.first().copied().unwrap_or_default()
    );
    let mut text = format!(
        "{rounds} random fault scenarios, seed {seed}. {recorded}. Milliseconds:\n\n\
         | outage | n | min | median | p90 | p99 | max |\n|---|--:|--:|--:|--:|--:|--:|\n"
    );
    for (name, distribution) in rows {
        text.push_str(&format!(
            "| {name} {}\n",
            distribution.row_of(&[0.0, 0.5, 0.9, 0.99, 1.0])
        ));
    }
    text
}
