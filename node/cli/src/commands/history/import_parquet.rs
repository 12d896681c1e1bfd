//! Finds and reads the Parquet files of an import: exports, backup copies, or the files of a node.

use crate::error::CliError;
use labkeeper_history::restore::FileContents;
use labkeeper_history::span::{ChunkSpan, select_copies};
use labkeeper_model::ErrorCode;
use labkeeper_parquet::HistoryFile;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A Parquet file, with a flag for each chunk that is to be imported from it.
pub(super) struct Source {
    pub(super) path: PathBuf,
    selected: Vec<bool>,
    /// The chunks in all files of its segment that take back imports.
    removals: Arc<[ChunkSpan]>,
}

/// Whether a file can hold hourly rollups, its path, and its chunks.
type Candidate = (bool, PathBuf, Vec<ChunkSpan>);

/// Checks whether a path is a directory or starts like a Parquet file. A pipe is not read here,
/// because that would consume its first bytes.
pub(super) fn is_parquet(path: &Path) -> bool {
    let mut magic = [0; 4];
    path.is_dir()
        || (path.is_file()
            && File::open(path)
                .and_then(|mut file| file.read_exact(&mut magic))
                .is_ok()
            && magic == *b"PAR1")
}

/// Finds the files under `paths`. Returns them oldest first, so that a correction is imported after
/// the samples that it corrects.
///
/// # Errors
/// Fails if a directory has no Parquet files, or if a file is damaged or was not written by
/// Labkeeper.
pub(super) fn find(paths: &[PathBuf]) -> Result<Vec<Source>, CliError> {
    let mut segments: BTreeMap<String, Vec<Candidate>> = BTreeMap::new();
    for path in paths {
        for path in files_in(path).map_err(|error| unreadable(path, &error))? {
            let file = open(&path)
                .and_then(|file| file.verify().map(|()| file))
                .map_err(|error| unreadable(&path, &error))?;
            let spans = file
                .footer()
                .chunks
                .iter()
                .map(|(_, span)| span.clone())
                .collect();
            segments
                .entry(file.segment().unwrap_or_default().to_owned())
                .or_default()
                .push((file.is_hourly(), path, spans));
        }
    }

    let mut sources = vec![];
    for mut files in segments.into_values() {
        // A chunk that is in several files is read only once. A file with its raw samples is
        // preferred to a file with hourly rollups.
        files.sort_by_key(|(has_rollups, _, spans)| (*has_rollups, std::cmp::Reverse(spans.len())));
        let chosen_copies = select_copies(
            &files
                .iter()
                .map(|(.., spans)| spans.iter().collect())
                .collect::<Vec<_>>(),
        );

        let all_spans = files.iter().flat_map(|(.., spans)| spans);
        let removals: Arc<[ChunkSpan]> = all_spans
            .filter(|span| !span.removals.is_empty())
            .cloned()
            .collect();

        for ((_, path, spans), chosen_copies) in files.into_iter().zip(chosen_copies) {
            // An export has one chunk without records. Its key is the same in every export.
            let selected: Vec<bool> = spans
                .iter()
                .zip(chosen_copies)
                .map(|(span, is_selected)| is_selected || span.next == 0)
                .collect();
            let first = spans
                .iter()
                .zip(&selected)
                .find(|(_, is_selected)| **is_selected)
                .map(|(span, _)| (span.epoch, span.from_ms));
            let source = Source {
                path,
                selected,
                removals: removals.clone(),
            };
            sources.extend(first.map(|first| (first, source)));
        }
    }

    sources.sort_by_key(|(first, _)| *first);
    Ok(sources.into_iter().map(|(_, source)| source).collect())
}

impl Source {
    /// Reads the rows and gaps of the selected chunks.
    pub(super) fn read(&self) -> Result<FileContents, CliError> {
        open(&self.path)
            .and_then(|file| file.contents(&self.selected, &self.removals))
            .map_err(|error| unreadable(&self.path, &error))
    }
}

/// Returns the file itself or, for a directory, the Parquet files in it and in its `samples` and
/// `hours` subdirectories.
fn files_in(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let mut files = vec![];
    for dir in [path.to_owned(), path.join("samples"), path.join("hours")]
        .iter()
        .filter(|dir| dir.is_dir())
    {
        for entry in fs::read_dir(dir)? {
            files.push(entry?.path());
        }
    }

    files.retain(|file| {
        file.extension()
            .is_some_and(|extension| extension == "parquet")
    });
    files.sort();
    if files.is_empty() {
        Err(io::Error::other("the directory has no .parquet files"))
    } else {
        Ok(files)
    }
}

fn open(path: &Path) -> io::Result<HistoryFile> {
    HistoryFile::open(Arc::new(File::open(path)?))
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    let remedy = "specify intact Parquet files that Labkeeper wrote, or only CSV files; convert Parquet files of other programs to CSV";
    CliError::usage(
        ErrorCode::SheetInvalid,
        format!("{}: {error}", path.display()),
        remedy,
    )
}
