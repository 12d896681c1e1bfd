//! Encodes and decodes the snapshot records of users, tokens and secrets.

use super::{digest, grants_from_wire, grants_to_wire, oidc, programs};
use crate::codec::snapshot::convert_all;
use labkeeper_machine::access::{
    AccessState, Credential, ProgramAccess, RefusalWindow, Secret, User,
};
use labkeeper_model::access::CredentialId;
use labkeeper_model::{Name, NodeId, Timestamp};
use labkeeper_proto::convert::{ConvertError, name};
use labkeeper_proto::v1;
use std::sync::Arc;

/// Returns `None` for the default state, so that a snapshot at feature level 1 has the same bytes
/// as in version 0.1.
pub(in crate::codec) fn state_to_wire(access: &AccessState) -> Option<v1::AccessStateRecord> {
    let window_to_wire = |RefusalWindow {
                              since,
                              written,
                              omitted,
                          }| {
        Some(v1::TallyRecord {
            since_unix_ns: since.0,
            written,
            untold: omitted,
        })
    };
    (*access != AccessState::default()).then(|| v1::AccessStateRecord {
        closed: access.auth_required,
        people: access
            .users
            .iter()
            .map(|(name, user)| user_to_wire(name, user))
            .collect(),
        credentials: access
            .credentials
            .values()
            .map(|credential| credential_to_wire(credential))
            .collect(),
        secrets: access
            .secrets
            .iter()
            .map(|(name, secret)| secret_to_wire(name, secret))
            .collect(),
        reachable_ids: access.exposed_nodes.iter().map(|id| id.0).collect(),
        strangers: window_to_wire(access.unauthenticated_refusals),
        proven: window_to_wire(access.authenticated_refusals),
        warning_unix_ns: access.next_token_warning.map(|time| time.0),
        oidc_provider: access.oidc_provider.as_deref().map(oidc::provider_to_wire),
        oidc_groups: access
            .oidc_groups
            .iter()
            .map(|(name, grants)| oidc::group_to_wire(name, grants))
            .collect(),
        program_credentials: (access.programs.credentials.iter())
            .map(|(device, credential)| programs::credential_to_wire(device, credential))
            .collect(),
        program_grants: (access.programs.grants.iter())
            .map(|(device, implicit)| programs::implicit_to_wire(device, implicit))
            .collect(),
        token_files: (access.programs.token_files.iter())
            .map(|(node, token)| programs::token_file_to_wire(*node, Some(token)))
            .collect(),
        awaited_token_files: (access.programs.awaited_token_files.iter())
            .map(|node| node.0)
            .collect(),
    })
}

pub(in crate::codec) fn state_from_wire(
    record: Option<v1::AccessStateRecord>,
) -> Result<AccessState, ConvertError> {
    let record = record.unwrap_or_default();
    let window_from_wire = |v1::TallyRecord {
                                since_unix_ns,
                                written,
                                untold: omitted,
                            }| RefusalWindow {
        since: Timestamp(since_unix_ns),
        written,
        omitted,
    };
    Ok(AccessState {
        auth_required: record.closed,
        users: convert_all(record.people, user_from_wire)?,
        credentials: convert_all(record.credentials, credential_from_wire)?,
        secrets: convert_all(record.secrets, secret_from_wire)?,
        exposed_nodes: record.reachable_ids.into_iter().map(NodeId).collect(),
        unauthenticated_refusals: window_from_wire(record.strangers.unwrap_or_default()),
        authenticated_refusals: window_from_wire(record.proven.unwrap_or_default()),
        next_token_warning: record.warning_unix_ns.map(Timestamp),
        oidc_provider: record.oidc_provider.map(oidc::provider_from_wire),
        oidc_groups: convert_all(record.oidc_groups, oidc::group_from_wire)?,
        programs: ProgramAccess {
            credentials: convert_all(record.program_credentials, programs::credential_from_wire)?,
            grants: convert_all(record.program_grants, programs::implicit_from_wire)?,
            token_files: convert_all(record.token_files, programs::token_file_from_wire)?,
            awaited_token_files: record.awaited_token_files.into_iter().map(NodeId).collect(),
        },
    })
}

fn user_to_wire(name: &Name, user: &User) -> v1::PersonRecord {
    let User {
        grants,
        password,
        revision,
        disabled,
        source,
        created,
        oidc: account,
    } = user.clone();
    v1::PersonRecord {
        name: name.to_string(),
        grants: grants_to_wire(&grants),
        password,
        revision,
        disabled,
        source,
        created_unix_ns: created.0,
        oidc: account.map(oidc::account_to_wire),
    }
}

fn user_from_wire(record: v1::PersonRecord) -> Result<(Name, Arc<User>), ConvertError> {
    let v1::PersonRecord {
        password,
        revision,
        disabled,
        source,
        created_unix_ns,
        ..
    } = record;
    let user = User {
        grants: grants_from_wire(&record.grants)?,
        password,
        revision,
        disabled,
        source,
        created: Timestamp(created_unix_ns),
        oidc: record.oidc.map(oidc::account_from_wire),
    };
    Ok((name("people.name", &record.name)?, Arc::new(user)))
}

fn credential_to_wire(credential: &Credential) -> v1::CredentialRecord {
    v1::CredentialRecord {
        digest: credential.digest.to_vec(),
        person: credential.user.as_ref().map(Name::to_string),
        label: credential.label.as_ref().map(Name::to_string),
        grants: grants_to_wire(&credential.grants),
        created_unix_ns: credential.created.0,
        expires_unix_ns: credential.expires.0,
        seen_unix_ns: credential.last_used.0,
        from: credential.from.clone(),
        exposed: credential.exposed,
        revoked_unix_ns: credential.revoked.map(|time| time.0),
        logged_out: credential.logged_out,
        approved_code: credential.approved_code.clone(),
    }
}

fn credential_from_wire(
    record: v1::CredentialRecord,
) -> Result<(CredentialId, Arc<Credential>), ConvertError> {
    let credential = Credential {
        digest: digest(&record.digest)?,
        user: record
            .person
            .map(|text| name("credentials.person", &text))
            .transpose()?,
        label: record
            .label
            .map(|text| name("credentials.label", &text))
            .transpose()?,
        grants: grants_from_wire(&record.grants)?,
        created: Timestamp(record.created_unix_ns),
        expires: Timestamp(record.expires_unix_ns),
        last_used: Timestamp(record.seen_unix_ns),
        from: record.from,
        exposed: record.exposed,
        revoked: record.revoked_unix_ns.map(Timestamp),
        logged_out: record.logged_out,
        approved_code: record.approved_code,
    };
    Ok((credential.id(), Arc::new(credential)))
}

fn secret_to_wire(name: &Name, secret: &Secret) -> v1::SecretRecord {
    v1::SecretRecord {
        name: name.to_string(),
        sealed: secret.encrypted.clone(),
        by: secret.by.clone(),
        set_unix_ns: secret.set_at.0,
    }
}

fn secret_from_wire(record: v1::SecretRecord) -> Result<(Name, Arc<Secret>), ConvertError> {
    let secret = Secret {
        encrypted: record.sealed,
        by: record.by,
        set_at: Timestamp(record.set_unix_ns),
    };
    Ok((name("secrets.name", &record.name)?, Arc::new(secret)))
}
