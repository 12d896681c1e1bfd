//! What all watchers of one selection are told, put together and encoded once for all of them. Pure.
//!
//! ```text
//!  declarations, owners, setpoints ─┬► rows, each with the step in which it last changed ─► what is new since a step ─► bytes
//!  samples, judged ─────────────────┘
//! ```
//!
//! A watcher is a number: the latest step that it was told of. Those who keep up ask for the same steps, and share the bytes. One that is slow
//! asks for more steps at once and gets the latest of each tag; nothing is kept for it meanwhile.

use super::pages::Pages;
use super::{columns, packed, parts, sample};
use axum::body::Bytes;
use labkeeper_field::telemetry::deadband::REPORT_INTERVAL_MAX;
use labkeeper_field::telemetry::latest::Measured;
use labkeeper_field::telemetry::readings::{Circumstances, judge, quality, why};
use labkeeper_model::{TagPath, Timestamp};
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Fields of `WatchTagsResponse`.
const READINGS: u32 = 1;
const SAMPLES: u32 = 2;
const REMOVED: u32 = 4;
const COLUMNS: u32 = 5;

/// How a watcher wants to be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Form {
    /// `WatchTagsResponse`s of at most so many entries; 0 for one, however large.
    Messages(u32),
    /// The same with samples in columns, and a message for every step.
    Packed(u32),
    /// `LiveFrame`s: samples only, by their tags' places in the order of this number.
    Columns(u64),
}

/// A selected tag as the replicated state has it.
#[derive(Clone, Debug)]
pub(super) struct Declared {
    pub poll: Duration,
    pub is_readable: bool,
    /// Everything about it but its sample.
    pub reading: v1::TagReading,
}

/// The selected tags, and when which of them changed.
#[derive(Debug, Default)]
pub(super) struct Picture {
    /// Grows whenever something may have changed; watchers begin at 0.
    step: u64,
    now: Timestamp,
    /// The step in which tags came or went last, and with them the places of the others.
    order: u64,
    /// The step in which anything but samples changed last.
    readings_changed: u64,
    /// Ordered by name.
    rows: Vec<Row>,
    /// One tag of each device, and how often the device is polled: what a sample is worth depends on these.
    devices: Vec<(TagPath, Duration)>,
    /// Where the rows are, by the tags' numbers in the table of latest samples.
    places: Vec<Option<usize>>,
    /// Tags that are gone, with the step in which they went: as many at most as the site has had while somebody watched.
    removed: BTreeMap<TagPath, u64>,
    /// Samples that came, whether anybody was told of them or not.
    came: u64,
    /// What was encoded in this step, by the step from which on it tells.
    frames: HashMap<(u64, Form), Frame>,
}

#[derive(Debug)]
struct Row {
    path: TagPath,
    device: usize,
    is_readable: bool,
    /// Apart: it is four times the rest, and each step walks over all rows.
    reading: Box<v1::TagReading>,
    /// Whether it has words on why its sample is not good.
    has_why: bool,
    reading_changed: u64,
    measured: Option<Measured>,
    /// The sample as it was last shown.
    shown: v1::TagSample,
    sample_changed: u64,
}

/// What is new since some step, encoded.
#[derive(Clone, Debug)]
struct Frame {
    /// Messages without the fields that are each watcher's own.
    messages: Arc<[Bytes]>,
    samples: u64,
}

/// What a watcher has been told.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    step: u64,
    /// Samples that had come when it began, and those that it was told of since.
    came_before: u64,
    samples: u64,
}

/// What a watcher is told next.
#[derive(Clone, Debug)]
pub struct Told {
    /// Encoded messages without the fields that are the watcher's own, such as `skipped`; others may have the same bytes.
    pub messages: Arc<[Bytes]>,
    /// Samples that it did not get to see since it began.
    pub skipped: u64,
}

impl Picture {
    /// Begins a step: what changes from here on is news to everybody.
    pub(super) fn begin(&mut self, now: Timestamp) {
        self.step += 1;
        self.now = now;
        self.frames.clear();
    }

    /// The latest step.
    pub(super) const fn step(&self) -> u64 {
        self.step
    }

