use super::*;
use labkeeper_model::site::{DeviceSpec, Fencing, Register, Table};
use std::cell::Cell;

thread_local! {
    /// How often this test has looked at a device, in the takeover or at its bus.
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn device(fencing: Fencing) -> DeviceSpec {
    DeviceSpec {
        segment: name("cryo"),
        address: "10.0.0.1:502".into(),
        fencing,
        ..DeviceSpec::default()
    }
}

/// Returns a site whose segment `cryo` has two plain devices and one with a fence. A fourth device
/// is in another segment.
fn site() -> SiteSpec {
    let fence = Fencing::DeviceToken {
        register: Register {
            table: Table::Holding,
            address: 100,
        },
    };
    let elsewhere = DeviceSpec {
        segment: name("hall"),
        ..device(Fencing::LeaseOnly)
    };
    let devices = [
        ("a", device(Fencing::LeaseOnly)),
        ("b", device(Fencing::LeaseOnly)),
        ("plc", device(fence)),
        ("x", elsewhere),
    ];
    SiteSpec {
        devices: devices.map(|(device, spec)| (name(device), spec)).into(),
        ..SiteSpec::default()
    }
}

fn takeover() -> Takeover {
    Takeover::new(&site(), "cryo", |_| true, at(0), Moment(0))
}

fn at(ms: i64) -> Timestamp {
    Timestamp::from_millis(ms)
}

fn after(duration: Duration) -> Moment {
    Moment(0).saturating_add(duration)
}

fn events(takeover: &mut Takeover) -> Vec<Event> {
    std::iter::from_fn(|| takeover.poll_event()).collect()
}

fn enabled(device: &str) -> Event {
    Event::Enabled {
        device: name(device),
    }
}

fn completed(times: [i64; 3], devices_reached: u32) -> Event {
    let [connected, read, enabled] = times.map(at);
    Event::Completed(TakeoverReport {
        connected,
        read,
        enabled,
        devices_reached,
        devices: 3,
    })
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(tag).expect("a path")
}

/// Returns two decisions: one writes 5 where the device has 9, and one writes nothing.
fn decisions() -> Vec<(TagPath, Decision)> {
    let actual = Value::F64(9.0);
    let driven = Decision {
        outcome: ReconcileOutcome::DrivenSafe {
            actual: actual.clone(),
        },
        write: Some(Value::F64(5.0)),
    };
    vec![
        (path("cryo/a/power"), driven),
        (
            path("cryo/a/flow"),
            Decision {
                outcome: ReconcileOutcome::Adopted { actual },
                write: None,
            },
        ),
    ]
}

#[test]
fn new_configuration_takes_over_only_the_restarted_devices() {
    let mut running = takeover();
    let read_all = |takeover: &mut Takeover| {
        for device in ["a", "b", "plc"] {
            takeover.handle_read(&name(device), vec![], at(1));
        }
        events(takeover)
    };
    read_all(&mut running);
    running.reconfigure(takeover(), |device| device.as_str() != "b");
    assert_eq!(
        ["a", "b"].map(|device| running.is_enabled(device)),
        [true, false]
    );
    assert_eq!(read_all(&mut running), [enabled("b")]);
}

#[test]
fn segment_is_taken_over_device_by_device_and_reported_once() {
    let mut takeover = takeover();
    takeover.handle_connected(&name("a"), at(10));
    takeover.handle_connected(&name("b"), at(20));
    assert_eq!(takeover.stage("a"), Some(Stage::Reading));
    takeover.handle_read(&name("a"), vec![], at(30));
    assert_eq!(events(&mut takeover), [enabled("a")]);
    takeover.handle_read(&name("b"), vec![], at(40));
    takeover.handle_connected(&name("plc"), at(50));
    assert_eq!(takeover.stage("plc"), Some(Stage::Claiming));
    takeover.handle_claimed(&name("plc"), at(60));
    takeover.handle_read(&name("plc"), vec![], at(70));
    assert_eq!(
        events(&mut takeover),
        [enabled("b"), enabled("plc"), completed([10, 70, 70], 3)]
    );
    assert_eq!(takeover.poll_timeout(), None);
    assert_eq!(takeover.stage("x"), None);
}

#[test]
fn control_waits_for_the_policy_writes() {
    let mut takeover = takeover();
    takeover.handle_read(&name("a"), decisions(), at(30));
    let write = Event::Write {
        device: name("a"),
        tag: path("cryo/a/power"),
        value: Value::F64(5.0),
    };
    assert_eq!(events(&mut takeover), [write]);
    assert_eq!(
        (takeover.stage("a"), takeover.is_enabled("a")),
        (Some(Stage::Reconciling), false)
    );
    takeover.handle_written(&name("a"), &path("cryo/a/power"), true, at(45));
    let adopted = ReconcileOutcome::Adopted {
        actual: Value::F64(9.0),
    };
    let driven = ReconcileOutcome::DrivenSafe {
        actual: Value::F64(9.0),
    };
    let outcomes = vec![
        (path("cryo/a/flow"), adopted),
        (path("cryo/a/power"), driven),
    ];
    assert_eq!(
        events(&mut takeover),
        [Event::Reconciled(outcomes), enabled("a")]
    );
    assert!(takeover.is_enabled("a"));
}

#[test]
fn failed_policy_write_is_reported_as_adopted() {
    let mut takeover = takeover();
    takeover.handle_read(&name("a"), decisions(), at(30));
    let _ = events(&mut takeover);
    takeover.handle_written(&name("a"), &path("cryo/a/power"), false, at(45));
    let adopted = || ReconcileOutcome::Adopted {
        actual: Value::F64(9.0),
    };
    let outcomes = vec![
        (path("cryo/a/flow"), adopted()),
        (path("cryo/a/power"), adopted()),
    ];
    assert_eq!(
        events(&mut takeover),
        [Event::Reconciled(outcomes), enabled("a")]
    );
}

#[test]
fn dead_device_does_not_block_others_and_is_missing_in_the_report() {
    let mut takeover = takeover();
    takeover.handle_read(&name("a"), vec![], at(30));
    takeover.handle_read(&name("b"), vec![], at(40));
    assert_eq!(events(&mut takeover), [enabled("a"), enabled("b")]);
    let Some((due, _)) = takeover.poll_timeout() else {
        panic!("the takeover must wait for the third device")
    };
    assert_eq!(due, after(REPORT_AFTER));
    takeover.handle_timeout(Moment(due.0 - 1));
    assert_eq!(events(&mut takeover), []);
    takeover.handle_timeout(due);
    assert_eq!(events(&mut takeover), [completed([30, 40, 40], 2)]);
    takeover.handle_read(&name("plc"), vec![], at(9_000));
    assert_eq!(
        events(&mut takeover),
        [enabled("plc")],
        "a late device must be enabled without a second takeover report"
    );
}

#[test]
fn takeover_is_reported_only_after_some_device_responds() {
    let mut takeover = takeover();
    takeover.handle_timeout(after(REPORT_AFTER));
    assert_eq!(events(&mut takeover), []);
    takeover.handle_read(&name("b"), vec![], at(4_000));
    let Some((due, _)) = takeover.poll_timeout() else {
        panic!("the takeover must check again")
    };
    takeover.handle_timeout(due);
    assert_eq!(
        events(&mut takeover),
        [enabled("b"), completed([4_000, 4_000, 4_000], 1)]
    );
}

#[test]
fn stages_are_never_reverted_or_repeated() {
    let mut takeover = takeover();
    takeover.handle_read(&name("a"), vec![], at(30));
    takeover.handle_connected(&name("a"), at(50));
    takeover.handle_claimed(&name("a"), at(50));
    takeover.handle_read(&name("a"), decisions(), at(60));
    takeover.handle_written(&name("a"), &path("cryo/a/power"), true, at(60));
    takeover.handle_read(&name("x"), decisions(), at(60));
    assert_eq!(events(&mut takeover), [enabled("a")]);
}

#[test]
fn a_segment_without_devices_is_taken_over_at_once() {
    let mut empty = Takeover::new(&site(), "attic", |_| true, at(7), Moment(0));
    let report = TakeoverReport {
        connected: at(7),
        read: at(7),
        enabled: at(7),
        devices_reached: 0,
        devices: 0,
    };
    assert_eq!(events(&mut empty), [Event::Completed(report)]);
}

/// Takes over devices that each have their own bus, and returns the number of visits. They respond
/// in the order of their names, which is the worst case for a search of one that is not enabled.
fn visits_of_takeover(count: u32) -> usize {
    let devices = (0..count).map(|n| (name(&format!("d{n:04}")), device(Fencing::LeaseOnly)));
    let site = SiteSpec {
        devices: devices.collect(),
        ..SiteSpec::default()
    };

    VISITS.set(0);
    let mut takeover = Takeover::new(&site, "cryo", |_| true, at(0), Moment(0));
    for (is_claimed, is_read) in [(false, false), (true, false), (true, true)] {
        let progress_of = |_: &Name| {
            count_visit();
            Some(Progress {
                is_connected: true,
                is_claimed,
                is_read,
            })
        };

        for changed in site.devices.keys() {
            for read in takeover.handle_progress(std::iter::once(changed), progress_of, at(1)) {
                takeover.handle_read(read, vec![], at(1));
            }
            takeover.handle_timeout(Moment(0));
        }
    }

    let report = TakeoverReport {
        connected: at(1),
        read: at(1),
        enabled: at(1),
        devices_reached: count,
        devices: count,
    };
    assert_eq!(events(&mut takeover).pop(), Some(Event::Completed(report)));
    VISITS.get()
}

#[test]
fn the_work_of_a_takeover_is_linear_in_its_devices() {
    let small = visits_of_takeover(100);
    let large = visits_of_takeover(1_000);

    assert!(small >= 100, "only {small} visits were counted");
    assert!(
        large <= 10 * small,
        "{small} visits for 100 devices, and {large} for 1,000"
    );
}
