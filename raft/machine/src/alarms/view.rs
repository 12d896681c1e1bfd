//! Read-only accessors for alarms.

use super::{Flood, JournalEntry};
use crate::Machine;
use labkeeper_alarm::Alarm;
use labkeeper_model::site::{Guidance, SiteSpec, TagSpec};
use labkeeper_model::{AlarmId, Name, SystemAlarm, TagPath};
use std::sync::Arc;

impl Machine {
    /// Returns an alarm; `None` if there is no such alarm. An alarm that has never left the normal
    /// state has no occurrence.
    pub fn alarm(&self, id: &AlarmId) -> Option<Arc<Alarm>> {
        let derived = || Some(Arc::new(Alarm::new(self.alarm_rules(id)?.priority)));
        self.alarms.get(id).cloned().or_else(derived)
    }

    /// Returns every alarm, ordered by id: the configured alarms, and the system alarms that have a
    /// record. Allocates an id for each.
    pub fn alarms(&self) -> Vec<(AlarmId, Arc<Alarm>)> {
        let mut ids: Vec<AlarmId> = configured_alarm_ids(&self.site)
            .chain(self.alarms.records().keys().cloned())
            .collect();
        ids.sort_unstable();
        ids.dedup();

        ids.into_iter()
            .filter_map(|id| self.alarm(&id).map(|alarm| (id, alarm)))
            .collect()
    }

    /// Returns the alarms that have ever left the normal state or are overridden, ordered by id.
    pub fn alarm_records(&self) -> impl Iterator<Item = (&AlarmId, &Arc<Alarm>)> {
        self.alarms.records().iter()
    }

    /// Returns the instructions for an operator: the configured ones, or the built-in ones of a
    /// system alarm. They are never stored.
    pub fn alarm_guidance(&self, id: &AlarmId) -> Option<Guidance> {
        match super::system::parts(id) {
            Some((SystemAlarm::Quarantined, device)) => Some(Guidance {
                action: self.quarantine_remedy(device)?,
                consequence: "The device is not read, and commands to it expire.".to_owned(),
                ..Guidance::default()
            }),
            _ => self
                .configured_alarm(id)
                .map(|configured| configured.spec.guidance.clone()),
        }
    }

    /// Returns the alarm journal, oldest first.
    pub fn alarm_journal(&self) -> impl DoubleEndedIterator<Item = &Arc<JournalEntry>> {
        self.alarms.journal()
    }

    /// Returns the current floods by area, and then the past floods, newest first.
    pub fn floods(&self) -> impl Iterator<Item = &Flood> {
        let floods = self.alarms.floods();
        floods
            .areas
            .values()
            .filter_map(|area| area.flood.as_ref())
            .chain(floods.past.iter().rev())
    }
}

/// Returns the ids of the alarms of a segment's tags, whether or not they have occurred.
pub(super) fn tag_alarm_ids(site: &SiteSpec, segment: &Name) -> Vec<AlarmId> {
    site.tags_of(segment.as_str())
        .flat_map(|(path, _, tag)| alarm_ids_of_tag(&path, tag))
        .collect()
}

/// Returns the ids of all configured alarms, whether or not they have occurred.
fn configured_alarm_ids(site: &SiteSpec) -> impl Iterator<Item = AlarmId> {
    let tag_alarms = site
        .tags()
        .flat_map(|(path, _, tag)| alarm_ids_of_tag(&path, tag));
    let comm_faults = site
        .devices
        .iter()
        .map(|(name, device)| AlarmId::comm_fault(&device.segment, name));
    let interlocks = site.interlocks.keys().flat_map(|name: &Name| {
        [
            AlarmId::interlock_tripped(name),
            AlarmId::interlock_defeated(name),
        ]
    });

    tag_alarms.chain(comm_faults).chain(interlocks)
}

fn alarm_ids_of_tag(path: &TagPath, tag: &TagSpec) -> Vec<AlarmId> {
    tag.alarms
        .iter()
        .map(|spec| AlarmId::for_tag(path, &spec.name))
        .collect()
}
