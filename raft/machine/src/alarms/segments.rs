//! Determines the segments that an alarm belongs to. They decide which routes get the alarm, and
//! which users may acknowledge it.
//!
//! The id of a tag's or device's own alarm starts with its segment. From feature level 5 on, the
//! alarms of interlocks and the system alarms belong to the segments of their subject.

use super::system::parts;
use crate::outage::Work;
use crate::restores::RestoreState;
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::Alarm;
use labkeeper_model::system_alarm::Subject;
use labkeeper_model::{AlarmId, CommandId, Name, SystemAlarm, TagPath};
use std::collections::BTreeSet;

impl Machine {
    /// Returns the segments of an alarm. An alarm about a node or the whole site has none.
    pub fn alarm_segments(&self, id: &AlarmId, alarm: &Alarm) -> BTreeSet<Name> {
        if let Some(segment) = self.configured_segment(id.area()) {
            return BTreeSet::from([segment]);
        }

        // An alarm can outlast its subject, such as a command's record. Its end concerns every
        // segment for which it was raised.
        let mut segments = self.segments_of_subject(id);
        if segments.is_empty() || !alarm.condition.is_active() {
            segments.extend(alarm.segments.iter().cloned());
        }

        segments
    }

    /// Adds the subject's present segments to the record of an active alarm. `was_active` is the
    /// state before the alarm's latest change.
    pub(super) fn record_segments(&self, id: &AlarmId, alarm: &mut Alarm, was_active: bool) {
        if !alarm.condition.is_active() {
            return;
        }
        if !was_active {
            alarm.segments.clear();
        }

        // Dropping removed segments bounds the record by the size of the site.
        alarm
            .segments
            .retain(|segment| self.has_segment(segment.as_str()));
        alarm.segments.extend(self.segments_of_subject(id));
    }

    fn segments_of_subject(&self, id: &AlarmId) -> BTreeSet<Name> {
        if self.feature_level < FeatureLevel::Five {
            return BTreeSet::new();
        }
        if let Some(interlock) = self.interlock_of_alarm(id) {
            return self.segments_of_tags(&interlock.tags);
        }
        let Some((kind, subject)) = parts(id) else {
            return BTreeSet::new();
        };

        match kind.subject() {
            Subject::Segment => self.configured_segment(subject).into_iter().collect(),
            Subject::Device | Subject::Program => {
                self.segment_of_device(subject).into_iter().collect()
            }
            Subject::Command => {
                let command = CommandId::parse(subject).and_then(|id| self.commands.get(&id));
                self.segments_of_tags(command.map(|command| &command.tag))
            }
            Subject::Preset => self.segments_of_tags(&self.tags_of_failed_restore(subject)),
            Subject::Fixed(_) if kind == SystemAlarm::Outage => {
                self.segments_of_tags(&self.tags_of_paused_work())
            }
            Subject::Fixed(_) if kind == SystemAlarm::OutageHolds => {
                self.segments_of_tags(self.tags_held_after_outage())
            }
            Subject::Fixed(_)
            | Subject::Node
            | Subject::Publisher
            | Subject::Route
            | Subject::Sink
            | Subject::Token => BTreeSet::new(),
        }
    }

    /// Looks each tag's device up, because it may have moved since the path was stored.
    fn segments_of_tags<'a>(&self, tags: impl IntoIterator<Item = &'a TagPath>) -> BTreeSet<Name> {
        tags.into_iter()
            .filter_map(|tag| self.segment_of_device(tag.device()))
            .collect()
    }

    fn segment_of_device(&self, device: &str) -> Option<Name> {
        Some(self.site.devices.get(device)?.segment.clone())
    }

    fn configured_segment(&self, segment: &str) -> Option<Name> {
        Name::new(segment)
            .ok()
            .filter(|_| self.has_segment(segment))
    }

    /// Returns the tags of the newest failed restore of a preset.
    fn tags_of_failed_restore(&self, preset: &str) -> Vec<TagPath> {
        let newest = self.restores.iter().rfind(|restore| {
            restore.state == RestoreState::Failed && restore.request.preset.as_str() == preset
        });

        match newest {
            Some(restore) => self.tags_to_start(&Work::Restore(restore.request.id)),
            None => Vec::new(),
        }
    }

    fn tags_of_paused_work(&self) -> Vec<TagPath> {
        self.suspended_work()
            .filter(|(work, _)| self.is_paused_by_outage(work))
            .flat_map(|(work, _)| self.tags_used_by(work))
            .collect()
    }
}
