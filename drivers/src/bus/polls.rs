//! How values come in: one request of a poll, and what a device says unasked.
//!
//! | came of a request | samples | turns |
//! |---|---|---|
//! | an answer | good, or bad where it holds no value | go on |
//! | a refusal, "busy" | bad (device error) for the tags of the request | go on |
//! | a refused range | none yet: less is asked for | go on |
//! | no proper answer | bad for all tags of the device | the device steps back |
//! | no connection | bad for all tags of all devices | all step back |
//! | the device had closed a connection that was idle | none | it is opened anew, and the request done again |

use super::task::Task;
use super::timer::now;
use crate::driver::{Cause, Driver, DriverError, News};
use crate::pace::Paced;
use futures::FutureExt as _;
use std::time::Instant;

/// Most batches of news that are taken in ahead of a request. More are a flood, which is worked off between requests.
const NEWS_AHEAD_MAX: usize = 64;

impl<D: Driver> Task<D> {
    /// One turn of a poll.
    pub(super) async fn poll(&mut self, round: usize, turn: usize) {
        let (started, unit) = (now(), self.rounds[round].device);
        if let Some((tick, late)) = self.turns.begin(round, started).filter(|(tick, late)| *late || tick.skipped > 0) {
            self.note(unit, |device| {
                device.skipped += tick.skipped;
                device.late += u64::from(late);
            });
        }
        if self.introduce(unit).await.is_err() {
            return;
        }
        let of = &self.rounds[round];
        if turn == 0 && !of.told.is_empty() {
            self.shared.board.lock().state(unit, &of.told, now());
        }
        let Some(request) = of.request(turn) else {
            if self.rounds.iter().any(|other| other.device == unit && other.request(0).is_some()) {
                self.turns.end(round, now());
            } else {
                self.turns.greeted(round, now());
            }
            self.note(unit, |_| {});
            return self.was_read(unit);
        };
        if let Some(refusal) = of.resting(turn, started) {
            self.shared.board.lock().failed(unit, request.tags.iter().copied(), refusal);
            self.turns.pass(round, true);
            return self.go_on(round, started);
        }
        let was_silent = self.turns.is_silent(started);
        self.sending(unit);
        let asked = self.line_free_at();
        let mut answer = self.driver.read(unit, request).await;
        // It came long ago: this whole process stood still, and the device may have something else by now.
        if answer.is_ok() && now().saturating_duration_since(asked) > 2 * self.units[unit].timeout {
            answer = self.driver.read(unit, request).await;
        }
        let at = now();
        match answer {
            Ok(readings) => {
                self.shared.board.lock().answered(unit, &request.tags, readings);
                self.rounds[round].answered(turn, at);
                self.turns.answered(round, false, at);
                self.go_on(round, at);
            }
            // It was closed while the question was on its way. A connection that was just opened is not silent, so this happens once.
            Err(DriverError::Transient { cause: Cause::Unreachable, .. }) if was_silent => self.forget_connection(),
            Err(error) if error.is_an_answer() => self.poll_refused(round, turn, &error, at),
            Err(error) => self.device_failed(unit, &error, asked),
        }
    }

    /// The device answered, but with a refusal: that concerns this request only.
    fn poll_refused(&mut self, round: usize, turn: usize, error: &DriverError, at: Instant) {
        let of = &mut self.rounds[round];
        let unit = of.device;
        if matches!(error, DriverError::Refused { narrower_may_work: true, .. }) && of.narrow(&self.driver, turn, error, at) {
            self.turns.replanned(round, of.turns());
        } else {
            self.shared.board.lock().failed(unit, of.request(turn).into_iter().flat_map(|request| &request.tags).copied(), error);
            self.turns.answered(round, true, at);
            self.go_on(round, at);
        }
        self.failed(unit, error);
    }

    /// A turn is over; the last one of a poll may change the pace and the plan.
    fn go_on(&mut self, round: usize, at: Instant) {
        let of = &mut self.rounds[round];
        let (unit, declared) = (of.device, of.interval);
        let Some(Paced { overrun, changed }) = self.turns.complete(round, at) else { return self.note(unit, |_| {}) };
        of.complete(&self.driver, at);
        self.turns.replanned(round, of.turns());
        self.note(unit, |device| {
            device.overruns += u64::from(overrun);
            device.poll_interval_effective = self.turns.interval(unit);
        });
        if let Some(interval) = changed {
            tracing::info!(device = %self.units[unit].name, ?interval, ?declared, "the interval between polls changed, by how long polls take");
        }
        self.was_read(unit);
    }

    /// Passes the milestone from which a device may be written, once its tags of every interval have been read.
    fn was_read(&mut self, unit: usize) {
        if self.units[unit].is_read || !self.turns.is_read(unit) {
            return;
        }
        self.units[unit].is_read = true;
        self.note(unit, |_| {});
        self.shared.progressed.pass(&self.units[unit].name, |m| &mut m.first_reading_at, self.shared.clock.now());
        // Its watchdog has been running since the last owner's heartbeat.
        self.pulses.iter_mut().filter(|pulse| pulse.device == unit).for_each(|pulse| pulse.due = now());
    }

    /// Takes in what has come unasked so far.
    pub(super) fn catch_up(&mut self) -> Result<(), DriverError> {
        for _ in 0..NEWS_AHEAD_MAX {
            let Some(news) = self.driver.pushed().now_or_never() else { break };
            self.hear(news)?;
        }
        Ok(())
    }

    /// Passes on what came unasked; an error is the end of the connection, of which everybody has been told.
    pub(super) fn hear(&mut self, news: Result<Vec<News>, DriverError>) -> Result<(), DriverError> {
        let news = news.inspect_err(|error| {
            self.driver.close();
            self.connect_failed(error);
        })?;
        let at = now();
        for news in news {
            match news {
                News::Reading { device, tag, reading } => {
                    let mut board = self.shared.board.lock();
                    board.keep(device, tag, reading, at);
                    if self.units[device].gone.is_none() {
                        board.state(device, &[tag], at);
                    }
                }
                News::Gone { device, error } => {
                    self.shared.board.lock().doubt(device);
                    self.device_failed(device, &error, at);
                    self.units[device].gone = Some(error);
                }
                News::Back { device } => {
                    self.units[device].gone = None;
                    self.turns.command_answered(device, at);
                }
            }
        }
        Ok(())
    }
}
