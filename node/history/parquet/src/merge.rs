//! Merges several history files into one.

use crate::invalid_data;
use crate::origins::OriginsReader;
use crate::read::{Cursor, HistoryFile};
use crate::rollups::{TagHistory, is_worth_rolling_up};
use crate::write::{FileWriter, Layout};
use labkeeper_history::footer::{FileFooter, FooterTable, TagRows};
use labkeeper_history::origins::{Origin, Origins};
use labkeeper_history::query::TagPiece;
use labkeeper_history::removal::Removals;
use labkeeper_history::rows::Rows;
use labkeeper_history::span::{ChunkSpan, split_into_layers};
use labkeeper_history::trend::HOUR_MS;
use labkeeper_model::Epoch;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Merges files of one segment. A chunk that is in several files is written once. The longest copy
/// wins, and among equal copies the first file wins.
///
/// # Errors
/// Returns an I/O error, or `InvalidData` if a file is corrupt.
pub fn merge<'f>(
    segment: &str,
    files: impl IntoIterator<Item = &'f HistoryFile>,
) -> io::Result<Vec<u8>> {
    let files: Vec<&HistoryFile> = files.into_iter().collect();
    // Reading does not verify the files of earlier versions, and the result would give a changed
    // value a valid checksum.
    for file in &files {
        file.verify()?;
    }

    let spans: Vec<Vec<&ChunkSpan>> = files
        .iter()
        .map(|file| file.footer().chunks.iter().map(|(_, span)| span).collect())
        .collect();

    let layers = files
        .iter()
        .zip(split_into_layers(&spans))
        .flat_map(|(file, layers)| {
            layers
                .into_iter()
                .map(|selected| MergeInput::new(file, &selected))
        });
    let mut sources = layers.collect::<io::Result<Vec<MergeInput<'_>>>>()?;
    sources.sort_by_key(|source| source.chunks.first().map(|(_, span)| span.key()));

    let mut footer = FileFooter::default();
    let mut signatures = vec![];
    for source in &mut sources {
        source.add_chunks_and_tables(&mut footer, &mut signatures);
    }
    footer.chunks.sort_by_key(|(_, span)| span.key());

    for source in &mut sources {
        // Where two owners recorded the same period, the later owner takes precedence from its
        // first record on.
        let last = source
            .chunks
            .last()
            .map_or(Epoch(0), |(_, span)| span.epoch);
        let successor = footer
            .chunks
            .iter()
            .find(|(_, span)| span.epoch > last && !span.is_imported());
        source.until_ms = successor.map_or(i64::MAX, |(_, span)| span.from_ms);

        let index_of = |chunks: &[(usize, ChunkSpan)], span: &ChunkSpan| {
            chunks
                .binary_search_by_key(&span.key(), |(_, span)| span.key())
                .ok()
        };
        source.output_indices = source
            .file
            .footer()
            .chunks
            .iter()
            .map(|(_, span)| index_of(&source.chunks, span).and(index_of(&footer.chunks, span)))
            .collect();
    }

    let mut tags: BTreeMap<&str, Vec<(usize, TagRows<'_>)>> = BTreeMap::new();
    for (number, source) in sources.iter().enumerate() {
        source
            .file
            .footer()
            .tags()
            .for_each(|rows| tags.entry(rows.tag).or_default().push((number, rows)));
    }

    let all_chunks = footer.chunks.iter().map(|(_, span)| span);
    let removal_chunks: Vec<&ChunkSpan> = all_chunks
        .filter(|span| !span.removals.is_empty())
        .collect();

    let is_hourly = files.iter().any(|file| file.is_hourly());
    let has_imported_hours = files.iter().any(|file| file.has_imported_hours());
    let mut merged = MergedFile::new(segment, is_hourly, has_imported_hours)?;
    for (tag, parts) in tags {
        let removals = Removals::of_tag(removal_chunks.iter().copied(), tag);
        let mut open: Option<TagRun> = None;
        for (source, part) in parts {
            let next = sources[source].read_run(&part, &removals)?;

            // Only a query can combine the rollups of two imports for one hour, because it needs
            // the gaps below them. They stay apart, in lines of their own.
            let is_continued = |run: &TagRun| {
                run.has_same_config(&next) && !(has_imported_hours && run.shares_an_hour(&next))
            };
            match &mut open {
                Some(run) if is_continued(run) => run.append(next),
                _ => merged.add(tag, open.replace(next), &footer)?,
            }
        }
        merged.add(tag, open, &footer)?;
    }

    merged.finish(footer)
}

/// The merged file under construction, with its embedded origins and rollups.
struct MergedFile {
    writer: FileWriter,
    /// `None` in a file of hourly rollups, whose rows are already aggregated.
    rollups: Option<FileWriter>,
    has_rollups: bool,
    /// `None` in a file of recorded hourly rollups, where the time of a row gives its origin.
    origins: Option<FileWriter>,
}

impl MergedFile {
    fn new(segment: &str, is_hourly: bool, has_imported_hours: bool) -> io::Result<Self> {
        let new_writer = |layout| FileWriter::new(segment, layout).map_err(invalid_data);
        let layout = if is_hourly {
            Layout::Rollups
        } else {
            Layout::Samples
        };
        let has_origins = !is_hourly || has_imported_hours;

        Ok(Self {
            writer: new_writer(layout)?,
            rollups: (!is_hourly)
                .then(|| new_writer(Layout::FineRollups))
                .transpose()?,
            has_rollups: false,
            origins: has_origins
                .then(|| new_writer(Layout::Samples))
                .transpose()?,
        })
    }

    fn add(&mut self, tag: &str, run: Option<TagRun>, footer: &FileFooter) -> io::Result<()> {
        let Some(TagRun {
            unit,
            kind,
            every_ms,
            tables,
            mut rows,
            origins,
        }) = run.filter(|run| !run.tables.is_empty())
        else {
            return Ok(());
        };

        rows.sort_and_dedup();
        if let Some(writer) = &mut self.origins {
            writer
                .add(
                    tag,
                    ("", "", 0),
                    &[],
                    Origins::from_row_origins(origins).to_rows(),
                )
                .map_err(invalid_data)?;
        }

        if let Some(rollups) = self.rollups.as_mut().filter(|_| is_worth_rolling_up(&rows)) {
            let piece = TagPiece {
                unit: Cow::Borrowed(&unit),
                kind: Cow::Borrowed(&kind),
                rows: Cow::Borrowed(&rows),
            };
            let rollup_rows = TagHistory::new(footer, tag, &tables, piece).fine_rollups();
            rollups
                .add(tag, (&unit, &kind, 0), &tables, rollup_rows)
                .map_err(invalid_data)?;
            self.has_rollups = true;
        }

        self.writer
            .add(tag, (&unit, &kind, every_ms), &tables, rows)
            .map_err(invalid_data)
    }

    fn finish(self, footer: FileFooter) -> io::Result<Vec<u8>> {
        let embedded_footer = || footer.derived();
        let rollups = self
            .rollups
            .filter(|_| self.has_rollups)
            .map(|rollups| rollups.finish(embedded_footer()))
            .transpose()
            .map_err(invalid_data)?;
        let origins = self
            .origins
            .map(|origins| origins.finish(embedded_footer()))
            .transpose()
            .map_err(invalid_data)?;

        self.writer
            .finish_with_embedded(footer, origins, rollups)
            .map_err(invalid_data)
    }
}

/// Consecutive rows of a tag that have the same unit, type and maximum sample interval.
struct TagRun {
    unit: String,
    kind: String,
    every_ms: u32,
    tables: Vec<usize>,
    rows: Rows,
    /// The timestamp and origin of each row.
    origins: Vec<(i64, Origin)>,
}

impl TagRun {
    fn has_same_config(&self, other: &Self) -> bool {
        self.unit == other.unit && self.kind == other.kind && self.every_ms == other.every_ms
    }

    fn shares_an_hour(&self, other: &Self) -> bool {
        let hour_of = |time_ms: &i64| time_ms.div_euclid(HOUR_MS);
        let other_hours: BTreeSet<i64> = other.rows.time_ms.iter().map(hour_of).collect();
        let mut own_hours = self.rows.time_ms.iter().map(hour_of);
        own_hours.any(|hour| other_hours.contains(&hour))
    }

    fn append(&mut self, other: Self) {
        self.rows.extend(&other.rows, 0..other.rows.len());
        self.origins.extend(other.origins);

        self.tables.extend(other.tables);
        self.tables.sort_unstable();
        self.tables.dedup();
    }
}

/// One layer of an input file (see [`split_into_layers`]).
struct MergeInput<'f> {
    file: &'f HistoryFile,
    cursor: Cursor<'f>,
    /// The selected chunks, each with its table index.
    chunks: Vec<(usize, ChunkSpan)>,
    origins: OriginsReader<'f>,
    /// For each chunk of the input file, its index in the merged file. `None` if the chunk is not
    /// in this layer.
    output_indices: Vec<Option<usize>>,
    /// Rows from this time on are superseded by a later owner.
    until_ms: i64,
    /// Maps the table indices of the input file to those of the merged file.
    tables: BTreeMap<usize, usize>,
}

