//! Generates alarm and notification commands. Most epochs, sessions and occurrences are the
//! placeholder [`CURRENT`], which is replaced with the current value (see [`resolve`]).

use super::actor;
use super::ownership::CURRENT;
use labkeeper_alarm::AlarmReport;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::notifications::NodeFailure;
use labkeeper_machine::{
    AlarmCommand, AlarmOp, ConditionReport, LogCommand, Machine, NotificationCommand, Operation,
    RequestOrigin,
};
use labkeeper_model::{AlarmId, Epoch, Name, NodeId, SessionId, TagPath, Timestamp};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let epoch = || prop_oneof![9 => Just(CURRENT), 1 => any::<u64>()];
    let segment = prop::sample::select(vec!["cryo", "cryo", "cryo", "hall", "ghost"]);
    let report =
        (segment, epoch(), vec(condition_report(), 0..6)).prop_map(|(segment, epoch, reports)| {
            LogCommand::Alarm(AlarmCommand::Report {
                node: NodeId(1),
                segment: segment.into(),
                epoch: Epoch(epoch),
                reports,
            })
        });
    let node_report = (
        epoch(),
        vec((node_alarm_id(), any::<bool>(), reason()), 0..3),
    )
        .prop_map(|(session, reports)| {
            let reports = reports
                .into_iter()
                .map(|(alarm, active, text)| SystemReport::new(alarm, active, text))
                .collect();
            LogCommand::Alarm(AlarmCommand::ReportSystem {
                node: NodeId(1),
                session: SessionId(session),
                reports,
            })
        });
    let health = prop::sample::select(vec![
        "node-stalled/a",
        "node-stalled/b",
        "node-stalled/ghost",
        "not-controlled/cryo",
        "sink/ghost",
    ]);
    let health = (health, prop::bool::weighted(0.7), reason()).prop_map(|(alarm, active, text)| {
        let reports = vec![SystemReport::new(
            AlarmId::parse(&format!("system/{alarm}")).expect("an alarm"),
            active,
            text,
        )];
        LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: NodeId(1),
            session: SessionId(CURRENT),
            reports,
        })
    });
    let of_owner =
        (epoch(), 0..3u8, any::<bool>(), reason()).prop_map(|(epoch, device, active, text)| {
            let cause = (text.len() % 3).to_string();
            let reports = vec![
                SystemReport::new(
                    AlarmId::parse(&format!("system/not-safe/d{device}")).expect("an alarm"),
                    active,
                    text,
                )
                .with_causes([cause]),
            ];
            LogCommand::Alarm(AlarmCommand::ReportOwner {
                node: NodeId(1),
                segment: "cryo".into(),
                epoch: Epoch(epoch),
                reports,
            })
        });
    let tags = || {
        vec(
            (0..3u8)
                .prop_map(|device| TagPath::parse(&format!("cryo/d{device}/t0")).expect("a path")),
            0..3,
        )
    };
    let lease_loss = (any::<i64>(), tags(), tags()).prop_map(|(at, written, unconfirmed)| {
        LogCommand::Alarm(AlarmCommand::ReportLeaseLoss {
            node: NodeId(1),
            at: Timestamp(at),
            written,
            unconfirmed,
        })
    });
    prop_oneof![20 => report, 2 => node_report, 2 => of_owner, 1 => lease_loss, 3 => health, 12 => alarm_op()].boxed()
}

