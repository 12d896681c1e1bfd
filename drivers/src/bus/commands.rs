//! What a bus's task does besides polling: writes, heartbeats, single reads, and what precedes a device's first request.
//!
//! ```text
//!   write: prospect? ─► read before? ─► connected still? claim ─► caller still waits? ─► driver: guard and frame ─► answer
//!   read:  prospect? ─────────────────► connected still? claim ─────────────────────────► driver ─► sample
//! ```
//!
//! It decides nothing: prospects are the turns', the guard is asked by the driver, and what a refused claim means is the driver's too.

use super::journal::{Fate, WriteEntry, Writing};
use super::lanes::{ProbeJob, ReadJob, WriteJob, Written};
use super::task::Task;
use super::timer::now;
use crate::departure::Departure;
use crate::driver::{Driver, DriverError, Obstacle, Order, WriteError};
use labkeeper_model::{Name, Sample};
use std::sync::Arc;
use std::time::{Duration, Instant};

impl<D: Driver> Task<D> {
    pub(super) async fn write(&mut self, job: WriteJob) {
        let WriteJob { order, tag, departure, reply } = job;
        let ready = self.prepare_write(order.device).await;
        // The caller gave up, while the write was in the queue or while the bus connected for it.
        if reply.is_closed() {
            return;
        }
        let outcome = match ready {
            Err(obstacle) => Err(WriteError::NotSent(obstacle)),
            Ok(()) => self.send(&order, tag, &departure).await,
        };
        // A caller who gave up while the frame was on its way has no use for the outcome.
        let _ = reply.send(outcome);
    }

    /// One heartbeat. What keeps it from the device shows in the device's health and last error.
    pub(super) async fn beat(&mut self, pulse: usize) {
        let of = &self.pulses[pulse];
        let (device, tag, name) = (of.device, of.tag, of.name.clone());
        let next = of.next(self.shared.board.lock().last(device, tag).value.as_ref());
        if let Some(value) = next.filter(|_| (self.shared.options.permit)().is_ok())
            && !(self.shared.options.is_held)(&self.units[device].name, &name)
            && self.prepare_write(device).await.is_ok()
        {
            let (order, departure) = (self.shared.order(device, tag, value), self.shared.permitted());
            if self.send(&order, name, &departure).await.is_ok() {
                self.pulses[pulse].last = Some(order.value);
            }
        }
        self.pulses[pulse].rest(now());
    }

    async fn prepare_write(&mut self, unit: usize) -> Result<(), Obstacle> {
        self.prospect(unit)?;
        if !self.shared.progressed.is_read(&self.units[unit].name) {
            return Err(Obstacle::NotReadYet);
        }
        Ok(self.prepare(unit).await?)
    }

    /// One write, with its entry in the journal.
    async fn send(&mut self, order: &Order, tag: Name, departure: &Arc<Departure>) -> Result<Written, WriteError> {
        let (started, unit) = (self.line_free_at(), order.device);
        let writing = self.writing(unit, Some(tag), departure);
        self.sending(unit);
        let outcome = honest(self.driver.write(order, departure).await, departure);
        writing.end(Fate::of(&outcome), self.shared.clock.boot_ns());
        if matches!(outcome, Ok(_) | Err(WriteError::MayHaveReached(_))) {
            self.shared.board.lock().commanded(unit, order.tag, &order.value);
        }
        match &outcome {
            Ok(_) => self.command_done(unit, None, started),
            Err(WriteError::NotSent(Obstacle::Driver(error)) | WriteError::MayHaveReached(error)) => {
                self.command_done(unit, Some(error), started);
            }
            Err(WriteError::Refused(error)) => {
                self.command_done(unit, Some(error), started);
                // Perhaps because somebody else has claimed the device: the next request finds out.
                self.units[unit].claimed = false;
            }
            // Nothing was asked of the device.
            Err(WriteError::NotSent(_)) => {}
        }
        outcome.map(|delivery| {
            self.confirmed(unit, departure);
            Written { at: self.shared.clock.now(), delivery }
        })
    }

    /// Counts a write, and warns of one that took longer than a change of owner allows for: at the 1st, 2nd, 4th, 8th, ...
    fn confirmed(&self, unit: usize, departure: &Departure) {
        self.shared.stats.lock().writes += 1;
        let took = Duration::from_nanos(departure.left_ns().map_or(0, |left| self.shared.clock.boot_ns().saturating_sub(left)));
        let (name, effect) = (&self.units[unit].name, self.units[unit].effect);
        if took > effect {
            self.note(unit, |device| {
                device.slow_writes += 1;
                if device.slow_writes.is_power_of_two() {
                    let (times, remedy) = (device.slow_writes, "declare a longer `effect`, or put a gate before it");
                    tracing::warn!(device = %name, ?took, ?effect, times, remedy, "a write was answered later than its effect");
                }
            });
        }
    }

    fn writing(&self, unit: usize, tag: Option<Name>, departure: &Arc<Departure>) -> Writing {
        let entry = WriteEntry {
            device: self.units[unit].name.clone(),
            tag,
            epoch: self.shared.options.epoch,
            session: self.shared.options.session,
            checked_boot_ns: None,
            sent_boot_ns: None,
            acknowledged_boot_ns: None,
            fate: Fate::Unknown,
        };
        Writing::begin(Arc::clone(&self.shared.journal), Arc::clone(departure), entry)
    }

