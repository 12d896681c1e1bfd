//! Records the safe values that a node wrote because of `on_lease_loss = "safe"`, from feature
//! level 4 on.
//!
//! The node can report them only after it reaches the leader again. It may own nothing by then, so
//! the report has no epoch. If the node never returns, its successor's first readings raise the
//! alarm. The alarm stays active until it is acknowledged.

use super::system;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::forced::message_groups;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::ReconcileOutcome;
use crate::text::{MESSAGE_LEN_MAX, short_list, time_of_day};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{
    AlarmId, Epoch, ErrorCode, Name, NodeId, SystemAlarm, TagPath, Timestamp, joined, msg,
};
use std::collections::{BTreeMap, BTreeSet};

/// Outputs by the names of their devices.
type FallenOutputs = BTreeMap<String, BTreeSet<TagPath>>;

impl Machine {
    pub(super) fn report_lease_loss(
        &mut self,
        node: NodeId,
        at: Timestamp,
        written: &[TagPath],
        unconfirmed: &[TagPath],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if self.feature_level < FeatureLevel::Four {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(lease_loss_needs_level_4),
            ));
        }

        if self.feature_level < FeatureLevel::Six {
            let cause = self.node_name(node);
            self.record_lease_loss((node, at), &cause, written, unconfirmed, effects);
            return Ok(Reply::Done);
        }

        // Each loss has messages of its own, which name all of its outputs.
        let tags: BTreeSet<&TagPath> = written.iter().chain(unconfirmed).collect();
        let confirmed: BTreeSet<&TagPath> = written.iter().collect();
        for (number, group) in message_groups(tags).into_iter().enumerate() {
            let (written, unconfirmed): (Vec<TagPath>, Vec<TagPath>) = group
                .into_iter()
                .cloned()
                .partition(|tag| confirmed.contains(tag));

            let cause = format!("{} {} {number}", self.node_name(node), at.0);
            self.record_lease_loss((node, at), &cause, &written, &unconfirmed, effects);
        }
        Ok(Reply::Done)
    }

    fn record_lease_loss(
        &mut self,
        (node, at): (NodeId, Timestamp),
        cause: &str,
        written: &[TagPath],
        unconfirmed: &[TagPath],
        effects: &mut Vec<Effect>,
    ) {
        let configured = written
            .iter()
            .chain(unconfirmed)
            .filter(|tag| self.site.tag(tag).is_some());
        let devices: BTreeSet<(&str, &str)> = configured
            .map(|tag| (tag.segment(), tag.device()))
            .collect();

        for (segment, device) in devices {
            let mut text = msg!(lease_not_renewed, self.node_name(node), time_of_day(at));
            let outcomes = [
                (msg!(safe_value_not_confirmed), unconfirmed, true),
                (msg!(stop_not_confirmed), unconfirmed, false),
                (msg!(safe_value_written), written, true),
                (msg!(stop_accepted), written, false),
            ];
            for (outcome, tags, is_value) in outcomes {
                let is_stopped = |tag: &TagPath| {
                    self.site
                        .tag(tag)
                        .is_some_and(|(_, spec)| spec.safe.is_none())
                        && self.stop_action(tag).is_some()
                };
                let names: Vec<&str> = tags
                    .iter()
                    .filter(|tag| tag.device() == device && is_stopped(tag) != is_value)
                    .map(TagPath::tag)
                    .collect();
                if !names.is_empty() {
                    text = joined!(text, "; ", outcome, ": ", names.join(", "));
                }
            }

            let alarm_text = self.stored(text.clone(), MESSAGE_LEN_MAX);
            let Some(id) = SystemAlarm::LeaseLoss.try_id(device) else {
                continue;
            };
            // The same text means that the report was retried.
            if self.alarms.active_message(&id) == Some(&alarm_text) {
                continue;
            }

            let target = format!("{segment}/{device}");
            self.write_audit(AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "lease-loss",
                target: &target,
                detail: text,
                reason: "",
            });
            self.raise_reported_event(&id, cause, alarm_text, effects);

            for tag in written.iter().chain(unconfirmed) {
                if tag.device() == device {
                    self.force_for_lease_loss(tag, at, effects);
                }
            }
        }
    }

    /// Raises the alarm if the successor of a lost owner finds a tag at its safe value instead of
    /// its setpoint. Call it before the outcome is stored. `fallen` has all such tags of the report.
    pub(crate) fn detect_lease_loss(
        &mut self,
        tag: &TagPath,
        fallen: &FallenOutputs,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        let Some(of_device) = fallen.get(tag.device()).filter(|tags| tags.contains(tag)) else {
            return;
        };

        let Some(takeover) = self.takeovers.after_loss(tag.segment(), epoch) else {
            return;
        };
        let lost_at = takeover.began();
        let Some(id) = SystemAlarm::LeaseLoss.try_id(tag.device()) else {
            return;
        };

        if self.feature_level >= FeatureLevel::Six {
            // This loss has been announced if its node has reported it, or with the device's first
            // output. Both messages name all outputs.
            let alarm = self.alarms.get(&id);
            if alarm.is_none_or(|alarm| alarm.raised <= lost_at) {
                self.announce_fallen_outputs(&id, of_device, epoch, effects);
            }
            self.interrupt_work_on(tag, ErrorCode::Cancelled, &msg!(by_lease_loss));
            return;
        }

        // Only the first text is sent, so it names all of the device's outputs.
        let text = if of_device.len() > 1 && self.feature_level >= FeatureLevel::Five {
            let names: Vec<&str> = of_device.iter().map(TagPath::as_str).collect();
            msg!(found_at_safe_values, short_list(&names))
        } else {
            msg!(found_at_safe_value, tag)
        };
        self.set_internal_alarm(&id, true, system::priority(&id), text, effects);
        self.interrupt_work_on(tag, ErrorCode::Cancelled, &msg!(by_lease_loss));
    }

    fn announce_fallen_outputs(
        &mut self,
        id: &AlarmId,
        tags: &BTreeSet<TagPath>,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        for (number, group) in message_groups(tags).into_iter().enumerate() {
            let names: Vec<&str> = group.iter().map(|tag| tag.as_str()).collect();
            let text = if let [tag] = names[..] {
                msg!(found_at_safe_value, tag)
            } else {
                msg!(found_at_safe_values, names.join(", "))
            };

            let cause = format!("epoch {} {number}", epoch.0);
            self.raise_event(id, &cause, system::priority(id), text, effects);
        }
    }

    /// Finds the tags that these outcomes show at their safe values instead of their setpoints.
    pub(crate) fn fallen_outputs(
        &self,
        outcomes: &BTreeMap<TagPath, ReconcileOutcome>,
    ) -> FallenOutputs {
        let mut fallen = FallenOutputs::new();
        if self.feature_level < FeatureLevel::Four {
            return fallen;
        }

        for (tag, outcome) in outcomes {
            if self.has_fallen_to_safe_value(tag, outcome) == Some(true) {
                let of_device = fallen.entry(tag.device().to_owned()).or_default();
                of_device.insert(tag.clone());
            }
        }

        fallen
    }

    fn has_fallen_to_safe_value(&self, tag: &TagPath, outcome: &ReconcileOutcome) -> Option<bool> {
        let (device, spec) = self.site.tag(tag)?;
        if device.on_lease_loss != OnLeaseLoss::Safe {
            return None;
        }

        let safe = spec.safe.as_ref()?;
        let tolerance = spec
            .verification(&Name::new(tag.tag()).ok()?, safe)?
            .tolerance;

        let was_safe =
            self.drifts.contains(tag) || self.setpoints.get(tag)?.value.within(safe, tolerance);
        Some(!was_safe && outcome.actual()?.within(safe, tolerance))
    }
}
