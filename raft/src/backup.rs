//! Writes and verifies backups. A backup is one file that holds the replicated state at one log
//! index.
//!
//! ```text
//!   "labback1" | SHA-256 of the rest, 32 bytes | BackupRecord, with a Snapshot in it
//! ```

use crate::cluster::Cluster;
use crate::codec::pieces::{decode_except, field_header, take_fields_below};
use crate::codec::snapshot;
use crate::run_blocking::run_low_priority;
use labkeeper_disk::files;
use labkeeper_machine::Machine;
use labkeeper_proto::v1;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

const MAGIC: &[u8; 8] = b"labback1";
/// The field number of `BackupRecord.state`.
const STATE_FIELD: u32 = 5;
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long a backup waits for a quorum. As for a command, this is long enough for several leader
/// elections.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a backup file cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file is not a Labkeeper backup.
    #[error("it is not a Labkeeper backup")]
    NotABackup,
    /// The file was truncated or modified.
    #[error("its SHA-256 is wrong: the file is truncated or was modified")]
    Checksum,
    /// The file is intact, but this version cannot decode it.
    #[error("this version cannot read it: {0}")]
    Unreadable(String),
    /// The decoded state is not a valid site state.
    #[error("its state is invalid: {0}")]
    InvalidState(String),
}

/// Encodes a backup as the contents of a file, in the buffer of its state.
pub fn encode(mut record: v1::BackupRecord) -> Vec<u8> {
    run_low_priority(|| {
        // The other fields are encoded around the state, in the order of their numbers. The large
        // state is then not copied into a second buffer.
        let mut file = std::mem::take(&mut record.state);
        let others = record.encode_to_vec();
        let mut after = others.as_slice();
        let before = [
            take_fields_below(&mut after, STATE_FIELD),
            field_header(STATE_FIELD, file.len()).as_slice(),
        ]
        .concat();
        file.splice(..0, before);
        file.extend_from_slice(after);

        let checksum = Sha256::digest(&file);
        file.splice(..0, MAGIC.iter().copied().chain(checksum));
        file
    })
}

/// Restores a backup in memory, and checks its checksum, the state machine's invariants and the
/// audit hash chain. A backup from this same version must also re-encode to identical bytes. Other
/// versions may encode the same state differently.
pub fn verify(file: &[u8]) -> Result<(v1::BackupRecord, Machine), BackupError> {
    let (record, state, machine) = run_low_priority(|| restore_and_check(file))?;
    Ok((
        v1::BackupRecord {
            state: state.to_vec(),
            ..record
        },
        machine,
    ))
}

/// Returns the record without its state, the encoded state, and the restored state.
fn restore_and_check(file: &[u8]) -> Result<(v1::BackupRecord, &[u8], Machine), BackupError> {
    let (checksum, body) = file
        .strip_prefix(MAGIC)
        .ok_or(BackupError::NotABackup)?
        .split_first_chunk::<32>()
        .ok_or(BackupError::Checksum)?;
    if Sha256::digest(body)[..] != checksum[..] {
        return Err(BackupError::Checksum);
    }

    let (record, [states]) = decode_except::<v1::BackupRecord, 1>(body, [STATE_FIELD])
        .map_err(|error| BackupError::Unreadable(error.to_string()))?;
    let state = states.last().copied().unwrap_or_default();
    let dump = snapshot::decode(state).map_err(|error| {
        BackupError::Unreadable(format!(
            "it was created by version {}; {error}",
            record.version
        ))
    })?;

    let machine = Machine::restore(dump);
    if let Some(violation) = &machine.violation_log().first {
        return Err(BackupError::InvalidState(violation.to_string()));
    }
    if machine.site_id().is_none() {
        return Err(BackupError::InvalidState(
            "it contains no initialized site".to_owned(),
        ));
    }
    if record.version == VERSION && !has_encoding(&machine, state) {
        return Err(BackupError::InvalidState(
            "decoding and re-encoding it produces different bytes".to_owned(),
        ));
    }

    Ok((record, state, machine))
}

fn has_encoding(machine: &Machine, bytes: &[u8]) -> bool {
    let mut rest = Some(bytes);
    snapshot::write(&machine.dump(), &mut |piece: &[u8]| {
        rest = rest.and_then(|rest| rest.strip_prefix(piece))
    });
    rest.is_some_and(<[u8]>::is_empty)
}

/// Writes a backup that only the file's owner can read. The file gets its final name after it has
/// been read back and verified.
///
/// # Errors
/// Returns I/O errors, or `InvalidData` with a [`BackupError`]. An existing file at `path` is left
/// unchanged.
pub fn save(path: &Path, record: v1::BackupRecord) -> io::Result<()> {
    let check = |written: &[u8]| {
        run_low_priority(|| restore_and_check(written).map(drop))
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    };
    files::write_checked(path, encode(record), check)
}

