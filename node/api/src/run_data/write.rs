//! Stores the rows and documents of runs. A call returns when this node and one other node have the
//! file on their disks.

use super::{Run, refusal};
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_field::telemetry::run_files::RunView;
use labkeeper_history::runs::files::{
    Content, RunFile, is_document_name, last_rows, newest_document,
};
use labkeeper_history::runs::table::Table;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_raft::run_blocking;
use labkeeper_recorder::RunReader;
use std::collections::BTreeSet;
use std::io;

/// The longest position. It has a few bytes for each place in a program that records rows.
const POSITION_BYTES_MAX: usize = 64 << 10;
/// The most documents of a run. Labkeeper itself stores two.
const DOCUMENTS_MAX: usize = 16;
/// The highest number of a row, which leaves room for any sum. A million rows a second would reach
/// it after 30 years.
const ROW_MAX: u64 = 1_000_000_000_000_000;

/// Appends rows.
///
/// # Errors
/// Fails if the rows are invalid, the caller may not write to the run, or too few nodes can store
/// them.
pub async fn append(
    services: &Services,
    mut request: v1::AppendRunRowsRequest,
) -> Result<v1::AppendRunRowsResponse, ApiError> {
    let run = Run::find_for_writing(services, request.run).await?;
    let run = run.with_replay_table(request.replay_table);

    // An older node would never delete such a table.
    if request.replay_table && services.cluster.read(Machine::feature_level) < FeatureLevel::Six {
        let message = "a replay table needs feature level 6";
        return Err(ApiError::new(ErrorCode::LevelNeeded, message));
    }
    if request.position.len() > POSITION_BYTES_MAX || request.first_row > ROW_MAX {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("`position` exceeds {POSITION_BYTES_MAX} bytes, or `first_row` {ROW_MAX}"),
        ));
    }

    let columns = std::mem::take(&mut request.columns);
    let rows =
        run_blocking(|| Table::new(columns)).map_err(|problem| run.error(&refusal(problem)))?;
    let copies = run
        .append(request, rows)
        .await
        .map_err(|error| run.error(&error))?;
    Ok(v1::AppendRunRowsResponse { copies })
}

/// Stores a document.
///
/// # Errors
/// Fails if the document is invalid, the caller may not write to the run, or too few nodes can
/// store it.
pub async fn put_document(
    services: &Services,
    request: v1::PutRunDocumentRequest,
) -> Result<v1::PutRunDocumentResponse, ApiError> {
    let run = Run::find_for_writing(services, request.run).await?;
    if !is_document_name(&request.name) {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            "a document's name has 1 to 40 lower-case letters, digits and underscores",
        ));
    }

    // This checks the syntax without building the value.
    if let Err(error) =
        run_blocking(|| serde_json::from_str::<serde::de::IgnoredAny>(&request.json))
    {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("the document {:?} is not JSON: {error}", request.name),
        ));
    }

    run.put_document(request.name, request.json)
        .await
        .map_err(|error| run.error(&error))?;
    Ok(v1::PutRunDocumentResponse {})
}

impl Run {
    /// Returns the number of copies.
    async fn append(&self, request: v1::AppendRunRowsRequest, rows: Table) -> io::Result<u32> {
        let v1::AppendRunRowsRequest {
            attempt,
            first_row,
            position,
            ..
        } = request;
        let is_continued_by = |last: &RunFile| {
            last.attempt() == Some(attempt) && last.rows().end == first_row && rows.rows() > 0
        };

        // The other nodes are asked only if this node does not have the writer's previous rows.
        let mut last = last_rows(&self.files.store()?.files(self.key)).cloned();
        let mut view = RunView::default();
        if !last.as_ref().is_some_and(is_continued_by) {
            view = self.files.view(self.key).await?;
            last = last_rows(&view.files).cloned();
        }

        let row_count = last.as_ref().map_or(0, |last| last.rows().end);
        let last_attempt = last.as_ref().and_then(RunFile::attempt);
        if last_attempt > Some(attempt) {
            return Err(refusal("another process has taken over the run".to_owned()));
        }
        if first_row > row_count {
            return Err(io::Error::other(format!(
                "the nodes that respond have {row_count} rows, so row {first_row} cannot come next"
            )));
        }

        let first_new = if last_attempt == Some(attempt) {
            row_count
        } else {
            first_row
        };
        let is_repeated =
            last_attempt == Some(attempt) && first_row + rows.rows() as u64 <= row_count;
        if self.record.state.has_ended() && !is_repeated {
            return Err(refusal("it has ended, and accepts no more rows".to_owned()));
        }

        let mut previous = None;
        if let Some(last) = last {
            let bytes = self.files.read(&view, &last).await?;
            previous = Some(bytes.clone());
            // The previous append may have failed after its first copy. These rows depend on it.
            if !is_continued_by(&last) {
                let file = last.clone();
                self.files
                    .with_store(move |store| store.put(&file, &bytes))
                    .await?;
                let copies = self
                    .files
                    .copy_to_another_node(&last, self.segment())
                    .await?;
                if is_repeated {
                    return Ok(copies);
                }
            }
        }

        let key = self.key;
        let stored = self.files.with_store(move |store| {
            let known = previous
                .map(RunReader::open)
                .transpose()?
                .map(|reader| reader.header)
                .unwrap_or_default();
            let repeated = usize::try_from(first_new - first_row).unwrap_or(usize::MAX);
            let new = known
                .followed_by(&rows, repeated..rows.rows())
                .map_err(refusal)?;
            store.put_rows(key, attempt, first_new, &new, &position)
        });

        let file = stored.await?;
        self.files.copy_to_another_node(&file, self.segment()).await
    }

    async fn put_document(&self, name: String, json: String) -> io::Result<()> {
        let view = self.files.view(self.key).await?;
        let newest = newest_document(&view.files, &name);
        let names: BTreeSet<&str> = view.files.iter().filter_map(RunFile::document).collect();

        let file = match newest {
            Some(same)
                if same.bytes == json.len() as u64
                    && self.files.read(&view, same).await? == json.as_bytes() =>
            {
                same.clone()
            }
            Some(_) if self.record.state.has_ended() => {
                return Err(refusal(format!(
                    "it has ended, so {name:?} cannot be replaced"
                )));
            }
            None if names.len() >= DOCUMENTS_MAX => {
                return Err(refusal(format!("it already has {DOCUMENTS_MAX} documents")));
            }
            _ => {
                let version = match newest.map(|file| &file.content) {
                    Some(Content::Document { version, .. }) => version.saturating_add(1),
                    _ => 1,
                };
                RunFile::new(
                    self.key,
                    Content::Document { name, version },
                    json.len(),
                    json.as_bytes(),
                )
            }
        };

        let stored = file.clone();
        self.files
            .with_store(move |store| store.put(&stored, json.as_bytes()))
            .await?;
        self.files
            .copy_to_another_node(&file, self.segment())
            .await
            .map(drop)
    }
}
