//! Reads a history file, either completely or one tag at a time.

use crate::checksums::{BlockChecksums, CHECKSUMS_KEY};
use crate::file_range::{FileRange, MemoryFile};
use crate::{FOOTER_KEY, invalid_data};
use bytes::Bytes;
use labkeeper_disk::LogFile;
use labkeeper_history::footer::FileFooter;
use labkeeper_history::rows::{LastValue, Rollup, Rows};
use labkeeper_history::silence::{Silence, effective_spans, find_silences};
use labkeeper_history::stored_value::{QualityByte, StoredValue};
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS};
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader as _, FileReader as _, RowGroupReader};
use parquet::file::serialized_reader::SerializedFileReader;
use parquet::file::statistics::Statistics;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, LazyLock, OnceLock};

/// Size of each read when a whole file is verified.
const READ_BYTES: usize = 1024 * 1024;
/// Number of columns in a file of samples.
const COLUMNS: usize = 5;
/// The index of the column `last` in a file of rollups. The other [`ResolvedColumns`] follow it.
const LAST_COLUMN: usize = 8;
/// Number of columns in a file of hourly rollups since version 0.6.
const RESOLVED_COLUMNS: usize = 12;

/// An open history file.
pub struct HistoryFile {
    file: SerializedFileReader<FileRange>,
    source: FileRange,
    footer: FileFooter,
    /// Length of the interval that a row covers, if the rows are rollups.
    interval_ms: i64,
    rollups: OnceLock<Box<Self>>,
    origins: OnceLock<Box<Self>>,
}

impl HistoryFile {
    /// Opens a file and reads its footer.
    ///
    /// # Errors
    /// Returns an I/O error, or `InvalidData` if the file is corrupt or was not written by
    /// Labkeeper.
    pub fn open(file: Arc<dyn LogFile>) -> io::Result<Self> {
        let bytes = file.size()?;
        Self::open_range(FileRange::new(file, 0, bytes), HOUR_MS)
    }

