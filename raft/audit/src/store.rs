//! One directory of archive files, all from one hash chain.
//!
//! ```text
//!   000000001001-000000002000.lka           written once: synced under a temporary name, read back, and renamed
//!   000000002001-000000003000.lka.damaged   kept as evidence; its entries count as missing
//!   start-1001                              an empty file: earlier entries were deleted on purpose
//! ```

use crate::block::{BLOCK_ENTRIES, Block};
use crate::file::{self, Header, invalid};
use crate::index::Index;
use labkeeper_disk::{Directory, Folder};
use labkeeper_model::ErrorCode;
use parking_lot::Mutex;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;

const TEMPORARY: &str = "next.part";
const START_PREFIX: &str = "start-";
/// The error number of an unreadable sector.
const EIO: i32 = 5;

/// An open archive directory. All methods but [`Store::index`] wait for the disk.
pub struct Store {
    folder: Box<dyn Folder>,
    /// Never locked during I/O.
    index: Mutex<Arc<Index>>,
    /// Held while the directory is changed.
    writing: Mutex<()>,
}

/// Checks whether an error concerns one file, and would occur again.
fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::NotFound
    ) || error.raw_os_error() == Some(EIO)
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            Ok(())
        } else {
            Err(error)
        }
    })
}

/// Returns at most `bytes_max` bytes from the start of a file, and the file's size.
fn read_start(folder: &dyn Folder, name: &str, bytes_max: u64) -> io::Result<(Vec<u8>, u64)> {
    let file = folder.find(name)?.ok_or(io::ErrorKind::NotFound)?;
    let size = file.size()?;

    let mut bytes = vec![0; usize::try_from(size.min(bytes_max)).map_err(invalid)?];
    file.read(&mut bytes, 0)?;
    Ok((bytes, size))
}

fn parse_start(name: &str) -> Option<u64> {
    name.strip_prefix(START_PREFIX)?.parse().ok()
}

