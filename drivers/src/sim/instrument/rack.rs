//! Serves a connection to the line instruments at one address, and applies their faults to the
//! responses.

use super::{Instrument, Reaction};
use crate::clock::{Clock as _, SystemClock};
use crate::line::framing::{ACK, ENQ, LineFraming, NAK};
use crate::modbus::RawData;
use crate::sim::fault::Fault;
use crate::sim::write_log::{WriteLog, WriteOutcome, WriteRecord};
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The maximum length of a received line. A string value has at most 250 bytes, and a command is a
/// few words.
const LINE_BYTES_MAX: usize = 4_096;

/// One instrument, or several behind a gateway.
pub(in crate::sim) struct Rack {
    /// Never empty.
    pub(in crate::sim) instruments: Vec<Arc<Mutex<Instrument>>>,
    pub(in crate::sim) log: Arc<WriteLog>,
}

/// One client connection. Dropping it releases the client's locks.
struct RackClient<'a> {
    rack: &'a Rack,
    peer: SocketAddr,
    /// The index of the selected instrument.
    selected: usize,
    /// The data of the last two-step query, which ENQ fetches.
    data: Option<String>,
}

impl Rack {
    /// Serves one connection until it ends.
    pub(in crate::sim) async fn serve(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        let mut client = RackClient {
            rack: self,
            peer,
            selected: 0,
            data: None,
        };
        let framing = self.instruments[0].lock().command_set.framing.clone();
        loop {
            let idle_max = if let Some(Fault::HangUp { ms }) = client.fault() {
                Duration::from_millis(ms)
            } else {
                Duration::MAX
            };
            let line = timeout(idle_max, read_line(&mut stream, &framing)).await??;
            let response = match (client.handle_line(&line, framing.enquiry), client.fault()) {
                (_, Some(Fault::Disconnect)) => return Ok(()),
                (None, _) | (_, Some(Fault::NoAnswer)) => continue,
                (_, Some(Fault::Garbage)) => "\u{1b}~?".to_owned(),
                (Some(response), Some(Fault::Flood)) => {
                    format!("{response}{}1234", framing.receive_end)
                }
                (Some(response), Some(Fault::Slow { ms })) => {
                    sleep(Duration::from_millis(ms)).await;
                    response
                }
                (Some(response), _) => response,
            };
            let block = self.instruments[client.selected]
                .lock()
                .block_response(&line, &response);
            let frame = match block {
                Some(block) => [block.as_slice(), framing.receive_end.as_bytes()].concat(),
                None => framing.frame(&response, &framing.receive_end).into_bytes(),
            };
            stream.write_all(&frame).await?;
        }
    }
}

impl RackClient<'_> {
    fn fault(&self) -> Option<Fault> {
        self.rack.instruments[self.selected].lock().fault
    }

    /// Passes a line to the selected instruments. The first one that knows the line handles it.
    fn handle_line(&mut self, line: &str, has_enquiry: bool) -> Option<String> {
        if has_enquiry && line == ENQ {
            return self.data.clone();
        }
        let instruments = &self.rack.instruments;
        if let Some(index) = instruments
            .iter()
            .position(|instrument| instrument.lock().command_set.select.as_deref() == Some(line))
        {
            self.selected = index;
            return None;
        }
        let select = instruments[self.selected].lock().command_set.select.clone();
        for (index, instrument) in instruments.iter().enumerate() {
            let mut instrument = instrument.lock();
            if instrument.command_set.select == select
                && let Some(Reaction { response, write }) = instrument.handle_line(line, self.peer)
            {
                if let Some(outcome) = write {
                    self.rack
                        .log
                        .append(self.record(&instrument, line, outcome));
                }
                self.selected = index;
                if has_enquiry && write.is_none() {
                    self.data = response;
                    return Some(ACK.to_owned());
                }
                return response;
            }
        }
        instruments[self.selected]
            .lock()
            .push_error("-113,\"Undefined header\"");
        has_enquiry.then(|| NAK.to_owned())
    }

    fn record(&self, instrument: &Instrument, line: &str, outcome: WriteOutcome) -> WriteRecord {
        WriteRecord {
            time_unix_ns: SystemClock.now().0,
            peer: self.peer.to_string(),
            device: instrument.name.to_string(),
            unit: instrument.command_set.unit_id,
            function: 0,
            table: String::new(),
            address: 0,
            values: RawData::Words(vec![]),
            outcome,
            epoch: None,
            claim: false,
            time_boot_ns: SystemClock.boot_ns(),
            line: Some(line.to_owned()),
        }
    }
}

impl Drop for RackClient<'_> {
    fn drop(&mut self) {
        for instrument in &self.rack.instruments {
            let mut instrument = instrument.lock();
            if instrument.locked_by.as_ref() == Some(&self.peer) {
                instrument.locked_by = None;
            }
        }
    }
}

/// Reads a line, and removes its checksum. A line with a wrong checksum is returned empty, so that
/// no instrument knows it.
async fn read_line(stream: &mut BufReader<TcpStream>, framing: &LineFraming) -> io::Result<String> {
    let mut line = vec![];
    while line.len() < LINE_BYTES_MAX {
        line.push(stream.read_u8().await?);
        if framing.enquiry && line == ENQ.as_bytes() {
            return Ok(ENQ.to_owned());
        }
        // Without a terminator, a line is the data that has arrived together.
        let is_incomplete = framing.send_end.is_empty() && !stream.buffer().is_empty();
        if let Some(line) = line
            .strip_suffix(framing.send_end.as_bytes())
            .filter(|_| !is_incomplete)
        {
            return Ok(
                String::from_utf8_lossy(framing.strip_checksum(line).unwrap_or_default())
                    .into_owned(),
            );
        }
    }
    Err(io::Error::other(
        "the line is too long or has no terminator",
    ))
}
