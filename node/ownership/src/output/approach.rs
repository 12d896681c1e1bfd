//! Moves an output in steps, whatever the cause. A reading precedes each step, and the step is
//! written only if that reading agrees with the step before it.

use super::position::{Comparison, Digit, Position, response_time};
use super::{Facts, Operation, OutputSpec, Request, Response};
use crate::Moment;
use crate::arrival::START_DELAY_MAX;
use crate::job::{Event, current_value};
use crate::ramp::{RampControl, RampProfile};
use crate::ramp_job::{Next, RampJob, RampPlan};
use labkeeper_machine::TagCommand;
use labkeeper_model::{Quality, Sample, Timestamp, UncertainReason, Value};
use std::time::Duration;

/// How long a responding device may give no position. It equals a command's default deadline,
/// which limits the same wait before the first step.
const UNREADABLE_MAX: Duration = Duration::from_secs(10);

pub(super) enum Progress {
    Next(Request),
    /// No step was written. If the caller goes on, the ramp restarts from a new reading.
    Deviates(Deviation),
    /// The device has had the target since this time.
    Arrived(Timestamp),
    Ended,
}

/// A disagreement between a ramp and its device.
pub(super) struct Deviation {
    pub(super) problem: String,
    /// Whether the device may have restarted since its previous reading.
    pub(super) follows_interruption: bool,
}

#[derive(Debug)]
pub(super) struct Approach {
    pub(super) job: RampJob,
    spec: OutputSpec,
    target: Value,
    profile: RampProfile,
    is_to_safe: bool,
    /// `None` before the first reading.
    position: Option<Position>,
    /// The step that waits for its reading, or is being written.
    step: Option<Value>,
    /// The number of the device's interruptions at the last reading.
    interruptions: u64,
    /// Whether a new connection has already delayed this step. That happens only once, because a
    /// device may close its connection after every request.
    is_repeated: bool,
    /// Since when the device has given no position.
    unreadable_since: Option<Moment>,
    /// The distance of the last reading from the target.
    distance: Option<f64>,
    /// If it is not zero, the first step is written at once, and covers this time.
    pub(super) head_start: Duration,
    /// Where a device that has not reached its stored target really is, until the first step.
    pub(super) actual: Option<f64>,
    digit: Digit,
}

impl Approach {
    /// Returns `None` if the target is not a number.
    pub(super) fn new(spec: &OutputSpec, record: &TagCommand, plan: RampPlan) -> Option<Self> {
        Some(Self {
            spec: spec.clone(),
            target: plan.target.clone(),
            profile: plan.profile,
            is_to_safe: spec.tag().is_safe(&plan.target),
            job: RampJob::new(record, plan)?,
            position: None,
            step: None,
            interruptions: 0,
            is_repeated: false,
            unreadable_since: None,
            distance: None,
            head_start: Duration::ZERO,
            actual: None,
            digit: Digit::default(),
        })
    }

    pub(super) fn position(&self) -> Option<f64> {
        self.position.as_ref().map(Position::value)
    }

    pub(super) fn distance(&self) -> Option<f64> {
        self.distance
    }

    pub(super) fn is_to_safe(&self) -> bool {
        self.is_to_safe
    }

    /// Returns the cause for `not-safe` while the ramp waits for a reading. A pushed value is stale
    /// for a moment after each step.
    pub(super) fn doubt(&self, now: Moment) -> Option<String> {
        let since = self.unreadable_since?;
        (now.saturating_since(since) >= START_DELAY_MAX)
            .then(|| "it has no reading from which its ramp can continue".into())
    }

    pub(super) fn is_reading_outdated(&self, interruptions: u64) -> bool {
        interruptions != self.interruptions && !self.is_repeated
    }

    /// Accepts any value at the next reading.
    pub(super) fn forget_position(&mut self) {
        self.position = None;
    }

