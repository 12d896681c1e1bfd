//! The alarm `not-safe`, which has one instance for each device.

use crate::segment::Segment;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_model::{SystemAlarm, TagPath};
use labkeeper_ownership::safe_check::Safety;
use std::collections::{BTreeMap, BTreeSet};

/// Raises `not-safe` for each device with an output that is not confirmed safe. Clears it for the
/// devices that have no pending output.
pub(crate) fn update_alarms(segment: &Segment, outputs: &[(TagPath, Safety)]) {
    let mut unconfirmed: BTreeMap<&str, Vec<&(TagPath, Safety)>> = BTreeMap::new();
    for output in outputs {
        let (tag, safety) = output;
        if !matches!(safety, Safety::Confirmed | Safety::OnItsWay) {
            unconfirmed.entry(tag.device()).or_default().push(output);
        }
    }

    let devices = segment.site.devices.iter();
    for (device, _) in devices.filter(|(_, device)| device.segment.as_str() == segment.name) {
        let Some(outputs) = unconfirmed.get(device.as_str()) else {
            segment.owner_alarms.set(SystemAlarm::NotSafe, device, None);
            continue;
        };

        let alarm = SystemAlarm::NotSafe.id(device);
        let recorded = segment
            .context
            .cluster
            .read(|machine| machine.recorded_report(&alarm));
        let announced = recorded.map(|report| report.causes).unwrap_or_default();

        let mut texts = BTreeSet::new();
        let mut causes = vec![];
        for (tag, safety) in outputs.iter().copied() {
            if let Safety::NotConfirmed(cause) = safety {
                texts.insert(format!("{tag} is not confirmed safe: {cause}"));
                causes.push(tag.to_string());
            } else if announced.contains(tag.as_str()) {
                // A new owner judges the outputs one by one, and must not announce them again.
                causes.push(tag.to_string());
            }
        }

        if !texts.is_empty() {
            let report = SystemReport::new(alarm, true, Vec::from_iter(texts).join("; "));
            segment.owner_alarms.set_report(&report.with_causes(causes));
        }
    }
}
