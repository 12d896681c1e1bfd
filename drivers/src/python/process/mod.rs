//! Starts and ends the processes of drivers. A process gets a socket, called its port, over which
//! it communicates with the node. When the node closes that socket, the process is killed with all
//! its children.
//!
//! ```text
//!   request ─► start_queue.rs ─► fork_server.rs, or a new interpreter ─► cgroup.rs ─► the node says hello
//! ```
//!
//! This runs in the node, or as another user in `labkeeper-drivers`.

mod activity;
mod cgroup;
mod child;
mod fork_server;
mod output;
mod start_queue;

pub(super) use cgroup::Cgroups;
pub use start_queue::StartPriority;

use super::InstalledDrivers;
use super::wire::{self, FromDriverKind, pb};
use crate::driver::DriverError;
use cgroup::Cgroup;
use child::DriverProcess;
use fork_server::ForkServers;
use labkeeper_host::ThreadLimit;
use labkeeper_host::task::spawn;
use output::{log_output, output_pipe};
use rustix::net::{SendFlags, Shutdown};
use start_queue::StartQueue;
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::timeout;

/// How long to wait for the last output. It is available immediately, unless a child that has left
/// the process group holds the pipe open.
const TAIL_WAIT: Duration = Duration::from_millis(100);

/// The threads that start processes, because the disk with the drivers may hang. A start takes
/// milliseconds, so few threads are enough.
static STARTS: ThreadLimit = ThreadLimit::new(4);

/// A node's request for one process.
pub(super) struct StartRequest {
    pub(super) digest: String,
    pub(super) priority: StartPriority,
    /// The process's end of its port.
    pub(super) port: OwnedFd,
    /// Is closed when the process runs within its limits, or has failed to start. The node waits
    /// for that before it names the class, so no code of the driver runs earlier.
    pub(super) started: Option<OwnedFd>,
}

/// Runs the driver processes of one node.
pub(super) struct Processes {
    installed: InstalledDrivers,
    queue: StartQueue,
    /// `None` if only one process will be started.
    fork_servers: Option<ForkServers>,
    cgroups: Option<Arc<Cgroups>>,
}

impl Processes {
    pub(super) fn for_many(installed: InstalledDrivers, cgroups: Option<Cgroups>) -> Self {
        Self {
            fork_servers: Some(ForkServers::default()),
            ..Self::for_one(installed, cgroups)
        }
    }

    pub(super) fn for_one(installed: InstalledDrivers, cgroups: Option<Cgroups>) -> Self {
        Self {
            installed,
            queue: StartQueue::for_this_host(),
            fork_servers: None,
            cgroups: cgroups.map(Arc::new),
        }
    }

    /// Runs installed code until its process exits or the node closes the port. Then reports to the
    /// node how the process ended.
    pub(super) async fn run(self: Arc<Self>, mut request: StartRequest) {
        let message = match self.run_to_end(&mut request).await {
            Ok(ended) => FromDriverKind::Ended(ended),
            Err(error) => {
                let reason = format!("cannot start the driver process: {error}");
                FromDriverKind::Failure((&DriverError::permanent(reason)).into())
            }
        };

        // Ignore errors: the node may be gone.
        let _ = rustix::net::send(
            &request.port,
            &wire::frame(&pb::FromDriver {
                kind: Some(message),
            }),
            SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
        );
        let _ = rustix::net::shutdown(&request.port, Shutdown::Both);
    }

    async fn run_to_end(&self, request: &mut StartRequest) -> io::Result<String> {
        // This socket never carries priority data, so this task wakes only when it is closed.
        let port = watch(request.port.try_clone()?, Interest::PRIORITY)?;

        let start = async {
            let turn = self.queue.wait_for_turn(request.priority).await;
            let (output, output_end) = output_pipe()?;
            let process = self.start(request, output_end).await?;
            let cgroup = Cgroup::around(process.id(), self.cgroups.clone()).await?;
            io::Result::Ok((turn, output, process, cgroup))
        };
        let (turn, output, mut process, cgroup) = tokio::select! {
            started = start => started?,
            _ = port.ready(Interest::PRIORITY) => {
                return Err(io::Error::other("the node has closed the connection"));
            }
        };

        let pid = process.id();
        tracing::info!(
            pid = pid.as_raw_pid(),
            digest = request.digest,
            "driver process started"
        );
        request.started = None;
        let tail = spawn(log_output(output, pid));
        spawn(turn.end_after(activity::wait_until_idle(pid)));

        tokio::select! {
            () = process.exited() => {}
            _ = port.ready(Interest::PRIORITY) => {}
        }

        let mut report = match process.end().await {
            Ok(status) => format!("the driver process ended with {status}"),
            Err(_) => "the driver process ended with an unknown status".to_owned(),
        };
        if let Some(cgroup) = cgroup {
            if let Some(fault) = cgroup.memory_fault() {
                report = format!("{report}: {fault}");
            }
            cgroup.remove().await;
        }

        let tail = timeout(TAIL_WAIT, tail).await.ok().and_then(Result::ok);
        let report = format!("{report}\n{}", tail.unwrap_or_default());
        Ok(report.trim_end().to_owned())
    }

    async fn start(&self, request: &StartRequest, output: PipeWriter) -> io::Result<DriverProcess> {
        if let Some(servers) = &self.fork_servers {
            match servers.fork(&self.installed, &request.digest).await {
                Ok(Some(forked)) => {
                    return DriverProcess::from_fork(forked, &request.port, output).await;
                }
                Ok(None) => {}
                // The failed fork has not received the port, so a second process cannot meet it.
                Err(error) => tracing::warn!(
                    digest = request.digest,
                    %error,
                    "the fork server has failed; the driver starts in a new interpreter"
                ),
            }
        }

        DriverProcess::spawn(&self.installed, &request.digest, &request.port, output).await
    }
}

#[expect(
    deprecated,
    reason = "the replacement is unsafe and needs a guarantee that `OwnedFd` already gives"
)]
fn watch(descriptor: OwnedFd, interest: Interest) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::with_interest(descriptor, interest)
}
