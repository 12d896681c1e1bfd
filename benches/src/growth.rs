//! Measures how a node's resource usage scales with the numbers of devices and nodes.

use crate::failover::{Fault, measure_owner_loss};
use crate::host_info;
use labkeeper_tests::harness::lab::node_name;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::{cli, usage};
use labkeeper_tests::{Cluster, Lab, Setup, doc_section};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const TAGS_PER_DEVICE: usize = 10;
/// The number of devices that share one address.
const DEVICES_PER_GATEWAY: usize = 20;
/// The three register banks of the standard lab count as this many devices, because they have the same number of tags.
const BANKS: usize = 6;
/// How long to wait for the start-up work to finish after the site configuration is applied.
const WARM_UP: Duration = Duration::from_secs(3);

/// Arguments of the scaling benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct GrowthArgs {
    /// Numbers of devices, each measured with three nodes
    #[arg(long, value_delimiter = ',', default_value = "100,1000,10000")]
    devices: Vec<usize>,
    /// Additional numbers of nodes, each measured with a thousand devices
    #[arg(long, value_delimiter = ',', default_value = "5,7")]
    nodes: Vec<usize>,
    /// Duration of each measurement, in seconds; with the default, three segments that share a thousand or more devices each write a
    /// history file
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
///
/// # Errors
/// Fails if a cluster does not start or a takeover fails.
#[expect(clippy::print_stdout, reason = "a program that prints a report, row by row")]
pub(crate) async fn run(arguments: &GrowthArgs) -> anyhow::Result<()> {
    let mut report = format!("{INTRO}\n- Machine: {}; {} s per measurement.\n\n{TABLE}", host_info::describe(), arguments.seconds);
    print!("{report}");
    let sizes = arguments.devices.iter().map(|devices| (*devices, 3)).chain(arguments.nodes.iter().map(|nodes| (1_000, *nodes)));
    for (devices, nodes) in sizes {
        let mut cluster =
            Setup::new(nodes, lab(devices, nodes)?).with_default_lease().in_dir(arguments.disk.canonicalize()?).uninitialised().await?;
        cluster.initialize().await?;
        let apply = ["site", "apply", &cluster.site_file().display().to_string(), "--yes", "--timeout", "18s"];
        cli::run(&cluster.endpoints(), &apply).await?.with_code(0)?;
        cluster.wait_segments_at_home().await?;
        let row = format!(
            "| {devices} | {} | {nodes} | {} |\n",
            devices * TAGS_PER_DEVICE,
            measure(&mut cluster, Duration::from_secs(arguments.seconds)).await?
        );
        cluster.finish()?;
        print!("{row}");
        report += &row;
    }
    arguments.write.as_ref().map_or(Ok(()), |path| doc_section::write_section(path, "growth", &report))
}

/// Returns a lab with one segment per node, and the gateways assigned to the segments round-robin.
fn lab(devices: usize, nodes: usize) -> anyhow::Result<Lab> {
    let segment = |n: usize| ["cryo", "furnace", "vacuum"].get(n).map_or_else(|| format!("hall-{n}"), |name| (*name).to_owned());
    let mut lab = (3..nodes).fold(Lab::standard()?.with_failback("1s"), |lab, n| lab.segment(&segment(n), &node_name(n)));
    let tags: String =
        (0..TAGS_PER_DEVICE).map(|n| format!("tags.n{n} = {{ register = \"input:{}\", type = \"u32\" }}\n", 2 * n)).collect();
    for (gateway, gateway_devices) in (BANKS..devices).collect::<Vec<_>>().chunks(DEVICES_PER_GATEWAY).enumerate() {
        let port = Port::reserve()?;
        let mut text = String::new();
        for (unit, device) in (1..).zip(gateway_devices) {
            write!(text, "\n[devices.clock-{device}]\nsegment = \"{}\"\naddress = \"{}\"\n", segment(gateway % nodes), port.address())?;
            write!(text, "driver = \"modbus-tcp\"\nunit_id = {unit}\npoll = \"1s\"\ntimeout = \"500ms\"\nsimulate = \"clock\"\n{tags}")?;
        }
        lab = lab.text(&text).port(port);
    }
    Ok(lab)
}

async fn measure(cluster: &mut Cluster, duration: Duration) -> anyhow::Result<String> {
    sleep(WARM_UP).await;
    let nodes = cluster.nodes.iter_mut().map(|node| Ok(node.process()?.id())).collect::<anyhow::Result<Vec<_>>>()?;
    let mean = |metric: fn(u32) -> anyhow::Result<f64>| {
        anyhow::Ok(nodes.iter().copied().map(metric).sum::<anyhow::Result<f64>>()? / nodes.len() as f64)
    };
    let cpu_seconds = || mean(|process| Ok(usage::cpu_time(process)?.as_secs_f64()));
    let written = || mean(written_bytes);
    let started = Instant::now();
    let cpu_before = cpu_seconds()?;
    let written_before = written()?;
    sleep(duration).await;
    let [cores, bytes_per_s] =
        [cpu_seconds()? - cpu_before, written()? - written_before].map(|delta| delta / started.elapsed().as_secs_f64());
    let memory = mean(|process| Ok(usage::resident_bytes(process)? as f64))?;
    let readings_per_s: f64 = cluster.nodes[0].client.status().await?.nodes.iter().map(|node| node.samples_per_s).sum();
    let takeover = measure_owner_loss(cluster, Fault::Kill, 0, false).await?.as_secs_f64();
    Ok(format!("{readings_per_s:.0} | {cores:.3} | {:.0} | {:.1} | {takeover:.2}", memory / 1e6, bytes_per_s / 1e3))
}

/// Returns the number of bytes that a process has written to disk. File sizes would not show this, because journals are preallocated.
fn written_bytes(process: u32) -> anyhow::Result<f64> {
    let counts = std::fs::read_to_string(format!("/proc/{process}/io"))?;
    Ok(counts.lines().find_map(|line| line.strip_prefix("write_bytes: ")).unwrap_or_default().parse()?)
}

const INTRO: &str = "\
## Scaling with devices and nodes

Each Modbus device has ten tags and is polled once a second, with twenty devices behind each gateway. Every value changes at every poll, and every node
records all of them. Three more devices are polled ten times a second. Results are per node, averaged over all nodes. Disk writes include the Raft log,
the history's journal and files, and the daily backup. The takeover time is measured once, from `kill -9` of an owner until its successor has written a
setpoint and read it back. Run with `labkeeper-bench growth`.
";

const TABLE: &str = "\
| devices | tags | nodes | readings/s of the site | cores | memory, MB | written to disk, kB/s | takeover, s |
|--:|--:|--:|--:|--:|--:|--:|--:|
";
