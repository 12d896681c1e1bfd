//! Encodes samples or rollups as a Parquet file.

use crate::checksums::{CHECKSUMS_KEY, checksums_entry};
use crate::rle_column::{self, StringRun};
use crate::{FOOTER_KEY, invalid_data};
use labkeeper_history::footer::{FileFooter, FooterTable};
use labkeeper_history::head::Chunk;
use labkeeper_history::import::base_segment;
use labkeeper_history::rows::{Rollup, Rows};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::data_type::{BoolType, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::Result;
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{
    SerializedColumnWriter, SerializedFileWriter, SerializedRowGroupWriter,
};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::ColumnPath;
use std::io;
use std::sync::Arc;

const COLUMNS: &str = "
    required binary tag (STRING);
    required int64 time (TIMESTAMP(MILLIS,true));
    optional double value;
    optional binary text (STRING);
    required binary quality (STRING);";
/// The additional columns of a rollup file.
const ROLLUP_COLUMNS: &str = "
    optional double min;
    optional double max;
    optional double held_ms;";
/// The last columns of a node's own hourly rollups. Most rows have nulls in them.
const RESOLVED_COLUMNS: &str = "
    optional double last;
    optional binary last_quality (STRING);
    optional boolean last_is_imported;
    optional boolean has_imports;";
/// The last column of an export. Other files have the units only in their footer.
const UNIT_COLUMN: &str = "
    required binary unit (STRING);";
/// A row group ends after the tag that brings it to this many rows.
const GROUP_ROWS: usize = 65_536;
/// Maximum rows per page. This bounds the excess data that a query for part of a day decompresses.
const PAGE_ROWS_MAX: usize = 16_384;
/// Tags share a page until it has this many rows, because each page has about 70 bytes of overhead.
const PAGE_ROWS_MIN: usize = 1_024;

/// Encodes a finished chunk as a file.
pub fn write_chunk(segment: &str, chunk: &Chunk) -> io::Result<Vec<u8>> {
    let header = &chunk.table.header;
    let mut writer = FileWriter::new(segment, Layout::Samples).map_err(invalid_data)?;
    for (tag, mut rows) in chunk.tags() {
        rows.sort_and_dedup();
        writer
            .add(&tag.tag, (&tag.unit, &tag.kind, tag.every_ms), &[0], rows)
            .map_err(invalid_data)?;
    }

    let tables = vec![FooterTable {
        node: header.node.clone(),
        cause: header.cause.clone(),
    }];
    writer
        .finish(FileFooter::new(tables, vec![(0, chunk.span.clone())]))
        .map_err(invalid_data)
}

/// The kind of a file, which decides its columns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Samples,
    Rollups,
    /// The rollups that a file of samples embeds. A sample follows them, so they need no last value.
    FineRollups,
    Export,
}

/// The rows of one footer line.
struct GroupEntry {
    tag: String,
    unit: String,
    rows: Rows,
}

/// A file under construction. Tags must be added in name order.
pub(crate) struct FileWriter {
    segment: String,
    file: SerializedFileWriter<Vec<u8>>,
    footer: FileFooter,
    group: Vec<GroupEntry>,
    group_rows: usize,
    layout: Layout,
}

impl FileWriter {
    pub(crate) fn new(segment: &str, layout: Layout) -> Result<Self> {
        let column = |name: &str| ColumnPath::from(name);
        let sorted_by = |column_idx| SortingColumn {
            column_idx,
            descending: false,
            nulls_first: false,
        };

        let properties = WriterProperties::builder()
            .set_created_by("labkeeper".to_owned())
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_column_dictionary_enabled(column("time"), false)
            .set_column_encoding(column("time"), Encoding::DELTA_BINARY_PACKED)
            .set_column_dictionary_enabled(column("value"), false)
            .set_column_encoding(column("value"), Encoding::PLAIN)
            .set_sorting_columns(Some(vec![sorted_by(0), sorted_by(1)]))
            // Other programs use the statistics to skip row groups, and our reader uses them to
            // skip columns. Per-page statistics would make the footer as large as the data.
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            // Each batch that is written becomes one page.
            .set_write_batch_size(PAGE_ROWS_MAX)
            .set_data_page_row_count_limit(1)
            .build();

        let columns = match layout {
            Layout::Samples => COLUMNS.to_owned(),
            Layout::Rollups => [COLUMNS, ROLLUP_COLUMNS, RESOLVED_COLUMNS].concat(),
            Layout::FineRollups => [COLUMNS, ROLLUP_COLUMNS].concat(),
            Layout::Export => [COLUMNS, ROLLUP_COLUMNS, UNIT_COLUMN].concat(),
        };
        let schema = format!("message samples {{ {columns} }}");
        let file = SerializedFileWriter::new(
            vec![],
            Arc::new(parse_message_type(&schema)?),
            Arc::new(properties),
        )?;

        Ok(Self {
            segment: base_segment(segment).to_owned(),
            file,
            footer: FileFooter::default(),
            group: vec![],
            group_rows: 0,
            layout,
        })
    }

