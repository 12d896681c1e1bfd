//! Encodes and decodes the commands and state of the site's keys.

use super::command::{level_from_wire, level_to_wire, node_from_wire, node_to_wire};
use labkeeper_machine::LogCommand;
use labkeeper_machine::cluster::keys::{Hash, Invite, JoinTicket, KeyCommand, KeyStage, KeyState};
use labkeeper_model::{NodeId, Timestamp};
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::map_enum;
use labkeeper_proto::v1::key_command_record::Kind;
use labkeeper_proto::v1::{self, KeyStageRecord, command_record};
use std::time::Duration;

map_enum! {
    fn stage_to_wire;
    fn stage_from_wire;
    KeyStage => KeyStageRecord {
        Clear => Clear,
        Listening => Listening,
        Speaking => Speaking,
        Secure => Secure,
        Trusting => Trusting,
        Using => Using,
    }
}

pub(super) fn command_to_wire(command: &KeyCommand) -> command_record::Kind {
    let kind = match command.clone() {
        KeyCommand::Secure { authority, actor } => Kind::Secure(v1::KeyChange {
            authority: authority.into(),
            actor,
        }),
        KeyCommand::Undo { actor } => Kind::Undo(actor),
        KeyCommand::Rekey { authority, actor } => Kind::Rekey(v1::KeyChange {
            authority: authority.into(),
            actor,
        }),
        KeyCommand::RegisterNodeKey { node, key } => Kind::Introduce(v1::NodeKeyRecord {
            node_id: node.0,
            key: key.into(),
        }),
        KeyCommand::StepReached { node, step } => Kind::Reached(v1::KeyStepReached {
            node_id: node.0,
            step,
        }),
        KeyCommand::Invite {
            code,
            lifetime,
            actor,
        } => Kind::Invite(v1::MakeInvite {
            code: code.into(),
            lasts_ms: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
            actor,
        }),
        KeyCommand::Admit {
            node,
            level,
            ticket,
        } => {
            let ticket = Some(v1::TicketRecord {
                code: ticket.code.into(),
                key: ticket.key.into(),
            });
            return command_record::Kind::AdmitNode(v1::AdmitNode {
                node: Some(node_to_wire(&node)),
                level: level_to_wire(level),
                ticket,
            });
        }
    };
    command_record::Kind::Keys(v1::KeyCommandRecord { kind: Some(kind) })
}

pub(super) fn command_from_wire(record: v1::KeyCommandRecord) -> Result<KeyCommand, ConvertError> {
    Ok(match required("keys.kind", record.kind)? {
        Kind::Secure(change) => KeyCommand::Secure {
            authority: hash("authority", &change.authority)?,
            actor: change.actor,
        },
        Kind::Undo(actor) => KeyCommand::Undo { actor },
        Kind::Rekey(change) => KeyCommand::Rekey {
            authority: hash("authority", &change.authority)?,
            actor: change.actor,
        },
        Kind::Introduce(node_key) => KeyCommand::RegisterNodeKey {
            node: NodeId(node_key.node_id),
            key: hash("key", &node_key.key)?,
        },
        Kind::Reached(report) => KeyCommand::StepReached {
            node: NodeId(report.node_id),
            step: report.step,
        },
        Kind::Invite(invite) => KeyCommand::Invite {
            code: hash("code", &invite.code)?,
            lifetime: Duration::from_millis(invite.lasts_ms),
            actor: invite.actor,
        },
    })
}

/// Decodes an admission, with or without a join code.
pub(super) fn admission_from_wire(admit: v1::AdmitNode) -> Result<LogCommand, ConvertError> {
    let node = node_from_wire(required("node", admit.node)?)?;
    let level = level_from_wire(admit.level)?;
    let Some(presented) = admit.ticket else {
        return Ok(LogCommand::AdmitNode { node, level });
    };
    let ticket = JoinTicket {
        code: hash("ticket.code", &presented.code)?,
        key: hash("ticket.key", &presented.key)?,
    };
    Ok(LogCommand::Keys(KeyCommand::Admit {
        node,
        level,
        ticket,
    }))
}

/// Returns `None` for a site that has never had keys, so that its snapshot bytes equal those of
/// versions without keys.
pub(super) fn state_to_wire(keys: &KeyState) -> Option<v1::KeyStateRecord> {
    let invite = |invite: &Invite| v1::InviteRecord {
        code: invite.code.into(),
        ends_unix_ns: invite.expires.0,
        used_by_id: invite.used_by.unwrap_or(NodeId(0)).0,
    };
    (keys.step > 0).then(|| v1::KeyStateRecord {
        stage: stage_to_wire(keys.stage).into(),
        step: keys.step,
        undoing: keys.undoing,
        secured: keys.secured,
        authorities: keys.authorities.iter().map(Vec::from).collect(),
        awaited_ids: keys.awaited.iter().map(|id| id.0).collect(),
        node_keys: keys
            .node_keys
            .iter()
            .map(|(id, key)| v1::NodeKeyRecord {
                node_id: id.0,
                key: key.into(),
            })
            .collect(),
        invites: keys.invites.iter().map(invite).collect(),
    })
}

pub(super) fn state_from_wire(
    record: Option<v1::KeyStateRecord>,
) -> Result<KeyState, ConvertError> {
    let record = record.unwrap_or_default();
    let stage = KeyStageRecord::try_from(record.stage)
        .ok()
        .and_then(stage_from_wire);
    let invite = |invite: &v1::InviteRecord| {
        let used_by = Some(invite.used_by_id).filter(|id| *id != 0);
        hash("keys.invites", &invite.code).map(|code| Invite {
            code,
            expires: Timestamp(invite.ends_unix_ns),
            used_by: used_by.map(NodeId),
        })
    };
    let node_key = |entry: &v1::NodeKeyRecord| {
        hash("keys.node_keys", &entry.key).map(|key| (NodeId(entry.node_id), key))
    };
    Ok(KeyState {
        stage: stage.ok_or_else(|| {
            ConvertError::new(
                "keys.stage",
                format!("{} is not a valid stage", record.stage),
            )
        })?,
        step: record.step,
        undoing: record.undoing,
        secured: record.secured,
        authorities: record
            .authorities
            .iter()
            .map(|authority| hash("keys.authorities", authority))
            .collect::<Result<_, _>>()?,
        awaited: record.awaited_ids.into_iter().map(NodeId).collect(),
        node_keys: record
            .node_keys
            .iter()
            .map(node_key)
            .collect::<Result<_, _>>()?,
        invites: record
            .invites
            .iter()
            .map(invite)
            .collect::<Result<_, _>>()?,
    })
}

fn hash(field: &str, bytes: &[u8]) -> Result<Hash, ConvertError> {
    bytes.try_into().map_err(|_| {
        ConvertError::new(
            field,
            format!("a SHA-256 hash has 32 bytes, not {}", bytes.len()),
        )
    })
}
