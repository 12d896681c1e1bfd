//! Merges the changes that a tag's monitor reports with the polls of that tag. Does no I/O.
//!
//! A server collects changes before it sends them, so a poll can overtake them. Such a change must
//! still reach interlocks, alarms and the history, but must not stay the tag's value. The bus
//! therefore reports it, and then repeats the polled value. The history gets the change before that
//! poll.

use crate::driver::Reading;
use labkeeper_model::{Timestamp, Value};
use std::collections::VecDeque;

/// The number of different poll results that are remembered. It covers a server's usual delay of
/// 100 ms at the fastest poll interval.
const POLLS_MAX: usize = 16;

/// The place of a change in its tag's history.
#[derive(Debug, PartialEq)]
pub(super) enum Place {
    Last,
    /// Before the row of the poll with this value.
    Before(Value),
    /// The row of a poll stands for the change.
    Recorded,
}

/// The recent polls of one monitored tag. All times are the source's own.
#[derive(Clone, Default)]
pub(super) struct RecentPolls {
    /// Oldest first.
    polls: VecDeque<(Value, Timestamp)>,
    /// The polls that have a row in the history before the monitor has reported their value, oldest
    /// first.
    early_rows: VecDeque<(Value, Timestamp)>,
    last_row: Option<Value>,
    last_change: Option<f64>,
    /// Whether a change was reported since the last call of `take_newer_poll`.
    has_reported: bool,
    is_last_change_overtaken: bool,
}

impl RecentPolls {
    pub(super) fn record(&mut self, reading: &Reading) {
        let Reading::Timestamped(value, time) = reading else {
            return self.polls.clear();
        };

        if self
            .polls
            .back()
            .is_none_or(|(last, at)| (last, at) != (value, time))
        {
            self.polls
                .drain(..self.polls.len().saturating_sub(POLLS_MAX - 1));
            self.polls.push_back((value.clone(), *time));
        }

        self.note_polled_row();
    }

    /// Returns whether to report a change. An overtaken one is left out in two cases, in which it
    /// would clear an alarm and raise it again: if a poll has reported it, or if it is a step of an
    /// analog value towards the polled one. A whole number may be a fault code.
    pub(super) fn admit(&mut self, change: &Reading) -> bool {
        let previous = self.last_change.take();
        let mut is_redundant = false;
        self.is_last_change_overtaken = false;

        if let Reading::Timestamped(value, time) = change {
            self.last_change = value.as_f64();
            if let Some((polled, _)) = self.polls.back().filter(|(_, polled_at)| time < polled_at) {
                let way = previous
                    .zip(polled.as_f64())
                    .map(|(from, to)| from.min(to)..=from.max(to));
                let is_step = way
                    .zip(value.as_f64())
                    .is_some_and(|(way, number)| number.fract() != 0.0 && way.contains(&number));
                is_redundant = is_step
                    || self
                        .polls
                        .iter()
                        .any(|(polled, at)| (polled, at) == (value, time));
                self.is_last_change_overtaken = true;
            }
        }

        self.has_reported |= !is_redundant;
        !is_redundant
    }

    /// Returns where the history must put the change that was last passed to [`Self::admit`].
    pub(super) fn place(&mut self, value: &Value, time: Timestamp) -> Place {
        self.early_rows.retain(|(_, at)| *at >= time);

        let early_row = if self.is_last_change_overtaken {
            self.early_rows.front()
        } else {
            None
        };
        match early_row {
            Some((polled, _)) if polled != value => Place::Before(polled.clone()),
            Some(_) => {
                self.early_rows.pop_front();
                Place::Recorded
            }
            None => {
                self.last_row = Some(value.clone());
                Place::Last
            }
        }
    }

    /// Notes that the history gets the newest poll. It has a row only if its value is new.
    fn note_polled_row(&mut self) {
        let Some((value, time)) = self.polls.back() else {
            return;
        };

        let previous_row = self.last_row.replace(value.clone());
        if previous_row.as_ref() != Some(value) {
            self.early_rows
                .drain(..self.early_rows.len().saturating_sub(POLLS_MAX - 1));
            self.early_rows.push_back((value.clone(), *time));
        }
    }

    /// Returns the polled reading to repeat after a batch of changes, if they have replaced it with
    /// an older one.
    pub(super) fn take_newer_poll(&mut self) -> Option<Reading> {
        let is_replaced = std::mem::take(&mut self.has_reported) && self.is_last_change_overtaken;
        if !is_replaced {
            return None;
        }

        self.note_polled_row();
        let (value, time) = self.polls.back()?;
        Some(Reading::Timestamped(value.clone(), *time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the values that are reported for a batch of changes after these polls. Each has a
    /// time and a value.
    fn reported(polls: &[(i64, f64)], changes: &[(i64, f64)]) -> Vec<f64> {
        let reading =
            |(time, value): &(i64, f64)| Reading::Timestamped(Value::F64(*value), Timestamp(*time));
        let mut recent = RecentPolls::default();
        polls.iter().for_each(|poll| recent.record(&reading(poll)));
        let mut values: Vec<f64> = changes
            .iter()
            .filter(|change| recent.admit(&reading(change)))
            .map(|(_, value)| *value)
            .collect();
        if let Some(Reading::Timestamped(value, _)) = recent.take_newer_poll() {
            values.extend(value.as_f64());
        }
        values
    }

    #[test]
    fn overtaken_change_is_reported_and_the_newest_value_comes_last() {
        assert_eq!(reported(&[(5, 0.0)], &[(3, 7.0)]), [7.0, 0.0]);
        assert_eq!(
            reported(&[(5, 0.0)], &[(3, 7.0), (5, 0.0), (6, 2.0)]),
            [7.0, 0.0, 2.0]
        );
        assert_eq!(
            reported(&[(1, 0.0), (5, 7.0)], &[(1, 0.0), (3, 3.0)]),
            [3.0, 7.0]
        );
        assert_eq!(
            reported(&[(1, 7.0), (1, 0.0)], &[(1, 7.0)]),
            [7.0],
            "a field of a record changes without a new time"
        );
    }

    #[test]
    fn polled_pulse_and_ramp_are_not_repeated_but_a_peak_is_reported() {
        assert_eq!(
            reported(&[(3, 7.0), (5, 0.0)], &[(3, 7.0), (5, 0.0)]),
            [0.0]
        );
        assert_eq!(
            reported(
                &[(1, 0.1), (5, 0.5)],
                &[(1, 0.1), (2, 0.2), (3, 0.9), (4, 0.6)]
            ),
            [0.9, 0.5]
        );
    }

    #[test]
    fn overtaken_change_precedes_only_a_poll_that_has_a_row() {
        let mut polls = RecentPolls::default();
        let mut places = vec![];
        // A counter rises to 3. It then has a pulse, which the second poll does not show.
        for (polled_at, changes) in [(4, [(2, 2), (3, 3)]), (7, [(9, 5), (3, 6)])] {
            polls.record(&Reading::Timestamped(Value::U64(3), Timestamp(polled_at)));
            for (value, time) in changes {
                polls.admit(&Reading::Timestamped(Value::U64(value), Timestamp(time)));
                places.push(polls.place(&Value::U64(value), Timestamp(time)));
            }
        }
        assert_eq!(
            places,
            [
                Place::Before(Value::U64(3)),
                Place::Recorded,
                Place::Last,
                Place::Last
            ]
        );
    }
}
