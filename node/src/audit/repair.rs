//! Fills the gaps of the audit archive from other directories and other nodes, and keeps its
//! backup.

use super::{INTERVAL, last_evicted};
use crate::reserve::usable_bytes;
use labkeeper_audit::{Numbers, Store, copies};
use labkeeper_config::NodeConfig;
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::Machine;
use labkeeper_model::backoff::Backoff;
use labkeeper_raft::Cluster;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest pause before the other nodes are asked for the same entries again. Entries that an
/// older version has dropped are never found, so this is the permanent rate of requests on an
/// upgraded site.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// How many files of its copy each backup checks. At 2 Mbit/s they take about half of the time
/// after which a backup counts as hung.
const BACKUP_CHECK_FILES: u64 = 1_000;

/// Looks for missing entries for as long as the node runs. Entries that stay missing are reported
/// as a gap.
pub(super) async fn run(cluster: &Cluster, config: &NodeConfig) {
    let mut previous = Vec::new();
    let mut backoff = Backoff::new(INTERVAL, RETRY_PAUSE_MAX);
    let mut tried = Instant::now();

    loop {
        sleep(INTERVAL).await;
        let missing = find_missing(cluster).await.unwrap_or_default();
        let is_new = missing != previous;
        previous = missing;
        if previous.is_empty() || (!is_new && tried.elapsed() < backoff.delay()) {
            continue;
        }

        if is_new {
            import_local(cluster, config).await;
        }
        pull_from_others(cluster, config).await;

        if is_new {
            backoff.reset();
        } else {
            backoff.double();
        }
        tried = Instant::now();
    }
}

async fn find_missing(cluster: &Cluster) -> io::Result<Vec<Numbers>> {
    let evicted = last_evicted(cluster);
    if evicted == 0 {
        return Ok(Vec::new());
    }
    let archive = cluster.audit_archive();
    // The node's own entries are written first, because older files are verified against them.
    let store = spawn_blocking(move || archive.flush().and_then(|()| archive.store())).await??;
    Ok(store.index().missing(1, evicted))
}

/// Imports the other archives in the data directory, which a restore, a recovery or an
/// administrator has left there.
async fn import_local(cluster: &Cluster, config: &NodeConfig) {
    let archive = cluster.audit_archive();
    let dir = config.data_dir.clone();
    if let Ok(Ok(failures)) =
        spawn_blocking(move || archive.store().map(|store| store.import_all(&dir))).await
    {
        for failure in failures {
            tracing::warn!("cannot import audit entries from {failure}");
        }
    }
}

async fn pull_from_others(cluster: &Cluster, config: &NodeConfig) {
    // A replacement is configured with the name of the node from which it must copy.
    let me = cluster.identity().map(|identity| identity.node_id);
    let others: Vec<String> = cluster.read(|machine| {
        machine
            .nodes()
            .iter()
            .filter(|(id, _)| Some(**id) != me)
            .map(|(_, node)| node.grpc.clone())
            .collect()
    });

    for address in others {
        let missing = find_missing(cluster).await.unwrap_or_default();
        let archive = cluster.audit_archive();
        let dir = config.data_dir.clone();
        let budget = config.audit.disk;
        let limit = spawn_blocking(move || {
            archive
                .store()
                .map(|store| size_limit(store.index().bytes(), usable_bytes(&dir), budget))
        });
        let Ok(Ok(bytes_max)) = limit.await else {
            return;
        };

        for numbers in missing.into_iter().rev() {
            if let Err(error) = cluster.pull_audit(&address, numbers, bytes_max).await {
                tracing::debug!(%error, %address, "cannot fetch audit entries; will retry");
            }
        }
    }
}

/// Returns the size up to which older entries are fetched. A new node with a small disk must keep
/// space for its log.
fn size_limit(stored: u64, usable: u64, budget: u64) -> u64 {
    if usable == 0 {
        0
    } else {
        budget.min(stored.saturating_add(usable))
    }
}

/// Brings the copy in the backup directory up to date, and repairs the archive from it. Waits for
/// both disks.
pub(crate) fn back_up(cluster: &Cluster, config: &NodeConfig) -> io::Result<()> {
    let Some(site_id) = cluster
        .read(Machine::site_id)
        .filter(|_| last_evicted(cluster) > 0)
    else {
        return Ok(());
    };

    let archive = cluster.audit_archive();
    archive.flush()?;
    let store = archive.store()?;
    let copy = Store::at(&config.backup.dir.join(format!(
        "{}-{}",
        copies::dir_name(site_id),
        config.name
    )))?;

    copy.delete_before(store.index().start())?;
    copy.check_sample(BACKUP_CHECK_FILES, cluster.read(Machine::applied))?;
    let needed = store.index().bytes().saturating_sub(copy.index().bytes());
    if config.backup.dir.starts_with(&config.data_dir) && needed > usable_bytes(&config.data_dir) {
        return Err(io::Error::other(
            "the remaining disk space is reserved for the log",
        ));
    }

    copy.copy_from(&store, u64::MAX).and(store.import(&copy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_entries_do_not_take_the_space_of_the_log() {
        assert_eq!(
            [0, 30, u64::MAX].map(|usable| size_limit(10, usable, 100)),
            [0, 40, 100]
        );
    }
}
