//! Stores the alarm records, indexed by id and by deadline, together with the alarm journal and the
//! floods.

use super::flood::Floods;
use super::journal::{Journal, JournalEntry};
use labkeeper_alarm::Alarm;
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, SystemAlarm, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The alarm part of the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Alarms {
    /// The alarms that have ever left the normal state.
    records: BTreeMap<AlarmId, Arc<Alarm>>,
    /// An index of the records by deadline.
    due: BTreeSet<(Timestamp, AlarmId)>,
    pub(super) journal: Journal,
    floods: Floods,
}

impl Alarms {
    /// Builds the state from the parts of a dump. `journal_next` is the number of the next journal
    /// entry.
    pub fn restore(
        records: BTreeMap<AlarmId, Arc<Alarm>>,
        journal: Vec<Arc<JournalEntry>>,
        journal_next: u64,
        floods: Floods,
    ) -> Self {
        let due = records
            .iter()
            .filter_map(|(id, alarm)| Some((alarm.due?, id.clone())))
            .collect();

        Self {
            records,
            due,
            journal: Journal::restore(journal, journal_next),
            floods,
        }
    }

    /// Returns the records by alarm id.
    pub fn records(&self) -> &BTreeMap<AlarmId, Arc<Alarm>> {
        &self.records
    }

    /// Returns the journal, oldest first.
    pub fn journal(&self) -> impl DoubleEndedIterator<Item = &Arc<JournalEntry>> {
        self.journal.entries()
    }

    /// Returns the number of the next journal entry.
    pub fn journal_next(&self) -> u64 {
        self.journal.next_number()
    }

    /// Returns the current and past floods, and the recent alarms that may start one.
    pub fn floods(&self) -> &Floods {
        &self.floods
    }

    pub(super) fn get(&self, id: &AlarmId) -> Option<&Arc<Alarm>> {
        self.records.get(id)
    }

    /// Returns whether the latest report about an alarm was of an active condition.
    pub(super) fn is_reported_active(&self, id: &AlarmId) -> bool {
        self.get(id)
            .is_some_and(|alarm| alarm.reported().active.is_some())
    }

    /// Returns the ids of the records that start with `prefix`, which ends with a slash.
    pub(crate) fn ids_with_prefix(&self, prefix: &str) -> Vec<AlarmId> {
        let records = self
            .records
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        records
            .map(|(id, _)| id)
            .take_while(|id| id.as_str().starts_with(prefix))
            .cloned()
            .collect()
    }

    /// Returns the ids of the records of one kind of system alarm.
    pub(crate) fn ids_of_kind(&self, kind: SystemAlarm) -> Vec<AlarmId> {
        self.ids_with_prefix(&kind.prefix())
    }

    pub(super) fn insert(&mut self, id: AlarmId, alarm: Arc<Alarm>) {
        self.remove(&id);
        if let Some(due) = alarm.due {
            self.due.insert((due, id.clone()));
        }
        self.records.insert(id, alarm);
    }

    pub(super) fn remove(&mut self, id: &AlarmId) -> Option<Arc<Alarm>> {
        let alarm = self.records.remove(id)?;
        if let Some(due) = alarm.due {
            self.due.remove(&(due, id.clone()));
        }
        Some(alarm)
    }

    /// Returns the alarms that have a timer due at `now` or earlier.
    pub(super) fn due_by(&self, now: Timestamp) -> Vec<AlarmId> {
        self.due
            .iter()
            .take_while(|(due, _)| *due <= now)
            .map(|(_, id)| id.clone())
            .collect()
    }

    pub(super) fn count_for_flood(&mut self, id: &AlarmId, now: Timestamp) {
        self.floods.count(id, now);
    }

    pub(super) fn end_floods(&mut self, now: Timestamp) {
        self.floods.end_by(now);
    }

    /// Returns when [`crate::LogCommand::FireTimers`] is due for this part of the state.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        let alarm = self.due.first().map(|(due, _)| *due);
        [alarm, self.floods.next_end()].into_iter().flatten().min()
    }

    /// Checks that the deadline index matches the records.
    pub(crate) fn index_agrees(&self) -> bool {
        let due: BTreeSet<_> = self
            .records
            .iter()
            .filter_map(|(id, alarm)| Some((alarm.due?, id.clone())))
            .collect();
        due == self.due
    }

    pub(super) fn record_or_new(&self, id: &AlarmId, priority: Priority) -> Alarm {
        self.get(id)
            .map_or_else(|| Alarm::new(priority), |stored| Alarm::clone(stored))
    }
}
