//! The TCP servers of the plant, with one task for each connection.
//!
//! This module only moves frames. [`ModbusUnits::handle`] decides how a device reacts to a request.

use super::frame;
use super::instrument::Rack;
use super::units::{ConnectedClient, ModbusUnits, Reaction};
use super::write_log::{ConnectionRecord, WriteLog};
use crate::clock::{Clock as _, SystemClock};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The maximum number of connections to one server. A site has at most seven nodes, and each opens
/// one. The rest are for users' tools. Further connections are closed immediately, as on a device
/// with few sockets.
const CONNECTIONS_MAX: usize = 64;
/// The delay after a failed accept. When file descriptors run out, ten attempts a second are enough
/// and cost nothing.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The bytes that the `garbage` fault sends. Their protocol field is 0xBEEF and their length field
/// is 51,966, so they cannot be a frame.
const GARBAGE: &[u8] = b"\xDE\xAD\xBE\xEF\xCA\xFE\xBA\xBE\x00\xFF\x55\xAA";

/// The chunk size and the interval of the `flood` fault. That is 4 MB a second, more than any
/// client of such a device can use.
const FLOOD: (usize, Duration) = (4_096, Duration::from_millis(1));

/// How a single-connection device treats a second connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecondConnection {
    /// Closes the first connection, and then serves the second.
    #[default]
    ReplacesFirst,
    /// Closes the second connection immediately.
    IsRefused,
}

/// The devices that a server passes requests to.
pub(super) enum ServerBackend {
    Modbus(ModbusUnits),
    Line(Rack),
}

/// The server for the devices at one address.
pub(super) struct Server {
    pub(super) backend: Arc<ServerBackend>,
    /// If a device at this address serves only one connection: its name, and how it treats a second
    /// one.
    pub(super) single_connection: Option<(String, SecondConnection)>,
    pub(super) log: Arc<WriteLog>,
    /// Notified when a fault is set or cleared.
    pub(super) faults: watch::Receiver<()>,
    pub(super) cancel: CancellationToken,
    pub(super) tasks: TaskTracker,
}

/// The task that serves one connection.
struct ConnectionTask {
    cancel: CancellationToken,
    task: JoinHandle<()>,
}

impl Server {
    /// Accepts connections until it is cancelled.
    pub(super) async fn serve(self, listener: TcpListener) {
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut newest: Option<ConnectionTask> = None;
        while let Some(accepted) = self.cancel.run_until_cancelled(listener.accept()).await {
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // File descriptors ran out, or the peer has already disconnected. Both are
                    // temporary, so retry after a pause.
                    tracing::warn!(%error, "the plant cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
                continue;
            };
            if let Some((device, _)) = &self.single_connection {
                self.log.record_connection(ConnectionRecord {
                    time_unix_ns: SystemClock.now().0,
                    peer: peer.to_string(),
                    device: device.clone(),
                });
            }
            match (
                self.single_connection.as_ref().map(|(_, second)| second),
                newest.take_if(|first| !first.task.is_finished()),
            ) {
                (Some(SecondConnection::IsRefused), Some(first)) => {
                    newest = Some(first);
                    continue;
                }
                (Some(SecondConnection::ReplacesFirst), Some(first)) => {
                    first.cancel.cancel();
                    // Wait until it has ended, so that it cannot apply anything after the new
                    // connection starts.
                    drop(first.task.await);
                }
                _ => {}
            }
            newest = Some(self.start(stream, peer, slot));
        }
    }

    fn start(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        slot: OwnedSemaphorePermit,
    ) -> ConnectionTask {
        let backend = Arc::clone(&self.backend);
        let faults = self.faults.clone();
        let cancel = self.cancel.child_token();
        let cancelled = cancel.clone();
        let task = self.tasks.spawn(async move {
            let ended = match &*backend {
                ServerBackend::Modbus(units) => {
                    cancelled
                        .run_until_cancelled(serve_modbus(stream, peer, units, faults))
                        .await
                }
                ServerBackend::Line(rack) => {
                    cancelled
                        .run_until_cancelled(rack.serve(stream, peer))
                        .await
                }
            };
            tracing::debug!(%peer, ?ended, "connection ended");
            drop(slot);
        });
        ConnectionTask { cancel, task }
    }
}

/// Serves one Modbus connection until it ends or receives an invalid frame.
async fn serve_modbus(
    mut stream: TcpStream,
    peer: SocketAddr,
    units: &ModbusUnits,
    faults: watch::Receiver<()>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (reader, writer) = stream.split();
    tokio::select! {
        result = serve_requests(reader, &writer, ConnectedClient::new(peer), units) => result,
        result = flood(&writer, units, faults) => result,
    }
}

async fn serve_requests(
    mut reader: ReadHalf<'_>,
    writer: &WriteHalf<'_>,
    mut client: ConnectedClient,
    units: &ModbusUnits,
) -> io::Result<()> {
    loop {
        let Ok(request) = tokio::time::timeout(
            units.idle_timeout(),
            frame::read(&mut reader, units.framing),
        )
        .await
        else {
            return Ok(());
        };
        let (mut header, pdu) = request?;
        match units.handle(&mut header, &pdu, &mut client) {
            Reaction::Respond { pdu, after } => {
                if !after.is_zero() {
                    tokio::time::sleep(after).await;
                }
                send(writer, &frame::encode(&pdu, header, units.framing)).await?;
            }
            Reaction::Silence => {}
            Reaction::Garbage => send(writer, GARBAGE).await?,
            Reaction::Close => return Ok(()),
        }
    }
}

async fn send(writer: &WriteHalf<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        writer.writable().await?;
        match writer.try_write(bytes) {
            Ok(sent) => bytes = &bytes[sent..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Sends unsolicited bytes while a device has the `flood` fault. Bytes that the socket does not
/// accept are dropped.
async fn flood(
    writer: &WriteHalf<'_>,
    units: &ModbusUnits,
    mut faults: watch::Receiver<()>,
) -> io::Result<()> {
    let noise = [0xff; FLOOD.0];
    loop {
        if !units.floods() {
            // An error means that the plant was dropped. The plant then cancels this connection
            // itself.
            if faults.changed().await.is_err() {
                return std::future::pending().await;
            }
            continue;
        }
        match writer.try_write(&noise) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => tokio::time::sleep(FLOOD.1).await,
        }
    }
}
