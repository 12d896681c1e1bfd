//! Disk space that is kept for the log, in the folder `spare`.
//!
//! Space that is given back to the file system is no reserve: the program that has filled the disk
//! takes it, and one that runs as root can take more than the node may use. So the space stays in
//! the node's own files. Each spare file is empty, and has the blocks for one file of the log
//! journal. The journal renames it when it needs a new file.
//!
//! A snapshot needs free space. It is put off while there is none, until few spare files are left.

use crate::store::journal::FILE_BYTES;
use labkeeper_disk::descriptors::retry;
use labkeeper_disk::{Directory, Folder, LogFile};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The space of a spare file. A journal file exceeds its limit by its last round.
const SPARE_BYTES: u64 = FILE_BYTES + FILE_BYTES / 4;
/// The number of spare files. They hold the largest log between two snapshots.
const SPARES_MAX: u64 = 25;
/// The size of the complete reserve.
pub const RESERVE_BYTES: u64 = SPARES_MAX * SPARE_BYTES;
/// With more spare files than this, a snapshot waits for free space. These hold twice the typical
/// log between two attempts.
const SPARES_FOR_SNAPSHOT: usize = 6;
/// The space that is kept beyond the end of sled's file, for votes. It is four of sled's segments.
const MARKS_BYTES: u64 = 2 << 20;
/// The reserve of versions up to 0.5.
const RELEASED_FILE: &str = "reserve";
const BLOCK_BYTES: u64 = 512;

/// The reserve of a data directory.
#[derive(Clone, Debug)]
pub struct Reserve {
    data_dir: PathBuf,
}

impl Reserve {
    pub fn of(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
        }
    }

    /// Returns the free space on the disk.
    pub fn free_bytes(&self) -> io::Result<u64> {
        let disk = statvfs(&self.data_dir)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Returns whether the log can use spare files. At feature level 1, sled holds the entries.
    pub fn is_used_by_log(&self) -> bool {
        self.data_dir.join("entries").exists()
    }

    /// Adds up to `bytes` to the reserve, unless it is complete.
    pub fn grow(&self, bytes: u64) -> io::Result<()> {
        if let Ok(marks) = OpenOptions::new()
            .write(true)
            .open(self.data_dir.join("log/db"))
        {
            allocate(&marks, marks.metadata()?.len() + MARKS_BYTES)?;
        }

        let Some(path) = self.paths().find(|path| allocated(path) < SPARE_BYTES) else {
            return Ok(());
        };
        std::fs::create_dir_all(self.data_dir.join("spare"))?;
        let wanted = SPARE_BYTES.min(allocated(&path).saturating_add(bytes));
        allocate(&open_or_create(&path)?, wanted)
    }

    /// Moves a part of the reserve of an older version into a spare file. Returns whether there was
    /// such a reserve.
    pub fn convert_released_file(&self) -> io::Result<bool> {
        let path = self.data_dir.join(RELEASED_FILE);
        let Ok(length) = path.metadata().map(|file| file.len()) else {
            return Ok(false);
        };

        if length > SPARE_BYTES {
            open_or_create(&path)?.set_len(length - SPARE_BYTES)?;
        } else {
            std::fs::remove_file(&path)?;
        }
        self.grow(length.min(SPARE_BYTES))?;
        Ok(true)
    }

    /// Gives one file back to the file system. Returns whether there was one.
    pub fn release_one(&self) -> io::Result<bool> {
        let files = self.paths().chain([self.data_dir.join(RELEASED_FILE)]);
        let Some(path) = files
            .filter(|path| path.exists())
            .max_by_key(|path| allocated(path))
        else {
            return Ok(false);
        };

        // Some file systems free the blocks of a removed file only later.
        open_or_create(&path)?.set_len(0)?;
        std::fs::remove_file(path)?;
        Ok(true)
    }

    /// Returns whether a snapshot of this size can be written. Gives up the last spare files for
    /// it, because only a snapshot lets the log become shorter.
    pub(crate) fn make_room_for_snapshot(&self, bytes: u64) -> bool {
        if self.complete_files().count() <= SPARES_FOR_SNAPSHOT {
            self.release_until_free(bytes);
        }
        !self.free_bytes().is_ok_and(|free| free < bytes)
    }

    /// Gives up spare files until this much is free. It stops when another program takes the space.
    pub(crate) fn release_until_free(&self, bytes: u64) {
        let mut before = None;
        while let Ok(free) = self.free_bytes()
            && free < bytes
            && before.is_none_or(|before| free > before)
            && self.release_one().is_ok_and(|was_there| was_there)
        {
            before = Some(free);
        }
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        (0..SPARES_MAX).map(|number| self.data_dir.join(format!("spare/{number:02}")))
    }

    fn complete_files(&self) -> impl Iterator<Item = PathBuf> {
        let is_empty = |path: &Path| path.metadata().is_ok_and(|file| file.len() == 0);
        self.paths()
            .filter(move |path| allocated(path) >= SPARE_BYTES && is_empty(path))
    }
}

