//! Counts the allocations of one commit on three nodes, compared with an etcd put. A preloaded
//! library counts them, so the measured program needs no special build.

use super::{PERIOD, cost_per_request, row, start};
use crate::etcd::Etcd;
use crate::labkeeper::{self, COMMITTED_ONLY};
use crate::load;
use anyhow::{Context as _, ensure};
use labkeeper_tests::Setup;
use labkeeper_tests::repo::root;
use std::path::Path;

pub(super) async fn measure(dir: &Path) -> anyhow::Result<String> {
    let files = tempfile::tempdir_in(dir)?;
    let per_commit = of_commit(dir, files.path()).await?;
    let etcd = Etcd::start(files.path(), &[]).await?;
    let mut client = load::Client::Etcd(etcd.connect_to_leader(1).await?.remove(0));
    load::send_many(&client, load::TAGS).await?;
    let per_put = cost_per_request(
        async || etcd.metric_sum("go_memstats_mallocs_total").await,
        async |n| client.send(n).await,
    )
    .await?;
    Ok(row(
        "allocations for one commit",
        &format!("{per_commit:.0}"),
        &format!("{per_put:.0}, as for a put of etcd {}", etcd.version),
    ))
}

/// Returns Labkeeper's count. The library and its counters are stored in `files`.
async fn of_commit(dir: &Path, files: &Path) -> anyhow::Result<f64> {
    let library = files.join("count_allocations.so");
    let mut compiler = tokio::process::Command::new("cc");
    compiler
        .arg(root().join("benches/c/count_allocations.c"))
        .args(["-O2", "-shared", "-fPIC", "-o"])
        .arg(&library);
    ensure!(
        compiler.status().await.context("starting cc")?.success(),
        "count_allocations.c does not compile"
    );
    let setup = Setup::new(3, labkeeper::lab()?)
        .with_environment("LD_PRELOAD", &library.display().to_string())
        .with_environment("ALLOCATION_COUNTS", &files.display().to_string());
    let (mut cluster, leader) = start(setup, dir).await?;
    let nodes = labkeeper::process_ids(&mut cluster)?;
    let mut client = load::Client::Labkeeper(leader.commands(), COMMITTED_ONLY);
    load::send_many(&client, load::TAGS).await?;
    // The nodes archive the audit entries of these commands afterwards, which must not count as
    // idle work.
    tokio::time::sleep(PERIOD).await;
    let count = cost_per_request(
        async || read_counts(files, &nodes),
        async |n| client.send(n).await,
    )
    .await?;
    cluster.finish()?;
    ensure!(
        count >= nodes.len() as f64,
        "only {count:.1} allocations were counted: the program must use glibc's allocator"
    );
    Ok(count)
}

fn read_counts(files: &Path, processes: &[u32]) -> anyhow::Result<f64> {
    let mut sum = 0_u64;
    for process in processes {
        let bytes = std::fs::read(files.join(process.to_string()))
            .context("a node has not loaded count_allocations.so")?;
        sum += u64::from_ne_bytes(bytes.as_slice().try_into()?);
    }
    Ok(sum as f64)
}
