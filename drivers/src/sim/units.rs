//! The devices behind one address, by unit: what is done about a request.
//!
//! Everything between a request and its answer is here, without sockets or tasks: [`Units::handle`] is what a server asks. A write is
//! logged while the device is held, so the log has the writes in the order in which it took them.

use super::device::Device;
use super::fault::Fault;
use super::fence::Kind;
use super::pdu::{Refusal, Request, read_answer, refusal_answer, write_answer};
use super::write_log::{WriteLog, WriteOutcome, WriteRecord};
use crate::clock::{Clock, SystemClock};
use crate::modbus::Cells;
use crate::modbus::mbap::Header;
use crate::modbus::{Exception, Framing};
use labkeeper_model::Epoch;
use labkeeper_model::site::Register;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The devices behind one address.
pub(super) struct Units {
    devices: BTreeMap<u8, Arc<Mutex<Device>>>,
    log: Arc<WriteLog>,
    pub(super) framing: Framing,
    /// Until when no request is heard, on whichever connection it comes.
    deaf_until: Mutex<Option<Instant>>,
}

/// The other end of a connection, and the epochs with which it has claimed devices, by unit.
#[derive(Clone, Debug)]
pub(super) struct Master {
    peer: SocketAddr,
    since: Instant,
    claims: BTreeMap<u8, Epoch>,
}

impl Master {
    /// One that has claimed nothing.
    pub(super) fn new(peer: SocketAddr) -> Self {
        Self { peer, since: Instant::now(), claims: BTreeMap::new() }
    }
}

/// What a server does with a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// Answer with this protocol data unit, after a while.
    Answer { pdu: Vec<u8>, after: Duration },
    /// Nothing.
    Silence,
    /// Bytes that are no frame.
    Garbage,
    /// End the connection.
    Close,
}

/// One write request.
struct Write {
    unit: u8,
    function: u8,
    first: Register,
    cells: Cells,
    /// What it meets.
    fault: Option<Fault>,
}

impl Units {
    /// No devices yet.
    pub(super) const fn new(log: Arc<WriteLog>, framing: Framing) -> Self {
        Self { devices: BTreeMap::new(), log, framing, deaf_until: Mutex::new(None) }
    }

    /// Adds a device, unless its unit has one. Returns the one that it has now.
    pub(super) fn add(&mut self, unit: u8, device: Device) -> Arc<Mutex<Device>> {
        Arc::clone(self.devices.entry(unit).or_insert_with(|| Arc::new(Mutex::new(device))))
    }

    /// Whether one of them sends what nobody asked for.
    pub(super) fn floods(&self) -> bool {
        self.devices.values().any(|device| device.lock().fault() == Some(Fault::Flood))
    }

    /// How long a connection may be silent; for ever, if none of them closes any.
    pub(super) fn patience(&self) -> Duration {
        let patience = |device: &Arc<Mutex<Device>>| match device.lock().fault() {
            Some(Fault::HangUp { ms }) => Some(Duration::from_millis(ms)),
            _ => None,
        };
        self.devices.values().filter_map(patience).min().unwrap_or(Duration::MAX)
    }

    /// What to do with a request; its header becomes that of the answer.
    pub(super) fn handle(&self, header: &mut Header, pdu: &[u8], master: &mut Master) -> Reaction {
        let function = pdu.first().copied().unwrap_or(0);
        let Some(device) = self.devices.get(&header.unit) else {
            // As a gateway answers for a unit that nobody has; on a serial line nobody does.
            let refusal = refusal_answer(Refusal { function, exception: Exception::GatewayTargetFailedToRespond });
            return if self.framing == Framing::Rtu { Reaction::Silence } else { answer(refusal) };
        };
        let (mut device, mut deaf_until, now) = (device.lock(), self.deaf_until.lock(), Instant::now());
        if Some(now) < *deaf_until || now < master.since + device.quirks.after_connect {
            return Reaction::Silence;
        }
        let reaction = self.serve(&mut device, header.unit, pdu, master).unwrap_or_else(|refusal| answer(refusal_answer(refusal)));
        let quirks = &device.quirks;
        *deaf_until = Some(now + if reaction == Reaction::Silence { quirks.after_timeout } else { quirks.pause });
        if quirks.own_transaction {
            header.transaction = !header.transaction;
        }
        if quirks.own_unit {
            header.unit = !header.unit;
        }
        reaction
    }

