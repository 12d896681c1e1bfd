//! Ends the work that needs another value of a forced output, from feature level 5 on.
//!
//! ```text
//!   a trip ─────────────┐   ┌─► its open command or ramp ends
//!   takeover = "safe" ──┼───┼─► a restore keeps only its rows to safe values (`restores`)
//!   a lost lease ───────┘   └─► a run pauses before its next row (`runs`)
//! ```
//!
//! The owner moves the output. The commands of a trip are ended in `interlocks`.

mod announce;
mod announce_level_5;
mod found_safe;
mod lost_setpoints;
mod runs;

pub(crate) use announce::message_groups;
pub use lost_setpoints::lost_position_cause;

use crate::commands::safe_value::has_safe_setpoint;
use crate::reply::Effect;
use crate::runs::is_program;
use crate::{FeatureLevel, Machine, TagCommand};
use labkeeper_model::site::Takeover;
use labkeeper_model::{CommandState, ErrorCode, Message, Name, TagPath, Timestamp, msg};

impl Machine {
    /// Handles the tags that the new owner of a segment will make safe. The earlier owner has lost
    /// the segment at `vacant_since`.
    pub(crate) fn force_for_takeover(
        &mut self,
        segment: &str,
        vacant_since: Timestamp,
        effects: &mut Vec<Effect>,
    ) {
        let mut forced = Vec::new();
        for (tag, _, spec) in self.site.tags_of(segment) {
            if spec.takeover == Takeover::Safe && self.setpoints.contains_key(&tag) {
                forced.push(tag);
            }
        }

        for tag in forced {
            self.force_output(&tag, &msg!(by_takeover), vacant_since, effects);
        }
    }

    /// Handles an owner's report of a safe value. The policy also applies when an edit restarts the
    /// device, which needs no grant.
    pub(crate) fn force_for_policy(&mut self, tag: &TagPath) {
        let policy = self.site.tag(tag).map(|(_, spec)| spec.takeover);
        if policy == Some(Takeover::Safe) && !self.drifts.contains(tag) {
            self.interrupt_work_on(tag, ErrorCode::Cancelled, &msg!(by_takeover));
        }
    }

    /// Handles a tag that a node has made safe at the time `at`, because its lease was ending.
    pub(crate) fn force_for_lease_loss(
        &mut self,
        tag: &TagPath,
        at: Timestamp,
        effects: &mut Vec<Effect>,
    ) {
        // A node may report days later. The check after the outage has decided about the work by
        // then.
        let is_outdated = self.time.saturating_since(at) > self.site.resume_within;
        let was_set_since = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.time > Some(at));

        if !is_outdated && !was_set_since {
            self.force_output(tag, &msg!(by_lease_loss), at, effects);
            self.operate.forget_failed_setpoint(&self.setpoints, tag);
        }
    }

    /// No owner has seen a command that was committed after `unseen_after`.
    fn force_output(
        &mut self,
        tag: &TagPath,
        cause: &Message,
        unseen_after: Timestamp,
        effects: &mut Vec<Effect>,
    ) {
        if self.feature_level < FeatureLevel::Five || self.has_restore_hold(tag) {
            return;
        }
        self.interrupt_work_on(tag, ErrorCode::Cancelled, cause);

        let open = self.outstanding_setpoint_command(tag);
        let Some(record) = open.and_then(|id| self.commands.get(&id)).cloned() else {
            return;
        };
        if self.sets_safe_value(&record) {
            return;
        }

        let (state, code) = self.forced_outcome(&record, unseen_after);
        let message = msg!(output_forced, tag, cause);
        if state != CommandState::VerifyFailed {
            self.announce_ramp_failure(&record, &message, effects);
        }
        self.await_caller(&record.id, effects);
        self.end_command(&record.id, state, (code, message), effects);
    }

    /// Returns the outcome that says how far an open command has come.
    fn forced_outcome(
        &self,
        record: &TagCommand,
        unseen_after: Timestamp,
    ) -> (CommandState, ErrorCode) {
        if record.state() == CommandState::Written {
            return (CommandState::VerifyFailed, ErrorCode::VerifyFailed);
        }

        let is_unseen = record
            .steps
            .first()
            .is_some_and(|(_, committed)| *committed > unseen_after);
        let is_ramp = self.active_ramp(&record.tag).is_some();
        // A program's next process would start with a setpoint whose outcome is unknown.
        let is_kept =
            Name::new(record.tag.device()).is_ok_and(|device| is_program(&self.site, &device));
        if is_unseen || is_ramp || is_kept {
            return (CommandState::Cancelled, ErrorCode::Cancelled);
        }

        // An owner writes a setpoint before it reports the write.
        (CommandState::Unknown, ErrorCode::OutcomeUnknown)
    }

    /// Tells the restores and runs that a tag is forced.
    pub(crate) fn interrupt_work_on(&mut self, tag: &TagPath, code: ErrorCode, cause: &Message) {
        // A stop takes no value from an output that has arrived.
        let loses_value =
            has_safe_setpoint(&self.site, tag) || self.outstanding_setpoint_command(tag).is_some();
        if self.feature_level < FeatureLevel::Five || !loses_value {
            return;
        }

        self.abandon_restores(tag, code, cause);
        self.outages.mark_forced_in_runs(tag);
    }
}
