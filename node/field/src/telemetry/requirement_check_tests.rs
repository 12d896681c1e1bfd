use super::*;
use crate::telemetry::monitor::Monitor;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};

const EITHER: &str = "s/d/a == 1 or s/d/b == 1";

/// A monitor of the devices `d` and `e`. At first, their tags `a` are 1 and their tags `b` are 0.
struct Fixture {
    monitor: Arc<Monitor>,
    wakeup: Arc<Wakeup>,
}

fn moment(ms: u32) -> Moment {
    Moment(u64::from(ms) * 1_000_000)
}

impl Fixture {
    fn new(require: &str) -> Self {
        let name = |text: &str| Name::new(text).expect("a name");
        let device = DeviceSpec {
            segment: name("s"),
            poll: Duration::from_millis(500),
            tags: ["a", "b"].map(|tag| (name(tag), TagSpec::default())).into(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name("d"), device.clone()), (name("e"), device)].into(),
            ..SiteSpec::default()
        };

        let requirement = Expression::condition(require, &site).expect("a condition");
        let fixture = Self {
            monitor: Monitor::new(requirement, Duration::from_secs(5), &site),
            wakeup: Arc::default(),
        };
        fixture.read(0, &[("d/a", 1), ("d/b", 0), ("e/a", 1), ("e/b", 0)]);
        fixture.monitor.reset(moment(0));
        fixture.monitor.set_wakeup(Some(&fixture.wakeup), moment(0));
        fixture
    }

    fn read(&self, ms: u32, readings: &[(&str, u64)]) {
        let inputs = self.monitor.inputs();
        for (tag, value) in readings {
            let sample = Sample {
                time: Timestamp::from_millis(ms.into()),
                value: Some(Value::U64(*value)),
                quality: Quality::Good,
            };
            if let Some(input) = inputs
                .iter()
                .find(|input| input.tag().as_str().ends_with(*tag))
            {
                input.put(&sample, moment(ms), moment(ms));
            }
        }
    }

    fn is_violated(&self, ms: u32) -> bool {
        self.monitor.take_violation(moment(ms)).is_some()
    }
}

#[test]
fn reading_that_decides_alone_wakes_at_once() {
    for require in [
        "s/d/a == 1",
        "s/d/a == 1 and s/d/b == 0",
        "s/d/a == 1 or s/e/b == 1",
    ] {
        let fixture = Fixture::new(require);
        assert!(!fixture.wakeup.take_if_due(), "{require}");

        fixture.read(500, &[("d/a", 0)]);
        assert!(fixture.wakeup.take_if_due(), "{require}");
        assert!(fixture.is_violated(500), "{require}");
    }
}

#[test]
fn last_reading_of_a_poll_wakes_at_once() {
    for poll in [[("d/a", 0), ("d/b", 0)], [("d/b", 0), ("d/a", 0)]] {
        let fixture = Fixture::new(EITHER);
        fixture.read(500, &poll);
        assert!(fixture.wakeup.take_if_due() && fixture.is_violated(500));
    }
}

#[test]
fn half_of_a_poll_is_no_violation_whatever_happens_in_between() {
    let fixture = Fixture::new(&format!(
        "good(s/d/b) and ({EITHER}) and (s/e/a == 1 or s/e/b == 1)"
    ));
    fixture.read(490, &[("d/b", 0)]);

    for (ms, tag, value) in [(500, "d/a", 0), (520, "e/a", 0), (540, "d/b", 1)] {
        fixture.read(ms, &[(tag, value)]);
        assert_eq!(fixture.monitor.settled_version(), None);
        assert!(!fixture.is_violated(ms));
    }

    fixture.read(560, &[("e/b", 1)]);
    assert!(fixture.monitor.settled_version().is_some());
    assert!(!fixture.is_violated(1_000));
}

#[test]
fn silent_input_delays_a_violation_only_until_the_timeout() {
    let fixture = Fixture::new(EITHER);
    fixture.read(500, &[("d/a", 0)]);
    fixture.read(550, &[("d/a", 2)]);
    assert!(!fixture.is_violated(599));
    assert!(fixture.is_violated(600));
}

#[test]
fn short_violation_is_kept_while_another_input_is_awaited() {
    let fixture = Fixture::new(EITHER);
    fixture.read(500, &[("d/a", 0), ("d/a", 1)]);
    assert!(fixture.is_violated(500));
}

#[test]
fn chatter_wakes_nobody_while_it_is_harmless_or_the_interlock_has_tripped() {
    let fixture = Fixture::new("s/d/a > 0");
    fixture.read(500, &[("d/a", 2), ("d/a", 3)]);
    fixture.monitor.set_wakeup(None, moment(500));
    fixture.read(501, &[("d/a", 0), ("d/a", 1)]);
    assert!(!fixture.wakeup.take_if_due());

    fixture
        .monitor
        .set_wakeup(Some(&fixture.wakeup), moment(502));
    assert!(fixture.wakeup.take_if_due(), "the violation was not taken");
}
