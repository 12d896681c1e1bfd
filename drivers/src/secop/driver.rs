//! The SECoP driver, for the devices of one segment at one address.

use super::connection::{Connection, HANDSHAKE_TIMEOUT};
use super::parameters::{Parameters, REPLY_TIMEOUT_MAX};
use super::polling::{self, Polling};
use crate::bus::{BusSpec, SampleSink, UnchangedDevices};
use crate::driver::{
    Change, Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest, Reading, Shortfall,
    TransientCause, WriteError, WriteRequest,
};
use crate::link::Link;
use crate::mqtt::parse_json;
use crate::send_permit::SendPermit;
use crate::variable::{BusTags, no_response};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The longest interval between pings. A shorter poll interval applies instead, so that a dead node
/// is noticed as fast as a polled one.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The error classes with which a node refuses a request before it acts. After any other, the
/// hardware may have been changed.
const REFUSALS: [&str; 12] = [
    "ProtocolError",
    "NoSuchModule",
    "NoSuchParameter",
    "NoSuchCommand",
    "ReadOnly",
    "WrongType",
    "RangeError",
    "BadValue",
    "BadJSON",
    "Disabled",
    "IsError",
    "Impossible",
];

/// The cause that users see while a safe target waits for its `go`. A new owner recognizes the
/// state by this text.
const NOT_STARTED: &str =
    "the safe value was sent, but the module has not confirmed its go; set the target again";

/// The SECoP driver for one bus.
pub(crate) struct SecopDriver {
    link: Link,
    equipment_id: Option<String>,
    ping_interval: Duration,
    tags: BusTags,
    /// The positions of the tags whose reading depends on each parameter.
    readers: BTreeMap<String, Vec<usize>>,
    /// The polling of each module. It outlives the connection, because a node sends its old values
    /// to each new one.
    polling: BTreeMap<String, Polling>,
    /// By position, the module of each readable tag without a `max_age`.
    watched: BTreeMap<usize, String>,
    /// The targets that were set to their safe value without a confirmed `go`. They are stale, so
    /// that the owner repeats the write.
    unstarted: BTreeSet<String>,
    connection: Option<Connection>,
}

impl SecopDriver {
    pub(crate) fn new(spec: &BusSpec, link: Link, sink: &dyn SampleSink) -> Self {
        let tags = BusTags::of(spec);
        let mut readers = BTreeMap::<_, Vec<_>>::new();
        for (position, (_, source)) in tags
            .all
            .iter()
            .enumerate()
            .filter(|(_, (tag, _))| tag.access.is_readable())
        {
            let status = source
                .name()
                .strip_suffix(":value")
                .map(|module| format!("{module}:status"));
            status
                .into_iter()
                .chain([source.name().to_owned()])
                .for_each(|parameter| readers.entry(parameter).or_default().push(position));
        }

        let equipment_id = spec
            .devices
            .values()
            .find_map(|device| device.server.equipment_id.clone());
        let ping_interval = spec
            .devices
            .values()
            .map(|device| device.poll)
            .fold(PING_INTERVAL_MAX, Duration::min);

        let mut polling = BTreeMap::<String, Polling>::new();
        let mut watched = BTreeMap::new();
        let mut unstarted = BTreeSet::new();
        for (index, (device_name, device)) in spec.devices.iter().enumerate() {
            for (position, (name, tag)) in tags.positions(index).zip(device.tags.iter()) {
                if sink.was_stale(device_name, name, NOT_STARTED) {
                    unstarted.insert(tags.all[position].1.name().to_owned());
                }
                if tag.access.is_readable()
                    && tag.max_age.or(device.max_age).is_none()
                    && let Some((module, _)) = tags.all[position].1.name().split_once(':')
                {
                    polling.entry(module.to_owned()).or_default().has_stopped |=
                        sink.was_stale(device_name, name, polling::STOPPED);
                    watched.insert(position, module.to_owned());
                }
            }
        }

        Self {
            link,
            equipment_id,
            ping_interval,
            tags,
            readers,
            polling,
            watched,
            unstarted,
            connection: None,
        }
    }

    /// Returns the reading of a tag. A measured value is stale while the node does not poll its
    /// module.
    fn reading(&self, parameters: &Parameters, position: usize) -> Option<Reading> {
        let (tag, source) = &self.tags.all[position];
        let reading = parameters.reading(tag)?;
        if self.unstarted.contains(source.name()) {
            return Some(polling::stale(reading, NOT_STARTED));
        }

        let state = self
            .watched
            .get(&position)
            .and_then(|module| self.polling.get(module));
        let is_stale = state
            .zip(source.name().split_once(':'))
            .is_some_and(|(state, (_, name))| state.is_stale(name));
        Some(if is_stale && parameters.is_measured(source.name()) {
            polling::stale(reading, polling::STOPPED)
        } else {
            reading
        })
    }

