//! Implements select before operate. If a tag requires it, a client first announces the tag and the
//! value that it is about to write.
//!
//! ```text
//!   Select{id} ──► selected: tag, value, actor, client, term ──► the command with that id ──► used
//!                     │ Deselect, timeout, a new leader, a new selection by the same holder
//!                     └──► invalid: the command with that id is rejected
//! ```
//!
//! A selection is made under the id of the command that will follow. So only its holder can use it,
//! and only once, and a retry of either request is harmless. A change of leader invalidates it,
//! because the user who confirmed it saw the state of the lab before that change. A selection needs
//! no timer, because its expiry is checked when it is used. While it is valid, other users'
//! selections and commands for the tag are rejected, except for the tag's safe value.

use crate::access::AccessState;
use crate::audit::{AuditEvent, AuditLog};
use crate::cluster::feature_level::FeatureLevel;
use crate::commands::control_lock::CLIENT_LEN_MAX;
use crate::commands::operate::OperateState;
use crate::commands::setpoint::is_same_value;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, ACTOR_LEN_MAX, VALUE_LEN_MAX};
use crate::{Machine, RequestOrigin};
use labkeeper_model::site::TagSpec;
use labkeeper_model::{CommandId, ErrorCode, Message, TagPath, Timestamp, Value, msg};
use std::time::Duration;

/// A client's request to select a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectionRequest {
    /// The id of the command that will follow.
    pub id: CommandId,
    pub tag: TagPath,
    /// The value to write. For an action, `None` means true, or 1.
    pub value: Option<Value>,
}

/// A write that a user has announced.
#[derive(Clone, Debug, PartialEq)]
pub struct Selection {
    /// The id of the command that will follow.
    pub id: CommandId,
    /// The value to write, converted to the tag's type.
    pub value: Value,
    /// The user who made the selection.
    pub actor: String,
    /// The program through which the selection was made.
    pub client: String,
    /// When the selection expires, in site time.
    pub until: Timestamp,
    /// The Raft term in which the selection was made.
    pub term: u64,
    /// The user who has approved the selection, if the tag has the two-person rule.
    pub countersigned_by: Option<String>,
}

impl Selection {
    fn is_valid(&self, context: &Context) -> bool {
        context.time < self.until && self.term == context.term
    }
}

impl OperateState {
    /// Returns a tag's selection, if it has a valid one.
    fn selection(&self, context: &Context, tag: &TagPath) -> Option<&Selection> {
        self.selections
            .get(tag)
            .filter(|selection| selection.is_valid(context))
    }

    /// Stores a validated selection, unless another user or client has selected the tag.
    fn select(
        &mut self,
        context: &Context,
        request: SelectionRequest,
        origin: RequestOrigin,
        (value, duration): (Value, Duration),
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let SelectionRequest { id, tag, .. } = &request;
        let RequestOrigin { actor, client, .. } = &origin;
        if let Some(current) = self.selection(context, tag) {
            let is_own = (&current.actor, &current.client) == (actor, client);
            if !is_own {
                return Err(Rejection::new(
                    ErrorCode::SelectionOfOther,
                    describe_selection(tag, current),
                ));
            }
            // A retry must not extend the selection, or discard its countersignature.
            if current.id == *id && is_same_value(&current.value, &value) {
                return Ok(Reply::Done);
            }
        }

        let until = context.time.saturating_add(duration);
        let detail = msg!(selected, text::value(&value), text::duration(duration));
        audit.write(
            context,
            AuditEvent {
                actor,
                action: "select",
                target: tag.as_str(),
                detail,
                reason: "",
            },
        );
        effects.push(Effect::TagChanged { tag: tag.clone() });

        let SelectionRequest { id, tag, .. } = request;
        let RequestOrigin { actor, client, .. } = origin;
        self.selections.insert(
            tag,
            Selection {
                id,
                value,
                actor,
                client,
                until,
                term: context.term,
                // A countersignature approves one id and value, so a new selection does not inherit
                // it.
                countersigned_by: None,
            },
        );
        Ok(Reply::Done)
    }

