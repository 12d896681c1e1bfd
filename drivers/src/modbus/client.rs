//! Wraps one `tokio-modbus` connection. Performs one request at a time, and keeps the pauses that
//! the devices need.
//!
//! The wrapper works around these properties of the crate:
//! - After an abandoned request, the late response would be matched to the next request. The
//!   connection is therefore dropped after every timeout, transport error and protocol error. Only
//!   a valid response, including an exception, keeps it open. A serial line outlives connections,
//!   so on one the client waits for the late response to pass, and discards unsolicited data before
//!   each request.
//! - In debug builds, its typed calls (`read_coils`, ...) assert that a response has the requested
//!   length, so a faulty device could cause a panic. The client uses the untyped call and checks
//!   the response itself.
//! - It waits for as many bytes as a header announces, and decides by itself when to send.
//!   [`Transport`] closes the connection at an invalid header, and holds a write back until its
//!   permit check passes.
//! - It reports a closed connection with the thread's last OS error, which is unrelated.
//!   [`classify_error`] produces the correct error.
//!
//! This module does not depend on tags, schedules or values.

use super::echo::{Echo, EchoFilter, response_equals_request};
use super::transport::{SharedExchange, SharedSocket, Transport};
use super::{Exception, Framing, LinkOptions, RawData, Span};
use crate::driver::{DriverError, surplus_wait};
use crate::link::Link;
use crate::send_permit::SendPermit;
use labkeeper_model::BadReason;
use labkeeper_model::site::Table;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_modbus::client::{Client as _, Context, rtu, tcp};
use tokio_modbus::slave::{Slave, SlaveContext};
use tokio_modbus::{Error, ExceptionCode, ProtocolError, Request, Response};

/// The length of the shortest RTU response, which is an exception. Some adapters add a stray byte
/// to each frame.
const RESPONSE_BYTES_MIN: usize = 5;

/// The unit that a request is addressed to, and the request's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnitTarget {
    /// The Modbus unit identifier.
    pub unit_id: u8,
    /// The longest time from submitting the request to receiving the complete response.
    pub timeout: Duration,
}

/// Describes a request. It is called only when an error message is needed.
pub(super) type DescribeRequest<'w> = &'w (dyn Fn() -> String + Sync);

/// The outcome of a request that leaves the connection open.
pub(super) enum Reply {
    /// The device sent a normal response. The caller must check that it matches the request.
    Response(Response),
    /// The device sent an exception response.
    Exception(Exception),
    /// The guard refused the write, so nothing was sent.
    NotSent,
}

impl Reply {
    fn received(result: Result<Response, ExceptionCode>) -> Self {
        match result {
            Ok(response) => Self::Response(response),
            Err(code) => Self::Exception(Exception::from_code(code.into())),
        }
    }
}

/// A Modbus client for one address.
pub struct ModbusClient {
    link: Link,
    options: LinkOptions,
    connection: Option<Connection>,
    /// No request is sent before this time.
    quiet_until: Instant,
    /// The echo state that the next connection starts with. It is known only if this client closed
    /// the last connection itself after a failed request. In any other case, the adapter may have
    /// been replaced.
    echo: Echo,
    /// The units that may still respond to a read that has failed, each with its span. `None`
    /// stands for several different spans.
    unanswered: BTreeMap<u8, Option<Span>>,
}

struct Connection {
    context: Context,
    exchange: SharedExchange,
    socket: SharedSocket,
}

impl ModbusClient {
    /// Creates a disconnected client.
    pub fn new(link: Link, options: impl Into<LinkOptions>) -> Self {
        Self {
            link,
            options: options.into(),
            connection: None,
            quiet_until: Instant::now(),
            echo: Echo::Unknown,
            unanswered: BTreeMap::new(),
        }
    }

    /// Opens the connection, after closing any previous one.
    pub async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();

        let exchange = SharedExchange::new(std::mem::take(&mut self.echo));
        let socket = SharedSocket::new(self.link.open().await?);
        let transport = Transport::new(socket.clone(), exchange.clone(), self.options.framing);
        let context = match self.options.framing {
            Framing::Tcp => tcp::attach(transport),
            Framing::Rtu => rtu::attach(transport),
        };

