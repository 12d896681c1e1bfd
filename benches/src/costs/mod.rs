//! Measures the costs that a rate does not show: log entries, stalls, the lag of copies, CPU time,
//! allocations and memory. The jobs use only the public API of version 0.3, so they can also
//! measure that version. `docs/reference/benchmarks.md` describes each job.

mod allocations;
mod distant;
mod lag;
mod memory;
mod requests;
mod snapshot;
mod stalls;

use crate::{counters, host_info, labkeeper, load};
use anyhow::ensure;
use clap::ValueEnum as _;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Setup, doc_section};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The duration of a warm-up, of an idle period and of a load. It holds whole poll intervals, and
/// 300 ticks of the CPU clock.
const PERIOD: Duration = Duration::from_secs(3);

/// Arguments of the cost benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CostsArgs {
    /// Run only these jobs
    #[arg(long, value_enum, value_delimiter = ',', conflicts_with = "write")]
    only: Vec<Job>,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Job {
    Entries,
    Stalls,
    Lag,
    Ramps,
    Reads,
    Allocations,
    Memory,
    Commands,
    Snapshot,
}

impl Job {
    /// Returns the job's rows of the table.
    async fn run(self, dir: &Path) -> anyhow::Result<String> {
        match self {
            Self::Entries => requests::entries(dir).await,
            Self::Stalls => stalls::measure(dir).await,
            Self::Lag => lag::measure(dir).await,
            Self::Ramps => requests::beside_ramps(dir).await,
            Self::Reads => requests::named_reads(dir).await,
            Self::Allocations => allocations::measure(dir).await,
            Self::Memory => memory::of_tags(dir).await,
            Self::Commands => memory::of_commands(dir).await,
            Self::Snapshot => snapshot::measure(dir).await,
        }
    }
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
///
/// # Errors
/// Fails if a job fails. The other jobs still run, but no file is written.
#[expect(
    clippy::print_stdout,
    reason = "a program that prints a report, row by row"
)]
pub(crate) async fn run(arguments: &CostsArgs) -> anyhow::Result<()> {
    let dir = arguments.disk.canonicalize()?;
    let version = labkeeper::version()?;
    let machine = host_info::describe();
    let mut report = format!(
        "Labkeeper {version}, on {machine}.\n\n| measurement | result | target |\n|---|---|---|\n"
    );
    print!("{report}");
    let jobs = if arguments.only.is_empty() {
        Job::value_variants()
    } else {
        arguments.only.as_slice()
    };
    let mut failures = Vec::new();
    for job in jobs {
        match job.run(&dir).await {
            Ok(rows) => {
                print!("{rows}");
                report += &rows;
            }
            Err(error) => failures.push(format!("{job:?}: {error:#}")),
        }
    }
    ensure!(
        failures.is_empty(),
        "these jobs failed:\n{}",
        failures.join("\n")
    );
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "costs", &report)
    })
}

fn row(measurement: &str, result: &str, target: &str) -> String {
    format!("| {measurement} | {result} | {target} |\n")
}

/// Starts a cluster whose lab extends [`labkeeper::lab`], and waits until its start-up work is
/// done. Also returns a client of the leader.
async fn start(setup: Setup, dir: &Path) -> anyhow::Result<(Cluster, Client)> {
    let cluster =
        labkeeper::start_site(setup.reaching_only("driven").in_dir(dir.to_path_buf())).await?;
    let leader = cluster.nodes[cluster.leader().await?].client.clone();
    wait_for_control(&leader).await?;
    sleep(PERIOD).await;
    Ok((cluster, leader))
}

async fn wait_for_control(client: &Client) -> anyhow::Result<()> {
    wait::until("a verified setpoint", wait::SOON, || async {
        load::Client::LabkeeperVerified(client.commands())
            .send(0)
            .await
    })
    .await
}

/// Returns a node's metric, which must have no labels.
async fn metric(client: &Client, name: &str) -> anyhow::Result<f64> {
    counters::find(&client.get("/metrics").await?.1, name)
}

/// Sends numbered requests one at a time. Returns the increase of `counter` for each request,
/// without the increase of an idle system.
async fn cost_per_request(
    counter: impl AsyncFn() -> anyhow::Result<f64>,
    mut request: impl AsyncFnMut(u64) -> anyhow::Result<()>,
) -> anyhow::Result<f64> {
    let at_start = counter().await?;
    let idle_since = Instant::now();
    sleep(PERIOD).await;
    let after_idle = counter().await?;
    let busy_since = Instant::now();
    let idle_per_s = (after_idle - at_start) / (busy_since - idle_since).as_secs_f64();
    let mut requests = 0_u64;
    while busy_since.elapsed() < PERIOD {
        requests += 1;
        request(requests).await?;
    }
    let increase = counter().await? - after_idle;
    Ok((increase - idle_per_s * busy_since.elapsed().as_secs_f64()) / requests as f64)
}
