//! Gives the Parquet reader the bytes of a file, or of a file that is embedded in another.

use crate::checksums::BlockChecksums;
use bytes::Bytes;
use labkeeper_disk::LogFile;
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};
use std::io::{self, BufReader, Read};
use std::sync::{Arc, OnceLock};

/// A byte range of a file for the `parquet` crate to read: either the whole file or an embedded
/// one.
#[derive(Clone)]
pub(crate) struct FileRange {
    pub(crate) file: Arc<dyn LogFile>,
    from: u64,
    bytes: u64,
    /// Set when the footer has been read, if it has checksums. All clones then verify their reads.
    pub(crate) checksums: Arc<OnceLock<BlockChecksums>>,
}

/// Reads a byte range sequentially.
pub(crate) struct RangeReader {
    source: FileRange,
    offset: u64,
}

impl FileRange {
    pub(crate) fn new(file: Arc<dyn LogFile>, from: u64, bytes: u64) -> Self {
        Self {
            file,
            from,
            bytes,
            checksums: Arc::default(),
        }
    }

    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = |buffer: &mut [u8], offset| self.file.read(buffer, self.from + offset);

        match self.checksums.get() {
            Some(checksums) => checksums.read(buffer, offset, read),
            None => read(buffer, offset),
        }
    }
}

impl Length for FileRange {
    fn len(&self) -> u64 {
        self.bytes
    }
}

impl ChunkReader for FileRange {
    type T = BufReader<RangeReader>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        Ok(BufReader::new(RangeReader {
            source: self.clone(),
            offset: start,
        }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        if start
            .checked_add(length as u64)
            .is_none_or(|end| end > self.bytes)
        {
            return Err(ParquetError::EOF(format!(
                "the file has {} bytes, but {length} bytes are expected at offset {start}",
                self.bytes
            )));
        }

        let mut bytes = vec![0; length];
        self.read(&mut bytes, start)?;
        Ok(bytes.into())
    }
}

impl Read for RangeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let remaining =
            usize::try_from(self.source.bytes.saturating_sub(self.offset)).unwrap_or(usize::MAX);
        let length = buffer.len().min(remaining);
        self.source.read(&mut buffer[..length], self.offset)?;
        self.offset += length as u64;
        Ok(length)
    }
}

/// A file that is held in memory.
pub(crate) struct MemoryFile(pub(crate) Bytes);

impl LogFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let slice = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.0.get(offset..)?.get(..buffer.len()));
        buffer.copy_from_slice(slice.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
