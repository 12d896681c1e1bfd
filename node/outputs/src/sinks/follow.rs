//! The loop that all sinks share. It finds the samples that the target lacks, and writes them.
//!
//! ```text
//!   get the target's positions ─► read newer samples from memory or files ─► write them, with the new positions
//! ```

use super::Sink;
use labkeeper_api::error::describe_error;
use labkeeper_history::series::Series;
use labkeeper_history::sources::Positions;
use labkeeper_host::clock;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::Selector;
use labkeeper_model::site::SiteSpec;
use labkeeper_recorder::{FollowBatch, Recorder, SeriesInfo, TimedValue};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How often to check for new samples if the recorder signals none.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// A destination for the history.
pub(super) trait SinkTarget: Send {
    /// Returns the number of the next record that the target needs from each stream.
    fn positions(&self) -> Positions;

    /// Writes the batches. Returns `false` if the target's positions have moved because another
    /// node has written to it.
    fn write(
        &mut self,
        batches: Vec<FollowBatch>,
    ) -> impl Future<Output = Result<bool, String>> + Send;
}

/// Forwards the history for as long as the connection lasts.
pub(super) async fn follow(sink: &Sink, mut target: impl SinkTarget) -> Result<(), String> {
    let mut history_changes = sink.recorder.subscribe();
    loop {
        history_changes.mark_unchanged();
        let recorder = sink.recorder.clone();
        let from = target.positions();
        let batches = spawn_blocking(move || recorder.next_batches(&from))
            .await
            .map_err(describe_error)?
            .map_err(describe_error)?;

        if batches.is_empty() {
            set_progress(sink, &target.positions(), clock::now().as_millis());
            // Check again, whether new samples arrived or the wait timed out.
            let _ = timeout(POLL_INTERVAL, history_changes.changed()).await;
            continue;
        }

        // All recorded segments are complete up to this time.
        let until_ms = batches
            .iter()
            .filter(|batch| !batch.is_imported())
            .map(|batch| batch.until_ms)
            .min();
        if target.write(batches).await?
            && let Some(until_ms) = until_ms
        {
            set_progress(sink, &target.positions(), until_ms);
        }
    }
}

/// Records that the sink is complete up to `until_ms`, unless a segment is blocked. The progress of
/// other segments must not hide that.
fn set_progress(sink: &Sink, positions: &Positions, until_ms: i64) {
    sink.set_status(match sink.recorder.blocked_segment(positions) {
        Some(segment) => Err(format!(
            "waiting for samples of {segment} that this node has not yet fetched from another node"
        )),
        None => Ok(until_ms),
    });
}

/// Reads the tags that a sink selects from the history. Blocks on disk I/O.
pub(super) struct SampleReader {
    recorder: Arc<Recorder>,
    selectors: Vec<Selector>,
    site: Arc<SiteSpec>,
}

impl SampleReader {
    pub(super) fn new(sink: &Sink) -> Self {
        let selectors = sink
            .spec
            .tags
            .iter()
            .filter_map(|glob| Selector::parse(glob).ok())
            .collect();
        Self {
            recorder: sink.recorder.clone(),
            selectors,
            site: sink.cluster.read(|machine| machine.site().clone()),
        }
    }

    /// Passes the samples of each selected tag to `consume`, one tag at a time. It also passes the
    /// number of leading samples that a target at `position_ms` already has.
    pub(super) fn read(
        &self,
        batch: &FollowBatch,
        position_ms: Option<i64>,
        mut consume: impl FnMut(SeriesInfo<'_>, Vec<TimedValue>, usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let is_selected = |tag: &str| {
            // Selecting a tag also selects its setpoint.
            let matches_selector = |series: Series| {
                self.selectors
                    .iter()
                    .any(|selector| selector.matches(&series.tag))
            };
            self.selectors.is_empty() || Series::parse(tag).is_ok_and(matches_selector)
        };

        self.recorder.read_resumed(
            batch,
            position_ms,
            &self.site,
            is_selected,
            |source, samples, sent| {
                // Imports and the files of version 0.2 can have values in bad samples.
                consume(
                    source,
                    samples
                        .into_iter()
                        .map(|(time_ms, value)| (time_ms, value.without_bad_value()))
                        .collect(),
                    sent,
                )
            },
        )
    }
}
