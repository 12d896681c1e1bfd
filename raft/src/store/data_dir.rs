//! Manages the data directory: records which node it belongs to, and locks it against other
//! processes.
//!
//! ```text
//!   (empty) --open--> instance id, node name --initialize or join--> + site id, node id
//!                          |                                              |
//!                          +-- another name: refused                      +-- permanent: a lost directory means a new node
//!   corruption --> contents moved to damaged-<seconds since 1970>/, the directory is empty again, and the error names the cause
//! ```
//!
//! The directory's format is the highest feature level whose data it may contain. The format is
//! raised before any data of that level is written. A version that does not support the format
//! refuses the directory and leaves it unchanged.
//!
//! The instance id is random. It distinguishes a node that repeats a request from another node with
//! the same name. This module does not depend on consensus.

use crate::error::OpenError;
use crate::store::disk::Corruption;
use labkeeper_disk::files;
use labkeeper_keys::JoinCode;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::{Name, NodeId};
use labkeeper_proto::v1;
use parking_lot::Mutex;
use prost::Message as _;
use rustix::fs::{FlockOperation, flock};
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// The newest format that this version reads.
pub const FORMAT: u32 = FeatureLevel::NEWEST.number();

/// A node's permanent identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub node_id: NodeId,
    pub site_id: [u8; 16],
}

/// An open data directory. The lock is held as long as this lives.
pub struct DataDir {
    path: PathBuf,
    record: Mutex<v1::DataDirRecord>,
    lock: Mutex<Option<File>>,
    /// Whether the file [`AUTH_REQUIRED_FILE`] exists.
    auth_required: AtomicBool,
}

impl DataDir {
    /// Opens the data directory of the named node, and creates it if it does not exist.
    ///
    /// # Errors
    /// Returns any [`OpenError`] except those about consensus itself.
    pub fn open(path: &Path, name: &Name) -> Result<Self, OpenError> {
        let dir = Self::open_for_reset(path, name)?;
        if let Some(address) = dir.superseded_by() {
            return Err(OpenError::Superseded {
                path: path.into(),
                address,
            });
        }
        if dir.is_diverged() {
            Err(OpenError::Diverged { path: path.into() })
        } else {
            Ok(dir)
        }
    }

