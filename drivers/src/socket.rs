//! Socket helpers for all drivers: sending a write immediately after its permit check, and
//! detecting a closed connection.
//!
//! ```text
//!            not writable                     would block (spurious readiness)
//!           ┌────────────┐                  ┌───────────────────────────────┐
//!   frame ──┴► writable? ┴─ yes ─► guard? ──┴ yes ─► try_write ─► whole ────┴─► sent
//!                                    │                   └─────► partial ──────► error: the connection must be closed
//!                                    └─ no ─► nothing is sent
//! ```
//!
//! Between the guard's decision and the system call there is no await, no allocation and no task
//! switch.
//!
//! Frames are opaque to this module.

use crate::driver::{DriverError, NotSentReason, WriteError};
use crate::send_permit::SendPermit;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use std::future::poll_fn;
use std::io;
use std::os::fd::AsFd;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// How long a device may take to close its side of a connection. It needs one round trip, but some
/// devices never do it, and a handover waits meanwhile.
const PEER_CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// A socket whose write readiness can be polled separately from sending.
pub trait Socket {
    /// Polls until the socket is writable.
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Sends bytes without blocking, and returns how many the socket accepted.
    ///
    /// # Errors
    /// Fails if the socket accepted none.
    fn try_send(&self, bytes: &[u8]) -> io::Result<usize>;
}

impl Socket for TcpStream {
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_write_ready(cx)
    }

    fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        self.try_write(bytes)
    }
}

/// Sends the frame of a write, if its permit allows it. The caller must apply a timeout.
///
/// # Errors
/// After [`NotSentReason::Guard`] the connection is still usable. After any other error it must be
/// closed.
pub async fn send(
    socket: &(impl Socket + Sync),
    frame: &[u8],
    permit: &SendPermit,
) -> Result<(), WriteError> {
    match poll_fn(|cx| poll_send(socket, cx, frame, permit)).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(WriteError::NotSent(NotSentReason::Guard(
            permit.refusal().unwrap_or_default().to_owned(),
        ))),
        Err(error) => Err(WriteError::interrupted(
            DriverError::unreachable(format!("the connection was lost: {error}")),
            permit,
        )),
    }
}

/// Polls [`send`] once. Returns `false` if the guard refused the write.
pub(crate) fn poll_send(
    socket: &impl Socket,
    cx: &mut Context<'_>,
    frame: &[u8],
    permit: &SendPermit,
) -> Poll<io::Result<bool>> {
    loop {
        ready!(socket.poll_writable(cx))?;
        if !permit.check() {
            return Poll::Ready(Ok(false));
        }
        match socket.try_send(frame) {
            Ok(sent) => {
                permit.mark_sent();
                return Poll::Ready(if sent == frame.len() {
                    Ok(true)
                } else {
                    Err(io::Error::other(
                        "the socket accepted only part of the frame",
                    ))
                });
            }
            // This clears the socket's readiness, so the next iteration waits.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) => {}
            Err(error) => return Poll::Ready(Err(error)),
        }
    }
}

/// Returns whether the peer has closed the connection or sent unsolicited data. Consumes no data
/// and does not block.
pub fn is_closed_or_readable(socket: impl AsFd) -> bool {
    recv(socket, &mut [0; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT).err() != Some(Errno::AGAIN)
}

/// Closes a connection in order: sends FIN, and waits briefly for the peer's. If that does not
/// come, dropping the socket still resets the connection and discards unsent data.
pub(crate) async fn shut_down(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let close = async {
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(PEER_CLOSE_TIMEOUT, close).await;
}
