//! Dispatches Modbus requests to the devices at one address, by unit identifier.
//!
//! This module has all the logic between a request and its response, without sockets or tasks. A
//! server calls [`ModbusUnits::handle`]. A write is logged while the device is locked, so the log
//! has the writes in the order in which the device processed them.

use super::device::Device;
use super::fault::Fault;
use super::fence::WriteKind;
use super::pdu::{ExceptionResponse, Request, exception_response, read_response, write_response};
use super::write_log::{WriteLog, WriteOutcome, WriteRecord};
use crate::clock::{Clock, SystemClock};
use crate::modbus::RawData;
use crate::modbus::mbap::Header;
use crate::modbus::{Exception, Framing};
use labkeeper_model::Epoch;
use labkeeper_model::site::Register;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The Modbus devices at one address.
pub(super) struct ModbusUnits {
    devices: BTreeMap<u8, Arc<Mutex<Device>>>,
    log: Arc<WriteLog>,
    pub(super) framing: Framing,
    /// Requests on all connections are ignored until this time.
    ignore_until: Mutex<Option<Instant>>,
}

/// The client of one connection, and the epoch with which it has claimed each unit.
#[derive(Clone, Debug)]
pub(super) struct ConnectedClient {
    peer: SocketAddr,
    connected_at: Instant,
    claims: BTreeMap<u8, Epoch>,
}

impl ConnectedClient {
    /// Creates a client without claims.
    pub(super) fn new(peer: SocketAddr) -> Self {
        Self {
            peer,
            connected_at: Instant::now(),
            claims: BTreeMap::new(),
        }
    }
}

/// How a server reacts to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// Respond with this protocol data unit, after a delay.
    Respond { pdu: Vec<u8>, after: Duration },
    /// Do not respond.
    Silence,
    /// Send invalid bytes.
    Garbage,
    /// Close the connection.
    Close,
}

/// One write request.
struct Write {
    unit: u8,
    function: u8,
    first: Register,
    data: RawData,
    /// The fault that applies to this request.
    fault: Option<Fault>,
}

impl ModbusUnits {
    /// Starts without devices.
    pub(super) const fn new(log: Arc<WriteLog>, framing: Framing) -> Self {
        Self {
            devices: BTreeMap::new(),
            log,
            framing,
            ignore_until: Mutex::new(None),
        }
    }

    /// Adds a device, unless the unit already has one. Returns the unit's device.
    pub(super) fn add(&mut self, unit: u8, device: Device) -> Arc<Mutex<Device>> {
        Arc::clone(
            self.devices
                .entry(unit)
                .or_insert_with(|| Arc::new(Mutex::new(device))),
        )
    }

    /// Returns whether any device has the `flood` fault.
    pub(super) fn floods(&self) -> bool {
        self.devices
            .values()
            .any(|device| device.lock().fault() == Some(Fault::Flood))
    }

    /// Returns how long a connection may be idle. It is unlimited unless a device has the `hang_up`
    /// fault.
    pub(super) fn idle_timeout(&self) -> Duration {
        let idle_timeout = |device: &Arc<Mutex<Device>>| match device.lock().fault() {
            Some(Fault::HangUp { ms }) => Some(Duration::from_millis(ms)),
            _ => None,
        };
        self.devices
            .values()
            .filter_map(idle_timeout)
            .min()
            .unwrap_or(Duration::MAX)
    }

    /// Decides how to react to a request, and turns `header` into the header of the response.
    pub(super) fn handle(
        &self,
        header: &mut Header,
        pdu: &[u8],
        client: &mut ConnectedClient,
    ) -> Reaction {
        let function = pdu.first().copied().unwrap_or(0);
        let Some(device) = self.devices.get(&header.unit) else {
            // For an unknown unit, a gateway responds with an exception. On a serial line there is
            // no response.
            let refusal = exception_response(ExceptionResponse {
                function,
                exception: Exception::GatewayTargetFailedToRespond,
            });
            return if self.framing == Framing::Rtu {
                Reaction::Silence
            } else {
                respond(refusal)
            };
        };
        let mut device = device.lock();
        let mut ignore_until = self.ignore_until.lock();
        let now = Instant::now();
        if Some(now) < *ignore_until || now < client.connected_at + device.quirks.after_connect {
            return Reaction::Silence;
        }
        let reaction = self
            .serve(&mut device, header.unit, pdu, client)
            .unwrap_or_else(|refusal| respond(exception_response(refusal)));
        let quirks = &device.quirks;
        *ignore_until = Some(
            now + if reaction == Reaction::Silence {
                quirks.after_timeout
            } else {
                quirks.pause
            },
        );
        if quirks.wrong_transaction {
            header.transaction = !header.transaction;
        }
        if quirks.wrong_unit {
            header.unit = !header.unit;
        }
        reaction
    }

