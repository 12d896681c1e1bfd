//! The alarm `not-safe`, which has one instance for each device.

use crate::segment::Segment;
use labkeeper_model::{SystemAlarm, TagPath};
use labkeeper_ownership::safe_check::Safety;
use std::collections::{BTreeMap, BTreeSet};

/// Raises `not-safe` for each device with an output that is not confirmed safe. Clears it for the
/// devices that have no pending output.
pub(crate) fn update_alarms(segment: &Segment, outputs: &[(TagPath, Safety)]) {
    let mut causes: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (tag, safety) in outputs
        .iter()
        .filter(|(_, safety)| *safety != Safety::Confirmed)
    {
        let of_device = causes.entry(tag.device()).or_default();
        if let Safety::NotConfirmed(cause) = safety {
            of_device.insert(format!("{tag} is not confirmed safe: {cause}"));
        }
    }
    for (device, _) in segment
        .site
        .devices
        .iter()
        .filter(|(_, device)| device.segment.as_str() == segment.name)
    {
        let text = causes
            .remove(device.as_str())
            .map(|causes| Vec::from_iter(causes).join("; "));
        if text.as_deref() != Some("") {
            segment.owner_alarms.set(SystemAlarm::NotSafe, device, text);
        }
    }
}
