//! Reads the rows and documents of runs from the files of all nodes that respond. Missing rows are
//! an error, never a shorter result.

use super::{Run, refusal};
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_field::telemetry::run_files::RunView;
use labkeeper_history::runs::files::{MERGED_BYTES_MAX, Piece, last_rows, newest_document, pieces};
use labkeeper_history::runs::table::{Column, ROWS_MAX, Table};
use labkeeper_proto::v1;
use labkeeper_recorder::RunReader;
use std::io;
use std::ops::Range;
use tokio::sync::Semaphore;

/// The reads in progress. They bound the memory of pages, and leave half of the store's threads to
/// appends.
static READS: Semaphore = Semaphore::const_new(4);

/// The most files in one page. Another node supplies them within a few seconds.
const PAGE_FILES_MAX: usize = 256;
/// The most values in one page. A late column can add millions of missing values to small files.
const PAGE_CELLS_MAX: usize = 8 << 20;

/// Returns a page of rows.
///
/// # Errors
/// Fails if the run or the column is unknown, or if no node that responds has the rows.
pub async fn rows(
    services: &Services,
    request: v1::ReadRunRowsRequest,
) -> Result<v1::ReadRunRowsResponse, ApiError> {
    let run = Run::find(services, request.run).await?;
    let run = run.with_replay_table(request.replay_table);
    run.read_rows(&request)
        .await
        .map_err(|error| run.error(&error))
}

/// Returns a document.
///
/// # Errors
/// Fails if the run is unknown, or if the document cannot be read.
pub async fn document(
    services: &Services,
    request: v1::GetRunDocumentRequest,
) -> Result<v1::GetRunDocumentResponse, ApiError> {
    let run = Run::find(services, request.run).await?;
    let json = run
        .read_document(&request.name)
        .await
        .map_err(|error| run.error(&error))?;
    Ok(v1::GetRunDocumentResponse { json })
}

/// The state of a run's rows at one time.
pub(super) struct Overview {
    view: RunView,
    pub(super) header: Table,
    pub(super) row_count: u64,
    attempt: u32,
    position: String,
}

impl Run {
    pub(super) async fn overview(&self) -> io::Result<Overview> {
        let _permit = READS.acquire().await.map_err(io::Error::other)?;
        match self.try_overview().await {
            Ok(overview) => Ok(overview),
            // The files may have been merged.
            Err(_) => self.try_overview().await,
        }
    }

    async fn try_overview(&self) -> io::Result<Overview> {
        let view = self.files.view(self.key).await?;
        let Some(last) = last_rows(&view.files).cloned() else {
            return Ok(Overview {
                view,
                header: Table::default(),
                row_count: self.record.rows,
                attempt: 0,
                position: String::new(),
            });
        };

        let bytes = self.files.read(&view, &last).await?;
        let (header, position) = self
            .files
            .with_store(|_| RunReader::open(bytes).map(|reader| (reader.header, reader.position)))
            .await?;
        Ok(Overview {
            view,
            header,
            row_count: last.rows().end.max(self.record.rows),
            attempt: last.attempt().unwrap_or_default(),
            position,
        })
    }

    /// Returns the first of `rows` with the columns of `header`, and their number. It is not 0
    /// unless `rows` is empty.
    pub(super) async fn page(
        &self,
        overview: &mut Overview,
        header: &Table,
        rows: Range<u64>,
    ) -> io::Result<(Table, u32)> {
        let _permit = READS.acquire().await.map_err(io::Error::other)?;
        if let Ok(page) = self.page_of(&overview.view, header, rows.clone()).await {
            return Ok(page);
        }
        // The files may have been merged.
        overview.view = self.files.view(self.key).await?;
        self.page_of(&overview.view, header, rows).await
    }

    async fn page_of(
        &self,
        view: &RunView,
        header: &Table,
        rows: Range<u64>,
    ) -> io::Result<(Table, u32)> {
        let rows_max = ROWS_MAX.min(PAGE_CELLS_MAX / header.columns().len().max(1));
        let end = rows.end.min(rows.start.saturating_add(rows_max as u64));
        let mut table = header.clone();
        let mut next = rows.start;
        let mut bytes = 0;

        let later = pieces(&view.files)
            .into_iter()
            .filter(|piece| piece.rows.end > rows.start);
        for piece in later.take(PAGE_FILES_MAX) {
            bytes += piece.file.bytes;
            if next >= end
                || piece.rows.start > next
                || (next > rows.start && bytes > MERGED_BYTES_MAX)
            {
                break;
            }

            let piece = Piece {
                rows: next..piece.rows.end.min(end),
                file: piece.file,
            };
            next = piece.rows.end;
            let encoded = self.files.read(view, &piece.file).await?;
            let extended = self.files.with_store(move |_| {
                let decoded = RunReader::open(encoded)?.read(&table)?;
                table.extend(&decoded, piece.places());
                Ok(table)
            });
            table = extended.await?;
        }

        if next == rows.start && !rows.is_empty() {
            return Err(io::Error::other(format!(
                "no node that responds has row {next}"
            )));
        }

        Ok((table, u32::try_from(next - rows.start).unwrap_or(u32::MAX)))
    }

    async fn read_rows(
        &self,
        request: &v1::ReadRunRowsRequest,
    ) -> io::Result<v1::ReadRunRowsResponse> {
        let mut overview = self.overview().await?;
        let selected = overview
            .header
            .header(|column| request.column.is_empty() || column.name == request.column);
        if selected.columns().is_empty() && !request.column.is_empty() {
            return Err(refusal(format!("it has no column {:?}", request.column)));
        }

        let has_values = |column: &Column| !(column.array && request.without_arrays);
        let end = overview.row_count.min(
            request
                .first_row
                .saturating_add(request.limit.map_or(u64::MAX, u64::from)),
        );
        let (page, page_rows) = self
            .page(
                &mut overview,
                &selected.header(has_values),
                request.first_row..end,
            )
            .await?;

        let mut filled = page.into_columns().into_iter();
        let fill = |column: Column| {
            if has_values(&column) {
                filled.next().unwrap_or(column)
            } else {
                column
            }
        };
        let columns = selected.into_columns().into_iter().map(fill).collect();

        let Overview {
            row_count,
            attempt,
            position,
            ..
        } = overview;
        Ok(v1::ReadRunRowsResponse {
            columns,
            page_rows,
            row_count,
            ended: self.record.state.has_ended(),
            attempt,
            position,
        })
    }

    async fn read_document(&self, name: &str) -> io::Result<String> {
        let view = self.files.view(self.key).await?;
        let Some(file) = newest_document(&view.files, name) else {
            return Ok(String::new());
        };
        String::from_utf8(self.files.read(&view, file).await?.into()).map_err(io::Error::other)
    }
}
