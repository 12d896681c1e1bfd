//! API for alarm notifications. This module lists their replicated state and queues test
//! notifications.

use super::commit::{Proposals, commit_and_wait};
use crate::error::ApiError;
use labkeeper_machine::notifications::{PendingNotification, RouteStats, TEST_TRANSITION};
use labkeeper_machine::{Machine, Operation, RequestOrigin};
use labkeeper_model::site::RouteSpec;
use labkeeper_model::{AlarmId, ErrorCode, Name, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;

/// Lists the delivery statistics of each route, the pending notifications, and the notifications
/// whose delivery was abandoned.
pub async fn list(
    cluster: &Cluster,
    _: v1::ListNoticesRequest,
) -> Result<v1::ListNoticesResponse, ApiError> {
    Ok(cluster.read(|machine| v1::ListNoticesResponse {
        routes: machine
            .route_stats()
            .filter_map(|(name, record)| route_to_wire(machine, name, record))
            .collect(),
        waiting: machine
            .pending_notifications()
            .map(|pending| notification_to_wire(pending, pending.next))
            .collect(),
        given_up: machine
            .given_up_notifications()
            .map(|pending| notification_to_wire(pending, Timestamp(0)))
            .collect(),
    }))
}

/// Queues a test notification. This is not idempotent: if the outcome of the commit was unknown,
/// the retry may send it twice.
///
/// # Errors
/// Fails if the route does not exist or no quorum commits the test in time.
pub async fn send_test(
    cluster: &Proposals,
    request: v1::TestNoticeRouteRequest,
) -> Result<v1::TestNoticeRouteResponse, ApiError> {
    let unknown = |error| {
        ApiError::new(
            ErrorCode::UnknownRoute,
            format!("{:?}: {error}", request.route),
        )
    };
    let route = Name::new(&request.route).map_err(unknown)?;

    let command = Operation::TestRoute {
        route: route.clone(),
    }
    .into_command(RequestOrigin::new(request.actor, request.reason));
    let log_index = commit_and_wait(cluster, command).await?;

    Ok(v1::TestNoticeRouteResponse {
        key: PendingNotification::key_of(
            &AlarmId::notify_test(&route),
            0,
            TEST_TRANSITION,
            &route,
            log_index,
        ),
    })
}

fn route_to_wire(machine: &Machine, name: &Name, record: RouteStats) -> Option<v1::NoticeRoute> {
    let spec: &RouteSpec = machine.site().routes.get(name)?;
    let waiting = machine
        .pending_notifications()
        .filter(|pending| pending.route == *name)
        .count();

    Some(v1::NoticeRoute {
        name: name.to_string(),
        webhook: spec.webhook.is_some(),
        email: spec.email.clone(),
        // The queue holds at most 1,000 notifications.
        waiting: u32::try_from(waiting).unwrap_or(u32::MAX),
        told: record.sent,
        told_unix_ms: record.last_sent_at.map_or(0, Timestamp::as_millis),
        given_up: record.given_up,
        failing: record.failing.unwrap_or_default().into(),
        refused: record.refused.unwrap_or_default(),
        test_response: record.test_response.unwrap_or_default(),
        failed_senders: record.failed_senders.unwrap_or_default(),
    })
}

fn notification_to_wire(pending: &PendingNotification, next: Timestamp) -> v1::Notice {
    v1::Notice {
        number: pending.number,
        key: pending.key(),
        route: pending.route.to_string(),
        alarm: pending.alarm.to_string(),
        occurrence: pending.occurrence,
        transition: pending.transition.clone(),
        state: pending.state.clone(),
        priority: pending.priority.as_str().to_owned(),
        segment: pending
            .segment
            .as_ref()
            .map_or_else(String::new, Name::to_string),
        text: pending.text.to_string(),
        at_unix_ms: pending.at.as_millis(),
        attempts: pending.attempts,
        next_unix_ms: next.as_millis(),
        error: pending.error.to_string(),
    }
}
