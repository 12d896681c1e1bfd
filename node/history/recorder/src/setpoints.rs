//! Passes committed setpoints into the history. The owner of a segment supplies them, and this
//! module tracks how far they have been recorded.

use crate::input::{Recording, recorded_tag};
use crate::recorder::Recorder;
use labkeeper_history::StreamId;
use labkeeper_history::record::TagSample;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::{Epoch, LogIndex, Quality, TagPath, Timestamp, Value};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// A stream may lack the setpoints that were committed within this time before its end. Its owner
/// checks the replicated state several times a second, but may take a second or two while it
/// releases another segment. A setpoint that is recorded twice has the same timestamp and is
/// deduplicated.
const OVERLAP_MS: i64 = 10_000;
/// Unrecorded setpoints that are older than this are not recorded individually. Only the last one
/// is recorded, as the value in effect when control resumes. A query for a day searches the files
/// of that day and the next, so a timestamp must not be much older than its file.
const BACKFILL_MS_MAX: i64 = 3_600_000;

/// How far the setpoints of a segment have been recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetpointCursor {
    /// The last Raft log entry that is covered, or 0 if it is unknown.
    pub entry: LogIndex,
    /// The time that is covered.
    pub time: Timestamp,
}

/// A committed setpoint.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedSetpoint {
    pub tag: TagPath,
    /// The commit time.
    pub time: Timestamp,
    pub value: Value,
}

/// For each segment, the epoch under which this process records setpoints, and its cursor.
pub(crate) type SetpointCursors = BTreeMap<String, (Epoch, SetpointCursor)>;

impl Recorder {
    /// Returns how far the setpoints of a segment have been recorded, or `None` if the history is
    /// not open yet.
    pub fn setpoint_cursor(&self, recording: &Recording, now: Timestamp) -> Option<SetpointCursor> {
        let StreamId { segment, epoch } = recording.stream();
        if let Some((_, cursor)) = self
            .setpoint_cursors
            .lock()
            .get(segment)
            .filter(|(cursor_epoch, _)| cursor_epoch == epoch)
        {
            return Some(*cursor);
        }
        if !self.is_open.load(Ordering::Relaxed) {
            return None;
        }

        let head = self.head.read();
        let earlier_ends = head
            .chunks(segment)
            .into_iter()
            .flatten()
            .filter(|((chunk_epoch, _), _)| chunk_epoch < epoch)
            .map(|(_, chunk)| chunk.span.to_ms);
        let until_ms = earlier_ends
            .max()
            .map_or(i64::MIN, |until_ms| until_ms - OVERLAP_MS);

        Some(SetpointCursor {
            entry: 0,
            time: Timestamp::from_millis(until_ms.max(now.as_millis() - BACKFILL_MS_MAX)),
        })
    }

    /// Queues the setpoints that were committed since the cursor, in time order, and advances the
    /// cursor to `until`.
    pub fn record_setpoints(
        &self,
        recording: &Recording,
        committed: impl IntoIterator<Item = CommittedSetpoint>,
        until: SetpointCursor,
    ) {
        committed
            .into_iter()
            .for_each(|setpoint| recording.queue_setpoint(setpoint));
        let StreamId { segment, epoch } = recording.stream();
        self.setpoint_cursors
            .lock()
            .insert(segment.clone(), (*epoch, until));
    }
}

impl Recording {
    /// Returns whether the caller must supply the current setpoints with
    /// [`Self::set_current_setpoints`].
    pub fn needs_current_setpoints(&self) -> bool {
        self.needs_current_setpoints.load(Ordering::Relaxed)
    }

    /// Sets the setpoints that are in effect. Those that are about to be recorded as commits must
    /// be omitted.
    pub fn set_current_setpoints(&self, current: &BTreeMap<TagPath, Value>) {
        self.needs_current_setpoints.store(false, Ordering::Relaxed);
        let site = self.site.lock();
        let recorded = self
            .setpoints
            .iter()
            .filter(|(path, _)| recorded_tag(&site, path).is_some());
        let stored = |path: &TagPath| {
            current
                .get(path)
                .map(|value| StoredValue::new(Some(value), Quality::Good))
        };

        self.buffer().setpoints.lock().set_current(
            recorded
                .map(|(path, number)| (*number, stored(path)))
                .collect(),
        );
    }