    /// Records a second user's approval of a selection. The id and the value must match, so the
    /// approval cannot apply to a selection that has replaced the one that the user saw.
    pub(crate) fn countersign(
        &mut self,
        context: &Context,
        request: &SelectionRequest,
        actor: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let SelectionRequest { id, tag, value } = request;
        let stale_selection =
            || Rejection::new(ErrorCode::StaleSelection, msg!(not_selected, tag, id));
        let (current, (_, spec)) = self
            .selection(context, tag)
            .filter(|current| current.id == *id)
            .zip(context.site.tag(tag))
            .ok_or_else(stale_selection)?;

        if !spec.two_person {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(second_person_not_needed, tag),
            ));
        }
        if current.actor == actor {
            return Err(Rejection::new(
                ErrorCode::CannotCountersign,
                msg!(cannot_countersign_own, actor, tag),
            ));
        }

        let missing = || {
            Rejection::new(
                ErrorCode::BadRequest,
                msg!(countersigned_value_missing, tag),
            )
        };
        let requested = value
            .clone()
            .or_else(|| {
                spec.has_default_value()
                    .then(|| spec.default_action_value())
            })
            .ok_or_else(missing)?;
        let agreed = spec.accept(&requested).unwrap_or(requested);
        check_value(tag, current, &agreed)
            .map_err(|(code, message)| Rejection::new(code, message))?;

        if current.countersigned_by.is_none() {
            let detail = msg!(countersigned, text::value(&agreed), current.actor);
            let signed = Selection {
                countersigned_by: Some(actor.to_owned()),
                ..current.clone()
            };
            self.selections.insert(tag.clone(), signed);
            audit.write(
                context,
                AuditEvent {
                    actor,
                    action: "select",
                    target: tag.as_str(),
                    detail,
                    reason: "",
                },
            );
            effects.push(Effect::TagChanged { tag: tag.clone() });
        }

        Ok(Reply::Done)
    }

    /// Cancels a selection. Succeeds if there is none with this id, so that a retry is harmless.
    pub(crate) fn deselect(
        &mut self,
        context: &Context,
        id: &CommandId,
        tag: &TagPath,
        actor: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        text::check_len("the actor", actor, ACTOR_LEN_MAX)?;
        let Some(current) = self.selections.get(tag).filter(|current| current.id == *id) else {
            return Ok(Reply::Done);
        };
        if current.actor != actor {
            return Err(Rejection::new(
                ErrorCode::SelectionOfOther,
                describe_selection(tag, current),
            ));
        }

        self.selections.remove(tag);
        audit.write(
            context,
            AuditEvent {
                actor,
                action: "select",
                target: tag.as_str(),
                detail: msg!(deselected),
                reason: "",
            },
        );
        effects.push(Effect::TagChanged { tag: tag.clone() });
        Ok(Reply::Done)
    }

    /// Checks that a command has the selection that its tag requires. The safe value never needs
    /// one.
    ///
    /// # Errors
    /// Returns the code and message if the command needs a selection and has no matching one.
    pub(crate) fn check_selection(
        &self,
        context: &Context,
        access: &AccessState,
        (tag, spec): (&TagPath, &TagSpec),
        id: &CommandId,
        value: &Value,
        actor: &str,
    ) -> Result<(), (ErrorCode, Message)> {
        if spec.select.is_none() || spec.is_safe(value) {
            return Ok(());
        }

        let selection_needed = || (ErrorCode::SelectionNeeded, msg!(selection_needed, tag, id));
        // An invalid selection is looked up too, so that the error can say why it has ended.
        let current = self.selections.get(tag).ok_or_else(selection_needed)?;

        let is_valid = current.is_valid(context);
        if is_valid && current.actor != actor {
            return Err((
                ErrorCode::SelectionOfOther,
                describe_selection(tag, current),
            ));
        }
        if current.id != *id {
            return Err(selection_needed());
        }
        if !is_valid {
            let until = text::time_of_day(current.until);
            let reason = if current.term == context.term {
                msg!(selection_expired, until)
            } else {
                msg!(leader_changed)
            };
            return Err((
                ErrorCode::StaleSelection,
                msg!(selection_invalid, tag, reason),
            ));
        }

        check_value(tag, current, value)?;

        // The actor must be an authenticated user. Otherwise the person who countersigned could
        // send the command under a claimed name, as root, or with a token of the site.
        let user = || {
            access
                .credentials
                .get(&context.caller.credential()?)?
                .user
                .as_ref()
        };
        if spec.two_person && user().is_none() {
            return Err((
                ErrorCode::Forbidden,
                msg!(two_person_needs_user, tag, actor),
            ));
        }
        if spec.two_person && current.countersigned_by.is_none() {
            return Err((
                ErrorCode::CountersignatureNeeded,
                msg!(countersignature_needed, tag),
            ));
        }

        Ok(())
    }

    /// Removes the selection that was made for a command, whether or not the command was accepted.
    pub(crate) fn consume_selection(&mut self, tag: &TagPath, id: &CommandId) {
        if let Some(current) = self.selections.get(tag)
            && current.id == *id
        {
            self.selections.remove(tag);
        }
    }

    /// Explains what the selection rule means for this actor's commands to a tag. Returns the error
    /// code, if any, and a message; `None` if the tag needs no selection.
    pub(crate) fn describe_selection_rule(
        &self,
        context: &Context,
        tag: &TagPath,
        spec: &TagSpec,
        actor: &str,
    ) -> Option<(Option<ErrorCode>, Message)> {
        spec.select?;

        if let Some(current) = self.selection(context, tag)
            && current.actor != actor
        {
            let message = describe_selection(tag, current);
            return Some((Some(ErrorCode::SelectionOfOther), message));
        }

        let countersign_clause = if spec.two_person {
            msg!(and_countersigned)
        } else {
            Message::default()
        };
        Some((None, msg!(selection_rule, tag, countersign_clause)))
    }
}

