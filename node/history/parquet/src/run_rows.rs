//! Encodes and decodes the rows of runs. Each column of the run is an optional Parquet column of
//! the same name, and an array is a list.
//!
//! The footer has the entries `unit:COLUMN`, and `inner_shape:COLUMN` for an array of several
//! dimensions, whose list is in row-major order.

use crate::invalid_data;
use bytes::Bytes;
use labkeeper_history::runs::table::{ABSENT, Column, ROWS_MAX, Table, cells, element_bytes};
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnDescriptor, Type};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

const ELEMENTS: [&str; 13] = [
    "f64", "f32", "i64", "u64", "i32", "u32", "i16", "u16", "i8", "u8", "bool", "time", "text",
];
/// The footer's entry with the writer's position.
const POSITION_KEY: &str = "labkeeper.position";

/// A file of rows that is encoded one row group at a time.
pub struct RunWriter(SerializedFileWriter<Vec<u8>>);

impl RunWriter {
    /// Starts a file with the columns of `header`. `entries` are added to the footer.
    pub fn new(header: &Table, entries: &[(&str, &str)]) -> io::Result<Self> {
        let mut footer: Vec<KeyValue> = entries
            .iter()
            .map(|(key, value)| KeyValue::new((*key).to_owned(), (*value).to_owned()))
            .collect();
        for column in header.columns() {
            let shape: Vec<String> = column.inner_shape.iter().map(u32::to_string).collect();
            for (key, value) in [
                ("unit", column.unit.clone()),
                ("inner_shape", shape.join(",")),
            ] {
                if !value.is_empty() {
                    footer.push(KeyValue::new(format!("{key}:{}", column.name), value));
                }
            }
        }

        let properties = WriterProperties::builder()
            .set_created_by("labkeeper".to_owned())
            .set_compression(Compression::ZSTD(
                ZstdLevel::try_new(1).map_err(invalid_data)?,
            ))
            .set_dictionary_enabled(false)
            .set_statistics_enabled(EnabledStatistics::None)
            .set_offset_index_disabled(true)
            .set_key_value_metadata(Some(footer))
            .build();

        let fields = header
            .columns()
            .iter()
            .map(|column| field(column).map(Arc::new))
            .collect::<Result<_>>()
            .map_err(invalid_data)?;
        let schema = Type::group_type_builder("run")
            .with_fields(fields)
            .build()
            .map_err(invalid_data)?;

        SerializedFileWriter::new(vec![], Arc::new(schema), Arc::new(properties))
            .map(Self)
            .map_err(invalid_data)
    }

    /// Encodes rows that have the header's columns. Returns the next bytes of the file.
    ///
    /// # Errors
    /// Fails if the rows have other columns.
    pub fn write(&mut self, table: &Table) -> io::Result<Vec<u8>> {
        if table.rows() > 0 {
            let mut group = self.0.next_row_group().map_err(invalid_data)?;
            for column in table.columns() {
                let mut writer = group
                    .next_column()
                    .map_err(invalid_data)?
                    .ok_or_else(|| io::Error::other("too many columns"))?;
                write_column(writer.untyped(), column).map_err(invalid_data)?;
                writer.close().map_err(invalid_data)?;
            }
            group.close().map_err(invalid_data)?;
        }

        // The writer counts its bytes itself, so the offsets in the footer stay right.
        self.0.flush()?;
        Ok(std::mem::take(self.0.inner_mut()))
    }

    /// Returns the last bytes of the file.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        self.0.into_inner().map_err(invalid_data)
    }
}

/// Encodes a stored file of rows.
pub fn write_run_rows(table: &Table, position: &str) -> io::Result<Vec<u8>> {
    let mut writer = RunWriter::new(table, &[(POSITION_KEY, position)])?;
    let mut file = writer.write(table)?;
    file.extend(writer.finish()?);
    Ok(file)
}

/// A stored file of rows. The caller has verified its checksum.
pub struct RunReader {
    file: SerializedFileReader<Bytes>,
    /// The columns, without rows.
    pub header: Table,
    /// The position that the writer has stored with the last row.
    pub position: String,
}

impl RunReader {
    /// Reads the footer.
    pub fn open(bytes: Bytes) -> io::Result<Self> {
        let file = SerializedFileReader::new(bytes).map_err(invalid_data)?;
        let metadata = file.metadata().file_metadata();
        let entries = metadata.key_value_metadata().into_iter().flatten();
        let footer: BTreeMap<&str, &str> = entries
            .filter_map(|entry| Some((entry.key.as_str(), entry.value.as_deref()?)))
            .collect();

        let columns: Option<Vec<Column>> = metadata
            .schema_descr()
            .columns()
            .iter()
            .map(|column| describe(column, &footer))
            .collect();
        let header = columns
            .ok_or_else(|| "a column has an unknown type".to_owned())
            .and_then(Table::new)
            .map_err(io::Error::other)?;
        let position = footer
            .get(POSITION_KEY)
            .copied()
            .unwrap_or_default()
            .to_owned();

        Ok(Self {
            file,
            header,
            position,
        })
    }