    /// Adds rows of "device/tag". `config` is their unit, type and maximum sample interval.
    pub(crate) fn add(
        &mut self,
        tag: &str,
        config: (&str, &str, u32),
        tables: &[usize],
        rows: Rows,
    ) -> Result<()> {
        self.footer
            .add_tag(tag, config, rows.len(), tables.iter().copied());
        self.group_rows += rows.len();
        if !rows.is_empty() {
            self.group.push(GroupEntry {
                tag: format!("{}/{tag}", self.segment),
                unit: config.0.to_owned(),
                rows,
            });
        }

        if self.group_rows >= GROUP_ROWS {
            self.end_group()
        } else {
            Ok(())
        }
    }

    /// Returns the encoded file. `footer` supplies all metadata except the tag lines.
    pub(crate) fn finish(self, footer: FileFooter) -> Result<Vec<u8>> {
        self.finish_with_embedded(footer, None, None)
    }

    /// Like [`Self::finish`], but embeds the given files of origins and rollups.
    pub(crate) fn finish_with_embedded(
        mut self,
        mut footer: FileFooter,
        origins: Option<Vec<u8>>,
        rollups: Option<Vec<u8>>,
    ) -> Result<Vec<u8>> {
        if !self.group.is_empty() {
            self.end_group()?;
        }
        self.file.flush()?;

        for (location, embedded) in [
            (&mut footer.origins, origins),
            (&mut footer.rollups, rollups),
        ] {
            let Some(embedded) = embedded else { continue };
            *location = Some((self.file.inner().len() as u64, embedded.len() as u64));
            self.file.write_all(&embedded)?;
            self.file.flush()?;
        }

        let data = self.file.inner();
        footer.data = Some((data.len() as u64, crc32fast::hash(data)));
        let text = self.footer.with_metadata_of(footer).to_text();
        let checksums = checksums_entry(&text, data);

        for (key, value) in [(FOOTER_KEY, text), (CHECKSUMS_KEY, checksums)] {
            self.file
                .append_key_value_metadata(KeyValue::new(key.to_owned(), value));
        }
        self.file.into_inner()
    }

