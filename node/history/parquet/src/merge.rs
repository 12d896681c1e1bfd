//! Makes one file of several.

use crate::invalid;
use crate::origins::OriginsOf;
use crate::read::{Cursor, Reader};
use crate::sums::{are_many, summed_up};
use crate::write::Writer;
use labkeeper_history::answer::Piece;
use labkeeper_history::block::{BlockHead, Table, TagRows};
use labkeeper_history::origins::{Origin, Origins};
use labkeeper_history::rows::Rows;
use labkeeper_history::span::{Span, layers};
use labkeeper_history::trend::PART_MS;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

/// One file of several of a segment. What is in more than one of them is in it once: of equal copies, that in the first file counts.
///
/// # Errors
/// The operating system's; "invalid data" for a file that is damaged.
pub fn merge<'f>(segment: &str, files: impl IntoIterator<Item = &'f Reader>) -> io::Result<Vec<u8>> {
    let files: Vec<&Reader> = files.into_iter().collect();
    let spans: Vec<Vec<&Span>> = files.iter().map(|file| file.head().chunks.iter().map(|(_, span)| span).collect()).collect();
    let layers = files.iter().zip(layers(&spans)).flat_map(|(file, layers)| layers.into_iter().map(|counted| Source::new(file, &counted)));
    let mut sources = layers.collect::<io::Result<Vec<Source<'_>>>>()?;
    sources.sort_by_key(|source| source.chunks.first().map(|(_, span)| span.key()));
    let mut head = BlockHead::default();
    let mut names = vec![];
    for source in &mut sources {
        source.take_tables(&mut head, &mut names);
    }
    head.chunks.sort_by_key(|(_, span)| span.key());
    for source in &mut sources {
        // Where two owners told of the same time, the later one counts from its first record on.
        let last = source.chunks.last().map_or(0, |(_, span)| span.epoch);
        let successor = head.chunks.iter().find(|(_, span)| span.epoch > last && !span.is_imported());
        source.until_ms = successor.map_or(i64::MAX, |(_, span)| span.from_ms);
        let place = |chunks: &[(usize, Span)], span: &Span| chunks.binary_search_by_key(&span.key(), |(_, span)| span.key()).ok();
        source.places =
            source.file.head().chunks.iter().map(|(_, span)| place(&source.chunks, span).and(place(&head.chunks, span))).collect();
    }
    let mut tags: BTreeMap<&str, Vec<(usize, TagRows<'_>)>> = BTreeMap::new();
    for (number, source) in sources.iter().enumerate() {
        source.file.head().tags().for_each(|rows| tags.entry(rows.tag).or_default().push((number, rows)));
    }
    let mut made = Made::new(segment, files.iter().any(|file| file.is_of_hours()))?;
    for (tag, parts) in tags {
        let mut open: Option<Run> = None;
        for (source, part) in parts {
            let source = &mut sources[source];
            let mut run = match open.take() {
                Some(run) if run.is_declared_like(&part) => run,
                other => {
                    made.add(tag, other, &head)?;
                    let (unit, kind) = (part.unit.clone().into_owned(), part.kind.to_owned());
                    Run { unit, kind, every_ms: part.every_ms, tables: vec![], rows: Rows::default(), origins: vec![] }
                }
            };
            source.add(&part, &mut run)?;
            open = Some(run);
        }
        made.add(tag, open, &head)?;
    }
    made.finish(head)
}

/// The file in the making, with the origins and the sums of its samples.
struct Made {
    writer: Writer,
    /// None of hours, which are sums already.
    sums: Option<Writer>,
    has_sums: bool,
    /// None of hours, either: each is of several chunks.
    origins: Option<Writer>,
}

impl Made {
    fn new(segment: &str, is_of_hours: bool) -> io::Result<Self> {
        let writer = Writer::new(segment, is_of_hours).map_err(invalid)?;
        let within = |are_sums| (!is_of_hours).then(|| Writer::new(segment, are_sums)).transpose().map_err(invalid);
        Ok(Self { writer, sums: within(true)?, has_sums: false, origins: within(false)? })
    }

    fn add(&mut self, tag: &str, run: Option<Run>, head: &BlockHead) -> io::Result<()> {
        let Some(Run { unit, kind, every_ms, tables, mut rows, origins }) = run.filter(|run| !run.tables.is_empty()) else { return Ok(()) };
        rows.settle();
        if let Some(writer) = &mut self.origins {
            writer.add(tag, ("", "", 0), &[], Origins::of(origins).to_rows()).map_err(invalid)?;
        }
        if let Some(sums) = self.sums.as_mut().filter(|_| are_many(&rows)) {
            let piece = Piece { unit: Cow::Borrowed(&unit), kind: Cow::Borrowed(&kind), rows: Cow::Borrowed(&rows) };
            let mut summed_up = summed_up(head, &tables, piece, PART_MS);
            // For how long the last value holds shows in the next file.
            let last = rows.len() - 1;
            if summed_up.time_ms.last() < rows.time_ms.last() {
                summed_up.extend(&rows, last..last + 1);
            }
            sums.add(tag, (&unit, &kind, 0), &tables, summed_up).map_err(invalid)?;
            self.has_sums = true;
        }
        self.writer.add(tag, (&unit, &kind, every_ms), &tables, rows).map_err(invalid)
    }

    fn finish(self, head: BlockHead) -> io::Result<Vec<u8>> {
        let own = || BlockHead::new(head.tables.clone(), head.chunks.clone());
        let sums = self.sums.filter(|_| self.has_sums).map(|sums| sums.finish(own())).transpose().map_err(invalid)?;
        let origins = self.origins.map(|origins| origins.finish(own())).transpose().map_err(invalid)?;
        self.writer.finish_around(head, origins, sums).map_err(invalid)
    }
}

/// The rows of a tag under one unit and type, and one time within which it has a sample.
struct Run {
    unit: String,
    kind: String,
    every_ms: u32,
    tables: Vec<usize>,
    rows: Rows,
    /// Of each row, by its time.
    origins: Vec<(i64, Origin)>,
}

impl Run {
    fn is_declared_like(&self, part: &TagRows<'_>) -> bool {
        self.unit == part.unit && self.kind == part.kind && self.every_ms == part.every_ms
    }
}

/// A layer of a file.
struct Source<'f> {
    file: &'f Reader,
    cursor: Cursor<'f>,
    /// Its chunks that count, with their tables.
    chunks: Vec<(usize, Span)>,
    origins: OriginsOf<'f>,
    /// The place of each of the file's chunks in the one that is made; `None` if it is not of this layer.
    places: Vec<Option<usize>>,
    /// What counts ends here.
    until_ms: i64,
    /// The numbers of its tables in the file that is made.
    tables: BTreeMap<usize, usize>,
}

