//! Test fixture: the recorder of one node, on a simulated disk that can lose power.

use crate::compactor::{Compactor, Retention};
use crate::import::Batch;
use crate::input::Recording;
use crate::query::QueryOptions;
use crate::recorder::Recorder;
use crate::writer::JournalWriter;
use bytes::Bytes;
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_history::StreamId;
use labkeeper_history::import::ImportBatch;
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::series::Series;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_model::site::{Access, DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{Epoch, Moment, Name, NodeId, Quality, Sample, Timestamp, Value};
use std::io;
use std::sync::Arc;
use std::time::Duration;

const SECOND: u64 = 1_000_000_000;
/// Query options that return every sample.
pub(crate) const ALL: QueryOptions = QueryOptions {
    rows_max: usize::MAX,
    interval_ms: 0,
};

pub(crate) fn site() -> Arc<SiteSpec> {
    let name = |text: &str| Name::new(text).expect("a name");
    let mut site = SiteSpec::default();
    let mut device = DeviceSpec {
        segment: name("cryo"),
        ..Default::default()
    };
    device.tags.insert(
        name("level"),
        TagSpec {
            unit: "mm".into(),
            ..Default::default()
        },
    );
    device.tags.insert(
        name("supply"),
        TagSpec {
            unit: "K".into(),
            access: Access::ReadWrite,
            ..Default::default()
        },
    );
    site.devices.insert(name("bank"), device);
    Arc::new(site)
}

pub(crate) fn level() -> Series {
    Series::parse("cryo/bank/level").expect("a tag")
}

pub(crate) fn stream(epoch: u64) -> StreamId {
    StreamId {
        segment: "cryo".into(),
        epoch: Epoch(epoch),
    }
}

/// Returns the boot clock and the wall clock at `second`.
pub(crate) fn at(second: u64) -> (Moment, Timestamp) {
    let since = i64::try_from(second).expect("in range");
    (
        Moment((100 + second) * SECOND),
        Timestamp::from_millis(since * 1_000),
    )
}

/// The recorder and writer of one node process.
pub(crate) struct TestNode {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) writer: JournalWriter,
}

impl TestNode {
    pub(crate) fn start(disk: &SimulatedDisk, second: u64) -> io::Result<Self> {
        let recorder = Arc::new(Recorder::default());
        let (moment, wall) = at(second);
        let writer = JournalWriter::open(recorder.clone(), Box::new(disk.clone()), moment, wall)?;
        Ok(Self { recorder, writer })
    }

    pub(crate) fn record(&self, epoch: u64, second: u64) -> Recording {
        self.recorder.record(
            stream(epoch),
            "lab-a",
            "the owner stopped responding",
            &site(),
            at(second).0,
        )
    }

    pub(crate) fn round(&mut self, second: u64) {
        let (moment, wall) = at(second);
        self.writer.round(moment, wall, true);
    }

    /// Passes another node's records to the recorder and writes them.
    pub(crate) async fn replicate(&mut self, records: Bytes) -> bool {
        let stored = self.recorder.queue_records(records);
        self.round(10);
        stored.await.expect("a reply")
    }

    /// Runs one round of the compactor. Hourly rollups go to a separate, temporary disk.
    pub(crate) fn compact(&self, disk: &SimulatedDisk, second: u64) -> io::Result<()> {
        self.compact_with_retention(disk, &SimulatedDisk::default(), second, 400)
    }

    pub(crate) fn compact_with_retention(
        &self,
        samples: &SimulatedDisk,
        hours: &SimulatedDisk,
        second: u64,
        days: u64,
    ) -> io::Result<()> {
        let retention = Retention {
            period: Duration::from_secs(days * 86_400),
            bytes_max: u64::MAX,
        };
        let compactor = Compactor::open(
            self.recorder.clone(),
            [Box::new(samples.clone()), Box::new(hours.clone())],
        )?;
        compactor.round(at(second).1.as_millis(), retention, true)
    }

    /// Returns the history of the level tag: values by second, and gap descriptions.
    pub(crate) fn history(&self) -> (Vec<(i64, f64)>, Vec<String>) {
        self.history_of(&level())
    }

    pub(crate) fn history_of(&self, series: &Series) -> (Vec<(i64, f64)>, Vec<String>) {
        let context = QueryContext {
            now_ms: 10_000_000_000,
            epoch: Epoch(99),
            owner: "lab-b".into(),
            ..QueryContext::default()
        };
        let result = self
            .recorder
            .query(series, 0, i64::MAX, &context, ALL)
            .expect("within the row limit");
        let rows = result
            .runs
            .into_iter()
            .flat_map(|run| run.rows.time_ms.into_iter().zip(run.rows.value));
        let gap = |gap: labkeeper_history::gap::Gap| {
            format!("{} to {}: {gap}", gap.from_ms / 1_000, gap.to_ms / 1_000)
        };
        (
            rows.map(|(time, value)| (time / 1_000, value)).collect(),
            result.gaps.into_iter().map(gap).collect(),
        )
    }
}

pub(crate) fn offer(recording: &Recording, second: u64, value: f64) {
    let sample = Sample {
        time: at(second).1,
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    };
    recording
        .input(&level().tag)
        .expect("a tag input")
        .offer(&sample, at(second).0);
}

/// Offers a reading of a block that was taken at `second`.
pub(crate) fn offer_from_block(recording: &Recording, second: u32) {
    let (moment, time) = at(second.into());
    let sample = Sample {
        time,
        value: Some(Value::F64(second.into())),
        quality: Quality::Good,
    };
    recording
        .input(&level().tag)
        .expect("a tag input")
        .offer_from_block(&sample, moment);
}

/// Offers one value per second, equal to that second, and runs a write round one second after each.
pub(crate) fn record_seconds(
    node: &mut TestNode,
    recording: &Recording,
    seconds: std::ops::Range<u64>,
) {
    for second in seconds {
        #[expect(clippy::cast_precision_loss, reason = "small")]
        offer(recording, second, second as f64);
        node.round(second + 1);
    }
}

/// Overwrites a few bytes of a file. It could still be decoded, so only its checksums show that.
pub(crate) fn corrupt_silently(disk: &SimulatedDisk, name: &str) {
    let file = disk.open(name).expect("a file");
    file.write(&[0xff; 9], 50).expect("disk space");
}

/// Returns a batch of these seconds and values.
pub(crate) fn import_batch(samples: impl Iterator<Item = (u64, f64)>) -> ImportBatch {
    let site = site();
    let (_, tag) = site.tag(&level().tag).expect("a tag");
    let sample = |(second, value)| TagSample {
        tag: 0,
        time_ms: at(second).1.as_millis(),
        value: StoredValue::new(Some(&Value::F64(value)), Quality::Good),
    };

    ImportBatch {
        segment: "cryo".into(),
        node: (NodeId(1), "lab-a".into()),
        cause: "imported".into(),
        tags: vec![TagHeader {
            number: 0,
            tag: "bank/level".into(),
            unit: "mm".into(),
            kind: tag.value_type.to_string(),
            every_ms: 0,
        }],
        samples: samples.map(sample).collect(),
        hold_ms: HOUR_MS,
        tag_holds_ms: Default::default(),
        corrections: Default::default(),
        coverage: None,
    }
}

pub(crate) fn import(node: &mut TestNode, now: u64, batch: impl Into<Batch>) {
    let mut reply = node.recorder.queue_import(batch, at(now).1.as_millis());
    node.round(now);
    assert!(reply.try_recv().expect("a reply"));
}
