//! Measures how history recording affects device control. Three nodes poll the same lab, first with
//! no recording. Then they record everything while old data is imported, which each node
//! replicates, flushes and merges.
//!
//! ```text
//!   clocks ─► 20,000 readings per second ─► nodes ─┬─ commits, leases, takeovers
//!   import ─► 130,000 old samples per second ──────┘
//! ```

use crate::failover::{Fault, measure_owner_loss};
use crate::{RecordingArgs, host_info};
use anyhow::Context as _;
use labkeeper_history::files::DAY_MS;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_tests::chaos::clock_devices;
use labkeeper_tests::chaos::outage::until_committed;
use labkeeper_tests::distribution::{Distribution, ROW_HEADER};
use labkeeper_tests::harness::history::{now_ms, random_samples};
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Client, Cluster, Lab, Setup, doc_section};
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::task::AbortOnDropHandle;

/// Readings per second of the whole lab.
const READINGS_PER_S: u32 = 20_000;
/// How long commits and leases are observed.
const OBSERVATION_TIME: Duration = Duration::from_secs(15);

/// The results of one configuration: with or without recording.
#[derive(Default)]
struct RecordingResults {
    commits: Distribution,
    /// Samples of the time remaining on an owner's lease.
    leases: Distribution,
    takeovers: Distribution,
    cores: Distribution,
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &RecordingArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let mut results = [RecordingResults::default(), RecordingResults::default()];
    for round in 1..=arguments.rounds {
        for (is_recording, results) in [false, true].into_iter().zip(&mut results) {
            measure_cluster(dir.path(), is_recording, arguments.deaths, results).await?;
            eprintln!(
                "round {round}, recording {is_recording}: commits {}, takeovers {}",
                results.commits, results.takeovers
            );
        }
    }
    let report = report(&results, arguments, host_info::flush_time(dir.path())?);
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "recording", &report)?;
    }
    Ok(())
}

/// Starts a new cluster and measures it.
async fn measure_cluster(
    dir: &Path,
    is_recording: bool,
    kills: usize,
    results: &mut RecordingResults,
) -> anyhow::Result<()> {
    let lab = clock_devices::add_devices(
        Lab::standard()?.with_failback("1s"),
        READINGS_PER_S,
        if is_recording { "" } else { ", record = false" },
    )?;
    let mut cluster = Setup::new(3, lab).in_dir(dir.to_path_buf()).start().await?;
    let _import = is_recording
        .then(|| AbortOnDropHandle::new(tokio::spawn(import_old_data(cluster.clients()))));
    let processes = cluster
        .nodes
        .iter_mut()
        .map(|node| Ok(node.process()?.id()))
        .collect::<anyhow::Result<Vec<u32>>>()?;
    let cpu_time_used = || {
        processes
            .iter()
            .map(|process| usage::cpu_time(*process))
            .sum::<anyhow::Result<Duration>>()
    };
    let started = Instant::now();
    let before = cpu_time_used()?;
    let (commits, leases) = tokio::try_join!(
        measure_commits(&cluster, started),
        sample_leases(&cluster, started)
    )?;
    results
        .cores
        .add((cpu_time_used()?.saturating_sub(before)).div_f64(started.elapsed().as_secs_f64()));
    commits
        .into_iter()
        .for_each(|time| results.commits.add(time));
    leases.into_iter().for_each(|left| results.leases.add(left));
    for kill in 0..kills {
        results
            .takeovers
            .add(measure_owner_loss(&mut cluster, Fault::Kill, kill, false).await?);
    }
    cluster.finish()
}

/// Imports old data indefinitely, one day after another. Each request goes to the next node, so the
/// import continues when a node is killed.
async fn import_old_data(nodes: Vec<Client>) -> anyhow::Result<()> {
    let today = now_ms()? / DAY_MS;
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for n in 0.. {
        ticks.tick().await;
        let day = today - 2 - n / 8 % 20;
        let message = n % 8;
        let request = random_samples("vacuum/bank-vacuum/s01", day * DAY_MS, message);
        let node = &nodes[usize::try_from(n)? % nodes.len()];
        // A request to a killed node fails, and the next node accepts the next one.
        if let Ok(response) = HistoryServiceClient::new(node.channel())
            .ingest_history(futures::stream::iter([request]))
            .await
        {
            let _ = response.into_inner().message().await;
        }
    }
    Ok(())
}

/// Commits setpoints sequentially, and returns the latency of each.
async fn measure_commits(cluster: &Cluster, started: Instant) -> anyhow::Result<Vec<Duration>> {
    let leader = [cluster.nodes[cluster.leader().await?].client.clone()];
    let mut times = Vec::new();
    for value in 0.. {
        if started.elapsed() >= OBSERVATION_TIME {
            break;
        }
        times.push(
            until_committed(&leader, "furnace/bank-furnace/s07", value, Instant::now()).await?,
        );
        sleep(Duration::from_millis(5)).await;
    }
    Ok(times)
}

/// Repeatedly samples the time remaining on each owner's lease.
async fn sample_leases(cluster: &Cluster, started: Instant) -> anyhow::Result<Vec<Duration>> {
    let mut remaining = Vec::new();
    while started.elapsed() < OBSERVATION_TIME {
        for (node, segment) in cluster.nodes.iter().zip(["cryo", "furnace", "vacuum"]) {
            let status = node.client.status().await?;
            let segment = status
                .segments
                .into_iter()
                .find(|candidate| candidate.name == segment && candidate.owner == node.name)
                .context("a segment is not at its home node")?;
            remaining.push(Duration::from_millis(
                segment
                    .lease_remaining_ms
                    .context("the owner has no lease")?,
            ));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(remaining)
}

fn report(results: &[RecordingResults; 2], arguments: &RecordingArgs, flush: Duration) -> String {
    let [without_recording, with_recording] = results;
    let cores = |results: &RecordingResults| results.cores.quantile(0.5).as_secs_f64();
    let mut text = format!(
        "{INTRO}\n- Machine: {}; one flush of 4 KiB takes {} us.\n- Labkeeper {}; {} alternating rounds, each with a new cluster. \
         The three nodes use {:.2} cores without recording, and {:.2} with it.\n\n| milliseconds | {ROW_HEADER}\n|---|--:|--:|--:|--:|--:|\n",
        host_info::describe(),
        flush.as_micros(),
        env!("CARGO_PKG_VERSION"),
        arguments.rounds,
        cores(without_recording),
        cores(with_recording),
    );
    for (name, select) in [
        (
            "commit latency of a setpoint",
            (|results| &results.commits) as fn(&RecordingResults) -> &Distribution,
        ),
        ("time remaining on an owner's lease", |results| {
            &results.leases
        }),
        (
            "owner killed, until its successor has written a setpoint and read it back",
            |results| &results.takeovers,
        ),
    ] {
        for (results, label) in [
            (without_recording, "without recording"),
            (with_recording, "with recording"),
        ] {
            // Writing into a String cannot fail.
            let _ = writeln!(text, "| {name}: {label} {}", select(results).row());
        }
    }
    text
}

const INTRO: &str = "\
## Effect of history recording on device control

Three nodes poll 20,000 values per second. First none of them is recorded. Then all are recorded, and 130,000 old, incompressible samples are imported
every second, so that each node continuously replicates, flushes and merges history. A slow lease renewal shows up as less time remaining on the lease.
Run with `labkeeper-bench recording`.
";
