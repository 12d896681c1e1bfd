//! Sets the alarms about paused work and held tags. From feature level 5 on, their texts name the
//! subjects, and each new subject is announced.

use super::OutageState;
use crate::alarms::{Alarms, CAUSES_MAX};
use crate::reply::Effect;
use crate::{FeatureLevel, Machine, text};
use labkeeper_model::{Message, SystemAlarm, msg};
use std::collections::BTreeSet;

impl Alarms {
    /// Lists the causes of an alarm, the new ones first. Returns `None` if they are unchanged.
    fn name_changed_causes(&self, kind: SystemAlarm, causes: &BTreeSet<String>) -> Option<Message> {
        let none = BTreeSet::new();
        let known = match self.records().get(&kind.site_id()) {
            Some(alarm) if alarm.reported().active.is_some() => &alarm.causes.present,
            _ => &none,
        };
        if known == causes {
            return None;
        }

        let ordered = causes.difference(known).chain(causes.intersection(known));
        let names: Vec<&str> = ordered.map(String::as_str).collect();
        Some(text::short_list(&names))
    }
}

impl Machine {
    /// Keeps an alarm active while work is paused.
    pub(super) fn update_paused_work_alarm(&mut self, effects: &mut Vec<Effect>) {
        let mut paused = BTreeSet::new();
        for (work, outage) in &self.outages.work {
            if matches!(outage.state, OutageState::Paused(_)) && paused.len() < CAUSES_MAX {
                paused.insert(work.to_string());
            }
        }

        let kind = SystemAlarm::Outage;
        let text = if self.feature_level < FeatureLevel::Five || paused.is_empty() {
            msg!(work_paused)
        } else if let Some(names) = self.alarms.name_changed_causes(kind, &paused) {
            msg!(named_work_paused, names)
        } else {
            return;
        };
        self.set_alarm_causes(&kind.site_id(), paused, kind.priority(), text, effects);
    }

    /// Keeps an alarm active while a tag that its owner has checked is still held.
    pub(super) fn update_outage_hold_alarm(&mut self, effects: &mut Vec<Effect>) {
        let is_relevant =
            |effect: &Effect| matches!(effect, Effect::TagChanged { .. } | Effect::SiteChanged);
        if !effects.iter().any(is_relevant) {
            return;
        }

        let held: BTreeSet<String> = self
            .holds
            .tags_held_after_outage(&self.drifts)
            .take(CAUSES_MAX)
            .map(ToString::to_string)
            .collect();

        let kind = SystemAlarm::OutageHolds;
        let text = if self.feature_level < FeatureLevel::Five || held.is_empty() {
            msg!(setpoints_held_after_outage)
        } else if let Some(names) = self.alarms.name_changed_causes(kind, &held) {
            msg!(named_setpoints_held, names)
        } else {
            return;
        };
        self.set_alarm_causes(&kind.site_id(), held, kind.priority(), text, effects);
    }
}
