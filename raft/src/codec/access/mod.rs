//! Commands about people, tokens and secrets, as the log holds them; what is kept is in `state`.

mod state;

pub(super) use state::{state_from_wire, state_to_wire};

use super::reply::error_code;
use labkeeper_machine::access::{AccessCommand, AccessDeed, Digest, Proof, Refused, Who};
use labkeeper_machine::{Command, Deed, Origin};
use labkeeper_model::Name;
use labkeeper_model::access::{CredentialId, Grant, Place, Right};
use labkeeper_proto::convert::{ConvertError, name, required};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_command_record::Kind as Said;
use labkeeper_proto::v1::access_deed_record::Kind;
use std::time::Duration;

pub(super) fn who_to_wire(who: &Who) -> v1::WhoRecord {
    let proof = match &who.proof {
        Proof::Credential(id) => v1::who_record::Proof::CredentialId(id.0),
        Proof::Local(user) => v1::who_record::Proof::Local(user.clone()),
    };
    v1::WhoRecord { from: who.from.clone(), proof: Some(proof) }
}

pub(super) fn who_from_wire(record: v1::WhoRecord) -> Result<Who, ConvertError> {
    let proof = match required("who.proof", record.proof)? {
        v1::who_record::Proof::CredentialId(id) => Proof::Credential(CredentialId(id)),
        v1::who_record::Proof::Local(user) => Proof::Local(user),
    };
    Ok(Who { proof, from: record.from })
}

pub(super) fn deed_to_wire(deed: &AccessDeed) -> Kind {
    let person = |name: &Name, grants: &[Grant], password| v1::PersonDeedRecord { name: name.to_string(), grants: texts(grants), password };
    match deed {
        AccessDeed::Close => Kind::SetClosed(true),
        AccessDeed::Open => Kind::SetClosed(false),
        AccessDeed::AddPerson { name, grants, password } => Kind::AddPerson(person(name, grants, password.clone())),
        AccessDeed::SetGrants { name, grants } => Kind::SetGrants(person(name, grants, None)),
        AccessDeed::SetPassword { name, password } => Kind::SetPassword(person(name, &[], Some(password.clone()))),
        AccessDeed::SetDisabled { name, disabled: true } => Kind::Disable(name.to_string()),
        AccessDeed::SetDisabled { name, disabled: false } => Kind::Enable(name.to_string()),
        AccessDeed::RemovePerson { name } => Kind::RemovePerson(name.to_string()),
        AccessDeed::MakeToken { digest, label, person, grants, lasts } => Kind::MakeToken(v1::MakeTokenRecord {
            digest: digest.to_vec(),
            label: label.to_string(),
            person: person.as_ref().map(Name::to_string),
            grants: texts(grants),
            lasts_ns: u64::try_from(lasts.as_nanos()).unwrap_or(u64::MAX),
        }),
        AccessDeed::Revoke { id } => Kind::Revoke(id.0),
        AccessDeed::SetSecret { name, sealed } => Kind::SetSecret(v1::SetSecretRecord { name: name.to_string(), sealed: sealed.clone() }),
        AccessDeed::RemoveSecret { name } => Kind::RemoveSecret(name.to_string()),
    }
}

