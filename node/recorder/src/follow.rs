//! What somebody who follows the history has not got yet: a database that takes all of it, and may be gone for a day.
//!
//! ```text
//!   chunks that he lacks, in the order of each stream ─► in memory: their records     ─► rows, and how far he is then
//!                                                    └─► in a file: the rows of it
//! ```
//!
//! How far he is has no holes, so he waits for what is missing here and may still come from another node. Of one tag and time he keeps what
//! he gets last, so he does not get a sample whose correction he has.

use crate::answer::Found;
use crate::recorder::Recorder;
use crate::shelf::Shelf;
use bytes::Bytes;
use labkeeper_history::StreamId;
use labkeeper_history::cell::Cell;
use labkeeper_history::files::{FileName, Tier};
use labkeeper_history::head::Table;
use labkeeper_history::import::{imported, segment_of};
use labkeeper_history::record::{ChunkHead, Record, Said};
use labkeeper_history::rows::Rows;
use labkeeper_history::sources::Positions;
use labkeeper_history::span::Span;
use labkeeper_parquet::Reader;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// Most bytes of records in one portion: some 200,000 samples.
const BYTES_MAX: usize = 1024 * 1024;

/// A part of a segment's history.
pub struct Portion {
    segment: String,
    /// How far whoever has taken it is: the next record of its stream. What was brought in may be of several streams.
    pub positions: Positions,
    /// Until when everything of them is in it or before it: UTC, milliseconds.
    pub until_ms: i64,
    /// What counts of it is before this.
    to_ms: i64,
    source: Source,
    /// What he has got of the same time, and counts more.
    corrections: Found,
}

enum Source {
    Records { table: Arc<Table>, bytes: Bytes },
    File { name: FileName, file: Arc<Reader>, counted: Vec<bool> },
}

/// A sample of some tag: UTC in milliseconds, and the value.
pub type Sample = (i64, Cell);

/// Whose some samples are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Whose<'t> {
    /// "segment/device/tag", or with "@setpoint" behind.
    pub tag: &'t str,
    /// The unit that they are in.
    pub unit: &'t str,
    /// Layout of their bits.
    pub kind: &'t str,
}

/// Where a chunk is that is lacking.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    Memory,
    File(FileName),
}

/// The chunks that somebody lacks: epoch and first record of each, the record after its last, and where it is.
type Lacking = BTreeMap<(u64, u64), (u64, Place)>;

impl Recorder {
    /// The next portion of each segment for somebody who is so far; none if he has everything.
    ///
    /// # Errors
    /// The operating system's.
    pub fn follow(&self, positions: &Positions) -> io::Result<Vec<Portion>> {
        let segments: BTreeSet<String> = {
            let head = self.head.read();
            let in_files = self.shelf(Tier::Samples).map(|shelf| shelf.files()).unwrap_or_default();
            head.segments().map(|(segment, _)| segment.to_owned()).chain(in_files.into_keys().map(|name| name.segment)).collect()
        };
        let mut portions = vec![];
        for segment in segments {
            portions.extend(self.portion(segment, positions)?);
        }
        Ok(portions)
    }

    /// How far somebody is who has everything: of each stream the next record, and until when its samples are before that, in milliseconds of UTC. Where
    /// something is missing that may still come, he is no further.
    #[must_use]
    pub fn everything(&self) -> BTreeMap<StreamId, (u64, i64)> {
        let head = self.head.read();
        // What has left memory is over, or has a file that begins with what comes next.
        let until_ms = |stream: &StreamId| {
            let chunks = head.chunks(&stream.segment)?;
            chunks.range((stream.epoch, 0)..=(stream.epoch, u64::MAX)).next_back().map(|(_, chunk)| chunk.span.to_ms)
        };
        let mut known =
            head.expected().iter().map(|(stream, next)| (stream.clone(), (*next, until_ms(stream).unwrap_or(i64::MIN)))).collect();
        head.holes().keep_out(&mut known);
        known
    }

