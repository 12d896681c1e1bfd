//! Generates session and ownership commands, and resolves their placeholders to the sessions,
//! renewals and epochs that the sender would know.

use super::{actor, extreme_time, tag, text, value};
use labkeeper_machine::{
    InterlockCommand, LogCommand, Machine, Operation, ReconcileOutcome, RequestOrigin,
};
use labkeeper_model::{Epoch, LeaseTerms, Name, NodeId, SessionId, Timestamp};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use std::time::Duration;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    prop_oneof![
        4 => (node(), number(), terms()).prop_map(|(node, after, terms)| LogCommand::OpenSession { node, after: SessionId(after), terms }),
        6 => (node(), number(), number()).prop_map(|(node, session, seq)| LogCommand::RenewSession { node, session: SessionId(session), seq }),
        3 => (node(), number(), number()).prop_map(|(node, session, seq)| LogCommand::ExpireSession { node, session: SessionId(session), seq }),
        1 => (node(), number()).prop_map(|(node, session)| LogCommand::EndSession { node, session: SessionId(session) }),
        10 => (node(), number(), segment(), number()).prop_map(|(node, session, segment, epoch)| {
            LogCommand::ReleaseSegment { node, session: SessionId(session), segment, epoch: Epoch(epoch) }
        }),
        4 => (node(), prop::bool::weighted(0.7), actor(), text()).prop_map(|(node, draining, actor, reason)| {
            Operation::SetDraining { node, draining }.into_command(RequestOrigin::new(actor, reason))
        }),
        2 => Just(LogCommand::PlaceSegments),
        2 => (node(), number(), number()).prop_map(|(node, session, version)| LogCommand::ConfirmSite { node, session: SessionId(session), version }),
        14 => reach(),
        1 => paths(),
        2 => takeover(),
        2 => (node(), segment(), number(), vec((tag(), reconciled()), 0..4)).prop_map(|(node, segment, epoch, outcomes)| {
            LogCommand::ReportReconciled { node, segment, epoch: Epoch(epoch), outcomes }
        }),
        2 => (tag(), actor(), text()).prop_map(|(tag, actor, reason)| Operation::ReleaseHold { tag, adopt: None }.into_command(RequestOrigin::new(actor, reason))),
        2 => (node(), device(), number(), option::of(text())).prop_map(|(node, device, epoch, reason)| {
            LogCommand::SetQuarantine { node, device, epoch: Epoch(epoch), reason }
        }),
    ]
    .boxed()
}

/// Generates a node id. A small number is a placeholder for one of the site's nodes.
pub(super) fn node() -> BoxedStrategy<NodeId> {
    prop_oneof![19 => 0..4u64, 1 => any::<u64>()]
        .prop_map(NodeId)
        .boxed()
}

/// Generates a session, sequence, epoch or version number. [`CURRENT`] is a placeholder (see
/// [`resolve`]); other numbers are used as they are.
pub(super) fn number() -> BoxedStrategy<u64> {
    prop_oneof![12 => Just(CURRENT), 2 => 0..6u64, 1 => any::<u64>()].boxed()
}

/// The placeholder for the current session, sequence, epoch or version number.
pub(crate) const CURRENT: u64 = 7;

fn terms() -> BoxedStrategy<LeaseTerms> {
    let lease = prop_oneof![9 => Just(Duration::from_millis(1_500)), 1 => any::<u64>().prop_map(Duration::from_nanos)];
    lease
        .prop_map(|lease| LeaseTerms {
            lease,
            ..LeaseTerms::default()
        })
        .boxed()
}

pub(super) fn segment() -> BoxedStrategy<String> {
    prop_oneof![8 => Just("cryo".to_owned()), 4 => Just("hall".to_owned()), 1 => text()].boxed()
}

fn device() -> BoxedStrategy<Name> {
    prop::sample::select(vec!["d1", "d2", "d9"])
        .prop_map(|device| Name::new(device).expect("a name"))
        .boxed()
}

fn paths() -> BoxedStrategy<LogCommand> {
    let found = (vec(device(), 0..3), vec(tag(), 0..3));
    (node(), number(), segment(), found)
        .prop_map(|(node, session, segment, (missed, outputs))| {
            LogCommand::ReportPaths(labkeeper_machine::PathUpdate {
                node,
                session: SessionId(session),
                segment,
                epoch: Epoch(CURRENT),
                missed: missed.into_iter().collect(),
                differing_outputs: outputs.into_iter().collect(),
                retained_inputs: [].into(),
            })
        })
        .boxed()
}

fn reach() -> BoxedStrategy<LogCommand> {
    let device_counts = prop_oneof![6 => Just((0u32, 4u32)), 6 => Just((4, 4)), 3 => (0..5u32, Just(4u32)), 1 => any::<(u32, u32)>()];
    (
        node(),
        number(),
        segment(),
        option::of(number()),
        device_counts,
    )
        .prop_map(
            |(node, session, segment, epoch, (reached, total))| LogCommand::ReportReach {
                node,
                session: SessionId(session),
                segment,
                epoch: epoch.map(Epoch),
                reached,
                total,
            },
        )
        .boxed()
}

fn takeover() -> BoxedStrategy<LogCommand> {
    let time = || prop_oneof![8 => (-5_000..5_000i64).prop_map(Timestamp::from_millis), 1 => extreme_time()];
    (
        node(),
        segment(),
        number(),
        time(),
        time(),
        time(),
        any::<u32>(),
        any::<u32>(),
    )
        .prop_map(
            |(node, segment, epoch, connected, read, enabled, devices_reached, devices)| {
                LogCommand::ReportTakeover {
                    node,
                    segment,
                    epoch: Epoch(epoch),
                    connected,
                    read,
                    enabled,
                    devices_reached,
                    devices,
                }
            },
        )
        .boxed()
}

