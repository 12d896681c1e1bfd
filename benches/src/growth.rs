//! Measures how a node's resource usage scales with the number of devices.

use crate::counters::{mean, memory_mb, written_bytes};
use crate::failover::{Fault, fail_owner};
use crate::sensors::{self, TAGS_PER_DEVICE};
use crate::{host_info, labkeeper};
use anyhow::ensure;
use labkeeper_tests::harness::{usage, wait};
use labkeeper_tests::{Cluster, Lab, Setup, doc_section};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The three register banks of the standard lab count as this many devices, because they have the
/// same number of tags.
const BANKS: usize = 6;
/// How long to wait for the start-up work to finish after the site configuration is applied.
const WARM_UP: Duration = Duration::from_secs(3);
/// How long a site may take to start, or to recover from a takeover. A bus whose polls were late
/// polls more slowly for 20 polls or more.
const RECOVERY_MAX: Duration = Duration::from_secs(300);
/// The pause between two reads of all tags. Reading 100,000 tags takes a core for a fraction of a
/// second. Without a pause, the reads would delay the polls that they wait for.
const READ_ALL_PAUSE: Duration = Duration::from_secs(5);

/// Arguments of the scaling benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct GrowthArgs {
    /// Numbers of devices, each measured with three nodes
    #[arg(long, value_delimiter = ',', default_value = "100,1000,10000")]
    devices: Vec<usize>,
    /// Duration of each measurement, in seconds; with the default, three segments that share a
    /// thousand or more devices each write a history file
    #[arg(long, default_value_t = 100)]
    seconds: u64,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    reason = "a program that prints a report, row by row"
)]
pub(crate) async fn run(arguments: &GrowthArgs) -> anyhow::Result<()> {
    let version = labkeeper::version()?;
    let machine = host_info::describe();
    let mut report = format!(
        "{INTRO}\n- Machine: {machine}.\n- Labkeeper {version}; {} s per measurement.\n\n{TABLE}",
        arguments.seconds
    );
    print!("{report}");
    for &devices in &arguments.devices {
        let lab = sensors::add(
            Lab::standard()?.with_failback("1s"),
            &["cryo", "furnace", "vacuum"],
            devices.saturating_sub(BANKS),
        )?;
        let mut cluster =
            labkeeper::start_site(Setup::new(3, lab).in_dir(arguments.disk.canonicalize()?))
                .await?;
        wait_until_polled(&cluster).await?;
        let row = format!(
            "| {devices} | {} | {} |\n",
            devices * TAGS_PER_DEVICE,
            measure(&mut cluster, Duration::from_secs(arguments.seconds)).await?
        );
        cluster.finish()?;
        print!("{row}");
        report += &row;
    }
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "growth", &report)
    })
}

async fn measure(cluster: &mut Cluster, duration: Duration) -> anyhow::Result<String> {
    sleep(WARM_UP).await;
    let nodes = labkeeper::process_ids(cluster)?;
    let cpu_seconds = || {
        mean(
            &nodes,
            |process| Ok(usage::cpu_time(process)?.as_secs_f64()),
        )
    };
    let written = || mean(&nodes, written_bytes);
    let started = Instant::now();
    let cpu_before = cpu_seconds()?;
    let written_before = written()?;
    sleep(duration).await;
    let [cores, bytes_per_s] = [cpu_seconds()? - cpu_before, written()? - written_before]
        .map(|delta| delta / started.elapsed().as_secs_f64());
    let resident = mean(&nodes, |process| memory_mb(process, "VmRSS"))?;
    let anonymous = mean(&nodes, |process| memory_mb(process, "RssAnon"))?;
    let readings_per_s: f64 = cluster.nodes[0]
        .client
        .status()
        .await?
        .nodes
        .iter()
        .map(|node| node.samples_per_s)
        .sum();
    wait_until_good(cluster).await?;
    let (owner, takeover) = fail_owner(cluster, Fault::Kill, 0, false).await?;
    cluster.nodes[owner].start().await?;
    wait_until_polled(cluster).await?;
    wait_until_good(cluster).await?;
    let takeover = takeover.as_secs_f64();
    Ok(format!(
        "{readings_per_s:.0} | {cores:.3} | {resident:.0} | {anonymous:.0} | {:.1} | {takeover:.2}",
        bytes_per_s / 1e3
    ))
}

/// Waits until every segment is at its home node, and all of its devices respond. It reads no tags.
async fn wait_until_polled(cluster: &Cluster) -> anyhow::Result<()> {
    wait::until(
        "every device to respond to its home node",
        RECOVERY_MAX,
        || async {
            let segments = cluster.nodes[cluster.leader().await?]
                .client
                .status()
                .await?
                .segments;
            ensure!(!segments.is_empty(), "the site has no segments");
            for segment in segments {
                ensure!(
                    segment.owner == segment.home && segment.devices_online == segment.devices,
                    "{segment:?}"
                );
            }
            Ok(())
        },
    )
    .await
}

/// Waits until every tag is good on every node.
async fn wait_until_good(cluster: &Cluster) -> anyhow::Result<()> {
    wait::until("every tag to be good", RECOVERY_MAX, || async {
        let settled = cluster.ensure_settled().await;
        if settled.is_err() {
            sleep(READ_ALL_PAUSE).await;
        }
        settled
    })
    .await
}

const INTRO: &str = "\
## Scaling with devices and nodes

Three nodes share the devices. Each tag has its own description, so no two devices are alike.
Each Modbus device has ten tags and is polled once a second, with twenty devices behind each gateway. Every value changes at every poll, and every node
records all of them. Three more devices are polled ten times a second. Results are per node, averaged over all nodes. Disk writes include the Raft log,
the history's journal and files, and the daily backup. The takeover time is measured once, from `kill -9` of an owner until its successor has written a
setpoint and read it back. The measurement starts once every device responds, and no client reads tags during it. Before the takeover, and
after the owner has returned, every tag must become good on every node. The target for 100,000 tags is 400 MB resident. Run with `labkeeper-bench growth`.
";

const TABLE: &str = "\
| devices | tags | readings/s of the site | cores | resident MB | anonymous MB | written to disk, kB/s | takeover, s |
|--:|--:|--:|--:|--:|--:|--:|--:|
";
