//! The table of tag commands. It makes retries idempotent, and lists the work that each owner has
//! left to do.
//!
//! ```text
//!  insert --> outstanding (per segment, by log index; by deadline until started) --> ended (by age) --> evicted
//! ```
//!
//! Every lookup has an ordered index beside the records, so nothing is scanned. A command is
//! removed from all indexes before it is changed, and inserted again afterwards. An index therefore
//! cannot keep a stale key.
//!
//! **When a command may be evicted.** A client retries the identical request until it gets a
//! response. The retry is harmless while the id is in the table. It is also harmless after the
//! deadline, because it is then rejected as expired. So a command's age counts from its last step
//! *or its deadline, whichever is later*. When the table is full, the oldest command by this
//! measure is evicted first. With the usual deadline of ten seconds, retries are safe up to 100,000
//! / 10 s = 10,000 commands a second for the whole site.
//!
//! This module does not look at the site configuration or at owners. The caller states whether an
//! inserted command is outstanding.

pub(crate) mod admission;
pub mod control_lock;
mod deadline;
pub mod explain;
pub(crate) mod kept;
pub(crate) mod lifecycle;
pub mod operate;
mod packing;
pub(crate) mod report;
pub(crate) mod safe_value;
pub(crate) mod setpoint;
mod stored;
mod submission;

pub use stored::StoredCommand;

