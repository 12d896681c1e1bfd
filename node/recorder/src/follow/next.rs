//! Which portion of a segment's history somebody gets next.

use super::{Portion, Source, around, in_a_row};
use crate::answer::Found;
use crate::recorder::Recorder;
use crate::shelf::Shelf;
use labkeeper_history::StreamId;
use labkeeper_history::files::{FileName, Tier};
use labkeeper_history::head::Table;
use labkeeper_history::holes::Holes;
use labkeeper_history::import::{imported, segment_of};
use labkeeper_history::sources::Positions;
use labkeeper_history::span::Span;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Most bytes of records in one portion: some 200,000 samples.
const BYTES_MAX: usize = 1024 * 1024;

/// Where a chunk is that is lacking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Memory,
    File(FileName),
}

/// The chunks that somebody lacks: epoch and first record of each, the record after its last, and where it is.
type Lacking = BTreeMap<(u64, u64), (u64, Place)>;

/// Of chunks in memory, their tags, and from when to when they are.
type Tables = BTreeMap<(u64, u64), (Arc<Table>, (i64, i64))>;

/// What this node has of a segment, against how far somebody is.
struct Survey<'a> {
    segment: &'a str,
    is_imported: bool,
    positions: &'a Positions,
    lacking: Lacking,
    /// When each owner wrote its first record.
    begun: BTreeMap<u64, i64>,
    holes: Holes,
    tables: Tables,
}

impl Survey<'_> {
    fn stream(&self, epoch: u64) -> StreamId {
        StreamId { segment: self.segment.to_owned(), epoch }
    }

    fn position(&self, epoch: u64) -> u64 {
        self.positions.get(&self.stream(epoch)).copied().unwrap_or(0)
    }

    /// Whether another node may have the records between.
    fn waits(&self, epoch: u64, next: u64, first: u64) -> bool {
        next < first && self.holes.may_fill(&self.stream(epoch), &(next..first))
    }
}

impl Recorder {
    pub(super) fn portion(&self, segment: &str, positions: &Positions) -> io::Result<Option<Portion>> {
        let Some(survey) = self.survey(segment, positions)? else { return Ok(None) };
        let Some((&(epoch, first), (_, place))) = survey.lacking.first_key_value() else { return Ok(None) };
        if survey.waits(epoch, survey.position(epoch), first) {
            return Ok(None);
        }
        // One that was cut off goes on for a while, and its successor's word counts.
        let successor_ms = survey.begun.range(epoch + 1..).next().map_or(i64::MAX, |(_, from_ms)| *from_ms);
        let to_ms = if survey.is_imported { i64::MAX } else { successor_ms };
        match place {
            Place::Memory => self.portion_of_memory(&survey, (epoch, first), to_ms),
            Place::File(name) => self.portion_of_file(&survey, name, (epoch, first), to_ms),
        }
    }

