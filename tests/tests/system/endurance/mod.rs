//! The endurance test. It runs the scenarios and checkers of `chaos.rs` for an hour, on five nodes
//! and then on three. It adds the devices of `instruments.rs`, the web UI, slow subscribers and
//! Python clients. It also adds full disks, rolling restarts, and nodes that leave and join.
//!
//! ```text
//!   clients work during the faults ── clients pause ── checkers run ── a new value must reach every watcher ── next scenario
//! ```
//! `LABKEEPER_MINUTES` sets the duration. `LABKEEPER_SEED` reproduces the faults and their timing.
//! `LABKEEPER_NODES=5` runs only that cluster size. `LABKEEPER_WRITE=benches/results.md` writes the
//! results to that file.

mod external_clients;
mod instruments;
mod subscriber;

use crate::chaos::ChaosRun;
use anyhow::{Context as _, bail};
use external_clients::ExternalClient;
use futures::future::join_all;
use instruments::Instruments;
use labkeeper_tests::chaos::outage::until_controlled_with_retries;
use labkeeper_tests::chaos::workloads::runner;
use labkeeper_tests::chaos::{clock_devices, load, scenario, seed};
use labkeeper_tests::harness::network::namespaces;
use labkeeper_tests::harness::{host_info, usage};
use labkeeper_tests::{Cluster, Lab, Step, Victim, doc_section};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use subscriber::Subscriber;
use tokio::sync::watch;

/// A tag that only this test sets, to the number of completed scenarios.
const ROUND_COUNTER: &str = "cryo/bank-cryo/s09";
/// The size of a disk that will be filled. It is well above the 2 GiB of free space that the
/// history needs. Only its contents use memory.
const DISK_MIB: u32 = 8 << 10;

#[tokio::test]
#[ignore = "it takes an hour: `make endurance`"]
async fn all_drivers_and_clients_survive_all_faults() -> anyhow::Result<()> {
    namespaces::allowed().context("the endurance run cuts links and mounts disks")?;
    let minutes: u32 = std::env::var("LABKEEPER_MINUTES")
        .map_or(Ok(60), |text| text.parse())
        .context("MINUTES must be a whole number")?;
    let sizes: &[u8] = match std::env::var("LABKEEPER_NODES")
        .unwrap_or_default()
        .as_str()
    {
        // Run the harder configuration first, because it fails sooner.
        "" => &[5, 3],
        "3" => &[3],
        "5" => &[5],
        other => bail!("LABKEEPER_NODES={other}: expected 3 or 5"),
    };
    let (seed, _) = seed::from_environment();
    let started_at = Instant::now();
    let mut sites = Vec::new();
    for &nodes in sizes {
        // Each cluster size has its own RNG, so that its scenarios do not depend on how many the
        // other size had time for.
        let mut rng = StdRng::seed_from_u64(seed ^ u64::from(nodes));
        let end = Instant::now() + Duration::from_secs(60 / sizes.len() as u64) * minutes;
        loop {
            let (mut cluster, instruments) = Instruments::start(nodes.into(), lab()?).await?;
            let report = instruments
                .simulate_during(Box::pin(run_scenarios(
                    &mut cluster,
                    &instruments,
                    (seed, &mut rng),
                    end,
                )))
                .await;
            let report =
                report.with_context(|| format!("LABKEEPER_SEED={seed} LABKEEPER_NODES={nodes}"))?;
            cluster.finish()?;
            println!("{report}");
            sites.push(report);
            if Instant::now() >= end {
                break;
            }
        }
    }
    let minutes = started_at.elapsed().as_secs() / 60;
    let machine = host_info::describe();
    let load = host_info::load_average();
    let verdict =
        format!("{minutes} minutes without a violation, on {machine}, at a load of {load}.");
    println!("{verdict}");
    if let Some(path) = std::env::var_os("LABKEEPER_WRITE") {
        doc_section::write_section(
            Path::new(&path),
            "endurance",
            &format!("{verdict}\n\n{}", sites.join("\n")),
        )?;
    }
    Ok(())
}

fn lab() -> anyhow::Result<Lab> {
    external_clients::add_device(clock_devices::add_devices(
        runner::add_devices(Lab::for_chaos()?)?,
        clock_devices::rate(),
        "",
    )?)
}

