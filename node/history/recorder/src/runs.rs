//! Stores the files of runs in the folder `runs` of the history directory. Their names are kept in
//! memory, and are the only index.
//!
//! Every method that touches the disk blocks.

use crate::run::has_free_space;
use bytes::Bytes;
use labkeeper_disk::files;
use labkeeper_history::runs::files::{Content, Piece, RunFile, RunKey, covers, essential, merges};
use labkeeper_history::runs::table::Table;
use labkeeper_parquet::{RunReader, write_run_rows};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The file with the id of the cluster whose records were last compared with the files. A restore
/// changes that id.
const CLUSTER_FILE: &str = "CLUSTER";
/// The folder for the files of runs that a restored site does not know.
const UNLISTED_FOLDER: &str = "unlisted";
/// How long a failed write is reported. The next write, which would show a repair, may be days away.
const FAILURE_REPORTED_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Index {
    /// The files of each run, and the number of its last change.
    runs: BTreeMap<RunKey, (Vec<RunFile>, u64)>,
    changes: BTreeMap<u64, RunKey>,
    last_change: u64,
}

impl Index {
    fn add(&mut self, file: RunFile) {
        self.last_change += 1;
        self.changes.insert(self.last_change, file.run);
        let (files, change) = self.runs.entry(file.run).or_default();
        self.changes.remove(change);
        *change = self.last_change;
        if !files.contains(&file) {
            files.push(file);
        }
    }

    /// Returns whether the file was listed.
    fn remove(&mut self, file: &RunFile) -> bool {
        let Some((files, change)) = self.runs.get_mut(&file.run) else {
            return false;
        };
        let Some(place) = files.iter().position(|other| other == file) else {
            return false;
        };

        files.swap_remove(place);
        if files.is_empty() {
            self.changes.remove(change);
            self.runs.remove(&file.run);
        }
        true
    }
}

/// The files of runs on this node.
pub struct RunStore {
    path: PathBuf,
    index: Mutex<Index>,
    /// Two writers of the same file would share its temporary name. A run's id selects its lock.
    writing: [Mutex<()>; 16],
    losses: AtomicU64,
    last_failure: Mutex<Option<(Instant, String)>>,
}

impl RunStore {
    /// Opens the folder. Changes are numbered from `first_change`, which must exceed the numbers of
    /// an earlier process.
    pub fn open(path: PathBuf, first_change: u64) -> io::Result<Self> {
        files::create_dir(&path)?;

        let mut index = Index {
            last_change: first_change,
            ..Index::default()
        };
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            if let Some(file) = entry.file_name().to_str().and_then(RunFile::parse) {
                index.add(file);
            } else if entry
                .path()
                .extension()
                .is_some_and(|extension| extension == "tmp")
            {
                fs::remove_file(entry.path())?;
            }
        }