    fn survey<'a>(&self, segment: &'a str, positions: &'a Positions) -> io::Result<Option<Survey<'a>>> {
        let stream = |epoch| StreamId { segment: segment.to_owned(), epoch };
        let has = |epoch, next: u64| positions.get(&stream(epoch)).is_some_and(|position| *position >= next);
        let mut lacking = Lacking::new();
        let mut begun: BTreeMap<u64, i64> = BTreeMap::new();
        let mut begins = |span: &Span| {
            let first_ms = begun.entry(span.epoch).or_insert(span.from_ms);
            *first_ms = span.from_ms.min(*first_ms);
        };
        // Memory comes first: what leaves it meanwhile is in a file by then.
        let (holes, tables) = {
            let head = self.head.read();
            let mut tables = BTreeMap::new();
            for (key, chunk) in head.chunks(segment).into_iter().flatten() {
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
        let is_imported = segment_of(segment) != segment;
        // A node that is just back may not know yet a later stream that he has: then it cannot say what counts of those before.
        let is_known = |epoch: u64| begun.contains_key(&epoch) && !holes.may_fill(&stream(epoch), &(0..1));
        lacking.retain(|(epoch, _), _| {
            let mut later =
                positions.range(stream(epoch + 1)..=stream(u64::MAX)).filter(|(_, next)| **next > 0).map(|(later, _)| later.epoch);
            // What was brought in may have expired or be lost, and is waited for only until every node was asked.
            if is_imported { has(*epoch, 1) || self.is_complete() || later.all(is_known) } else { later.next().is_none_or(is_known) }
        });
        Ok(Some(Survey { segment, is_imported, positions, lacking, begun, holes, tables }))
    }

    fn portion_of_memory(&self, survey: &Survey<'_>, (epoch, first): (u64, u64), to_ms: i64) -> io::Result<Option<Portion>> {
        let from = survey.position(epoch).max(first);
        let bytes = self.records(&survey.stream(epoch), from, BYTES_MAX)?;
        // One record may be larger than a portion.
        let bytes = if bytes.is_empty() { self.part(&survey.stream(epoch), from, 0, u32::MAX)?.0 } else { bytes };
        // Without one it has left memory meanwhile, and is in a file.
        let (Some((table, _)), Some((end, last))) = (survey.tables.get(&(epoch, first)), in_a_row(&bytes)) else { return Ok(None) };
        let time = around(survey.tables.range(..=(epoch, last.number)).map(|(_, (_, time))| *time));
        let corrections = self.corrections(&survey.stream(epoch), time, survey.positions);
        let source = Source::Records { table: table.clone(), bytes: bytes.slice(..end) };
        let positions = [(survey.stream(epoch), last.number + 1)].into();
        Ok(Some(Portion { segment: survey.segment.to_owned(), positions, until_ms: last.until_ms, to_ms, source, corrections }))
    }

    fn portion_of_file(&self, survey: &Survey<'_>, name: &FileName, (epoch, first): (u64, u64), to_ms: i64) -> io::Result<Option<Portion>> {
        // Only what comes next of each stream: a position has no holes.
        let mut before = (epoch, first);
        let follows = |((epoch, first), (next, other)): &(&(u64, u64), &(u64, Place))| {
            let expected = if before.0 == *epoch { before.1 } else { survey.position(*epoch) };
            before = (*epoch, *next);
            matches!(other, Place::File(its) if its == name) && !survey.waits(*epoch, expected, *first)
        };
        let mut taken: BTreeMap<(u64, u64), u64> =
            survey.lacking.iter().take_while(follows).map(|(key, (next, _))| (*key, *next)).collect();
        let Some(file) = self.shelf(Tier::Samples).map_or(Ok(None), |shelf| shelf.read(name))? else { return Ok(None) };
        let spans = || file.head().chunks.iter().map(|(_, span)| span);
        // One stream after the other: whoever is interrupted finds out by the time how far he was. What was brought in is of any time, and
        // goes together up to the next stream of which he has something.
        let next = imported_later(&survey.stream(epoch), survey.positions).next().map_or(u64::MAX, |(epoch, _)| epoch);
        taken.retain(|key, _| key.0 == epoch || (survey.is_imported && key.0 < next));
        let counted = spans().map(|span| taken.get(&span.key()) == Some(&span.next)).collect();
        let (from_ms, until_ms) = around(spans().filter(|span| taken.contains_key(&span.key())).map(|span| (span.from_ms, span.to_ms)));
        let corrections = self.corrections(&survey.stream(epoch), (from_ms, until_ms), survey.positions);
        let to_ms = if survey.is_imported { to_ms } else { to_ms.min(until_ms.saturating_add(1)) };
        let positions = taken.into_iter().map(|((epoch, _), next)| (survey.stream(epoch), next)).collect();
        Ok(Some(Portion {
            segment: survey.segment.to_owned(),
            positions,
            until_ms,
            to_ms,
            source: Source::File { name: name.clone(), file, counted },
            corrections,
        }))
    }

    /// The chunks with something of a time that were brought in later than a stream, and that somebody has got.
    fn corrections(&self, of: &StreamId, (from_ms, to_ms): (i64, i64), positions: &Positions) -> Found {
        let had: BTreeMap<u64, u64> = imported_later(of, positions).collect();
        let is_wanted =
            |span: &Span| had.get(&span.epoch).is_some_and(|next| *next > span.first) && span.from_ms <= to_ms && from_ms <= span.to_ms;
        if had.is_empty() { Found::default() } else { self.find(&imported(segment_of(&of.segment)), (from_ms, to_ms), 0, &is_wanted) }
    }
}

/// How far somebody is with what was brought in to a stream's segment and counts more than it, by epoch.
fn imported_later<'p>(than: &StreamId, positions: &'p Positions) -> impl Iterator<Item = (u64, u64)> + use<'p> {
    let stream = |epoch| StreamId { segment: imported(segment_of(&than.segment)), epoch };
    positions.range(stream(than.epoch.saturating_add(1))..=stream(u64::MAX)).map(|(stream, next)| (stream.epoch, *next))
}

/// The chunks of some files that somebody lacks; `None` if one of the files is there no more.
pub(super) fn in_files(
    shelf: &Shelf,
    names: impl Iterator<Item = FileName>,
    mut lacks: impl FnMut(&Span) -> bool,
) -> io::Result<Option<Lacking>> {
    let mut lacking = Lacking::new();
    for name in names {
        let Some(spans) = shelf.spans(&name)? else { return Ok(None) };
        lacking.extend(spans.iter().filter(|span| lacks(span)).map(|span| (span.key(), (span.next, Place::File(name.clone())))));
    }
    Ok(Some(lacking))
}
