//! Presents the files, the queue and the replicated state as one sequence of entries.

use crate::block::Block;
use crate::file::Header;
use crate::store::Store;
use std::io;
use std::sync::Arc;

enum Source {
    File(Arc<Store>, Arc<Header>),
    Memory(Arc<Block>),
}

/// Consecutive entries that are loaded together.
pub struct Part {
    pub first: u64,
    pub last: u64,
    source: Source,
}

impl Part {
    fn in_memory(block: Arc<Block>) -> Self {
        Self {
            first: block.first(),
            last: block.last(),
            source: Source::Memory(block),
        }
    }

    /// Returns the file's header, or `None` if the entries are in memory.
    pub fn header(&self) -> Option<&Header> {
        match &self.source {
            Source::File(_, header) => Some(&**header),
            Source::Memory(_) => None,
        }
    }

    /// Returns the time at which the part begins.
    pub fn start_unix_ms(&self) -> i64 {
        match &self.source {
            Source::File(_, header) => header.earliest_unix_ms,
            Source::Memory(block) => block
                .entries
                .first()
                .map_or(0, |entry| entry.time.as_millis()),
        }
    }

    /// Returns the entries. A damaged file has none, and is set aside for repair.
    pub fn load(&self) -> io::Result<Arc<Block>> {
        let block = match &self.source {
            Source::File(store, header) => Arc::new(store.load(header)?.unwrap_or_default()),
            Source::Memory(block) => Arc::clone(block),
        };

        Ok(
            if (block.first(), block.last()) == (self.first, self.last) {
                block
            } else {
                Arc::new(block.slice(self.first, self.last))
            },
        )
    }
}

/// A node's audit log at one moment.
pub struct View {
    /// The parts, oldest first. They do not overlap. The last one is the replicated state.
    pub parts: Vec<Part>,
    /// The number from which the node should have every entry.
    pub expected_from: u64,
}

impl View {
    /// Returns a view without an archive. It never waits for the disk.
    pub fn of_state(state: Block) -> Self {
        Self::new(None, Vec::new(), state)
    }

    /// Checks whether any entries are missing that the node should have.
    pub fn has_gap(&self) -> bool {
        self.parts
            .iter()
            .try_fold(self.expected_from, |next, part| {
                (part.first <= next).then_some(part.last + 1)
            })
            .is_none()
    }

    pub(crate) fn new(store: Option<Arc<Store>>, queued: Vec<Arc<Block>>, state: Block) -> Self {
        let mut parts: Vec<Part> = queued.into_iter().map(Part::in_memory).collect();
        let mut expected_from = state.first();
        let mut next = 1;

        if let Some(store) = store {
            let index = store.index();
            expected_from = expected_from.min(index.expected_from().unwrap_or(u64::MAX));
            next = index.start();

            for header in index.headers() {
                parts.push(Part {
                    first: header.first,
                    last: header.last,
                    source: Source::File(Arc::clone(&store), Arc::clone(header)),
                });
            }
        }

        parts.sort_by_key(|part| part.first);
        // A block can be in both the queue and a file, and the state repeats the newest entries. So
        // the parts are trimmed until each entry is in one of them.
        parts.retain_mut(|part| {
            part.first = part.first.max(next);
            part.last = part.last.min(state.first().saturating_sub(1));
            next = next.max(part.last + 1);
            part.first <= part.last
        });

        parts.push(Part::in_memory(Arc::new(state)));
        Self {
            expected_from: expected_from.min(parts[0].first),
            parts,
        }
    }
}
