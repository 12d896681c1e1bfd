//! Measures the memory that tags and stored commands take on one node.

use super::{PERIOD, metric, row, start};
use crate::counters::memory_mb;
use crate::{labkeeper, load, sensors};
use anyhow::ensure;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Lab, Setup};
use std::path::Path;
use tokio::time::sleep;

/// The number of polls before the measurement. Every table and buffer has then been used several
/// times.
const POLLS: usize = 10;
/// This is a fifth more than the command table holds.
const SETPOINTS: u64 = 120_000;

pub(super) async fn of_tags(dir: &Path) -> anyhow::Result<String> {
    let mut rows = String::new();
    for (tags, target) in [(1_000_usize, "20 MB"), (30_000, "105 MB")] {
        let lab = sensors::add(
            Lab::empty().segment("hall", "lab-a"),
            &["hall"],
            tags / sensors::TAGS_PER_DEVICE,
        )?;
        let mut cluster =
            labkeeper::start_site(Setup::new(1, lab).in_dir(dir.to_path_buf())).await?;
        let node = cluster.nodes[0].process()?.id();
        wait::until("the devices to be polled", 3 * wait::SOON, || async {
            let readings = metric(&cluster.nodes[0].client, "labkeeper_samples_total").await?;
            ensure!(readings >= (POLLS * tags) as f64, "{readings} readings");
            Ok(())
        })
        .await?;
        let result = format!(
            "{:.0} MB, of {:.0} MB resident",
            memory_mb(node, "RssAnon")?,
            memory_mb(node, "VmRSS")?
        );
        // This checks that every tag is good. It comes last, because its large response takes
        // memory.
        cluster.wait_settled().await?;
        cluster.finish()?;
        rows += &row(
            &format!("anonymous memory with {tags} tags"),
            &result,
            target,
        );
    }
    Ok(rows)
}

pub(super) async fn of_commands(dir: &Path) -> anyhow::Result<String> {
    let (mut cluster, client) = start(Setup::new(1, labkeeper::lab()?), dir).await?;
    let node = cluster.nodes[0].process()?.id();
    let before = memory_mb(node, "VmRSS")?;
    load::send_many(
        &load::Client::Labkeeper(client.commands(), labkeeper::COMMITTED_ONLY),
        SETPOINTS,
    )
    .await?;
    sleep(PERIOD).await;
    let after = memory_mb(node, "VmRSS")?;
    cluster.finish()?;
    let result = format!("{:.0} MB (from {before:.0} to {after:.0})", after - before);
    Ok(row(
        &format!("growth of the resident memory after {SETPOINTS} setpoints"),
        &result,
        "45 MB",
    ))
}
