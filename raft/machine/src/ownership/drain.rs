//! Draining: a node hands over its segments in planned moves, and gets no others until the drain is
//! ended.
//!
//! This is for maintenance: once a drained node owns nothing, it can be stopped without an outage.
//! It keeps the segments that no other node can take. The drain persists across restarts of the
//! node, because maintenance may include restarts.
//!
//! From feature level 4 on, a drain is undone if it has given a segment to nodes that turn out not
//! to reach the devices.

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Rejection, Reply};
use crate::state::TakeoverCause;
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{NodeId, msg};
use std::time::Duration;

/// How long after a handover its drain can be undone. It is the longest time for which a client can
/// follow a drain.
const UNDO_WITHIN: Duration = Duration::from_secs(600);

impl Machine {
    /// Ends the drain that took a segment from the only node that reaches its devices. Placement
    /// then returns the segment.
    pub(crate) fn undo_failed_drain(&mut self, segment: &str, effects: &mut Vec<Effect>) {
        if self.feature_level() < FeatureLevel::Four {
            return;
        }

        let handover = self
            .takeovers_without_control(segment)
            .find(|record| record.cause == TakeoverCause::Drained);
        let recent = handover.filter(|record| {
            self.ownerships
                .granted_at(record)
                .saturating_add(UNDO_WITHIN)
                > self.time
        });
        let Some(node) = recent.and_then(|record| record.from) else {
            return;
        };

        // Undoing the drain helps only if the segment can return to this node, and no other node
        // reaches the devices.
        let is_alive = self.sessions.is_alive(node);
        let is_needed = self
            .reach_view(node, segment)
            .is_some_and(|view| view.have_all_failed && !view.has_reported_poor());
        if !is_alive || !is_needed {
            return;
        }

        let was_draining = self.nodes.set_draining(node, false);
        if was_draining {
            let name = self.node_name(node);
            let detail = msg!(drain_undone, segment);
            self.write_audit(AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "drain",
                target: &name,
                detail,
                reason: "",
            });
            effects.push(Effect::NodesChanged);
        }
    }

    pub(crate) fn set_draining(
        &mut self,
        node: NodeId,
        draining: bool,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        let name = self.nodes.require(node)?.name.to_string();

        let changed = self.nodes.set_draining(node, draining);
        if changed {
            let detail = if draining {
                msg!(drain_started)
            } else {
                msg!(drain_ended)
            };
            self.write_audit(AuditEvent {
                actor,
                action: "drain",
                target: &name,
                detail,
                reason,
            });
            effects.push(Effect::NodesChanged);
            self.review_placement(effects);
        }

        Ok(Reply::Done)
    }
}
