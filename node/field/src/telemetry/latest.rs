//! The latest sample of every tag in the site, from whichever node measured it.
//!
//! Tags get ids in the order in which they are first seen. Ids are never reused, so the table's
//! size is bounded by the number of tags that the site has had since the node started. A tag takes
//! about 200 bytes with its path, and more while its latest sample is not good.
//!
//! The table does not depend on segment ownership. It stores which node measured each sample, and
//! `readings` derives the quality from that.

use super::alarm_feed::TagInput;
use super::arrays::LatestArrays;
use super::change_log::ChangeLog;
use super::filter::Filter;
use super::monitor::MonitorInput;
use super::relay_rounds::RelayRounds;
use super::setpoint_loss::reported_value;
use super::subscription::Subscription;
use labkeeper_host::clock;
use labkeeper_model::{
    BadReason, Moment, NodeId, Quality, Sample, Selector, TagPath, UncertainReason,
};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::watch;

/// A sample with the node that measured it.
#[derive(Clone, Debug, PartialEq)]
pub struct MeasuredSample {
    /// The node that measured the sample.
    pub origin: NodeId,
    pub sample: Sample,
    /// The message from the device or its driver that explains a quality other than good.
    pub quality_message: Option<Arc<str>>,
    /// Whether the device itself reports that it has no valid value. Set only for the inputs of
    /// other segments.
    pub is_unreliable: bool,
}

/// The table of the latest sample of every tag.
#[derive(Debug)]
pub struct LatestSamples {
    tags: RwLock<Tags>,
    /// It is locked after `tags`.
    changes: Mutex<ChangeLog<MeasuredSample>>,
    /// The number that follows the latest change of an urgent input.
    pub(super) urgent_end: watch::Sender<u64>,
    /// When this node last learned that it has missed changes of another node's tag.
    missed: Mutex<BTreeMap<TagPath, Moment>>,
    /// The arrays that this node has read. Their samples are only summaries.
    pub arrays: LatestArrays,
    /// The state that the relay streams of this node share. The first stream creates it.
    pub(super) relay_rounds: OnceLock<tokio::sync::Mutex<RelayRounds>>,
}

impl Default for LatestSamples {
    fn default() -> Self {
        // No run of a node has more changes than nanoseconds.
        let changes = Mutex::new(ChangeLog::new(clock::now().0.unsigned_abs()));
        Self {
            tags: RwLock::default(),
            changes,
            urgent_end: watch::channel(0).0,
            missed: Mutex::default(),
            arrays: LatestArrays::default(),
            relay_rounds: OnceLock::new(),
        }
    }
}

#[derive(Debug, Default)]
struct Tags {
    ids: BTreeMap<TagPath, u32>,
    rows: Vec<Row>,
    watchers: Vec<Weak<Subscription>>,
    published: u64,
}

/// Samples for a relay stream: every change of an input of another segment's condition, and then
/// the latest sample of every other tag.
#[derive(Debug, Default)]
pub(super) struct RelayBatch {
    pub(super) samples: Vec<(u32, MeasuredSample)>,
    /// The number of the first change that is not included.
    pub(super) next_change: u64,
    /// The ids of the tags whose changes were discarded before they were read.
    pub(super) missed: Vec<u32>,
}

#[derive(Debug)]
struct Row {
    path: TagPath,
    measured: Option<MeasuredSample>,
    /// The latest good sample, if the latest sample is not good.
    good: Option<Box<MeasuredSample>>,
    /// The latest sample with a value that the device has reported, if the latest sample has none.
    reported: Option<Box<Sample>>,
    /// The latest stale sample since the latest good one.
    stale: Option<Box<MeasuredSample>>,
    /// Whether an interlock, an alarm or a computed tag of another segment reads this tag.
    is_remote_input: bool,
    /// Whether an interlock of another segment reads this tag.
    is_urgent: bool,
    /// It is boxed because most tags have none.
    readers: Option<Box<Readers>>,
    /// The number of samples published for this tag.
    count: u64,
}

