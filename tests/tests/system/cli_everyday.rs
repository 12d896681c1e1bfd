//! Tests the short forms that an operator types: rates with units, `stop` of anything, and the
//! plain names of alarms.

use anyhow::ensure;
use labkeeper_tests::harness::alarms::alarm;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab};
use serde_json::json;

const GAIN: &str = "cryo/bank-cryo/gain";
const ALARMS: [&str; 3] = [
    "cryo/bank-cryo/seen/first",
    "cryo/bank-cryo/seen/second",
    "cryo/bank-cryo/seen/third",
];
/// A tag that reads the register of the setpoint `s00`.
const ALARMED_TAG: &str = r#"
[devices.bank-cryo.tags.seen]
register = "holding:0"
type = "u32"
alarms = [
  { name = "first", type = "hi", limit = 100.0, deadband = 5.0, priority = "high", guidance = "Lower it." },
  { name = "second", type = "hi", limit = 101.0, deadband = 5.0, priority = "high", guidance = "Lower it." },
  { name = "third", type = "hi", limit = 102.0, deadband = 5.0, priority = "high", guidance = "Lower it." },
]
"#;

/// Runs a command line without quotes, and checks its exit code.
async fn run(cluster: &Cluster, line: &str, code: i32) -> anyhow::Result<cli::CliOutput> {
    let words: Vec<&str> = line.split(' ').collect();
    cli::run(&cluster.endpoints(), &words)
        .await?
        .with_code(code)
}

/// Starts a ramp that would take half an hour, and returns the id of its command.
async fn start_ramp(cluster: &Cluster) -> anyhow::Result<String> {
    let line = format!("set {GAIN} 30 --ramp 1mV/min --json");
    let id = run(cluster, &line, 0).await?.text("id")?;

    wait::until("the ramp to move", wait::SOON, || async {
        let ramps = run(cluster, "ramp --json", 0).await?.json()?;
        ensure!(ramps[0]["command"] == json!(id), "{ramps}");
        Ok(())
    })
    .await?;
    Ok(id)
}

#[tokio::test]
async fn stop_takes_any_name_of_a_ramp_and_says_what_it_has_stopped() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    run(&cluster, &format!("set {GAIN} 30 --ramp 1V/min"), 2).await?;

    for name in [GAIN, "bank-cryo/gain", "cryo/bank-cryo", "bank-cryo", "ID"] {
        let id = start_ramp(&cluster).await?;
        let listed = run(&cluster, "ramp", 0).await?.out;
        assert!(listed.contains("ramping at 1 mV/min"), "{listed}");

        let line = format!("stop {}", name.replace("ID", &id));
        let said = run(&cluster, &line, 0).await?.out;

        let expected = format!("{GAIN}: stopped the ramp to 30 mV");
        assert!(said.contains(&expected), "{line}: {said}");
        assert_eq!(run(&cluster, "ramp --json", 0).await?.json()?, json!([]));
    }
    cluster.finish()
}

#[tokio::test]
async fn stop_of_an_ambiguous_name_stops_nothing() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    start_ramp(&cluster).await?;

    // Each bank has a tag with this name.
    let refusal = run(&cluster, "stop gain", 2).await?.err;

    assert!(
        refusal.contains(&format!("`labkeeper stop {GAIN}`")),
        "{refusal}"
    );
    let ramps = run(&cluster, "ramp --json", 0).await?.json()?;
    assert_eq!(ramps[0]["ramp"]["state"], "ramping");
    cluster.finish()
}

#[tokio::test]
async fn ack_takes_a_plain_name_or_all_alarms() -> anyhow::Result<()> {
    let cluster = Cluster::with_lab(1, Lab::for_nodes(1)?.text(ALARMED_TAG)).await?;
    let client = &cluster.nodes[0].client;
    run(&cluster, "set cryo/bank-cryo/s00 200", 0).await?;
    for path in ALARMS {
        wait::until("the alarm", wait::SOON, || async {
            ensure!(alarm(client, path).await?.state == "unacknowledged");
            Ok(())
        })
        .await?;
    }

    run(&cluster, "ack seen", 2).await?;
    let first = run(&cluster, "ack seen/first --json", 0).await?;
    assert_eq!(first.text("alarm")?, ALARMS[0]);
    assert!(!alarm(client, ALARMS[1]).await?.acknowledged);

    run(&cluster, "alarms ack --all", 0).await?;
    for path in ALARMS {
        assert_eq!(alarm(client, path).await?.state, "acknowledged");
    }

    let line = "alarms shelve third#1 --for 1h --reason test --json";
    assert_eq!(run(&cluster, line, 0).await?.text("state")?, "shelved");
    cluster.finish()
}