    /// Takes all selected tags, ordered by name. A tag that was not there before begins with what `measured` knows of it. They are
    /// described one at a time: all together, 10,000 would take 8 MB, and nearly always nothing of them has changed.
    pub(super) fn declare<T>(
        &mut self,
        all: Vec<(TagPath, T)>,
        describe: impl Fn(&TagPath, T) -> Declared,
        measured: impl Fn(&TagPath) -> Option<Measured>,
    ) {
        let is_same = self.rows.len() == all.len() && self.rows.iter().zip(&all).all(|(row, (path, _))| row.path == *path);
        if !is_same {
            let mut former: BTreeMap<TagPath, Row> =
                std::mem::take(&mut self.rows).into_iter().map(|row| (row.path.clone(), row)).collect();
            self.rows = all.iter().map(|(path, _)| former.remove(path).unwrap_or_else(|| Row::new(path, measured(path)))).collect();
            for row in &self.rows {
                self.removed.remove(&row.path);
            }
            self.removed.extend(former.into_keys().map(|gone| (gone, self.step)));
            self.places.clear();
            (self.order, self.readings_changed) = (self.step, self.step);
        }
        self.devices.clear();
        for (row, (path, tag)) in self.rows.iter_mut().zip(all) {
            let declared = describe(&path, tag);
            let same_device = |(tag, _): &(TagPath, Duration)| (tag.segment(), tag.device()) == (row.path.segment(), row.path.device());
            if !self.devices.last().filter(|(_, poll)| *poll == declared.poll).is_some_and(same_device) {
                self.devices.push((path, declared.poll));
            }
            row.device = self.devices.len() - 1;
            row.is_readable = declared.is_readable;
            if row.amend(declared.reading, self.step) {
                self.readings_changed = self.step;
            }
        }
    }

    /// Takes what changed of one tag beside its samples.
    pub(super) fn amend(&mut self, path: &TagPath, reading: v1::TagReading) {
        if let Ok(at) = self.find(path)
            && self.rows[at].amend(reading, self.step)
        {
            self.readings_changed = self.step;
        }
    }

    /// Takes new samples, and how many more came and were replaced before anybody looked. With `judges_all`, every tag's latest sample is
    /// judged anew: values go stale and owners fall silent without any sample to say so.
    pub(super) fn measure(
        &mut self,
        fresh: Vec<(u32, Measured)>,
        path_of: impl Fn(u32) -> Option<TagPath>,
        replaced: u64,
        judges_all: bool,
        at: impl Fn(&TagPath, Duration) -> Circumstances,
    ) {
        let at: Vec<Circumstances> = self.devices.iter().map(|(tag, poll)| at(tag, *poll)).collect();
        self.came += replaced;
        for (id, measured) in fresh {
            let Some(row) = self.place(id, || path_of(id)).map(|place| &mut self.rows[place]).filter(|row| row.is_readable) else {
                continue;
            };
            row.measured = Some(measured);
            self.came += u64::from(row.show(at[row.device], self.step));
            self.readings_changed = self.readings_changed.max(row.reading_changed);
        }
        if judges_all {
            for row in self.rows.iter_mut().filter(|row| row.is_readable) {
                let worth = v1::Quality::from(quality(row.measured.as_ref(), at[row.device]));
                if row.shown.sample.as_ref().is_none_or(|shown| shown.quality() != worth) {
                    self.came += u64::from(row.show(at[row.device], self.step));
                    self.readings_changed = self.readings_changed.max(row.reading_changed);
                }
            }
        }
    }

    /// What a watcher has not been told yet; `None` if that is nothing. The first time it is everything.
    pub(super) fn tell(&mut self, seen: &mut Seen, form: Form) -> Option<Told> {
        if seen.step == self.step || matches!(form, Form::Columns(order) if order != self.order) {
            return None;
        }
        let key = (seen.step, form);
        let frame = match self.frames.get(&key) {
            Some(frame) => frame.clone(),
            None => {
                let frame = self.encode(seen.step, form);
                self.frames.insert(key, frame.clone());
                frame
            }
        };
        self.note(seen, frame.samples);
        let skipped = self.came.saturating_sub(seen.came_before + seen.samples);
        (!frame.messages.is_empty()).then_some(Told { messages: frame.messages, skipped })
    }

    /// All tags with all about them, for a watcher who has their places from here on: the number of their order comes with them.
    pub(super) fn snapshot(&self, seen: &mut Seen) -> (u64, Vec<v1::TagReading>) {
        self.note(seen, self.rows.iter().filter(|row| row.sample_changed > seen.step).count() as u64);
        (self.order, self.rows.iter().map(Row::whole).collect())
    }

    /// What changed of tags beside their samples since a step, by their places in an order; `None` if there is another order by now.
    pub(super) fn changes(&self, since: u64, order: u64) -> Option<Vec<(u32, v1::TagReading)>> {
        if order != self.order {
            return None;
        }
        if self.readings_changed <= since {
            return Some(vec![]);
        }
        let changed = (0u32..).zip(&self.rows).filter(|(_, row)| row.reading_changed > since);
        Some(changed.map(|(place, row)| (place, (*row.reading).clone())).collect())
    }

    /// Notes that a watcher has been told of everything, and of so many samples.
    const fn note(&self, seen: &mut Seen, samples: u64) {
        if seen.step == 0 {
            seen.came_before = self.came;
        } else {
            seen.samples += samples;
        }
        seen.step = self.step;
    }

