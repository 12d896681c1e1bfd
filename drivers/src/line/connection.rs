//! Sends and receives lines on one connection. The connection must be closed after any error except
//! a refusal.
//!
//! This module does not interpret the lines.

use super::array::block_range;
use super::framing::{ACK, ENQ, LineFraming, NAK};
use super::quoted;
use super::session::refusal;
use crate::array::{ARRAY_BYTES_MAX, too_large};
use crate::driver::{DriverError, WriteError};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::socket;
use rustix::net::{RecvFlags, recv};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// The maximum response length. It fits a scan of 4,000 channels at 16 characters each.
const LINE_BYTES_MAX: usize = 64 << 10;
/// A response is not a binary block if the block's length is not within this many bytes. It is more
/// than the longest header and length.
const BLOCK_START_BYTES_MAX: usize = 128;
/// The minimum free space for one read from the socket. A whole Ethernet frame fits into it.
const RECEIVE_BYTES_MIN: usize = 2 << 10;
/// The number of timeouts after which the instrument must be silent: one for a late response to
/// start, and one for it to end.
const SILENT_AFTER_TIMEOUTS: u32 = 2;

/// XON and XOFF. A serial server without software flow control passes them on.
const FLOW_CONTROL: [u8; 2] = [0x11, 0x13];

/// A connection to an instrument.
#[derive(Debug)]
pub struct LineConnection {
    stream: TcpStream,
    pub(super) peer: String,
    /// Bytes that were received but not consumed yet.
    received: Vec<u8>,
    /// Whether a query got a response that differs from the query, which shows that the line does
    /// not echo.
    is_free_of_echo: bool,
    /// When data was last sent or received. Opening the connection counts too, because the previous
    /// one may just have been used.
    pub(super) active_at: Instant,
}

impl LineConnection {
    /// Opens a connection.
    pub async fn open(link: &Link) -> Result<Self, DriverError> {
        let stream = link.open().await?;
        Ok(Self {
            stream,
            peer: link.peer().to_owned(),
            received: vec![],
            is_free_of_echo: false,
            active_at: Instant::now(),
        })
    }

    /// Returns whether the peer has closed the connection. Does not block.
    pub fn is_closed_by_peer(&self) -> bool {
        socket::is_closed_or_readable(&self.stream)
    }

    /// Closes the connection in order.
    pub(super) async fn shut_down(&mut self) {
        socket::shut_down(&mut self.stream).await;
    }

    /// Sends a query, and returns its response without surrounding whitespace.
    ///
    /// # Errors
    /// Fails if no complete response arrives in time, the query is echoed or rejected, unsolicited
    /// data arrives, or the connection ends.
    pub async fn query(
        &mut self,
        framing: &LineFraming,
        query: &str,
    ) -> Result<String, DriverError> {
        self.await_gap(framing).await;
        self.check_no_pending_input()?;
        let deadline = self.send_query(framing, query).await?;
        let response = self.read_line(framing, query, deadline).await?;

        if framing.first_step(query).is_some() && [ACK, NAK].contains(&response.as_str()) {
            return Err(DriverError::protocol(format!(
                "{} sent ACK or NAK instead of the data for {}",
                self.peer,
                quoted(query)
            )));
        }

        self.is_free_of_echo |= response != query.trim();
        if self.is_free_of_echo {
            return Ok(response);
        }

        let remedy = "turn off the echo of the instrument or of its RS-485 adapter";
        Err(DriverError::protocol(format!(
            "{} echoes {} instead of responding to it; {remedy}",
            self.peer,
            quoted(query)
        )))
    }

