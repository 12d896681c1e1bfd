//! Judges from a device's readings whether its forced output is safe, on its way there, or neither.

use super::{Forced, LastWrite};
use crate::arrival::Motion;
use crate::job::WRITES_MAX;
use crate::output::position::response_time;
use crate::output::{Cause, Facts, Report, Turn};
use crate::safe_check::doubt;
use crate::safe_write::{OutputState, shown_value};
use labkeeper_model::site::TagSpec;
use labkeeper_model::{Quality, Sample, UncertainReason, Value};

impl Forced {
    pub(super) fn follow_readback(&mut self, facts: &Facts) {
        // A tag that is its own readback shows the safe value long before the device has arrived.
        let sample = match &facts.effect {
            Some(effect) if self.spec.is_own_readback() => Some(effect),
            _ => facts.readings.readback.as_ref(),
        };

        let readback = sample.and_then(shown_value);
        if let Some((value, safe)) = readback.and_then(Value::as_f64).zip(self.safe.as_f64()) {
            self.convergence
                .handle_distance((value - safe).abs(), facts.now);
        }
    }

    pub(super) fn output_state(&mut self, facts: &Facts) -> OutputState {
        let mut state = facts.readings.clone();

        // The position can be a third tag. The output is safe only if that agrees.
        let shows_safe = |sample: &Sample| {
            shown_value(sample).is_some_and(|value| value.within(&self.safe, self.tolerance))
        };
        if facts.position.is_some() && state.readback.as_ref().is_none_or(shows_safe) {
            state.readback.clone_from(&facts.position);
        }

        if self.proof.sent_at.is_none() {
            // A wide tolerance must not hide a small value that was set at the device.
            if self.is_set_elsewhere(&state, self.rounding_error) {
                self.writes_owed = WRITES_MAX;
            }

            // The output may have been switched on since its last poll.
            if self.proof.was_read == Some(false) {
                let samples = state.output.iter_mut().chain(&mut state.readback);
                for sample in samples.filter(|sample| sample.quality == Quality::Good) {
                    sample.quality = Quality::Uncertain(UncertainReason::Stale);
                }
            }
        }

        state.needs_write = self.writes_owed > 0 || self.proof.has_failed();
        state
    }

    pub(super) fn is_set_elsewhere(&self, state: &OutputState, tolerance: f64) -> bool {
        let own = state.output.as_ref().and_then(shown_value);
        own.is_some_and(|value| !value.within(&self.safe, tolerance))
    }

    /// Returns whether the device still has time to respond to the last write.
    pub(super) fn is_responding(&self, state: &OutputState, facts: &Facts) -> bool {
        let now = facts.now;
        let Some(sent_at) = self.proof.sent_at else {
            return false;
        };
        if !self.last_write.is_accepted() || state.needs_write {
            return false;
        }
        let elapsed = now.saturating_since(sent_at);

        // The write has had its effect, and another one would only wear the device's memory.
        if self.is_approaching(facts) && !self.is_set_elsewhere(state, self.tolerance) {
            return true;
        }

        // A new ramp from a reading that lags would move the output away from the safe value.
        if self.profile.is_some() && elapsed < response_time(&self.spec, true) {
            return true;
        }

        // A takeover is no emergency, so it waits for as long as a setpoint would, up to an hour.
        let verify = self.spec.verification(&self.safe);
        self.cause == Cause::Takeover
            && !self.is_set_elsewhere(state, self.tolerance)
            && verify
                .is_some_and(|verify| elapsed < verify.timeout.min(TagSpec::MOVE_TIMEOUT_DEFAULT))
    }

    pub(super) fn update_doubt(&mut self, state: &OutputState, facts: &Facts, turn: &Turn) {
        let is_acknowledged = self.last_write == LastWrite::Acknowledged;
        let doubt = doubt(&self.safe, self.tolerance, state, is_acknowledged);

        self.doubt = doubt
            .or(self.proof.doubt())
            .map(|doubt| match &self.last_write {
                _ if facts.is_held && self.cause == Cause::Trip => {
                    format!("{doubt}, and it is held after a restore")
                }
                LastWrite::Failed(error) => format!("{doubt}, and the write was {error}"),
                _ => doubt.to_owned(),
            });

        // The demand that moves the output reports its own failure.
        let is_policy_waiting = self.cause == Cause::Takeover && self.is_responding(state, facts);
        self.is_on_schedule =
            *turn != Turn::Chosen || is_policy_waiting || self.is_getting_there(state, facts);
    }

