//! A ramp to the safe value that never gives up. After any setback, it continues from the next
//! reading.

use super::approach::{Approach, Progress};
use super::{Facts, Operation, OutputSpec, Request, Response};
use crate::Moment;
use crate::arrival::START_DELAY_MAX;
use crate::job::{Event, WRITES_MAX, current_value};
use crate::ramp::RampProfile;
use crate::ramp_job::RampPlan;
use labkeeper_model::backoff::Backoff;
use labkeeper_model::site::PositionSource;
use labkeeper_model::{Epoch, Timestamp, Value};
use std::time::Duration;

/// The time that the first step covers, which is written without a delay. It is the shortest
/// interval between two steps.
const HEAD_START: Duration = Duration::from_millis(100);
/// The delay after a step that the device has refused. An immediate safe value has the same delay.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// That delay doubles up to this limit for a device that accepts steps without following them. Its
/// memory then gets a sixtieth of a ramp's writes, and its recovery is noticed within about a
/// minute.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(64);
/// How long a request may take without a doubt. It is twice the longest wait between two steps.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct ForcedRamp {
    pub(super) approach: Approach,
    spec: OutputSpec,
    safe: f64,
    /// How far the latest poll of the readback may be behind the ramp, beyond its tolerance.
    lag_max: f64,
    rate_per_s: f64,
    /// The smallest distance from the safe value so far, and the number of deviations since then.
    closest: f64,
    deviations: u32,
    /// The distance after its last change by more than its noise.
    mark: Option<f64>,
    /// What has gone wrong since the device last moved towards the safe value.
    pub(super) setback: Option<String>,
    has_step_failed: bool,
    /// Whether the device has come closer to the safe value after a step that it has accepted.
    pub(super) has_moved: bool,
    has_accepted_step: bool,
    /// Whether the last request was the wait after a setback.
    pub(super) is_restarting: bool,
    /// When the last request ended.
    continued_at: Moment,
}

impl ForcedRamp {
    /// Returns `None` if the safe value is not a number.
    pub(super) fn new(spec: &OutputSpec, safe: &Value, profile: RampProfile) -> Option<Self> {
        let plan = RampPlan {
            target: safe.clone(),
            profile,
            epoch: Epoch(0),
            is_inherited: false,
        };
        let mut approach = Approach::new(spec, &spec.local_command(safe), plan)?;
        approach.head_start = HEAD_START;
        // The ramp then leaves an output that reads safe to its forcing, which counts the attempts.
        approach.job.mark_dispatched(Timestamp(0));

        // A write-only tag can have a position without a readback.
        let device = spec.device();
        let lag_time = spec.verification(safe).and_then(|verify| {
            let poll = device.poll_interval(device.tags.get(&verify.readback)?);

            // The timeout of a whole sweep would hide a stall for as long.
            let may_be_position = spec.position_source() != Some(PositionSource::Own);
            if may_be_position && spec.moves_by_itself() {
                return Some(poll);
            }
            Some(verify.timeout.saturating_add(poll))
        });

        Some(Self {
            approach,
            spec: spec.clone(),
            safe: safe.as_f64()?,
            lag_max: profile.rate_per_s * lag_time.unwrap_or_default().as_secs_f64(),
            rate_per_s: profile.rate_per_s,
            closest: f64::INFINITY,
            setback: None,
            has_step_failed: false,
            has_moved: false,
            has_accepted_step: false,
            is_restarting: false,
            deviations: 0,
            mark: None,
            continued_at: Moment::default(),
        })
    }

    /// Returns why the ramp makes no progress.
    pub(super) fn doubt(&self, now: Moment) -> Option<String> {
        let doubt = self.approach.doubt(now).or_else(|| self.setback.clone());
        let is_waiting = now.saturating_since(self.continued_at) >= REQUEST_TIME_MAX;
        doubt.or_else(|| is_waiting.then(|| "its ramp waits for its device".into()))
    }

