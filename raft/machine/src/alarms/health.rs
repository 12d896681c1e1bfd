//! The alarms that the leader reports about other nodes, segments and history sinks, from feature
//! level 3 on.
//!
//! Their text names the cause, and is updated while the alarm is active. Placement avoids a node
//! whose alarm is active.

use super::system::{self, parts};
use crate::reply::Effect;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{AlarmId, Message, Name, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The kind of `system/node-stalled/NODE`: the node runs, but does not work properly.
pub const NODE_STALLED: &str = "node-stalled";
/// The kind of `system/not-controlled/SEGMENT`: no node has controlled the segment for 5 s.
pub const NOT_CONTROLLED: &str = "not-controlled";
/// The kind of `system/sink/NAME`: a history sink fails, or stays behind the history.
const SINK: &str = "sink";

impl Machine {
    /// Returns the text of a node's active `node-stalled` alarm.
    #[must_use]
    pub fn stall_cause(&self, node: NodeId) -> Option<&str> {
        self.active_text(&system::id(
            NODE_STALLED,
            self.nodes.get(&node)?.name.as_str(),
        )?)
    }

    /// Returns the reports that are needed so that exactly the node and segment alarms in `active`
    /// are active, with the given texts. The result is empty below feature level 3.
    #[must_use]
    pub fn health_alarm_changes(
        &self,
        active: BTreeMap<AlarmId, String>,
    ) -> Vec<(AlarmId, bool, String)> {
        self.alarm_changes(&[NODE_STALLED, NOT_CONTROLLED], active)
    }

    /// Returns the reports that update the alarms of sinks. `problems` has a sink's alarm text, or
    /// `None` if the sink works. A configured sink that is not in `problems` keeps its alarm state.
    /// The result is empty below feature level 3.
    #[must_use]
    pub fn sink_alarm_changes(
        &self,
        mut problems: BTreeMap<Name, Option<String>>,
    ) -> Vec<(AlarmId, bool, String)> {
        let active = self.site.sinks.keys().filter_map(|sink| {
            let id = system::id(SINK, sink.as_str())?;
            let text = problems
                .remove(sink)
                .unwrap_or_else(|| self.active_text(&id).map(str::to_owned))?;
            Some((id, text))
        });
        self.alarm_changes(&[SINK], active.collect())
    }

    fn alarm_changes(
        &self,
        kinds: &[&str],
        active: BTreeMap<AlarmId, String>,
    ) -> Vec<(AlarmId, bool, String)> {
        if self.feature_level < FeatureLevel::Three {
            return vec![];
        }
        let recorded = kinds
            .iter()
            .flat_map(|kind| self.alarms.ids_with_prefix(&format!("system/{kind}/")));
        let ended =
            recorded.filter(|id| !active.contains_key(id) && self.active_text(id).is_some());
        let mut changes: Vec<_> = ended.map(|id| (id, false, String::new())).collect();
        let active = active
            .into_iter()
            .map(|(id, text)| (id, true, truncate(text, MESSAGE_LEN_MAX)));
        changes.extend(active.filter(|(id, _, text)| self.active_text(id) != Some(text)));
        changes
    }

    /// Returns whether this is a health alarm, which any node may report.
    pub(super) fn is_health_alarm(&self, id: &AlarmId) -> bool {
        self.feature_level >= FeatureLevel::Three
            && matches!(parts(id), Some((NODE_STALLED | NOT_CONTROLLED | SINK, _)))
    }

    /// Applies one report. An alarm about an unknown node, segment or sink can only be cleared,
    /// which bounds the number of health alarms.
    pub(super) fn report_health(
        &mut self,
        id: &AlarmId,
        active: bool,
        text: String,
        effects: &mut Vec<Effect>,
    ) {
        let Some((kind, subject)) = parts(id) else {
            return;
        };
        let exists = match kind {
            NODE_STALLED => self.node_by_name(subject).is_some(),
            SINK => self.site.sinks.contains_key(subject),
            _ => self.has_segment(subject),
        };
        self.set_system_alarm(id, active && exists, text, effects);
        if kind == NODE_STALLED {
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
        if self.active_message(id).is_some_and(|known| *known != text)
            && let Some(mut alarm) = self.alarms.remove(id)
        {
            Arc::make_mut(&mut alarm).text = text;
            self.alarms.insert(id.clone(), alarm);
            effects.push(Effect::AlarmChanged { alarm: id.clone() });
        }
    }

    pub(super) fn active_text(&self, id: &AlarmId) -> Option<&str> {
        self.active_message(id).map(Message::as_stored)
    }

    pub(super) fn active_message(&self, id: &AlarmId) -> Option<&Message> {
        self.alarms
            .get(id)
            .filter(|alarm| alarm.reported().active.is_some())
            .map(|alarm| &alarm.text)
    }
}