/// Generates the leader's delivery reports, mostly for pending notifications, and route tests.
pub(crate) fn notification() -> BoxedStrategy<LogCommand> {
    let number = || prop_oneof![9 => 1..20u64, 1 => any::<u64>()];
    let attempt = prop_oneof![9 => 1..12u32, 1 => any::<u32>()];
    let route = prop::sample::select(vec!["ops", "ops", "ghost"])
        .prop_map(|route| Name::new(route).expect("a name"));
    let node_failure = (
        number(),
        1..3u32,
        0..5u64,
        super::text(),
        any::<[bool; 4]>(),
    )
        .prop_map(
            |(number, attempt, node, error, [is_permanent, ends_attempt, posted, mailed])| {
                NodeFailure {
                    number,
                    attempt,
                    node: NodeId(node),
                    error,
                    is_permanent,
                    ends_attempt,
                    posted,
                    mailed,
                }
            },
        );
    let command = prop_oneof![
        3 => vec(number(), 0..4).prop_map(|numbers| LogCommand::Notification(NotificationCommand::Sent { numbers })),
        6 => (number(), attempt, super::text()).prop_map(|(number, attempt, error)| LogCommand::Notification(NotificationCommand::Failed { number, attempt, error })),
        1 => (number(), 1..3u32, super::text()).prop_map(|(number, attempt, error)| LogCommand::Notification(NotificationCommand::FailedPermanently { number, attempt, error })),
        3 => node_failure.prop_map(NotificationCommand::NodeFailed).prop_map(LogCommand::Notification),
        1 => number().prop_map(|number| LogCommand::Notification(NotificationCommand::Posted { number })),
        1 => (route.clone(), super::text()).prop_map(|(route, error)| LogCommand::Notification(NotificationCommand::RecipientsRefused { route, error })),
        1 => (route.clone(), super::text()).prop_map(|(route, text)| LogCommand::Notification(NotificationCommand::TestResponse { route, text })),
        1 => (super::text(), any::<i64>(), any::<i32>()).prop_map(|(zone, from, seconds)| {
            let offsets = vec![labkeeper_model::site::ZoneOffset { from: labkeeper_model::Timestamp(from), seconds }];
            LogCommand::Notification(NotificationCommand::ZoneOffsets(labkeeper_model::site::ZoneOffsets { zone, offsets }))
        }),
        1 => (route, actor(), reason()).prop_map(|(route, actor, reason)| Operation::TestRoute { route }.into_command(RequestOrigin::new(actor, reason))),
    ];
    command.boxed()
}

/// Generates alarm ids. Most belong to one tag, so that its alarms go through many transitions. The
/// rest are alarms of other tags, device alarms and system alarms.
fn id() -> BoxedStrategy<AlarmId> {
    let tag = (
        1..3u8,
        0..3u8,
        prop::sample::select(vec!["high", "vital", "ghost"]),
    )
        .prop_map(|(device, tag, alarm)| format!("cryo/d{device}/t{tag}/{alarm}"));
    let system = prop::sample::select(vec![
        "system/node-lost/a",
        "system/node-lost/b",
        "system/no-keeper/cryo",
        "system/quarantined/d1",
        "interlock/x/tripped",
    ]);
    let frequent =
        prop::sample::select(vec!["cryo/d1/t0/high", "cryo/d1/t0/vital"]).prop_map(str::to_owned);
    let text = prop_oneof![20 => frequent, 4 => tag, 2 => (1..3u8).prop_map(|device| format!("cryo/d{device}/comm-fault")), 2 => system.prop_map(str::to_owned)];
    text.prop_map(|text| AlarmId::parse(&text).expect("an alarm"))
        .boxed()
}

fn node_alarm_id() -> BoxedStrategy<AlarmId> {
    prop::sample::select(vec![
        "system/clock/a",
        "system/disk/a",
        "system/clock/b",
        "system/node-lost/a",
    ])
    .prop_map(|text| AlarmId::parse(text).expect("an alarm"))
    .boxed()
}

