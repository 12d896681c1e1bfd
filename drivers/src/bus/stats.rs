//! The statistics of a bus, for metrics and status output.

use crate::driver::{DriverError, TransientCause};
use crate::health::HealthState;
use labkeeper_model::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Failed requests by kind, since the bus was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorCounts {
    /// No response arrived in time.
    pub timeout: u64,
    /// The connection could not be opened, or was lost.
    pub unreachable: u64,
    /// The device was busy.
    pub busy: u64,
    /// The response violated the protocol.
    pub protocol: u64,
    /// The device rejected the request.
    pub refused: u64,
    /// The request cannot succeed with the current configuration.
    pub permanent: u64,
    /// An owner with a newer epoch has claimed the device.
    pub fenced: u64,
}

impl ErrorCounts {
    /// Increments the counter for the kind of `error`.
    pub(super) const fn count(&mut self, error: &DriverError) {
        let counter = match error {
            DriverError::Transient {
                cause: TransientCause::Timeout,
                ..
            } => &mut self.timeout,
            DriverError::Transient {
                cause: TransientCause::Unreachable,
                ..
            } => &mut self.unreachable,
            DriverError::Transient {
                cause: TransientCause::Busy,
                ..
            } => &mut self.busy,
            DriverError::Protocol { .. } => &mut self.protocol,
            DriverError::Refused { .. } => &mut self.refused,
            DriverError::Permanent { .. } => &mut self.permanent,
            DriverError::Fenced { .. } => &mut self.fenced,
        };
        *counter += 1;
    }

    /// Returns the sum of all counters.
    pub const fn total(&self) -> u64 {
        self.timeout
            + self.unreachable
            + self.busy
            + self.protocol
            + self.refused
            + self.permanent
            + self.fenced
    }
}

/// The statistics of one device's command queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueStats {
    /// Queued writes.
    pub writes: usize,
    /// Queued single reads.
    pub reads: usize,
    /// Writes that were refused because the queue was full.
    pub writes_refused: u64,
    /// Single reads that were refused because the queue was full.
    pub reads_refused: u64,
}

/// The statistics of one device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceStats {
    pub health: HealthState,
    /// Whether the last request or connection attempt got no valid response. Until this run of the
    /// bus has read the device, that includes earlier failures.
    pub is_failing: bool,
    /// Whether the device is failing, and has had a timeout or several failures. A single crash of
    /// a driver does not count.
    pub is_silent: bool,
    /// Requests sent to the device.
    pub requests: u64,
    /// Requests that failed, by kind.
    pub errors: ErrorCounts,
    /// Requests that succeeded. The latest request is excluded because it may still fail, so this
    /// counter never decreases.
    pub succeeded: u64,
    /// Polls that began late, by more than a tenth of their period.
    pub late: u64,
    /// Polls that were skipped because the bus was busy. Polls omitted during a backoff are not
    /// counted.
    pub skipped: u64,
    /// Polls that took longer than their interval.
    pub overruns: u64,
    /// Writes whose response took longer than the device's `effect`.
    pub slow_writes: u64,
    /// The interval of the device's fastest polls: the configured one, or a multiple of it while
    /// polls overrun.
    pub poll_interval_effective: Duration,
    pub queues: QueueStats,
    /// The tags for which the broker has sent a retained message with a time.
    pub retained: BTreeSet<Name>,
    /// The message of the last error. It is kept after the device has recovered.
    pub last_error: Option<String>,
}

impl DeviceStats {
    /// Records that a request or a connection attempt got no valid response. Call it before
    /// `is_failing` is updated.
    pub(super) const fn record_failure(&mut self, error: &DriverError) {
        self.is_silent = self.is_failing
            || matches!(
                error,
                DriverError::Transient {
                    cause: TransientCause::Timeout,
                    ..
                }
            );
    }
}

/// The statistics of one bus.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BusStats {
    /// The health of the connection. It stays online until an attempt to reopen the connection
    /// fails.
    pub link: HealthState,
    /// Whether an attempt to open the connection is in progress.
    pub is_connecting: bool,
    /// Attempts to open the connection.
    pub connects: u64,
    /// Connection attempts that failed.
    pub connect_errors: u64,
    /// The error of the last failed connection attempt.
    pub last_connect_error: Option<String>,
    /// Requests sent, commands included.
    pub requests: u64,
    /// Writes that a device confirmed.
    pub writes: u64,
    /// The statistics of each device, by name.
    pub devices: BTreeMap<Name, DeviceStats>,
}

impl BusStats {
    /// Returns the failed requests of all devices, by kind.
    pub fn errors(&self) -> ErrorCounts {
        self.devices.values().map(|device| device.errors).fold(
            ErrorCounts::default(),
            |sum, device| ErrorCounts {
                timeout: sum.timeout + device.timeout,
                unreachable: sum.unreachable + device.unreachable,
                busy: sum.busy + device.busy,
                protocol: sum.protocol + device.protocol,
                refused: sum.refused + device.refused,
                permanent: sum.permanent + device.permanent,
                fenced: sum.fenced + device.fenced,
            },
        )
    }

    /// Returns the sum of the queue statistics of all devices.
    pub fn queues(&self) -> QueueStats {
        self.devices.values().map(|device| device.queues).fold(
            QueueStats::default(),
            |sum, device| QueueStats {
                writes: sum.writes + device.writes,
                reads: sum.reads + device.reads,
                writes_refused: sum.writes_refused + device.writes_refused,
                reads_refused: sum.reads_refused + device.reads_refused,
            },
        )
    }

    /// Returns the number of late polls of all devices.
    pub fn late(&self) -> u64 {
        self.devices.values().map(|device| device.late).sum()
    }

    /// Returns the number of polls of all devices that were skipped because the bus was busy.
    pub fn skipped(&self) -> u64 {
        self.devices.values().map(|device| device.skipped).sum()
    }
}