    /// Like [`DataDir::open`], but also opens a directory that is marked as diverged or superseded.
    /// Use it before [`DataDir::reset_for_rejoin`].
    pub fn open_for_reset(path: &Path, name: &Name) -> Result<Self, OpenError> {
        files::create_dir(path).map_err(|e| OpenError::io(path, &e))?;
        let lock = lock(path)?;
        finish_replacement(path).map_err(|e| OpenError::io(path, &e))?;

        let record = match read_identity(path) {
            Ok(Some(record)) => record,
            Ok(None) if path.join("log").exists() => {
                return Err(set_aside(path, "the identity file is missing"));
            }
            Ok(None) => {
                let instance = uuid::Uuid::new_v4().as_bytes().to_vec();
                let record = v1::DataDirRecord {
                    format: FeatureLevel::One.number(),
                    instance,
                    node_name: name.to_string(),
                    ..Default::default()
                };
                write_identity(path, &record).map_err(|e| OpenError::io(path, &e))?;
                record
            }
            Err(IdentityReadError::Io(error)) => return Err(OpenError::io(path, &error)),
            Err(IdentityReadError::Corrupt) => {
                return Err(set_aside(path, "the identity file is corrupt"));
            }
        };

        if record.format > FORMAT {
            let detail = format!(
                "it has format {}, but this version reads only formats up to {FORMAT}",
                record.format
            );
            return Err(OpenError::Newer {
                path: path.into(),
                detail,
            });
        }
        if record.node_name != name.as_str() {
            return Err(OpenError::OtherNode {
                path: path.into(),
                found: record.node_name,
                expected: name.to_string(),
            });
        }

        let auth_required = path
            .join(AUTH_REQUIRED_FILE)
            .try_exists()
            .map_err(|e| OpenError::io(path, &e))?;
        Ok(Self {
            path: path.into(),
            record: Mutex::new(record),
            lock: Mutex::new(Some(lock)),
            auth_required: auth_required.into(),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the random id that the directory was given when it was created.
    pub fn instance(&self) -> [u8; 16] {
        // The length is always 16: it was validated on reading, or the id was just generated.
        self.record.lock().instance[..]
            .try_into()
            .unwrap_or_default()
    }

    /// Returns the node's identity, or `None` if it does not belong to a site.
    pub fn identity(&self) -> Option<Identity> {
        let record = self.record.lock();
        Some(Identity {
            node_id: NodeId(record.node_id),
            site_id: record.site_id[..].try_into().ok()?,
        })
    }

    /// Returns the highest feature level whose data the directory may contain.
    pub fn level(&self) -> FeatureLevel {
        // The format is always a known level: it was validated on reading, or this version wrote
        // it.
        FeatureLevel::from_number(self.record.lock().format).unwrap_or_default()
    }

    /// Durably raises the directory's format to a feature level. From then on, older versions
    /// refuse the directory. The format is never lowered.
    pub fn raise_format(&self, level: FeatureLevel) -> Result<(), OpenError> {
        if self.level() >= level {
            Ok(())
        } else {
            self.rewrite(|record| record.format = record.format.max(level.number()))
        }
    }

    /// Records that this node's state has diverged from the majority's. The node never starts from
    /// this directory again.
    pub fn mark_diverged(&self) -> Result<(), OpenError> {
        self.rewrite(|record| record.condemned = true)
    }

    pub(crate) fn is_diverged(&self) -> bool {
        self.record.lock().condemned
    }

    /// Records that the site of the node at `address` has replaced this node's site. The node never
    /// starts from this directory again.
    pub(crate) fn mark_superseded(&self, address: &str) -> Result<(), OpenError> {
        self.rewrite(|record| address.clone_into(&mut record.succeeded_at))
    }

    /// Returns the address of a node of the site that has replaced this node's site, if there is
    /// one.
    pub fn superseded_by(&self) -> Option<String> {
        Some(self.record.lock().succeeded_at.clone()).filter(|address| !address.is_empty())
    }

    /// Whether the directory was made by `labkeeper restore --rehearsal`.
    pub fn is_rehearsal(&self) -> bool {
        self.record.lock().rehearsal
    }

    /// Permanently marks the directory as a rehearsal. Version 0.2 would ignore the flag, so the
    /// format is raised to one that it refuses.
    pub(crate) fn make_rehearsal(&self) -> Result<(), OpenError> {
        self.raise_format(FeatureLevel::Three)?;
        self.rewrite(|record| record.rehearsal = true)
    }

    /// Returns whether the site required authentication when the node last ran. The value survives
    /// when the node's data is moved aside.
    pub(crate) fn was_auth_required(&self) -> bool {
        self.auth_required.load(Ordering::Relaxed)
    }

    /// Durably records whether the site requires authentication.
    pub(crate) fn set_auth_required(&self, auth_required: bool) -> Result<(), OpenError> {
        write_auth_required(&self.path, auth_required)
            .map_err(|e| OpenError::io(&self.path, &e))?;
        self.auth_required.store(auth_required, Ordering::Relaxed);
        Ok(())
    }

    /// Durably updates the identity file.
    fn rewrite(&self, change: impl FnOnce(&mut v1::DataDirRecord)) -> Result<(), OpenError> {
        let mut record = self.record.lock();
        let mut changed = record.clone();
        change(&mut changed);
        // The record in memory changes only after the file has been written.
        write_identity(&self.path, &changed).map_err(|e| OpenError::io(&self.path, &e))?;
        *record = changed;
        Ok(())
    }

    /// Creates an empty staging directory inside this one, in which the replacement data is
    /// prepared.
    pub(crate) fn create_draft(&self, name: &Name) -> Result<Self, OpenError> {
        let path = self.path.join(DRAFT);
        ignore_not_found(std::fs::remove_dir_all(&path)).map_err(|e| OpenError::io(&path, &e))?;
        Self::open(&path, name)
    }

    /// Replaces the node's data with the draft. Returns the path to which the previous data was
    /// moved, if the node had any.
    ///
    /// A single rename is the commit point. A crash before it changes nothing. After a crash that
    /// follows it, the next open completes the replacement.
    pub(crate) fn replace_with(self, draft: Self) -> Result<Option<PathBuf>, OpenError> {
        let io_error = |error: io::Error| OpenError::io(&self.path, &error);
        std::fs::rename(draft.path, self.path.join(COMMITTED_DRAFT)).map_err(io_error)?;
        files::sync_dir(&self.path).map_err(io_error)?;
        finish_replacement(&self.path).map_err(io_error)
    }

    /// Durably stores the node's identity. Must be called only once.
    pub fn set_identity(&self, identity: Identity) -> Result<(), OpenError> {
        self.rewrite(|record| {
            record.site_id = identity.site_id.to_vec();
            record.node_id = identity.node_id.0;
        })
    }

    /// Moves the node's data aside, and returns its new path. At its next start, the node joins the
    /// site of the node at `to` as a new node.
    pub fn reset_for_rejoin(
        &self,
        to: &str,
        code: Option<&JoinCode>,
    ) -> Result<PathBuf, OpenError> {
        let archive =
            archive_data(&self.path, "left").map_err(|e| OpenError::io(&self.path, &e))?;

        let code = code.map(|code| format!("\n{code}")).unwrap_or_default();
        files::write_private(
            &self.path.join(REJOIN_FILE),
            &[to.as_bytes(), code.as_bytes()],
        )
        .map_err(|e| OpenError::io(&self.path, &e))?;
        Ok(archive)
    }

    /// Returns the address and join code that [`DataDir::reset_for_rejoin`] stored, if a rejoin is
    /// pending.
    pub fn pending_rejoin(&self) -> Option<(String, Option<JoinCode>)> {
        let text = std::fs::read_to_string(self.path.join(REJOIN_FILE)).ok()?;
        let mut lines = text.lines();
        Some((
            lines.next()?.to_owned(),
            lines.next().and_then(|code| code.parse().ok()),
        ))
    }

    /// Records that the pending rejoin is complete.
    pub fn clear_pending_rejoin(&self) -> io::Result<()> {
        std::fs::remove_file(self.path.join(REJOIN_FILE))
    }

    /// Releases the lock, so that another process can open the directory.
    pub(crate) fn release(&self) {
        drop(self.lock.lock().take());
    }

    /// Handles unreadable data, and returns the error to report. Data from a newer version is left
    /// in place. Corrupt data is moved aside.
    pub fn handle_unreadable(&self, corruption: &Corruption) -> OpenError {
        match corruption {
            Corruption::Newer(detail) => OpenError::Newer {
                path: self.path.clone(),
                detail: detail.clone(),
            },
            corruption => self.set_aside(&corruption.to_string()),
        }
    }

    /// Moves all of the node's data aside because it is corrupt, and returns the error to report.
    pub fn set_aside(&self, detail: &str) -> OpenError {
        set_aside(&self.path, detail)
    }
}

/// The file that holds the address and join code of a pending rejoin.
const REJOIN_FILE: &str = "joins";
/// An empty file that exists while the site requires authentication. It is not one of the
/// [`PARTS`], so it stays when they are moved.
const AUTH_REQUIRED_FILE: &str = "closed";
/// The files and directories that hold the node's data and identity. The identity is moved last.
const PARTS: [&str; 5] = [
    "log",
    "entries",
    "snapshot",
    labkeeper_keys::FOLDER,
    "identity",
];
/// The names of the staging directory of a restored or recovered site: while it is written, once it
/// is complete, and once the previous data has been moved aside.
const DRAFT: &str = "successor.draft";
const COMMITTED_DRAFT: &str = "successor.decided";
const MOVING: &str = "successor.moving";

/// Completes [`DataDir::replace_with`], starting from the step that it had reached.
fn finish_replacement(path: &Path) -> io::Result<Option<PathBuf>> {
    let committed = path.join(COMMITTED_DRAFT);
    let moving = path.join(MOVING);
    let mut archive = None;

    if committed.exists() {
        // Every opened directory has an identity file, so that file alone is not worth keeping.
        let has_data = PARTS
            .iter()
            .any(|part| *part != "identity" && path.join(part).exists());
        if has_data {
            archive = Some(archive_data(path, "before")?);
        }
        ignore_not_found(std::fs::remove_file(path.join(REJOIN_FILE)))?;
        std::fs::rename(committed, &moving)?;
        files::sync_dir(path)?;
    }

    if moving.exists() {
        move_parts(&moving, path)?;
        std::fs::remove_dir_all(moving)?;
    }
    Ok(archive)
}

fn move_parts(from: &Path, to: &Path) -> io::Result<()> {
    for part in PARTS {
        ignore_not_found(std::fs::rename(from.join(part), to.join(part)))?;
    }
    files::sync_dir(to)?;
    files::sync_dir(from)
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn lock(path: &Path) -> Result<File, OpenError> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join("lock"));
    let file = file.map_err(|e| OpenError::io(path, &e))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(OpenError::InUse { path: path.into() }),
        Err(error) => Err(OpenError::io(path, &error.into())),
    }
}

enum IdentityReadError {
    Io(io::Error),
    Corrupt,
}

/// Reads the identity file. Its layout is the CRC-32 of the rest (4 bytes, little endian), followed
/// by a `v1::DataDirRecord`.
fn read_identity(path: &Path) -> Result<Option<v1::DataDirRecord>, IdentityReadError> {
    let bytes = match std::fs::read(path.join("identity")) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(IdentityReadError::Io(error)),
    };