/// The readers of a tag that belong to other segments on this node.
#[derive(Debug, Default)]
struct Readers {
    /// The monitors of interlocks.
    monitors: Vec<MonitorInput>,
    alarm_feeds: Vec<Weak<TagInput>>,
}

/// Delivers a sample to a monitor. Its age is taken from the wall clock, because another node may
/// have measured it.
fn deliver(monitor: &MonitorInput, sample: &Sample) {
    let now = clock::boot();
    monitor.put(
        sample,
        now.saturating_sub(clock::now().saturating_since(sample.time)),
        now,
    );
}

impl Tags {
    /// Stores a sample, and passes it to the tag's readers.
    fn store(&mut self, id: u32, measured: MeasuredSample) {
        let Some(row) = self.rows.get_mut(id as usize) else {
            return;
        };

        row.count += 1;
        let origin = measured.origin;
        let is_good = measured.sample.quality == Quality::Good;

        if let Some(readers) = &row.readers {
            for monitor in &readers.monitors {
                deliver(monitor, &measured.sample);
            }
            for feed in readers.alarm_feeds.iter().filter_map(Weak::upgrade) {
                feed.offer(&measured.sample);
            }
        }

        if measured.sample.quality == Quality::Uncertain(UncertainReason::Stale) {
            row.stale = Some(Box::new(measured.clone()));
        }
        row.keep_reported_before(&measured.sample);
        let is_unreliable = measured.is_unreliable;
        let previous = row.measured.replace(measured);
        if is_unreliable {
            row.invalidate_last_good();
        } else if is_good {
            row.good = None;
            row.stale = None;
        } else if let Some(previous) =
            previous.filter(|previous| previous.sample.quality == Quality::Good)
        {
            row.good = Some(Box::new(previous));
        }

        self.published += 1;
        for watcher in self.watchers.iter().filter_map(Weak::upgrade) {
            watcher.mark(id, &row.path, origin);
        }
    }
}

impl Row {
    fn latest_if_reported(&self) -> Option<&Sample> {
        let latest = &self.measured.as_ref()?.sample;
        reported_value(latest).map(|_| latest)
    }

    fn keep_reported_before(&mut self, next: &Sample) {
        if reported_value(next).is_some() {
            self.reported = None;
        } else if let Some(latest) = self.latest_if_reported() {
            self.reported = Some(Box::new(latest.clone()));
        }
    }

    fn invalidate_last_good(&mut self) {
        self.good = None;
        if let Some(readers) = &self.readers {
            for monitor in &readers.monitors {
                monitor.invalidate_last_good(clock::boot());
            }
        }
    }
}

/// The number of rows that a [`Cursor`] reads while it holds the table's lock. Copying them takes
/// about 20 us, and a device poll may have to wait that long.
const ROWS_PER_LOCK: usize = 256;

/// A client's position in the table. The client's thread matches the selectors and finds the
/// changes. Unlike a [`Subscription`], a cursor adds no work to [`LatestSamples::publish`], so
/// polling costs the same with any number of cursors.
#[derive(Debug)]
pub struct Cursor {
    selectors: Vec<Selector>,
    /// How many rows have been compared with the selectors.
    compared: usize,
    /// The id of each selected tag, and its sample count when it was last read.
    selected: Vec<(u32, u64)>,
}

impl Cursor {
    /// Selects the tags that match any of the selectors, or all tags if there is none. The first
    /// read returns all their samples.
    pub const fn new(selectors: Vec<Selector>) -> Self {
        Self {
            selectors,
            compared: 0,
            selected: vec![],
        }
    }

