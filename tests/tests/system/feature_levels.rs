//! Tests raising the site's feature level after an upgrade. While a node of the old version
//! remains, the raise is refused and the error names that node. After the raise, the old binary
//! refuses the new data and does not change it.

use anyhow::ensure;
use labkeeper_tests::harness::auth::ADMIN;
use labkeeper_tests::harness::released::{NEWEST_LEVEL, Release, V0_1, V0_2, V0_3, V0_4, V0_5};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Setup};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const TAG: &str = "cryo/bank-cryo/gain";

#[tokio::test]
async fn level_raise_waits_for_0_1_0_nodes_and_locks_that_version_out() -> anyhow::Result<()> {
    upgrade_and_raise(V0_1, Setup::new(3, Lab::standard()?)).await
}

#[tokio::test]
async fn level_raise_waits_for_0_2_0_nodes_and_locks_that_version_out() -> anyhow::Result<()> {
    upgrade_and_raise(V0_2, Setup::new(3, Lab::standard()?).with_auth()).await
}

#[tokio::test]
async fn level_raise_waits_for_0_3_0_nodes_and_locks_that_version_out() -> anyhow::Result<()> {
    upgrade_and_raise(V0_3, Setup::new(3, Lab::standard()?).with_auth()).await
}

#[tokio::test]
async fn level_raise_waits_for_0_4_0_nodes_and_locks_that_version_out() -> anyhow::Result<()> {
    upgrade_and_raise(V0_4, Setup::new(3, Lab::standard()?).with_auth()).await
}

#[tokio::test]
async fn level_raise_waits_for_0_5_0_nodes_and_locks_that_version_out() -> anyhow::Result<()> {
    upgrade_and_raise(V0_5, Setup::new(3, Lab::standard()?).with_auth()).await
}

async fn upgrade(cluster: &mut Cluster, at: usize) -> anyhow::Result<()> {
    cluster.nodes[at].stop().await?;
    cluster.nodes[at].set_program(None);
    cluster.nodes[at].start().await?;
    cluster.wait_settled().await
}

/// Returns the CRC-32 of each file below a folder.
fn checksums(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, u32>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(checksums(&path)?);
        } else if path.is_file() {
            found.insert(path.clone(), crc32fast::hash(&std::fs::read(path)?));
        }
    }
    Ok(found)
}

async fn upgrade_and_raise(release: Release, setup: Setup) -> anyhow::Result<()> {
    let Some(old) = release.program() else {
        return Ok(());
    };
    let mut cluster = setup.with_program(&old).start().await?;
    upgrade(&mut cluster, 0).await?;
    upgrade(&mut cluster, 1).await?;
    let program = cluster.cli_for(ADMIN)?;
    let endpoint = cluster.nodes[0].grpc.address().to_string();
    let run = async |args: &[&str]| program.run(&endpoint, args).await;
    // The mixed cluster works under a leader of either version, and neither leader allows a raise.
    for (leader, value, cause) in [
        (2, "10.5", "runs an older version"),
        (0, "11.5", cluster.nodes[2].name.as_str()),
    ] {
        run(&["cluster", "transfer", &cluster.nodes[leader].name])
            .await?
            .with_code(0)?;
        cluster.wait_settled().await?;
        run(&["set", TAG, value, "--wait", "verified"])
            .await?
            .with_code(0)?;
        if release.level >= 3 {
            run(&["note", value]).await?.with_code(0)?;
            run(&["preset", "save", "mixed", TAG]).await?.with_code(0)?;
            run(&["preset", "restore", "mixed", "--all", "--yes"])
                .await?
                .with_code(0)?;
        }
        run(&["cluster", "level", "raise"])
            .await?
            .with_code(1)?
            .expect_error("LAB4016")?
            .expect_error(cause)?;
    }
    let shown = run(&["cluster", "level", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    ensure!(
        shown["level"] == json!(release.level)
            && shown["nodes"][2]["level"] == json!(release.level),
        "{shown}"
    );

    upgrade(&mut cluster, 2).await?;
    let raised = run(&["cluster", "level", "raise", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    ensure!(raised["level"] == json!(NEWEST_LEVEL), "{raised}");
    run(&["set", TAG, "12.5", "--wait", "verified"])
        .await?
        .with_code(0)?;

    // An administrator reinstalls the old binary.
    let node = &mut cluster.nodes[1];
    node.stop().await?;
    let before = checksums(&node.data_dir())?;
    node.set_program(Some(&old));
    for _ in 0..2 {
        node.launch()?;
        let status = node.process()?.wait_for_exit(wait::SOON).await?;
        ensure!(
            !status.success(),
            "the old binary ran on data that it cannot read"
        );
    }
    ensure!(
        node.log().contains("LAB1006") && !node.log().contains("LAB1007"),
        "{}",
        node.log()
    );
    assert_eq!(
        checksums(&node.data_dir())?,
        before,
        "the old binary changed the data"
    );
    node.set_program(None);
    node.start().await?;
    cluster.wait_settled().await?;
    // Version 0.1 keeps its log in sled. From level 2 on, the next start moves the entries into a
    // journal.
    ensure!(
        cluster.nodes[1].data_dir().join("entries").is_dir(),
        "the log has no journal"
    );
    cluster.finish()
}