        self.connection = Some(Connection {
            context,
            exchange,
            socket,
        });
        self.pause_for(self.options.after_connect);
        Ok(())
    }

    /// Returns whether there is a usable connection.
    pub const fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Returns whether the peer has closed the connection. Does not block.
    pub fn is_closed_by_peer(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.socket.is_closed_or_readable())
    }

    /// Takes over the connection of another client with the same address and framing.
    pub(super) fn inherit(&mut self, old: &mut Self) {
        self.connection = old.connection.take();
        self.quiet_until = old.quiet_until;
        self.echo = std::mem::take(&mut old.echo);
        self.unanswered = std::mem::take(&mut old.unanswered);
    }

    /// Closes the connection in order.
    pub(super) async fn shut_down(&mut self) {
        if let Some(mut connection) = self.connection.take() {
            crate::socket::shut_down(&mut connection.socket).await;
        }
    }

    /// Drops the connection, and discards any data that has not reached the device yet.
    pub fn close(&mut self) {
        self.connection = None;
    }

    /// Reads a span of bits or registers. The result has exactly the length of the span.
    ///
    /// # Errors
    /// Returns a [`DriverError`] if the device refuses the request or sends no valid response.
    pub async fn read(&mut self, target: UnitTarget, span: Span) -> Result<RawData, DriverError> {
        let data = self.read_once(target, span).await?;
        let Some(earlier) = self.unanswered.remove(&target.unit_id) else {
            return Ok(data);
        };

        // The response may belong to an earlier read, however long ago that was. The right one then
        // follows, and must be discarded.
        self.pause_for(target.timeout);
        if earlier == Some(span) {
            Ok(data)
        } else {
            self.read_once(target, span).await
        }
    }

    /// Like [`Self::read`], for a unit that may still respond to unknown requests, such as those of
    /// a previous owner. The first response is discarded. The second one counts if no further one
    /// follows it.
    pub(super) async fn read_in_step(
        &mut self,
        target: UnitTarget,
        span: Span,
    ) -> Result<RawData, DriverError> {
        self.read(target, span).await?;
        sleep_until(self.quiet_until).await;

        let sent_at = Instant::now();
        let data = self.read_once(target, span).await?;

        let wait = surplus_wait(sent_at.elapsed() + self.options.pause, target.timeout);
        sleep(wait).await;
        let surplus_len = self
            .connection
            .as_ref()
            .map_or(0, |connection| connection.socket.discard());
        if surplus_len >= RESPONSE_BYTES_MIN {
            return Err(self.reject_response(&|| {
                format!(
                    "read {} of unit {} after a late response",
                    span.first, target.unit_id
                )
            }));
        }
        Ok(data)
    }

    async fn read_once(&mut self, target: UnitTarget, span: Span) -> Result<RawData, DriverError> {
        let result = self.request_span(target, span).await;

        let lacks_numbers = self.options.framing == Framing::Rtu || self.options.loose_transaction;
        let may_still_respond = result
            .as_ref()
            .is_err_and(|error| matches!(error.reason(), BadReason::Timeout | BadReason::Protocol));
        if lacks_numbers && may_still_respond {
            let unanswered = self.unanswered.entry(target.unit_id).or_insert(Some(span));
            if *unanswered != Some(span) {
                *unanswered = None;
            }
        }

        result
    }

    async fn request_span(
        &mut self,
        target: UnitTarget,
        span: Span,
    ) -> Result<RawData, DriverError> {
        let address = span.first.address;
        let count = span.count;
        let describe_request = || {
            format!(
                "read {} of unit {}, count {count}",
                span.first, target.unit_id
            )
        };
        let request = match span.first.table {
            Table::Coil => Request::ReadCoils(address, count),
            Table::Discrete => Request::ReadDiscreteInputs(address, count),
            Table::Input => Request::ReadInputRegisters(address, count),
            Table::Holding => Request::ReadHoldingRegisters(address, count),
        };

        let reply = self.call(target, request, None, &describe_request).await?;

        let count = usize::from(count);
        match (span.first.table, reply) {
            (_, Reply::Exception(exception)) => Err(exception.into_error(&describe_request())),
            // Bits arrive in whole bytes. The padding after the requested bits has no meaning.
            (Table::Coil, Reply::Response(Response::ReadCoils(mut bits)))
            | (Table::Discrete, Reply::Response(Response::ReadDiscreteInputs(mut bits)))
                if bits.len() == count.next_multiple_of(8) =>
            {
                bits.truncate(count);
                Ok(RawData::Bits(bits))
            }
            (Table::Input, Reply::Response(Response::ReadInputRegisters(words)))
            | (Table::Holding, Reply::Response(Response::ReadHoldingRegisters(words)))
                if words.len() == count =>
            {
                Ok(RawData::Words(words))
            }
            _ => Err(self.reject_response(&describe_request)),
        }
    }

    /// Returns whether the echo of a request with this function could be mistaken for its
    /// confirmation. A preceding read shows whether the line echoes, and so removes the ambiguity.
    pub(super) fn may_mistake_echo(&self, function: u8) -> bool {
        let is_unknown = |connection: &Connection| {
            connection.exchange.filter(|filter| filter.echo()) == Echo::Unknown
        };
        self.options.framing == Framing::Rtu
            && response_equals_request(function)
            && self.connection.as_ref().is_some_and(is_unknown)
    }

    /// Returns when the next request may be sent.
    pub(super) fn quiet_until(&self) -> std::time::Instant {
        self.quiet_until.into_std()
    }

    /// Delays the next request until at least `time` from now.
    pub(super) fn pause_for(&mut self, time: Duration) {
        self.quiet_until = self.quiet_until.max(Instant::now() + time);
    }

    /// Performs one request. `permit` is given for writes. Every error closes the connection.
    pub(super) async fn call(
        &mut self,
        target: UnitTarget,
        request: Request<'_>,
        permit: Option<&Arc<SendPermit>>,
        describe_request: DescribeRequest<'_>,
    ) -> Result<Reply, DriverError> {
        // The connection is put back only at the end. An error or a dropped future therefore closes
        // it.
        let Some(mut connection) = self.connection.take() else {
            return Err(DriverError::unreachable(format!(
                "{}: not connected to {}",
                describe_request(),
                self.link.peer()
            )));
        };

        if self.quiet_until > Instant::now() {
            sleep_until(self.quiet_until).await;
        }
        // Without transaction numbers, bytes that have already arrived would pass for the response.
        if self.options.framing == Framing::Rtu || self.options.loose_transaction {
            connection.socket.discard();
        }

        let sent_at = Instant::now();
        let round_trip = connection.round_trip(target.unit_id, request, permit);
        let outcome = timeout(target.timeout, round_trip).await;

        let result = match outcome {
            Ok(None) => Ok(Reply::NotSent),
            Ok(Some(Ok(response))) => {
                connection.exchange.filter(EchoFilter::handle_response);
                Ok(Reply::received(response))
            }
            Ok(Some(Err(Error::Protocol(ProtocolError::HeaderMismatch { result, .. })))) => {
                connection.exchange.filter(EchoFilter::handle_response);
                self.tolerate_header_mismatch(&connection.exchange, describe_request)
                    .map(|()| Reply::received(result.map_err(|refusal| refusal.exception)))
            }
            Ok(Some(Err(error))) => Err(classify_error(
                &describe_request(),
                self.link.peer(),
                &error,
            )),
            Err(_) => {
                connection.exchange.filter(EchoFilter::handle_timeout);
                Err(self.timeout_error(
                    connection.exchange.received_len(),
                    target.timeout,
                    describe_request,
                ))
            }
        };
        self.pause_for(self.options.pause);

        if let Err(error) = &result {
            if error.reason() != BadReason::CommFailure {
                self.echo = connection.exchange.filter(|filter| filter.echo());
            }
            if self.options.framing == Framing::Rtu || error.reason() == BadReason::Timeout {
                self.quiet_until = self.quiet_until.max(sent_at + self.options.after_timeout);
            }
        }
        let reply = result?;

        connection.exchange.reset(None);
        self.connection = Some(connection);
        Ok(reply)
    }

    /// Closes the connection after a response that does not match its request, and returns the
    /// error.
    pub(super) fn reject_response(&mut self, describe_request: DescribeRequest<'_>) -> DriverError {
        self.close();
        // The correct response may still arrive.
        self.pause_for(self.options.after_timeout);
        DriverError::protocol(format!(
            "{}: the response from {} does not match the request",
            describe_request(),
            self.link.peer()
        ))
    }

    /// Accepts a response whose transaction number or unit differs from the request's, if
    /// `modbus.loose` allows that.
    fn tolerate_header_mismatch(
        &self,
        exchange: &SharedExchange,
        describe_request: DescribeRequest<'_>,
    ) -> Result<(), DriverError> {
        // An RTU frame has no transaction number, so only the unit can differ.
        let (transaction, unit) = exchange
            .headers()
            .map_or((false, true), |(sent, received)| {
                (
                    sent.transaction != received.transaction,
                    sent.unit != received.unit,
                )
            });

        let (mismatch, loose_values) = match (transaction, unit) {
            (true, false) if self.options.loose_transaction => return Ok(()),
            (false, true) if self.options.loose_unit => return Ok(()),
            (true, true) if self.options.loose_transaction && self.options.loose_unit => {
                return Ok(());
            }
            (true, false) => ("transaction number", r#""transaction""#),
            (false, true) => ("unit", r#""unit""#),
            _ => ("transaction number and unit", r#""transaction", "unit""#),
        };

        let request_text = describe_request();
        let peer = self.link.peer();
        Err(DriverError::protocol(format!(
            "{request_text}: {peer} responded with a different {mismatch}; if it always does, set modbus.loose = [{loose_values}]"
        )))
    }

    fn timeout_error(
        &self,
        received_len: usize,
        timeout: Duration,
        describe_request: DescribeRequest<'_>,
    ) -> DriverError {
        let request_text = describe_request();
        let peer = self.link.peer();

        if received_len > 0 && self.options.framing == Framing::Rtu {
            let remedy = "check baud rate, parity and wiring, and that the timeout is long enough";
            return DriverError::protocol(format!(
                "{request_text}: {peer} sent an incomplete frame or a wrong checksum; {remedy}"
            ));
        }
        DriverError::timeout(format!(
            "{request_text}: no response from {peer} within {timeout:?}"
        ))
    }
}

impl Connection {
    /// Sends a request and waits for its response. Returns `None` if the guard refused it.
    async fn round_trip(
        &mut self,
        unit: u8,
        request: Request<'_>,
        permit: Option<&Arc<SendPermit>>,
    ) -> Option<tokio_modbus::Result<Response>> {
        self.context.set_slave(Slave(unit));
        self.exchange.reset(permit.cloned());

        let mut call = pin!(self.context.call(request));
        let response = poll_fn(|cx| {
            let polled = call.as_mut().poll(cx);
            // If the guard refused the write, `tokio-modbus` still assumes that the frame was sent,
            // and would wait for a response that cannot arrive.
            if permit.is_some_and(|permit| permit.refusal().is_some()) {
                Poll::Ready(None)
            } else {
                polled.map(Some)
            }
        });
        response.await
    }
}

/// Converts an error of `tokio-modbus` to a driver error.
fn classify_error(request_text: &str, address: &str, error: &Error) -> DriverError {
    match error {
        Error::Protocol(error) => DriverError::protocol(format!(
            "{request_text}: invalid response from {address}: {error}"
        )),
        // The decoder uses these kinds for a bad value, an invalid size and a truncated frame. OS
        // errors can have the same kinds, but they also have an error number.
        Error::Transport(error) => match error.kind() {
            io::ErrorKind::InvalidData
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::UnexpectedEof
                if error.raw_os_error().is_none() =>
            {
                DriverError::protocol(format!(
                    "{request_text}: invalid response from {address}: {error}"
                ))
            }
            _ => connection_lost(request_text, address, error),
        },
    }
}

/// Creates the error for a lost connection. `tokio-modbus` reports a graceful close with the
/// thread's last OS error, which is arbitrary.
fn connection_lost(request_text: &str, address: &str, error: &io::Error) -> DriverError {
    let reset = matches!(
        error.kind(),
        io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::ConnectionAborted
    );
    let verb = if reset { "reset" } else { "closed" };
    DriverError::unreachable(format!("{request_text}: {address} {verb} the connection"))
}
