//! Encodes and decodes history files. They are standard Parquet, sorted by tag and time, so other
//! programs can read them. The caller decides when and where a file is stored.
//!
//! ```text
//!   tag      "cryo/chiller-1/outlet_temperature"
//!   time     UTC, milliseconds
//!   value    f64; null where there is no number, and in a sample of bad quality
//!   text     values that an f64 cannot represent
//!   quality  "good", "bad:timeout"
//! ```
//!
//! Older history is stored as hourly rollups in files with three more columns. In those files,
//! `value` is the time-weighted mean, `min` and `max` are the extremes, and `held_ms` is how long a
//! value was known.
//!
//! A merged file embeds up to two smaller Parquet files before its footer. One holds five-minute
//! rollups, so that the trend of a day can be drawn without reading every sample. The other records
//! which chunk each row came from. Other programs ignore both.
//!
//! The footer's `labkeeper` entry lists the rows of each tag and the chunks that they came from.
//! Pages of times and values end at tag boundaries, so a reader can skip the preceding tags without
//! decompressing them. A second entry has checksums, which `checksums.rs` describes.
//!
//! The rows of runs have a format of their own, which `run_rows.rs` describes.

mod checksums;
mod contents;
mod export;
mod file_range;
mod merge;
mod origins;
mod read;
mod rle_column;
mod rollups;
mod run_rows;
mod scanner;
mod write;

pub use export::ExportWriter;
pub use merge::merge;
pub use read::HistoryFile;
pub use rollups::{build_hourly_rollups, write_hourly_rollups};
pub use run_rows::{RunReader, RunWriter, write_run_rows};
pub use scanner::TagScanner;
pub use write::write_chunk;

use parquet::errors::ParquetError;
use std::io;

/// Key of Labkeeper's entry in the Parquet footer.
const FOOTER_KEY: &str = "labkeeper";

fn invalid_data(error: ParquetError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
#[path = "lib_tests.rs"]
mod tests;