    fn queue_setpoint(&self, CommittedSetpoint { tag, time, value }: CommittedSetpoint) {
        let number = self
            .setpoints
            .get(&tag)
            .filter(|_| recorded_tag(&self.site.lock(), &tag).is_some());
        if let Some(number) = number {
            let stored = StoredValue::new(Some(&value), Quality::Good);
            self.buffer().setpoints.lock().commit(TagSample {
                tag: *number,
                time_ms: time.as_millis(),
                value: stored,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{TestNode, at, record_seconds};
    use labkeeper_disk::simulated::SimulatedDisk;
    use labkeeper_history::series::Series;

    /// Acts as the segment's owner: passes the setpoints committed since the last call to the
    /// recorder.
    fn sync_setpoints(node: &TestNode, recording: &Recording, log: &[(u64, f64)], now: u64) {
        let cursor = node
            .recorder
            .setpoint_cursor(recording, at(now).1)
            .expect("an open history");
        let supply = Series::parse("cryo/bank/supply").expect("a tag").tag;
        let committed = |(second, value): &(u64, f64)| CommittedSetpoint {
            tag: supply.clone(),
            time: at(*second).1,
            value: Value::F64(*value),
        };
        let new: Vec<CommittedSetpoint> = (1..)
            .zip(log)
            .filter(|(entry, (second, _))| *entry > cursor.entry && at(*second).1 >= cursor.time)
            .map(|(_, setpoint)| committed(setpoint))
            .collect();
        if recording.needs_current_setpoints() {
            let current = log
                .last()
                .filter(|_| new.is_empty())
                .map(|(_, value)| (supply.clone(), Value::F64(*value)));
            recording.set_current_setpoints(&current.into_iter().collect());
        }
        node.recorder.record_setpoints(
            recording,
            new,
            SetpointCursor {
                entry: log.len() as u64,
                time: at(now).1,
            },
        );
    }

    #[test]
    fn takeover_and_power_cut_neither_duplicate_nor_lose_setpoints() {
        let disk = SimulatedDisk::default();
        let setpoint = Series::parse("cryo/bank/supply@setpoint").expect("a series");
        let mut log = vec![(2, 5.0), (4, 6.0)];
        let mut node = TestNode::start(&disk, 0).expect("disk space");
        let first = node.record(7, 1);
        sync_setpoints(&node, &first, &log, 4);
        record_seconds(&mut node, &first, 1..6);
        // The first owner queues these two, but stops before it writes them.
        log.extend([(6, 7.0), (7, 8.0)]);
        sync_setpoints(&node, &first, &log, 7);
        drop(node);
        log.extend([(9, 9.0), (12, 5.0)]);
        let mut node = TestNode::start(&disk, 20).expect("no power cut");
        let next = node.record(8, 20);
        sync_setpoints(&node, &next, &log, 21);
        record_seconds(&mut node, &next, 20..22);
        let history = node.history_of(&setpoint);
        assert_eq!(
            history.0,
            [(2, 5.0), (4, 6.0), (6, 7.0), (7, 8.0), (9, 9.0), (12, 5.0)]
        );
        assert!(
            !history
                .1
                .iter()
                .any(|gap| gap.contains("the owner stopped responding")),
            "{history:?}"
        );
        // The next chunk repeats the setpoint in effect. Files give the same result as memory.
        record_seconds(&mut node, &next, 700..702);
        node.compact(&disk, 720).expect("disk space");
        node.recorder.head.write().evict(0);
        assert_eq!(node.history_of(&setpoint).0, history.0);
        let later = node.recorder.query(
            &setpoint,
            at(701).1.as_millis(),
            i64::MAX,
            &labkeeper_history::query::QueryContext {
                now_ms: i64::MAX,
                epoch: Epoch(8),
                owner: "lab-a".into(),
                ..Default::default()
            },
            crate::fixture::ALL,
        );
        assert_eq!(
            later.expect("within the row limit").runs[0].rows.value,
            [5.0],
            "the setpoint is known without the earlier chunks"
        );
    }

    #[test]
    fn setpoint_cursor_is_unavailable_until_the_history_is_open() {
        let recorder = Recorder::default();
        let recording = recorder.record(
            crate::fixture::stream(1),
            "lab-a",
            "",
            &crate::fixture::site(),
            at(0).0,
        );
        assert_eq!(recorder.setpoint_cursor(&recording, at(0).1), None);
    }
}
