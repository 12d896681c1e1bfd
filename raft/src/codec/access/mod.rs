//! Encodes and decodes the log commands for users, tokens and secrets. `state` handles their
//! snapshot records.

mod oidc;
mod programs;
mod state;

pub(super) use state::{state_from_wire, state_to_wire};

use super::reply::error_code;
use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, Digest, RefusedRequest,
};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission};
use labkeeper_model::{Name, NodeId, SessionId};
use labkeeper_proto::convert::{ConvertError, name, required};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_command_record::Kind as RecordKind;
use labkeeper_proto::v1::access_deed_record::Kind;
use std::time::Duration;

pub(super) fn caller_to_wire(caller: &AuthenticatedCaller) -> v1::WhoRecord {
    let authentication = match &caller.authentication {
        Authentication::Credential(id) => v1::who_record::Proof::CredentialId(id.0),
        Authentication::Local(user) => v1::who_record::Proof::Local(user.clone()),
        Authentication::Program(device) => v1::who_record::Proof::Program(device.to_string()),
    };
    v1::WhoRecord {
        from: caller.from.clone(),
        proof: Some(authentication),
    }
}

pub(super) fn caller_from_wire(record: v1::WhoRecord) -> Result<AuthenticatedCaller, ConvertError> {
    let authentication = match required("who.proof", record.proof)? {
        v1::who_record::Proof::CredentialId(id) => Authentication::Credential(CredentialId(id)),
        v1::who_record::Proof::Local(user) => Authentication::Local(user),
        v1::who_record::Proof::Program(device) => {
            Authentication::Program(name("who.program", &device)?)
        }
    };
    Ok(AuthenticatedCaller {
        authentication,
        from: record.from,
    })
}

pub(super) fn op_to_wire(op: &AccessOp) -> Kind {
    let user_record = |name: &Name, grants: &[Grant], password| v1::PersonDeedRecord {
        name: name.to_string(),
        grants: grants_to_wire(grants),
        password,
    };
    match op {
        AccessOp::EnableAuth => Kind::SetClosed(true),
        AccessOp::DisableAuth => Kind::SetClosed(false),
        AccessOp::AddUser {
            name,
            grants,
            password,
        } => Kind::AddPerson(user_record(name, grants, password.clone())),
        AccessOp::SetGrants { name, grants } => Kind::SetGrants(user_record(name, grants, None)),
        AccessOp::SetPassword { name, password } => {
            Kind::SetPassword(user_record(name, &[], Some(password.clone())))
        }
        AccessOp::SetDisabled {
            name,
            disabled: true,
        } => Kind::Disable(name.to_string()),
        AccessOp::SetDisabled {
            name,
            disabled: false,
        } => Kind::Enable(name.to_string()),
        AccessOp::RemoveUser { name } => Kind::RemovePerson(name.to_string()),
        AccessOp::CreateToken {
            digest,
            label,
            user,
            grants,
            lifetime,
        } => Kind::MakeToken(v1::MakeTokenRecord {
            digest: digest.to_vec(),
            label: label.to_string(),
            person: user.as_ref().map(Name::to_string),
            grants: grants_to_wire(grants),
            lasts_ns: u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX),
        }),
        AccessOp::Revoke { id } => Kind::Revoke(id.0),
        AccessOp::SetSecret { name, encrypted } => Kind::SetSecret(v1::SetSecretRecord {
            name: name.to_string(),
            sealed: encrypted.clone(),
        }),
        AccessOp::RemoveSecret { name } => Kind::RemoveSecret(name.to_string()),
        AccessOp::SetOidcProvider {
            provider: Some(provider),
        } => Kind::SetOidcProvider(oidc::provider_to_wire(provider)),
        AccessOp::SetOidcProvider { provider: None } => Kind::RemoveOidcProvider(true),
        AccessOp::SetOidcGroup { group, grants } => {
            Kind::SetOidcGroup(oidc::group_to_wire(group, grants))
        }
        AccessOp::ApproveLogin { code } => Kind::ApproveLogin(code.clone()),
    }
}

pub(super) fn op_from_wire(record: v1::AccessDeedRecord) -> Result<LogCommand, ConvertError> {
    let origin = RequestOrigin::new(record.actor, record.reason);
    let parse_name = |text: &str| name("access_deed.name", text);
    let op = match required("access_deed.kind", record.kind)? {
        Kind::Permit(permit) => return Ok(permit_from_wire(permit)?.into_command(origin)),
        Kind::SetClosed(true) => AccessOp::EnableAuth,
        Kind::SetClosed(false) => AccessOp::DisableAuth,
        Kind::AddPerson(add) => AccessOp::AddUser {
            name: parse_name(&add.name)?,
            grants: grants_from_wire(&add.grants)?,
            password: add.password,
        },
        Kind::SetGrants(set) => AccessOp::SetGrants {
            name: parse_name(&set.name)?,
            grants: grants_from_wire(&set.grants)?,
        },
        Kind::SetPassword(set) => AccessOp::SetPassword {
            name: parse_name(&set.name)?,
            password: required("password", set.password)?,
        },
        Kind::Disable(user) => AccessOp::SetDisabled {
            name: parse_name(&user)?,
            disabled: true,
        },
        Kind::Enable(user) => AccessOp::SetDisabled {
            name: parse_name(&user)?,
            disabled: false,
        },
        Kind::RemovePerson(user) => AccessOp::RemoveUser {
            name: parse_name(&user)?,
        },
        Kind::MakeToken(make) => AccessOp::CreateToken {
            digest: digest(&make.digest)?,
            label: parse_name(&make.label)?,
            user: make.person.as_deref().map(parse_name).transpose()?,
            grants: grants_from_wire(&make.grants)?,
            lifetime: Duration::from_nanos(make.lasts_ns),
        },
        Kind::Revoke(id) => AccessOp::Revoke {
            id: CredentialId(id),
        },
        Kind::SetSecret(set) => AccessOp::SetSecret {
            name: parse_name(&set.name)?,
            encrypted: set.sealed,
        },
        Kind::RemoveSecret(secret) => AccessOp::RemoveSecret {
            name: parse_name(&secret)?,
        },
        Kind::SetOidcProvider(provider) => AccessOp::SetOidcProvider {
            provider: Some(oidc::provider_from_wire(provider)),
        },
        Kind::RemoveOidcProvider(_) => AccessOp::SetOidcProvider { provider: None },
        Kind::SetOidcGroup(group) => AccessOp::SetOidcGroup {
            grants: grants_from_wire(&group.grants)?,
            group: group.name,
        },
        Kind::ApproveLogin(code) => AccessOp::ApproveLogin { code },
    };
    Ok(Operation::Access(op).into_command(origin))
}

