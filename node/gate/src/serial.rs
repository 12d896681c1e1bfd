//! A serial port that this gate holds exclusively.
//!
//! A serial port has no connections, so the gate emulates a TCP reset before each new connection:
//!
//! ```text
//!   flush the kernel's queue (4 kB take 4.7 s at 9600 baud) ──► discard the pending response ──► silence ──► next owner
//!        └ the port has hung up: open it again
//! ```
//!
//! This module does not depend on claims or on the device's protocol.

use super::pipe::ByteStream;
use super::settings::LineSettings;
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use rustix::io::Errno;
use rustix::termios::{
    ControlModes, OptionalActions, QueueSelector, ioctl_tiocexcl, ioctl_tiocnxcl, tcflush,
    tcgetattr, tcsetattr,
};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long to wait for the response to a request whose sender has disconnected. It is five times
/// the 100 ms response time of a slow unit.
const RESPONSE_START_TIMEOUT: Duration = Duration::from_millis(500);
/// The idle time after which a response has certainly ended. USB adapters buffer bytes for up to
/// 16 ms.
const RESPONSE_END_IDLE: Duration = Duration::from_millis(20);
/// Maximum wait for an idle line, because some devices never stop sending. It covers the start of a
/// response plus 263 bytes at 9600 baud. For comparison, a connecting node times out after 2 s.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(800);

/// The reason why a serial port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    /// The device file does not exist, or its hardware is gone.
    #[error("the serial port is not connected")]
    Unplugged,
    /// Another program holds the port.
    #[error("the serial port is in use by another program")]
    InUse,
    /// The gate's user has no permission to open the port.
    #[error("permission to open the serial port was denied")]
    Forbidden,
    /// The path is not a serial port.
    #[error("not a serial port")]
    NotSerialPort,
    /// Any other error from the kernel.
    #[error("the serial port cannot be configured: {0}")]
    Other(#[from] io::Error),
}

impl PortError {
    /// Returns the steps that resolve the error.
    pub const fn remedy(&self) -> &'static str {
        match self {
            Self::Unplugged => "plug it in, and the gate opens it automatically",
            Self::InUse => "find that program with `fuser` and stop it",
            Self::Forbidden => "add the gate's user to the port's group, often dialout",
            Self::NotSerialPort => "ports are listed under /dev/serial/by-id",
            Self::Other(_) => "check that the adapter supports the settings in --line",
        }
    }
}

impl From<Errno> for PortError {
    fn from(errno: Errno) -> Self {
        match errno {
            Errno::NOENT | Errno::NODEV | Errno::NXIO | Errno::IO => Self::Unplugged,
            Errno::BUSY | Errno::AGAIN => Self::InUse,
            Errno::ACCESS | Errno::PERM => Self::Forbidden,
            Errno::NOTTY | Errno::ISDIR => Self::NotSerialPort,
            other => Self::Other(other.into()),
        }
    }
}

/// An open serial port.
#[derive(Debug)]
pub(super) struct SerialPort {
    file: AsyncFd<OwnedFd>,
    gap: Duration,
    last_activity: Mutex<LineActivity>,
}

/// The most recent activity on the line.
#[derive(Clone, Copy, Debug)]
enum LineActivity {
    Sent(Instant),
    Received(Instant),
}

