//! The alarm `not-safe`, which has one instance for each device.

use crate::segment::Segment;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_model::{CommandState, Name, Quality, SystemAlarm, TagPath};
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

/// Keeps the outputs in doubt whose demand has ended, although a user still wants them safe. The
/// end of the alarm would otherwise say that they are. `previous` is the last result of this call,
/// or `None` at the start of an ownership or a configuration.
pub(crate) fn add_abandoned_outputs(
    segment: &Segment,
    previous: Option<&[(TagPath, Safety)]>,
    outputs: &mut Vec<(TagPath, Safety)>,
) {
    let doubted: Vec<TagPath> = match previous {
        Some(previous) => previous
            .iter()
            .filter(|(_, safety)| matches!(safety, Safety::NotConfirmed(_)))
            .map(|(tag, _)| tag.clone())
            .collect(),
        None => announced_outputs(segment),
    };
    if doubted.is_empty() {
        return;
    }

    let demanded: BTreeSet<TagPath> = outputs.iter().map(|(tag, _)| tag.clone()).collect();
    for tag in doubted {
        if !demanded.contains(&tag) && misses_safe_setpoint(segment, &tag) {
            let cause = "it has not reached its setpoint, which is the safe value";
            outputs.push((tag, Safety::NotConfirmed(cause.into())));
        }
    }
}

/// Returns the outputs of the segment that the replicated alarms name.
fn announced_outputs(segment: &Segment) -> Vec<TagPath> {
    let devices = segment.site.devices.iter();
    let own = devices.filter(|(_, device)| device.segment.as_str() == segment.name);

    segment.context.cluster.read(|machine| {
        own.filter_map(|(name, _)| machine.recorded_report(&SystemAlarm::NotSafe.id(name)))
            .flat_map(|report| report.causes)
            .filter_map(|cause| TagPath::parse(&cause).ok())
            .collect()
    })
}

/// Returns whether a tag has an unverified setpoint for its safe value, which its readback lacks.
fn misses_safe_setpoint(segment: &Segment, tag: &TagPath) -> bool {
    let cluster = &segment.context.cluster;
    let unverified = cluster.read(|machine| {
        let setpoint = machine.setpoint(tag)?;
        (setpoint.state != CommandState::Verified).then(|| setpoint.value.clone())
    });

    let (Some(value), Some((_, spec))) = (unverified, segment.site.tag(tag)) else {
        return false;
    };
    let name = Name::new(tag.tag()).ok();
    let verify = name.and_then(|name| spec.verification(&name, &value));
    let Some(verify) = verify.filter(|_| spec.is_safe(&value)) else {
        return false;
    };

    let readback = tag.sibling(&verify.readback);
    let reading = readback.and_then(|readback| segment.inputs().timed_input(&readback));
    let actual =
        reading.and_then(|(input, _)| input.value.filter(|_| input.quality == Quality::Good));
    !actual.is_some_and(|actual| actual.within(&value, verify.tolerance))
}
