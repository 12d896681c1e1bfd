//! Executes a user's decision about suspended work: resume it, or end it.

use super::Work;
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::runs::running_tag;
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{Machine, RampOp, RequestOrigin, SetpointRequest};
use labkeeper_model::{CommandId, CommandState, ErrorCode, Message, Name, TagPath, Value, msg};
use sha2::{Digest as _, Sha256};
use std::time::Duration;

/// The time within which a program must receive its stop. It covers the start of a Python process
/// on a computer that has just booted.
const STOP_DEADLINE: Duration = Duration::from_secs(120);

impl Machine {
    pub(crate) fn resolve_outage(
        &mut self,
        work: &Work,
        resume: bool,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = origin;
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if self.suspension(work).is_none() {
            let message = msg!(work_not_waiting, work);
            return Err(Rejection::new(ErrorCode::BadRequest, message));
        }

        if resume {
            self.resume_work(work, actor, effects)?;
        } else {
            self.end_work(work, origin, effects)?;
        }

        let detail = if resume {
            msg!(work_resumed)
        } else {
            msg!(work_ended)
        };
        self.write_audit(AuditEvent {
            actor,
            action: "outage",
            target: &work.audit_target(),
            detail,
            reason,
        });

        self.advance_restores(effects);
        Ok(Reply::Done)
    }

    /// Lets the ordinary resume of a ramp also end its pause after an outage.
    pub(crate) fn resume_paused_ramp(
        &mut self,
        tag: &TagPath,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let work = Work::Ramp(tag.clone());
        if self.is_paused_by_outage(&work) {
            return self.resolve_outage(&work, true, origin, effects).map(drop);
        }

        self.check_parent(&work)
    }

    fn check_parent(&self, work: &Work) -> Result<(), Rejection> {
        let Some(parent) = self
            .suspended_parent(work)
            .filter(|parent| self.is_paused_by_outage(parent))
        else {
            return Ok(());
        };

        let message = msg!(parent_work_paused, work, parent);
        Err(Rejection::new(ErrorCode::BadRequest, message))
    }

    fn resume_work(
        &mut self,
        work: &Work,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        self.check_parent(work)?;
        self.check_work_may_write(work, actor)
            .map_err(|(code, message)| Rejection::new(code, message))?;

        if let Work::Program(device) = work
            && let Some(outage) = self.outages.work.get(work)
            && let Some(run) = self.runs.get_mut(device)
        {
            run.extend_waits(outage.waits_stopped, self.time);
        }
        if let Work::Program(device) = work
            && let Some(sent) = self.outages.programs.get_mut(device)
        {
            // The user accepts the outputs as they are.
            sent.forced.clear();
        }

        let tags: Vec<TagPath> = self
            .unwritten_commands_of(work)
            .iter()
            .map(|record| record.tag.clone())
            .collect();
        for resumed in tags.iter().cloned().map(Work::Ramp).chain([work.clone()]) {
            self.outages.release(&resumed);
        }

        effects.extend(tags.into_iter().map(|tag| Effect::TagChanged { tag }));
        Ok(())
    }

    /// Refuses a resume that would fail at a write hold or an interlock, or that would pass another
    /// user's control lock.
    fn check_work_may_write(&self, work: &Work, actor: &str) -> Result<(), (ErrorCode, Message)> {
        if let Some(message) = self
            .tags_used_by(work)
            .iter()
            .find_map(|tag| self.hold_against(work, tag, actor))
        {
            return Err((ErrorCode::Held, message));
        }

        let mut writer = Some(actor);
        if let Work::Program(device) = work {
            if let Some(tag) = running_tag(&self.site, device) {
                self.control_locks
                    .check_write(&self.context(), &tag, &Value::Bool(true), actor)?;
            }
            // A program writes under its own name, and may have control of its devices.
            writer = None;
        }

        for record in self.unwritten_commands_of(work) {
            if let Some(value) = &record.accepted {
                self.check_control_and_interlocks(
                    &record.tag,
                    value,
                    writer.unwrap_or(&record.actor),
                )?;
            }
        }

        Ok(())
    }

