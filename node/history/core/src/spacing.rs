//! Gives each sample of a tag its own millisecond, because a tag and a millisecond identify a row.
//! Does no I/O.
//!
//! ```text
//!   arrived    abc . . . d
//!   recorded   a b c . . d
//! ```
//!
//! A sample moves to the next free millisecond. If that is too far away, it replaces the previous
//! sample, which is counted as lost.

use crate::record::{ChunkHeader, TagSample};
use std::collections::BTreeMap;
use std::time::Duration;

/// How far a sample may move. It admits a signal of 1 kHz that arrives once a second.
const SHIFT_MS_MAX: i64 = 1_000;

/// The lost samples of one tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TagLoss {
    /// Start: UTC, milliseconds.
    pub from_ms: i64,
    /// End, exclusive: UTC, milliseconds.
    pub to_ms: i64,
    /// The number of lost samples that were counted.
    pub samples: u64,
}

impl TagLoss {
    /// Returns the loss that covers both.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self {
            from_ms: self.from_ms.min(other.from_ms),
            to_ms: self.to_ms.max(other.to_ms),
            samples: self.samples.saturating_add(other.samples),
        }
    }
}

/// The unwritten samples and losses of one stream.
#[derive(Debug, Default)]
pub struct SampleSpacing {
    /// The time of each tag's latest sample, by tag number.
    last_ms: Vec<i64>,
    waiting: Vec<TagSample>,
    /// The longest move since no sample was waiting.
    shift_ms: u64,
    losses: BTreeMap<u32, TagLoss>,
}

impl SampleSpacing {
    /// Adds samples, which are in time order for each tag.
    pub fn extend(&mut self, samples: impl Iterator<Item = TagSample>) {
        // The position in `waiting` of each tag's latest sample.
        let mut positions: Vec<Option<usize>> = vec![None; self.last_ms.len()];
        for (position, sample) in self.waiting.iter().enumerate() {
            *entry(&mut positions, sample.tag, None) = Some(position);
        }

        let mut kept = self.waiting.len();
        if kept == 0 {
            // This reuses the memory of the caller's vector. The samples are then spaced in place,
            // so a round is never copied.
            self.waiting = samples.collect();
        } else {
            self.waiting.extend(samples);
        }

        let added = kept..self.waiting.len();
        for index in added {
            let TagSample {
                tag,
                time_ms: arrived_ms,
                ..
            } = self.waiting[index];
            let last_ms = *entry(&mut self.last_ms, tag, i64::MIN);
            let position = entry(&mut positions, tag, None);
            if let Some(previous) = *position
                && last_ms >= arrived_ms.saturating_add(SHIFT_MS_MAX)
            {
                self.waiting[index].time_ms = self.waiting[previous].time_ms;
                self.waiting.swap(previous, index);
                self.add_loss(
                    tag,
                    TagLoss {
                        from_ms: arrived_ms,
                        to_ms: arrived_ms,
                        samples: 1,
                    },
                );
                continue;
            }

            let time_ms = arrived_ms.max(last_ms.saturating_add(1));
            self.shift_ms = self.shift_ms.max(time_ms.abs_diff(arrived_ms));
            *position = Some(kept);
            self.last_ms[tag as usize] = time_ms;
            self.waiting[index].time_ms = time_ms;
            self.waiting.swap(kept, index);
            kept += 1;
        }

        self.waiting.truncate(kept);
    }

    /// Adds a loss. Its period is extended over the samples that may have moved out of it, and is
    /// never empty.
    pub fn add_loss(&mut self, tag: u32, loss: TagLoss) {
        let last_ms = *entry(&mut self.last_ms, tag, i64::MIN);
        let to_ms = last_ms.clamp(loss.to_ms, loss.to_ms.saturating_add(SHIFT_MS_MAX));
        let loss = TagLoss {
            from_ms: loss.from_ms.min(to_ms.saturating_sub(1)),
            to_ms,
            ..loss
        };

        self.losses
            .entry(tag)
            .and_modify(|known| *known = known.join(loss))
            .or_insert(loss);
    }

    /// Counts the samples that have moved beyond the end of their stream as lost. The next owner's
    /// samples would hide them.
    pub fn discard_after(&mut self, end_ms: i64) {
        let tags: Vec<u32> = self
            .waiting
            .extract_if(.., |sample| sample.time_ms > end_ms)
            .map(|sample| sample.tag)
            .collect();

        for tag in tags {
            self.add_loss(
                tag,
                TagLoss {
                    from_ms: end_ms.saturating_sub(SHIFT_MS_MAX),
                    to_ms: end_ms,
                    samples: 1,
                },
            );
        }
    }

