//! Measures the sync latency of the host's disk.

use std::fs::File;
use std::io::{Result, Seek as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

/// Maximum number of writes. If one sync in a hundred is slow, 50 writes detect that with a
/// probability of 40 %. A disk that is always slow is detected at once.
const WRITES_MAX: usize = 50;
/// Time limit for the measurement, not counting the write in progress. It allows 40 ms for each of
/// 50 writes, which is the most that the default timing tolerates.
const MEASURE_MAX: Duration = Duration::from_secs(2);
/// The data of one write: one page, like most log entries.
const PAGE: [u8; 4096] = [0x5a; 4096];

/// Returns the longest of up to 50 `fdatasync` calls, measured within about two seconds.
pub fn slowest_sync(dir: &Path) -> Result<Duration> {
    let path = dir.join(format!(".disk-probe-{}", std::process::id()));
    let mut file = File::create(&path)?;
    // Unlink the file first, so that nothing is left behind however the process ends.
    std::fs::remove_file(&path)?;
    let began = Instant::now();
    let mut slowest = Duration::ZERO;
    for _ in 0..WRITES_MAX {
        let write_started = Instant::now();
        file.rewind()?;
        file.write_all(&PAGE)?;
        file.sync_data()?;
        slowest = slowest.max(write_started.elapsed());
        if began.elapsed() > MEASURE_MAX {
            break;
        }
    }
    Ok(slowest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurement_leaves_no_file_behind() {
        let dir = tempfile::tempdir().expect("a directory");
        let slowest = slowest_sync(dir.path()).expect("a measurement");
        assert!(slowest > Duration::ZERO);
        assert_eq!(
            std::fs::read_dir(dir.path()).expect("a directory").count(),
            0
        );
        assert!(slowest_sync(&dir.path().join("missing")).is_err());
    }
}