    /// Returns the latest sample of each selected tag that has changed since the last read, and the
    /// number of older samples that were skipped.
    pub fn read(&mut self, latest: &LatestSamples) -> (Vec<(u32, MeasuredSample)>, u64) {
        self.select_new_rows(latest);

        let mut changed = vec![];
        let mut skipped = 0;
        for chunk in self.selected.chunks_mut(ROWS_PER_LOCK) {
            let tags = latest.tags.read();
            for (id, seen_count) in chunk {
                let row = &tags.rows[*id as usize];
                if row.count > *seen_count {
                    skipped += row.count - *seen_count - 1;
                    *seen_count = row.count;
                    if let Some(measured) = &row.measured {
                        changed.push((*id, measured.clone()));
                    }
                }
            }
        }

        (changed, skipped)
    }

    fn select_new_rows(&mut self, latest: &LatestSamples) {
        loop {
            let copy = |row: &Row| (row.path.clone(), row.count);
            let rows: Vec<_> = latest.tags.read().rows[self.compared..]
                .iter()
                .take(ROWS_PER_LOCK)
                .map(copy)
                .collect();
            if rows.is_empty() {
                return;
            }

            for (path, count) in rows {
                let is_selected = self.selectors.is_empty()
                    || self
                        .selectors
                        .iter()
                        .any(|selector| selector.matches(&path));
                if is_selected {
                    self.selected.push((
                        u32::try_from(self.compared).unwrap_or(u32::MAX),
                        count.saturating_sub(1),
                    ));
                }
                self.compared += 1;
            }
        }
    }
}

impl LatestSamples {
    /// Returns the tag's id, which is assigned at first use.
    pub fn id(&self, path: &TagPath) -> u32 {
        if let Some(id) = self.tags.read().ids.get(path) {
            return *id;
        }

        // Another thread may add the tag before this one has the write lock.
        let mut tags = self.tags.write();
        if let Some(id) = tags.ids.get(path) {
            return *id;
        }

        let id = u32::try_from(tags.rows.len()).unwrap_or(u32::MAX);
        tags.ids.insert(path.clone(), id);
        tags.rows.push(Row {
            path: path.clone(),
            measured: None,
            good: None,
            reported: None,
            stale: None,
            is_remote_input: false,
            is_urgent: false,
            readers: None,
            count: 0,
        });
        id
    }

    /// Stores a sample of this node, and marks the tag as changed in every matching subscription.
    /// Never waits for a subscriber.
    pub fn publish(
        &self,
        id: u32,
        origin: NodeId,
        sample: Sample,
        quality_message: Option<Arc<str>>,
    ) {
        let mut tags = self.tags.write();
        let measured = MeasuredSample {
            origin,
            sample,
            quality_message,
            is_unreliable: false,
        };

        let is_same = |previous: &MeasuredSample| {
            previous.sample.value == measured.sample.value
                && previous.sample.quality == measured.sample.quality
        };
        if let Some(row) = tags.rows.get(id as usize)
            && row.is_remote_input
            && !row.measured.as_ref().is_some_and(is_same)
        {
            self.log_change(id, &measured, row.is_urgent);
        }

        tags.store(id, measured);
    }

    fn log_change(&self, id: u32, measured: &MeasuredSample, is_urgent: bool) {
        let mut changes = self.changes.lock();
        changes.push(id, measured.clone(), clock::boot());
        if is_urgent {
            self.urgent_end.send_replace(changes.end());
        }
    }

    /// Stores the samples of one message from another node.
    pub fn publish_relayed(&self, samples: Vec<(u32, MeasuredSample)>) {
        let mut samples = samples.into_iter().peekable();
        while let Some((id, measured)) = samples.next() {
            let mut tags = self.tags.write();
            tags.store(id, measured);
            // An alarm would ignore a delayed change as stale if it saw that as the latest sample,
            // so inputs are stored under one lock.
            while let Some((id, measured)) = samples.next_if(|(id, _)| {
                tags.rows
                    .get(*id as usize)
                    .is_some_and(|row| row.is_remote_input)
            }) {
                tags.store(id, measured);
            }
        }
    }

    /// Records that changes of another node's tag have not reached this node.
    pub fn record_missed(&self, tag: TagPath) {
        self.missed.lock().insert(tag, clock::boot());
    }

