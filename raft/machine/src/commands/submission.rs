//! The steps that setpoints and actions share between a request and its stored command.
//!
//! ```text
//!   id and lengths ──► tag ──► admission ──► selection ──► deadline ──► stored, even if refused
//! ```
//!
//! `setpoint` and `operate::action` call them, and put their own checks in between. The first check
//! that fails decides the stored error, so neither may change its order.

use super::admission::AdmissionError;
use super::{CommandPhase, DEADLINE_AHEAD_MAX};
use crate::commands::CommandTable;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{ActionCall, CommandKind, TagCommand};
use crate::text::{self, ACTOR_LEN_MAX, MESSAGE_LEN_MAX, REASON_LEN_MAX, VALUE_LEN_MAX};
use crate::{FeatureLevel, RequestOrigin};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Message, Revision, TagPath, Timestamp, Value, msg,
};
use std::sync::Arc;

/// The reason why a request is stored as rejected or expired instead of committed.
pub(super) struct CommandRefusal {
    state: CommandState,
    code: ErrorCode,
    pub(super) message: Message,
}

impl From<AdmissionError> for CommandRefusal {
    fn from((code, message): AdmissionError) -> Self {
        rejected(code, message)
    }
}

pub(super) fn rejected(code: ErrorCode, message: Message) -> CommandRefusal {
    CommandRefusal {
        state: CommandState::Rejected,
        code,
        message,
    }
}

/// What the request for a setpoint and that for an action have in common.
pub(super) struct Submission {
    pub(super) id: CommandId,
    pub(super) kind: CommandKind,
    pub(super) tag: TagPath,
    pub(super) requested: Value,
    pub(super) deadline: Timestamp,
    pub(super) origin: RequestOrigin,
}

impl Submission {
    /// Builds the command. `outcome` is the value in the tag's type, or the refusal. The fields
    /// that only one kind of command has are left empty.
    pub(super) fn into_command(
        self,
        context: &Context,
        outcome: Result<Value, CommandRefusal>,
    ) -> TagCommand {
        let (accepted, state, error) = match outcome {
            Ok(accepted) => (Some(accepted), CommandState::Committed, None),
            Err(refusal) => {
                let message = context.stored(refusal.message, MESSAGE_LEN_MAX);
                (None, refusal.state, Some((refusal.code, message)))
            }
        };

        TagCommand {
            id: self.id,
            tag: self.tag,
            requested: self.requested,
            accepted,
            revision: Revision(0),
            expected_revision: None,
            deadline: self.deadline,
            actor: self.origin.actor,
            reason: self.origin.reason,
            log_index: context.applied,
            steps: vec![(state, context.time)],
            error,
            owner: None,
            kind: self.kind,
            ramp_per_s: None,
            probe_before: None,
            dispatched_epoch: None,
            call: ActionCall::default(),
        }
    }
}

pub(super) fn check_id(id: CommandId) -> Result<(), Rejection> {
    if id == CommandId([0; 16]) {
        return Err(Rejection::new(
            ErrorCode::BadCommandId,
            msg!(command_id_is_zero),
        ));
    }
    Ok(())
}

/// Rejects texts that are too long to store. The command id remains unused.
pub(super) fn check_text_lengths(
    origin: &RequestOrigin,
    value: Option<&Value>,
) -> Result<(), Rejection> {
    text::check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
    text::check_len("the reason", &origin.reason, REASON_LEN_MAX)?;
    match value {
        Some(Value::Text(value)) => text::check_len("the value", value, VALUE_LEN_MAX),
        _ => Ok(()),
    }
}

pub(super) fn configured_tag<'a>(
    site: &'a SiteSpec,
    tag: &TagPath,
) -> Result<&'a TagSpec, CommandRefusal> {
    match site.tag(tag) {
        Some((_, spec)) => Ok(spec),
        None => Err(rejected(ErrorCode::UnknownTag, msg!(unknown_tag, tag))),
    }
}

/// Refuses a deadline that is too far ahead, or has passed.
pub(super) fn check_deadline(
    kind: CommandKind,
    tag: &TagPath,
    deadline: Timestamp,
    now: Timestamp,
) -> Result<(), CommandRefusal> {
    if deadline > now.saturating_add(DEADLINE_AHEAD_MAX) {
        let hours = DEADLINE_AHEAD_MAX.as_secs() / 3600;
        return Err(rejected(
            ErrorCode::BadDeadline,
            msg!(deadline_too_far, tag, hours),
        ));
    }
    if deadline > now {
        return Ok(());
    }

    let message = match kind {
        CommandKind::Setpoint => msg!(setpoint_expired, tag),
        CommandKind::Action => msg!(action_expired, tag),
    };
    Err(CommandRefusal {
        state: CommandState::Expired,
        code: ErrorCode::Expired,
        message,
    })
}

impl CommandTable {
    /// Stores a new command. A refused one is stored too, so that a retry gets the same result.
    pub(super) fn store_new(
        &mut self,
        record: TagCommand,
        effects: &mut Vec<Effect>,
    ) -> Arc<TagCommand> {
        let phase = if record.error.is_none() {
            CommandPhase::Outstanding
        } else {
            CommandPhase::Ended
        };
        let record = Arc::new(record);

        self.insert(Arc::clone(&record), phase);
        effects.push(Effect::CommandChanged { id: record.id });
        record
    }
}

/// Returns the reply for a new command. Below feature level 4 the stored refusal has no id, so
/// the reply gets the one that has.
pub(super) fn command_reply(
    level: FeatureLevel,
    mut record: Arc<TagCommand>,
    refusal: Option<Message>,
) -> Reply {
    if let Some(message) = refusal
        && level < FeatureLevel::Four
    {
        let error = record.error.as_ref().map(|(code, _)| {
            (
                *code,
                text::stored(message, FeatureLevel::Four, MESSAGE_LEN_MAX),
            )
        });
        Arc::make_mut(&mut record).error = error;
    }
    Reply::Command(record)
}
