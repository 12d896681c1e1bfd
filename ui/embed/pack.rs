//! Helpers for the build script: they list files, determine their types, and generate the Rust
//! table of assets.
//!
//! This is a separate module so that the crate's tests can use it. It does not depend on npm, HTTP
//! or the web UI's behaviour.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A file's path relative to the root, with `/` as the separator, and its location on disk.
pub(crate) type AssetFile = (String, PathBuf);

/// Returns all files below `root`, sorted by path.
pub(crate) fn files_below(root: &Path) -> io::Result<Vec<AssetFile>> {
    let mut files = Vec::new();
    let mut folders = vec![(String::new(), root.to_path_buf())];
    while let Some((prefix, folder)) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if entry.file_type()?.is_dir() {
                folders.push((format!("{name}/"), entry.path()));
            } else {
                files.push((name, entry.path().canonicalize()?));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Generates the source code of `UI_PRESENT` and `ASSETS`.
pub(crate) fn table(present: bool, files: &[AssetFile]) -> io::Result<String> {
    let mut text = format!(
        "/// Whether the web UI was built. If not, the only asset explains how to build it.\npub const UI_PRESENT: bool = {present};\n\
         static ASSETS: &[Asset] = &[\n"
    );
    for (path, file) in files {
        let etag = format!("\"{:016x}\"", fingerprint(&fs::read(file)?));
        let kind = content_type(path);
        let immutable = is_immutable(path);
        let _ = writeln!(
            text,
            "    Asset {{ path: {path:?}, bytes: include_bytes!({file:?}), content_type: {kind:?}, etag: {etag:?}, immutable: {immutable} }},"
        );
    }
    text.push_str("];\n");
    Ok(text)
}

/// Returns the media type for a file's extension.
pub(crate) fn content_type(path: &str) -> &'static str {
    match path.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "json" => "application/json",
        "txt" | "md" => "text/plain; charset=utf-8",
        "woff2" => "font/woff2",
        "png" => "image/png",
        _ => "application/octet-stream",
    }
}

/// Returns whether the file's content can never change. The bundler puts a content hash into the
/// name of every file in `assets/`.
pub(crate) fn is_immutable(path: &str) -> bool {
    path.starts_with("assets/")
}

/// Returns the 64-bit FNV-1a hash. It distinguishes the files of different builds and is not a
/// cryptographic hash.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes.iter().fold(OFFSET, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(PRIME)
    })
}
