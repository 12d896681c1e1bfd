//! Derives a node's assignments from the replicated state: which segments to control and under
//! which epoch, which to hand over, and which commands to execute. The module does no I/O and is
//! level-triggered. It compares the state with the running segments, so a missed change
//! notification only adds latency.
//!
//! ```text
//!  granted to my session ---------> control --- successor named ----> hand over: disconnect, then release
//!  granted to another node, to another session of mine, or to none -> no assignment: disconnect at once
//! ```
//!
//! A release cannot be withdrawn. A proposed release that got no response may be committed much
//! later, and the successor controls the segment from then on. So a node that has proposed to
//! release a segment never controls it again under that epoch, even if the successor is withdrawn.
//! The node keeps proposing the release until it appears in the replicated state. The state machine
//! then grants the segment again, possibly to the same node.
//!
//! An assignment is not a permission to write: the replica may not have applied a newer grant to
//! another node yet. Only the lease permits a write, and it is checked before each one.

use crate::takeover::Takeover;
use labkeeper_machine::{CommandKind, Machine, RampState, TagCommand};
use labkeeper_model::site::Verify;
use labkeeper_model::{
    CommandId, CommandState, Epoch, LogIndex, NodeId, SessionId, TagPath, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long an inherited command waits for its device after its deadline, because a reading may
/// still verify it. It covers the start of a Python process on a computer that has just booted.
pub const INHERITED_WAIT_MAX: Duration = Duration::from_secs(120);

/// What to do with a segment that is granted to this node's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignmentMode {
    /// Control its devices.
    Control,
    /// Finish the operations in flight, close the connections, and propose a `ReleaseSegment`,
    /// because a successor is waiting.
    HandOver,
}

/// The assignment of one segment to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The epoch of the grant.
    pub epoch: Epoch,
    pub mode: AssignmentMode,
}

/// Returns the assignments of node `me` under `session`, which is the session of its
/// [`crate::lease::Lease`].
pub fn assignments(
    machine: &Machine,
    me: NodeId,
    session: Option<SessionId>,
) -> BTreeMap<String, Assignment> {
    let Some(session) = session else {
        return BTreeMap::new();
    };

    // The session must match too. A grant to an earlier session of this node is not covered by the
    // lease that it holds now.
    let owned = machine
        .ownerships()
        .filter(|(_, ownership)| ownership.owner == Some(me) && ownership.session == session);
    let controlled = owned.map(|(segment, ownership)| {
        (
            segment.to_owned(),
            Assignment {
                epoch: ownership.epoch,
                mode: AssignmentMode::Control,
            },
        )
    });

    // This includes segments that were removed from the site. They belong to this node until it
    // releases them.
    let handed_over = machine
        .segments_to_release(me)
        .into_iter()
        .filter(|(segment, _)| machine.ownership(segment).session == session);
    let handed_over = handed_over.map(|(segment, epoch)| {
        (
            segment,
            Assignment {
                epoch,
                mode: AssignmentMode::HandOver,
            },
        )
    });
    // The handovers come last, so that they replace `Control` for the same segment.
    controlled.chain(handed_over).collect()
}

/// A step that brings the running segments in line with the assignments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Close the segment's connections at once.
    Disconnect {
        segment: String,
        /// The epoch under which this node controlled the segment.
        epoch: Epoch,
    },
    /// Let the operations in flight finish, close the segment's connections, then propose a
    /// `ReleaseSegment`. This step is repeated until the release appears in the replicated state,
    /// so a lost proposal is retried.
    Release {
        segment: String,
        /// The epoch under which this node owns the segment.
        epoch: Epoch,
    },
    /// Start the takeover of the segment.
    TakeOver {
        segment: String,
        /// The epoch of the grant.
        epoch: Epoch,
    },
}

/// Returns the steps that lead from the `running` segments and their epochs to the assignments.
/// Disconnects come first. `was_released` returns whether this process has ever proposed to release
/// a segment under an epoch.
pub fn steps(
    assigned: &BTreeMap<String, Assignment>,
    running: &BTreeMap<String, Epoch>,
    was_released: impl Fn(&str, Epoch) -> bool,
) -> Vec<Step> {
    let mut steps = vec![];
    for (segment, &epoch) in running {
        // A new epoch is a new ownership, even on the same node. It must begin with a takeover,
        // which reads the devices first (A12).
        let is_obsolete = assigned
            .get(segment)
            .is_none_or(|assignment| assignment.epoch != epoch);
        if is_obsolete {
            steps.push(Step::Disconnect {
                segment: segment.clone(),
                epoch,
            });
        }
    }

    for (segment, &Assignment { epoch, mode }) in assigned {
        let must_release = was_released(segment, epoch) || mode == AssignmentMode::HandOver;
        let is_running = running.get(segment) == Some(&epoch);
        if must_release {
            steps.push(Step::Release {
                segment: segment.clone(),
                epoch,
            });
        } else if !is_running {
            steps.push(Step::TakeOver {
                segment: segment.clone(),
                epoch,
            });
        }
    }
    steps
}

