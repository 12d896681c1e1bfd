//! Tests fault isolation between devices. When one device fails, the rest of its segment is polled
//! and controlled as before, and the segment does not move.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, Quality};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::client::quality;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Lab, Setup, timing};
use std::time::{Duration, Instant};

/// How long each fault is observed: 30 polls of the healthy device.
const OBSERVATION_TIME: Duration = Duration::from_secs(3);
/// A command to a healthy device takes tens of milliseconds. Another device's fault must not
/// stretch that to a second.
const COMMAND_LATENCY_MAX: Duration = Duration::from_secs(1);
/// The device is polled ten times a second. Half of that rate is accepted.
const POLLS_MIN: usize = 15;

#[tokio::test]
async fn failing_device_does_not_affect_others_in_its_segment() -> anyhow::Result<()> {
    let lab = Lab::standard()?
        .bank("cryo", "neighbour")?
        .bank("cryo", "second")?
        .with_device_timeout("1s");
    let cluster = Setup::new(3, lab).with_long_lease().start().await?;
    let before = cluster.owner_and_epoch("cryo").await?;
    let owner = cluster.nodes[before.0].client.clone();
    for (n, fault) in [
        "no_answer",
        "slow:2000",
        "garbage",
        "disconnect",
        "exception:4",
        "flood",
    ]
    .into_iter()
    .enumerate()
    {
        cluster.plant.fault("bank-cryo", fault).await?;
        wait::until(&format!("{fault} to be seen"), wait::SOON, || async {
            let actual = quality(&owner.reading("cryo/bank-cryo/gain").await?);
            ensure!(actual != Quality::Good || fault == "flood", "{actual:?}");
            Ok(())
        })
        .await?;
        let polls = polls_within(&owner, "cryo/neighbour/level", OBSERVATION_TIME).await?;
        let latency = until_controlled(
            std::slice::from_ref(&owner),
            "cryo/neighbour/s03",
            n as u64 + 1,
            Instant::now(),
        )
        .await?;
        println!(
            "{fault}: the neighbour was polled {polls} times in {OBSERVATION_TIME:?}, and its command took {latency:?}"
        );
        assert!(
            polls >= POLLS_MIN || !timing::is_checked(),
            "{fault} slowed the neighbour down to {polls} polls in {OBSERVATION_TIME:?}"
        );
        timing::assert_below(
            latency,
            COMMAND_LATENCY_MAX,
            format_args!("with {fault}, the neighbour's command"),
        );
        cluster.plant.clear_fault("bank-cryo").await?;
        cluster.wait_settled().await?;
    }
    assert_eq!(
        cluster.owner_and_epoch("cryo").await?,
        before,
        "a segment must not move when one of three devices fails"
    );
    cluster.finish()
}

/// Counts the distinct samples of a tag that the node reports during `time`. On a busy host, it
/// then waits for the rest of [`POLLS_MIN`].
async fn polls_within(
    node: &labkeeper_tests::Client,
    tag: &str,
    time: Duration,
) -> anyhow::Result<usize> {
    let started_at = Instant::now();
    let mut times = std::collections::BTreeSet::new();
    let mut in_time = 0;
    while started_at.elapsed() < time || times.len() < POLLS_MIN {
        ensure!(
            started_at.elapsed() < wait::SOON,
            "{tag} was polled only {} times",
            times.len()
        );
        let sample: v1::Sample = node.reading(tag).await?.sample.context("a sample")?;
        ensure!(
            sample.quality() == Quality::Good,
            "{tag} is {:?}",
            sample.quality()
        );
        in_time += usize::from(times.insert(sample.time_unix_ns) && started_at.elapsed() < time);
        // Check more often than the device is polled.
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    Ok(in_time)
}