    /// Waits for a report or the answer to a ping. Returns the positions of the tags whose readings
    /// may have changed. Cancel safe.
    async fn next_positions(&mut self) -> Result<BTreeSet<usize>, DriverError> {
        let connection = self
            .connection
            .as_mut()
            .ok_or_else(DriverError::not_connected)?;
        let is_answered = connection
            .wait_for_reports(self.ping_interval, self.tags.timeout_max())
            .await?;

        let reported = std::mem::take(&mut connection.reported);
        let updated = std::mem::take(&mut connection.updated);
        let mut positions: BTreeSet<usize> = reported
            .iter()
            .filter_map(|parameter| self.readers.get(parameter))
            .flatten()
            .copied()
            .collect();

        let parameters = &connection.parameters;
        let now = Instant::now();
        let mut changed = BTreeSet::new();
        for (module, name) in updated
            .iter()
            .filter_map(|specifier| specifier.split_once(':'))
        {
            if self
                .polling
                .get_mut(module)
                .is_some_and(|state| state.record_update(parameters, (module, name), now))
            {
                changed.insert(module);
            }
        }

        // The answer to a ping shows that no older update is still on its way.
        for (module, state) in self.polling.iter_mut().filter(|_| is_answered) {
            if state.check(parameters, module, now) {
                changed.insert(module);
            }
        }

        for module in changed {
            let of_module = self
                .watched
                .iter()
                .filter(|(_, name)| *name == module)
                .map(|(position, _)| *position);
            positions.extend(
                of_module
                    .filter(|position| parameters.is_measured(self.tags.all[*position].1.name())),
            );
        }

        Ok(positions)
    }

    /// Sends a `change` or a `do`, and interprets the reply.
    async fn send(
        &mut self,
        device: usize,
        (action, line): (&str, &str),
        specifier: &str,
        permit: &SendPermit,
        report: &(dyn Fn(Change) + Sync),
    ) -> Result<(), WriteError> {
        // Take the connection out, so that an error or a dropped future closes it.
        let mut connection = self.connection.take().ok_or_else(not_connected)?;
        // A change may wait for slow hardware. Pings keep the device's timeout, so that a dead node
        // is noticed early.
        let wait = self.tags.timeouts[device].max(connection.parameters.reply_timeout());

        let on_update = |parameters: &Parameters, updated: &str| {
            for &position in self.readers.get(updated).into_iter().flatten() {
                let (spec, source) = &self.tags.all[position];
                // The updated parameter is fresh, although its polling records that only after the
                // reply.
                let reading = || {
                    if source.name() == updated {
                        parameters.reading(spec)
                    } else {
                        self.reading(parameters, position)
                    }
                };
                if spec.array.is_none()
                    && let Some(reading) = reading()
                {
                    report(self.tags.change(position, reading));
                }
            }
        };

        let outcome = timeout(
            wait,
            connection.write((action, line), specifier, permit, on_update),
        )
        .await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(WriteError::interrupted(no_response(wait), permit)));
        self.connection = outcome
            .as_ref()
            .err()
            .is_none_or(WriteError::keeps_connection)
            .then_some(connection);

        let refusal = |message| DriverError::Refused {
            narrower_may_work: false,
            message,
        };
        let (class, text) = match outcome? {
            Ok(data)
                if action == "do" && parse_json(&data).is_some_and(|report| report[0] == false) =>
            {
                return Err(WriteError::Refused(refusal(format!(
                    "{specifier} returned false"
                ))));
            }
            Ok(_) => return Ok(()),
            Err(error) => error,
        };

        let message = format!("the node refused {specifier} with {class}: {text}");
        Err(match class.as_str() {
            "IsBusy" | "CommandRunning" => WriteError::Refused(DriverError::Transient {
                cause: TransientCause::Busy,
                message,
            }),
            class if REFUSALS.contains(&class) => WriteError::Refused(refusal(message)),
            _ => WriteError::MayHaveReached(refusal(message)),
        })
    }
}

fn not_connected() -> WriteError {
    WriteError::NotSent(DriverError::not_connected().into())
}

impl Driver for SecopDriver {
    type Query = Infallible;
    const RECEIVES_PUSHES: bool = true;
    const HAS_SLOW_WRITES: bool = true;

    fn plan(&self, _: usize, _: &[usize]) -> Vec<ReadRequest<Infallible>> {
        vec![]
    }

    fn extra_timeout(&self) -> Duration {
        // The two replies are those to a target and to its `go`.
        HANDSHAKE_TIMEOUT.max(self.tags.timeout_max()) + 2 * REPLY_TIMEOUT_MAX
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        let mut connection = Connection::open(
            &self.link,
            self.equipment_id.as_deref(),
            self.tags.timeout_max(),
        )
        .await?;

        // Constants and unknown parameters get their reading although the node reports nothing.
        connection.reported.extend(self.readers.keys().cloned());
        self.unstarted
            .retain(|target| connection.parameters.go_command(target).is_some());

        // A module without tags is followed too, because an edit can add some on this connection.
        let parameters = &connection.parameters;
        let mut earlier = std::mem::take(&mut self.polling);
        for module in parameters.modules() {
            let mut state = earlier.remove(module).unwrap_or_default();
            state.record_connection(parameters, module, Instant::now());
            self.polling.insert(module.to_owned(), state);
        }

        self.connection = Some(connection);
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        _: usize,
        request: &ReadRequest<Infallible>,
    ) -> Result<Vec<Reading>, DriverError> {
        match request.query {}
    }

