//! Replaces a damaged snapshot file while the state in memory is intact. The node could not start
//! from that file.
//!
//! Damage is found when another node needs the snapshot, by a periodic check, and at an orderly
//! stop. The repair is an ordinary snapshot.

use crate::cluster::Cluster;
use crate::store::snapshots::Snapshots;
use crate::types::Raft;
use openraft_rt::WatchReceiver as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between reads of the file. An idle site replaces its snapshot after about ten
/// intervals. A read can take seconds.
const VERIFY_INTERVAL: Duration = Duration::from_secs(600);
/// Interval between checks for recorded damage. It equals the longest delay between the attempts to
/// send a snapshot.
const DAMAGE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks whether a repair has finished. A small snapshot takes about this long.
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long damage is reported. It spans several checks, so that a disk that keeps failing raises
/// one alarm.
const REPORT_DURATION: Duration = Duration::from_secs(3_600);

/// Checks and repairs the snapshot until the Raft core stops.
pub(crate) async fn run(snapshots: Snapshots, raft: Raft) {
    let mut verified = Instant::now();
    while raft.metrics().borrow_watched().running_state.is_ok() {
        if verified.elapsed() >= VERIFY_INTERVAL {
            snapshots.verify().await;
            verified = Instant::now();
        }
        repair(&snapshots, &raft).await;
        sleep(DAMAGE_POLL_INTERVAL).await;
    }
}

/// Returns when no damage is left, or when the Raft core has stopped. The core ignores the request
/// while it builds a snapshot.
pub(crate) async fn repair(snapshots: &Snapshots, raft: &Raft) {
    while snapshots.needs_repair() && raft.trigger().snapshot().await.is_ok() {
        sleep(REPAIR_POLL_INTERVAL).await;
    }
}

impl Cluster {
    /// Returns why this node's snapshot could not be read, if that happened within the last hour.
    pub fn snapshot_damage(&self) -> Option<String> {
        let damage = self.shared.member.get()?.snapshots.damage()?;
        (damage.found.elapsed() < REPORT_DURATION).then_some(damage.cause)
    }
}
