//! Tests exclusive control of devices on a real cluster. Other users are rejected, control ends
//! when its holder dies, and it survives node crashes.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab};
use serde_json::{Value, json};
use std::time::Duration;

const TAG: &str = "cryo/bank-cryo/s00";
const GAIN: &str = "cryo/bank-cryo/gain";
const SCOPE: &str = "segment/cryo";
/// The minimum control duration. A holder that dies blocks other users for at most this long.
const CONTROL_DURATION: Duration = Duration::from_secs(5);

#[tokio::test]
async fn control_is_exclusive_survives_failover_and_ends_with_its_holder() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::standard()?).await?;
    check_others_are_rejected(&cluster).await?;
    check_control_survives_leader_crash(&mut cluster).await?;
    check_holder_learns_who_broke_control(&cluster).await?;
    check_control_ends_when_holder_dies(&cluster).await?;
    cluster.finish()
}

async fn check_others_are_rejected(cluster: &Cluster) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    let taken = run(
        &endpoints,
        &[
            "control",
            "take",
            SCOPE,
            "--reason",
            "cooldown 42",
            "--as",
            "ann",
            "--json",
        ],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(
        (&taken["held"][0]["scope"], &taken["held"][0]["holder"]),
        (&json!(SCOPE), &json!("ann")),
        "{taken:#}"
    );
    // Every node rejects the other user, and names the holder and the expiry time.
    for node in &cluster.nodes {
        let refused = run(
            &node.grpc.address().to_string(),
            &["set", TAG, "7", "--as", "bob"],
        )
        .await?
        .with_code(1)?;
        let has_text = |text: &str| refused.err.contains(text);
        assert!(
            refused.err.starts_with("LAB3040") && has_text("ann has control of segment/cryo until"),
            "{}",
            refused.err
        );
        assert!(
            has_text(" UTC") && has_text("cooldown 42") && has_text("labkeeper control ask"),
            "{}",
            refused.err
        );
    }
    run(
        &endpoints,
        &[
            "set",
            TAG,
            "7",
            "--as",
            "ann",
            "--wait",
            "verified",
            "--timeout",
            "15s",
        ],
    )
    .await?
    .with_code(0)?;
    run(
        &endpoints,
        &["set", "vacuum/bank-vacuum/s00", "7", "--as", "bob"],
    )
    .await?
    .with_code(0)?;

    let competing = run(
        &endpoints,
        &[
            "control",
            "take",
            "device/bank-cryo",
            "--reason",
            "mine",
            "--as",
            "bob",
        ],
    )
    .await?
    .with_code(1)?;
    assert!(competing.err.starts_with("LAB3040"), "{}", competing.err);
    let why = run(&endpoints, &["why", TAG, "--as", "bob", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        (&why["refused"], &why["reasons"][0]["code"]),
        (&json!(true), &json!("LAB3040")),
        "{why:#}"
    );
    let why = run(&endpoints, &["why", GAIN, "--as", "ann"])
        .await?
        .with_code(0)?;
    assert!(
        why.out.contains("nothing prevents ann from setting") && why.out.contains("0 to 100 mV"),
        "{}",
        why.out
    );
    for (args, code) in [
        (["why", "cryo/bank-cryo/ghost", "--as", "ann"], "LAB3001"),
        (["control", "give", "device/ghost", "--as=ann"], "LAB3043"),
        (["control", "ask", "cryo", "--as=ann"], "LAB3043"),
        (["interlocks", "reset", "ghost", "--as=ann"], "LAB7202"),
    ] {
        let output = run(&endpoints, &args).await?.with_code(1)?;
        assert!(output.err.starts_with(code), "{args:?}: {}", output.err);
    }
    Ok(())
}

async fn check_control_survives_leader_crash(cluster: &mut Cluster) -> anyhow::Result<()> {
    let leader = cluster.leader().await?;
    let endpoints = cluster.endpoints();
    cluster.nodes[leader].kill9()?;
    wait::until("a refusal by the next leader", wait::SOON, || async {
        let refused = run(&endpoints, &["set", TAG, "8", "--as", "bob"]).await?;
        ensure!(
            refused.code == 1 && refused.err.starts_with("LAB3040"),
            "{refused:?}"
        );
        Ok(())
    })
    .await?;
    run(
        &endpoints,
        &[
            "set",
            TAG,
            "9",
            "--as",
            "ann",
            "--wait",
            "verified",
            "--timeout",
            "15s",
        ],
    )
    .await?
    .with_code(0)?;
    cluster.nodes[leader].start().await?;
    run(&endpoints, &["control", "give", SCOPE, "--as", "ann"])
        .await?
        .with_code(0)?;
    run(&endpoints, &["set", TAG, "10", "--as", "bob"])
        .await?
        .with_code(0)?;
    Ok(())
}

async fn check_holder_learns_who_broke_control(cluster: &Cluster) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    let mut holder = spawn_holder(cluster, "kept-until-broken")?;
    wait_for_holder(&endpoints, Some("cara")).await?;
    run(
        &endpoints,
        &[
            "control",
            "ask",
            "device/bank-cryo",
            "--reason",
            "my turn",
            "--as",
            "bob",
        ],
    )
    .await?
    .with_code(0)?;
    wait::until("the holder to be notified", wait::SOON, || async {
        ensure!(
            holder.log().contains("bob (my turn) has requested it"),
            "{}",
            holder.log()
        );
        Ok(())
    })
    .await?;
    let during_grace_period = run(
        &endpoints,
        &["control", "take", SCOPE, "--reason", "now", "--as", "bob"],
    )
    .await?
    .with_code(1)?;
    assert!(
        during_grace_period.err.starts_with("LAB3040"),
        "{}",
        during_grace_period.err
    );
    let without_reason = run(&endpoints, &["control", "break", SCOPE, "--as", "bob"])
        .await?
        .with_code(1)?;
    assert!(
        without_reason.err.starts_with("LAB5001"),
        "{}",
        without_reason.err
    );
    run(
        &endpoints,
        &[
            "control",
            "break",
            SCOPE,
            "--reason",
            "smoke in the hall",
            "--as",
            "bob",
        ],
    )
    .await?
    .with_code(0)?;
    let exit_status = holder.wait_for_exit(wait::SOON).await?;
    assert_eq!(exit_status.code(), Some(1), "{}", holder.log());
    assert!(
        holder.log().contains("LAB3042")
            && holder.log().contains("broken by bob: smoke in the hall"),
        "{}",
        holder.log()
    );
    wait_for_holder(&endpoints, None).await
}

