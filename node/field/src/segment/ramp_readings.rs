//! Keeps the previous owner's last reading of each running ramp. The steps of a ramp are not
//! replicated, so only that reading shows a new owner how far the ramp had come.

use super::context::OwnerContext;
use super::reconfigure::devices_of;
use labkeeper_machine::{Machine, RampState};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{TagPath, Timestamp};
use labkeeper_ownership::arrival::START_DELAY_MAX;
use labkeeper_ownership::output::EarlierReading;
use parking_lot::Mutex;
use std::collections::BTreeMap;

pub(crate) struct RampReadings(Mutex<BTreeMap<TagPath, EarlierReading>>);

impl RampReadings {
    /// Call this before the segment is polled, which replaces the previous owner's samples.
    pub(super) fn collect(context: &OwnerContext, site: &SiteSpec, segment: &str) -> Self {
        let ramps = context
            .cluster
            .read(|machine| running_ramps(machine, site, segment));

        let mut readings = BTreeMap::new();
        for (tag, started) in ramps {
            let Some(sample) = context.latest.last_good(&tag) else {
                continue;
            };

            // An earlier sample may show the target from before the ramp.
            let is_of_ramp = sample.time >= started.saturating_add(START_DELAY_MAX);
            if is_of_ramp && let Some(value) = sample.value.and_then(|value| value.as_f64()) {
                let time = sample.time;
                readings.insert(tag, EarlierReading { value, time });
            }
        }
        Self(Mutex::new(readings))
    }

    /// Returns a reading only once, because it says nothing about this owner's own steps.
    pub(crate) fn take(&self, tag: &TagPath) -> Option<EarlierReading> {
        self.0.lock().remove(tag)
    }
}

/// Returns the segment's tags with a running ramp, and when each ramp was last started.
fn running_ramps(machine: &Machine, site: &SiteSpec, segment: &str) -> Vec<(TagPath, Timestamp)> {
    let mut ramps = Vec::new();

    for (name, device) in devices_of(site, segment) {
        for (tag, spec) in &device.tags {
            if !spec.access.is_writable() {
                continue;
            }

            let path = TagPath::new(&device.segment, name, tag);
            if let Some(ramp) = machine.ramp(&path)
                && ramp.state == RampState::Ramping
                && let Some((_, started)) = ramp.start
            {
                ramps.push((path, started));
            }
        }
    }
    ramps
}
