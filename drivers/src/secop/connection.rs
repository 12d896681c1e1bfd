//! The connection to one SECoP node: the handshake, the lines, and the ping that shows whether the
//! node is alive.

use super::message::{Message, is_identity};
use super::parameters::{Parameters, error_report};
use crate::buffered::BufferedStream;
use crate::driver::{DriverError, WriteError};
use crate::link::Link;
use crate::mqtt::parse_json;
use crate::send_permit::SendPermit;
use crate::variable::no_response;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The longest line. The description of a large node has a few hundred kilobytes, and an array of
/// 200,000 numbers fits as well.
const LINE_BYTES_MAX: usize = 4 << 20;
/// The part of a longer update that is kept. It holds the action and two names of 63 characters.
const UPDATE_START_BYTES: usize = 256;
/// The time for the whole handshake, unless the device's timeout is longer. A node may read its
/// hardware before it answers `activate`.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Connection {
    stream: BufferedStream,
    /// How much of the input is known to have no line end.
    scanned: usize,
    pub parameters: Parameters,
    /// The parameters that the node has reported since the caller last took them.
    pub reported: BTreeSet<String>,
    /// The parameters that were updated after the handshake, since the caller last took them.
    pub updated: BTreeSet<String>,
    /// When the last ping was sent or answered, and whether its answer is still missing.
    ping: (Instant, bool),
}

impl Connection {
    /// Connects, checks the node's identity, and waits for the first value of every parameter.
    pub(super) async fn open(
        link: &Link,
        equipment_id: Option<&str>,
        wait: Duration,
    ) -> Result<Self, DriverError> {
        let stream = BufferedStream::new(link.open().await?);
        let wait = wait.max(HANDSHAKE_TIMEOUT);
        let mut connection = Self {
            stream,
            scanned: 0,
            parameters: Parameters::default(),
            reported: BTreeSet::new(),
            updated: BTreeSet::new(),
            ping: (Instant::now(), false),
        };

        timeout(wait, connection.handshake(equipment_id))
            .await
            .map_err(|_| no_response(wait))??;
        connection.updated.clear();
        Ok(connection)
    }

    /// Closes the connection in order.
    pub(super) async fn shut_down(&mut self) {
        self.stream.shut_down().await;
    }

    async fn handshake(&mut self, equipment_id: Option<&str>) -> Result<(), DriverError> {
        self.stream.output.extend_from_slice(b"*IDN?\n");
        let identity = self.next().await?.action;
        if !is_identity(&identity) {
            return Err(DriverError::permanent(format!(
                "the device identifies itself as {:?}, which is not SECoP; check address",
                format!("{identity:.80}")
            )));
        }

        let description = parse_json(&self.exchange("describe", "describing").await?.data)
            .filter(|json| json["modules"].is_object());
        self.parameters = Parameters::new(
            description
                .ok_or_else(|| DriverError::protocol("the node's description is malformed"))?,
        );

        let found = self.parameters.description["equipment_id"]
            .as_str()
            .unwrap_or_default();
        if equipment_id.is_some_and(|expected| expected != found) {
            return Err(DriverError::permanent(format!(
                "the node has the equipment_id {found:.80}; check address and equipment_id"
            )));
        }

        let pong = self.exchange("ping 1", "pong").await?;
        self.parameters.store_clock(&pong.data);
        self.exchange("activate", "active").await.map(drop)
    }

    async fn exchange(&mut self, request: &str, reply: &str) -> Result<Message, DriverError> {
        self.stream
            .output
            .extend_from_slice(format!("{request}\n").as_bytes());

        loop {
            let message = self.next().await?;
            if message.action == reply {
                return Ok(message);
            }
            if message.action.strip_prefix("error_") == Some(request) {
                let (class, text) = error_report(&message.data);
                return Err(DriverError::unreachable(format!(
                    "the node refused {request} with {class}: {text}"
                )));
            }
        }
    }

    /// Receives the next message, and stores the report in it. Cancel safe.
    async fn next(&mut self) -> Result<Message, DriverError> {
        loop {
            if let Some(end) = self.stream.input[self.scanned..]
                .iter()
                .position(|byte| *byte == b'\n')
            {
                let line = self
                    .stream
                    .input
                    .split_to(std::mem::take(&mut self.scanned) + end + 1);
                let message = Message::parse(&line).ok_or_else(|| {
                    DriverError::protocol("the device does not send text; check address")
                })?;

                if self.parameters.store(&message) {
                    self.reported.insert(message.specifier.clone());
                    self.updated.insert(message.specifier.clone());
                } else if message.action == "pong" {
                    self.ping = (Instant::now(), false);
                }
                return Ok(message);
            }

            if self.stream.input.len() > LINE_BYTES_MAX && self.stream.input.starts_with(b"update ")
            {
                // JSON cannot contain a zero byte, so only this parameter becomes bad.
                self.stream.input.truncate(UPDATE_START_BYTES);
                self.stream.input.extend_from_slice(b"\0");
            }

            self.scanned = self.stream.input.len();
            if self.scanned > LINE_BYTES_MAX {
                return Err(DriverError::protocol(format!(
                    "a line is longer than {} MiB",
                    LINE_BYTES_MAX >> 20
                )));
            }

            self.stream.transfer().await?;
        }
    }

    /// Waits until a parameter is reported, or returns `true` when a ping is answered. Pings the
    /// node every `interval`, and fails if it does not answer within `wait`. Cancel safe.
    pub(super) async fn wait_for_reports(
        &mut self,
        interval: Duration,
        wait: Duration,
    ) -> Result<bool, DriverError> {
        while self.reported.is_empty() {
            let (since, is_awaited) = self.ping;
            if !is_awaited && since.elapsed() >= interval {
                self.stream.output.extend_from_slice(b"ping 1\n");
                self.ping = (Instant::now(), true);
                continue;
            }

            match timeout_at(
                since + if is_awaited { wait } else { interval },
                self.next(),
            )
            .await
            {
                Ok(Ok(message)) if message.action == "pong" => return Ok(true),
                Ok(message) => drop(message?),
                Err(_) if is_awaited => return Err(no_response(wait)),
                Err(_) => {}
            }
        }

        Ok(false)
    }

    /// Sends a `change` or a `do` under its permit. Returns the data of the reply, or the class and
    /// the text of the node's error. `on_update` is called with each parameter that is updated in
    /// the meantime.
    pub(super) async fn write(
        &mut self,
        (action, line): (&str, &str),
        specifier: &str,
        permit: &SendPermit,
        mut on_update: impl FnMut(&Parameters, &str),
    ) -> Result<Result<String, (String, String)>, WriteError> {
        self.stream.send_guarded(line.as_bytes(), permit).await?;

        loop {
            let reply = self.next().await.map_err(WriteError::MayHaveReached)?;
            if reply.action.ends_with("update") {
                on_update(&self.parameters, &reply.specifier);
            }
            if reply.specifier == specifier && ["changed", "done"].contains(&reply.action.as_str())
            {
                return Ok(Ok(reply.data));
            }
            if reply.action.strip_prefix("error_") == Some(action) {
                return Ok(Err(error_report(&reply.data)));
            }
        }
    }
}
