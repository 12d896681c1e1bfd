//! Remembers that an output was forced, so that work that was accepted earlier cannot undo that.
//!
//! An interlock blocks writes only while it is tripped. A paused ramp or a retry can outlast a
//! short trip or a late renewal of the lease.

use labkeeper_model::{ErrorCode, LogIndex, Moment, Value};

/// The latest forcing of one output.
#[derive(Clone, Debug)]
pub struct Override {
    /// `None` if the output was only stopped.
    pub safe: Option<Value>,
    /// The last log entry that this node had applied. Work up to this entry is refused permanently.
    pub applied: LogIndex,
    /// Newer work waits until this time.
    pub blocks_until: Moment,
    /// The error code of the work that is refused.
    pub code: ErrorCode,
    pub reason: String,
}

impl Override {
    /// Returns the error for work that needs `target`, if it was accepted before the forcing.
    /// `began` is the log entry at which the work began.
    pub(super) fn refusal(&self, target: &Value, began: LogIndex) -> Option<(ErrorCode, String)> {
        if self.is_safe_value(target) || began > self.applied {
            return None;
        }
        Some((self.code, self.reason.clone()))
    }

    /// Checks a write of any origin. Returns the reason if the output must keep its safe value.
    pub fn check_write(&self, target: &Value, now: Moment) -> Result<(), String> {
        if self.is_safe_value(target) || now >= self.blocks_until {
            return Ok(());
        }
        Err(self.reason.clone())
    }

    /// Writing the safe value cannot undo the forcing, so it is always allowed.
    fn is_safe_value(&self, target: &Value) -> bool {
        self.safe
            .as_ref()
            .is_some_and(|safe| safe.within(target, 0.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_work_is_refused_and_newer_work_waits() {
        let off = Value::U64(0);
        let on = Value::U64(70);
        let forcing = Override {
            safe: Some(off.clone()),
            applied: 7,
            blocks_until: Moment(5),
            code: ErrorCode::WriteFailed,
            reason: String::new(),
        };

        assert_eq!(
            [(&on, 7), (&on, 8), (&off, 7)]
                .map(|(value, began)| forcing.refusal(value, began).is_none()),
            [false, true, true]
        );
        assert_eq!(
            [(&on, 4), (&on, 5), (&off, 4)]
                .map(|(value, at)| forcing.check_write(value, Moment(at)).is_ok()),
            [false, true, true]
        );
    }
}
