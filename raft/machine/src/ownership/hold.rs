//! Write holds: tags that are not written after a takeover until an operator has checked them.
//!
//! ```text
//!            a takeover of its segment, if                        an operator confirms
//!   free ---------------------------------------------> held ------------------------------> free
//!            takeover = "hold" and it may have been written
//!            dangerous, protected by the lease alone, and the previous owner was lost
//!            takeover = "reassert" after a long outage: see `outage`
//!            or a restore: see `recovery`
//! ```
//!
//! The entry that grants a segment also places the holds, so no setpoint can be committed in
//! between. A held tag accepts no setpoints, and its owner writes nothing to it. A setpoint that
//! was committed before the hold waits for the confirmation until its deadline. `hold_exemption`
//! has the exception for the safe value.
//!
//! **Why dangerous tags are held.** A process that freezes between checking its lease and sending a
//! write will send it when it resumes. A device that compares epochs rejects that write. If only
//! the lease protects the device, the system cannot know whether such a write is still to come, so
//! an operator decides. After a planned move the previous owner has closed its connections, and
//! this risk does not exist.

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::time_correction::TimeStep;
use crate::commands::admission::invalid_value_error;
use crate::ownership::drift::Drifts;
use crate::ownership::reconcile::is_storable;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Hold, HoldReason, Setpoint, TakeoverCause};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine};
use labkeeper_model::message::Wording;
use labkeeper_model::site::{DeviceSpec, FencingLevel, SiteSpec, TagSpec, Takeover};
use labkeeper_model::{
    CommandState, Epoch, ErrorCode, Message, SystemAlarm, TagPath, Timestamp, Value, joined, msg,
};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The tags that wait for an operator's confirmation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holds {
    by_tag: BTreeMap<TagPath, Hold>,
}

impl Holds {
    pub(crate) fn restore(by_tag: BTreeMap<TagPath, Hold>) -> Self {
        Self { by_tag }
    }

    pub(crate) fn by_tag(&self) -> &BTreeMap<TagPath, Hold> {
        &self.by_tag
    }

    pub(crate) fn get(&self, tag: &TagPath) -> Option<&Hold> {
        self.by_tag.get(tag)
    }

    pub(crate) fn contains(&self, tag: &TagPath) -> bool {
        self.by_tag.contains_key(tag)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_tag.is_empty()
    }

    /// Returns whether a tag is held for this reason.
    pub(crate) fn is_held_for(&self, tag: &TagPath, reason: HoldReason) -> bool {
        self.get(tag).is_some_and(|hold| hold.reason == reason)
    }

    fn has_restore_hold_in(&self, segment: &str) -> bool {
        // The holds are sorted by path, so those of one segment are adjacent.
        let prefix = format!("{segment}/");
        self.by_tag
            .range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded))
            .take_while(|(tag, _)| tag.segment() == segment)
            .any(|(_, hold)| hold.reason == HoldReason::Restored)
    }

    /// Describes since when and why a tag is held; `None` if it is not held.
    pub(crate) fn describe(&self, tag: &TagPath) -> Option<Message> {
        let hold = self.get(tag)?;
        Some(msg!(
            tag_held_because,
            tag,
            hold.epoch,
            hold.reason.describe()
        ))
    }

    /// Returns the tags that are still held after their owner has checked them.
    pub(crate) fn tags_held_after_outage(&self, drifts: &Drifts) -> impl Iterator<Item = &TagPath> {
        self.by_tag
            .iter()
            .filter(|(tag, hold)| hold.reason == HoldReason::Outage && drifts.contains(tag))
            .map(|(tag, _)| tag)
    }

    /// Holds a tag, and replaces its earlier hold. The new hold has no reading yet.
    pub(crate) fn place(
        &mut self,
        tag: TagPath,
        reason: HoldReason,
        epoch: Epoch,
        since: Timestamp,
    ) {
        let hold = Hold {
            reason,
            epoch,
            since,
            actual: None,
        };
        self.by_tag.insert(tag, hold);
    }

    pub(crate) fn remove(&mut self, tag: &TagPath) -> Option<Hold> {
        self.by_tag.remove(tag)
    }

    /// Stores the owner's reading of a tag, if the tag is held.
    pub(super) fn store_reading(&mut self, tag: &TagPath, actual: &Value) {
        if let Some(hold) = self.by_tag.get_mut(tag) {
            hold.actual = Some(actual.clone());
        }
    }

    /// Moves a hold to a tag's new path, and converts its reading.
    pub(crate) fn carry_over(
        &mut self,
        tag: &TagPath,
        to: &TagPath,
        convert: impl Fn(&Value) -> Value,
    ) {
        if let Some(mut hold) = self.by_tag.remove(tag) {
            hold.actual = hold.actual.as_ref().map(convert);
            self.by_tag.insert(to.clone(), hold);
        }
    }

    /// Forgets the tags that the site does not have, or that are not writable.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec) {
        self.by_tag.retain(|tag, _| is_writable(site, tag));
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        step.adjust_dates(self.by_tag.values_mut().map(|hold| &mut hold.since));
    }
}

