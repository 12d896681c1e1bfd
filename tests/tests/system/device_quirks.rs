//! Tests devices with quirks: one clamps written values, one is busy, and one closes idle
//! connections. A quirk must not cause repeated writes, trip an interlock or affect unrelated tags.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState, Quality};
use labkeeper_tests::harness::client::{quality, setpoint, value};
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Nemesis, Step, Victim};
use std::time::Duration;

/// The tags of a power supply. The setpoint is a single register, so it is written with the
/// function whose response echoes the value. One test polls so rarely that the device closes the
/// connection between polls. The door interlocks the heater.
const TAGS: &str = r#"sp = { register = "holding:1", type = "u16", access = "rw", verify = { readback = "sp", tolerance = 0.5, timeout = "1s" } }
heater = { register = "holding:2", type = "u16", access = "rw", safe = 0 }
door = { register = "holding:3", type = "u16", access = "rw" }
"#;
const INTERLOCK: &str = r#"
[interlocks.door]
stage = "interlock"
require = "cryo/psu/door < 1"
max_age = "30s"
tags = ["cryo/psu/heater"]
"#;

async fn start_cluster(poll: &str) -> anyhow::Result<Cluster> {
    let port = Port::reserve()?;
    let address = port.address();
    let keys = format!(
        "address = \"{address}\"\npoll = \"{poll}\"\ntimeout = \"300ms\"\nsimulate = \"bank\""
    );
    let psu = format!(
        "\n[devices.psu]\nsegment = \"cryo\"\ndriver = \"modbus-tcp\"\n{keys}\n\n[devices.psu.tags]\n{TAGS}{INTERLOCK}"
    );
    Cluster::with_lab(
        1,
        Lab::empty().segment("cryo", "lab-a").text(&psu).port(port),
    )
    .await
}

/// Sets a tag and returns the command in its final state.
async fn set_and_wait(client: &Client, tag: &str, expected: u64) -> anyhow::Result<v1::Command> {
    wait_for_final_state(
        client,
        &client.set(setpoint(tag, Kind::Unsigned(expected))).await?,
    )
    .await
}

async fn wait_for_final_state(
    client: &Client,
    command: &v1::Command,
) -> anyhow::Result<v1::Command> {
    wait::until(
        &format!("the setpoint of {} to end", command.tag),
        wait::SOON,
        || async {
            let command = client.command(&command.id).await?;
            ensure!(
                command.state() >= CommandState::Verified,
                "{:?}",
                command.state()
            );
            Ok(command)
        },
    )
    .await
}

#[tokio::test]
async fn clamped_setpoint_is_written_once_and_fails_verification() -> anyhow::Result<()> {
    let cluster = start_cluster("100ms").await?;
    let client = &cluster.nodes[0].client;
    cluster.plant.fault("psu", "clamp:100").await?;
    let command = set_and_wait(client, "cryo/psu/sp", 500).await?;
    let message = command
        .error
        .as_ref()
        .map(|error| error.message.as_str())
        .unwrap_or_default();
    assert_eq!(
        (command.state(), message),
        (CommandState::VerifyFailed, "wanted 500, got 100")
    );
    assert_eq!(cluster.plant.writes_to("psu", "holding", 1).await?.len(), 1);
    assert_eq!(
        quality(&client.reading("cryo/psu/door").await?),
        Quality::Good
    );
    cluster.finish()
}