    fn serve(&self, device: &mut Device, unit: u8, pdu: &[u8], master: &mut Master) -> Result<Reaction, Refusal> {
        let (request, function) = (Request::parse(pdu)?, pdu[0]);
        let fault = device.quirks.objection(function, &request).or(device.fault());
        let (first, cells) = match request {
            Request::Read { first, count, .. } => {
                device.reads += 1;
                return Ok(react(fault, function, || {
                    device.read(SystemClock.now(), first, count).map(|cells| read_answer(function, &cells))
                }));
            }
            Request::Write { first, cells, .. } => (first, cells),
            Request::Mask { first, and, or } => match device.peek(SystemClock.now(), first, 1) {
                Some(Cells::Words(held)) => (first, Cells::Words(held.iter().map(|word| word & and | or & !and).collect())),
                _ => return Err(Refusal { function, exception: Exception::IllegalDataAddress }),
            },
        };
        Ok(self.write(device, Write { unit, function, first, cells, fault }, pdu, master))
    }

    /// A write is logged here, in the order in which the device takes it.
    fn write(&self, device: &mut Device, write: Write, pdu: &[u8], master: &mut Master) -> Reaction {
        let Write { unit, function, first, cells, fault } = write;
        let held = master.claims.get(&unit).copied();
        let claimed = match device.kind(first, &cells) {
            Ok(Kind::Claim(epoch)) => Some(epoch),
            _ => None,
        };
        let mut outcome = WriteOutcome::Ignored;
        let reaction = react(fault, function, || {
            let taken = taken(fault, &cells);
            let written = device.write_for(held, first, &taken);
            outcome = if written.is_ok() { WriteOutcome::Applied } else { WriteOutcome::Refused };
            if let Some(epoch) = written? {
                master.claims.insert(unit, epoch);
            }
            match function {
                _ if device.quirks.acknowledges => Err(Exception::Acknowledge),
                22 => Ok(pdu.to_vec()),
                _ => Ok(write_answer(function, first, &taken)),
            }
        });
        if let (WriteOutcome::Ignored, Some(Fault::Exception { .. })) = (outcome, fault) {
            outcome = WriteOutcome::Refused;
        }
        self.log.append(WriteRecord {
            time_unix_ns: SystemClock.now().0,
            peer: master.peer.to_string(),
            device: device.name.to_string(),
            unit,
            function,
            table: first.table.as_str().to_owned(),
            address: first.address,
            values: cells,
            outcome,
            epoch: claimed.or(held),
            claim: claimed.is_some(),
            time_boot_ns: SystemClock.boot_ns(),
            line: None,
        });
        reaction
    }
}

/// What a device makes of the cells that are written to it.
fn taken(fault: Option<Fault>, cells: &Cells) -> Cells {
    match (fault, cells) {
        (Some(Fault::Clamp { max }), Cells::Words(words)) => Cells::Words(words.iter().map(|word| max.min(*word)).collect()),
        _ => cells.clone(),
    }
}

/// Carries a request out, or does what the fault makes of it.
fn react(fault: Option<Fault>, function: u8, carry_out: impl FnOnce() -> Result<Vec<u8>, Exception>) -> Reaction {
    let answered = || carry_out_or_refuse(function, carry_out);
    match fault {
        None | Some(Fault::Stuck | Fault::Flood | Fault::Clamp { .. } | Fault::HangUp { .. }) => answer(answered()),
        Some(Fault::Slow { ms }) => Reaction::Answer { pdu: answered(), after: Duration::from_millis(ms) },
        Some(Fault::Garbage) => {
            answered();
            Reaction::Garbage
        }
        Some(Fault::Exception { code }) => answer(refusal_answer(Refusal { function, exception: Exception::from_code(code) })),
        Some(Fault::NoAnswer) => Reaction::Silence,
        Some(Fault::Disconnect) => Reaction::Close,
    }
}

fn carry_out_or_refuse(function: u8, carry_out: impl FnOnce() -> Result<Vec<u8>, Exception>) -> Vec<u8> {
    carry_out().unwrap_or_else(|exception| refusal_answer(Refusal { function, exception }))
}

const fn answer(pdu: Vec<u8>) -> Reaction {
    Reaction::Answer { pdu, after: Duration::ZERO }
}
