//! An append-only file. Each append is one write and one `fdatasync`.
//!
//! ```text
//!   [added][added][added] 0 0 0 0 0 ...      preallocated with zeros, so that a sync need not update file system metadata
//!                        ^ end
//! ```

use crate::folder::LogFile;
use std::io;
use std::sync::Arc;

/// Zeros are written one page at a time. Linux caches a large write as one unit. After a large
/// write, it would count half a megabyte as written whenever a record changes a few bytes in that
/// range.
static PAGE: [u8; 4_096] = [0; 4_096];

/// An append-only file and its write position.
pub struct AppendFile {
    file: Arc<dyn LogFile>,
    end: u64,
    /// The file has been written up to this offset, with data or with zeros.
    preallocated: u64,
    /// Preallocation extends the file to the next multiple of this size.
    step: u64,
}

impl AppendFile {
    /// Wraps a file that has data up to `end`, and only zeros from there to `size`.
    pub fn new(file: Arc<dyn LogFile>, end: u64, size: u64, step: u64) -> Self {
        Self {
            file,
            end,
            preallocated: size,
            step,
        }
    }

    /// Returns the offset of the next append.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Appends bytes. They are durable when this returns.
    ///
    /// # Errors
    /// Returns any I/O error. The bytes then do not count as appended, and the next append
    /// overwrites them.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.end + bytes.len() as u64;
        self.file.write(bytes, self.end)?;

        if end > self.preallocated {
            self.preallocated = (end / self.step + 1) * self.step;
            let mut at = end;
            while at < self.preallocated {
                let page_offset = usize::try_from(at % PAGE.len() as u64).unwrap_or(0);
                self.file.write(&PAGE[page_offset..], at)?;
                at += (PAGE.len() - page_offset) as u64;
            }
        }

        self.file.sync()?;
        self.end = end;
        Ok(())
    }
}
