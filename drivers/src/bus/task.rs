//! The shell of a bus: waits, does what the turns say, and passes on what came of it.
//!
//! It decides nothing: not whose turn it is, not when to try again, not whether a write is allowed. Polls are in `polls.rs`,
//! commands in `commands.rs`.

use super::factory::PROGRESS_EVERY;
use super::handle::Shared;
use super::heartbeat::Pulse;
use super::lanes::Job;
use super::options::Progress;
use super::round::Round;
use super::stats::DeviceStats;
use super::timer::{FAST, Timer, now};
use crate::driver::{Driver, DriverError};
use crate::health::{HealthState, OFFLINE_AFTER};
use crate::turn::{Turn, Turns};
use labkeeper_model::Name;
use labkeeper_model::site::DeviceSpec;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Most commands in a row while a poll is due. Of 33 requests one is a poll's then: at 10 ms each, a value every 0.33 s
/// even under a flood of commands.
const COMMANDS_IN_A_ROW_MAX: u32 = 32;

/// One device.
pub(super) struct Unit {
    pub(super) name: Name,
    pub(super) timeout: Duration,
    /// How long a write may still act after it has left.
    pub(super) effect: Duration,
    /// Whether it was greeted on this connection.
    pub(super) greeted: bool,
    /// Whether it has this owner's epoch from this connection.
    pub(super) claimed: bool,
    /// Whether this run has read all of it.
    pub(super) is_read: bool,
    /// Why it is not there, if that was said on this connection.
    pub(super) gone: Option<DriverError>,
}

/// One run of a bus.
pub(super) struct Task<D: Driver> {
    pub(super) driver: D,
    pub(super) units: Vec<Unit>,
    pub(super) rounds: Vec<Round<D::Question>>,
    pub(super) pulses: Vec<Pulse>,
    pub(super) turns: Turns,
    pub(super) shared: Arc<Shared>,
    is_fast: bool,
    commands_in_a_row: u32,
}

fn jitter() -> f64 {
    rand::random()
}

impl<D: Driver> Task<D> {
    /// A run that has not begun. If it polls fast, its polls are shifted by `phase`.
    pub(super) fn new(driver: D, shared: Arc<Shared>, phase: f64) -> Self {
        let (devices, at) = (&shared.spec.devices, now());
        let unit = |(name, device): (&Name, &DeviceSpec)| {
            let (timeout, effect) = (device.timeout, device.effect.unwrap_or(shared.options.write_timeout));
            Unit { name: name.clone(), timeout, effect, greeted: false, claimed: false, is_read: false, gone: None }
        };
        let units = devices.iter().map(unit).collect();
        let pulses = devices.values().enumerate().filter_map(|(unit, device)| Pulse::of(unit, device, at)).collect();
        let rounds: Vec<_> = devices.values().enumerate().map(|(unit, device)| Round::all(&driver, unit, device)).collect();
        let is_fast = rounds.iter().flatten().any(|round| round.interval <= FAST);
        // The first poll is due when the bus is made: a new owner reads the hardware first.
        let turns = Turns::new(rounds.iter().map(|of_unit| of_unit.iter().map(|round| (round.interval, round.turns()))), at);
        let turns = turns.kept_alive(D::IS_TOLD).shifted(if is_fast { phase } else { 0.0 });
        Self { driver, units, rounds: rounds.into_iter().flatten().collect(), pulses, turns, shared, is_fast, commands_in_a_row: 0 }
    }

    /// Runs until there is a newer run than the one of this number, or the driver has a fault, which is returned. Dropping the future
    /// stops it, at any point.
    pub(super) async fn drive(mut self, number: u64, progress: Progress) -> Option<String> {
        let timer = Timer::new(self.is_fast);
        while self.shared.lanes.is_newest(number) {
            for pulse in 0..self.pulses.len() {
                if self.pulses[pulse].due <= now() {
                    progress();
                    self.beat(pulse).await;
                }
            }
            progress();
            let at = now();
            let turn = self.turns.next(at);
            let commands = matches!(turn, Turn::Wait { .. }) || self.commands_in_a_row < COMMANDS_IN_A_ROW_MAX;
            let (due, listens) = (self.due(turn, at), D::IS_TOLD && self.driver.is_connected());
            tokio::select! {
                biased;
                job = self.shared.lanes.take(number), if commands => match job {
                    Some(job) => self.serve(job).await,
                    None => break,
                },
                () = timer.until(due) => self.take(turn).await,
                // The end of the connection has been reported to everybody; the turns know when to try again.
                news = self.driver.pushed(), if listens => drop(self.hear(news)),
            }
            // News and polls that ask for nothing need no waiting, and must not keep the thread.
            tokio::task::consume_budget().await;
            if let Some(fault) = self.driver.take_fault() {
                let mut faults = self.shared.faults.lock();
                *faults = if self.units.iter().all(|unit| unit.is_read) { 0 } else { faults.saturating_add(1) };
                return Some(fault);
            }
        }
        None
    }

    /// When a turn is to be taken; with nothing to do, when a heartbeat or progress is due.
    fn due(&self, turn: Turn, at: Instant) -> Instant {
        let Turn::Wait { until } = turn else { return at };
        self.pulses.iter().map(|pulse| pulse.due).chain(until).fold(at + PROGRESS_EVERY, Instant::min)
    }

