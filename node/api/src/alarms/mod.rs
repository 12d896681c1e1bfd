//! API for alarms. Lists and the alarm journal are read from this node's replica. Operator actions
//! are committed to the log.
//!
//! The state machine makes all decisions. Each operation has a request id, so it is idempotent and
//! can be retried if its outcome is unknown.

mod no_quorum;
mod watch;
mod wire;

pub use watch::{PAGE_BYTES, watch};

use super::commit::{Proposals, commit_and_wait, with_request_id};
use super::pagination;
use crate::error::ApiError;
use labkeeper_host::clock;
use labkeeper_machine::{AlarmOp, Machine, Operation, RequestOrigin};
use labkeeper_model::{AlarmId, BadReason, ErrorCode, Quality, Timestamp};
use labkeeper_proto::convert::urgency;
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::collections::BTreeSet;

/// Maximum journal entries per response. At up to 1.2 KB each, that is about 1 MB.
const JOURNAL_LIST_MAX: usize = 1_000;
/// Journal entries returned if the client sets no limit.
const JOURNAL_LIST_DEFAULT: usize = 100;

/// Lists the requested alarms. By default, omits idle alarms, which need no attention.
///
/// # Errors
/// Fails if a requested alarm does not exist.
pub async fn list(
    cluster: &Cluster,
    request: v1::ListAlarmsRequest,
) -> Result<v1::ListAlarmsResponse, ApiError> {
    let requested = request
        .alarms
        .iter()
        .map(|text| parse(text))
        .collect::<Result<BTreeSet<AlarmId>, _>>()?;

    cluster.read(|machine| {
        if let Some(unknown) = requested.iter().find(|id| machine.alarm(id).is_none()) {
            return Err(unknown_alarm(unknown.as_str()));
        }

        let mut alarms = if requested.is_empty() {
            statuses(machine, request.all)
        } else {
            requested
                .iter()
                .filter_map(|id| wire::status(machine, id))
                .collect()
        };
        alarms.retain(|alarm| request.all || !requested.is_empty() || !only_lacks_a_value(alarm));

        let no_quorum = no_quorum::status(cluster, machine, clock::now());
        no_quorum::add_to(
            &mut alarms,
            no_quorum.filter(|alarm| {
                requested.is_empty() || requested.iter().any(|id| id.as_str() == alarm.alarm)
            }),
        );

        if request.page_size == 0 {
            alarms.sort_by_cached_key(urgency);
        } else {
            alarms.sort_by(|a, b| a.alarm.cmp(&b.alarm));
        }
        let (alarms, next_page_token) = pagination::paginate(
            alarms,
            |alarm| &alarm.alarm,
            request.page_size,
            &request.page_token,
        );

        Ok(v1::ListAlarmsResponse {
            alarms,
            floods: wire::floods(machine),
            log_index: machine.applied(),
            next_page_token,
        })
    })
}

/// Checks whether an alarm is normal except that its device reports "no value", as configured. A
/// solar inverter does that every night.
fn only_lacks_a_value(alarm: &v1::AlarmStatus) -> bool {
    let is_quiet =
        alarm.state == "normal" && !alarm.chattering && alarm.out_of_service_asked.is_none();
    is_quiet && alarm.bad_quality == Quality::Bad(BadReason::NoValue).as_str()
}

/// Returns the alarms that are not idle, or all alarms if `all` is set, sorted by id.
pub(crate) fn statuses(machine: &Machine, all: bool) -> Vec<v1::AlarmStatus> {
    if all {
        return machine
            .alarms()
            .iter()
            .map(|(id, alarm)| wire::status_of(machine, id, alarm))
            .collect();
    }

    let non_idle = machine
        .alarm_records()
        .filter(|(_, alarm)| !alarm.is_idle());
    non_idle
        .map(|(id, alarm)| wire::status_of(machine, id, alarm))
        .collect()
}