    fn end_group(&mut self) -> Result<()> {
        let tags = std::mem::take(&mut self.group);
        self.group_rows = 0;
        let [tag, quality] = [0, 4].map(|column| self.file.schema_descr().column(column));
        let unit = self.file.schema_descr().columns().last().cloned();
        let mut group = self.file.next_row_group()?;
        let pages = split_into_pages(&tags);

        rle_column::write(
            &mut group,
            tag,
            &tags
                .iter()
                .map(|entry| (entry.tag.as_str(), entry.rows.len()))
                .collect::<Vec<_>>(),
        )?;

        write_column::<Int64Type>(&mut group, &pages, |rows, row| Some(rows.time_ms[row]))?;
        write_column::<DoubleType>(&mut group, &pages, |rows, row| {
            let quality_byte = rows.quality_byte[row];
            // A rollup has the worst quality of its interval, but its mean covers only the usable
            // samples.
            let is_mean = || {
                rows.rollups.contains_key(&row)
                    && !quality_byte.is_empty()
                    && !quality_byte.is_text()
            };
            (quality_byte.is_usable_number() || is_mean()).then_some(rows.value[row])
        })?;
        write_column::<ByteArrayType>(&mut group, &pages, |rows, row| {
            rows.text
                .get(&row)
                .filter(|_| !rows.quality_byte[row].is_bad())
                .map(|text| text.as_str().into())
        })?;

        rle_column::write(
            &mut group,
            quality,
            &tags
                .iter()
                .flat_map(|entry| quality_runs(&entry.rows))
                .collect::<Vec<_>>(),
        )?;

        if self.layout != Layout::Samples {
            let rollup = |field: fn(&Rollup) -> f64| {
                move |rows: &Rows, row: usize| rows.rollups.get(&row).map(field)
            };
            write_column::<DoubleType>(&mut group, &pages, rollup(|rollup| rollup.min))?;
            write_column::<DoubleType>(&mut group, &pages, rollup(|rollup| rollup.max))?;
            write_column::<DoubleType>(&mut group, &pages, rollup(|rollup| rollup.held_ms))?;
        }

        if self.layout == Layout::Rollups {
            let last = |rows: &Rows, row: usize| rows.rollups.get(&row)?.last;
            write_column::<DoubleType>(&mut group, &pages, |rows, row| {
                let last = last(rows, row)?;
                last.quality_byte.is_usable_number().then_some(last.number)
            })?;
            write_column::<ByteArrayType>(&mut group, &pages, |rows, row| {
                last(rows, row).map(|last| last.quality_byte.quality().as_str().into())
            })?;
            write_column::<BoolType>(&mut group, &pages, |rows, row| {
                last(rows, row).map(|last| last.is_imported)
            })?;
            write_column::<BoolType>(&mut group, &pages, |rows, row| {
                rows.rollups.get(&row).map(|rollup| rollup.has_imports)
            })?;
        }

        if let Some(unit) = unit.filter(|_| self.layout == Layout::Export) {
            let runs: Vec<StringRun<'_>> = tags
                .iter()
                .map(|entry| (entry.unit.as_str(), entry.rows.len()))
                .collect();
            rle_column::write(&mut group, unit, &runs)?;
        }

        group.close()?;
        Ok(())
    }
}

fn quality_runs(rows: &Rows) -> impl Iterator<Item = StringRun<'static>> {
    rows.quality_byte
        .chunk_by(|a, b| a.quality_code() == b.quality_code())
        .map(|run| (run[0].quality().as_str(), run.len()))
}

/// The row ranges of one or more tags that share a page.
type Page<'t> = Vec<(&'t Rows, std::ops::Range<usize>)>;

/// Splits the rows into pages. Large tags get their own pages, and small tags share one.
fn split_into_pages(tags: &[GroupEntry]) -> Vec<Page<'_>> {
    let mut pages: Vec<Page<'_>> = vec![];
    let mut page: Page<'_> = vec![];
    let mut page_rows: usize = 0;
    for GroupEntry { rows, .. } in tags {
        for from in (0..rows.len()).step_by(PAGE_ROWS_MAX) {
            let range = from..rows.len().min(from + PAGE_ROWS_MAX);
            if page_rows + range.len() > PAGE_ROWS_MAX {
                pages.push(std::mem::take(&mut page));
                page_rows = 0;
            }
            page_rows += range.len();
            page.push((rows, range));
        }

        if page_rows >= PAGE_ROWS_MIN {
            pages.push(std::mem::take(&mut page));
            page_rows = 0;
        }
    }

    pages.extend(Some(page).filter(|page| !page.is_empty()));
    pages
}

/// Writes the next column, page by page. `None` is null.
fn write_column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    pages: &[Page<'_>],
    value: impl Fn(&Rows, usize) -> Option<T::T>,
) -> Result<()> {
    let Some(mut column): Option<SerializedColumnWriter<'_>> = group.next_column()? else {
        return Ok(());
    };

    let writer = column.typed::<T>();
    let is_optional = writer.get_descriptor().max_def_level() > 0;
    let mut levels = vec![];
    let mut values = vec![];

    for page in pages {
        levels.clear();
        values.clear();
        for (rows, range) in page {
            for row in range.clone() {
                let value = value(rows, row);
                levels.push(i16::from(value.is_some()));
                values.extend(value);
            }
        }
        writer.write_batch(&values, is_optional.then_some(&levels[..]), None)?;
    }

    column.close()
}
