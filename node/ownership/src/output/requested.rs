//! A move that a command or a reassertion asks for. It ramps or writes, verifies, and can fail.

use super::approach::{Approach, Deviation, Progress};
use super::repetition::{Decision, Repetition};
use super::{
    Cause, CommandStart, Facts, Operation, OutputSpec, Report, Request, Response, Suspension, Turn,
};
use crate::Moment;
use crate::arrival::Motion;
use crate::job::{Event, Next, SetpointJob, Timed as _, WRITES_MAX};
use crate::ramp::{RampControl, RampProfile};
use crate::ramp_job::{RampPlan, RampReport};
use crate::safe_check::{SafeCheck, Safety};
use crate::safe_write::shown_value;
use labkeeper_machine::TagCommand;
use labkeeper_model::site::{OnLeaseLoss, PositionSource};
use labkeeper_model::{CommandState, Epoch, ErrorCode, Timestamp, Value};
use std::sync::Arc;
use std::time::Duration;

/// How often a waiting move checks whether it may continue. It adds about 2% to a takeover.
const WAIT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Requested {
    cause: Cause,
    spec: OutputSpec,
    record: Arc<TagCommand>,
    epoch: Epoch,
    /// The ramp, until it has arrived.
    approach: Option<Approach>,
    /// Writes a value that has no ramp, and verifies either kind.
    job: SetpointJob,
    /// Present if the tag may have a long setter.
    repetition: Option<Repetition>,
    /// For a ramp to the safe value: its smallest distance at a deviation, and the deviations since.
    closest: f64,
    deviations: u32,
    /// The failed requests of a reassertion since its last write.
    failures: u32,
    check: SafeCheck,
}

impl Requested {
    pub(super) fn new(
        cause: Cause,
        spec: OutputSpec,
        record: Arc<TagCommand>,
        target: Value,
        start: CommandStart,
    ) -> Self {
        // A command that has already been written only needs verification.
        let is_unwritten = matches!(
            record.state(),
            CommandState::Committed | CommandState::Dispatched
        );
        let profile = RampProfile::of(spec.device(), spec.tag(), &target, record.ramp_per_s);

        // One write of the target would ignore the rate of a ramp.
        let mut repetition = None;
        if cause == Cause::Command && profile.is_none() && spec.may_have_long_setter() {
            repetition = Some(Repetition::new(&spec, &record, target.clone(), start.epoch));
        }

        let mut approach = match profile {
            Some(profile) if is_unwritten => {
                let plan = RampPlan {
                    target: target.clone(),
                    profile,
                    epoch: start.epoch,
                    is_inherited: start.is_inherited,
                };
                Approach::new(&spec, &record, plan)
            }
            _ => None,
        };

        // A register that is reset reads safe. Without a position, only a write makes that true.
        if let Some(approach) = &mut approach {
            let position = spec.position_source();
            let is_undeclared = matches!(position, Some(PositionSource::Undeclared { .. }));
            approach.owes_target = is_undeclared && approach.is_to_safe();
            approach.earlier_reading = start.earlier_reading;
        }

        let verify = spec.verification(&target);
        let mut job = SetpointJob::new(&record, target, verify, start.epoch, start.is_inherited);
        if start.is_inherited && start.has_kept_owner {
            job.continue_verification(&record);
        }

        Self {
            cause,
            spec,
            record,
            epoch: start.epoch,
            approach,
            job,
            repetition,
            closest: f64::INFINITY,
            deviations: 0,
            failures: 0,
            check: SafeCheck::default(),
        }
    }

    pub(super) fn approach(&self) -> Option<&Approach> {
        self.approach.as_ref()
    }

    /// A ramp to the safe value is never paused, so it needs an alarm while it cannot continue.
    pub(super) fn safety(&mut self, now: Moment) -> Option<Safety> {
        let approach = self.approach.as_ref()?;
        if !approach.is_to_safe() || !approach.job.is_dispatched() {
            return None;
        }
        Some(self.check.handle(approach.doubt(now), now))
    }

