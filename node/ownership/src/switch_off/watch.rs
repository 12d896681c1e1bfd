//! Follows one forced output. It is switched off when its device accepts a write or a stop while a
//! reading shows it on or moving, or while its reading is missing.
//!
//! ```text
//!              on, and a write is accepted
//!   counts ─────────────────────────────────► reported
//!      ▲                                          │
//!      └────────── the reading shows off ─────────┘
//! ```
//!
//! Each reading has this state. The steps of a ramp, and the retries for a device that does not
//! obey, are therefore one switch-off.

use crate::Moment;
use crate::arrival::Motion;
use crate::forced_stop::ForcedStop;
use crate::job::{Event, current_value};
use crate::output::{Facts, OutputSpec, Response};
use crate::safe_write::shown_value;
use labkeeper_model::site::PositionSource;
use labkeeper_model::{Name, Quality, Sample, UncertainReason, Value};
use std::time::Duration;

/// The factor on the tolerance beyond which a measured reading shows an output as on. Noise at the
/// edge of the tolerance is then no new switch-off.
const MEASURED_MARGIN: f64 = 2.0;
/// How long after a switch-off a readback says nothing about rest. It covers two polls of a slow
/// instrument, which a move needs to show.
const MOTION_SHOWN_AFTER: Duration = Duration::from_secs(3);

/// What the replicated state says about an output when its forcing begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expectation {
    /// It was last set or forced to the safe value, or was never set.
    #[default]
    Off,
    /// A user's command is taking it to the safe value.
    GoingOff,
    /// It was last set to another value. A reading can refute that.
    On,
    /// It counts as on whatever it reads. A command is on its way, or an earlier owner may have
    /// switched it off without a report.
    SurelyOn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shown {
    On,
    Off,
    /// The reading is missing or bad, so a person may have switched the output on.
    Unread,
    Unknown,
}

/// One reading of the output.
#[derive(Clone, Copy, Debug, Default)]
struct Evidence {
    is_on: bool,
    is_reported: bool,
}

impl Evidence {
    fn update(&mut self, shown: Shown) {
        match shown {
            Shown::On | Shown::Unread => self.is_on = true,
            Shown::Off => *self = Self::default(),
            Shown::Unknown => {}
        }
    }

    const fn is_news(self) -> bool {
        self.is_on && !self.is_reported
    }
}

/// The switch-offs of one output during one forcing.
#[derive(Debug)]
pub struct SwitchOffWatch {
    spec: OutputSpec,
    /// The safe value and its tolerance; `None` for an output that is only stopped.
    safe: Option<(Value, f64)>,
    expectation: Expectation,
    /// The tag's own reading, or the `done` tag of an output that is only stopped.
    stated: Evidence,
    /// The reading of [`Self::measured_tag`].
    measured: Evidence,
    motion: ForcedStop,
    /// Whether a request may have reached the output while it was on.
    may_have_reached: bool,
    switched_at: Option<Moment>,
}

impl SwitchOffWatch {
    pub fn new(spec: OutputSpec, expectation: Expectation) -> Self {
        let safe = spec.safe_value().map(|safe| {
            let tolerance = tolerance_at(&spec, &safe);
            (safe, tolerance)
        });

        // A slow readback, such as a temperature, can follow an earlier switch-off hours later.
        let is_slow = safe.is_some() && spec.tag().measured_position(spec.name.as_str()).is_none();
        let may_lag =
            expectation == Expectation::GoingOff || (is_slow && expectation == Expectation::Off);

        Self {
            spec,
            safe,
            expectation,
            stated: Evidence::default(),
            measured: Evidence {
                is_on: false,
                is_reported: may_lag,
            },
            motion: ForcedStop::default(),
            may_have_reached: false,
            switched_at: None,
        }
    }

    /// Returns the tag whose latest sample [`Self::handle_readings`] needs.
    pub fn measured_tag(&self) -> Option<&Name> {
        match self.spec.device().position_source(&self.spec.name) {
            Some(PositionSource::Other(tag) | PositionSource::Undeclared { readback: tag }) => {
                Some(tag)
            }
            _ if self.safe.is_none() => self.spec.readback(),
            _ => None,
        }
    }

    /// Returns whether the next accepted request will switch the output off.
    pub fn is_on(&self) -> bool {
        matches!(self.expectation, Expectation::On | Expectation::SurelyOn)
            || self.stated.is_news()
            || self.measured.is_news()
    }