/// Runs one full cycle of scenarios, then more until `end`. Returns the report.
async fn run_scenarios(
    cluster: &mut Cluster,
    instruments: &Instruments,
    (seed, rng): (u64, &mut StdRng),
    end: Instant,
) -> anyhow::Result<String> {
    let nodes = cluster.nodes.len();
    let mut site = Site::open(cluster, instruments).await?;
    let mut kinds = BTreeMap::<&str, u32>::new();
    let mut round = 0;
    while round < scenario::CYCLE_LENGTH || (Instant::now() < end && round < runner::SCENARIOS_MAX)
    {
        let (kind, steps) = scenario::endurance_scenario(round, rng);
        let description = format!(
            "{nodes} nodes, scenario {round}, {kind}: {:?}",
            &steps[..steps.len() - scenario::repair().len()]
        );
        println!(
            "{:>5} s left; {description}",
            end.saturating_duration_since(Instant::now()).as_secs()
        );
        site.run_with_disks(&steps, round)
            .await
            .context(description)?;
        *kinds.entry(kind).or_default() += 1;
        round += 1;
    }
    let skipped: u64 = site.subscribers.iter().map(Subscriber::skipped).sum();
    anyhow::ensure!(
        skipped > 0,
        "no subscriber was slow enough to miss a sample"
    );
    let rows = [
        (
            "scenarios",
            kinds
                .iter()
                .map(|(kind, count)| format!("{kind} {count}"))
                .collect::<Vec<_>>()
                .join(", "),
        ),
        (
            "setpoints acknowledged",
            site.chaos.oracle.len().to_string(),
        ),
        ("operator workloads", site.chaos.workloads.to_string()),
        (
            "values verified at each driver's device",
            (site.value - instruments::FIRST_LEVEL).to_string(),
        ),
        ("Python clients", site.python.last_response.clone()),
        ("samples that slow subscribers skipped", skipped.to_string()),
        (
            "peak memory of a node after a scenario",
            format!("{} MiB", site.resident_bytes_max >> 20),
        ),
    ];
    let rows = rows
        .map(|(label, result)| format!("| {label} | {result} |\n"))
        .concat();
    Ok(format!(
        "### {nodes} nodes\n\n| measure | result |\n|---|---|\n{rows}\n{}",
        site.chaos.finish(site.cluster, round, seed).await?
    ))
}

/// A site and the clients that stay connected across scenarios.
struct Site<'a> {
    cluster: &'a mut Cluster,
    instruments: &'a Instruments,
    chaos: ChaosRun,
    web_ui: ExternalClient,
    python: ExternalClient,
    subscribers: Vec<Subscriber>,
    /// The next value to write to the instruments.
    value: u64,
    resident_bytes_max: u64,
}

impl<'a> Site<'a> {
    async fn open(cluster: &'a mut Cluster, instruments: &'a Instruments) -> anyhow::Result<Self> {
        cluster.wait_settled().await?;
        let chaos = ChaosRun::start(cluster).await?;
        let mut web_ui = ExternalClient::web_ui(cluster)?;
        let mut python = ExternalClient::python(cluster)?;
        tokio::try_join!(web_ui.send("0"), python.send("rest"))?;
        let mut subscribers = Vec::new();
        for node in &mut cluster.nodes {
            subscribers.push(Subscriber::subscribe(node).await?);
        }
        Ok(Self {
            cluster,
            instruments,
            chaos,
            web_ui,
            python,
            subscribers,
            value: instruments::FIRST_LEVEL,
            resident_bytes_max: 0,
        })
    }

    /// Runs one scenario. A disk that will be filled is held in memory, so a node uses it only for
    /// that scenario. In all other scenarios the node syncs to the host's real disk.
    async fn run_with_disks(&mut self, steps: &[Step], round: u32) -> anyhow::Result<()> {
        let full_disk_node = steps.iter().find_map(|step| {
            if let Step::ExhaustDisk(Victim::Node(index)) = step {
                Some(*index)
            } else {
                None
            }
        });
        let Some(index) = full_disk_node else {
            return self.run_scenario(steps, round).await;
        };
        self.cluster.nodes[index].stop().await?;
        self.chaos
            .nemesis
            .move_to_small_disk(self.cluster, index, DISK_MIB)?;
        self.start(index).await?;
        self.run_scenario(steps, round).await?;
        self.cluster.nodes[index].stop().await?;
        self.chaos.nemesis.move_to_host_disk(self.cluster, index)?;
        self.start(index).await
    }

    async fn start(&mut self, index: usize) -> anyhow::Result<()> {
        self.cluster.nodes[index].start().await?;
        self.cluster.wait_segments_at_home().await?;
        self.subscribers[index]
            .resubscribe_if_restarted(&mut self.cluster.nodes[index])
            .await
    }

    async fn run_scenario(&mut self, steps: &[Step], round: u32) -> anyhow::Result<()> {
        let clients = self.cluster.clients();
        let (done, is_done) = watch::channel(false);
        self.python.send("work").await?;
        let (outcome, value, _) = tokio::join!(
            load::run_then_stop(
                done,
                Box::pin(self.chaos.run_scenario(self.cluster, steps, round))
            ),
            instruments::write_levels(&clients, self.value, &is_done),
            join_all(
                self.subscribers
                    .iter_mut()
                    .map(|subscriber| subscriber.read_slowly(is_done.clone()))
            ),
        );
        let outcome = outcome?;
        self.value = value?;
        self.python.send("rest").await?;

        let summary = self.chaos.check_scenario(self.cluster, outcome).await?;
        self.instruments.check(self.cluster, self.value).await?;
        self.python
            .send(&format!(
                "judge {}",
                external_clients::step_count(self.cluster).await?
            ))
            .await?;
        let completed = u64::from(round) + 1;
        until_controlled_with_retries(&clients, ROUND_COUNTER, completed, Instant::now()).await?;
        self.web_ui.send(&completed.to_string()).await?;
        for (subscriber, node) in self.subscribers.iter_mut().zip(&mut self.cluster.nodes) {
            subscriber.resubscribe_if_restarted(node).await?;
            subscriber
                .catch_up(completed)
                .await
                .with_context(|| format!("the slow subscriber of {}", node.name))?;
            self.resident_bytes_max = self
                .resident_bytes_max
                .max(usage::resident_bytes(node.process()?.id())?);
        }
        println!(
            "      {summary}; Python: {}; web UI: {}",
            self.python.last_response, self.web_ui.last_response
        );
        Ok(())
    }
}
