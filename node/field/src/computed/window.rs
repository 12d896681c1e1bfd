//! A sliding window over the readings of one tag, for its mean, slope, extremes and increase. The
//! time is passed in.
//!
//! Consecutive readings are joined by straight lines, and the statistics are taken over those
//! lines. They therefore do not depend on how often the tag is read or recorded. The lines are
//! merged into buckets, so a window of any length takes at most 11 kB.

use std::collections::VecDeque;
use std::time::Duration;

/// A bucket spans at most this fraction of the window. A reading may therefore count for 2 % longer
/// than the window's length. Two adjacent buckets span more than one such fraction, so a window has
/// at most 102 buckets.
const BUCKET_FRACTION: f64 = 0.02;
/// The part of a window that must have readings. The slope over 90 % of a window is about 17 %
/// noisier than over all of it.
const COVERAGE_MIN: f64 = 0.9;
/// The longest outage that is interpolated, in seconds. It covers a takeover, and the previous
/// owner's last unreplicated second.
const OUTAGE_S_MAX: f64 = 5.0;

/// A reading. The time is in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) time: f64,
    pub(super) value: f64,
}

/// The integrals over some lines, relative to their means. In this form, a constant value has a
/// slope of exactly 0, and a large offset costs no precision.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moments {
    /// The total duration of the lines, in seconds.
    duration: f64,
    mean_time: f64,
    mean_value: f64,
    /// The integral of `(time - mean_time)^2`.
    time_time: f64,
    /// The integral of `(time - mean_time) * (value - mean_value)`.
    time_value: f64,
    /// The increase of the value as a counter.
    increase: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Moments {
    fn of_line(from: Point, to: Point, counter_rate: f64) -> Self {
        let duration = to.time - from.time;
        Self {
            duration,
            mean_time: from.time + duration / 2.0,
            mean_value: from.value + (to.value - from.value) / 2.0,
            time_time: duration * duration * duration / 12.0,
            time_value: duration * duration * (to.value - from.value) / 12.0,
            increase: counter_rate * duration,
            min: from.value.min(to.value),
            max: from.value.max(to.value),
        }
    }

    /// Adds `other`, of which only `fraction` counts.
    fn add(&mut self, other: &Self, fraction: f64) {
        let added = other.duration * fraction;
        if added <= 0.0 {
            return;
        }

        let is_first = self.duration == 0.0;
        self.min = if is_first {
            other.min
        } else {
            self.min.min(other.min)
        };
        self.max = if is_first {
            other.max
        } else {
            self.max.max(other.max)
        };
        self.increase += other.increase * fraction;

        let share = added / (self.duration + added);
        let time_difference = other.mean_time - self.mean_time;
        let value_difference = other.mean_value - self.mean_value;
        self.time_time +=
            other.time_time * fraction + self.duration * share * time_difference * time_difference;
        self.time_value += other.time_value * fraction
            + self.duration * share * time_difference * value_difference;

        self.mean_time += share * time_difference;
        self.mean_value += share * value_difference;
        self.duration += added;
    }

    pub(super) const fn mean(&self) -> f64 {
        self.mean_value
    }

    /// Returns the increase of a counter per second.
    pub(super) fn counter_rate(&self) -> f64 {
        self.increase / self.duration
    }

    /// Returns the least-squares slope, per second.
    pub(super) fn slope(&self) -> f64 {
        self.time_value / self.time_time
    }
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    start: f64,
    end: f64,
    moments: Moments,
}

/// The recent readings of one tag.
#[derive(Clone, Debug)]
pub(super) struct SlidingWindow {
    /// The window's length in seconds.
    length: f64,
    /// Readings that are further apart than this many seconds are not joined.
    join_max: f64,
    buckets: VecDeque<Bucket>,
    last: Option<Point>,
}

impl SlidingWindow {
    /// Creates an empty window that gets a reading every `poll`.
    pub(super) fn new(length: Duration, poll: Duration) -> Self {
        let length = length.as_secs_f64();
        let join_max = 1.5 * poll.as_secs_f64() + OUTAGE_S_MAX.min(length / 2.0);
        Self {
            length,
            join_max,
            buckets: VecDeque::new(),
            last: None,
        }
    }

    /// Returns a window with the same settings and no readings.
    pub(super) const fn emptied(&self) -> Self {
        Self {
            length: self.length,
            join_max: self.join_max,
            buckets: VecDeque::new(),
            last: None,
        }
    }