/// Who recorded which tags.
type Names<'f> = (&'f Table, Vec<(&'f str, Cow<'f, str>, &'f str, u32)>);

impl<'f> Source<'f> {
    fn new(file: &'f Reader, counted: &[bool]) -> io::Result<Self> {
        let chunks = file.head().chunks.iter().zip(counted).filter(|(_, counts)| **counts).map(|(chunk, _)| chunk.clone()).collect();
        let (cursor, origins) = (Cursor::new(file), OriginsOf::new(file)?);
        Ok(Self { file, cursor, chunks, origins, places: vec![], until_ms: i64::MAX, tables: BTreeMap::new() })
    }

    /// Adds what counts of some rows.
    fn add(&mut self, part: &TagRows<'_>, to: &mut Run) -> io::Result<()> {
        let rows = self.cursor.rows(part.rows.clone(), i64::MIN, self.until_ms)?;
        for (some, origin) in self.origins.rows(&part.rows)?.runs(&rows.time_ms) {
            let place = origin.and_then(|origin| *self.places.get(origin)?);
            if origin.is_none() || place.is_some() {
                to.origins.extend(rows.time_ms[some.clone()].iter().map(|time| (*time, place)));
                to.rows.extend(&rows, some);
            }
        }
        to.tables.extend(part.tables().filter_map(|table| self.tables.get(&table)));
        to.tables.sort_unstable();
        to.tables.dedup();
        Ok(())
    }

    /// Adds its chunks, and their tables unless the last one there is the same.
    fn take_tables(&mut self, head: &mut BlockHead, names: &mut Vec<Names<'f>>) {
        let file = self.file.head();
        for (table, span) in &self.chunks {
            let number = *self.tables.entry(*table).or_insert_with(|| {
                let tags = file.tags().filter(|tag| tag.is_in(*table));
                let own: Names<'f> = (&file.tables[*table], tags.map(|tag| (tag.tag, tag.unit, tag.kind, tag.every_ms)).collect());
                if names.last() != Some(&own) {
                    head.tables.push(own.0.clone());
                    names.push(own);
                }
                names.len() - 1
            });
            head.chunks.push((number, span.clone()));
        }
    }
}
