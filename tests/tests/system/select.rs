//! Tests select-before-operate on a real cluster. Every command needs its own selection, and a
//! selection does not survive a leader change.

use anyhow::Context as _;
use labkeeper_tests::harness::cluster::Cluster;
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::{cli, wait};
use serde_json::json;

const TAG: &str = "cryo/bank-cryo/gain";

#[tokio::test]
async fn command_needs_a_selection_which_ends_with_the_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        tag(site, "bank-cryo", "gain")?.select_ms = Some(60_000);
        Ok(())
    })
    .await?;
    cluster.wait_settled().await?;
    let endpoints = cluster.endpoints();
    let unselected = cli::run(&endpoints, &["set", TAG, "3"])
        .await?
        .with_code(1)?;
    assert!(
        unselected.err.starts_with("LAB3027") && unselected.err.contains("--select"),
        "{}",
        unselected.err
    );
    let unconfirmed = cli::run(&endpoints, &["set", TAG, "3", "--select"])
        .await?
        .with_code(2)?;
    assert!(unconfirmed.err.contains("--yes"), "{}", unconfirmed.err);
    let set = cli::run(
        &endpoints,
        &[
            "set", TAG, "3", "--select", "--yes", "--wait", "verified", "--json",
        ],
    )
    .await?
    .with_code(0)?;
    assert_eq!(set.json()?["state"], json!("verified"));
    assert!(set.err.contains("about to write 3"), "{}", set.err);

    let id = select(&endpoints, "4", "ann").await?;
    let other = cli::run(&endpoints, &["select", TAG, "5", "--as", "bob"])
        .await?
        .with_code(1)?;
    assert!(
        other.err.starts_with("LAB3029") && other.err.contains("by ann"),
        "{}",
        other.err
    );
    let mismatch = cli::run(&endpoints, &["set", TAG, "4.5", "--as", "ann", "--id", &id])
        .await?
        .with_code(1)?;
    assert!(mismatch.err.starts_with("LAB3030"), "{}", mismatch.err);
    let id = select(&endpoints, "4", "ann").await?;
    cli::run(&endpoints, &["select", TAG, "--drop", &id, "--as", "ann"])
        .await?
        .with_code(0)?;
    check_over_http(&cluster).await?;

    let id = select(&endpoints, "4", "ann").await?;
    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    let stale = wait::until("a response from the new leader", wait::SOON, || async {
        let output = cli::run(&endpoints, &["set", TAG, "4", "--as", "ann", "--id", &id]).await?;
        anyhow::ensure!(
            output.code != 0 && !output.err.starts_with("LAB40"),
            "{output:?}"
        );
        Ok(output)
    })
    .await?;
    assert!(
        stale.err.starts_with("LAB3028") && stale.err.contains("the leader has changed"),
        "{}",
        stale.err
    );
    let id = select(&endpoints, "4", "bob").await?;
    cli::run(
        &endpoints,
        &[
            "set",
            TAG,
            "4",
            "--as",
            "bob",
            "--id",
            &id,
            "--wait",
            "committed",
        ],
    )
    .await?
    .with_code(0)?;
    cluster.finish()
}

/// Selects a value, and returns the id that the following command must use.
async fn select(endpoints: &str, value: &str, actor: &str) -> anyhow::Result<String> {
    let selection = cli::run(endpoints, &["select", TAG, value, "--as", actor, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    Ok(selection["id"].as_str().context("an id")?.to_owned())
}

/// Checks select-before-operate over HTTP, selecting on one node and operating on another.
async fn check_over_http(cluster: &Cluster) -> anyhow::Result<()> {
    let body = json!({ "id": uuid::Uuid::now_v7().to_string(), "tag": TAG, "value": { "number": 6.0 }, "actor": "page", "client": "tab" });
    let (status, response) = cluster.nodes[0]
        .client
        .post("/api/v1/commands/select", &body)
        .await?;
    assert!(
        status == 200 && response.contains("untilUnixMs"),
        "{status} {response}"
    );
    let command = json!({ "id": body["id"], "tag": TAG, "value": body["value"], "actor": "page" });
    let (status, response) = cluster.nodes[1]
        .client
        .post("/api/v1/commands", &command)
        .await?;
    assert!(
        status == 200 && !response.contains("REJECTED"),
        "{status} {response}"
    );
    let (status, response) = cluster.nodes[2]
        .client
        .post(
            "/api/v1/commands/steer",
            &json!({ "tag": TAG, "how": "RAMP_STEER_HOLD" }),
        )
        .await?;
    assert!(
        status == 409 && response.contains("LAB3026"),
        "{status} {response}"
    );
    Ok(())
}
