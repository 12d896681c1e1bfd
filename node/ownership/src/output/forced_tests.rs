//! Tests which readings a forcing trusts.

use super::{Cause, Controller, Demand, DemandId, Facts, Forcing, Operation, OutputSpec, Response};
use crate::Moment;
use crate::arrival::Motion;
use crate::job::Event;
use labkeeper_model::site::{Access, DeviceSpec, SiteSpec, TagSpec, ValueType};
use labkeeper_model::{
    BadReason, Name, Quality, Sample, TagPath, Timestamp, UncertainReason, Value,
};
use std::time::Duration;

fn output(access: Access) -> OutputSpec {
    let name = Name::new("x").expect("a name");
    let tag = TagSpec {
        access,
        value_type: ValueType::F64,
        safe: Some(Value::F64(0.0)),
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name.clone(),
        tags: [(name.clone(), tag)].into(),
        ..DeviceSpec::default()
    };
    let site = SiteSpec {
        devices: [(name.clone(), device)].into(),
        ..SiteSpec::default()
    };
    OutputSpec::new(&site.into(), &TagPath::new(&name, &name, &name)).expect("a tag")
}

fn trip(access: Access, has_stop: bool) -> Demand {
    let mut spec = output(access);
    spec.has_stop = has_stop;
    trip_of(spec)
}

fn trip_of(spec: OutputSpec) -> Demand {
    let forcing = Forcing {
        cause: Cause::Trip,
        applied: 0,
        reason: String::new(),
        blocks_until: Moment(0),
        was_set: true,
    };
    Demand::forcing(spec, forcing, Moment(0)).expect("a safe value")
}

/// Runs a trip for five seconds. The device acknowledges each write, and `None` fails each read.
fn is_delivered(access: Access, quality: Option<Quality>) -> bool {
    let mut controller = Controller::default();
    let id = controller.add(trip(access, false));

    let reading = quality.map(|quality| Sample {
        time: Timestamp(0),
        value: Some(Value::F64(0.0)),
        quality,
    });
    run_forcing(&mut controller, id, reading.as_ref());
    controller.is_delivered(id)
}

/// Returns the facts after five seconds with this reading.
fn run_forcing(controller: &mut Controller, id: DemandId, reading: Option<&Sample>) -> Facts {
    let reading = reading.cloned();
    let mut facts = Facts {
        is_read: true,
        is_polled: true,
        ..Facts::default()
    };
    facts.readings.output.clone_from(&reading);
    facts.readings.readback.clone_from(&reading);

    let mut response = Response::Waited;
    for _ in 0..50 {
        let (request, _) = controller.next(id, response, &facts);
        response = match request.operation {
            Operation::Write(_) => Response::Write(Event::Written(facts.time)),
            Operation::ReadEvidence(_) => {
                Response::Evidence(Motion::Unreported, reading.clone().ok_or_else(String::new))
            }
            _ => Response::Waited,
        };
        facts.now = facts.now.saturating_add(Duration::from_millis(100));
    }
    facts
}

#[test]
fn acknowledgement_ends_a_forcing_only_without_a_readback() {
    let stale = Quality::Uncertain(UncertainReason::Stale);

    assert!(is_delivered(Access::Write, None));
    assert!(is_delivered(Access::ReadWrite, Some(Quality::Good)));
    assert!(!is_delivered(Access::ReadWrite, Some(stale)));
    assert!(!is_delivered(Access::ReadWrite, None));
}

#[test]
fn takeover_policy_ends_when_a_trip_has_made_its_output_safe() {
    for access in [Access::Write, Access::ReadWrite] {
        let takeover = Forcing {
            cause: Cause::Takeover,
            applied: 0,
            reason: String::new(),
            blocks_until: Moment(0),
            was_set: true,
        };
        let policy = Demand::forcing(output(access), takeover, Moment(0));

        let mut controller = Controller::default();
        let policy = controller.add(policy.expect("a safe value"));
        let trip = controller.add(trip(access, false));

        let reading = (access == Access::ReadWrite).then_some(Sample {
            time: Timestamp(0),
            value: Some(Value::F64(0.0)),
            quality: Quality::Good,
        });
        let facts = run_forcing(&mut controller, trip, reading.as_ref());
        assert!(controller.is_delivered(trip));

        // It would otherwise wait for the end of the trip, and then undo a change at the panel.
        let (request, _) = controller.next(policy, Response::Waited, &facts);
        assert_eq!(request.operation, Operation::End, "{access:?}");
    }
}

#[test]
fn outdated_safe_reading_does_not_replace_the_stop() {
    for (quality, expected) in [
        (Quality::Good, Operation::Write(Value::F64(0.0))),
        (
            Quality::Uncertain(UncertainReason::Stale),
            Operation::Stop { confirms: true },
        ),
        (
            Quality::Bad(BadReason::DeviceError),
            Operation::Stop { confirms: true },
        ),
    ] {
        let mut facts = Facts {
            is_read: true,
            ..Facts::default()
        };
        facts.readings.output = Some(Sample {
            time: Timestamp(0),
            value: Some(Value::F64(0.0)),
            quality,
        });

        let mut controller = Controller::default();
        let id = controller.add(trip(Access::ReadWrite, true));
        let (request, _) = controller.next(id, Response::Waited, &facts);
        assert_eq!(request.operation, expected);
    }
}

fn reads(value: f64, quality: Quality) -> Facts {
    let mut facts = Facts {
        is_read: true,
        ..Facts::default()
    };
    facts.readings.output = Some(Sample {
        time: Timestamp(0),
        value: Some(Value::F64(value)),
        quality,
    });
    facts
}

#[test]
fn stale_safe_target_of_a_confirming_driver_does_not_replace_the_stop() {
    let mut spec = output(Access::ReadWrite);
    spec.has_stop = true;
    spec.confirms_final_value = true;

    let mut controller = Controller::default();
    let id = controller.add(trip_of(spec));
    let facts = reads(0.0, Quality::Uncertain(UncertainReason::Stale));

    let (request, _) = controller.next(id, Response::Waited, &facts);
    assert_eq!(request.operation, Operation::Stop { confirms: true });
}