    /// Decodes the columns that `wanted` has too. It decodes none of a file that has no such
    /// column.
    pub fn read(&self, wanted: &Table) -> io::Result<Table> {
        let mut columns = vec![];
        for (place, column) in self.header.columns().iter().enumerate() {
            if wanted
                .columns()
                .iter()
                .any(|other| other.name == column.name)
            {
                let mut column = column.clone();
                for group in 0..self.file.num_row_groups() {
                    let reader = self
                        .file
                        .get_row_group(group)
                        .and_then(|group| group.get_column_reader(place));
                    reader
                        .and_then(|reader| read_column(reader, &mut column))
                        .map_err(invalid_data)?;
                }
                columns.push(column);
            }
        }

        Table::new(columns).map_err(io::Error::other)
    }
}

fn parquet_type(element: &str) -> (Physical, Option<LogicalType>) {
    let integer = |physical, bits| {
        (
            physical,
            Some(LogicalType::integer(bits, element.starts_with('i'))),
        )
    };

    match element {
        "f64" => (Physical::DOUBLE, None),
        "f32" => (Physical::FLOAT, None),
        "i64" | "u64" => integer(Physical::INT64, 64),
        "i32" | "u32" => integer(Physical::INT32, 32),
        "i16" | "u16" => integer(Physical::INT32, 16),
        "i8" | "u8" => integer(Physical::INT32, 8),
        "bool" => (Physical::BOOLEAN, None),
        "time" => (
            Physical::INT64,
            Some(LogicalType::timestamp(true, TimeUnit::NANOS)),
        ),
        _ => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
    }
}

fn field(column: &Column) -> Result<Type> {
    let (physical, logical) = parquet_type(&column.element);
    if !column.array {
        return Type::primitive_type_builder(&column.name, physical)
            .with_logical_type(logical)
            .with_repetition(Repetition::OPTIONAL)
            .build();
    }

    let element = Type::primitive_type_builder("element", physical)
        .with_logical_type(logical)
        .with_repetition(Repetition::REQUIRED)
        .build()?;
    let list = Type::group_type_builder("list")
        .with_repetition(Repetition::REPEATED)
        .with_fields(vec![Arc::new(element)])
        .build()?;
    let outer = Type::group_type_builder(&column.name)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(Some(LogicalType::List));
    outer.with_fields(vec![Arc::new(list)]).build()
}

fn describe(column: &ColumnDescriptor, footer: &BTreeMap<&str, &str>) -> Option<Column> {
    let name = column.path().parts().first()?.clone();
    let stored = (column.physical_type(), column.logical_type_ref().cloned());
    let element = ELEMENTS
        .into_iter()
        .find(|element| parquet_type(element) == stored)?
        .to_owned();

    let entry = |key: &str| {
        footer
            .get(format!("{key}:{name}").as_str())
            .copied()
            .unwrap_or_default()
    };
    let inner_shape = entry("inner_shape")
        .split_terminator(',')
        .map(|length| length.parse().ok())
        .collect::<Option<_>>()?;

    Some(Column {
        unit: entry("unit").to_owned(),
        name,
        element,
        array: column.max_rep_level() > 0,
        inner_shape,
        ..Column::default()
    })
}

fn write_column(writer: &mut ColumnWriter<'_>, column: &Column) -> Result<()> {
    let data = column.data.as_slice();
    match writer {
        ColumnWriter::DoubleColumnWriter(writer) => {
            write_values(writer, column, &elements(data, f64::from_le_bytes))
        }
        ColumnWriter::FloatColumnWriter(writer) => {
            write_values(writer, column, &elements(data, f32::from_le_bytes))
        }
        ColumnWriter::Int64ColumnWriter(writer) => {
            write_values(writer, column, &elements(data, i64::from_le_bytes))
        }
        ColumnWriter::BoolColumnWriter(writer) => {
            write_values(writer, column, &elements(data, |[byte]: [u8; 1]| byte != 0))
        }
        ColumnWriter::Int32ColumnWriter(writer) => {
            let values: Vec<i32> = match column.element.as_str() {
                "u8" => elements(data, |bytes| u8::from_le_bytes(bytes).into()),
                "i8" => elements(data, |bytes| i8::from_le_bytes(bytes).into()),
                "u16" => elements(data, |bytes| u16::from_le_bytes(bytes).into()),
                "i16" => elements(data, |bytes| i16::from_le_bytes(bytes).into()),
                _ => elements(data, i32::from_le_bytes),
            };
            write_values(writer, column, &values)
        }
        ColumnWriter::ByteArrayColumnWriter(writer) => write_values(
            writer,
            column,
            &cells(column)
                .flatten()
                .map(|text| ByteArray::from(text.to_vec()))
                .collect::<Vec<_>>(),
        ),
        _ => Err(ParquetError::General("unknown column type".to_owned())),
    }
}

fn elements<T, const N: usize>(data: &[u8], convert: impl Fn([u8; N]) -> T) -> Vec<T> {
    data.as_chunks::<N>()
        .0
        .iter()
        .map(|bytes| convert(*bytes))
        .collect()
}

