//! Tests expression alarms, suppression rules and changes to an alarm's configuration on real
//! nodes.

use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::{alarm, journal};
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::time::Instant;

/// A writable tag on the same register as `judged`, the tag that has the alarms.
const ALARM_INPUT: &str = "cryo/bank-cryo/s02";
/// A tag of another device, on a segment that another node owns.
const REMOTE_INPUT: &str = "furnace/bank-furnace/s00";
/// Signals that the experiment is idle, which suppresses the alarm `high`.
const IDLE_FLAG: &str = "cryo/bank-cryo/s03";

fn lab() -> anyhow::Result<Lab> {
    let tags = r#"
[devices.bank-cryo.tags.judged]
register = "holding:4"
type = "u32"
unit = "counts"
alarms = [
  { name = "both", type = "expression", expr = "cryo/bank-cryo/judged > 10 counts and furnace/bank-furnace/s00 > 10 counts", priority = "low" },
  { name = "high", type = "hi", limit = 100.0, deadband = 5.0, priority = "low", suppress_when = "cryo/bank-cryo/s03 = 1 counts" },
  { name = "gone", type = "hi", limit = 150.0, deadband = 5.0, priority = "low" },
]
"#;
    Ok(Lab::standard()?.text(tags))
}

async fn set_tag(cluster: &Cluster, tag: &str, value: u64) -> anyhow::Result<()> {
    until_controlled(&cluster.clients(), tag, value, Instant::now())
        .await
        .map(drop)
}

fn alarm_path(name: &str) -> String {
    format!("cryo/bank-cryo/judged/{name}")
}

async fn wait_for_state(
    client: &Client,
    name: &str,
    state: &str,
) -> anyhow::Result<v1::AlarmStatus> {
    wait::until(&format!("{name} to be {state}"), wait::SOON, || async {
        let status = alarm(client, &alarm_path(name)).await?;
        ensure!(status.state == state, "{status:?}");
        Ok(status)
    })
    .await
}

/// Returns an alarm's transitions, oldest first.
async fn transitions(client: &Client, name: &str) -> anyhow::Result<Vec<String>> {
    let path = alarm_path(name);
    let rows = journal(client)
        .await?
        .into_iter()
        .rev()
        .filter(|row| row.alarm == path);
    Ok(rows.map(|row| row.transition).collect())
}

#[tokio::test]
async fn expression_alarm_can_use_tags_of_any_node() -> anyhow::Result<()> {
    let cluster = Setup::new(3, lab()?).with_long_lease().start().await?;
    let client = &cluster.nodes[2].client;
    set_tag(&cluster, REMOTE_INPUT, 5).await?;
    set_tag(&cluster, ALARM_INPUT, 20).await?;
    wait_for_state(client, "both", "normal").await?;
    set_tag(&cluster, REMOTE_INPUT, 20).await?;
    wait_for_state(client, "both", "unacknowledged").await?;
    set_tag(&cluster, ALARM_INPUT, 5).await?;
    wait_for_state(client, "both", "returned").await?;
    // An unreadable input neither raises nor clears the alarm.
    set_tag(&cluster, ALARM_INPUT, 20).await?;
    wait_for_state(client, "both", "unacknowledged").await?;
    cluster.plant.fault("bank-furnace", "no_answer").await?;
    wait::until("the expression to have a bad input", wait::SOON, || async {
        let status = alarm(client, &alarm_path("both")).await?;
        ensure!(
            !status.bad_quality.is_empty() && status.active,
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    cluster.plant.clear_fault("bank-furnace").await?;
    assert_eq!(
        wait_for_state(client, "both", "unacknowledged")
            .await?
            .occurrence,
        2
    );
    cluster.finish()
}

#[tokio::test]
async fn suppressed_alarm_is_announced_when_suppression_ends() -> anyhow::Result<()> {
    let cluster = Setup::new(3, lab()?).with_long_lease().start().await?;
    let client = &cluster.nodes[1].client;
    set_tag(&cluster, ALARM_INPUT, 120).await?;
    wait_for_state(client, "high", "unacknowledged").await?;
    set_tag(&cluster, IDLE_FLAG, 1).await?;
    let status = wait_for_state(client, "high", "suppressed").await?;
    assert!(status.active && status.suppressed, "{status:?}");
    set_tag(&cluster, ALARM_INPUT, 5).await?;
    wait::until(
        "the condition to clear while suppressed",
        wait::SOON,
        || async {
            let status = alarm(client, &alarm_path("high")).await?;
            ensure!(!status.active && status.state == "suppressed", "{status:?}");
            Ok(())
        },
    )
    .await?;
    set_tag(&cluster, ALARM_INPUT, 120).await?;
    set_tag(&cluster, IDLE_FLAG, 0).await?;
    let status = wait_for_state(client, "high", "unacknowledged").await?;
    assert!(status.active && !status.suppressed, "{status:?}");
    let entries = transitions(client, "high").await?;
    assert_eq!(
        (entries[0].as_str(), entries[1].as_str()),
        ("RAISED", "SUPPRESSED"),
        "{entries:?}"
    );
    assert!(entries.contains(&"UNSUPPRESSED".to_owned()), "{entries:?}");
    cluster.finish()
}

#[tokio::test]
async fn changed_alarm_is_reevaluated_and_removed_alarm_ends() -> anyhow::Result<()> {
    let cluster = Setup::new(3, lab()?).with_long_lease().start().await?;
    let client = &cluster.nodes[0].client;
    set_tag(&cluster, ALARM_INPUT, 200).await?;
    wait_for_state(client, "high", "unacknowledged").await?;
    wait_for_state(client, "gone", "unacknowledged").await?;
    reconfigure(client, |site| {
        let tag = tag(site, "bank-cryo", "judged")?;
        tag.alarms.retain(|alarm| alarm.name != "gone");
        for alarm in tag.alarms.iter_mut().filter(|alarm| alarm.name == "high") {
            alarm.limit = 300.0;
        }
        Ok(())
    })
    .await?;
    wait_for_state(client, "high", "returned").await?;
    assert!(
        alarm(client, &alarm_path("gone")).await.is_err(),
        "the removed alarm must not exist"
    );
    assert_eq!(transitions(client, "gone").await?, ["RAISED", "REMOVED"]);
    // Later readings are evaluated against the new limit.
    set_tag(&cluster, ALARM_INPUT, 301).await?;
    assert_eq!(
        wait_for_state(client, "high", "unacknowledged")
            .await?
            .occurrence,
        2
    );
    cluster.finish()
}
