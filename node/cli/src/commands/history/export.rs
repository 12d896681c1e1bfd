//! `labkeeper export`: exports the recorded history as Parquet files.

use super::time_arg::TimeArg;
use super::zone::ZoneArgs;
use super::{TimeRange, check_names, stream_error};
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use serde::Serialize;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// Export the recorded history of tags as Parquet files
///
/// Writes one file per segment and day, or several if there is a lot of data. Pandas, Polars and
/// DuckDB can read them.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Tags as segment/device/tag, or globs; append @setpoint for the commanded values
    #[arg(required = true)]
    tags: Vec<String>,
    /// Start of the time range: -1h, -7d, 2026-12-01 or 2026-12-01T08:00
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: TimeArg,
    /// End of the time range, in the same formats or "now"
    #[arg(
        long,
        value_name = "TIME",
        default_value = "now",
        allow_hyphen_values = true
    )]
    to: TimeArg,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Output directory; it is created if necessary
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct ExportJson {
    files: Vec<FileJson>,
}

#[derive(Debug, Serialize)]
struct FileJson {
    file: String,
    bytes: u64,
}

/// Runs the command.
///
/// # Errors
/// Fails if a glob is invalid, a file already exists or cannot be written, or no node responds. An
/// interrupted export leaves only complete files.
pub(crate) async fn run(args: ExportArgs) -> Result<(), CliError> {
    check_names(&args.tags)?;
    let times = [Some(args.from), Some(args.to)];
    let range = TimeRange::new(args.zone.unix_ms(&args.client, times).await?)?;
    let request = v1::ExportHistoryRequest {
        selectors: args.tags.clone(),
        from_unix_ms: range.from_ms,
        to_unix_ms: range.to_ms,
        ..Default::default()
    };

    let client = Client::new(&args.client)?;
    fs::create_dir_all(&args.out).map_err(|error| file_error(&args.out, &error))?;
    let mut chunks = client
        .call(Retry::Idempotent, async |channel, _| {
            HistoryServiceClient::new(channel)
                .export_history(request.clone())
                .await
                .map(tonic::Response::into_inner)
        })
        .await?;

    let output = args.client.output();
    let mut files = vec![];
    let mut current_file = None::<PartialFile>;
    loop {
        let chunk = chunks.message().await.map_err(stream_error)?;
        if let Some(complete) = current_file.take_if(|current_file| {
            chunk
                .as_ref()
                .is_none_or(|chunk| chunk.file != current_file.name)
        }) {
            files.push(complete.finish(&args.out, output)?);
        }

        let Some(chunk) = chunk else { break };
        if !chunk.warning.is_empty() {
            note(format!("warning: {}", chunk.warning));
        }
        let file = match &mut current_file {
            Some(file) => file,
            None => current_file.insert(PartialFile::begin(&args.out, &chunk.file)?),
        };
        file.add(&chunk.data)?;
    }

    if output.json {
        return output.json(&ExportJson { files }, JsonLayout::Document);
    }
    if files.is_empty() {
        note("nothing was recorded in that time range");
    }
    Ok(())
}

/// A file that is being downloaded. It is deleted if it is dropped before it is complete.
struct PartialFile {
    name: String,
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl PartialFile {
    fn begin(dir: &Path, name: &str) -> Result<Self, CliError> {
        // The name comes from the node. Use only its last component, so that it cannot escape
        // `dir`.
        let name = Path::new(name)
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or("export.parquet")
            .to_owned();
        let target = dir.join(&name);
        let path = dir.join(format!("{name}.part"));

        if target.exists() {
            let message = format!("{} already exists", target.display());
            return Err(CliError::usage(
                ErrorCode::BadRequest,
                message,
                "remove it, or choose another directory",
            ));
        }

        let file = File::create(&path).map_err(|error| file_error(&path, &error))?;
        Ok(Self {
            name,
            path,
            file,
            bytes: 0,
        })
    }

    fn add(&mut self, data: &[u8]) -> Result<(), CliError> {
        self.bytes += data.len() as u64;
        self.file
            .write_all(data)
            .map_err(|error| file_error(&self.path, &error))
    }

    fn finish(self, dir: &Path, output: Output) -> Result<FileJson, CliError> {
        let target = dir.join(&self.name);
        fs::rename(&self.path, &target).map_err(|error| file_error(&target, &error))?;
        let file = target.display().to_string();
        if !output.json {
            output.line(format!("{file}: {} kB", self.bytes.div_ceil(1_000)))?;
        }
        Ok(FileJson {
            file,
            bytes: self.bytes,
        })
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After `finish`, the file has been renamed and there is nothing to delete.
        let _ = fs::remove_file(&self.path);
    }
}

fn file_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::usage(
        ErrorCode::BadRequest,
        format!("{}: {error}", path.display()),
        "specify a writable directory",
    )
}