fn condition_report() -> BoxedStrategy<ConditionReport> {
    let value = || option::of(super::value());
    let report = prop_oneof![
        6 => (0..3u8, value()).prop_map(|(severity, value)| AlarmReport::Active { severity, value }),
        6 => value().prop_map(|value| AlarmReport::Clear { value }),
        1 => super::text().prop_map(|cause| AlarmReport::Bad { cause: cause.into() }),
        1 => Just(AlarmReport::Good),
        1 => Just(AlarmReport::DelayPassed),
        1 => any::<bool>().prop_map(AlarmReport::Suppressed),
        1 => (any::<u32>(), any::<bool>(), any::<u8>(), value()).prop_map(|(cycles, active, severity, value)| AlarmReport::Chattering { cycles, active, severity, value }),
    ];
    let at = prop_oneof![20 => (0..2_000i64).prop_map(Timestamp::from_millis), 1 => any::<i64>().prop_map(Timestamp)];
    (id(), at, report)
        .prop_map(|(alarm, at, report)| ConditionReport { alarm, at, report })
        .boxed()
}

fn alarm_op() -> BoxedStrategy<LogCommand> {
    let occurrence = prop_oneof![9 => Just(CURRENT), 1 => 0..4u64];
    let until = option::weighted(0.7, (-5_000..5_000_000i64).prop_map(Timestamp::from_millis));
    let target = || (id(), actor(), reason());
    prop_oneof![
        6 => (target(), occurrence).prop_map(|((alarm, actor, comment), occurrence)| Operation::Alarm(alarm, AlarmOp::Acknowledge { occurrence }).into_command(RequestOrigin::new(actor, comment))),
        3 => (target(), until).prop_map(|((alarm, actor, reason), until)| Operation::Alarm(alarm, AlarmOp::Shelve { until }).into_command(RequestOrigin::new(actor, reason))),
        1 => target().prop_map(|(alarm, actor, reason)| Operation::Alarm(alarm, AlarmOp::Unshelve).into_command(RequestOrigin::new(actor, reason))),
        1 => target().prop_map(|(alarm, actor, reason)| Operation::Alarm(alarm, AlarmOp::OutOfService).into_command(RequestOrigin::new(actor, reason))),
        1 => target().prop_map(|(alarm, actor, reason)| Operation::Alarm(alarm, AlarmOp::ReturnToService).into_command(RequestOrigin::new(actor, reason))),
        2 => target().prop_map(|(alarm, actor, reason)| Operation::Alarm(alarm, AlarmOp::Reset).into_command(RequestOrigin::new(actor, reason))),
        1 => target().prop_map(|(alarm, actor, text)| Operation::Alarm(alarm, AlarmOp::Comment).into_command(RequestOrigin::new(actor, text))),
    ].boxed()
}

fn reason() -> BoxedStrategy<String> {
    prop_oneof![8 => Just("works".to_owned()), 2 => super::text()].boxed()
}

/// Replaces the placeholders with the current epoch and session, and converts time offsets into
/// timestamps.
pub(crate) fn resolve(command: &mut AlarmCommand, machine: &Machine, now: Timestamp) {
    let from_now = |time: &mut Timestamp| time.0 = time.0.saturating_add(now.0);
    match command {
        AlarmCommand::Report {
            node,
            segment,
            epoch,
            reports,
        } => {
            reports
                .iter_mut()
                .for_each(|report| from_now(&mut report.at));
            if *epoch == Epoch(CURRENT) {
                let ownership = machine.ownership(segment);
                *node = ownership.owner.unwrap_or(*node);
                *epoch = ownership.epoch;
            }
        }
        AlarmCommand::ReportSystem { node, session, .. } if *session == SessionId(CURRENT) => {
            *session = machine
                .session(*node)
                .map_or(SessionId(0), |session| session.id);
        }
        AlarmCommand::ReportOwner {
            node,
            segment,
            epoch,
            ..
        } if *epoch == Epoch(CURRENT) => {
            let ownership = machine.ownership(segment);
            *node = ownership.owner.unwrap_or(*node);
            *epoch = ownership.epoch;
        }
        AlarmCommand::ReportSystem { .. }
        | AlarmCommand::ReportOwner { .. }
        | AlarmCommand::ReportFailureSeen { .. }
        | AlarmCommand::ReportFailedStop { .. }
        | AlarmCommand::ReportLeaseLoss { .. } => {}
    }
}
