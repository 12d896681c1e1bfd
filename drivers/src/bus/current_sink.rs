//! Discards the samples of devices whose configuration is out of date. They could appear under a
//! tag that now has another unit or source.

use super::SampleSink;
use crate::array::Array;
use labkeeper_model::{Moment, Name, Sample, Timestamp, Value};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Passes on the samples of all devices that are not retired.
pub(super) struct CurrentSink {
    pub(super) sink: Arc<dyn SampleSink>,
    pub(super) retired: BTreeSet<Name>,
    /// While a reading of a block is reported: the index of its tag, and when it was taken.
    pub(super) block_reading: Option<(usize, Moment)>,
    /// While a change is reported that the history already has: the index of its tag.
    pub(super) recorded_tag: Option<usize>,
}

// A method with a default must be passed on too.
#[warn(clippy::missing_trait_methods)]
impl SampleSink for CurrentSink {
    fn was_stale(&self, device: &Name, tag: &Name, message: &str) -> bool {
        self.sink.was_stale(device, tag, message)
    }

    fn sample(&self, device: &Name, tag: &Name, index: usize, sample: Sample) {
        if self.recorded_tag == Some(index) {
            return self.recorded_sample(device, tag, index, sample);
        }
        if let Some((block_index, taken_at)) = self.block_reading
            && block_index == index
        {
            return self.block_sample(device, tag, index, sample, taken_at);
        }

        if !self.retired.contains(device) {
            self.sink.sample(device, tag, index, sample);
        }
    }

    fn block_sample(
        &self,
        device: &Name,
        tag: &Name,
        index: usize,
        sample: Sample,
        taken_at: Moment,
    ) {
        if !self.retired.contains(device) {
            self.sink.block_sample(device, tag, index, sample, taken_at);
        }
    }

    fn overtaken(
        &self,
        device: &Name,
        tag: &Name,
        change: &Sample,
        polled: Option<&Value>,
        is_reported: bool,
    ) -> bool {
        !self.retired.contains(device)
            && self
                .sink
                .overtaken(device, tag, change, polled, is_reported)
    }

    fn recorded_sample(&self, device: &Name, tag: &Name, index: usize, sample: Sample) {
        if !self.retired.contains(device) {
            self.sink.recorded_sample(device, tag, index, sample);
        }
    }

    fn dropped(&self, device: &Name, tag: &Name, count: u64) {
        // The history of a retired device continues, so it needs the gap.
        self.sink.dropped(device, tag, count);
    }

    fn array(&self, device: &Name, tag: &Name, array: Arc<Array>, time: Timestamp) {
        if !self.retired.contains(device) {
            self.sink.array(device, tag, array, time);
        }
    }

    fn mark_unreliable(&self, device: &Name, tag: &Name) {
        if !self.retired.contains(device) {
            self.sink.mark_unreliable(device, tag);
        }
    }

    fn set_quality_message(&self, device: &Name, tag: &Name, message: Option<&str>) {
        if !self.retired.contains(device) {
            self.sink.set_quality_message(device, tag, message);
        }
    }
}
