//! The rules, and the checks of the writes that reach the device.

use super::plan::{Config, SAFE, TOLERANCE};
use labkeeper_ownership::output::Cause;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// No move is faster than its rate.
    Rate,
    /// A step starts at the device's latest reading.
    Reading,
    /// A ramp to another value than the safe one keeps `ramp_interval`.
    Interval,
    /// During a trip, no other demand writes anything but the safe value.
    Priority,
    /// Work from before a forcing never moves the output to another value.
    EndedWork,
    /// An output that was set to another value gets the safe value written.
    Written,
    /// A trip ends with the output at its safe value, however short it was.
    Arrival,
    /// An output that is called safe or verified has really arrived.
    Proof,
    /// A trip that cannot arrive raises `not-safe`.
    Alarm,
    /// A faultless device causes neither an alarm nor a pause.
    Quiet,
}

impl Rule {
    pub(super) const ALL: [Self; 10] = [
        Self::Rate,
        Self::Reading,
        Self::Interval,
        Self::Priority,
        Self::EndedWork,
        Self::Written,
        Self::Arrival,
        Self::Proof,
        Self::Alarm,
        Self::Quiet,
    ];

    pub(super) fn check(self, holds: bool) -> Result<(), Self> {
        if holds { Ok(()) } else { Err(self) }
    }
}

/// What the device has seen of one demand.
#[derive(Debug)]
pub(super) struct History {
    pub(super) cause: Cause,
    pub(super) target: f64,
    pub(super) began: u64,
    /// Whether the output was forced after the demand arose.
    pub(super) is_outdated: bool,
    /// The device's target when the demand last read it.
    pub(super) reading: Option<f64>,
    /// The time and the value of the last write.
    pub(super) last_write: Option<(u64, f64)>,
    /// The first of the writes that nothing has disturbed.
    pub(super) first_of_series: Option<(u64, f64)>,
}

impl History {
    pub(super) fn judge_write(
        &mut self,
        value: f64,
        now: u64,
        config: &Config,
    ) -> Result<(), Rule> {
        Rule::EndedWork.check(!self.is_outdated || self.target == SAFE)?;

        let previous = self.last_write.replace((now, value));
        let Some(rate) = config.rate(self.cause, self.target) else {
            return Rule::Rate.check(value == self.target);
        };
        let distance_in = |ms: u64| rate * ms as f64 / 1_000.0 + 1e-9;

        // A late step may make up for one other. A reading may lag by one second.
        let interval_ms = config.interval_ms.filter(|_| self.target != SAFE);
        let step_ms = 2 * interval_ms.unwrap_or(config.poll_ms);
        let reading = self.reading.ok_or(Rule::Rate)?;
        Rule::Reading.check((value - reading).abs() <= distance_in(step_ms + 1_000) + TOLERANCE)?;

        let (since, from) = *self.first_of_series.get_or_insert((now, value));
        Rule::Rate.check((value - from).abs() <= distance_in(now - since + config.poll_ms))?;

        if let (Some(interval_ms), Some((at, _))) = (interval_ms, previous) {
            Rule::Interval.check(value == self.target || now - at + 100 >= interval_ms)?;
        }
        Ok(())
    }
}
