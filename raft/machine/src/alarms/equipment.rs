//! Finds the devices and the tags that an alarm concerns. Many alarms do not have them in their id,
//! such as that of an interlock.

use super::rules::interlock_of_alarm;
use super::system::parts;
use crate::Machine;
use labkeeper_model::system_alarm::Subject;
use labkeeper_model::{AlarmId, CommandId, SystemAlarm, TagPath};
use std::collections::BTreeSet;

impl Machine {
    /// Returns an alarm's own tag, or the outputs that it is about.
    pub fn alarm_tags(&self, id: &AlarmId) -> Vec<TagPath> {
        if let Some(interlock) = interlock_of_alarm(&self.site, id) {
            return interlock.tags.clone();
        }
        let Some((kind, subject)) = parts(id) else {
            let (tag, _) = id.as_str().rsplit_once('/').unwrap_or_default();
            return TagPath::parse(tag).into_iter().collect();
        };

        match (kind, kind.subject()) {
            (SystemAlarm::SetpointLost, _) => self.lost_setpoints_of(subject),
            (SystemAlarm::Outage, _) => self.tags_of_paused_work(),
            (SystemAlarm::OutageHolds, _) => self
                .holds
                .tags_held_after_outage(&self.drifts)
                .cloned()
                .collect(),
            (_, Subject::Preset) => self.tags_of_failed_restore(subject),
            (_, Subject::Command) => {
                let command = CommandId::parse(subject).and_then(|id| self.commands.get(&id));
                Vec::from_iter(command.map(|command| command.tag.clone()))
            }
            _ => vec![],
        }
    }

    /// Returns the configured devices that an alarm concerns, each as "segment/device".
    pub fn alarm_devices(&self, id: &AlarmId) -> BTreeSet<String> {
        let tags = self.alarm_tags(id);
        let mut names: Vec<&str> = tags.iter().map(TagPath::device).collect();

        match parts(id).map(|(kind, subject)| (kind.subject(), subject)) {
            Some((Subject::Device | Subject::Program, device)) => names.push(device),
            Some((Subject::Segment, segment)) => {
                let devices = self.site.devices.iter();
                let of_segment = devices.filter(|(_, device)| device.segment.as_str() == segment);
                names.extend(of_segment.map(|(name, _)| name.as_str()));
            }
            None if self.has_segment(id.area()) => names.extend(id.as_str().split('/').nth(1)),
            _ => {}
        }

        let path = |name: &str| Some(format!("{}/{name}", self.site.devices.get(name)?.segment));
        names.into_iter().filter_map(path).collect()
    }

    fn lost_setpoints_of(&self, device: &str) -> Vec<TagPath> {
        let tags = self.setpoints.keys();
        tags.filter(|tag| tag.device() == device && self.is_setpoint_lost(tag))
            .cloned()
            .collect()
    }
}