    /// Sends the query of an array tag, and returns the bytes of its response. The data of a binary
    /// block may contain the terminator, so the block's own length determines where it ends.
    pub(super) async fn query_array(
        &mut self,
        framing: &LineFraming,
        query: &str,
    ) -> Result<Vec<u8>, DriverError> {
        self.await_gap(framing).await;
        self.check_no_pending_input()?;
        let deadline = self.send_query(framing, query).await?;

        let end = framing.receive_end.as_bytes();
        while block_range(&self.received, end).is_none() {
            // Without a terminator, the response is a list if it pauses before a block's length has
            // arrived.
            let until = framing
                .silence
                .filter(|_| !self.received.is_empty())
                .map_or(deadline, |silence| self.active_at + silence);
            let has_ended =
                !end.is_empty() && self.received.windows(end.len()).any(|window| window == end);
            if !has_ended
                && self.received.len() < BLOCK_START_BYTES_MAX
                && let Ok(result) = timeout_at(until, self.receive()).await
            {
                result?;
                continue;
            }

            return match framing.silence {
                Some(silence) => {
                    self.read_until_silence(framing, query, deadline, silence, ARRAY_BYTES_MAX)
                        .await
                }
                None => {
                    self.read_until_terminator(framing, query, deadline, ARRAY_BYTES_MAX)
                        .await
                }
            };
        }

        self.read_block(framing, query, deadline).await
    }

    /// Reads a block whose length has arrived, and the terminator after it.
    async fn read_block(
        &mut self,
        framing: &LineFraming,
        query: &str,
        deadline: Instant,
    ) -> Result<Vec<u8>, DriverError> {
        let range = block_range(&self.received, b"").unwrap_or_default();
        let block = format!(
            "the block of {} bytes that {} sent for {}",
            range.len(),
            self.peer,
            quoted(query)
        );
        if range.len() > ARRAY_BYTES_MAX {
            return Err(DriverError::protocol(format!(
                "{block} cannot be read: {}",
                too_large()
            )));
        }

        while self.received.len() < range.end {
            let late = || {
                DriverError::protocol(format!(
                    "{block} did not arrive within {:?}; increase `timeout`",
                    framing.timeout
                ))
            };
            timeout_at(deadline, self.receive())
                .await
                .map_err(|_| late())??;
        }

        let response = self.take_received(range.end);
        if framing.silence.is_none() {
            let rest = self
                .read_until_terminator(framing, query, deadline, LINE_BYTES_MAX)
                .await;
            if !rest.is_ok_and(|rest| rest.trim_ascii().is_empty()) {
                return Err(DriverError::protocol(format!(
                    "{block} is not followed by {:?}; check `ends`",
                    framing.receive_end
                )));
            }
        }

        Ok(response)
    }

    /// Removes the first `count` received bytes. They are not copied, and the connection does not
    /// keep the memory of a large response.
    fn take_received(&mut self, count: usize) -> Vec<u8> {
        let rest = self.received.split_off(count);
        std::mem::replace(&mut self.received, rest)
    }

    /// Sends a query, and returns the deadline of its response. For a two-step query, waits for the
    /// ACK and sends ENQ.
    pub(super) async fn send_query(
        &mut self,
        framing: &LineFraming,
        query: &str,
    ) -> Result<Instant, DriverError> {
        let first_step = framing.first_step(query);
        self.send_line(framing, first_step.unwrap_or(query)).await?;
        if first_step.is_some() {
            self.await_ack(framing, query).await?;
            self.send_frame(framing, ENQ).await?;
        }
        Ok(self.active_at + framing.timeout)
    }

    /// Discards the lines before the ACK. Some gauge controllers send readings until they receive
    /// their first query.
    async fn await_ack(&mut self, framing: &LineFraming, query: &str) -> Result<(), DriverError> {
        let deadline = self.active_at + framing.timeout;
        loop {
            match self.read_line(framing, query, deadline).await?.as_str() {
                ACK => return Ok(()),
                NAK => {
                    return Err(refusal(format!(
                        "the instrument rejected {} with NAK; check the query's spelling",
                        quoted(query)
                    )));
                }
                _ if Instant::now() < deadline => {}
                line => {
                    let problem = format!(
                        "{} responded to {} with {} instead of ACK",
                        self.peer,
                        quoted(query),
                        quoted(line)
                    );
                    return Err(DriverError::protocol(format!("{problem}; check `enquiry`")));
                }
            }
        }
    }

    /// Sends a line that does not change the instrument.
    pub(super) async fn send_line(
        &mut self,
        framing: &LineFraming,
        line: &str,
    ) -> Result<(), DriverError> {
        self.send_frame(framing, &framing.frame(line, &framing.send_end))
            .await
    }

