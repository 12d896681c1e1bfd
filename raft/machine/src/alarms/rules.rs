//! Determines which alarms exist, and which rules each follows.

use super::system::is_permanent_system_alarm;
use super::{Alarms, system};
use crate::cluster::nodes::Nodes;
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::{Merging, Rules};
use labkeeper_model::site::{
    AlarmClass, AlarmSpec, DeviceSpec, InterlockSpec, InterlockStage, Priority, SiteSpec, TagSpec,
};
use labkeeper_model::{AlarmId, SystemAlarm};

/// The configuration of a tag's alarm.
#[derive(Clone, Copy, Debug)]
pub struct ConfiguredAlarm<'a> {
    pub device: &'a DeviceSpec,
    pub tag: &'a TagSpec,
    pub spec: &'a AlarmSpec,
}

impl Alarms {
    fn declared_rules(&self, site: &SiteSpec, nodes: &Nodes, id: &AlarmId) -> Option<Rules> {
        if let Some(configured) = configured_alarm(site, id) {
            let class = configured
                .spec
                .class
                .as_ref()
                .and_then(|class| site.classes.get(class));
            return Some(Rules::of(
                configured.spec,
                class.unwrap_or(&AlarmClass::default()),
            ));
        }

        if let Some(device) = comm_fault_device(site, id) {
            return Some(Rules::plain(device.comm_priority));
        }

        let exists = is_permanent_alarm(site, nodes, id) || self.get(id).is_some();
        exists.then(|| self.internal_rules(site, id, None))
    }

    /// Returns the rules of an alarm that the state machine raises itself. If `priority` is `None`,
    /// the priority comes from the alarm's record. Without a record, it comes from the alarm's
    /// interlock or its kind.
    pub(super) fn internal_rules(
        &self,
        site: &SiteSpec,
        id: &AlarmId,
        priority: Option<Priority>,
    ) -> Rules {
        let recorded = self.get(id).map(|alarm| alarm.priority);
        let priority = priority
            .or(recorded)
            .or(interlock_alarm_priority(site, id))
            .unwrap_or_else(|| system::priority(id));
        system::rules(id, priority)
    }
}

impl Machine {
    /// Returns the configuration of an alarm; `None` if it is not an alarm of a tag.
    pub fn configured_alarm(&self, id: &AlarmId) -> Option<ConfiguredAlarm<'_>> {
        configured_alarm(&self.site, id)
    }

    /// Returns the rules of an alarm; `None` if there is no such alarm.
    pub(crate) fn alarm_rules(&self, id: &AlarmId) -> Option<Rules> {
        let mut rules = self.alarms.declared_rules(&self.site, &self.nodes, id)?;
        rules.merging = merging(&self.site, self.feature_level, id);
        Some(rules)
    }
}

/// See [`Machine::configured_alarm`].
pub(super) fn configured_alarm<'a>(
    site: &'a SiteSpec,
    id: &AlarmId,
) -> Option<ConfiguredAlarm<'a>> {
    let (path, name) = id.tag_and_name()?;
    let (device, tag) = site.tag(&path)?;
    let spec = tag.alarms.iter().find(|spec| spec.name.as_str() == name)?;
    Some(ConfiguredAlarm { device, tag, spec })
}

/// Returns the device, if the id is that of a device's communication fault.
pub(super) fn comm_fault_device<'a>(site: &'a SiteSpec, id: &AlarmId) -> Option<&'a DeviceSpec> {
    let mut parts = id.as_str().split('/');
    let segment = parts.next()?;
    let device = parts.next()?;
    if parts.next() != Some("comm-fault") || parts.next().is_some() {
        return None;
    }

    site.devices
        .get(device)
        .filter(|spec| spec.segment.as_str() == segment)
}

/// Returns whether the alarm is one that a segment's owner reports: an alarm of a tag, or a
/// communication fault.
pub(crate) fn is_field_alarm(site: &SiteSpec, id: &AlarmId) -> bool {
    configured_alarm(site, id).is_some() || comm_fault_device(site, id).is_some()
}

/// Returns whether the alarm exists for as long as the configuration and the nodes stay the
/// same. The record of any other alarm is removed when it is back to normal.
pub(crate) fn is_permanent_alarm(site: &SiteSpec, nodes: &Nodes, id: &AlarmId) -> bool {
    is_field_alarm(site, id)
        || interlock_alarm_priority(site, id).is_some()
        || is_permanent_system_alarm(site, nodes, id)
}

/// Returns the interlock's priority, if the id is that of an alarm about a configured
/// interlock.
pub(crate) fn interlock_alarm_priority(site: &SiteSpec, id: &AlarmId) -> Option<Priority> {
    interlock_of_alarm(site, id).map(|spec| spec.priority)
}

pub(super) fn interlock_of_alarm<'a>(
    site: &'a SiteSpec,
    id: &AlarmId,
) -> Option<&'a InterlockSpec> {
    let rest = id.as_str().strip_prefix("interlock/")?;
    let (name, alarm_kind) = rest.split_once('/')?;
    if !matches!(alarm_kind, "tripped" | "defeated") {
        return None;
    }

    site.interlocks.get(name)
}

fn merging(site: &SiteSpec, level: FeatureLevel, id: &AlarmId) -> Merging {
    if level < FeatureLevel::Five {
        Merging::AllCycles
    } else if recurs_only_after_user_action(site, id) {
        Merging::Never
    } else {
        Merging::Repeats
    }
}

/// Returns whether the alarm is a bypass, a trip that needs a reset, or paused work. A user who
/// has reset or resumed must learn of the next one, even if the alarm was never acknowledged.
pub(super) fn recurs_only_after_user_action(site: &SiteSpec, id: &AlarmId) -> bool {
    if id.system_kind() == Some(SystemAlarm::Outage) {
        return true;
    }

    let rest = id.as_str().strip_prefix("interlock/");
    match rest.and_then(|rest| rest.split_once('/')) {
        Some((_, "defeated")) => true,
        Some((name, "tripped")) => site
            .interlocks
            .get(name)
            .is_some_and(|spec| spec.stage == InterlockStage::Protect),
        _ => false,
    }
}
