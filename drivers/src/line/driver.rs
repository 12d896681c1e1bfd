//! Implements the driver interface for line instruments. Sends the queries of tags, and closes the
//! connection after any invalid response.
//!
//! A SCPI instrument does not respond to a query that it does not know or cannot execute, and adds
//! an error to its error queue instead. After a timeout, the driver therefore checks whether the
//! instrument still responds. If it does, only the tags of that query become bad.

use super::command_set::{CommandSet, TagLines};
use super::connection::LineConnection;
use super::failed_queries::{FailedQueries, QueryFailure, cause};
use super::query::{clears_on_read, is_read_only};
use super::response::decode_byte;
use super::session::{ERRORS_MAX, LineSession, refusal};
use super::{array, quoted};
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{
    Delivery, Driver, DriverError, NotSentReason, ReadRequest, Reading, WriteError, WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::site::DriverKind;
use labkeeper_model::{BadReason, Epoch, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum duration of one write, one query or one handshake, as a multiple of the time for one
/// line. It allows for reading the error queue twice, three resynchronizations of four timeouts
/// each, three waits for silence of three timeouts each, and five lines.
const WRITE_TIMEOUTS_MAX: u32 = 2 * ERRORS_MAX as u32 + 26;
/// How long after a timeout the polls of an instrument without `identify` are checked for a surplus
/// line, in timeouts. The check slows each poll, and a response is hardly ever this late.
const LATE_RESPONSE_TIMEOUTS: u32 = 60;

/// The driver for the instruments at one address.
#[derive(Debug)]
pub struct LineDriver {
    link: Link,
    is_scpi: bool,
    command_sets: Vec<CommandSet>,
    /// Whether the tags at this address have several queries, so that one tag could get the value
    /// of another.
    has_several_queries: bool,
    states: Vec<InstrumentState>,
    session: Option<LineSession>,
    /// Whether a connection ended while a response was outstanding. On a serial line, that response
    /// may still arrive.
    is_response_outstanding: bool,
    /// When a request last got no valid response.
    failed_at: Option<Instant>,
}

/// The runtime state of one instrument.
#[derive(Clone, Debug, Default)]
struct InstrumentState {
    /// Whether the `start` lines have been sent on this connection.
    is_started: bool,
    /// Whether a tag was read since the takeover and since the last request without a valid
    /// response.
    is_in_step: bool,
    /// Whether the last handshake has found the right instrument, but one response behind.
    is_one_behind: bool,
    /// The query that timed out and ended the last connection.
    unanswered: Option<String>,
    failed: FailedQueries,
    /// The tags whose last response could not be decoded.
    undecodable: BTreeSet<usize>,
}

fn require_session(session: &mut Option<LineSession>) -> Result<&mut LineSession, DriverError> {
    session
        .as_mut()
        .ok_or_else(|| DriverError::unreachable("not connected"))
}

/// Returns the result of a request whose query has failed. An error of the instrument is a refusal,
/// which makes the device degraded.
fn failed_read(failure: &QueryFailure, tag_count: usize) -> Result<Vec<Reading>, DriverError> {
    match failure.reason {
        BadReason::DeviceError => Err(refusal(failure.message.clone())),
        reason => Ok(vec![
            Reading::Bad(reason, failure.message.clone());
            tag_count
        ]),
    }
}

/// Decodes the reading of a tag. An array is decoded on a blocking thread, so that it delays no
/// other bus and no lease renewal.
async fn decode(tag: &TagLines, query: &str, response: &Arc<Vec<u8>>) -> Reading {
    if tag.is_byte() {
        return decode_byte(&tag.spec, response);
    }

    let Some(spec) = tag.spec.array.clone() else {
        return tag.decode(String::from_utf8_lossy(response).trim());
    };
    let query = query.to_owned();
    let response = Arc::clone(response);
    let decoded = spawn_blocking(move || array::decode(&spec, &query, &response)).await;
    decoded.unwrap_or_else(|error| Reading::Bad(BadReason::Protocol, error.to_string()))
}

/// Sends the line that writes a tag, between its `require` and its `then`.
async fn write_tag(
    session: &mut LineSession,
    device: &CommandSet,
    request: &WriteRequest,
    line: &str,
    permit: &SendPermit,
) -> Result<Delivery, WriteError> {
    let tag = &device.tags[request.tag];
    let reply = tag.reply.as_ref();

    // No mode of the instrument may keep an output on, or a move going.
    let is_stop = tag.stop_value.as_ref() == Some(&request.value);
    if let Some(require) = &tag.require
        && !is_stop
        && !tag.spec.is_safe(request.target())
    {
        session.require(device, require, line).await?;
    }

    let delivery = session.write(device, line, reply, permit).await?;
    match &tag.then {
        Some(then) => {
            session
                .write_second(device, [line, then], reply, permit)
                .await
        }
        None => Ok(delivery),
    }
}

impl LineDriver {
    /// Creates a disconnected driver for the devices of a bus.
    pub fn new(spec: &BusSpec, link: Link) -> Self {
        let (command_sets, states): (Vec<CommandSet>, _) = spec
            .devices
            .iter()
            .map(|(name, device)| {
                (
                    CommandSet::compile(name, device),
                    InstrumentState::default(),
                )
            })
            .unzip();

        let query_count = |device: &CommandSet| {
            device
                .tags
                .iter()
                .flat_map(|tag| tag.ask.iter().chain(tag.instead.iter().map(|it| &it.ask)))
                .collect::<BTreeSet<_>>()
                .len()
        };
        let has_several_queries = command_sets.iter().map(query_count).sum::<usize>() > 1;

        Self {
            link,
            is_scpi: spec.driver == DriverKind::Scpi,
            command_sets,
            has_several_queries,
            states,
            session: None,
            is_response_outstanding: false,
            failed_at: None,
        }
    }

    fn on_error(&mut self, error: &DriverError) {
        if !error.device_responded() {
            if error.reason() != BadReason::CommFailure {
                self.failed_at = Some(Instant::now());
            }
            self.states
                .iter_mut()
                .for_each(|state| state.is_in_step = false);
            self.close();

            // A late response in place of the identity looks like a wrong instrument, which is a
            // configuration error.
            self.is_response_outstanding |= matches!(
                error.reason(),
                BadReason::Timeout | BadReason::Protocol | BadReason::Configuration
            );
        }
    }

    fn on_write_error(&mut self, error: &WriteError) {
        if let WriteError::MayHaveReached(error)
        | WriteError::NotSent(NotSentReason::Driver(error)) = error
        {
            self.on_error(error);
        }
    }

    /// Returns the device that a probe is for, or an error if the query is not allowed.
    fn probe_target(&self, unit_id: u8, query: &str) -> Result<usize, DriverError> {
        let is_target = |command_set: &CommandSet| {
            command_set.unit_id == unit_id && command_set.problems.is_empty()
        };

        if !self.command_sets.iter().any(is_target) {
            return Err(refusal(format!(
                "no instrument is configured as unit {unit_id} at this address"
            )));
        }

        if clears_on_read(query) {
            let problem = format!(
                "{} is not sent, because it clears the events or the data that it reads",
                quoted(query)
            );
            return Err(refusal(format!("{problem}; read it through a tag")));
        }

        let is_allowed = |command_set: &CommandSet| {
            let mut configured = command_set
                .tags
                .iter()
                .flat_map(|tag| &tag.ask)
                .chain(command_set.identify.as_ref().map(|identify| &identify.ask));
            is_target(command_set)
                && (configured.any(|ask| ask == query) || self.is_scpi && is_read_only(query))
        };
        let message = || {
            format!(
                "{} is not sent, because it may change an instrument that is in use; configure it as a tag",
                quoted(query)
            )
        };

        self.command_sets
            .iter()
            .position(is_allowed)
            .ok_or_else(|| refusal(message()))
    }

    /// Completes the handshake: drains the error queue and sends the `start` lines. Any lock on the
    /// instrument must already be held.
    async fn start(&mut self, device: usize, permit: &SendPermit) -> Result<(), DriverError> {
        let session = require_session(&mut self.session)?;
        let command_set = &self.command_sets[device];
        let state = &mut self.states[device];
        if state.is_started {
            return Ok(());
        }

        // Some instruments respond again only on a new connection, so the error for a query may be
        // found here.
        let errors = session.drain_old_errors(command_set).await?;
        if let Some((query, error)) = state.unanswered.take().zip(cause(&errors)) {
            state.failed.record(
                &query,
                Some(error),
                Instant::now(),
                command_set.framing.timeout,
            );
        }

        // A late identity in the error queue means that the handshake has accepted the response to
        // an earlier one.
        session.select_and_sync(command_set).await?;
        session.start(command_set, permit).await?;
        state.is_started = true;

        Ok(())
    }

    /// Returns the query that replaces that of a request in the instrument's present mode. A tag with
    /// such a query has a request of its own.
    async fn alternative_query(
        &mut self,
        device: usize,
        tags: &[usize],
    ) -> Result<Option<String>, DriverError> {
        let command_set = &self.command_sets[device];
        let first = tags.first().map(|tag| &command_set.tags[*tag]);
        let Some(instead) = first.and_then(|tag| tag.instead.as_ref()) else {
            return Ok(None);
        };

        let session = require_session(&mut self.session)?;
        for condition in &instead.when {
            let response = session.query(command_set, &condition.ask).await?;
            if !condition.expect.is_match(&response) {
                return Ok(None);
            }
        }
        Ok(Some(instead.ask.clone()))
    }

    async fn read_tags(
        &mut self,
        device: usize,
        ReadRequest { query, tags }: &ReadRequest<String>,
    ) -> Result<Vec<Reading>, DriverError> {
        let alternative = self.alternative_query(device, tags).await?;
        let query = alternative.as_ref().unwrap_or(query);

        let session = require_session(&mut self.session)?;
        let command_set = &self.command_sets[device];
        let state = &mut self.states[device];
        if let Some(failure) = state.failed.suspended(query, Instant::now()) {
            return failed_read(failure, tags.len());
        }

        session.select_and_sync(command_set).await?;
        let is_binary = tags
            .iter()
            .map(|tag| &command_set.tags[*tag])
            .any(|tag| tag.spec.array.is_some() || tag.is_byte());
        let response =
            if self.has_several_queries && command_set.identify.is_none() && !state.is_in_step {
                session.query_tag_twice(command_set, query, is_binary).await
            } else {
                session.query_tag(command_set, query, is_binary).await
            };

        state.is_in_step = response
            .as_ref()
            .err()
            .is_none_or(|error| state.is_in_step && error.device_responded());

        let response = match response {
            Err(timeout) if timeout.reason() == BadReason::Timeout => {
                self.failed_at = Some(Instant::now());
                let Some(errors) = session.errors_after_timeout(command_set, query).await else {
                    state.unanswered = Some(query.clone());
                    return Err(timeout);
                };
                let failure = state.failed.record(
                    query,
                    cause(&errors),
                    Instant::now(),
                    command_set.framing.timeout,
                );

                // An instrument that responds to none of its tags' queries does not work, even if
                // it responds to `identify`.
                let queries = command_set.tags.iter().flat_map(|tag| &tag.ask);
                let has_no_writes = command_set.tags.iter().all(|tag| tag.write.is_none());
                if failure.reason != BadReason::Configuration
                    && state.failed.are_all_unanswered(queries, has_no_writes)
                {
                    state.failed.forget_timeouts();
                    return Err(if errors.is_empty() {
                        timeout
                    } else {
                        DriverError::timeout(failure.message)
                    });
                }

                return failed_read(&failure, tags.len());
            }
            response => response?,
        };

        state.failed.record_response(query);
        let response = Arc::new(response);
        let mut readings = Vec::with_capacity(tags.len());
        for tag in tags {
            readings.push(decode(&command_set.tags[*tag], query, &response).await);
        }

        for (tag, reading) in tags.iter().zip(&readings) {
            if !matches!(reading, Reading::Bad(BadReason::Protocol, _)) {
                state.undecodable.remove(tag);
            } else if state.undecodable.insert(*tag) || command_set.identify.is_some() {
                // The cause may be an extra line, so resynchronize. Without `identify` that means
                // waiting for silence, which is done only once, because a pattern may never match.
                session.is_in_sync = false;
            }
        }

        Ok(readings)
    }
}

impl Driver for LineDriver {
    type Query = String;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<String>> {
        let mut by_query: BTreeMap<(&str, Option<usize>), Vec<usize>> = BTreeMap::new();
        for &tag in tags {
            let lines = &self.command_sets[device].tags[tag];
            if let Some(ask) = &lines.ask {
                let own_request = lines.instead.is_some().then_some(tag);
                by_query.entry((ask, own_request)).or_default().push(tag);
            }
        }

        by_query
            .into_iter()
            .map(|((query, _), tags)| ReadRequest {
                query: query.to_owned(),
                tags,
            })
            .collect()
    }

    /// Allows for a handshake, the `start` lines and one write with its `require` and `then`.
    fn extra_timeout(&self) -> Duration {
        let extra_steps = |tag: &TagLines| {
            let of_write = usize::from(tag.require.is_some()) + usize::from(tag.then.is_some());
            of_write.max(tag.instead.as_ref().map_or(0, |it| it.when.len()))
        };
        let write_count = |device: &CommandSet| {
            let extra = device.tags.iter().map(extra_steps).max().unwrap_or(0);
            u32::try_from(device.start.len() + 2 + extra).unwrap_or(u32::MAX)
        };

        // Any query may have two steps.
        let line_time = |device: &CommandSet| (device.framing.timeout + device.framing.gap()) * 2;
        let longest = |device: &CommandSet| {
            (line_time(device) * WRITE_TIMEOUTS_MAX + device.settle)
                .saturating_mul(write_count(device))
        };

        self.command_sets
            .iter()
            .map(longest)
            .max()
            .unwrap_or_default()
    }

    fn quiet_until(&self) -> Option<Instant> {
        let gap = self
            .command_sets
            .iter()
            .map(|device| device.framing.gap())
            .max()?;
        Some((self.session.as_ref()?.connection.active_at + gap).into_std())
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        // An instrument that was switched off may come back with different firmware.
        let connection = LineConnection::open(&self.link)
            .await
            .inspect_err(|_| self.states.fill(InstrumentState::default()))?;

        // Behind a gate, a stalled instrument may still respond to the previous owner. Without
        // `identify`, only silence can rule that out.
        let may_respond_to_others = self.link.gate.is_some()
            && self
                .command_sets
                .iter()
                .any(|device| device.identify.is_none());
        self.session = Some(LineSession::new(
            connection,
            self.is_response_outstanding || may_respond_to_others,
        ));

        for state in &mut self.states {
            state.is_started = false;
            state.undecodable.clear();
        }
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.session.is_some()
    }

    fn is_closed_by_peer(&self) -> bool {
        self.session
            .as_ref()
            .is_some_and(|session| session.connection.is_closed_by_peer())
    }

    async fn handshake(
        &mut self,
        device: usize,
        permit: &Arc<SendPermit>,
    ) -> Result<(), DriverError> {
        if let Some(problem) = self.command_sets[device].problems.first() {
            return Err(DriverError::permanent(problem.to_string()));
        }

        let mut result = require_session(&mut self.session)?
            .handshake(&self.command_sets[device])
            .await;
        if result.is_ok() && !self.needs_claim(device) {
            result = self.start(device, permit).await;
        }

        self.states[device].is_one_behind = self
            .session
            .as_ref()
            .is_some_and(|session| session.is_one_behind);
        result.inspect_err(|error| self.on_error(error))
    }

    fn needs_claim(&self, device: usize) -> bool {
        self.command_sets[device].lock.is_some()
    }

    async fn claim(
        &mut self,
        device: usize,
        _: Epoch,
        permit: &Arc<SendPermit>,
    ) -> Result<(), WriteError> {
        let session = require_session(&mut self.session)
            .map_err(|error| WriteError::NotSent(error.into()))?;
        if let Some(lock) = &self.command_sets[device].lock {
            session
                .lock(&self.command_sets[device], lock, permit)
                .await
                .inspect_err(|error| self.on_write_error(error))?;
        }

        self.start(device, permit)
            .await
            .inspect_err(|error| self.on_error(error))
            .map_err(WriteError::MayHaveReached)
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<String>,
    ) -> Result<Vec<Reading>, DriverError> {
        self.read_tags(device, request)
            .await
            .inspect_err(|error| self.on_error(error))
    }

    /// Neither a lock nor `start` lines could be confirmed, and the meaning of a value may depend
    /// on those lines.
    fn can_write_unconfirmed(&self, device: usize) -> bool {
        self.states[device].is_one_behind
            && self.session.is_none()
            && !self.needs_claim(device)
            && self.command_sets[device].start.is_empty()
    }

    fn may_have_ignored_read(&self, device: usize) -> bool {
        let state = &self.states[device];
        state
            .unanswered
            .as_ref()
            .is_some_and(|query| !state.failed.has_command_error(query))
    }

    fn needs_confirmation(&self, device: usize) -> bool {
        let command_set = &self.command_sets[device];
        let has_failed = || {
            self.failed_at.is_some_and(|at| {
                at.elapsed() < command_set.framing.timeout * LATE_RESPONSE_TIMEOUTS
            })
        };
        self.has_several_queries && (command_set.identify.is_some() || has_failed())
    }

    async fn confirm_reads(&mut self, device: usize) -> Result<(), DriverError> {
        let result = require_session(&mut self.session)?
            .confirm_order(&self.command_sets[device])
            .await;
        result.inspect_err(|error| self.on_error(error))
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let unencodable =
            |message: String| WriteError::NotSent(NotSentReason::Unencodable(message));
        let command_set = &self.command_sets[request.device];
        let tag = &command_set.tags[request.tag];
        let template = tag
            .write
            .as_ref()
            .ok_or_else(|| unencodable("the tag has no `write` template".into()))?;

        let label = tag
            .spec
            .labels
            .label(&request.value)
            .filter(|_| template.has_label());
        if template.has_label() && label.is_none() {
            return Err(unencodable(format!(
                "`write` sends a label, and {} has none; set one of the tag's labels",
                request.value
            )));
        }

        let text = if let Value::Text(text) = &request.value {
            Some(text.as_str())
        } else {
            label
        };
        if let Some(text) = text
            && let Some(end) = text
                .chars()
                .find(|c| c.is_control() || *c == ';' || command_set.framing.send_end.contains(*c))
        {
            return Err(unencodable(format!(
                "{end:?} in a string value would end the command and start another; remove it"
            )));
        }

        // No step of a ramp is rounded beyond its rounded target, so only the target counts.
        if !tag.spec.is_safe(request.target())
            && let Some(sent) = template.rounded_outside_limits(&tag.spec, request.target())
        {
            return Err(unencodable(format!(
                "`write` would round the value to {sent}, which is outside the tag's limits; set another value"
            )));
        }
        if let Some(width) = template.exceeded_hex_width(&tag.spec, &request.value) {
            return Err(unencodable(format!(
                "{} does not fit into the {width} hexadecimal digits of `write`; set a smaller value",
                request.value
            )));
        }

        let line = template.fill(&tag.spec, &request.value, command_set.unit_id, &request.id);
        if self.can_write_unconfirmed(request.device) {
            let connection = LineConnection::open(&self.link)
                .await
                .map_err(|error| WriteError::NotSent(error.into()))?;
            return LineSession::new(connection, true)
                .write_unconfirmed(command_set, &line, tag.then.as_deref(), permit)
                .await;
        }

        let session = require_session(&mut self.session)
            .map_err(|error| WriteError::NotSent(error.into()))?;
        self.states[request.device]
            .failed
            .record_write(command_set.framing.timeout);
        write_tag(session, command_set, request, &line, permit)
            .await
            .inspect_err(|error| self.on_write_error(error))
    }

    async fn probe(&mut self, unit_id: u8, query: &str) -> Result<String, DriverError> {
        let command_set = &self.command_sets[self.probe_target(unit_id, query)?];
        let session = require_session(&mut self.session)?;
        let response = session.query(command_set, query).await;
        // The response to an arbitrary query may have several lines.
        session.is_in_sync = false;
        response.inspect_err(|error| self.on_error(error))
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        self.session = old.session.take();
        self.is_response_outstanding = old.is_response_outstanding;
        self.failed_at = old.failed_at;
        for (&from, &to) in unchanged {
            self.states[to] = std::mem::take(&mut old.states[from]);
        }
        Ok(())
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        if let Some(mut session) = self.session.take() {
            session.connection.shut_down().await;
        }
    }

    fn close(&mut self) {
        if let Some(session) = self.session.take() {
            self.is_response_outstanding = session.may_respond_late;
        }
    }
}
