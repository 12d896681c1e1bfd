//! Reads a file tag by tag. If tags are requested in name order, no page is decompressed twice.

use crate::origins::OriginsReader;
use crate::read::{Cursor, HistoryFile};
use labkeeper_history::files::DAY_MS;
use labkeeper_history::footer::{FooterTable, TagRows};
use labkeeper_history::query::{ChunkInfo, TagPart, TagPiece};
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::trend::HOUR_MS;
use std::borrow::Cow;
use std::io;
use std::iter::Peekable;

/// Reads tags from the selected chunks of one file.
pub struct TagScanner<'r> {
    reader: &'r HistoryFile,
    cursor: Cursor<'r>,
    /// The selected chunks, each with its table index.
    chunks: Vec<(usize, &'r ChunkSpan)>,
    /// For each chunk of the file, whether it is selected.
    selected: Vec<bool>,
    /// Opened on first use, when the rows of unselected chunks must be filtered out.
    origins: Option<OriginsReader<'r>>,
    tags: Peekable<Tags<'r>>,
    /// The tag that was requested last.
    last_tag: String,
    /// A scanner of the embedded rollups, if the caller accepts rollups.
    rollups: Option<Box<Self>>,
}

type Tags<'r> = Box<dyn Iterator<Item = TagRows<'r>> + 'r>;

impl HistoryFile {
    /// Returns a scanner of the selected chunks. With `allow_rollups`, it returns rollups instead
    /// of samples where the file has them.
    pub fn scanner(&self, selected: &[bool], allow_rollups: bool) -> TagScanner<'_> {
        // If the rollups are corrupt, the samples are read instead; `verify` reports the
        // corruption. A rollup may cover several chunks, so rollups are used only if all chunks are
        // selected.
        let rollups = if allow_rollups && !selected.contains(&false) {
            self.rollups().ok().flatten()
        } else {
            None
        };

        let chunks = self
            .footer()
            .chunks
            .iter()
            .zip(selected)
            .filter(|(_, is_selected)| **is_selected)
            .map(|((table, span), _)| (*table, span));
        let rollups = rollups.map(|rollups| Box::new(rollups.scanner(selected, false)));
        let chunks = chunks.collect();
        let selected = selected.to_vec();

        TagScanner {
            reader: self,
            cursor: Cursor::new(self),
            chunks,
            selected,
            origins: None,
            tags: tags(self),
            last_tag: String::new(),
            rollups,
        }
    }
}

fn tags(reader: &HistoryFile) -> Peekable<Tags<'_>> {
    let tags: Tags<'_> = Box::new(reader.footer().tags());
    tags.peekable()
}

impl<'r> TagScanner<'r> {
    /// Returns all chunks of the file, also those that are not selected.
    pub fn file_chunks(&self) -> &'r [(usize, ChunkSpan)] {
        &self.reader.footer().chunks
    }

    /// Returns the rows of "device/tag" for `from <= time < to`, and the row before that range.
    pub fn read_tag(&mut self, tag: &str, from_ms: i64, to_ms: i64) -> io::Result<TagPart<'r>> {
        let lines = self.find(tag);
        let footer = self.reader.footer();
        if let Some(rollups) = &mut self.rollups {
            let part = rollups.read_tag(tag, from_ms, to_ms)?;
            if !lines.is_empty() && part.pieces.len() == lines.len() {
                return Ok(TagPart {
                    is_hourly: false,
                    ..part
                });
            }
        }

        let mut is_recorded = vec![false; footer.tables.len()];
        for table in lines.iter().flat_map(TagRows::tables) {
            if let Some(is_recorded) = is_recorded.get_mut(table) {
                *is_recorded = true;
            }
        }

        let tag = lines.first().map_or("", |line| line.tag);
        let chunk_info = |(table, span): &(usize, &'r ChunkSpan)| {
            let FooterTable { node, cause } = &footer.tables[*table];
            ChunkInfo {
                span,
                from_ms: span.from_ms,
                to_ms: span.to_ms,
                node,
                cause,
                is_recorded: is_recorded[*table],
                tag,
            }
        };
        let chunks = self
            .chunks_around(from_ms, to_ms)
            .iter()
            .map(chunk_info)
            .collect();

        let is_partial = self.chunks.len() < self.selected.len();
        let since_ms = if is_partial && self.reader.is_hourly() {
            // The last rollups before the range may be of days that are read as samples. The value
            // at their start is in the last rollup of a selected chunk.
            let ends_ms = self.chunks.iter().map(|(_, span)| span.to_ms);
            let last_ms = ends_ms.filter(|end_ms| *end_ms < from_ms).max();
            last_ms.map_or(from_ms, |last_ms| last_ms - HOUR_MS)
        } else {
            from_ms
        };

        let mut pieces = vec![];
        for TagRows {
            unit, kind, rows, ..
        } in lines
        {
            let mut samples = self.cursor.rows(rows.clone(), since_ms, to_ms)?;
            if is_partial {
                let origins = self
                    .origins
                    .take()
                    .map_or_else(|| OriginsReader::new(self.reader), Ok)?;
                samples = self
                    .origins
                    .insert(origins)
                    .for_rows(&rows)?
                    .select(&samples, &self.selected);
            }
            pieces.push(TagPiece {
                unit,
                kind: kind.into(),
                rows: Cow::Owned(samples),
            });
        }

        Ok(TagPart {
            chunks,
            pieces,
            is_hourly: self.reader.is_hourly(),
            removed: vec![],
        })
    }

    /// Returns the selected chunks that a period needs. A file of recorded rollups has thousands.
    /// The day before the period is included for the value at its start, and one more chunk on each
    /// side for the reasons of gaps.
    fn chunks_around(&self, from_ms: i64, to_ms: i64) -> &[(usize, &'r ChunkSpan)] {
        let is_imported = self
            .chunks
            .first()
            .is_some_and(|(_, span)| span.is_imported());
        if is_imported || !self.reader.is_hourly() {
            return &self.chunks;
        }

        let since_ms = from_ms.saturating_sub(DAY_MS);
        let spans = || self.chunks.iter().map(|(_, span)| span);
        let earlier = spans().take_while(|span| span.to_ms < since_ms).count();
        let later = spans()
            .rev()
            .take_while(|span| span.from_ms > to_ms)
            .count();

        let first = earlier.saturating_sub(1);
        let end = self.chunks.len() - later.saturating_sub(1);
        &self.chunks[first..end.max(first)]
    }

    /// Returns the footer lines of `tag`. Tags are sorted by name, so the search restarts from the
    /// beginning unless `tag` follows the last one requested.
    fn find(&mut self, tag: &str) -> Vec<TagRows<'r>> {
        if tag <= self.last_tag.as_str() {
            self.tags = tags(self.reader);
        }
        tag.clone_into(&mut self.last_tag);
        while self.tags.next_if(|next| next.tag < tag).is_some() {}
        std::iter::from_fn(|| self.tags.next_if(|next| next.tag == tag)).collect()
    }
}
