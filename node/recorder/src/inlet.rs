//! Where readings come in: a rule for each tag, and a buffer for each stream, which the writer empties. Never waits for the disk.

use labkeeper_history::StreamId;
use labkeeper_history::cell::Cell;
use labkeeper_history::record::{ChunkHead, TagHead};
use labkeeper_history::rule::{Reading, Rule, within};
use labkeeper_history::series::{Series, has_setpoint};
use labkeeper_history::setpoints::Setpoints;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Moment, Name, Sample, TagPath};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

/// Most samples that wait for the writer, of all segments: 2.6 s of 100,000 a second, which is longer than a disk takes on a bad day, in 15 MB.
const WAITING_MAX: usize = 262_144;

/// What is recorded of one segment under one epoch. It ends when this is dropped.
#[derive(Debug)]
pub struct Recording {
    inlets: Arc<BTreeMap<TagPath, Arc<Inlet>>>,
    /// The numbers of setpoints.
    pub(crate) setpoints: BTreeMap<TagPath, u32>,
    buffer: Arc<Buffer>,
    pub(crate) site: Mutex<Arc<SiteSpec>>,
    /// Nobody has said yet which setpoints are in force.
    pub(crate) wants_setpoints: AtomicBool,
}

/// Where the readings of one tag go.
#[derive(Debug)]
pub struct Inlet {
    number: u32,
    /// `None`: nothing of it is recorded.
    rule: Mutex<Option<Rule>>,
    buffer: Arc<Buffer>,
}

/// What waits of one stream.
#[derive(Debug)]
pub(crate) struct Buffer {
    pub(crate) stream: StreamId,
    pub(crate) opened: Moment,
    /// Where its readings come in, for as long as it is recorded.
    inlets: OnceLock<Weak<BTreeMap<TagPath, Arc<Inlet>>>>,
    /// With what a chunk begins.
    pub(crate) head: Mutex<ChunkHead>,
    pub(crate) setpoints: Mutex<Setpoints>,
    waiting: Mutex<Waiting>,
    /// Of all buffers.
    count: Arc<AtomicUsize>,
}

/// What the writer takes.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// Samples by their tag's number, in the order in which they were taken.
    pub(crate) samples: Vec<(u32, Moment, Cell)>,
    /// How many found no room.
    pub(crate) left_out: u64,
    /// The head is another one: a chunk begins.
    pub(crate) has_new_head: bool,
    /// Nothing more comes.
    pub(crate) has_ended: bool,
}

impl Recording {
    pub(crate) fn new(stream: StreamId, node: &str, why: &str, site: Arc<SiteSpec>, opened: Moment, count: Arc<AtomicUsize>) -> Self {
        let segment = stream.segment.clone();
        let head = ChunkHead { node: node.to_owned(), why: why.to_owned(), tags: vec![] };
        let waiting = Mutex::new(Waiting { has_new_head: true, ..Waiting::default() });
        let (head, setpoints) = (Mutex::new(head), Mutex::default());
        let buffer = Arc::new(Buffer { stream, opened, inlets: OnceLock::new(), head, setpoints, waiting, count });
        let mut numbers = 0..;
        let ours = || site.tags().filter(|(path, ..)| path.segment() == segment);
        let inlet = |(number, (path, device, tag)): (u32, (TagPath, &DeviceSpec, &TagSpec))| {
            let rule = Mutex::new(tag.record.map(|record| Rule::new(record, device.poll_of(tag))));
            (path, Arc::new(Inlet { number, rule, buffer: buffer.clone() }))
        };
        let inlets = Arc::new(numbers.by_ref().zip(ours().filter(|(.., tag)| tag.access.is_readable())).map(inlet).collect());
        // It is empty: the buffer is new.
        let _ = buffer.inlets.set(Arc::downgrade(&inlets));
        let setpoints = ours().filter(|(.., tag)| has_setpoint(tag)).map(|(path, ..)| path).zip(numbers).collect();
        let recording = Self { inlets, setpoints, buffer, site: Mutex::new(site), wants_setpoints: AtomicBool::new(true) };
        recording.say_tags(&recording.site.lock());
        recording
    }

