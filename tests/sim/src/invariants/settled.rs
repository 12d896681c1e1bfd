//! At the end of a run, no work is left: every command has finished, every takeover has been
//! reported, and no tag waits for the operator.
//!
//! Rationale: a system that does nothing is trivially safe. Clients stop sending requests one
//! deadline plus a few seconds before the end. A segment that was granted shortly before the end,
//! for example on failback, gets time to complete its takeover.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use std::time::Duration;

/// The time allowed from a grant to its takeover report. It covers reading healthy devices and
/// committing one entry.
const REPORTED_WITHIN: Duration = Duration::from_secs(2);
/// The time from a grant until the operator has released the last hold. The operator releases one
/// tag a second, each of the three segments has two such tags, and requests may be lost.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(12);

pub(super) struct Settled;

impl Invariant for Settled {
    fn name(&self) -> &'static str {
        "settled"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let (Observation::End, reference) = (observation, world.log.reference()) else {
            return Ok(());
        };
        let mut since_last_grant = Duration::MAX;
        for segment in &world.plant.segments {
            let outstanding: Vec<_> = reference
                .outstanding(segment)
                .map(|record| (record.id, &record.tag, record.state()))
                .collect();
            ensure(outstanding.is_empty(), || {
                format!("{segment}: {outstanding:?} are outstanding")
            })?;
            let Some(takeover) = reference
                .takeovers()
                .rev()
                .find(|takeover| takeover.segment == *segment)
            else {
                continue;
            };
            let granted = world
                .log
                .since(takeover.log_index - 1)
                .next()
                .map(|entry| entry.committed);
            let since = granted.map_or(Duration::MAX, |at| world.env.now.since(at));
            let is_reported = takeover
                .report
                .is_some_and(|report| report.devices_reached > 0);
            ensure(since < REPORTED_WITHIN || is_reported, || {
                format!("{takeover:?} was not completed")
            })?;
            since_last_grant = since_last_grant.min(since);
        }
        let held: Vec<_> = reference.held_tags().collect();
        ensure(
            since_last_grant < CONFIRMED_WITHIN || held.is_empty(),
            || format!("{held:?} are held"),
        )
    }
}
