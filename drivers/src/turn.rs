//! Whose turn it is on a bus: which request comes next, or how long there is nothing to do.
//!
//! A device (a *unit*) has one *round* for each interval at which tags of it are read; a slow one lets the faster ones in between.
//!
//! The request that has been due longest goes first. A poll of several requests is taken one request at a time, so that a
//! command waits for one request at most. A device that does not answer steps back: it is tried again only after its
//! back-off, and all trying together takes at most a quarter of the time of a bus on which others answer.
//!
//! ```text
//!             connected                    request due
//!   Down ───────────────────► Up (idle) ───────────────► Up (request)
//!    ▲  ◄── connect failed,     ▲  │ idle for long          │   │
//!    │      wait for retry      │  └──► connect anew        │   │
//!    │                          └────── answer, time-out ◄──┘   │
//!    └──────────────────────── connection gone ◄────────────────┘
//! ```
//!
//! It knows nothing of sockets, tags or values; the time and random numbers are passed in.

use crate::health::{Health, HealthState};
use crate::pace::{Pace, Paced};
use crate::schedule::{Schedule, Tick};
use std::ops::Range;
use std::time::{Duration, Instant};

/// After so much silence a connection is opened anew before its next use. Half of a minute, the shortest idle time after which
/// devices are commonly set to close a connection; without it, slow polls would find every second connection dead.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// A connection that was silent for so long is asked whether the other end has closed it. Devices that do so wait for seconds at least, and
/// busy connections are spared the system call.
const SILENT: Duration = Duration::from_secs(1);
/// After a failed try that took t, no further try for 3t: of every 4t one is spent on trying, a quarter.
const REST_AFTER_TRY: u32 = 3;

/// What a bus is to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Open the connection.
    Connect,
    /// Do one request of a round.
    Read {
        /// Which round.
        round: usize,
        /// Which request of its plan.
        request: usize,
    },
    /// Nothing until then; for ever, if there is no time.
    Wait {
        /// When to ask again.
        until: Option<Instant>,
    },
}

/// One device as the bus sees it.
#[derive(Debug)]
struct Unit {
    health: Health,
    rounds: Range<usize>,
}

/// The polls of one device at one interval.
#[derive(Debug)]
struct Round {
    unit: usize,
    schedule: Schedule,
    pace: Pace,
    /// How many turns a poll takes: one for each request of its plan. A round with none never gets a turn.
    requests: usize,
    /// The next request of the poll that is under way.
    cursor: usize,
    /// The tick that the poll under way began with.
    began: Option<Instant>,
    /// Whether the poll under way met a refusal.
    refused: bool,
    /// When the last poll was complete, and whether it met a refusal.
    completed: Option<(Instant, bool)>,
}

impl Round {
    fn new(unit: usize, (period, requests): (Duration, usize), now: Instant) -> Self {
        let schedule = Schedule::new(period, now);
        let pace = Pace::new(schedule.period());
        Self { unit, schedule, pace, requests, cursor: 0, began: None, refused: false, completed: None }
    }

    /// Since when it wants the bus.
    fn wants_since(&self) -> Option<Instant> {
        (self.requests > 0).then(|| self.began.unwrap_or_else(|| self.schedule.due()))
    }

    /// Ends the poll under way; the next begins then.
    const fn put_off(&mut self, until: Instant) {
        self.schedule.hold_until(until);
        (self.began, self.cursor) = (None, 0);
    }
}

#[derive(Debug)]
enum Link {
    Down { retry_at: Instant },
    Up { used_at: Instant },
}

/// The turns of one bus.
#[derive(Debug)]
pub(crate) struct Turns {
    units: Vec<Unit>,
    rounds: Vec<Round>,
    /// The round that had the last turn.
    last: usize,
    /// By which part of its interval a round's second poll comes early.
    phase: f64,
    /// Whether a connection on which nothing is asked is idle.
    idles: bool,
    link: Link,
    link_health: Health,
    /// No try of a silent unit before this.
    try_not_before: Instant,
}

impl Turns {
    /// Units with their rounds, the fastest first, by period and number of turns of a poll. Rounds are numbered through all units, and all
    /// are due at once.
    pub(crate) fn new(shapes: impl IntoIterator<Item = impl IntoIterator<Item = (Duration, usize)>>, now: Instant) -> Self {
        let (mut units, mut rounds) = (vec![], vec![]);
        for (unit, shapes) in shapes.into_iter().enumerate() {
            let first = rounds.len();
            rounds.extend(shapes.into_iter().map(|shape| Round::new(unit, shape, now)));
            units.push(Unit { health: Health::default(), rounds: first..rounds.len() });
        }
        let link = Link::Down { retry_at: now };
        Self { units, rounds, last: 0, phase: 0.0, idles: true, link, link_health: Health::default(), try_not_before: now }
    }

