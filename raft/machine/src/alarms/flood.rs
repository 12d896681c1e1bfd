//! Detects alarm floods: more alarms than an operator can handle. During a flood, the first alarm
//! matters most.
//!
//! ```text
//!   more than 10 announced within 10 minutes --> flood --> fewer than 5 within the last 10 minutes --> over
//! ```
//! Floods are detected per area, which is usually a segment, because one operator is responsible
//! for one area. The alarm journal omits nothing during a flood. (The numbers come from EEMUA 191
//! and Inductive Automation.)

use labkeeper_model::{AlarmId, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The time window in which alarms are counted.
const WINDOW: Duration = Duration::from_secs(600);
/// A flood begins when this many alarms are announced within the window.
const BEGINS_AT: usize = 11;
/// A flood ends when fewer than this many alarms are within the window.
const ENDS_BELOW: usize = 5;
/// Maximum number of stored past floods. It is enough for a month with many floods. A flood takes
/// about 400 bytes.
pub const FLOODS_MAX: usize = 100;

/// A period in which an area had more alarms than an operator can handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flood {
    /// The area: a segment, `system` or `interlock`.
    pub area: String,
    /// When the first alarm of the flood was announced.
    pub began: Timestamp,
    /// When the flood ended; `None` while it continues.
    pub ended: Option<Timestamp>,
    /// The alarm that came first.
    pub first_out: AlarmId,
    /// The number of alarms that were announced.
    pub alarms: u64,
}

/// The recent alarms and the current flood of one area.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloodArea {
    /// The latest announced alarms, oldest first: at most eleven, from the last ten minutes.
    pub recent: VecDeque<(Timestamp, AlarmId)>,
    /// The current flood.
    pub flood: Option<Flood>,
}

/// The current and past floods, and the recent alarms that may start one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Floods {
    /// By area.
    pub areas: BTreeMap<String, FloodArea>,
    /// The floods that have ended, oldest first.
    pub past: VecDeque<Flood>,
}

impl Floods {
    pub(super) fn count(&mut self, id: &AlarmId, now: Timestamp) {
        let name = id.area().to_owned();
        let area = self.areas.entry(name.clone()).or_default();

        area.recent
            .retain(|(at, _)| now.saturating_since(*at) < WINDOW);
        area.recent.push_back((now, id.clone()));
        if area.recent.len() > BEGINS_AT {
            area.recent.pop_front();
        }

        match &mut area.flood {
            Some(flood) => flood.alarms = flood.alarms.saturating_add(1),
            None if area.recent.len() < BEGINS_AT => {}
            None => {
                let first = area.recent.front().map(|(at, first)| (*at, first.clone()));
                let (began, first_out) = first.unwrap_or((now, id.clone()));
                area.flood = Some(Flood {
                    area: name,
                    began,
                    ended: None,
                    first_out,
                    alarms: BEGINS_AT as u64,
                });
            }
        }
    }

    pub(super) fn end_by(&mut self, now: Timestamp) {
        for area in self.areas.values_mut() {
            if area.ends_at().is_some_and(|at| at <= now)
                && let Some(flood) = area.flood.take()
            {
                self.past.push_back(Flood {
                    ended: Some(now),
                    ..flood
                });
            }
        }

        while self.past.len() > FLOODS_MAX {
            self.past.pop_front();
        }

        self.areas.retain(|_, area| {
            area.recent
                .retain(|(at, _)| now.saturating_since(*at) < WINDOW);
            area.flood.is_some() || !area.recent.is_empty()
        });
    }

    pub(super) fn next_end(&self) -> Option<Timestamp> {
        self.areas.values().filter_map(FloodArea::ends_at).min()
    }
}

impl FloodArea {
    /// Returns when the flood ends if no more alarms are announced: when the fifth-newest alarm
    /// leaves the window.
    fn ends_at(&self) -> Option<Timestamp> {
        self.flood.as_ref()?;

        let fifth_newest = self
            .recent
            .len()
            .checked_sub(ENDS_BELOW)
            .and_then(|at| self.recent.get(at));

        // With fewer than five alarms, the flood is already over.
        Some(fifth_newest.map_or(Timestamp(i64::MIN), |(at, _)| at.saturating_add(WINDOW)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(seconds * 1000)
    }

    fn id(n: usize) -> AlarmId {
        AlarmId::parse(&format!("cryo/chiller-{n}/comm-fault")).expect("an alarm")
    }

    #[test]
    fn eleventh_alarm_in_ten_minutes_starts_a_flood_with_first_out() {
        let mut floods = Floods::default();
        (0..10).for_each(|n| floods.count(&id(n), at(n as i64)));
        assert_eq!(
            (floods.areas["cryo"].flood.clone(), floods.next_end()),
            (None, None)
        );
        floods.count(&id(10), at(10));
        let flood = floods.areas["cryo"].flood.clone().expect("a flood");
        assert_eq!(
            (flood.first_out, flood.began, flood.alarms),
            (id(0), at(0), 11)
        );
    }

    #[test]
    fn flood_ends_when_fewer_than_five_alarms_are_in_the_window() {
        let mut floods = Floods::default();
        (0..12).for_each(|n| floods.count(&id(n), at(n as i64)));
        assert_eq!(
            floods.next_end(),
            Some(at(607)),
            "the fifth-newest alarm was at 7 s"
        );
        floods.end_by(at(606));
        assert!(floods.areas["cryo"].flood.is_some());
        floods.end_by(at(607));
        assert_eq!(floods.next_end(), None);
        assert_eq!(
            floods.past.back().map(|flood| (flood.ended, flood.alarms)),
            Some((Some(at(607)), 12))
        );
    }

    #[test]
    fn one_alarm_a_minute_does_not_start_a_flood() {
        let mut floods = Floods::default();
        (0..50).for_each(|n| floods.count(&id(n), at(n as i64 * 61)));
        assert!(floods.areas["cryo"].flood.is_none());
    }
}
