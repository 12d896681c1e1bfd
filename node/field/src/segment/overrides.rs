//! Remembers which tags were forced to their safe values, so that work that was accepted earlier
//! cannot undo that.
//!
//! An interlock blocks writes only while it is tripped. A paused ramp or a retry can outlast a
//! short trip or a late renewal of the lease.

use labkeeper_model::{ErrorCode, LogIndex, Moment, TagPath, Value};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The latest forcing of one tag.
#[derive(Clone, Debug)]
pub struct Override {
    pub safe: Value,
    /// The last log entry that this node had applied. Work up to this entry is refused permanently.
    pub applied: LogIndex,
    /// Newer work waits until this time.
    pub blocks_until: Moment,
    pub code: ErrorCode,
    pub reason: String,
}

/// The overrides of one segment under one epoch.
#[derive(Default)]
pub struct Overrides(Mutex<BTreeMap<TagPath, Override>>);

impl Overrides {
    pub(super) fn insert(&self, tag: TagPath, new: Override) {
        let mut overrides = self.0.lock();
        let blocks_until = overrides.get(&tag).map_or(new.blocks_until, |old| {
            old.blocks_until.max(new.blocks_until)
        });
        let applied = overrides
            .get(&tag)
            .map_or(new.applied, |old| old.applied.max(new.applied));
        overrides.insert(
            tag,
            Override {
                applied,
                blocks_until,
                ..new
            },
        );
    }

    /// Returns the error that ends work which began at the log entry `began` and would now write
    /// `value`.
    #[must_use]
    pub fn refusal(
        &self,
        tag: &TagPath,
        value: &Value,
        began: LogIndex,
    ) -> Option<(ErrorCode, String)> {
        self.against(tag, value)
            .filter(|found| began <= found.applied)
            .map(|found| (found.code, found.reason))
    }

    /// Checks a write of any origin.
    ///
    /// # Errors
    /// Returns the reason if the tag must still keep its safe value.
    pub fn check_write(&self, tag: &TagPath, value: &Value, now: Moment) -> Result<(), String> {
        self.against(tag, value)
            .filter(|found| now < found.blocks_until)
            .map_or(Ok(()), |found| Err(found.reason))
    }

    fn against(&self, tag: &TagPath, value: &Value) -> Option<Override> {
        self.0
            .lock()
            .get(tag)
            .filter(|found| !found.safe.within(value, 0.0))
            .cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_work_is_refused_and_newer_work_waits() {
        let (overrides, tag) = (
            Overrides::default(),
            TagPath::parse("a/oven/heater").unwrap(),
        );
        let (off, on) = (Value::U64(0), Value::U64(70));
        let forcing = Override {
            safe: off.clone(),
            applied: 7,
            blocks_until: Moment(5),
            code: ErrorCode::WriteFailed,
            reason: String::new(),
        };
        overrides.insert(tag.clone(), forcing);
        assert_eq!(
            [(&on, 7), (&on, 8), (&off, 7)]
                .map(|(value, began)| overrides.refusal(&tag, value, began).is_none()),
            [false, true, true]
        );
        assert_eq!(
            [(&on, 4), (&on, 5), (&off, 4)]
                .map(|(value, at)| overrides.check_write(&tag, value, Moment(at)).is_ok()),
            [false, true, true]
        );
    }
}
