//! The file system operations that a journal needs. They are traits, so that a simulated file
//! system can lose power at each operation.

use crate::descriptors::retry;
use crate::files;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

/// A directory that belongs to one journal.
pub trait Folder: Send + Sync + 'static {
    /// Returns the names of the files in the directory.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Opens a file, and creates an empty one if it does not exist.
    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>>;

    /// Opens a file for reading. Returns `None` if it does not exist.
    fn find(&self, name: &str) -> io::Result<Option<Arc<dyn LogFile>>>;

    /// Renames a file, replacing any file with the new name. A power cut can undo this until
    /// [`Folder::sync_names`] is called.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles can still read it. A power cut can undo this until
    /// [`Folder::sync_names`] is called.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the current directory entries durable.
    fn sync_names(&self) -> io::Result<()>;
}

/// A file in a [`Folder`].
pub trait LogFile: Send + Sync {
    /// Returns the length of the file in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes from offset `at`.
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()>;

    /// Writes `bytes` at offset `at`. A gap after the previous end of the file reads as zeros.
    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()>;

    /// Makes all previous writes durable.
    fn sync(&self) -> io::Result<()>;
}

/// A [`Folder`] on the real file system.
#[derive(Clone, Debug)]
pub struct Directory(PathBuf);

impl Directory {
    /// Opens the directory, and creates it if it does not exist.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        files::create_dir(&path)?;
        Ok(Self(path))
    }
}

impl Folder for Directory {
    fn names(&self) -> io::Result<Vec<String>> {
        retry(|| std::fs::read_dir(&self.0))?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        let file = retry(|| {
            OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(self.0.join(name))
        })?;
        Ok(Arc::new(file))
    }

    fn find(&self, name: &str) -> io::Result<Option<Arc<dyn LogFile>>> {
        match retry(|| File::open(self.0.join(name))) {
            Ok(file) => Ok(Some(Arc::new(file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.0.join(from), self.0.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.0.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        files::sync_dir(&self.0)
    }
}

impl LogFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.read_exact_at(buffer, at)
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