    /// Gives the samples of one wanted tag after the other, in the order in which they count. Takes as long as reading them. A damaged file is kept
    /// aside, and another node's is fetched.
    ///
    /// # Errors
    /// What `take` says, or the operating system's; "invalid data" for a file that is damaged.
    pub fn read(
        &self,
        portion: &Portion,
        is_wanted: impl Fn(&str) -> bool,
        mut take: impl FnMut(Whose<'_>, Vec<Sample>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut corrections = portion.corrections.sweep(false);
        let read = portion.read(is_wanted, |whose, mut samples| {
            let (name, mut unbounded) = (whose.tag.split_once('/').map_or(whose.tag, |(_, name)| name), usize::MAX);
            let (from_ms, to_ms) = around(samples.iter().map(|(time, _)| (*time, *time)));
            let parts = corrections.parts(self, name, from_ms, to_ms.saturating_add(1), &mut unbounded);
            for piece in parts.iter().flatten().flat_map(|part| &part.pieces).filter(|piece| piece.rows.sums.is_empty()) {
                samples.retain(|(time, _)| piece.rows.time_ms.binary_search(time).is_err());
            }
            if samples.is_empty() { Ok(()) } else { take(whose, samples) }
        });
        if let (Err(error), Source::File { name, .. }) = (&read, &portion.source)
            && error.kind() == io::ErrorKind::InvalidData
        {
            self.check(Tier::Samples, name)?;
        }
        read
    }

    /// A segment for which somebody who is so far has to wait: something is missing here that another node may have.
    #[must_use]
    pub fn awaited(&self, positions: &Positions) -> Option<String> {
        self.head.read().holes().ahead_of(positions).map(str::to_owned)
    }

    /// The chunks with something of a time that were brought in later than a stream, and that somebody has got.
    fn corrections(&self, of: &StreamId, (from_ms, to_ms): (i64, i64), positions: &Positions) -> Found {
        let had: BTreeMap<u64, u64> = imported_later(of, positions).collect();
        let is_wanted =
            |span: &Span| had.get(&span.epoch).is_some_and(|next| *next > span.first) && span.from_ms <= to_ms && from_ms <= span.to_ms;
        if had.is_empty() { Found::default() } else { self.find(&imported(segment_of(&of.segment)), (from_ms, to_ms), 0, &is_wanted) }
    }

    fn portion(&self, segment: String, positions: &Positions) -> io::Result<Option<Portion>> {
        let stream = |epoch| StreamId { segment: segment.clone(), epoch };
        let has = |epoch, next: u64| positions.get(&stream(epoch)).is_some_and(|position| *position >= next);
        let mut lacking = Lacking::new();
        // When each owner wrote its first record.
        let mut begun: BTreeMap<u64, i64> = BTreeMap::new();
        let mut begins = |span: &Span| {
            let first_ms = begun.entry(span.epoch).or_insert(span.from_ms);
            *first_ms = span.from_ms.min(*first_ms);
        };
        // Memory comes first: what leaves it meanwhile is in a file by then.
        let (holes, tables) = {
            let head = self.head.read();
            let mut tables = BTreeMap::new();
            for (key, chunk) in head.chunks(&segment).into_iter().flatten() {
                begins(&chunk.span);
                if has(key.0, chunk.span.next) {
                    continue;
                }
                lacking.insert(*key, (chunk.span.next, Place::Memory));
                tables.insert(*key, (chunk.table.clone(), (chunk.span.from_ms, chunk.span.to_ms)));
            }
            (head.holes().clone(), tables)
        };
        if let Some(shelf) = self.shelf(Tier::Samples) {
            let names = shelf.files().into_keys().filter(|name| name.segment == segment);
            // It has become a part of another one since they were listed. Without it what comes later would leave a hole.
            // What is in memory is read from there: a file has it, too.
            let lacks = |span: &Span| {
                begins(span);
                !has(span.epoch, span.next) && !tables.contains_key(&span.key())
            };
            let Some(in_files) = in_files(&shelf, names, lacks)? else { return Ok(None) };
            lacking.extend(in_files);
        }
        let is_imported = segment_of(&segment) != segment;
        // A node that is just back may not know yet a later stream that he has: then it cannot say what counts of those before.
        let is_known = |epoch: u64| begun.contains_key(&epoch) && !holes.may_fill(&stream(epoch), &(0..1));
        lacking.retain(|(epoch, _), _| {
            let mut later =
                positions.range(stream(epoch + 1)..=stream(u64::MAX)).filter(|(_, next)| **next > 0).map(|(later, _)| later.epoch);
            // What was brought in may have expired or be lost, and is waited for only until every node was asked.
            if is_imported { has(*epoch, 1) || self.is_complete() || later.all(is_known) } else { later.next().is_none_or(is_known) }
        });
        let Some(((epoch, first), (_, place))) = lacking.first_key_value() else { return Ok(None) };
        let (epoch, first) = (*epoch, *first);
        let position = |epoch| positions.get(&stream(epoch)).copied().unwrap_or(0);
        let waits = |epoch, next, first| next < first && holes.may_fill(&stream(epoch), &(next..first));
        if waits(epoch, position(epoch), first) {
            return Ok(None);
        }
        // One that was cut off goes on for a while, and its successor's word counts.
        let successor_ms = begun.range(epoch + 1..).next().map_or(i64::MAX, |(_, from_ms)| *from_ms);
        let to_ms = if is_imported { i64::MAX } else { successor_ms };
        match place {
            Place::Memory => {
                let from = position(epoch).max(first);
                let bytes = self.records(&stream(epoch), from, BYTES_MAX)?;
                // One record may be larger than a portion.
                let bytes = if bytes.is_empty() { self.part(&stream(epoch), from, 0, u32::MAX)?.0 } else { bytes };
                // Without one it has left memory meanwhile, and is in a file.
                let (Some((table, _)), Some((end, last))) = (tables.get(&(epoch, first)), in_a_row(&bytes)) else { return Ok(None) };
                let time = around(tables.range(..=(epoch, last.number)).map(|(_, (_, time))| *time));
                let corrections = self.corrections(&stream(epoch), time, positions);
                let source = Source::Records { table: table.clone(), bytes: bytes.slice(..end) };
                let positions = [(stream(epoch), last.number + 1)].into();
                Ok(Some(Portion { segment, positions, until_ms: last.until_ms, to_ms, source, corrections }))
            }
            Place::File(name) => {
                // Only what comes next of each stream: a position has no holes.
                let mut before = (epoch, first);
                let follows = |((epoch, first), (next, other)): &(&(u64, u64), &(u64, Place))| {
                    let expected = if before.0 == *epoch { before.1 } else { position(*epoch) };
                    before = (*epoch, *next);
                    other == place && !waits(*epoch, expected, *first)
                };
                let mut taken: BTreeMap<(u64, u64), u64> =
                    lacking.iter().take_while(follows).map(|(key, (next, _))| (*key, *next)).collect();
                let Some(file) = self.shelf(Tier::Samples).map_or(Ok(None), |shelf| shelf.read(name))? else { return Ok(None) };
                let spans = || file.head().chunks.iter().map(|(_, span)| span);
                // One stream after the other: whoever is interrupted finds out by the time how far he was. What was brought in is of any time, and
                // goes together up to the next stream of which he has something.
                let next = imported_later(&stream(epoch), positions).next().map_or(u64::MAX, |(epoch, _)| epoch);
                taken.retain(|key, _| key.0 == epoch || (is_imported && key.0 < next));
                let counted = spans().map(|span| taken.get(&span.key()) == Some(&span.next)).collect();
                let (from_ms, until_ms) =
                    around(spans().filter(|span| taken.contains_key(&span.key())).map(|span| (span.from_ms, span.to_ms)));
                let corrections = self.corrections(&stream(epoch), (from_ms, until_ms), positions);
                let to_ms = if is_imported { to_ms } else { to_ms.min(until_ms.saturating_add(1)) };
                let positions = taken.into_iter().map(|((epoch, _), next)| (stream(epoch), next)).collect();
                Ok(Some(Portion {
                    segment,
                    positions,
                    until_ms,
                    to_ms,
                    source: Source::File { name: name.clone(), file, counted },
                    corrections,
                }))
            }
        }
    }
}

/// How far somebody is with what was brought in to a stream's segment and counts more than it, by epoch.
fn imported_later<'p>(than: &StreamId, positions: &'p Positions) -> impl Iterator<Item = (u64, u64)> + use<'p> {
    let stream = |epoch| StreamId { segment: imported(segment_of(&than.segment)), epoch };
    positions.range(stream(than.epoch.saturating_add(1))..=stream(u64::MAX)).map(|(stream, next)| (stream.epoch, *next))
}