    async fn send_frame(&mut self, framing: &LineFraming, frame: &str) -> Result<(), DriverError> {
        self.await_gap(framing).await;
        let sent = timeout(framing.timeout, self.stream.write_all(frame.as_bytes())).await;
        self.active_at = Instant::now();
        sent.map_err(|_| self.send_timeout_error(framing))?
            .map_err(|_| self.closed_error())
    }

    /// Sends a line that changes the instrument, if its permit allows it.
    pub(super) async fn send_command(
        &mut self,
        framing: &LineFraming,
        line: &str,
        permit: &SendPermit,
    ) -> Result<(), WriteError> {
        self.await_gap(framing).await;
        self.check_no_pending_input()
            .map_err(|error| WriteError::NotSent(error.into()))?;

        let frame = framing.frame(line, &framing.send_end);
        let sent = timeout(
            framing.timeout,
            socket::send(&self.stream, frame.as_bytes(), permit),
        )
        .await;

        self.active_at = Instant::now();
        sent.unwrap_or_else(|_| Err(WriteError::NotSent(self.send_timeout_error(framing).into())))
    }

    /// Waits until the line has been idle for as long as the instrument requires.
    async fn await_gap(&self, framing: &LineFraming) {
        let free_at = self.active_at + framing.gap();
        if free_at > Instant::now() {
            sleep_until(free_at).await;
        }
    }

    /// Reads the next line, which is the response to `request`. Verifies and removes its checksum.
    pub(super) async fn read_line(
        &mut self,
        framing: &LineFraming,
        request: &str,
        deadline: Instant,
    ) -> Result<String, DriverError> {
        let line = match framing.silence {
            Some(silence) => {
                self.read_until_silence(framing, request, deadline, silence, LINE_BYTES_MAX)
                    .await?
            }
            None => {
                self.read_until_terminator(framing, request, deadline, LINE_BYTES_MAX)
                    .await?
            }
        };

        let line = without_flow_control(line);
        let Some(data) = framing.strip_checksum(&line) else {
            let problem = format!(
                "{} responded to {} with {}",
                self.peer,
                quoted(request),
                quoted(&decode_text(&line))
            );
            return Err(DriverError::protocol(format!(
                "{problem}, whose checksum is wrong; check `checksum` and the wiring"
            )));
        };

        Ok(decode_text(data).trim().to_owned())
    }

    async fn read_until_terminator(
        &mut self,
        framing: &LineFraming,
        request: &str,
        deadline: Instant,
        bytes_max: usize,
    ) -> Result<Vec<u8>, DriverError> {
        let end = framing.receive_end.as_bytes();
        let mut searched = 0;
        loop {
            if let Some(at) =
                (searched..self.received.len()).find(|at| self.received[*at..].starts_with(end))
            {
                let mut line = self.take_received(at + end.len());
                line.truncate(at);
                return Ok(line);
            }

            searched = self.received.len().saturating_sub(end.len());
            if self.received.len() > bytes_max {
                return Err(self.unterminated_error(framing, request));
            }

            match timeout_at(deadline, self.receive()).await {
                Ok(result) => result?,
                Err(_) if is_blank(&self.received) => {
                    return Err(self.no_response_error(framing, request));
                }
                Err(_) => return Err(self.unterminated_error(framing, request)),
            }
        }
    }

    async fn read_until_silence(
        &mut self,
        framing: &LineFraming,
        request: &str,
        deadline: Instant,
        silence: Duration,
        bytes_max: usize,
    ) -> Result<Vec<u8>, DriverError> {
        if self.received.is_empty() {
            timeout_at(deadline, self.receive())
                .await
                .map_err(|_| self.no_response_error(framing, request))??;
        }

        loop {
            let Ok(result) = timeout(silence, self.receive()).await else {
                return Ok(std::mem::take(&mut self.received));
            };
            result?;

            if self.received.len() > bytes_max || Instant::now() > deadline {
                let problem = format!(
                    "the response of {} to {} did not end within {:?}",
                    self.peer,
                    quoted(request),
                    framing.timeout
                );
                return Err(DriverError::protocol(format!(
                    "{problem}; check `silence`, and turn off the instrument's automatic reports"
                )));
            }
        }
    }

