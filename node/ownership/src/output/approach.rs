//! Moves an output in steps from its position, whatever the cause. Readings precede each step, and
//! the step is written only if they agree with the step before it.

use super::location::{Location, number};
use super::position::{Comparison, response_time};
use super::tracking::{Digits, Finding, Tracking};
use super::{
    EarlierReading, Facts, LatestReadings, Operation, OutputSpec, PositionReadings, Request,
    Response,
};
use crate::Moment;
use crate::arrival::START_DELAY_MAX;
use crate::job::Event;
use crate::ramp::{RampControl, RampProfile};
use crate::ramp_job::{Next, RampJob, RampPlan};
use labkeeper_machine::TagCommand;
use labkeeper_model::{Sample, Timestamp, Value};
use std::time::Duration;

/// How often a step that waits for its device reads it within one interval. A moving device then
/// delays a step by a quarter of the interval.
const READS_PER_INTERVAL: u32 = 4;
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
    target: f64,
    profile: RampProfile,
    is_to_safe: bool,
    /// `None` before the first reading.
    tracking: Option<Tracking>,
    /// Whether the ramp continues an earlier one, whose last step is the device's stored target.
    is_continued: bool,
    /// How far that earlier ramp had come, if this is known.
    pub(super) earlier_reading: Option<EarlierReading>,
    /// The last step that may have reached the device. It outlasts a restart of the ramp.
    pub(super) last_step: Option<f64>,
    /// Whether the step that is due has waited for its device.
    is_late: bool,
    /// Whether the last step may not have reached the device.
    is_unconfirmed: bool,
    /// The step that waits for its reading, or is being written.
    step: Option<Value>,
    /// What the readings before that step have shown.
    location: Option<Location>,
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
    /// Whether the target is written even if the output already reads it.
    pub(super) owes_target: bool,
    digits: Digits,
}

impl Approach {
    /// Returns `None` if the target is not a number.
    pub(super) fn new(spec: &OutputSpec, record: &TagCommand, plan: RampPlan) -> Option<Self> {
        let job = RampJob::new(record, plan.clone())?;

        Some(Self {
            spec: spec.clone(),
            target: plan.target.as_f64()?,
            profile: plan.profile,
            is_to_safe: spec.tag().is_safe(&plan.target),
            tracking: None,
            is_continued: job.is_dispatched(),
            earlier_reading: None,
            last_step: None,
            is_late: false,
            is_unconfirmed: false,
            job,
            step: None,
            location: None,
            interruptions: 0,
            is_repeated: false,
            unreadable_since: None,
            distance: None,
            head_start: Duration::ZERO,
            owes_target: false,
            digits: Digits::default(),
        })
    }

