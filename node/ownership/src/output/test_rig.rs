//! Runs one demand in virtual time on equipment with a physical state.

use super::{
    Cause, CommandStart, Controller, Demand, DemandId, EarlierReading, Facts, Forcing,
    LatestReadings, Operation, OutputSpec, PositionReadings, Response,
};
use crate::Moment;
use crate::arrival::Motion;
use crate::job::Event;
use crate::safe_check::Safety;
use labkeeper_machine::TagCommand;
use labkeeper_model::site::{
    Access, DeviceSpec, Done, Requirement, SafeRamp, SiteSpec, TagSpec, ValueType, Verify,
};
use labkeeper_model::{
    BadReason, CommandState, Epoch, Name, Quality, Sample, TagPath, Timestamp, Value,
};
use std::sync::Arc;
use std::time::Duration;

const TICK_MS: u64 = 10;
const POLL_MS: u64 = 500;

pub(super) fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// A setpoint `target` with the readback `actual`, the safe value 0, and one rate for all moves.
pub(super) fn output(rate: Option<f64>, tolerance: f64, timeout_s: u64) -> TagSpec {
    TagSpec {
        access: Access::ReadWrite,
        value_type: ValueType::F64,
        safe: Some(Value::F64(0.0)),
        ramp_per_s: rate,
        safe_ramp: rate.map(SafeRamp::PerSecond),
        verify: Some(Verify {
            readback: name("actual"),
            tolerance,
            timeout: Duration::from_secs(timeout_s),
            relative: 0.0,
        }),
        ..TagSpec::default()
    }
}

/// The target of a magnet that sweeps by itself.
pub(super) fn magnet(rate: Option<f64>, position: Option<&str>) -> TagSpec {
    TagSpec {
        position: position.map(name),
        stop: Some(name("hold")),
        done: Some(Done {
            tag: name("idle"),
            equals: vec![],
        }),
        ..output(rate, 0.001, 3_600)
    }
}

/// A device that goes to each written value at its own speed.
#[derive(Debug, Default)]
pub(super) struct Equipment {
    /// The stored target; `None` if it is undefined.
    pub(super) target: Option<f64>,
    /// How late the stored target is shown, and the digit to which it is rounded.
    pub(super) target_delay_ms: u64,
    pub(super) target_digit: Option<f64>,
    pub(super) actual: f64,
    /// Where it is going; `None` at rest.
    pub(super) goal: Option<f64>,
    pub(super) speed: f64,
    /// The amplitude of the readback's noise.
    pub(super) noise: f64,
    pub(super) offset: f64,
    /// The time constant of the readback, if it is not zero, and its present value.
    pub(super) smoothing_s: f64,
    pub(super) smoothed: f64,
    /// The value that a frozen sensor keeps.
    pub(super) frozen_at: Option<f64>,
    pub(super) is_sensor_dead: bool,
    pub(super) refuses_writes_while_moving: bool,
    pub(super) stops_to_refuse: u32,
    pub(super) interruptions: u64,
}

impl Equipment {
    pub(super) fn at_rest(target: f64, actual: f64, speed: f64) -> Self {
        Self {
            target: Some(target),
            actual,
            speed,
            ..Self::default()
        }
    }

    fn advance(&mut self, seconds: f64) {
        let share = (seconds / self.smoothing_s).min(1.0);
        self.smoothed += share * (self.actual - self.smoothed);

        let Some(goal) = self.goal else {
            return;
        };

        let travel = self.speed * seconds;
        if (goal - self.actual).abs() <= travel {
            self.actual = goal;
            self.goal = None;
        } else {
            self.actual += travel.copysign(goal - self.actual);
        }
    }
}

pub(super) struct Rig {
    pub(super) equipment: Equipment,
    /// The values that the device has accepted.
    pub(super) writes: Vec<f64>,
    pub(super) stops: u32,
    pub(super) pause: Option<String>,
    /// The largest magnitude of the real output, and its largest change in one tick.
    pub(super) peak: f64,
    pub(super) jump: f64,
    /// How often `not-safe` was raised.
    pub(super) alarms: u32,
    pub(super) has_alarm: bool,
    pub(super) polls_before_writes: bool,

    spec: OutputSpec,
    controller: Controller,
    id: DemandId,
    now_ms: u64,
    /// The request in progress, and when it is performed.
    request: Option<(Operation, u64)>,
    polled: Facts,
    /// The time of each write, and the stored target before it.
    replaced_targets: Vec<(u64, Option<f64>)>,
}

impl Rig {
    pub(super) fn trip(tag: TagSpec, equipment: Equipment) -> Self {
        Self::trip_with(tag, vec![], equipment)
    }