/// Returns entries of the alarm journal, newest first.
pub async fn journal(
    cluster: &Cluster,
    request: v1::ListAlarmJournalRequest,
) -> Result<v1::ListAlarmJournalResponse, ApiError> {
    let limit = if request.limit == 0 {
        JOURNAL_LIST_DEFAULT
    } else {
        (request.limit as usize).min(JOURNAL_LIST_MAX)
    };
    let before = if request.before == 0 {
        u64::MAX
    } else {
        request.before
    };

    cluster.read(|machine| {
        let newest_first = machine
            .alarm_journal()
            .rev()
            .filter(|entry| entry.number < before);
        let matching = newest_first
            .filter(|entry| request.alarm.is_empty() || entry.alarm.as_str() == request.alarm);

        Ok(v1::ListAlarmJournalResponse {
            entries: matching
                .take(limit)
                .map(|entry| wire::entry(machine, entry))
                .collect(),
        })
    })
}

/// Acknowledges an occurrence of an alarm.
///
/// # Errors
/// Fails if the alarm does not exist, the occurrence is not the current one, a required comment is
/// missing, or no quorum commits the change in time.
pub async fn acknowledge(
    cluster: &Proposals,
    request: v1::AcknowledgeAlarmRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    let v1::AcknowledgeAlarmRequest {
        alarm,
        occurrence,
        actor,
        comment,
        id,
    } = request;
    let alarm = parse(&alarm)?;

    commit_alarm_op(
        cluster,
        &id,
        &alarm,
        AlarmOp::Acknowledge { occurrence },
        RequestOrigin::new(actor, comment),
    )
    .await
}

/// Shelves an alarm.
///
/// # Errors
/// Fails if the alarm does not exist, its class or state does not allow shelving, the duration is
/// too long, the reason is missing, or no quorum commits the change in time.
pub async fn shelve(
    cluster: &Proposals,
    request: v1::ShelveAlarmRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    let v1::ShelveAlarmRequest {
        alarm,
        until_unix_ns,
        actor,
        reason,
        id,
    } = request;
    let alarm = parse(&alarm)?;
    let until = until_unix_ns.map(Timestamp);

    commit_alarm_op(
        cluster,
        &id,
        &alarm,
        AlarmOp::Shelve { until },
        RequestOrigin::new(actor, reason),
    )
    .await
}

pub async fn unshelve(
    cluster: &Proposals,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    run_simple_op(cluster, AlarmOp::Unshelve, request).await
}

pub async fn take_out_of_service(
    cluster: &Proposals,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    run_simple_op(cluster, AlarmOp::OutOfService, request).await
}

pub async fn return_to_service(
    cluster: &Proposals,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    run_simple_op(cluster, AlarmOp::ReturnToService, request).await
}

pub async fn reset(
    cluster: &Proposals,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    run_simple_op(cluster, AlarmOp::Reset, request).await
}

pub async fn comment(
    cluster: &Proposals,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    run_simple_op(cluster, AlarmOp::Comment, request).await
}

/// Runs an alarm operation that needs only a reason.
///
/// # Errors
/// Fails if the alarm does not exist, its state does not allow the operation, or no quorum commits
/// it in time.
async fn run_simple_op(
    cluster: &Proposals,
    op: AlarmOp,
    request: v1::AlarmDeedRequest,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    let v1::AlarmDeedRequest {
        alarm,
        actor,
        reason,
        id,
    } = request;
    let alarm = parse(&alarm)?;
    commit_alarm_op(cluster, &id, &alarm, op, RequestOrigin::new(actor, reason)).await
}

async fn commit_alarm_op(
    cluster: &Proposals,
    id: &str,
    alarm: &AlarmId,
    op: AlarmOp,
    origin: RequestOrigin,
) -> Result<v1::AlarmDeedResponse, ApiError> {
    let log_index = commit_and_wait(
        cluster,
        with_request_id(id, Operation::Alarm(alarm.clone(), op).into_command(origin))?,
    )
    .await?;
    Ok(v1::AlarmDeedResponse {
        alarm: cluster.read(|machine| wire::status(machine, alarm)),
        log_index,
    })
}

fn parse(text: &str) -> Result<AlarmId, ApiError> {
    AlarmId::parse(text).ok_or_else(|| unknown_alarm(text))
}

fn unknown_alarm(text: &str) -> ApiError {
    let text: String = text.chars().take(AlarmId::LEN_MAX).collect();
    ApiError::new(
        ErrorCode::UnknownAlarm,
        format!("the site has no alarm {text:?}"),
    )
}