    fn open_range(source: FileRange, interval_ms: i64) -> io::Result<Self> {
        let file = SerializedFileReader::new(source.clone()).map_err(invalid_data)?;
        let entries = file.metadata().file_metadata().key_value_metadata();
        let entry = |key: &str| {
            let entry = entries?.iter().find(|entry| entry.key == key)?;
            entry.value.as_deref()
        };

        let foreign_file = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "the file has no valid Labkeeper footer",
            )
        };
        let text = entry(FOOTER_KEY).ok_or_else(foreign_file)?;
        let footer = FileFooter::from_text(text).ok_or_else(foreign_file)?;

        if let Some(entry) = entry(CHECKSUMS_KEY) {
            let (data_bytes, _) = footer.data.ok_or_else(foreign_file)?;
            let checksums = BlockChecksums::parse(entry, text, data_bytes)?;
            source.checksums.get_or_init(|| checksums);
        }

        Ok(Self {
            file,
            source,
            footer,
            interval_ms,
            rollups: OnceLock::new(),
            origins: OnceLock::new(),
        })
    }

    /// Returns the embedded file of rollups over intervals of [`FINE_ROLLUP_MS`], if there is one.
    pub(crate) fn rollups(&self) -> io::Result<Option<&Self>> {
        self.embedded(self.footer.rollups, &self.rollups)
    }

    /// Returns the embedded file of row origins, if there is one.
    pub(crate) fn origins(&self) -> io::Result<Option<&Self>> {
        self.embedded(self.footer.origins, &self.origins)
    }

    fn embedded<'r>(
        &self,
        location: Option<(u64, u64)>,
        cache: &'r OnceLock<Box<Self>>,
    ) -> io::Result<Option<&'r Self>> {
        let Some((from, bytes)) = location else {
            return Ok(None);
        };

        if cache.get().is_none() {
            let source = FileRange::new(self.source.file.clone(), from, bytes);
            // If another thread set it first, that thread opened the same file.
            let _ = cache.set(Box::new(Self::open_range(source, FINE_ROLLUP_MS)?));
        }

        Ok(cache.get().map(Box::as_ref))
    }

    /// Opens a file that is in memory.
    ///
    /// # Errors
    /// Returns `InvalidData` if the file is corrupt or was not written by Labkeeper.
    pub fn from_bytes(bytes: Bytes) -> io::Result<Self> {
        Self::open(Arc::new(MemoryFile(bytes)))
    }

    /// Reads the whole file to detect corruption.
    pub fn verify(&self) -> io::Result<()> {
        if let Some((bytes, crc32)) = self.footer.data {
            let mut hasher = crc32fast::Hasher::new();
            for offset in (0..bytes).step_by(READ_BYTES) {
                let block = self
                    .source
                    .get_bytes(
                        offset,
                        READ_BYTES.min(usize::try_from(bytes - offset).unwrap_or(READ_BYTES)),
                    )
                    .map_err(invalid_data)?;
                hasher.update(&block);
            }

            let is_intact = hasher.finalize() == crc32;
            return if is_intact {
                Ok(())
            } else {
                Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the file's checksum does not match its contents",
                ))
            };
        }

        // Without a checksum, only decoding every row can show corruption.
        let mut cursor = Cursor::new(self);
        self.footer
            .tags()
            .try_for_each(|tag| cursor.rows(tag.rows, i64::MIN, i64::MAX).map(drop))
    }

    /// Returns the periods in which a tag has neither a sample nor a gap for too long. A file of
    /// hourly rollups has none.
    pub fn silences(&self) -> io::Result<Vec<Silence>> {
        let mut cursor = Cursor::new(self);
        let mut result = vec![];
        let spans = effective_spans(self.footer.chunks.iter().map(|(_, span)| span));
        let tables: BTreeMap<_, usize> = self
            .footer
            .chunks
            .iter()
            .map(|(table, span)| (span.key(), *table))
            .collect();

        for tag in self.footer.tags().filter(|tag| tag.every_ms > 0) {
            let tag_spans = spans.iter().filter(|span| {
                tables
                    .get(&span.key())
                    .is_some_and(|table| tag.is_in(*table))
            });
            let times = cursor.times(tag.rows.clone())?;
            let periods = find_silences(
                tag_spans.map(|span| (span, i64::from(tag.every_ms))),
                &times,
            );
            result.extend(periods.into_iter().map(|(from_ms, to_ms)| Silence {
                tag: tag.tag.to_owned(),
                from_ms,
                to_ms,
            }));
        }

        Ok(result)
    }

    pub fn footer(&self) -> &FileFooter {
        &self.footer
    }

    /// Returns the segment of the file's tags, or `None` if the file has no rows.
    pub fn segment(&self) -> Option<&str> {
        let first_tag = self
            .file
            .metadata()
            .row_groups()
            .first()?
            .columns()
            .first()?
            .statistics()?
            .min_bytes_opt()?;
        Some(std::str::from_utf8(first_tag).ok()?.split_once('/')?.0)
    }

    /// Returns whether the rows are hourly rollups.
    pub fn is_hourly(&self) -> bool {
        self.file
            .metadata()
            .file_metadata()
            .schema_descr()
            .num_columns()
            > COLUMNS
    }

    /// Returns whether the rows are hourly rollups of imports. A tag can then have several lines in
    /// the footer for the same hour, in the order of the imports.
    pub(crate) fn has_imported_hours(&self) -> bool {
        let mut spans = self.footer.chunks.iter().map(|(_, span)| span);
        self.is_hourly() && spans.any(|span| span.is_imported())
    }

    /// Reads the rows in the range `rows` that have `from <= time < to`, and the row before them.
    pub fn rows(&self, rows: Range<usize>, from_ms: i64, to_ms: i64) -> io::Result<Rows> {
        Cursor::new(self).rows(rows, from_ms, to_ms)
    }
}

/// Reads rows in ascending order without decompressing a page twice.
pub(crate) struct Cursor<'r> {
    reader: &'r HistoryFile,
    group: Option<RowGroup>,
}

