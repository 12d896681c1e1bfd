//! Runs one Labkeeper node with a data logger of a hundred tags. The logger's samples from
//! yesterday are imported through the normal import API.

use super::{BATCH_S, Batch, DAY_MS, Rows, Store, TAGS, tag_name};
use anyhow::{Context as _, ensure};
use futures::future::LocalBoxFuture;
use futures::stream;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_tests::harness::client::Channel;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Setup};
use std::fmt::Write as _;
use std::fs::DirEntry;
use std::path::Path;
use std::time::{Duration, Instant};

const DEVICE: &str = "cryo/logger";
/// Timeout for a day's files to be merged into one. The node checks every five seconds whether it
/// can merge them.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Labkeeper {
    cluster: Cluster,
    history: HistoryServiceClient<Channel>,
    /// The end of the imported day.
    until_ms: i64,
}

impl Labkeeper {
    pub(super) async fn start(dir: &Path) -> anyhow::Result<Self> {
        let mut tags = String::new();
        for tag in 0..TAGS {
            // Writing into a String cannot fail.
            let _ = writeln!(
                tags,
                "{} = {{ register = \"input:{}\", type = \"f64\", unit = \"degC\" }}",
                tag_name(tag),
                4 * tag
            );
        }
        let lab = Lab::empty()
            .segment("cryo", "lab-a")
            .device("cryo", "logger", "bank", &tags)?;
        let cluster = Setup::new(1, lab)
            .with_default_lease()
            .in_dir(dir.to_path_buf())
            .start()
            .await?;
        let channel = cluster.nodes[0].client.channel();
        Ok(Self {
            cluster,
            history: HistoryServiceClient::new(channel),
            until_ms: 0,
        })
    }

    async fn ingest(&mut self, request: v1::IngestHistoryRequest) -> anyhow::Result<Duration> {
        let count: usize = request.tags.iter().map(|tag| tag.time_ms.len() / 8).sum();
        let started = Instant::now();
        let response = self
            .history
            .ingest_history(stream::iter([request]))
            .await?
            .into_inner()
            .message()
            .await?
            .context("no response to the import")?;
        let took = started.elapsed();
        ensure!(
            response.samples == count as u64,
            "{response:?} for {count} samples"
        );
        Ok(took)
    }
}

fn request(tags: impl Iterator<Item = v1::TagHistory>) -> v1::IngestHistoryRequest {
    v1::IngestHistoryRequest {
        tags: tags.collect(),
        source: "logger".into(),
        ..Default::default()
    }
}

fn columns(tag: usize, from_ms: i64, values: &[f64]) -> v1::TagHistory {
    let times = (0..)
        .map(|second| from_ms + second * 1_000)
        .take(values.len());
    v1::TagHistory {
        tag: format!("{DEVICE}/{}", tag_name(tag)),
        time_ms: times.flat_map(i64::to_le_bytes).collect(),
        value: values.iter().copied().flat_map(f64::to_le_bytes).collect(),
        ..Default::default()
    }
}

fn numbers(column: &[u8]) -> impl Iterator<Item = f64> {
    column
        .as_chunks::<8>()
        .0
        .iter()
        .copied()
        .map(f64::from_le_bytes)
}

impl Store for Labkeeper {
    fn name(&self) -> String {
        format!("Labkeeper {}", env!("CARGO_PKG_VERSION"))
    }

    fn import<'a>(
        &'a mut self,
        batches: &'a [Batch],
    ) -> LocalBoxFuture<'a, anyhow::Result<Duration>> {
        Box::pin(async move {
            let to_request = |batch: &Batch| {
                request(
                    batch
                        .values
                        .iter()
                        .enumerate()
                        .map(|(tag, values)| columns(tag, batch.from_ms, values)),
                )
            };
            let requests: Vec<_> = batches.iter().map(to_request).collect();
            self.until_ms =
                batches.last().map_or(0, |last| last.from_ms) + i64::try_from(BATCH_S * 1_000)?;
            let mut took = Duration::ZERO;
            for request in requests {
                took += self.ingest(request).await?;
            }
            Ok(took)
        })
    }

    fn query(
        &mut self,
        tags: usize,
        from_ms: i64,
        interval_ms: i64,
    ) -> LocalBoxFuture<'_, anyhow::Result<(Duration, Rows)>> {
        Box::pin(async move {
            let selector = if tags == 1 {
                format!("{DEVICE}/{}", tag_name(0))
            } else {
                DEVICE.into()
            };
            let request = v1::QueryHistoryRequest {
                selectors: vec![selector],
                from_unix_ms: from_ms,
                to_unix_ms: from_ms + DAY_MS,
                // Request fewer points than the next shorter interval would produce.
                points_max: u32::try_from(DAY_MS / interval_ms + 2)?,
                ..Default::default()
            };
            let started = Instant::now();
            let mut messages = self.history.query_history(request).await?.into_inner();
            let mut histories = Vec::new();
            while let Some(message) = messages.message().await? {
                histories.extend(message.tags);
            }
            let took = started.elapsed();
            ensure!(
                histories
                    .iter()
                    .all(|tag| i64::try_from(tag.interval_ms).is_ok_and(|ms| ms == interval_ms)),
                "the response uses a different interval"
            );
            let rows = |tag: &v1::TagHistory| -> Rows {
                let columns = numbers(&tag.min)
                    .zip(numbers(&tag.max))
                    .zip(numbers(&tag.value));
                columns.map(|((min, max), mean)| [min, max, mean]).collect()
            };
            Ok((took, histories.iter().flat_map(rows).collect()))
        })
    }

    fn finish(self: Box<Self>) -> anyhow::Result<()> {
        self.cluster.finish()
    }

    fn compact(&mut self) -> LocalBoxFuture<'_, anyhow::Result<u64>> {
        Box::pin(async move {
            // The first samples of the next day mark this day as complete, and determine how long
            // its last values were valid.
            self.ingest(request(
                (0..TAGS).map(|tag| columns(tag, self.until_ms, &[20.0])),
            ))
            .await?;
            let samples = self.cluster.nodes[0].data_dir().join("history/samples");
            wait::until(
                "the day to be merged into one file",
                COMPACTION_TIMEOUT,
                || async {
                    // The folder also contains files with the logger's live samples.
                    let is_imported = |file: &DirEntry| {
                        file.file_name()
                            .to_string_lossy()
                            .starts_with("cryo+imported.")
                    };
                    let files: Vec<DirEntry> = std::fs::read_dir(&samples)?
                        .flatten()
                        .filter(is_imported)
                        .collect();
                    ensure!(files.len() == 1, "{} files", files.len());
                    Ok(files[0].metadata()?.len())
                },
            )
            .await
        })
    }
}
