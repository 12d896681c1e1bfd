//! `labkeeper runs follow` and `labkeeper runs download`: print or save the rows of a run.

use crate::client::{Channel, Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::commands::history::stream_error;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_history::runs::csv;
use labkeeper_history::runs::table::{Column, Table, cells};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::run_data_service_client::RunDataServiceClient;
use serde_json::{Map, Value, json};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tonic::{Response, Streaming};

/// How often new rows are requested. The output then looks live.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);
/// How often a download prints its progress. Most downloads end sooner.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(super) struct FollowArgs {
    /// Id of the run
    id: u64,
    /// Number of the first row to print
    #[arg(long, value_name = "ROW", default_value_t = 0)]
    from: u64,
    /// Also print the array columns
    #[arg(long)]
    arrays: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct DownloadArgs {
    /// Id of the run
    id: u64,
    /// New file whose name ends in .parquet or .csv, or a folder, which gets run-ID-LABEL.parquet;
    /// the default is run-ID.parquet
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Add a column for each parameter to a CSV file; a Parquet file always has the parameters
    #[arg(long)]
    parameters: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn service(channel: Channel) -> RunDataServiceClient<Channel> {
    RunDataServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// Prints each row once, until the run has ended. The header is printed again when a column is
/// added.
pub(super) async fn follow(args: FollowArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let mut request = v1::ReadRunRowsRequest {
        run: args.id,
        first_row: args.from,
        without_arrays: !args.arrays,
        ..Default::default()
    };

    let mut printed_header = vec![];
    loop {
        let call = async |channel, _| {
            service(channel)
                .read_run_rows(request.clone())
                .await
                .map(Response::into_inner)
        };
        let mut page = client.call(Retry::Idempotent, call).await?;
        page.columns.retain(|column| args.arrays || !column.array);
        let table = Table::new(page.columns).map_err(CliError::internal)?;

        if output.json {
            print_json(output, &table, request.first_row)?;
        } else {
            let header = csv::header(&table, &[]);
            let lines = [
                if header == printed_header {
                    vec![]
                } else {
                    header.clone()
                },
                csv::rows(&table, &[]),
            ]
            .concat();
            output.text(&String::from_utf8_lossy(&lines))?;
            printed_header = header;
        }

        request.first_row += u64::from(page.page_rows);
        if request.first_row >= page.row_count {
            if page.ended {
                return Ok(());
            }
            tokio::time::sleep(FOLLOW_INTERVAL).await;
        }
    }
}

fn print_json(output: Output, table: &Table, first_row: u64) -> Result<(), CliError> {
    let mut columns: Vec<_> = table
        .columns()
        .iter()
        .map(|column| (column, cells(column)))
        .collect();

    for row in (first_row..).take(table.rows()) {
        let values = columns.iter_mut().filter_map(|(column, cells)| {
            Some((column.name.clone(), to_json(column, cells.next()??)))
        });
        output.json(
            &json!({ "row": row, "values": values.collect::<Map<String, Value>>() }),
            JsonLayout::Line,
        )?;
    }
    Ok(())
}

/// A time is a string. So is a value with NaN or an infinity, which JSON lacks.
fn to_json(column: &Column, cell: &[u8]) -> Value {
    if column.element == "text" {
        return String::from_utf8_lossy(cell).into();
    }
    let text = csv::format_cell(column, cell);
    serde_json::from_str(&text).unwrap_or(Value::String(text))
}

/// Saves the rows. The file gets its name only when it is complete.
pub(super) async fn download(args: DownloadArgs) -> Result<(), CliError> {
    let path = match args.out {
        None => file_name(args.id, "").into(),
        Some(folder) if folder.is_dir() => {
            let run = super::fetch(&Client::new(&args.client)?, args.id).await?;
            folder.join(file_name(run.id, &run.label))
        }
        Some(file) => file,
    };

    let format = path
        .extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    if !["parquet", "csv"].contains(&format.as_str()) {
        return Err(file_error(&path, &"the name must end in .parquet or .csv"));
    }
    if path.exists() {
        return Err(file_error(&path, &"the file already exists"));
    }

    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let partial = path.with_extension(format!("{format}.part"));
    let request = v1::DownloadRunRequest {
        run: args.id,
        format,
        with_parameters: args.parameters,
    };
    let call = async |channel, _| {
        service(channel)
            .download_run(request.clone())
            .await
            .map(Response::into_inner)
    };
    let chunks = client.call(Retry::Idempotent, call).await?;

    let rows = save(chunks, &partial)
        .await
        .inspect_err(|_| drop(fs::remove_file(&partial)))?;
    fs::rename(&partial, &path).map_err(|error| file_error(&path, &error))?;

    let file = path.display().to_string();
    if output.json {
        output.json(&json!({ "file": file, "rows": rows }), JsonLayout::Document)
    } else {
        output.line(format!("{file}: {rows} rows"))
    }
}

/// Returns a name such as `run-12-wafer-A7.parquet`, as the web UI does.
fn file_name(id: u64, label: &str) -> String {
    /// At four bytes each, these characters stay within the 255 bytes of a file's name.
    const LABEL_CHARS_MAX: usize = 50;

    let start: String = label.chars().take(LABEL_CHARS_MAX).collect();
    let words = start
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty());
    let suffix: String = words.flat_map(|word| ["-", word]).collect();
    format!("run-{id}{suffix}.parquet")
}

/// Returns the number of rows.
async fn save(
    mut chunks: Streaming<v1::DownloadRunResponse>,
    path: &Path,
) -> Result<u64, CliError> {
    let mut file = File::create(path).map_err(|error| file_error(path, &error))?;
    let mut rows = 0;
    let mut noted_at = Instant::now();

    while let Some(chunk) = chunks.message().await.map_err(stream_error)? {
        file.write_all(&chunk.data)
            .map_err(|error| file_error(path, &error))?;
        rows = chunk.row_count;
        if noted_at.elapsed() >= PROGRESS_INTERVAL {
            note(format!("{} of {rows} rows", chunk.rows_done));
            noted_at = Instant::now();
        }
    }

    Ok(rows)
}

fn file_error(path: &Path, problem: &dyn std::fmt::Display) -> CliError {
    CliError::usage(
        ErrorCode::BadRequest,
        format!("{}: {problem}", path.display()),
        "name a new .parquet or .csv file with --out",
    )
}