use crate::state::{ActionCall, CommandKind, TagCommand};
use labkeeper_model::{CommandId, CommandState, LogIndex, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of stored commands. It is exceeded only if more commands than that are
/// outstanding (there is at most one outstanding setpoint command per tag, and a site has at most
/// 100,000 tags). A packed setpoint takes about 300 bytes with its indexes, and an action
/// about 800. If every text has its maximum length, a record takes 3 KB and a full table takes
/// 300 MB.
pub const COMMANDS_MAX: usize = 100_000;

/// Maximum total size of the stored arguments, results and progress reports. Beyond it, the table
/// counts as full. It holds 11,000 commands of the largest size, and keeps a full table below the
/// size limit of a snapshot.
const CALL_BYTES_MAX: usize = 100_000_000;

/// Minimum time for which an ended command is kept, unless the table is full. It is one day, so
/// that a script that was interrupted in the evening can query the outcome in the morning.
pub const RETENTION: Duration = Duration::from_secs(24 * 3600);

/// How far in the future a deadline may be. Commands are not meant for scheduling work days ahead.
pub const DEADLINE_AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// Maximum number of tag commands that one log command evicts because of their age. Most log
/// commands insert at most one tag command, so evicting two shrinks the table whenever it holds old
/// commands. The limit keeps one entry from doing all the work after a jump in time.
const EVICT_PER_ENTRY_MAX: usize = 2;

/// How many of the commands that ended last are not packed yet. Their clients are about to read
/// them.
const RECENTLY_ENDED_MAX: usize = 256;
/// A table with fewer commands is not packed. It takes less than 1 MB.
const PACKED_TABLE_MIN: usize = 1_000;
/// How many records one log command examines for packing. The pass finds the copies that lookups
/// have left, and the written setpoints that are still outstanding. Each visit is a cache miss.
const PACK_VISITS_MAX: usize = 8;
/// How many records one log command packs in that pass.
const PACKS_MAX: usize = 4;

/// Whether the owner still has work to do for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandPhase {
    Outstanding,
    Ended,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CommandTable {
    records: BTreeMap<CommandId, StoredCommand>,
    /// The id at which packing continues. It is not replicated state.
    next_to_pack: Option<CommandId>,
    /// The ended commands that wait to be packed, oldest first. It is not replicated state.
    recently_ended: VecDeque<CommandId>,
    by_log: BTreeSet<(LogIndex, CommandId)>,
    /// Actions by device. A device without any has no set.
    actions: BTreeMap<String, BTreeSet<(LogIndex, CommandId)>>,
    /// Outstanding commands by segment. A segment without any has no set.
    outstanding: BTreeMap<String, BTreeSet<(LogIndex, CommandId)>>,
    /// Outstanding commands that have not been started, by deadline.
    waiting: BTreeSet<(Timestamp, CommandId)>,
    /// Ended commands by age.
    ended: BTreeSet<(Timestamp, CommandId)>,
    /// The total size of the records' arguments, results and progress reports.
    call_bytes: usize,
}

impl CommandTable {
    /// Builds a table from records. If two have the same id, the later one wins. Each index is
    /// sorted once, which is much faster than inserting the records one by one.
    pub(crate) fn from_records(
        records: impl IntoIterator<Item = StoredCommand>,
        phase_of: impl Fn(&TagCommand) -> CommandPhase,
    ) -> Self {
        let records: BTreeMap<_, _> = records
            .into_iter()
            .map(|stored| (stored.id(), stored))
            .collect();

        let mut commands = Self::default();
        let mut by_log = Vec::new();
        let mut ended = Vec::new();
        for record in records.values().filter_map(StoredCommand::load) {
            by_log.push((record.log_index, record.id));
            commands.index_action(&record);
            commands.call_bytes += record.call.bytes();
            match phase_of(&record) {
                CommandPhase::Ended => ended.push((retry_safe_from(&record), record.id)),
                CommandPhase::Outstanding => commands.index_outstanding(&record),
            }
        }

        Self {
            records,
            by_log: by_log.into_iter().collect(),
            ended: ended.into_iter().collect(),
            ..commands
        }
    }

    pub(crate) fn get(&self, id: &CommandId) -> Option<&Arc<TagCommand>> {
        self.records.get(id)?.get()
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn stored(&self) -> impl Iterator<Item = &StoredCommand> {
        self.records.values()
    }

    /// Returns all commands by id. They stay packed in the table.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Arc<TagCommand>> {
        self.stored().filter_map(StoredCommand::load)
    }

    /// Returns the actions by id.
    pub(crate) fn actions(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.stored().filter_map(StoredCommand::action)
    }

    pub(crate) fn newest_actions_first(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.by_log
            .iter()
            .rev()
            .filter_map(|(_, id)| self.records.get(id)?.action())
    }

    /// Returns the actions of a command's device that precede it, newest first.
    pub(crate) fn actions_before<'a>(
        &'a self,
        record: &TagCommand,
    ) -> impl Iterator<Item = &'a Arc<TagCommand>> + use<'a> {
        let keys = self
            .actions
            .get(record.tag.device())
            .map(|set| set.range(..(record.log_index, record.id)).rev());
        keys.into_iter()
            .flatten()
            .filter_map(|(_, id)| self.records.get(id)?.action())
    }

    pub(crate) fn newest_first(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.by_log.iter().rev().filter_map(|(_, id)| self.get(id))
    }

    pub(crate) fn outstanding<'a>(
        &'a self,
        segment: &str,
    ) -> impl Iterator<Item = &'a Arc<TagCommand>> + use<'a> {
        self.outstanding_from(segment, 0)
    }

    pub(crate) fn outstanding_from<'a>(
        &'a self,
        segment: &str,
        from: LogIndex,
    ) -> impl Iterator<Item = &'a Arc<TagCommand>> + use<'a> {
        let keys = self
            .outstanding
            .get(segment)
            .map(|set| set.range((from, CommandId([0; 16]))..));
        keys.into_iter()
            .flatten()
            .filter_map(|(_, id)| self.get(id))
    }

    pub(crate) fn all_outstanding(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.outstanding
            .keys()
            .flat_map(|segment| self.outstanding(segment))
    }

    pub(crate) fn is_outstanding(&self, record: &TagCommand) -> bool {
        self.outstanding
            .get(record.tag.segment())
            .is_some_and(|set| set.contains(&(record.log_index, record.id)))
    }

    /// Returns the commands that have not been started, with their deadlines, earliest first.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (Timestamp, &CommandId)> {
        self.waiting.iter().map(|(deadline, id)| (*deadline, id))
    }

    /// Returns the commands that have not been started and whose deadline is `now` or earlier.
    pub(crate) fn overdue(&self, now: Timestamp) -> Vec<CommandId> {
        self.waiting
            .iter()
            .take_while(|(deadline, _)| *deadline <= now)
            .map(|(_, id)| *id)
            .collect()
    }

    /// Inserts a command, and replaces any command with the same id.
    pub(crate) fn insert(&mut self, record: Arc<TagCommand>, phase: CommandPhase) {
        let id = record.id;
        self.remove(&id);

        self.by_log.insert((record.log_index, id));
        self.index_action(&record);
        self.call_bytes += record.call.bytes();
        match phase {
            CommandPhase::Ended => {
                self.ended.insert((retry_safe_from(&record), id));
                self.queue_for_packing(id);
            }
            CommandPhase::Outstanding => self.index_outstanding(&record),
        }

        self.records.insert(id, record.into());
    }

    /// Queues an ended command, and packs the oldest one if the queue is then too long.
    fn queue_for_packing(&mut self, id: CommandId) {
        if self.records.len() < PACKED_TABLE_MIN {
            return;
        }

        self.recently_ended.push_back(id);
        if self.recently_ended.len() <= RECENTLY_ENDED_MAX {
            return;
        }

        // The oldest one may have been evicted.
        if let Some(oldest) = self.recently_ended.pop_front()
            && let Some(stored) = self.records.get_mut(&oldest)
        {
            stored.pack();
        }
    }

    fn index_action(&mut self, record: &TagCommand) {
        if record.kind == CommandKind::Action {
            let set = self.actions.entry(record.tag.device().to_owned());
            set.or_default().insert((record.log_index, record.id));
        }
    }

    fn index_outstanding(&mut self, record: &TagCommand) {
        let segment = record.tag.segment();
        let key = (record.log_index, record.id);
        if let Some(set) = self.outstanding.get_mut(segment) {
            set.insert(key);
        } else {
            self.outstanding
                .insert(segment.to_owned(), BTreeSet::from([key]));
        }

        if record.state() == CommandState::Committed {
            self.waiting.insert((record.deadline, record.id));
        }
    }

    /// Changes the arguments, progress or result of a command.
    pub(crate) fn update_call(&mut self, id: &CommandId, update: impl FnOnce(&mut ActionCall)) {
        let Some(mut record) = self.records.remove(id).and_then(|stored| stored.load()) else {
            return;
        };

        let before = record.call.bytes();
        update(&mut Arc::make_mut(&mut record).call);
        self.call_bytes = self.call_bytes.saturating_sub(before) + record.call.bytes();
        self.records.insert(*id, record.into());
    }

    /// Removes a command from the table and from all indexes.
    pub(crate) fn remove(&mut self, id: &CommandId) -> Option<Arc<TagCommand>> {
        let record = self.records.remove(id)?.load()?;

        self.by_log.remove(&(record.log_index, *id));
        self.call_bytes = self.call_bytes.saturating_sub(record.call.bytes());
        self.ended.remove(&(retry_safe_from(&record), *id));
        self.waiting.remove(&(record.deadline, *id));
        if let Some(set) = self.outstanding.get_mut(record.tag.segment()) {
            set.remove(&(record.log_index, *id));
            if set.is_empty() {
                self.outstanding.remove(record.tag.segment());
            }
        }
        if let Some(set) = self.actions.get_mut(record.tag.device()) {
            set.remove(&(record.log_index, *id));
            if set.is_empty() {
                self.actions.remove(record.tag.device());
            }
        }

        Some(record)
    }

    /// Evicts ended commands: all that exceed the capacity, and a few of those that are older than
    /// [`RETENTION`].
    pub(crate) fn evict(&mut self, now: Timestamp) {
        while self.records.len() > COMMANDS_MAX || self.call_bytes > CALL_BYTES_MAX {
            if !self.evict_oldest(|_| true) {
                // Only outstanding commands remain, and those are never evicted.
                break;
            }
        }

        for _ in 0..EVICT_PER_ENTRY_MAX {
            if !self.evict_oldest(|from| from.saturating_add(RETENTION) < now) {
                break;
            }
        }
    }

    fn evict_oldest(&mut self, may_evict: impl Fn(Timestamp) -> bool) -> bool {
        match self.ended.first().copied() {
            Some((from, id)) if may_evict(from) => self.remove(&id).is_some(),
            _ => false,
        }
    }

    /// Packs the next few records. Repeated calls pass over the whole table, and then start again.
    pub(crate) fn pack_some(&mut self) {
        if self.records.len() < PACKED_TABLE_MIN {
            return;
        }

        let from = self.next_to_pack.take().unwrap_or(CommandId([0; 16]));
        let mut packed = 0;
        for (visited, (id, stored)) in self.records.range_mut(from..).enumerate() {
            if visited == PACK_VISITS_MAX || packed == PACKS_MAX {
                self.next_to_pack = Some(*id);
                break;
            }
            if stored.pack() {
                packed += 1;
            }
        }
    }

    /// Checks that the indexes match the records exactly, given the phase of each command.
    pub(crate) fn indexes_agree(&self, phase_of: impl Fn(&TagCommand) -> CommandPhase) -> bool {
        let rebuilt = Self::from_records(self.stored().cloned(), phase_of);

        rebuilt.by_log == self.by_log
            && rebuilt.actions == self.actions
            && rebuilt.outstanding == self.outstanding
            && rebuilt.waiting == self.waiting
            && rebuilt.ended == self.ended
            && rebuilt.call_bytes == self.call_bytes
    }
}

/// Returns the time from which an identical retry of an ended command is harmless even without its
/// record: the later of its end and its deadline. A rejected request may have a deadline in the far
/// future, so the deadline is capped at the latest that could have been accepted.
fn retry_safe_from(record: &TagCommand) -> Timestamp {
    let time =
        |step: Option<&(CommandState, Timestamp)>| step.map_or(Timestamp::default(), |step| step.1);
    let deadline = record
        .deadline
        .min(time(record.steps.first()).saturating_add(DEADLINE_AHEAD_MAX));
    time(record.steps.last()).max(deadline)
}

#[cfg(test)]
#[path = "commands_tests.rs"]
mod tests;
