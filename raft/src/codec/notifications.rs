//! Encodes and decodes notification commands and state, for the log and for snapshots.

use super::alarms::{alarm_id, priority_from_wire, priority_to_wire};
use labkeeper_machine::notifications::{
    NodeFailure, NotificationCommand, OpenAttempt, Outbox, PendingNotification, Repeat, RouteStats,
};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::site::{ZoneOffset, ZoneOffsets};
use labkeeper_model::{Message, Name, NodeId, Timestamp};
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::v1;
use labkeeper_proto::v1::notice_command_record::Kind;

pub(super) fn command_to_wire(command: &NotificationCommand) -> v1::NoticeCommandRecord {
    let kind = match command {
        NotificationCommand::Sent { numbers } => Kind::Sent(v1::NoticesSent {
            numbers: numbers.clone(),
        }),
        NotificationCommand::Failed {
            number,
            attempt,
            error,
        } => Kind::Failed(v1::NoticeFailed {
            number: *number,
            attempt: *attempt,
            why: error.clone(),
        }),
        NotificationCommand::FailedPermanently {
            number,
            attempt,
            error,
        } => Kind::FailedPermanently(v1::NoticeFailed {
            number: *number,
            attempt: *attempt,
            why: error.clone(),
        }),
        NotificationCommand::NodeFailed(failure) => Kind::NodeFailed(v1::NoticeNodeFailed {
            number: failure.number,
            attempt: failure.attempt,
            node: failure.node.0,
            error: failure.error.clone(),
            permanent: failure.is_permanent,
            ends_attempt: failure.ends_attempt,
            posted: failure.posted,
            mailed: failure.mailed,
        }),
        NotificationCommand::Posted { number } => {
            Kind::Posted(v1::NoticePosted { number: *number })
        }
        NotificationCommand::RecipientsRefused { route, error } => {
            Kind::Refused(v1::NoticeRefused {
                route: route.to_string(),
                why: error.clone(),
            })
        }
        NotificationCommand::TestResponse { route, text } => {
            Kind::TestResponse(v1::NoticeTestResponse {
                route: route.to_string(),
                text: text.clone(),
            })
        }
        NotificationCommand::ZoneOffsets(table) => Kind::ZoneOffsets(offsets_to_wire(table)),
    };
    v1::NoticeCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(
    record: v1::NoticeCommandRecord,
) -> Result<LogCommand, ConvertError> {
    Ok(match required("notice.kind", record.kind)? {
        Kind::Sent(sent) => LogCommand::Notification(NotificationCommand::Sent {
            numbers: sent.numbers,
        }),
        Kind::Failed(failed) => LogCommand::Notification(NotificationCommand::Failed {
            number: failed.number,
            attempt: failed.attempt,
            error: failed.why,
        }),
        Kind::FailedPermanently(v1::NoticeFailed {
            number,
            attempt,
            why,
        }) => LogCommand::Notification(NotificationCommand::FailedPermanently {
            number,
            attempt,
            error: why,
        }),
        Kind::NodeFailed(failure) => {
            LogCommand::Notification(NotificationCommand::NodeFailed(NodeFailure {
                number: failure.number,
                attempt: failure.attempt,
                node: NodeId(failure.node),
                error: failure.error,
                is_permanent: failure.permanent,
                ends_attempt: failure.ends_attempt,
                posted: failure.posted,
                mailed: failure.mailed,
            }))
        }
        Kind::Posted(posted) => LogCommand::Notification(NotificationCommand::Posted {
            number: posted.number,
        }),
        Kind::Refused(refused) => {
            LogCommand::Notification(NotificationCommand::RecipientsRefused {
                route: name("notice.refused.route", &refused.route)?,
                error: refused.why,
            })
        }
        Kind::TestResponse(response) => {
            LogCommand::Notification(NotificationCommand::TestResponse {
                route: name("notice.test_response.route", &response.route)?,
                text: response.text,
            })
        }
        Kind::ZoneOffsets(record) => {
            LogCommand::Notification(NotificationCommand::ZoneOffsets(offsets_from_wire(record)))
        }
        Kind::Test(test) => Operation::TestRoute {
            route: name("notice.test.route", &test.route)?,
        }
        .into_command(RequestOrigin::new(test.actor, test.reason)),
    })
}

pub(super) fn state_to_wire(state: &Outbox) -> v1::NoticeStateRecord {
    v1::NoticeStateRecord {
        pending: state
            .pending()
            .values()
            .map(|pending| pending_to_wire(pending))
            .collect(),
        last_number: state.last(),
        given_up: state
            .given_up()
            .iter()
            .map(|pending| pending_to_wire(pending))
            .collect(),
        routes: state.routes().iter().map(route_to_wire).collect(),
        repeats: state.repeats.due().iter().map(repeat_to_wire).collect(),
        zone_offsets: state.zone_offsets.as_ref().map(offsets_to_wire),
    }
}

pub(super) fn state_from_wire(
    record: Option<v1::NoticeStateRecord>,
) -> Result<Outbox, ConvertError> {
    let record = record.unwrap_or_default();
    let decode_all = |notifications: Vec<v1::NoticeRecord>| {
        notifications
            .into_iter()
            .map(pending_from_wire)
            .collect::<Result<Vec<_>, _>>()
    };
    let routes = record
        .routes
        .into_iter()
        .map(route_from_wire)
        .collect::<Result<_, _>>()?;
    let mut outbox = Outbox::restore(
        decode_all(record.pending)?,
        record.last_number,
        decode_all(record.given_up)?,
        routes,
    );

    for timer in record.repeats {
        let repeat = Repeat {
            route: name("notices.repeats.route", &timer.route)?,
            alarm: alarm_id("notices.repeats.alarm", &timer.alarm)?,
        };
        outbox.repeats.set(repeat, Timestamp(timer.due_unix_ns));
    }
    outbox.zone_offsets = record.zone_offsets.map(offsets_from_wire);
    Ok(outbox)
}

fn offsets_to_wire(table: &ZoneOffsets) -> v1::ZoneOffsetsRecord {
    let to_wire = |offset: &ZoneOffset| v1::ZoneOffsetRecord {
        from_unix_ns: offset.from.0,
        seconds: offset.seconds,
    };
    v1::ZoneOffsetsRecord {
        zone: table.zone.clone(),
        offsets: table.offsets.iter().map(to_wire).collect(),
    }
}

fn offsets_from_wire(record: v1::ZoneOffsetsRecord) -> ZoneOffsets {
    let from_wire = |offset: v1::ZoneOffsetRecord| ZoneOffset {
        from: Timestamp(offset.from_unix_ns),
        seconds: offset.seconds,
    };
    ZoneOffsets {
        zone: record.zone,
        offsets: record.offsets.into_iter().map(from_wire).collect(),
    }
}

fn repeat_to_wire((repeat, due): (&Repeat, &Timestamp)) -> v1::NoticeRepeatRecord {
    v1::NoticeRepeatRecord {
        route: repeat.route.to_string(),
        alarm: repeat.alarm.to_string(),
        due_unix_ns: due.0,
    }
}

fn attempt_to_wire(attempt: &OpenAttempt) -> v1::NoticeAttemptRecord {
    v1::NoticeAttemptRecord {
        tried: attempt.tried.iter().map(|node| node.0).collect(),
        error: attempt.error.clone(),
        permanent: attempt.is_permanent,
    }
}

fn attempt_from_wire(record: v1::NoticeAttemptRecord) -> OpenAttempt {
    OpenAttempt {
        tried: record.tried.into_iter().map(NodeId).collect(),
        error: record.error,
        is_permanent: record.permanent,
    }
}

fn pending_to_wire(pending: &PendingNotification) -> v1::NoticeRecord {
    v1::NoticeRecord {
        number: pending.number,
        route: pending.route.to_string(),
        alarm: pending.alarm.to_string(),
        occurrence: pending.occurrence,
        transition: pending.transition.clone(),
        state: pending.state.clone(),
        priority: priority_to_wire(pending.priority),
        segment: pending
            .segment
            .as_ref()
            .map_or_else(String::new, ToString::to_string),
        text: pending.text.as_stored().to_owned(),
        text_has_id: pending.text.has_id(),
        log_index: pending.log_index,
        at_unix_ns: pending.at.0,
        attempts: pending.attempts,
        next_unix_ns: pending.next.0,
        why: pending.error.as_stored().to_owned(),
        why_has_id: pending.error.has_id(),
        refused: pending.is_refused,
        posted: pending.posted,
        mailed: pending.mailed,
        open_attempt: pending.open_attempt.as_ref().map(attempt_to_wire),
    }
}

fn pending_from_wire(record: v1::NoticeRecord) -> Result<PendingNotification, ConvertError> {
    Ok(PendingNotification {
        number: record.number,
        route: name("notices.route", &record.route)?,
        alarm: alarm_id("notices.alarm", &record.alarm)?,
        occurrence: record.occurrence,
        transition: record.transition,
        state: record.state,
        priority: priority_from_wire(record.priority)?,
        segment: (!record.segment.is_empty())
            .then(|| name("notices.segment", &record.segment))
            .transpose()?,
        text: Message::from_stored(record.text, record.text_has_id),
        log_index: record.log_index,
        at: Timestamp(record.at_unix_ns),
        attempts: record.attempts,
        next: Timestamp(record.next_unix_ns),
        error: Message::from_stored(record.why, record.why_has_id),
        is_refused: record.refused,
        posted: record.posted,
        mailed: record.mailed,
        open_attempt: record.open_attempt.map(attempt_from_wire),
    })
}

fn route_to_wire((route, record): (&Name, &RouteStats)) -> v1::NoticeRouteRecord {
    v1::NoticeRouteRecord {
        route: route.to_string(),
        told: record.sent,
        told_at_unix_ns: record.last_sent_at.map(|at| at.0),
        given_up: record.given_up,
        failing: record
            .failing
            .as_ref()
            .map(|failing| failing.as_stored().to_owned()),
        failing_has_id: record.failing.as_ref().is_some_and(Message::has_id),
        refused: record.refused.clone(),
        test_response: record.test_response.clone(),
        failed_senders: record.failed_senders.clone(),
    }
}

fn route_from_wire(record: v1::NoticeRouteRecord) -> Result<(Name, RouteStats), ConvertError> {
    let sent_at = record.told_at_unix_ns.map(Timestamp);
    Ok((
        name("notices.routes.route", &record.route)?,
        RouteStats {
            sent: record.told,
            last_sent_at: sent_at,
            given_up: record.given_up,
            failing: record
                .failing
                .map(|failing| Message::from_stored(failing, record.failing_has_id)),
            refused: record.refused,
            test_response: record.test_response,
            failed_senders: record.failed_senders,
        },
    ))
}

pub(super) fn name(field: &str, text: &str) -> Result<Name, ConvertError> {
    Name::new(text).map_err(|error| ConvertError::new(field, error.to_string()))
}
