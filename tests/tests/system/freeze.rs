//! Tests the classic stale writer: an owner that is suspended and later resumes, unaware that time
//! has passed.
//!
//! Half of the devices log the epoch of each write. Their logs reveal any write from a former owner
//! after the segment was granted to its successor. The freeze times are random: `LABKEEPER_SEED`
//! reproduces them, and `LABKEEPER_ROUNDS` sets the number of rounds.

use anyhow::Context as _;
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::chaos::seed;
use labkeeper_tests::{Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim};
use rand::RngExt as _;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Longer than the lease, its guard interval and an election together (1.5 s + 0.4 s + 0.8 s).
const LONG_FREEZE: Duration = Duration::from_secs(4);
/// Shorter than the lease minus two renewal intervals (1.5 s - 2 x 0.3 s), so a delayed renewal
/// still arrives in time.
const SHORT_FREEZE: Duration = Duration::from_millis(400);
/// A load that keeps the owner busy writing when it is frozen. It sends about 27 commands a second
/// over three segments. A device that needs 80 ms per command (one write and one read) can just
/// handle its share of nine.
const LOAD: Load = Load {
    clients: 4,
    pause: Duration::from_millis(120),
    tags: 8,
    first: 1_000,
    commands_max: u64::MAX,
};

async fn start() -> anyhow::Result<Cluster> {
    Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await
}

#[tokio::test]
async fn frozen_owner_writes_nothing_stale_after_resuming() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    for round in 0..seed::rounds(2, 3) {
        let (segment, fault) = [
            ("cryo", "slow:40"),
            ("vacuum", "slow:0"),
            ("vacuum", "slow:40"),
            ("furnace", "slow:0"),
        ][round as usize % 4];
        let (owner, epoch) = cluster.owner_and_epoch(segment).await?;
        let others = cluster.clients_except(owner);
        // With a slow device, commands queue up, so the owner has pending writes when it resumes.
        // With a fast device, the owner is often frozen between two writes and finds the next
        // commands in its socket buffers.
        cluster
            .plant
            .fault(&format!("bank-{segment}"), fault)
            .await?;
        let (done, is_done) = watch::channel(false);
        let load = LOAD.run(&others, is_done);
        let freeze_after = Duration::from_millis(rng.random_range(200..800));
        let faults = load::run_then_stop(done, async {
            nemesis
                .run(
                    &mut cluster,
                    &[Step::Wait(freeze_after), Step::Freeze(Victim::Node(owner))],
                )
                .await?;
            let frozen = Instant::now();
            let gap = until_controlled(
                &others,
                &format!("{segment}/bank-{segment}/s15"),
                1 + u64::from(round),
                frozen,
            )
            .await?;
            println!("round {round}: owner of {segment} frozen: controlled again after {gap:?}");
            // The old owner resumes while its successor is writing.
            let rest = Step::Wait(LONG_FREEZE.saturating_sub(frozen.elapsed()));
            nemesis
                .run(
                    &mut cluster,
                    &[rest, Step::Unfreeze, Step::Wait(SHORT_FREEZE)],
                )
                .await
        });
        let (load, faults) = tokio::join!(load, faults);
        faults
            .and(load)
            .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
        cluster
            .plant
            .clear_fault(&format!("bank-{segment}"))
            .await?;
        cluster.wait_segments_at_home().await?;
        assert!(cluster.owner_and_epoch(segment).await?.1 > epoch);
        let checked = evidence
            .check(&cluster)
            .await
            .with_context(|| format!("LABKEEPER_SEED={seed}\n{}", nemesis.step_log()))?;
        println!("round {round}: {checked} writes and claims checked");
    }
    cluster.finish()
}

#[tokio::test]
async fn short_stall_causes_no_takeover() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let owner = (cluster.leader().await? + 1) % 3;
    let segment = ["cryo", "furnace", "vacuum"][owner];
    let before = cluster.owner_and_epoch(segment).await?;
    let stall = [
        Step::Freeze(Victim::Node(owner)),
        Step::Wait(SHORT_FREEZE),
        Step::Unfreeze,
        Step::Wait(SHORT_FREEZE),
    ];
    for _ in 0..3 {
        nemesis.run(&mut cluster, &stall).await?;
    }
    nemesis.run(&mut cluster, &[Step::Settle]).await?;
    assert_eq!(
        cluster.owner_and_epoch(segment).await?,
        before,
        "after\n{}",
        nemesis.step_log()
    );
    Evidence::default().check(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn frozen_leader_loses_both_leadership_and_its_segment() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let leader = cluster.leader().await?;
    let segment = ["cryo", "furnace", "vacuum"][leader];
    let others = cluster.clients_except(leader);
    nemesis
        .run(&mut cluster, &[Step::Freeze(Victim::Node(leader))])
        .await?;
    let frozen = Instant::now();
    let gap =
        until_controlled(&others, &format!("{segment}/bank-{segment}/s03"), 5, frozen).await?;
    println!("frozen leader that owned {segment}: controlled again after {gap:?}");
    assert_ne!(cluster.leader().await?, leader);
    nemesis.run(&mut cluster, &[Step::Unfreeze]).await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}
