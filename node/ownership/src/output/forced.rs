//! Moves an output to its safe value, and tries again until that is proved.
//!
//! ```text
//!   watching ──► stop, if it has one ──► write, or ramp ──► read the evidence ──┐
//!      ▲   an attempt is due                                                    │
//!      └────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A trip keeps watching. A takeover policy ends with the proof or with a trip's delivery, and a
//! lost lease with the write.

mod assessment;

use super::approach::Approach;
use super::convergence::Convergence;
use super::forced_ramp::ForcedRamp;
use super::proof::Proof;
use super::{Cause, Facts, Forcing, Operation, OutputSpec, Report, Request, Response, Turn};
use crate::Moment;
use crate::job::{Event, WRITES_MAX};
use crate::ramp::RampProfile;
use crate::safe_check::{SafeCheck, Safety};
use crate::safe_write::{OutputState, SafeWriteOutcome, SafeWriteSchedule, shown_value};
use labkeeper_model::{Quality, UncertainReason, Value};
use std::time::Duration;

/// How long a safe value waits for a reading that can show that no write is needed. It is the
/// default device timeout.
const FIRST_READING_WAIT: Duration = Duration::from_secs(1);
/// How long a later read may delay the next write. It covers the start of a Python driver. A read
/// does not interrupt an action that blocks the bus.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause in watching an output that is safe. A change is still undone within a second.
const SAFE_REVIEW_DELAY_MAX: Duration = Duration::from_millis(800);
/// How long a device must go without an interruption until the next one counts as a new event. It
/// equals ten default poll intervals.
const STABLE_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Forced {
    spec: OutputSpec,
    cause: Cause,
    safe: Value,
    tolerance: f64,
    rounding_error: f64,
    /// `None` if the safe value is immediate.
    profile: Option<RampProfile>,
    since: Moment,

    schedule: SafeWriteSchedule,
    ramp: Option<ForcedRamp>,
    /// Whether the device has refused the last stop, and has not started to move to safety since.
    is_stop_owed: bool,
    /// The number of the device's interruptions at the last write.
    interruptions: u64,
    /// When a later one was last noticed.
    interrupted_at: Option<Moment>,
    /// How many more times the value is sent to an output that reads safe and does not acknowledge.
    writes_owed: u32,
    last_write: LastWrite,
    /// Whether the device has accepted the safe value, and has not been proved safe since.
    awaits_arrival: bool,
    is_reported: bool,

    proof: Proof,
    convergence: Convergence,
    /// Whether the device has set out for the safe value by itself, and no ramp has moved it since.
    has_own_move: bool,
    is_delivered: bool,
    /// Why the output is not confirmed safe.
    doubt: Option<String>,
    /// Whether the output is on its way as planned, which is no reason for an alarm.
    is_on_schedule: bool,
    check: SafeCheck,
}

#[derive(Debug, PartialEq)]
enum LastWrite {
    None,
    Acknowledged,
    Forwarded,
    Failed(String),
}

impl LastWrite {
    fn is_accepted(&self) -> bool {
        matches!(self, Self::Acknowledged | Self::Forwarded)
    }
}

impl Forced {
    pub(super) fn new(
        spec: OutputSpec,
        safe: Value,
        profile: Option<RampProfile>,
        forcing: &Forcing,
        now: Moment,
    ) -> Self {
        Self {
            cause: forcing.cause,
            is_stop_owed: false,
            interruptions: 0,
            interrupted_at: None,
            convergence: Convergence::new(&spec, &safe),
            tolerance: spec.tolerance(&safe),
            rounding_error: spec.rounding_error(&safe),
            spec,
            safe,
            profile,
            since: now,
            schedule: SafeWriteSchedule::default(),
            ramp: None,
            writes_owed: if forcing.was_set { WRITES_MAX } else { 0 },
            last_write: LastWrite::None,
            awaits_arrival: false,
            is_reported: false,
            proof: Proof::default(),
            has_own_move: false,
            is_delivered: false,
            doubt: None,
            is_on_schedule: false,
            check: SafeCheck::default(),
        }
    }

    pub(super) fn approach(&self) -> Option<&Approach> {
        self.ramp.as_ref().map(|ramp| &ramp.approach)
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.is_delivered && self.ramp.is_none()
    }

    /// Ends the backoff, because a user may have repaired the device.
    pub(super) fn retry_now(&mut self) {
        self.schedule.skip_backoff();
    }

    /// A stopped device can show its target and rest, although it has not arrived.
    pub(super) fn handle_stop(&mut self) {
        if !self.proof.is_complete(&self.spec) {
            self.writes_owed = WRITES_MAX;
        }
    }

