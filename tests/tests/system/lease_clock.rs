//! Tests leases with faulty clocks. Wall clock jumps of hours do not change ownership. Boot clocks
//! that drift within the configured bound (1 %) never let two nodes control one device.
//!
//! Takeovers are checked by the order in which writes reached the devices, because no node's clock
//! can be trusted here.

use labkeeper_tests::chaos::load::run_then_stop;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::{Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant};
use tokio::sync::watch;

const HOUR_MS: i64 = 3_600_000;
/// Longer than the lease, its guard interval and an election together.
const FAULT_DURATION: Duration = Duration::from_secs(4);

async fn start() -> anyhow::Result<Cluster> {
    Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .with_clocks()
        .start()
        .await
}

#[tokio::test]
async fn wall_clock_jump_moves_no_segment() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let mut before = Vec::new();
    for segment in ["cryo", "furnace", "vacuum"] {
        before.push(cluster.owner_and_epoch(segment).await?);
    }
    for ms in [HOUR_MS, -2 * HOUR_MS, HOUR_MS] {
        let jump = [
            Step::ClockStep(Victim::Leader, ms),
            Step::Wait(Duration::from_secs(1)),
            Step::ClockStep(Victim::Owner("cryo"), -ms),
        ];
        nemesis.run(&mut cluster, &jump).await?;
        nemesis
            .run(&mut cluster, &[Step::Wait(Duration::from_secs(1))])
            .await?;
    }
    let mut after = Vec::new();
    for segment in ["cryo", "furnace", "vacuum"] {
        after.push(cluster.owner_and_epoch(segment).await?);
    }
    assert_eq!(after, before, "after\n{}", nemesis.step_log());
    until_controlled(&cluster.clients(), "cryo/bank-cryo/s03", 3, Instant::now()).await?;
    evidence.check_without_clocks(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn takeovers_are_safe_while_clocks_drift_against_each_other() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    let clients = cluster.clients();
    let others = cluster.clients_except(owner);
    // The worst case: the owner's clock is slow, so its lease seems to last longest, and all other
    // clocks are fast.
    let mut drift = vec![Step::ClockRate(Victim::Node(owner), 0.99)];
    drift.extend(
        (0..3)
            .filter(|node| *node != owner)
            .map(|node| Step::ClockRate(Victim::Node(node), 1.01)),
    );
    nemesis.run(&mut cluster, &drift).await?;

    let faults = async {
        for (n, fault) in [
            Step::Freeze(Victim::Node(owner)),
            Step::Isolate(Victim::Node(owner)),
        ]
        .into_iter()
        .enumerate()
        {
            nemesis
                .run(&mut cluster, std::slice::from_ref(&fault))
                .await?;
            let gap =
                until_controlled(&others, "cryo/bank-cryo/s03", 10 + n as u64, Instant::now())
                    .await?;
            println!("{fault:?} with clocks 2 % apart: controlled again after {gap:?}");
            nemesis
                .run(
                    &mut cluster,
                    &[
                        Step::Wait(FAULT_DURATION.saturating_sub(gap)),
                        Step::Unfreeze,
                        Step::Heal,
                    ],
                )
                .await?;
            cluster.wait_segments_at_home().await?;
        }
        anyhow::Ok(())
    };
    // A node reports only its latest grants, and a busy host causes more takeovers than that.
    let (done, is_done) = watch::channel(false);
    let ((), injected) = tokio::join!(
        evidence.collect_grants_until(&clients, is_done),
        run_then_stop(done, faults)
    );
    injected?;

    assert!(cluster.owner_and_epoch("cryo").await?.1 > epoch + 2);
    evidence.check_without_clocks(&cluster).await?;
    cluster.finish()
}
