//! `labkeeper backup`: downloads a backup from any node, verifies a backup file, or shows its
//! contents.

use super::audit::archive;
use super::recovery::keys;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::host::node::{Backup, LocalNodeArgs, NodeProgram};
use crate::error::CliError;
use crate::output::loss::LossArgs;
use crate::output::value;
use crate::output::{JsonLayout, Output, note, row};
use labkeeper_config::to_toml;
use labkeeper_host::clock;
use labkeeper_model::loss::Loss;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_proto::v1::recovery_service_client::RecoveryServiceClient;
use serde_json::json;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum bytes read from a file, which is thirty times the largest backup. The limit keeps a disk
/// image that is given by mistake from filling the memory.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long to wait for a node before also trying the next one. The delay is long because every
/// node that gets the request builds a full backup. It stays below the 5 s that a node without a
/// quorum waits.
const HEDGE_DELAY: Duration = Duration::from_secs(3);

/// Back up the site's state to a file, or verify or show a backup
#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true, mut_arg("timeout", |timeout| timeout.default_value("30s")))]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Output file; an existing file is replaced only after the new backup is verified
    #[arg(required = true)]
    file: Option<PathBuf>,
    /// Include the site's keys from the local node; prompts for a passphrase to encrypt them
    #[arg(long)]
    keys: bool,
    #[command(flatten)]
    loss: LossArgs,
    #[command(flatten)]
    node: LocalNodeArgs,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    /// Verify a backup: restore it in memory and check its SHA-256, its state and its audit log
    Verify(FileArgs),
    /// Print the site configuration, setpoints and alarms in a backup
    Show(FileArgs),
}

#[derive(Debug, clap::Args)]
struct FileArgs {
    /// Backup file
    file: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command.
///
/// # Errors
/// Fails if no node responds, the file cannot be written or read, or the backup is invalid.
pub(crate) async fn run(args: BackupArgs, program: NodeProgram) -> Result<(), CliError> {
    match args.command {
        Some(BackupCommand::Verify(FileArgs { file, json })) => {
            let backup = read(&file, program)?;
            archive::verify(&file, &backup.1)?;
            print_summary(Output { json }, &file, &backup)
        }
        Some(BackupCommand::Show(FileArgs { file, json })) => {
            show(Output { json }, &file, &read(&file, program)?)
        }
        None => {
            let file = args.file.unwrap_or_default();
            if matches!(file.to_str(), Some("ls" | "list")) {
                return Err(CliError::usage(
                    ErrorCode::BadRequest,
                    format!(
                        "`labkeeper backup` writes a file, and none named {} was written",
                        file.display()
                    ),
                    "a node keeps its automatic backups in DATA/backup; for a file of this name, put ./ before it",
                ));
            }
            if !args.keys && has_keys(&file, program) {
                let what = format!("the keys in {}", file.display());
                args.loss
                    .check(&[Loss::new(&what, "add --keys, or choose another file")])?;
            }

            let backup = (program.verify_backup)(&fetch(&args.client).await?);
            let mut backup = backup.map_err(|problem| {
                CliError::failed(
                    ErrorCode::BackupInvalid,
                    format!("the node sent an invalid backup: {problem}"),
                )
            })?;

            if args.keys {
                backup.0.sealed_keys = keys::encrypt_for_backup(&args.node.load()?, &backup.1)?;
            }
            (program.save_backup)(&file, &backup.0).map_err(|error| file_error(&file, &error))?;

            let downloaded = archive::download(&Client::new(&args.client)?, &file, &backup.1).await;
            downloaded.inspect_err(|_| {
                note(format!(
                    "{} was saved, but its audit archive is incomplete",
                    file.display()
                ))
            })?;

            print_summary(args.client.output(), &file, &backup)
        }
    }
}

fn has_keys(file: &Path, program: NodeProgram) -> bool {
    file.is_file() && read(file, program).is_ok_and(|(record, _)| !record.sealed_keys.is_empty())
}

/// Reads and verifies a backup.
pub(crate) fn read(file: &Path, program: NodeProgram) -> Result<Backup, CliError> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)
        .and_then(|open| open.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| file_error(file, &error))?;

    let code = ErrorCode::BackupInvalid;
    (program.verify_backup)(&bytes).map_err(|problem| {
        CliError::usage(
            code,
            format!("{}: {problem}", file.display()),
            code.remedy(),
        )
    })
}

fn file_error(file: &Path, error: &std::io::Error) -> CliError {
    CliError::failed(
        ErrorCode::BackupFailed,
        format!("{}: {error}", file.display()),
    )
}

