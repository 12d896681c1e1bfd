//! Tests that every period without samples in a recorded tag's history has a reason, whatever
//! happens to the tag's owner or device.

use anyhow::ensure;
use labkeeper_proto::v1::{self, HistoryGapReason};
use labkeeper_tests::chaos::history_holes;
use labkeeper_tests::harness::history::{now_ms, wait_for_agreement};
use labkeeper_tests::harness::site_config::reconfigure;
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, Victim};
use std::time::Duration;

/// Longer than the largest allowed interval between samples of a tag that is recorded every second,
/// including the margin for a busy host.
const FAULT_DURATION: Duration = Duration::from_secs(14);

/// Configures every tag to be recorded once a second, even if its value is unchanged.
async fn record_every_second(cluster: &Cluster) -> anyhow::Result<()> {
    reconfigure(&cluster.nodes[0].client, |site| {
        let tags = site
            .devices
            .values_mut()
            .flat_map(|device| device.tags.values_mut());
        tags.for_each(|tag| {
            tag.record = Some(v1::Recording {
                every_ms: 1_000,
                ..Default::default()
            })
        });
        Ok(())
    })
    .await
}

#[tokio::test]
async fn node_network_and_device_faults_leave_no_unexplained_gap() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    record_every_second(&cluster).await?;
    let mut nemesis = Nemesis::default();
    cluster.plant.fault("bank-furnace", "no_answer").await?;
    let owner = Victim::Owner("cryo");
    for steps in [
        vec![
            Step::Freeze(owner),
            Step::Wait(FAULT_DURATION),
            Step::Unfreeze,
        ],
        vec![Step::Kill(owner), Step::Wait(FAULT_DURATION), Step::Restart],
        vec![Step::Isolate(owner), Step::Wait(FAULT_DURATION), Step::Heal],
        vec![
            Step::SlowDevices(Duration::from_millis(400)),
            Step::Wait(FAULT_DURATION),
            Step::RepairDevices,
        ],
    ] {
        nemesis.run(&mut cluster, &steps).await?;
    }
    cluster.plant.clear_fault("bank-furnace").await?;
    nemesis.run(&mut cluster, &[Step::Settle]).await?;
    history_holes::ensure_none_unexplained(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn frozen_single_node_records_a_no_owner_gap() -> anyhow::Result<()> {
    let mut cluster = Setup::new(1, Lab::for_nodes(1)?)
        .with_default_lease()
        .start()
        .await?;
    record_every_second(&cluster).await?;
    let from = now_ms()?;
    Nemesis::default()
        .run(
            &mut cluster,
            &[
                Step::Freeze(Victim::Node(0)),
                Step::Wait(FAULT_DURATION),
                Step::Unfreeze,
                Step::Settle,
            ],
        )
        .await?;
    let frozen_ms = i64::try_from(FAULT_DURATION.as_millis())?;
    let is_freeze_gap = |gap: &v1::HistoryGap| {
        gap.reason() == HistoryGapReason::NoOwner
            && gap.to_unix_ms - gap.from_unix_ms > frozen_ms - 2_000
    };
    wait_for_agreement(&cluster, "cryo/bank-cryo/s01", from, |history| {
        history.gaps.iter().any(is_freeze_gap)
    })
    .await?;
    history_holes::ensure_none_unexplained(&cluster).await?;
    ensure!(cluster.nodes[0].is_running(), "the node has exited");
    cluster.finish()
}