/// Like [`save`], for a record that [`verify`] returned. Checks only that the bytes read back equal
/// the bytes written.
pub fn save_verified(path: &Path, record: &v1::BackupRecord) -> io::Result<()> {
    let file = encode(record.clone());
    let check = |written: &[u8]| {
        if written == file {
            Ok(())
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidData,
                BackupError::Checksum,
            ))
        }
    };
    run_low_priority(|| files::write_checked(path, &file, check))
}

impl Cluster {
    /// Backs up the state, including everything that was committed before the call. Without a
    /// quorum, returns this node's local state, marked as unconfirmed. As with a snapshot, entries
    /// are delayed only while the state is dumped.
    pub async fn backup(&self) -> io::Result<v1::BackupRecord> {
        let confirmed = self
            .read_barrier(Instant::now() + QUORUM_TIMEOUT)
            .await
            .is_ok();

        let cluster = Self::clone(self);
        let encode_dump = |dump| run_low_priority(move || snapshot::encode(&dump).into());
        let state = spawn_blocking(move || encode_dump(cluster.read(Machine::dump))).await?;

        let node = self.shared.options.name.to_string();
        let made_unix_ns = (self.shared.options.clock)().0;
        Ok(v1::BackupRecord {
            version: VERSION.to_owned(),
            node,
            made_unix_ns,
            confirmed,
            state,
            sealed_keys: Vec::new(),
        })
    }

    /// Saves a backup that a quorum has confirmed. Creates the parent directory if it is missing.
    pub async fn back_up_to(&self, path: PathBuf) -> io::Result<()> {
        let record = self.backup().await?;
        if !record.confirmed {
            return Err(io::Error::other(
                "a quorum has not confirmed this node's state",
            ));
        }

        spawn_blocking(move || {
            if let Some(parent) = path.parent() {
                files::create_dir(parent)?;
            }
            save(&path, record)
        })
        .await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::Dump;
    use std::sync::Arc;

    /// A backup of a site that was restored once and whose tags are still under a write hold.
    const GOLDEN: &[u8] = include_bytes!("../tests/golden/backup.v1");

    fn modified_backup(change: impl FnOnce(&mut Dump)) -> v1::BackupRecord {
        let (record, machine) = verify(GOLDEN).expect("a backup");
        let mut dump = machine.dump();
        change(&mut dump);
        v1::BackupRecord {
            state: snapshot::encode(&dump).into(),
            version: VERSION.into(),
            ..record
        }
    }

    #[test]
    fn golden_backup_remains_readable() {
        let (record, machine) = verify(GOLDEN).expect("a backup");
        let held = machine
            .held_tags()
            .filter(|(tag, _)| machine.has_restore_hold(tag))
            .count();
        assert_eq!(
            (
                record.node.as_str(),
                machine.previous_clusters().len(),
                held
            ),
            ("lab-a", 1, 1)
        );
        assert_eq!(encode(record), GOLDEN);
    }

    #[test]
    fn every_modified_byte_and_every_truncation_is_detected() {
        for at in 0..GOLDEN.len() {
            let mut file = GOLDEN.to_vec();
            file[at] ^= 1 << (at % 8);
            let expected = Some(if at < MAGIC.len() {
                BackupError::NotABackup
            } else {
                BackupError::Checksum
            });
            assert_eq!(
                (verify(&file).err(), verify(&GOLDEN[..at]).err()),
                (expected.clone(), expected),
                "at {at}"
            );
        }
    }

    #[test]
    fn invalid_state_with_valid_checksum_is_rejected_and_replaces_no_file() {
        let forged = modified_backup(|dump| Arc::make_mut(&mut dump.audit[1]).actor.push('x'));
        let mut with_unknown_field = modified_backup(|_| {});
        with_unknown_field.state.extend([0xa0, 0x38, 0x01]);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("site.lkb");
        std::fs::write(&path, GOLDEN).expect("the write succeeds");
        for record in [
            forged,
            with_unknown_field,
            modified_backup(|dump| dump.site = Arc::default()),
        ] {
            assert!(
                save(&path, record)
                    .expect_err("an error")
                    .to_string()
                    .starts_with("its state is invalid")
            );
            assert_eq!(std::fs::read(&path).expect("a file"), GOLDEN);
            assert_eq!(
                std::fs::read_dir(dir.path()).expect("a directory").count(),
                1
            );
        }
    }
}