    pub(super) fn next(
        &mut self,
        response: Response,
        facts: &Facts,
        turn: &Turn,
        reports: &mut Vec<Report>,
    ) -> Request {
        let response = self.limit_retries(response, facts);
        let Some(mut approach) = self.approach.take() else {
            return match self.check_setter(response, facts, turn) {
                Decision::Verify(response) => self.write_and_verify(response, facts, turn, reports),
                Decision::Called => {
                    self.start_verification(facts.time, facts);
                    self.write_and_verify(Response::Waited, facts, turn, reports)
                }
                Decision::Perform(request) => request,
            };
        };
        if let Some(deadline) = facts.deadline {
            approach.job.move_deadline(deadline);
            approach.job.extend_deadline(facts.deadline_extension);
        }

        let progress = match ramp(&mut approach, response, facts, turn) {
            Progress::Deviates(deviation) => self.handle_deviation(&mut approach, deviation, facts),
            progress => progress,
        };
        let ramp_reports = approach.job.take_reports();
        reports.extend(ramp_reports.into_iter().map(Report::Progress));

        let request = match progress {
            Progress::Next(request) => request,
            Progress::Deviates(deviation) => Operation::Pause(deviation.problem).into(),
            Progress::Ended => Operation::End.into(),
            Progress::Arrived(at) => {
                self.start_verification(at, facts);
                return self.write_and_verify(Response::Waited, facts, turn, reports);
            }
        };
        self.approach = Some(approach);
        request
    }

    /// Keeps the verification from failing a long setter that may be called again.
    fn check_setter(&mut self, response: Response, facts: &Facts, turn: &Turn) -> Decision {
        let repetition = match &mut self.repetition {
            Some(repetition) if self.job.was_written() => repetition,
            _ => return Decision::Verify(response),
        };

        if matches!(turn, Turn::Refused(..)) {
            repetition.give_up();
        }
        repetition.handle(response, facts)
    }

    /// Ends a reassertion that fails. It has no deadline, so a retry could switch the output on
    /// much later. A ramp survives a new connection, which costs it a read or a step.
    fn limit_retries(&mut self, response: Response, facts: &Facts) -> Response {
        if self.cause != Cause::Reassertion || facts.is_held {
            return response;
        }

        let error = match &response {
            Response::Write(Event::Written(_)) | Response::Forwarded => {
                self.failures = 0;
                None
            }
            Response::Write(event) => event.error().map(str::to_owned),
            Response::Position(readings) => match readings.essential(&self.spec) {
                Err(error) => Some(error),
                Ok(sample) if shown_value(&sample).is_none() => {
                    Some("its position cannot be read".into())
                }
                Ok(_) => None,
            },
            _ => None,
        };
        let Some(error) = error else {
            return response;
        };

        self.failures += 1;
        if self.approach.is_some() && self.failures < WRITES_MAX {
            return response;
        }
        Response::Write(Event::Refused(ErrorCode::WriteFailed, error))
    }

    /// Lets a ramp continue from the reading, or ends it. Otherwise the deviation stays, and pauses
    /// the ramp.
    fn handle_deviation(
        &mut self,
        approach: &mut Approach,
        deviation: Deviation,
        facts: &Facts,
    ) -> Progress {
        if approach.is_to_safe() {
            // A device that cannot reach the value must not be written forever.
            let distance = approach.distance().unwrap_or(f64::INFINITY);
            if distance + self.spec.tolerance(self.job.wanted()) < self.closest {
                self.closest = distance;
                self.deviations = 0;
            }
            self.deviations += 1;
            if self.deviations >= WRITES_MAX {
                return fail(approach, ErrorCode::WriteFailed, &deviation.problem, facts);
            }
            return approach.next(Response::Waited, facts);
        }

        if deviation.follows_interruption && facts.resumes_unattended {
            return approach.next(Response::Waited, facts);
        }
        Progress::Deviates(deviation)
    }

    fn start_verification(&mut self, at: Timestamp, facts: &Facts) {
        let record = TagCommand {
            deadline: facts.deadline.unwrap_or(self.record.deadline),
            ..TagCommand::clone(&self.record)
        };
        let target = self.job.wanted().clone();
        let verify = self.spec.verification(&target);
        self.job = SetpointJob::verify_only(&record, target, verify, self.epoch, at);
    }

    fn write_and_verify(
        &mut self,
        response: Response,
        facts: &Facts,
        turn: &Turn,
        reports: &mut Vec<Report>,
    ) -> Request {
        if let Some(deadline) = facts.deadline {
            self.job.move_deadline(deadline);
            self.job.extend_deadline(facts.deadline_extension);
        }
        if self.spec.confirms_final_value && self.spec.is_own_readback() {
            self.job.expect_final_readback();
        }

        let mut next = match self.event(response, facts, turn) {
            Some(event) => self.job.handle(event, facts.time),
            None => self.job.start(facts.time),
        };
        if let (Next::Write(_), Some((code, reason))) = (&next, refusal(facts, turn)) {
            next = self
                .job
                .handle(Event::Refused(code, reason.to_owned()), facts.time);
        }
        if let (Next::Read(_), Some(action)) = (&next, &facts.delayed_safe_action) {
            next = self.job.end_for(action, facts.time).unwrap_or(next);
        }

        let states = self.job.take_reports().into_iter().map(RampReport::Command);
        reports.extend(states.map(Report::Progress));

        match next {
            Next::Read(delay) => Operation::ReadEvidence(None).after(delay),
            Next::Write(_) if facts.is_held => Operation::Wait.after(WAIT_INTERVAL),
            Next::Write(delay) => Operation::Write(self.job.wanted().clone()).after(delay),
            Next::End => Operation::End.into(),
        }
    }

