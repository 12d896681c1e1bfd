//! Converts the lost samples of single tags to gaps, and remembers each device's latest loss for
//! its alarm.

use crate::recorder::Recorder;
use labkeeper_history::gap::GapReason;
use labkeeper_history::head::Chunk;
use labkeeper_history::record::{ChunkHeader, Loss, TagHeader};
use labkeeper_history::spacing::TagLoss;
use labkeeper_model::Moment;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most tags that get their own gap in one round, which takes about 10 kB. More tags share one
/// gap of the whole segment.
const TAG_GAPS_MAX: usize = 100;
/// How long an owner needs to announce a loss: a round of the writer, a check of the alarms, and a
/// commit.
const ALARM_DELAY_MS: i64 = 3_000;
/// The last part of a recording in which a tag must have kept changing, so that a quick restart has
/// probably lost a change. A restart within the lease takes a few seconds.
const BEFORE_CRASH_MS: i64 = 10_000;
/// The number of changes that show this. A single one is an event, such as a new setpoint.
const CHANGES_MIN: usize = 2;

/// The latest loss of each device that this node has recorded.
#[derive(Debug, Default)]
pub struct LatestLosses(Mutex<BTreeMap<String, DeviceLosses>>);

#[derive(Debug, Default)]
struct DeviceLosses {
    at: Moment,
    tag: String,
    causes: BTreeMap<&'static str, Moment>,
}

impl LatestLosses {
    /// Returns when a device has last lost samples, and one of the affected tags as "device/tag".
    pub fn of_device(&self, device: &str) -> Option<(Moment, String)> {
        self.0
            .lock()
            .get(device)
            .map(|losses| (losses.at, losses.tag.clone()))
    }

    /// Returns when each cause has last lost samples of a device. The tags are not causes, because
    /// one overload hits different tags in each round.
    pub fn causes(&self, device: &str) -> BTreeMap<&'static str, Moment> {
        self.0
            .lock()
            .get(device)
            .map(|losses| losses.causes.clone())
            .unwrap_or_default()
    }

    pub(crate) fn record(&self, header: &ChunkHeader, numbers: &BTreeSet<u32>, at: Moment) {
        if numbers.is_empty() {
            return;
        }

        for TagHeader { tag, .. } in header
            .tags
            .iter()
            .filter(|tag| numbers.contains(&tag.number))
        {
            self.record_tag(tag, "overload", at);
        }
    }

    /// Records the overloads at the end of a chunk. The first tag stands for a loss of the whole
    /// segment.
    pub(crate) fn record_last_of(&self, chunk: &Chunk, at: Moment) {
        let since_ms = chunk.span.to_ms.saturating_sub(ALARM_DELAY_MS);
        let first = chunk.table.header.tags.first().map(|first| &first.tag);
        let losses = chunk
            .span
            .losses
            .iter()
            .filter(|loss| loss.reason == GapReason::Overload && loss.to_ms >= since_ms);
        losses
            .filter_map(|loss| loss.tag.as_ref().or(first))
            .for_each(|tag| self.record_tag(tag, "overload", at));
    }

    fn record_tag(&self, tag: &str, cause: &'static str, at: Moment) {
        let device = tag.split('/').next().unwrap_or_default();
        let mut devices = self.0.lock();
        let losses = devices.entry(device.to_owned()).or_default();

        losses.at = at;
        tag.clone_into(&mut losses.tag);
        losses.causes.insert(cause, at);
    }
}

impl Recorder {
    /// Announces the loss of the pushed tags that kept changing until a crash of this node. A
    /// restart within the lease raises no other alarm. Does nothing if this process has recorded
    /// the segment before, because only its session is new then.
    pub fn report_restart(
        &self,
        segment: &str,
        site: &SiteSpec,
        is_pushed: impl Fn(&DeviceSpec, &TagSpec) -> bool,
        now: Moment,
    ) {
        if self.recorded.lock().contains(segment) {
            return;
        }
        let (since_ms, chunks) = self.end_of_recording(segment);

        for (name, device) in site
            .devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == segment)
        {
            let changing = device
                .tags
                .iter()
                .filter(|(_, tag)| {
                    tag.record.is_some() && tag.access.is_readable() && is_pushed(device, tag)
                })
                .map(|(tag, _)| format!("{name}/{tag}"))
                .find(|tag| count_changes(&chunks, tag, since_ms) >= CHANGES_MIN);
            if let Some(tag) = changing {
                self.losses.record_tag(&tag, "restart", now);
            }
        }
    }

    /// Returns the start of a segment's last [`BEFORE_CRASH_MS`], and the chunks of that period.
    fn end_of_recording(&self, segment: &str) -> (i64, Vec<Arc<Chunk>>) {
        let head = self.head.read();
        let Some(chunks) = head.chunks(segment) else {
            return (0, Vec::new());
        };

        let end_ms = chunks
            .values()
            .next_back()
            .map_or(0, |last| last.span.to_ms);
        let since_ms = end_ms.saturating_sub(BEFORE_CRASH_MS);
        let recent = chunks.values().filter(|chunk| chunk.span.to_ms >= since_ms);
        (since_ms, recent.cloned().collect())
    }
}

