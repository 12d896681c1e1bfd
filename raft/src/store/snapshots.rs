//! Stores snapshots as files. The current snapshot is the one that a mark in the log names. A
//! snapshot is written and synced before the mark is set, and older files are removed after that. A
//! crash at any moment therefore leaves one complete snapshot.
//!
//! ```text
//!   file    "labsnap1" | crc32, 4 bytes | length of the metadata, 4 bytes | SnapshotMeta | Snapshot
//!           crc32 covers everything after it; numbers are little endian
//!   name    <index, 20 digits>-<term>-<node>.snap
//! ```

use crate::codec::log::{decode_meta, encode_meta};
use crate::store::disk::{Corruption, DiskOp, SNAPSHOT};
use crate::store::log::write;
use crate::store::reserve::Reserve;
use crate::store::writer::Writer;
use crate::types::SnapshotMeta;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::lock::Mutex;
use labkeeper_disk::descriptors::{is_shortage, retry};
use labkeeper_disk::files;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

const MAGIC: &[u8; 8] = b"labsnap1";
/// The size of the header, which holds the magic bytes, the checksum and the metadata length.
const HEADER_BYTES: usize = 16;
/// A snapshot is expected to be at most twice as large as the last one, plus this. It covers the
/// commands and audit entries of 20,000 typical log entries.
const GROWTH_BYTES: u64 = 16 << 20;

/// Storage for snapshot files, with a way to run slow work without blocking consensus.
pub trait SnapshotDisk: Send + Sync + 'static {
    /// Writes a file, and returns once it is durable.
    fn save(&self, name: &str, pieces: &[&[u8]]) -> io::Result<()>;

    /// Reads a file.
    fn load(&self, name: &str) -> io::Result<Bytes>;

    /// Drops a file from the operating system's cache, so that the next read shows what is on the
    /// disk.
    fn evict(&self, _name: &str) {}

    /// Returns whether there is space for another snapshot.
    fn make_room(&self) -> bool {
        true
    }

    /// Removes all files except the named one.
    fn keep_only(&self, name: &str) -> io::Result<()>;

    /// Runs slow work outside the calling task.
    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()>;
}

/// The snapshots of one node. Clones share them.
#[derive(Clone)]
pub struct Snapshots {
    disk: Arc<dyn SnapshotDisk>,
    writer: Arc<dyn Writer>,
    /// The name and metadata of the current snapshot. The lock is held while a new snapshot is
    /// saved, so that an older one never replaces a newer one.
    current: Arc<Mutex<Option<(String, SnapshotMeta)>>>,
    damage: Arc<parking_lot::Mutex<Option<Damage>>>,
}

/// The latest failure to read the current snapshot.
#[derive(Clone)]
pub(crate) struct Damage {
    pub(crate) cause: String,
    pub(crate) found: Instant,
    /// The metadata of the damaged snapshot, until another one has replaced it.
    unrepaired: Option<SnapshotMeta>,
}

impl Snapshots {
    /// Loads the snapshot that the log names. Returns its metadata and its bytes.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` if the file is missing or corrupt.
    pub fn open(
        disk: Arc<dyn SnapshotDisk>,
        writer: Arc<dyn Writer>,
        name: Option<String>,
    ) -> io::Result<(Self, Option<(SnapshotMeta, Bytes)>)> {
        let Some(name) = name else {
            return Ok((
                Self {
                    disk,
                    writer,
                    current: Arc::default(),
                    damage: Arc::default(),
                },
                None,
            ));
        };

        let file = match disk.load(&name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(Corruption::Inconsistent(format!("snapshot {name} is missing")).into());
            }
            other => other?,
        };
        let (meta, bytes) = parse(&name, &file)?;
        // A crash may have left an older snapshot, or a newer one whose mark was never set.
        disk.keep_only(&name)?;

