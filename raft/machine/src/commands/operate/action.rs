//! Validates a request for an action, and commits or rejects it. An action is a write that must not
//! be repeated.
//!
//! An action is stored as a tag command, so a retry with the same id gets the same outcome. It has
//! no revision, and its tag has no setpoint. The actions of a device are queued in log order, and
//! none supersedes another. Their number is therefore bounded, and a request is rejected at once if
//! the queue is full.
//!
//! `report` applies the owner's reports on an action. The owner ensures that an action is sent at
//! most once: it reports that it is about to send it, and waits until that report is committed.

use crate::commands::CommandTable;
use crate::commands::safe_value::is_safe_action;
use crate::commands::setpoint::is_same_value;
use crate::commands::submission::{
    CommandRefusal, Submission, check_deadline, check_id, check_text_lengths, command_reply,
    configured_tag, rejected,
};
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{ActionCall, CommandKind, TagCommand};
use crate::text;
use crate::{ActionSender, Machine, RequestOrigin};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, CommandState, ErrorCode, TagPath, Timestamp, Value, msg};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of outstanding actions for one device. At 50 ms per action including its commit,
/// that is a second and a half of work. With a longer queue, a user could not foresee what the
/// device will do.
pub const ACTIONS_MAX: usize = 32;

/// Maximum size of an action's arguments, and of its result, as JSON. It holds about 200 numbers.
/// Every node stores both for a day, so larger data belongs in an array tag or a file.
pub const ACTION_JSON_BYTES_MAX: usize = 4_096;

/// A client's request to execute an action.
#[derive(Clone, Debug, PartialEq)]
pub struct ActionRequest {
    /// The command id, which makes a retry idempotent.
    pub id: CommandId,
    /// Checked against the site configuration when the request is applied.
    pub tag: TagPath,
    /// The value to write; `None` means the action's default, unless it needs a value.
    pub value: Option<Value>,
    /// The owner never starts the action after this time.
    pub deadline: Timestamp,
    /// The named arguments as a JSON object; empty for none.
    pub arguments: String,
    pub sender: ActionSender,
}

impl CommandTable {
    /// Returns the `written` actions of tags that have gained or lost their `verify`. All stored
    /// commands are scanned only if there is such a tag, because the scan delays the following
    /// entries.
    pub(crate) fn actions_with_changed_verify(
        &self,
        previous: &SiteSpec,
        next: &SiteSpec,
    ) -> Vec<CommandId> {
        let verified = |site: &SiteSpec| {
            site.tags()
                .filter(|(_, _, tag)| tag.verify.is_some())
                .map(|(path, ..)| path)
                .collect::<BTreeSet<_>>()
        };
        let changed = &verified(previous) ^ &verified(next);
        if changed.is_empty() {
            return Vec::new();
        }

        let is_written = |record: &&Arc<TagCommand>| record.state() == CommandState::Written;
        self.actions()
            .filter(is_written)
            .filter(|record| changed.contains(&record.tag))
            .map(|record| record.id)
            .collect()
    }
}

impl Machine {
    pub(crate) fn submit_action(
        &mut self,
        request: ActionRequest,
        origin: RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_id(request.id)?;
        check_text_lengths(&origin, request.value.as_ref())?;
        text::check_len(
            "the JSON of the arguments",
            &request.arguments,
            ACTION_JSON_BYTES_MAX,
        )?;

        let requested = request
            .value
            .clone()
            .unwrap_or_else(|| default_action_value(&self.site, &request.tag));

        // A retry is recognized before any validation. The action may have been executed, so a
        // refusal now would give the client a false outcome.
        if let Some(existing) = self.commands.get(&request.id) {
            let is_same = existing.kind == CommandKind::Action
                && existing.tag == request.tag
                && is_same_value(&existing.requested, &requested)
                && existing.call.arguments == request.arguments;
            if is_same {
                return Ok(Reply::Command(Arc::clone(existing)));
            }

            let message = msg!(
                command_id_reused,
                request.id,
                existing.kind.as_str(),
                existing.tag
            );
            return Err(Rejection::new(ErrorCode::CommandIdReused, message));
        }

        let outcome = self.validate_action(&request, &origin, &requested);
        self.operate.consume_selection(&request.tag, &request.id);
        let refusal = outcome
            .as_ref()
            .err()
            .map(|refusal| refusal.message.clone());

        let is_accepted = outcome.is_ok();
        let context = self.context();
        let record = new_command(&context, request, origin, requested, outcome);
        let record = self.commands.store_new(record, effects);

        let detail = match &record.error {
            None if !record.call.arguments.is_empty() => msg!(action_run, record.call.arguments),
            None => msg!(action_run, text::value(&record.requested)),
            Some((_, message)) => message.clone(),
        };
        self.audit.write_command(&context, &record, None, detail);

        if is_accepted && self.is_stop(&record) {
            self.cancel_for_stop(&record, effects);
        } else if is_accepted && !self.sets_safe_value(&record) {
            self.interlocks
                .replace_safe_actions(&self.site, &record.tag);
        }

        Ok(command_reply(self.feature_level, record, refusal))
    }

