//! Detects whether alarm conditions hold. The owner of a segment runs this on its readings.
//!
//! ```text
//!   every reading ---> evaluator: level, change or unusable ------+
//!   time passing ----> freshness: time without a usable reading --+-> report queue: rate limit ---> log ---> state machine
//!   bus health ------> comm fault: a device does not respond -----+         ^                                     |
//!                                                                           +--------- recorded condition --------+
//! ```
//!
//! A *report* states that a condition holds, has ended, or cannot be evaluated. It is not an alarm
//! transition, because the replicated state machine handles acknowledgement, shelving and latching.
//! The owner decides the delays before it limits its reports. The state machine times them too, so
//! that they outlast the owner.
//!
//! Reporting is level-triggered, which means that a detector compares its result with the
//! replicated state. So a lost report is sent again, and a new owner continues where the previous
//! one stopped, with the same hysteresis state.
//!
//! This crate does not depend on sockets, tasks, consensus or encodings, and never reads a clock
//! (`clippy.toml` forbids it).

mod budget;
mod clocks;
mod comm_fault;
mod condition;
mod debounce;
mod delays;
mod detector;
mod episode;
mod evaluator;
mod freshness;
mod inputs;
mod levels;
mod node_monitors;
mod rate;
mod replay;
mod report_queue;
mod segment_detectors;
mod suppression;
mod sync_monitor;
mod trigger;

pub use budget::{REPORT_BURST, REPORT_INTERVAL};
pub use clocks::{ClockOffset, RoundTrips, clock_skew_ms};
pub use comm_fault::{CommFault, Responding};
pub use condition::{ConditionLevel, RecordedCondition, SEVERITY_INNER, SEVERITY_OUTER};
pub use debounce::Debounce;
pub use detector::{Detector, PastWindow};
pub use freshness::{FIRST_READING_TIMEOUT, stale_timeout};
pub use inputs::{Inputs, LastWrite, Now, RampPosition};
pub use labkeeper_model::AlarmReport;
pub use node_monitors::{
    CLOCK_SKEW_S, ClockMonitor, DISK_USED, DiskMonitor, HISTORY_USED, HistoryMonitor,
};
pub use rate::POINTS_PER_WINDOW;
pub use replay::other_inputs;
pub use report_queue::CALM_AFTER;
pub use segment_detectors::{PendingReport, SegmentDetectors};
pub use sync_monitor::SyncMonitor;