impl Store {
    /// Opens a directory. A new one is readable only by its owner.
    pub fn at(path: &Path) -> io::Result<Self> {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)?;
        Self::open(Directory::open(path.to_owned())?)
    }

    /// Reads the headers of all files, and changes nothing. The entries of a file with a damaged
    /// header count as missing.
    pub(crate) fn open(folder: impl Folder) -> io::Result<Self> {
        let mut index = Index::default();
        let mut names = folder.names()?;
        // The order of a listing is arbitrary. Of two overlapping files, the same one must win at
        // every start.
        names.sort();

        for name in names {
            index.start = index.start.max(parse_start(&name).unwrap_or(0));

            let Some(first) = name
                .split_once('-')
                .and_then(|(first, _)| first.parse::<u64>().ok())
            else {
                continue;
            };

            // This comes before the checks, so that the entries of a damaged file count as missing.
            index.note_number(first);

            let (bytes, size) = match read_start(&folder, &name, file::HEADER_BYTES_MAX) {
                Err(error) if is_damage(&error) => continue,
                result => result?,
            };
            let Some((header, _)) = file::decode_header(&bytes) else {
                continue;
            };

            if file::name(&header) == name && index.newest_in(first, header.last).is_none() {
                index.files.insert(first, (Arc::new(header), size));
            }
        }

        Ok(Self {
            folder: Box::new(folder),
            index: Mutex::new(Arc::new(index)),
            writing: Mutex::default(),
        })
    }

    /// Returns the current list of files.
    pub fn index(&self) -> Arc<Index> {
        self.index.lock().clone()
    }

    pub(crate) fn change_index<T>(&self, change: impl FnOnce(&mut Index) -> T) -> T {
        change(Arc::make_mut(&mut *self.index.lock()))
    }

    /// Returns a file's bytes, without any check.
    pub fn read_bytes(&self, header: &Header) -> io::Result<Vec<u8>> {
        Ok(read_start(&*self.folder, &file::name(header), file::BYTES_MAX)?.0)
    }

    fn read(&self, header: &Header) -> io::Result<Block> {
        let bytes = self.read_bytes(header)?;
        if file::decode_header(&bytes).is_none_or(|(found, _)| found != *header) {
            return Err(invalid("its header has changed"));
        }

        file::decode(&bytes)
    }

    /// Reads a file, and verifies its hash chain and its link to the next file.
    pub(crate) fn read_verified(&self, header: &Header) -> io::Result<Block> {
        let block = self.read(header)?;
        block.verify()?;
        self.check_link(header)?;
        Ok(block)
    }

    fn check_link(&self, header: &Header) -> io::Result<()> {
        let is_broken = self
            .index()
            .files
            .get(&(header.last + 1))
            .is_some_and(|(next, _)| next.hash_before != header.last_hash);
        if is_broken {
            Err(invalid(format!(
                "entry {} belongs to another hash chain",
                header.last
            )))
        } else {
            Ok(())
        }
    }

    /// Reads a file. A damaged file is set aside, and gives `None`.
    pub(crate) fn load(&self, header: &Header) -> io::Result<Option<Block>> {
        self.set_aside_if_damaged(header, self.read(header))
    }

    /// Verifies a file, and sets it aside if it is damaged. Returns whether it is intact.
    pub fn check(&self, header: &Header) -> io::Result<bool> {
        Ok(self
            .set_aside_if_damaged(header, self.read_verified(header))?
            .is_some())
    }

    fn set_aside_if_damaged(
        &self,
        header: &Header,
        read: io::Result<Block>,
    ) -> io::Result<Option<Block>> {
        match read {
            Err(error) if is_damage(&error) => {
                self.set_aside(header, &error.to_string()).map(|()| None)
            }
            other => other.map(Some),
        }
    }

    fn set_aside(&self, header: &Header, cause: &str) -> io::Result<()> {
        let _writing = self.writing.lock();
        // The file may have been deleted or repaired since the caller got its header.
        let is_current = self
            .index()
            .files
            .get(&header.first)
            .is_some_and(|(current, _)| std::ptr::eq(Arc::as_ptr(current), header));

        if is_current {
            let name = file::name(header);
            tracing::warn!(code = %ErrorCode::AuditBroken, "the audit file {name} is set aside: {cause}");
            ignore_not_found(self.folder.rename(&name, &format!("{name}.damaged")))?;
            self.change_index(|index| index.files.remove(&header.first));
        }

        Ok(())
    }

    /// Stores entries of the replicated state. Files that contradict them come from a replica that
    /// had diverged, and are set aside.
    pub fn add_committed(&self, block: &Block) -> io::Result<()> {
        let differs = |number: u64, hash: &[u8]| {
            block
                .hash_at(number)
                .is_some_and(|own| own.as_slice() != hash)
        };
        let contradicts = |header: &Header| {
            differs(header.last, &header.last_hash)
                || differs(header.first - 1, &header.hash_before)
        };

        // Each later file continues the wrong chain, so it is set aside too.
        let wrong: Vec<Arc<Header>> = self
            .index()
            .headers()
            .skip_while(|header| !contradicts(header))
            .cloned()
            .collect();

        for header in wrong.iter().rev() {
            self.set_aside(header, "it contradicts the replicated state")?;
        }

        self.add(block)
    }

    /// Stores the entries that are missing. They are durable when this returns.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` if the entries do not belong to the archive's hash
    /// chain.
    pub fn add(&self, block: &Block) -> io::Result<()> {
        let _writing = self.writing.lock();
        let missing = self.index().missing(block.first().max(1), block.last());

        // Write the newest file first, so that each file is checked against its successor.
        for numbers in missing.into_iter().rev() {
            let (oldest, mut last) = numbers.into_inner();
            while last >= oldest {
                let first = oldest.max(last - (last - 1) % BLOCK_ENTRIES);
                self.write(&block.slice(first, last))?;
                last = first - 1;
            }
        }
        Ok(())
    }

    fn write(&self, block: &Block) -> io::Result<()> {
        let header = file::header_of(block);
        block.verify()?;
        self.check_link(&header)?;

        let bytes = file::encode(block)?;
        // A power cut may have left this file behind, and `open` does not truncate it.
        ignore_not_found(self.folder.remove(TEMPORARY))?;
        let temporary = self.folder.open(TEMPORARY)?;
        temporary.write(&bytes, 0)?;
        temporary.sync()?;

        if read_start(&*self.folder, TEMPORARY, file::BYTES_MAX)?.0 != bytes {
            return Err(io::Error::other(
                "a file reads back differently from what was written",
            ));
        }

        self.folder.rename(TEMPORARY, &file::name(&header))?;
        self.folder.sync_names()?;

        // The index lists a file only once its name is durable.
        self.change_index(|index| {
            index.note_number(header.first);
            index
                .files
                .insert(header.first, (Arc::new(header), bytes.len() as u64));
        });
        Ok(())
    }

    /// Deletes the files before an entry. The new start is recorded first, so that a power cut does
    /// not leave a gap.
    pub fn delete_before(&self, start: u64) -> io::Result<()> {
        let _writing = self.writing.lock();
        let previous = self.index().start;

        if start > previous {
            self.folder
                .open(&format!("{START_PREFIX}{start}"))?
                .sync()?;
            self.folder.sync_names()?;
            self.change_index(|index| index.start = start);
            ignore_not_found(self.folder.remove(&format!("{START_PREFIX}{previous}")))?;
        }

        // Files before the previous start are included, because a power cut may have interrupted
        // their deletion.
        let old: Vec<Arc<Header>> = self
            .index()
            .headers()
            .take_while(|header| header.last < start.max(previous))
            .cloned()
            .collect();
        for header in old {
            ignore_not_found(self.folder.remove(&file::name(&header)))?;
            self.change_index(|index| index.files.remove(&header.first));
        }

        Ok(())
    }
}