    let (crc, rest) = bytes
        .split_first_chunk::<4>()
        .ok_or(IdentityReadError::Corrupt)?;
    if u32::from_le_bytes(*crc) != crc32fast::hash(rest) {
        return Err(IdentityReadError::Corrupt);
    }

    let record = v1::DataDirRecord::decode(rest).map_err(|_| IdentityReadError::Corrupt)?;
    // A record of a newer format is not validated. The caller refuses it and leaves the directory
    // unchanged.
    let readable = record.format > FORMAT || (record.format > 0 && record.instance.len() == 16);
    if readable {
        Ok(Some(record))
    } else {
        Err(IdentityReadError::Corrupt)
    }
}

fn write_identity(path: &Path, record: &v1::DataDirRecord) -> io::Result<()> {
    let bytes = record.encode_to_vec();
    files::write(
        &path.join("identity"),
        &[&crc32fast::hash(&bytes).to_le_bytes(), &bytes],
    )
}

fn write_auth_required(path: &Path, auth_required: bool) -> io::Result<()> {
    if auth_required {
        return files::write(&path.join(AUTH_REQUIRED_FILE), &[]);
    }
    ignore_not_found(std::fs::remove_file(path.join(AUTH_REQUIRED_FILE)))?;
    files::sync_dir(path)
}