    /// Returns the tags for which missed changes were recorded at or after `since`.
    pub fn missed_since(&self, since: Moment) -> Vec<TagPath> {
        self.missed
            .lock()
            .iter()
            .filter(|(_, at)| **at >= since)
            .map(|(tag, _)| tag.clone())
            .collect()
    }

    /// Discards the last good sample of another segment's input, on every node, because the device
    /// reports that it has no valid value.
    pub fn mark_unreliable(&self, id: u32) {
        if !self.is_remote_input(id) {
            return;
        }

        let mut tags = self.tags.write();
        let Tags { rows, watchers, .. } = &mut *tags;
        let Some(row) = rows.get_mut(id as usize) else {
            return;
        };
        let Some(measured) = &mut row.measured else {
            return;
        };

        // A new owner reports these qualities while it waits for the first push. They do not
        // contradict the previous owner's sample.
        if matches!(
            measured.sample.quality,
            Quality::Bad(BadReason::NotYetRead) | Quality::Uncertain(UncertainReason::Stale)
        ) {
            return;
        }

        measured.is_unreliable = true;
        self.log_change(id, measured, row.is_urgent && row.good.is_some());
        for watcher in watchers.iter().filter_map(Weak::upgrade) {
            watcher.mark(id, &row.path, measured.origin);
        }
        row.invalidate_last_good();
    }

    /// Offers every later sample of a tag to an alarm feed, for as long as `feed` exists.
    pub fn connect_alarms(&self, path: &TagPath, feed: &Arc<TagInput>) {
        let id = self.id(path);
        let mut tags = self.tags.write();
        let Some(row) = tags.rows.get_mut(id as usize) else {
            return;
        };

        let feeds = &mut row.readers.get_or_insert_default().alarm_feeds;
        feeds.retain(|feed| feed.strong_count() > 0);
        feeds.push(Arc::downgrade(feed));
    }

    /// Sets the tags that are read by a condition or a computed tag of another segment. No deadband
    /// applies to them, and the relay sends each of their changes.
    pub fn set_remote_inputs(&self, inputs: &BTreeSet<TagPath>) {
        let ids: BTreeSet<u32> = inputs.iter().map(|path| self.id(path)).collect();
        for (id, row) in (0u32..).zip(&mut self.tags.write().rows) {
            row.is_remote_input = ids.contains(&id);
        }
    }

    /// Sets the remote inputs whose changes do not wait for the relay's next regular round.
    pub(super) fn set_urgent_inputs(&self, inputs: &BTreeSet<TagPath>) {
        let ids: BTreeSet<u32> = inputs.iter().map(|path| self.id(path)).collect();
        for (id, row) in (0u32..).zip(&mut self.tags.write().rows) {
            row.is_urgent = ids.contains(&id);
        }
    }

    /// Returns whether an interlock, an alarm or a computed tag of another segment reads the tag.
    pub fn is_remote_input(&self, id: u32) -> bool {
        self.tags
            .read()
            .rows
            .get(id as usize)
            .is_some_and(|row| row.is_remote_input)
    }

    /// Delivers the current sample of a tag to a monitor, and every later one.
    pub fn connect(&self, monitor: MonitorInput) {
        let id = self.id(monitor.tag());
        let mut tags = self.tags.write();
        let Some(row) = tags.rows.get_mut(id as usize) else {
            return;
        };

        if let Some(good) = &row.good {
            deliver(&monitor, &good.sample);
        }
        if let Some(measured) = &row.measured {
            deliver(&monitor, &measured.sample);
        }

        let monitors = &mut row.readers.get_or_insert_default().monitors;
        monitors.retain(MonitorInput::is_open);
        monitors.push(monitor);
    }

