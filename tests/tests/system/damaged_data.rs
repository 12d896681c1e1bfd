//! Tests a single-node site that loses the end of its log, its keys or all its data. The node never
//! continues silently and never turns authentication off.

use crate::backups::{CRYO, expect_failure, wait_for_value};
use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::procedure::run_line;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Node};
use std::path::PathBuf;

/// Returns the path of the newest log file, its contents, and the offset at which its records end.
fn newest_log_file(node: &Node) -> anyhow::Result<(PathBuf, Vec<u8>, usize)> {
    let path = std::fs::read_dir(node.data_dir().join("entries"))?
        .flatten()
        .map(|entry| entry.path())
        .max()
        .context("a file")?;
    let bytes = std::fs::read(&path)?;
    let end = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .context("a record")?
        + 1;
    Ok((path, bytes, end))
}

async fn expect_start_failure(node: &mut Node, exit_code: i32, error: &str) -> anyhow::Result<()> {
    node.launch()?;
    let status = node.process()?.wait_for_exit(wait::SOON).await?;
    ensure!(
        status.code() == Some(exit_code) && node.process()?.log_tail(3).contains(error),
        "{status}: {}",
        node.log()
    );
    Ok(())
}

#[tokio::test]
async fn log_missing_a_revocation_is_rejected_until_recovered() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(1).await?;
    let token = cluster.create_token("scan", &["operator"]).await?;
    set_and_verify_each(&cluster.clients(), CRYO, 1..2).await?;
    let (_, _, before_revocation) = newest_log_file(&cluster.nodes[0])?;
    cluster
        .run_as_admin(&["token", "revoke", &token.id])
        .await?
        .with_code(0)?;
    cluster.nodes[0].kill9()?;
    let (path, mut bytes, _) = newest_log_file(&cluster.nodes[0])?;
    std::fs::write(&path, &bytes[..before_revocation])?;
    expect_start_failure(&mut cluster.nodes[0], 2, "log_truncated").await?;
    bytes[before_revocation..].fill(0);
    std::fs::write(&path, bytes)?;
    expect_start_failure(&mut cluster.nodes[0], 2, "log_truncated").await?;

    let recovered = run_line(
        &mut cluster,
        0,
        "labkeeper cluster recover --yes && systemctl start labkeeper",
    )
    .await?
    .with_code(0)?;
    ensure!(
        recovered.err.contains("repeat any later revocations"),
        "{recovered:?}"
    );
    ensure!(
        wait_for_value(&cluster.nodes[0].client, CRYO, 1)
            .await?
            .hold
            .is_some(),
        "the setpoint may be outdated, so it must be on hold"
    );
    cluster.finish()
}

#[tokio::test]
async fn torn_write_is_tolerated_but_lost_last_entry_is_not() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].kill9()?;
    // A power cut during a write leaves a partial record that was never acknowledged.
    let (path, mut bytes, end) = newest_log_file(&cluster.nodes[0])?;
    bytes[end + 20..end + 60].fill(0xa5);
    std::fs::write(&path, bytes)?;
    cluster.nodes[0].start().await?;
    set_and_verify_each(&cluster.clients(), CRYO, 1..2).await?;

    cluster.nodes[0].stop().await?;
    let (path, mut bytes, end) = newest_log_file(&cluster.nodes[0])?;
    bytes[end - 1] = 0;
    std::fs::write(&path, bytes)?;
    expect_start_failure(&mut cluster.nodes[0], 2, "log_truncated").await?;
    cluster.finish()
}

#[tokio::test]
async fn authentication_stays_on_after_losing_keys_or_data() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(1).await?;
    let data_dir = cluster.nodes[0].data_dir();
    set_and_verify_each(&cluster.clients(), CRYO, 1..2).await?;
    cluster.nodes[0].stop().await?;
    std::fs::remove_file(data_dir.join("keys/ring"))?;
    expect_start_failure(&mut cluster.nodes[0], 1, "LAB8112").await?;
    run_line(&mut cluster, 0, "labkeeper cluster recover --yes")
        .await?
        .expect_error("LAB4019")?;
    let recovered = run_line(
        &mut cluster,
        0,
        "labkeeper cluster recover --yes --accept-loss",
    )
    .await?
    .with_code(0)?;
    ensure!(
        recovered.err.contains("a new CA is created"),
        "{recovered:?}"
    );
    cluster.nodes[0].launch()?;
    cluster.use_credentials()?;
    set_and_verify_each(&cluster.clients(), CRYO, 2..3).await?;

    cluster.nodes[0].stop().await?;
    // Without the keys, only the node's own record shows that the site required authentication.
    for part in ["keys", "log"] {
        std::fs::remove_dir_all(data_dir.join(part))?;
    }
    expect_start_failure(&mut cluster.nodes[0], 1, "LAB1007").await?;
    cluster.nodes[0].client = cluster.nodes[0].client.without_token().without_tls();
    cluster.nodes[0].start().await?;
    for (init, text) in [
        ("init", "must be set up by its administrator"),
        ("init --closed", "requires its setup code"),
    ] {
        expect_failure(
            &mut cluster,
            0,
            &format!("LABKEEPER_CREDENTIALS=none labkeeper cluster {init}"),
            (1, text),
        )
        .await?;
    }
    cluster
        .run_on_admin_socket(0, &["cluster", "init", "--closed"])
        .await?
        .with_code(0)?;
    cluster.finish()
}