fn set_aside(path: &Path, detail: &str) -> OpenError {
    // Version 0.2 did not record whether the site requires authentication, and the corrupt log
    // cannot be consulted. A site with keys is assumed to require it.
    let has_keys = path.join(labkeeper_keys::FOLDER).join("ca.crt").exists();
    let marked = if has_keys {
        write_auth_required(path, true)
    } else {
        Ok(())
    };

    match marked.and_then(|()| archive_data(path, "damaged")) {
        Ok(archive_dir) => OpenError::Corrupt {
            path: path.into(),
            detail: detail.to_owned(),
            archive_dir,
        },
        Err(error) => OpenError::Unusable {
            path: path.into(),
            detail: format!("{detail}, and the data cannot be moved aside: {error}"),
        },
    }
}

/// Moves the identity, log, snapshots and keys into a new subdirectory, and returns its path. The
/// subdirectory is on the same disk, so nothing is copied. The lock file stays in place, so no
/// other process can take the directory meanwhile.
///
/// The identity is moved last. A crash in between therefore leaves a directory whose log is
/// detectably missing, never one that wrongly looks new.
fn archive_data(path: &Path, prefix: &str) -> io::Result<PathBuf> {
    let seconds = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| d.as_secs());
    let candidates = (0..).map(|n: u32| {
        path.join(if n == 0 {
            format!("{prefix}-{seconds}")
        } else {
            format!("{prefix}-{seconds}-{n}")
        })
    });
    let archive = candidates
        .into_iter()
        .find(|archive| !archive.exists())
        .ok_or(io::ErrorKind::AlreadyExists)?;

    std::fs::create_dir(&archive)?;
    move_parts(path, &archive)?;
    Ok(archive)
}

#[cfg(test)]
#[path = "data_dir_tests.rs"]
mod tests;