        let current = Arc::new(Mutex::new(Some((name, meta.clone()))));
        Ok((
            Self {
                disk,
                writer,
                current,
                damage: Arc::default(),
            },
            Some((meta, bytes)),
        ))
    }

    /// Saves a snapshot and makes it current, unless the current one is newer, or is equally new
    /// and intact. Returns the encoded bytes in either case. `encode` may be slow, and is
    /// offloaded.
    pub async fn save(
        &self,
        meta: SnapshotMeta,
        encode: impl FnOnce() -> Bytes + Send + 'static,
    ) -> io::Result<Bytes> {
        let mut current = self.current.lock().await;
        let is_stale = current.as_ref().is_some_and(|(_, current_meta)| {
            current_meta.last_log_id > meta.last_log_id
                || (current_meta.last_log_id == meta.last_log_id && !self.needs_repair())
        });

        let name = name_of(&meta);
        let disk = self.disk.clone();
        let file_name = name.clone();
        let file_meta = meta.clone();
        let bytes = self
            .run_offloaded(move || {
                let bytes = encode();
                if !is_stale {
                    save(&*disk, &file_name, &file_meta, &bytes)?;
                }
                Ok(bytes)
            })
            .await?;

        if !is_stale {
            write(
                &*self.writer,
                vec![DiskOp::Mark(SNAPSHOT, name.clone().into_bytes())],
            )
            .await?;
            *current = Some((name.clone(), meta));
            self.mark_repaired();

            let disk = self.disk.clone();
            // Files that cannot be removed now are removed at the next start.
            let _ = self.run_offloaded(move || disk.keep_only(&name)).await;
        }
        Ok(bytes)
    }

    /// Reads the current snapshot. A damaged snapshot is returned without bytes, and must not be
    /// sent. An error would stop the Raft core, and waiting for the repair would block the task
    /// that applies entries.
    pub(crate) async fn current(&self) -> io::Result<Option<(SnapshotMeta, Bytes)>> {
        if let Some(meta) = self.damage().and_then(|damage| damage.unrepaired) {
            return Ok(Some((meta, Bytes::new())));
        }

        let current = self.current.lock().await;
        let Some((name, meta)) = current.clone() else {
            return Ok(None);
        };

        let disk = self.disk.clone();
        match self.run_offloaded(move || Ok(read(&*disk, &name))).await? {
            // A shortage of file descriptors says nothing about the file.
            Err(error) if !is_shortage(&error) => {
                tracing::error!(%error, "the snapshot file is damaged; writing a new one from memory. Check this node's disk");
                *self.damage.lock() = Some(Damage {
                    cause: error.to_string(),
                    found: Instant::now(),
                    unrepaired: Some(meta.clone()),
                });
                Ok(Some((meta, Bytes::new())))
            }
            result => result.map(Some),
        }
    }

    /// Reads the current snapshot from the disk, and records any damage.
    pub(crate) async fn verify(&self) {
        let Some((name, _)) = self.current.lock().await.clone() else {
            return;
        };

        let disk = self.disk.clone();
        let verified = self.run_offloaded(move || {
            disk.evict(&name);
            read(&*disk, &name).map(drop)
        });
        if verified.await.is_err() {
            // The slow read does not hold the lock, so a newer snapshot may have replaced the file.
            // This read decides.
            let _ = self.current().await;
        }
    }

    /// Returns whether a snapshot that is due should be written now. One that fails ends the node.
    pub(crate) async fn make_room(&self) -> bool {
        let disk = self.disk.clone();
        let has_room = self.run_offloaded(move || Ok(disk.make_room())).await;
        self.needs_repair() || has_room.unwrap_or(true)
    }

    pub(crate) fn damage(&self) -> Option<Damage> {
        self.damage.lock().clone()
    }

    pub(crate) fn needs_repair(&self) -> bool {
        self.damage
            .lock()
            .as_ref()
            .is_some_and(|damage| damage.unrepaired.is_some())
    }

    fn mark_repaired(&self) {
        if let Some(damage) = &mut *self.damage.lock() {
            damage.unrepaired = None;
        }
    }

    async fn run_offloaded<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, receiver) = futures::channel::oneshot::channel();
        self.disk
            .offload(Box::new(move || drop(sender.send(work()))))
            .await;
        receiver
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the snapshot task was cancelled")))
    }
}

fn save(disk: &dyn SnapshotDisk, name: &str, meta: &SnapshotMeta, bytes: &Bytes) -> io::Result<()> {
    let meta = encode_meta(meta);
    let length = u32::try_from(meta.len())
        .map_err(|_| io::Error::other("the snapshot metadata is larger than 4 GiB"))?
        .to_le_bytes();

    let mut hasher = crc32fast::Hasher::new();
    for piece in [&length[..], &meta, bytes] {
        hasher.update(piece);
    }

    disk.save(
        name,
        &[
            MAGIC,
            &hasher.finalize().to_le_bytes(),
            &length,
            &meta,
            bytes,
        ],
    )
}

