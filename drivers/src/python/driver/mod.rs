//! Implements the driver interface for a Python class. A connection lasts from the class's `open()`
//! to its `close()`. The process lasts as long as the bus task.
//!
//! | event | consequence |
//! |---|---|
//! | an expected error | a bad sample; after three in a row, a new `open()` |
//! | a timeout, or any error of the node's link | a new `open()` immediately; `read.rs` then discards late responses |
//! | the process exits or hangs | a fault: the bus task ends, and its supervisor restarts both |
//! | a remote driver host stops responding | a lost connection, because the cause may be the network |
//!
//! | file | job | state |
//! |---|---|---|
//! | `start.rs` | starts the process | |
//! | `process.rs` | keeps the process until it ends | `DriverProcess` |
//! | `connection.rs` | opens and closes the device | `Connection` |
//! | `request.rs` | exchanges one request with the process | |
//! | `read.rs`, `getters.rs` | calls getters | `Getters` |
//! | `write.rs`, `action.rs` | calls setters and actions | `LatestAction` |
//! | `events.rs` | runs the work that the process asks for | `Events` |
//! | `updates.rs` | passes pushed samples to the bus | `Updates` |
//! | `shared.rs` | lets the drivers of one bus take turns | `PythonBus` |

mod action;
mod connection;
mod events;
mod getters;
mod process;
mod read;
mod request;
mod shared;
mod start;
mod updates;
mod write;

pub use shared::PythonBus;

use super::call::GRACE;
use super::permission::Permissions;
use super::pushes::BATCH_SAMPLES;
use crate::bus::BusOptions;
use crate::driver::{
    Delivery, Driver, DriverError, Pushed, ReadRequest, Reading, WriteError, WriteRequest,
};
use crate::send_permit::SendPermit;
use action::LatestAction;
use connection::Connection;
use events::Events;
use getters::Getters;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, PythonOptions, Source, TagSpec};
use process::DriverProcess;
use start::{LAUNCH_MAX, START_MAX};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use updates::Updates;

/// The timeout for `close()` and the steps of a start, which can take as long as `open()`.
const OPEN_MAX: Duration = PythonOptions::OPEN_MAX;
/// The number of consecutive errors that closes the connection. The same number makes a device
/// offline.
const ERRORS_MAX: usize = 3;
const PUSHED_SOURCE: Source = Source::Method { is_pushed: true };

/// The driver for one device, which owns the device's process.
struct PythonDriver {
    path: String,
    device: DeviceSpec,
    python: PythonOptions,
    tags: Vec<(Name, TagSpec)>,
    options: BusOptions,
    permissions: Permissions,
    process: DriverProcess,
    connection: Connection,
    getters: Getters,
    action: LatestAction,
    events: Events,
    updates: Updates,
}

impl PythonDriver {
    /// Creates the driver. The process starts at the first connect.
    fn new(
        (name, device): (&Name, &DeviceSpec),
        connection: Connection,
        options: BusOptions,
    ) -> Self {
        let permissions = Permissions {
            name: name.clone(),
            device: device.clone(),
            options: options.clone(),
            making_safe: None,
            refuses_sends: false,
            action_began: None,
            last_writes: BTreeMap::new(),
            runs_setter: false,
        };
        let path = format!("{}/{name}", device.segment);
        let mut device = device.clone();
        let python = device.python.take().unwrap_or_default();
        let tags = std::mem::take(&mut device.tags).into_iter().collect();

        Self {
            path,
            device,
            python,
            tags,
            options,
            permissions,
            process: DriverProcess::default(),
            connection,
            getters: Getters::default(),
            action: LatestAction::new(),
            events: Events::default(),
            updates: Updates::default(),
        }
    }

    /// Returns an error message if `name` is not among the `available` members of the class.
    fn missing_member(
        &self,
        name: &Name,
        member_kind: &str,
        available: &[String],
    ) -> Option<String> {
        let message = || {
            format!(
                "{} has no {member_kind} {name}; generate its tags with `labkeeper driver tags`",
                self.python.class
            )
        };
        available
            .iter()
            .all(|member| member != name.as_str())
            .then(message)
    }
}

impl Driver for PythonDriver {
    type Query = usize;
    const RECEIVES_PUSHES: bool = true;
    const SAMPLES_BEFORE_REQUEST_MAX: usize = BATCH_SAMPLES;

    fn plan(&self, _: usize, tags: &[usize]) -> Vec<ReadRequest<usize>> {
        tags.iter()
            .filter(|tag| self.tags[**tag].1.source != PUSHED_SOURCE)
            .map(|tag| ReadRequest {
                query: *tag,
                tags: vec![*tag],
            })
            .collect()
    }

    /// Allows for one wait for a turn, starting the process, fetching its description, `open()`,
    /// and one request with its repetition or the longest action. A read may also resynchronize
    /// twice, which takes four timeouts and another start each time.
    fn extra_timeout(&self) -> Duration {
        let longest_action = self
            .tags
            .iter()
            .filter_map(|(_, tag)| tag.action.as_ref()?.timeout)
            .max()
            .unwrap_or_default();
        let open = self.python.open_timeout.unwrap_or_default();
        let start = START_MAX + 2 * OPEN_MAX + open + 5 * GRACE;
        LAUNCH_MAX + 3 * start + 8 * self.device.timeout + longest_action
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.reopen().await
    }

    fn is_connected(&self) -> bool {
        self.connection.is_open() && self.has_transport()
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        _: usize,
        request: &ReadRequest<usize>,
    ) -> Result<Vec<Reading>, DriverError> {
        self.read_tag(request.query)
            .await
            .map(|reading| vec![reading])
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        self.write_tag(request, permit).await
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        self.wait_for_updates().await
    }

    fn has_backlog(&self) -> bool {
        self.process
            .port
            .as_ref()
            .is_some_and(|port| !port.pushed.is_empty())
    }

    fn discard_updates(&mut self) {
        self.end_process();
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        self.updates.take_undelivered()
    }

    fn take_event_request(&mut self) -> bool {
        let port = self.process.port.as_mut();
        port.is_some_and(|port| self.events.take_request(port))
    }

    async fn handle_event(&mut self) -> Result<(), DriverError> {
        self.run_requested_work().await
    }

    fn take_fault(&mut self) -> Option<String> {
        self.process.take_fault()
    }

    async fn shut_down(&mut self, permit: &Arc<SendPermit>) {
        self.close_in_order(permit).await;
    }

    fn close(&mut self) {
        self.connection.close_device();
    }
}