/// Downloads a backup. The timeout applies to each chunk, because the whole download takes minutes
/// over a slow link.
async fn fetch(args: &ClientArgs) -> Result<Vec<u8>, CliError> {
    let mut client = Client::new(args)?;
    client.hedge_delay = HEDGE_DELAY;
    let call = client.call(Retry::Idempotent, async |channel, _| {
        RecoveryServiceClient::new(channel)
            .get_backup(v1::GetBackupRequest {})
            .await
    });
    let mut chunks = call.await?.into_inner();

    let interrupted = |reason: &str| {
        CliError::failed(
            ErrorCode::NodeUnreachable,
            format!("the download was interrupted and no file was written: {reason}"),
        )
    };

    let mut bytes = Vec::new();
    let mut reported_at = Instant::now();
    loop {
        let chunk = timeout(args.timeout, chunks.message())
            .await
            .map_err(|_| interrupted("the node stopped responding"))?;
        let Some(chunk) = chunk.map_err(|status| interrupted(status.message()))? else {
            return Ok(bytes);
        };
        bytes.extend(chunk.data);

        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            note(format!(
                "{} of {} kB",
                bytes.len() / 1_000,
                chunk.total_bytes / 1_000
            ));
            reported_at = Instant::now();
        }
    }
}

/// Describes a backup in one line.
pub(crate) fn describe((record, state): &Backup) -> String {
    let time = value::time(state.time());
    let age = value::span(clock::now().saturating_since(state.time()));
    let site = &state.site().name;
    let entry = state.applied();
    let level = state.feature_level();
    format!(
        "site {site:?} at entry {entry}, {time} ({age} old), feature level {level}, created by {} with version {}",
        record.node, record.version
    )
}

fn summary_json(file: &Path, (record, state): &Backup) -> serde_json::Value {
    json!({
        "file": file.display().to_string(),
        "site": state.site().name,
        "site_id": state.site_id().map(uuid_text),
        "site_version": state.site_version(),
        "log_index": state.applied(),
        "time": value::time(state.time()),
        "level": state.feature_level().number(),
        "made": value::time(Timestamp(record.made_unix_ns)),
        "node": record.node,
        "version": record.version,
        "confirmed": record.confirmed,
        "keys": !record.sealed_keys.is_empty(),
    })
}

fn print_summary(output: Output, file: &Path, backup: &Backup) -> Result<(), CliError> {
    let (record, state) = backup;
    if !record.confirmed {
        let age = value::span(Timestamp(record.made_unix_ns).saturating_since(state.time()));
        note(format!(
            "warning: {} had no quorum: its state was {age} old at backup time, and other nodes may have a newer one",
            record.node
        ));
    }

    if output.json {
        return output.json(&summary_json(file, backup), JsonLayout::Document);
    }
    output.line(format!(
        "{}: verified; {}",
        file.display(),
        describe(backup)
    ))
}

fn show(output: Output, file: &Path, backup: &Backup) -> Result<(), CliError> {
    let state = &backup.1;
    let alarms = state.alarm_records().filter(|(_, alarm)| !alarm.is_idle());

    if output.json {
        let mut all = summary_json(file, backup);
        all["declaration"] = to_toml(state.site()).into();
        let setpoints = state.setpoints().map(|(tag, set)| {
            let value = value::to_json(Some(&set.value));
            json!({ "tag": tag.as_str(), "value": value, "revision": set.revision.0, "state": set.state.as_str(), "by": set.actor })
        });
        all["setpoints"] = setpoints.collect();
        all["alarms"] = alarms
            .map(|(id, alarm)| json!({ "alarm": id.as_str(), "occurrence": alarm.occurrence, "state": alarm.state().to_string() }))
            .collect();
        return output.json(&all, JsonLayout::Document);
    }

    // Everything except the site configuration is a TOML comment, so the output is a valid site
    // file.
    let mut rows = vec![row(["#"]), row(["# SETPOINT", "VALUE", "STATE", "BY"])];
    rows.extend(state.setpoints().map(|(tag, set)| {
        row([
            &format!("# {tag}"),
            &value::to_json(Some(&set.value)).to_string(),
            set.state.as_str(),
            &set.actor,
        ])
    }));
    rows.extend([row(["#"]), row(["# ALARM", "OCCURRENCE", "STATE"])]);
    rows.extend(alarms.map(|(id, alarm)| {
        row([
            &format!("# {id}"),
            &alarm.occurrence.to_string(),
            &alarm.state().to_string(),
        ])
    }));

    output.line(format!("# {}", describe(backup)))?;
    output.table(&rows)?;
    output.text(&format!("\n{}", to_toml(state.site())))
}
