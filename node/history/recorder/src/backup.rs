//! Copies the finished history files and the files of runs into a backup directory.
//!
//! A copy is named after the chunks in it, because the number of a source file is reused after the
//! history directory was lost. A copy is removed only when a verified newer copy contains all of
//! its chunks, as happens when the files of a day are merged.

use crate::file_store::FileStore;
use crate::recorder::Recorder;
use labkeeper_disk::files;
use labkeeper_history::exchange::ChunkEnds;
use labkeeper_history::files::{FileName, Tier};
use labkeeper_parquet::HistoryFile;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

impl Recorder {
    /// Copies the files that `dir` lacks, until `should_pause` returns true. Returns whether all
    /// files have a copy. Blocks.
    pub fn copy_files(&self, dir: &Path, should_pause: impl Fn() -> bool) -> io::Result<bool> {
        for (tier, folder) in [(Tier::Samples, "samples"), (Tier::Hours, "hours")] {
            let Some(store) = self.store(tier) else {
                return Ok(false);
            };

            let dir = dir.join(folder);
            if !dir.is_dir() {
                files::create_dir(&dir)?;
            }

            let mut copies: BTreeSet<FileName> = BTreeSet::new();
            for entry in fs::read_dir(&dir)? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    copies.extend(entry.file_name().to_str().and_then(FileName::parse));
                }
            }

            for file in self.stored_files(tier, i64::MIN..i64::MAX)? {
                if copies.contains(&copy_name(&file.name, &file.chunks)) {
                    continue;
                }
                if should_pause() {
                    return Ok(false);
                }
                copy(&store, &file.name, &dir, &mut copies).map_err(|error| {
                    io::Error::new(error.kind(), format!("{}: {error}", file.name))
                })?;
            }
        }

        self.runs().map_or(Ok(true), |runs| {
            runs.copy_files(&dir.join("runs"), should_pause)
        })
    }
}

fn copy(
    store: &FileStore,
    name: &FileName,
    dir: &Path,
    copies: &mut BTreeSet<FileName>,
) -> io::Result<()> {
    // A file that has just been merged into another one is copied as part of that file in the next
    // round.
    let Some(bytes) = store.read_range(name, 0, usize::MAX)? else {
        return Ok(());
    };
    let checked = HistoryFile::from_bytes(bytes.clone())
        .and_then(|file| file.verify().map(|()| chunks_of(&file)));
    let chunks = checked.inspect_err(|error| store.quarantine(name, error))?;

    let new = copy_name(name, &chunks);
    let is_same = |written: &[u8]| {
        if *written == *bytes {
            Ok(())
        } else {
            Err(io::Error::other("the copy differs when it is read back"))
        }
    };
    files::write_checked(&dir.join(new.to_string()), &bytes, is_same)?;

    if chunks.len() > 1 {
        let same_day = FileName {
            number: 0,
            ..name.clone()
        }..=FileName {
            number: u64::MAX,
            ..name.clone()
        };
        let replaced: Vec<FileName> = copies
            .range(same_day)
            .filter(|old| **old != new && is_contained(dir, old, &chunks))
            .cloned()
            .collect();
        for old in replaced {
            fs::remove_file(dir.join(old.to_string()))?;
            copies.remove(&old);
        }
    }

    copies.insert(new);
    Ok(())
}

/// Returns whether all chunks of a copy are among `chunks`. Returns false if the copy cannot be
/// read.
fn is_contained(dir: &Path, copy: &FileName, chunks: &ChunkEnds) -> bool {
    let file =
        File::open(dir.join(copy.to_string())).and_then(|file| HistoryFile::open(Arc::new(file)));
    file.is_ok_and(|file| {
        chunks_of(&file)
            .iter()
            .all(|(key, next)| chunks.get(key).is_some_and(|end| end >= next))
    })
}

fn chunks_of(file: &HistoryFile) -> ChunkEnds {
    file.footer()
        .chunks
        .iter()
        .map(|(_, span)| (span.key(), span.next))
        .collect()
}

/// Returns the name of a copy. Its number is 48 bits of an FNV-1a hash, which leaves room for the
/// higher numbers that a node gives its new files after a restore.
fn copy_name(source: &FileName, chunks: &ChunkEnds) -> FileName {
    let bytes = chunks
        .iter()
        .flat_map(|((epoch, first), next)| [epoch.0, *first, *next])
        .flat_map(u64::to_le_bytes);
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });

    FileName {
        number: hash >> 16,
        ..source.clone()
    }
}

#[cfg(test)]
#[path = "backup_tests.rs"]
mod tests;
