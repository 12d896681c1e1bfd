//! Decides from the readings of a device's `alive` tag whether its other tags are live
//! measurements. The caller passes in the time.
//!
//! | verdict | when | the other tags |
//! |---|---|---|
//! | alive | the tag has its value, or has changed in time | keep their quality |
//! | unknown | the tag has no good reading, or its first change has not been seen yet | are stale |
//! | stopped | the tag has another value, has not changed in time, or stays unreadable | are uncertain, and no earlier value counts |
//!
//! Only a sign of life ends the verdict "stopped". No verdict forbids a write. With further tags,
//! the worst verdict counts.

use labkeeper_model::site::{Alive, DeviceSpec};
use labkeeper_model::{Name, Value};
use std::time::{Duration, Instant};

/// How long a flag may be unreadable while its device responds. It equals an interlock's default
/// `max_age`.
const UNREADABLE_MAX: Duration = Duration::from_secs(5);

/// Whether a device runs. The texts are for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Alive,
    Unknown(String),
    Stopped(String),
}

#[derive(Clone)]
enum Condition {
    Equals(Value),
    ChangesWithin(Duration),
}

/// Measures how long a value has stayed the same.
#[derive(Clone, Default)]
pub(super) struct Unchanged {
    last: Option<(Value, Instant)>,
    has_changed: bool,
    /// Whether the value was too old before the first reading. That reading shows no change,
    /// because an edit may have rescaled it.
    was_stale: bool,
}

impl Unchanged {
    pub(super) const fn new(was_stale: bool) -> Self {
        Self {
            last: None,
            has_changed: false,
            was_stale,
        }
    }

    /// Records a reading, and returns the time since its value was first read.
    pub(super) fn observe(&mut self, value: &Value, now: Instant) -> Duration {
        if self.last.as_ref().is_some_and(|(last, _)| last != value) {
            self.last = None;
            self.has_changed = true;
        }

        let (_, since) = self.last.get_or_insert_with(|| (value.clone(), now));
        let age = now.saturating_duration_since(*since);
        if self.was_stale && !self.has_changed {
            Duration::MAX
        } else {
            age
        }
    }
}

/// The liveness of one device.
#[derive(Clone)]
pub(super) struct Liveness {
    first: Sign,
    further: Vec<Sign>,
}

impl Liveness {
    /// Returns the liveness of a device, if it has an `alive` tag.
    pub(super) fn of(device: &DeviceSpec) -> Option<Self> {
        let alive = device.alive.as_ref()?;
        Some(Self {
            first: Sign::of(device, alive)?,
            further: alive
                .further()
                .filter_map(|further| Sign::of(device, &further))
                .collect(),
        })
    }

    pub(super) fn verdict(&self) -> &Verdict {
        let mut worst = &self.first.verdict;

        for sign in &self.further {
            if let (Verdict::Alive, _) | (Verdict::Unknown(_), Verdict::Stopped(_)) =
                (worst, &sign.verdict)
            {
                worst = &sign.verdict;
            }
        }
        worst
    }

    /// Returns whether the tag with this index is one of those that decide.
    pub(super) fn watches(&self, tag: usize) -> bool {
        self.first.tag == tag || self.further.iter().any(|sign| sign.tag == tag)
    }

    /// Handles a sample of a watched tag. `value` is `None` unless the sample is good.
    pub(super) fn handle_sample(&mut self, tag: usize, value: Option<&Value>, now: Instant) {
        for sign in self.signs().filter(|sign| sign.tag == tag) {
            match value {
                Some(value) => sign.handle_value(value, now),
                None => sign.handle_unreadable(now),
            }
        }
    }

    /// Handles a failure of the whole device, which does not show that it has stopped.
    pub(super) fn handle_outage(&mut self) {
        for sign in self.signs() {
            sign.unreadable_since = None;
        }
    }

    fn signs(&mut self) -> impl Iterator<Item = &mut Sign> {
        std::iter::once(&mut self.first).chain(&mut self.further)
    }
}

/// The verdict of one tag.
#[derive(Clone)]
struct Sign {
    /// The index of the tag.
    tag: usize,
    verdict: Verdict,
    name: Name,
    condition: Condition,
    unchanged: Unchanged,
    /// Whether the last attempt to read the tag failed.
    has_gap: bool,
    unreadable_since: Option<Instant>,
}

impl Sign {
    fn of(device: &DeviceSpec, alive: &Alive) -> Option<Self> {
        let (tag, (name, spec)) = device
            .tags
            .iter()
            .enumerate()
            .find(|(_, (name, _))| **name == alive.tag)?;
        let wanted = alive
            .equals
            .as_ref()
            .and_then(|value| spec.coerce(value).ok())
            .unwrap_or(Value::Bool(true));

        Some(Self {
            tag,
            verdict: unknown(name),
            name: name.clone(),
            condition: alive
                .changes_within
                .map_or(Condition::Equals(wanted), Condition::ChangesWithin),
            unchanged: Unchanged::default(),
            has_gap: false,
            unreadable_since: None,
        })
    }

