//! Finds out which chunks the rows of a file came from.

use crate::read::{Cursor, Reader};
use labkeeper_history::origins::Origins;
use std::borrow::Cow;
use std::io;
use std::ops::Range;

/// The origins of a file's rows, best asked for in the order of its tags.
pub(crate) enum OriginsOf<'r> {
    /// In the file within it, which has a line for each line of its own footer: where the rows of each begin here, and which they are there.
    Said(Box<Cursor<'r>>, Vec<(usize, Range<usize>)>),
    /// The same for all tags.
    Derived(Origins),
}

impl<'r> OriginsOf<'r> {
    pub(crate) fn new(file: &'r Reader) -> io::Result<Self> {
        let chunks = &file.head().chunks;
        Ok(match file.origins()? {
            Some(within) => {
                let lines = file.head().tags().zip(within.head().tags()).filter(|(here, _)| !here.rows.is_empty());
                Self::Said(Box::new(Cursor::new(within)), lines.map(|(here, there)| (here.rows.start, there.rows)).collect())
            }
            None if chunks.len() == 1 => Self::Derived(Origins::of(vec![(0, Some(0))])),
            None => Self::Derived(Origins::by_time(chunks.iter().map(|(_, span)| span), file.is_of_hours())),
        })
    }

    /// Those of the rows that a line of the footer names.
    pub(crate) fn rows(&mut self, rows: &Range<usize>) -> io::Result<Cow<'_, Origins>> {
        match self {
            Self::Said(cursor, lines) => {
                let line = lines.binary_search_by_key(&rows.start, |(start, _)| *start).ok().filter(|_| !rows.is_empty());
                let there = line.map_or(0..0, |line| lines[line].1.clone());
                Ok(Cow::Owned(Origins::from_rows(&cursor.rows(there, i64::MIN, i64::MAX)?)))
            }
            Self::Derived(origins) => Ok(Cow::Borrowed(origins)),
        }
    }
}
