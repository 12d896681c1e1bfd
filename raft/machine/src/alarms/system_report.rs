//! A node's report about one system alarm.

use super::Alarms;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::CAUSES_MAX;
use labkeeper_model::AlarmId;
use labkeeper_model::site::Priority;
use std::collections::BTreeSet;

/// The state in which a node finds a system alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SystemReport {
    pub alarm: AlarmId,
    pub active: bool,
    pub text: String,
    /// The keys of its causes; empty if it can have only one. From feature level 5 on.
    pub causes: BTreeSet<String>,
    /// Replaces the priority of the alarm's kind. From feature level 5 on.
    pub priority: Option<Priority>,
}

impl SystemReport {
    pub const fn new(alarm: AlarmId, active: bool, text: String) -> Self {
        Self {
            alarm,
            active,
            text,
            causes: BTreeSet::new(),
            priority: None,
        }
    }

    /// Returns a report that raises the alarm with a text, or clears it without one.
    pub fn of_text(alarm: AlarmId, text: Option<String>) -> Self {
        Self::new(alarm, text.is_some(), text.unwrap_or_default())
    }

    /// Sets the causes. Only the first [`CAUSES_MAX`] are kept, so pass the newest first.
    #[must_use]
    pub fn with_causes(mut self, causes: impl IntoIterator<Item = String>) -> Self {
        self.causes = causes
            .into_iter()
            .take(CAUSES_MAX)
            .map(|cause| truncate(cause, MESSAGE_LEN_MAX))
            .collect();
        self
    }

    #[must_use]
    pub const fn with_priority(mut self, priority: Priority) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Removes what a site at this level cannot store.
    #[must_use]
    pub fn for_level(mut self, level: FeatureLevel) -> Self {
        self.text = truncate(self.text, MESSAGE_LEN_MAX);
        if level < FeatureLevel::Five {
            return Self::new(self.alarm, self.active, self.text);
        }
        self
    }
}

impl Alarms {
    /// See [`Machine::recorded_report`].
    pub(crate) fn recorded_report(&self, id: &AlarmId) -> Option<SystemReport> {
        let text = self.active_text(id)?.to_owned();
        let alarm = self.get(id)?;

        let report = SystemReport::new(id.clone(), true, text);
        Some(
            report
                .with_causes(alarm.causes.present.iter().cloned())
                .with_priority(alarm.priority),
        )
    }

    /// See [`Machine::changes_alarm_state`].
    pub(crate) fn changes_alarm_state(&self, report: &SystemReport) -> bool {
        let recorded = self.get(&report.alarm);
        let Some(alarm) = recorded.filter(|alarm| alarm.reported().active.is_some()) else {
            return report.active;
        };

        !report.active
            || report.causes != alarm.causes.present
            || report
                .priority
                .is_some_and(|priority| priority != alarm.priority)
    }
}

impl Machine {
    /// Returns an active system alarm as the report that would leave it unchanged.
    pub fn recorded_report(&self, id: &AlarmId) -> Option<SystemReport> {
        self.alarms.recorded_report(id)
    }

    /// Returns whether a report would change more than the text of its alarm.
    pub fn changes_alarm_state(&self, report: &SystemReport) -> bool {
        self.alarms.changes_alarm_state(report)
    }
}