    async fn serve(&mut self, job: Job) {
        self.commands_in_a_row = self.commands_in_a_row.saturating_add(1);
        match job {
            Job::Write(job) => self.write(job).await,
            Job::Read(job) => self.read(job).await,
            Job::Probe(job) => self.probe(job).await,
        }
    }

    async fn take(&mut self, turn: Turn) {
        self.commands_in_a_row = 0;
        match turn {
            Turn::Wait { .. } => {}
            // A failure has been reported to everybody; the turns know when to try again.
            Turn::Connect => drop(self.connect().await),
            // The next turn is to connect.
            Turn::Read { .. } if self.was_closed_idle() => {}
            Turn::Read { round, request } => self.poll(round, request).await,
        }
    }

    /// When the next request can be sent.
    pub(super) fn line_free_at(&self) -> Instant {
        self.driver.quiet_until().into_iter().fold(now(), Instant::max)
    }

    /// Whether the other end has closed the connection while nobody used it, which is its right and nobody's fault.
    pub(super) fn was_closed_idle(&mut self) -> bool {
        let at = now();
        let is_closed =
            if self.driver.is_connected() { self.turns.is_silent(at) && self.driver.has_hung_up() } else { self.turns.is_up(at) };
        if is_closed {
            self.forget_connection();
        }
        is_closed
    }

    pub(super) fn forget_connection(&mut self) {
        tracing::debug!(devices = ?self.names(), "the connection was closed while it was idle");
        self.driver.close();
        self.turns.link_lost(now());
    }

    pub(super) async fn connect(&mut self) -> Result<(), DriverError> {
        self.shared.stats.lock().connects += 1;
        let outcome = match self.shared.may_connect() {
            Ok(()) => self.driver.connect().await,
            Err(obstacle) => Err(DriverError::unreachable(format!("not connected: {obstacle}"))),
        };
        match &outcome {
            Ok(()) => self.connected(),
            Err(error) => self.connect_failed(error),
        }
        outcome
    }

    fn connected(&mut self) {
        self.turns.connected(now());
        self.shared.stats.lock().link = self.turns.link_health();
        let (at, past_a_gate) = (self.shared.clock.now(), self.shared.spec.gate().is_some());
        for (i, unit) in self.units.iter_mut().enumerate() {
            (unit.greeted, unit.claimed, unit.gone) = (false, false, None);
            self.shared.board.lock().doubt(i);
            self.shared.progressed.pass(&unit.name, |m| &mut m.connected_at, at);
            if past_a_gate {
                self.shared.progressed.pass(&unit.name, |m| &mut m.claimed_at, at);
            }
        }
        tracing::debug!(devices = ?self.names(), "connected");
    }

    pub(super) fn connect_failed(&mut self, error: &DriverError) {
        self.turns.connect_failed(now(), jitter());
        let mut stats = self.shared.stats.lock();
        stats.link = self.turns.link_health();
        stats.connect_errors += 1;
        stats.last_connect_error = Some(error.to_string());
        drop(stats);
        for unit in 0..self.units.len() {
            self.shared.board.lock().all_failed(unit, error);
            self.fenced(unit, error);
            self.note(unit, |device| device.last_error = Some(error.to_string()));
        }
    }

    /// The device gave no proper answer: nothing of it is known.
    pub(super) fn device_failed(&mut self, unit: usize, error: &DriverError, started: Instant) {
        self.shared.board.lock().all_failed(unit, error);
        self.fenced(unit, error);
        self.turns.failed(unit, started, self.line_free_at(), jitter());
        if !self.driver.is_connected() {
            self.turns.link_lost(now());
        }
        self.failed(unit, error);
    }

    /// Passes the milestone that the owner has to look at: its epoch is not the newest.
    fn fenced(&self, unit: usize, error: &DriverError) {
        if matches!(error, DriverError::Fenced { .. }) {
            self.shared.progressed.pass(&self.units[unit].name, |m| &mut m.fenced_at, self.shared.clock.now());
        }
    }

    pub(super) fn sending(&self, unit: usize) {
        self.shared.stats.lock().requests += 1;
        self.note(unit, |device| {
            device.answered = device.answered.max(device.requests.saturating_sub(device.errors.total()));
            device.requests += 1;
        });
    }

    pub(super) fn failed(&self, unit: usize, error: &DriverError) {
        self.note(unit, |device| {
            device.errors.count(error);
            device.last_error = Some(error.to_string());
        });
    }

    /// Changes a device's counters and takes its health over; a change of health is worth a line in the log.
    pub(super) fn note(&self, unit: usize, change: impl FnOnce(&mut DeviceStats)) {
        let name = &self.units[unit].name;
        let mut stats = self.shared.stats.lock();
        let Some(device) = stats.devices.get_mut(name) else { return };
        change(device);
        // Each run begins in good health, and a driver that takes long to fail is never quarantined.
        let is_hopeless = !self.units[unit].is_read && *self.shared.faults.lock() >= OFFLINE_AFTER;
        let health = if is_hopeless { HealthState::Offline } else { self.turns.health(unit) };
        if device.health != health {
            let (was, why) = (device.health.as_str(), device.last_error.as_deref().unwrap_or("none"));
            tracing::info!(device = %name, was, health = health.as_str(), last_error = why, "health changed");
            device.health = health;
        }
    }

    fn names(&self) -> Vec<&str> {
        self.units.iter().map(|unit| unit.name.as_str()).collect()
    }
}
