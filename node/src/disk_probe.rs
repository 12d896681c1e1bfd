//! Measures once, at startup, whether this host's disk is fast enough.
//!
//! A lease renewal counts only once it is on disk. If the disk is slower than the lease allows,
//! owners lose their segments in every election. Without this check, the problem would only show
//! during a fault. The check does not delay startup, and only logs a warning.

use labkeeper_config::Timing;
use labkeeper_host::slowest_sync;
use labkeeper_host::task::spawn_blocking;
use std::path::Path;

/// Measures the disk under `dir` in the background, and warns if it is too slow for the timing.
pub fn spawn(dir: &Path, timing: Timing) {
    let dir = dir.to_owned();
    spawn_blocking(move || match slowest_sync(&dir) {
        Ok(slowest) => {
            tracing::debug!("disk probe: the slowest sync took {slowest:.1?}");
            if let Some(warning) = timing.slow_disk_warning(slowest) {
                tracing::warn!("{warning}");
            }
        }
        Err(error) => tracing::warn!(
            "cannot measure the sync time of the disk under {}: {error}",
            dir.display()
        ),
    });
}
