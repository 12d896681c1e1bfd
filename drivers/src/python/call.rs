//! Waits for the response to one request to a driver process. Meanwhile, it relays the method's I/O
//! with the instrument over the node's connection.
//!
//! The node cannot tell which bytes change the instrument, so all of them are sent under a guard,
//! including those of a getter.

use super::permission::{Permissions, UNGUARDED};
use super::port::{Port, PortLost};
use super::wire::{FromDriverKind, ToDriverKind, pb};
use crate::driver::DriverError;
use crate::send_permit::SendPermit;
use crate::socket;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout_at};

/// How long after its deadline a method may still return. By then, a library timeout that is set to
/// the device's timeout has fired.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// The maximum number of bytes from the instrument in one frame. It is a twelfth of the buffer size
/// of the socket to the driver process.
const CHUNK_BYTES: usize = 16 * 1024;
/// The maximum number of stale chunks that are discarded before a query, 1 MiB in total. An
/// instrument that has sent more than that is assumed to send continuously.
const STALE_CHUNKS_MAX: usize = 64;

/// A request that has been sent to the process.
pub(super) struct PendingCall<'c> {
    pub(super) port: &'c mut Port,
    /// The connection to the instrument, if the node owns it. It is set to `None` when it fails.
    pub(super) stream: &'c mut Option<TcpStream>,
    pub(super) permit: &'c SendPermit,
    pub(super) permissions: &'c Permissions,
    pub(super) deadline: Instant,
    pub(super) interrupter: &'c Notify,
}

impl PendingCall<'_> {
    /// Waits for the response. Returns `None` if it does not arrive in time.
    pub(super) async fn response(mut self) -> Option<Result<FromDriverKind, PortLost>> {
        timeout_at(self.deadline + GRACE, self.serve()).await.ok()
    }

    async fn serve(&mut self) -> Result<FromDriverKind, PortLost> {
        let interrupter = self.interrupter;
        loop {
            let message = tokio::select! {
                biased;
                () = interrupter.notified() => {
                    self.port.interrupt();
                    continue;
                }
                message = self.port.next() => message?,
            };

            let outcome = match message {
                None => continue,
                Some(FromDriverKind::Ask(ask)) => {
                    self.port
                        .send(self.permissions.answer(ask, Some(self.permit)), 0);
                    continue;
                }
                Some(FromDriverKind::Send(_)) if self.permissions.refuses_sends => {
                    self.port.has_refused_send = true;
                    Err(DriverError::Refused {
                        narrower_may_work: false,
                        message: UNGUARDED.to_owned(),
                    })
                }
                Some(FromDriverKind::Send(send)) => self.exchange(send).await,
                Some(FromDriverKind::Receive(wait_ms)) => {
                    self.receive_until(interrupter.notified(), wait_ms).await
                }
                Some(response) => return Ok(response),
            };

            self.port.send(
                outcome.map_or_else(
                    |error| ToDriverKind::Failure((&error).into()),
                    ToDriverKind::Received,
                ),
                0,
            );
        }
    }

    /// Sends, and returns the first bytes of the response if the process has asked for them.
    async fn exchange(&mut self, send: pb::from_driver::Send) -> Result<Vec<u8>, DriverError> {
        let wait_ms = send.receive_ms;
        // An interruption during the send must end the wait that follows it.
        let interrupted = self.interrupter.notified();
        self.send(send).await?;

        if wait_ms == 0 {
            return Ok(vec![]);
        }
        self.receive_until(interrupted, wait_ms).await
    }

    async fn receive_until(
        &mut self,
        interrupted: Notified<'_>,
        wait_ms: u64,
    ) -> Result<Vec<u8>, DriverError> {
        tokio::select! {
            biased;
            () = interrupted => {
                self.port.interrupt();
                Err(DriverError::timeout("the wait for the instrument blocked a safe value"))
            }
            received = self.receive(Duration::from_millis(wait_ms)) => received,
        }
    }

    async fn send(&mut self, send: pb::from_driver::Send) -> Result<(), DriverError> {
        let stream = self.stream.as_ref().ok_or_else(closed_error)?;
        if send.afresh {
            (0..STALE_CHUNKS_MAX)
                .find(|_| !matches!(stream.try_read(&mut [0; CHUNK_BYTES]), Ok(1..)));
        }

        let error =
            match timeout_at(self.deadline, socket::send(stream, &send.data, self.permit)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => DriverError::unreachable(error.to_string()),
                Err(_) => DriverError::timeout("the instrument accepts no data"),
            };
        *self.stream = None;
        Err(error)
    }

    async fn receive(&mut self, wait: Duration) -> Result<Vec<u8>, DriverError> {
        let until = Instant::now()
            .checked_add(wait)
            .map_or(self.deadline, |until| until.min(self.deadline));

        let mut bytes = Vec::with_capacity(CHUNK_BYTES);
        match timeout_at(
            until,
            self.stream
                .as_mut()
                .ok_or_else(closed_error)?
                .read_buf(&mut bytes),
        )
        .await
        {
            Ok(Ok(1..)) if Instant::now() < self.deadline + GRACE / 2 => Ok(bytes),
            Ok(Ok(1..)) | Err(_) => Err(DriverError::timeout(
                "the instrument did not answer in time",
            )),
            Ok(_) => {
                *self.stream = None;
                Err(closed_error())
            }
        }
    }
}

fn closed_error() -> DriverError {
    DriverError::unreachable("the connection to the instrument has ended")
}
