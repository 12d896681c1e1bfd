//! Follows a command and a takeover through the logs of three nodes, as the diagnostics reference
//! shows.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab, Setup};
use serde_json::Value;

const GUIDE: &str = include_str!("../../../docs/reference/behaviour/diagnostics.md");
const TAG: &str = "cryo/bank-cryo/s05";
/// The home node of the tag's segment.
const OWNER: usize = 0;
/// The node that the client uses.
const RECEIVER: usize = 1;

/// Sets the tag, waits until it is verified, and returns the command's id.
async fn set(cluster: &Cluster) -> anyhow::Result<String> {
    let endpoints = cluster.endpoints();
    let endpoint = endpoints.split(',').nth(RECEIVER).context("no endpoint")?;

    let args = ["set", TAG, "7", "--wait", "verified", "--json"];
    cli::run(endpoint, &args).await?.with_code(0)?.text("id")
}

/// Waits until one of `nodes` has logged a line that contains all `texts`.
async fn find(cluster: &Cluster, nodes: &[usize], texts: &[&str]) -> anyhow::Result<Value> {
    let line = wait::until(&format!("{texts:?}"), wait::SOON, || async {
        let logs: String = nodes.iter().map(|at| cluster.nodes[*at].log()).collect();
        let line = logs
            .lines()
            .find(|line| texts.iter().all(|text| line.contains(*text)));
        line.map(str::to_owned)
            .with_context(|| format!("the nodes {nodes:?} have no such line"))
    })
    .await?;

    Ok(serde_json::from_str(&line)?)
}

fn span<'a>(line: &'a Value, name: &str) -> anyhow::Result<&'a Value> {
    let spans = line["spans"].as_array().context("the line has no spans")?;
    let span = spans.iter().find(|span| span["name"] == name);
    span.with_context(|| format!("no span {name} in {line}"))
}

#[tokio::test]
async fn one_id_leads_from_the_api_to_the_device_across_three_nodes() -> anyhow::Result<()> {
    let filter = GUIDE
        .lines()
        .find_map(|line| line.trim().strip_prefix("Environment=LABKEEPER_LOG="))
        .context("the guide sets no filter")?;
    let cluster = Setup::new(3, Lab::standard()?)
        .with_environment("LABKEEPER_LOG", filter)
        .with_long_lease()
        .start()
        .await?;

    let id = set(&cluster).await?;

    for (node, message) in [
        (RECEIVER, "request received"),
        (RECEIVER, "request committed"),
        (OWNER, "execution started"),
        (OWNER, "write ended"),
        (OWNER, "state reached"),
    ] {
        ensure!(GUIDE.contains(message), "the guide omits {message:?}");
        let line = find(&cluster, &[node], &[&id, message]).await?;
        assert_eq!(span(&line, "command")?["id"], id);
    }
    for node in 0..3 {
        for state in ["committed", "verified"] {
            find(&cluster, &[node], &[&id, "entry applied", state]).await?;
        }
    }

    let start = find(&cluster, &[OWNER], &[&id, "execution started"]).await?;
    let write = find(&cluster, &[OWNER], &[&id, "write ended"]).await?;
    assert_eq!(write["fate"], "Acknowledged");
    assert_eq!(span(&write, "takeover")?["segment"], "cryo");
    assert_eq!(span(&write, "takeover")?, span(&start, "takeover")?);
    assert_ne!(
        span(&write, "actor")?,
        span(&start, "actor")?,
        "the write belongs to the task of its bus"
    );
    cluster.finish()
}

#[tokio::test]
async fn default_level_shows_a_takeover_but_no_step_of_a_command() -> anyhow::Result<()> {
    const SEGMENT: &str = r#""segment":"cryo""#;
    let mut cluster = Cluster::start(3).await?;
    let id = set(&cluster).await?;

    cluster.nodes[OWNER].kill9()?;

    let start = find(&cluster, &[1, 2], &[SEGMENT, "taking a segment over"]).await?;
    let epoch = format!(r#""epoch":{},"#, start["epoch"]);
    for message in ["control enabled", "takeover completed"] {
        let line = find(&cluster, &[1, 2], &[SEGMENT, &epoch, message]).await?;
        assert_eq!(span(&line, "takeover")?["epoch"], start["epoch"]);
    }

    // A loaded host can cause a warning about a slow write, which rightly has the id.
    for node in &cluster.nodes {
        for line in node.log().lines().filter(|line| line.contains(&id)) {
            ensure!(
                line.contains("WARN") || line.contains("inherited"),
                "{line}"
            );
        }
    }
    cluster.finish()
}