/// The device is busy for a while, then stops responding for a while. The interlock uses its last
/// reading, and the heater keeps its value.
#[tokio::test]
async fn outage_shorter_than_max_age_does_not_trip_an_interlock() -> anyhow::Result<()> {
    let cluster = start_cluster("100ms").await?;
    let client = &cluster.nodes[0].client;
    set_heater(client, 50).await?;
    for fault in ["exception:6", "no_answer"] {
        cluster.plant.fault("psu", fault).await?;
        wait::until(&format!("{fault} to be seen"), wait::SOON, || async {
            let actual = quality(&client.reading("cryo/psu/door").await?);
            ensure!(actual != Quality::Good, "{actual:?}");
            Ok(())
        })
        .await?;
        let pending = client
            .set(setpoint("cryo/psu/sp", Kind::Unsigned(7)))
            .await?;
        // Long enough for ten evaluations of the interlock.
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.plant.clear_fault("psu").await?;
        assert_eq!(
            wait_for_final_state(client, &pending).await?.state(),
            CommandState::Verified,
            "{fault}: a setpoint waits until its deadline"
        );
        set_heater(client, 50).await?;
    }
    let written: Vec<u16> = cluster
        .plant
        .writes_to("psu", "holding", 2)
        .await?
        .iter()
        .map(|write| write.values[0])
        .collect();
    assert!(
        written.iter().all(|value| *value == 50),
        "the heater was set to its safe value: {written:?}"
    );
    // A real reading that violates the interlock trips it at once.
    set_and_wait(client, "cryo/psu/door", 1).await?;
    wait::until("the heater to be safe", wait::SOON, || async {
        let actual = value(&client.reading("cryo/psu/heater").await?);
        ensure!(actual == Some(Kind::Unsigned(0)), "{actual:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

/// Retries until the heater accepts a value. Setpoints are rejected until its interlock has been
/// evaluated.
async fn set_heater(client: &Client, expected: u64) -> anyhow::Result<()> {
    wait::until(
        &format!("the heater to accept {expected}"),
        wait::SOON,
        || async {
            let command = set_and_wait(client, "cryo/psu/heater", expected).await?;
            ensure!(
                command.state() == CommandState::Verified,
                "{:?}",
                command.error
            );
            Ok(())
        },
    )
    .await
}

/// With a poll interval of two seconds, the device has closed the connection before each poll and
/// each command. No error may be visible.
#[tokio::test]
async fn idle_connection_closed_by_device_is_reopened_without_errors() -> anyhow::Result<()> {
    let cluster = start_cluster("2s").await?;
    let client = &cluster.nodes[0].client;
    // A realistic idle timeout. A connection that closes within one second counts as a fault.
    cluster.plant.fault("psu", "hang_up:1100").await?;
    set_heater(client, 50).await?;
    let mut times = std::collections::BTreeSet::new();
    while times.len() < 5 {
        let sample = client
            .reading("cryo/psu/door")
            .await?
            .sample
            .context("a sample")?;
        ensure!(
            sample.quality() == Quality::Good,
            "the door is {:?}",
            sample.quality()
        );
        if times.insert(sample.time_unix_ns) {
            // Leave the connection idle for longer than the device's idle timeout.
            tokio::time::sleep(Duration::from_millis(1_300)).await;
            let command = set_and_wait(client, "cryo/psu/sp", times.len() as u64).await?;
            ensure!(
                command.state() == CommandState::Verified,
                "{:?}",
                command.error
            );
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(
        cluster.plant.writes_to("psu", "holding", 1).await?.len(),
        5,
        "each setpoint must be written once"
    );
    let (_, metrics) = client.get("/metrics").await?;
    let failed: Vec<&str> = metrics
        .lines()
        .filter(|line| line.starts_with("labkeeper_bus_requests_failed{"))
        .collect();
    assert!(
        !failed.is_empty() && failed.iter().all(|line| line.ends_with(" 0")),
        "{failed:?}"
    );
    cluster.finish()
}

/// A slow PLC has a watchdog. It also has a tag that is polled so rarely that it would count as
/// stale if it were judged by the device's poll interval.
#[tokio::test]
async fn heartbeat_survives_takeover_and_rarely_polled_tag_stays_good() -> anyhow::Result<()> {
    let tags = r#"life = { register = "holding:0", type = "u16", access = "rw" }
hours = { register = "input:9", type = "u16", poll = "10m" }
"#;
    let lab = Lab::empty()
        .with_failback("off")
        .segment("cryo", "lab-a")
        .device("cryo", "plc", "bank", tags)?;
    let keys = "heartbeat = { tag = \"life\", every = \"100ms\" }\neffect = \"500ms\"\nfence = { register = \"holding:100\" }";
    let mut cluster = Cluster::with_lab(3, lab.device_key("plc", keys)).await?;
    let mut nemesis = Nemesis::default();
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    wait_for_heartbeats(&cluster, epoch, 3).await?;
    nemesis
        .run(&mut cluster, &[Step::Freeze(Victim::Node(owner))])
        .await?;
    wait_for_heartbeats(&cluster, epoch + 1, 1).await?;
    nemesis.run(&mut cluster, &[Step::Unfreeze]).await?;
    let counts = wait_for_heartbeats(&cluster, epoch + 1, 30).await?;
    assert!(
        counts.is_sorted(),
        "the successor restarted the count, or the frozen owner wrote late: {counts:?}"
    );
    let (successor, _) = cluster.owner_and_epoch("cryo").await?;
    assert_eq!(
        quality(
            &cluster.nodes[successor]
                .client
                .reading("cryo/plc/hours")
                .await?
        ),
        Quality::Good
    );
    cluster.finish()
}

/// Waits until the PLC has accepted `count` heartbeats in `epoch` or later. Returns all heartbeat
/// values that it has accepted.
async fn wait_for_heartbeats(
    cluster: &Cluster,
    epoch: u64,
    count: usize,
) -> anyhow::Result<Vec<u16>> {
    wait::until(
        &format!("{count} heartbeats from epoch {epoch} on"),
        2 * wait::SOON,
        || async {
            let mut heartbeats = cluster.plant.writes_to("plc", "holding", 0).await?;
            heartbeats.retain(|heartbeat| heartbeat.outcome == "applied");
            ensure!(
                heartbeats
                    .iter()
                    .filter(|heartbeat| heartbeat.epoch >= Some(epoch))
                    .count()
                    >= count,
                "the last is {:?}",
                heartbeats.last()
            );
            Ok(heartbeats
                .into_iter()
                .flat_map(|heartbeat| heartbeat.values)
                .collect())
        },
    )
    .await
}

#[tokio::test]
async fn no_value_marker_makes_an_alarm_stale_without_listing_it() -> anyhow::Result<()> {
    let overheat = r#"{ name = "overheat", type = "hi", limit = 80.0, priority = "high" }"#;
    let tags = format!(
        "cabinet = {{ register = \"holding:1\", type = \"u16\", invalid = true, alarms = [{overheat}] }}\n"
    );
    let cluster = Cluster::with_lab(
        1,
        Lab::empty()
            .segment("cryo", "lab-a")
            .device("cryo", "inverter", "bank", &tags)?,
    )
    .await?;
    Plant::write_directly(cluster.lab().devices()[0], 1, &[u16::MAX]).await?;
    let endpoints = cluster.endpoints();
    wait::until("the alarm to be stale", 2 * wait::SOON, || async {
        let all = cli::run(&endpoints, &["alarms", "--all"]).await?.out;
        ensure!(
            all.contains("overheat") && all.contains("stale: bad:no_value"),
            "{all}"
        );
        Ok(())
    })
    .await?;
    let listed = cli::run(&endpoints, &["alarms"]).await?.with_code(0)?.out;
    // After its delay, the announcement names the alarm in its text.
    ensure!(
        listed
            .lines()
            .all(|line| !line.contains("overheat") || line.contains("cannot evaluate")),
        "{listed}"
    );
    cluster.finish()
}
