//! Reads the usage of a disk that may hang.

use labkeeper_host::task::{BlockingTask, spawn_blocking};
use labkeeper_proto::v1;
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

/// How long a check waits for the disk. A network share responds within milliseconds, and a later
/// result is used by the next check.
const READ_WAIT: Duration = Duration::from_millis(100);

/// The usage of the disk under one directory. A hung disk occupies only one thread.
pub(super) struct DiskUsage<'d> {
    dir: &'d Path,
    reading: Option<BlockingTask<io::Result<v1::DiskSpace>>>,
    last: Option<v1::DiskSpace>,
}

impl<'d> DiskUsage<'d> {
    pub(super) const fn new(dir: &'d Path) -> Self {
        Self {
            dir,
            reading: None,
            last: None,
        }
    }

    /// Returns the usage and the directory. While the disk hangs, returns the last result.
    pub(super) async fn read(&mut self) -> Option<(v1::DiskSpace, &'d Path)> {
        let dir = self.dir.to_owned();
        let mut reading = self
            .reading
            .take()
            .unwrap_or_else(|| spawn_blocking(move || disk_space(&dir)));
        let result = timeout(READ_WAIT, &mut reading).await;
        match result {
            Ok(result) => {
                self.last = result
                    .ok()?
                    .inspect_err(|error| tracing::debug!(%error, "cannot read the disk usage"))
                    .ok()
            }
            Err(_) => self.reading = Some(reading),
        }

        Some((self.last?, self.dir))
    }
}

fn disk_space(dir: &Path) -> io::Result<v1::DiskSpace> {
    let disk = rustix::fs::statvfs(dir)?;
    // Exclude the blocks that are reserved for root, because a node should not run as root.
    let usable = disk
        .f_blocks
        .saturating_sub(disk.f_bfree)
        .saturating_add(disk.f_bavail);
    Ok(v1::DiskSpace {
        free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        total_bytes: usable.saturating_mul(disk.f_frsize),
    })
}
