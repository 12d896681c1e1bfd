//! Tells the state machine which failures have reached their callers. The others raise
//! `system/command-failed`.

use crate::auth::caller;
use crate::timeouts::COMMIT_TIMEOUT;
use labkeeper_host::task::spawn;
use labkeeper_machine::{AlarmCommand, FeatureLevel, LogCommand, Machine, TagCommand};
use labkeeper_model::TagPath;
use labkeeper_raft::Cluster;
use tokio::time::Instant;

/// Reports a failed command that a response is about to return. The response does not wait for the
/// report, because a missing quorum would then hide the failure from the caller.
pub(crate) fn report_seen(cluster: &Cluster, record: &TagCommand) {
    if record.error.is_none() || caller().name(&record.actor) != record.actor {
        return;
    }
    if !cluster.read(|machine| machine.may_await_caller(record)) {
        return;
    }

    let report = AlarmCommand::ReportFailureSeen { command: record.id };
    spawn(propose(
        cluster.clone(),
        report,
        Some(Instant::now() + COMMIT_TIMEOUT),
    ));
}

/// Reports a stop that was not confirmed, and for which no client waits. It retries until the site
/// has a leader, because only this node knows of the failure.
pub async fn report_unseen_stop(cluster: &Cluster, tag: TagPath, cause: String) {
    if cluster.read(Machine::feature_level) >= FeatureLevel::Five {
        let report = AlarmCommand::ReportFailedStop { tag, cause };
        propose(cluster.clone(), report, None).await;
    }
}

async fn propose(cluster: Cluster, report: AlarmCommand, until: Option<Instant>) {
    let proposal = cluster.propose_with_retry(LogCommand::Alarm(report), until, |_| true);
    if let Err(error) = proposal.await {
        tracing::debug!(%error, "a report about a failed command was not committed");
    }
}
