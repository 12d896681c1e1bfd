//! Streams the rows of a run as one Parquet or CSV file. A page is read only when the client has
//! taken the previous one.

use super::Run;
use super::read::Overview;
use crate::error::ApiError;
use crate::services::Services;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_history::runs::csv::{self, ParameterColumn};
use labkeeper_history::runs::table::Table;
use labkeeper_machine::run_records::Parameters;
use labkeeper_model::{ErrorCode, Value};
use labkeeper_proto::v1;
use labkeeper_recorder::RunWriter;
use serde_json::json;
use std::io;

/// Bytes per message, below the 4 MB that gRPC clients accept.
const CHUNK_BYTES: usize = 1 << 20;

struct Download {
    run: Run,
    overview: Overview,
    header: Table,
    /// `None` for CSV.
    parquet: Option<RunWriter>,
    /// Empty unless a CSV file was requested with them.
    parameters: Vec<ParameterColumn>,
    rows_done: u64,
}

/// Starts a download.
///
/// # Errors
/// Fails if the run or the format is unknown. The stream fails if no node that responds has some of
/// the rows.
pub async fn start(
    services: &Services,
    request: v1::DownloadRunRequest,
) -> Result<BoxStream<'static, Result<v1::DownloadRunResponse, ApiError>>, ApiError> {
    if !["", "parquet", "csv"].contains(&request.format.as_str()) {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            "`format` must be \"parquet\" or \"csv\"",
        ));
    }

    let run = Run::find(services, request.run).await?;
    let overview = run.overview().await.map_err(|error| run.error(&error))?;
    let header = overview.header.clone();
    let id = request.run.to_string();
    let parameters_json = parameters_json(&run.record.parameters);
    let entries = [
        ("labkeeper.run", id.as_str()),
        ("labkeeper.label", run.record.label.as_str()),
        ("labkeeper.parameters", parameters_json.as_str()),
    ];

    let parquet = (request.format != "csv")
        .then(|| RunWriter::new(&header, &entries))
        .transpose()
        .map_err(|error| run.error(&error))?;
    let parameters = run
        .record
        .parameters
        .iter()
        .filter(|_| request.with_parameters)
        .map(|(name, parameter)| ParameterColumn::new(name, &parameter.value, &parameter.unit))
        .collect();

    let download = Download {
        run,
        overview,
        header,
        parquet,
        parameters,
        rows_done: 0,
    };

    let pages = stream::try_unfold(Some(download), |download| async move {
        let Some(mut download) = download else {
            return Ok::<_, ApiError>(None);
        };
        let bytes = download
            .next_page()
            .await
            .map_err(|error| download.run.error(&error))?;
        let rows_done = download.rows_done;
        let row_count = download.overview.row_count;

        let message = |data: &[u8]| {
            Ok::<_, ApiError>(v1::DownloadRunResponse {
                data: data.to_vec(),
                rows_done,
                row_count,
            })
        };
        let messages: Vec<_> = bytes.chunks(CHUNK_BYTES).map(message).collect();
        Ok(Some((
            stream::iter(messages),
            (rows_done < row_count).then_some(download),
        )))
    });
    Ok(pages.try_flatten().boxed())
}

/// Returns a JSON object with the value and the unit of each parameter.
fn parameters_json(parameters: &Parameters) -> String {
    let members = parameters.iter().map(|(name, parameter)| {
        let value = match &parameter.value {
            Value::Bool(flag) => json!(flag),
            Value::I64(number) => json!(number),
            Value::U64(number) => json!(number),
            Value::F64(number) => json!(number),
            Value::Text(text) => json!(text),
        };
        (
            name.clone(),
            json!({ "value": value, "unit": parameter.unit }),
        )
    });
    serde_json::Value::Object(members.collect()).to_string()
}

impl Download {
    async fn next_page(&mut self) -> io::Result<Vec<u8>> {
        let first = self.rows_done;
        let row_count = self.overview.row_count;
        let (page, count) = self
            .run
            .page(&mut self.overview, &self.header, first..row_count)
            .await?;
        self.rows_done += u64::from(count);
        let is_last = self.rows_done == row_count;

        let parquet = self.parquet.take();
        let parameters = self.parameters.clone();
        let encoded = self.run.files.with_store(move |_| {
            let Some(mut writer) = parquet else {
                return Ok((
                    [
                        if first == 0 {
                            csv::header(&page, &parameters)
                        } else {
                            vec![]
                        },
                        csv::rows(&page, &parameters),
                    ]
                    .concat(),
                    None,
                ));
            };

            let bytes = writer.write(&page)?;
            Ok(if is_last {
                ([bytes, writer.finish()?].concat(), None)
            } else {
                (bytes, Some(writer))
            })
        });

        let bytes;
        (bytes, self.parquet) = encoded.await?;
        Ok(bytes)
    }
}