    fn event(&mut self, response: Response, facts: &Facts, turn: &Turn) -> Option<Event> {
        match response {
            Response::Evidence(motion, reading) => {
                let motion = self.interruption(&motion, turn).unwrap_or(motion);
                self.job.handle_motion(motion, facts.time);
                Some(Event::Read(reading))
            }
            Response::Write(event) => Some(event),
            Response::Forwarded if self.cause == Cause::Command => Some(Event::forwarded()),
            // A reassertion is sent only once.
            Response::Forwarded => Some(Event::Written(facts.time)),
            _ => None,
        }
    }

    /// Returns why no reading can verify the command any more, if Labkeeper itself may have ended
    /// the move.
    fn interruption(&self, motion: &Motion, turn: &Turn) -> Option<Motion> {
        if let Turn::Refused(_, reason) = turn {
            // `Short` leaves time for the interlock's report, which cancels a stopped command.
            return Some(if self.spec.has_stop {
                Motion::Short(reason.clone())
            } else {
                Motion::Faulty(reason.clone())
            });
        }

        // A setter that was called again has started a new move.
        let is_repeated = self.repetition.as_ref().is_some_and(Repetition::has_called);
        let dispatched_epoch = self.record.dispatched_epoch;
        let has_new_owner = dispatched_epoch.is_some_and(|epoch| epoch != self.epoch);
        let stops_at_lease_loss =
            self.spec.device().on_lease_loss == OnLeaseLoss::Safe && self.spec.tag().stop.is_some();
        let may_be_stopped = has_new_owner && !is_repeated && stops_at_lease_loss;
        let hides_stop = self.spec.is_own_readback() && !self.spec.confirms_final_value;

        (*motion == Motion::AtRest && may_be_stopped && hides_stop)
            .then(|| Motion::Short("the previous owner may have stopped the move".into()))
    }
}

/// Advances a ramp, unless it must end or wait.
fn ramp(approach: &mut Approach, response: Response, facts: &Facts, turn: &Turn) -> Progress {
    match response {
        Response::NotPaused(problem) => {
            return fail(approach, ErrorCode::WriteFailed, &problem, facts);
        }
        // Neither the outcome of a step nor a user's stop leads to a write without a new reading.
        Response::Write(_) | Response::Forwarded => return approach.next(response, facts),
        _ if facts.control == RampControl::Stop => return approach.next(response, facts),
        _ => {}
    }

    // A permit leaves a ramp alone while a user has paused it.
    let is_affected = facts.control == RampControl::Run || matches!(turn, Turn::Refused(..));
    if is_affected && let Some((code, reason)) = refusal(facts, turn) {
        return fail(approach, code, reason, facts);
    }

    if let Turn::Follows { has_arrived } = turn {
        approach.job.mark_dispatched(facts.time);
        if *has_arrived {
            approach.job.arrive(facts.time);
            return Progress::Arrived(facts.time);
        }
    }
    if *turn != Turn::Chosen || facts.is_held {
        approach.forget_position();
        return approach.restart(WAIT_INTERVAL, facts);
    }

    match facts.suspension {
        Suspension::None => approach.next(response, facts),
        Suspension::Requested if approach.is_to_safe() => approach.next(response, facts),
        // The ramp must not report a new start while its pause is being committed.
        Suspension::Requested => approach.skip_step(facts),
        Suspension::Checking | Suspension::Paused => {
            if facts.suspension == Suspension::Paused {
                approach.forget_position();
            }
            approach.job.set_last_error(Suspension::REASON);
            approach.restart(WAIT_INTERVAL, facts)
        }
    }
}

fn refusal<'a>(facts: &'a Facts, turn: &'a Turn) -> Option<(ErrorCode, &'a str)> {
    if let Some(reason) = &facts.blocked {
        return Some((ErrorCode::InterlockTripped, reason));
    }
    if let Turn::Refused(code, reason) = turn {
        return Some((*code, reason));
    }

    let reason = facts.cancellation.as_deref()?;
    Some((ErrorCode::Cancelled, reason))
}

fn fail(approach: &mut Approach, code: ErrorCode, reason: &str, facts: &Facts) -> Progress {
    let refusal = Event::Refused(code, reason.to_owned());
    approach.next(Response::Write(refusal), facts)
}