    /// Takes no step, and restarts from a new reading after `delay`. The deadline still applies.
    pub(super) fn restart(&mut self, delay: Duration, facts: &Facts) -> Progress {
        self.step = None;
        self.unreadable_since = None;

        match self.job.start(facts.control, facts.time) {
            Next::End => Progress::Ended,
            _ => Progress::Next(Operation::Wait.after(delay)),
        }
    }

    /// Drops the step that is due, and tries again after one interval.
    pub(super) fn skip_step(&mut self, facts: &Facts) -> Progress {
        self.step = None;
        self.job.skip_step(facts.now);
        Progress::Next(Operation::Wait.after(self.profile.step_interval))
    }

    pub(super) fn next(&mut self, response: Response, facts: &Facts) -> Progress {
        let next = match response {
            Response::Position(reading) => return self.handle_reading(reading, facts),
            Response::Write(event) => return self.handle_write(event, facts),
            // The reading before the next step shows whether this one has arrived.
            Response::Forwarded => return self.handle_write(Event::Written(facts.time), facts),
            // The device may have changed during a user's pause.
            _ if self.job.is_paused() && facts.control == RampControl::Run => {
                self.job.start(facts.control, facts.time)
            }
            _ => self.job.tick(facts.control, facts.time, facts.now),
        };
        self.follow(next)
    }

    fn follow(&mut self, next: Next) -> Progress {
        self.step = None;
        self.is_repeated = false;

        match next {
            Next::Read(delay) => Progress::Next(Operation::ReadPosition.after(delay)),
            Next::Write(step) => {
                self.step = Some(step);
                Progress::Next(Operation::ReadPosition.into())
            }
            Next::Wait(delay) => Progress::Next(Operation::Wait.after(delay)),
            Next::Arrived(at) => Progress::Arrived(at),
            Next::End => Progress::Ended,
        }
    }

    fn handle_write(&mut self, event: Event, facts: &Facts) -> Progress {
        if matches!(event, Event::Written(_)) {
            self.actual = None;
        }

        match event {
            Event::NotSent(_) if self.is_reading_outdated(facts.interruptions) => {
                self.is_repeated = true;
                return Progress::Next(Operation::ReadPosition.into());
            }
            Event::Written(_) | Event::MayHaveReached(_) | Event::Faulted(_) => {
                let step = self.step.as_ref().and_then(Value::as_f64);
                if let (Some(position), Some(step)) = (&mut self.position, step) {
                    position.handle_step(step);
                }
            }
            _ => {}
        }

        let next = self.job.handle(event, facts.control, facts.time, facts.now);
        self.follow(next)
    }

    fn handle_reading(&mut self, reading: Result<Sample, String>, facts: &Facts) -> Progress {
        let Some(value) = reading.as_ref().ok().and_then(|read| self.number(read)) else {
            return self.handle_unreadable(reading, facts);
        };

        let follows_interruption = facts.interruptions != self.interruptions;
        self.interruptions = facts.interruptions;
        self.unreadable_since = None;
        self.distance = self.target.as_f64().map(|target| (target - value).abs());
        let digit = self
            .digit
            .update(value, self.target.as_f64().unwrap_or(value));

        // A user may change the device during a pause, but may not know of its restart.
        let is_users_choice =
            facts.control == RampControl::Stop || (self.job.is_paused() && !follows_interruption);
        let position = match &mut self.position {
            Some(position) if !is_users_choice => position,
            _ => return self.start_at(value, facts),
        };

        let reached = position.value();
        let comparison = position.compare(value, digit, &self.spec, facts.now);
        let tolerance = self.spec.tolerance(&self.target);
        let is_harmless =
            !position.has_stepped() || Value::F64(value).within(&self.target, tolerance);

        let tag = self.spec.path();
        // A step has more digits than any device shows.
        let reached = reached as f32;
        let problem = match (comparison, &self.step) {
            (Comparison::Follows, Some(step)) => {
                return Progress::Next(Operation::Write(step.clone()).into());
            }
            (Comparison::Lags, Some(_)) => return self.skip_step(facts),
            (Comparison::Follows | Comparison::Lags, None) => return self.start_at(value, facts),
            (Comparison::Left, _) if is_harmless => return self.start_at(value, facts),
            (Comparison::Left, _) if follows_interruption => format!(
                "{tag} was {value} after an interruption, but its ramp had reached {reached}"
            ),
            (Comparison::Left, _) => {
                format!("{tag} was {value}, but its ramp had reached {reached}")
            }
            (Comparison::Stalled, _) => format!(
                "{tag} stayed at {value}, but its ramp had reached {reached}; if the device \
                 rounds or lags, raise the tolerance of `verify`"
            ),
        };
        self.deviate(problem, follows_interruption, facts)
    }

