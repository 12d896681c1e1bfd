//! Performs a controller's requests on the device, as a node does. No interlock checks a write
//! here, so the controller alone must keep the rules.

use super::device::{Device, Fault, good};
use super::judge::{History, Rule};
use super::plan::{Config, Event, SAFE, TOLERANCE};
use labkeeper_machine::TagCommand;
use labkeeper_model::{CommandState, Epoch, Moment, Sample, Timestamp, Value};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::job;
use labkeeper_ownership::output::{
    Cause, CommandStart, Controller, Demand, DemandId, Facts, Forcing, LatestReadings, Operation,
    OutputSpec, PositionReadings, Report, Response,
};
use labkeeper_ownership::ramp_job::RampReport;
use labkeeper_ownership::safe_check::Safety;
use labkeeper_ownership::safe_write::OutputState;
use labkeeper_sim::rng::SimRng;
use std::sync::Arc;

const EVALUATION_MS: u64 = 250;
/// The longest time of a request, including its wait in a queue.
const REQUEST_MS_MAX: usize = 40;
/// It covers a stall of a ramp, and the delay of the alarm.
const ALARM_WITHIN_MS: u64 = 10_000;
/// It covers the last event, the longest backoff until then, and a whole ramp.
const END_MS: u64 = 120_000;

struct Task {
    id: DemandId,
    history: History,
    was_set: bool,
    operation: Operation,
    due: u64,
}

struct World {
    rng: SimRng,
    config: Config,
    spec: OutputSpec,
    disabled: Option<Rule>,
    is_traced: bool,
    now: u64,
    log_index: u64,

    controller: Controller,
    tasks: Vec<Task>,
    /// The number of interlocks that are tripped.
    trips: u32,
    is_set: bool,

    device: Device,
    /// When a fault or a person last interfered with the device.
    disturbed_at: Option<u64>,
    last_written: f64,
}

/// Runs one seed, and returns the first rule that it breaks.
pub(super) fn run(seed: u64, disabled: Option<Rule>, is_traced: bool) -> Result<(), Rule> {
    let mut rng = SimRng::new(seed);
    let config = Config::draw(&mut rng);
    let mut events = config.draw_events(&mut rng);
    let mut world = World {
        rng,
        config,
        spec: config.spec(disabled),
        disabled,
        is_traced,
        now: 0,
        log_index: 0,
        controller: Controller::default(),
        tasks: vec![],
        trips: 0,
        is_set: false,
        device: Device::default(),
        disturbed_at: None,
        last_written: SAFE,
    };
    world.trace(&config);

    let mut next_evaluation = 0;
    while !(events.is_empty() && world.tasks.is_empty()) {
        let times = world.tasks.iter().map(|task| task.due);
        let times = times.chain(events.last().map(|(at, _)| *at));
        world.now = times.fold(next_evaluation, u64::min);
        Rule::Arrival.check(world.now < END_MS)?;

        if let Some((_, event)) = events.pop_if(|(at, _)| *at == world.now) {
            world.handle(event);
        } else if let Some(index) = world.tasks.iter().position(|task| task.due == world.now) {
            world.advance(index)?;
        } else {
            world.evaluate()?;
            next_evaluation += EVALUATION_MS;
        }
    }
    Ok(())
}

impl World {
    fn trace(&self, what: &dyn std::fmt::Debug) {
        if self.is_traced {
            println!("{:6} {:?}: {what:?}", self.now, self.device);
        }
    }

    fn moment(&self) -> Moment {
        Moment(self.now * 1_000_000)
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(self.now as i64)
    }

    fn is_disabled(&self, rule: Rule) -> bool {
        self.disabled == Some(rule)
    }

    fn trip(&self) -> Option<&Task> {
        self.tasks
            .iter()
            .find(|task| task.history.cause == Cause::Trip)
    }

    fn end_tasks(&mut self, causes: &[Cause]) {
        let is_ended = |task: &mut Task| causes.contains(&task.history.cause);
        for task in self.tasks.extract_if(.., is_ended) {
            self.controller.remove(task.id);
        }
    }

