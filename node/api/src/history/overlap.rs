//! Finds the measurements that an import replaces, leaves out what it must not replace, and refuses
//! an import that would hide samples.

use super::threads::on_thread;
use super::{History, OPEN_TIMEOUT, ROWS_MAX, internal_error, too_many_samples};
use crate::error::ApiError;
use labkeeper_history::csv::format_time;
use labkeeper_history::import::ImportBatch;
use labkeeper_history::rows::Rollup;
use labkeeper_history::series::Series;
use labkeeper_model::ErrorCode;
use labkeeper_recorder::{CompareError, ImportComparison, Keep, Overlap};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;

/// The most tags that one audit entry names. They fill a few lines.
const NAMED_TAGS_MAX: usize = 10;

/// Lists the first tags for an audit entry.
pub(super) fn name_some(mut tags: impl Iterator<Item = String>) -> String {
    let names: Vec<String> = tags.by_ref().take(NAMED_TAGS_MAX).collect();
    let others = if tags.next().is_some() {
        " and others"
    } else {
        ""
    };
    format!("{}{others}", names.join(", "))
}

/// The rows of one segment that are to be stored, and their effect on the existing history.
pub(super) struct ComparedBatch {
    pub batch: ImportBatch,
    pub rollups: Vec<Rollup>,
    pub overlap: Overlap,
    /// The number of samples that were left out, by tag.
    pub skipped_by_tag: BTreeMap<String, u64>,
}

impl ComparedBatch {
    /// Returns the target and the text of the audit entry, if the batch replaces measurements.
    pub(super) fn describe_replaced(&self) -> Option<(String, String)> {
        let replaced = &self.overlap.replaced;
        let from = format_time(replaced.first()?.0);
        let to = format_time(replaced.last()?.0);

        let numbers: BTreeSet<u32> = replaced.iter().map(|(_, number)| *number).collect();
        let name = |number: &u32| {
            format!(
                "{}/{}",
                self.batch.segment, self.batch.tags[*number as usize].tag
            )
        };
        let tags = name_some(numbers.iter().map(name));
        let count = replaced.len();
        let cause = &self.batch.cause;
        Some((
            name(numbers.first()?),
            format!(
                "IngestHistory: replaces {count} measured samples of {tags}, {from} to {to}; {cause:.200}"
            ),
        ))
    }
}

/// Explains why the existing history cannot be read.
pub(super) fn read_error(error: CompareError) -> ApiError {
    match error {
        CompareError::TooManyRows => too_many_samples(),
        // The code is that of an import that cannot be written.
        CompareError::Unreadable(error) => ApiError::new(
            ErrorCode::DiskFull,
            format!(
                "this node cannot read its history: {error}; check its disk, or import at another node"
            ),
        ),
    }
}

impl History {
    pub(super) async fn compare(
        &self,
        mut batch: ImportBatch,
        mut rollups: Vec<Rollup>,
        keep: Keep,
    ) -> Result<ComparedBatch, ApiError> {
        // The comparison fails if the history has not opened by then.
        let _ = timeout(OPEN_TIMEOUT, self.recorder.wait_until_opened()).await;

        self.check_import_target(&batch.segment)?;

        let history = self.clone();
        let compare = move || -> Result<ComparedBatch, ApiError> {
            let mut tags = vec![];
            for header in &batch.tags {
                tags.push(
                    history.recorder_query(
                        Series::parse(&format!("{}/{}", batch.segment, header.tag))
                            .map_err(internal_error)?,
                    ),
                );
            }

            let context = history.segment_state(&batch.segment);
            let interval_ms = rollups.first().map_or(1, |rollup| rollup.interval_ms);
            let import = ImportComparison {
                tags: &tags,
                samples: &batch.samples,
                interval_ms,
                keep,
                is_restore: batch.coverage.is_some(),
                context,
                rows_max: ROWS_MAX,
            };
            let mut overlap = history
                .recorder
                .compare_import(&import)
                .map_err(read_error)?;

            // Restored history has the true start of each tag.
            if batch.coverage.is_none()
                && let Some(tag) = history.recorder.find_hiding_tag(&import, &overlap)
                && let Some(former) = tag.former_names.first()
            {
                let tag = &tag.series.tag;
                let former = &former.series.tag;
                let problem = format!(
                    "{tag}: these samples would hide later ones that were imported under its former name {former}"
                );
                let remedy = format!(
                    "import them as {former}, or remove `was` during the import if they are from after the rename"
                );
                return Err(ApiError::new(
                    ErrorCode::BadRequest,
                    format!("{problem}, which another tag has now; {remedy}"),
                ));
            }

            let mut counts = vec![0_u64; batch.tags.len()];
            overlap
                .skipped
                .iter()
                .for_each(|index| counts[batch.samples[*index].tag as usize] += 1);
            let names = batch
                .tags
                .iter()
                .map(|header| format!("{}/{}", batch.segment, header.tag));
            let skipped_by_tag = names.zip(counts).filter(|(_, count)| *count > 0).collect();

            batch.corrections = std::mem::take(&mut overlap.corrections);
            remove(&mut batch.samples, &overlap.skipped);
            remove(&mut rollups, &overlap.skipped);
            Ok(ComparedBatch {
                batch,
                rollups,
                overlap,
                skipped_by_tag,
            })
        };

        on_thread(&self.threads, compare).await?
    }
}

fn remove<T>(rows: &mut Vec<T>, indexes: &BTreeSet<usize>) {
    let mut positions = 0..;
    rows.retain(|_| {
        positions
            .next()
            .is_some_and(|position| !indexes.contains(&position))
    });
}
