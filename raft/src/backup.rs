//! A backup: the replicated state at one entry of the log, as one file.
//!
//! ```text
//!   "labback1" | SHA-256 of the rest, 32 bytes | BackupRecord, with a Snapshot in it
//! ```

use crate::aside::gently;
use crate::cluster::Cluster;
use crate::codec::snapshot;
use crate::types::ReadKind;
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
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long a majority is waited for: several elections, as for a command.
const MAJORITY_MAX: Duration = Duration::from_secs(5);

/// Why a file cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// It is some other file.
    #[error("it is no backup of Labkeeper")]
    Foreign,
    /// Its bytes are not those that were written.
    #[error("its SHA-256 is wrong: it was cut off or changed")]
    Checksum,
    /// Its bytes are those that were written, and mean nothing to this version.
    #[error("this version cannot read it: {0}")]
    Unreadable(String),
    /// What it holds cannot be the state of a site.
    #[error("its state is not sound: {0}")]
    Unsound(String),
}

/// The bytes of the file.
#[must_use]
pub fn encode(record: &v1::BackupRecord) -> Vec<u8> {
    gently(|| {
        let mut file = record.encode_to_vec();
        let sum = Sha256::digest(&file);
        file.splice(..0, MAGIC.iter().copied().chain(sum));
        file
    })
}

/// Restores a file in memory, and checks its sum, the machine's invariants and the audit's chain. One of this very version must also give
/// the same bytes again; another may write the same state differently.
///
/// # Errors
/// The first [`Flaw`].
pub fn verify(file: &[u8]) -> Result<(v1::BackupRecord, Machine), Flaw> {
    gently(|| restored(file))
}

fn restored(file: &[u8]) -> Result<(v1::BackupRecord, Machine), Flaw> {
    let (sum, body) = file.strip_prefix(MAGIC).ok_or(Flaw::Foreign)?.split_first_chunk::<32>().ok_or(Flaw::Checksum)?;
    if Sha256::digest(body)[..] != sum[..] {
        return Err(Flaw::Checksum);
    }
    let record = v1::BackupRecord::decode(body).map_err(|error| Flaw::Unreadable(error.to_string()))?;
    let dump = snapshot::decode(&record.state).map_err(|error| Flaw::Unreadable(format!("version {} made it; {error}", record.version)))?;
    let machine = Machine::restore(dump);
    if let Some(fault) = &machine.faults().first {
        return Err(Flaw::Unsound(fault.to_string()));
    }
    if machine.site_id().is_none() {
        return Err(Flaw::Unsound("no site was founded in it".to_owned()));
    }
    if record.version == VERSION && snapshot::encode(&machine.dump()) != record.state {
        return Err(Flaw::Unsound("restored and encoded again, it gives other bytes".to_owned()));
    }
    Ok((record, machine))
}

/// Writes a file that only its owner may read. It gets its name once it was read back and verified.
///
/// # Errors
/// The operating system's; "invalid data" with a [`Flaw`]. What had the name before is still there then.
pub fn save(path: &Path, record: &v1::BackupRecord) -> io::Result<()> {
    let check = |written: &[u8]| gently(|| restored(written).map(drop)).map_err(|flaw| io::Error::new(io::ErrorKind::InvalidData, flaw));
    files::write_checked(path, &encode(record), check)
}

/// As [`save`], for what [`verify`] has given: what is read back must be what was written.
///
/// # Errors
/// As [`save`].
pub fn save_verified(path: &Path, record: &v1::BackupRecord) -> io::Result<()> {
    let file = encode(record);
    let check = |written: &[u8]| if written == file { Ok(()) } else { Err(io::Error::new(io::ErrorKind::InvalidData, Flaw::Checksum)) };
    gently(|| files::write_checked(path, &file, check))
}

impl Cluster {
    /// The state with everything that was committed before the call; without a majority, what this node has. Entries wait only for the
    /// dump, as they do for a snapshot.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn backup(&self) -> io::Result<v1::BackupRecord> {
        let confirmed = self.read_barrier(ReadKind::ReadIndex, Instant::now() + MAJORITY_MAX).await.is_ok();
        let cluster = Self::clone(self);
        let encoded = |dump| gently(move || snapshot::encode(&dump).into());
        let state = spawn_blocking(move || encoded(cluster.read(Machine::dump))).await?;
        let (node, made_unix_ns) = (self.shared.options.name.to_string(), (self.shared.options.clock)().0);
        Ok(v1::BackupRecord { version: VERSION.to_owned(), node, made_unix_ns, confirmed, state, sealed_keys: Vec::new() })
    }

    /// Saves a backup that a majority has confirmed, making its folder if there is none.
    ///
    /// # Errors
    /// There is no majority, or as [`save`].
    pub async fn back_up_to(&self, path: PathBuf) -> io::Result<()> {
        let record = self.backup().await?;
        if !record.confirmed {
            return Err(io::Error::other("no majority confirms what this node has"));
        }
        spawn_blocking(move || path.parent().map_or(Ok(()), files::create_dir).and_then(|()| save(&path, &record))).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::Dump;
    use std::sync::Arc;

    /// Of a site that was restored once, and whose tags are still held.
    const GOLDEN: &[u8] = include_bytes!("../tests/golden/backup.v1");

    fn changed(change: impl FnOnce(&mut Dump)) -> v1::BackupRecord {
        let (record, machine) = verify(GOLDEN).expect("a backup");
        let mut dump = machine.dump();
        change(&mut dump);
        v1::BackupRecord { state: snapshot::encode(&dump).into(), version: VERSION.into(), ..record }
    }

    #[test]
    fn a_backup_that_was_written_once_is_read_for_ever() {
        let (record, machine) = verify(GOLDEN).expect("a backup");
        let held = machine.holds_waiting().filter(|(tag, _)| machine.is_restored(tag)).count();
        assert_eq!((record.node.as_str(), machine.predecessors().len(), held), ("lab-a", 1, 1));
        assert_eq!(encode(&record), GOLDEN);
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_noticed() {
        for at in 0..GOLDEN.len() {
            let mut file = GOLDEN.to_vec();
            file[at] ^= 1 << (at % 8);
            let flaw = Some(if at < MAGIC.len() { Flaw::Foreign } else { Flaw::Checksum });
            assert_eq!((verify(&file).err(), verify(&GOLDEN[..at]).err()), (flaw.clone(), flaw), "at {at}");
        }
    }

    #[test]
    fn a_state_that_is_not_sound_is_refused_despite_its_sum_and_replaces_no_file() {
        let forged = changed(|dump| Arc::make_mut(&mut dump.audit[1]).actor.push('x'));
        let mut with_unknown_field = changed(|_| {});
        with_unknown_field.state.extend([0xa0, 0x38, 0x01]);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("site.lkb");
        std::fs::write(&path, GOLDEN).expect("room");
        for record in [forged, with_unknown_field, changed(|dump| dump.site = Arc::default())] {
            assert!(save(&path, &record).expect_err("a refusal").to_string().starts_with("its state is not sound"));
            assert_eq!(std::fs::read(&path).expect("a file"), GOLDEN);
            assert_eq!(std::fs::read_dir(dir.path()).expect("a directory").count(), 1);
        }
    }
}
