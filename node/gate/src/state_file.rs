//! The gate's state file, which stores the epoch table. It is replaced atomically, so a power
//! failure leaves either the old or the new content.
//!
//! ```text
//! write FILE.new ──► fsync it ──► rename it to FILE ──► fsync the directory
//! ```
//!
//! A lock on `FILE.lock` keeps a second gate from using the same file. Two gates would overwrite
//! each other's epochs.

use super::epoch_table::EpochTable;
use std::fs::{File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The reason why the state file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    /// The file cannot be read, written or locked.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// Another gate holds the lock.
    #[error("{}: in use by another gate", path.display())]
    InUse { path: PathBuf },
    /// The content is not a valid state file.
    #[error("{}: {what}", path.display())]
    Corrupt {
        path: PathBuf,
        /// The parse error.
        what: String,
    },
}

/// The state file, locked by this gate.
#[derive(Debug)]
pub(super) struct StateFile {
    path: PathBuf,
    _lock: File,
}

impl StateFile {
    /// Locks and reads the file. A missing file gives an empty table.
    ///
    /// # Errors
    /// Returns [`StateFileError`] if the file is inaccessible, in use or corrupt.
    pub(super) fn open(path: &Path) -> Result<(Self, EpochTable), StateFileError> {
        let lock_path = with_suffix(path, "lock");
        let lock = File::create(&lock_path).map_err(|source| StateFileError::Io {
            path: lock_path.clone(),
            source,
        })?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(StateFileError::InUse {
                    path: path.to_owned(),
                });
            }
            Err(TryLockError::Error(source)) => {
                return Err(StateFileError::Io {
                    path: lock_path,
                    source,
                });
            }
        }

        let epochs = match std::fs::read_to_string(path) {
            Ok(text) => EpochTable::parse(&text).map_err(|what| StateFileError::Corrupt {
                path: path.to_owned(),
                what,
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => EpochTable::default(),
            Err(source) => {
                return Err(StateFileError::Io {
                    path: path.to_owned(),
                    source,
                });
            }
        };

        Ok((
            Self {
                path: path.to_owned(),
                _lock: lock,
            },
            epochs,
        ))
    }

    /// Replaces the file's content. The new content is durable when this returns.
    ///
    /// # Errors
    /// Returns the I/O error. The file then has either the old or the new content.
    pub(super) fn save(&self, epochs: &EpochTable) -> Result<(), StateFileError> {
        self.replace(epochs.to_text().as_bytes())
            .map_err(|source| StateFileError::Io {
                path: self.path.clone(),
                source,
            })
    }

    fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let temp_path = with_suffix(&self.path, "new");
        let mut file = File::create(&temp_path)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        std::fs::rename(&temp_path, &self.path)?;

        // A path without a directory is relative to the working directory.
        let dir = self
            .path
            .parent()
            .filter(|dir| !dir.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        File::open(dir)?.sync_all()
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::Claim;

    fn epoch_table(epoch: u64) -> EpochTable {
        EpochTable::default().with(
            &Claim::parse_fields(&format!("segment=cryo epoch={epoch} node=a")).expect("a claim"),
        )
    }

    #[test]
    fn saved_epochs_are_loaded_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("gate.state");
        let (state_file, initial) = StateFile::open(&path).expect("a file");
        assert_eq!(initial, EpochTable::default());
        for epoch in [1, 7] {
            state_file
                .save(&epoch_table(epoch))
                .expect("the file is saved");
        }
        drop(state_file);
        assert_eq!(StateFile::open(&path).expect("the file").1, epoch_table(7));
    }

    #[test]
    fn locked_or_corrupt_state_file_is_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("gate.state");
        let first = StateFile::open(&path).expect("a file");
        assert!(matches!(
            StateFile::open(&path),
            Err(StateFileError::InUse { .. })
        ));
        drop(first);
        // A temporary file from an interrupted write is ignored.
        std::fs::write(with_suffix(&path, "new"), "labkeeper-gate 1\nsegm").expect("a file");
        assert!(StateFile::open(&path).is_ok());
        std::fs::write(&path, "labkeeper-gate 1\nsegm").expect("a file");
        assert!(matches!(
            StateFile::open(&path),
            Err(StateFileError::Corrupt { .. })
        ));
        assert!(matches!(
            StateFile::open(&dir.path().join("no/such/dir")),
            Err(StateFileError::Io { .. })
        ));
    }
}