    /// Returns whether the readings show that a request without a response has switched the output
    /// off.
    pub fn handle_readings(&mut self, facts: &Facts, measured: Option<&Sample>) -> bool {
        let (stated, measured) = match &self.safe {
            Some((safe, tolerance)) => {
                let own = facts.readings.output.as_ref();
                let stated = compare(own, safe, *tolerance, 1.0);
                let measured = compare(measured, safe, *tolerance, MEASURED_MARGIN);
                self.without_spare_readings(stated, measured)
            }
            None => (
                shown_by_done(&facts.done),
                self.shown_by_change(measured, facts.now),
            ),
        };
        self.stated.update(stated);
        self.measured.update(measured);

        let shown = [stated, measured];
        let is_off = shown.contains(&Shown::Off) && !shown.contains(&Shown::On);
        if is_off && self.expectation == Expectation::On {
            self.expectation = Expectation::Off;
        }

        let has_arrived = is_off && self.may_have_reached;
        if has_arrived {
            self.record_switch_off(facts.now);
        }
        has_arrived
    }

    /// Returns whether the request has switched the output off.
    pub fn handle_response(&mut self, response: &Response, now: Moment) -> bool {
        // Nothing shows the effect of a safe action, so each one counts.
        if !self.is_on() && self.spec.tag().safe_action_value().is_none() {
            return false;
        }

        match response {
            Response::Write(Event::Written(_)) | Response::Forwarded | Response::Stop(Ok(())) => {
                self.record_switch_off(now);
                true
            }
            Response::Write(Event::MayHaveReached(_)) | Response::Stop(Err(_)) => {
                self.may_have_reached = true;
                false
            }
            _ => false,
        }
    }

    /// Lets only one reading count as missing: the tag's own, or else the one that replaces it.
    fn without_spare_readings(&self, stated: Shown, measured: Shown) -> (Shown, Shown) {
        let spare = |shown| match shown {
            Shown::Unread => Shown::Unknown,
            shown => shown,
        };

        if self.spec.own_reading().is_some() {
            (stated, spare(measured))
        } else if self.measured_tag().is_some() {
            (spare(stated), measured)
        } else {
            (spare(stated), spare(measured))
        }
    }

    fn record_switch_off(&mut self, now: Moment) {
        self.expectation = Expectation::Off;
        self.stated.is_reported = true;
        self.measured.is_reported = true;
        self.may_have_reached = false;
        self.switched_at = Some(now);
    }

    fn shown_by_change(&mut self, sample: Option<&Sample>, now: Moment) -> Shown {
        let Some(value) = sample.and_then(current_value) else {
            return Shown::Unknown;
        };

        let device = self.spec.device();
        let tag = self.measured_tag().and_then(|name| device.tags.get(name));
        let poll = tag.map_or(device.poll, |tag| device.poll_interval(tag));
        let reading = (value, tolerance_at(&self.spec, value));

        let is_too_early = self
            .switched_at
            .is_some_and(|at| now.saturating_since(at) < MOTION_SHOWN_AFTER.max(2 * poll));
        match self.motion.motion_of_readback(Some(reading), poll, now) {
            Motion::Moving(_) => Shown::On,
            _ if is_too_early => Shown::Unknown,
            _ => Shown::Off,
        }
    }
}

fn tolerance_at(spec: &OutputSpec, value: &Value) -> f64 {
    let verify = spec.tag().verification(&spec.name, value);
    verify.map_or(0.0, |verify| verify.tolerance)
}

const fn shown_by_done(done: &Motion) -> Shown {
    match done {
        Motion::Moving(_) => Shown::On,
        Motion::AtRest | Motion::Short(_) => Shown::Off,
        _ => Shown::Unknown,
    }
}

/// The last value of a device that cannot be read shows that it is on, but not that it is off.
fn compare(sample: Option<&Sample>, safe: &Value, tolerance: f64, margin: f64) -> Shown {
    let Some((sample, value)) = sample.and_then(|it| Some((it, it.value.as_ref()?))) else {
        return Shown::Unread;
    };
    let is_stale = sample.quality == Quality::Uncertain(UncertainReason::Stale);

    if !value.within(safe, tolerance * margin) {
        Shown::On
    } else if shown_value(sample).is_none() {
        Shown::Unread
    } else if !is_stale && value.within(safe, tolerance) {
        Shown::Off
    } else {
        Shown::Unknown
    }
}
