//! The alarms that the leader reports about other nodes, segments and history sinks, from feature
//! level 3 on.
//!
//! Their text names the cause, and is updated while the alarm is active. Placement avoids a node
//! whose alarm is active.

use super::system::{self, parts};
use super::{Alarms, SystemReport};
use crate::cluster::nodes::Nodes;
use crate::reply::Effect;
use crate::text::MESSAGE_LEN_MAX;
use crate::{FeatureLevel, Machine};
use labkeeper_model::system_alarm::{RaisedBy, Subject};
use labkeeper_model::{AlarmId, Message, Name, NodeId, SystemAlarm};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns whether the leader reports the alarm as a lasting condition of a node, segment or sink.
pub(super) fn is_health_alarm(id: &AlarmId) -> bool {
    let Some(kind) = id.system_kind() else {
        return false;
    };

    let is_event = kind.declaration().options.clears_on_ack;
    let is_about_site = matches!(kind.subject(), Subject::Fixed(_));
    kind.raised_by() == RaisedBy::Leader && !is_event && !is_about_site
}

impl Alarms {
    /// See [`Machine::stall_cause`].
    pub(crate) fn stall_cause(&self, nodes: &Nodes, node: NodeId) -> Option<&str> {
        let name = &nodes.get(node)?.name;
        self.active_text(&SystemAlarm::NodeStalled.id(name))
    }

    fn alarm_changes(
        &self,
        level: FeatureLevel,
        kinds: &[SystemAlarm],
        active: Vec<SystemReport>,
    ) -> Vec<SystemReport> {
        if level < FeatureLevel::Three {
            return vec![];
        }

        let active: BTreeMap<AlarmId, SystemReport> = active
            .into_iter()
            .map(|report| (report.alarm.clone(), report))
            .collect();
        let recorded = kinds.iter().flat_map(|kind| self.ids_of_kind(*kind));
        let ended =
            recorded.filter(|id| !active.contains_key(id) && self.active_text(id).is_some());
        let mut changes: Vec<_> = ended.map(|id| SystemReport::of_text(id, None)).collect();

        for mut report in active.into_values() {
            // A check sees only the most serious fault, so the earlier ones may still be present.
            if let Some(recorded) = self.recorded_report(&report.alarm) {
                report.causes.extend(recorded.causes);
            }

            let report = report.for_level(level);
            let has_new_text = self.active_text(&report.alarm) != Some(report.text.as_str());
            if has_new_text || self.changes_alarm_state(&report) {
                changes.push(report);
            }
        }
        changes
    }

    pub(super) fn active_text(&self, id: &AlarmId) -> Option<&str> {
        self.active_message(id).map(Message::as_stored)
    }

    pub(super) fn active_message(&self, id: &AlarmId) -> Option<&Message> {
        self.get(id)
            .filter(|alarm| alarm.reported().active.is_some())
            .map(|alarm| &alarm.text)
    }

    /// Replaces the text of an active alarm, which announces nothing.
    fn replace_text(&mut self, id: &AlarmId, text: Message, effects: &mut Vec<Effect>) {
        let has_other_text = self.active_message(id).is_some_and(|known| *known != text);
        if !has_other_text {
            return;
        }

        if let Some(mut alarm) = self.remove(id) {
            Arc::make_mut(&mut alarm).text = text;
            self.insert(id.clone(), alarm);
            effects.push(Effect::AlarmChanged { alarm: id.clone() });
        }
    }
}

impl Machine {
    /// Returns the text of a node's active `node-stalled` alarm.
    pub fn stall_cause(&self, node: NodeId) -> Option<&str> {
        self.alarms.stall_cause(&self.nodes, node)
    }

    /// Returns the reports that are needed so that exactly the node and segment alarms in `active`
    /// are active, with the given texts. The result is empty below feature level 3.
    pub fn health_alarm_changes(&self, active: Vec<SystemReport>) -> Vec<SystemReport> {
        self.alarms.alarm_changes(
            self.feature_level,
            &[
                SystemAlarm::NodeStalled,
                SystemAlarm::NodeOff,
                SystemAlarm::NotControlled,
            ],
            active,
        )
    }

    /// Returns the reports that update the alarms of sinks. `problems` has a sink's report, or
    /// `None` if the sink works. A configured sink that is not in `problems` keeps its alarm state.
    /// The result is empty below feature level 3.
    pub fn sink_alarm_changes(
        &self,
        mut problems: BTreeMap<Name, Option<SystemReport>>,
    ) -> Vec<SystemReport> {
        let active = self.site.sinks.keys().filter_map(|sink| {
            let id = SystemAlarm::Sink.id(sink);
            problems
                .remove(sink)
                .unwrap_or_else(|| self.recorded_report(&id))
        });
        self.alarms
            .alarm_changes(self.feature_level, &[SystemAlarm::Sink], active.collect())
    }

    /// Applies one report. An alarm about an unknown node, segment or sink can only be cleared,
    /// which bounds the number of health alarms.
    pub(super) fn report_health(&mut self, mut report: SystemReport, effects: &mut Vec<Effect>) {
        let Some((kind, subject)) = parts(&report.alarm) else {
            return;
        };

        let exists = match kind.subject() {
            Subject::Node => self.node_by_name(subject).is_some(),
            Subject::Sink => self.site.sinks.contains_key(subject),
            _ => self.has_segment(subject),
        };
        report.active &= exists;

        self.apply_system_report(report, effects);
        if kind == SystemAlarm::NodeStalled {
            self.review_placement(effects);
        }
    }

    /// Raises or clears a system alarm. If it is already active, only its text is updated.
    pub(super) fn set_system_alarm(
        &mut self,
        id: &AlarmId,
        active: bool,
        text: impl Into<Message>,
        effects: &mut Vec<Effect>,
    ) {
        let text = self.stored(text, MESSAGE_LEN_MAX);
        self.set_internal_alarm(id, active, system::priority(id), text.clone(), effects);
        self.alarms.replace_text(id, text, effects);
    }
}
