//! Draws the events of a week, and applies them to a node and to the reference.

use super::changed_hours::ChangedHours;
use super::reference::{Reading, Reference, SLOT_MS};
use super::sink::Sink;
use crate::compactor::{Compactor, Retention};
use crate::fixture::{TestNode, import, import_batch, stream};
use crate::import::Batch;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::StreamId;
use labkeeper_history::gap::GapReason;
use labkeeper_history::import::{ImportBatch, RemovalBatch};
use labkeeper_history::record::{
    ChunkHeader, Loss, Record, RecordBody, RemovedPeriod, TagHeader, TagSample,
};
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::{BadReason, NodeId, Quality, Value};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use std::ops::Range;
use std::time::Duration;

pub(super) const TAGS: [&str; 2] = ["bank/a", "bank/b"];
/// The second tag can get this name.
const NEW_NAME: &str = "bank/c";
pub(super) const HOUR: i64 = 3_600_000 / SLOT_MS;
pub(super) const DAY: i64 = 24 * HOUR;
/// The first slot. A file of rollups ends four days later, and is then merged.
pub(super) const START: i64 = 28 * DAY;
const END: i64 = START + 8 * DAY;
/// An owner ends its chunk this long before midnight.
const BEFORE_MIDNIGHT_MS: i64 = 400;

pub(super) struct Week {
    pub(super) random: StdRng,
    pub(super) node: TestNode,
    pub(super) references: [Reference; 2],
    pub(super) changed_hours: [ChangedHours; 2],
    pub(super) sink: Sink,
    /// The present slot.
    pub(super) now: i64,
    /// What has happened, for the report of a failure.
    pub(super) events: Vec<String>,
    /// The disks of the samples and of the rollups.
    disks: [SimulatedDisk; 2],
    compactor: Compactor,
    keep_days: i64,
    /// Whether imports and removals may change expired hours.
    may_replace: bool,
    unit: &'static str,
    epoch: u64,
    /// The owner's next record, or `None` if there is no owner.
    next_record: Option<u64>,
    is_sensor_dead: [bool; 2],
    /// When the second tag got its new name.
    renamed_at: Option<i64>,
}

/// The header and the time of a recorded chunk.
struct Chunk {
    stream: StreamId,
    first: u64,
    tags: Vec<TagHeader>,
    period_ms: Range<i64>,
}

fn second(slot: i64) -> u64 {
    (slot * SLOT_MS / 1_000).unsigned_abs()
}

fn start(disks: &[SimulatedDisk; 2], now: i64) -> (TestNode, Compactor) {
    let node = TestNode::start(&disks[0], second(now)).expect("disk space");
    let [samples, hours] = disks.clone();
    let compactor = Compactor::open(node.recorder.clone(), [Box::new(samples), Box::new(hours)]);
    (node, compactor.expect("readable"))
}

fn sample(tag: usize, slot: i64, (number, _): Reading) -> TagSample {
    let quality = number.map_or(Quality::Bad(BadReason::Timeout), |_| Quality::Good);
    TagSample {
        tag: u32::try_from(tag).expect("few tags"),
        time_ms: slot * SLOT_MS,
        value: StoredValue::new(number.map(Value::F64).as_ref(), quality),
    }
}

impl Week {
    pub(super) fn new(mut random: StdRng, may_replace: bool) -> Self {
        let disks = Default::default();
        let now = START + DAY + HOUR;
        let (node, compactor) = start(&disks, now);
        let keep_days = random.random_range(1..4);

        Self {
            random,
            node,
            references: Default::default(),
            changed_hours: Default::default(),
            sink: Sink::default(),
            now,
            events: vec![format!("keep {keep_days} days")],
            disks,
            compactor,
            keep_days,
            may_replace,
            unit: "K",
            epoch: 0,
            next_record: None,
            is_sensor_dead: [false; 2],
            renamed_at: None,
        }
    }

