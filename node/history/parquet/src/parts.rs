//! What a file has of one tag after the other. Whoever asks in the order of names has nothing unpacked twice.

use crate::origins::OriginsOf;
use crate::read::{Cursor, Reader};
use labkeeper_history::answer::{Part, Piece, Told};
use labkeeper_history::block::{Table, TagRows};
use labkeeper_history::span::Span;
use std::borrow::Cow;
use std::io;
use std::iter::Peekable;

/// A file that is asked about tags.
pub struct Parts<'r> {
    reader: &'r Reader,
    cursor: Cursor<'r>,
    /// The chunks that count, with the numbers of their tables.
    chunks: Vec<(usize, &'r Span)>,
    /// Whether each chunk does.
    counted: Vec<bool>,
    /// Opened once rows of the others are to be left out.
    origins: Option<OriginsOf<'r>>,
    tags: Peekable<Tags<'r>>,
    /// The tag that was asked about last.
    asked: String,
    /// The same of the sums of its samples, if these are enough.
    sums: Option<Box<Self>>,
}

type Tags<'r> = Box<dyn Iterator<Item = TagRows<'r>> + 'r>;

impl Reader {
    /// Opens it for questions, but for the chunks that do not count. If sums are enough, they are told instead of samples where they are there.
    #[must_use]
    pub fn parts(&self, counted: &[bool], are_sums_enough: bool) -> Parts<'_> {
        // Those that are damaged are found when the file is checked: the samples say the same. A sum may be of several chunks.
        let sums = if are_sums_enough && !counted.contains(&false) { self.sums().ok().flatten() } else { None };
        let chunks = self.head().chunks.iter().zip(counted).filter(|(_, counts)| **counts).map(|((table, span), _)| (*table, span));
        let sums = sums.map(|sums| Box::new(sums.parts(counted, false)));
        let (chunks, counted) = (chunks.collect(), counted.to_vec());
        Parts { reader: self, cursor: Cursor::new(self), chunks, counted, origins: None, tags: tags(self), asked: String::new(), sums }
    }
}

fn tags(reader: &Reader) -> Peekable<Tags<'_>> {
    let tags: Tags<'_> = Box::new(reader.head().tags());
    tags.peekable()
}

impl<'r> Parts<'r> {
    /// What it has of "device/tag" in `from <= time < to`, with the value before that.
    ///
    /// # Errors
    /// As [`Reader::rows`].
    pub fn of(&mut self, tag: &str, from_ms: i64, to_ms: i64) -> io::Result<Part<'r>> {
        let (found, head) = (self.find(tag), self.reader.head());
        if let Some(sums) = &mut self.sums {
            let part = sums.of(tag, from_ms, to_ms)?;
            if !found.is_empty() && part.pieces.len() == found.len() {
                return Ok(part);
            }
        }
        let mut is_recorded = vec![false; head.tables.len()];
        for table in found.iter().flat_map(TagRows::tables) {
            if let Some(is_recorded) = is_recorded.get_mut(table) {
                *is_recorded = true;
            }
        }
        let told = |(table, span): &(usize, &'r Span)| {
            let Table { node, why } = &head.tables[*table];
            Told { span, node, why, is_recorded: is_recorded[*table] }
        };
        let told = self.chunks.iter().map(told).collect();
        let mut pieces = vec![];
        for TagRows { unit, kind, rows, .. } in found {
            let mut samples = self.cursor.rows(rows.clone(), from_ms, to_ms)?;
            if self.chunks.len() < self.counted.len() {
                let origins = self.origins.take().map_or_else(|| OriginsOf::new(self.reader), Ok)?;
                samples = self.origins.insert(origins).rows(&rows)?.select(&samples, &self.counted);
            }
            pieces.push(Piece { unit, kind: kind.into(), rows: Cow::Owned(samples) });
        }
        Ok(Part { told, pieces })
    }

    /// Tags are in the order of their names; one that comes before those that were asked about is looked for from the beginning.
    fn find(&mut self, tag: &str) -> Vec<TagRows<'r>> {
        if tag <= self.asked.as_str() {
            self.tags = tags(self.reader);
        }
        tag.clone_into(&mut self.asked);
        while self.tags.next_if(|next| next.tag < tag).is_some() {}
        std::iter::from_fn(|| self.tags.next_if(|next| next.tag == tag)).collect()
    }
}
