//! Maintains the node's audit archive: writes the queued entries, checks the files, and deletes the
//! oldest ones.

pub(crate) mod alarms;
mod repair;

pub(crate) use repair::back_up;

use alarms::{AuditFindings, BudgetGuard, GapWatch};
use labkeeper_audit::{BLOCK_ENTRIES, Store};
use labkeeper_config::NodeConfig;
use labkeeper_host::task::spawn_blocking;
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::sleep;

/// The pause between two rounds. The fastest sweep queues about four files meanwhile.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause between the checks of two files. A full archive of the default size is checked in
/// three days.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maintains the archive until the task is cancelled.
pub(crate) async fn run(
    cluster: Cluster,
    config: Arc<NodeConfig>,
    findings: watch::Sender<AuditFindings>,
    ctx: Context,
) -> Result<(), ChildError> {
    ctx.ready();

    let upkeep = Upkeep {
        cluster: cluster.clone(),
        config: config.clone(),
        started: Instant::now(),
        budget: BudgetGuard::default(),
        gaps: GapWatch::default(),
        checked: (u64::MAX, Instant::now()),
        findings,
    };

    tokio::select! {
        result = upkeep.run() => result?,
        () = repair::run(&cluster, &config) => {}
        () = ctx.token().cancelled() => {}
    }
    Ok(())
}

/// Returns the number of the newest entry that has left the replicated state, or 0 if there is
/// none.
fn last_evicted(cluster: &Cluster) -> u64 {
    cluster.read(|machine| {
        machine
            .audit()
            .next()
            .map_or(0, |entry| entry.number.saturating_sub(1))
    })
}

struct Upkeep {
    cluster: Cluster,
    config: Arc<NodeConfig>,
    started: Instant,
    budget: BudgetGuard,
    gaps: GapWatch,
    /// The first entry of the file that was checked last, and the time of that check.
    checked: (u64, Instant),
    findings: watch::Sender<AuditFindings>,
}

impl Upkeep {
    async fn run(mut self) -> Result<(), JoinError> {
        loop {
            sleep(INTERVAL).await;
            let round = spawn_blocking(move || {
                let result = self.round();
                let is_failing = result.is_err();
                let fault = result.unwrap_or_else(|error| {
                    let dir = self.config.data_dir.display();
                    Some((true, format!("the audit log is not being archived: {error}; check the space and permissions of {dir}")))
                });
                self.findings.send_modify(|findings| {
                    findings.fault = fault;
                    findings.is_failing = is_failing;
                });
                self
            });
            self = round.await?;
        }
    }

    /// Does one round of work, and returns the finding about gaps.
    fn round(&mut self) -> io::Result<alarms::Finding> {
        let evicted = last_evicted(&self.cluster);
        let archive = self.cluster.audit_archive();
        let flushed = archive.flush();
        if evicted == 0 {
            return flushed.map(|()| Some((false, String::new())));
        }

        let store = archive.store()?;
        // A failed write must not prevent the deletion that makes room for it.
        self.delete_oldest(&store, evicted)?;
        flushed?;
        archive.save_first_entry()?;
        self.check_next_file(&store)?;

        let index = store.index();
        let from = index
            .expected_from()
            .unwrap_or(u64::MAX)
            .max(self.config.audit.accept_gaps_before);
        Ok(self
            .gaps
            .handle(&index.missing(from, evicted), self.started.elapsed()))
    }

    fn delete_oldest(&mut self, store: &Store, evicted: u64) -> io::Result<()> {
        let index = store.index();
        let config = self.config.audit;
        self.findings.send_modify(|findings| {
            findings.budget = alarms::check_budget(index.bytes(), config.disk, &findings.budget)
        });

        // Age is counted from the oldest entry of the state. A wrong date then deletes nothing
        // until it has lasted for 10,000 entries.
        let now = self.cluster.read(|machine| {
            machine
                .audit()
                .next()
                .map_or(machine.time(), |entry| entry.time.min(machine.time()))
        });
        let mut start = index.start_for_age(
            now.as_millis()
                .saturating_sub(i64::try_from(config.keep.as_millis()).unwrap_or(i64::MAX)),
        );

        let is_announced = self
            .cluster
            .read(|machine| alarms::is_budget_announced(machine, &self.config.name));
        if self.budget.may_delete(
            index.bytes() <= config.disk,
            is_announced,
            self.started.elapsed(),
        ) {
            start = start.max(index.start_for_budget(config.disk));
        }
        start = if evicted < BLOCK_ENTRIES {
            0
        } else {
            start.min(evicted - evicted % BLOCK_ENTRIES + 1)
        };

        if start > index.start() {
            tracing::info!(
                "deleting the audit entries before number {start}, because of `keep` or `disk` under [audit]"
            );
        }
        store.delete_before(start)
    }

    /// Checks the files in turn, newest first, so that damage is found while other copies exist.
    fn check_next_file(&mut self, store: &Store) -> io::Result<()> {
        if self.checked.1.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }

        let next = store.index().newest_in(1, self.checked.0 - 1);
        if let Some(header) = &next {
            store.check(header)?;
        }
        self.checked = (next.map_or(u64::MAX, |header| header.first), Instant::now());
        Ok(())
    }
}