    fn is_settling(&self, device: usize, tag: usize) -> bool {
        let (_, source) = &self.tags.all[self.tags.position(device, tag)];
        self.connection.as_ref().is_some_and(|connection| {
            // The bus has not taken a newer report yet, so its own value may be from before the
            // module stopped.
            connection.parameters.is_settling(source.name())
                || connection.reported.contains(source.name())
        })
    }

    fn shortfall(&self, device: usize, tag: usize) -> Option<Shortfall> {
        let (_, source) = &self.tags.all[self.tags.position(device, tag)];
        let reported = self
            .connection
            .as_ref()?
            .parameters
            .shortfall(source.name());

        // Without its `go`, even a busy module is not on its way to the safe value.
        if reported.is_none() && self.unstarted.contains(source.name()) {
            return Some(Shortfall::Distance(NOT_STARTED.to_owned()));
        }
        reported
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        self.write_and_report(request, permit, &drop::<Change>)
            .await
    }

    async fn write_and_report(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
        report: &(dyn Fn(Change) + Sync),
    ) -> Result<Delivery, WriteError> {
        let (tag, source) = &self.tags.all[self.tags.position(request.device, request.tag)];
        let parameters = &self
            .connection
            .as_ref()
            .ok_or_else(not_connected)?
            .parameters;
        let specifier = source.name().to_owned();
        let (action, line) = parameters.request(tag, request)?;

        let Some(go) = parameters.go_command(&specifier) else {
            return self
                .send(request.device, (action, &line), &specifier, permit, report)
                .await
                .map(|()| Delivery::Confirmed);
        };

        // A step of a ramp gets no mark, because the next step needs a good reading and sends its
        // own `go`.
        let is_safe = tag.is_safe(&request.value);
        let is_stored = matches!(parameters.reading(tag), Some(Reading::Value(value) | Reading::Timestamped(value, _)) if tag.is_safe(&value));
        // The bus may drop this future at any await, so the mark precedes the change.
        let is_first_attempt = is_safe && self.unstarted.insert(specifier.clone());

        // A repeated attempt skips a change that has arrived. Otherwise, two slow targets could
        // interrupt each other forever.
        if (!is_safe || is_first_attempt || !is_stored)
            && let Err(error) = self
                .send(request.device, (action, &line), &specifier, permit, report)
                .await
        {
            if is_first_attempt && !matches!(error, WriteError::MayHaveReached(_)) {
                self.unstarted.remove(&specifier);
            }
            return Err(error);
        }

        match self
            .send(
                request.device,
                ("do", &format!("do {go}\n")),
                &go,
                permit,
                report,
            )
            .await
        {
            Ok(()) => {
                if self.unstarted.remove(&specifier)
                    && let Some(connection) = &mut self.connection
                {
                    connection.reported.insert(specifier);
                }
                Ok(Delivery::Confirmed)
            }
            Err(error @ WriteError::MayHaveReached(_)) => Err(error),
            Err(WriteError::NotSent(NotSentReason::Driver(error))) => {
                Err(WriteError::MayHaveReached(error))
            }
            Err(error) => {
                let message =
                    format!("{specifier} was changed, but the move was not started: {error}");
                let failure = DriverError::Refused {
                    narrower_may_work: false,
                    message,
                };
                let is_final = matches!(error, WriteError::Refused(DriverError::Refused { .. }));
                Err(if is_final {
                    WriteError::Refused(failure)
                } else {
                    WriteError::MayHaveReached(failure)
                })
            }
        }
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let positions = self.next_positions().await?;
        let connection = self
            .connection
            .as_ref()
            .ok_or_else(DriverError::not_connected)?;

        let push = |position: usize| {
            let (device, tag) = self.tags.locate(position);
            Some(Pushed::Reading {
                device,
                tag,
                reading: self.reading(&connection.parameters, position)?,
            })
        };
        Ok(positions.into_iter().filter_map(push).collect())
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        self.connection = old.connection.take();
        self.polling.append(&mut old.polling);
        self.unstarted.append(&mut old.unstarted);

        if let Some(connection) = &mut self.connection {
            // The connection knows all parameters, so the changed devices get their first readings
            // from it.
            let is_changed = |position: &usize| {
                !unchanged
                    .values()
                    .any(|device| *device == self.tags.locate(*position).0)
            };
            let needed = self
                .readers
                .iter()
                .filter(|(_, positions)| positions.iter().any(is_changed));
            connection
                .reported
                .extend(needed.map(|(parameter, _)| parameter.clone()));
        }

        Ok(())
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        if let Some(mut connection) = self.connection.take() {
            connection.shut_down().await;
        }
    }

    fn close(&mut self) {
        self.connection = None;
    }
}
