//! Queues the pushes of a driver process, and converts them to the bus's updates. Does no I/O.
//!
//! The times of a block are on the process's own clock. The message with the shortest delay shows
//! how that clock relates to the node's, so a delayed message does not move its samples.

use super::wire::pb::from_driver::{Block, Column, Push};
use super::wire::{self, pb};
use crate::driver::{Change, Pushed};
use labkeeper_model::Name;
use labkeeper_model::site::{Source, TagSpec};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The most samples that wait for the bus. They cover a request of 2 s beside fifty tags at 1 kHz.
const CREDIT: u32 = 100_000;
/// The credit beyond the 1,000 samples with which every process starts.
pub(super) const EXTRA_CREDIT: u32 = CREDIT - 1_000;
/// The bus takes messages until it has this many samples. A safe value can wait for one batch,
/// which is about a millisecond of work.
pub(super) const BATCH_SAMPLES: usize = 1_000;
/// How much slower than the node's clock the process's clock may run. NTP changes the rate of each
/// by at most half of this.
const DRIFT_MAX: f64 = 0.001;

type Tags = [(Name, TagSpec)];

/// The pushes that the bus has not taken yet.
#[derive(Default)]
pub(super) struct PushQueue {
    /// Each message, with the time at which it was sent.
    messages: VecDeque<(Push, Instant)>,
    samples: usize,
    /// When the last write was sent.
    written_at: Option<Instant>,
    /// When the last message was sent, on the process's clock and on the node's.
    last_sent: Option<(f64, Instant)>,
}

impl PushQueue {
    /// Queues a message, or returns how it violates the protocol.
    pub(super) fn add(&mut self, push: Push, received_at: Instant) -> Result<(), String> {
        let is_valid = |block: &Block| {
            block
                .columns
                .iter()
                .all(|column| length(column) == block.times_s.len())
        };
        if !push.blocks.iter().all(is_valid) {
            return Err("the driver process pushed a block whose columns differ in length".into());
        }

        let count = sample_count(&push);
        // A message without samples takes no credit, so the number of messages has its own limit.
        if (self.samples + count).max(self.messages.len() / 2) > CREDIT as usize {
            return Err("the driver process pushed more samples than its credit allows".into());
        }

        let sent_at = self
            .latest_send_time(push.sent_s)
            .map_or(received_at, |latest| latest.min(received_at));
        self.last_sent = Some((push.sent_s, sent_at));
        if count > 0 || push.dropped > 0 {
            self.samples += count;
            self.messages.push_back((push, sent_at));
        }

        Ok(())
    }

