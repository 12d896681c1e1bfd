//! The forms of a command in memory (ADR 0073). The form is not replicated state: no result depends
//! on it.
//!
//! ```text
//!   plain --pack--> packed --get--> packed, with an unpacked copy
//!                      ^----------pack-----------'
//! ```

#![expect(
    clippy::disallowed_types,
    reason = "the `OnceLock` holds only a decoded copy of replicated bytes"
)]

use super::packing::{pack, unpack};
use crate::state::{CommandKind, TagCommand};
use labkeeper_model::{CommandId, CommandState};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// A command in the command table or in a dump. Cheap to clone.
#[derive(Clone)]
pub struct StoredCommand(Form);

#[derive(Clone)]
enum Form {
    Plain(Arc<TagCommand>),
    Packed {
        bytes: Arc<[u8]>,
        unpacked: OnceLock<Arc<TagCommand>>,
    },
}

impl From<Arc<TagCommand>> for StoredCommand {
    fn from(record: Arc<TagCommand>) -> Self {
        Self(Form::Plain(record))
    }
}

impl StoredCommand {
    /// Stores a command in its smallest form.
    pub fn packed(record: Arc<TagCommand>) -> Self {
        let mut stored = Self::from(record);
        stored.pack();
        stored
    }

    pub fn id(&self) -> CommandId {
        match &self.0 {
            Form::Plain(record) => record.id,
            Form::Packed { bytes, .. } => {
                CommandId(bytes.first_chunk::<16>().copied().unwrap_or_default())
            }
        }
    }

    /// Returns the command without keeping an unpacked copy. It is never `None`, because only bytes
    /// that unpack are stored.
    pub fn load(&self) -> Option<Arc<TagCommand>> {
        match &self.0 {
            Form::Plain(record) => Some(Arc::clone(record)),
            Form::Packed { bytes, unpacked } => unpacked
                .get()
                .cloned()
                .or_else(|| unpack(bytes).map(Arc::new)),
        }
    }

    /// Like [`Self::load`], but keeps the copy until the next [`Self::pack`]. Repeated lookups then
    /// allocate nothing.
    pub(super) fn get(&self) -> Option<&Arc<TagCommand>> {
        match &self.0 {
            Form::Plain(record) => Some(record),
            Form::Packed { unpacked, .. } => unpacked
                .get()
                .or_else(|| self.load().map(|record| unpacked.get_or_init(|| record))),
        }
    }

    /// Returns the command if it is an action. Actions are never packed.
    pub(super) fn action(&self) -> Option<&Arc<TagCommand>> {
        match &self.0 {
            Form::Plain(record) if record.kind == CommandKind::Action => Some(record),
            _ => None,
        }
    }

    /// Packs a setpoint that was written or has ended, or drops its unpacked copy. Returns whether
    /// that has changed the form.
    pub(super) fn pack(&mut self) -> bool {
        let record: &TagCommand = match &mut self.0 {
            Form::Plain(record) => record,
            Form::Packed { unpacked, .. } => return unpacked.take().is_some(),
        };
        let is_unwritten = matches!(
            record.state(),
            CommandState::Committed | CommandState::Dispatched
        );
        if record.kind == CommandKind::Action || is_unwritten {
            return false;
        }

        let bytes = pack(record);
        // Deduplication depends on the record, so it stays plain unless it unpacks to an equal one.
        let is_equal = unpack(&bytes).is_some_and(|unpacked| unpacked == *record);
        if is_equal {
            self.0 = Form::Packed {
                bytes: bytes.into(),
                unpacked: OnceLock::new(),
            };
        }

        is_equal
    }
}

impl PartialEq for StoredCommand {
    fn eq(&self, other: &Self) -> bool {
        self.load() == other.load()
    }
}

impl fmt::Debug for StoredCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.load()
            .map_or(Ok(()), |record| fmt::Debug::fmt(&record, f))
    }
}