    fn handle(&mut self, event: Event) {
        self.trace(&event);
        match event {
            Event::Demand(cause, target) => return self.admit(cause, target),
            Event::TripEnds => {
                self.trips -= 1;
                return;
            }
            Event::Panel(value) => self.device.set(value),
            Event::Fault(fault) => self.device.fault = fault,
        }

        self.disturbed_at = Some(self.now);
        for task in &mut self.tasks {
            task.history.first_of_series = None;
        }
    }

    /// Does what the replicated state and the sources of the demands do.
    fn admit(&mut self, cause: Cause, target: f64) {
        use Cause::{Command, LeaseLoss, Reassertion, Takeover, Trip};

        match cause {
            Trip => {
                self.trips += 1;
                if self.trip().is_some() {
                    return;
                }
            }
            Command if target == SAFE => self.end_tasks(&[Command, Reassertion, Takeover]),
            Command if self.trips > 0 => return,
            Command => self.end_tasks(&[Command, Reassertion, Takeover, Trip]),
            Reassertion if !self.tasks.is_empty() => return,
            Takeover | LeaseLoss | Reassertion => self.end_tasks(&[cause]),
        }

        self.log_index += 1;
        let was_set = self.is_set || cause != Trip;
        let demand = self.demand(cause, target, was_set);
        self.is_set = !demand.is_forced();
        for task in &mut self.tasks {
            task.history.is_outdated |= demand.is_forced();
        }

        self.tasks.push(Task {
            id: self.controller.add(demand),
            history: History {
                cause,
                target,
                began: self.now,
                is_outdated: false,
                reading: None,
                last_write: None,
                first_of_series: None,
            },
            was_set,
            operation: Operation::Wait,
            due: self.now,
        });
    }

    fn demand(&self, cause: Cause, target: f64, was_set: bool) -> Demand {
        let spec = self.spec.clone();
        let target = Value::F64(target);

        match cause {
            Cause::Reassertion => Demand::reassertion(spec, target, self.log_index),
            Cause::Command => {
                let record = TagCommand {
                    log_index: self.log_index,
                    deadline: Timestamp::from_millis(self.now as i64 + 10_000),
                    ..spec.local_command(&target)
                };
                let start = CommandStart {
                    epoch: Epoch(1),
                    is_inherited: false,
                    has_kept_owner: false,
                    earlier_reading: None,
                };
                Demand::command(spec, Arc::new(record), start).expect("a value")
            }
            _ => {
                let forcing = Forcing {
                    cause,
                    applied: if self.is_disabled(Rule::EndedWork) {
                        0
                    } else {
                        self.log_index
                    },
                    reason: String::new(),
                    blocks_until: self.moment(),
                    was_set: was_set && !self.is_disabled(Rule::Written),
                };
                Demand::forcing(spec, forcing, self.moment()).expect("a safe value")
            }
        }
    }

    /// Completes a task's request, and starts its next one.
    fn advance(&mut self, index: usize) -> Result<(), Rule> {
        let mut task = self.tasks.remove(index);
        self.trace(&(task.history.cause, &task.operation));
        let response = self.perform(&mut task)?;

        let facts = Facts {
            now: self.moment(),
            time: self.time(),
            readings: OutputState {
                output: Some(self.device.read(self.time())),
                readback: Some(self.device.read(self.time())),
                ..OutputState::default()
            },
            is_read: true,
            is_polled: true,
            ..Facts::default()
        };
        let (request, reports) = self.controller.next(task.id, response, &facts);

        let is_verified = reports.iter().any(|report| {
            matches!(report, Report::Progress(RampReport::Command(report))
                if report.state == CommandState::Verified)
        });
        let has_ended = request.operation == Operation::End;
        if is_verified || (has_ended && task.history.cause == Cause::Takeover) {
            Rule::Proof.check(self.is_at(task.history.target))?;
        }
        if has_ended {
            self.controller.remove(task.id);
            return Ok(());
        }

        let duration = match request.operation {
            Operation::Watch => EVALUATION_MS - self.now % EVALUATION_MS,
            Operation::Wait => 1,
            _ => 1 + self.rng.below(REQUEST_MS_MAX) as u64,
        };
        task.due = self.now + request.delay.as_millis() as u64 + duration;
        task.operation = request.operation;
        self.tasks.push(task);
        Ok(())
    }