    /// Returns the next request, or `None` at the safe value. `is_converging` says that the readback
    /// is on its way.
    pub(super) fn next(
        &mut self,
        response: Response,
        facts: &Facts,
        is_converging: bool,
    ) -> Option<Request> {
        let was_slow = facts.now.saturating_since(self.continued_at) >= REQUEST_TIME_MAX;
        self.continued_at = facts.now;
        self.is_restarting = false;
        self.has_accepted_step |= matches!(
            response,
            Response::Write(Event::Written(_)) | Response::Forwarded
        );

        if let Response::Write(event) = &response {
            // One failure says little, and the next step of a slow ramp is later than the alarm.
            // A step that has timed out must not end the doubt that its wait has caused.
            if (self.has_step_failed || was_slow)
                && let Some(error) = event.error()
            {
                self.setback = Some(format!("a step of its ramp was {error}"));
            }
            self.has_step_failed = event.error().is_some();
        }
        let was_refused = matches!(response, Response::Write(Event::Faulted(_)));
        let was_read = matches!(response, Response::Position(_));

        let progress = self.approach.next(response, facts);
        // No client follows this ramp.
        drop(self.approach.job.take_reports());

        if matches!(progress, Progress::Deviates(_)) {
            self.setback = Some("its device does not follow its ramp".into());
            self.deviations = self.deviations.saturating_add(1);
        }
        if self.has_come_closer() && !self.has_step_failed {
            self.setback = None;
            self.has_moved |= self.has_accepted_step;
        }
        if let Some(distance) = self.approach.distance()
            && distance < self.closest
        {
            self.closest = distance;
            self.deviations = 0;
        }

        let is_behind = if self.spec.shows_progress_by_position() {
            was_read && self.is_position_behind()
        } else {
            self.is_readback_behind(facts)
        };
        if is_behind && !is_converging {
            self.setback = Some("its readback does not follow its ramp".into());
        }

        let delay = match progress {
            Progress::Arrived(_) => return None,
            Progress::Next(request) if !was_refused => return Some(request),
            Progress::Next(_) | Progress::Ended => RETRY_DELAY,
            Progress::Deviates(_) => self.backoff(),
        };
        self.approach.restart(delay, facts);
        self.is_restarting = true;
        Some(Operation::Wait.after(delay))
    }

    /// Returns whether the latest reading shows progress. The noise of a measured position is none.
    fn has_come_closer(&mut self) -> bool {
        let Some(distance) = self.approach.distance() else {
            return false;
        };
        let noise = match self.spec.separate_position() {
            Some(_) => self.spec.tolerance(&Value::F64(self.safe)),
            None => 0.0,
        };

        let mark = *self.mark.get_or_insert(distance);
        let is_closer = distance < mark - noise;
        if is_closer || distance > mark + 2.0 * noise {
            self.mark = Some(distance);
        }
        is_closer
    }

    /// Returns whether the reading just taken is short of the last step. The tag's timeout excuses
    /// nothing here, because a position shows at once whether it makes progress.
    fn is_position_behind(&self) -> bool {
        let Some((distance, step)) = self.approach.distance().zip(self.approach.position()) else {
            return false;
        };

        let tolerance = self.spec.tolerance(&Value::F64(step));
        let lag_max = self.rate_per_s * START_DELAY_MAX.as_secs_f64();
        distance > (step - self.safe).abs() + tolerance + lag_max
    }

    /// Finds a device that stores each step without moving, long before the ramp ends.
    fn is_readback_behind(&self, facts: &Facts) -> bool {
        let readback = facts.readings.readback.as_ref().and_then(current_value);
        match (readback.and_then(Value::as_f64), self.approach.position()) {
            (Some(actual), Some(step)) => {
                let tolerance = self.spec.tolerance(&Value::F64(actual));
                (actual - self.safe).abs() > (step - self.safe).abs() + tolerance + self.lag_max
            }
            _ => false,
        }
    }

    fn backoff(&self) -> Duration {
        match self.deviations.checked_sub(WRITES_MAX) {
            None => Duration::ZERO,
            Some(doublings) => Backoff::new(RETRY_DELAY, RETRY_DELAY_MAX).delay_after(doublings),
        }
    }
}
