//! A database that follows the history. It keeps the last value for each tag and time.

use crate::recorder::Recorder;
use labkeeper_history::sources::Positions;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Sink {
    positions: Positions,
    /// The number and the unit, by tag and time.
    pub(super) rows: BTreeMap<String, BTreeMap<i64, (Option<f64>, String)>>,
}

impl Sink {
    pub(super) fn follow(&mut self, recorder: &Recorder) {
        loop {
            let batches = recorder.next_batches(&self.positions).expect("readable");
            if batches.is_empty() {
                return;
            }

            for batch in batches {
                let read = recorder.read_batch(
                    &batch,
                    |_| true,
                    |series, samples| {
                        let rows = self.rows.entry(series.tag.to_owned()).or_default();
                        for (time_ms, value) in samples {
                            rows.insert(time_ms, (value.as_number(), series.unit.to_owned()));
                        }
                        Ok(())
                    },
                );
                read.expect("readable");
                self.positions.extend(batch.positions);
            }
        }
    }
}