    /// The same with grids that are shifted by this part of their interval, from 0 to 1, after their first poll.
    pub(crate) fn shifted(self, phase: f64) -> Self {
        Self { phase, ..self }
    }

    /// The same for a connection that its driver keeps alive, or not.
    pub(crate) fn kept_alive(self, is_kept: bool) -> Self {
        Self { idles: !is_kept, ..self }
    }

    /// What to do at `now`.
    pub(crate) fn next(&self, now: Instant) -> Turn {
        let ready = |round: &usize| self.ready_at(*round).is_some_and(|at| at <= now);
        // Among those who may, the one who has waited longest, however long it may have had to rest.
        let longest = |among: Range<usize>| among.filter(ready).min_by_key(|round| self.rounds[*round].wants_since());
        let Some(mut round) = longest(0..self.rounds.len()) else {
            return Turn::Wait { until: (0..self.rounds.len()).filter_map(|round| self.ready_at(round)).min() };
        };
        if round == self.last {
            round = longest(self.units[self.rounds[round].unit].rounds.start..round).unwrap_or(round);
        }
        match self.link {
            Link::Down { retry_at } if retry_at > now => Turn::Wait { until: Some(retry_at) },
            _ if self.is_up(now) => Turn::Read { round, request: self.rounds[round].cursor },
            _ => Turn::Connect,
        }
    }

    /// Whether there is a connection that can be used at `now`.
    pub(crate) fn is_up(&self, now: Instant) -> bool {
        matches!(self.link, Link::Up { used_at } if !self.idles || now.saturating_duration_since(used_at) < IDLE_MAX)
    }

    /// Whether the other end may have closed the connection meanwhile, with good reason.
    pub(crate) fn is_silent(&self, now: Instant) -> bool {
        matches!(self.link, Link::Up { used_at } if self.idles && now.saturating_duration_since(used_at) >= SILENT)
    }

    /// Until when a command for the unit has no prospect: the connection or the device is down and in its back-off. Commands
    /// keep to the quarter too that all trying together may take: a flood of them for a dead device does not stop its neighbours.
    pub(crate) fn hopeless_until(&self, unit: usize, now: Instant) -> Option<Instant> {
        let device = &self.units[unit].health;
        let rest = self.is_resting(unit).then_some(self.try_not_before);
        let device_retry = device.retry_at().max(rest).filter(|_| device.state() == HealthState::Offline);
        let link_retry = match self.link {
            Link::Down { retry_at } => Some(retry_at),
            Link::Up { .. } => None,
        };
        link_retry.max(device_retry).filter(|at| *at > now)
    }

    /// A round's turn begins: at the first request of a poll, its tick; whether that was late.
    pub(crate) fn begin(&mut self, round: usize, now: Instant) -> Option<(Tick, bool)> {
        self.last = round;
        let round = &mut self.rounds[round];
        if round.began.is_some() {
            return None;
        }
        let due = round.schedule.due();
        let tick = round.schedule.begin(now)?;
        (round.began, round.cursor, round.refused) = (Some(due), 0, false);
        Some((tick, round.schedule.is_late(tick)))
    }

    /// A request of a poll was answered; `refused` if with a refusal.
    pub(crate) fn answered(&mut self, round: usize, refused: bool, now: Instant) {
        self.used(now);
        self.units[self.rounds[round].unit].health.answered();
        self.pass(round, refused);
    }

    /// A poll goes on to its next request.
    pub(crate) fn pass(&mut self, round: usize, refused: bool) {
        self.rounds[round].refused |= refused;
        self.rounds[round].cursor += 1;
    }

    /// Ends a poll that has no request left, and says what it means for the pace.
    pub(crate) fn complete(&mut self, number: usize, now: Instant) -> Option<Paced> {
        let round = Some(&mut self.rounds[number]).filter(|round| round.cursor >= round.requests)?;
        // Waiting for the neighbours' requests is part of what makes the interval too short; waiting for its own last poll is not.
        let could_begin = round.began.max(round.completed.map(|(at, _)| at));
        let paced = round.pace.completed(could_begin.map_or(Duration::ZERO, |at| now.saturating_duration_since(at)));
        if let Some(interval) = paced.changed {
            round.schedule.set_period(interval);
        }
        if round.completed.is_none() {
            round.schedule.shift(self.phase, now);
        }
        self.greeted(number, now);
        Some(paced)
    }

