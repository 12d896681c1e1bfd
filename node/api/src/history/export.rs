//! Exports history as Parquet files: one per segment and day, or several if the day has a lot of
//! data.

use crate::error::ApiError;
use crate::history::History;
use crate::history::forward::{relay_stream, send_or_abort};
use crate::history::threads::on_thread;
use labkeeper_history::files::{DAY_MS, FileName, day_of};
use labkeeper_history::query::QueryContext;
use labkeeper_history::series::Series;
use labkeeper_host::task::spawn;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_recorder::{ExportedDays, QueriedTag};
use std::io;
use tokio::sync::mpsc;

/// Bytes per message, below the 4 MB that gRPC clients accept.
const CHUNK_BYTES: usize = 1024 * 1024;

/// The response stream of an export.
pub type ExportStream = mpsc::Receiver<Result<v1::ExportHistoryResponse, ApiError>>;

/// What an export has found so far.
#[derive(Default)]
struct Summary {
    last_file: String,
    /// The segments of which another node may have more samples.
    incomplete: Vec<String>,
}

impl Summary {
    /// Returns the last message of an incomplete export. It continues the last file, because
    /// clients take every message for a file's chunk.
    fn into_warning(self) -> Option<Result<v1::ExportHistoryResponse, ApiError>> {
        if self.incomplete.is_empty() {
            return None;
        }

        let segments = self.incomplete.join(", ");
        let warning = format!(
            "no complete copy of {segments} was read, so samples may be missing; export again when all nodes have caught up"
        );

        // Without a file to carry the warning, the client would conclude that nothing was recorded.
        if self.last_file.is_empty() {
            return Some(Err(ApiError::new(ErrorCode::NodeUnreachable, warning)));
        }

        Some(Ok(v1::ExportHistoryResponse {
            file: self.last_file,
            data: vec![],
            warning,
        }))
    }
}

impl History {
    /// Starts an export. It stops when the receiver is dropped.
    ///
    /// # Errors
    /// See [`Self::query`]. Also fails if a glob matches no tag.
    pub async fn export(
        &self,
        request: v1::ExportHistoryRequest,
    ) -> Result<ExportStream, ApiError> {
        if request.segment.is_empty() && !request.passed_on && !self.keeps_all() {
            return self.route_export(request).await;
        }
        self.export_here(request).await
    }

    pub(super) async fn export_here(
        &self,
        request: v1::ExportHistoryRequest,
    ) -> Result<ExportStream, ApiError> {
        let selectors = request.selectors.clone();
        let segment = request.segment.clone();
        let from_unix_ms = request.from_unix_ms;
        let to_unix_ms = request.to_unix_ms;
        let query_request = v1::QueryHistoryRequest {
            selectors,
            segment,
            from_unix_ms,
            to_unix_ms,
            ..Default::default()
        };

        let mut query = self.resolve_query(&query_request, true).await?;
        if request.segment.is_empty()
            && let Some(text) = self.first_unmatched_glob(&query_request.selectors, &query.series)
        {
            return Err(ApiError::unknown_tag(
                text,
                format!("no tag matches {text}"),
            ));
        }

        // The series in a file are sorted by their full name.
        query.series.sort_by_cached_key(Series::to_string);

        let permit = self.acquire_query_slot()?;
        if !request.passed_on
            && let Some(mut peer) = self.node_with_older_samples(&query).await
            && let Ok(response) = peer
                .export_history(v1::ExportHistoryRequest {
                    passed_on: true,
                    ..request
                })
                .await
        {
            return Ok(relay_stream(response.into_inner(), permit));
        }

        let (out, receiver) = mpsc::channel(1);
        let history = self.clone();
        spawn(async move {
            let mut summary = Summary::default();
            for series in query
                .series
                .chunk_by(|a, b| a.tag.segment() == b.tag.segment())
            {
                if history
                    .export_segment(series, query.from_ms, query.to_ms, &mut summary, &out)
                    .await
                    .is_none()
                {
                    return;
                }
            }

            if let Some(warning) = summary.into_warning() {
                send_or_abort(&out, warning).await;
            }
            drop(permit);
        });

        Ok(receiver)
    }

    /// Exports one segment. Returns `None` if the client has stopped reading, or if the export
    /// failed and the error was sent.
    async fn export_segment(
        &self,
        series: &[Series],
        from_ms: i64,
        to_ms: i64,
        summary: &mut Summary,
        out: &mpsc::Sender<Result<v1::ExportHistoryResponse, ApiError>>,
    ) -> Option<()> {
        let segment = series.first()?.tag.segment().to_owned();
        // A rehearsal has no other nodes, and compares its copy with none.
        let mut is_partial = !self.tags.cluster.is_rehearsal()
            && !self.recorder.placement().local.complete.contains(&segment);
        let context = self.segment_state(&segment);
        let queries: Vec<QueriedTag> = series
            .iter()
            .map(|series| self.recorder_query(series.clone()))
            .collect();

        // Skip the days before the first file, so that a request for years of history does not
        // iterate over empty days.
        let segments = queries
            .iter()
            .flat_map(|query| &query.former_names)
            .map(|former| former.series.tag.segment())
            .chain([segment.as_str()]);
        let first_day = day_of(from_ms).max(
            labkeeper_raft::run_blocking(|| {
                segments
                    .map(|segment| self.recorder.first_day(segment))
                    .min()
            })
            .unwrap_or(i64::MAX),
        );

        let mut day = first_day;
        while day <= day_of(to_ms - 1) {
            let days = self.recorder.days_to_export(&queries, day);
            let span = (from_ms.max(day * DAY_MS), to_ms.min(days.end * DAY_MS));

            let mut remaining = &queries[..];
            let mut number = 1;
            while !remaining.is_empty() {
                let exported = self.export_days(remaining, span, day == first_day, &context);
                let exported = match exported.await {
                    Ok(exported) => exported,
                    Err(error) => {
                        let _ = out.send(Err(error)).await;
                        return None;
                    }
                };

                is_partial |= exported.lacks_records;
                remaining = &remaining[exported.tag_count..];

                for (day, file) in exported.files {
                    let name = FileName {
                        segment: segment.clone(),
                        day,
                        number,
                    };
                    summary.last_file = name.to_string();
                    send_file(&summary.last_file, &file, out).await?;
                }
                number += 1;
            }
            day = days.end;
        }

        summary.incomplete.extend(is_partial.then_some(segment));
        Some(())
    }

    async fn export_days(
        &self,
        tags: &[QueriedTag],
        span: (i64, i64),
        with_value_before: bool,
        context: &QueryContext,
    ) -> Result<ExportedDays, ApiError> {
        let recorder = self.recorder.clone();
        let tags = tags.to_vec();
        let context = context.clone();
        let export = move || recorder.export(&tags, span, with_value_before, &context);

        on_thread(&self.threads, export).await?.map_err(|error| {
            let code = if error.kind() == io::ErrorKind::FileTooLarge {
                ErrorCode::TooLarge
            } else {
                ErrorCode::Internal
            };
            ApiError::new(code, error.to_string())
        })
    }
}

/// Sends a file in chunks. Returns `None` if the client has stopped reading.
async fn send_file(
    name: &str,
    file: &[u8],
    out: &mpsc::Sender<Result<v1::ExportHistoryResponse, ApiError>>,
) -> Option<()> {
    for data in file.chunks(CHUNK_BYTES) {
        let chunk = v1::ExportHistoryResponse {
            file: name.to_owned(),
            data: data.to_vec(),
            warning: String::new(),
        };
        send_or_abort(out, Ok(chunk)).await.then_some(())?;
    }
    Some(())
}
