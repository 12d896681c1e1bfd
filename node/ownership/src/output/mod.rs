//! The controller of one output. It has all demands on the output, chooses the one that may move
//! it, and decides each read and write of that move (ADR 0089). It does no I/O, and the caller
//! supplies the time.
//!
//! ```text
//!   lost lease ──┐            ┌► forced ────┐    rate          approach.rs
//!   trip ────────┤            │  retried    ├──► position      location.rs, tracking.rs
//!   takeover ────┼─► choice ──┤             │    arrival       arrival.rs
//!   command ─────┤            └► requested ─┘    failure       a command's state, or `not-safe`
//!   reassertion ─┘               can fail
//! ```
//!
//! The caller adds a [`Demand`], and then performs each [`Request`] that [`Controller::next`]
//! returns for it. The write guard calls [`Controller::check_write`] just before a frame is sent.

mod approach;
mod convergence;
mod demand;
mod exchange;
mod forced;
mod forced_ramp;
#[cfg(test)]
mod forced_tests;
mod location;
mod overrides;
mod position;
#[cfg(test)]
mod position_tests;
mod proof;
mod repetition;
#[cfg(test)]
mod repetition_tests;
mod requested;
#[cfg(test)]
mod safety_tests;
mod spec;
mod stopping;
#[cfg(test)]
mod test_rig;
mod tracking;

pub use demand::{Cause, CommandStart, Demand, EarlierReading, Forcing};
pub use exchange::{
    Facts, LatestReadings, Operation, PositionReadings, Report, Request, Response, Suspension,
};
pub use overrides::Override;
pub use spec::OutputSpec;

use crate::Moment;
use crate::safe_check::Safety;
use demand::Move;
use labkeeper_model::{ErrorCode, LogIndex, Value};
use std::collections::BTreeMap;

/// Identifies a demand within its controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DemandId(u64);

/// The controller of one output under one ownership.
#[derive(Debug, Default)]
pub struct Controller {
    entries: BTreeMap<DemandId, Entry>,
    last_id: DemandId,
    /// The latest forcing. It outlives its demand.
    last_override: Option<Override>,
}

#[derive(Debug)]
struct Entry {
    demand: Demand,
    /// Whether a higher demand has arrived since the last request. That demand may have moved the
    /// output, even if it has ended by now.
    is_overtaken: bool,
    /// Whether a newer command has replaced the demand's. A ramp notices that only at its next step.
    is_superseded: bool,
    is_withdrawn: bool,
    /// Whether the demand must not write. It then keeps no other demand from moving the output.
    is_held: bool,
}

/// Whether a demand may move the output.
#[derive(Clone, Debug, PartialEq)]
enum Turn {
    Chosen,
    /// A higher demand has another target.
    Waits,
    /// A higher demand has the same target, and moves the output there.
    Follows {
        has_arrived: bool,
    },
    /// The output was forced to another value after the demand was accepted.
    Refused(ErrorCode, String),
}

impl Controller {
    /// Adds a demand. From now on, no lower demand writes another value.
    pub fn add(&mut self, mut demand: Demand) -> DemandId {
        if let Some(forcing) = demand.overrides.take() {
            self.insert_override(forcing);
        }
        for entry in self.entries.values_mut() {
            entry.is_overtaken |= demand.outranks(&entry.demand);
            entry.is_superseded |= demand.cause == Cause::Command
                && matches!(entry.demand.movement, Move::Requested(_))
                && entry.demand.since < demand.since;
            if let Move::Forced(forced) = &mut entry.demand.movement
                && demand.ramp_target().is_some()
            {
                // That ramp will follow the forcing, and writes nothing itself.
                forced.retry_now();
            }
        }

        self.last_id.0 += 1;
        let entry = Entry {
            demand,
            is_overtaken: false,
            is_superseded: false,
            is_withdrawn: false,
            is_held: false,
        };
        self.entries.insert(self.last_id, entry);
        self.last_id
    }

