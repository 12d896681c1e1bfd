//! An accepted connection over TCP, TLS or the admin socket.

use crate::ConnectionInfo;
use crate::limit::SlotOwner;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsStream;
use tonic::transport::server::Connected;

/// The byte stream of a connection.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {
    fn tcp(&self) -> Option<&TcpStream>;
}

impl ByteStream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl ByteStream for TlsStream<TcpStream> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }
}

impl ByteStream for UnixStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

/// An accepted connection that has completed its handshake, if it has one.
pub struct Connection {
    stream: Box<dyn ByteStream>,
    info: ConnectionInfo,
    /// Releases the connection's slot when it is dropped.
    _slot: Option<SlotOwner>,
}

impl Connection {
    pub(crate) fn new(
        stream: impl ByteStream,
        info: ConnectionInfo,
        slot: Option<SlotOwner>,
    ) -> Self {
        Self {
            stream: Box::new(stream),
            info,
            _slot: slot,
        }
    }

    /// Returns the origin, transport and authentication of the connection.
    pub const fn info(&self) -> &ConnectionInfo {
        &self.info
    }

    /// Returns the TCP socket, for setting options; `None` for `admin.sock`.
    pub fn tcp(&self) -> Option<&TcpStream> {
        self.stream.tcp()
    }

    /// Returns the stream, or an error after [`ConnectionInfo::close`]. It also registers the
    /// task's waker, so that a close interrupts a pending read or write.
    fn stream(&mut self, cx: &Context<'_>) -> io::Result<Pin<&mut dyn ByteStream>> {
        if self.info.flags.poll_closed(cx).is_ready() {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(Pin::new(&mut *self.stream))
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A clone of the info may outlive the connection, and must report it as closed.
        self.info.close();
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_shutdown(cx)
    }
}
