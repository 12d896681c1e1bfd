//! A running driver process, whether it was forked or is a new interpreter. Dropping it kills its
//! process group.

use super::STARTS;
use super::fork_server::Forked;
use crate::python::InstalledDrivers;
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::process::{ExitStatus, Stdio};
use tokio::process::Child;

/// The leader of a process group of its own.
pub(super) struct DriverProcess {
    // The fields are dropped in this order, so the group is killed before its id is released.
    group: KillGroupOnDrop,
    origin: Origin,
}

enum Origin {
    Spawned(Child),
    Forked(Forked),
}

struct KillGroupOnDrop(Pid);

impl Drop for KillGroupOnDrop {
    fn drop(&mut self) {
        // Ignore the error: the group may have exited already.
        let _ = kill_process_group(self.0, Signal::KILL);
    }
}

/// Returns the id of a child that has just been started.
pub(super) fn id_of(child: &Child) -> io::Result<Pid> {
    let id = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    id.ok_or_else(|| io::Error::other("the process has no id"))
}

impl DriverProcess {
    /// Starts the runtime in a new interpreter.
    pub(super) async fn spawn(
        installed: &InstalledDrivers,
        digest: &str,
        port: &OwnedFd,
        output: PipeWriter,
    ) -> io::Result<Self> {
        let installed = installed.clone();
        let digest = digest.to_owned();
        let port = port.try_clone()?;

        let start = STARTS.run(move || {
            installed
                .command(&digest, "labkeeper.driver._runtime")?
                .stdin(port)
                .stdout(Stdio::null())
                .stderr(output)
                .process_group(0)
                .spawn()
        });
        let child = start.await?;

        Ok(Self {
            group: KillGroupOnDrop(id_of(&child)?),
            origin: Origin::Spawned(child),
        })
    }

    /// Starts the runtime in a forked process.
    pub(super) async fn from_fork(
        forked: Forked,
        port: &OwnedFd,
        output: PipeWriter,
    ) -> io::Result<Self> {
        forked.begin(port, output).await?;

        Ok(Self {
            group: KillGroupOnDrop(forked.id()),
            origin: Origin::Forked(forked),
        })
    }

    pub(super) fn id(&self) -> Pid {
        self.group.0
    }

    /// Waits until the process has exited. Cancel safe.
    pub(super) async fn exited(&mut self) {
        match &mut self.origin {
            Origin::Spawned(child) => drop(child.wait().await),
            Origin::Forked(forked) => forked.exited().await,
        }
    }

    /// Kills the process and its children, and waits for its exit.
    ///
    /// # Errors
    /// Fails if the status is lost, because the process has outlived its fork server.
    pub(super) async fn end(self) -> io::Result<ExitStatus> {
        let Self { group, origin } = self;
        drop(group);

        match origin {
            Origin::Spawned(mut child) => child.wait().await,
            Origin::Forked(forked) => forked.status().await,
        }
    }
}
