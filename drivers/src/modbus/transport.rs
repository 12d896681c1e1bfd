//! The layer between the socket and `tokio-modbus`. Validates incoming bytes, and holds a write
//! back until its permit check passes.
//!
//! For incoming data, `tokio-modbus` waits for as many bytes as a header's length field announces
//! before it validates anything. Noise with a large "length" would therefore look like a slow
//! device until the timeout. This layer ends the connection at the first invalid header. That also
//! limits the data that a peer can make the client buffer to one frame of 260 bytes. RTU has no
//! header; for RTU, this layer removes the echo of the request.
//!
//! For outgoing data, if the current exchange has a [`SendPermit`], the next frame is that permit's
//! write and is sent through [`crate::socket`].
//!
//! This module does not depend on function codes or values.

use super::Framing;
use super::echo::{Echo, EchoFilter, RECEIVED_MAX};
use super::mbap::{HEADER_LEN, Header, HeaderValidator};
use crate::send_permit::SendPermit;
use crate::socket::{self, Socket};
use parking_lot::Mutex;
use rustix::net::{RecvFlags, recv};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The longest RTU frame (Modbus over Serial Line V1.02, 2.5.1).
const RTU_FRAME_MAX: usize = 256;

/// A shared socket, so that the client can still inspect it while `tokio-modbus` owns the
/// transport.
#[derive(Clone, Debug)]
pub(super) struct SharedSocket(Arc<Mutex<TcpStream>>);

impl SharedSocket {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self(Arc::new(Mutex::new(stream)))
    }

    pub(super) fn is_closed_or_readable(&self) -> bool {
        socket::is_closed_or_readable(&*self.0.lock())
    }

    /// Discards unsolicited data, and returns its length.
    pub(super) fn discard(&self) -> usize {
        // Ignore the error: if the connection has ended, the next request reports that.
        recv(&*self.0.lock(), &mut [0; RECEIVED_MAX], RecvFlags::DONTWAIT)
            .map_or(0, |(length, _)| length)
    }
}

impl Socket for SharedSocket {
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().poll_writable(cx)
    }

    fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().try_send(bytes)
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(cx, buf)
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(cx, bytes)
    }

    /// A socket has no buffer to flush.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(cx)
    }
}

/// The state of the current exchange, shared by the client and the transport. The client sets the
/// permit of a write here, and reads what was sent and received.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedExchange(Arc<Mutex<Exchange>>);

#[derive(Debug, Default)]
struct Exchange {
    permit: Option<Arc<SendPermit>>,
    /// The header of the request. Used for TCP only.
    request_header: Option<Header>,
    /// The first bytes of the response.
    response_start: [u8; HEADER_LEN],
    received_len: usize,
    /// Used for RTU only.
    filter: EchoFilter,
}

impl SharedExchange {
    /// Creates the state for a line whose echo behaviour is `echo`.
    pub(super) fn new(echo: Echo) -> Self {
        Self(Arc::new(Mutex::new(Exchange {
            filter: EchoFilter::new(echo),
            ..Exchange::default()
        })))
    }

    /// Gives access to the echo filter of the current request.
    pub(super) fn filter<T>(&self, action: impl FnOnce(&mut EchoFilter) -> T) -> T {
        action(&mut self.0.lock().filter)
    }

    /// Starts a new exchange. Frames are sent under `permit` until the next call. With `None`, they
    /// are sent unchecked.
    pub(super) fn reset(&self, permit: Option<Arc<SendPermit>>) {
        let mut exchange = self.0.lock();
        *exchange = Exchange {
            permit,
            filter: EchoFilter::new(exchange.filter.echo()),
            ..Exchange::default()
        };
    }

    /// Returns the number of received bytes, not counting an echo.
    pub(super) fn received_len(&self) -> usize {
        self.0.lock().received_len
    }

    /// Returns the headers of the request and its response, or `None` for RTU.
    pub(super) fn headers(&self) -> Option<(Header, Header)> {
        let exchange = self.0.lock();
        exchange
            .request_header
            .zip(Header::parse(&exchange.response_start))
    }
}

/// A stream that validates incoming frames and guards writes. An invalid header is an error of kind
/// `InvalidData`.
#[derive(Debug)]
pub(super) struct Transport<S> {
    socket: S,
    /// Used for TCP only.
    validator: Option<HeaderValidator>,
    exchange: SharedExchange,
}

impl<S> Transport<S> {
    /// Wraps `socket`, whose next incoming byte must be the start of a frame.
    pub(super) fn new(socket: S, exchange: SharedExchange, framing: Framing) -> Self {
        Self {
            socket,
            validator: (framing == Framing::Tcp).then(HeaderValidator::default),
            exchange,
        }
    }
}

impl<S: AsyncRead + Unpin> Transport<S> {
    fn poll_read_without_echo(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut bytes = [0; RTU_FRAME_MAX];
        loop {
            let capacity = buf.remaining();
            self.exchange
                .filter(|filter| buf.put_slice(filter.take_response(capacity)));
            if capacity == 0 || buf.remaining() < capacity {
                return Poll::Ready(Ok(()));
            }

            let mut received = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut received))?;
            if received.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }

            let accepted = self
                .exchange
                .filter(|filter| filter.handle_received(received.filled()));
            accepted.map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))?;
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Transport<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if self.validator.is_some() {
            ready!(Pin::new(&mut self.socket).poll_read(cx, buf))?;
        } else {
            ready!(self.poll_read_without_echo(cx, buf))?;
        }

        let received = &buf.filled()[before..];
        let invalid = |reason| Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
        let is_valid = match &mut self.validator {
            Some(validator) => validator.feed(received),
            None => true,
        };
        if !is_valid {
            return invalid("not a Modbus TCP header");
        }

        let Exchange {
            response_start,
            received_len,
            ..
        } = &mut *self.exchange.0.lock();
        for (slot, byte) in response_start.iter_mut().skip(*received_len).zip(received) {
            *slot = *byte;
        }
        *received_len += received.len();

        if *received_len > RECEIVED_MAX {
            invalid("more bytes arrived than any response can have")
        } else {
            Poll::Ready(Ok(()))
        }
    }
}

impl<S: Socket + AsyncWrite + Unpin> AsyncWrite for Transport<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        frame: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut exchange = self.exchange.0.lock();
        if self.validator.is_none() {
            exchange.filter.handle_sent(frame);
        } else if exchange.request_header.is_none() {
            exchange.request_header = frame.first_chunk().and_then(Header::parse);
        }

        let permit = exchange.permit.clone();
        drop(exchange);

        let Some(permit) = permit else {
            return Pin::new(&mut self.socket).poll_write(cx, frame);
        };
        // `tokio-modbus` keeps a frame until the transport accepts it, and would send it later. A
        // refused frame is therefore reported as written, and dropped.
        socket::poll_send(&self.socket, cx, frame, &permit).map_ok(|_| frame.len())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[path = "transport_tests.rs"]
mod tests;