fn permit_from_wire(
    v1::PermitRecord {
        right,
        place,
        call,
        target,
    }: v1::PermitRecord,
) -> Result<Operation, ConvertError> {
    let permission = required(
        "permit.right",
        Permission::ALL
            .into_iter()
            .find(|permission| permission.as_str() == right),
    )?;
    Ok(Operation::Permit {
        permission,
        place: required("permit.place", AccessTarget::parse(&place))?,
        call,
        target,
    })
}

pub(super) fn command_to_wire(command: &AccessCommand) -> v1::AccessCommandRecord {
    let kind = match command.clone() {
        AccessCommand::Login {
            user,
            revision,
            digest,
            from,
        } => RecordKind::Login(v1::LoginRecord {
            person: user.to_string(),
            revision,
            digest: digest.to_vec(),
            from,
        }),
        AccessCommand::OidcLogin(login) => RecordKind::OidcLogin(oidc::login_to_wire(*login)),
        AccessCommand::ApprovedLogin { code, digest, from } => {
            RecordKind::ApprovedLogin(v1::ApprovedLoginRecord {
                code,
                digest: digest.to_vec(),
                from,
            })
        }
        AccessCommand::ReportUsed { ids } => RecordKind::Seen(v1::SeenRecord {
            ids: ids.iter().map(|id| id.0).collect(),
        }),
        AccessCommand::ReportExposed { id, from } => {
            RecordKind::Exposed(v1::ExposedRecord { id: id.0, from })
        }
        AccessCommand::ReportRefused(RefusedRequest {
            actor,
            auth_method,
            from,
            call,
            code,
            count,
        }) => RecordKind::Refused(v1::RefusedRecord {
            actor,
            proof: auth_method,
            from,
            call,
            error_code: code.number().into(),
            count,
        }),
        AccessCommand::ReportListener {
            node,
            beyond_loopback,
        } => RecordKind::Listens(v1::ListensRecord {
            node_id: node.0,
            beyond_loopback,
        }),
        AccessCommand::IssueProgramCredential {
            device,
            credential,
            session,
        } => RecordKind::ProgramCredential(v1::ProgramCredentialRecord {
            session: session.0,
            ..programs::credential_to_wire(&device, &credential)
        }),
        AccessCommand::ReportTokenFile { node, token } => {
            RecordKind::TokenFile(programs::token_file_to_wire(node, token.as_ref()))
        }
    };
    v1::AccessCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(
    record: v1::AccessCommandRecord,
) -> Result<AccessCommand, ConvertError> {
    Ok(match required("access.kind", record.kind)? {
        RecordKind::Login(v1::LoginRecord {
            person,
            revision,
            digest: bytes,
            from,
        }) => AccessCommand::Login {
            user: name("login.person", &person)?,
            revision,
            digest: digest(&bytes)?,
            from,
        },
        RecordKind::OidcLogin(login) => {
            AccessCommand::OidcLogin(Box::new(oidc::login_from_wire(login)?))
        }
        RecordKind::ApprovedLogin(login) => AccessCommand::ApprovedLogin {
            code: login.code,
            digest: digest(&login.digest)?,
            from: login.from,
        },
        RecordKind::Seen(seen) => AccessCommand::ReportUsed {
            ids: seen.ids.into_iter().map(CredentialId).collect(),
        },
        RecordKind::Exposed(exposed) => AccessCommand::ReportExposed {
            id: CredentialId(exposed.id),
            from: exposed.from,
        },
        RecordKind::Refused(v1::RefusedRecord {
            actor,
            proof,
            from,
            call,
            error_code: number,
            count,
        }) => AccessCommand::ReportRefused(RefusedRequest {
            actor,
            auth_method: proof,
            from,
            call,
            code: error_code("refused.error_code", number)?,
            count,
        }),
        RecordKind::Listens(listens) => AccessCommand::ReportListener {
            node: NodeId(listens.node_id),
            beyond_loopback: listens.beyond_loopback,
        },
        RecordKind::ProgramCredential(record) => {
            let session = SessionId(record.session);
            let (device, credential) = programs::credential_from_wire(record)?;
            AccessCommand::IssueProgramCredential {
                device,
                credential,
                session,
            }
        }
        RecordKind::TokenFile(record) => AccessCommand::ReportTokenFile {
            node: NodeId(record.node_id),
            token: record.digest.as_deref().map(digest).transpose()?,
        },
    })
}

fn grants_to_wire(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}

fn grants_from_wire(texts: &[String]) -> Result<Vec<Grant>, ConvertError> {
    texts
        .iter()
        .map(|text| Grant::parse(text).map_err(|error| ConvertError::new("grants", error)))
        .collect()
}

fn digest(bytes: &[u8]) -> Result<Digest, ConvertError> {
    required("digest", super::snapshot::hash("digest", bytes)?)
}
