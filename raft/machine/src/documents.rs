//! The replicated store of screens and presets: named texts with their last revisions, and the
//! images that they use.
//!
//! The state machine does not validate a text. The API checks it and brings it into canonical form
//! before it is proposed. A deletion is a revision without content, so a deleted document can be
//! brought back, and its revision numbers do not start again.

mod change;

pub use change::{check_name, hash};

use labkeeper_model::{Timestamp, text_arguments};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Maximum number of documents of one kind. A navigation list with more entries is of no use.
pub const DOCUMENTS_MAX: usize = 200;
/// Maximum size of a text. It fits about 800 drawing items or preset rows. All current texts of one
/// kind take at most 12.5 MiB.
pub const TEXT_BYTES_MAX: usize = 64 << 10;
/// Maximum length of a document's name or an image's file name. It equals the limit of all other
/// names.
pub const NAME_BYTES_MAX: usize = 64;
/// Maximum number of stored revisions of a document, including the current one.
pub const REVISIONS_MAX: usize = 20;
/// Maximum size of the texts of all earlier revisions together. It fits every revision of 200
/// documents of 2 KiB.
pub const EARLIER_BYTES_MAX: usize = 8 << 20;
/// Maximum number of deleted documents whose revisions are retained. It covers the deletion of a
/// quarter of all screens by mistake.
pub const DELETED_MAX: usize = 50;
/// Maximum size of an image. It fits a detailed SVG, or a JPEG that fills a monitor.
pub const IMAGE_BYTES_MAX: usize = 512 << 10;
/// Maximum number of images of one document. They are proposed as one command, which therefore has
/// at most 4 MiB.
pub const DOCUMENT_IMAGES_MAX: usize = 8;
/// Maximum size of all images together. Every snapshot and backup contains them.
pub const IMAGES_BYTES_MAX: usize = 16 << 20;

/// The kind of a document. Each kind has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DocumentKind {
    Screen,
    Preset,
}

impl DocumentKind {
    pub const ALL: [Self; 2] = [Self::Screen, Self::Preset];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Screen => "screen",
            Self::Preset => "preset",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }
}

text_arguments!(DocumentKind);

impl fmt::Display for DocumentKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// The content of one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The canonical TOML.
    pub text: Arc<str>,
    /// The hash of each image that the text names, by file name.
    pub images: BTreeMap<String, String>,
}

/// One revision of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentRevision {
    /// The number, from 1.
    pub number: u64,
    /// The version of the store that this revision created. It orders the revisions of different
    /// documents.
    pub version: u64,
    pub author: String,
    pub time: Timestamp,
    /// `None` for a deletion.
    pub content: Option<Content>,
}

/// Saves or deletes a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentChange {
    pub kind: DocumentKind,
    pub name: String,
    /// The revision that must be current; 0 if the document must not exist. `None` replaces any
    /// revision.
    pub expected_revision: Option<u64>,
    /// The new content; `None` deletes the document.
    pub content: Option<Content>,
    /// The images of the content that the store may not have yet, by [`hash`].
    pub new_images: Images,
}

/// Images by their [`hash`].
pub type Images = BTreeMap<String, Arc<[u8]>>;

/// All documents and their images. [`crate::Machine::documents`] shares it, so that a reader can
/// work on it outside the state's lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Documents {
    /// The number of changes so far.
    pub version: u64,
    /// The revisions of each document, oldest first.
    pub revisions: BTreeMap<(DocumentKind, String), Vec<Arc<DocumentRevision>>>,
    /// Exactly the images that a stored revision uses.
    pub images: Images,
}

impl Documents {
    /// Returns the stored revisions of a document, oldest first.
    pub fn history(&self, kind: DocumentKind, name: &str) -> &[Arc<DocumentRevision>] {
        self.revisions
            .get(&(kind, name.to_owned()))
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the current revision of a document and its content; `None` if the document does not
    /// exist or is deleted.
    pub fn current(&self, kind: DocumentKind, name: &str) -> Option<(&DocumentRevision, &Content)> {
        let revision = self.history(kind, name).last()?;
        Some((revision.as_ref(), revision.content.as_ref()?))
    }

    /// Returns the name, current revision and content of each document of a kind, ordered by name.
    pub fn list(
        &self,
        kind: DocumentKind,
    ) -> impl Iterator<Item = (&str, &DocumentRevision, &Content)> {
        self.revisions
            .iter()
            .filter(move |(key, _)| key.0 == kind)
            .filter_map(|(key, revisions)| {
                let revision = revisions.last()?;
                Some((
                    key.1.as_str(),
                    revision.as_ref(),
                    revision.content.as_ref()?,
                ))
            })
    }
}
