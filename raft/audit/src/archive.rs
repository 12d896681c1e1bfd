//! A node's own archive. Applied entries wait in a queue, so that the state machine never waits for
//! the disk.

use crate::block::{BLOCK_ENTRIES, Block};
use crate::copies::dir_name;
use crate::store::Store;
use crate::view::View;
use labkeeper_machine::Machine;
use labkeeper_machine::chain::GENESIS;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The most blocks that wait for the disk. They typically take 80 MB, and hold twice the entries of
/// an operation on every tag of the largest site. Beyond that, the oldest block is dropped, and
/// must come from the spare directory or another node.
const QUEUE_BLOCKS_MAX: usize = 200;
/// The size of the spare directory. It holds about two million entries, and takes a tenth of the
/// space that the history leaves free.
const SPARE_BYTES_MAX: u64 = 200_000_000;
/// A file with the name of the archive's directory and its first entry. It is outside that
/// directory, so that it shows the directory's loss.
const FIRST_ENTRY_FILE: &str = "first-audit-entry";

fn saved_first_entry(dir: &Path) -> Option<u64> {
    let text = std::fs::read_to_string(dir.with_file_name(FIRST_ENTRY_FILE)).ok()?;
    text.strip_prefix(dir.file_name()?.to_str()?)?
        .trim()
        .parse()
        .ok()
        .filter(|first| *first > 0)
}

#[derive(Default)]
struct Queue {
    /// The blocks to write, oldest first.
    complete: VecDeque<Arc<Block>>,
    /// The newest entries. The replicated state also has them.
    tail: Block,
    /// The number of the last recorded entry.
    last: u64,
}

impl Queue {
    fn close_tail(&mut self) {
        if !self.tail.entries.is_empty() {
            self.complete
                .push_back(Arc::new(std::mem::take(&mut self.tail)));
        }

        if self.complete.len() > QUEUE_BLOCKS_MAX {
            self.complete.pop_front();
        }
    }
}

/// The archive of one replica. It records nothing until it is enabled.
#[derive(Default)]
pub struct Archive {
    data_dir: OnceLock<PathBuf>,
    dir: OnceLock<PathBuf>,
    /// Never locked during I/O.
    queue: Mutex<Queue>,
    store: Mutex<Option<Arc<Store>>>,
    /// Takes the queued blocks while `store` cannot be written. The node imports it like any other
    /// copy.
    spare: Mutex<Option<Arc<Store>>>,
}

impl Archive {
    /// Sets the directory in which the archive's directory is created.
    pub fn enable(&self, data_dir: PathBuf) {
        self.data_dir.get_or_init(|| data_dir);
    }

    /// Queues the state's new entries. Must be called after each log entry and each installed
    /// snapshot. Does no I/O.
    pub fn record(&self, machine: &Machine) {
        let (Some(data_dir), Some(site_id)) = (self.data_dir.get(), machine.site_id()) else {
            return;
        };

        self.dir.get_or_init(|| data_dir.join(dir_name(site_id)));

        let mut queue = self.queue.lock();
        let (mut hash_before, entries) = machine.audit_after(queue.last);
        for entry in entries {
            // An installed snapshot can skip entries, and the entries of a block must be
            // consecutive.
            if entry.number != queue.last + 1 {
                queue.close_tail();
            }

            if queue.tail.entries.is_empty() {
                queue.tail.hash_before = hash_before;
            }

            hash_before = entry.hash.unwrap_or(GENESIS);
            queue.last = entry.number;
            queue.tail.entries.push(entry);

            if queue.last.is_multiple_of(BLOCK_ENTRIES) {
                queue.close_tail();
            }
        }
    }

    /// Returns the files. The first call opens the directory.
    ///
    /// # Errors
    /// Fails if the node has no site, or the directory cannot be opened.
    pub fn store(&self) -> io::Result<Arc<Store>> {
        self.open_once(&self.store, "")
    }

    fn open_once(
        &self,
        slot: &Mutex<Option<Arc<Store>>>,
        extension: &str,
    ) -> io::Result<Arc<Store>> {
        let mut slot = slot.lock();
        if let Some(store) = &*slot {
            return Ok(Arc::clone(store));
        }

        let dir = self
            .dir
            .get()
            .ok_or_else(|| io::Error::other("this node belongs to no site"))?
            .with_extension(extension);

        let store = Arc::new(Store::at(&dir)?);
        if let Some(first) = saved_first_entry(&dir) {
            store.change_index(|index| index.note_number(first));
        }

        *slot = Some(Arc::clone(&store));
        Ok(store)
    }

    /// Records where the archive begins. The oldest files then count as a gap if they disappear
    /// while the node is stopped.
    pub fn save_first_entry(&self) -> io::Result<()> {
        let (Some(first), Some(dir)) = (self.store()?.index().expected_from(), self.dir.get())
        else {
            return Ok(());
        };

        if saved_first_entry(dir) == Some(first) {
            return Ok(());
        }

        let text = format!(
            "{} {first}\n",
            dir.file_name().unwrap_or_default().to_string_lossy()
        );
        labkeeper_disk::files::write(&dir.with_file_name(FIRST_ENTRY_FILE), &[text.as_bytes()])
    }

    /// Writes the queued blocks.
    ///
    /// # Errors
    /// Returns the first error. That block and the later ones stay in the queue, and are also
    /// written to the spare directory.
    pub fn flush(&self) -> io::Result<()> {
        // If the spare directory fails too, so does a snapshot on the same disk. The log then keeps
        // the entries.
        self.write_queued()
            .inspect_err(|_| drop(self.write_spare()))
    }

    fn write_spare(&self) -> io::Result<()> {
        let spare = self.open_once(&self.spare, "spare")?;

        let blocks = self.queue.lock().complete.clone();
        blocks.iter().try_for_each(|block| spare.add(block))?;
        spare.delete_before(spare.index().start_for_budget(SPARE_BYTES_MAX))
    }

    fn write_queued(&self) -> io::Result<()> {
        let blocks = self.queue.lock().complete.clone();
        for block in blocks {
            self.store()?.add_committed(&block)?;
            // A block leaves the queue only after it is written, so that a view always has it. It
            // is found by identity, because the queue may have changed during the write.
            self.queue
                .lock()
                .complete
                .retain(|queued| !Arc::ptr_eq(queued, &block));
        }

        Ok(())
    }

    /// Returns the audit log that ends with the entries of a state. May wait for the disk. If the
    /// directory cannot be opened, the view has only the entries in memory.
    pub fn view(&self, state: Block) -> View {
        // The state still has every entry, so the disk is not needed.
        if state.first() == 1 {
            return View::of_state(state);
        }

        // A block enters the index before it leaves the queue, so the queue must be read first.
        let queued = self.queue.lock().complete.iter().cloned().collect();
        View::new(self.store().ok(), queued, state)
    }
}