/// Returns the commands of a segment that may be executed now, each with its verification. A
/// command qualifies if it is outstanding, its device is enabled, no write hold blocks it, and it
/// need not wait for an earlier command.
///
/// No command overtakes an action on the same device. No action overtakes a setpoint that the same
/// device does not have yet. Setpoints of different tags do not wait for each other, and nothing
/// waits for a ramp that has started or is paused. A stop waits for nothing.
pub fn commands(
    machine: &Machine,
    segment: &str,
    takeover: &Takeover,
) -> Vec<(Arc<TagCommand>, Option<Verify>)> {
    commands_from(
        machine,
        segment,
        takeover,
        &mut 0,
        |_| false,
        |_| false,
        |_| false,
    )
}

/// Like [`commands`], but may skip the commands that earlier calls with this `cursor` have
/// returned. A new setpoint then costs the same however many others are open. A cursor of 0 skips
/// nothing. A command that `has_job` is left out, but others still wait for it. A command that
/// [`is_overdue`] waits for nothing, because its job can only end it.
///
/// A setpoint for the safe value passes the actions of a device for which `is_passable` holds. It
/// still waits for an earlier stop, which would end its move.
pub fn commands_from(
    machine: &Machine,
    segment: &str,
    takeover: &Takeover,
    cursor: &mut LogIndex,
    has_job: impl Fn(&CommandId) -> bool,
    is_overdue: impl Fn(&TagCommand) -> bool,
    is_passable: impl Fn(&str) -> bool,
) -> Vec<(Arc<TagCommand>, Option<Verify>)> {
    // An action depends on all earlier commands.
    let has_action = machine
        .outstanding_from(segment, *cursor)
        .any(|record| record.kind == CommandKind::Action);
    let from = if has_action { 0 } else { *cursor };
    *cursor = if has_action {
        0
    } else {
        machine.applied().saturating_add(1)
    };

    let mut with_command = BTreeSet::new();
    let mut with_action = BTreeSet::new();
    let mut with_stop = BTreeSet::new();
    let mut ready = vec![];
    for record in machine.outstanding_from(segment, from) {
        let device = record.tag.device();
        let is_action = record.kind == CommandKind::Action;
        let is_stop = machine.is_stop(record);
        // Such a command needs a job that ends it, also under a hold. The safe action waits for that.
        let must_end = has_action && safe_action_behind_waiting_work(machine, record).is_some();
        let is_admitted = must_end || machine.hold_admits(record);
        let is_allowed = is_stop || (takeover.is_enabled(device) && is_admitted);

        let blocked = if is_action {
            &with_command
        } else {
            &with_action
        };
        let passes_actions = || {
            !is_action
                && machine.sets_safe_value(record)
                && is_passable(device)
                && !with_stop.contains(device)
        };
        let is_next = is_allowed && (is_stop || !blocked.contains(device) || passes_actions());
        if !has_job(&record.id) && (is_next || is_overdue(record)) {
            ready.extend(with_verification(machine, record));
        }

        if !is_allowed {
            // The command can become ready without a new log entry, so the next call must see it
            // again.
            *cursor = record.log_index.min(*cursor);
        } else if must_end || (has_action && is_in_progress(machine, record)) {
            with_command.insert(device);
            if is_action {
                with_action.insert(device);
            }
            if is_stop {
                with_stop.insert(device);
            }
        }
    }
    ready
}

/// Returns the tag of a later command for a safe state that has to wait for `record`.
pub fn delayed_safe_command(machine: &Machine, record: &TagCommand) -> Option<TagPath> {
    let record = machine.command(&record.id)?;
    if !is_in_progress(machine, record) {
        return None;
    }

    let later = safe_commands_after(machine, record).next()?;
    Some(later.tag.clone())
}

/// Returns the tag of a later safe action, for which the owner must end `record` instead of sending
/// it. `record` then waits with its run or restore, which can last for a day. If it were only
/// passed, it could switch the equipment on again afterwards.
pub fn safe_action_behind_waiting_work(machine: &Machine, record: &TagCommand) -> Option<TagPath> {
    let record = machine.command(&record.id)?;
    if !waits_with_its_sender(machine, record) {
        return None;
    }

    safe_action_of_another_sender(machine, record)
}

