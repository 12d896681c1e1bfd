//! Measures whether a readback is still on its way to the safe value.
//!
//! Progress is a fall of its distance by more than the tolerance, so noise is none. The time for
//! the next such fall follows from the last one, because a furnace cools ever more slowly.

use super::OutputSpec;
use crate::Moment;
use crate::safe_check::ALARM_AFTER;
use labkeeper_model::Value;
use labkeeper_model::site::{POSITION_LAG_MAX, PositionSource};
use std::time::Duration;

/// The longest time for the first progress of a slow readback. It covers the heat that still
/// reaches a thermometer after the heater is off.
const SLOW_START_MAX: Duration = Duration::from_secs(60);
/// How many times longer than the last progress the next one may take. A sampled move alternates
/// between one poll and two, and an exponential one slows down.
const SLOWDOWN_MAX: u32 = 3;
/// The longest time between two such falls. It is the default time limit of a whole move.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(super) struct Convergence {
    tolerance: f64,
    /// The time that the tag declares for its readback to respond.
    start_time: Duration,
    /// The shortest time in which progress can be seen.
    two_polls: Duration,

    /// When the device was first sent towards the safe value.
    started_at: Option<Moment>,
    has_started: bool,
    /// The distance after its last change by more than the tolerance, and the time of that.
    mark: Option<(f64, Moment)>,
    /// How long that change took, if it was progress.
    last_progress: Option<Duration>,
}

impl Convergence {
    pub(super) fn new(spec: &OutputSpec, safe: &Value) -> Self {
        let start_max = match spec.position_source() {
            Some(PositionSource::Other(_)) if spec.own_reading().is_some() => POSITION_LAG_MAX,
            _ => SLOW_START_MAX,
        };
        let timeout = spec.verification(safe).map(|verify| verify.timeout);

        let device = spec.device();
        let readback = spec.readback().and_then(|name| device.tags.get(name));
        let poll = readback.map_or(device.poll, |tag| device.poll_interval(tag));

        Self {
            tolerance: spec.tolerance(safe),
            // The alarm has a delay of its own.
            start_time: timeout
                .unwrap_or_default()
                .min(start_max)
                .saturating_sub(ALARM_AFTER),
            two_polls: poll.saturating_mul(2),
            started_at: None,
            has_started: false,
            mark: None,
            last_progress: None,
        }
    }

    /// Records the start of a move. A repeated write gives the readback no more time.
    pub(super) fn handle_start(&mut self, now: Moment) {
        self.started_at.get_or_insert(now);
    }

    /// Handles the distance of the latest readback from the safe value.
    pub(super) fn handle_distance(&mut self, distance: f64, now: Moment) {
        let Some((marked, at)) = self.mark else {
            self.mark = Some((distance, now));
            return;
        };

        if distance < marked - self.tolerance {
            self.has_started = true;
            // A standstill or a gap in the readings must not excuse an even longer one.
            let expected = self.pause_max().max(self.start_time + ALARM_AFTER);
            self.last_progress = Some(now.saturating_since(at).min(expected));
            self.mark = Some((distance, now));
        } else if distance > marked + 2.0 * self.tolerance {
            // Noise on both readings can make up twice the tolerance.
            self.last_progress = None;
            self.mark = Some((distance, now));
        }
    }

    /// Forgets a move that has arrived.
    pub(super) fn reset(&mut self) {
        self.started_at = None;
        self.has_started = false;
        self.mark = None;
        self.last_progress = None;
    }

    /// Returns whether the readback was seen to come closer, and its next progress is not overdue.
    pub(super) fn is_approaching(&self, now: Moment) -> bool {
        let progress = self.mark.filter(|_| self.last_progress.is_some());
        progress.is_some_and(|(_, at)| now.saturating_since(at) <= self.pause_max())
    }

    /// Returns whether no progress is overdue, neither the first nor a further one.
    pub(super) fn is_on_time(&self, now: Moment) -> bool {
        self.is_approaching(now) || self.may_start_yet(now)
    }

    fn pause_max(&self) -> Duration {
        let last = self.last_progress.unwrap_or_default();
        let pause = last.saturating_mul(SLOWDOWN_MAX).min(PAUSE_MAX);
        pause.max(self.two_polls)
    }

    /// Returns whether it is too early to expect progress.
    pub(super) fn may_start_yet(&self, now: Moment) -> bool {
        let is_early = |at| now.saturating_since(at) < self.start_time;
        !self.has_started && self.started_at.is_some_and(is_early)
    }
}