    pub(super) fn safety(&mut self, now: Moment) -> Safety {
        let doubt = match &self.ramp {
            Some(ramp) => ramp.doubt(now).or_else(|| self.own_move_doubt(now)),
            None if self.is_on_schedule => None,
            None => self.doubt.clone(),
        };

        // An alarm ends with measured progress, so that the next standstill is reported again.
        let is_on_its_way = match &self.ramp {
            Some(ramp) => ramp.has_moved,
            None => self.convergence.is_approaching(now),
        };
        match self.check.handle(doubt, now) {
            Safety::Confirmed if self.is_proved() => Safety::Confirmed,
            Safety::Confirmed if is_on_its_way => Safety::OnItsWay,
            Safety::Confirmed => Safety::Pending,
            safety => safety,
        }
    }

    /// A ramp that follows a stalled move of the device gets no new time for its first progress.
    fn own_move_doubt(&self, now: Moment) -> Option<String> {
        let has_stalled = self.has_own_move && !self.convergence.is_on_time(now);
        has_stalled.then(|| "its position has stopped short of its safe value".into())
    }

    fn is_proved(&self) -> bool {
        self.ramp.is_none() && self.doubt.is_none() && self.proof.is_complete(&self.spec)
    }

    pub(super) fn next(
        &mut self,
        response: Response,
        facts: &Facts,
        turn: &Turn,
        reports: &mut Vec<Report>,
    ) -> Request {
        let may_write = *turn == Turn::Chosen && !facts.is_held;

        self.follow_readback(facts);
        if let Response::Stop(outcome) = &response {
            self.is_stop_owed = outcome.is_err();
        }

        if let Some(ramp) = self.ramp.take() {
            if !may_write {
                return self.watch(facts, turn, reports);
            }
            if let Some(request) = self.continue_ramp(ramp, &response, facts) {
                return request;
            }
        }

        match response {
            Response::Stop(_) if may_write => return self.start_move(facts),
            Response::Write(event) => self.handle_write(&event, facts, reports),
            Response::Forwarded => {
                self.handle_write(&Event::Written(facts.time), facts, reports);
                self.last_write = LastWrite::Forwarded;
            }
            Response::Evidence(motion, reading) => {
                let is_ok = reading.is_ok() || self.spec.readback().is_none();
                self.proof.handle_evidence(motion, is_ok, facts);
            }
            _ => {}
        }

        match self.cause {
            Cause::LeaseLoss if self.last_write != LastWrite::None => Operation::End.into(),
            Cause::LeaseLoss if self.spec.has_stop => Operation::Stop { confirms: false }.into(),
            Cause::LeaseLoss => self.start_move(facts),
            _ => self.watch(facts, turn, reports),
        }
    }

    /// Returns the ramp's next request, or `None` if `response` is that of its last write.
    fn continue_ramp(
        &mut self,
        mut ramp: ForcedRamp,
        response: &Response,
        facts: &Facts,
    ) -> Option<Request> {
        // A safe target whose move has not started stays stale, which the evidence explains.
        if let Response::Position(readings) = response
            && self.spec.separate_position().is_none()
            && let Some(Ok(own)) = &readings.own
            && own.quality == Quality::Uncertain(UncertainReason::Stale)
            && shown_value(own).is_some_and(|value| value.within(&self.safe, self.rounding_error))
        {
            if self.proof.has_failed() {
                return Some(Operation::Write(self.safe.clone()).into());
            }
            return Some(Operation::ReadEvidence(Some(READ_TIMEOUT)).into());
        }

        let is_converging = self.convergence.is_on_time(facts.now);
        let Some(mut request) = ramp.next(response.clone(), facts, is_converging) else {
            // The ramp has found the output at the safe value, but the attempt needs a write.
            let has_written = matches!(response, Response::Write(_) | Response::Forwarded);
            return (!has_written).then(|| Operation::Write(self.safe.clone()).into());
        };

        self.has_own_move &= !ramp.has_moved;

        // A device that is still sweeping may refuse or ignore each step.
        self.is_stop_owed &= !ramp.has_moved;
        if self.is_stop_owed && ramp.is_restarting {
            request.operation = Operation::Stop { confirms: true };
        }
        self.ramp = Some(ramp);
        Some(request)
    }