        Ok(Self {
            path,
            index: Mutex::new(index),
            writing: Default::default(),
            losses: AtomicU64::new(0),
            last_failure: Mutex::default(),
        })
    }

    pub fn files(&self, run: RunKey) -> Vec<RunFile> {
        self.index
            .lock()
            .runs
            .get(&run)
            .map(|(files, _)| files.clone())
            .unwrap_or_default()
    }

    pub fn runs(&self) -> Vec<RunKey> {
        self.index.lock().runs.keys().copied().collect()
    }

    /// Returns up to `limit` runs that have gained a file after the change `since`, each with the
    /// number of its last change.
    pub fn changed(&self, since: u64, limit: usize) -> Vec<(u64, RunKey)> {
        self.index
            .lock()
            .changes
            .range(since.saturating_add(1)..)
            .take(limit)
            .map(|(change, run)| (*change, *run))
            .collect()
    }

    /// Returns the number of files that were found damaged or missing.
    pub fn losses(&self) -> u64 {
        self.losses.load(Ordering::Relaxed)
    }

    /// Returns the error of a write that has failed recently.
    pub(crate) fn recent_failure(&self) -> Option<String> {
        let (at, error) = self.last_failure.lock().clone()?;
        (at.elapsed() < FAILURE_REPORTED_FOR).then_some(error)
    }

    pub fn has_free_space(&self) -> bool {
        has_free_space(&self.path)
    }

    /// Verifies a file, and stores it durably.
    ///
    /// # Errors
    /// Returns an I/O error. It is `StorageFull` if the remaining space is reserved for the log.
    pub fn put(&self, file: &RunFile, bytes: &[u8]) -> io::Result<()> {
        if !file.matches(bytes) {
            return Err(damaged(file));
        }
        if !self.has_free_space() {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                format!("less than 2 GiB are free under {}", self.path.display()),
            ));
        }

        let _writing =
            self.writing[usize::from(file.run.id.to_le_bytes()[0]) % self.writing.len()].lock();
        let path = self.path_of(file);
        if let Err(error) = files::write(&path, &[bytes]) {
            let _ = fs::remove_file(path.with_extension("tmp"));
            *self.last_failure.lock() = Some((Instant::now(), error.to_string()));
            return Err(error);
        }

        self.index.lock().add(file.clone());
        Ok(())
    }

    /// Encodes and stores rows, whose numbers begin at `first`.
    pub fn put_rows(
        &self,
        run: RunKey,
        attempt: u32,
        first: u64,
        table: &Table,
        position: &str,
    ) -> io::Result<RunFile> {
        let bytes = write_run_rows(table, position)?;
        let file = RunFile::new(
            run,
            Content::Rows {
                attempt,
                first,
                end: first + table.rows() as u64,
            },
            table.bytes(),
            &bytes,
        );

        self.put(&file, &bytes).map(|()| file)
    }

    /// Reads and verifies a file. A damaged file is set aside, so that it is fetched again.
    ///
    /// # Errors
    /// Returns an I/O error, or `InvalidData` if the file is damaged.
    pub fn read(&self, file: &RunFile) -> io::Result<Bytes> {
        let path = self.path_of(file);
        let error = match fs::read(&path) {
            Ok(bytes) if file.matches(&bytes) => return Ok(bytes.into()),
            Ok(_) => damaged(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => error,
            Err(error) => return Err(error),
        };

        if self.index.lock().remove(file) {
            tracing::warn!(%file, %error, "a file of a run is damaged or missing; other nodes may have intact copies");
            self.losses.fetch_add(1, Ordering::Relaxed);
            let _ = fs::rename(&path, path.with_extension("damaged"));
        }
        Err(error)
    }

    /// Reads up to `bytes_max` bytes at `offset`. Also returns the file's size. The first part
    /// verifies the whole file.
    pub fn read_part(
        &self,
        file: &RunFile,
        offset: u64,
        bytes_max: u32,
    ) -> io::Result<(Vec<u8>, u64)> {
        if offset == 0 {
            self.read(file)?;
        }

        let opened = File::open(self.path_of(file))?;
        let size = opened.metadata()?.len();
        let mut part = vec![
            0;
            u32::try_from(size.saturating_sub(offset))
                .unwrap_or(u32::MAX)
                .min(bytes_max) as usize
        ];
        opened.read_exact_at(&mut part, offset)?;
        Ok((part, size))
    }

    /// Removes a run's redundant files, and merges its small ones. The merged files stay until the
    /// next call, because a reader may have just listed them. Returns whether a further call is
    /// needed for that.
    pub fn compact(&self, run: RunKey, has_ended: bool) -> io::Result<bool> {
        let files = self.files(run);
        let kept = essential(&files);

        for file in files.iter().filter(|file| !kept.contains(file)) {
            self.remove(file, None)?;
        }

        let groups = if self.has_free_space() {
            merges(&files, has_ended)
        } else {
            vec![]
        };
        for group in &groups {
            self.merge(group)?;
        }

        Ok(!groups.is_empty())
    }

    fn merge(&self, group: &[Piece]) -> io::Result<()> {
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return Ok(());
        };

        let RunReader {
            header: mut table,
            position,
            ..
        } = RunReader::open(self.read(&last.file)?)?;
        for piece in group {
            let rows = RunReader::open(self.read(&piece.file)?)?.read(&table)?;
            table.extend(&rows, piece.places());
        }

        self.put_rows(
            last.file.run,
            last.file.attempt().unwrap_or_default(),
            first.rows.start,
            &table,
            &position,
        )
        .map(drop)
    }

    /// Deletes the files of the runs whose records were `deleted`, and sets aside those of runs
    /// whose id another run has `taken`. The first call after a restore deletes nothing, because
    /// the backup lacked the records of later runs.
    pub fn apply_retention(
        &self,
        cluster: &str,
        deleted: &[RunKey],
        taken: &[RunKey],
    ) -> io::Result<()> {
        let marker = self.path.join(CLUSTER_FILE);
        let unlisted = self.path.join(UNLISTED_FOLDER);
        let is_same_cluster = fs::read_to_string(&marker).is_ok_and(|found| found == cluster);

        for (runs, keep_in) in [
            (deleted, (!is_same_cluster).then_some(unlisted.as_path())),
            (taken, Some(unlisted.as_path())),
        ] {
            for file in runs.iter().flat_map(|run| self.files(*run)) {
                // Only the run itself could use its replay table.
                self.remove(&file, keep_in.filter(|_| !file.run.is_replay_table()))?;
            }
        }

        if is_same_cluster {
            Ok(())
        } else {
            files::write(&marker, &[cluster.as_bytes()])
        }
    }

    /// Copies the files that `dir` lacks, until `should_pause` returns true. Returns whether all
    /// files have a copy. A copy is removed only when other copies have all of its rows.
    pub(crate) fn copy_files(
        &self,
        dir: &Path,
        should_pause: impl Fn() -> bool,
    ) -> io::Result<bool> {
        // A restore fails the runs in progress, so it needs no replay table.
        let mut runs = self.runs();
        runs.retain(|run| !run.is_replay_table());
        if runs.is_empty() {
            return Ok(true);
        }

        files::create_dir(dir)?;
        let mut all_copies: BTreeMap<RunKey, Vec<RunFile>> = BTreeMap::new();
        for entry in fs::read_dir(dir)? {
            if let Some(copy) = entry?.file_name().to_str().and_then(RunFile::parse) {
                all_copies.entry(copy.run).or_default().push(copy);
            }
        }

        for run in runs {
            let mut copies = all_copies.remove(&run).unwrap_or_default();
            for file in essential(&self.files(run)) {
                if copies.contains(&file) {
                    continue;
                }
                let with_file = [copies.as_slice(), std::slice::from_ref(&file)].concat();
                // A merged file replaces the copies of its parts.
                if covers(&copies, &file) && !essential(&with_file).contains(&file) {
                    continue;
                }
                if should_pause() {
                    return Ok(false);
                }

                let bytes = match self.read(&file) {
                    // The file has just been merged or deleted.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    result => result?,
                };
                let check = |written: &[u8]| {
                    if file.matches(written) {
                        Ok(())
                    } else {
                        Err(damaged(&file))
                    }
                };
                files::write_checked(&dir.join(file.to_string()), bytes, check)?;
                copies = with_file;
            }

            let kept = essential(&copies);
            copies
                .iter()
                .filter(|copy| !kept.contains(copy))
                .try_for_each(|copy| fs::remove_file(dir.join(copy.to_string())))?;
        }

        Ok(true)
    }

    fn remove(&self, file: &RunFile, keep_in: Option<&Path>) -> io::Result<()> {
        self.index.lock().remove(file);
        let result = match keep_in {
            Some(folder) => fs::create_dir_all(folder)
                .and_then(|()| fs::rename(self.path_of(file), folder.join(file.to_string()))),
            None => fs::remove_file(self.path_of(file)),
        };

        result.or_else(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                Ok(())
            } else {
                Err(error)
            }
        })
    }

    fn path_of(&self, file: &RunFile) -> PathBuf {
        self.path.join(file.to_string())
    }
}

fn damaged(file: &RunFile) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("{file} does not match its checksum"),
    )
}

#[cfg(test)]
#[path = "runs_tests.rs"]
mod tests;
