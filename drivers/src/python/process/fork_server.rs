//! Forks driver processes from an interpreter that has imported the runtime, because that import is
//! most of a start's time and memory. The other end is `labkeeper.driver._fork_server`.
//!
//! | socket | direction | message |
//! |---|---|---|
//! | the server's standard input | to the server | a new socket, which requests a process |
//! | that new socket | from the server | the id of the process |
//! | | to the process | its port, and the pipe for its output |
//! | | to the server | the end of the stream, after which it reaps the process |
//! | | from the server | the wait status |
//!
//! A running process does not depend on its server. If the server dies, only the status is lost.

use super::child::id_of;
use super::output::{log_output, output_pipe};
use super::{STARTS, watch};
use crate::python::fd_passing::send_descriptors;
use crate::python::installed::{Installation, InstalledDrivers};
use labkeeper_host::task::spawn;
use parking_lot::Mutex;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::collections::BTreeMap;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// How long a server may take to import the runtime and to fork. That takes 0.2 s on an idle host.
/// After this time, the driver starts in a new interpreter. On an overloaded host that is no
/// quicker, so the time equals the timeout of a start.
const FIRST_FORK_MAX: Duration = Duration::from_secs(30);
/// The same for a server that has forked before. It needs milliseconds, and a safe value may wait
/// for this start.
const NEXT_FORK_MAX: Duration = Duration::from_secs(2);
/// How long to wait for the status of a process that has exited. The device's restart waits too. A
/// working server responds within milliseconds.
const STATUS_MAX: Duration = Duration::from_secs(1);

/// The running servers, one for each installation. A server ends with its last process.
#[derive(Default)]
pub(super) struct ForkServers(Mutex<BTreeMap<Installation, Weak<Server>>>);

#[derive(Default)]
struct Server {
    /// Its standard input. It is started on first use, and exits when this is closed.
    requests: OnceCell<UnixStream>,
    has_forked: AtomicBool,
}

/// A forked process. Its id is not reused while this exists and its server runs.
pub(super) struct Forked {
    id: Pid,
    socket: UnixStream,
    /// Becomes readable when the process has exited.
    exit: AsyncFd<OwnedFd>,
    _server: Arc<Server>,
}

impl ForkServers {
    /// Returns a process that waits for [`Forked::begin`], or `None` if the code has no fork server.
    pub(super) async fn fork(
        &self,
        installed: &InstalledDrivers,
        digest: &str,
    ) -> io::Result<Option<Forked>> {
        let directory = installed.clone();
        let code = digest.to_owned();
        let look_up = STARTS.run(move || Ok(directory.forking_installation(&code)));
        let Some(installation) = look_up.await? else {
            return Ok(None);
        };

        let server = self.server_of(&installation);
        let time_max = if server.has_forked.load(Ordering::Relaxed) {
            NEXT_FORK_MAX
        } else {
            FIRST_FORK_MAX
        };

        let request = request_process(Arc::clone(&server), installed, &installation.digest);
        let forked = timeout(time_max, request).await.map_err(io::Error::from);

        let forked = forked.flatten();
        if forked.is_err() {
            self.forget(&server);
        }
        forked.map(Some)
    }

    fn server_of(&self, installation: &Installation) -> Arc<Server> {
        let mut servers = self.0.lock();
        if let Some(running) = servers.get(installation).and_then(Weak::upgrade) {
            return running;
        }

        let server = Arc::default();
        servers.retain(|_, server| server.strong_count() > 0);
        servers.insert(installation.clone(), Arc::downgrade(&server));
        server
    }

    /// Makes the next request start a new server.
    fn forget(&self, failed: &Arc<Server>) {
        let failed = Arc::downgrade(failed);
        self.0.lock().retain(|_, server| !server.ptr_eq(&failed));
    }
}

async fn request_process(
    server: Arc<Server>,
    installed: &InstalledDrivers,
    digest: &str,
) -> io::Result<Forked> {
    let requests = server
        .requests
        .get_or_try_init(|| start_server(installed.clone(), digest.to_owned()))
        .await?;

    let (mut socket, server_end) = socket_pair()?;
    send_descriptors(requests, &[0], &[server_end.as_fd()]).await?;
    drop(server_end);

    let id = Pid::from_raw(socket.read_i32().await?.max(0))
        .ok_or_else(|| io::Error::other("the server has sent no process id"))?;
    let exit = watch(pidfd_open(id, PidfdFlags::empty())?, Interest::READABLE)?;

    server.has_forked.store(true, Ordering::Relaxed);
    Ok(Forked {
        id,
        socket,
        exit,
        _server: server,
    })
}

async fn start_server(installed: InstalledDrivers, digest: String) -> io::Result<UnixStream> {
    let (requests, server_end) = socket_pair()?;
    let (output, output_end) = output_pipe()?;

    // Its own process group keeps a terminal's signals away, as for the drivers.
    let code = digest.clone();
    let start = STARTS.run(move || {
        installed
            .command(&code, "labkeeper.driver._fork_server")?
            .stdin(server_end)
            .stdout(Stdio::null())
            .stderr(output_end)
            .process_group(0)
            .spawn()
    });
    let mut child = start.await?;

    let pid = id_of(&child)?;
    tracing::info!(pid = pid.as_raw_pid(), digest, "fork server started");
    spawn(log_output(output, pid));
    spawn(async move { child.wait().await });
    Ok(requests)
}

/// Returns this process's end, and a blocking one for Python.
fn socket_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (own_end, other_end) = BlockingStream::pair()?;
    own_end.set_nonblocking(true)?;
    Ok((UnixStream::from_std(own_end)?, other_end.into()))
}

impl Forked {
    pub(super) fn id(&self) -> Pid {
        self.id
    }

    /// Gives the process its port and the pipe for its output.
    pub(super) async fn begin(&self, port: &OwnedFd, output: PipeWriter) -> io::Result<()> {
        send_descriptors(&self.socket, &[0], &[port.as_fd(), output.as_fd()]).await
    }

    /// Cancel safe.
    pub(super) async fn exited(&self) {
        // It fails only when the runtime shuts down.
        let _ = self.exit.readable().await;
    }

    /// Waits for the exit, and lets the server reap the process.
    pub(super) async fn status(mut self) -> io::Result<ExitStatus> {
        // The server blocks while it reaps, and a killed process can hang in a kernel driver.
        self.exited().await;
        self.socket.shutdown().await?;

        let status = timeout(STATUS_MAX, self.socket.read_i32()).await??;
        Ok(ExitStatus::from_raw(status))
    }
}