/// An open row group.
struct RowGroup {
    /// The group's range of rows in the file.
    rows: Range<usize>,
    time: ColumnCursor<Int64Type>,
    value: ColumnCursor<DoubleType>,
    /// `None` if the group has no text values.
    text: Option<ColumnCursor<ByteArrayType>>,
    quality: QualityColumn,
    /// The `min`, `max` and `held_ms` columns. Only rollup files have them.
    rollups: Option<[ColumnCursor<DoubleType>; 3]>,
    /// Only hourly rollups have these columns, and only since version 0.6.
    resolved: Option<ResolvedColumns>,
    /// Length of the interval that a rollup covers.
    interval_ms: i64,
}

enum QualityColumn {
    /// All rows have this code.
    Uniform(u8),
    Mixed(Box<ColumnCursor<ByteArrayType>>),
}

impl<'r> Cursor<'r> {
    pub(crate) fn new(reader: &'r HistoryFile) -> Self {
        Self {
            reader,
            group: None,
        }
    }

    pub(crate) fn rows(
        &mut self,
        rows: Range<usize>,
        from_ms: i64,
        to_ms: i64,
    ) -> io::Result<Rows> {
        let mut result = Rows::default();
        let mut row = rows.start;
        while row < rows.end {
            let group = self.open(row).map_err(invalid_data)?;
            let until = rows.end.min(group.rows.end);
            group
                .read(row..until, from_ms, to_ms, &mut result)
                .map_err(invalid_data)?;
            row = until;
        }

        Ok(result)
    }

    /// Reads only the timestamps of `rows`.
    fn times(&mut self, rows: Range<usize>) -> io::Result<Vec<i64>> {
        let mut result = vec![];
        let mut row = rows.start;
        while row < rows.end {
            let group = self.open(row).map_err(invalid_data)?;
            let until = rows.end.min(group.rows.end);
            result.extend(group.time.read(row..until).map_err(invalid_data)?.values);
            row = until;
        }

        Ok(result)
    }

    /// Returns the row group that contains `row`, positioned at or before that row.
    fn open(&mut self, row: usize) -> Result<&mut RowGroup> {
        if !self
            .group
            .as_ref()
            .is_some_and(|group| group.rows.contains(&row) && group.time.next_row <= row)
        {
            let mut from = 0;
            let metadata = self.reader.file.metadata();
            let position = metadata.row_groups().iter().position(|group| {
                let until = from + usize::try_from(group.num_rows()).unwrap_or(0);
                if row < until {
                    return true;
                }
                from = until;
                false
            });
            let number = position
                .ok_or_else(|| ParquetError::General(format!("the file has no row {row}")))?;

            let group = self.reader.file.get_row_group(number)?;
            self.group = Some(RowGroup::open(
                group.as_ref(),
                from,
                self.reader.interval_ms,
            )?);
        }

        self.group
            .as_mut()
            .ok_or_else(|| ParquetError::General("no row group".to_owned()))
    }
}

impl RowGroup {
    fn open(group: &dyn RowGroupReader, from: usize, interval_ms: i64) -> Result<Self> {
        let rows = from..from + usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        let time = ColumnCursor::open(group, 1, from)?;
        let value = ColumnCursor::open(group, 2, from)?;

        let rollup_column = |column| ColumnCursor::open(group, column, from);
        let rollups = if group.num_columns() > COLUMNS {
            Some([rollup_column(5)?, rollup_column(6)?, rollup_column(7)?])
        } else {
            None
        };
        let resolved = (group.num_columns() >= RESOLVED_COLUMNS)
            .then(|| ResolvedColumns::open(group, from))
            .transpose()?;

        // Most samples are good numbers. Skipping the text and quality columns cuts the time to
        // read a day to a fifth. They are not even opened, because that sets up a decompressor.
        let statistics = |column: usize| group.metadata().column(column).statistics();
        let has_text = statistics(3)
            .and_then(Statistics::null_count_opt)
            .is_none_or(|nulls| nulls < rows.len() as u64);
        let text = has_text
            .then(|| ColumnCursor::open(group, 3, from))
            .transpose()?;

        let bounds = statistics(4)
            .filter(|statistics| statistics.min_is_exact() && statistics.max_is_exact());
        let bounds = bounds
            .and_then(|statistics| statistics.min_bytes_opt().zip(statistics.max_bytes_opt()));
        let quality = match bounds {
            Some((min, max)) if min == max => QualityColumn::Uniform(quality_code(min)),
            _ => QualityColumn::Mixed(Box::new(ColumnCursor::open(group, 4, from)?)),
        };

        Ok(Self {
            rows,
            time,
            value,
            text,
            quality,
            rollups,
            resolved,
            interval_ms,
        })
    }

