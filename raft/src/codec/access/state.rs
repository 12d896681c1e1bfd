//! People, tokens and secrets, as snapshots hold them.

use super::{digest, grants, texts};
use crate::codec::snapshot::all;
use labkeeper_machine::access::{Access, Credential, Person, Secret, Tally};
use labkeeper_model::access::CredentialId;
use labkeeper_model::{Name, Timestamp};
use labkeeper_proto::convert::{ConvertError, name};
use labkeeper_proto::v1;
use std::sync::Arc;

/// Nothing while there is nothing to say: a state of the first level has the bytes that 0.1 gives it.
pub(in crate::codec) fn state_to_wire(access: &Access) -> Option<v1::AccessStateRecord> {
    let tally = |Tally { since, written, untold }| Some(v1::TallyRecord { since_unix_ns: since.0, written, untold });
    (*access != Access::default()).then(|| v1::AccessStateRecord {
        closed: access.closed,
        people: access.people.iter().map(|(name, person)| person_to_wire(name, person)).collect(),
        credentials: access.credentials.values().map(|credential| credential_to_wire(credential)).collect(),
        secrets: access.secrets.iter().map(|(name, secret)| secret_to_wire(name, secret)).collect(),
        reachable_ids: access.reachable.iter().copied().collect(),
        strangers: tally(access.strangers),
        proven: tally(access.proven),
        warning_unix_ns: access.warning.map(|time| time.0),
    })
}

pub(in crate::codec) fn state_from_wire(record: Option<v1::AccessStateRecord>) -> Result<Access, ConvertError> {
    let record = record.unwrap_or_default();
    let tally = |v1::TallyRecord { since_unix_ns, written, untold }| Tally { since: Timestamp(since_unix_ns), written, untold };
    Ok(Access {
        closed: record.closed,
        people: all(record.people, person_from_wire)?,
        credentials: all(record.credentials, credential_from_wire)?,
        secrets: all(record.secrets, secret_from_wire)?,
        reachable: record.reachable_ids.into_iter().collect(),
        strangers: tally(record.strangers.unwrap_or_default()),
        proven: tally(record.proven.unwrap_or_default()),
        warning: record.warning_unix_ns.map(Timestamp),
    })
}

fn person_to_wire(name: &Name, person: &Person) -> v1::PersonRecord {
    let Person { grants, password, revision, disabled, source, created } = person.clone();
    v1::PersonRecord { name: name.to_string(), grants: texts(&grants), password, revision, disabled, source, created_unix_ns: created.0 }
}

fn person_from_wire(record: v1::PersonRecord) -> Result<(Name, Arc<Person>), ConvertError> {
    let v1::PersonRecord { password, revision, disabled, source, created_unix_ns, .. } = record;
    let person = Person { grants: grants(&record.grants)?, password, revision, disabled, source, created: Timestamp(created_unix_ns) };
    Ok((name("people.name", &record.name)?, Arc::new(person)))
}

fn credential_to_wire(credential: &Credential) -> v1::CredentialRecord {
    v1::CredentialRecord {
        digest: credential.digest.to_vec(),
        person: credential.person.as_ref().map(Name::to_string),
        label: credential.label.as_ref().map(Name::to_string),
        grants: texts(&credential.grants),
        created_unix_ns: credential.created.0,
        expires_unix_ns: credential.expires.0,
        seen_unix_ns: credential.seen.0,
        from: credential.from.clone(),
        exposed: credential.exposed,
        revoked_unix_ns: credential.revoked.map(|time| time.0),
    }
}

fn credential_from_wire(record: v1::CredentialRecord) -> Result<(CredentialId, Arc<Credential>), ConvertError> {
    let credential = Credential {
        digest: digest(&record.digest)?,
        person: record.person.map(|text| name("credentials.person", &text)).transpose()?,
        label: record.label.map(|text| name("credentials.label", &text)).transpose()?,
        grants: grants(&record.grants)?,
        created: Timestamp(record.created_unix_ns),
        expires: Timestamp(record.expires_unix_ns),
        seen: Timestamp(record.seen_unix_ns),
        from: record.from,
        exposed: record.exposed,
        revoked: record.revoked_unix_ns.map(Timestamp),
    };
    Ok((credential.id(), Arc::new(credential)))
}

fn secret_to_wire(name: &Name, secret: &Secret) -> v1::SecretRecord {
    v1::SecretRecord { name: name.to_string(), sealed: secret.sealed.clone(), by: secret.by.clone(), set_unix_ns: secret.set.0 }
}

fn secret_from_wire(record: v1::SecretRecord) -> Result<(Name, Arc<Secret>), ConvertError> {
    let secret = Secret { sealed: record.sealed, by: record.by, set: Timestamp(record.set_unix_ns) };
    Ok((name("secrets.name", &record.name)?, Arc::new(secret)))
}
