//! Applies a new site configuration to a segment, by deriving the next snapshot from the current
//! one (ADR 0059).
//!
//! The snapshots share the interlocks, the readings and everything that belongs to unchanged
//! devices. The segment's tasks follow the newest snapshot. A job keeps the one with which it
//! started, and stops if its own device changes.

use super::Segment;
use super::reconfigure::{SegmentEdit, keeps_reading};
use labkeeper_host::clock;
use labkeeper_model::Name;
use labkeeper_model::site::SiteSpec;
use std::sync::Arc;
use tokio::sync::watch;

/// The control of one device with one configuration. The value says whether it is stopping, and
/// each job holds a receiver.
pub(super) type DeviceRun = watch::Sender<bool>;

impl Segment {
    /// Returns the newest snapshot of this segment.
    pub fn current(self: &Arc<Self>) -> Arc<Self> {
        self.newest
            .borrow()
            .upgrade()
            .unwrap_or_else(|| Arc::clone(self))
    }

    /// Returns whether a device's jobs must end, because its configuration has changed since this
    /// snapshot or the segment is stopping.
    pub fn is_stopping(&self, device: &Name) -> bool {
        self.runs.get(device).is_none_or(|run| *run.borrow())
    }

    /// Returns whether a device has run without a restart since an earlier snapshot.
    pub fn continues(&self, earlier: &Self, device: &Name) -> bool {
        self.runs
            .get(device)
            .zip(earlier.runs.get(device))
            .is_some_and(|(run, earlier)| run.same_channel(earlier))
    }

    /// Registers a job. A planned stop of the device waits until the result is dropped.
    pub(crate) fn register_job(&self, device: &Name) -> Option<watch::Receiver<bool>> {
        self.runs.get(device).map(DeviceRun::subscribe)
    }

    /// Tells a device's jobs to end.
    pub(super) fn stop_jobs(&self, device: &Name) {
        if let Some(run) = self.runs.get(device) {
            run.send_replace(true);
        }
    }

    /// Retires the changed devices, and returns the snapshot for `site`. Its new buses have not
    /// started, and the old ones still run.
    pub(super) fn edited(&self, site: &Arc<SiteSpec>, edit: &SegmentEdit) -> Self {
        let mut next = Self {
            site: Arc::clone(site),
            ..self.clone()
        };

        for device in &edit.changed {
            self.stop_jobs(device);
            if let Some(bus) = self.bus_of(device) {
                bus.retire(device);
            }
            next.runs.remove(device);
        }

        if edit.changed.is_empty() {
            self.recording.apply_config(site);
        } else {
            self.raw_readings.reconfigure(site, &self.name, |tag| {
                !edit.changed.contains(tag.device()) || keeps_reading(&self.site, site, tag)
            });
            self.alarm_feed.set_tags(self.raw_readings.tags());
            self.calculator
                .reconfigure(site, &self.name, &self.raw_readings);
            next.recording = Arc::new(self.context.recorder.continue_recording(
                &self.recording,
                site,
                clock::boot(),
            ));
        }

        self.interlocks.reconfigure(site, &self.name);
        next.buses
            .retain(|address, _| !edit.addresses.contains_key(address));
        next.open_devices();
        next
    }

    /// Makes this the newest snapshot.
    pub(super) fn publish(self) -> Arc<Self> {
        let segment = Arc::new(self);
        segment.newest.send_replace(Arc::downgrade(&segment));
        segment
    }
}