/// Like [`safe_action_behind_waiting_work`], for a command that the owner has tried to send in vain.
/// Its device is busy or unreachable, and would get the command just before the safe action.
pub fn safe_action_behind_unsent_command(
    machine: &Machine,
    record: &TagCommand,
) -> Option<TagPath> {
    let record = machine.command(&record.id)?;
    let leads_to_safety = machine.sets_safe_value(record) || machine.is_stop(record);
    if leads_to_safety || !is_in_progress(machine, record) {
        return None;
    }

    safe_action_of_another_sender(machine, record)
}

/// The commands of one run or user keep their order, so that an outage alone fails none of them.
fn safe_action_of_another_sender(machine: &Machine, record: &TagCommand) -> Option<TagPath> {
    let sender = machine.sender_of(record);
    let is_from_another =
        |later: &TagCommand| later.actor != record.actor || machine.sender_of(later) != sender;

    safe_commands_after(machine, record)
        .find(|later| later.kind == CommandKind::Action && is_from_another(later))
        .map(|later| later.tag.clone())
}

/// Returns whether a command's run or restore keeps it from being sent.
fn waits_with_its_sender(machine: &Machine, record: &TagCommand) -> bool {
    let is_unwritten = matches!(
        record.state(),
        CommandState::Committed | CommandState::Dispatched
    );
    if !is_unwritten || !machine.is_sender_waiting(record) {
        return false;
    }

    match record.kind {
        // The intent precedes the send, so only the job knows whether a dispatched action is unsent.
        CommandKind::Action => !machine.is_stop(record),
        CommandKind::Setpoint => machine.is_suspended(record),
    }
}

/// Returns the later commands for a safe state that must keep their order with `record`.
fn safe_commands_after<'a>(
    machine: &'a Machine,
    record: &'a TagCommand,
) -> impl Iterator<Item = &'a Arc<TagCommand>> {
    let is_ordered = move |later: &TagCommand| {
        later.tag.device() == record.tag.device()
            && (record.kind == CommandKind::Action || later.kind == CommandKind::Action)
            && later.state() == CommandState::Committed
            && !machine.is_stop(later)
    };

    machine
        .outstanding_from(record.tag.segment(), record.log_index)
        .skip_while(|earlier| earlier.id != record.id)
        .skip(1)
        .filter(move |later| is_ordered(later) && machine.sets_safe_value(later))
}

/// Returns whether a command has waited too long for its turn or its device. Only the owner can end
/// it, and its job writes nothing after the deadline. A ramp that has started has no deadline.
/// `inherited_for` is how long this owner has had an inherited command.
pub fn is_overdue(
    machine: &Machine,
    record: &TagCommand,
    now: Timestamp,
    inherited_for: Option<Duration>,
) -> bool {
    let has_ramp_started =
        || record.state() == CommandState::Dispatched && is_ramp(machine, record);
    let extension = || machine.deadline_extension(record, now);
    now >= record.deadline
        && now >= record.deadline.saturating_add(extension())
        && inherited_for.is_none_or(|time| time >= INHERITED_WAIT_MAX)
        && !has_ramp_started()
}

/// Returns whether a command's value is approached in steps.
pub fn is_ramp(machine: &Machine, record: &TagCommand) -> bool {
    let tag = machine.site().tag(&record.tag);
    tag.zip(record.accepted.as_ref())
        .is_some_and(|((_, tag), target)| tag.ramp_rate(target, record.ramp_per_s).is_some())
}

fn with_verification(
    machine: &Machine,
    record: &Arc<TagCommand>,
) -> Option<(Arc<TagCommand>, Option<Verify>)> {
    let (device, _) = machine.site().tag(&record.tag)?;
    let (name, spec) = device.tags.get_key_value(record.tag.tag())?;
    let verification = spec.verification(name, record.accepted.as_ref()?);
    Some((Arc::clone(record), verification))
}

/// Returns whether later commands may have to wait for this one.
fn is_in_progress(machine: &Machine, record: &TagCommand) -> bool {
    match (record.kind, record.state()) {
        (CommandKind::Action, CommandState::Committed | CommandState::Dispatched) => true,
        (CommandKind::Setpoint, CommandState::Committed) => !is_paused_ramp(machine, record),
        (CommandKind::Setpoint, CommandState::Dispatched) => !is_ramp(machine, record),
        _ => false,
    }
}

/// A user or an outage can pause a ramp before its first step, for any length of time. A later
/// action, even a safe one, would expire behind it.
fn is_paused_ramp(machine: &Machine, record: &TagCommand) -> bool {
    machine
        .ramp_of(record)
        .is_some_and(|ramp| ramp.state == RampState::Paused || machine.is_suspended(record))
}

#[cfg(test)]
#[path = "assignment_tests.rs"]
mod tests;