    /// Makes sure that the device is there and listens to this owner on this connection. A failure has been reported to everybody.
    pub(super) async fn introduce(&mut self, unit: usize) -> Result<(), DriverError> {
        if !self.units[unit].greeted {
            let (started, departure) = (self.line_free_at(), self.shared.permitted());
            self.driver.greet(unit, &departure).await.inspect_err(|error| self.device_failed(unit, error, started))?;
            self.units[unit].greeted = true;
        }
        if !self.units[unit].claimed && self.driver.is_fenced(unit) {
            let started = self.line_free_at();
            self.claim(unit).await.inspect_err(|error| self.device_failed(unit, error, started))?;
        }
        self.catch_up()?;
        self.units[unit].gone.clone().map_or(Ok(()), Err).inspect_err(|error| self.device_failed(unit, error, now()))
    }

    async fn claim(&mut self, unit: usize) -> Result<(), DriverError> {
        let departure = self.shared.permitted();
        let writing = self.writing(unit, None, &departure);
        self.sending(unit);
        let outcome = honest(self.driver.claim(unit, self.shared.options.epoch, &departure).await, &departure);
        writing.end(Fate::of(&outcome), self.shared.clock.boot_ns());
        match outcome {
            Ok(()) => {
                self.units[unit].claimed = true;
                self.shared.progressed.pass(&self.units[unit].name, |m| &mut m.claimed_at, self.shared.clock.now());
                Ok(())
            }
            Err(WriteError::Refused(error) | WriteError::MayHaveReached(error) | WriteError::NotSent(Obstacle::Driver(error))) => {
                Err(error)
            }
            Err(WriteError::NotSent(obstacle)) => Err(DriverError::unreachable(format!("not claimed: {obstacle}"))),
        }
    }

    pub(super) async fn read(&mut self, job: ReadJob) {
        if job.reply.is_closed() {
            return;
        }
        let outcome = match self.prospect(job.unit) {
            Ok(()) => self.prepare(job.unit).await,
            Err(error) => Err(error),
        };
        let outcome = match outcome {
            Ok(()) => self.fetch(job.unit, job.tag).await,
            Err(error) => Err(error),
        };
        // A caller who has stopped waiting finds the sample where the sink put it.
        let _ = job.reply.send(outcome);
    }

    async fn fetch(&mut self, unit: usize, tag: usize) -> Result<Sample, DriverError> {
        let started = self.line_free_at();
        if let Some(request) = self.driver.plan(unit, &[tag]).pop() {
            self.sending(unit);
            let answer = self.driver.read(unit, &request).await;
            self.command_done(unit, answer.as_ref().err(), started);
            let mut board = self.shared.board.lock();
            if let Some(refusal) = answer.as_ref().err().filter(|error| error.is_an_answer()) {
                board.failed(unit, [tag], refusal);
            }
            board.answered(unit, &request.tags, answer?);
        } else {
            self.shared.board.lock().state(unit, &[tag], started);
        }
        Ok(self.shared.board.lock().read_back(unit, tag))
    }

    /// Somebody's own question. Whatever comes of it says nothing about the declared devices.
    pub(super) async fn probe(&mut self, job: ProbeJob) {
        if job.reply.is_closed() {
            return;
        }
        let outcome = match self.keep_connected().await {
            Ok(()) => self.driver.probe(job.unit_id, &job.question).await,
            Err(error) => Err(error),
        };
        // Nobody else has a use for it.
        let _ = job.reply.send(outcome);
    }

    /// Refuses a command at once for which there is no prospect.
    fn prospect(&self, unit: usize) -> Result<(), DriverError> {
        let at = now();
        let Some(retry_at) = self.turns.hopeless_until(unit, at) else { return Ok(()) };
        let name = &self.units[unit].name;
        let why = self.shared.stats.lock().devices.get(name).and_then(|device| device.last_error.clone()).unwrap_or_default();
        let wait = retry_at - at;
        Err(DriverError::unreachable(format!("{name} does not answer and is tried again in {wait:.1?}; last error: {why}")))
    }

    /// Makes sure that there is a connection on which the device listens to this owner.
    async fn prepare(&mut self, unit: usize) -> Result<(), DriverError> {
        self.keep_connected().await?;
        self.introduce(unit).await
    }

    async fn keep_connected(&mut self) -> Result<(), DriverError> {
        if self.was_closed_idle() || !self.turns.is_up(now()) { self.connect().await } else { Ok(()) }
    }

    fn command_done(&mut self, unit: usize, error: Option<&DriverError>, started: Instant) {
        match error {
            Some(error) if !error.is_an_answer() => self.device_failed(unit, error, started),
            _ => {
                self.turns.command_answered(unit, now());
                match error {
                    Some(error) => self.failed(unit, error),
                    None => self.note(unit, |_| {}),
                }
            }
        }
    }
}

/// What a driver says of a write, held against what the departure saw. A frame that has left may have reached the device, whatever
/// else is said; and one that was confirmed without having left was sent without asking.
fn honest<T>(outcome: Result<T, WriteError>, departure: &Departure) -> Result<T, WriteError> {
    match outcome {
        Err(WriteError::NotSent(obstacle)) if departure.has_left() => {
            Err(WriteError::MayHaveReached(DriverError::protocol(format!("the driver denies a frame that has left: {obstacle}"))))
        }
        Ok(_) if !departure.has_left() => {
            tracing::error!("a driver confirms a write that it did not ask for");
            Err(WriteError::MayHaveReached(DriverError::protocol("the driver did not ask before it sent")))
        }
        other => other,
    }
}
