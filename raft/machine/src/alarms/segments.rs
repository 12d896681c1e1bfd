//! Determines the segments that an alarm belongs to. They decide which routes get the alarm, and
//! which users may acknowledge it.
//!
//! The id of a tag's or device's own alarm starts with its segment. From feature level 5 on, the
//! alarms of interlocks and the system alarms belong to the segments of their subject.

use super::rules::interlock_of_alarm;
use super::system::parts;
use crate::outage::Work;
use crate::restores::RestoreState;
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::Alarm;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::system_alarm::Subject;
use labkeeper_model::{AlarmId, Name, TagPath};
use std::collections::BTreeSet;

impl Machine {
    /// Returns the segments of an alarm. An alarm about a node or the whole site has none.
    pub fn alarm_segments(&self, id: &AlarmId, alarm: &Alarm) -> BTreeSet<Name> {
        if let Some(segment) = configured_segment(&self.site, id.area()) {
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

        match parts(id).map(|(kind, subject)| (kind.subject(), subject)) {
            Some((Subject::Segment, segment)) => configured_segment(&self.site, segment)
                .into_iter()
                .collect(),
            Some((Subject::Device | Subject::Program, device)) => {
                segment_of_device(&self.site, device).into_iter().collect()
            }
            None if interlock_of_alarm(&self.site, id).is_none() => BTreeSet::new(),
            _ => segments_of_tags(&self.site, &self.alarm_tags(id)),
        }
    }

    /// Returns the tags of the newest failed restore of a preset.
    pub(super) fn tags_of_failed_restore(&self, preset: &str) -> Vec<TagPath> {
        let newest = self.restores.iter().rfind(|restore| {
            restore.state == RestoreState::Failed && restore.request.preset.as_str() == preset
        });

        match newest {
            Some(restore) => self.tags_to_start(&Work::Restore(restore.request.id)),
            None => Vec::new(),
        }
    }

    pub(super) fn tags_of_paused_work(&self) -> Vec<TagPath> {
        self.suspended_work()
            .filter(|(work, _)| self.is_paused_by_outage(work))
            .flat_map(|(work, _)| self.tags_used_by(work))
            .collect()
    }
}

/// Looks each tag's device up, because it may have moved since the path was stored.
fn segments_of_tags<'a>(
    site: &SiteSpec,
    tags: impl IntoIterator<Item = &'a TagPath>,
) -> BTreeSet<Name> {
    tags.into_iter()
        .filter_map(|tag| segment_of_device(site, tag.device()))
        .collect()
}

fn segment_of_device(site: &SiteSpec, device: &str) -> Option<Name> {
    Some(site.devices.get(device)?.segment.clone())
}

fn configured_segment(site: &SiteSpec, segment: &str) -> Option<Name> {
    Name::new(segment)
        .ok()
        .filter(|_| site.segments.contains_key(segment))
}