    /// Removes and returns the samples up to a time.
    pub fn take_samples(&mut self, until_ms: i64) -> Vec<TagSample> {
        let later: Vec<TagSample> = self
            .waiting
            .extract_if(.., |sample| sample.time_ms > until_ms)
            .collect();
        if later.is_empty() {
            self.shift_ms = 0;
        }
        std::mem::replace(&mut self.waiting, later)
    }

    /// Returns an upper bound of how far the waiting samples have moved.
    pub const fn shift(&self) -> Duration {
        Duration::from_millis(self.shift_ms)
    }

    /// Removes and returns the losses, by tag number.
    pub fn take_losses(&mut self) -> BTreeMap<u32, TagLoss> {
        std::mem::take(&mut self.losses)
    }

    /// Changes to the tag numbers of a new header, and forgets the tags that it does not record.
    pub fn renumber(&mut self, old: &ChunkHeader, new: &ChunkHeader) {
        if self.last_ms.is_empty() {
            return;
        }

        let by_name: BTreeMap<&str, u32> = new
            .tags
            .iter()
            .map(|tag| (tag.tag.as_str(), tag.number))
            .collect();
        let numbers: BTreeMap<u32, u32> = old
            .tags
            .iter()
            .filter_map(|tag| Some((tag.number, *by_name.get(tag.tag.as_str())?)))
            .collect();

        for (tag, time_ms) in (0_u32..).zip(std::mem::take(&mut self.last_ms)) {
            if let Some(number) = numbers.get(&tag) {
                *entry(&mut self.last_ms, *number, i64::MIN) = time_ms;
            }
        }

        let renumbered = |sample: TagSample| {
            Some(TagSample {
                tag: *numbers.get(&sample.tag)?,
                ..sample
            })
        };
        self.waiting = std::mem::take(&mut self.waiting)
            .into_iter()
            .filter_map(renumbered)
            .collect();
    }
}

/// Returns a tag's entry in a table, which grows as needed. Tag numbers are consecutive.
fn entry<T: Clone>(table: &mut Vec<T>, tag: u32, default: T) -> &mut T {
    let index = tag as usize;
    if table.len() <= index {
        table.resize(index + 1, default);
    }
    &mut table[index]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::TagHeader;
    use crate::stored_value::StoredValue;

    fn sample(tag: u32, time_ms: i64, value: i32) -> TagSample {
        TagSample {
            tag,
            time_ms,
            value: StoredValue::from_columns(Some(value.into()), None, 1),
        }
    }

    #[test]
    fn every_sample_is_kept_in_order_or_counted() {
        for (block, is_complete) in [(1, true), (100, true), (150, false), (5_000, false)] {
            let mut spacing = SampleSpacing::default();
            let mut kept = Vec::<TagSample>::new();
            let mut lost = 0_u64;
            for round in 0..50_i32 {
                let now_ms = i64::from(round) * 100;
                spacing.extend((0..block).map(|n| sample(3, now_ms, round * block + n)));
                kept.extend(spacing.take_samples(now_ms));
                assert!(kept.last().is_some_and(|last| last.time_ms <= now_ms));
                lost += spacing.take_losses().get(&3).map_or(0, |loss| loss.samples);
            }
            kept.extend(spacing.take_samples(4_900 + SHIFT_MS_MAX));
            assert!(
                kept.is_sorted_by(|a, b| a.time_ms < b.time_ms && a.value.number < b.value.number),
                "{block}"
            );
            assert_eq!(
                (kept.len() as u64 + lost, lost == 0),
                (u64::try_from(50 * block).unwrap(), is_complete)
            );
            assert_eq!(
                kept.last().map(|last| last.value.number),
                Some(f64::from(50 * block - 1)),
                "the newest value is kept"
            );
        }
    }

    #[test]
    fn used_milliseconds_follow_a_tag_to_its_new_number() {
        let header = |number| {
            let tag = TagHeader {
                number,
                tag: "d/a".into(),
                unit: String::new(),
                kind: "f64".into(),
                every_ms: 0,
            };
            ChunkHeader {
                tags: [tag].into(),
                ..ChunkHeader::default()
            }
        };
        let mut spacing = SampleSpacing::default();
        spacing.extend([sample(0, 7, 1)].into_iter());
        spacing.renumber(&header(0), &header(1));
        spacing.extend([sample(0, 7, 2), sample(1, 7, 3)].into_iter());
        assert_eq!(
            spacing.take_samples(9),
            [sample(1, 7, 1), sample(0, 7, 2), sample(1, 8, 3)]
        );
    }
}
