//! Forwards bytes in both directions between a node and the device, for as long as the node has the
//! turn (the permission to send).
//!
//! Each direction has one chunk in flight, so a side that does not read slows only its own peer.
//! The bytes are not inspected.

use super::turn::{SendError, Turn, Turns};
use std::io;
use tokio::net::TcpStream;

/// The chunk size. It exceeds any Modbus frame (260 bytes), so that a request is not split. The
/// single active connection has two such buffers.
const CHUNK_BYTES: usize = 4096;

/// A byte stream to a device: a TCP connection or a serial port.
pub(super) trait ByteStream: Sync {
    /// Waits for bytes and reads them. Returns 0 at the end of the stream.
    fn receive(&self, chunk: &mut [u8]) -> impl Future<Output = io::Result<usize>> + Send;
    /// Waits until bytes can be sent.
    fn wait_writable(&self) -> impl Future<Output = io::Result<()>> + Send;
    /// Writes as many bytes as the kernel accepts without blocking.
    fn try_send(&self, bytes: &[u8]) -> io::Result<usize>;
}

/// The reason why a connection ended.
#[derive(Debug)]
pub(super) enum CloseReason {
    /// The node closed the connection.
    ByNode,
    /// The device closed the connection.
    ByDevice,
    /// A newer connection was admitted.
    Superseded,
    /// An I/O error occurred.
    Broken(io::Error),
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

/// Forwards bytes until the connection ends.
pub(super) async fn forward(
    node: &TcpStream,
    device: &impl ByteStream,
    turns: &Turns,
    turn: Turn,
) -> CloseReason {
    let ended = tokio::select! {
        ended = to_device(node, device, turns, turn) => ended,
        ended = to_node(device, node) => ended,
    };
    match ended {
        Ok(reason) | Err(reason) => reason,
    }
}

async fn to_device(
    node: &TcpStream,
    device: &impl ByteStream,
    turns: &Turns,
    turn: Turn,
) -> Result<CloseReason, CloseReason> {
    let mut chunk = [0; CHUNK_BYTES];
    loop {
        let length = node.receive(&mut chunk).await?;
        if length == 0 {
            return Ok(CloseReason::ByNode);
        }

        let mut rest = &chunk[..length];
        while !rest.is_empty() {
            device.wait_writable().await?;
            match turns.try_send(turn, device, rest) {
                Ok(sent) => rest = &rest[sent..],
                Err(SendError::Superseded) => return Ok(CloseReason::Superseded),
                Err(SendError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(SendError::Io(error)) => return Err(CloseReason::Broken(error)),
            }
        }
    }
}

async fn to_node(device: &impl ByteStream, node: &TcpStream) -> Result<CloseReason, CloseReason> {
    let mut chunk = [0; CHUNK_BYTES];
    loop {
        let length = device.receive(&mut chunk).await?;
        if length == 0 {
            return Ok(CloseReason::ByDevice);
        }

        let mut rest = &chunk[..length];
        while !rest.is_empty() {
            node.writable().await?;
            match node.try_write(rest) {
                Ok(sent) => rest = &rest[sent..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(CloseReason::Broken(error)),
            }
        }
    }
}

impl ByteStream for TcpStream {
    async fn receive(&self, chunk: &mut [u8]) -> io::Result<usize> {
        loop {
            self.readable().await?;
            match self.try_read(chunk) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
        }
    }

    async fn wait_writable(&self) -> io::Result<()> {
        self.writable().await
    }

    fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        self.try_write(bytes)
    }
}
