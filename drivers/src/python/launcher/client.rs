//! The node's connection to the service `labkeeper-drivers`.

use super::{PendingStart, SHARE, SHARED};
use crate::python::fd_passing::send_descriptors;
use crate::python::process::StartPriority;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// How long the node remembers that the service does not share a connection. Each question starts
/// a unit, so a takeover asks only once.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// How long a unit may take to confirm a request, which needs microseconds. A safe value may wait
/// for this start. A unit that is replaced by mistake still runs the processes that it has.
const CONFIRM_MAX: Duration = Duration::from_secs(2);

pub(super) struct ServiceClient {
    socket: PathBuf,
    sharing: Mutex<Sharing>,
}

enum Sharing {
    Unknown,
    Shared(Arc<UnixStream>),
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
        let mut is_retry = false;
        while let Some(connection) = self.shared_connection().await? {
            let request = timeout(CONFIRM_MAX, request_start(&connection, digest, priority));
            let error = match request.await.map_err(io::Error::from).flatten() {
                Ok(pending) => return pending.wait().await,
                Err(error) => error,
            };

            // The unit has ended or is frozen. A new connection starts another one.
            tracing::warn!(%error, "the launcher's unit does not respond, and is replaced");
            self.forget(&connection).await;
            if is_retry {
                return Err(io::Error::other(format!(
                    "the launcher does not respond: {error}"
                )));
            }
            is_retry = true;
        }

        let port = self.connect(digest.as_bytes()).await?;
        Ok(port.into_std()?.into())
    }

    /// Returns `None` if the service needs a connection for each process.
    async fn shared_connection(&self) -> io::Result<Option<Arc<UnixStream>>> {
        let mut sharing = self.sharing.lock().await;
        match &*sharing {
            Sharing::Shared(connection) => return Ok(Some(Arc::clone(connection))),
            Sharing::RefusedAt(at) if at.elapsed() < ASK_AGAIN_AFTER => return Ok(None),
            Sharing::RefusedAt(_) | Sharing::Unknown => {}
        }

        let mut connection = self.connect(SHARE).await?;
        if !matches!(connection.read_u8().await, Ok(SHARED)) {
            tracing::warn!(
                remedy = "see \"Run drivers under systemd\" in the manual",
                "the launcher runs one unit for each Python device, so many of them start slowly"
            );
            *sharing = Sharing::RefusedAt(Instant::now());
            return Ok(None);
        }

        let connection = Arc::new(connection);
        *sharing = Sharing::Shared(Arc::clone(&connection));
        Ok(Some(connection))
    }

    /// Another request may have replaced the connection already.
    async fn forget(&self, failed: &Arc<UnixStream>) {
        let mut sharing = self.sharing.lock().await;
        if matches!(&*sharing, Sharing::Shared(current) if Arc::ptr_eq(current, failed)) {
            *sharing = Sharing::Unknown;
        }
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

/// Sends a request, and waits for its confirmation. Each attempt has its own port, so a unit that
/// wakes up late finds that port closed.
async fn request_start(
    connection: &UnixStream,
    digest: &str,
    priority: StartPriority,
) -> io::Result<PendingStart> {
    let (mut pending, request) = PendingStart::new(digest, priority)?;
    let message = [digest.as_bytes(), &[priority as u8]].concat();
    let mut descriptors = vec![request.port.as_fd()];
    descriptors.extend(request.started.as_ref().map(OwnedFd::as_fd));

    send_descriptors(connection, &message, &descriptors).await?;
    drop(request);

    pending.started.read_u8().await?;
    Ok(pending)
}