    pub(super) fn trip_with(
        tag: TagSpec,
        requirements: Vec<Requirement>,
        equipment: Equipment,
    ) -> Self {
        let spec = spec_of(tag, requirements);
        let forcing = Forcing {
            cause: Cause::Trip,
            applied: 0,
            reason: String::new(),
            blocks_until: Moment(0),
            was_set: true,
        };
        let demand = Demand::forcing(spec.clone(), forcing, Moment(0));
        Self::new(spec, demand.expect("a safe value"), equipment)
    }

    /// Starts a command. One that is `Dispatched` was started by an earlier owner.
    pub(super) fn set(tag: TagSpec, equipment: Equipment, to: f64, state: CommandState) -> Self {
        Self::command(tag, equipment, to, state, None)
    }

    /// Continues the ramp of an owner that has read `earlier` two seconds before.
    pub(super) fn take_over(tag: TagSpec, equipment: Equipment, to: f64, earlier: f64) -> Self {
        let reading = EarlierReading {
            value: earlier,
            time: Timestamp::from_millis(-2_000),
        };
        Self::command(tag, equipment, to, CommandState::Dispatched, Some(reading))
    }

    fn command(
        tag: TagSpec,
        equipment: Equipment,
        to: f64,
        state: CommandState,
        earlier_reading: Option<EarlierReading>,
    ) -> Self {
        let spec = spec_of(tag, vec![]);
        let record = TagCommand {
            steps: vec![(state, Timestamp(0))],
            ..spec.local_command(&Value::F64(to))
        };
        let start = CommandStart {
            epoch: Epoch(1),
            is_inherited: state != CommandState::Committed,
            has_kept_owner: false,
            earlier_reading,
        };
        let demand = Demand::command(spec.clone(), Arc::new(record), start);
        Self::new(spec, demand.expect("a value"), equipment)
    }

    /// Adds a newer command, which ends at once. The first demand has not noticed it yet.
    pub(super) fn supersede(&mut self, to: f64) {
        let record = TagCommand {
            log_index: 1_000,
            ..self.spec.local_command(&Value::F64(to))
        };
        let start = CommandStart {
            epoch: Epoch(1),
            is_inherited: false,
            has_kept_owner: false,
            earlier_reading: None,
        };

        let demand = Demand::command(self.spec.clone(), Arc::new(record), start);
        let id = self.controller.add(demand.expect("a value"));
        self.controller.remove(id);
    }

    pub(super) fn ramp_position(&self) -> Option<f64> {
        self.controller.ramp_position()
    }

    fn new(spec: OutputSpec, demand: Demand, equipment: Equipment) -> Self {
        let mut controller = Controller::default();
        Self {
            id: controller.add(demand),
            controller,
            spec,
            peak: equipment.actual.abs(),
            equipment,
            writes: vec![],
            stops: 0,
            pause: None,
            jump: 0.0,
            alarms: 0,
            has_alarm: false,
            polls_before_writes: false,
            now_ms: 0,
            request: Some((Operation::Wait, 0)),
            polled: Facts::default(),
            replaced_targets: vec![],
        }
    }

    pub(super) fn run(&mut self, ms: u64) -> &mut Self {
        for _ in 0..ms / TICK_MS {
            if self.now_ms.is_multiple_of(POLL_MS) {
                self.poll();
            }
            if let Some((operation, _)) = self.request.take_if(|(_, due)| *due <= self.now_ms) {
                self.continue_demand(operation);
            }
            self.update_alarm();

            let before = self.equipment.actual;
            self.equipment
                .advance(Duration::from_millis(TICK_MS).as_secs_f64());
            self.jump = self.jump.max((self.equipment.actual - before).abs());
            self.peak = self.peak.max(self.equipment.actual.abs());
            self.now_ms += TICK_MS;
        }
        self
    }

    pub(super) fn run_to_next_write(&mut self) -> &mut Self {
        let count = self.writes.len();
        let has_written = (0..1_000).any(|_| self.run(TICK_MS).writes.len() > count);
        assert!(has_written, "no write in ten seconds");
        self
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.controller.is_delivered(self.id)
    }

    fn moment(&self) -> Moment {
        Moment(self.now_ms * 1_000_000)
    }

    fn time(&self) -> Timestamp {
        Timestamp(0).saturating_add(Duration::from_millis(self.now_ms))
    }

    fn sample(&self, value: Option<f64>) -> Sample {
        Sample {
            time: self.time(),
            value: value.map(Value::F64),
            quality: value.map_or(Quality::Bad(BadReason::NoValue), |_| Quality::Good),
        }
    }

    fn own(&self) -> Option<Sample> {
        self.spec.own_reading()?;

        let is_hidden = |written_ms: u64| written_ms + self.equipment.target_delay_ms > self.now_ms;
        let hidden_write = self.replaced_targets.iter().find(|(at, _)| is_hidden(*at));
        let mut shown = hidden_write.map_or(self.equipment.target, |(_, earlier)| *earlier);

        if let Some(digit) = self.equipment.target_digit {
            shown = shown.map(|value| (value / digit).round() * digit);
        }
        Some(self.sample(shown))
    }

