//! Opens the history directory of a node and checks which site it belongs to.
//!
//! ```text
//!   history/
//!     FORMAT         the format version (1) and the site's UUID
//!     first-copy-unfinished    exists until a new history has caught up with the other nodes
//!     journal/       records, in arrival order
//!     samples/       Parquet files of samples
//!     hours/         Parquet files of hourly rollups, kept for years
//!     runs/          the rows and documents of runs
//! ```

use crate::first_copy;
use labkeeper_disk::{Directory, files};
use std::io;
use std::path::{Path, PathBuf};

/// The format that this version writes and reads.
const FORMAT: &str = "1";

/// Opens the journal, samples and hours directories of a site. If the directory holds the history
/// of another site, it is moved aside, because it may be the only copy.
///
/// # Errors
/// Returns an I/O error, or `Unsupported` if the directory has another format. Such a directory is
/// left unchanged.
pub fn open(path: &Path, site: &str) -> io::Result<[Directory; 3]> {
    files::create_dir(path)?;
    let format = path.join("FORMAT");
    let expected = format!("{FORMAT} {site}\n");

    match std::fs::read_to_string(&format) {
        Ok(found) if found == expected => {}
        // A damaged file system can leave the file empty or zeroed. It is then written again, like
        // a missing one.
        Ok(found) if found.chars().all(|c| c == '\0' || c.is_whitespace()) => {
            tracing::warn!(file = %format.display(), "the file is empty; assuming that the directory holds this site's history");
            files::write(&format, &[expected.as_bytes()])?;
        }
        Ok(found) => {
            let (number, other) = found
                .trim()
                .split_once(' ')
                .unwrap_or((found.trim(), "unknown"));
            if number != FORMAT {
                let message = format!(
                    "{} has format {number:?}, but this version reads only format {FORMAT}",
                    path.display()
                );
                return Err(io::Error::new(io::ErrorKind::Unsupported, message));
            }

            let moved_to = unused_sibling_path(path, other);
            std::fs::rename(path, &moved_to)?;
            tracing::warn!(kept = %moved_to.display(), "the history directory belonged to another site; it was moved aside and a new history starts");
            files::create_dir(path)?;
            first_copy::begin(path)?;
            files::write(&format, &[expected.as_bytes()])?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            first_copy::begin(path)?;
            files::write(&format, &[expected.as_bytes()])?;
        }
        Err(error) => return Err(error),
    }

    let folder = |name: &str| Directory::open(path.join(name));
    Ok([folder("journal")?, folder("samples")?, folder("hours")?])
}

/// Returns an unused path next to `path` for the history of `site`.
fn unused_sibling_path(path: &Path, site: &str) -> PathBuf {
    let site: String = site
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || *c == '-')
        .collect();
    let named = |n: u32| {
        path.with_file_name(if n == 0 {
            format!("history-of-{site}")
        } else {
            format!("history-of-{site}-{n}")
        })
    };

    (0..)
        .map(named)
        .find(|path| !path.exists())
        .unwrap_or_else(|| named(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_disk::Folder as _;

    #[test]
    fn other_sites_history_is_moved_aside_and_newer_format_is_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("history");
        let journal = |site| open(&path, site).map(|[journal, ..]| journal);
        journal("site-a")
            .expect("a new one")
            .open("0000000000.lkj")
            .expect("a file")
            .write(b"x", 0)
            .expect("disk space");
        assert_eq!(
            journal("site-a")
                .expect("the same")
                .names()
                .expect("a list")
                .len(),
            1
        );
        assert_eq!(
            journal("site-b")
                .expect("a new one")
                .names()
                .expect("a list")
                .len(),
            0
        );
        assert!(
            dir.path()
                .join("history-of-site-a/journal/0000000000.lkj")
                .exists(),
            "the other site's history is preserved"
        );
        std::fs::write(path.join("FORMAT"), "2 site-b\n").expect("disk space");
        assert_eq!(
            open(&path, "site-b").err().map(|error| error.kind()),
            Some(io::ErrorKind::Unsupported)
        );
        assert_eq!(
            std::fs::read_to_string(path.join("FORMAT")).expect("a file"),
            "2 site-b\n"
        );
    }

    #[test]
    fn empty_format_file_is_written_again_and_the_history_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let journal = || {
            open(dir.path(), "site-a")
                .map(|[journal, ..]| journal)
                .expect("the journal")
        };
        journal()
            .open("0000000000.lkj")
            .expect("a file")
            .write(b"x", 0)
            .expect("disk space");
        for damaged in ["", "\0\0\0"] {
            std::fs::write(dir.path().join("FORMAT"), damaged).expect("disk space");
            assert_eq!(journal().names().expect("a list").len(), 1);
            assert_eq!(
                std::fs::read_to_string(dir.path().join("FORMAT")).expect("a file"),
                "1 site-a\n"
            );
        }
    }
}
