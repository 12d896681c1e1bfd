//! Cancels a command that has not been started. This never needs a control lock, so it works even
//! for a user who may not write the tag at present.
//!
//! A running action that has its own timeout is only asked to stop. Its owner reports the outcome,
//! because the action may end first.

use crate::Machine;
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{CommandKind, TagCommand};
use crate::text::{self, ACTOR_LEN_MAX, REASON_LEN_MAX};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, CommandState, Epoch, ErrorCode, msg};

impl Machine {
    pub(crate) fn cancel_command(
        &mut self,
        id: &CommandId,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        text::check_len("the actor", actor, ACTOR_LEN_MAX)?;
        text::check_len("the reason", reason, REASON_LEN_MAX)?;

        let unknown = || Rejection::new(ErrorCode::UnknownCommand, msg!(unknown_command, id));
        let record = self
            .commands
            .get(id)
            .map(std::sync::Arc::clone)
            .ok_or_else(unknown)?;
        if record.state() == CommandState::Cancelled {
            // Cancelling twice succeeds, so that a retry is harmless.
            return Ok(Reply::Command(record));
        }

        if is_stoppable(&self.site, &record) {
            // A repeated request changes nothing, so a retry adds no second audit entry.
            if record.call.stop_requested_by.is_none() {
                self.commands
                    .update_call(id, |call| call.stop_requested_by = Some(actor.to_owned()));
                effects.push(Effect::CommandChanged { id: *id });
                let detail = msg!(stop_requested, id);
                self.write_audit(AuditEvent {
                    actor,
                    action: record.kind.as_str(),
                    target: record.tag.as_str(),
                    detail,
                    reason,
                });
            }

            return self
                .commands
                .get(id)
                .map(|record| Reply::Command(std::sync::Arc::clone(record)))
                .ok_or_else(unknown);
        }

        // An owner may write a setpoint or a stop before it reports the write. For another action,
        // it reports before it writes.
        let was_owned = self.ownerships.stored(record.tag.segment()).epoch > Epoch(0);
        let is_certainly_unsent =
            (record.kind == CommandKind::Action && !self.is_stop(&record)) || !was_owned;
        let is_waiting =
            record.state() == CommandState::Committed && self.commands.is_outstanding(&record);
        if !is_waiting || !is_certainly_unsent {
            let message = msg!(command_not_cancellable, id, record.tag, record.state());
            return Err(Rejection::new(ErrorCode::NotCancellable, message));
        }

        let error = (ErrorCode::Cancelled, msg!(withdrawn_by, actor));
        self.end_command(id, CommandState::Cancelled, error, effects);
        let detail = msg!(command_cancelled, id);
        self.write_audit(AuditEvent {
            actor,
            action: CommandKind::as_str(record.kind),
            target: record.tag.as_str(),
            detail,
            reason,
        });

        self.commands
            .get(id)
            .map(|record| Reply::Command(std::sync::Arc::clone(record)))
            .ok_or_else(unknown)
    }
}

/// Returns whether a command is a running action with its own timeout. Such actions exist only
/// from feature level 3 on. A server's method cannot be stopped. It has a timeout only from
/// level 4 on.
fn is_stoppable(site: &SiteSpec, record: &TagCommand) -> bool {
    let timeout = site
        .tag(&record.tag)
        .filter(|(_, spec)| spec.source.variable().is_none())
        .and_then(|(_, spec)| spec.action.as_ref()?.timeout);
    record.kind == CommandKind::Action
        && record.state() == CommandState::Dispatched
        && timeout.is_some()
}