    fn actual(&self) -> Sample {
        let noise = self.equipment.noise * Duration::from_secs(self.now_ms).as_secs_f64().sin();
        let sensed = match self.equipment.frozen_at {
            Some(frozen) => frozen,
            None if self.equipment.smoothing_s > 0.0 => self.equipment.smoothed,
            None => self.equipment.actual,
        };
        let value = sensed + self.equipment.offset + noise;
        self.sample((!self.equipment.is_sensor_dead).then_some(value))
    }

    fn readback(&self) -> Option<Sample> {
        if self.spec.is_own_readback() {
            return self.own();
        }
        Some(self.actual())
    }

    fn motion(&self) -> Motion {
        match self.equipment.goal {
            _ if self.spec.tag().done.is_none() => Motion::Unreported,
            Some(_) => Motion::Moving("it sweeps".into()),
            None => Motion::AtRest,
        }
    }

    fn poll(&mut self) {
        self.polled.readings.output = self.own();
        self.polled.readings.readback = self.readback();
        self.polled.effect = Some(self.actual());
        self.polled.position = self.spec.separate_position().map(|_| self.actual());
        self.polled.done = self.motion();
    }

    fn continue_demand(&mut self, operation: Operation) {
        let response = self.perform(operation);
        let facts = Facts {
            now: self.moment(),
            time: self.time(),
            interruptions: self.equipment.interruptions,
            is_read: true,
            is_polled: true,
            ..self.polled.clone()
        };

        let (request, _) = self.controller.next(self.id, response, &facts);
        let delay_ms = u64::try_from(request.delay.as_millis()).expect("a short delay");
        self.request = match request.operation {
            Operation::End => None,
            Operation::Pause(problem) => {
                self.pause = Some(problem);
                None
            }
            Operation::Watch => Some((Operation::Watch, self.now_ms + delay_ms + 100)),
            operation => Some((operation, self.now_ms + delay_ms + TICK_MS)),
        };
    }

    fn perform(&mut self, operation: Operation) -> Response {
        match operation {
            Operation::ReadPosition => Response::Position(PositionReadings {
                separate: Some(Ok(self.actual())),
                own: self.own().map(Ok),
                motion: self.motion(),
            }),
            Operation::ReadEvidence(_) => {
                self.poll();
                Response::Evidence(self.motion(), Ok(self.actual()))
            }
            Operation::Write(value) => match self.controller.check_write(self.id, self.latest()) {
                Ok(()) => Response::Write(self.write(&value)),
                Err(reason) => Response::Write(Event::NotSent(reason)),
            },
            Operation::Stop { .. } => {
                self.stops += 1;
                if self.stops <= self.equipment.stops_to_refuse {
                    return Response::Stop(Err("refused".into()));
                }
                self.equipment.goal = None;
                Response::Stop(Ok(()))
            }
            _ => Response::Waited,
        }
    }

    /// Returns the readings of a poll that comes just before a write, if the test asks for one.
    fn latest(&self) -> LatestReadings {
        let is_polled = self.polls_before_writes;
        LatestReadings {
            interruptions: self.equipment.interruptions,
            own: self.equipment.target.filter(|_| is_polled),
            position: is_polled.then_some(self.equipment.actual),
        }
    }

    fn write(&mut self, value: &Value) -> Event {
        let value = value.as_f64().unwrap_or_default();
        let earlier = self.equipment.target.replace(value);
        self.replaced_targets.push((self.now_ms, earlier));
        if self.equipment.refuses_writes_while_moving && self.equipment.goal.is_some() {
            return Event::Faulted("it is busy".into());
        }

        self.equipment.goal = Some(value);
        self.writes.push(value);
        Event::Written(self.time())
    }

    fn update_alarm(&mut self) {
        let now = self.moment();
        for safety in self.controller.safety(now) {
            match safety {
                Safety::NotConfirmed(_) => {
                    self.alarms += u32::from(!self.has_alarm);
                    self.has_alarm = true;
                }
                Safety::Confirmed | Safety::OnItsWay => self.has_alarm = false,
                Safety::Pending => {}
            }
        }
    }
}

fn spec_of(tag: TagSpec, requirements: Vec<Requirement>) -> OutputSpec {
    let has_stop = tag.stop.is_some();
    let sensor = TagSpec {
        value_type: ValueType::F64,
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name("lab"),
        requirements,
        poll: Duration::from_millis(POLL_MS),
        tags: [(name("target"), tag), (name("actual"), sensor)]
            .into_iter()
            .collect(),
        ..DeviceSpec::default()
    };
    let site = SiteSpec {
        devices: [(name("device"), device)].into(),
        ..SiteSpec::default()
    };

    let path = TagPath::new(&name("lab"), &name("device"), &name("target"));
    let mut spec = OutputSpec::new(&site.into(), &path).expect("a tag");
    spec.has_stop = has_stop;
    spec
}
