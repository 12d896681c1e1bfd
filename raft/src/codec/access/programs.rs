//! Encodes and decodes the records of the credentials and grants of Python processes.

use super::{digest, grants_from_wire, grants_to_wire};
use labkeeper_machine::access::{Digest, ImplicitGrants, ProgramCredential};
use labkeeper_model::{Name, NodeId};
use labkeeper_proto::convert::{ConvertError, name, required};
use labkeeper_proto::v1;

pub(super) fn credential_to_wire(
    device: &Name,
    credential: &ProgramCredential,
) -> v1::ProgramCredentialRecord {
    v1::ProgramCredentialRecord {
        device: device.to_string(),
        digest: credential.digest.to_vec(),
        node_id: credential.node.0,
        session: 0,
    }
}

pub(super) fn credential_from_wire(
    v1::ProgramCredentialRecord {
        device,
        digest: bytes,
        node_id,
        session: _,
    }: v1::ProgramCredentialRecord,
) -> Result<(Name, ProgramCredential), ConvertError> {
    let credential = ProgramCredential {
        digest: digest(&bytes)?,
        node: NodeId(node_id),
    };
    Ok((name("program_credential.device", &device)?, credential))
}

pub(super) fn implicit_to_wire(
    device: &Name,
    implicit: &ImplicitGrants,
) -> v1::ProgramGrantsRecord {
    v1::ProgramGrantsRecord {
        device: device.to_string(),
        grants: grants_to_wire(&implicit.grants),
        is_inherited: implicit.is_inherited,
    }
}

pub(super) fn implicit_from_wire(
    v1::ProgramGrantsRecord {
        device,
        grants,
        is_inherited,
    }: v1::ProgramGrantsRecord,
) -> Result<(Name, ImplicitGrants), ConvertError> {
    let implicit = ImplicitGrants {
        grants: grants_from_wire(&grants)?,
        is_inherited,
    };
    Ok((name("program_grants.device", &device)?, implicit))
}

pub(super) fn token_file_to_wire(node: NodeId, token: Option<&Digest>) -> v1::TokenFileRecord {
    v1::TokenFileRecord {
        node_id: node.0,
        digest: token.map(|token| token.to_vec()),
    }
}

pub(super) fn token_file_from_wire(
    record: v1::TokenFileRecord,
) -> Result<(NodeId, Digest), ConvertError> {
    let bytes = required("token_files.digest", record.digest)?;
    Ok((NodeId(record.node_id), digest(&bytes)?))
}
