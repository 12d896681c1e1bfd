//! Writes a user's files atomically: a crash leaves either the old or the new contents.
//!
//! The directory is not synced, so a power cut can undo a write that has just returned.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The mode of an ordinary file, from which the umask removes its bits.
const ORDINARY_MODE: u32 = 0o666;
const PRIVATE_MODE: u32 = 0o600;

/// Writes a file with the default permissions.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_and_rename(path, bytes, ORDINARY_MODE, None)
}

/// Writes a file that only its owner may read.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_and_rename(path, bytes, PRIVATE_MODE, None)
}

/// Writes a file that a user maintains. It keeps its permissions, and a symbolic link keeps
/// pointing to it.
pub(crate) fn update(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let permissions = fs::metadata(&path).ok().map(|old| old.permissions());
    write_and_rename(&path, bytes, ORDINARY_MODE, permissions)
}

fn write_and_rename(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    permissions: Option<Permissions>,
) -> io::Result<()> {
    // Two commands may write the same file at once, so each has a temporary file of its own.
    let temporary = path.with_extension(format!("{:08x}.part", rand::random::<u32>()));
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&temporary)?;

    let written = fill(file, bytes, permissions).and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn fill(mut file: File, bytes: &[u8], permissions: Option<Permissions>) -> io::Result<()> {
    // The bytes may contain secrets, so the permissions come first.
    if let Some(permissions) = permissions {
        file.set_permissions(permissions)?;
    }

    file.write_all(bytes)?;
    file.sync_all()
}
