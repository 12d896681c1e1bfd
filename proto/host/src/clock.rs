//! Reads the host's clocks. No other module reads them, and only here can a test skew them.
//!
//! The wall clock gives the time of an event. It can be set and can step. The boot clock measures
//! durations. It keeps running while the host is suspended and is never set, so leases use it.
//!
//! Most timestamps that are compared with the wall clock come from other nodes: deadlines, shelving
//! times and timers. [`now`] therefore returns the site's time. That is this host's time while it
//! agrees with the other nodes, and their time otherwise.
//!
//! If `LABKEEPER_CLOCK_FILE` is set, that file skews both clocks (see [`skew`]). Tests use it to
//! give one of several nodes on a host a wrong clock. Setting the variable logs a warning, and it
//! must not be used for anything else.

mod skew;
mod unset;

pub use unset::{boot_time, check_source, unset_boot_time};

use labkeeper_model::Moment;
use labkeeper_model::Timestamp;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use skew::ClockFile;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The environment variable that names the file which skews the clocks.
const CLOCK_FILE: &str = "LABKEEPER_CLOCK_FILE";

/// Converts this host's time to the time that the nodes agree on.
type Correction = Box<dyn Fn(Timestamp) -> Timestamp + Send + Sync>;
static CORRECTION: OnceLock<Correction> = OnceLock::new();

/// Installs the function that corrects [`now`] to the time of the other nodes.
pub fn set_correction(correction: impl Fn(Timestamp) -> Timestamp + Send + Sync + 'static) {
    // A process runs one node, so this is set only once.
    let _ = CORRECTION.set(Box::new(correction));
}

/// Returns the site's time in UTC.
pub fn now() -> Timestamp {
    CORRECTION
        .get()
        .map_or_else(host_time, |correction| correction(host_time()))
}

/// Returns this host's uncorrected time in UTC. It saturates before 1970 and after 2262.
pub fn host_time() -> Timestamp {
    clock_file().map_or_else(real_wall, |file| {
        let mut file = file.lock();
        file.wall(real_wall(), real_boot())
    })
}

/// Returns the UTC time for the timestamps of log entries while this node is the leader.
pub fn entry_timestamp() -> Timestamp {
    clock_file().map_or_else(real_wall, |file| {
        file.lock().entry_timestamp(real_wall(), real_boot())
    })
}

/// Returns the time on this host's boot clock, which keeps running during suspend and is never set.
pub fn boot() -> Moment {
    clock_file().map_or_else(real_boot, |file| {
        // Read the clock under the lock, so that a later caller never gets an earlier moment.
        let mut file = file.lock();
        file.boot(real_boot)
    })
}

fn real_wall() -> Timestamp {
    let since_epoch = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX))
}

fn real_boot() -> Moment {
    let since_boot = clock_gettime(ClockId::Boottime);
    // Neither field of the time since boot is ever negative. 64 bits of nanoseconds last 584 years.
    let part = |n: i64| u64::try_from(n).unwrap_or(0);
    Moment(
        part(since_boot.tv_sec)
            .saturating_mul(1_000_000_000)
            .saturating_add(part(since_boot.tv_nsec)),
    )
}

/// Returns the file that skews the clocks, if one is set. The environment is checked once, on the
/// first clock read.
fn clock_file() -> Option<&'static Mutex<ClockFile>> {
    static FILE: OnceLock<Option<Mutex<ClockFile>>> = OnceLock::new();
    let open = || {
        let path = std::env::var_os(CLOCK_FILE)?;
        tracing::warn!(
            "{CLOCK_FILE} is set: this node's clocks are skewed by {path:?}. This is for tests only: its leases are NOT safe"
        );
        Some(Mutex::new(ClockFile::new(path.into(), real_boot())))
    };
    FILE.get_or_init(open).as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_clock_follows_real_time() {
        let before = boot();
        let started = std::time::Instant::now();
        while started.elapsed() < Duration::from_millis(2) {
            std::hint::spin_loop();
        }
        let passed = boot().saturating_since(before);
        assert!(passed >= Duration::from_millis(2), "{passed:?}");
        assert!(
            now() > Timestamp::from_millis(1_700_000_000_000),
            "after November 2023"
        );
    }
}
