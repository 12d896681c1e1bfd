//! The files of a run, and the decisions that follow from their names: which file has a row, and
//! which files to fetch, merge or remove.
//!
//! ```text
//!   0000042-5f3a9c01-rows-1-0-250-8000-9be1c2d4.parquet     run, nonce, attempt, first row, end, bytes in memory, CRC-32
//!   0000042-5f3a9c01-settings-1-1830-07c1aa3e.json          run, nonce, name, version, bytes, CRC-32
//! ```
//!
//! A file never changes, so the data of a run is the union of the files on all nodes. An attempt
//! has one writer, so two of its files agree on the rows that both have. Where attempts overlap,
//! the highest one counts.

use super::table::ROWS_MAX;
use labkeeper_model::CommandId;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

/// Files are merged up to this size in memory. A page of rows decodes one file, which then takes
/// tens of milliseconds.
pub const MERGED_BYTES_MAX: u64 = 8 << 20;
/// The small files of a run in progress are merged once there are this many. A reader opens each of
/// them.
const MERGE_FILES_MIN: usize = 32;
/// Marks the id of a replay table. No site reaches so many runs.
const REPLAY_TABLE_BIT: u64 = 1 << 63;

/// Identifies a run. The nonce tells it from a run that had the same id before a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunKey {
    pub id: u64,
    pub nonce: u32,
}

impl RunKey {
    /// `request` is the id of the request that started the run.
    pub fn new(id: u64, request: CommandId) -> Self {
        Self {
            id,
            nonce: crc32fast::hash(&request.0),
        }
    }

    /// Returns the key of this run's replay table, which is stored like the rows of another run.
    #[must_use]
    pub const fn replay_table(self) -> Self {
        Self {
            id: self.id | REPLAY_TABLE_BIT,
            ..self
        }
    }

    pub const fn is_replay_table(self) -> bool {
        self.id & REPLAY_TABLE_BIT != 0
    }

    /// Returns the key of the run that these files belong to.
    #[must_use]
    pub const fn of_record(self) -> Self {
        Self {
            id: self.id & !REPLAY_TABLE_BIT,
            ..self
        }
    }
}

/// What a file holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// The rows from `first` up to `end`. A file without rows marks the place at which a new writer
    /// has taken over.
    Rows {
        attempt: u32,
        first: u64,
        end: u64,
    },
    Document {
        name: String,
        version: u32,
    },
}

/// The name of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunFile {
    pub run: RunKey,
    pub content: Content,
    /// The size of the decoded contents.
    pub bytes: u64,
    crc32: u32,
}

impl RunFile {
    /// Returns the name for the bytes `encoded`.
    pub fn new(run: RunKey, content: Content, bytes: usize, encoded: &[u8]) -> Self {
        Self {
            run,
            content,
            bytes: bytes as u64,
            crc32: crc32fast::hash(encoded),
        }
    }

    /// Returns `None` for any name that `to_string` does not produce.
    pub fn parse(text: &str) -> Option<Self> {
        let (stem, extension) = text.split_once('.')?;
        let parts: Vec<&str> = stem.split('-').collect();
        let [id, nonce, content @ .., bytes, crc32] = parts.as_slice() else {
            return None;
        };

        let content = match (extension, content) {
            ("parquet", ["rows", attempt, first, end]) => {
                let first: u64 = first.parse().ok()?;
                let end: u64 = end.parse().ok()?;
                if end.checked_sub(first)? > ROWS_MAX as u64 {
                    return None;
                }
                Content::Rows {
                    attempt: attempt.parse().ok()?,
                    first,
                    end,
                }
            }
            ("json", [name, version]) if is_document_name(name) => Content::Document {
                name: (*name).to_owned(),
                version: version.parse().ok()?,
            },
            _ => return None,
        };

        let run = RunKey {
            id: id.parse().ok()?,
            nonce: u32::from_str_radix(nonce, 16).ok()?,
        };
        let file = Self {
            run,
            content,
            bytes: bytes.parse::<u32>().ok()?.into(),
            crc32: u32::from_str_radix(crc32, 16).ok()?,
        };
        (file.to_string() == text).then_some(file)
    }