    fn encode(&self, since: u64, form: Form) -> Frame {
        let samples = || (0u32..).zip(&self.rows).filter(move |(_, row)| row.sample_changed > since);
        let messages = match form {
            Form::Messages(page_size) => self.messages(since, page_size, |pages| {
                let mut entry = vec![];
                for (_, row) in samples() {
                    entry.clear();
                    sample::encode(&row.shown, &mut entry);
                    pages.add_encoded(SAMPLES, &entry);
                }
            }),
            Form::Packed(page_size) => self.messages(since, page_size, |pages| {
                for part in packed::parts(page_size, samples().filter_map(|(place, row)| Some((place, row.shown.sample.as_ref()?)))) {
                    pages.add(COLUMNS, &part);
                    pages.end_page();
                }
            }),
            Form::Columns(_) => {
                let samples = samples().filter_map(|(place, row)| Some((place, row.shown.sample.as_ref()?)));
                let frame = columns::frame(self.now.as_millis(), samples);
                let frames = if frame.ids.is_empty() { vec![] } else { parts::frame(frame) };
                frames.iter().map(|frame| frame.encode_to_vec().into()).collect()
            }
        };
        Frame { messages: messages.into(), samples: samples().count() as u64 }
    }

    fn messages(&self, since: u64, page_size: u32, add_samples: impl FnOnce(&mut Pages)) -> Vec<Bytes> {
        let mut pages = Pages::new(page_size);
        if since > 0 {
            self.removed.iter().filter(|(_, step)| **step > since).for_each(|(tag, _)| pages.add_text(REMOVED, tag.as_str()));
        }
        self.rows.iter().filter(|row| row.reading_changed > since).for_each(|row| pages.add(READINGS, &row.whole()));
        // Readings first, as samples are of tags that were read before.
        pages.end_page();
        add_samples(&mut pages);
        let mut messages = pages.finish();
        if since == 0 && messages.is_empty() {
            // A selection of nothing: that is worth knowing, once.
            messages.push(Bytes::new());
        }
        messages
    }

    /// The row of a tag, by its number once it was found by its name.
    fn place(&mut self, id: u32, path: impl FnOnce() -> Option<TagPath>) -> Option<usize> {
        let id = id as usize;
        if self.places.len() <= id {
            self.places.resize(id + 1, None);
        }
        if self.places[id].is_none() {
            self.places[id] = self.find(&path()?).ok();
        }
        self.places[id]
    }

    fn find(&self, path: &TagPath) -> Result<usize, usize> {
        self.rows.binary_search_by(|row| row.path.cmp(path))
    }
}

impl Row {
    fn new(path: &TagPath, measured: Option<Measured>) -> Self {
        Self {
            path: path.clone(),
            device: 0,
            is_readable: false,
            reading: Box::default(),
            has_why: false,
            reading_changed: 0,
            measured,
            shown: v1::TagSample { tag: path.to_string(), sample: None },
            sample_changed: 0,
        }
    }

    /// Whether that is news.
    fn amend(&mut self, mut reading: v1::TagReading, step: u64) -> bool {
        // The words come with samples, not from the replicated state.
        reading.why.clone_from(&self.reading.why);
        let is_news = *self.reading != reading;
        if is_news {
            (*self.reading, self.reading_changed) = (reading, step);
        }
        is_news
    }

    fn whole(&self) -> v1::TagReading {
        v1::TagReading { sample: self.shown.sample.clone(), ..(*self.reading).clone() }
    }

    /// Shows the latest sample for what it is worth, if it says anything new: an unchanged one does once a second, so that a watcher can tell
    /// "unchanged" from "gone".
    fn show(&mut self, at: Circumstances, step: u64) -> bool {
        let sample = judge(self.measured.clone(), at);
        let why = why(self.measured.as_ref(), sample.quality);
        if (self.has_why || !why.is_empty()) && self.reading.why != why {
            (self.reading.why, self.has_why, self.reading_changed) = (why.to_owned(), !why.is_empty(), step);
        }
        let sample = v1::Sample::from(&sample);
        let is_news = self.shown.sample.as_ref().is_none_or(|shown| {
            // A new owner's clock may be behind.
            let silence = Duration::from_nanos(sample.time_unix_ns.abs_diff(shown.time_unix_ns));
            shown.quality != sample.quality || shown.value != sample.value || silence >= REPORT_INTERVAL_MAX
        });
        if is_news {
            (self.shown.sample, self.sample_changed) = (Some(sample), step);
        }
        is_news
    }
}

#[cfg(test)]
#[path = "picture_tests.rs"]
mod tests;
