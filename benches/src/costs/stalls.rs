//! Measures how long a call keeps waiting when its node has applied the outcome before the leader's
//! response arrives. That order is rare on loopback, so a proxy in front of the leader causes it
//! for every call.

use super::distant::{self, DELAY};
use super::{row, wait_for_control};
use crate::{labkeeper, load};
use labkeeper_tests::Setup;
use labkeeper_tests::distribution::Distribution;
use std::path::Path;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The calls take 12 s if each one waits for the next renewal.
const CALLS: u64 = 40;

pub(super) async fn measure(dir: &Path) -> anyhow::Result<String> {
    let mut proxy = JoinSet::new();
    let cluster = distant::start(
        Setup::new(2, labkeeper::lab()?)
            .reaching_only("driven")
            .in_dir(dir.to_path_buf()),
        &mut proxy,
    )
    .await?;
    wait_for_control(&cluster.nodes[1].client).await?;

    let mut client = load::Client::LabkeeperVerified(cluster.nodes[1].client.commands());
    let mut waits = Distribution::default();
    for n in 1..=CALLS {
        let sent = Instant::now();
        client.send(n).await?;
        waits.add(sent.elapsed().saturating_sub(DELAY));
    }
    cluster.finish()?;
    Ok(row(
        "duration of a forwarded, verified setpoint, without the added delay",
        &waits.to_string(),
        "no wait for another log entry",
    ))
}
