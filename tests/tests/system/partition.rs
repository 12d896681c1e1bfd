//! Tests network partitions between nodes. A node that is cut off from the majority releases its
//! devices, and the majority takes them over. The tests cover symmetric partitions, one-way
//! partitions, and the loss of quorum.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::Quality;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::outage::{until_committed, until_controlled};
use labkeeper_tests::harness::client::{quality, setpoint};
use labkeeper_tests::harness::history::{SampleHistory, now_ms, wait_for_agreement};
use labkeeper_tests::harness::lab::SETPOINTS;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The default lease duration. After the quorum is lost, writes must stop within this time.
const LEASE: Duration = Duration::from_millis(1_500);

/// With this delay, 16 setpoints take four seconds to write and read back. That outlasts the lease
/// of an owner that is partitioned before it starts on them.
const SLOW_DEVICE_FAULT: &str = "slow:130";

async fn start() -> anyhow::Result<Cluster> {
    Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await
}

/// Injects `fault` into a follower that owns a segment and has seconds of writes queued. Checks
/// that another node takes over, heals the network, and checks that the segment returns home.
/// Returns how long the segment was uncontrolled.
async fn check_takeover_after(
    fault: impl Fn(Victim) -> Step,
    cluster: &mut Cluster,
) -> anyhow::Result<Duration> {
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let owner = (cluster.leader().await? + 1) % 3;
    let segment = ["cryo", "furnace", "vacuum"][owner];
    let (_, epoch) = cluster.owner_and_epoch(segment).await?;
    let others = cluster.clients_except(owner);
    cluster
        .plant
        .fault(&format!("bank-{segment}"), SLOW_DEVICE_FAULT)
        .await?;
    for n in 0..SETPOINTS {
        others[0]
            .set(setpoint(
                &format!("{segment}/bank-{segment}/s{n:02}"),
                Kind::Unsigned(88),
            ))
            .await?;
    }
    nemesis.run(cluster, &[fault(Victim::Node(owner))]).await?;
    let gap = until_controlled(
        &others,
        &format!("{segment}/bank-{segment}/s15"),
        epoch,
        Instant::now(),
    )
    .await?;
    cluster
        .plant
        .clear_fault(&format!("bank-{segment}"))
        .await?;
    nemesis
        .run(cluster, &[Step::Wait(LEASE), Step::Heal])
        .await?;
    cluster.wait_segments_at_home().await?;
    ensure!(
        cluster.owner_and_epoch(segment).await?.1 > epoch + 1,
        "the segment must have moved away and back"
    );
    evidence.check(cluster).await?;
    Ok(gap)
}

#[tokio::test]
async fn partitioned_owner_releases_its_devices_and_another_takes_over() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let gap = check_takeover_after(Step::Isolate, &mut cluster).await?;
    println!("partitioned owner: controlled again after {gap:?}");
    cluster.finish()
}

#[tokio::test]
async fn owner_whose_outgoing_packets_are_dropped_is_replaced() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let gap = check_takeover_after(Step::DropOutbound, &mut cluster).await?;
    println!("owner cannot send: controlled again after {gap:?}");
    cluster.finish()
}

/// The leader is partitioned. The majority elects a new one and keeps accepting commands. The old
/// leader catches up after the partition heals.
#[tokio::test]
async fn majority_continues_and_partitioned_leader_catches_up() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let leader = cluster.leader().await?;
    nemesis
        .run(&mut cluster, &[Step::Isolate(Victim::Node(leader))])
        .await?;
    let gap = until_committed(
        &cluster.clients_except(leader),
        "cryo/bank-cryo/s03",
        4,
        Instant::now(),
    )
    .await?;
    println!("leader partitioned: commands resumed after {gap:?}");
    assert_ne!(cluster.leader().await?, leader);
    nemesis
        .run(&mut cluster, &[Step::Heal, Step::Settle])
        .await?;
    wait::until(
        "the old leader to have the setpoint",
        wait::SOON,
        || async {
            let setpoint = cluster.nodes[leader]
                .client
                .reading("cryo/bank-cryo/s03")
                .await?
                .setpoint
                .context("none")?;
            ensure!(
                setpoint
                    .value
                    .is_some_and(|value| value.kind == Some(Kind::Unsigned(4))),
                "another value"
            );
            Ok(())
        },
    )
    .await?;
    cluster.finish()
}

/// A leader that can send but not receive keeps the followers from starting an election. It must
/// detect this itself.
#[tokio::test]
async fn leader_that_cannot_receive_is_replaced() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let leader = cluster.leader().await?;
    let segment = ["cryo", "furnace", "vacuum"][leader];
    let others = cluster.clients_except(leader);
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    nemesis
        .run(&mut cluster, &[Step::DropInbound(Victim::Node(leader))])
        .await?;
    let gap = until_controlled(
        &others,
        &format!("{segment}/bank-{segment}/s03"),
        1,
        Instant::now(),
    )
    .await?;
    println!("leader and owner of {segment} cannot receive: controlled again after {gap:?}");
    nemesis.run(&mut cluster, &[Step::Heal]).await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// Two nodes cannot reach each other, and a third reaches both. There must be a leader, and every
