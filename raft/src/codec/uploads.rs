//! Splits a large command into parts and joins them again. Also encodes and decodes the parts, for
//! the log and for snapshots.

use super::large_buffer;
use crate::network::parts::{deflate, inflate};
use crate::propose::{BATCH_BYTES_MAX, COMMAND_BYTES_MAX};
use labkeeper_machine::chain::Hash;
use labkeeper_machine::uploads::{CommandPart, Upload, Uploads};
use labkeeper_model::Timestamp;
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use sha2::{Digest as _, Sha256};
use std::io;
use std::sync::Arc;

/// The size of a part. It leaves space in the entry for the headers and for the renewals of all
/// nodes.
const PART_BYTES: usize = BATCH_BYTES_MAX - 1024;

/// Compresses an encoded command, and splits it into at least one part.
pub(crate) fn split(command: &[u8]) -> io::Result<Vec<CommandPart>> {
    let deflated = deflate(command)?;
    let id: Hash = Sha256::digest(&deflated).into();
    let parts = deflated
        .chunks(PART_BYTES)
        .enumerate()
        .map(|(number, data)| {
            let offset = number * PART_BYTES;
            CommandPart {
                id,
                offset: offset as u64,
                data: data.into(),
                is_last: offset + data.len() == deflated.len(),
            }
        });
    Ok(parts.collect())
}

/// Returns the encoded command, or `None` if the parts are incomplete or invalid.
pub(crate) fn join(earlier: &[Arc<[u8]>], last: &CommandPart) -> Option<Vec<u8>> {
    let mut deflated: Vec<u8> = Vec::new();
    earlier
        .iter()
        .chain([&last.data])
        .for_each(|part| deflated.extend_from_slice(part));
    let id: Hash = Sha256::digest(&deflated).into();
    if id != last.id {
        return None;
    }
    let mut buffer = Vec::new();
    large_buffer::reserve(&mut buffer, COMMAND_BYTES_MAX);
    inflate(&deflated, COMMAND_BYTES_MAX as u64, buffer)
        .ok()
        .filter(|command| command.len() <= COMMAND_BYTES_MAX)
}

pub(super) fn part_to_wire(part: &CommandPart) -> v1::CommandPartRecord {
    v1::CommandPartRecord {
        id: part.id.to_vec(),
        offset: part.offset,
        data: part.data.to_vec(),
        last: part.is_last,
    }
}

pub(super) fn part_from_wire(record: v1::CommandPartRecord) -> Result<CommandPart, ConvertError> {
    Ok(CommandPart {
        id: id_from_wire(&record.id)?,
        offset: record.offset,
        data: record.data.into(),
        is_last: record.last,
    })
}

pub(super) fn state_to_wire(uploads: &Uploads) -> Vec<v1::UploadRecord> {
    let records = uploads.iter().map(|(id, upload)| v1::UploadRecord {
        id: id.to_vec(),
        parts: upload.parts.iter().map(|part| part.to_vec()).collect(),
        updated_unix_ns: upload.updated.0,
    });
    records.collect()
}

pub(super) fn state_from_wire(records: Vec<v1::UploadRecord>) -> Result<Uploads, ConvertError> {
    let mut uploads = Uploads::new();
    for v1::UploadRecord {
        id,
        parts,
        updated_unix_ns,
    } in records
    {
        let parts = parts.into_iter().map(Arc::from).collect();
        uploads.insert(
            id_from_wire(&id)?,
            Upload {
                parts,
                updated: Timestamp(updated_unix_ns),
            },
        );
    }
    Ok(uploads)
}

fn id_from_wire(id: &[u8]) -> Result<Hash, ConvertError> {
    id.try_into()
        .map_err(|_| ConvertError::new("upload.id", "it must have 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::command;
    use labkeeper_machine::LogCommand;
    use prost::Message as _;

    #[test]
    fn stored_formats_do_not_change() {
        let id = [9_u8; 32];
        let data: Arc<[u8]> = vec![7_u8].into();
        let part = LogCommand::Part(CommandPart {
            id,
            offset: 5,
            data: data.clone(),
            is_last: true,
        });
        let golden = [
            vec![0xaa_u8, 0x0a, 41, 0x0a, 32],
            id.to_vec(),
            vec![0x10, 5, 0x1a, 1, 7, 0x20, 1],
        ]
        .concat();
        assert_eq!(command::encode(&part).to_vec(), golden);
        assert_eq!(command::decode(&golden), Ok(part));
        let records = state_to_wire(&Uploads::from([(
            id,
            Upload {
                parts: vec![data],
                updated: Timestamp(3),
            },
        )]));
        assert_eq!(
            records[0].encode_to_vec(),
            [vec![0x0a_u8, 32], id.to_vec(), vec![0x12, 1, 7, 0x18, 3]].concat()
        );
    }
}