fn read(disk: &dyn SnapshotDisk, name: &str) -> io::Result<(SnapshotMeta, Bytes)> {
    Ok(parse(name, &disk.load(name)?)?)
}

fn parse(name: &str, file: &Bytes) -> Result<(SnapshotMeta, Bytes), Corruption> {
    let header = file
        .first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| Corruption::Truncated(name.to_owned()))?;
    let u32_at = |at: usize| {
        u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
    };
    if header[..8] != MAGIC[..] || u32_at(8) != crc32fast::hash(&file[12..]) {
        return Err(Corruption::Checksum(name.to_owned()));
    }

    let length = usize::try_from(u32_at(12)).unwrap_or(usize::MAX);
    let end = HEADER_BYTES.saturating_add(length);
    let meta = file
        .get(HEADER_BYTES..end)
        .ok_or_else(|| Corruption::Truncated(name.to_owned()))?;
    let meta = decode_meta(meta).map_err(|e| Corruption::Newer(format!("{name}: {e}")))?;
    Ok((meta, file.slice(end..)))
}

fn name_of(meta: &SnapshotMeta) -> String {
    let (index, term, node) = meta.last_log_id.map_or((0, 0, 0), |id| {
        (id.index, id.leader_id.term, id.leader_id.node_id.0)
    });
    format!("{index:020}-{term}-{node}.snap")
}

/// Called with the error when a snapshot cannot be written.
type ErrorCallback = Box<dyn Fn(&io::Error) + Send + Sync>;

/// Stores snapshots in a directory, and runs slow work on tokio's blocking threads.
pub struct SnapshotDir {
    path: PathBuf,
    on_error: ErrorCallback,
    /// The lock is held while the directory is modified.
    is_open: parking_lot::Mutex<bool>,
}

impl SnapshotDir {
    /// Opens or creates the directory. `on_error` is called when a snapshot cannot be written,
    /// because openraft then stops without preserving the cause.
    pub fn open(
        path: &Path,
        on_error: impl Fn(&io::Error) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        files::create_dir(path)?;
        Ok(Self {
            path: path.to_owned(),
            on_error: Box::new(on_error),
            is_open: parking_lot::Mutex::new(true),
        })
    }

    /// Waits for a write in progress, and rejects all later changes. A snapshot that is still being
    /// encoded outlives consensus. It must not be written to a directory that another process may
    /// have opened by then.
    pub fn close(&self) {
        *self.is_open.lock() = false;
    }

    fn reserve(&self) -> Reserve {
        Reserve::of(self.path.parent().unwrap_or(&self.path))
    }

    fn change(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let is_open = self.is_open.lock();
        if *is_open {
            work()
        } else {
            Err(io::Error::other("the snapshot directory is closed"))
        }
    }
}

impl SnapshotDisk for SnapshotDir {
    fn save(&self, name: &str, pieces: &[&[u8]]) -> io::Result<()> {
        self.change(|| {
            // A snapshot from the leader cannot be put off.
            let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
            self.reserve().release_until_free(bytes as u64);

            files::write(&self.path.join(name), pieces).inspect_err(|error| (self.on_error)(error))
        })
    }

    fn load(&self, name: &str) -> io::Result<Bytes> {
        retry(|| std::fs::read(self.path.join(name))).map(Into::into)
    }

    fn evict(&self, name: &str) {
        if let Ok(file) = std::fs::File::open(self.path.join(name)) {
            // If this fails, the cached copy is verified instead.
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    fn make_room(&self) -> bool {
        let files = std::fs::read_dir(&self.path).into_iter().flatten();
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        let expected = 2 * sizes.max().unwrap_or(0) + GROWTH_BYTES;

        self.reserve().make_room_for_snapshot(expected)
    }

    fn keep_only(&self, name: &str) -> io::Result<()> {
        self.change(|| {
            for entry in retry(|| std::fs::read_dir(&self.path))? {
                let entry = entry?;
                if entry.file_name() != name {
                    std::fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        })
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let task = tokio::task::spawn_blocking(work);
        Box::pin(async move { drop(task.await) })
    }
}

#[cfg(test)]
#[path = "snapshots_tests.rs"]
mod tests;