impl SerialPort {
    /// Returns the port in `open_port`, or opens it if there is none or it has hung up. Discards
    /// all data of earlier connections.
    ///
    /// # Errors
    /// Returns [`PortError`] if the port cannot be opened. `open_port` is then `None`.
    pub(super) async fn open_and_drain<'a>(
        open_port: &'a mut Option<Self>,
        path: &Path,
        settings: LineSettings,
    ) -> Result<&'a Self, PortError> {
        let alive = open_port
            .take()
            .filter(|port| tcflush(&port.file, QueueSelector::OFlush).is_ok());
        let port = open_port.insert(alive.map_or_else(|| Self::open(path, settings), Ok)?);
        port.drain_until_idle().await;
        Ok(port)
    }

    fn open(path: &Path, settings: LineSettings) -> Result<Self, PortError> {
        let file = rustix::fs::open(
            path,
            OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        let mut modes = tcgetattr(&file)?;

        // Lock before changing any setting, which would disturb another user of the port. `flock`
        // also applies to root, and `TIOCEXCL` also stops programs that take no lock.
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        ioctl_tiocexcl(&file)?;

        modes.make_raw();
        modes.control_modes = settings.control | ControlModes::CREAD | ControlModes::CLOCAL;
        modes.input_modes = settings.input;
        modes.set_speed(settings.baud)?;
        tcflush(&file, QueueSelector::IOFlush)?;
        tcsetattr(&file, OptionalActions::Now, &modes)?;

        // `tcsetattr` succeeds if it has applied any of the settings. A virtual port works without
        // them, so a difference is no error.
        let applied = tcgetattr(&file)?;
        let ignored = settings
            .differences(applied.output_speed(), applied.control_modes)
            .join(", ");
        if !ignored.is_empty() {
            let remedy = "check that the adapter supports the settings in --line";
            tracing::warn!(port = %path.display(), ignored, remedy, "the serial port did not apply all settings");
        }

        Ok(Self {
            file: register(file)?,
            gap: settings.gap(),
            last_activity: Mutex::new(LineActivity::Received(Instant::now())),
        })
    }

    /// Discards input until the line is idle, because a serial response does not identify its
    /// request.
    async fn drain_until_idle(&self) {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while Instant::now() < deadline {
            let idle_at = Instant::now() + self.gap + RESPONSE_END_IDLE;
            let until = match *self.last_activity.lock() {
                LineActivity::Sent(at) => idle_at.max(at + RESPONSE_START_TIMEOUT),
                LineActivity::Received(_) => idle_at,
            };

            if !matches!(
                timeout_at(until.min(deadline), self.receive(&mut [0; 256])).await,
                Ok(Ok(1..))
            ) {
                return;
            }
        }
    }
}

#[expect(
    deprecated,
    reason = "the replacement is unsafe because the descriptor must stay open and unchanged, which `OwnedFd` guarantees"
)]
fn register(file: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(file)
}

impl ByteStream for SerialPort {
    async fn receive(&self, chunk: &mut [u8]) -> io::Result<usize> {
        let read = |file: &OwnedFd| match rustix::io::read(file, &mut *chunk) {
            // The port was unplugged. Treat it like the end of the stream.
            Err(Errno::IO | Errno::NODEV | Errno::NXIO) => Ok(0),
            read => read.map_err(io::Error::from),
        };
        let length = self.file.async_io(Interest::READABLE, read).await?;
        *self.last_activity.lock() = LineActivity::Received(Instant::now());
        Ok(length)
    }

    /// Waits for the inter-frame gap after a response. There is no gap between the parts of one
    /// request.
    async fn wait_writable(&self) -> io::Result<()> {
        let last = *self.last_activity.lock();
        if let LineActivity::Received(at) = last {
            sleep_until(at + self.gap).await;
        }
        self.file.writable().await.map(drop)
    }

    fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.file.try_io(Interest::WRITABLE, |file| {
            Ok(rustix::io::write(file, bytes)?)
        })?;
        *self.last_activity.lock() = LineActivity::Sent(Instant::now());
        Ok(sent)
    }
}

impl Drop for SerialPort {
    /// Discards the output queue, because closing the port would otherwise block until the queue is
    /// sent. Both calls fail on an unplugged port, but such a port needs neither.
    fn drop(&mut self) {
        let _ = tcflush(&self.file, QueueSelector::OFlush);
        let _ = ioctl_tiocnxcl(&self.file);
    }
}

#[cfg(test)]
#[path = "serial_tests.rs"]
mod tests;
