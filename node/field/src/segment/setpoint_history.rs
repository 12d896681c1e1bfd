//! Records committed setpoints from the replicated state in the history. Each setpoint is recorded
//! once, with its commit time.

use super::Segment;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::state::{CommandKind, TagCommand};
use labkeeper_model::{TagPath, Timestamp, Value};
use labkeeper_recorder::{CommittedSetpoint, SetpointCursor};
use std::collections::BTreeMap;

/// Records the setpoints that were committed since the last call, whether this owner or the
/// previous one made that call. Idempotent.
pub(crate) fn record(segment: &Segment) {
    let recorder = &segment.context.recorder;
    let recording = &segment.recording;
    let Some(recorded) = recorder.setpoint_cursor(recording, clock::now()) else {
        return;
    };

    let is_new = |command: &TagCommand| {
        command.log_index > recorded.entry && committed_at(command) >= recorded.time
    };
    let is_in_segment = |tag: &TagPath| tag.segment() == segment.name;

    let (mut committed, current, until) = segment.context.cluster.read(|machine| {
        let newest = machine
            .recent_commands()
            .take_while(|command| is_new(command))
            .filter(|command| is_in_segment(&command.tag));
        let stopped = machine
            .stopped_ramp_setpoints()
            .filter(|(tag, _, time)| is_in_segment(tag) && *time > recorded.time);
        let stopped = stopped.map(|(tag, value, time)| CommittedSetpoint {
            tag: tag.clone(),
            time,
            value: value.clone(),
        });
        let assigned = assigned_setpoints(machine, &segment.name)
            .filter(|setpoint| setpoint.time > recorded.time);
        let committed: Vec<CommittedSetpoint> = stopped
            .chain(assigned)
            .chain(newest.filter_map(|command| to_history_entry(command)))
            .collect();

        let current: BTreeMap<TagPath, Value> = if recording.needs_current_setpoints() {
            let is_committed =
                |tag: &TagPath| !committed.iter().any(|setpoint| setpoint.tag == *tag);
            let segment_setpoints = machine
                .setpoints()
                .filter(|(tag, _)| is_in_segment(tag) && is_committed(tag));
            segment_setpoints
                .map(|(tag, setpoint)| (tag.clone(), setpoint.value.clone()))
                .collect()
        } else {
            BTreeMap::new()
        };

        (
            committed,
            current,
            SetpointCursor {
                entry: machine.applied(),
                time: machine.time(),
            },
        )
    });

    if recording.needs_current_setpoints() {
        recording.set_current_setpoints(&current);
    }

    // The commands were collected newest first.
    committed.reverse();
    committed.sort_by_key(|setpoint| setpoint.time);
    recorder.record_setpoints(recording, committed, until);
}

/// Returns the current setpoints that the actions of a segment's actors have assigned.
fn assigned_setpoints<'a>(
    machine: &'a Machine,
    segment: &'a str,
) -> impl Iterator<Item = CommittedSetpoint> + 'a {
    let actors = machine
        .site()
        .devices
        .iter()
        .filter(move |(_, device)| device.is_actor() && device.segment.as_str() == segment);
    let tags = actors.flat_map(|(name, device)| {
        device
            .tags
            .keys()
            .map(move |tag| TagPath::new(&device.segment, name, tag))
    });

    tags.filter_map(move |tag| {
        let setpoint = machine.setpoint(&tag)?;
        let is_assigned = machine.command(&setpoint.command_id)?.kind == CommandKind::Action;
        is_assigned.then_some(CommittedSetpoint {
            tag,
            time: setpoint.time?,
            value: setpoint.value.clone(),
        })
    })
}

fn committed_at(command: &TagCommand) -> Timestamp {
    command
        .steps
        .first()
        .map_or(Timestamp::default(), |(_, time)| *time)
}

/// Converts a command to a history entry. Returns `None` for an action or a rejected command.
fn to_history_entry(command: &TagCommand) -> Option<CommittedSetpoint> {
    let value = command
        .accepted
        .clone()
        .filter(|_| command.kind == CommandKind::Setpoint)?;
    Some(CommittedSetpoint {
        tag: command.tag.clone(),
        time: committed_at(command),
        value,
    })
}