    fn latest_send_time(&self, sent_s: f64) -> Option<Instant> {
        // A runtime before version 0.4 sends no time.
        let (last_s, last_at) = self.last_sent.filter(|_| sent_s != 0.0)?;
        last_at
            .checked_add(Duration::try_from_secs_f64((sent_s - last_s) * (1.0 + DRIFT_MAX)).ok()?)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Notes that a write overtakes the samples in this queue and in the socket. They get their
    /// times, so that they cannot verify it.
    pub(super) fn mark_overtaken(&mut self, written_at: Instant) {
        self.written_at = Some(written_at);
    }

    /// Takes the oldest updates. Also returns their credit, which includes the samples of tags that
    /// are not configured.
    pub(super) fn take(&mut self, tags: &Tags) -> (Vec<Pushed>, usize) {
        let mut updates = vec![];
        let mut count = 0;
        while count < BATCH_SAMPLES
            && let Some((push, sent_at)) = self.messages.pop_front()
        {
            count += sample_count(&push);
            updates.extend(dropped(&push, tags).into_iter().map(report_dropped));

            for sample in push.samples {
                let Some(tag) = position(tags, &sample.tag) else {
                    continue;
                };
                let reading =
                    wire::reading(sample.value.unwrap_or_default(), tags[tag].1.value_type);
                updates.push(
                    if self
                        .written_at
                        .is_some_and(|written_at| sent_at <= written_at)
                    {
                        Pushed::Overtaken(
                            Change {
                                device: 0,
                                tag,
                                reading,
                            },
                            sent_at,
                        )
                    } else {
                        Pushed::Reading {
                            device: 0,
                            tag,
                            reading,
                        }
                    },
                );
            }

            for block in &push.blocks {
                updates.push(Pushed::Block(readings(block, (push.sent_s, sent_at), tags)));
            }
        }

        self.samples -= count;
        (updates, count)
    }

    /// Reports all waiting samples as lost.
    pub(super) fn discard(self, tags: &Tags) -> Vec<Pushed> {
        let mut totals: BTreeMap<usize, u64> = BTreeMap::new();
        for (push, _) in &self.messages {
            let waiting = counts(push)
                .filter_map(|(name, count)| Some((position(tags, name)?, count as u64)));
            for (tag, count) in waiting.chain(dropped(push, tags)) {
                let total = totals.entry(tag).or_default();
                *total = total.saturating_add(count);
            }
        }

        totals.into_iter().map(report_dropped).collect()
    }
}

fn position(tags: &Tags, tag: &str) -> Option<usize> {
    tags.binary_search_by(|(name, _)| name.as_str().cmp(tag))
        .ok()
}

fn length(column: &Column) -> usize {
    column.numbers.len().max(column.values.len())
}

/// Returns the tag and the number of values of each sample and each column.
fn counts(push: &Push) -> impl Iterator<Item = (&str, usize)> {
    let columns = push
        .blocks
        .iter()
        .flat_map(|block| &block.columns)
        .map(|column| (column.tag.as_str(), length(column)));
    push.samples
        .iter()
        .map(|sample| (sample.tag.as_str(), 1_usize))
        .chain(columns)
}

fn sample_count(push: &Push) -> usize {
    counts(push).map(|(_, count)| count).sum()
}

/// Returns how many samples of each tag the process has dropped. A runtime before version 0.4 does
/// not name the tags.
fn dropped(push: &Push, tags: &Tags) -> Vec<(usize, u64)> {
    if push.dropped > 0 && push.dropped_by_tag.is_empty() {
        return (0..tags.len())
            .filter(|tag| matches!(tags[*tag].1.source, Source::Method { is_pushed: true }))
            .map(|tag| (tag, 0))
            .collect();
    }

    push.dropped_by_tag
        .iter()
        .filter_map(|(name, count)| Some((position(tags, name)?, *count)))
        .collect()
}

fn report_dropped((tag, count): (usize, u64)) -> Pushed {
    Pushed::Dropped {
        device: 0,
        tag,
        count,
    }
}

/// Returns the readings of a block row by row, so that a condition on several tags sees values that
/// were taken together.
fn readings(
    block: &Block,
    (sent_s, sent_at): (f64, Instant),
    tags: &Tags,
) -> Vec<(Change, Instant)> {
    let columns: Vec<(usize, &Column)> = block
        .columns
        .iter()
        .filter_map(|column| Some((position(tags, &column.tag)?, column)))
        .collect();

    let mut readings = Vec::with_capacity(block.times_s.len() * columns.len());
    for (row, time_s) in block.times_s.iter().enumerate() {
        // A time in the future counts as the time of sending.
        let taken_at = Duration::try_from_secs_f64(sent_s - time_s)
            .ok()
            .and_then(|age| sent_at.checked_sub(age))
            .unwrap_or(sent_at);

        for &(tag, column) in &columns {
            let number = || pb::Value {
                kind: column
                    .numbers
                    .get(row)
                    .copied()
                    .map(pb::value::Kind::Number),
            };
            let reading = wire::reading(
                column.values.get(row).cloned().unwrap_or_else(number),
                tags[tag].1.value_type,
            );
            readings.push((
                Change {
                    device: 0,
                    tag,
                    reading,
                },
                taken_at,
            ));
        }
    }

    readings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags() -> [(Name, TagSpec); 2] {
        ["a", "b"].map(|name| {
            (
                Name::new(name).unwrap(),
                TagSpec {
                    source: Source::Method { is_pushed: true },
                    ..TagSpec::default()
                },
            )
        })
    }

    fn block(times_s: Vec<f64>, rows: usize) -> Push {
        let columns = ["a", "b", "unknown"]
            .map(|tag| Column {
                tag: tag.into(),
                numbers: vec![1.0; rows],
                values: vec![],
            })
            .to_vec();
        Push {
            blocks: vec![Block { times_s, columns }],
            sent_s: 100.5,
            ..Push::default()
        }
    }

    #[test]
    fn delayed_block_keeps_its_times_and_is_reported_row_by_row() {
        let mut queue = PushQueue::default();
        let start = Instant::now();
        queue
            .add(
                Push {
                    sent_s: 100.0,
                    ..Push::default()
                },
                start,
            )
            .unwrap();
        queue
            .add(
                block(vec![100.25, 999.0], 2),
                start + Duration::from_secs(3),
            )
            .unwrap();
        let (updates, credit) = queue.take(&tags());
        let [Pushed::Block(readings)] = &updates[..] else {
            panic!("{updates:?}")
        };
        let times: Vec<_> = readings
            .iter()
            .map(|(change, at)| (change.tag, at.duration_since(start).as_millis()))
            .collect();
        assert_eq!(
            (times, credit),
            (vec![(0, 250), (1, 250), (0, 500), (1, 500)], 6)
        );
    }

    #[test]
    fn uneven_block_and_excess_over_the_credit_are_refused() {
        for push in [block(vec![100.0], 2), block(vec![100.0; 40_000], 40_000)] {
            assert!(PushQueue::default().add(push, Instant::now()).is_err());
        }
    }

    #[test]
    fn drops_of_an_old_runtime_and_samples_of_a_lost_process_are_reported() {
        let mut queue = PushQueue::default();
        queue
            .add(
                Push {
                    dropped: 5,
                    ..Push::default()
                },
                Instant::now(),
            )
            .unwrap();
        assert_eq!(queue.take(&tags()).0, [(0, 0), (1, 0)].map(report_dropped));
        let push = Push {
            dropped: 5,
            dropped_by_tag: [("b".to_owned(), 5)].into(),
            ..block(vec![100.0; 2], 2)
        };
        queue.add(push, Instant::now()).unwrap();
        assert_eq!(queue.discard(&tags()), [(0, 2), (1, 7)].map(report_dropped));
    }

    #[test]
    fn only_samples_from_before_a_write_get_their_times() {
        let push = |sent_s: f64| Push {
            sent_s,
            samples: vec![pb::to_driver::Write {
                tag: "a".into(),
                value: None,
                is_safe: false,
            }],
            ..Push::default()
        };
        let mut queue = PushQueue::default();
        let start = Instant::now();
        queue.add(push(100.0), start).unwrap();
        queue.mark_overtaken(start + Duration::from_secs(2));
        for sent_s in [101.0, 103.0] {
            queue
                .add(push(sent_s), start + Duration::from_secs(3))
                .unwrap();
        }
        assert!(matches!(
            queue.take(&tags()).0[..],
            [
                Pushed::Overtaken(..),
                Pushed::Overtaken(..),
                Pushed::Reading { .. }
            ]
        ));
    }
}