/// From the earliest beginning to the latest end.
fn around(times: impl Iterator<Item = (i64, i64)>) -> (i64, i64) {
    times.reduce(|all, time| (all.0.min(time.0), all.1.max(time.1))).unwrap_or_default()
}

/// The chunks of some files that somebody lacks; `None` if one of the files is there no more.
fn in_files(shelf: &Shelf, names: impl Iterator<Item = FileName>, mut lacks: impl FnMut(&Span) -> bool) -> io::Result<Option<Lacking>> {
    let mut lacking = Lacking::new();
    for name in names {
        let Some(spans) = shelf.spans(&name)? else { return Ok(None) };
        lacking.extend(spans.iter().filter(|span| lacks(span)).map(|span| (span.key(), (span.next, Place::File(name.clone())))));
    }
    Ok(Some(lacking))
}

fn samples_of(rows: &Rows) -> Vec<Sample> {
    let cell = |row: usize| Cell { number: rows.value[row], mark: rows.mark[row], text: rows.text.get(&row).cloned() };
    (0..rows.len()).map(|row| (rows.time_ms[row], cell(row))).collect()
}

fn records(mut bytes: &[u8]) -> impl Iterator<Item = Record> {
    std::iter::from_fn(move || {
        let (record, length) = Record::read(bytes).ok()?;
        bytes = &bytes[length..];
        Some(record)
    })
}