    pub(super) fn position(&self) -> Option<f64> {
        self.tracking.as_ref().map(Tracking::reached)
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

    /// Returns whether a poll has found the device elsewhere while the step was queued. The step
    /// would overwrite that change, and no later reading could show it.
    pub(super) fn has_changed_since_reading(&self, latest: LatestReadings) -> bool {
        // A ramp to the safe value would go on anyway, and so would one that has not begun.
        let can_pause =
            !self.is_to_safe && self.tracking.as_ref().is_some_and(Tracking::has_stepped);
        let Some(location) = self.location.as_ref().filter(|_| can_pause) else {
            return false;
        };

        let pairs = [
            location.stored.zip(latest.own),
            location.measured.zip(latest.position),
        ];
        let mut readings = pairs.into_iter().flatten();
        readings.any(|(earlier, latest)| (latest - earlier).abs() > self.margin(latest))
    }

    /// Returns how far two readings may differ without a change by somebody else. Both have noise,
    /// and a device may round a step or show it late.
    fn margin(&self, reading: f64) -> f64 {
        let noise = 2.0 * self.spec.tolerance(&Value::F64(reading));
        noise + self.profile.rate_per_s * START_DELAY_MAX.as_secs_f64()
    }

    /// Accepts any value at the next reading.
    pub(super) fn forget_position(&mut self) {
        self.tracking = None;
        self.is_continued = false;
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
            Response::Position(readings) => return self.handle_readings(&readings, facts),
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
        match event {
            Event::NotSent(_) if self.is_reading_outdated(facts.interruptions) => {
                self.is_repeated = true;
                return Progress::Next(Operation::ReadPosition.into());
            }
            Event::Written(_) | Event::MayHaveReached(_) | Event::Faulted(_) => {
                let step = self.step.as_ref().and_then(Value::as_f64);
                if let (Some(tracking), Some(step)) = (&mut self.tracking, step) {
                    tracking.handle_step(step);
                }
                self.last_step = step;
                self.is_unconfirmed = !matches!(event, Event::Written(_));
            }
            _ => {}
        }

        let next = self.job.handle(event, facts.control, facts.time, facts.now);
        self.follow(next)
    }

    fn handle_readings(&mut self, readings: &PositionReadings, facts: &Facts) -> Progress {
        let location = match self.locate(readings, facts) {
            Ok(location) => location,
            Err(reading) => return self.handle_unreadable(reading, facts),
        };

        let follows_interruption = facts.interruptions != self.interruptions;
        self.interruptions = facts.interruptions;
        self.distance = Some((self.target - location.value).abs());
        self.location = Some(location.clone());
        if let Err(problem) = self.continue_earlier_ramp(&location, facts) {
            return self.deviate(problem, false, facts);
        }

        // A user may change the device during a pause, but may not know of its restart.
        let is_users_choice =
            facts.control == RampControl::Stop || (self.job.is_paused() && !follows_interruption);
        let tracking = match &mut self.tracking {
            Some(tracking) if !is_users_choice && !tracking.lacks(&location, &self.spec) => {
                tracking
            }
            _ => return self.start_at(&location, facts),
        };

        let reached = tracking.reached();
        let digits = &mut self.digits;
        let finding = tracking.compare(&location, digits, self.target, &self.spec, facts.now);
        let tolerance = self.spec.tolerance(&Value::F64(self.target));
        // A position that leaves its own target, as in a quench, needs a person even before a step.
        let is_new_start = !tracking.has_stepped() && (self.is_to_safe || !finding.is_measured);
        let is_harmless = is_new_start || (location.value - self.target).abs() <= tolerance;
        // A new start from a position that has fallen behind would hide why it has.
        let awaits_position =
            tracking.follows_measured_position() && !self.is_to_safe && !self.is_unconfirmed;
        // A ramp can start at an undeclared readback, which is not tracked. If that has moved on
        // before the first step, the step would be a jump.
        let is_untracked = self.is_to_safe && !tracking.follows_measured_position();
        let has_left_start = is_untracked
            && self.last_step != Some(reached)
            && (location.value - reached).abs() > self.margin(reached);

        if self.is_ahead(&location, reached) {
            // A device that gets there sooner by itself, as after "to zero", is left to do so.
            let is_left_alone = location.is_moving() && finding.comparison != Comparison::Stalled;
            return self.begin(&location, !is_left_alone, facts);
        }

        match (finding.comparison, &self.step) {
            (Comparison::Follows, Some(step)) if !has_left_start => {
                if std::mem::take(&mut self.is_late) {
                    self.job.handle_late_step(facts.now);
                }
                Progress::Next(Operation::Write(step.clone()).into())
            }
            (Comparison::Lags, Some(_)) => self.skip_step(facts),
            (Comparison::Lags | Comparison::Undecided, _) if awaits_position => {
                self.read_again(facts)
            }
            (Comparison::Follows | Comparison::Lags | Comparison::Undecided, _) => {
                self.start_at(&location, facts)
            }
            (Comparison::Left, _) if is_harmless => self.start_at(&location, facts),
            (Comparison::Left | Comparison::Stalled, _) => {
                let problem = self.describe(&finding, reached, follows_interruption);
                self.deviate(problem, follows_interruption, facts)
            }
        }
    }

    /// Returns where the output is, or else the reading that should have shown that.
    fn locate(
        &mut self,
        readings: &PositionReadings,
        facts: &Facts,
    ) -> Result<Location, Result<Sample, String>> {
        // A long setter gives no current reading until the previous step has ended.
        if let Some(own) = &readings.own
            && self.spec.may_have_long_setter()
            && self.step.is_some()
            && number(Some(own), self.is_to_safe).is_none()
        {
            return Err(own.clone());
        }

        if let Some(location) = Location::of(readings, &self.spec, self.target, self.is_to_safe) {
            self.unreadable_since = None;
            return Ok(location);
        }

        // The doubt stays, so the ramp goes on with the alarm `not-safe`.
        if self.is_to_safe
            && self.doubt(facts.now).is_some()
            && let Some(location) = Location::without_sensor(readings, &self.spec, self.target)
        {
            return Ok(location);
        }
        Err(readings.essential(&self.spec))
    }

    /// Returns the stored target if it is this ramp's own step to the safe value, and the position
    /// is further out.
    fn step_ahead_of(&self, location: &Location) -> Option<f64> {
        let stored = location.stored.filter(|_| self.is_to_safe)?;
        let tolerance = self.spec.tolerance(&Value::F64(stored));

        // The device has the step before the last one if that was lost.
        let step_max = self.profile.rate_per_s * START_DELAY_MAX.as_secs_f64();
        let is_own_step = (stored - self.last_step?).abs() <= tolerance + step_max;
        let is_ahead = (stored - self.target).abs() < (location.value - self.target).abs();
        (is_own_step && is_ahead).then_some(stored)
    }

    /// Expects the position at the last step of an earlier owner. A quench during the takeover
    /// then pauses the ramp, as it does at any other time.
    ///
    /// # Errors
    /// Returns the problem if the stored target cannot be that owner's last step.
    fn continue_earlier_ramp(&mut self, location: &Location, facts: &Facts) -> Result<(), String> {
        let is_continued = std::mem::take(&mut self.is_continued);
        if !is_continued || self.is_to_safe || facts.control != RampControl::Run {
            return Ok(());
        }

        if !facts.resumes_unattended
            && let Some((stored, earlier)) = location.stored.zip(self.earlier_reading)
            && !self.can_have_reached(stored, earlier, facts.time)
        {
            let tag = self.spec.path();
            let reached = earlier.value as f32;
            return Err(format!(
                "{tag} was {stored} after a takeover, but its ramp had reached {reached}"
            ));
        }

        if let (Some(stored), Some(_)) = (location.stored, location.measured) {
            let mut tracking = Tracking::new(location, &self.spec, self.profile.rate_per_s, false);
            tracking.inherit_step(stored);
            self.tracking = Some(tracking);
        }
        Ok(())
    }

    /// Returns whether the steps after an earlier reading can have led to the stored target.
    fn can_have_reached(&self, stored: f64, earlier: EarlierReading, now: Timestamp) -> bool {
        let rate_per_s = self.profile.rate_per_s;
        let advance = (self.target - earlier.value).abs() - (self.target - stored).abs();
        let margin = self.margin(stored);

        // The earlier reading may have been late, and a rare step covers all of its interval.
        let elapsed = now.saturating_since(earlier.time) + START_DELAY_MAX;
        let advance_max = rate_per_s * elapsed.as_secs_f64() + self.profile.resolution;

        (-margin..=advance_max + margin).contains(&advance)
    }

    /// Returns whether the output is nearer to its safe value than the next step, which would
    /// drive it back.
    fn is_ahead(&self, location: &Location, reached: f64) -> bool {
        let Some(measured) = location.measured.filter(|_| self.is_to_safe) else {
            return false;
        };

        let step = self
            .step
            .as_ref()
            .and_then(Value::as_f64)
            .unwrap_or(reached);
        let tolerance = self.spec.tolerance(&Value::F64(step));
        let is_on_the_way = (measured - self.target) * (step - self.target) >= 0.0;
        is_on_the_way && (measured - self.target).abs() + tolerance < (step - self.target).abs()
    }

    /// Keeps the step that is due until another reading shows which way the device is going.
    fn read_again(&mut self, facts: &Facts) -> Progress {
        if facts.control != RampControl::Run {
            return self.skip_step(facts);
        }

        self.is_late = true;
        let delay = self.profile.step_interval / READS_PER_INTERVAL;
        Progress::Next(Operation::ReadPosition.after(delay))
    }

    fn describe(&self, finding: &Finding, reached: f64, follows_interruption: bool) -> String {
        let tag = self.spec.path();
        let subject = match self.spec.separate_position() {
            Some(position) if finding.is_measured => format!("the position {position} of {tag}"),
            _ => tag.to_string(),
        };
        let value = finding.reading;
        // A step has more digits than any device shows.
        let reached = reached as f32;

        if finding.comparison == Comparison::Stalled {
            return format!(
                "{subject} stayed at {value}, but its ramp had reached {reached}; if the device \
                 rounds or lags, raise the tolerance of `verify`"
            );
        }
        if follows_interruption {
            return format!(
                "{subject} was {value} after an interruption, but its ramp had reached {reached}"
            );
        }
        format!("{subject} was {value}, but its ramp had reached {reached}")
    }

    fn handle_unreadable(&mut self, reading: Result<Sample, String>, facts: &Facts) -> Progress {
        let since = *self.unreadable_since.get_or_insert(facts.now);
        let limit = UNREADABLE_MAX.max(response_time(&self.spec, self.is_to_safe));

        // A device that does not respond has its own alarm, which suspends the ramp.
        let follows_interruption = facts.interruptions != self.interruptions;
        let is_unnoticed = self.tracking.is_some() && (reading.is_ok() || !follows_interruption);
        if is_unnoticed && !self.is_to_safe && facts.now.saturating_since(since) >= limit {
            let problem = format!("{} had no valid reading during its ramp", self.spec.path());
            return self.deviate(problem, follows_interruption, facts);
        }

        // The device may need until the next step to show the last one.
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

    /// Starts the ramp at the output's position. A device that has another target gets the first
    /// step at once, because it may be moving there.
    fn start_at(&mut self, location: &Location, facts: &Facts) -> Progress {
        let has_other_target = location.measured.is_some() && !location.is_steady();
        let lacks_last_write = self.owes_target
            && location.value == self.target
            && self.last_step != Some(self.target);
        self.begin(location, has_other_target || lacks_last_write, facts)
    }

    fn begin(&mut self, location: &Location, needs_write: bool, facts: &Facts) -> Progress {
        let rate_per_s = self.profile.rate_per_s;
        let mut tracking = Tracking::new(location, &self.spec, rate_per_s, self.is_to_safe);
        // After a failed write, the ramp has still moved the device, and must notice its reset.
        if self.tracking.as_ref().is_some_and(Tracking::has_stepped) {
            tracking.keep_readings(self.last_step);
        }
        if needs_write && (location.stored.is_some() || location.is_moving()) {
            tracking.allow_turn(&self.spec, facts.now);
        }
        self.tracking = Some(tracking);
        self.is_unconfirmed = false;

        let origin = match location.stored {
            // Without further steps, the device ends at its stored target.
            Some(stored) if facts.control == RampControl::Stop => stored,
            // A sensor that is late or reads high must not take back the way to safety.
            _ => self.step_ahead_of(location).unwrap_or(location.value),
        };

        let head_start = std::mem::take(&mut self.head_start);
        let began = facts.now.saturating_sub(head_start);
        let mut next = if needs_write && facts.control == RampControl::Run {
            self.job
                .begin_with_write(origin, facts.time, began, facts.now)
        } else {
            self.job.begin(origin, facts.control, facts.time, began)
        };
        if matches!(next, Next::Wait(_)) && !head_start.is_zero() {
            next = self.job.tick(facts.control, facts.time, facts.now);
        }

        if let Next::Write(step) = next {
            self.step = Some(step.clone());
            return Progress::Next(Operation::Write(step).into());
        }
        self.follow(next)
    }
}