async fn check_control_ends_when_holder_dies(cluster: &Cluster) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    let mut holder = spawn_holder(cluster, "kept-until-death")?;
    wait_for_holder(&endpoints, Some("cara")).await?;
    // Wait longer than the control duration, to show that the process renews it.
    tokio::time::sleep(CONTROL_DURATION + Duration::from_secs(1)).await;
    let refused = run(&endpoints, &["set", TAG, "11", "--as", "bob"])
        .await?
        .with_code(1)?;
    assert!(refused.err.starts_with("LAB3040"), "{}", refused.err);
    holder.kill9()?;
    let timeout = CONTROL_DURATION + wait::SOON;
    wait::until("control to end with its holder", timeout, || async {
        run(&endpoints, &["set", TAG, "11", "--as", "bob"])
            .await?
            .with_code(0)
    })
    .await?;
    wait::until("the expiry to be listed", wait::SOON, || async {
        let lost = list(&endpoints).await?["lost"].clone();
        ensure!(
            lost[0]["holder"] == json!("cara")
                && lost[0]["how"] == json!("was not renewed in time"),
            "{lost:#}"
        );
        Ok(())
    })
    .await
}

/// Starts a CLI process that takes control as cara and renews it until the process ends.
fn spawn_holder(cluster: &Cluster, name: &str) -> anyhow::Result<Process> {
    let duration = format!("{}s", CONTROL_DURATION.as_secs());
    let endpoints = cluster.endpoints();
    let args = [
        "control",
        "take",
        SCOPE,
        "--reason",
        "a long run",
        "--as",
        "cara",
        "--for",
        &duration,
        "--keep",
        "--endpoint",
        &endpoints,
    ];
    Process::labkeeper(name, &args, &cluster.dir().join(format!("{name}.log")))
}

async fn wait_for_holder(endpoints: &str, holder: Option<&str>) -> anyhow::Result<()> {
    wait::until("the holder to change", wait::SOON, || async {
        let list = list(endpoints).await?;
        let holders = list["held"]
            .as_array()
            .context("a list")?
            .iter()
            .map(|held| held["holder"].clone())
            .collect::<Vec<_>>();
        ensure!(
            holders
                == holder
                    .map(|holder| json!(holder))
                    .into_iter()
                    .collect::<Vec<_>>(),
            "{list:#}"
        );
        Ok(())
    })
    .await
}

async fn list(endpoints: &str) -> anyhow::Result<Value> {
    run(endpoints, &["control", "ls", "--json"])
        .await?
        .with_code(0)?
        .json()
}

async fn run(endpoints: &str, args: &[&str]) -> anyhow::Result<cli::CliOutput> {
    cli::run(endpoints, args).await
}