    /// Reads the changes from `next_change` on, and the latest samples of the tags that `take_ids`
    /// returns. The samples of each tag are in measurement order, and inputs come first. Without
    /// `next_change`, no earlier changes are included.
    pub(super) fn read_for_relay(
        &self,
        next_change: Option<u64>,
        take_ids: impl FnOnce() -> Vec<u32>,
    ) -> RelayBatch {
        // The lock keeps out new samples, which could otherwise overtake the queued ones.
        let tags = self.tags.read();
        let end = self.changes.lock().end();
        let (mut samples, missed) = self
            .changes
            .lock()
            .since(next_change.unwrap_or(end), clock::boot());

        let queued: BTreeMap<u32, _> = samples
            .iter()
            .map(|(id, measured)| (*id, measured.sample.time))
            .collect();

        let mut ids = take_ids();
        ids.sort_by_key(|id| !tags.rows[*id as usize].is_remote_input);
        let latest = ids
            .into_iter()
            .filter_map(|id| Some((id, tags.rows[id as usize].measured.clone()?)));
        samples
            .extend(latest.filter(|(id, measured)| queued.get(id) != Some(&measured.sample.time)));

        RelayBatch {
            samples,
            next_change: end,
            missed,
        }
    }

    /// Returns the latest sample of a tag.
    pub fn get(&self, path: &TagPath) -> Option<MeasuredSample> {
        let tags = self.tags.read();
        tags.rows
            .get(*tags.ids.get(path)? as usize)?
            .measured
            .clone()
    }

    /// Returns the latest good sample of a tag, from any node.
    pub fn last_good(&self, path: &TagPath) -> Option<Sample> {
        let tags = self.tags.read();
        let row = tags.rows.get(*tags.ids.get(path)? as usize)?;
        let latest = row
            .measured
            .as_ref()
            .filter(|latest| latest.sample.quality == Quality::Good);
        latest
            .or(row.good.as_deref())
            .map(|measured| measured.sample.clone())
    }

    /// Returns the last sample in which the device has reported a value, however old it is. Unlike
    /// the last good sample, it may be out of range or marked as faulty, and is never discarded.
    pub(super) fn last_reported(&self, path: &TagPath) -> Option<Sample> {
        let tags = self.tags.read();
        let row = tags.rows.get(*tags.ids.get(path)? as usize)?;
        row.latest_if_reported()
            .or(row.reported.as_deref())
            .cloned()
    }

    /// Returns the latest stale sample of a tag, unless a good one has followed it.
    pub(super) fn last_stale(&self, id: u32) -> Option<MeasuredSample> {
        self.tags
            .read()
            .rows
            .get(id as usize)?
            .stale
            .as_deref()
            .cloned()
    }

    /// Returns the latest samples of the tags with these ids, with their paths.
    pub fn rows(&self, ids: &[u32]) -> Vec<(u32, TagPath, MeasuredSample)> {
        let tags = self.tags.read();
        ids.iter()
            .filter_map(|id| {
                let row = tags.rows.get(*id as usize)?;
                Some((*id, row.path.clone(), row.measured.clone()?))
            })
            .collect()
    }

    /// Returns the path of the tag with this id.
    pub fn path(&self, id: u32) -> Option<TagPath> {
        Some(self.tags.read().rows.get(id as usize)?.path.clone())
    }

    /// Creates a subscription. Every matching tag that has a sample is pending immediately, so the
    /// subscriber starts with a full snapshot.
    ///
    /// Each subscription adds work to every published sample, so clients get a [`Cursor`] instead.
    pub fn subscribe(&self, filter: Filter) -> Arc<Subscription> {
        let watcher = Arc::new(Subscription::new(filter));
        let mut tags = self.tags.write();
        tags.watchers.retain(|w| w.strong_count() > 0);
        tags.watchers.push(Arc::downgrade(&watcher));
        drop(tags);

        for (id, row) in (0u32..).zip(&self.tags.read().rows) {
            if let Some(measured) = &row.measured {
                watcher.mark(id, &row.path, measured.origin);
            }
        }
        watcher
    }

    /// Returns the number of samples published since the node started, from all nodes.
    pub fn published(&self) -> u64 {
        self.tags.read().published
    }
}

