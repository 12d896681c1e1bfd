//! The alarms about publishers. From feature level 4 on, each node has one for each
//! `[publish.NAME]`. Below it, they share one alarm.

use super::system::priority;
use crate::context::Context;
use crate::reply::Effect;
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{AlarmId, Name, SystemAlarm};
use std::collections::BTreeSet;

impl Machine {
    /// Returns each publisher with its alarm on a node. If the two names are too long for one, that
    /// is the node's shared alarm.
    pub fn publisher_alarms(&self, node: &str) -> Vec<(&Name, AlarmId)> {
        publisher_alarms(&self.site, self.feature_level, node)
    }

    /// Clears the alarms of removed publishers and nodes.
    pub(super) fn clear_orphaned_publisher_alarms(&mut self, effects: &mut Vec<Effect>) {
        let of_nodes = self
            .nodes
            .values()
            .flat_map(|node| self.publisher_alarms(node.name.as_str()));
        let known: BTreeSet<AlarmId> = of_nodes.map(|(_, alarm)| alarm).collect();

        for alarm in self.alarms.ids_of_kind(SystemAlarm::NotPublished) {
            if !known.contains(&alarm) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
    }
}

/// See [`Machine::publisher_alarms`].
fn publisher_alarms<'a>(
    site: &'a SiteSpec,
    level: FeatureLevel,
    node: &str,
) -> Vec<(&'a Name, AlarmId)> {
    let alarm_of = |publisher: &Name| {
        if level >= FeatureLevel::Four
            && let Some(own) = SystemAlarm::NotPublished.try_id(&format!("{node}.{publisher}"))
        {
            return Some(own);
        }
        SystemAlarm::NotPublished.try_id(node)
    };

    site.publish
        .keys()
        .filter_map(|publisher| Some((publisher, alarm_of(publisher)?)))
        .collect()
}

pub(super) fn is_publisher_alarm(context: &Context, node: &str, alarm: &AlarmId) -> bool {
    context.feature_level >= FeatureLevel::Four
        && publisher_alarms(&context.site, context.feature_level, node)
            .iter()
            .any(|(_, known)| known == alarm)
}
