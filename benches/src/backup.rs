//! Measures how a backup from the leader affects write latency. The same fixed-rate load runs
//! alternately without and with a backup.

use crate::load::Client;
use crate::{host_info, labkeeper};
use futures::future::try_join_all;
use labkeeper_machine::COMMANDS_MAX;
use labkeeper_tests::distribution::{Distribution, ROW_HEADER};
use labkeeper_tests::harness::cli;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// At 4,000 writes per second, this many clients never have to wait for their previous response, as
/// long as responses take less than 64 ms.
const CLIENTS: u32 = 256;
const RUN_DURATION: Duration = Duration::from_secs(5);

/// Arguments of the backup benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BackupArgs {
    /// Setpoints per second
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Number of runs with and without a backup; single runs vary by more than the target, so a
    /// median needs many
    #[arg(long, default_value_t = 11, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &BackupArgs) -> anyhow::Result<()> {
    let rate = arguments.rate;
    let machine = host_info::describe();
    let mut report = format!(
        "## A backup under load\n\nRun with `labkeeper-bench backup`. A site receives {rate} setpoints per second, in runs of {RUN_DURATION:?}. Latency counts from the \
         time at which a write was due.\n`labkeeper backup` fetches the backup from the leader and verifies it on the same machine. The target is at most \
         10 ms of added latency.\nA single node has as much spare capacity as on a lab's machine; three nodes nearly saturate two cores.\n\n\
         - Machine: {machine}.\n\n| nodes | milliseconds | {ROW_HEADER}\n|--:|---|--:|--:|--:|--:|--:|\n"
    );
    for nodes in [1, 3] {
        report += &rows(arguments, nodes).await?;
    }
    println!("{report}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        labkeeper_tests::doc_section::write_section(path, "backup", &report)
    })
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn rows(arguments: &BackupArgs, nodes: usize) -> anyhow::Result<String> {
    let BackupArgs { rate, rounds, .. } = *arguments;
    let cluster = labkeeper::start(&arguments.disk.canonicalize()?, nodes, false).await?;
    let connections = labkeeper::connect_to_leader(&cluster, 8).await?.into_iter();
    let connections: Vec<_> = connections
        .map(|client| Client::Labkeeper(client.commands(), labkeeper::COMMITTED_ONLY))
        .collect();
    let leader = cluster.nodes[cluster.leader().await?]
        .grpc
        .address()
        .to_string();
    let file = cluster.dir().join("site.lkb").display().to_string();
    eprintln!("filling the state");
    // Fill the command table first. Otherwise later runs would have more work than earlier ones.
    for _ in 0..(COMMANDS_MAX as u64).div_ceil(u64::from(rate) * RUN_DURATION.as_secs()) {
        run_fixed_rate(&connections, rate).await?;
    }
    let mut without_backup = Distribution::default();
    let mut during_backup = Distribution::default();
    let mut backup_times = Distribution::default();
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}");
        without_backup.add(run_fixed_rate(&connections, rate).await?);
        let started = Instant::now();
        let backup = async {
            cli::run(&leader, &["backup", &file])
                .await?
                .with_code(0)
                .map(|_| backup_times.add(started.elapsed()))
        };
        during_backup.add(tokio::try_join!(run_fixed_rate(&connections, rate), backup)?.0);
    }
    let backup_label = format!(
        "duration of the backup, {} MB",
        std::fs::metadata(&file)?.len() / 1_000_000
    );
    cluster.finish()?;
    let rows = [
        ("p99 latency of a run without a backup", without_backup),
        ("p99 latency of a run with a backup", during_backup),
        (&backup_label, backup_times),
    ];
    Ok(rows
        .map(|(name, times)| format!("| {nodes} | {name} {}\n", times.row()))
        .concat())
}

/// Sends writes at a fixed rate for one run. Returns their p99 latency, measured from the time at
/// which each write was due.
async fn run_fixed_rate(connections: &[Client], rate: u32) -> anyhow::Result<Duration> {
    let started = Instant::now();
    let interval = Duration::from_secs(1) / rate;
    let clients = (0..CLIENTS).zip(connections.iter().cycle().cloned()).map(
        |(first, mut client)| async move {
            let mut times = Vec::new();
            for n in (first..)
                .step_by(CLIENTS as usize)
                .take_while(|n| interval * *n < RUN_DURATION)
            {
                let due = started + interval * n;
                sleep_until(due).await;
                client.send(n.into()).await?;
                times.push(due.elapsed());
            }
            anyhow::Ok(times)
        },
    );
    let mut times = try_join_all(clients).await?.concat();
    times.sort_unstable();
    Ok(times[(times.len() - 1) * 99 / 100])
}
