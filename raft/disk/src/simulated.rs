//! An in-memory disk that can lose power at any single step: each write, each sync, and each change
//! of a directory entry. Unsynced data then survives completely, not at all, or in some sectors.
//! Used to test code that writes through [`Folder`].

use crate::folder::{Folder, LogFile};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

const SECTOR: usize = 512;

/// A file's contents as the process sees them, and as they are on disk.
#[derive(Clone, Debug, Default)]
struct FileContents {
    cached: Vec<u8>,
    synced: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
struct DiskState {
    files: Vec<FileContents>,
    cached: BTreeMap<String, usize>,
    synced: BTreeMap<String, usize>,
    steps: usize,
    /// The number of steps after which the power fails.
    power_cut_after: Option<usize>,
    is_full: bool,
    /// The file that cannot be opened for reading.
    denied: Option<String>,
}

impl DiskState {
    /// Counts a step. Fails once the power has been cut.
    fn step(&mut self) -> io::Result<()> {
        self.steps += 1;
        if self.power_cut_after.is_some_and(|cut| self.steps > cut) {
            Err(io::Error::other("no power"))
        } else {
            Ok(())
        }
    }
}

/// What happens to unsynced data and directory entries in a power cut.
#[derive(Clone, Copy, Debug)]
pub enum CrashMode {
    /// All are lost.
    Lost,
    /// All survive.
    Kept,
    /// A random subset survives, chosen by this seed.
    Mixed(u64),
}

/// A simulated disk. Clones share the same disk.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk(Arc<Mutex<DiskState>>);

impl SimulatedDisk {
    /// Creates an empty disk that loses power after this many steps.
    pub fn cut_at(step: usize) -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            power_cut_after: Some(step),
            ..DiskState::default()
        })))
    }

    /// Returns the number of steps so far.
    pub fn steps(&self) -> usize {
        self.0.lock().steps
    }

    /// Returns the number of files that were ever created.
    pub fn files(&self) -> usize {
        self.0.lock().files.len()
    }

    /// Sets whether every write fails because the disk is full. The data of a failed write may
    /// reach the file anyway.
    pub fn set_full(&self, is_full: bool) {
        self.0.lock().is_full = is_full;
    }

    /// Makes [`Folder::find`] fail for one file, or for none.
    pub fn deny(&self, name: Option<String>) {
        self.0.lock().denied = name;
    }

    /// Returns the disk as it is after a power cut and a restart.
    pub fn after_crash(&self, mode: CrashMode) -> Self {
        let state = self.0.lock();
        // xorshift64, so that every run selects the same sectors.
        let mut rng = if let CrashMode::Mixed(seed) = mode {
            seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1
        } else {
            1
        };

        let mut survives = || match mode {
            CrashMode::Lost => false,
            CrashMode::Kept => true,
            CrashMode::Mixed(_) => {
                rng ^= rng << 13;
                rng ^= rng >> 7;
                rng ^= rng << 17;
                rng >> 63 == 0
            }
        };

        let mut files = Vec::with_capacity(state.files.len());
        for file in &state.files {
            let mut bytes = file.synced.clone();
            // A file's new length reaches the disk independently of its data.
            if survives() {
                bytes.resize(bytes.len().max(file.cached.len()), 0);
            }

            for (old, new) in bytes.chunks_mut(SECTOR).zip(file.cached.chunks(SECTOR)) {
                if survives() {
                    let length = old.len().min(new.len());
                    old[..length].copy_from_slice(&new[..length]);
                }
            }

            files.push(FileContents {
                cached: bytes.clone(),
                synced: bytes,
            });
        }

        let mut names = BTreeMap::new();
        for name in state
            .cached
            .keys()
            .chain(state.synced.keys())
            .collect::<BTreeSet<_>>()
        {
            let directory = if survives() {
                &state.cached
            } else {
                &state.synced
            };
            names.extend(directory.get(name).map(|file| (name.clone(), *file)));
        }

        Self(Arc::new(Mutex::new(DiskState {
            files,
            cached: names.clone(),
            synced: names,
            ..DiskState::default()
        })))
    }
}

impl Folder for SimulatedDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().cached.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        let mut state = self.0.lock();
        let number = match state.cached.get(name) {
            Some(number) => *number,
            None => {
                state.step()?;
                state.files.push(FileContents::default());
                let number = state.files.len() - 1;
                state.cached.insert(name.to_owned(), number);
                number
            }
        };

        Ok(Arc::new(SimulatedFile(self.clone(), number)))
    }

    fn find(&self, name: &str) -> io::Result<Option<Arc<dyn LogFile>>> {
        let state = self.0.lock();
        if state.denied.as_deref() == Some(name) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let number = state.cached.get(name).copied();
        Ok(number.map(|number| Arc::new(SimulatedFile(self.clone(), number)) as Arc<dyn LogFile>))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        state.step()?;
        let number = state.cached.remove(from).ok_or(io::ErrorKind::NotFound)?;
        state.cached.insert(to.to_owned(), number);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        state.step()?;
        state
            .cached
            .remove(name)
            .map(drop)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        let mut state = self.0.lock();
        state.step()?;
        state.synced = state.cached.clone();
        Ok(())
    }
}

struct SimulatedFile(SimulatedDisk, usize);

impl LogFile for SimulatedFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.0.lock().files[self.1].cached.len() as u64)
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        let state = self.0.0.lock();
        let bytes = usize::try_from(at)
            .ok()
            .and_then(|at| state.files[self.1].cached.get(at..)?.get(..buffer.len()));

        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut state = self.0.0.lock();
        // The power may fail in the middle of the write, so some of the data may reach the disk.
        let result = state.step();
        let result = if state.is_full {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            result
        };

        let at = usize::try_from(at).map_err(io::Error::other)?;
        let cached = &mut state.files[self.1].cached;
        cached.resize(cached.len().max(at + bytes.len()), 0);
        cached[at..at + bytes.len()].copy_from_slice(bytes);
        result
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.0.lock();
        state.step()?;

        let file = &mut state.files[self.1];
        file.synced.clone_from(&file.cached);
        Ok(())
    }
}
