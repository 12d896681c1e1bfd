//! Determines which chunk each row of a file came from.

use crate::read::{Cursor, HistoryFile};
use labkeeper_history::origins::Origins;
use std::borrow::Cow;
use std::io;
use std::ops::Range;

/// Reads the origins of a file's rows. It is fastest when tags are requested in file order.
pub(crate) enum OriginsReader<'r> {
    /// The origins are stored in an embedded file, which has one footer line for each tag line of
    /// the outer file. The list maps the first row of each outer line to its rows in the embedded
    /// file.
    Embedded(Box<Cursor<'r>>, Vec<(usize, Range<usize>)>),
    /// The origins are derived from the footer and are the same for all tags.
    Derived(Origins),
}

impl<'r> OriginsReader<'r> {
    pub(crate) fn new(file: &'r HistoryFile) -> io::Result<Self> {
        let chunks = &file.footer().chunks;
        Ok(match file.origins()? {
            Some(embedded) => {
                let lines = file
                    .footer()
                    .tags()
                    .zip(embedded.footer().tags())
                    .filter(|(outer, _)| !outer.rows.is_empty());
                Self::Embedded(
                    Box::new(Cursor::new(embedded)),
                    lines
                        .map(|(outer, inner)| (outer.rows.start, inner.rows))
                        .collect(),
                )
            }
            None if chunks.len() == 1 => {
                Self::Derived(Origins::from_row_origins(vec![(0, Some(0))]))
            }
            None => Self::Derived(Origins::infer_from_spans(
                chunks.iter().map(|(_, span)| span),
                file.is_hourly(),
            )),
        })
    }

    /// Returns the origins of the rows of one tag line in the footer.
    pub(crate) fn for_rows(&mut self, rows: &Range<usize>) -> io::Result<Cow<'_, Origins>> {
        match self {
            Self::Embedded(cursor, lines) => {
                let line = lines
                    .binary_search_by_key(&rows.start, |(start, _)| *start)
                    .ok()
                    .filter(|_| !rows.is_empty());
                let inner = line.map_or(0..0, |line| lines[line].1.clone());
                Ok(Cow::Owned(Origins::from_rows(&cursor.rows(
                    inner,
                    i64::MIN,
                    i64::MAX,
                )?)))
            }
            Self::Derived(origins) => Ok(Cow::Borrowed(origins)),
        }
    }
}
