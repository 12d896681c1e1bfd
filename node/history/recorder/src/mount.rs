//! Detects that the history's disk is not mounted. Its empty mount point may be writable. A new
//! history would then fill the disk below it, and be hidden when the right disk returns.
//!
//! A file outside the history records the history's directory, a line break, and its mount point.

use labkeeper_disk::files;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Fails if nothing is mounted where `record` says that the disk of `dir` was.
pub(crate) fn check(dir: &Path, record: &Path) -> io::Result<()> {
    let recorded = std::fs::read_to_string(record).unwrap_or_default();
    let Some((recorded_dir, expected)) = recorded.split_once('\n') else {
        return Ok(());
    };
    if Path::new(recorded_dir) != dir {
        return Ok(());
    }

    let expected = Path::new(expected);
    let is_mounted = mount_point(expected).is_ok_and(|found| found == expected);
    // A disk that also held the record cannot be missing. Its files were moved.
    if is_mounted || record.starts_with(expected) {
        return Ok(());
    }

    Err(io::Error::other(format!(
        "no disk is mounted at {}; mount it, or delete {} to record without it",
        expected.display(),
        record.display()
    )))
}

/// Writes the mount point of `dir` to `record`.
pub(crate) fn remember(dir: &Path, record: &Path) -> io::Result<()> {
    let text = format!("{}\n{}", dir.display(), mount_point(dir)?.display());
    files::write(record, &[text.as_bytes()])
}

/// Returns the outermost directory around `dir` that is on the same file system.
fn mount_point(dir: &Path) -> io::Result<PathBuf> {
    let mut point = dir.canonicalize()?;
    let device = point.metadata()?.dev();

    while let Some(parent) = point.parent() {
        if parent.metadata()?.dev() != device {
            break;
        }
        point.pop();
    }
    Ok(point)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_point_without_its_disk_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let record = root.path().join("record");
        let disk = root.path().join("disk");
        let dir = disk.join("history");
        std::fs::create_dir_all(&dir).unwrap();
        assert!(check(&dir, &record).is_ok(), "the first start");

        remember(&dir, &record).unwrap();
        assert!(check(&dir, &record).is_ok(), "an empty disk is mounted");

        std::fs::write(&record, format!("{}\n{}", dir.display(), disk.display())).unwrap();
        assert!(check(&dir, &record).is_err());
        assert!(check(&disk, &record).is_ok(), "another directory is set");

        std::fs::write(dir.join("FORMAT"), "1 lab\n").unwrap();
        assert!(
            check(&dir, &record).is_err(),
            "the disk had hidden this history"
        );
    }
}