impl Machine {
    /// Places the holds that a grant with this cause requires on the tags of a segment.
    /// `previous_epoch` is the epoch before the grant.
    pub(crate) fn hold_tags(
        &mut self,
        segment: &str,
        previous_epoch: Epoch,
        cause: TakeoverCause,
        effects: &mut Vec<Effect>,
    ) {
        let tags = self
            .site
            .tags_of(segment)
            .filter(|(.., tag)| tag.access.is_writable());
        let held: Vec<(TagPath, HoldReason)> = tags
            .filter_map(|(path, device, tag)| {
                let reason = self.hold_reason(&path, device, tag, (previous_epoch, cause))?;
                Some((path, reason))
            })
            .collect();
        if held.is_empty() {
            return;
        }

        let epoch = self.ownerships.stored(segment).epoch;
        let names: Vec<&str> = held.iter().map(|(tag, _)| tag.as_str()).collect();
        let detail = msg!(tags_held, epoch, names.join(" "));

        // A reason is always a plain text, so it gets a wording that never changes.
        let wording = if self.feature_level < FeatureLevel::Four {
            Wording::Level3
        } else {
            Wording::Pinned
        };
        let reason = cause.describe().worded(wording);
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "hold",
            target: segment,
            detail,
            reason: &reason,
        });

        for (tag, reason) in held {
            // The tag has been held without a break, so a further takeover keeps the time.
            let since = self
                .holds
                .get(&tag)
                .map_or(self.time, |earlier| earlier.since);
            // A reading from before this takeover may be outdated. The new owner reports its own.
            self.holds.place(tag.clone(), reason, epoch, since);
            effects.push(Effect::TagChanged { tag });
        }
    }

    /// Returns why a tag must be held after a grant, or `None` if it stays free.
    fn hold_reason(
        &self,
        path: &TagPath,
        device: &DeviceSpec,
        tag: &TagSpec,
        (previous_epoch, cause): (Epoch, TakeoverCause),
    ) -> Option<HoldReason> {
        // This reason comes first, because it is the only one that also stops the policy `safe`. A
        // takeover must not replace it with a weaker one.
        if self.has_restore_hold(path) {
            return Some(HoldReason::Restored);
        }
        if tag.dangerous && device.fencing.level() == FencingLevel::F1 && cause.is_unplanned() {
            return Some(HoldReason::Dangerous);
        }

        // A hold persists across further takeovers.
        if let Some(earlier) = self.holds.get(path) {
            return Some(earlier.reason);
        }

        let takeover = self.takeovers.of_segment(path.segment()).next();
        if let Some(takeover) = takeover
            && self.is_too_late_to_reassert(path, takeover.last_controlled())
        {
            return Some(HoldReason::Outage);
        }

        // An owner writes before it reports the write. So any setpoint may have been written,
        // unless the segment never had an owner.
        let may_have_been_written = previous_epoch > Epoch(0) && self.setpoints.contains_key(path);
        let is_held_by_policy = tag.takeover == Takeover::Hold && may_have_been_written;
        is_held_by_policy.then_some(HoldReason::Policy)
    }

    /// Releases the hold of a tag. `adopt` is a reading that replaces the tag's setpoint.
    pub(crate) fn release_hold(
        &mut self,
        tag: &TagPath,
        adopt: Option<Value>,
        (actor, reason): (&str, &str),
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        let (_, spec) = self
            .site
            .tag(tag)
            .ok_or_else(|| Rejection::new(ErrorCode::UnknownTag, msg!(unknown_tag, tag)))?;

        // A later takeover may write the adopted value, so it must be valid as a setpoint.
        let adopt = adopt.filter(is_storable).map(|reading| {
            spec.accept(&reading)
                .map_err(|value_error| invalid_value_error(tag, spec, &reading, &value_error))
        });
        let adopt = adopt
            .transpose()
            .map_err(|(code, message)| Rejection::new(code, message))?;

        // Releasing a tag that is not held succeeds, so that a retry is harmless.
        let Some(hold) = self.holds.remove(tag) else {
            return Ok(Reply::Done);
        };
        if hold.reason == HoldReason::Restored {
            self.start_held_forcings(tag);
            self.update_restore_hold_alarm(tag.segment(), effects);
        }

        let actual = hold.actual.as_ref().map_or_else(
            || msg!(not_read),
            |actual| msg!(reading, crate::text::value(actual)),
        );
        let released = msg!(hold_released, actual, hold.reason.describe());
        let adopted = match adopt {
            Some(value) => self.adopt_reading(tag, value, (actor, reason), effects),
            None => None,
        };
        let detail = joined!(released, adopted.unwrap_or_default());

        self.write_audit(AuditEvent {
            actor,
            action: "hold",
            target: tag.as_str(),
            detail,
            reason,
        });
        effects.push(Effect::TagChanged { tag: tag.clone() });
        Ok(Reply::Done)
    }

    /// Updates the `RestoreHold` alarm of each segment, and ends the alarms of removed segments.
    pub(crate) fn update_restore_hold_alarms(&mut self, effects: &mut Vec<Effect>) {
        let raised = self.alarms.ids_of_kind(SystemAlarm::RestoreHold);
        let raised = raised
            .iter()
            .filter_map(|alarm| SystemAlarm::parse(alarm.as_str()));
        let configured = self.site.segments.keys().map(ToString::to_string);
        let segments: Vec<String> = raised
            .map(|(_, segment)| segment.to_owned())
            .chain(configured)
            .collect();

        for segment in segments {
            self.update_restore_hold_alarm(&segment, effects);
        }
    }

    fn update_restore_hold_alarm(&mut self, segment: &str, effects: &mut Vec<Effect>) {
        let kind = SystemAlarm::RestoreHold;
        let Some(alarm) = kind
            .try_id(segment)
            .filter(|_| self.feature_level.has_alarm(kind))
        else {
            return;
        };

        let is_held = self.holds.has_restore_hold_in(segment);
        let text = msg!(tags_held_after_restore, segment);
        self.set_internal_alarm(&alarm, is_held, kind.priority(), text, effects);
    }

    /// Replaces a tag's existing setpoint with a reading. No command is created, so nothing is
    /// written. Returns a text for the audit log.
    pub(crate) fn adopt_reading(
        &mut self,
        tag: &TagPath,
        value: Value,
        (actor, reason): (&str, &str),
        effects: &mut Vec<Effect>,
    ) -> Option<Message> {
        // An open command would otherwise write its value over the adopted one.
        if let Some(id) = self.outstanding_setpoint_command(tag) {
            self.end_command(
                &id,
                CommandState::Superseded,
                (ErrorCode::Superseded, msg!(reading_adopted)),
                effects,
            );
        }
        self.drifts.end(tag, effects);
        self.operate.ramps.remove(tag);

        let time = self.new_setpoint_time();
        let setpoint = Arc::make_mut(self.setpoints.get_mut(tag)?);
        let detail = msg!(
            adopted,
            crate::text::value(&setpoint.value),
            crate::text::value(&value)
        );

        // The new revision makes a request that expects the replaced setpoint fail. The device
        // already has the value, so it counts as verified.
        let revision = setpoint.revision.next();
        let state = CommandState::Verified;
        let command_id = setpoint.command_id;
        *setpoint = Setpoint {
            value,
            revision,
            state,
            command_id,
            actor: actor.to_owned(),
            reason: reason.to_owned(),
            time,
        };

        Some(detail)
    }
}

pub(super) fn is_writable(site: &SiteSpec, tag: &TagPath) -> bool {
    site.tag(tag)
        .is_some_and(|(_, spec)| spec.access.is_writable())
}