/// The definition level is 0 without a value, 1 for a scalar or an empty array, and 2 for an
/// element of an array. The repetition level is 0 at the start of a row.
fn write_values<T: DataType>(
    writer: &mut ColumnWriterImpl<'_, T>,
    column: &Column,
    values: &[T::T],
) -> Result<()> {
    let mut definitions = Vec::<i16>::new();
    let mut repetitions = Vec::<i16>::new();

    for length in &column.lengths {
        let count = if column.array {
            usize::try_from(*length).unwrap_or(0)
        } else {
            0
        };
        if count == 0 {
            definitions.push(i16::from(*length != ABSENT));
        } else {
            definitions.resize(definitions.len() + count, 2);
        }
        repetitions.push(0);
        repetitions.resize(definitions.len(), 1);
    }

    writer
        .write_batch(
            values,
            Some(&definitions),
            column.array.then_some(repetitions.as_slice()),
        )
        .map(drop)
}

fn read_column(reader: ColumnReader, column: &mut Column) -> Result<()> {
    let size = element_bytes(&column.element).unwrap_or(1);
    match reader {
        ColumnReader::DoubleColumnReader(reader) => read_values(reader, column, |value, data| {
            data.extend_from_slice(&value.to_le_bytes())
        }),
        ColumnReader::FloatColumnReader(reader) => read_values(reader, column, |value, data| {
            data.extend_from_slice(&value.to_le_bytes())
        }),
        ColumnReader::Int64ColumnReader(reader) => read_values(reader, column, |value, data| {
            data.extend_from_slice(&value.to_le_bytes())
        }),
        ColumnReader::Int32ColumnReader(reader) => read_values(reader, column, |value, data| {
            data.extend_from_slice(&value.to_le_bytes()[..size])
        }),
        ColumnReader::BoolColumnReader(reader) => {
            read_values(reader, column, |value, data| data.push(u8::from(*value)))
        }
        ColumnReader::ByteArrayColumnReader(reader) => read_values(reader, column, |text, data| {
            data.extend_from_slice(text.data())
        }),
        _ => Err(ParquetError::General("unknown column type".to_owned())),
    }
}

fn read_values<T: DataType>(
    mut reader: ColumnReaderImpl<T>,
    column: &mut Column,
    append: impl Fn(&T::T, &mut Vec<u8>),
) -> Result<()> {
    let mut definitions = Vec::<i16>::new();
    let mut repetitions = Vec::<i16>::new();
    let mut values = Vec::<T::T>::new();
    reader.read_records(
        ROWS_MAX + 1,
        Some(&mut definitions),
        Some(&mut repetitions),
        &mut values,
    )?;

    let size = element_bytes(&column.element).unwrap_or(1);
    let value_level = 1 + i16::from(column.array);
    let mut values = values.iter();
    let mut start = 0;
    while start < definitions.len() {
        let further = repetitions
            .get(start + 1..)
            .unwrap_or_default()
            .iter()
            .take_while(|level| **level > 0)
            .count();

        let before = column.data.len();
        if definitions[start] == value_level {
            values
                .by_ref()
                .take(1 + further)
                .for_each(|value| append(value, &mut column.data));
        }

        let length = i32::try_from((column.data.len() - before) / size).unwrap_or(i32::MAX);
        column.lengths.push(if definitions[start] == 0 {
            ABSENT
        } else {
            length
        });
        start += 1 + further;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a column of each type, as scalars and as arrays, with missing values and empty
    /// arrays.
    fn all_types() -> Table {
        let mut columns = vec![];
        for (element, array) in ELEMENTS
            .into_iter()
            .flat_map(|element| [(element, false), (element, true)])
        {
            if array && matches!(element, "time" | "text") {
                continue;
            }
            let lengths = if array || element == "text" {
                vec![4, ABSENT, 0, 2]
            } else {
                vec![1, ABSENT, 1, 1]
            };
            let bytes = usize::try_from(lengths.iter().sum::<i32>() + 1).expect("a count")
                * element_bytes(element).expect("a type");
            let byte = |n: u8| {
                if matches!(element, "bool" | "text") {
                    n % 2
                } else {
                    0xf0 - n
                }
            };
            let name = format!("a/b.{element} {array}");
            let data = (0..).map(byte).take(bytes).collect();
            let inner_shape = if array { vec![2, 1] } else { vec![] };
            columns.push(Column {
                name,
                unit: "µV".into(),
                element: element.into(),
                array,
                inner_shape,
                lengths,
                data,
            });
        }
        Table::new(columns).expect("a table")
    }

    #[test]
    fn every_type_is_read_as_it_was_written() {
        for table in [all_types(), all_types().header(|_| true), Table::default()] {
            let reader = RunReader::open(write_run_rows(&table, "here").expect("a file").into())
                .expect("a footer");
            assert_eq!(reader.position, "here");
            assert_eq!(reader.read(&reader.header).expect("rows"), table);
        }
    }
}