    /// Returns whether `encoded` is this file's intact contents.
    pub fn matches(&self, encoded: &[u8]) -> bool {
        crc32fast::hash(encoded) == self.crc32
    }

    /// Returns the attempt of a file of rows.
    pub const fn attempt(&self) -> Option<u32> {
        if let Content::Rows { attempt, .. } = self.content {
            Some(attempt)
        } else {
            None
        }
    }

    /// Returns the numbers of the rows. A document has none.
    pub const fn rows(&self) -> Range<u64> {
        if let Content::Rows { first, end, .. } = self.content {
            first..end
        } else {
            0..0
        }
    }

    /// Returns the name of a document.
    pub fn document(&self) -> Option<&str> {
        if let Content::Document { name, .. } = &self.content {
            Some(name)
        } else {
            None
        }
    }
}

impl fmt::Display for RunFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            run: RunKey { id, nonce },
            bytes,
            crc32,
            ..
        } = self;
        match &self.content {
            Content::Rows {
                attempt,
                first,
                end,
            } => {
                write!(
                    f,
                    "{id:07}-{nonce:08x}-rows-{attempt}-{first}-{end}-{bytes}-{crc32:08x}.parquet"
                )
            }
            Content::Document { name, version } => write!(
                f,
                "{id:07}-{nonce:08x}-{name}-{version}-{bytes}-{crc32:08x}.json"
            ),
        }
    }
}

pub fn is_document_name(name: &str) -> bool {
    (1..=40).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
}

/// The rows that are taken from one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub file: RunFile,
    /// Their numbers in the run.
    pub rows: Range<u64>,
}

impl Piece {
    /// Returns the places of the rows in the file.
    pub fn places(&self) -> Range<usize> {
        let place = |row: u64| usize::try_from(row - self.file.rows().start).unwrap_or(usize::MAX);
        place(self.rows.start)..place(self.rows.end)
    }
}

/// Returns the file of the latest append. Its end is the number of the run's rows, and it has all
/// of the run's columns.
pub fn last_rows(files: &[RunFile]) -> Option<&RunFile> {
    files
        .iter()
        .filter(|file| file.attempt().is_some())
        .max_by_key(|file| (file.attempt(), reach(file)))
}

/// Returns the newest version of a document.
pub fn newest_document<'f>(files: &'f [RunFile], name: &str) -> Option<&'f RunFile> {
    files
        .iter()
        .filter(|file| file.document() == Some(name))
        .max()
}

/// Returns the source of each row that the files have, in the order of the rows.
pub fn pieces(files: &[RunFile]) -> Vec<Piece> {
    let row_count = last_rows(files).map_or(0, |last| last.rows().end);
    let mut gaps = Vec::from_iter(Some(0..row_count));
    let mut pieces = vec![];

    for attempt in attempts(files).into_iter().rev() {
        let available = cover(files, attempt);
        for gap in std::mem::take(&mut gaps) {
            let mut next = gap.start;
            for piece in &available {
                let rows = piece.rows.start.max(next)..piece.rows.end.min(gap.end);
                if !rows.is_empty() {
                    gaps.push(next..rows.start);
                    next = rows.end;
                    pieces.push(Piece {
                        file: piece.file.clone(),
                        rows,
                    });
                }
            }
            gaps.push(next..gap.end);
        }
        gaps.retain(|gap| !gap.is_empty());
    }

    pieces.sort_by_key(|piece| piece.rows.start);
    pieces
}