#[cfg(test)]
mod tests {
    use super::super::change_log::CHANGES_MAX;
    use super::*;
    use labkeeper_model::{Timestamp, Value};

    fn sample(value: f64) -> Sample {
        Sample {
            time: Timestamp(0),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        }
    }

    fn path(text: &str) -> TagPath {
        TagPath::parse(text).expect("a path")
    }

    #[test]
    fn field_that_was_lost_in_a_quench_is_remembered_while_the_supply_is_silent() {
        let latest = LatestSamples::default();
        let tag = path("s/d/field");
        let id = latest.id(&tag);
        latest.set_remote_inputs(&BTreeSet::from([tag.clone()]));
        let [quenched, silent] =
            [BadReason::DeviceError, BadReason::Timeout].map(|reason| Sample {
                quality: Quality::Bad(reason),
                ..sample(0.0)
            });

        for next in [sample(5.0), quenched.clone(), silent.clone(), silent] {
            latest.publish(id, NodeId(1), next, None);
        }
        latest.mark_unreliable(id);
        assert_eq!(latest.last_reported(&tag), Some(quenched));

        latest.publish(id, NodeId(1), sample(5.0), None);
        assert_eq!(latest.last_reported(&tag), Some(sample(5.0)));
    }

    #[test]
    fn the_last_good_sample_outlives_bad_ones() {
        let latest = LatestSamples::default();
        let tag = path("s/d/a");
        let id = latest.id(&tag);
        for quality in [
            Quality::Good,
            Quality::Bad(BadReason::Timeout),
            Quality::Bad(BadReason::CommFailure),
        ] {
            latest.publish(
                id,
                NodeId(1),
                Sample {
                    quality,
                    ..sample(7.0)
                },
                None,
            );
            assert_eq!(latest.last_good(&tag), Some(sample(7.0)), "{quality}");
        }
        latest.publish(id, NodeId(1), sample(8.0), None);
        assert_eq!(latest.last_good(&tag), Some(sample(8.0)));
    }

    #[test]
    fn the_relay_gets_every_change_of_a_remote_input_and_the_latest_of_other_tags() {
        let latest = LatestSamples::default();
        latest.set_remote_inputs(&[path("s/d/input")].into());
        let input = latest.id(&path("s/d/input"));
        let other = latest.id(&path("s/d/other"));
        let pending = latest.subscribe(Filter::by_origin(NodeId(1)));
        let mut relay = latest.read_for_relay(None, Vec::new);
        let publish = |id, n: usize| {
            latest.publish(
                id,
                NodeId(1),
                Sample {
                    time: Timestamp(n as i64),
                    ..sample(n as f64)
                },
                None,
            )
        };
        let mut taken = || {
            relay = latest.read_for_relay(Some(relay.next_change), || pending.take());
            relay
                .samples
                .iter()
                .map(|(id, measured)| (*id, measured.sample.time.0))
                .collect::<Vec<_>>()
        };
        for n in 1..=3 {
            publish(input, n);
            publish(other, n);
        }
        assert_eq!(taken(), [(input, 1), (input, 2), (input, 3), (other, 3)]);
        (10..20 + CHANGES_MAX).for_each(|n| publish(input, n));
        let flood = taken();
        assert_eq!(
            (flood.len(), flood.last()),
            (CHANGES_MAX, Some(&(input, 19 + CHANGES_MAX as i64))),
            "bounded, and the latest is kept"
        );
        assert_eq!(relay.missed, [input]);
    }

