//! Detects that a device does not respond, or delivers no usable value. This is one alarm per
//! device, independent of the alarms of its tags. The alarm's value is the device's last error.
//!
//! A takeover is not a fault. A new owner therefore reports nothing about a device that it has not
//! reached yet, until [`FIRST_READING_TIMEOUT`] has passed. If the previous owner has reported the
//! fault, the fault stays active.

use crate::AlarmReport;
use crate::condition::{ConditionLevel, RecordedCondition, SEVERITY_INNER};
use crate::freshness::FIRST_READING_TIMEOUT;
use crate::inputs::Now;
use crate::report_queue::ReportQueue;
use labkeeper_model::{Moment, Timestamp, Value};
use std::collections::VecDeque;

/// The maximum number of characters of an error that are reported. At four bytes each, they fit the
/// 1,000 bytes of a stored value.
const ERROR_CHARS_MAX: usize = 250;

/// Whether a device responds, according to its bus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responding {
    Yes,
    /// Several consecutive requests got no response, several consecutive polls did not complete, or
    /// no tag has a usable value.
    No,
    /// It is too early to know, or the device is not being polled.
    Unknown,
}

/// The communication fault detector of one device.
pub struct CommFault {
    since: Moment,
    has_responded: bool,
    reports: ReportQueue,
}

impl CommFault {
    /// Creates a detector that continues from the recorded condition.
    pub fn new(recorded: RecordedCondition, now: Now) -> Self {
        Self {
            since: now.moment,
            has_responded: false,
            reports: ReportQueue::new(recorded),
        }
    }

    /// Handles the bus's current status and last error of the device. Call it periodically.
    pub fn handle(&mut self, responding: Responding, last_error: Option<&str>, now: Now) {
        let is_taking_over =
            !self.has_responded && now.moment.saturating_since(self.since) < FIRST_READING_TIMEOUT;
        match responding {
            Responding::Yes => {
                self.has_responded = true;
                self.reports.set_level(ConditionLevel::Clear, None, now);
            }
            Responding::No if !is_taking_over => {
                let error = last_error
                    .map(|error| Value::Text(error.chars().take(ERROR_CHARS_MAX).collect()));
                self.reports
                    .set_level(ConditionLevel::Active(SEVERITY_INNER), error.as_ref(), now);
            }
            Responding::No | Responding::Unknown => {}
        }

        self.reports.queue_changes(now);
    }

    /// Returns the pending reports, oldest first.
    pub const fn pending(&self) -> &VecDeque<(Timestamp, AlarmReport)> {
        self.reports.pending()
    }

    /// Removes the reports up to the time `up_to`, because they have been committed.
    pub fn mark_delivered(&mut self, up_to: Timestamp) {
        self.reports.mark_delivered(up_to);
    }

    /// Reconciles with the replicated state, which must be at least as new as the last delivered
    /// report.
    pub fn reconcile(&mut self, recorded: RecordedCondition) {
        self.reports.reconcile(recorded);
    }
}