    fn serve(
        &self,
        device: &mut Device,
        unit: u8,
        pdu: &[u8],
        client: &mut ConnectedClient,
    ) -> Result<Reaction, ExceptionResponse> {
        let request = Request::parse(pdu)?;
        let function = pdu[0];
        let fault = device
            .quirks
            .fault_for(function, &request)
            .or(device.fault());
        let (first, data) = match request {
            Request::Read { first, count, .. } => {
                device.reads += 1;
                return Ok(react(fault, function, || {
                    device
                        .read(SystemClock.now(), first, count)
                        .map(|data| read_response(function, &data))
                }));
            }
            Request::Write { first, data, .. } => (first, data),
            Request::Mask { first, and, or } => match device.peek(SystemClock.now(), first, 1) {
                Some(RawData::Words(current)) => (
                    first,
                    RawData::Words(current.iter().map(|word| word & and | or & !and).collect()),
                ),
                _ => {
                    return Err(ExceptionResponse {
                        function,
                        exception: Exception::IllegalDataAddress,
                    });
                }
            },
        };
        Ok(self.write(
            device,
            Write {
                unit,
                function,
                first,
                data,
                fault,
            },
            pdu,
            client,
        ))
    }

    /// Performs a write and logs it, in the order in which the device processes writes.
    fn write(
        &self,
        device: &mut Device,
        write: Write,
        pdu: &[u8],
        client: &mut ConnectedClient,
    ) -> Reaction {
        let Write {
            unit,
            function,
            first,
            data,
            fault,
        } = write;
        let connection_epoch = client.claims.get(&unit).copied();
        let claimed = match device.classify_write(first, &data) {
            Ok(WriteKind::Claim(epoch)) => Some(epoch),
            _ => None,
        };
        let mut outcome = WriteOutcome::Ignored;
        let reaction = react(fault, function, || {
            let accepted = apply_clamp(fault, &data);
            let written = device.write_fenced(connection_epoch, first, &accepted);
            outcome = if written.is_ok() {
                WriteOutcome::Applied
            } else {
                WriteOutcome::Refused
            };
            if let Some(epoch) = written? {
                client.claims.insert(unit, epoch);
            }
            match function {
                _ if device.quirks.acknowledges => Err(Exception::Acknowledge),
                22 => Ok(pdu.to_vec()),
                _ => Ok(write_response(function, first, &accepted)),
            }
        });
        if let (WriteOutcome::Ignored, Some(Fault::Exception { .. })) = (outcome, fault) {
            outcome = WriteOutcome::Refused;
        }
        self.log.append(WriteRecord {
            time_unix_ns: SystemClock.now().0,
            peer: client.peer.to_string(),
            device: device.name.to_string(),
            unit,
            function,
            table: first.table.as_str().to_owned(),
            address: first.address,
            values: data,
            outcome,
            epoch: claimed.or(connection_epoch).map(|epoch| epoch.0),
            claim: claimed.is_some(),
            time_boot_ns: SystemClock.boot_ns(),
            line: None,
        });
        reaction
    }
}

/// Returns the data that the device stores, which the `clamp` fault may limit.
fn apply_clamp(fault: Option<Fault>, data: &RawData) -> RawData {
    match (fault, data) {
        (Some(Fault::Clamp { max }), RawData::Words(words)) => {
            RawData::Words(words.iter().map(|word| max.min(*word)).collect())
        }
        _ => data.clone(),
    }
}

/// Executes a request, or produces the reaction that the fault causes instead.
fn react(
    fault: Option<Fault>,
    function: u8,
    execute: impl FnOnce() -> Result<Vec<u8>, Exception>,
) -> Reaction {
    let response = || execute_or_refuse(function, execute);
    match fault {
        None | Some(Fault::Stuck | Fault::Flood | Fault::Clamp { .. } | Fault::HangUp { .. }) => {
            respond(response())
        }
        Some(Fault::Slow { ms }) => Reaction::Respond {
            pdu: response(),
            after: Duration::from_millis(ms),
        },
        Some(Fault::Garbage) => {
            response();
            Reaction::Garbage
        }
        Some(Fault::Exception { code }) => respond(exception_response(ExceptionResponse {
            function,
            exception: Exception::from_code(code),
        })),
        Some(Fault::NoAnswer) => Reaction::Silence,
        Some(Fault::Disconnect) => Reaction::Close,
    }
}

fn execute_or_refuse(
    function: u8,
    execute: impl FnOnce() -> Result<Vec<u8>, Exception>,
) -> Vec<u8> {
    execute().unwrap_or_else(|exception| {
        exception_response(ExceptionResponse {
            function,
            exception,
        })
    })
}

const fn respond(pdu: Vec<u8>) -> Reaction {
    Reaction::Respond {
        pdu,
        after: Duration::ZERO,
    }
}
