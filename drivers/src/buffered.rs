//! A TCP connection that sends and receives at the same time, for protocols with pipelined requests
//! and unsolicited messages.
//!
//! Only requests that change nothing are queued. A write is sent with
//! [`BufferedStream::send_guarded`].

use crate::driver::{DriverError, WriteError};
use crate::send_permit::SendPermit;
use crate::socket;
use bytes::BytesMut;
use std::io;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The room for one read. It holds the responses for 1,600 scalar tags.
const READ_BYTES: usize = 64 << 10;

pub(crate) struct BufferedStream {
    stream: TcpStream,
    /// The received bytes that the caller has not consumed yet. The caller must bound the size of a
    /// message.
    pub input: BytesMut,
    /// The bytes that are queued for sending.
    pub output: Vec<u8>,
}

impl BufferedStream {
    pub(crate) fn new(stream: TcpStream) -> Self {
        Self {
            stream,
            input: BytesMut::new(),
            output: vec![],
        }
    }

    /// Waits until some bytes have been sent or received. Cancel safe.
    pub(crate) async fn transfer(&mut self) -> Result<(), DriverError> {
        let interest = if self.output.is_empty() {
            Interest::READABLE
        } else {
            Interest::READABLE | Interest::WRITABLE
        };
        let transfer = async {
            // Waiting for readiness never yields by itself, so a fast peer could keep this task
            // running and defeat its timeout.
            tokio::task::consume_budget().await;
            let ready = self.stream.ready(interest).await?;
            if ready.is_writable() && !self.output.is_empty() {
                let sent = self
                    .stream
                    .try_write(&self.output)
                    .or_else(nothing_if_blocked)?;
                self.output.drain(..sent);
            }
            self.input.reserve(READ_BYTES);
            match self.stream.try_read_buf(&mut self.input) {
                Ok(0) => Err(io::Error::other("the server closed it")),
                read => read.or_else(nothing_if_blocked).map(drop),
            }
        };
        transfer
            .await
            .map_err(|error| DriverError::unreachable(format!("the connection was lost: {error}")))
    }

    /// Closes the connection in order.
    pub(crate) async fn shut_down(&mut self) {
        socket::shut_down(&mut self.stream).await;
    }

    /// Sends the queued bytes, and then a frame if its permit allows that. The caller must apply a
    /// timeout.
    pub(crate) async fn send_guarded(
        &mut self,
        frame: &[u8],
        permit: &SendPermit,
    ) -> Result<(), WriteError> {
        while !self.output.is_empty() {
            self.transfer()
                .await
                .map_err(|error| WriteError::NotSent(error.into()))?;
        }
        socket::send(&self.stream, frame, permit).await
    }
}

fn nothing_if_blocked(error: io::Error) -> io::Result<usize> {
    if error.kind() == io::ErrorKind::WouldBlock {
        Ok(0)
    } else {
        Err(error)
    }
}
