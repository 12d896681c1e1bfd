//! Keeps the disk reserve of the Raft log complete.
//!
//! Identical hosts fill their disks at about the same time, so replication does not protect against
//! this. History recording stops much earlier, at 2 GiB of free space.
//!
//! ```text
//!   free:  0 ── startup waits ── 4 MiB ── the reserve does not grow ── 128 MiB ── it grows to 250 MiB
//! ```

use labkeeper_host::task::spawn_blocking;
use labkeeper_model::ErrorCode;
use labkeeper_raft::store::reserve::{RESERVE_BYTES, Reserve};
use labkeeper_supervision::{ChildError, Context};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const MIB: u64 = 1 << 20;
/// The free space below which the disk is nearly full. It covers what another process can write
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
        let reserve = Reserve::of(&data_dir);
        let result = spawn_blocking(move || adjust(&reserve)).await?;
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
    let reserve = Reserve::of(data_dir);
    let is_full = || reserve.free_bytes().is_ok_and(|free| free < START_BYTES);

    // One file is enough. If another program takes its space, it would also take that of the rest.
    if is_full() && reserve.release_one().is_ok() && is_full() {
        tracing::error!(code = %ErrorCode::DiskFull, "the disk under {} is full; the node will start once there is free space", data_dir.display());
        while is_full() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Checks whether the data directory's disk has space left only for the log.
pub(crate) fn is_low_on_space(data_dir: &Path) -> bool {
    usable_bytes(data_dir) == 0
}

/// Returns the free space that the log and its reserve do not need. It is unlimited if the disk
/// cannot be inspected.
pub(crate) fn usable_bytes(data_dir: &Path) -> u64 {
    Reserve::of(data_dir).free_bytes().map_or(u64::MAX, |free| {
        free.saturating_sub(RESERVE_BYTES + LOW_BYTES)
    })
}

fn adjust(reserve: &Reserve) -> io::Result<()> {
    let free = reserve.free_bytes()?;

    if free < LOW_BYTES && !reserve.is_used_by_log() {
        while reserve.release_one()? {}
    } else if !reserve.convert_released_file()? && free > 2 * LOW_BYTES {
        reserve.grow(STEP_BYTES)?;
    }
    Ok(())
}