/// segment must be controlled.
#[tokio::test]
async fn dead_link_between_two_nodes_leaves_no_segment_uncontrolled() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let leader = cluster.leader().await?;
    let other = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    let dead_link = [
        Step::OneWay {
            from: leader,
            to: other,
        },
        Step::OneWay {
            from: other,
            to: leader,
        },
    ];
    nemesis.run(&mut cluster, &dead_link).await?;
    let through_third = [cluster.nodes[third].client.clone()];
    for segment in ["cryo", "furnace", "vacuum"] {
        let gap = until_controlled(
            &through_third,
            &format!("{segment}/bank-{segment}/s03"),
            2,
            Instant::now(),
        )
        .await?;
        println!("dead link: {segment} controlled after {gap:?}");
    }
    nemesis
        .run(&mut cluster, &[Step::Heal, Step::Settle])
        .await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// Without a quorum no node can renew its lease. Writes stop within one lease and resume only when
/// the quorum is back.
#[tokio::test]
async fn without_quorum_writes_stop_within_one_lease() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let clients = cluster.clients();
    // Every device has pending commands when the network fails.
    for (index, segment) in ["cryo", "furnace", "vacuum"].into_iter().enumerate() {
        cluster
            .plant
            .fault(&format!("bank-{segment}"), SLOW_DEVICE_FAULT)
            .await?;
        for n in 0..SETPOINTS {
            clients[index]
                .set(setpoint(
                    &format!("{segment}/bank-{segment}/s{n:02}"),
                    Kind::Unsigned(77),
                ))
                .await?;
        }
    }
    nemesis
        .run(
            &mut cluster,
            &[Step::Partition(vec![vec![0], vec![1], vec![2]])],
        )
        .await?;
    let cut_at_ns = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos())?;
    nemesis.run(&mut cluster, &[Step::Wait(3 * LEASE)]).await?;
    let lease_ns = i64::try_from(LEASE.as_nanos())?;
    let late: Vec<_> = cluster
        .plant
        .logged_writes()?
        .into_iter()
        .filter(|write| write.time_unix_ns > cut_at_ns + lease_ns)
        .collect();
    assert!(late.is_empty(), "written without a majority: {late:#?}");
    for (index, segment) in ["furnace", "vacuum", "cryo"].into_iter().enumerate() {
        let reading = clients[index]
            .reading(&format!("{segment}/bank-{segment}/gain"))
            .await?;
        assert_ne!(
            quality(&reading),
            Quality::Good,
            "a tag whose owner is unreachable must not have good quality: {reading:?}"
        );
    }
    for segment in ["cryo", "furnace", "vacuum"] {
        cluster
            .plant
            .clear_fault(&format!("bank-{segment}"))
            .await?;
    }

    nemesis
        .run(&mut cluster, &[Step::Heal, Step::Settle])
        .await?;
    for segment in ["cryo", "furnace", "vacuum"] {
        wait::until(
            "the committed setpoints to be written",
            wait::SOON,
            || async {
                let registers = cluster
                    .plant
                    .read_registers(&format!("bank-{segment}"), "holding", 30, 2)
                    .await?;
                ensure!(registers == [0, 77], "{segment} s15 is {registers:?}");
                Ok(())
            },
        )
        .await
        .with_context(|| nemesis.step_log())?;
    }
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// Two of three nodes are down. The third continues read-only polling of its devices and writes
/// nothing. It skips a single-connection device, which would drop another node's connection.
#[tokio::test]
async fn without_quorum_the_survivor_polls_but_does_not_write() -> anyhow::Result<()> {
    let lab = Lab::standard()?
        .bank("cryo", "solo")?
        .device_key("solo", "fence = \"single_connection\"");
    let mut cluster = Cluster::with_lab(3, lab).await?;
    let from = now_ms()?;
    let survivor = cluster.owner("cryo").await?;
    let client = cluster.nodes[survivor].client.clone();
    until_controlled(&cluster.clients(), "cryo/bank-cryo/s03", 1, Instant::now()).await?;
    for other in (0..3).filter(|other| *other != survivor) {
        cluster.nodes[other].kill9()?;
    }
    cluster.nodes[survivor]
        .wait_for_log("polling a segment read-only")
        .await?;
    // Change the values directly at the devices.
    for device in cluster.lab().devices() {
        Plant::write_directly(device, 6, &[0, 77]).await?;
    }
    wait::until("the new value to be shown", wait::SOON, || async {
        let reading = client.reading("cryo/bank-cryo/s03").await?;
        ensure!(quality(&reading) == Quality::Good, "{reading:?}");
        ensure!(
            reading
                .sample
                .and_then(|sample| sample.value)
                .and_then(|value| value.kind)
                == Some(Kind::Unsigned(77)),
            "another value"
        );
        Ok(())
    })
    .await?;
    ensure!(
        quality(&client.reading("cryo/solo/s03").await?) != Quality::Good,
        "the node connected to a single-connection device"
    );
    let refused = client
        .set(setpoint("cryo/bank-cryo/s03", Kind::Unsigned(5)))
        .await;
    ensure!(
        refused.is_err(),
        "a setpoint was accepted without a quorum: {refused:?}"
    );

    // When the other nodes return, control resumes, and every node has the samples from the outage.
    for node in &mut cluster.nodes {
        if !node.is_running() {
            node.launch()?;
        }
    }
    cluster.wait_settled().await?;
    until_controlled(&cluster.clients(), "cryo/bank-cryo/s03", 78, Instant::now()).await?;
    let has_value = |history: &SampleHistory, value: f64| {
        history
            .samples
            .iter()
            .any(|sample| sample.value == Some(value))
    };
    let recorded = wait_for_agreement(&cluster, "cryo/bank-cryo/s03", from, |history| {
        has_value(history, 77.0) && has_value(history, 78.0)
    })
    .await?;
    ensure!(
        recorded
            .gaps
            .iter()
            .any(|gap| gap.why.contains("it was only read")),
        "{recorded:?}"
    );
    cluster.finish()
}
