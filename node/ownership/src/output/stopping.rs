//! Forces an output that has a stop action and no safe value.

use super::{Cause, Facts, Operation, OutputSpec, Report, Request, Response};
use crate::Moment;
use crate::arrival::Motion;
use crate::forced_stop::ForcedStop;
use crate::job::current_value;
use crate::safe_check::{SafeCheck, Safety};

#[derive(Debug)]
pub(super) struct Stopping {
    spec: OutputSpec,
    cause: Cause,
    stop: ForcedStop,
    check: SafeCheck,
    motion: Motion,
    was_tried: bool,
    was_accepted: bool,
}

impl Stopping {
    pub(super) fn new(spec: OutputSpec, cause: Cause) -> Self {
        Self {
            spec,
            cause,
            stop: ForcedStop::default(),
            check: SafeCheck::default(),
            motion: Motion::Unreported,
            was_tried: false,
            was_accepted: false,
        }
    }

    pub(super) fn is_delivered(&self) -> bool {
        let may_move = matches!(self.motion, Motion::Moving(_) | Motion::Unreadable(_));
        self.was_accepted || (self.was_tried && !may_move)
    }

    pub(super) fn safety(&mut self, now: Moment) -> Safety {
        self.check.handle(self.stop.doubt(self.motion.clone()), now)
    }

    pub(super) fn next(
        &mut self,
        response: Response,
        facts: &Facts,
        reports: &mut Vec<Report>,
    ) -> Request {
        if let Response::Stop(outcome) = response {
            match &outcome {
                Ok(()) if self.was_accepted => {}
                Ok(()) => reports.push(Report::Forced),
                Err(error) => reports.push(Report::NotForced(error.clone())),
            }
            self.was_tried = true;
            self.was_accepted |= outcome.is_ok();
            self.stop.handle_outcome(outcome);
        }

        let has_time = self.cause != Cause::LeaseLoss;
        if self.was_tried && !has_time {
            return Operation::End.into();
        }

        self.motion = self.read_motion(facts);
        let is_in_doubt = self.stop.doubt(self.motion.clone()).is_some();
        let is_harmful = self.was_accepted && facts.stops_safe_move;
        if is_in_doubt && !is_harmful && self.stop.is_due(facts.now) {
            return Operation::Stop { confirms: has_time }.into();
        }
        Operation::Watch.into()
    }

    /// Returns what the latest readings show about the move.
    fn read_motion(&mut self, facts: &Facts) -> Motion {
        let device = self.spec.device();
        let Some(readback) = self.spec.readback().and_then(|name| device.tags.get(name)) else {
            return facts.done.clone();
        };

        let value = facts.readings.readback.as_ref().and_then(current_value);
        let reading = value.map(|value| (value, self.spec.tolerance(value)));
        let poll = readback.poll.unwrap_or(device.poll);
        let motion = self.stop.motion_of_readback(reading, poll, facts.now);

        if facts.done == Motion::Unreported {
            return motion;
        }
        self.stop.combine(facts.done.clone(), motion)
    }
}