/// Returns the files that have anything that the others lack.
pub fn essential(files: &[RunFile]) -> BTreeSet<RunFile> {
    let mut kept: BTreeSet<RunFile> = files
        .iter()
        .filter_map(|file| newest_document(files, file.document()?).cloned())
        .collect();

    for attempt in attempts(files) {
        let pieces = cover(files, attempt);
        if pieces.is_empty() {
            kept.extend(
                files
                    .iter()
                    .filter(|file| file.attempt() == Some(attempt))
                    .max()
                    .cloned(),
            );
        }
        kept.extend(pieces.into_iter().map(|piece| piece.file));
    }

    kept
}

/// Returns whether `files` have everything that `wanted` has.
pub fn covers(files: &[RunFile], wanted: &RunFile) -> bool {
    if let Some(name) = wanted.document() {
        return newest_document(files, name).is_some_and(|newest| newest >= wanted);
    }

    let mut ranges: Vec<Range<u64>> = files
        .iter()
        .filter(|file| file.attempt() == wanted.attempt())
        .map(RunFile::rows)
        .collect();
    ranges.sort_by_key(|rows| rows.start);

    let reached = ranges.iter().fold(wanted.rows().start, |next, rows| {
        if rows.start <= next {
            next.max(rows.end)
        } else {
            next
        }
    });
    !ranges.is_empty() && reached >= wanted.rows().end
}

/// Returns the groups of consecutive pieces that should each become one file. A group never spans
/// two attempts, because this node may lack the files of an attempt between them.
pub fn merges(files: &[RunFile], has_ended: bool) -> Vec<Vec<Piece>> {
    let mut groups: Vec<Vec<Piece>> = vec![];
    let mut bytes = 0;
    for piece in attempts(files)
        .into_iter()
        .flat_map(|attempt| cover(files, attempt))
    {
        bytes += piece.file.bytes;
        let fits = |group: &[Piece]| {
            let is_next = group.last().is_some_and(|last| {
                last.file.attempt() == piece.file.attempt() && last.rows.end == piece.rows.start
            });
            is_next
                && bytes <= MERGED_BYTES_MAX
                && piece.rows.end - group[0].rows.start <= ROWS_MAX as u64
        };

        match groups.last_mut() {
            Some(group) if fits(group) => group.push(piece),
            _ => {
                bytes = piece.file.bytes;
                groups.push(vec![piece]);
            }
        }
    }

    if !has_ended {
        // A large file is not written again for a few new rows.
        for group in &mut groups {
            let mut rest: u64 = group.iter().map(|piece| piece.file.bytes).sum();
            let small = group.iter().position(|piece| {
                rest -= piece.file.bytes;
                piece.file.bytes <= rest
            });
            group.drain(..small.unwrap_or(0));
        }
    }

    groups.retain(|group| group.len() >= if has_ended { 2 } else { MERGE_FILES_MIN });
    groups
}

/// Orders the files of an attempt by their end. Of two with the same end, the merged one is higher,
/// because the other is about to be removed.
fn reach(file: &RunFile) -> (u64, Reverse<u64>, u32) {
    (file.rows().end, Reverse(file.rows().start), file.crc32)
}

fn attempts(files: &[RunFile]) -> BTreeSet<u32> {
    files.iter().filter_map(RunFile::attempt).collect()
}

/// Returns all rows of one attempt, from as few files as possible.
fn cover(files: &[RunFile], attempt: u32) -> Vec<Piece> {
    let mut sorted: Vec<&RunFile> = files
        .iter()
        .filter(|file| file.attempt() == Some(attempt) && !file.rows().is_empty())
        .collect();
    sorted.sort();

    let mut pieces = vec![];
    let mut next = 0;
    let mut rest = sorted.as_slice();
    while let Some(first) = rest.first() {
        next = first.rows().start.max(next);
        let (begun, later) = rest.split_at(rest.partition_point(|file| file.rows().start <= next));
        if let Some(longest) = begun
            .iter()
            .max_by_key(|file| reach(file))
            .filter(|file| file.rows().end > next)
        {
            pieces.push(Piece {
                file: (*longest).clone(),
                rows: next..longest.rows().end,
            });
            next = longest.rows().end;
        }
        rest = later;
    }

    pieces
}

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
