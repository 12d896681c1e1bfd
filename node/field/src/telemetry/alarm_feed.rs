//! The queue from a segment's buses to its alarm detectors. It carries every reading of the tags
//! that alarms use, before any deadband.
//!
//! A bus never waits. If the queue is full, the reading is dropped and counted, and the condition
//! is evaluated on the next reading.

use labkeeper_model::{Sample, TagPath};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};

/// The capacity of the queue. It holds a third of a second of readings at the whole site's rate of
/// 100,000 per second. That is longer than one check of all alarms takes. At 100 bytes per reading,
/// the queue takes about 3 MB.
const QUEUE_MAX: usize = 32_768;

/// A queued reading.
pub type QueuedReading = (TagPath, Sample);

/// Both ends of the queue. It survives a restart of the detectors.
pub struct AlarmFeed {
    /// For each tag, whether an alarm uses it.
    wanted: parking_lot::Mutex<BTreeMap<TagPath, Arc<AtomicBool>>>,
    sender: mpsc::Sender<QueuedReading>,
    queue: Arc<Mutex<mpsc::Receiver<QueuedReading>>>,
    dropped: Arc<AtomicU64>,
}

/// The sending end for one tag, used by its bus.
#[derive(Debug)]
pub struct TagInput {
    tag: TagPath,
    is_wanted: Arc<AtomicBool>,
    sender: mpsc::Sender<QueuedReading>,
    dropped: Arc<AtomicU64>,
}

impl AlarmFeed {
    /// Creates a feed for these tags. No tag is enabled yet.
    pub fn new(tags: impl Iterator<Item = TagPath>) -> Self {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        let wanted = parking_lot::Mutex::new(tags.map(|tag| (tag, Arc::default())).collect());
        Self {
            wanted,
            sender,
            queue: Arc::new(Mutex::new(queue)),
            dropped: Arc::default(),
        }
    }

    /// Changes to the tags of a new configuration. All are enabled until the new detectors have
    /// chosen theirs, so that none misses a reading.
    pub fn set_tags(&self, tags: Vec<TagPath>) {
        let mut wanted = self.wanted.lock();
        let mut old = std::mem::take(&mut *wanted);
        for tag in tags {
            let is_wanted = old.remove(&tag).unwrap_or_default();
            is_wanted.store(true, Ordering::Relaxed);
            wanted.insert(tag, is_wanted);
        }
    }

    /// Returns the sending end for a tag, or `None` if the tag was not passed to `new`.
    pub fn input(&self, tag: &TagPath) -> Option<TagInput> {
        let wanted = self.wanted.lock();
        let (tag, is_wanted) = wanted.get_key_value(tag)?;
        Some(TagInput {
            tag: tag.clone(),
            is_wanted: is_wanted.clone(),
            sender: self.sender.clone(),
            dropped: self.dropped.clone(),
        })
    }

    /// Returns an enabled sending end for a tag of another segment.
    pub fn remote_input(&self, tag: &TagPath) -> TagInput {
        let is_wanted = Arc::new(AtomicBool::new(true));
        TagInput {
            tag: tag.clone(),
            is_wanted,
            sender: self.sender.clone(),
            dropped: self.dropped.clone(),
        }
    }

    /// Enables the feed for these tags, and disables it for all others.
    pub fn set_wanted(&self, tags: &BTreeSet<&TagPath>) {
        for (tag, is_wanted) in self.wanted.lock().iter() {
            is_wanted.store(tags.contains(tag), Ordering::Relaxed);
        }
    }

    /// Returns the receiving end, as soon as its previous holder has released it.
    pub async fn readings(&self) -> OwnedMutexGuard<mpsc::Receiver<QueuedReading>> {
        Arc::clone(&self.queue).lock_owned().await
    }

    /// Returns the number of readings dropped since the previous call.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }
}

impl TagInput {
    /// Returns the tag's path. Its clones share one text.
    pub const fn tag(&self) -> &TagPath {
        &self.tag
    }

    /// Queues a reading if its tag is enabled. Never waits.
    pub fn offer(&self, sample: &Sample) {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return;
        }

        let queued = self.sender.try_send((self.tag.clone(), sample.clone()));
        if queued.is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{Quality, Timestamp, Value};

    #[tokio::test]
    async fn full_queue_drops_and_counts_readings_without_blocking() {
        let tag = |name: &str| TagPath::parse(name).expect("a tag");
        let feed = AlarmFeed::new([tag("s/d/a"), tag("s/d/b")].into_iter());
        assert!(feed.input(&tag("s/d/c")).is_none());
        let input = feed.input(&tag("s/d/a")).expect("an input");
        let other = feed.input(&tag("s/d/b")).expect("an input");
        let sample = Sample {
            time: Timestamp(0),
            value: Some(Value::I64(1)),
            quality: Quality::Good,
        };
        input.offer(&sample);
        feed.set_wanted(&[&tag("s/d/a")].into());
        other.offer(&sample);
        (0..QUEUE_MAX + 3).for_each(|_| input.offer(&sample));
        assert_eq!((feed.take_dropped(), feed.take_dropped()), (3, 0));
        let mut readings = feed.readings().await;
        assert_eq!(readings.len(), QUEUE_MAX);
        assert_eq!(readings.recv().await, Some((tag("s/d/a"), sample)));
    }
}
