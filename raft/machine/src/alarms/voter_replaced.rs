//! Records that the leader replaces a dead voter, from feature level 4 on. The alarm stays active
//! until it is acknowledged.

use super::{AlarmCommand, SystemReport, system};
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::reply::Effect;
use crate::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::{AlarmId, NodeId, SystemAlarm};

impl Machine {
    /// Returns the leader's report that the vote of `old` goes to `new`. Returns `None` if the
    /// leader has no live session.
    pub fn voter_replacement_report(
        &self,
        leader: NodeId,
        old: NodeId,
        new: NodeId,
    ) -> Option<LogCommand> {
        let session = self.session(leader).filter(|session| session.alive)?.id;

        let old = self.node_name(old);
        let new = self.node_name(new);
        let text = format!("{old} stayed unreachable or far behind, so its vote goes to {new}");
        let reports = vec![SystemReport::new(
            SystemAlarm::VoterReplaced.try_id(&old)?,
            true,
            text,
        )];

        Some(LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: leader,
            session,
            reports,
        }))
    }

    pub(super) fn record_voter_replacement(
        &mut self,
        id: &AlarmId,
        voter: &str,
        text: String,
        effects: &mut Vec<Effect>,
    ) {
        // The same text means that the report was retried.
        if self.alarms.active_text(id) != Some(text.as_str()) {
            self.write_audit(AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "node",
                target: voter,
                detail: text.as_str().into(),
                reason: "",
            });
            self.raise_reported_event(id, voter, text, effects);
        }
    }
}

/// Returns the name of the member that a `voter-replaced` alarm is about.
pub(super) fn replaced_voter<'a>(
    level: FeatureLevel,
    nodes: &Nodes,
    id: &'a AlarmId,
) -> Option<&'a str> {
    let (kind, name) = system::parts(id)?;

    let is_replacement = level.has_alarm(kind)
        && kind == SystemAlarm::VoterReplaced
        && nodes.by_name(name).is_some();
    is_replacement.then_some(name)
}