    /// Ends a poll. Of a round that asks for nothing, its turn on an open connection counts as one, though nothing came over it.
    pub(crate) fn greeted(&mut self, round: usize, now: Instant) {
        self.end(round, now);
        let unit = &mut self.units[self.rounds[round].unit];
        unit.health.completed(self.rounds[unit.rounds.clone()].iter().any(|round| matches!(round.completed, Some((_, true)))));
    }

    /// Ends a poll that says nothing of its unit's health: it asks for nothing, and other rounds of the unit do.
    pub(crate) fn end(&mut self, round: usize, now: Instant) {
        let round = &mut self.rounds[round];
        (round.began, round.cursor, round.completed) = (None, 0, Some((now, round.refused)));
    }

    /// Whether each round of a unit has had a complete poll.
    pub(crate) fn is_read(&self, unit: usize) -> bool {
        self.rounds[self.units[unit].rounds.clone()].iter().all(|round| round.completed.is_some())
    }

    /// A command was answered: a silent unit is worth a poll at once.
    pub(crate) fn command_answered(&mut self, unit: usize, now: Instant) {
        self.used(now);
        let unit = &mut self.units[unit];
        if unit.health.is_failing() {
            unit.health.answered();
            self.rounds[unit.rounds.clone()].iter_mut().for_each(|round| round.put_off(now));
        }
    }

    /// A unit did not answer: its polls end and it steps back. The try has taken the line from `started` until `ended`.
    pub(crate) fn failed(&mut self, unit: usize, started: Instant, ended: Instant, jitter: f64) {
        let unit = &mut self.units[unit];
        let retry_at = unit.health.failed(ended, jitter);
        self.rounds[unit.rounds.clone()].iter_mut().for_each(|round| round.put_off(retry_at));
        self.used(ended);
        self.try_not_before = ended + ended.saturating_duration_since(started) * REST_AFTER_TRY;
    }

    /// The connection was opened.
    pub(crate) const fn connected(&mut self, now: Instant) {
        self.link = Link::Up { used_at: now };
        self.link_health.completed(false);
    }

    /// The connection could not be opened: nobody is polled before the next attempt.
    pub(crate) fn connect_failed(&mut self, now: Instant, jitter: f64) {
        let retry_at = self.link_health.failed(now, jitter);
        self.link = Link::Down { retry_at };
        for unit in &mut self.units {
            unit.health.failed(now, jitter);
        }
        self.rounds.iter_mut().for_each(|round| round.put_off(retry_at));
    }

    /// The connection is gone; it may be opened again at once.
    pub(crate) const fn link_lost(&mut self, now: Instant) {
        self.link = Link::Down { retry_at: now };
    }

    /// The number of requests of a round changed; those before the one whose turn it is are as they were.
    pub(crate) fn replanned(&mut self, round: usize, requests: usize) {
        self.rounds[round].requests = requests;
    }

    /// The health of a unit.
    pub(crate) fn health(&self, unit: usize) -> HealthState {
        self.units[unit].health.state()
    }

    /// The interval that a unit's fastest polls have.
    pub(crate) fn interval(&self, unit: usize) -> Duration {
        self.rounds[self.units[unit].rounds.start].pace.interval()
    }

    /// The health of the connection.
    pub(crate) const fn link_health(&self) -> HealthState {
        self.link_health.state()
    }

    /// Since when the round may have the bus; in the future if it has to wait.
    fn ready_at(&self, round: usize) -> Option<Instant> {
        let round = &self.rounds[round];
        let wants = round.wants_since()?;
        Some(if self.is_resting(round.unit) { wants.max(self.try_not_before) } else { wants })
    }

    /// Whether the unit is silent while others answer, so that it has to leave them most of the time.
    fn is_resting(&self, unit: usize) -> bool {
        let others_answer = || self.rounds.iter().any(|other| !self.units[other.unit].health.is_failing() && other.requests > 0);
        self.units[unit].health.is_failing() && others_answer()
    }

    const fn used(&mut self, now: Instant) {
        if let Link::Up { used_at } = &mut self.link {
            *used_at = now;
        }
    }
}

#[cfg(test)]
#[path = "turn_tests.rs"]
mod tests;
