//! Draws the configuration and the events of one seed. Times are in milliseconds.

use super::device::Fault;
use super::judge::Rule;
use labkeeper_model::site::{Access, DeviceSpec, SafeRamp, SiteSpec, TagSpec, ValueType, Verify};
use labkeeper_model::{Name, TagPath, Value};
use labkeeper_ownership::output::{Cause, OutputSpec};
use labkeeper_sim::rng::SimRng;
use std::sync::Arc;
use std::time::Duration;

pub(super) const SAFE: f64 = 0.0;
pub(super) const TOLERANCE: f64 = 0.5;
/// One of them is within the tolerance of the safe value.
const VALUES: [f64; 5] = [SAFE, 0.25, 30.0, 60.0, -45.0];

#[derive(Clone, Copy, Debug)]
pub(super) struct Config {
    ramp: Option<f64>,
    safe_ramp: Option<SafeRamp>,
    pub(super) interval_ms: Option<u64>,
    pub(super) poll_ms: u64,
    pub(super) reports_motion: bool,
    has_stop: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Demand(Cause, f64),
    TripEnds,
    /// Somebody sets the device at its front panel, or it resets itself.
    Panel(f64),
    Fault(Option<Fault>),
}

impl Config {
    pub(super) fn draw(rng: &mut SimRng) -> Self {
        Self {
            ramp: *rng.pick(&[None, Some(10.0), Some(10.0)]),
            safe_ramp: *rng.pick(&[
                None,
                Some(SafeRamp::Immediate),
                Some(SafeRamp::PerSecond(8.0)),
                Some(SafeRamp::PerSecond(15.0)),
            ]),
            interval_ms: rng.permille(200).then_some(2_500),
            poll_ms: *rng.pick(&[250, 500]),
            reports_motion: rng.permille(400),
            has_stop: rng.permille(300),
        }
    }

    /// Returns the rate that the manual gives for a move.
    pub(super) fn rate(&self, cause: Cause, target: f64) -> Option<f64> {
        match self.safe_ramp {
            _ if target != SAFE => self.ramp,
            Some(SafeRamp::PerSecond(rate)) => Some(rate),
            Some(SafeRamp::Immediate) => None,
            None if matches!(cause, Cause::Trip | Cause::LeaseLoss) => None,
            None => self.ramp,
        }
    }

    pub(super) fn spec(&self, disabled: Option<Rule>) -> OutputSpec {
        let name = Name::new("x").expect("a name");
        let interval_ms = self
            .interval_ms
            .filter(|_| disabled != Some(Rule::Interval));
        let tag = TagSpec {
            value_type: ValueType::F64,
            access: Access::ReadWrite,
            safe: Some(Value::F64(SAFE)),
            ramp_per_s: self.ramp,
            safe_ramp: self.safe_ramp.filter(|_| disabled != Some(Rule::Rate)),
            ramp_interval: interval_ms.map(Duration::from_millis),
            verify: Some(Verify {
                readback: name.clone(),
                tolerance: TOLERANCE,
                ..Verify::default()
            }),
            ..TagSpec::default()
        };
        let device = DeviceSpec {
            segment: name.clone(),
            poll: Duration::from_millis(self.poll_ms),
            tags: [(name.clone(), tag)].into_iter().collect(),
            ..DeviceSpec::default()
        };
        let site = Arc::new(SiteSpec {
            devices: [(name.clone(), device)].into(),
            ..SiteSpec::default()
        });

        let mut spec = OutputSpec::new(&site, &TagPath::new(&name, &name, &name)).expect("a tag");
        spec.has_stop = self.has_stop;
        spec
    }

    /// Returns the events with their times, latest first.
    pub(super) fn draw_events(&self, rng: &mut SimRng) -> Vec<(u64, Event)> {
        // `site check` refuses a lost lease together with a rate.
        let can_lose_lease = self.rate(Cause::LeaseLoss, SAFE).is_none();
        let mut events = vec![(0, Event::Demand(Cause::Command, *rng.pick(&VALUES)))];

        for _ in 0..=rng.below(7) {
            let at = rng.below(12_000) as u64;
            let end = at + *rng.pick(&[20, 1_500, 5_000, 14_000]);
            let value = *rng.pick(&VALUES);

            let event = match rng.below(12) {
                0..=2 => {
                    events.push((end, Event::TripEnds));
                    Event::Demand(Cause::Trip, SAFE)
                }
                3 | 4 => {
                    let count = Fault::ALL.len() - usize::from(!self.reports_motion);
                    events.push((end, Event::Fault(None)));
                    Event::Fault(Some(*rng.pick(&Fault::ALL[..count])))
                }
                5 | 6 => Event::Panel(value),
                7 => Event::Demand(Cause::Takeover, SAFE),
                8 => Event::Demand(Cause::Reassertion, value),
                9 if can_lose_lease => Event::Demand(Cause::LeaseLoss, SAFE),
                _ => Event::Demand(Cause::Command, value),
            };
            events.push((at, event));
        }

        events.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        events
    }
}
