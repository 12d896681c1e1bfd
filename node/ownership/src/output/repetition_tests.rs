//! Tests what a new owner does with a long setter that its predecessor has begun.

use super::{
    CommandStart, Controller, Demand, DemandId, Facts, Operation, OutputSpec, Report, Response,
    Suspension,
};
use crate::arrival::Motion;
use crate::job::Event;
use crate::ramp_job::RampReport;
use labkeeper_model::site::{
    Access, DeviceSpec, Done, OnLeaseLoss, PythonOptions, SiteSpec, TagSpec, ValueType,
};
use labkeeper_model::{CommandState, Epoch, Name, Quality, Sample, TagPath, Timestamp, Value};
use std::time::Duration;

const TARGET: Value = Value::F64(2.5);
const TICK: Duration = Duration::from_millis(100);

struct Owner {
    controller: Controller,
    id: DemandId,
    facts: Facts,
    response: Response,
    motion: Motion,
    /// What the driver reports after a call of the setter.
    motion_after_call: Motion,
    calls: u32,
    outcome: Option<CommandState>,
}

fn interrupted(is_repeatable: bool) -> Motion {
    Motion::Interrupted {
        reason: "restarted".into(),
        is_repeatable,
    }
}

fn magnet(on_lease_loss: OnLeaseLoss) -> OutputSpec {
    let name = Name::new("x").expect("a name");
    let tag = TagSpec {
        access: Access::ReadWrite,
        value_type: ValueType::F64,
        done: Some(Done {
            tag: name.clone(),
            equals: vec![],
        }),
        stop: Some(name.clone()),
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name.clone(),
        python: Some(PythonOptions::default()),
        on_lease_loss,
        tags: [(name.clone(), tag)].into(),
        ..DeviceSpec::default()
    };
    let site = SiteSpec {
        devices: [(name.clone(), device)].into(),
        ..SiteSpec::default()
    };
    let tag = TagPath::new(&name, &name, &name);
    let mut spec = OutputSpec::new(&site.into(), &tag).expect("a tag");
    spec.has_long_setters = true;
    spec
}

impl Owner {
    /// Takes over a run's command, whose deadline has passed.
    fn new(motion: Motion, on_lease_loss: OnLeaseLoss) -> Self {
        let spec = magnet(on_lease_loss);
        let mut record = spec.local_command(&TARGET);
        record.steps.push((CommandState::Written, Timestamp(0)));
        record.dispatched_epoch = Some(Epoch(1));
        record.deadline = Timestamp(0);

        let start = CommandStart {
            epoch: Epoch(2),
            is_inherited: true,
            has_kept_owner: false,
            earlier_reading: None,
        };
        let mut controller = Controller::default();
        let id = controller.add(Demand::command(spec, record.into(), start).expect("a value"));

        let facts = Facts {
            has_waiting_sender: true,
            repeat_within: Duration::from_secs(300),
            ..Facts::default()
        };
        Self {
            controller,
            id,
            facts,
            response: Response::Waited,
            motion,
            motion_after_call: Motion::AtRest,
            calls: 0,
            outcome: None,
        }
    }

    /// Runs for ten seconds, or until the command ends.
    fn run(&mut self) {
        for _ in 0..100 {
            self.facts.now = self.facts.now.saturating_add(TICK);
            self.facts.time = self.facts.time.saturating_add(TICK);

            let response = self.response.clone();
            let (request, reports) = self.controller.next(self.id, response, &self.facts);
            if let Some(Report::Progress(RampReport::Command(report))) = reports.last() {
                self.outcome = Some(report.state);
                return;
            }
            self.response = self.perform(&request.operation);
        }
    }

    fn perform(&mut self, operation: &Operation) -> Response {
        match operation {
            Operation::ReadEvidence(_) => {
                let reading = match &self.motion {
                    Motion::Unreadable(error) => Err(error.clone()),
                    _ => Ok(Sample {
                        time: self.facts.time,
                        value: Some(TARGET),
                        quality: Quality::Good,
                    }),
                };
                Response::Evidence(self.motion.clone(), reading)
            }
            Operation::Write(_) => {
                self.calls += 1;
                self.motion = self.motion_after_call.clone();
                Response::Write(Event::Written(self.facts.time))
            }
            Operation::Pause(_) => {
                self.facts.suspension = Suspension::Paused;
                Response::Waited
            }
            _ => Response::Waited,
        }
    }

    fn resume(&mut self) {
        assert_eq!(self.facts.suspension, Suspension::Paused);
        assert_eq!(self.calls, 0);

        self.facts.suspension = Suspension::None;
        self.run();
    }
}

#[test]
fn repeatable_setter_waits_for_its_driver_and_for_the_check() {
    let mut owner = Owner::new(Motion::Unreadable("starting".into()), OnLeaseLoss::Hold);
    owner.facts.suspension = Suspension::Checking;
    owner.run();
    owner.motion = interrupted(true);
    owner.run();
    assert_eq!(owner.calls, 0);
    assert_eq!(owner.outcome, None);

    owner.facts.suspension = Suspension::None;
    owner.run();
    assert_eq!(owner.calls, 1);
    assert_eq!(owner.outcome, Some(CommandState::Verified));
}

#[test]
fn undeclared_stopped_or_late_setter_needs_a_user() {
    let undeclared = Owner::new(interrupted(false), OnLeaseLoss::Hold);
    let stopped = Owner::new(interrupted(true), OnLeaseLoss::Safe);
    let watched = Owner::new(interrupted(true), OnLeaseLoss::StopPolling);
    let mut late = Owner::new(interrupted(true), OnLeaseLoss::Hold);
    late.facts.repeat_within = Duration::ZERO;

    for mut owner in [undeclared, stopped, watched, late] {
        owner.run();
        owner.resume();
        assert_eq!(owner.calls, 1);
        assert_eq!(owner.outcome, Some(CommandState::Verified));
    }
}

#[test]
fn neither_another_pause_nor_the_end_of_the_run_calls_an_undeclared_setter() {
    let mut owner = Owner::new(interrupted(false), OnLeaseLoss::Hold);
    owner.facts.suspension = Suspension::Paused;
    owner.run();
    owner.resume();

    owner.facts.has_waiting_sender = false;
    owner.resume();
    assert_eq!(owner.calls, 0);
    assert_eq!(owner.outcome, Some(CommandState::VerifyFailed));
}

#[test]
fn setter_that_crashes_its_driver_is_repeated_twice() {
    let mut owner = Owner::new(interrupted(true), OnLeaseLoss::Hold);
    owner.motion_after_call = interrupted(true);
    owner.run();
    assert_eq!(owner.calls, 2);
    assert_eq!(owner.facts.suspension, Suspension::Paused);
}
