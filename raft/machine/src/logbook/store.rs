//! Stores the logbook's notes so that a copy of the whole logbook costs one reference count.
//!
//! Readers take such a copy under the state's lock, and search it afterwards. The notes are stored
//! in shared blocks, so a change during a search copies only one block and the list of blocks.

use labkeeper_model::{CommandId, LogIndex};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The range of note numbers in one block. A full logbook has at most 200,000 notes, so a block and
/// the list of blocks have similar sizes.
const BLOCK_NUMBERS: u64 = 512;
/// The memory that a version takes in addition to its texts.
const VERSION_OVERHEAD_BYTES: usize = 256;

/// The part of a note that its author writes. Times are UTC, in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoteContent {
    pub text: String,
    /// The time of the event, or the start of its span. It is always set in a stored version.
    pub at_ms: Option<i64>,
    /// The end of the span.
    pub end_ms: Option<i64>,
    /// The paths of tags and devices.
    pub about: Vec<String>,
    /// The query of a URL of the trends page. The state machine does not interpret it.
    pub trend: String,
}

/// One version of a note.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoteVersion {
    pub content: NoteContent,
    pub author: String,
    /// The site time at which the version was written, in milliseconds since 1970.
    pub written_ms: i64,
}

impl NoteVersion {
    /// Returns the size that counts towards the logbook's limits.
    pub fn bytes(&self) -> usize {
        let about: usize = self.content.about.iter().map(String::len).sum();
        VERSION_OVERHEAD_BYTES
            + self.content.text.len()
            + self.content.trend.len()
            + self.author.len()
            + about
    }
}

/// A note with all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Starts at 1. The number of a deleted note is not reused.
    pub number: u64,
    /// The id of the request that added the note. A retry finds its note by this id.
    pub request_id: CommandId,
    /// Oldest first.
    pub earlier: Vec<NoteVersion>,
    pub current: NoteVersion,
    pub pinned: bool,
    /// The log entry that last changed the note.
    pub log_index: LogIndex,
}

impl Note {
    /// Returns the number of versions.
    pub fn revision(&self) -> usize {
        self.earlier.len() + 1
    }

    /// Returns the author of the first version.
    pub fn author(&self) -> &str {
        &self.earlier.first().unwrap_or(&self.current).author
    }

    /// Returns the time of the event, or the start of its span.
    pub fn at_ms(&self) -> i64 {
        self.current
            .content
            .at_ms
            .unwrap_or(self.current.written_ms)
    }

    /// Returns the end of the span, or the time of the event if there is no span.
    pub fn end_ms(&self) -> i64 {
        self.current.content.end_ms.unwrap_or_else(|| self.at_ms())
    }

    /// Returns the size of all versions.
    pub fn bytes(&self) -> usize {
        self.earlier
            .iter()
            .chain([&self.current])
            .map(NoteVersion::bytes)
            .sum()
    }
}

type Block = BTreeMap<u64, Arc<Note>>;

/// All notes of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logbook {
    /// No block is empty.
    blocks: Arc<BTreeMap<u64, Arc<Block>>>,
    last_number: u64,
    bytes: usize,
}

impl Logbook {
    /// Builds a logbook from the notes of a snapshot.
    pub fn restore(notes: Vec<Note>, last_number: u64) -> Self {
        let mut logbook = Self {
            last_number,
            ..Self::default()
        };
        for note in notes {
            logbook.insert(note);
        }
        logbook
    }

    /// Returns the notes, ordered by number.
    pub fn notes(&self) -> impl DoubleEndedIterator<Item = &Note> {
        self.blocks
            .values()
            .flat_map(|block| block.values())
            .map(|note| &**note)
    }

    pub fn note(&self, number: u64) -> Option<&Note> {
        self.blocks
            .get(&(number / BLOCK_NUMBERS))?
            .get(&number)
            .map(|note| &**note)
    }

    /// Returns the number of notes.
    pub fn count(&self) -> usize {
        self.blocks.values().map(|block| block.len()).sum()
    }

    /// Returns the number of the last note that was added; 0 before the first.
    pub const fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Returns the size of all notes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a note, or replaces the note with the same number.
    pub(super) fn insert(&mut self, note: Note) {
        self.last_number = self.last_number.max(note.number);
        self.bytes += note.bytes();
        let block = Arc::make_mut(&mut self.blocks)
            .entry(note.number / BLOCK_NUMBERS)
            .or_default();
        if let Some(replaced) = Arc::make_mut(block).insert(note.number, Arc::new(note)) {
            self.bytes = self.bytes.saturating_sub(replaced.bytes());
        }
    }

    /// Deletes the notes that meet a condition.
    pub(super) fn remove_where(&mut self, condition: impl Fn(&Note) -> bool) {
        let blocks = Arc::make_mut(&mut self.blocks);
        for block in blocks.values_mut() {
            let freed: usize = block
                .values()
                .filter(|note| condition(note))
                .map(|note| note.bytes())
                .sum();
            if freed > 0 {
                Arc::make_mut(block).retain(|_, note| !condition(note));
                self.bytes = self.bytes.saturating_sub(freed);
            }
        }
        blocks.retain(|_, block| !block.is_empty());
    }

    /// Skips note numbers after a restore, because users may have quoted the numbers of notes that
    /// the backup does not have.
    pub(crate) fn skip_numbers(&mut self, count: u64) {
        if self.last_number > 0 {
            self.last_number = self.last_number.saturating_add(count);
        }
    }
}