    pub(super) const fn length(&self) -> f64 {
        self.length
    }

    pub(super) const fn last(&self) -> Option<Point> {
        self.last
    }

    /// Moves the readings with a correction of the site time, and returns its size. The next
    /// reading has the date `time`, and has arrived `elapsed` seconds after the last one. A step
    /// that is small enough to be interpolated moves nothing.
    pub(super) fn follow_time_step(&mut self, time: f64, elapsed: f64) -> f64 {
        let Some(last) = &mut self.last else {
            return 0.0;
        };

        let step = time - last.time - elapsed;
        let is_false_gap = (time - last.time).abs() > self.join_max && elapsed <= self.join_max;
        if !is_false_gap && step.abs() <= self.join_max {
            return 0.0;
        }

        last.time += step;
        for bucket in &mut self.buckets {
            bucket.start += step;
            bucket.end += step;
            bucket.moments.mean_time += step;
        }
        step
    }

    /// Adds a reading. A reading that is not newer than the last is ignored, unless the clock was
    /// set back, which empties the window.
    pub(super) fn push(&mut self, point: Point) {
        self.push_held(point, 0.0);
    }

    /// Like [`Self::push`], where the last value is known to have stayed the same until
    /// `held_until`.
    pub(super) fn push_held(&mut self, point: Point, held_until: f64) {
        if let Some(mut last) = self.last {
            if point.time < last.time - self.join_max {
                self.buckets.clear();
            } else if point.time <= last.time {
                return;
            } else {
                if point.time - last.time > self.join_max && held_until > last.time {
                    let held = Point {
                        time: held_until.min(point.time),
                        value: last.value,
                    };
                    self.add_line(last, held);
                    last = held;
                }
                if point.time - last.time <= self.join_max {
                    self.add_line(last, point);
                }
            }
        }
        self.last = Some(point);
    }

    fn add_line(&mut self, from: Point, to: Point) {
        let width = self.length * BUCKET_FRACTION;
        let at = |time: f64| Point {
            time,
            value: from.value
                + (to.value - from.value) * ((time - from.time) / (to.time - from.time)),
        };
        // A counter that has decreased has started again from zero.
        let increase = if to.value < from.value {
            to.value.max(0.0)
        } else {
            to.value - from.value
        };

        let oldest = to.time - self.length;
        let mut start = from.time.max(oldest);
        while start < to.time {
            let end = (start + width).min(to.time);
            let moments = Moments::of_line(at(start), at(end), increase / (to.time - from.time));
            match self
                .buckets
                .back_mut()
                .filter(|bucket| end - bucket.start <= width)
            {
                Some(bucket) => {
                    bucket.moments.add(&moments, 1.0);
                    bucket.end = end;
                }
                None => self.buckets.push_back(Bucket {
                    start,
                    end,
                    moments,
                }),
            }
            start = end;
        }

        while self
            .buckets
            .front()
            .is_some_and(|bucket| bucket.end <= oldest)
        {
            self.buckets.pop_front();
        }
    }

    /// Returns the integrals over the window that ends at `end`.
    fn sum(&self, end: f64) -> Moments {
        let oldest = end - self.length;
        let mut sum = Moments::default();
        for bucket in &self.buckets {
            let fraction = if bucket.start >= oldest {
                1.0
            } else {
                (bucket.end - oldest) / (bucket.end - bucket.start)
            };
            sum.add(&bucket.moments, fraction);
        }
        sum
    }

    /// Returns the fraction of the window up to `end` that has readings.
    pub(super) fn coverage(&self, end: f64) -> f64 {
        self.sum(end).duration / self.length
    }

    /// Returns the statistics of the window that ends at `end`, or its coverage if that is too low.
    pub(super) fn statistics(&self, end: f64) -> Result<Moments, f64> {
        let mut sum = self.sum(end);
        // The first reading after an outage is not part of a line yet.
        if let Some(last) = self.last {
            sum.min = sum.min.min(last.value);
            sum.max = sum.max.max(last.value);
        }

        let coverage = sum.duration / self.length;
        if coverage >= COVERAGE_MIN {
            Ok(sum)
        } else {
            Err(coverage)
        }
    }
}

#[cfg(test)]
#[path = "window_tests.rs"]
mod tests;
