//! Detects a host that has just booted without a battery clock. Its time can look plausible,
//! because it continues from the shutdown.

use labkeeper_model::Timestamp;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

/// A time service has set the clock by this uptime. After a power cut, the network and its time
/// server can need ten minutes.
const SET_WITHIN: Duration = Duration::from_secs(900);
/// A battery clock may keep local time. Without its battery, it is wrong by years.
const BATTERY_ERROR_S_MAX: u64 = 86_400;

static UNSET_BOOT_TIME: OnceLock<Timestamp> = OnceLock::new();

/// Checks whether a battery clock or a time service has set the clock. It reads files, so call it
/// before control starts.
pub fn check_source() {
    let booted = boot_time();
    if super::clock_file().is_some() || Duration::from_nanos(super::boot().0) > SET_WITHIN {
        return;
    }
    let battery_s = std::fs::read_to_string("/sys/class/rtc/rtc0/since_epoch")
        .ok()
        .and_then(|text| text.trim().parse::<i64>().ok());
    let has_battery = battery_s
        .is_some_and(|seconds| seconds.abs_diff(booted.as_millis() / 1_000) <= BATTERY_ERROR_S_MAX);
    if !has_battery && !Path::new("/run/systemd/timesync/synchronized").exists() {
        UNSET_BOOT_TIME.get_or_init(|| booted);
    }
}

/// Returns when the host booted, according to its wall clock. The result moves when that clock is
/// set.
pub fn boot_time() -> Timestamp {
    Timestamp(
        super::host_time()
            .0
            .saturating_sub_unsigned(super::boot().0),
    )
}

/// Returns the [`boot_time`] at the start of the process, if nothing showed that the clock had been
/// set.
pub fn unset_boot_time() -> Option<Timestamp> {
    UNSET_BOOT_TIME.get().copied()
}
