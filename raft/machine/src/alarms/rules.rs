//! Determines which alarms exist, and which rules each follows.

use super::system;
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::{Merging, Rules};
use labkeeper_model::site::{
    AlarmClass, AlarmSpec, DeviceSpec, InterlockSpec, InterlockStage, Priority, TagSpec,
};
use labkeeper_model::{AlarmId, SystemAlarm};

/// The configuration of a tag's alarm.
#[derive(Clone, Copy, Debug)]
pub struct ConfiguredAlarm<'a> {
    pub device: &'a DeviceSpec,
    pub tag: &'a TagSpec,
    pub spec: &'a AlarmSpec,
}

impl Machine {
    /// Returns the configuration of an alarm; `None` if it is not an alarm of a tag.
    pub fn configured_alarm(&self, id: &AlarmId) -> Option<ConfiguredAlarm<'_>> {
        let (path, name) = id.tag_and_name()?;
        let (device, tag) = self.site.tag(&path)?;
        let spec = tag.alarms.iter().find(|spec| spec.name.as_str() == name)?;
        Some(ConfiguredAlarm { device, tag, spec })
    }

    /// Returns the device, if the id is that of a device's communication fault.
    pub(super) fn comm_fault_device(&self, id: &AlarmId) -> Option<&DeviceSpec> {
        let mut parts = id.as_str().split('/');
        let segment = parts.next()?;
        let device = parts.next()?;
        if parts.next() != Some("comm-fault") || parts.next().is_some() {
            return None;
        }

        self.site
            .devices
            .get(device)
            .filter(|spec| spec.segment.as_str() == segment)
    }

    /// Returns whether the alarm is one that a segment's owner reports: an alarm of a tag, or a
    /// communication fault.
    pub(crate) fn is_field_alarm(&self, id: &AlarmId) -> bool {
        self.configured_alarm(id).is_some() || self.comm_fault_device(id).is_some()
    }

    /// Returns whether the alarm exists for as long as the configuration and the nodes stay the
    /// same. The record of any other alarm is removed when it is back to normal.
    pub(crate) fn is_permanent_alarm(&self, id: &AlarmId) -> bool {
        self.is_field_alarm(id)
            || self.interlock_alarm_priority(id).is_some()
            || self.is_permanent_system_alarm(id)
    }

    /// Returns the interlock's priority, if the id is that of an alarm about a configured
    /// interlock.
    pub(crate) fn interlock_alarm_priority(&self, id: &AlarmId) -> Option<Priority> {
        self.interlock_of_alarm(id).map(|spec| spec.priority)
    }

    pub(super) fn interlock_of_alarm(&self, id: &AlarmId) -> Option<&InterlockSpec> {
        let rest = id.as_str().strip_prefix("interlock/")?;
        let (name, alarm_kind) = rest.split_once('/')?;
        if !matches!(alarm_kind, "tripped" | "defeated") {
            return None;
        }

        self.site.interlocks.get(name)
    }

    /// Returns the rules of an alarm; `None` if there is no such alarm.
    pub(crate) fn alarm_rules(&self, id: &AlarmId) -> Option<Rules> {
        let mut rules = self.declared_rules(id)?;
        rules.merging = self.merging(id);
        Some(rules)
    }

    fn merging(&self, id: &AlarmId) -> Merging {
        if self.feature_level < FeatureLevel::Five {
            Merging::AllCycles
        } else if self.recurs_only_after_user_action(id) {
            Merging::Never
        } else {
            Merging::Repeats
        }
    }

    /// Returns whether the alarm is a bypass, a trip that needs a reset, or paused work. A user who
    /// has reset or resumed must learn of the next one, even if the alarm was never acknowledged.
    pub(super) fn recurs_only_after_user_action(&self, id: &AlarmId) -> bool {
        if id.system_kind() == Some(SystemAlarm::Outage) {
            return true;
        }

        let rest = id.as_str().strip_prefix("interlock/");
        match rest.and_then(|rest| rest.split_once('/')) {
            Some((_, "defeated")) => true,
            Some((name, "tripped")) => self
                .site
                .interlocks
                .get(name)
                .is_some_and(|spec| spec.stage == InterlockStage::Protect),
            _ => false,
        }
    }

    fn declared_rules(&self, id: &AlarmId) -> Option<Rules> {
        if let Some(configured) = self.configured_alarm(id) {
            let class = configured
                .spec
                .class
                .as_ref()
                .and_then(|class| self.site.classes.get(class));
            return Some(Rules::of(
                configured.spec,
                class.unwrap_or(&AlarmClass::default()),
            ));
        }

        if let Some(device) = self.comm_fault_device(id) {
            return Some(Rules::plain(device.comm_priority));
        }

        let exists = self.is_permanent_alarm(id) || self.alarms.get(id).is_some();
        exists.then(|| self.internal_rules(id, None))
    }

    /// Returns the rules of an alarm that the state machine raises itself. If `priority` is `None`,
    /// the priority comes from the alarm's record. Without a record, it comes from the alarm's
    /// interlock or its kind.
    pub(super) fn internal_rules(&self, id: &AlarmId, priority: Option<Priority>) -> Rules {
        let recorded = self.alarms.get(id).map(|alarm| alarm.priority);
        let priority = priority
            .or(recorded)
            .or(self.interlock_alarm_priority(id))
            .unwrap_or_else(|| system::priority(id));
        system::rules(id, priority)
    }
}
