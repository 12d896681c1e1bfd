//! The startup options of a cluster node, and the openraft configuration with the reason for each
//! setting.

use crate::error::OpenError;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::{Name, Timestamp};
use openraft::{Config, ReadPolicy, SnapshotPolicy};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How the leader confirms a linearizable read. A lease read would be unsafe, because followers may
/// elect another leader before the lease ends (ADR 0048).
pub const READ_POLICY: ReadPolicy = ReadPolicy::ReadIndex;

/// The consensus options of one node.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's data directory, which must be on a disk that honours `fsync`. It is created if it
    /// does not exist.
    pub data_dir: PathBuf,
    /// The node's name. A data directory that was written under another name is refused.
    pub name: Name,
    /// Addresses for discovering other nodes.
    pub seeds: Vec<String>,
    /// The directory for the backup that is taken before the feature level is raised. With `None`,
    /// no backup is taken.
    pub backup_dir: Option<PathBuf>,
    /// The addresses and host names that clients use for this node. They go into its certificate.
    pub names: Vec<String>,
    pub timing: Timing,
    /// How long a voter may be unresponsive or behind before another node gets its vote. The
    /// default of five minutes outlasts a reboot. Further voters rarely fail within that time,
    /// unless they fail together.
    pub voter_timeout: Duration,
    /// Number of applied entries between snapshots. With 64 commands of 200 bytes per entry, 20,000
    /// entries are at most 256 MB of log, which a restart replays within seconds.
    pub snapshot_every: u64,
    /// Number of entries that stay in the log although a snapshot covers them. A follower that is
    /// behind by no more than this catches up without a snapshot.
    pub snapshot_keep: u64,
    /// The feature level of a site that this node initializes. Set it below the newest level only
    /// if older versions must be able to join.
    pub level: FeatureLevel,
    /// This host's wall clock, in UTC. It provides the timestamps of entries as long as it agrees
    /// with the other nodes' clocks.
    pub clock: fn() -> Timestamp,
}

impl Options {
    /// Returns options with the default tuning.
    pub fn new(data_dir: impl Into<PathBuf>, name: Name) -> Self {
        Self {
            data_dir: data_dir.into(),
            name,
            seeds: Vec::new(),
            backup_dir: None,
            names: vec![],
            timing: Timing::default(),
            voter_timeout: Duration::from_secs(300),
            snapshot_every: 20_000,
            snapshot_keep: 5_000,
            level: FeatureLevel::NEWEST,
            clock: wall_clock,
        }
    }
}

/// Reads the system clock. Saturates before 1970 and after 2262.
fn wall_clock() -> Timestamp {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

/// Heartbeat and election timing. [`crate::leader_monitor`] replaces a dead leader at once, and a
/// silent leader after `election_max`. If that fails, the election starts after `election_max` plus
/// a random time between `election_min` and `election_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub election_min: Duration,
    /// The longest election timeout, which is also the duration of the leader lease.
    pub election_max: Duration,
}

impl Default for Timing {
    /// The shortest election timeout is three heartbeats of 100 ms. The timeout is randomized over
    /// another 300 ms, so that three nodes rarely start an election at once. Even the fallback
    /// timer replaces a leader within 600 + 600 ms and a vote. A scheduler or disk pause of up to
    /// 300 ms does not cause an election.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
        }
    }
}

/// Builds the openraft configuration. The simulation uses it unchanged, so that it tests the
/// production settings.
///
/// # Errors
/// Returns [`OpenError::BadOptions`] if the timing values are inconsistent.
pub fn config(
    timing: Timing,
    snapshot_every: u64,
    snapshot_keep: u64,
) -> Result<Arc<Config>, OpenError> {
    let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "labkeeper".to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        election_timeout_min: ms(timing.election_min),
        election_timeout_max: ms(timing.election_max),
        // With leader restore, a restarted leader campaigns at once, even while elections are
        // disabled. It would skip the checks of `lone_voter`, and the pre-vote that protects its
        // successor.
        enable_leader_restore: Some(false),
        // A follower that has lost its newest entries receives them again. Without this setting,
        // the leader's Raft core would treat the loss as its own fault and stop, or would stop
        // replicating to that follower. A follower that has lost more than that refuses to vote and
        // stops; see `rollback_check`.
        allow_log_reversion: Some(true),
        // Without pre-vote, a partitioned node would return with a higher term and depose a healthy
        // leader.
        enable_pre_vote: Some(true),
        // A leader that has lost its quorum stops asserting leadership. It is silent for 2 x
        // (lease + longest election timeout), and then probes. openraft requires at least lease +
        // election_max, and the lease equals `election_max`.
        quorum_loss_probe_interval: Some(ms(timing.election_max).saturating_mul(4)),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_every),
        max_in_snapshot_log_to_keep: snapshot_keep,
        // Purging entries one at a time would cost a commit each. Batches of 512 make the log at
        // most 512 entries longer.
        purge_batch_size: 512.min(snapshot_keep.max(1)),
        // A follower that needs entries older than the retained log gets a snapshot. Any other
        // follower gets entries.
        replication_lag_threshold: snapshot_every.saturating_add(snapshot_keep),
        // A request carries at most 64 entries, and the log reader limits it to about 1 MiB. At
        // most 64 requests are in flight.
        max_payload_entries: 64,
        // Sending a snapshot of 100 MB at 100 Mbit/s takes 8 s, and installing it takes about as
        // long.
        install_snapshot_timeout: 60_000,
        // An unreachable node is retried after 20 ms. The delay then grows to one second.
        backoff: Some("20ms 50ms 100ms 200ms ...1s".to_owned()),
        ..Config::default()
    };

    config
        .validate()
        .map(Arc::new)
        .map_err(|e| OpenError::BadOptions(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inconsistent_timing_is_rejected() {
        let good = Timing::default();
        assert!(config(good, 100, 10).is_ok());
        let slow = Timing {
            heartbeat: good.election_max,
            ..good
        };
        assert!(matches!(
            config(slow, 100, 10),
            Err(OpenError::BadOptions(_))
        ));
        let reversed = Timing {
            election_min: good.election_max,
            election_max: good.election_min,
            ..good
        };
        assert!(matches!(
            config(reversed, 100, 10),
            Err(OpenError::BadOptions(_))
        ));
    }

    #[test]
    fn safety_critical_settings_are_set() {
        let config = config(Timing::default(), 100, 10).expect("the default timing is valid");
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.allow_log_reversion, Some(true));
    }
}
