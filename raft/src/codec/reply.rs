//! Encodes and decodes the state machine's replies, which the leader returns to the node that
//! proposed a command.

use super::CodecError;
use super::command::value_required;
use bytes::Bytes;
use labkeeper_machine::{ActionCall, CommandKind, Rejection, Reply, TagCommand};
use labkeeper_model::{Epoch, ErrorCode, Message, NodeId, Revision, SessionId, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id, required, tag_path, value_opt};
use labkeeper_proto::v1;
use labkeeper_proto::v1::reply_record::Kind;
use prost::Message as _;
use std::sync::Arc;

/// Encodes a reply as a `v1::ReplyRecord`.
pub fn encode(reply: &Result<Reply, Rejection>) -> Bytes {
    let kind = match reply {
        Ok(Reply::Done) => Kind::Done(v1::Blank {}),
        Ok(Reply::Node(id)) => Kind::NodeId(id.0),
        Ok(Reply::SiteVersion(version)) => Kind::SiteVersion(*version),
        Ok(Reply::Command(command)) => {
            // The proposer may run a released version, which knows no ids.
            let error_message = command
                .error
                .as_ref()
                .map_or_else(String::new, |(_, message)| message.to_string());
            Kind::Command(v1::CommandStateRecord {
                error_message,
                error_message_has_id: false,
                ..command_to_wire(command)
            })
        }
        Ok(Reply::Reported { refused }) => Kind::RefusedReports(*refused),
        Ok(Reply::Session(id)) => Kind::SessionId(id.0),
        Ok(Reply::Expired { ended }) => Kind::Expired(*ended),
        Err(rejection) => Kind::Rejected(v1::Rejected {
            code: rejection.code.number().into(),
            message: rejection.message.to_string(),
            problems: rejection.problems.iter().map(Into::into).collect(),
        }),
    };

    let record = v1::ReplyRecord {
        kind: Some(kind),
        message_term: message_term(reply).unwrap_or_default().to_owned(),
    };
    record.encode_to_vec().into()
}

/// Returns the id and the arguments of a reply's error.
fn message_term(reply: &Result<Reply, Rejection>) -> Option<&str> {
    let message = match reply {
        Err(rejection) => &rejection.message,
        Ok(Reply::Command(command)) => &command.error.as_ref()?.1,
        Ok(_) => return None,
    };
    message.has_id().then(|| message.as_stored())
}

/// Gives a sentence its id back. The sentence stays if this version would not render the same one,
/// as for an id that it does not know.
fn with_term(sentence: &str, term: String) -> Message {
    let has_id = !term.is_empty();
    let message = Message::from_stored(term, has_id);
    if message.as_str() == sentence {
        message
    } else {
        sentence.into()
    }
}

/// Decodes a `v1::ReplyRecord`.
pub fn decode(bytes: &[u8]) -> Result<Result<Reply, Rejection>, CodecError> {
    let record = v1::ReplyRecord::decode(bytes)?;
    Ok(Ok(match required("kind", record.kind)? {
        Kind::Done(_) => Reply::Done,
        Kind::NodeId(id) => Reply::Node(NodeId(id)),
        Kind::SiteVersion(version) => Reply::SiteVersion(version),
        Kind::Command(command) => {
            let mut command = command_from_wire(command)?;
            if let Some((_, message)) = &mut command.error {
                *message = with_term(message.as_str(), record.message_term);
            }
            Reply::Command(Arc::new(command))
        }
        Kind::RefusedReports(refused) => Reply::Reported { refused },
        Kind::SessionId(id) => Reply::Session(SessionId(id)),
        Kind::Expired(ended) => Reply::Expired { ended },
        Kind::Rejected(rejected) => {
            let problems = rejected.problems.into_iter().map(Into::into).collect();
            return Ok(Err(Rejection {
                code: error_code("rejected.code", rejected.code)?,
                message: with_term(&rejected.message, record.message_term),
                problems,
            }));
        }
    }))
}

/// Encodes a recorded setpoint or action command, for replies and snapshots.
pub(super) fn command_to_wire(command: &TagCommand) -> v1::CommandStateRecord {
    v1::CommandStateRecord {
        id: command.id.0.to_vec(),
        tag: command.tag.to_string(),
        asked: Some((&command.requested).into()),
        accepted: command.accepted.as_ref().map(Into::into),
        revision: command.revision.0,
        expected_revision: command.expected_revision.map(|id| id.0),
        deadline_unix_ns: command.deadline.0,
        actor: command.actor.clone(),
        reason: command.reason.clone(),
        log_index: command.log_index,
        steps: command.steps.iter().map(Into::into).collect(),
        error_code: command
            .error
            .as_ref()
            .map_or(0, |(code, _)| code.number().into()),
        error_message: command
            .error
            .as_ref()
            .map_or_else(String::new, |(_, message)| message.as_stored().to_owned()),
        error_message_has_id: command
            .error
            .as_ref()
            .is_some_and(|(_, message)| message.has_id()),
        owner_id: command.owner.unwrap_or(NodeId(0)).0,
        is_action: command.kind == CommandKind::Action,
        ramp_per_s: command.ramp_per_s,
        mark: command.probe_before.as_ref().map(Into::into),
        dispatched_epoch: command.dispatched_epoch.map(|id| id.0),
        arguments: command.call.arguments.clone(),
        result: command.call.result.clone(),
        progress: command.call.progress.clone(),
        stop_requested_by: command.call.stop_requested_by.clone(),
        sender: super::operate::sender_to_wire(&command.call.sender),
    }
}

pub(super) fn command_from_wire(
    command: v1::CommandStateRecord,
) -> Result<TagCommand, ConvertError> {
    let error = match command.error_code {
        0 => None,
        number => Some((
            error_code("error_code", number)?,
            Message::from_stored(command.error_message, command.error_message_has_id),
        )),
    };
    Ok(TagCommand {
        id: command_id("id", &command.id)?,
        tag: tag_path("tag", &command.tag)?,
        requested: value_required("asked", command.asked)?,
        accepted: value_opt(command.accepted)?,
        revision: Revision(command.revision),
        expected_revision: command.expected_revision.map(Revision),
        deadline: Timestamp(command.deadline_unix_ns),
        actor: command.actor,
        reason: command.reason,
        log_index: command.log_index,
        steps: command
            .steps
            .into_iter()
            .map(TryInto::try_into)
            .collect::<Result<_, _>>()?,
        error,
        owner: (command.owner_id != 0).then_some(NodeId(command.owner_id)),
        kind: if command.is_action {
            CommandKind::Action
        } else {
            CommandKind::Setpoint
        },
        ramp_per_s: command.ramp_per_s,
        probe_before: value_opt(command.mark)?,
        dispatched_epoch: command.dispatched_epoch.map(Epoch),
        call: ActionCall {
            arguments: command.arguments,
            result: command.result,
            progress: command.progress,
            stop_requested_by: command.stop_requested_by,
            sender: super::operate::sender_from_wire(command.sender)?,
        },
    })
}

/// Decodes a field that holds a numeric error code.
pub(super) fn error_code(field: &str, number: u32) -> Result<ErrorCode, ConvertError> {
    let code = u16::try_from(number).ok().and_then(ErrorCode::from_number);
    code.ok_or_else(|| {
        ConvertError::new(
            field,
            format!("{number} is not an error code that this version knows"),
        )
    })
}

#[cfg(test)]
#[path = "reply_tests.rs"]
mod tests;