    /// Judges the latest readings, and starts the attempt or the read that is due.
    fn watch(&mut self, facts: &Facts, turn: &Turn, reports: &mut Vec<Report>) -> Request {
        let state = self.output_state(facts);
        let is_elsewhere = self.is_set_elsewhere(&state, self.tolerance);
        self.proof.is_outdated |= is_elsewhere;
        if self.has_own_safe_move(&state, facts) {
            self.convergence.handle_start(facts.now);
            self.has_own_move = true;
        }

        self.update_doubt(&state, facts, turn);
        self.update_delivery(&state, facts, reports);
        self.repeat_after_interruption(facts);
        if self.is_proved() {
            self.convergence.reset();
            self.has_own_move = false;
            self.awaits_arrival = false;
        }

        // A policy that outlasted a trip would later undo a change at the panel, without a message.
        // The trip's delivery can be older than the latest reading, so that must agree.
        let reads_safe = state.output.is_none() || self.is_bound_for_safe(&state);
        let is_done_by_trip = matches!(turn, Turn::Follows { has_arrived: true }) && reads_safe;
        let is_done = is_done_by_trip || (self.is_proved() && self.is_delivered);
        if self.cause == Cause::Takeover && is_done {
            return Operation::End.into();
        }

        let has_waited = facts.now.saturating_since(self.since) >= FIRST_READING_WAIT;
        if !(facts.is_read || has_waited) {
            return Operation::Watch.into();
        }

        let may_write = *turn == Turn::Chosen && !facts.is_held && !self.proof.needs_read;
        let is_write_useful = may_write
            && !self.is_responding(&state, facts)
            && !self.is_sweeping_there(&state, facts);
        // `is_due` records an attempt, so it is called only if the write can follow.
        if is_write_useful
            && self
                .schedule
                .is_due(&self.safe, self.tolerance, &state, facts.now)
        {
            return self.start_attempt(&state, facts);
        }

        if self.proof.is_read_due(&self.spec, facts, is_elsewhere) {
            let timeout = match self.last_write {
                LastWrite::None if self.proof.was_read.is_none() => FIRST_READING_WAIT,
                _ => READ_TIMEOUT,
            };
            return Operation::ReadEvidence(Some(timeout)).into();
        }

        if self.is_proved() && self.is_delivered {
            // Otherwise the first outputs of a large trip would cost work until its last is safe.
            let delay = self.spec.device().poll / 2;
            return Operation::Watch.after(delay.min(SAFE_REVIEW_DELAY_MAX));
        }
        Operation::Watch.into()
    }

    /// Sends an output that cannot be read again if its device may have restarted. A pump can
    /// start by itself when its power returns.
    fn repeat_after_interruption(&mut self, facts: &Facts) {
        let is_unreadable = self.spec.readback().is_none();
        if !is_unreadable || facts.interruptions == self.interruptions {
            return;
        }

        self.interruptions = facts.interruptions;
        self.schedule.forget_acknowledgement();

        // A device that closes its connection after each request gets its writes with a backoff.
        let previous = self.interrupted_at.replace(facts.now);
        if previous.is_none_or(|at| facts.now.saturating_since(at) >= STABLE_AFTER) {
            self.schedule.skip_backoff();
        }
    }

    fn start_attempt(&mut self, state: &OutputState, facts: &Facts) -> Request {
        if self.is_set_elsewhere(state, self.tolerance) {
            // The output's own reading will show whether this write arrives.
            self.writes_owed = self.writes_owed.min(1);
        }

        // A moving device may refuse a new target. A move to the safe value is not interrupted.
        let is_accepted = self.last_write.is_accepted();
        self.is_stop_owed &= !(is_accepted && self.has_started(state, facts));
        let may_move_elsewhere = !is_accepted && !self.is_bound_for_safe(state);
        if self.spec.has_stop && (self.is_stop_owed || may_move_elsewhere) {
            return Operation::Stop { confirms: true }.into();
        }
        self.start_move(facts)
    }

    fn start_move(&mut self, facts: &Facts) -> Request {
        self.ramp = self
            .profile
            .and_then(|profile| ForcedRamp::new(&self.spec, &self.safe, profile));

        if let Some(ramp) = &mut self.ramp {
            self.convergence.handle_start(facts.now);

            // A supply that has followed the last ramp must not go back to a frozen reading.
            if self.awaits_arrival && !self.spec.moves_by_itself() {
                ramp.approach.last_step = self.safe.as_f64();
            }
            // A new ramp does not excuse the failure of the previous one.
            if self.proof.sent_at.is_some() {
                ramp.setback.clone_from(&self.doubt);
            }
            if let Some(request) = ramp.next(Response::Waited, facts, false) {
                return request;
            }
        }
        Operation::Write(self.safe.clone()).into()
    }

    fn handle_write(&mut self, event: &Event, facts: &Facts, reports: &mut Vec<Report>) {
        let outcome = match event {
            Event::Written(_) => SafeWriteOutcome::Written,
            Event::NotSent(_) => SafeWriteOutcome::NotSent,
            Event::MayHaveReached(_) => SafeWriteOutcome::Unanswered,
            _ => SafeWriteOutcome::Unconfirmed,
        };
        self.schedule.handle_outcome(outcome);
        self.interruptions = facts.interruptions;

        if outcome != SafeWriteOutcome::NotSent {
            self.proof.handle_sent(facts.now);
            self.writes_owed = self.writes_owed.saturating_sub(1);
        }

        if let Some(error) = event.error() {
            self.last_write = LastWrite::Failed(error.to_owned());
            reports.push(Report::NotForced(error.to_owned()));
        } else {
            self.last_write = LastWrite::Acknowledged;
            self.awaits_arrival = true;
            self.convergence.handle_start(facts.now);
            self.writes_owed = 0;
            self.is_reported = true;
            reports.push(Report::Forced);
        }
    }
}
