//! The client side of the gate handshake, in which a node presents its segment and epoch.
//!
//! A gate is a fencing proxy on the device's side of the network. It forwards bytes only for the
//! newest epoch. The handshake is one line in each direction. After it, the connection carries the
//! device's protocol:
//!
//! ```text
//!   node                                                          gate
//!    │  LABKEEPER-GATE/1 segment=cryo epoch=42 node=lab-a\n ───────►│
//!    │◄───────────────────────────────────────────────────── OK\n   │  starts forwarding
//!    │                                         or  STALE epoch=43\n │  closes
//!    │                                         or  DOWN reason\n    │  closes: its serial port is unavailable
//! ```
//!
//! The handshake does not depend on the device's protocol. The gate itself is a subcommand of the
//! node's binary.

use crate::driver::DriverError;
use labkeeper_model::{Epoch, Name};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Maximum response length in bytes: `DOWN`, the path of a port (up to 150 bytes under
/// `/dev/serial/by-id`) and one sentence.
const RESPONSE_BYTES_MAX: usize = 512;

/// The address of a gate, and the identity that this node presents to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateHandshake {
    /// The gate's `host:port`.
    pub address: String,
    /// The segment that the device belongs to.
    pub segment: Name,
    /// The epoch under which this node owns the segment.
    pub epoch: Epoch,
    /// This node's name, for the gate's log.
    pub node: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GateResponse<'a> {
    Open,
    Stale { newest: Epoch },
    Down(&'a str),
}

impl GateHandshake {
    fn request_line(&self) -> String {
        let Self {
            segment,
            epoch,
            node,
            ..
        } = self;
        format!("LABKEEPER-GATE/1 segment={segment} epoch={epoch} node={node}\n")
    }

    /// Sends the request line and waits for the response. The caller must apply a timeout.
    ///
    /// # Errors
    /// Returns [`DriverError::Fenced`] if the gate knows a newer owner. Returns an unreachable
    /// error if the connection is lost or the gate's port is down, and a protocol error if the
    /// response is invalid.
    pub async fn perform(&self, stream: &mut TcpStream) -> Result<(), DriverError> {
        stream
            .write_all(self.request_line().as_bytes())
            .await
            .map_err(|error| self.connection_lost("gate", &error))?;
        self.read_response(stream, "gate").await
    }

    /// Waits for the response. `peer` names the kind of server in errors.
    pub(crate) async fn read_response(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        peer: &str,
    ) -> Result<(), DriverError> {
        let line = read_line(stream)
            .await
            .map_err(|error| self.connection_lost(peer, &error))?;
        match parse(&line) {
            Some(GateResponse::Open) => Ok(()),
            Some(GateResponse::Stale { newest }) => Err(DriverError::Fenced {
                newest: Some(newest),
                message: format!(
                    "the {peer} at {} serves epoch {newest}, but this node has epoch {}",
                    self.address, self.epoch
                ),
            }),
            Some(GateResponse::Down(reason)) => Err(DriverError::unreachable(format!(
                "the {peer} at {} reports: {reason}",
                self.address
            ))),
            None => Err(DriverError::protocol(format!(
                "{} did not send a valid {peer} response",
                self.address
            ))),
        }
    }

    fn connection_lost(&self, peer: &str, error: &io::Error) -> DriverError {
        DriverError::unreachable(format!(
            "lost the connection to the {peer} at {}: {error}",
            self.address
        ))
    }
}

/// Reads exactly up to the end of the line, because the bytes after it come from the device.
async fn read_line(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut line = vec![];
    while line.last() != Some(&b'\n') && line.len() < RESPONSE_BYTES_MAX {
        line.push(stream.read_u8().await?);
    }
    Ok(line)
}

fn parse(line: &[u8]) -> Option<GateResponse<'_>> {
    let line = std::str::from_utf8(line).ok()?.strip_suffix('\n')?;
    if line == "OK" {
        return Some(GateResponse::Open);
    }
    if let Some(reason) = line.strip_prefix("DOWN ") {
        return Some(GateResponse::Down(reason));
    }
    let newest = line.strip_prefix("STALE epoch=")?.parse().ok()?;
    Some(GateResponse::Stale { newest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_line_has_the_format_that_gates_expect() {
        let segment = Name::new("cryo").unwrap();
        let handshake = GateHandshake {
            address: "10.1.0.9:7502".into(),
            segment,
            epoch: Epoch(42),
            node: "lab-a".into(),
        };
        assert_eq!(
            handshake.request_line(),
            "LABKEEPER-GATE/1 segment=cryo epoch=42 node=lab-a\n"
        );
    }

    #[test]
    fn parse_accepts_valid_responses_and_rejects_others() {
        assert_eq!(parse(b"OK\n"), Some(GateResponse::Open));
        assert_eq!(
            parse(b"STALE epoch=18446744073709551615\n"),
            Some(GateResponse::Stale { newest: Epoch::MAX })
        );
        assert_eq!(
            parse(b"DOWN unplugged\n"),
            Some(GateResponse::Down("unplugged"))
        );
        for bad in [
            &b"OK"[..],
            b"ok\n",
            b"OK \n",
            b"STALE\n",
            b"STALE epoch=\n",
            b"STALE epoch=-1\n",
            b"\xff\n",
            b"",
            b"HTTP/1.1 400\n",
        ] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }
}