pub(super) fn deed_from_wire(record: v1::AccessDeedRecord) -> Result<Command, ConvertError> {
    let origin = Origin::new(record.actor, record.reason);
    let named = |text: &str| name("access_deed.name", text);
    let deed = match required("access_deed.kind", record.kind)? {
        Kind::Permit(permit) => return Ok(permit_from_wire(permit)?.of(origin)),
        Kind::SetClosed(true) => AccessDeed::Close,
        Kind::SetClosed(false) => AccessDeed::Open,
        Kind::AddPerson(add) => AccessDeed::AddPerson { name: named(&add.name)?, grants: grants(&add.grants)?, password: add.password },
        Kind::SetGrants(set) => AccessDeed::SetGrants { name: named(&set.name)?, grants: grants(&set.grants)? },
        Kind::SetPassword(set) => AccessDeed::SetPassword { name: named(&set.name)?, password: required("password", set.password)? },
        Kind::Disable(person) => AccessDeed::SetDisabled { name: named(&person)?, disabled: true },
        Kind::Enable(person) => AccessDeed::SetDisabled { name: named(&person)?, disabled: false },
        Kind::RemovePerson(person) => AccessDeed::RemovePerson { name: named(&person)? },
        Kind::MakeToken(make) => AccessDeed::MakeToken {
            digest: digest(&make.digest)?,
            label: named(&make.label)?,
            person: make.person.as_deref().map(named).transpose()?,
            grants: grants(&make.grants)?,
            lasts: Duration::from_nanos(make.lasts_ns),
        },
        Kind::Revoke(id) => AccessDeed::Revoke { id: CredentialId(id) },
        Kind::SetSecret(set) => AccessDeed::SetSecret { name: named(&set.name)?, sealed: set.sealed },
        Kind::RemoveSecret(secret) => AccessDeed::RemoveSecret { name: named(&secret)? },
    };
    Ok(Deed::Access(deed).of(origin))
}

fn permit_from_wire(v1::PermitRecord { right, place, call, target }: v1::PermitRecord) -> Result<Deed, ConvertError> {
    let right = required("permit.right", Right::ALL.into_iter().find(|known| known.as_str() == right))?;
    Ok(Deed::Permit { right, place: required("permit.place", Place::parse(&place))?, call, target })
}

pub(super) fn command_to_wire(command: &AccessCommand) -> v1::AccessCommandRecord {
    let kind = match command.clone() {
        AccessCommand::Login { person, revision, digest, from } => {
            Said::Login(v1::LoginRecord { person: person.to_string(), revision, digest: digest.to_vec(), from })
        }
        AccessCommand::Seen { ids } => Said::Seen(v1::SeenRecord { ids: ids.iter().map(|id| id.0).collect() }),
        AccessCommand::Exposed { id, from } => Said::Exposed(v1::ExposedRecord { id: id.0, from }),
        AccessCommand::Refused(Refused { actor, proof, from, call, code, count }) => {
            Said::Refused(v1::RefusedRecord { actor, proof, from, call, error_code: code.number().into(), count })
        }
        AccessCommand::Listens { node, beyond_loopback } => Said::Listens(v1::ListensRecord { node_id: node, beyond_loopback }),
    };
    v1::AccessCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(record: v1::AccessCommandRecord) -> Result<AccessCommand, ConvertError> {
    Ok(match required("access.kind", record.kind)? {
        Said::Login(v1::LoginRecord { person, revision, digest: bytes, from }) => {
            AccessCommand::Login { person: name("login.person", &person)?, revision, digest: digest(&bytes)?, from }
        }
        Said::Seen(seen) => AccessCommand::Seen { ids: seen.ids.into_iter().map(CredentialId).collect() },
        Said::Exposed(exposed) => AccessCommand::Exposed { id: CredentialId(exposed.id), from: exposed.from },
        Said::Refused(v1::RefusedRecord { actor, proof, from, call, error_code: number, count }) => {
            AccessCommand::Refused(Refused { actor, proof, from, call, code: error_code("refused.error_code", number)?, count })
        }
        Said::Listens(listens) => AccessCommand::Listens { node: listens.node_id, beyond_loopback: listens.beyond_loopback },
    })
}

fn texts(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}

fn grants(texts: &[String]) -> Result<Vec<Grant>, ConvertError> {
    texts.iter().map(|text| Grant::parse(text).map_err(|wrong| ConvertError::new("grants", wrong))).collect()
}

fn digest(bytes: &[u8]) -> Result<Digest, ConvertError> {
    required("digest", super::snapshot::hash("digest", bytes)?)
}