    fn read(
        &mut self,
        rows: Range<usize>,
        from_ms: i64,
        to_ms: i64,
        into: &mut Rows,
    ) -> Result<()> {
        let times = self.time.read(rows.clone())?.values;
        let from = times
            .partition_point(|time| *time < from_ms)
            .saturating_sub(1);
        let until = times.partition_point(|time| *time < to_ms).max(from);
        if from == until {
            return Ok(());
        }

        let times = &times[from..until];
        let wanted = rows.start + from..rows.start + until;
        let values = self.value.read(wanted.clone())?;
        let texts = self
            .text
            .as_mut()
            .map(|text| text.read(wanted.clone()))
            .transpose()?;
        let qualities = match &mut self.quality {
            QualityColumn::Uniform(code) => vec![*code; wanted.len()],
            QualityColumn::Mixed(column) => quality_codes(&column.read(wanted.clone())?.values),
        };

        let rollups = match &mut self.rollups {
            Some([min, max, held_ms]) => Some([
                min.read(wanted.clone())?,
                max.read(wanted.clone())?,
                held_ms.read(wanted.clone())?,
            ]),
            None => None,
        };

        if texts.is_none() && rollups.is_none() && values.values.len() == times.len() {
            into.extend_numbers(times, &values.values, &qualities);
            return Ok(());
        }

        let resolved = self.resolved.as_mut().map(|columns| columns.read(wanted));
        let mut resolved = resolved.transpose()?.into_iter().flatten();

        let mut texts = texts.into_iter().flat_map(ColumnValues::rows);
        let mut rollups = rollups.map(|rollups| rollups.map(ColumnValues::rows));
        for ((time, value), quality) in times.iter().zip(values.rows()).zip(qualities) {
            let text = texts
                .next()
                .flatten()
                .map(|text| String::from_utf8_lossy(text.data()).into_owned());
            let stored = StoredValue::from_columns(value, text, quality);
            let (last, has_imports) = resolved.next().unwrap_or_default();
            match rollups
                .as_mut()
                .map(|rollups| rollups.each_mut().map(|column| column.next().flatten()))
            {
                Some([Some(min), Some(max), Some(held_ms)]) => into.push_rollup(
                    *time,
                    stored,
                    Rollup {
                        min,
                        max,
                        held_ms,
                        interval_ms: self.interval_ms,
                        last,
                        has_imports,
                    },
                ),
                _ => into.push(*time, stored),
            }
        }

        Ok(())
    }
}

/// The columns that tell how a rollup ends, and what it has of imports.
struct ResolvedColumns {
    last: ColumnCursor<DoubleType>,
    last_quality: ColumnCursor<ByteArrayType>,
    last_is_imported: ColumnCursor<BoolType>,
    has_imports: ColumnCursor<BoolType>,
}

impl ResolvedColumns {
    fn open(group: &dyn RowGroupReader, from: usize) -> Result<Self> {
        Ok(Self {
            last: ColumnCursor::open(group, LAST_COLUMN, from)?,
            last_quality: ColumnCursor::open(group, LAST_COLUMN + 1, from)?,
            last_is_imported: ColumnCursor::open(group, LAST_COLUMN + 2, from)?,
            has_imports: ColumnCursor::open(group, LAST_COLUMN + 3, from)?,
        })
    }

