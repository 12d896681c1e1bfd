//! The TOML formats of the documents that a site replicates, and the checks of their images.
//!
//! A node stores only canonical text. The command line uses the same code to check files and to
//! compare them with the site.

pub mod image;
pub mod screen;
#[cfg(test)]
mod screen_tests;
mod screen_writer;

use crate::finding::ConfigError;
use labkeeper_model::ErrorCode;
use std::collections::BTreeSet;

/// Maximum size of a text before it is made canonical. It leaves three quarters for comments and
/// layout, and is parsed in milliseconds.
pub const SOURCE_BYTES_MAX: usize = 256 << 10;

/// A valid document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedDocument {
    /// The canonical TOML.
    pub text: String,
    /// The file names of its images.
    pub images: BTreeSet<String>,
    /// The tags and globs that it names.
    pub tags: BTreeSet<String>,
    /// The tags that it needs to be writable.
    pub written_tags: BTreeSet<String>,
}

/// Checks the text of a document of the given kind, and makes it canonical. `file` is the name used
/// in messages.
///
/// # Errors
/// Returns all errors of the text, with their lines.
pub fn check(kind: &str, file: &str, text: &str) -> Result<CheckedDocument, ConfigError> {
    if text.len() > SOURCE_BYTES_MAX {
        let reason = format!(
            "has {} bytes, and the limit is {SOURCE_BYTES_MAX}",
            text.len()
        );
        return Err(ConfigError::unreadable(
            ErrorCode::DocumentLimit,
            file,
            &reason,
        ));
    }

    // Git may convert line endings, which would otherwise change the content of multi-line strings.
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    match kind {
        "screen" => screen::parse(file, &text).map(|parsed| screen::describe(&parsed)),
        "preset" => crate::Preset::parse(file, &text).map(|preset| {
            let tags: BTreeSet<String> =
                preset.rows.iter().map(|row| row.tag.to_string()).collect();
            CheckedDocument {
                text: preset.to_toml(),
                images: BTreeSet::new(),
                written_tags: tags.clone(),
                tags,
            }
        }),
        _ => Err(ConfigError::unreadable(
            ErrorCode::DocumentInvalid,
            file,
            "is not a known kind of document",
        )),
    }
}