    fn handle_unreadable(&mut self, reading: Result<Sample, String>, facts: &Facts) -> Progress {
        let since = *self.unreadable_since.get_or_insert(facts.now);
        let limit = UNREADABLE_MAX.max(response_time(&self.spec, self.is_to_safe));

        // A device that does not respond has its own alarm, which suspends the ramp.
        let follows_interruption = facts.interruptions != self.interruptions;
        let is_unnoticed = self.position.is_some() && (reading.is_ok() || !follows_interruption);
        if is_unnoticed && !self.is_to_safe && facts.now.saturating_since(since) >= limit {
            let problem = format!("{} had no valid reading during its ramp", self.spec.path());
            return self.deviate(problem, follows_interruption, facts);
        }

        // A long setter gives no current reading until the previous step has ended.
        if reading.is_ok() && self.step.is_some() {
            return self.skip_step(facts);
        }

        let event = Event::Read(reading);
        let next = self.job.handle(event, facts.control, facts.time, facts.now);
        self.follow(next)
    }

    fn deviate(&mut self, problem: String, follows_interruption: bool, facts: &Facts) -> Progress {
        self.forget_position();

        match self.restart(Duration::ZERO, facts) {
            Progress::Ended => Progress::Ended,
            _ => Progress::Deviates(Deviation {
                problem,
                follows_interruption,
            }),
        }
    }

    fn start_at(&mut self, reading: f64, facts: &Facts) -> Progress {
        // After a failed write, the ramp has still moved the device, and must notice its reset.
        let has_stepped = self.position.as_ref().is_some_and(Position::has_stepped);
        let mut position = Position::new(reading, self.profile.rate_per_s, self.is_to_safe);
        if has_stepped {
            position.handle_step(reading);
        }
        self.position = Some(position);

        let head_start = std::mem::take(&mut self.head_start);
        let began = facts.now.saturating_sub(head_start);
        let origin = self.origin(reading);
        let mut next = self.job.begin(origin, facts.control, facts.time, began);
        if matches!(next, Next::Wait(_)) && !head_start.is_zero() {
            next = self.job.tick(facts.control, facts.time, facts.now);
        }

        if let Next::Write(step) = next {
            self.step = Some(step.clone());
            return Progress::Next(Operation::Write(step).into());
        }
        self.follow(next)
    }

    /// Returns where the ramp starts: at the reading, unless the device is really nearer.
    fn origin(&self, reading: f64) -> f64 {
        match self.actual.zip(self.target.as_f64()) {
            Some((actual, target)) if (actual - target).abs() < (reading - target).abs() => actual,
            _ => reading,
        }
    }

    /// Returns the position that a sample shows. It may be outside the tag's `valid` range.
    fn number(&self, sample: &Sample) -> Option<f64> {
        // A stopped PLC applies its outputs when it runs again, so they must still be made safe.
        let is_stopped = sample.quality == Quality::Uncertain(UncertainReason::Source);
        let value = if is_stopped && self.is_to_safe {
            sample.value.as_ref()
        } else {
            current_value(sample)
        };
        value?.as_f64().filter(|number| number.is_finite())
    }
}