    /// Ends a demand. Its queued write is refused, and its next request is [`Operation::End`].
    pub fn withdraw(&mut self, id: DemandId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.is_withdrawn = true;
        }
    }

    /// Forgets a demand that has no request in flight.
    pub fn remove(&mut self, id: DemandId) {
        self.entries.remove(&id);
    }

    /// Returns whether the controller has no state, so that it can be dropped.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.last_override.is_none()
    }

    /// Handles the response to a demand's last request. Returns its next request, and the reports
    /// that precede it. The first response is [`Response::Waited`].
    pub fn next(
        &mut self,
        id: DemandId,
        response: Response,
        facts: &Facts,
    ) -> (Request, Vec<Report>) {
        let turn = self.turn(id);
        let Some(entry) = self.entries.get_mut(&id) else {
            return (Operation::End.into(), vec![]);
        };

        let mut reports = vec![];
        let mut request = match &mut entry.demand.movement {
            Move::Requested(requested) => requested.next(response, facts, &turn, &mut reports),
            Move::Forced(forced) => forced.next(response, facts, &turn, &mut reports),
            Move::Stopping(stopping) => stopping.next(response, facts, &mut reports),
        };
        if entry.is_withdrawn {
            request = Operation::End.into();
        }

        entry.is_overtaken = false;
        entry.is_held = facts.is_held;
        (request, reports)
    }

    /// Returns why a demand's queued write must not be sent.
    pub fn check_write(&self, id: DemandId, latest: LatestReadings) -> Result<(), String> {
        let Some(entry) = self.entries.get(&id).filter(|entry| !entry.is_withdrawn) else {
            return Err("the value is not wanted any more".into());
        };

        let approach = entry.demand.movement.approach();
        if approach.is_some_and(|approach| approach.is_reading_outdated(latest.interruptions)) {
            return Err("the device may have restarted since it was read".into());
        }
        if approach.is_some_and(|approach| approach.has_changed_since_reading(latest)) {
            return Err("the device has changed since it was read".into());
        }

        match self.turn(id) {
            Turn::Chosen => Ok(()),
            // Both demands write the same value. A step would undo the other one's progress.
            Turn::Follows { .. } if approach.is_none() => Ok(()),
            Turn::Follows { .. } | Turn::Waits => Err("another move of the tag goes first".into()),
            Turn::Refused(_, reason) => Err(reason),
        }
    }

    fn turn(&self, id: DemandId) -> Turn {
        let Some(entry) = self.entries.get(&id) else {
            return Turn::Waits;
        };
        let demand = &entry.demand;

        if let (Move::Requested(_), Some(target)) = (&demand.movement, &demand.target)
            && let Some((code, reason)) = self.refusal(target, demand.since)
        {
            return Turn::Refused(code, reason);
        }

        let higher = self.demands().filter(|other| other.outranks(demand));
        match higher.max_by_key(|other| other.cause) {
            Some(chosen) if chosen.target == demand.target => Turn::Follows {
                has_arrived: chosen.movement.is_delivered(),
            },
            Some(_) => Turn::Waits,
            None if entry.is_overtaken => Turn::Waits,
            None => Turn::Chosen,
        }
    }

    fn demands(&self) -> impl Iterator<Item = &Demand> {
        let open = self
            .entries
            .values()
            .filter(|entry| !entry.is_withdrawn && !entry.is_held);
        open.map(|entry| &entry.demand)
    }

    /// Records a forcing, which may also be one of an earlier owner.
    pub fn insert_override(&mut self, mut new: Override) {
        if let Some(old) = &self.last_override {
            new.applied = new.applied.max(old.applied);
            new.blocks_until = new.blocks_until.max(old.blocks_until);
        }
        self.last_override = Some(new);
    }

    /// Returns the latest forcing.
    pub fn last_override(&self) -> Option<&Override> {
        self.last_override.as_ref()
    }

    /// Returns the error that ends work which began at the log entry `began`, and needs `target`.
    pub fn refusal(&self, target: &Value, began: LogIndex) -> Option<(ErrorCode, String)> {
        self.last_override.as_ref()?.refusal(target, began)
    }

    /// Records that the output's stop action was sent for another reason than its own forcing.
    pub fn handle_stop(&mut self) {
        for entry in self.entries.values_mut() {
            if let Move::Forced(forced) = &mut entry.demand.movement {
                forced.handle_stop();
            }
        }
    }

    /// Returns whether the device has the safe value or the stop of a forcing. Until then, the
    /// forcing must outlast its cause.
    pub fn is_delivered(&self, id: DemandId) -> bool {
        self.entries
            .get(&id)
            .is_some_and(|entry| entry.demand.movement.is_delivered())
    }

    /// Returns the state of each demand for the alarm `not-safe`. Call it several times a second.
    pub fn safety(&mut self, now: Moment) -> impl Iterator<Item = Safety> {
        let open = self.entries.values_mut();
        open.filter(|entry| !entry.is_withdrawn)
            .filter_map(move |entry| entry.demand.movement.safety(now))
    }

    /// Returns the last step of the ramp that moves the output.
    pub fn ramp_position(&self) -> Option<f64> {
        let entries = self.entries.values();
        let moving =
            entries.filter(|entry| !(entry.is_withdrawn || entry.is_held || entry.is_superseded));

        let positions = moving.filter_map(|Entry { demand, .. }| {
            let position = demand.movement.approach()?.position()?;
            Some((demand.cause, position))
        });
        let (_, position) = positions.max_by_key(|(cause, _)| *cause)?;
        Some(position)
    }

    /// Returns the safe value while the output is forced to it.
    pub fn forced_value(&self) -> Option<&Value> {
        self.demands()
            .filter(|demand| matches!(demand.movement, Move::Forced(_)))
            .find_map(|demand| demand.target.as_ref())
    }
}