    /// Validates a request, and returns the value converted to the tag's type.
    fn validate_action(
        &self,
        request: &ActionRequest,
        origin: &RequestOrigin,
        requested: &Value,
    ) -> Result<Value, CommandRefusal> {
        let tag = &request.tag;
        let spec = configured_tag(&self.site, tag)?;
        if spec.action.is_none() {
            return Err(rejected(ErrorCode::TagIsNoAction, msg!(not_an_action, tag)));
        }

        if request.value.is_none() && request.arguments.is_empty() && !spec.has_default_value() {
            return Err(rejected(
                ErrorCode::BadRequest,
                msg!(action_needs_value, tag),
            ));
        }
        if !request.arguments.is_empty() {
            if spec
                .action
                .as_ref()
                .is_some_and(|action| action.parameters.is_empty())
            {
                return Err(rejected(
                    ErrorCode::BadRequest,
                    msg!(no_named_arguments, tag),
                ));
            }
            // A selection covers only the value. The safe value bypasses interlocks and control
            // locks, and arguments must not do that.
            if spec.select.is_some() || spec.safe.is_some() || is_safe_action(&self.site, tag) {
                return Err(rejected(
                    ErrorCode::BadRequest,
                    msg!(no_named_arguments_with_select, tag),
                ));
            }
        }

        // A stop skips the admission, because no hold, control lock or interlock may keep a move
        // going.
        let stop = self.accept_as_stop(tag, Some(requested), &request.arguments);
        let is_stop = stop.is_some();
        let accepted = match stop {
            Some(value) => value,
            None => self.admit_write((tag, spec), requested, &origin.actor)?,
        };
        self.operate.check_selection(
            &self.context(),
            &self.access,
            (tag, spec),
            &request.id,
            &accepted,
            &origin.actor,
        )?;

        check_deadline(CommandKind::Action, tag, request.deadline, self.time)?;

        // A stop waits for no other command, so it cannot be part of a cycle.
        if !is_stop && let Some(message) = self.find_deadlock(&request.sender, tag) {
            return Err(rejected(ErrorCode::Deadlock, message));
        }

        let is_device_action = |record: &&Arc<TagCommand>| {
            record.kind == CommandKind::Action && record.tag.device() == tag.device()
        };
        // Other actions must not crowd out a stop or a safe action.
        let has_own_limit = is_stop || spec.safe_action_value().as_ref() == Some(&accepted);
        let queued = self
            .outstanding(tag.segment())
            .filter(is_device_action)
            .filter(|record| !has_own_limit || record.tag == *tag)
            .count();
        if queued >= ACTIONS_MAX {
            let message = msg!(too_many_actions, ACTIONS_MAX, tag.device());
            return Err(rejected(ErrorCode::TooManyActions, message));
        }

        Ok(accepted)
    }

    /// Ends the outstanding actions of removed tags. An action that was started may have been
    /// executed, so its outcome is unknown.
    pub(crate) fn drop_removed_actions(&mut self, effects: &mut Vec<Effect>) {
        let is_unconfigured = |record: &&Arc<TagCommand>| {
            record.kind == CommandKind::Action && self.site.tag(&record.tag).is_none()
        };
        let unconfigured: BTreeMap<CommandId, _> = self
            .commands
            .all_outstanding()
            .filter(is_unconfigured)
            .map(|record| (record.id, (record.state(), record.tag.clone())))
            .collect();

        for (id, (state, tag)) in unconfigured {
            let (state, code) = match state {
                CommandState::Committed => (CommandState::Cancelled, ErrorCode::Cancelled),
                _ => (CommandState::Unknown, ErrorCode::OutcomeUnknown),
            };
            self.end_command(&id, state, (code, msg!(tag_removed, tag)), effects);
        }
    }
}

fn new_command(
    context: &Context,
    request: ActionRequest,
    origin: RequestOrigin,
    requested: Value,
    outcome: Result<Value, CommandRefusal>,
) -> TagCommand {
    let submission = Submission {
        id: request.id,
        kind: CommandKind::Action,
        tag: request.tag,
        requested,
        deadline: request.deadline,
        origin,
    };
    let call = ActionCall {
        arguments: request.arguments,
        sender: request.sender,
        ..ActionCall::default()
    };

    TagCommand {
        call,
        ..submission.into_command(context, outcome)
    }
}

/// Returns the value that an action writes if the request has none.
fn default_action_value(site: &SiteSpec, tag: &TagPath) -> Value {
    site.tag(tag)
        .map_or(Value::Bool(true), |(_, spec)| spec.default_action_value())
}
