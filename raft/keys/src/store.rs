//! Stores the keys in `DATA/keys/`. All keys are in one file, `ring`, so each change is atomic
//! across a power cut. `ca.crt` is written next to it for users.
//!
//! Layout of `ring`: the CRC-32 of the rest (4 bytes, little endian), then a `KeyringRecord`.

use crate::{Ca, KeyError};
use labkeeper_disk::files;
use labkeeper_proto::v1::KeyringRecord;
use prost::Message as _;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// The name of the key directory in a data directory.
pub const FOLDER: &str = "keys";

pub(crate) fn read(data_dir: &Path) -> Result<Option<KeyringRecord>, KeyError> {
    let path = data_dir.join(FOLDER).join("ring");
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| KeyError::at(&path, error))?,
    };

    let verified = bytes
        .split_first_chunk()
        .filter(|(crc, rest)| u32::from_le_bytes(**crc) == crc32fast::hash(rest));
    let record = verified.and_then(|(_, rest)| KeyringRecord::decode(rest).ok());
    record
        .map(Some)
        .ok_or_else(|| KeyError::at(&path, "the file is corrupt"))
}

pub(crate) fn write(
    data_dir: &Path,
    record: &KeyringRecord,
    ca: Option<&Ca>,
) -> Result<(), KeyError> {
    let folder = data_dir.join(FOLDER);
    let bytes = record.encode_to_vec();

    let write = || {
        files::create_dir(&folder)?;
        fs::set_permissions(&folder, Permissions::from_mode(0o700))?;
        // Write `ca.crt` first. A change that did not reach `ring` is repeated, and the repetition
        // rewrites `ca.crt`.
        if let Some(ca) = ca {
            files::write_private(&folder.join("ca.crt"), &[ca.pem().as_bytes()])?;
        }

        files::write_private(
            &folder.join("ring"),
            &[&crc32fast::hash(&bytes).to_le_bytes(), &bytes],
        )
    };
    write().map_err(|error| KeyError::at(&folder, error))
}