/// The folder of the log journal, in which each file has all of its blocks from the start.
pub(crate) struct ReservedFolder {
    directory: Directory,
    path: PathBuf,
    reserve: Reserve,
}

impl ReservedFolder {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            directory: Directory::open(path.to_owned())?,
            path: path.to_owned(),
            reserve: Reserve::of(path.parent().unwrap_or(path)),
        })
    }
}

impl Folder for ReservedFolder {
    fn names(&self) -> io::Result<Vec<String>> {
        self.directory.names()
    }

    /// The log works without a reserve, so a failure to use it is no error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        let path = self.path.join(name);
        if !path.try_exists()?
            && let Some(spare) = self.reserve.complete_files().last()
        {
            let _ = std::fs::rename(spare, &path);
        }

        let file = open_or_create(&path)?;
        let _ = allocate(&file, SPARE_BYTES);
        Ok(Arc::new(file))
    }

    fn find(&self, name: &str) -> io::Result<Option<Arc<dyn LogFile>>> {
        self.directory.find(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.directory.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.directory.sync_names()
    }
}

fn open_or_create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    retry(|| options.open(path))
}

/// Gives a file the blocks for its first `bytes`, without changing its length.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    if file.metadata()?.blocks() * BLOCK_BYTES < bytes {
        fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes)?;
    }
    Ok(())
}

fn allocated(path: &Path) -> u64 {
    path.metadata()
        .map_or(0, |file| file.blocks() * BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reserve_with(spares: usize) -> (tempfile::TempDir, Reserve) {
        let dir = tempfile::tempdir().expect("a directory");
        let reserve = Reserve::of(dir.path());
        for _ in 0..spares {
            reserve.grow(SPARE_BYTES).expect("free space");
        }
        (dir, reserve)
    }

    #[test]
    fn new_journal_file_is_an_empty_spare_file_and_an_existing_one_stays() {
        let (dir, reserve) = reserve_with(2);
        let folder = ReservedFolder::open(&dir.path().join("entries")).expect("a folder");

        let file = folder.open("1.log").expect("a file");
        assert_eq!(file.size().expect("a size"), 0);
        file.write(b"round", 0).expect("written");

        let again = folder.open("1.log").expect("a file");
        assert_eq!(again.size().expect("a size"), 5);
        assert_eq!(reserve.complete_files().count(), 1);
    }

    #[test]
    fn snapshot_without_space_takes_only_the_last_spare_files() {
        let (_dir, reserve) = reserve_with(SPARES_FOR_SNAPSHOT + 1);
        assert!(reserve.make_room_for_snapshot(1));
        assert!(!reserve.make_room_for_snapshot(u64::MAX));
        assert_eq!(reserve.complete_files().count(), SPARES_FOR_SNAPSHOT + 1);

        reserve.release_one().expect("released");
        assert!(!reserve.make_room_for_snapshot(u64::MAX));
        assert!(reserve.complete_files().count() < SPARES_FOR_SNAPSHOT);
    }

    #[test]
    fn reserve_of_an_older_version_becomes_spare_files() {
        let (dir, reserve) = reserve_with(0);
        let released = open_or_create(&dir.path().join(RELEASED_FILE)).expect("a file");
        released.set_len(3 * SPARE_BYTES).expect("a length");

        while reserve.convert_released_file().expect("converted") {}
        assert_eq!(reserve.complete_files().count(), 3);
    }
}
