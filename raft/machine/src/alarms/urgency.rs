//! Makes a fault that blinds a whole segment as urgent as the alarms of that segment.

use super::system;
use super::view::tag_alarm_ids;
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, Name, SystemAlarm};

impl Machine {
    /// Returns the highest priority of a segment's tag alarms that are not silenced. It visits
    /// every alarm of the segment.
    pub fn highest_alarm_priority(&self, segment: &str) -> Option<Priority> {
        let ids = tag_alarm_ids(&self.site, &Name::new(segment).ok()?);
        ids.iter()
            .filter_map(|id| self.alarm(id))
            .filter(|alarm| alarm.is_shown())
            .map(|alarm| alarm.priority)
            .min()
    }

    /// Returns the priority with which a system alarm is raised, unless its report has one.
    pub(super) fn priority_for(&self, id: &AlarmId) -> Priority {
        let declared = system::priority(id);
        if self.feature_level < FeatureLevel::Five {
            return declared;
        }
        let Some((SystemAlarm::NoOwner | SystemAlarm::NotControlled, segment)) = system::parts(id)
        else {
            return declared;
        };

        // The segment's alarms are visited once for each outage.
        if let Some(alarm) = self.alarms.get(id)
            && alarm.reported().active.is_some()
        {
            return alarm.priority;
        }

        self.highest_alarm_priority(segment)
            .map_or(declared, |highest| highest.min(declared))
    }
}
