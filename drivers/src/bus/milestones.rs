//! Tracks the startup progress of each device since its bus was opened. It is used to time
//! takeovers and to hold back the first write.
//!
//! ```text
//!   opened ──► connected ──► claimed (if the device or a gate compares epochs) ──► first reading ──► writes allowed
//!                               └─► fenced: an owner with a newer epoch has claimed it
//! ```
//!
//! Each milestone is reached only once. A restart of the bus task does not reset them, because the
//! owner is the same and has already read the device.
//!
//! This module does not depend on requests.

use labkeeper_model::{Name, Timestamp};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The wall-clock times at which one device reached its milestones. `None` means not yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Milestones {
    /// The first connection to its address was opened.
    pub connected_at: Option<Timestamp>,
    /// The device or its gate accepted this owner's claim. Never set for a device without a gate
    /// that needs no claim.
    pub claimed_at: Option<Timestamp>,
    /// The device or its gate first reported a newer owner.
    pub fenced_at: Option<Timestamp>,
    /// Every readable tag had been either read or refused by the device at least once. A device
    /// without readable tags reaches this milestone once it is connected and claimed.
    pub first_reading_at: Option<Timestamp>,
}

/// The milestones of all devices of a bus.
#[derive(Debug)]
pub(super) struct MilestoneTracker(watch::Sender<BTreeMap<Name, Milestones>>);

impl MilestoneTracker {
    /// Starts with no milestone reached.
    pub(super) fn new(devices: impl Iterator<Item = Name>) -> Self {
        Self(watch::Sender::new(
            devices.map(|name| (name, Milestones::default())).collect(),
        ))
    }

    /// Records that a device reached a milestone, unless it had reached it before.
    pub(super) fn mark_reached(
        &self,
        device: &Name,
        milestone: impl FnOnce(&mut Milestones) -> &mut Option<Timestamp>,
        at: Timestamp,
    ) {
        self.0.send_if_modified(|by_device| {
            let Some(reached) = by_device.get_mut(device).map(milestone) else {
                return false;
            };
            let is_first = reached.is_none();
            reached.get_or_insert(at);
            is_first
        });
    }

    /// Copies a device's milestones from the bus that this one replaces.
    pub(super) fn copy(&self, old: &Self, device: &Name) {
        let reached = old.0.borrow().get(device).copied();
        self.0.send_modify(|by_device| {
            by_device.extend(reached.map(|reached| (device.clone(), reached)))
        });
    }

    /// Returns whether the device has had its first reading.
    pub(super) fn has_first_reading(&self, device: &Name) -> bool {
        self.0
            .borrow()
            .get(device)
            .is_some_and(|reached| reached.first_reading_at.is_some())
    }

    /// Returns a receiver with all milestones, which is notified of each new one.
    pub(super) fn watch(&self) -> watch::Receiver<BTreeMap<Name, Milestones>> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milestone_is_recorded_and_notified_only_once() {
        let device = Name::new("plc").unwrap();
        let tracker = MilestoneTracker::new([device.clone()].into_iter());
        let mut watch = tracker.watch();
        assert!(!tracker.has_first_reading(&device) && !watch.has_changed().unwrap());
        tracker.mark_reached(&device, |m| &mut m.first_reading_at, Timestamp(7));
        assert!(tracker.has_first_reading(&device) && watch.has_changed().unwrap());
        assert_eq!(
            watch.borrow_and_update()[&device].first_reading_at,
            Some(Timestamp(7))
        );
        tracker.mark_reached(&device, |m| &mut m.first_reading_at, Timestamp(9));
        assert!(
            !watch.has_changed().unwrap(),
            "a repeated milestone must not notify"
        );
        assert_eq!(watch.borrow()[&device].first_reading_at, Some(Timestamp(7)));
        tracker.mark_reached(
            &Name::new("nobody").unwrap(),
            |m| &mut m.connected_at,
            Timestamp(9),
        );
        assert!(!watch.has_changed().unwrap());
    }
}
