//! Atomic file writes: after a power cut, a file is either complete or not written at all.

use crate::descriptors::retry;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// A large file is synced each time this many bytes have been written. So a sync of the Raft log on
/// the same disk waits for at most this much data, which takes 3 ms to write at 400 MB/s.
const UNSYNCED_BYTES_MAX: usize = 1 << 20;

/// Writes a file atomically, so that a power cut leaves either the old or the new contents. Writes
/// a temporary file, syncs it, renames it, and syncs the directory.
pub fn write(path: &Path, pieces: &[&[u8]]) -> io::Result<()> {
    write_with_mode(path, pieces, 0o666)
}

/// Like [`write()`], for a file that only its owner may read.
pub fn write_private(path: &Path, pieces: &[&[u8]]) -> io::Result<()> {
    write_with_mode(path, pieces, 0o600)
}

fn write_with_mode(path: &Path, pieces: &[&[u8]], mode: u32) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    write_and_sync(
        retry(|| {
            OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(mode)
                .open(&temporary)
        })?,
        pieces,
    )?;

    std::fs::rename(&temporary, path)?;
    sync_dir(parent_dir(path))
}

/// Returns the directory that contains a path. The parent of a bare file name is empty, which
/// cannot be opened.
fn parent_dir(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Writes the contents of a new file, and syncs it.
fn write_and_sync(mut file: File, pieces: &[&[u8]]) -> io::Result<()> {
    for part in pieces
        .iter()
        .flat_map(|piece| piece.chunks(UNSYNCED_BYTES_MAX))
    {
        file.write_all(part)?;
        if part.len() == UNSYNCED_BYTES_MAX {
            file.sync_data()?;
        }
    }

    file.sync_all()
}

/// Makes a directory's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    retry(|| File::open(path))?.sync_all()
}

/// Creates a directory and its missing parents, and syncs the directory and its parent.
pub fn create_dir(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)?;
    sync_dir(path)?;
    path.parent().map_or(Ok(()), |_| sync_dir(parent_dir(path)))
}

/// Like [`write_private`], but reads the temporary file back and renames it only if `check` accepts
/// the contents. Removes the temporary file on failure.
pub fn write_checked(
    path: &Path,
    bytes: impl AsRef<[u8]>,
    check: impl FnOnce(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    // The rename would replace a device or a pipe, such as `/dev/null`.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(io::Error::other("it is not a regular file"));
    }

    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".part");
    // A crash may have left this file behind.
    let _ = std::fs::remove_file(&temporary);

    let written = write_and_sync(
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&temporary)?,
        &[bytes.as_ref()],
    );

    // A large buffer is freed before the file is read back.
    drop(bytes);

    let renamed = written
        .and_then(|()| check(&std::fs::read(&temporary)?))
        .and_then(|()| std::fs::rename(&temporary, path));
    renamed.inspect_err(|_| drop(std::fs::remove_file(&temporary)))?;

    sync_dir(parent_dir(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_of_a_bare_file_name_is_the_working_directory() {
        for (path, parent) in [
            ("gate.state", "."),
            ("gates/gate.state", "gates"),
            ("/gate.state", "/"),
        ] {
            assert_eq!(parent_dir(Path::new(path)), Path::new(parent));
        }
        sync_dir(parent_dir(Path::new("gate.state"))).expect("the directory can be synced");
    }
}
