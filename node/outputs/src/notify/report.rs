//! Records the results of this node's work in the replicated state.

use labkeeper_machine::alarms::{AlarmCommand, SystemReport};
use labkeeper_machine::notifications::NodeFailure;
use labkeeper_machine::{FeatureLevel, LogCommand, Machine, NotificationCommand};
use labkeeper_model::{AlarmId, Name, SystemAlarm};
use labkeeper_raft::Cluster;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The timeout for recording the result of an attempt. It covers several elections. After a
/// timeout, the notification is left to the next leader.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the command that reports a failure at this feature level.
pub(super) fn failure_report(failure: NodeFailure, level: FeatureLevel) -> NotificationCommand {
    if level >= FeatureLevel::Five {
        NotificationCommand::NodeFailed(failure)
    } else if level >= FeatureLevel::Four && failure.is_permanent {
        NotificationCommand::FailedPermanently {
            number: failure.number,
            attempt: failure.attempt,
            error: failure.error,
        }
    } else {
        NotificationCommand::Failed {
            number: failure.number,
            attempt: failure.attempt,
            error: failure.error,
        }
    }
}

/// Records that the webhook has been called. The mail waits for seconds in its batch, and a new
/// leader would otherwise call the webhook again. Feature level 1 has no command for this.
pub(super) async fn record_posted(cluster: &Cluster, number: u64) {
    if cluster.read(Machine::feature_level) >= FeatureLevel::Two {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::Posted { number }),
        )
        .await;
    }
}

/// Records the webhook's response to a test, so that `notify test` can show it. Feature levels
/// below 3 have no command for this.
pub(super) async fn record_test_response(cluster: &Cluster, route: &Name, text: String) {
    if cluster.read(Machine::feature_level) >= FeatureLevel::Three {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::TestResponse {
                route: route.clone(),
                text,
            }),
        )
        .await;
    }
}

/// Records which of a route's recipients the mail server rejects, if that has changed. At feature
/// level 1, this is only logged locally.
pub(super) async fn record_rejected_recipients(cluster: &Cluster, route: &Name, reason: String) {
    let (level, recorded) = cluster.read(|machine| {
        let record = machine
            .route_stats()
            .find(|(name, _)| *name == route)
            .map(|(_, record)| record);
        (
            machine.feature_level(),
            record.and_then(|record| record.refused).unwrap_or_default(),
        )
    });

    if !reason.is_empty() && recorded != reason {
        tracing::warn!(%route, why = reason, "the mail server rejected some recipients; the others were notified");
    }
    if level >= FeatureLevel::Two && recorded != reason {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::RecipientsRefused {
                route: route.clone(),
                error: reason,
            }),
        )
        .await;
    }
}

/// Proposes a result, and waits until this node has applied it. Otherwise the notification would
/// appear to be due again.
pub(super) async fn propose_result(cluster: &Cluster, command: LogCommand) {
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    match cluster
        .propose_with_retry(command, Some(deadline), |_| true)
        .await
    {
        Ok(proposed) => {
            let _ = timeout_at(
                deadline,
                cluster
                    .applied()
                    .wait_for(|applied| *applied >= proposed.log_index),
            )
            .await;
        }
        Err(error) => {
            tracing::debug!(%error, "cannot record the result of a notification; its next delivery will record it")
        }
    }
}

/// Raises a system alarm of the site with a text, or clears it without one. Does nothing if the
/// alarm already has that state. The caller repeats the call, so a lost report does no harm.
pub(super) async fn update_site_alarm(cluster: &Cluster, kind: SystemAlarm, text: Option<&str>) {
    let Some(node) = cluster.status().node_id else {
        return;
    };

    let alarm = kind.site_id();
    let (was_active, session) = cluster.read(|machine| {
        let session = machine.session(node).filter(|session| session.alive);
        (
            is_reported(machine, &alarm),
            session.map(|session| session.id),
        )
    });
    let Some(session) = session.filter(|_| was_active != text.is_some()) else {
        return;
    };

    let reports = vec![SystemReport::of_text(alarm, text.map(str::to_owned))];
    let command = AlarmCommand::ReportSystem {
        node,
        session,
        reports,
    };
    propose_result(cluster, LogCommand::Alarm(command)).await;
}

/// Returns whether the condition of a system alarm holds.
pub(super) fn is_reported(machine: &Machine, alarm: &AlarmId) -> bool {
    machine
        .alarm(alarm)
        .is_some_and(|stored| stored.reported().active.is_some())
}
