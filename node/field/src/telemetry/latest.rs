//! The latest sample of every tag of the site, from whichever node measured it.
//!
//! Tags are numbered in the order in which they were first seen; numbers are never reused, so the table's size is bounded by
//! the number of tags that the site has had since the node started (100 bytes each, and as many again of a tag whose latest sample is not
//! good: 100,000 tags are 10 to 20 MB).
//!
//! It knows nothing of who may own a segment: it keeps who measured a sample, and `readings` decides what that is worth.

use super::filter::Filter;
use super::subscription::Subscription;
use labkeeper_model::{NodeId, Quality, Sample, TagPath};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// A sample with the node that measured it.
#[derive(Clone, Debug, PartialEq)]
pub struct Measured {
    /// Who measured it.
    pub origin: NodeId,
    /// What it measured.
    pub sample: Sample,
    /// Why that is not good, in the words of the device or its driver.
    pub why: Option<Arc<str>>,
}

/// The table.
#[derive(Debug, Default)]
pub struct Latest {
    tags: RwLock<Tags>,
}

#[derive(Debug, Default)]
struct Tags {
    ids: BTreeMap<TagPath, u32>,
    rows: Vec<Row>,
    watchers: Vec<Weak<Subscription>>,
    published: u64,
}

#[derive(Debug)]
struct Row {
    path: TagPath,
    measured: Option<Measured>,
    /// The latest good one, where the latest is not good.
    good: Option<Box<Measured>>,
}

impl Latest {
    /// The tag's number, given out at its first use.
    pub fn id(&self, path: &TagPath) -> u32 {
        if let Some(id) = self.tags.read().ids.get(path) {
            return *id;
        }
        let mut tags = self.tags.write();
        if let Some(id) = tags.ids.get(path) {
            return *id;
        }
        let id = u32::try_from(tags.rows.len()).unwrap_or(u32::MAX);
        tags.ids.insert(path.clone(), id);
        tags.rows.push(Row { path: path.clone(), measured: None, good: None });
        id
    }

    /// Puts a sample in and marks it for every watcher that wants it. Never waits for a watcher.
    pub fn publish(&self, id: u32, origin: NodeId, sample: Sample, why: Option<Arc<str>>) {
        let mut tags = self.tags.write();
        let Some(row) = tags.rows.get_mut(id as usize) else { return };
        let is_good = sample.quality == Quality::Good;
        let former = row.measured.replace(Measured { origin, sample, why });
        if is_good {
            row.good = None;
        } else if let Some(former) = former.filter(|former| former.sample.quality == Quality::Good) {
            row.good = Some(Box::new(former));
        }
        tags.published += 1;
        for watcher in tags.watchers.iter().filter_map(Weak::upgrade) {
            watcher.mark(id, &tags.rows[id as usize].path, origin);
        }
    }

    /// The latest sample of a tag.
    #[must_use]
    pub fn get(&self, path: &TagPath) -> Option<Measured> {
        let tags = self.tags.read();
        tags.rows.get(*tags.ids.get(path)? as usize)?.measured.clone()
    }

    /// The latest good sample of a tag, whoever measured it.
    #[must_use]
    pub fn last_good(&self, path: &TagPath) -> Option<Sample> {
        let tags = self.tags.read();
        let row = tags.rows.get(*tags.ids.get(path)? as usize)?;
        let latest = row.measured.as_ref().filter(|latest| latest.sample.quality == Quality::Good);
        latest.or(row.good.as_deref()).map(|measured| measured.sample.clone())
    }

    /// The latest samples of several tags by number, with their paths.
    #[must_use]
    pub fn rows(&self, ids: &[u32]) -> Vec<(u32, TagPath, Measured)> {
        let tags = self.tags.read();
        ids.iter()
            .filter_map(|id| {
                let row = tags.rows.get(*id as usize)?;
                Some((*id, row.path.clone(), row.measured.clone()?))
            })
            .collect()
    }

    /// The same without paths, for whoever knows the tags by their numbers: each path lies elsewhere in memory.
    #[must_use]
    pub fn samples(&self, ids: &[u32]) -> Vec<(u32, Measured)> {
        let (tags, mut samples) = (self.tags.read(), Vec::with_capacity(ids.len()));
        samples.extend(ids.iter().filter_map(|id| Some((*id, tags.rows.get(*id as usize)?.measured.clone()?))));
        samples
    }

    /// The tag that has a number.
    #[must_use]
    pub fn path(&self, id: u32) -> Option<TagPath> {
        Some(self.tags.read().rows.get(id as usize)?.path.clone())
    }

    /// Begins to watch. Everything that has a sample is pending at once, so that a watcher starts with the whole picture.
    #[must_use]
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

    /// Number of samples put in since the node started, own and others'.
    #[must_use]
    pub fn published(&self) -> u64 {
        self.tags.read().published
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, Selector, Timestamp, Value};

    fn sample(value: f64) -> Sample {
        Sample { time: Timestamp(0), value: Some(Value::F64(value)), quality: Quality::Good }
    }

    fn path(text: &str) -> TagPath {
        TagPath::parse(text).expect("a path")
    }

    #[test]
    fn the_last_good_sample_outlives_bad_ones() {
        let (latest, tag) = (Latest::default(), path("s/d/a"));
        let id = latest.id(&tag);
        for quality in [Quality::Good, Quality::Bad(BadReason::Timeout), Quality::Bad(BadReason::CommFailure)] {
            latest.publish(id, 1, Sample { quality, ..sample(7.0) }, None);
            assert_eq!(latest.last_good(&tag), Some(sample(7.0)), "{quality}");
        }
        latest.publish(id, 1, sample(8.0), None);
        assert_eq!(latest.last_good(&tag), Some(sample(8.0)));
    }

    #[test]
    fn a_slow_watcher_wakes_to_the_newest_of_every_tag() {
        let latest = Latest::default();
        let watcher = latest.subscribe(Filter::default());
        let (a, b) = (latest.id(&path("s/d/a")), latest.id(&path("s/d/b")));
        for i in 0..1000 {
            latest.publish(a, 1, sample(f64::from(i)), None);
        }
        latest.publish(b, 1, sample(7.0), None);
        let rows = latest.rows(&watcher.take());
        assert_eq!(rows.iter().map(|r| r.2.sample.clone()).collect::<Vec<_>>(), [sample(999.0), sample(7.0)]);
        assert_eq!(watcher.skipped(), 999);
        assert!(watcher.take().is_empty());
    }

    #[test]
    fn a_watcher_starts_with_the_whole_picture_of_what_it_wants() {
        let latest = Latest::default();
        for (tag, origin) in [("cryo/d/t", 1), ("vacuum/d/p", 2), ("cryo/d/u", 2)] {
            latest.publish(latest.id(&path(tag)), origin, sample(1.0), None);
        }
        let names = |filter| latest.rows(&latest.subscribe(filter).take()).into_iter().map(|r| r.1.to_string()).collect::<Vec<_>>();
        assert_eq!(names(Filter::by_selectors(vec![Selector::parse("cryo").expect("a selector")])), ["cryo/d/t", "cryo/d/u"]);
        assert_eq!(names(Filter::by_origin(2)), ["vacuum/d/p", "cryo/d/u"]);
    }

    #[tokio::test]
    async fn a_waiting_watcher_is_woken() {
        let latest = Arc::new(Latest::default());
        let watcher = latest.subscribe(Filter::default());
        let publisher = latest.clone();
        let waiting = tokio::spawn(async move { watcher.changed().await });
        publisher.publish(publisher.id(&path("s/d/a")), 1, sample(1.0), None);
        waiting.await.expect("woken");
    }
}
