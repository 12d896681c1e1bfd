//! Writes a string column that has few distinct values in long runs, such as the tag and quality
//! columns.
//!
//! ```text
//!   dictionary page   length, 4 | string | length, 4 | string ...       Parquet's PLAIN encoding
//!   data page         bit width, 1 | rows x 2, varint | index ...       RLE_DICTIONARY, using only RLE runs
//! ```
//! The `parquet` crate's writer would hash and compare the string of every row to rediscover these
//! runs. That takes half of the time needed to write a file.

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::column::page::{CompressedPage, Page, PageWriter as _};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, SerializedRowGroupWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

/// A string and the number of consecutive rows that have it, which is at least one.
pub(crate) type StringRun<'w> = (&'w str, usize);

/// Writes `runs` as the next column of the row group. The column has no nulls.
pub(crate) fn write(
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    column: ColumnDescPtr,
    runs: &[StringRun<'_>],
) -> Result<()> {
    let mut strings: Vec<&str> = runs.iter().map(|(string, _)| *string).collect();
    strings.sort_unstable();
    strings.dedup();
    let count = u32::try_from(strings.len())?;
    let rows = u32::try_from(runs.iter().map(|(_, rows)| rows).sum::<usize>())?;

    let mut bytes = TrackedWrite::new(vec![]);
    let mut pages = SerializedPageWriter::new(&mut bytes);
    let dictionary = pages.write_page(compress_page(&dictionary_page(&strings)?, |buf| {
        Page::DictionaryPage {
            buf,
            num_values: count,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        }
    })?)?;
    let data = pages.write_page(compress_page(&data_page(&strings, runs)?, |buf| {
        Page::DataPage {
            buf,
            num_values: rows,
            encoding: Encoding::RLE_DICTIONARY,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        }
    })?)?;

    let [min, max] =
        [strings.first(), strings.last()].map(|string| string.map(|string| (*string).into()));
    let bytes_written = dictionary.bytes_written + data.bytes_written;
    let metadata = ColumnChunkMetaData::builder(column)
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_encodings(vec![
            Encoding::PLAIN,
            Encoding::RLE,
            Encoding::RLE_DICTIONARY,
        ])
        .set_total_compressed_size(bytes_written.try_into()?)
        .set_total_uncompressed_size(
            (dictionary.uncompressed_size + data.uncompressed_size).try_into()?,
        )
        .set_num_values(rows.into())
        .set_dictionary_page_offset(Some(0))
        .set_data_page_offset(data.offset.try_into()?)
        .set_statistics(Statistics::byte_array(min, max, None, Some(0), false))
        .build()?;

    let closed = ColumnCloseResult {
        bytes_written,
        rows_written: rows.into(),
        metadata,
        bloom_filter: None,
        column_index: None,
        offset_index: None,
    };
    group.append_column(&Bytes::from(bytes.into_inner()?), closed)
}

fn compress_page(bytes: &[u8], page: impl FnOnce(Bytes) -> Page) -> Result<CompressedPage> {
    Ok(CompressedPage::new(
        page(zstd::bulk::compress(bytes, 1)?.into()),
        bytes.len(),
    ))
}

fn dictionary_page(strings: &[&str]) -> Result<Vec<u8>> {
    let mut page = vec![];
    for string in strings {
        page.extend(u32::try_from(string.len())?.to_le_bytes());
        page.extend(string.as_bytes());
    }
    Ok(page)
}

/// Encodes the runs. Each string is replaced by its index in the sorted dictionary.
fn data_page(strings: &[&str], runs: &[StringRun<'_>]) -> Result<Vec<u8>> {
    let bits = u8::try_from(usize::BITS - strings.len().leading_zeros())?;
    let mut page = vec![bits];
    for (string, rows) in runs {
        // Parquet uses the same varint encoding as protobuf.
        prost::encode_length_delimiter(2 * rows, &mut page).map_err(std::io::Error::from)?;
        page.extend(
            &strings
                .partition_point(|other| other < string)
                .to_le_bytes()[..bits.div_ceil(8).into()],
        );
    }

    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use parquet::file::reader::{FileReader as _, SerializedFileReader};
    use parquet::file::writer::SerializedFileWriter;
    use parquet::record::RowAccessor as _;
    use parquet::schema::parser::parse_message_type;
    use std::sync::Arc;

    #[test]
    fn parquet_crate_reads_all_rows_at_index_and_length_boundaries() -> Result<()> {
        for (count, longest) in [
            (1, 1),
            (2, 63),
            (3, 64),
            (4, 8_192),
            (255, 2),
            (256, 2),
            (257, 2),
            (65_537, 1),
        ] {
            let strings: Vec<String> = (0..count).map(|number| format!("wört {number}")).collect();
            let twice = strings
                .iter()
                .rev()
                .chain(&strings[..1])
                .map(String::as_str);
            let runs: Vec<StringRun<'_>> = twice.zip([longest, 1].into_iter().cycle()).collect();
            let schema = parse_message_type("message words { required binary word (STRING); }")?;
            let mut file = SerializedFileWriter::new(vec![], Arc::new(schema), Arc::default())?;
            let column = file.schema_descr().column(0);
            let mut group = file.next_row_group()?;
            write(&mut group, column, &runs)?;
            group.close()?;

            let file = SerializedFileReader::new(Bytes::from(file.into_inner()?))?;
            let decoded = file
                .get_row_iter(None)?
                .map(|row| row?.get_string(0).cloned())
                .collect::<Result<Vec<_>>>()?;
            assert!(
                decoded.iter().eq(runs
                    .iter()
                    .flat_map(|(string, rows)| std::iter::repeat_n(string, *rows))),
                "{count} strings"
            );
            let statistics = file
                .metadata()
                .row_group(0)
                .column(0)
                .statistics()
                .expect("statistics");
            assert_eq!(
                statistics.min_bytes_opt(),
                strings.iter().map(String::as_bytes).min()
            );
            assert_eq!(
                statistics.max_bytes_opt(),
                strings.iter().map(String::as_bytes).max()
            );
            assert!(statistics.min_is_exact() && statistics.max_is_exact());
        }
        Ok(())
    }
}