    /// Returns whether the device has accepted the safe value, and its readback only needs time.
    fn is_getting_there(&self, state: &OutputState, facts: &Facts) -> bool {
        let is_readable = state.readback.as_ref().and_then(shown_value).is_some();
        if self.proof.has_failed() {
            return false;
        }
        if !is_readable {
            // Such a readback is bad until the effect shows, as while a flow decays.
            let awaits_effect = self.spec.is_confirmed_by_effect() && self.last_write.is_accepted();
            return awaits_effect && self.convergence.may_start_yet(facts.now);
        }
        if !self.last_write.is_accepted() {
            return self.is_sweeping_there(state, facts);
        }

        let is_elsewhere = self.is_set_elsewhere(state, self.tolerance);
        if self.is_approaching(facts) {
            // A tag that is its own readback shows other values all the way.
            return !is_elsewhere || self.spec.is_own_readback();
        }

        let is_at_rest = facts.done == Motion::AtRest;
        !is_elsewhere && !is_at_rest && self.convergence.may_start_yet(facts.now)
    }

    /// A temperature can fall while its controller rests. A position cannot.
    fn is_approaching(&self, facts: &Facts) -> bool {
        let has_stopped = facts.position.is_some() && facts.done == Motion::AtRest;
        !has_stopped && self.convergence.is_approaching(facts.now)
    }

    /// Returns whether the device goes to the safe value by itself. A ramp would first set its
    /// target back to its position, and leave it there if the nodes fail.
    pub(super) fn is_sweeping_there(&self, state: &OutputState, facts: &Facts) -> bool {
        let has_time = self.convergence.may_start_yet(facts.now) || self.is_approaching(facts);
        has_time && self.has_own_safe_move(state, facts)
    }

    pub(super) fn has_own_safe_move(&self, state: &OutputState, facts: &Facts) -> bool {
        self.profile.is_some()
            && facts.position.is_some()
            && matches!(facts.done, Motion::Moving(_))
            && self.is_bound_for_safe(state)
    }

    /// A separate readback need not be safe yet, because a furnace cools without further writes.
    pub(super) fn update_delivery(
        &mut self,
        state: &OutputState,
        facts: &Facts,
        reports: &mut Vec<Report>,
    ) {
        let mut samples = state.output.iter().chain(&state.readback);
        let good = samples.find(|sample| sample.quality == Quality::Good);

        // A stored target that was reset reads safe, although the device has not moved.
        let is_safe = |sample: &Sample| {
            shown_value(sample).is_some_and(|value| value.within(&self.safe, self.tolerance))
        };
        let shows_safe = good.is_some_and(is_safe) && facts.position.as_ref().is_none_or(is_safe);

        // An acknowledgement alone is enough only if the output has no readback.
        let is_read = good.is_some() && self.proof.was_read == Some(true);
        let has_evidence = is_read || self.spec.readback().is_none();
        let has_value = has_evidence && (shows_safe || self.last_write.is_accepted());
        let is_contradicted = state.needs_write || self.is_set_elsewhere(state, self.tolerance);
        if is_contradicted {
            self.is_delivered = false;
        } else if has_value && self.proof.is_complete(&self.spec) {
            self.is_delivered = true;
        }

        // The write has arrived, although its response did not.
        if self.is_delivered && self.proof.sent_at.is_some() && !self.is_reported {
            self.is_reported = true;
            reports.push(Report::Forced);
        }
    }

    pub(super) fn is_bound_for_safe(&self, state: &OutputState) -> bool {
        let Some(own) = &state.output else {
            return false;
        };

        // A stale reading may be older than the last write. Some drivers also mark a safe target that
        // still lacks its `go`. A stop before each retry would discard that target again.
        let is_stale = own.quality == Quality::Uncertain(UncertainReason::Stale);
        let is_own_target = self.spec.confirms_final_value && self.proof.sent_at.is_some();
        if is_stale && !is_own_target {
            return false;
        }
        shown_value(own).is_some_and(|value| value.within(&self.safe, self.tolerance))
    }

    /// Returns whether the device follows a safe value that it has accepted.
    pub(super) fn has_started(&self, state: &OutputState, facts: &Facts) -> bool {
        let readback = state.readback.as_ref().and_then(shown_value);
        let has_arrived = readback.is_some_and(|value| value.within(&self.safe, self.tolerance));
        let is_contradicted = self.proof.has_failed();
        !is_contradicted && (has_arrived || self.convergence.is_approaching(facts.now))
    }
}
