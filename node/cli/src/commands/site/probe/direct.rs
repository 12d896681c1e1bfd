//! The probe's own connection to a device. It is opened on demand, and sends at most ten requests
//! per second.

use super::{ProbeArgs, ProbeRequest, ProbeResponse, no_response_error};
use crate::error::CliError;
use crate::output::note;
use labkeeper_drivers::DriverError;
use labkeeper_drivers::line::{LineConnection, LineFraming};
use labkeeper_drivers::modbus::{Framing, ModbusClient, RawData, Span, UnitTarget};
use labkeeper_model::BadReason;
use labkeeper_model::site::DriverKind;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The request rate that any unknown device is assumed to tolerate.
const REQUESTS_PER_S_MAX: usize = 10;
/// The pause that spreads those requests evenly.
pub(super) const PAUSE_DEFAULT: Duration = Duration::from_millis(100);
/// The longest pause between two requests. It is three times the 350 ms that the slowest inverters
/// need.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest pause after connecting. Some devices ignore requests for one or two seconds after
/// they accept a connection.
pub(super) const AFTER_CONNECT_MAX: Duration = Duration::from_secs(3);

/// A direct connection to one device.
pub(super) struct DirectConnection<'a> {
    args: &'a ProbeArgs,
    modbus: Option<ModbusClient>,
    line_connection: Option<LineConnection>,
    /// The end times of the most recent requests.
    request_ends: VecDeque<Instant>,
    /// The pause before each request.
    pub(super) pause: Duration,
    /// The pause after connecting.
    pub(super) after_connect: Duration,
}

impl<'a> DirectConnection<'a> {
    pub(super) const fn new(args: &'a ProbeArgs) -> Self {
        Self {
            args,
            modbus: None,
            line_connection: None,
            request_ends: VecDeque::new(),
            pause: PAUSE_DEFAULT,
            after_connect: Duration::ZERO,
        }
    }

    /// Checks whether the device has closed the connection.
    pub(super) fn is_closed_by_device(&self) -> bool {
        self.modbus
            .as_ref()
            .is_some_and(ModbusClient::is_closed_by_peer)
            || self
                .line_connection
                .as_ref()
                .is_some_and(LineConnection::is_closed_by_peer)
    }

    /// Sends a request. If a Modbus request times out, retries it once with longer pauses. A
    /// line-protocol request is never repeated, because its effect is unknown.
    pub(super) async fn send_with_retry(
        &mut self,
        request: ProbeRequest<'_>,
    ) -> Result<ProbeResponse, CliError> {
        let mut response = self.send(request).await;
        if let (Err(error), ProbeRequest::Registers(_)) = (&response, request)
            && error.reason() == BadReason::Timeout
            && self.pause < PAUSE_MAX
        {
            note(format!(
                "{error}; retrying with long pauses, which some devices need (--limits detects them)"
            ));
            self.pause = PAUSE_MAX;
            self.after_connect = AFTER_CONNECT_MAX;
            response = self.send(request).await;
        }

        response.map_err(|error| no_response_error(&error))
    }

    /// Sends one request. An error closes the connection.
    pub(super) async fn send(
        &mut self,
        request: ProbeRequest<'_>,
    ) -> Result<ProbeResponse, DriverError> {
        let oldest = if self.request_ends.len() < REQUESTS_PER_S_MAX {
            None
        } else {
            self.request_ends.pop_front()
        };
        let earliest = oldest
            .map(|at| at + Duration::from_secs(1))
            .max(self.request_ends.back().map(|at| *at + self.pause));
        if let Some(earliest) = earliest.filter(|at| *at > Instant::now()) {
            sleep_until(earliest).await;
        }

        let response = match request {
            ProbeRequest::Registers(span) => self.read(span).await,
            ProbeRequest::Line(line) => self.query_line(line).await.map(|reply| Ok(vec![reply])),
        };
        self.request_ends.push_back(Instant::now());
        response
    }

    async fn read(&mut self, span: Span) -> Result<ProbeResponse, DriverError> {
        let mut client = match self.modbus.take() {
            Some(client) => client,
            None => {
                let framing = if self.args.address.driver == DriverKind::ModbusRtu {
                    Framing::Rtu
                } else {
                    Framing::Tcp
                };
                let mut client = ModbusClient::new(self.args.link(), framing);
                client.connect().await?;
                sleep(self.after_connect).await;
                client
            }
        };

        let response = match client
            .read(
                UnitTarget {
                    unit_id: self.args.unit.unwrap_or(1),
                    timeout: self.args.wait,
                },
                span,
            )
            .await
        {
            Ok(RawData::Bits(bits)) => Ok(bits
                .into_iter()
                .map(|bit| u8::from(bit).to_string())
                .collect()),
            Ok(RawData::Words(words)) => Ok(words.iter().map(u16::to_string).collect()),
            Err(rejection) if rejection.device_responded() => Err(rejection.to_string()),
            Err(error) => return Err(error),
        };

        self.modbus = Some(client);
        Ok(response)
    }

    async fn query_line(&mut self, line: &str) -> Result<String, DriverError> {
        let (send_end, receive_end) = self.args.ends.clone();
        let options = LineFraming {
            send_end,
            receive_end,
            timeout: self.args.wait,
            ..LineFraming::default()
        };

        let mut connection = match self.line_connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = LineConnection::open(&self.args.link()).await?;
                // Discard any greeting, so that it is not taken for the response.
                connection
                    .await_silence(&LineFraming {
                        timeout: PAUSE_DEFAULT,
                        ..options.clone()
                    })
                    .await?;
                connection
            }
        };

        let reply = connection.query(&options, line).await?;
        self.line_connection = Some(connection);
        Ok(reply)
    }
}
