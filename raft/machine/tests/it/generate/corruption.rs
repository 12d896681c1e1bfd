//! Generates inconsistent dumps. A bug, or file corruption that the checksum misses, could give
//! such a dump to a starting node.

use labkeeper_machine::commands::control_lock::{ControlLock, HandoverRequest};
use labkeeper_machine::interlocks::InterlockState;
use labkeeper_machine::notifications::{Outbox, PendingNotification};
use labkeeper_machine::{Cooldown, Dump, Ownership, ReachReport, TagCommand};
use labkeeper_model::site::Priority;
use labkeeper_model::{
    AlarmId, CommandState, Epoch, Name, NodeId, Revision, Scope, SessionId, Timestamp,
};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

type Corruption = fn(&mut Dump);

fn change_commands(dump: &mut Dump, change: fn(&mut TagCommand)) {
    for stored in &mut dump.commands {
        let mut record = stored.load().expect("a command");
        change(Arc::make_mut(&mut record));
        *stored = record.into();
    }
}

fn extreme_reach_report() -> ReachReport {
    ReachReport {
        reached: u32::MAX,
        total: u32::MAX,
        at: Timestamp(i64::MAX),
        since: Timestamp(i64::MIN),
    }
}

fn invalid_control_lock() -> ControlLock {
    let at = Timestamp(i64::MAX);
    let handover_request = Some(HandoverRequest {
        actor: String::new(),
        reason: String::new(),
        at,
    });
    ControlLock {
        holder: String::new(),
        client: String::new(),
        reason: String::new(),
        since: at,
        duration: Duration::ZERO,
        until: Timestamp(0),
        handover_request,
    }
}

/// Returns a notification with extreme values, for a route that is not configured.
fn orphaned_notification(number: u64) -> PendingNotification {
    PendingNotification {
        number,
        route: Name::new("ghost").expect("a name"),
        alarm: AlarmId::parse("system/disk/ghost").expect("an alarm"),
        occurrence: u64::MAX,
        transition: String::new(),
        state: String::new(),
        priority: Priority::Critical,
        segment: None,
        text: "".into(),
        log_index: u64::MAX,
        at: Timestamp(i64::MAX),
        attempts: u32::MAX,
        next: Timestamp(i64::MIN),
        error: "".into(),
        is_refused: false,
        posted: false,
        mailed: false,
        open_attempt: None,
    }
}

/// Generates up to four changes to a dump. Each may contradict the rest of the state.
pub(crate) fn corruptions() -> BoxedStrategy<Vec<Corruption>> {
    let changes: Vec<Corruption> = vec![
        |dump| dump.site = Arc::default(),
        |dump| dump.site_id = None,
        |dump| dump.site_version = u64::MAX,
        |dump| dump.applied = 0,
        |dump| dump.applied = u64::MAX,
        |dump| dump.time = Timestamp(i64::MAX),
        |dump| dump.time = Timestamp(i64::MIN),
        |dump| dump.nodes.clear(),
        |dump| {
            dump.nodes = dump
                .nodes
                .values()
                .cloned()
                .zip(0..)
                .map(|(node, n)| (NodeId(u64::MAX - n), node))
                .collect()
        },
        |dump| {
            drop(
                dump.nodes
                    .values()
                    .next()
                    .cloned()
                    .map(|node| dump.nodes.insert(NodeId(0), node)),
            )
        },
        |dump| {
            dump.ownerships.values_mut().for_each(|o| {
                *o = Ownership {
                    owner: Some(NodeId(1)),
                    epoch: Epoch::MAX,
                    ..Ownership::default()
                }
            })
        },
        |dump| dump.ownerships.clear(),
        |dump| {
            dump.ownerships.extend([(
                String::new(),
                Ownership {
                    owner: Some(NodeId(77)),
                    ..Ownership::default()
                },
            )])
        },
        |dump| {
            dump.ownerships
                .values_mut()
                .for_each(|o| (o.successor, o.session) = (o.owner, SessionId::MAX))
        },
        |dump| dump.sessions.clear(),
        |dump| {
            dump.sessions
                .values_mut()
                .for_each(|session| (session.id, session.seq) = (SessionId::MAX, u64::MAX))
        },
        |dump| {
            dump.sessions
                .values_mut()
                .for_each(|session| session.alive = !session.alive)
        },
        |dump| dump.last_session = SessionId(0),
        |dump| dump.last_session = SessionId::MAX,
        |dump| dump.draining.extend([0, 1, u64::MAX].map(NodeId)),
        |dump| {
            drop(dump.reach_reports.insert(
                "ghost".into(),
                [(NodeId(77), extreme_reach_report())].into(),
            ))
        },
        |dump| {
            dump.reach_reports
                .values_mut()
                .flat_map(|reports| reports.values_mut())
                .for_each(|report| *report = extreme_reach_report())
        },
        |dump| {
            dump.cooldowns.extend([(
                "cryo".into(),
                Cooldown {
                    moved: Timestamp(i64::MAX),
                    duration: Duration::MAX,
                },
            )])
        },
        |dump| {
            dump.takeovers = dump
                .takeovers
                .iter()
                .cycle()
                .take(dump.takeovers.len() * 300)
                .cloned()
                .collect()
        },
        |dump| {
            dump.takeovers
                .iter_mut()
                .for_each(|record| Arc::make_mut(record).assigned = Timestamp(i64::MAX))
        },
        |dump| dump.setpoints.clear(),
        |dump| {
            dump.setpoints
                .values_mut()
                .for_each(|setpoint| Arc::make_mut(setpoint).revision = Revision::MAX)
        },
        |dump| {
            dump.setpoints
                .values_mut()
                .for_each(|setpoint| Arc::make_mut(setpoint).state = CommandState::Written)
        },
        |dump| dump.commands.clear(),
        |dump| dump.commands.extend(dump.commands.clone()),
        |dump| change_commands(dump, |record| record.steps.clear()),
        |dump| {
            change_commands(dump, |record| {
                record
                    .steps
                    .push((CommandState::Committed, Timestamp(i64::MIN)))
            })
        },
        |dump| change_commands(dump, |record| record.accepted = None),
        |dump| change_commands(dump, |record| record.log_index = u64::MAX),
        |dump| change_commands(dump, |record| record.deadline = Timestamp(i64::MAX)),
        |dump| {
            dump.control_locks.held.values_mut().for_each(|control| {
                control.until = Timestamp(i64::MAX);
                control.duration = Duration::MAX;
            })
        },
        |dump| {
            dump.control_locks.held.extend([(
                Scope::parse("group/ghost").expect("a scope"),
                invalid_control_lock(),
            )])
        },
        |dump| {
            drop(dump.interlocks.states.insert(
                Name::new("ghost").expect("a name"),
                InterlockState::default(),
            ))
        },
        |dump| {
            dump.interlocks.states.values_mut().for_each(|state| {
                state.epoch = Epoch::MAX;
                state.latched = true;
                state.verdict = None;
            })
        },
        |dump| {
            dump.notifications = Outbox::restore(
                vec![orphaned_notification(0), orphaned_notification(u64::MAX)],
                7,
                vec![orphaned_notification(1); 200],
                BTreeMap::new(),
            )
        },
        |dump| dump.audit.reverse(),
        |dump| drop(dump.audit.pop()),
        |dump| {
            dump.audit
                .iter_mut()
                .for_each(|entry| Arc::make_mut(entry).number = u64::MAX)
        },
        |dump| dump.audit_next = 0,
        |dump| (dump.audit, dump.audit_next) = (vec![], u64::MAX),
    ];
    prop::sample::subsequence(changes, 0..5).boxed()
}
