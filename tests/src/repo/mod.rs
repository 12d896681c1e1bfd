//! Reads the repository's own files, for the tests that enforce its rules. It does not use git,
//! because a fresh machine may have only the files.
//!
//! [`text`] contains the checks themselves, as pure functions over the text of one file.

pub mod manifest;
pub mod text;

use anyhow::Context as _;
use std::path::{Path, PathBuf};

/// The names of directories that contain built, installed or generated files.
const SKIPPED_DIRS: [&str; 11] = [
    "target",
    "node_modules",
    "dist",
    "gen",
    ".git",
    ".venv",
    ".demo",
    "__pycache__",
    "test-results",
    "playwright-report",
    ".pytest_cache",
];

/// A text file of the repository.
#[derive(Clone, Debug)]
pub struct File {
    /// The path relative to the repository root, with `/` as the separator.
    pub path: String,
    /// The file's content.
    pub text: String,
}

/// Returns the repository root.
pub fn root() -> PathBuf {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest_dir.parent().unwrap_or(manifest_dir).to_path_buf()
}

/// Returns every hand-written text file, ordered by path. Skips files that are not UTF-8, such as
/// images and golden bytes.
pub fn files() -> anyhow::Result<Vec<File>> {
    let root = root();
    let mut found = Vec::new();
    walk(&root, &mut |path| {
        let bytes = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
        if let Ok(text) = String::from_utf8(bytes) {
            let path = path.strip_prefix(&root)?.to_string_lossy().into_owned();
            found.push(File { path, text });
        }
        Ok(())
    })?;
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// Returns those [`files`] whose name ends in one of `suffixes`.
pub fn files_ending(suffixes: &[&str]) -> anyhow::Result<Vec<File>> {
    Ok(files()?
        .into_iter()
        .filter(|file| suffixes.iter().any(|suffix| file.path.ends_with(suffix)))
        .collect())
}

fn walk(dir: &Path, visit: &mut dyn FnMut(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))? {
        let entry = entry?;
        let name = entry.file_name();
        // Symbolic links are not followed. They could lead out of the repository or form a cycle.
        let kind = entry.file_type()?;
        if kind.is_dir() && !SKIPPED_DIRS.iter().any(|skipped| name == *skipped) {
            walk(&entry.path(), visit)?;
        } else if kind.is_file() {
            visit(&entry.path())?;
        }
    }
    Ok(())
}