    /// Describes a tag's hold, unless the work needs only a value that passes it.
    fn hold_against(&self, work: &Work, tag: &TagPath, actor: &str) -> Option<Message> {
        let description = self.holds.describe(tag)?;
        match self.value_set_by(work, tag) {
            Some(value) => self.holds.refusal(&self.context(), tag, value, actor),
            None => Some(description),
        }
    }

    fn value_set_by(&self, work: &Work, tag: &TagPath) -> Option<&Value> {
        let id = match work {
            Work::Restore(id) => *id,
            _ => *self.commands_of(work).get(tag)?,
        };
        let Some(restore) = self.find_restore(&id) else {
            return self.commands.get(&id)?.accepted.as_ref();
        };

        let mut rows = restore
            .request
            .rows
            .iter()
            .chain(&restore.request.equal_rows);
        rows.find(|row| row.tag == *tag).map(|row| &row.value)
    }

    fn end_work(
        &mut self,
        work: &Work,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        // This comes before the new stop, which would hide the cleanup after an earlier one.
        let cleanup = self.cleanup_commands(work);
        match work {
            Work::Program(device) => self.stop_program(device, origin, effects)?,
            Work::Restore(id) => drop(self.cancel_restore(id, origin, effects)?),
            Work::Actor(device) => self.end_actor_work(device, origin, effects),
            Work::Ramp(_) => {}
        }

        self.cancel_single_writes(work, &origin.actor, effects);
        for record in self.unwritten_commands_of(work) {
            if cleanup.contains(&record.id) {
                self.outages.release(&Work::Ramp(record.tag.clone()));
                effects.push(Effect::TagChanged {
                    tag: record.tag.clone(),
                });
                continue;
            }

            // This is rejected for an action that has started, which runs to its end.
            let _ = self.ramp_op(
                &record.tag,
                RampOp::Stop,
                (origin.actor.as_str(), origin.reason.as_str()),
                effects,
            );
        }
        Ok(())
    }

    /// Returns the open commands with which a program cleans up, or sets a safe value. Its replay
    /// does not send them again.
    fn cleanup_commands(&self, work: &Work) -> Vec<CommandId> {
        let Work::Program(device) = work else {
            return Vec::new();
        };
        let open = self.unwritten_commands_of(work).into_iter();
        open.filter(|record| self.sets_safe_value(record) || self.is_cleanup(device, record))
            .map(|record| record.id)
            .collect()
    }

    /// Cancels the suspended commands of work, except for ramps that have started, are suspended
    /// themselves, or lead to a safe value.
    pub(super) fn cancel_single_writes(
        &mut self,
        work: &Work,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) {
        for record in self.unwritten_commands_of(work) {
            let has_started_ramp = self.ramp_of(&record).is_some()
                || self.suspension(&Work::Ramp(record.tag.clone())).is_some();
            if self.is_suspended(&record) && !has_started_ramp && !self.sets_safe_value(&record) {
                let error = (ErrorCode::Cancelled, msg!(ended_after_outage, actor));
                self.end_command(&record.id, CommandState::Cancelled, error, effects);
            }
        }
    }

    /// Sets a program's tag `running` to false. The program stays suspended until its process has
    /// that value.
    pub(crate) fn stop_program(
        &mut self,
        device: &Name,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let unknown = || Rejection::new(ErrorCode::UnknownTag, msg!(running_tag_missing, device));
        let tag = running_tag(&self.site, device).ok_or_else(unknown)?;
        let (_, spec) = self.site.tag(&tag).ok_or_else(unknown)?;
        let value = self
            .admit_write((&tag, spec), &Value::Bool(false), &origin.actor)
            .map_err(|(code, text)| Rejection::new(code, text))?;

        // Every replica must derive the same command id, so it is a hash and not a random number.
        let hash = Sha256::new()
            .chain_update(tag.as_str())
            .chain_update(self.applied.to_be_bytes())
            .finalize();
        let id = CommandId(std::array::from_fn(|index| hash[index]));
        let deadline = self.time.saturating_add(STOP_DEADLINE);
        self.operate
            .check_selection(
                &self.context(),
                &self.access,
                (&tag, spec),
                &id,
                &value,
                &origin.actor,
            )
            .map_err(|(code, text)| Rejection::new(code, text))?;

        let request = SetpointRequest {
            id,
            tag,
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        self.submit_setpoint(request, origin.clone(), effects)
            .map(drop)
    }
}
