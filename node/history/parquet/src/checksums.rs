//! The checksums that every read of a history file verifies.
//!
//! A changed byte often still decodes, as a wrong value. The checksum of the whole file would show
//! that, but a query reads only a few pages. Parquet has checksums for pages, which the `parquet`
//! crate cannot write. So the footer has an entry with hexadecimal CRC-32 values: first that of the
//! `labkeeper` entry, then one for each block of the data. Versions before 0.5 ignore it.

use std::io;
use std::iter;

/// Key of the entry in the Parquet footer.
pub(crate) const CHECKSUMS_KEY: &str = "labkeeper.checksums";
/// The size of a block is part of the format. It equals the buffer for reading a page's header, and
/// adds a thousandth to a file.
const BLOCK_BYTES: usize = 8 * 1024;

/// The checksums of the blocks of a file's data, which is everything before the footer.
pub(crate) struct BlockChecksums {
    data_bytes: usize,
    blocks: Vec<u32>,
}

/// Returns the entry for a file with this data and this `labkeeper` entry.
pub(crate) fn checksums_entry(footer_text: &str, data: &[u8]) -> String {
    let checksums: Vec<String> = iter::once(footer_text.as_bytes())
        .chain(data.chunks(BLOCK_BYTES))
        .map(|bytes| format!("{:x}", crc32fast::hash(bytes)))
        .collect();
    checksums.join(" ")
}

impl BlockChecksums {
    /// Parses the entry, and verifies the `labkeeper` entry with it.
    pub(crate) fn parse(entry: &str, footer_text: &str, data_bytes: u64) -> io::Result<Self> {
        let mismatch = || corrupt("the footer does not match its checksum".to_owned());
        let data_bytes = usize::try_from(data_bytes).map_err(|_| mismatch())?;

        let mut checksums = entry
            .split(' ')
            .map(|word| u32::from_str_radix(word, 16).ok());
        let footer_checksum = checksums.next().flatten();
        let blocks: Vec<u32> = checksums.collect::<Option<_>>().ok_or_else(mismatch)?;

        let is_footer_intact = footer_checksum == Some(crc32fast::hash(footer_text.as_bytes()));
        if !is_footer_intact || blocks.len() != data_bytes.div_ceil(BLOCK_BYTES) {
            return Err(mismatch());
        }
        Ok(Self { data_bytes, blocks })
    }

    /// Fills `buffer` with the bytes from `offset`, and verifies the blocks that contain them.
    /// `read` does the same without verifying.
    pub(crate) fn read(
        &self,
        buffer: &mut [u8],
        offset: u64,
        read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(start) = usize::try_from(offset)
            .ok()
            .filter(|start| *start < self.data_bytes)
        else {
            return read(buffer, offset);
        };

        // A buffered read can continue into the footer, which has no blocks.
        let end = start + buffer.len();
        let first_block = start / BLOCK_BYTES;
        let blocks_start = first_block * BLOCK_BYTES;
        let blocks_end = end.next_multiple_of(BLOCK_BYTES).min(self.data_bytes);

        let mut bytes = vec![0; blocks_end.max(end) - blocks_start];
        read(&mut bytes, blocks_start as u64)?;

        let blocks = bytes[..blocks_end - blocks_start].chunks(BLOCK_BYTES);
        for (number, block) in (first_block..).zip(blocks) {
            if crc32fast::hash(block) != self.blocks[number] {
                return Err(corrupt(format!(
                    "block {number} does not match its checksum"
                )));
            }
        }

        buffer.copy_from_slice(&bytes[start - blocks_start..end - blocks_start]);
        Ok(())
    }
}

fn corrupt(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA_BYTES: usize = 2 * BLOCK_BYTES + 100;
    const FILE_BYTES: usize = DATA_BYTES + 50;

    #[test]
    fn read_fails_exactly_if_it_touches_a_changed_block() {
        let intact: Vec<u8> = (0..=250).cycle().take(FILE_BYTES).collect();
        let entry = checksums_entry("footer", &intact[..DATA_BYTES]);
        let checksums = BlockChecksums::parse(&entry, "footer", DATA_BYTES as u64).unwrap();

        let mut file = intact.clone();
        file[BLOCK_BYTES + 7] ^= 1;
        let read_file = |buffer: &mut [u8], offset: u64| {
            buffer.copy_from_slice(&file[usize::try_from(offset).unwrap()..][..buffer.len()]);
            Ok(())
        };

        let edges = [1, BLOCK_BYTES, 2 * BLOCK_BYTES, DATA_BYTES, FILE_BYTES - 1];
        let offsets = edges.map(|edge| [edge - 1, edge, edge + 1]).concat();
        for &start in &offsets {
            for &end in offsets.iter().filter(|end| **end > start) {
                let mut buffer = vec![0; end - start];
                let result = checksums.read(&mut buffer, start as u64, read_file);

                let is_changed = start < 2 * BLOCK_BYTES && end > BLOCK_BYTES;
                assert_eq!(result.is_err(), is_changed, "{start}..{end}");
                assert!(is_changed || buffer == intact[start..end], "{start}..{end}");
            }
        }
    }

    #[test]
    fn changed_footer_or_entry_is_refused() {
        let entry = checksums_entry("footer", b"data");
        let parse = |entry: &str, footer| BlockChecksums::parse(entry, footer, 4);

        assert!(parse(&entry, "footer").is_ok());
        assert!(parse(&entry, "fooler").is_err());
        assert!(parse(&format!("{entry} 0"), "footer").is_err());
        assert!(parse(&format!("{entry}x"), "footer").is_err());
    }
}
