//! The node's connection to the service `labkeeper-drivers`.

use super::{INTERLOCK, PendingStart, SHARE, SHARED};
use crate::python::fd_passing::send_descriptors;
use crate::python::process::{StartPriority, StartRequest};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long the node remembers that the service does not share a connection. Each question starts
/// a unit, so a takeover asks only once.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);

pub(super) struct ServiceClient {
    socket: PathBuf,
    sharing: Mutex<Sharing>,
}

enum Sharing {
    Unknown,
    Shared(UnixStream),
    RefusedAt(Instant),
}

impl ServiceClient {
    pub(super) fn new(socket: PathBuf) -> Self {
        Self {
            socket,
            sharing: Mutex::new(Sharing::Unknown),
        }
    }

    pub(super) async fn launch(
        &self,
        digest: &str,
        priority: StartPriority,
    ) -> io::Result<OwnedFd> {
        let (pending, request) = PendingStart::new(digest, priority)?;
        if self.send_if_shared(request).await? {
            return pending.wait().await;
        }

        let port = self.connect(digest.as_bytes()).await?;
        Ok(port.into_std()?.into())
    }

    /// Returns false if the service needs a connection for each process.
    async fn send_if_shared(&self, request: StartRequest) -> io::Result<bool> {
        let mut sharing = self.sharing.lock().await;
        match &*sharing {
            Sharing::RefusedAt(at) if at.elapsed() < ASK_AGAIN_AFTER => return Ok(false),
            // After a failure, the unit has ended. A new connection starts another one.
            Sharing::Shared(connection) if send(connection, &request).await.is_ok() => {
                return Ok(true);
            }
            _ => {}
        }

        let mut connection = self.connect(SHARE).await?;
        if !matches!(connection.read_u8().await, Ok(SHARED)) {
            tracing::warn!(
                remedy = "see \"Run drivers under systemd\" in the manual",
                "the launcher runs one unit for each Python device, so many of them start slowly"
            );
            *sharing = Sharing::RefusedAt(Instant::now());
            return Ok(false);
        }

        send(&connection, &request).await?;
        *sharing = Sharing::Shared(connection);
        Ok(true)
    }

    async fn connect(&self, first_bytes: &[u8]) -> io::Result<UnixStream> {
        let mut connection = UnixStream::connect(&self.socket).await.map_err(|error| {
            io::Error::other(format!(
                "{}: {error}; is labkeeper-drivers.socket running?",
                self.socket.display()
            ))
        })?;

        connection.write_all(first_bytes).await?;
        Ok(connection)
    }
}

async fn send(connection: &UnixStream, request: &StartRequest) -> io::Result<()> {
    let mut message = request.digest.as_bytes().to_vec();
    message.push(match request.priority {
        StartPriority::Interlock => INTERLOCK,
        StartPriority::Ordinary => 0,
    });

    let mut descriptors = vec![request.port.as_fd()];
    descriptors.extend(request.started.as_ref().map(OwnedFd::as_fd));
    send_descriptors(connection, &message, &descriptors).await
}