    #[test]
    fn broken_sensor_invalidates_a_remote_input_but_a_missing_first_push_does_not() {
        for (reason, is_invalidated) in [(BadReason::NoValue, true), (BadReason::NotYetRead, false)]
        {
            let latest = LatestSamples::default();
            let tag = path("s/d/input");
            latest.set_remote_inputs(&[tag.clone()].into());
            let start = latest.read_for_relay(None, Vec::new).next_change;
            let id = latest.id(&tag);
            latest.publish(id, NodeId(1), sample(7.0), None);
            latest.publish(
                id,
                NodeId(1),
                Sample {
                    quality: Quality::Bad(reason),
                    ..sample(7.0)
                },
                None,
            );
            latest.mark_unreliable(id);
            assert_eq!(latest.last_good(&tag).is_none(), is_invalidated);
            latest.publish(id, NodeId(1), sample(8.0), None);
            let relayed = latest.read_for_relay(Some(start), || vec![id]).samples;
            assert_eq!(
                relayed.iter().any(|(_, measured)| measured.is_unreliable),
                is_invalidated
            );
        }
    }

    #[test]
    fn slow_subscriber_gets_only_the_newest_sample_of_each_tag() {
        let latest = LatestSamples::default();
        let watcher = latest.subscribe(Filter::default());
        let a = latest.id(&path("s/d/a"));
        let b = latest.id(&path("s/d/b"));
        for i in 0..1000 {
            latest.publish(a, NodeId(1), sample(f64::from(i)), None);
        }
        latest.publish(b, NodeId(1), sample(7.0), None);
        let rows = latest.rows(&watcher.take());
        assert_eq!(
            rows.iter().map(|r| r.2.sample.clone()).collect::<Vec<_>>(),
            [sample(999.0), sample(7.0)]
        );
        assert_eq!(watcher.skipped(), 999);
        assert!(watcher.take().is_empty());
    }

    #[test]
    fn new_subscriber_gets_a_snapshot_of_the_matching_tags() {
        let latest = LatestSamples::default();
        for (tag, origin) in [("cryo/d/t", 1), ("vacuum/d/p", 2), ("cryo/d/u", 2)] {
            latest.publish(latest.id(&path(tag)), NodeId(origin), sample(1.0), None);
        }
        let names = |filter| {
            latest
                .rows(&latest.subscribe(filter).take())
                .into_iter()
                .map(|r| r.1.to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            names(Filter::by_selectors(vec![
                Selector::parse("cryo").expect("a selector")
            ])),
            ["cryo/d/t", "cryo/d/u"]
        );
        assert_eq!(
            names(Filter::by_origin(NodeId(2))),
            ["vacuum/d/p", "cryo/d/u"]
        );
    }

    #[test]
    fn a_cursor_reads_each_change_of_its_tags_once_and_counts_skipped_samples() {
        let latest = LatestSamples::default();
        let publish = |tag: &str, value| {
            latest.publish(latest.id(&path(tag)), NodeId(1), sample(value), None)
        };
        (0..3 * ROWS_PER_LOCK).for_each(|n| publish(&format!("other/d/t{n}"), 0.0));
        publish("s/d/a", 1.0);
        publish("s/d/a", 2.0);
        let mut cursor = Cursor::new(vec![Selector::parse("s").expect("a selector")]);
        let mut read = || {
            let (changed, skipped) = cursor.read(&latest);
            (
                changed
                    .into_iter()
                    .map(|(_, measured)| measured.sample)
                    .collect::<Vec<_>>(),
                skipped,
            )
        };
        assert_eq!(read(), (vec![sample(2.0)], 0));
        assert_eq!(read(), (vec![], 0));
        for (tag, value) in [
            ("s/d/a", 3.0),
            ("s/d/a", 4.0),
            ("s/d/new", 5.0),
            ("other/d/t0", 6.0),
        ] {
            publish(tag, value);
        }
        assert_eq!(read(), (vec![sample(4.0), sample(5.0)], 1));
    }

    #[tokio::test]
    async fn publish_wakes_a_waiting_subscriber() {
        let latest = Arc::new(LatestSamples::default());
        let watcher = latest.subscribe(Filter::default());
        let publisher = latest.clone();
        let waiting = tokio::spawn(async move { watcher.changed().await });
        publisher.publish(publisher.id(&path("s/d/a")), NodeId(1), sample(1.0), None);
        waiting.await.expect("woken");
    }
}