/// Counts how often a tag's recorded value has changed from a time on.
fn count_changes(chunks: &[Arc<Chunk>], tag: &str, since_ms: i64) -> usize {
    let mut count = 0;
    let mut previous = None;

    for (_, mut rows) in chunks.iter().filter_map(|chunk| chunk.tag(tag)) {
        for row in 0..rows.len() {
            if rows.quality_byte[row].is_bad() {
                continue;
            }

            let value = Some((rows.value[row].to_bits(), rows.text.remove(&row)));
            if rows.time_ms[row] >= since_ms && previous.is_some() && previous != value {
                count += 1;
            }
            previous = value;
        }
    }

    count
}

/// Returns the records for the losses of one round, which are keyed by tag number.
pub(crate) fn loss_records(header: &ChunkHeader, losses: &BTreeMap<u32, TagLoss>) -> Vec<Loss> {
    let record = |TagLoss {
                      from_ms,
                      to_ms,
                      samples,
                  },
                  tag| Loss {
        from_ms,
        to_ms,
        reason: GapReason::Overload,
        samples,
        tag,
    };

    match losses.values().copied().reduce(TagLoss::join) {
        None => vec![],
        Some(all) if losses.len() > TAG_GAPS_MAX => vec![record(all, None)],
        Some(_) => header
            .tags
            .iter()
            .filter_map(|tag| Some(record(*losses.get(&tag.number)?, Some(tag.tag.clone()))))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::{TestNode, at, level, offer, offer_from_block, record_seconds};
    use labkeeper_disk::simulated::SimulatedDisk;
    use labkeeper_history::series::Series;
    use labkeeper_model::{Quality, Sample, Value};

    fn values(node: &TestNode) -> Vec<f64> {
        node.history()
            .0
            .into_iter()
            .map(|(_, value)| value)
            .collect()
    }

    fn overloads(node: &TestNode, tag: &str) -> Vec<String> {
        let (_, gaps) = node.history_of(&Series::parse(tag).unwrap());
        gaps.into_iter()
            .filter(|gap| gap.contains("faster"))
            .collect()
    }

    #[test]
    fn changes_that_arrive_together_are_all_recorded_even_if_the_recording_ends() {
        let mut node = TestNode::start(&SimulatedDisk::default(), 0).unwrap();
        let recording = node.record(7, 0);
        let sent: Vec<f64> = (0..500).map(f64::from).collect();
        sent.iter().for_each(|value| offer(&recording, 1, *value));
        drop(recording);
        node.round(1);
        assert_eq!(values(&node), sent);
        assert_eq!(node.recorder.losses.of_device("bank"), None);
    }

    #[test]
    fn excess_is_counted_in_a_gap_of_its_own_tag() {
        let disk = SimulatedDisk::default();
        let mut node = TestNode::start(&disk, 0).unwrap();
        let recording = node.record(7, 0);
        for second in [1, 3] {
            (0..1_501).for_each(|value| offer(&recording, second, f64::from(value)));
            node.round(second + 1);
        }
        assert_eq!(
            node.recorder.losses.of_device("bank"),
            Some((at(4).0, "bank/level".to_owned()))
        );
        let restarted = TestNode::start(&disk, 9).unwrap();
        assert_eq!(values(&restarted).len(), 2_002);
        let expected =
            "1 to 4: samples arrived faster than they could be written: 1000 samples of this tag";
        assert_eq!(overloads(&restarted, "cryo/bank/level"), [expected]);
        assert!(overloads(&restarted, "cryo/bank/supply").is_empty());
    }

    #[test]
    fn loss_in_a_driver_is_a_gap_and_the_next_reading_is_recorded() {
        let mut node = TestNode::start(&SimulatedDisk::default(), 0).unwrap();
        let recording = node.record(7, 0);
        record_seconds(&mut node, &recording, 0..2);
        recording
            .input(&level().tag)
            .unwrap()
            .report_dropped(7, at(3).0);
        offer(&recording, 3, 1.0);
        node.round(4);
        assert_eq!(values(&node), [0.0, 1.0, 1.0]);
        assert_eq!(
            overloads(&node, "cryo/bank/level"),
            ["1 to 3: samples arrived faster than they could be written: 7 samples of this tag"]
        );
        assert!(node.recorder.losses.of_device("bank").is_some());
    }

    #[test]
    fn overtaken_change_precedes_its_poll_unless_that_is_written() {
        let mut node = TestNode::start(&SimulatedDisk::default(), 0).unwrap();
        let recording = node.record(7, 0);
        offer(&recording, 0, 0.5);
        for (second, change) in [(0, 0.2), (1, 0.3)] {
            let change = Sample {
                time: at(0).1,
                value: Some(Value::F64(change)),
                quality: Quality::Good,
            };
            recording.input(&level().tag).unwrap().offer_overtaken(
                &change,
                Some(&Value::F64(0.5)),
                false,
                at(second).0,
            );
            node.round(second + 1);
        }
        assert_eq!(values(&node), [0.2, 0.5]);
        assert_eq!(overloads(&node, "cryo/bank/level").len(), 1);
    }

    #[test]
    fn poll_just_before_a_round_waits_for_the_changes_of_a_monitor() {
        let mut node = TestNode::start(&SimulatedDisk::default(), 0).unwrap();
        let recording = node.record(7, 0);
        recording
            .buffer()
            .has_monitors
            .store(true, std::sync::atomic::Ordering::Relaxed);
        let change = Sample {
            time: at(1).1,
            value: Some(Value::F64(0.2)),
            quality: Quality::Good,
        };
        offer(&recording, 1, 0.5);
        node.round(1);
        recording.input(&level().tag).unwrap().offer_overtaken(
            &change,
            Some(&Value::F64(0.5)),
            false,
            at(1).0,
        );
        node.round(2);
        assert_eq!(values(&node), [0.2, 0.5]);
        assert!(overloads(&node, "cryo/bank/level").is_empty());
    }

    #[test]
    fn samples_that_have_moved_or_wait_for_a_monitor_bring_the_next_round_forward() {
        let mut node = TestNode::start(&SimulatedDisk::default(), 0).unwrap();
        let recording = node.record(7, 0);
        (0..=300).for_each(|value| offer(&recording, 1, f64::from(value)));
        for (second, has_monitors, age_ms) in [(1, false, 300), (2, false, 0), (3, true, 500)] {
            recording
                .buffer()
                .has_monitors
                .store(has_monitors, std::sync::atomic::Ordering::Relaxed);
            node.round(second);
            assert_eq!(node.writer.unwritten_age().as_millis(), age_ms);
        }
    }

    #[test]
    fn changes_that_have_moved_beyond_a_stop_are_counted_and_the_next_owner_announces_them_once() {
        let disk = SimulatedDisk::default();
        let mut node = TestNode::start(&disk, 0).unwrap();
        let recording = node.record(7, 0);
        (0..500).for_each(|value| offer(&recording, 1, f64::from(value)));
        recording.stop(at(1).0);
        node.round(1);
        let mut next = TestNode::start(&disk, 1).unwrap();
        let _recording = next.record(8, 2);
        (3..6).for_each(|second| next.round(second));
        assert_eq!(values(&next), [0.0]);
        assert!(overloads(&next, "cryo/bank/level")[0].ends_with("499 samples of this tag"));
        assert_eq!(
            next.recorder.losses.of_device("bank"),
            Some((at(3).0, "bank/level".to_owned()))
        );
    }

    #[test]
    fn gap_of_a_takeover_starts_after_the_last_written_block() {
        let disk = SimulatedDisk::default();
        let mut node = TestNode::start(&disk, 0).unwrap();
        let recording = node.record(7, 0);
        offer_from_block(&recording, 1);
        node.round(5);
        offer_from_block(&recording, 2);
        let mut next = TestNode::start(&disk, 8).unwrap();
        let _recording = next.record(8, 8);
        next.round(9);
        let (_, gaps) = next.history();
        assert!(gaps[0].starts_with("1 to 8: no node"), "{gaps:?}");
    }

    #[test]
    fn restart_is_announced_only_for_changing_pushed_tags_and_a_new_process() {
        for (is_pushed, is_new, changing_s, expected) in [
            (true, true, 20, true),
            (false, true, 20, false),
            (true, false, 20, false),
            (true, true, 5, false),
            (true, true, 0, false),
        ] {
            let disk = SimulatedDisk::default();
            let mut crashed = TestNode::start(&disk, 0).unwrap();
            let recording = crashed.record(7, 0);
            record_seconds(&mut crashed, &recording, 0..changing_s);
            offer(&recording, 20, -1.0);
            crashed.round(21);

            let node = TestNode::start(&disk, 22).unwrap();
            let _recording = (!is_new).then(|| node.record(8, 22));
            let site = crate::fixture::site();
            node.recorder
                .report_restart("cryo", &site, |_, _| is_pushed, at(22).0);
            assert_eq!(node.recorder.losses.of_device("bank").is_some(), expected);
            assert_eq!(
                node.recorder.losses.causes("bank").contains_key("restart"),
                expected
            );
        }
    }
}