    /// Returns the last value of each row, and whether the row has imports.
    fn read(&mut self, rows: Range<usize>) -> Result<Vec<(Option<LastValue>, bool)>> {
        let numbers = self.last.read(rows.clone())?.rows();
        let keywords = self.last_quality.read(rows.clone())?.rows();
        let is_imported = self.last_is_imported.read(rows.clone())?.rows();
        let has_imports = self.has_imports.read(rows)?.rows();

        let last_values = numbers.zip(keywords).zip(is_imported);
        let last_values = last_values.map(|((number, keyword), is_imported)| {
            let value = StoredValue::from_columns(number, None, quality_code(keyword?.data()));
            Some(LastValue {
                number: value.number,
                quality_byte: value.quality_byte,
                is_imported: is_imported == Some(true),
            })
        });
        let has_imports = has_imports.map(|flag| flag == Some(true));
        Ok(last_values.zip(has_imports).collect())
    }
}

/// One column of a row group.
struct ColumnCursor<T: DataType> {
    reader: ColumnReaderImpl<T>,
    /// The next row to read.
    next_row: usize,
}

/// The contents of a column for a range of rows.
struct ColumnValues<V> {
    /// The non-null values.
    values: Vec<V>,
    /// The Parquet definition levels. A level is above zero for each row that has a value. The list
    /// is empty if the column is not nullable.
    levels: Vec<i16>,
}

impl<V> ColumnValues<V> {
    /// Returns one item per row. `None` is null.
    fn rows(self) -> impl Iterator<Item = Option<V>> {
        let rows = self.values.len().max(self.levels.len());
        let mut values = self.values.into_iter();
        (0..rows).map(move |row| {
            if self.levels.get(row).is_none_or(|level| *level > 0) {
                values.next()
            } else {
                None
            }
        })
    }
}

impl<T: DataType> ColumnCursor<T> {
    /// Opens a column of the group that starts at the row `from`.
    fn open(group: &dyn RowGroupReader, column: usize, from: usize) -> Result<Self> {
        let Some(reader) = T::get_column_reader(group.get_column_reader(column)?) else {
            let name = group.metadata().column(column).column_descr().name();
            let message = format!("column {name} has an unexpected type");
            return Err(ParquetError::General(message));
        };

        Ok(Self {
            reader,
            next_row: from,
        })
    }

    /// Reads `rows`, which must not start before the next unread row.
    fn read(&mut self, rows: Range<usize>) -> Result<ColumnValues<T::T>> {
        self.reader.skip_records(rows.start - self.next_row)?;

        let mut values = Vec::with_capacity(rows.len());
        let mut levels = vec![];
        let (count, ..) =
            self.reader
                .read_records(rows.len(), Some(&mut levels), None, &mut values)?;
        self.next_row = rows.end;

        if count != rows.len() {
            return Err(ParquetError::General(format!(
                "the column ends after {count} of {} rows",
                rows.len()
            )));
        }

        Ok(ColumnValues { values, levels })
    }
}

/// Converts quality keywords to codes. Most rows repeat the previous keyword, so each run is looked
/// up once.
fn quality_codes(keywords: &[ByteArray]) -> Vec<u8> {
    let runs = keywords.chunk_by(|keyword, next| keyword.data() == next.data());
    runs.flat_map(|run| std::iter::repeat_n(quality_code(run[0].data()), run.len()))
        .collect()
}

/// Returns the code of a quality keyword. An unknown keyword, written by a later version, is
/// treated as bad.
fn quality_code(keyword: &[u8]) -> u8 {
    static CODES: LazyLock<BTreeMap<&'static [u8], u8>> = LazyLock::new(|| {
        // All unknown codes share the keyword of a known one. In reverse order, the lowest code of
        // a keyword is inserted last and wins.
        (1..64)
            .rev()
            .map(|number| (QualityByte(number).quality().as_str().as_bytes(), number))
            .collect()
    });
    CODES.get(keyword).copied().unwrap_or(u8::MAX >> 2)
}
