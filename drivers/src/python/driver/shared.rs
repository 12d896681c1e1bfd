//! The Python drivers of one bus. Several devices on one link take turns, one method at a time, and
//! each has its own process.
//!
//! | | one device | several devices |
//! |---|---|---|
//! | `open()` runs | when the bus connects | in the device's handshake |
//! | an error closes | the device and the connection | the device; the connection only with the last open device |
//! | a process exits or hangs | the bus is restarted | the device backs off, and its next handshake starts a new process |
//!
//! A response that may be outstanding passes to the next device with the turn, so that device
//! resynchronizes the link before it reads.

use super::connection::Connection;
use super::{PUSHED_SOURCE, PythonDriver};
use crate::bus::{BusOptions, BusSpec, UnchangedDevices};
use crate::clock::SystemClock;
use crate::driver::{
    Delivery, Driver, DriverError, Pushed, ReadRequest, Reading, Shortfall, WriteError,
    WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use futures::future::select_all;
use labkeeper_model::site::PythonLink;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use tokio::sync::Notify;

/// The driver for all Python devices at one address.
pub struct PythonBus {
    /// Never empty.
    members: Vec<PythonDriver>,
    /// The member that has used the link last. It holds the node's connection.
    current: usize,
    /// The member of the latest event request.
    event_device: usize,
    /// The member whose updates were taken last. The others go first next time.
    pushed_device: usize,
    /// The member whose handshake is running, or was dropped by the bus.
    opening: Option<usize>,
    /// Whether a shared link counts as connected.
    is_linked: bool,
}

impl PythonBus {
    /// Creates the drivers of a bus. No process starts yet.
    pub fn new(
        spec: &BusSpec,
        link: &Link,
        options: &BusOptions,
        timeouts: &Arc<AtomicU32>,
    ) -> Self {
        let is_shared = spec.devices.len() > 1;
        let interrupter = Arc::<Notify>::default();
        let member = |device| {
            let timeouts = Arc::clone(timeouts);
            let interrupter = Arc::clone(&interrupter);
            let connection = Connection::new(link.clone(), is_shared, timeouts, interrupter);
            PythonDriver::new(device, connection, options.clone())
        };
        let members = spec.devices.iter().map(member).collect();

        Self {
            members,
            current: 0,
            event_device: 0,
            pushed_device: 0,
            opening: None,
            is_linked: false,
        }
    }

    fn is_shared(&self) -> bool {
        self.members.len() > 1
    }

    /// Gives the link to a member.
    fn take_turn(&mut self, device: usize) -> &mut PythonDriver {
        self.end_dropped_handshake();
        if device != self.current {
            let previous = &mut self.members[self.current];
            let stream = previous.connection.stream.take();
            let may_be_shifted = previous.process.may_be_shifted();

            let next = &mut self.members[device];
            next.connection.stream = stream;
            if let Some(port) = &mut next.process.port {
                port.may_be_shifted |= may_be_shifted;
                port.discard_input();
            }
            self.current = device;
        }

        &mut self.members[device]
    }

    /// Ends a process that is still busy with a request whose response nobody awaits.
    fn end_dropped_handshake(&mut self) {
        if let Some(device) = self.opening.take() {
            let member = &mut self.members[device];
            member.end_process();
            member.close();
            member.connection.count_timeout();
        }
    }

    /// Confines the failure of a member. Closes the connection with the last open member, because
    /// the adapter itself may have failed.
    fn end_turn(&mut self) {
        if !self.is_shared() {
            return;
        }

        for member in &mut self.members {
            if let Some(fault) = member.take_fault() {
                tracing::warn!(
                    device = member.path,
                    fault,
                    "a driver on a shared link has failed, and will be restarted"
                );
                // Its last query may be unanswered.
                member.connection.count_timeout();
            }
        }

        if self
            .members
            .iter()
            .all(|member| !member.connection.is_open())
        {
            self.close();
        }
    }

    /// Gives the link to a member that must be open.
    fn open_member(&mut self, device: usize) -> Result<&mut PythonDriver, DriverError> {
        let member = self.take_turn(device);
        if member.connection.is_shared && !member.connection.is_open() {
            Err(DriverError::not_connected())
        } else {
            Ok(member)
        }
    }

    /// Passes the turn to the members that `is_ending` selects, and shuts them down.
    async fn shut_down_members(
        &mut self,
        permit: &Arc<SendPermit>,
        is_ending: impl Fn(usize) -> bool + Send,
    ) {
        for device in 0..self.members.len() {
            if is_ending(device) {
                self.take_turn(device).shut_down(permit).await;
            }
        }
    }
}

/// Sets the device of updates. A member knows only itself, as device 0.
fn of_device(index: usize, mut updates: Vec<Pushed>) -> Vec<Pushed> {
    for update in &mut updates {
        match update {
            Pushed::Reading { device, .. }
            | Pushed::Unmonitored { device, .. }
            | Pushed::Retained { device, .. }
            | Pushed::Dropped { device, .. }
            | Pushed::Offline { device, .. }
            | Pushed::Online { device } => *device = index,
            Pushed::Overtaken(change, _) => change.device = index,
            Pushed::Block(block) => block
                .iter_mut()
                .for_each(|(change, _)| change.device = index),
            Pushed::Changes(changes) => changes.iter_mut().for_each(|change| change.device = index),
        }
    }
    updates
}

impl Driver for PythonBus {
    type Query = usize;
    const RECEIVES_PUSHES: bool = true;
    // Processes that poll together take turns after each message, and evict each other's caches.
    const HAS_COSTLY_POLLS: bool = true;
    const SAMPLES_BEFORE_REQUEST_MAX: usize = PythonDriver::SAMPLES_BEFORE_REQUEST_MAX;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<usize>> {
        self.members[device].plan(0, tags)
    }

    fn extra_timeout(&self) -> Duration {
        self.members.iter().map(Driver::extra_timeout).sum()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        if !self.is_shared() {
            return self.members[0].connect().await;
        }

        self.close();
        let member = &mut self.members[self.current];
        if member.python.link == PythonLink::Tcp {
            (member.options.lease_check)().map_err(DriverError::unreachable)?;
            member.connection.stream = Some(member.connection.link.open().await?);
        }

        self.is_linked = true;
        Ok(())
    }

    fn is_connected(&self) -> bool {
        let member = &self.members[self.current];
        if self.is_shared() {
            self.is_linked && member.has_transport()
        } else {
            member.is_connected()
        }
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn handshake(&mut self, device: usize, _: &Arc<SendPermit>) -> Result<(), DriverError> {
        if !self.needs_handshake(device) {
            return Ok(());
        }

        self.take_turn(device);
        self.opening = Some(device);
        let outcome = self.members[device].connect().await;
        self.opening = None;

        self.end_turn();
        outcome
    }

    fn needs_handshake(&self, device: usize) -> bool {
        self.is_shared() && !self.members[device].connection.is_open()
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<usize>,
    ) -> Result<Vec<Reading>, DriverError> {
        let outcome = self.open_member(device)?.read(0, request).await;
        self.end_turn();
        outcome
    }

    fn shortfall(&self, device: usize, tag: usize) -> Option<Shortfall> {
        let member = &self.members[device];
        let (_, spec) = &member.tags[tag];

        // The report belongs to the getter that ran last, and a pushed tag has none.
        if spec.source == PUSHED_SOURCE {
            return None;
        }

        member.process.port.as_ref()?.unfinished_setter.clone()
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let member = self
            .open_member(request.device)
            .map_err(|error| WriteError::NotSent(error.into()))?;
        let outcome = member.write(request, permit).await;
        self.end_turn();
        outcome
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        if !self.is_shared() {
            return self.members[0].next_pushed().await;
        }

        self.end_dropped_handshake();
        let (device, outcome) = {
            let last = self.pushed_device;
            let mut running: Vec<_> = self
                .members
                .iter_mut()
                .enumerate()
                .filter(|(_, member)| member.process.is_running())
                .collect();
            if running.is_empty() {
                return std::future::pending().await;
            }

            // `select_all` prefers the first ready future. Start after the device that was served
            // last, so that a busy device cannot delay the others forever.
            running.sort_by_key(|(device, _)| *device <= last);
            select_all(
                running
                    .into_iter()
                    .map(member_updates)
                    .map(Box::pin)
                    .collect::<Vec<_>>(),
            )
            .await
            .0
        };

        self.pushed_device = device;
        if outcome.is_err() {
            self.end_turn();
        }
        Ok(outcome.map_or_else(
            |error| vec![Pushed::Offline { device, error }],
            |updates| of_device(device, updates),
        ))
    }

    fn has_backlog(&self) -> bool {
        self.members.iter().any(Driver::has_backlog)
    }

    fn discard_updates(&mut self) {
        self.members.iter_mut().for_each(Driver::discard_updates);
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        self.members
            .iter_mut()
            .enumerate()
            .flat_map(|(device, member)| of_device(device, member.take_undelivered()))
            .collect()
    }

    fn take_event_request(&mut self) -> bool {
        let count = self.members.len();
        let last = self.event_device;
        let found = (1..=count)
            .map(|step| (last + step) % count)
            .find(|device| self.members[*device].take_event_request());
        self.event_device = found.unwrap_or(last);
        found.is_some()
    }

    fn event_device(&self) -> usize {
        self.event_device
    }

    async fn handle_event(&mut self) -> Result<(), DriverError> {
        let outcome = self.open_member(self.event_device)?.handle_event().await;
        self.end_turn();
        outcome
    }

    fn interrupter(&self) -> Option<Arc<Notify>> {
        Some(Arc::clone(&self.members[0].connection.interrupter))
    }

    fn take_fault(&mut self) -> Option<String> {
        self.members.iter_mut().find_map(Driver::take_fault)
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        let permit = Arc::new(self.members[0].options.lease_permit(Arc::new(SystemClock)));
        old.shut_down_members(&permit, |device| !unchanged.contains_key(&device))
            .await;

        let Some((&first_old, &first)) = unchanged.first_key_value() else {
            return Ok(());
        };
        let timeouts = old.take_turn(first_old).connection.timeouts();
        self.members[0].connection.set_timeouts(timeouts);
        self.current = first;
        self.is_linked = old.is_connected();

        for (&from, &to) in unchanged {
            let kept = &mut self.members[to];
            let unused = &mut old.members[from];
            std::mem::swap(kept, unused);
            // These parts belong to the bus.
            kept.connection.join_bus_of(&unused.connection);
            kept.options = unused.options.clone();
            kept.permissions.options = unused.options.clone();
        }

        Ok(())
    }

    async fn shut_down(&mut self, permit: &Arc<SendPermit>) {
        self.shut_down_members(permit, |_| true).await;
        if let Some(stream) = &mut self.members[self.current].connection.stream {
            crate::socket::shut_down(stream).await;
        }
    }

    fn close(&mut self) {
        self.is_linked = false;
        for member in &mut self.members {
            member.connection.close_link();
        }
    }
}

async fn member_updates(
    (device, member): (usize, &mut PythonDriver),
) -> (usize, Result<Vec<Pushed>, DriverError>) {
    (device, member.next_pushed().await)
}
