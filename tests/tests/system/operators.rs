//! Tests operator tasks other than setpoints: inspecting and controlling any node's supervision
//! tree, confirming a hold after a takeover, and draining.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab};
use serde_json::{Value, json};

/// A dangerous tag on a device without fencing, which cannot detect a late write from a former
/// owner.
const SHUTTER: &str = "vacuum/bank-vacuum/shutter";

fn lab() -> anyhow::Result<Lab> {
    let shutter = "\n[devices.bank-vacuum.tags.shutter]\nregister = \"coil:7\"\ntype = \"bool\"\naccess = \"rw\"\ndangerous = true\n";
    Ok(Lab::standard()?.text(shutter))
}

#[tokio::test]
async fn operators_can_inspect_nodes_control_tasks_confirm_and_drain() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, lab()?).await?;
    check_remote_tree_control(&cluster).await?;
    let owner = owner_of(&cluster, "vacuum").await?;
    let owner_index = cluster
        .nodes
        .iter()
        .position(|node| node.name == owner)
        .context("an owner")?;
    cluster.nodes[owner_index].kill9()?;
    check_hold_needs_confirmation(&cluster).await?;
    check_last_eligible_node_cannot_be_drained(&cluster, &owner).await?;
    cluster.finish()
}

async fn check_remote_tree_control(cluster: &Cluster) -> anyhow::Result<()> {
    let owner = owner_of(cluster, "vacuum").await?;
    let endpoint = cluster
        .nodes
        .iter()
        .find(|node| node.name != owner)
        .context("another node")?
        .grpc
        .address()
        .to_string();
    let tree = cli::run(&endpoint, &["tree", &owner, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(tree["node"], json!(owner));
    let prefix = "node/ownership/segments/vacuum/127.0.0.1:";
    let bus = paths(&tree)
        .into_iter()
        .find(|path| path.starts_with(prefix))
        .with_context(|| format!("a bus in {tree:#}"))?;
    let target = format!("{owner}/{}", bus.trim_start_matches("node/"));

    cli::run(
        &endpoint,
        &["tree", "quarantine", &target, "--reason", "smells"],
    )
    .await?
    .with_code(0)?;
    wait_for_quality(&endpoint, "bad:quarantined").await?;
    wait::until("the history to show the quarantine", wait::SOON, || async {
        let csv = cli::run(&endpoint, &["history", "vacuum/bank-vacuum/level", "--csv"])
            .await?
            .with_code(0)?
            .out;
        ensure!(csv.trim_end().ends_with("bad:quarantined"), "{csv}");
        Ok(())
    })
    .await?;
    let status = cli::run(&endpoint, &["cluster", "status", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let quarantined = &segment(&status, "vacuum")?["quarantined"][0];
    assert_eq!(quarantined["device"], json!("bank-vacuum"));
    assert!(
        quarantined["reason"]
            .as_str()
            .is_some_and(|reason| reason.ends_with("smells")),
        "{quarantined}"
    );
    cli::run(&endpoint, &["tree", "release", &target])
        .await?
        .with_code(0)?;
    wait_for_quality(&endpoint, "good").await?;

    cli::run(&endpoint, &["tree", "restart", &target])
        .await?
        .with_code(0)?;
    // The command returns when the restart has begun.
    wait::until("the bus to restart", wait::SOON, || async {
        let tree = cli::run(&endpoint, &["tree", &owner, "--json"])
            .await?
            .with_code(0)?
            .json()?;
        let child = tree["children"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|child| child["path"] == json!(bus))
            .context("the bus")?;
        ensure!(
            child["restarts"] == json!(2),
            "released once, restarted once: {child:#}"
        );
        Ok(())
    })
    .await?;
    wait_for_quality(&endpoint, "good").await?;

    let unknown_task = format!("{owner}/nothing");
    for (args, code) in [
        (["tree", "restart", &unknown_task], "LAB5006"),
        (["tree", "release", &target], "LAB3019"),
    ] {
        let output = cli::run(&endpoint, &args).await?.with_code(1)?;
        assert!(output.err.starts_with(code), "{args:?}: {}", output.err);
    }
    let unknown_node = cli::run(&endpoint, &["tree", "lab-x"])
        .await?
        .with_code(1)?;
    assert!(
        unknown_node.err.starts_with("LAB4005"),
        "{}",
        unknown_node.err
    );
    Ok(())
}

async fn check_hold_needs_confirmation(cluster: &Cluster) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    wait::until("the tag to be held", wait::SOON, || async {
        let reading = cli::run(&endpoints, &["get", SHUTTER, "--json"])
            .await?
            .with_code(0)?
            .json()?;
        ensure!(
            reading["hold"]["reason"] == json!("dangerous"),
            "{reading:#}"
        );
        Ok(())
    })
    .await?;
    let refused = cli::run(&endpoints, &["set", SHUTTER, "true"])
        .await?
        .with_code(1)?;
    assert!(
        refused.err.starts_with("LAB3020") && refused.err.contains("cluster confirm"),
        "{}",
        refused.err
    );
    let status = cli::run(&endpoints, &["cluster", "status"])
        .await?
        .with_code(0)?;
    assert!(
        status
            .out
            .contains(&format!("labkeeper cluster confirm {SHUTTER}")),
        "{}",
        status.out
    );
    cli::run(
        &endpoints,
        &["cluster", "confirm", SHUTTER, "--reason", "looked"],
    )
    .await?
    .with_code(0)?;
    cli::run(
        &endpoints,
        &[
            "set",
            SHUTTER,
            "true",
            "--wait",
            "written",
            "--timeout",
            "15s",
        ],
    )
    .await?
    .with_code(0)?;

    let unknown = cli::run(
        &endpoints,
        &["cluster", "confirm", "vacuum/bank-vacuum/nothing"],
    )
    .await?
    .with_code(1)?;
    assert!(unknown.err.starts_with("LAB3001"), "{}", unknown.err);
    Ok(())
}

async fn check_last_eligible_node_cannot_be_drained(
    cluster: &Cluster,
    lost_node: &str,
) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    let unreachable = cli::run(&endpoints, &["tree", lost_node])
        .await?
        .with_code(1)?;
    assert!(
        unreachable.err.starts_with("LAB4009"),
        "{}",
        unreachable.err
    );
    let remaining: Vec<&str> = cluster
        .nodes
        .iter()
        .map(|node| node.name.as_str())
        .filter(|name| *name != lost_node)
        .collect();

    let drained = cli::run(&endpoints, &["cluster", "drain", remaining[0], "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        (&drained["done"], &drained["left"]),
        (&json!(true), &json!([])),
        "{drained:#}"
    );
    let handed_over = drained["handed_over"].as_array().context("takeovers")?;
    assert!(
        !handed_over.is_empty()
            && handed_over
                .iter()
                .all(|item| item["cause"] == json!("drained") && item["enabled_ms"].is_u64())
    );

    let refused = cli::run(&endpoints, &["cluster", "drain", remaining[1]])
        .await?
        .with_code(1)?;
    assert!(
        refused.err.starts_with("LAB4014")
            && refused
                .err
                .contains(&format!("{} is being drained", remaining[0])),
        "{}",
        refused.err
    );
    let why = cli::run(&endpoints, &["cluster", "status", "--why", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let candidates = segment(&why, "cryo")?["why"]["candidates"]
        .as_array()
        .context("candidates")?;
    assert_eq!(candidates.len(), 3);
    assert!(
        candidates
            .iter()
            .any(|item| item["node"] == json!(remaining[0]) && item["eligible"] == json!(false)),
        "{candidates:?}"
    );

    cli::run(&endpoints, &["cluster", "undrain", remaining[0]])
        .await?
        .with_code(0)?;
    let unknown = cli::run(&endpoints, &["cluster", "drain", "lab-x"])
        .await?
        .with_code(1)?;
    assert!(unknown.err.starts_with("LAB4005"), "{}", unknown.err);
    Ok(())
}

async fn owner_of(cluster: &Cluster, name: &str) -> anyhow::Result<String> {
    let status = cluster.nodes[0].client.status().await?;
    let found = status
        .segments
        .into_iter()
        .find(|segment| segment.name == name)
        .with_context(|| name.to_owned())?;
    Ok(found.owner)
}

fn segment<'a>(status: &'a Value, name: &str) -> anyhow::Result<&'a Value> {
    let segments = status["segments"].as_array().context("segments")?;
    segments
        .iter()
        .find(|segment| segment["name"] == json!(name))
        .with_context(|| name.to_owned())
}

fn paths(tree: &Value) -> Vec<String> {
    let children = tree["children"].as_array().into_iter().flatten();
    children
        .filter_map(|child| child["path"].as_str())
        .map(str::to_owned)
        .collect()
}

async fn wait_for_quality(endpoint: &str, expected: &str) -> anyhow::Result<()> {
    wait::until(
        &format!("the reading to become {expected}"),
        wait::SOON,
        || async {
            let reading = cli::run(endpoint, &["get", "vacuum/bank-vacuum/level", "--json"])
                .await?
                .with_code(0)?
                .json()?;
            ensure!(reading["quality"] == json!(expected), "{reading:#}");
            Ok(())
        },
    )
    .await
}
