//! Measures sites in which each node brings its own tags, and writes the manual's sizing table.

mod traffic;

use crate::counters::{mean, memory_mb, written_bytes};
use crate::{host_info, labkeeper, sensors};
use anyhow::ensure;
use labkeeper_tests::harness::lab::node_name;
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Cluster, Lab, Setup, doc_section};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use traffic::Traffic;

/// The measured numbers of nodes, in ascending order. Eleven nodes overload a host with two cores.
const NODES: [usize; 3] = [3, 5, 9];
const EXTRAPOLATED_NODES: usize = 30;
const TAGS_PER_NODE: usize = 1_000;
/// How long to wait for the start-up work to finish. It covers several rounds of the history's
/// replication.
const WARM_UP: Duration = Duration::from_secs(5);

const TABLE: &str = "\
| nodes | tags | readings/s of the site | leader, % of a core | other node, % of a core | resident MB | anonymous MB | sent, kB/s | written to disk, kB/s |
|---|--:|--:|--:|--:|--:|--:|--:|--:|
";

/// The columns of [`TABLE`] after the tags.
type Figures = [f64; 7];

/// Arguments of the sizing benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SizingArgs {
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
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
pub(crate) async fn run(arguments: &SizingArgs) -> anyhow::Result<()> {
    let version = labkeeper::version()?;
    let machine = host_info::describe();
    let mut report = format!(
        "Labkeeper {version}, with all nodes on {machine}; {} s per row.\n\n{TABLE}",
        arguments.seconds
    );
    print!("{report}");
    let mut add_row = |nodes: usize, source: &str, figures: Figures| {
        let cells = figures.map(|figure| {
            if figure < 20.0 {
                format!("{figure:.1}")
            } else {
                format!("{figure:.0}")
            }
        });
        let row = format!(
            "| {nodes}, {source} | {} | {} |\n",
            nodes * TAGS_PER_NODE,
            cells.join(" | ")
        );
        print!("{row}");
        report += &row;
    };
    let mut measured = Vec::new();
    for nodes in NODES {
        let mut cluster = labkeeper::start_site(
            Setup::new(nodes, lab(nodes)?).in_dir(arguments.disk.canonicalize()?),
        )
        .await?;
        cluster.wait_segments_at_home().await?;
        let figures = measure(&mut cluster, Duration::from_secs(arguments.seconds)).await?;
        cluster.finish()?;
        add_row(nodes, "measured", figures);
        measured.push((nodes, figures));
    }
    add_row(
        EXTRAPOLATED_NODES,
        "**extrapolated**",
        extrapolate(measured[0], measured[NODES.len() - 1]),
    );
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "sizing", &report)
    })
}

fn lab(nodes: usize) -> anyhow::Result<Lab> {
    let mut lab = Lab::empty().with_failback("1s");
    for n in 0..nodes {
        let area = format!("area-{n}");
        lab = sensors::add(
            lab.segment(&area, &node_name(n)),
            &[area.as_str()],
            TAGS_PER_NODE / sensors::TAGS_PER_DEVICE,
        )?;
    }
    Ok(lab)
}

async fn measure(cluster: &mut Cluster, duration: Duration) -> anyhow::Result<Figures> {
    sleep(WARM_UP).await;
    let mut nodes = labkeeper::process_ids(cluster)?;
    nodes.swap(0, cluster.leader().await?);
    let cpu_seconds = |process| anyhow::Ok(usage::cpu_time(process)?.as_secs_f64());
    let totals = || {
        anyhow::Ok([
            cpu_seconds(nodes[0])?,
            mean(&nodes[1..], cpu_seconds)?,
            mean(&nodes, written_bytes)?,
        ])
    };
    let status_before = cluster.nodes[0].client.status().await?;
    let traffic_before = Traffic::read(&nodes)?;
    let before = totals()?;
    let started = Instant::now();
    sleep(duration).await;
    let traffic = Traffic::read(&nodes)?;
    let after = totals()?;
    let seconds = started.elapsed().as_secs_f64();
    let status = cluster.nodes[0].client.status().await?;
    let same_owners = status
        .segments
        .iter()
        .zip(&status_before.segments)
        .all(|(a, b)| a.epoch == b.epoch);
    ensure!(
        same_owners && status.term == status_before.term,
        "an election or a takeover disturbed the measurement: use an idle host"
    );
    let [leader_cores, other_cores, written_per_s]: [f64; 3] =
        std::array::from_fn(|n| (after[n] - before[n]) / seconds);
    Ok([
        status
            .nodes
            .iter()
            .map(|node| node.samples_per_s)
            .sum::<f64>(),
        100.0 * leader_cores,
        100.0 * other_cores,
        mean(&nodes, |process| memory_mb(process, "VmRSS"))?,
        mean(&nodes, |process| memory_mb(process, "RssAnon"))?,
        traffic.bytes_since(&traffic_before) as f64 / nodes.len() as f64 / seconds / 1e3,
        written_per_s / 1e3,
    ])
}

/// Continues the straight line through two measurements. A figure that has fallen stays level,
/// because more nodes do not save work.
fn extrapolate(
    (few_nodes, small): (usize, Figures),
    (many_nodes, large): (usize, Figures),
) -> Figures {
    let steps = (EXTRAPOLATED_NODES - many_nodes) as f64 / (many_nodes - few_nodes) as f64;
    std::array::from_fn(|n| large[n] + steps * (large[n] - small[n]).max(0.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extrapolation_is_linear_and_never_falls() {
        assert_eq!(extrapolate((3, [16.0; 7]), (9, [28.0; 7])), [70.0; 7]);
        assert_eq!(extrapolate((3, [6.0; 7]), (9, [5.0; 7])), [5.0; 7]);
    }

    #[test]
    fn each_node_brings_its_own_tags() {
        for nodes in NODES {
            assert_eq!(
                lab(nodes).unwrap().site_toml().matches("\ntags.").count(),
                nodes * TAGS_PER_NODE
            );
        }
    }
}
