//! Calls getters, and resynchronizes the link so that a late response is never matched to another
//! query.
//!
//! ```text
//!   a response may be outstanding ─► call getters until one is answered, and drop their values ─► wait ─► discard the input
//! ```
//!
//! Reopening alone is not enough, because a serial line delivers the late response to the new
//! connection. An instrument responds in order. Once it responds again, the remaining responses
//! therefore follow at its usual speed. If the runtime cannot discard the input, `close()` and
//! `open()` do that.

use super::{PUSHED_SOURCE, PythonDriver};
use crate::driver::{Driver as _, DriverError, Reading};
use crate::python::array;
use crate::python::permission::UNGUARDED;
use crate::python::wire::{self, ToDriverKind, pb};
use labkeeper_model::site::PythonLink;
use labkeeper_model::{BadReason, Value};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The shortest wait for outstanding responses. It covers one TCP retransmission, or 240 bytes at
/// 9,600 baud.
const SETTLE_MIN: Duration = Duration::from_millis(250);
/// The tags that the runtime adds to a class with `@on` methods.
const SUBSCRIPTION_FAILED: &str = "subscription_failed";
const SUBSCRIPTION_ERROR: &str = "subscription_error";

impl PythonDriver {
    pub(super) async fn read_tag(&mut self, tag: usize) -> Result<Reading, DriverError> {
        if let Some(port) = &mut self.process.port {
            port.unfinished_setter = None;
        }
        if let Some(reading) = self.reading_without_call(tag) {
            return Ok(reading);
        }

        self.resynchronize(Some(tag)).await?;
        let mut result = self.call_getter(tag).await;
        if matches!(result, Ok(Reading::Value(_) | Reading::Array(_))) && self.may_be_shifted() {
            self.resynchronize(Some(tag)).await?;
            result = self.call_getter(tag).await;
        }

        match result {
            Ok(reading) => {
                self.getters.record_reading(tag);
                Ok(reading)
            }
            Err(error) if self.python.link == PythonLink::None || !self.process.is_running() => {
                Err(error)
            }
            Err(error) if error.device_responded() => Err(self.on_getter_refused(tag, error)),
            Err(error) => self
                .getters
                .failed
                .record_failure(tag, &error, Instant::now())
                .ok_or(error),
        }
    }

    fn reading_without_call(&self, tag: usize) -> Option<Reading> {
        let name = &self.tags[tag].0;
        if let Some(reason) = self.missing_member(name, "getter", &self.process.class.read) {
            return Some(Reading::Bad(BadReason::Configuration, reason));
        }

        let port = self.process.port.as_ref();
        let is_refused = self.events.are_paused() || port.is_some_and(|port| port.has_refused_send);
        match name.as_str() {
            SUBSCRIPTION_FAILED if is_refused => Some(Reading::Value(Value::Bool(true))),
            SUBSCRIPTION_ERROR if is_refused => {
                Some(Reading::Value(Value::Text(UNGUARDED.to_owned())))
            }
            _ => {
                // Another failure would reopen the driver, which ends a running action.
                let timeout = if self.action.is_running() {
                    Duration::MAX
                } else {
                    self.device.timeout
                };
                self.getters.failed.suspended(tag, timeout, Instant::now())
            }
        }
    }

    async fn call_getter(&mut self, tag: usize) -> Result<Reading, DriverError> {
        let name = self.tags[tag].0.clone();
        let started = Instant::now();
        let response = self
            .request(
                name.as_str(),
                ToDriverKind::Read(name.to_string()),
                self.device.timeout,
            )
            .await;

        let received = self.process.take_array();
        let value = self.finish_call(response)?;
        self.getters.record_duration(started.elapsed());

        let spec = &self.tags[tag].1;
        if received.is_some() || (spec.array.is_some() && value.kind.is_some()) {
            return Ok(array::reading(spec.array.as_ref(), received).await);
        }
        Ok(wire::reading(value, spec.value_type))
    }

    /// Closes the connection once every polled getter keeps raising, so that broken sensors do not
    /// block a working one.
    fn on_getter_refused(&mut self, tag: usize, error: DriverError) -> DriverError {
        let polled = self.polled_getters();
        let do_all_refuse = self.getters.record_refusal(tag, &polled);
        if !do_all_refuse {
            return error;
        }

        self.close();
        // The bus backs off only if the device did not respond.
        DriverError::unreachable(error.to_string())
    }