    /// The stream.
    #[must_use]
    pub fn stream(&self) -> &StreamId {
        &self.buffer.stream
    }

    /// Where the readings of a tag go; `None` if it is not the segment's, or cannot be read.
    #[must_use]
    pub fn inlet(&self, path: &TagPath) -> Option<&Arc<Inlet>> {
        self.inlets.get(path)
    }

    /// Follows what is declared to be recorded, while the segment is driven as before.
    pub fn declare(&self, site: &Arc<SiteSpec>) {
        let mut before = self.site.lock();
        if Arc::ptr_eq(&before, site) {
            return;
        }
        let record = |site: &SiteSpec, path: &TagPath| site.tag(path).and_then(|(device, tag)| Some((tag.record?, device.poll_of(tag))));
        for (path, inlet) in self.inlets.iter().filter(|(path, _)| record(&before, path) != record(site, path)) {
            *inlet.rule.lock() = record(site, path).map(|(record, poll)| Rule::new(record, poll));
        }
        self.say_tags(site);
        *before = site.clone();
    }

    /// Takes that a device is left alone: nothing is read of it, and its last values do not hold any more. May be said again and again.
    pub fn leave_alone(&self, device: &Name, now: Moment) {
        for (_, inlet) in self.inlets.iter().filter(|(path, _)| path.device() == device.as_str()) {
            let mut rule = inlet.rule.lock();
            let kept = rule.as_mut().map(|rule| rule.spoil(now, BadReason::Quarantined));
            kept.into_iter().flatten().for_each(|reading| inlet.keep(&reading));
        }
    }

    /// Lets a chunk begin that names what is recorded, unless the one before does.
    fn say_tags(&self, site: &SiteSpec) {
        let head = |number: u32, series: Series| {
            let (device, tag) = site.tag(&series.tag)?;
            let every = within(&tag.record?, device.poll_of(tag)).as_millis();
            // A setpoint is told when it changes.
            let every_ms = if series.is_setpoint { 0 } else { u32::try_from(every).unwrap_or(u32::MAX) };
            Some(TagHead { number, tag: series.name(), unit: tag.unit.clone(), kind: tag.value_type.to_string(), every_ms })
        };
        let read = self.inlets.iter().map(|(path, inlet)| head(inlet.number, Series::read(path.clone())));
        let commanded = self.setpoints.iter().map(|(path, number)| head(*number, Series::commanded(path.clone())));
        let tags: Vec<TagHead> = read.chain(commanded).flatten().collect();
        if self.buffer.head.lock().tags != tags {
            self.buffer.head.lock().tags = tags;
            self.buffer.waiting.lock().has_new_head = true;
            self.wants_setpoints.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn buffer(&self) -> &Arc<Buffer> {
        &self.buffer
    }
}

/// The tag, if it is recorded.
pub(crate) fn is_recorded<'s>(site: &'s SiteSpec, path: &TagPath) -> Option<&'s TagSpec> {
    site.tag(path).map(|(_, tag)| tag).filter(|tag| tag.record.is_some())
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.buffer.end();
    }
}

impl Inlet {
    /// Takes a reading that came at a moment of the boot clock.
    pub fn offer(&self, sample: &Sample, at: Moment) {
        let mut rule = self.rule.lock();
        let Some(rule) = rule.as_mut() else { return };
        for kept in rule.take(Reading { at, value: sample.value.clone(), quality: sample.quality }) {
            self.keep(&kept);
        }
    }

    /// Keeps something if nothing was kept for too long.
    fn look(&self, at: Moment) {
        let kept = self.rule.lock().as_mut().and_then(|rule| rule.look(at));
        kept.iter().for_each(|reading| self.keep(reading));
    }

    fn keep(&self, reading: &Reading) {
        self.buffer.put(self.number, reading.at, Cell::new(reading.value.as_ref(), reading.quality));
    }
}

