//! Tests a three-node cluster on a simulated lab: every node serves every request, and any single
//! node may fail.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::future::try_join_all;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState, Quality, WaitLevel};
use labkeeper_tests::harness::client::{quality, setpoint, state_time_ns};
use labkeeper_tests::harness::lab::SETPOINTS;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Lab, Oracle, Setup, timing};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[tokio::test]
async fn every_node_serves_the_tags_of_all_nodes() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    for node in &cluster.nodes {
        for (segment, owner) in [("cryo", "lab-a"), ("furnace", "lab-b"), ("vacuum", "lab-c")] {
            let reading = node
                .client
                .reading(&format!("{segment}/bank-{segment}/gain"))
                .await?;
            assert_eq!(
                (
                    quality(&reading),
                    reading.unit.as_str(),
                    reading.owner.as_str()
                ),
                (Quality::Good, "mV", owner)
            );
            assert_eq!(
                reading.limits,
                Some(v1::Limits {
                    min: 0.0,
                    max: 100.0
                })
            );
        }
        let status = node.client.status().await?;
        assert_eq!(status.answered_by, node.name);
        assert_eq!(
            status
                .nodes
                .iter()
                .map(|n| n.name.as_str())
                .collect::<Vec<_>>(),
            ["lab-a", "lab-b", "lab-c"]
        );
        assert_eq!(
            status
                .segments
                .iter()
                .map(|s| s.owner.as_str())
                .collect::<Vec<_>>(),
            ["lab-a", "lab-b", "lab-c"]
        );
        assert!(
            status
                .segments
                .iter()
                .all(|s| s.epoch > 0 && s.devices == 1),
            "{:?}",
            status.segments
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn device_value_change_is_visible_on_every_node() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let mut watchers = Vec::new();
    for node in &cluster.nodes {
        let request = v1::WatchTagsRequest {
            selectors: vec!["vacuum/*/s03".into()],
            rate_hz_max: 50,
            ..Default::default()
        };
        watchers.push(node.client.tags().watch_tags(request).await?.into_inner());
    }
    cluster
        .set(0, setpoint("vacuum/bank-vacuum/s03", Kind::Unsigned(4711)))
        .await?;
    for (watcher, node) in watchers.iter_mut().zip(&cluster.nodes) {
        let value_arrives = async {
            let first = watcher.next().await.context("a first message")??;
            ensure!(
                first.readings.len() == 1,
                "the first message must be a snapshot of the selected tag: {first:?}"
            );
            while let Some(message) = watcher.next().await {
                let samples = message?.samples;
                if samples.iter().any(|s| {
                    s.sample.as_ref().and_then(|s| s.value.clone()?.kind)
                        == Some(Kind::Unsigned(4711))
                }) {
                    return Ok(());
                }
            }
            anyhow::bail!("the stream ended")
        };
        tokio::time::timeout(wait::SOON, value_arrives)
            .await
            .with_context(|| format!("{} never showed the value", node.name))??;
    }
    cluster.finish()
}

#[tokio::test]
async fn setpoint_via_follower_is_committed_written_and_verified() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let follower = cluster.follower().await?;
    let mut request = setpoint("cryo/bank-cryo/gain", Kind::Number(12.5));
    request.wait = WaitLevel::Verified.into();
    request.reason = "cooldown 42".into();
    let command = cluster.nodes[follower].client.set(request).await?;

    assert_eq!(
        (command.state(), command.revision, command.owner.as_str()),
        (CommandState::Verified, 1, "lab-a"),
        "{command:?}"
    );
    assert!(command.log_index > 0);
    let order = [
        CommandState::Committed,
        CommandState::Dispatched,
        CommandState::Written,
        CommandState::Verified,
    ];
    let times: Option<Vec<i64>> = order
        .iter()
        .map(|state| state_time_ns(&command, *state))
        .collect();
    assert!(
        times.context("a step has no timestamp")?.is_sorted(),
        "{:?}",
        command.steps
    );
    // 12.5 as an f32 is 0x41480000, the high word first.
    assert_eq!(
        cluster
            .plant
            .read_registers("bank-cryo", "holding", 1000, 2)
            .await?,
        [0x4148, 0x0000]
    );
    assert_eq!(
        cluster
            .plant
            .writes_to("bank-cryo", "holding", 1000)
            .await?
            .len(),
        1
    );

    cluster.wait_applied(command.log_index).await?;
    for node in &cluster.nodes {
        let verified_setpoint = || async {
            let setpoint = node
                .client
                .reading("cryo/bank-cryo/gain")
                .await?
                .setpoint
                .context("a setpoint")?;
            ensure!(setpoint.state() == CommandState::Verified, "{setpoint:?}");
            Ok(setpoint)
        };
        let setpoint =
            wait::until("the setpoint on every node", wait::SOON, verified_setpoint).await?;
        assert_eq!(
            (
                setpoint.revision,
                setpoint.actor.as_str(),
                setpoint.reason.as_str()
            ),
            (1, "test", "cooldown 42")
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn watcher_sees_each_setpoint_state_of_a_slow_device() -> anyhow::Result<()> {
    let cluster = Setup::new(3, Lab::for_nodes(3)?.with_device_timeout("2s"))
        .with_long_lease()
        .start()
        .await?;
    // Slow enough to expose the intermediate states.
    cluster.plant.fault("bank-furnace", "slow:200").await?;
    let request = v1::WatchTagsRequest {
        selectors: vec!["furnace/*/gain".into()],
        rate_hz_max: 50,
        ..Default::default()
    };
    let mut watcher = cluster.nodes[2]
        .client
        .tags()
        .watch_tags(request)
        .await?
        .into_inner();
    cluster
        .set(0, setpoint("furnace/bank-furnace/gain", Kind::Number(7.0)))
        .await?;

    let mut states = Vec::new();
    let watch = async {
        while states.last() != Some(&CommandState::Verified) {
            let message = watcher.next().await.context("the stream ended")??;
            states.extend(
                message
                    .readings
                    .iter()
                    .filter_map(|r| Some(r.setpoint.as_ref()?.state())),
            );
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(wait::SOON, watch)
        .await
        .context("the setpoint never became verified")??;
    states.dedup();
    assert!(
        states.is_sorted(),
        "setpoint states must not go backwards: {states:?}"
    );
    for state in [
        CommandState::Committed,
        CommandState::Written,
        CommandState::Verified,
    ] {
        assert!(states.contains(&state), "{state:?} is missing: {states:?}");
    }
    cluster.finish()
}

#[tokio::test]
async fn concurrent_setpoints_are_each_written_once() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let tags =
        (0..SETPOINTS).flat_map(|n| ["cryo", "furnace", "vacuum"].map(|segment| (n, segment)));
    let sets = tags.clone().enumerate().map(|(at, (n, segment))| {
        let mut request = setpoint(
            &format!("{segment}/bank-{segment}/s{n:02}"),
            Kind::Unsigned(1_000 + at as u64),
        );
        request.wait = WaitLevel::Verified.into();
        cluster.set(at, request)
    });
    for command in try_join_all(sets).await? {
        assert_eq!(command.state(), CommandState::Verified, "{command:?}");
    }
    for (n, segment) in tags {
        let writes = cluster
            .plant
            .writes_to(&format!("bank-{segment}"), "holding", 2 * u16::try_from(n)?)
            .await?;
        assert_eq!(writes.len(), 1, "{segment} s{n:02}: {writes:#?}");
    }
    cluster.finish()
}

/// The longest allowed gap in commands after a crash. If the early election fails, the next one
/// starts within a second of the crash. The client must also reconnect.
const GAP_MAX: Duration = Duration::from_secs(5);

#[tokio::test]
async fn single_node_crash_loses_no_acknowledged_command() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::standard()?.with_failback("1s")).await?;
    let mut oracle = Oracle::default();
    for victim in 0..3 {
        let leader = cluster.leader().await?;
        let survivor = (victim + 1) % 3;
        let before = set_in_home_segment(&cluster, survivor, 100 + victim as u64).await?;
        oracle.record(before).map_err(anyhow::Error::msg)?;

        let killed = Instant::now();
        cluster.nodes[victim].kill9()?;
        let after = set_in_home_segment(&cluster, survivor, 200 + victim as u64).await?;
        let gap = killed.elapsed();
        println!(
            "{} killed ({}): commands resumed after {gap:?}",
            cluster.nodes[victim].name,
            if victim == leader {
                "leader"
            } else {
                "follower"
            }
        );
        timing::assert_below(gap, GAP_MAX, "the first command after the crash");
        oracle.record(after).map_err(anyhow::Error::msg)?;

        wait_for_takeover(&cluster, victim, survivor).await?;
        cluster.nodes[victim].start().await?;
        cluster.wait_segments_at_home().await?;
    }
    check_every_node(&cluster, &oracle).await?;
    cluster.finish()
}

/// Sets a tag in the home segment of node `owner`. Falls back to the next node if necessary.
async fn set_in_home_segment(
    cluster: &Cluster,
    owner: usize,
    value: u64,
) -> anyhow::Result<v1::Command> {
    let segment = ["cryo", "furnace", "vacuum"][owner];
    let mut request = setpoint(
        &format!("{segment}/bank-{segment}/s00"),
        Kind::Unsigned(value),
    );
    request.wait = WaitLevel::Verified.into();
    let command = cluster.set(owner, request).await?;
    ensure!(command.state() == CommandState::Verified, "{command:?}");
    Ok(command)
}

async fn wait_for_takeover(
    cluster: &Cluster,
    victim: usize,
    survivor: usize,
) -> anyhow::Result<()> {
    let dead = &cluster.nodes[victim].name;
    let client = &cluster.nodes[survivor].client;
    wait::until(
        "every value to come from a running node",
        wait::SOON,
        || async {
            for reading in client.readings("**").await? {
                ensure!(
                    quality(&reading) == Quality::Good && reading.owner != *dead,
                    "{reading:?}"
                );
            }
            Ok(())
        },
    )
    .await
}

async fn check_every_node(cluster: &Cluster, oracle: &Oracle) -> anyhow::Result<()> {
    let newest = oracle.commands().map(|c| c.log_index).max().unwrap_or(0);
    cluster.wait_applied(newest).await?;
    for node in &cluster.nodes {
        let violations = [
            oracle.check_commands(&commands_of(&node.client).await?),
            oracle.check_setpoints(&setpoints_of(&node.client).await?),
        ];
        assert!(
            violations.concat().is_empty(),
            "{}: {violations:#?}",
            node.name
        );
    }
    Ok(())
}

async fn commands_of(client: &Client) -> anyhow::Result<BTreeMap<String, v1::Command>> {
    let all = client
        .commands()
        .list_commands(v1::ListCommandsRequest { limit: 1_000 })
        .await?
        .into_inner()
        .commands;
    Ok(all
        .into_iter()
        .map(|command| (command.id.clone(), command))
        .collect())
}

async fn setpoints_of(client: &Client) -> anyhow::Result<BTreeMap<String, v1::Setpoint>> {
    Ok(client
        .readings("**")
        .await?
        .into_iter()
        .filter_map(|r| Some((r.tag, r.setpoint?)))
        .collect())
}

#[tokio::test]
async fn frozen_leader_is_replaced_and_catches_up_after_resuming() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let old = cluster.leader().await?;
    cluster.nodes[old].pause()?;
    let owner = (old + 1) % 3;
    let command = set_in_home_segment(&cluster, owner, 77).await?;
    let new = cluster.leader().await?;
    assert_ne!(new, old);
    cluster.nodes[old].resume()?;
    cluster.wait_settled().await?;
    let replicated = cluster.nodes[old].client.command(&command.id).await?;
    assert_eq!(
        (replicated.revision, replicated.log_index),
        (command.revision, command.log_index),
        "the former leader must catch up"
    );
    cluster.finish()
}