impl Machine {
    /// Returns a tag's selection, if it has a valid one.
    pub fn selection(&self, tag: &TagPath) -> Option<&Selection> {
        self.operate.selection(&self.context(), tag)
    }

    pub(crate) fn select(
        &mut self,
        request: SelectionRequest,
        origin: RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_request(&request, &origin)?;

        let id = &request.id;
        // A command with this id would count as a retry, so it could never use the selection.
        if self.commands.get(id).is_some() {
            return Err(Rejection::new(
                ErrorCode::CommandIdReused,
                msg!(command_already_sent, id),
            ));
        }

        let validated = self.validate_selection(&request, &origin)?;
        self.operate.select(
            &self.context(),
            request,
            origin,
            validated,
            &mut self.audit,
            effects,
        )
    }

    /// Validates a selection like a command. Returns the value converted to the tag's type, and the
    /// duration of the selection.
    fn validate_selection(
        &self,
        request: &SelectionRequest,
        origin: &RequestOrigin,
    ) -> Result<(Value, Duration), Rejection> {
        let refused = |(code, message)| Rejection::new(code, message);
        let tag = &request.tag;
        let (_, spec) = self
            .site
            .tag(tag)
            .ok_or_else(|| refused((ErrorCode::UnknownTag, msg!(unknown_tag, tag))))?;
        let not_needed = || {
            refused((
                ErrorCode::SelectionNotTaken,
                msg!(selection_not_needed, tag),
            ))
        };
        let duration = spec.select.ok_or_else(not_needed)?;

        let default = || {
            spec.has_default_value()
                .then(|| spec.default_action_value())
        };
        let missing = || refused((ErrorCode::BadRequest, msg!(selection_value_missing, tag)));
        let requested = request.value.clone().or_else(default).ok_or_else(missing)?;

        let value = self
            .admit_write((tag, spec), &requested, &origin.actor)
            .map_err(|(code, message)| match self.holds.get(tag) {
                // This is the message of version 0.1. Replicas that run 0.1 must write the same
                // audit entry.
                Some(hold)
                    if code == ErrorCode::Held && self.feature_level() < FeatureLevel::Two =>
                {
                    refused((code, msg!(tag_held, tag, hold.epoch)))
                }
                _ => refused((code, message)),
            })?;

        Ok((value, duration))
    }
}

fn check_value(
    tag: &TagPath,
    selection: &Selection,
    value: &Value,
) -> Result<(), (ErrorCode, Message)> {
    if is_same_value(&selection.value, value) {
        return Ok(());
    }

    let [selected, requested] =
        [&selection.value, value].map(|value| text::truncate(text::value(value), 100));
    Err((
        ErrorCode::SelectionMismatch,
        msg!(selection_mismatch, tag, selected, requested),
    ))
}

fn check_request(request: &SelectionRequest, origin: &RequestOrigin) -> Result<(), Rejection> {
    if request.id == CommandId([0; 16]) {
        return Err(Rejection::new(
            ErrorCode::BadCommandId,
            msg!(command_id_is_zero),
        ));
    }
    text::check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
    text::check_len("the client", &origin.client, CLIENT_LEN_MAX)?;
    match &request.value {
        Some(Value::Text(value)) => text::check_len("the value", value, VALUE_LEN_MAX),
        _ => Ok(()),
    }
}

fn describe_selection(tag: &TagPath, selection: &Selection) -> Message {
    let client_suffix = if selection.client.is_empty() {
        Message::default()
    } else {
        msg!(through_client, selection.client)
    };
    msg!(
        selected_by,
        tag,
        selection.actor,
        client_suffix,
        text::time_of_day(selection.until)
    )
}
