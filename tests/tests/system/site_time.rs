//! Tests a leader whose clock is a year ahead. The site time stays correct during and after its
//! term, it keeps processing commands, and an alarm reports its clock.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::alarm;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const YEAR_MS: i64 = 365 * 86_400_000;
/// How long the node with the skewed clock is the leader. If it used its own clock, all its
/// timestamps would be a year ahead, and so would the site time from then on.
const LEADERSHIP_DURATION: Duration = Duration::from_secs(60);
/// Clocks within one second of the others contribute to the site time, and the newest entry may be
/// one renewal interval old.
const TOLERANCE_MS: i64 = 3_000;

/// Returns the offset of the site time from the real time. It uses the timestamps of session
/// renewals, which happen three times a second.
async fn error_ms(cluster: &Cluster, node: usize) -> anyhow::Result<i64> {
    let nodes = cluster.nodes[node].client.status().await?.nodes;
    let newest = nodes
        .iter()
        .filter_map(|node| node.session)
        .map(|session| session.renewed_unix_ms)
        .max()
        .context("a session")?;
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    Ok(newest - now)
}

#[tokio::test]
async fn leader_with_clock_a_year_ahead_does_not_move_the_site_time() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_nodes(3)?)
        .with_clocks()
        .with_long_lease()
        .start()
        .await?;
    let skewed = cluster.follower().await?;
    let name = cluster.nodes[skewed].name.clone();
    let mut nemesis = Nemesis::default();
    cluster.nodes[skewed].clock()?.skew_entry_timestamps()?;
    nemesis
        .run(
            &mut cluster,
            &[Step::ClockStep(Victim::Node(skewed), YEAR_MS)],
        )
        .await?;
    let request = v1::TransferLeaderRequest { node: name.clone() };
    cluster.nodes[0]
        .client
        .cluster()
        .transfer_leader(request)
        .await?;
    ensure!(
        cluster.leader().await? == skewed,
        "{name} is not the leader"
    );

    let until = Instant::now() + LEADERSHIP_DURATION;
    let mut value = 0;
    while Instant::now() < until {
        value += 1;
        // Send commands through the skewed node to the devices of all three nodes.
        for segment in ["cryo", "furnace", "vacuum"] {
            let tag = format!("{segment}/bank-{segment}/s01");
            until_controlled(
                &[cluster.nodes[skewed].client.clone()],
                &tag,
                value,
                Instant::now(),
            )
            .await?;
        }
        let error = error_ms(&cluster, skewed).await?;
        ensure!(
            error.abs() < TOLERANCE_MS,
            "the site time is off by {error} ms while {name} is the leader"
        );
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let clock_alarm = alarm(
        &cluster.nodes[skewed].client,
        &format!("system/clock/{name}"),
    )
    .await?;
    ensure!(
        clock_alarm.occurrence > 0,
        "the clock alarm was not raised: {clock_alarm:?}"
    );

    let next = (skewed + 1) % 3;
    let request = v1::TransferLeaderRequest {
        node: cluster.nodes[next].name.clone(),
    };
    cluster.nodes[0]
        .client
        .cluster()
        .transfer_leader(request)
        .await?;
    cluster.nodes[next]
        .client
        .set(setpoint("cryo/bank-cryo/s02", Kind::Unsigned(7)))
        .await?;
    wait::until("the site time to be correct", wait::SOON, || async {
        let error = error_ms(&cluster, next).await?;
        ensure!(error.abs() < TOLERANCE_MS, "{error} ms off");
        Ok(())
    })
    .await?;
    cluster.finish()
}
