//! Gets a node the port of a new driver process. The node starts the process itself, or asks the
//! service `labkeeper-drivers`, which runs as another user.
//!
//! A connection to the service starts with 32 bytes:
//!
//! | first bytes | the connection is | the service |
//! |---|---|---|
//! | a digest | the port of one process | runs that process |
//! | [`SHARE`] | for all processes of the node | responds with [`SHARED`], or closes the connection |
//!
//! On a shared connection, a request is a digest and one byte for the priority, with the two
//! descriptors of a [`StartRequest`]. The service confirms it at once with one byte on the second.
//! Only a shared connection can fork processes and order their starts, because systemd runs one unit
//! for each connection.

mod client;
mod service;

pub use service::serve_node;

use super::InstalledDrivers;
use super::process::{Processes, StartPriority, StartRequest};
use client::ServiceClient;
use labkeeper_host::task::spawn;
use labkeeper_model::site::PythonOptions;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;

/// It is no digest, so a service before version 0.6 refuses it.
const SHARE: &[u8; PythonOptions::DIGEST_LEN] = b"LABKEEPER-DRIVERS/1 shared unit\n";
/// The refusal of an older service is a frame, which starts with a zero.
const SHARED: u8 = b'Y';

/// Starts the driver processes of one node. Cheap to clone.
#[derive(Clone)]
pub struct Launcher(Place);

#[derive(Clone)]
enum Place {
    Node(Arc<Processes>),
    Service(Arc<ServiceClient>),
}

/// The node's side of a [`StartRequest`].
struct PendingStart {
    port: OwnedFd,
    started: pipe::Receiver,
}

impl Launcher {
    /// Uses the service at `socket`, if there is one.
    pub fn new(installed: InstalledDrivers, socket: Option<PathBuf>) -> Self {
        Self(match socket {
            Some(socket) => Place::Service(Arc::new(ServiceClient::new(socket))),
            None => Place::Node(Arc::new(Processes::for_many(installed, None))),
        })
    }

    /// Waits for the process's turn to start, and returns its port. A failed start is reported on
    /// the port. Dropping the future withdraws the request.
    pub(super) async fn launch(
        &self,
        digest: &str,
        priority: StartPriority,
    ) -> io::Result<OwnedFd> {
        match &self.0 {
            Place::Service(client) => client.launch(digest, priority).await,
            Place::Node(processes) => {
                let (pending, request) = PendingStart::new(digest, priority)?;
                spawn(Arc::clone(processes).run(request));
                pending.wait().await
            }
        }
    }
}

impl PendingStart {
    fn new(digest: &str, priority: StartPriority) -> io::Result<(Self, StartRequest)> {
        // The process identifies its node by the creator of this pair, to share a serial port.
        let (node_end, driver_end) = UnixStream::pair()?;
        let (started_reader, started_writer) = io::pipe()?;

        let pending = Self {
            port: node_end.into(),
            started: pipe::Receiver::from_owned_fd(started_reader.into())?,
        };
        let request = StartRequest {
            digest: digest.to_owned(),
            priority,
            port: driver_end.into(),
            started: Some(started_writer.into()),
        };
        Ok((pending, request))
    }

    async fn wait(mut self) -> io::Result<OwnedFd> {
        self.started.read_to_end(&mut vec![]).await?;
        Ok(self.port)
    }
}