    fn polled_getters(&self) -> Vec<usize> {
        let getters = &self.process.class.read;
        let is_polled = |tag: &usize| {
            let (name, spec) = &self.tags[*tag];
            let has_getter = spec.source != PUSHED_SOURCE
                && getters.iter().any(|getter| getter == name.as_str());
            has_getter
                && spec.access.is_readable()
                && !spec.on_request
                && ![SUBSCRIPTION_FAILED, SUBSCRIPTION_ERROR].contains(&name.as_str())
        };
        (0..self.tags.len()).filter(is_polled).collect()
    }

    fn may_be_shifted(&self) -> bool {
        self.python.link != PythonLink::None
            && (self.connection.timeouts() > 0 || self.process.may_be_shifted())
    }

    /// Ensures that no response is outstanding. `wanted` is the tag that will be read next.
    pub(super) async fn resynchronize(&mut self, wanted: Option<usize>) -> Result<(), DriverError> {
        if !self.may_be_shifted() {
            return Ok(());
        }

        let (has_responded, can_discard) = self.probe_getters(wanted).await?;
        let timeouts = self.connection.timeouts();
        // Instruments on one line do not respond in order, so this instrument's response says
        // nothing about a late one of another.
        let is_order_unknown = self.connection.is_shared && timeouts > 0;
        let usual = SETTLE_MIN
            + self
                .getters
                .slowest()
                .saturating_mul(timeouts.saturating_add(1));
        sleep(if is_order_unknown {
            self.device.timeout
        } else {
            self.device.timeout.min(usual)
        })
        .await;

        if !can_discard
            || (timeouts > 0 && matches!(self.python.link, PythonLink::Own | PythonLink::Host))
        {
            if self.can_reopen() {
                self.connect().await?;
            } else if has_responded || timeouts > 0 {
                self.end_process();
                self.connect().await?;
            }
        }

        self.connection.set_timeouts(0);
        self.process.set_may_be_shifted(false);
        Ok(())
    }

    /// Calls getters for about one timeout at most. Returns whether the instrument was seen to
    /// respond, and whether the runtime will discard its remaining responses.
    async fn probe_getters(&mut self, wanted: Option<usize>) -> Result<(bool, bool), DriverError> {
        let mut getters = self.polled_getters();
        if let Some(wanted) = wanted.filter(|wanted| !getters.contains(wanted)) {
            getters.push(wanted);
        }
        getters.sort_by_key(|tag| {
            (
                self.tags[*tag].1.on_request,
                self.getters.failed.failed_at(*tag),
                Some(*tag) != wanted,
            )
        });

        let until = Instant::now() + self.device.timeout;
        let mut has_responded = false;
        for tag in getters {
            let is_last_resort =
                self.getters.failed.failed_at(tag).is_some() || self.tags[tag].1.on_request;
            if Instant::now() >= until || (has_responded && is_last_resort) {
                break;
            }

            self.process.set_may_be_shifted(false);
            let is_answered = self.probe_getter(tag).await;
            let can_discard = !self.process.set_may_be_shifted(true);
            if is_answered? {
                self.getters.failed.record_response();
                has_responded = true;
                if can_discard {
                    return Ok((true, true));
                }
            }
        }

        Ok((has_responded, false))
    }

    async fn probe_getter(&mut self, tag: usize) -> Result<bool, DriverError> {
        let name = self.tags[tag].0.to_string();
        let errors = self.connection.errors;
        let message = if self.process.class.is_guarded {
            ToDriverKind::Probe(name.clone())
        } else {
            ToDriverKind::Read(name.clone())
        };

        let response = self.request(&name, message, self.device.timeout).await;
        drop(self.process.take_array());

        match self.finish_call(response) {
            Err(error) if !error.device_responded() => {
                self.getters
                    .failed
                    .record_failure(tag, &error, Instant::now());
                Err(error)
            }
            result => {
                // A getter that returns a stored value must not keep a broken connection open.
                self.connection.errors = errors;
                self.getters.failed.record_return(tag);
                Ok(self.process.class.is_guarded
                    && result.is_ok_and(|value| value.kind == Some(pb::value::Kind::Boolean(true))))
            }
        }
    }
}