/// How many bytes of some records are of those that follow one another, and the last of these. What is behind a hole is for another portion.
fn in_a_row(bytes: &[u8]) -> Option<(usize, Record)> {
    let (mut end, mut last) = (0, None::<Record>);
    while let Ok((record, length)) = Record::read(&bytes[end..])
        && last.as_ref().is_none_or(|last| last.number + 1 == record.number)
    {
        (end, last) = (end + length, Some(record));
    }
    last.map(|last| (end, last))
}

impl Portion {
    /// Whether it was brought in, of whatever time.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        segment_of(&self.segment) != self.segment
    }

    /// Whether it is read from a file, which has whole chunks: of the first one, whoever follows may have a part.
    #[must_use]
    pub const fn is_from_a_file(&self) -> bool {
        matches!(self.source, Source::File { .. })
    }

    fn read(&self, is_wanted: impl Fn(&str) -> bool, mut take: impl FnMut(Whose<'_>, Vec<Sample>) -> io::Result<()>) -> io::Result<()> {
        let path = |tag: &str| format!("{}/{tag}", segment_of(&self.segment));
        match &self.source {
            Source::Records { table, bytes } => {
                let wanted = |head: &ChunkHead| {
                    let named = head.tags.iter().map(|tag| (path(&tag.tag), tag));
                    let wanted = named.filter(|(name, _)| is_wanted(name));
                    wanted.map(|(name, tag)| (tag.number, (name, tag.unit.clone(), tag.kind.clone()))).collect::<BTreeMap<_, _>>()
                };
                let mut tags = wanted(&table.head);
                for record in records(bytes) {
                    let mut by_tag: BTreeMap<u32, Rows> = BTreeMap::new();
                    match record.said {
                        Said::Chunk(head) => tags = wanted(&head),
                        Said::Samples(samples) => {
                            let counted =
                                samples.into_iter().filter(|sample| sample.time_ms < self.to_ms && tags.contains_key(&sample.tag));
                            counted.for_each(|sample| by_tag.entry(sample.tag).or_default().push(sample.time_ms, sample.cell));
                        }
                        Said::Loss(_) => {}
                    }
                    for (tag, rows) in by_tag {
                        tags.get(&tag).map_or(Ok(()), |(tag, unit, kind)| take(Whose { tag, unit, kind }, samples_of(&rows)))?;
                    }
                }
                Ok(())
            }
            Source::File { file, counted, .. } => {
                let names: BTreeSet<String> = file.head().tags().map(|tag| tag.tag.to_owned()).collect();
                let mut parts = file.parts(counted, false);
                for tag in names.into_iter().filter(|tag| is_wanted(&path(tag))) {
                    for piece in parts.of(&tag, i64::MIN, self.to_ms)?.pieces.into_iter().filter(|piece| !piece.rows.is_empty()) {
                        let whose = Whose { tag: &path(&tag), unit: &piece.unit, kind: &piece.kind };
                        take(whose, samples_of(&piece.rows))?;
                    }
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
#[path = "follow_tests.rs"]
mod tests;
