//! Imports a whole file that was posted over HTTP.

use super::ingest::Import;
use super::remove::remove;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_history::query::SampleRun;
use labkeeper_history::wire::{import_requests, period_of};
use labkeeper_proto::v1;

/// Imports the samples of a file with the options of a request. With `replace_rollups`, it first
/// takes back the earlier imports of the file's period.
///
/// # Errors
/// See [`Import::import_message`] and [`remove`].
pub async fn import_file(
    services: &Services,
    tags: &[(String, SampleRun)],
    options: &v1::IngestHistoryRequest,
) -> Result<v1::IngestHistoryResponse, ApiError> {
    let mut removal = v1::RemoveImportedHistoryResponse::default();
    if options.replace_rollups && !tags.is_empty() {
        // Nothing is removed for a file that the node would refuse.
        let check = v1::IngestHistoryRequest {
            dry_run: true,
            ..options.clone()
        };
        let kept_from_ms = send_all(services, tags, &check).await?.kept_from_unix_ms;

        let periods = tags
            .iter()
            .filter_map(|(tag, run)| period_of(tag, run, kept_from_ms));
        let request = v1::RemoveImportedHistoryRequest {
            periods: periods.collect(),
            dry_run: options.dry_run,
            actor: options.actor.clone(),
        };
        removal = remove(services, request).await?;
    }

    let mut total = send_all(services, tags, options).await?;
    let v1::IngestHistoryResponse {
        skipped,
        interleaved,
        warnings,
        ..
    } = &mut total;
    if *skipped > 0 && !options.keep_existing {
        warnings.push(format!(
            "{skipped} samples are left out, because only rollups remain of their hours; replace=true takes a file with whole hours"
        ));
    }
    if *interleaved > 0 && !options.replace_rollups {
        warnings.push(format!(
            "{interleaved} samples of earlier imports remain between the new ones; replace=true removes them"
        ));
    }
    for v1::RemovedHistory {
        tag,
        samples,
        rollups,
        ..
    } in &removal.tags
    {
        warnings.push(format!("{tag}: this import replaces {samples} samples and {rollups} hourly rollups of earlier imports"));
    }
    let hours_kept: u64 = removal.tags.iter().map(|tag| tag.hours_kept).sum();
    if hours_kept > 0 {
        warnings.push(format!(
            "{hours_kept} hourly rollups keep imported values, because the recorded samples under them have expired"
        ));
    }
    if !removal.sinks.is_empty() {
        let names = removal.sinks.join(", ");
        warnings.push(format!("these sinks keep the removed rows: {names}"));
    }
    Ok(total)
}

async fn send_all(
    services: &Services,
    tags: &[(String, SampleRun)],
    options: &v1::IngestHistoryRequest,
) -> Result<v1::IngestHistoryResponse, ApiError> {
    let mut total = v1::IngestHistoryResponse::default();
    let mut import = Import::new(services.history.clone(), services.cluster.clone());

    for batch in import_requests(tags) {
        let request = v1::IngestHistoryRequest {
            tags: batch.tags,
            hold_ms: batch.hold_ms,
            ..options.clone()
        };
        let imported = import.import_message(request).await?;

        for (tag, count) in &imported.skipped_by_tag {
            *total.skipped_by_tag.entry(tag.clone()).or_default() += count;
        }
        total = v1::IngestHistoryResponse {
            samples: total.samples + imported.samples,
            replaced: total.replaced + imported.replaced,
            skipped: total.skipped + imported.skipped,
            interleaved: total.interleaved + imported.interleaved,
            skipped_by_tag: total.skipped_by_tag,
            ..imported
        };
    }
    Ok(total)
}