    /// Discards input until nothing has arrived for one timeout. The input may be a welcome banner
    /// or, on a serial line, the response to an earlier query. Returns `true` if there was nothing
    /// but whitespace to discard.
    ///
    /// # Errors
    /// Fails if the instrument keeps sending, or the connection ends.
    pub async fn await_silence(&mut self, framing: &LineFraming) -> Result<bool, DriverError> {
        let deadline = Instant::now() + framing.timeout * SILENT_AFTER_TIMEOUTS;
        let mut was_silent = true;
        loop {
            was_silent &= is_blank(&self.received);
            self.received.clear();
            let Ok(result) = timeout(framing.timeout, self.receive()).await else {
                return Ok(was_silent);
            };
            result?;

            if Instant::now() > deadline {
                return Err(self.unsolicited_error());
            }
        }
    }

    async fn receive(&mut self) -> Result<(), DriverError> {
        self.received.reserve(RECEIVE_BYTES_MIN);
        let read = self.stream.read_buf(&mut self.received).await;
        self.active_at = Instant::now();
        if let Ok(1..) = read {
            Ok(())
        } else {
            Err(self.closed_error())
        }
    }

    /// Checks that nothing but the rest of the terminator has arrived since the last response.
    /// Reads directly from the kernel, because the runtime may not have polled the socket yet.
    pub(super) fn check_no_pending_input(&mut self) -> Result<(), DriverError> {
        let mut buffer = [0; 256];
        match recv(&self.stream, &mut buffer, RecvFlags::DONTWAIT) {
            Err(rustix::io::Errno::AGAIN) => {}
            Ok((length @ 1.., _)) => self.received.extend(&buffer[..length]),
            _ => return Err(self.closed_error()),
        }

        if !is_blank(&self.received) {
            return Err(self.unsolicited_error());
        }

        self.received.clear();
        Ok(())
    }

    fn closed_error(&self) -> DriverError {
        DriverError::unreachable(format!("{} closed the connection", self.peer))
    }

    fn no_response_error(&self, framing: &LineFraming, request: &str) -> DriverError {
        let problem = format!(
            "no response to {} from {} within {:?}",
            quoted(request),
            self.peer,
            framing.timeout
        );
        DriverError::timeout(format!(
            "{problem}; check the instrument, the line's spelling, `ends` and `timeout`"
        ))
    }

    fn send_timeout_error(&self, framing: &LineFraming) -> DriverError {
        DriverError::timeout(format!(
            "{} accepted no data within {:?}",
            self.peer, framing.timeout
        ))
    }

    fn unsolicited_error(&self) -> DriverError {
        let remedy = "turn off its echo and its automatic reports, and configure `reply` if it confirms writes";
        DriverError::protocol(format!(
            "{} sent {} without a query; {remedy}",
            self.peer,
            quoted(&decode_text(&self.received))
        ))
    }

    fn unterminated_error(&self, framing: &LineFraming, request: &str) -> DriverError {
        let problem = format!(
            "{} responded to {} with {}",
            self.peer,
            quoted(request),
            quoted(&decode_text(&self.received))
        );
        DriverError::protocol(format!(
            "{problem}, which does not end in {:?}; check `ends`, and a serial line's baud rate",
            framing.receive_end
        ))
    }
}

fn is_blank(bytes: &[u8]) -> bool {
    let is_filler = |byte: &u8| byte.is_ascii_whitespace() || FLOW_CONTROL.contains(byte);
    bytes.iter().all(is_filler)
}

/// A line that has nothing else keeps these bytes, because some instruments confirm a command
/// with them.
fn without_flow_control(mut line: Vec<u8>) -> Vec<u8> {
    if !is_blank(&line) {
        line.retain(|byte| !FLOW_CONTROL.contains(byte));
    }
    line
}

/// Decodes UTF-8, or else Latin-1, which older instruments use for the degree sign.
fn decode_text(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(
        |_| bytes.iter().copied().map(char::from).collect(),
        str::to_owned,
    )
}

#[cfg(test)]
mod tests {
    use super::decode_text;

    #[test]
    fn response_is_decoded_as_utf8_or_else_latin1() {
        assert_eq!(decode_text(b"20.5 \xB0C"), "20.5 °C");
        assert_eq!(decode_text("20.5 °C".as_bytes()), "20.5 °C");
    }
}
