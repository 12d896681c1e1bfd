//! Finds the interlock inputs for which the owner's broker has a retained message.
//! A new owner has such an input at once, so a handover does not trip its interlock.

use super::bus_registry::BusRegistry;
use labkeeper_expression::retainable_inputs;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Moment, TagPath};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often the inputs are read. They change only when a bus connects, and a report needs
/// time to reach this node's replica.
const READ_EVERY: Duration = Duration::from_millis(500);

/// The inputs that a broker may retain, and when each segment's were last read.
#[derive(Default)]
pub(super) struct RetainedInputs {
    retainable: BTreeSet<TagPath>,
    read_at: BTreeMap<String, Moment>,
}

impl RetainedInputs {
    pub(super) fn new(site: &SiteSpec) -> Self {
        Self {
            retainable: retainable_inputs(site),
            read_at: BTreeMap::new(),
        }
    }

    /// Returns the segment's retained inputs, or `None` if they have just been read.
    pub(super) fn read(
        &mut self,
        segment: &str,
        buses: &BusRegistry,
        now: Moment,
    ) -> Option<BTreeSet<TagPath>> {
        let last = self.read_at.get(segment);
        if last.is_some_and(|last| now.saturating_since(*last) < READ_EVERY) {
            return None;
        }
        self.read_at.insert(segment.to_owned(), now);

        let of_segment = self
            .retainable
            .iter()
            .filter(|tag| tag.segment() == segment);
        let retained = of_segment.filter(|tag| is_retained(buses, tag));
        Some(retained.cloned().collect())
    }
}

fn is_retained(buses: &BusRegistry, tag: &TagPath) -> bool {
    buses.lock().values().any(|bus| {
        bus.read_stats(|stats| {
            let device = stats.devices.get(tag.device());
            device.is_some_and(|device| device.retained.contains(tag.tag()))
        })
    })
}
