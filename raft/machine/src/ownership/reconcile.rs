//! Records what a new owner found when it compared the setpoints with the devices.
//!
//! ```text
//!   matches, reasserted                            -->  no drift
//!   adopted or held with another value,            -->  drift, until the next setpoint or the next takeover that finds them equal
//!   driven safe, unreadable
//! ```
//!
//! The state machine does not validate the owner's decisions. It stores what an operator needs to
//! see. A held tag shows the reading that was reported for it. An outcome for a tag of another
//! segment, or for a tag without a setpoint, is only counted as refused.

use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Drift, ReconcileOutcome, Setpoints};
use crate::text::{VALUE_LEN_MAX, value};
use labkeeper_model::{CommandState, Epoch, ErrorCode, Message, NodeId, TagPath, Value, msg};
use std::collections::BTreeMap;

impl Machine {
    pub(crate) fn report_reconciled(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        outcomes: Vec<(TagPath, ReconcileOutcome)>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.ownerships
            .require_owner(&self.nodes, node, segment, epoch)?;

        let mut refused: u32 = 0;
        let mut accepted = BTreeMap::new();
        for (tag, outcome) in outcomes {
            let is_storable_value = outcome.actual().is_none_or(is_storable);
            if is_storable_value && tag.segment() == segment && self.setpoints.contains_key(&tag) {
                accepted.insert(tag, outcome);
            } else {
                // The count saturates, but a message with 2^32 outcomes would take 40 GB.
                refused = refused.saturating_add(1);
            }
        }

        if let Some(event) = reconcile_event(&self.setpoints, segment, &accepted) {
            self.write_audit(event);
        }

        let fallen = self.fallen_outputs(&accepted);
        let is_after_loss = self.takeovers.after_loss(segment, epoch).is_some();
        let is_fallen = |tag: &TagPath| {
            is_after_loss && fallen.get(tag.device()).is_some_and(|it| it.contains(tag))
        };
        self.announce_policy_switch_offs(&accepted, is_fallen, effects);

        let mut found_safe = Vec::new();
        let mut switched_off = Vec::new();
        for (tag, outcome) in accepted {
            self.detect_lease_loss(&tag, &fallen, epoch, effects);
            if self.is_found_safe(&tag, &outcome) {
                self.interrupt_work_on(&tag, ErrorCode::Cancelled, &msg!(before_takeover));
                self.operate.forget_failed_setpoint(&self.setpoints, &tag);
                found_safe.push(tag.clone());
            } else if self.is_silent_switch_off(&tag, &outcome) {
                switched_off.push(tag.clone());
            }
            let outcome = self.review_outage_hold(&tag, outcome, epoch);
            self.store_outcome(tag, outcome, epoch, effects);
        }

        let event = self.applied.to_string();
        let describe = |tags: String| msg!(outputs_found_safe, tags);
        self.raise_switched_off(&found_safe, &event, describe, effects);

        self.announce_switch_off(
            &switched_off,
            |tags| msg!(outputs_switched_off, tags),
            effects,
        );

        Ok(Reply::Reported { refused })
    }

    fn store_outcome(
        &mut self,
        tag: TagPath,
        outcome: ReconcileOutcome,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(actual) = outcome.actual() {
            self.holds.store_reading(&tag, actual);
        }

        if has_drifted(&self.setpoints, &tag, &outcome) {
            if self.drifts.keeps_safe_drift(&self.site, &tag, &outcome) {
                return;
            }
            if matches!(outcome, ReconcileOutcome::DrivenSafe { .. }) {
                self.force_for_policy(&tag);
            }

            // The device has differed since the first report, so a later one keeps the time.
            let since = self
                .drifts
                .get(&tag)
                .map_or(self.time, |earlier| earlier.since);
            self.drifts.insert(
                tag.clone(),
                Drift {
                    outcome,
                    epoch,
                    since,
                },
            );
        } else {
            self.drifts.remove(&tag);
        }

        effects.push(Effect::TagChanged { tag });
    }
}

/// Returns whether a reading is short enough to be stored.
pub(crate) fn is_storable(actual: &Value) -> bool {
    !matches!(actual, Value::Text(text) if text.len() > VALUE_LEN_MAX)
}

/// Returns whether the device differs from the setpoint after this outcome. A setpoint that is
/// committed but not started is still to be written, so it does not count as drift.
fn has_drifted(setpoints: &Setpoints, tag: &TagPath, outcome: &ReconcileOutcome) -> bool {
    let Some(setpoint) = setpoints.get(tag) else {
        return false;
    };
    if setpoint.state == CommandState::Committed {
        return false;
    }

    match outcome {
        ReconcileOutcome::Matches | ReconcileOutcome::Reasserted { .. } => false,
        ReconcileOutcome::Adopted { actual } | ReconcileOutcome::Held { actual } => {
            *actual != setpoint.value
        }
        ReconcileOutcome::DrivenSafe { .. } | ReconcileOutcome::Unreadable => true,
    }
}

/// Returns one audit entry for all outcomes, because a segment can have thousands of tags and
/// the audit log keeps ten thousand entries. Tags that match are only counted.
fn reconcile_event<'a>(
    setpoints: &Setpoints,
    segment: &'a str,
    outcomes: &BTreeMap<TagPath, ReconcileOutcome>,
) -> Option<AuditEvent<'a>> {
    if outcomes.is_empty() {
        return None;
    }

    let matching = outcomes
        .values()
        .filter(|outcome| **outcome == ReconcileOutcome::Matches)
        .count();
    let mut lines = vec![msg!(reconciled, matching, outcomes.len())];
    for (tag, outcome) in outcomes {
        if *outcome == ReconcileOutcome::Matches {
            continue;
        }

        let desired = setpoints
            .get(tag)
            .map_or_else(String::new, |setpoint| value(&setpoint.value));
        let actual = outcome
            .actual()
            .map_or_else(|| msg!(no_reading), |actual| value(actual).into());
        lines.push(msg!(reconciled_tag, tag, outcome.as_str(), actual, desired));
    }

    Some(AuditEvent {
        actor: SYSTEM_ACTOR,
        action: "reconcile",
        target: segment,
        detail: Message::concat(lines),
        reason: "",
    })
}
