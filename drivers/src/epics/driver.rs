//! The EPICS driver, for the devices of one segment at one address.

use super::circuit::{Channel, Circuit, Response};
use super::locate::LOCATE_TIME_MAX;
use super::value;
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{
    Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest, Reading, WriteError,
    WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::undelivered::Undelivered;
use crate::variable::{self, BusTags, no_response};
use labkeeper_epics::ca::dbr::{Form, Native};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The EPICS driver for one bus. Each tag has its own channel, at the tag's position in `tags`.
pub struct EpicsDriver {
    link: Link,
    site: u32,
    tags: BusTags,
    circuit: Option<Circuit>,
    undelivered: Undelivered<usize>,
}

impl EpicsDriver {
    /// Creates a disconnected driver. `site` identifies this site to its own servers.
    pub fn new(spec: &BusSpec, link: Link, site: u32) -> Self {
        let tags = BusTags::of(spec);
        Self {
            link,
            site,
            tags,
            circuit: None,
            undelivered: Undelivered::default(),
        }
    }

    fn channels(&self) -> Vec<Channel> {
        self.tags
            .all
            .iter()
            .map(|(_, source)| Channel::new(source.name().to_owned(), source.monitor))
            .collect()
    }
}

impl Driver for EpicsDriver {
    type Query = ();
    const RECEIVES_PUSHES: bool = true;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        self.tags.batches(device, tags)
    }

    fn extra_timeout(&self) -> Duration {
        LOCATE_TIME_MAX + 2 * self.tags.timeout_max()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        let mut circuit = Circuit::open(
            &self.link,
            self.site,
            self.channels(),
            self.tags.timeout_max(),
        )
        .await?;

        circuit.undelivered = self.undelivered.clone();
        self.circuit = Some(circuit);
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.circuit.is_some()
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<()>,
    ) -> Result<Vec<Reading>, DriverError> {
        // Take the connection out, so that an error or a dropped future closes it.
        let mut circuit = self.circuit.take().ok_or_else(DriverError::not_connected)?;
        let positions: Vec<usize> = request
            .tags
            .iter()
            .map(|tag| self.tags.position(device, *tag))
            .collect();

        let responses = circuit
            .read_of_device(
                &positions,
                self.tags.positions(device),
                Form::Time,
                self.tags.timeouts[device],
            )
            .await?;

        let mut readings = Vec::with_capacity(positions.len());
        for (position, response) in positions.into_iter().zip(responses) {
            let count = circuit.channels[position].count();
            readings.push(
                variable::convert(&self.tags.all[position].0, move |tag| {
                    value::reading(tag, count, &response)
                })
                .await,
            );
        }

        self.circuit = Some(circuit);
        Ok(readings)
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let position = self.tags.position(request.device, request.tag);
        let refused = |message| {
            WriteError::Refused(DriverError::Refused {
                narrower_may_work: false,
                message,
            })
        };

        let not_connected = || WriteError::NotSent(DriverError::not_connected().into());
        let channel = &self.circuit.as_ref().ok_or_else(not_connected)?.channels[position];
        let connected = channel
            .connected
            .ok_or_else(|| WriteError::NotSent(NotSentReason::Unencodable(channel.missing())))?;
        if !channel.is_writable() {
            return Err(refused(format!(
                "the server's access rules deny writing {}; allow the user labkeeper",
                channel.name
            )));
        }

        let elements = value::elements(&self.tags.all[position].0, &request.value, connected)?;
        let mut circuit = self.circuit.take().ok_or_else(not_connected)?;
        let wait = self.tags.timeouts[request.device];

        // An IOC stores any code in an enum. A safe value is never delayed or refused for that.
        let code = elements
            .first_chunk::<2>()
            .filter(|_| connected.native == Native::Enum)
            .map(|bytes| u16::from_be_bytes(*bytes));
        // A binary record has the states 0 and 1 even without names.
        if let Some(code @ 2..) =
            code.filter(|_| !self.tags.all[position].0.is_safe(request.target()))
        {
            let properties = circuit
                .read(&[position], Form::Control, wait)
                .await
                .map_err(|error| WriteError::NotSent(error.into()))?;
            if value::state_count(&properties[0]).is_some_and(|count| usize::from(code) >= count) {
                self.circuit = Some(circuit);
                return Err(variable::unencodable(
                    &self.tags.all[position].0,
                    &format!("the server defines no state {code}; use one of its states"),
                ));
            }
        }

        let outcome = timeout(wait, circuit.write(connected, &elements, permit)).await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(WriteError::interrupted(no_response(wait), permit)));
        self.circuit = outcome
            .as_ref()
            .err()
            .is_none_or(WriteError::keeps_connection)
            .then_some(circuit);

        let tag = &self.tags.all[position].0;
        let response = outcome?;
        // The alarm may be from before the put, so a readback decides if there is one.
        let is_read_back =
            tag.action.is_none() && (tag.access.is_readable() || tag.verify.is_some());
        let Some(status) = value::put_failure(&response).filter(|_| !is_read_back) else {
            return Ok(Delivery::Confirmed);
        };

        let message = format!("{} has the alarm status {status} after the put", tag.source);
        Err(WriteError::MayHaveReached(DriverError::Refused {
            narrower_may_work: false,
            message,
        }))
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let circuit = self
            .circuit
            .as_mut()
            .ok_or_else(DriverError::not_connected)?;
        circuit.wait_for_events().await?;

        let change = |(position, response): (usize, Response)| {
            self.tags.change(
                position,
                value::reading(
                    &self.tags.all[position].0,
                    circuit.channels[position].count(),
                    &response,
                ),
            )
        };

        let mut updates = self
            .tags
            .dropped(std::mem::take(&mut circuit.dropped_events));
        updates.push(Pushed::Changes(
            circuit.events.drain(..).map(change).collect(),
        ));
        if std::mem::take(&mut circuit.have_refusals_changed) {
            updates.extend(self.tags.unmonitored(&circuit.refused_monitors));
        }

        Ok(updates)
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        self.tags.dropped(self.undelivered.take())
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        let Some(mut circuit) = old.circuit.take() else {
            return Ok(());
        };

        circuit.replace_channels(
            self.channels(),
            &self.tags.kept_positions(&old.tags, unchanged),
        );
        circuit.undelivered = self.undelivered.clone();
        circuit.create_channels(self.tags.timeout_max()).await?;

        self.circuit = Some(circuit);
        Ok(())
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        if let Some(mut circuit) = self.circuit.take() {
            circuit.shut_down().await;
        }
    }

    fn close(&mut self) {
        self.circuit = None;
    }
}