fn reconciled() -> BoxedStrategy<ReconcileOutcome> {
    (0..6u8, value())
        .prop_map(|(kind, actual)| match kind {
            0 => ReconcileOutcome::Matches,
            1 => ReconcileOutcome::Adopted { actual },
            2 => ReconcileOutcome::Reasserted { actual },
            3 => ReconcileOutcome::DrivenSafe { actual },
            4 => ReconcileOutcome::Held { actual },
            _ => ReconcileOutcome::Unreadable,
        })
        .boxed()
}

/// Replaces [`CURRENT`] with the value that the sender would know, and converts time offsets from
/// `now` into timestamps.
pub(crate) fn resolve(command: &mut LogCommand, machine: &Machine, now: Timestamp) {
    let session_and_seq = |node: NodeId| {
        machine
            .session(node)
            .map_or((0, 0), |session| (session.id.0, session.seq))
    };
    let set_current = |slot: &mut u64, current: u64| {
        if *slot == CURRENT {
            *slot = current;
        }
    };
    let resolve_session = |node: &mut NodeId, session: &mut SessionId| {
        *node = pick_live_node(*node, machine);
        set_current(&mut session.0, session_and_seq(*node).0);
    };
    let resolve_owner = |node: &mut NodeId, segment: &str, epoch: &mut Epoch| {
        if epoch.0 == CURRENT {
            let ownership = machine.ownership(segment);
            *node = ownership.owner.unwrap_or(*node);
            *epoch = ownership.epoch;
        }
    };
    match command {
        LogCommand::OpenSession { node, after, .. } => {
            *node = pick(*node, machine.nodes().keys().copied().collect());
            set_current(&mut after.0, session_and_seq(*node).0);
        }
        LogCommand::RenewSession { node, session, seq } => {
            resolve_session(node, session);
            set_current(seq, session_and_seq(*node).1.saturating_add(1));
        }
        LogCommand::ExpireSession { node, session, seq } => {
            resolve_session(node, session);
            set_current(seq, session_and_seq(*node).1);
        }
        LogCommand::EndSession { node, session } => resolve_session(node, session),
        LogCommand::ConfirmSite {
            node,
            session,
            version,
        } => {
            resolve_session(node, session);
            set_current(version, machine.site_version());
        }
        LogCommand::ReleaseSegment {
            node,
            session,
            segment,
            epoch,
        } => {
            let pending_release =
                |node: &NodeId| Some((*node, machine.segments_to_release(*node).pop()?));
            match machine
                .sessions()
                .keys()
                .find_map(pending_release)
                .filter(|_| *epoch == Epoch(CURRENT))
            {
                Some((owner, (owned_segment, owned_epoch))) => {
                    *node = owner;
                    *segment = owned_segment;
                    *epoch = owned_epoch;
                }
                // Occasionally, an owner releases a segment without being asked to.
                None if *node > NodeId(2) => resolve_owner(node, segment, epoch),
                None => {}
            }
            set_current(&mut session.0, session_and_seq(*node).0);
        }
        LogCommand::ReportReach {
            node,
            session,
            segment,
            epoch,
            ..
        } => {
            match epoch {
                Some(epoch) => resolve_owner(node, segment, epoch),
                None => *node = pick_live_node(*node, machine),
            }
            set_current(&mut session.0, session_and_seq(*node).0);
        }
        LogCommand::ReportTakeover {
            node,
            segment,
            epoch,
            connected,
            read,
            enabled,
            ..
        } => {
            resolve_owner(node, segment, epoch);
            [connected, read, enabled]
                .into_iter()
                .for_each(|time| time.0 = time.0.saturating_add(now.0));
        }
        LogCommand::ReportReconciled {
            node,
            segment,
            epoch,
            ..
        } => resolve_owner(node, segment, epoch),
        LogCommand::ReportPaths(update) => {
            update.node = pick_live_node(update.node, machine);
            update.epoch = machine.ownership(&update.segment).epoch;
            if update.session == SessionId(CURRENT)
                && let Some(session) = machine.session(update.node)
            {
                update.session = session.id;
            }
        }
        LogCommand::SetQuarantine {
            node,
            device,
            epoch,
            ..
        } => {
            let segment = machine
                .site()
                .devices
                .get(device)
                .map_or("", |spec| spec.segment.as_str());
            resolve_owner(node, segment, epoch);
        }
        LogCommand::Interlock(InterlockCommand::Report {
            node,
            segment,
            epoch,
            ..
        }) => resolve_owner(node, segment, epoch),
        _ => {}
    }
}

/// Maps a small number to a node with a live session. Node ids are log indexes, so a random number
/// would rarely match one.
pub(crate) fn pick_live_node(number: NodeId, machine: &Machine) -> NodeId {
    pick(
        number,
        machine
            .sessions()
            .iter()
            .filter(|(_, session)| session.alive)
            .map(|(node, _)| *node)
            .collect(),
    )
}

fn pick(number: NodeId, nodes: Vec<NodeId>) -> NodeId {
    let index = usize::try_from(number.0)
        .ok()
        .filter(|number| *number < 25 && !nodes.is_empty());
    index.map_or(number, |index| nodes[index % nodes.len()])
}
