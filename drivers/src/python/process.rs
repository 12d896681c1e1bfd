//! Runs the process of a driver. The process is started with a socket, called its port, over which
//! it communicates with the node. When the node closes that socket, the process is killed with all
//! its children.
//!
//! The node runs this on one end of a socket pair. `labkeeper-drivers` runs it as another user, on
//! the connections that it accepts.

use super::wire::{self, FromDriverKind, pb};
use crate::driver::DriverError;
use labkeeper_host::ThreadLimit;
use labkeeper_host::task::spawn;
use labkeeper_model::site::PythonOptions;
use rustix::net::{SendFlags, Shutdown};
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Interest};
use tokio::process::{ChildStderr, Command};
use tokio::time::{Instant, timeout};

/// The number of output lines that are reported when a process exits. It covers the deep stack
/// trace that the interpreter prints at a segmentation fault.
const TAIL_LINES: usize = 30;
/// Longer lines are logged in pieces, so the tail is at most 15 kB.
const LINE_BYTES_MAX: u64 = 500;
/// The maximum number of lines that are logged each second. A `print` in a loop would otherwise
/// displace everything else in the systemd journal, which keeps 333 lines a second.
const LINES_PER_S_MAX: u32 = 100;
/// How long to wait for the last output. It is available immediately, unless a child that has left
/// the process group holds the pipe open.
const TAIL_WAIT: Duration = Duration::from_millis(100);

/// The threads that start processes, because the disk with the drivers may hang. A start takes
/// milliseconds, so few threads are enough.
static STARTS: ThreadLimit = ThreadLimit::new(4);

/// The directory into which `labkeeper driver install` installs code. It has one environment for
/// each digest.
#[derive(Clone, Debug)]
pub struct InstalledDrivers(PathBuf);

impl InstalledDrivers {
    /// Uses `dir` if it is given, then `LABKEEPER_DRIVERS`, and then the default directory.
    pub fn at(dir: Option<PathBuf>) -> Self {
        Self(
            dir.or_else(|| std::env::var_os("LABKEEPER_DRIVERS").map(PathBuf::from))
                .unwrap_or_else(|| "/opt/labkeeper/drivers".into()),
        )
    }

    /// Returns the directory's path.
    pub fn dir(&self) -> &std::path::Path {
        &self.0
    }

    /// Lists the digests of all installed code. Reads the disk.
    pub fn digests(&self) -> io::Result<BTreeSet<String>> {
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries?,
        };
        Ok(entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| self.python(name).is_some())
            .collect())
    }

    fn python(&self, digest: &str) -> Option<PathBuf> {
        PythonOptions::is_digest(digest)
            .then(|| self.0.join(digest).join("bin/python"))
            .filter(|python| python.exists())
    }

    /// Builds a command that runs a module in the environment of this digest. Python gets none of
    /// the caller's `PYTHON*` variables, and does not import from the working directory.
    ///
    /// # Errors
    /// Fails if the code is not installed.
    pub fn command(&self, digest: &str, module: &str) -> io::Result<Command> {
        let missing = || {
            format!(
                "the code {digest} is not in {}; run `labkeeper driver install` on this machine",
                self.0.display()
            )
        };

        let mut command = Command::new(
            self.python(digest)
                .ok_or_else(|| io::Error::other(missing()))?,
        );
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"PYTHON") {
                command.env_remove(name);
            }
        }

        // A replay must get the items of a set in the same order. Python's isolated mode would
        // ignore the seed.
        command
            .env("PYTHONHASHSEED", "0")
            .args(["-P", "-u", "-m", module])
            .arg(self.0.join(digest).join("code"))
            .env_remove("NOTIFY_SOCKET")
            .kill_on_drop(true);
        Ok(command)
    }
}

/// Kills a process group when it is dropped.
struct KillGroupOnDrop(Option<Pid>);

impl Drop for KillGroupOnDrop {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // Ignore the error: the group may have exited already.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs installed code with `port` as its socket to the node, until the process exits or the peer
/// closes the socket. Then reports to the peer how the process ended.
pub async fn run_driver_process(installed: InstalledDrivers, digest: String, port: OwnedFd) {
    let message = match run(&installed, &digest, &port).await {
        Ok(ended) => FromDriverKind::Ended(ended),
        Err(error) => FromDriverKind::Failure(
            (&DriverError::permanent(format!("cannot start the driver process: {error}"))).into(),
        ),
    };

    // Ignore errors: the peer may be gone.
    let _ = rustix::net::send(
        &port,
        &wire::frame(&pb::FromDriver {
            kind: Some(message),
        }),
        SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
    );
    let _ = rustix::net::shutdown(&port, Shutdown::Both);
}

#[expect(
    deprecated,
    reason = "the replacement is unsafe and needs a guarantee that `OwnedFd` already gives"
)]
async fn run(installed: &InstalledDrivers, digest: &str, port: &OwnedFd) -> io::Result<String> {
    // This socket never carries priority data, so this task wakes only when the socket is closed.
    let watched = AsyncFd::with_interest(port.try_clone()?, Interest::PRIORITY)?;

    let installed = installed.clone();
    let code = digest.to_owned();
    let stdin = port.try_clone()?;
    let start = STARTS.run(move || {
        let mut command = installed.command(&code, "labkeeper.driver._runtime")?;
        command
            .stdin(stdin)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
    });

    let mut child = tokio::select! {
        child = start => child?,
        _ = watched.ready(Interest::PRIORITY) => return Err(io::Error::other("the node has closed the connection")),
    };

    let group = KillGroupOnDrop(child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)));
    tracing::info!(pid = child.id(), digest, "driver process started");
    let tail = spawn(log_output(child.stderr.take(), child.id()));

    tokio::select! {
        _ = child.wait() => {}
        _ = watched.ready(Interest::PRIORITY) => {}
    }

    drop(group);
    let status = child.wait().await?;
    let tail = timeout(TAIL_WAIT, tail)
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();

    Ok(format!("the driver process ended with {status}\n{tail}")
        .trim_end()
        .to_owned())
}

/// Logs the output of a process, and returns its last lines.
async fn log_output(output: Option<ChildStderr>, pid: Option<u32>) -> String {
    let Some(mut output) = output.map(BufReader::new) else {
        return String::new();
    };

    let mut tail = VecDeque::new();
    let mut bytes = vec![];
    let mut window_start = Instant::now();
    let mut lines_in_window = 0;
    while (&mut output)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut bytes)
        .await
        .is_ok_and(|read| read > 0)
    {
        let line = String::from_utf8_lossy(&std::mem::take(&mut bytes))
            .trim_end()
            .to_owned();

        if window_start.elapsed() >= Duration::from_secs(1) {
            window_start = Instant::now();
            lines_in_window = 0;
        }
        lines_in_window += 1;
        if lines_in_window < LINES_PER_S_MAX {
            tracing::info!(pid, line, "driver output");
        } else if lines_in_window == LINES_PER_S_MAX {
            tracing::warn!(
                pid,
                "a driver exceeded the output rate limit; its output is not logged for the rest of this second"
            );
        }

        tail.push_back(line);
        tail.drain(..tail.len().saturating_sub(TAIL_LINES));
    }

    Vec::from(tail).join("\n")
}