impl Buffer {
    pub(crate) fn put(&self, tag: u32, at: Moment, cell: Cell) {
        let mut waiting = self.waiting.lock();
        if waiting.has_ended {
            return;
        }
        if self.count.fetch_add(1, Ordering::Relaxed) >= WAITING_MAX {
            self.count.fetch_sub(1, Ordering::Relaxed);
            waiting.left_out += 1;
            return;
        }
        waiting.samples.push((tag, at, cell));
    }

    /// Sees to it that no tag is silent for longer than declared.
    pub(crate) fn look(&self, at: Moment) {
        let inlets = self.inlets.get().and_then(Weak::upgrade);
        inlets.iter().flat_map(|inlets| inlets.values()).for_each(|inlet| inlet.look(at));
    }

    /// Takes that something is missing in what is recorded: of each tag the next reading is kept. There are fewer than find room at a time.
    pub(crate) fn lose(&self) {
        let inlets = self.inlets.get().and_then(Weak::upgrade);
        inlets.iter().flat_map(|inlets| inlets.values()).for_each(|inlet| inlet.rule.lock().iter_mut().for_each(Rule::lose));
    }

    /// Takes all that waits.
    pub(crate) fn take(&self) -> Waiting {
        let mut waiting = self.waiting.lock();
        let has_ended = waiting.has_ended;
        let taken = std::mem::replace(&mut *waiting, Waiting { has_ended, ..Waiting::default() });
        self.count.fetch_sub(taken.samples.len(), Ordering::Relaxed);
        taken
    }

    pub(crate) fn end(&self) {
        self.waiting.lock().has_ended = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{Quality, Timestamp, Value};

    #[test]
    fn what_finds_no_room_is_counted_and_nobody_waits() {
        let buffer = |count: &Arc<AtomicUsize>| Buffer {
            stream: StreamId { segment: "cryo".into(), epoch: 1 },
            opened: Moment(0),
            inlets: OnceLock::new(),
            head: Mutex::default(),
            setpoints: Mutex::default(),
            waiting: Mutex::default(),
            count: count.clone(),
        };
        let count = Arc::new(AtomicUsize::new(0));
        let (one, other) = (buffer(&count), buffer(&count));
        let cell = || Cell::new(Some(&Value::F64(1.0)), Quality::Good);
        (0..WAITING_MAX).for_each(|_| one.put(0, Moment(0), cell()));
        other.put(0, Moment(0), cell());
        assert_eq!((other.take().left_out, one.take().samples.len()), (1, WAITING_MAX));
        other.put(0, Moment(0), cell());
        assert_eq!((other.take().samples.len(), count.load(Ordering::Relaxed)), (1, 0));
    }

    #[test]
    fn a_declaration_that_changes_what_is_recorded_begins_a_chunk() {
        let site = |record: Option<labkeeper_model::site::Recording>| {
            let mut site = SiteSpec::default();
            let name = |text: &str| labkeeper_model::Name::new(text).expect("a name");
            let tag = labkeeper_model::site::TagSpec { record, ..Default::default() };
            let mut device = labkeeper_model::site::DeviceSpec { segment: name("cryo"), ..Default::default() };
            device.tags.insert(name("level"), tag);
            site.devices.insert(name("bank"), device);
            Arc::new(site)
        };
        let stream = StreamId { segment: "cryo".into(), epoch: 1 };
        let recording = Recording::new(stream, "lab-a", "", site(Some(Default::default())), Moment(0), Arc::default());
        let path = TagPath::parse("cryo/bank/level").expect("a tag");
        let offer = |value| {
            let sample = Sample { time: Timestamp(0), value: Some(Value::F64(value)), quality: Quality::Good };
            recording.inlet(&path).expect("an inlet").offer(&sample, Moment(0));
            let taken = recording.buffer().take();
            (taken.samples.len(), taken.has_new_head, recording.buffer().head.lock().tags.len())
        };
        assert_eq!([offer(1.0), offer(2.0)], [(1, true, 1), (1, false, 1)]);
        recording.declare(&site(None));
        assert_eq!(offer(3.0), (0, true, 0));
        recording.declare(&site(None));
        assert_eq!(offer(4.0), (0, false, 0), "declared again, and the same");
    }
}