    /// Handles a good reading of the tag.
    fn handle_value(&mut self, value: &Value, now: Instant) {
        let had_gap = std::mem::take(&mut self.has_gap);
        self.unreadable_since = None;

        match &self.condition {
            Condition::Equals(wanted) if value.within(wanted, 0.0) => self.verdict = Verdict::Alive,
            Condition::Equals(wanted) => self.stop(&format!("is not {wanted}")),
            &Condition::ChangesWithin(within) => {
                // During a long gap, a counter may have advanced and then stopped, and a bit may
                // have toggled twice.
                if had_gap
                    && self
                        .unchanged
                        .last
                        .as_ref()
                        .is_some_and(|(_, at)| now.saturating_duration_since(*at) > within)
                {
                    self.unchanged = Unchanged::default();
                }

                if self.unchanged.observe(value, now) > within {
                    self.stop(&format!("has not changed within {within:?}"));
                } else if self.unchanged.has_changed {
                    self.verdict = Verdict::Alive;
                }
            }
        }
    }

    /// Handles a sample of the tag that is not good.
    fn handle_unreadable(&mut self, now: Instant) {
        self.has_gap = true;
        let limit = if let Condition::ChangesWithin(within) = self.condition {
            within
        } else {
            UNREADABLE_MAX
        };

        let since = *self.unreadable_since.get_or_insert(now);
        if now.saturating_duration_since(since) > limit {
            self.stop("has no good value");
        } else if self.verdict == Verdict::Alive {
            self.verdict = unknown(&self.name);
        }
    }

    fn stop(&mut self, finding: &str) {
        self.verdict = Verdict::Stopped(format!(
            "the device's alive tag {} {finding}; check that the device is running",
            self.name
        ));
    }
}

fn unknown(tag: &Name) -> Verdict {
    Verdict::Unknown(format!(
        "the alive tag {tag} has not shown yet that the device is running"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{AliveState, TagSpec};

    /// Reads one character a second: a digit, `?` for an unreadable tag, or `-` for an outage.
    /// Returns the initials of the verdicts.
    fn verdicts(equals: Option<i64>, within_s: Option<u64>, readings: &str) -> String {
        let tag = Name::new("life").unwrap();
        let start = Instant::now();
        let alive = Some(Alive {
            tag: tag.clone(),
            equals: equals.map(Value::I64),
            changes_within: within_s.map(Duration::from_secs),
            also: vec![],
        });
        let mut liveness = Liveness::of(&DeviceSpec {
            alive,
            tags: [(tag, TagSpec::default())].into(),
            ..DeviceSpec::default()
        })
        .unwrap();
        let step = |(second, reading): (u64, char)| {
            let now = start + Duration::from_secs(second);
            let value = reading.to_digit(10).map(|digit| Value::U64(digit.into()));
            liveness.handle_sample(0, value.as_ref(), now);
            if reading == '-' {
                liveness.handle_outage();
            }
            format!("{:?}", liveness.verdict()).remove(0)
        };
        (0..).zip(readings.chars()).map(step).collect()
    }

    #[test]
    fn state_must_be_readable_and_have_its_value() {
        assert_eq!(verdicts(Some(8), None, "84-8-8"), "ASSAUA");
        assert_eq!(verdicts(Some(8), None, "8???????8"), "AUUUUUUSA");
        assert_eq!(verdicts(Some(8), None, "8-------8"), "AUUUUUUUA");
    }

    #[test]
    fn both_tags_must_have_their_values() {
        let [mode, unit] = ["mode", "unit"].map(|name| Name::new(name).unwrap());
        let alive = Some(Alive {
            tag: mode.clone(),
            equals: Some(Value::I64(1)),
            changes_within: None,
            also: vec![AliveState {
                tag: unit.clone(),
                equals: Some(Value::I64(0)),
            }],
        });
        let mut liveness = Liveness::of(&DeviceSpec {
            alive,
            tags: [(mode, TagSpec::default()), (unit, TagSpec::default())].into(),
            ..DeviceSpec::default()
        })
        .unwrap();

        let mut initials = String::new();
        for (tag, value) in [(0, 1), (1, 0), (1, 2), (0, 1), (0, 0), (1, 0), (0, 1)] {
            liveness.handle_sample(tag, Some(&Value::U64(value)), Instant::now());
            initials.push(format!("{:?}", liveness.verdict()).remove(0));
        }
        assert_eq!(initials, "UASSSSA");
    }

    #[test]
    fn counter_must_be_seen_to_change() {
        assert_eq!(verdicts(None, Some(2), "1222230"), "UAAASAA");
        assert_eq!(
            verdicts(None, Some(2), "1111"),
            "UUUS",
            "a new owner never takes a stopped device for a running one"
        );
        assert_eq!(verdicts(None, Some(2), "12-2"), "UAUA");
        assert_eq!(
            verdicts(None, Some(2), "12---5555"),
            "UAUUUUUUS",
            "it stopped during the outage"
        );
    }
}