    fn perform(&mut self, task: &mut Task) -> Result<Response, Rule> {
        Ok(match task.operation.clone() {
            Operation::Wait | Operation::Watch | Operation::End => Response::Waited,
            Operation::Stop { .. } => Response::Stop(Ok(())),
            Operation::ReadPosition => {
                task.history.reading = Some(self.device.target);
                Response::Position(PositionReadings {
                    own: Some(Ok(self.position())),
                    ..PositionReadings::default()
                })
            }
            Operation::ReadEvidence(_) => {
                let is_reported = self.config.reports_motion && !self.is_disabled(Rule::Proof);
                let motion = if is_reported {
                    self.device.motion()
                } else {
                    Motion::Unreported
                };
                Response::Evidence(motion, Ok(self.device.read(self.time())))
            }
            Operation::Pause(problem) => {
                Rule::Quiet.check(self.disturbed_at.is_some())?;
                Response::NotPaused(problem)
            }
            Operation::Write(value) => {
                Response::Write(self.write(task, value.as_f64().expect("a number"))?)
            }
        })
    }

    fn position(&self) -> Sample {
        match self.disabled {
            Some(Rule::Reading) => good(self.last_written, self.time()),
            Some(Rule::Quiet) => good(SAFE, self.time()),
            _ => self.device.read(self.time()),
        }
    }

    fn write(&mut self, task: &mut Task, value: f64) -> Result<job::Event, Rule> {
        if !self.is_disabled(Rule::Priority)
            && let Err(reason) = self
                .controller
                .check_write(task.id, LatestReadings::default())
        {
            return Ok(job::Event::NotSent(reason));
        }

        // The writing task is not in the list.
        Rule::Priority.check(self.trip().is_none() || value == SAFE)?;
        let last_write = task.history.last_write.map(|(_, value)| value);
        if last_write != Some(self.device.target) || last_write != task.history.reading {
            task.history.first_of_series = None;
        }
        task.history.judge_write(value, self.now, &self.config)?;

        self.last_written = value;
        Ok(self.device.write(value, self.time()))
    }

    fn is_at(&self, target: f64) -> bool {
        (self.device.output - target).abs() <= TOLERANCE
    }

    /// Judges the alarm, and ends a trip whose cause is over.
    fn evaluate(&mut self) -> Result<(), Rule> {
        let now = if self.is_disabled(Rule::Alarm) {
            Moment(0)
        } else {
            self.moment()
        };
        let states: Vec<_> = self.controller.safety(now).collect();
        let has_alarm = states
            .iter()
            .any(|state| matches!(state, Safety::NotConfirmed(_)));
        Rule::Quiet.check(!has_alarm || self.disturbed_at.is_some())?;

        let Some(trip) = self.trip() else {
            return Ok(());
        };
        let steady_ms = self.now - self.disturbed_at.unwrap_or(0).max(trip.history.began);
        let is_unsafe = !self.is_at(SAFE);

        if states.iter().all(|state| *state == Safety::Confirmed)
            && steady_ms > EVALUATION_MS + self.config.poll_ms / 2
        {
            Rule::Proof.check(!is_unsafe)?;
        }
        let is_stuck = matches!(
            self.device.fault,
            Some(Fault::Ignores | Fault::Refuses | Fault::Unreadable)
        );
        if is_unsafe && is_stuck && steady_ms > ALARM_WITHIN_MS {
            Rule::Alarm.check(has_alarm)?;
        }

        let is_delivered = self.controller.is_delivered(trip.id) || self.is_disabled(Rule::Arrival);
        if self.trips == 0 && is_delivered {
            // A person may have set the device again after it was safe.
            let is_disturbed = self.disturbed_at.is_some_and(|at| at >= trip.history.began);
            Rule::Arrival.check(!is_unsafe || is_disturbed)?;
            Rule::Written.check(!trip.was_set || trip.history.last_write.is_some())?;
            self.end_tasks(&[Cause::Trip]);
        }
        Ok(())
    }
}
