//! Reserves disk space for the Raft log in the file `DATA/reserve`, which is deleted when the disk
//! is nearly full.
//!
//! Identical hosts fill their disks at about the same time, so replication does not protect against
//! this. History recording stops much earlier, at 2 GiB of free space.
//!
//! ```text
//!   free:  0 ── startup waits ── 4 MiB ── the reserve is released ── 64 MiB ── no change ── 128 MiB ── it grows to 256 MiB
//! ```

use labkeeper_host::task::spawn_blocking;
use labkeeper_model::ErrorCode;
use labkeeper_supervision::{ChildError, Context};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::OpenOptions;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const MIB: u64 = 1 << 20;
/// The size of the reserve. It equals the largest size of the log between two snapshots, which is
/// 20,000 entries with 64 commands of 200 bytes each.
const RESERVE_BYTES: u64 = 256 * MIB;
/// The free space below which the reserve is released. It covers what another process can write
/// between two checks at 250 MB/s, and exceeds the largest snapshot.
const LOW_BYTES: u64 = 64 * MIB;
/// The minimum free space for startup. With less, the node would exit again within seconds.
const START_BYTES: u64 = 4 * MIB;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How much the reserve grows per check. It is complete after four minutes, and no log sync has to
/// wait for a large allocation.
const STEP_BYTES: u64 = MIB / 4;

/// Maintains the reserve until the task is cancelled.
pub(crate) async fn run(data_dir: PathBuf, ctx: Context) -> Result<(), ChildError> {
    ctx.ready();

    let mut has_failed = false;
    while ctx
        .token()
        .run_until_cancelled(sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        let dir = data_dir.clone();
        let result = spawn_blocking(move || adjust_reserve(&dir, free_bytes(&dir)?)).await?;
        if let (Err(error), false) = (&result, has_failed) {
            tracing::warn!(%error, "cannot maintain the disk reserve under {}", data_dir.display());
        }
        has_failed = result.is_err();
    }

    Ok(())
}

/// Waits until there is enough free space to start. If the directory cannot be inspected, it
/// returns and lets startup report the error.
pub(crate) async fn wait_for_free_space(data_dir: &Path) {
    let is_full = || free_bytes(data_dir).is_ok_and(|free| free < START_BYTES);
    if is_full() && adjust_reserve(data_dir, 0).is_ok() && is_full() {
        tracing::error!(code = %ErrorCode::DiskFull, "the disk under {} is full; the node will start once there is free space", data_dir.display());
        while is_full() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Checks whether the data directory's disk has space left only for the log. The free space may be
/// the released reserve.
pub(crate) fn is_low_on_space(data_dir: &Path) -> bool {
    usable_bytes(data_dir) == 0
}

/// Returns the free space that the log does not need. It is unlimited if the disk cannot be
/// inspected.
pub(crate) fn usable_bytes(data_dir: &Path) -> u64 {
    free_bytes(data_dir).map_or(u64::MAX, |free| {
        free.saturating_sub(RESERVE_BYTES + LOW_BYTES)
    })
}

fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn adjust_reserve(data_dir: &Path, free: u64) -> io::Result<()> {
    let path = data_dir.join("reserve");
    let reserved = path.metadata().map_or(0, |file| file.len());

    if free < LOW_BYTES && reserved > 0 {
        std::fs::remove_file(path)?;
        tracing::warn!(code = %ErrorCode::DiskFull, mib = reserved / MIB, "the disk is nearly full; released the disk reserve");
    } else if free > 2 * LOW_BYTES && reserved < RESERVE_BYTES {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        fallocate(file, FallocateFlags::empty(), reserved, STEP_BYTES)?;
    }

    Ok(())
}