    /// Returns the first slot whose samples are still kept.
    pub(super) fn kept_since(&self) -> i64 {
        self.kept_at(self.now)
    }

    fn kept_at(&self, slot: i64) -> i64 {
        ((slot / DAY - self.keep_days) * DAY).max(START)
    }

    /// Returns the name that a tag had in a slot.
    fn name_at(&self, tag: usize, slot: i64) -> &'static str {
        let is_renamed = tag == 1 && self.renamed_at.is_some_and(|renamed_at| renamed_at <= slot);
        if is_renamed { NEW_NAME } else { TAGS[tag] }
    }

    /// Returns the present name of a tag, and then its former one.
    pub(super) fn names(&self, tag: usize) -> Vec<&'static str> {
        let mut names = vec![self.name_at(tag, self.now), TAGS[tag]];
        names.dedup();
        names
    }

    /// Lets some hours pass. Returns `false` at the end of the week.
    pub(super) fn advance(&mut self) -> bool {
        match self.random.random_range(0..14) {
            0..4 => {
                let end = self.now + self.random.random_range(1..12 * HOUR);
                self.record_until(end);
            }
            4 => {
                self.next_record = None;
                self.now += self.random.random_range(1..30 * HOUR);
                self.events.push(format!("no owner until {}", self.now));
                if self.renamed_at.is_none() && self.random.random_bool(0.3) {
                    self.renamed_at = Some(self.now);
                    self.events.push("rename".to_owned());
                }
            }
            5 => self.crash(),
            6 => self.take_over(),
            7 | 8 => self.remove_imports(),
            _ => self.import(),
        }

        self.node.round(second(self.now));
        self.sink.follow(&self.node.recorder);
        if self.random.random_bool(0.7) {
            self.compact();
        }
        self.now < END
    }

    fn compact(&mut self) {
        self.events.push(format!("compact at {}", self.now));
        let retention = Retention {
            period: Duration::from_secs(second(self.keep_days * DAY)),
            bytes_max: u64::MAX,
        };
        self.compactor
            .round(self.now * SLOT_MS, retention, true)
            .expect("disk space");

        // Without any memory, a node would also drop the chunks that are in no file yet.
        let mut head = self.node.recorder.head.write();
        let is_in_files = head.segments().all(|(_, chunks)| {
            let mut older = chunks.values().rev().skip(1);
            older.all(|chunk| !chunk.needs_flush())
        });
        if self.random.random() && is_in_files {
            self.events.push("evict".to_owned());
            head.evict(0);
        }
    }

    fn crash(&mut self) {
        self.events.push("crash".to_owned());
        self.disks = self
            .disks
            .each_ref()
            .map(|disk| disk.after_crash(CrashMode::Lost));
        (self.node, self.compactor) = start(&self.disks, self.now);
        for reference in &mut self.references {
            reference.last_import.clear();
        }
    }

    fn headers(&self, slot: i64) -> Vec<TagHeader> {
        let header = |number: u32| TagHeader {
            number,
            tag: self.name_at(number as usize, slot).to_owned(),
            unit: self.unit.to_owned(),
            kind: "f64".to_owned(),
            every_ms: 20 * 60_000,
        };
        [0, 1].map(header).into()
    }

    fn reading(&mut self, is_bad: bool) -> Reading {
        let number = f64::from(self.random.random_range(0..1_000));
        ((!is_bad).then_some(number), self.unit)
    }

    fn record_until(&mut self, end: i64) {
        if self.next_record.is_none() {
            self.epoch += 1;
            if self.random.random_bool(0.2) {
                self.unit = if self.unit == "K" { "mK" } else { "K" };
            }
        }
        self.events
            .push(format!("record {}..{end} in {}", self.now, self.unit));

        let mut from_ms = self.now * SLOT_MS;
        while self.now < end {
            let midnight = (self.now / DAY + 1) * DAY;
            let until = (self.now + 3 * HOUR).min(midnight).min(end);
            // The last chunk ends at a slot, also if that is a midnight.
            let is_cut = until == midnight;
            let to_ms = until * SLOT_MS - if is_cut { BEFORE_MIDNIGHT_MS } else { 0 };

            let bodies = self.draw_readings(until);
            self.write_chunk(from_ms, to_ms, bodies);
            from_ms = to_ms;
            self.now = until;

            if is_cut && until == end {
                return self.record_after_midnight(from_ms);
            }
        }
    }

    /// Starts another owner. The former one is cut off, and delivers more samples later.
    fn take_over(&mut self) {
        let start = self.now;
        let Some(first) = self.next_record.take() else {
            return;
        };
        let former_stream = stream(self.epoch);
        let former_headers = self.headers(start);
        self.record_until(start + HOUR);

        let end = (start + 10).min((start / DAY + 1) * DAY - 1);
        let stale = (start + 1..end).map(|slot| sample(0, slot, (Some(-1.0), "")));
        let period_ms = start * SLOT_MS..end * SLOT_MS;
        let chunk = Chunk {
            stream: former_stream,
            first,
            tags: former_headers,
            period_ms,
        };
        self.events
            .push(format!("the former owner recorded until {end}"));
        self.deliver(chunk, vec![RecordBody::Samples(stale.collect())]);
    }

    /// Adds a chunk, so that the recording does not end just before a slot.
    fn record_after_midnight(&mut self, from_ms: i64) {
        let bodies = self.draw_readings(self.now + 1);
        self.now += 1;
        self.write_chunk(from_ms, self.now * SLOT_MS, bodies);
    }

    /// Draws the readings from now on. None is at the start of the period, which belongs to the
    /// previous chunk.
    fn draw_readings(&mut self, until: i64) -> Vec<RecordBody> {
        let mut bodies = vec![];
        let mut lost = 0..0;
        if until - self.now > HOUR && self.random.random_bool(0.1) {
            let start = self.now + self.random.random_range(1..30);
            lost = start..start + self.random.random_range(1..30);
            self.events.push(format!("the clock was set: {lost:?}"));
            bodies.push(RecordBody::Loss(Loss {
                from_ms: lost.start * SLOT_MS,
                to_ms: lost.end * SLOT_MS,
                reason: GapReason::Clock,
                samples: 0,
                tag: None,
            }));
        }

        let mut samples = vec![];
        for tag in 0..TAGS.len() {
            let recorded = (self.now..until).filter(|slot| !lost.contains(slot));
            self.references[tag].recorded_slots.extend(recorded);

            let mut slot = self.now + self.random.random_range(1..5);
            while slot < until {
                self.is_sensor_dead[tag] ^= self.random.random_bool(0.03);
                let reading = self.reading(self.is_sensor_dead[tag]);
                if !lost.contains(&slot) {
                    self.references[tag].recorded.insert(slot, reading);
                    self.references[tag].sent.insert(slot, reading);
                    samples.push(sample(tag, slot, reading));
                }
                slot += self.random.random_range(1..20);
            }
        }

        bodies.push(RecordBody::Samples(samples));
        bodies
    }

    fn write_chunk(&mut self, from_ms: i64, to_ms: i64, bodies: Vec<RecordBody>) {
        let first = self.next_record.unwrap_or(0);
        self.next_record = Some(first + 1 + bodies.len() as u64);

        let chunk = Chunk {
            stream: stream(self.epoch),
            first,
            tags: self.headers(self.now),
            period_ms: from_ms..to_ms,
        };
        self.deliver(chunk, bodies);
    }

    fn deliver(&mut self, chunk: Chunk, bodies: Vec<RecordBody>) {
        let header = RecordBody::Chunk(ChunkHeader {
            tags: chunk.tags.into(),
            ..ChunkHeader::default()
        });
        let later = bodies.into_iter().map(|body| (chunk.period_ms.end, body));
        let records = std::iter::once((chunk.period_ms.start, header)).chain(later);

        let mut bytes = vec![];
        for (number, (until_ms, body)) in (chunk.first..).zip(records) {
            let record = Record {
                stream: chunk.stream.clone(),
                number,
                until_ms,
                body,
            };
            record.write(&mut bytes);
        }

        let mut stored = self.node.recorder.queue_records(bytes.into());
        self.node
            .round(second(self.now.max(chunk.period_ms.end / SLOT_MS)));
        assert_eq!(stored.try_recv(), Ok(true));
    }

    /// Takes back a period of one tag.
    fn remove_imports(&mut self) {
        let tag = self.random.random_range(0..TAGS.len());
        if let Some(period) = self.draw_removal(tag) {
            self.remove(tag, period);
        }
    }

    fn remove(&mut self, tag: usize, period: Range<i64>) {
        self.note_change(tag, period.clone());
        self.events
            .push(format!("remove {period:?} of {}", TAGS[tag]));

        let removed = |name: &str| RemovedPeriod {
            tag: name.to_owned(),
            from_ms: period.start * SLOT_MS,
            to_ms: period.end * SLOT_MS,
        };
        let plan = self.node.recorder.plan_removal(
            "cryo",
            self.names(tag).into_iter().map(removed).collect(),
            usize::MAX,
        );
        let plan = plan.unwrap_or_else(|error| panic!("{error:?}\n{}", self.events.join("\n")));

        let counted: u64 = plan.effects.values().map(|effect| effect.samples).sum();
        let expected = self.references[tag].remove(period.clone());
        if period.start >= self.kept_since() {
            assert_eq!(counted, expected as u64, "{}", self.events.join("\n"));
        }
        let last_import = &mut self.references[tag].last_import;
        last_import.retain(|name, _| !plan.effects.contains_key(*name));

        let batch = RemovalBatch {
            segment: "cryo".to_owned(),
            node: (NodeId(1), "lab-a".to_owned()),
            cause: "removed".to_owned(),
            days: plan.days,
            newest: plan.newest,
        };
        import(&mut self.node, second(self.now), Batch::Removal(batch));
    }

    /// Notes which expired hours of a period have imports over their recorded samples.
    fn note_change(&mut self, tag: usize, period: Range<i64>) {
        let expired = period.start..period.end.min(self.kept_since());
        self.changed_hours[tag].add(&self.references[tag], expired);
    }

    /// Draws a period around an imported sample.
    fn draw_removal(&mut self, tag: usize) -> Option<Range<i64>> {
        let reference = &self.references[tag];
        let centre = *reference.imported.keys().choose(&mut self.random)?;
        let [before, after] = [(); 2].map(|()| self.random.random_range(0..8 * HOUR));
        let period = (centre - before).max(START)..(centre + after + 1).min(self.now);
        let period = self.widen_removal(tag, period);

        let mut expired = period.start..period.end.min(self.kept_since());
        let is_exact = !expired.any(|slot| self.references[tag].is_corrected(slot));
        (is_exact || self.may_replace).then_some(period)
    }

    /// Where samples have expired, a removal has whole hours. It must also not divide what their
    /// rollups have combined.
    fn widen_removal(&self, tag: usize, mut period: Range<i64>) -> Range<i64> {
        let kept_since = self.kept_since();
        if period.start < kept_since {
            period.start -= period.start % HOUR;
        }

        let imported_slots = &self.references[tag].imported_slots;
        while period.end < kept_since
            && (period.end % HOUR > 0 || imported_slots.contains(&period.end))
        {
            period.end += 1;
        }
        period
    }

    /// Imports a file with one or two columns, in one or more batches. Each tag has its present
    /// name, also for the time before a rename.
    fn import(&mut self) {
        let start = self.random.random_range(START..self.now);
        let mut rows: Vec<(i64, usize)> = vec![];
        let mut holds = [HOUR; 2];
        for (tag, hold) in holds.iter_mut().enumerate() {
            let is_sparse = self.random.random_bool(0.15);
            let step_max = if is_sparse { 3 * DAY } else { 70 };
            *hold = if is_sparse { 3 * DAY } else { HOUR };

            let mut slots = vec![];
            let mut slot = start + self.random.random_range(0..30);
            for _ in 0..self.random.random_range(0..25) {
                slots.extend(Some(slot).filter(|slot| *slot < self.now));
                slot += self.random.random_range(1..step_max);
            }
            if self.is_allowed(tag, &slots, *hold) || self.prepare_replacement(tag, &slots) {
                rows.extend(slots.into_iter().map(|slot| (slot, tag)));
            }
        }

        if self.random.random() {
            rows.sort_unstable();
        }
        for rows in rows.chunks(self.random.random_range(3..50)) {
            self.import_batch(rows, holds);
        }
    }

    /// Removes the earlier imports under these samples, as `--replace` does. Returns `false` if they
    /// must not replace anything.
    fn prepare_replacement(&mut self, tag: usize, slots: &[i64]) -> bool {
        let (Some(&first), Some(&last)) = (slots.first(), slots.last()) else {
            return false;
        };
        // A correction belongs under the name with which its samples were recorded.
        let is_former = self.name_at(tag, first - 1) != self.name_at(tag, self.now);
        if !self.may_replace || is_former {
            return false;
        }

        self.remove(tag, self.widen_removal(tag, first..last + 1));

        // Without the restart, the samples could continue an import from before the removed period.
        if !self.references[tag].last_import.is_empty() {
            self.crash();
        }
        true
    }

    /// Returns whether samples leave the expired part of the history as it is, except for its gaps.
    fn is_allowed(&self, tag: usize, slots: &[i64], hold: i64) -> bool {
        let (Some(&first), Some(&last)) = (slots.first(), slots.last()) else {
            return false;
        };
        let reference = &self.references[tag];
        let continued = reference
            .last_import
            .get(self.name_at(tag, self.now))
            .copied()
            .filter(|previous| (0..=hold).contains(&(first - previous)));
        let first = continued.unwrap_or(first);

        // Samples also change the value after them, so the whole period must be vacant.
        let is_taken = |slot: i64| {
            reference.recorded_slots.contains(&slot)
                || reference.imported_slots.contains(&slot)
                || reference.imported.contains_key(&slot)
        };

        // The rollups of a former name do not include a correction under the present one.
        let is_former = self.name_at(tag, first - 1) != self.name_at(tag, self.now);
        let exact_since = self.kept_at(if is_former { END - 1 } else { self.now });
        first >= exact_since || !(first - 1..=last).any(is_taken)
    }

    fn import_batch(&mut self, rows: &[(i64, usize)], holds: [i64; 2]) {
        self.events
            .push(format!("import in {} with {holds:?}: {rows:?}", self.unit));
        let mut samples = vec![];
        for &(slot, tag) in rows {
            let reading = self.reading(false);
            let name = self.name_at(tag, self.now);
            let previous = self.references[tag].last_import.get(name).copied();
            self.references[tag].import(name, slot, reading, holds[tag]);

            let held_since =
                previous.filter(|previous| (0..=holds[tag]).contains(&(slot - previous)));
            self.note_change(tag, held_since.unwrap_or(slot)..slot + 1);
            if slot < self.kept_since() {
                self.changed_hours[tag].add_sample(&self.references[tag], slot);
            }
            samples.push(sample(tag, slot, reading));
        }

        let has_samples = |tag: &TagHeader| samples.iter().any(|sample| sample.tag == tag.number);
        let batch = ImportBatch {
            tags: self
                .headers(self.now)
                .into_iter()
                .filter(has_samples)
                .collect(),
            hold_ms: holds[0].max(holds[1]) * SLOT_MS,
            tag_holds_ms: (0..).zip(holds.map(|hold| hold * SLOT_MS)).collect(),
            samples,
            ..import_batch(std::iter::empty())
        };
        import(&mut self.node, second(self.now), batch);
    }
}