/// A table and the tags recorded under it. Used to detect identical tables.
type TableSignature<'f> = (&'f FooterTable, Vec<(&'f str, Cow<'f, str>, &'f str, u32)>);

impl<'f> MergeInput<'f> {
    fn new(file: &'f HistoryFile, selected: &[bool]) -> io::Result<Self> {
        let chunks = file
            .footer()
            .chunks
            .iter()
            .zip(selected)
            .filter(|(_, is_selected)| **is_selected)
            .map(|(chunk, _)| chunk.clone())
            .collect();
        let cursor = Cursor::new(file);
        let origins = OriginsReader::new(file)?;

        Ok(Self {
            file,
            cursor,
            chunks,
            origins,
            output_indices: vec![],
            until_ms: i64::MAX,
            tables: BTreeMap::new(),
        })
    }

    /// Reads the rows of `part` that belong to this layer and are neither superseded nor removed.
    fn read_run(&mut self, part: &TagRows<'_>, removals: &Removals<'_>) -> io::Result<TagRun> {
        let mut run = TagRun {
            unit: part.unit.clone().into_owned(),
            kind: part.kind.to_owned(),
            every_ms: part.every_ms,
            tables: vec![],
            rows: Rows::default(),
            origins: vec![],
        };
        let mut rows = self
            .cursor
            .rows(part.rows.clone(), i64::MIN, self.until_ms)?;
        let spans: Vec<&ChunkSpan> = self.chunks.iter().map(|(_, span)| span).collect();
        removals.remove_rows(&mut rows, &spans, &self.file.footer().chunks);

        for (range, origin) in self.origins.for_rows(&part.rows)?.runs(&rows.time_ms) {
            let output_index = origin.and_then(|origin| *self.output_indices.get(origin)?);
            if origin.is_none() || output_index.is_some() {
                run.origins.extend(
                    rows.time_ms[range.clone()]
                        .iter()
                        .map(|time| (*time, output_index)),
                );
                run.rows.extend(&rows, range);
            }
        }

        run.tables
            .extend(part.tables().filter_map(|table| self.tables.get(&table)));
        run.tables.sort_unstable();
        run.tables.dedup();
        Ok(run)
    }

    /// Adds this layer's chunks and tables to `footer`. A table that equals the last one added is
    /// reused.
    fn add_chunks_and_tables(
        &mut self,
        footer: &mut FileFooter,
        signatures: &mut Vec<TableSignature<'f>>,
    ) {
        let input = self.file.footer();
        for (table, span) in &self.chunks {
            let number = *self.tables.entry(*table).or_insert_with(|| {
                let tags = input.tags().filter(|tag| tag.is_in(*table));
                let signature: TableSignature<'f> = (
                    &input.tables[*table],
                    tags.map(|tag| (tag.tag, tag.unit, tag.kind, tag.every_ms))
                        .collect(),
                );
                if signatures.last() != Some(&signature) {
                    footer.tables.push(signature.0.clone());
                    signatures.push(signature);
                }
                signatures.len() - 1
            });
            footer.chunks.push((number, span.clone()));
        }
    }
}
