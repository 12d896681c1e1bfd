//! Estimates the writes of a setpoint's ramp, so that a client can warn about wear.

use crate::tags::Tags;
use labkeeper_model::site::PositionSource;
use labkeeper_model::{CommandId, CommandState};

/// Returns the writes from the latest reading to the command's target. Returns `None` if the
/// command has no ramp ahead, or the position is unknown.
pub(crate) fn remaining(tags: &Tags, id: &CommandId) -> Option<u64> {
    tags.with_readings(|machine, readings| {
        let command = machine.command(id)?;
        if !matches!(
            command.state(),
            CommandState::Committed | CommandState::Dispatched
        ) {
            return None;
        }

        let (device, tag) = machine.site().tag(&command.tag)?;
        let target = command.accepted.as_ref()?;
        let rate_per_s = tag.ramp_rate(target, command.ramp_per_s)?;

        let position_tag = match tag.position_source(command.tag.tag())? {
            PositionSource::Other(position) => command.tag.sibling(position)?,
            PositionSource::Own | PositionSource::Undeclared { .. } => command.tag.clone(),
        };
        let position = readings.sample(&position_tag, device).value?.as_f64()?;

        device.ramp_writes(tag, position, target, Some(rate_per_s))
    })
}
