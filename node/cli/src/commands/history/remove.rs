//! `labkeeper history remove`: takes back imported samples.

use super::time_arg::TimeArg;
use super::zone::ZoneArgs;
use super::{TimeRange, check_all_matched, check_names, query, time};
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, note, row};
use labkeeper_history::wire;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The node reads all rows that it removes. This allows for years of hundreds of tags.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The periods of one request. With long names, they take 2 MB.
const PERIODS_PER_REQUEST: usize = 10_000;

/// Take back imported samples
///
/// Recorded samples are never removed, and those that an import has replaced count again. History
/// that was restored with `history import` counts as imported. A removal cannot be undone, so try
/// --dry-run first.
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArgs {
    /// Tags as segment/device/tag, or globs; append @setpoint for the commanded values
    #[arg(required = true)]
    tags: Vec<String>,
    /// Start of the time range: -7d, 2026-12-01 or 2026-12-01T08:00
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: TimeArg,
    /// End of the time range, in the same formats or "now"; a sample at this time stays
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to: TimeArg,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Only show what would be removed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The result of a removal as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct RemovalJson<'a> {
    /// False after a dry run.
    removed: bool,
    tags: Vec<TagJson<'a>>,
    sinks: &'a [String],
}

#[derive(Debug, Serialize)]
struct TagJson<'a> {
    tag: &'a str,
    samples: u64,
    rollups: u64,
    from: Option<String>,
    to: Option<String>,
    hours_kept: u64,
}

/// Runs the command.
///
/// # Errors
/// Fails if the node refuses the removal, or if some imported values cannot be taken back.
pub(crate) async fn run(args: RemoveArgs) -> Result<(), CliError> {
    check_names(&args.tags)?;
    let times = [Some(args.from), Some(args.to)];
    let range = TimeRange::new(args.zone.unix_ms(&args.client, times).await?)?;

    let at_end = check_tags(&args, range).await?;

    let period = |tag: &String| v1::HistoryPeriod {
        tag: tag.clone(),
        from_unix_ms: range.from_ms,
        to_unix_ms: range.to_ms,
    };
    let periods: Vec<_> = args.tags.iter().map(period).collect();
    let response = send(&args.client, &periods, args.dry_run).await?;

    show(&response, &args)?;
    warn_of_sinks(&response);
    // An import prints the time of its last sample, which is easily taken for the end.
    if response
        .tags
        .iter()
        .any(|removed| at_end.contains(&removed.tag))
    {
        let end = time(range.to_ms);
        note(format!(
            "warning: the samples at exactly {end} stay; give a later --to to remove them too"
        ));
    }

    if let Some(problem) = describe_hours_kept(&response) {
        return Err(CliError::failed_with(
            ErrorCode::BadRequest,
            problem,
            "import the right values, or a backup of those days, with `history import --replace`",
        ));
    }
    Ok(())
}

/// Returns a message if some imported values cannot be taken back.
pub(super) fn describe_hours_kept(response: &v1::RemoveImportedHistoryResponse) -> Option<String> {
    let hours: u64 = response.tags.iter().map(|tag| tag.hours_kept).sum();
    let cause = "the recorded samples under them have expired";
    (hours > 0).then(|| format!("{hours} hourly rollups keep imported values, because {cause}"))
}

/// Fails if a name or a glob matches no tag. Returns the tags that have a sample at the end of the
/// range.
async fn check_tags(args: &RemoveArgs, range: TimeRange) -> Result<BTreeSet<String>, CliError> {
    let client = Client::new(&args.client)?;
    let mut tags = BTreeSet::new();
    let mut at_end = BTreeSet::new();

    // Globs match unconfigured tags only if those have history since the start.
    for (from_ms, to_ms) in [
        (range.from_ms, range.from_ms + 1),
        (range.to_ms, range.to_ms + 1),
    ] {
        let request = v1::QueryHistoryRequest {
            selectors: args.tags.clone(),
            from_unix_ms: from_ms,
            to_unix_ms: to_ms,
            ..Default::default()
        };
        query(&client, &request, |response| {
            for message in response.tags {
                let rows = wire::rows(&message).unwrap_or_default();
                if message.interval_ms == 0 && rows.iter().any(|row| row.time_ms == range.to_ms) {
                    at_end.insert(message.tag.clone());
                }
                tags.insert(message.tag);
            }
            Ok(())
        })
        .await?;
    }

    let tags: Vec<&str> = tags.iter().map(String::as_str).collect();
    check_all_matched(&args.tags, &tags)?;
    Ok(at_end)
}

/// Asks a node to remove the imported samples of these periods, unless it refuses any of them.
pub(super) async fn send(
    args: &ClientArgs,
    periods: &[v1::HistoryPeriod],
    dry_run: bool,
) -> Result<v1::RemoveImportedHistoryResponse, CliError> {
    // A node checks all periods of one request before it removes any.
    if !dry_run && periods.len() > PERIODS_PER_REQUEST {
        send_requests(args, periods, true).await?;
    }
    send_requests(args, periods, dry_run).await
}

async fn send_requests(
    args: &ClientArgs,
    periods: &[v1::HistoryPeriod],
    dry_run: bool,
) -> Result<v1::RemoveImportedHistoryResponse, CliError> {
    let timeout = args.timeout.max(TIMEOUT);
    let mut client = Client::with_endpoints(args.endpoint.clone(), timeout)?;
    // A second node would report that nothing was left to remove.
    client.hedge_delay = timeout;

    let mut tags = vec![];
    let mut sinks = BTreeSet::new();
    for periods in periods.chunks(PERIODS_PER_REQUEST) {
        let request = v1::RemoveImportedHistoryRequest {
            periods: periods.to_vec(),
            dry_run,
            actor: args.actor(),
        };
        let response = client
            .call(Retry::Idempotent, async |channel, _| {
                let mut service = HistoryServiceClient::new(channel);
                let response = service.remove_imported_history(request.clone()).await;
                response.map(tonic::Response::into_inner)
            })
            .await?;

        tags.extend(response.tags);
        sinks.extend(response.sinks);
    }

    Ok(v1::RemoveImportedHistoryResponse {
        tags,
        sinks: sinks.into_iter().collect(),
    })
}

pub(super) fn warn_of_sinks(response: &v1::RemoveImportedHistoryResponse) {
    if !response.sinks.is_empty() {
        let names = response.sinks.join(", ");
        note(format!(
            "warning: these sinks keep the rows that they have received, so delete them there too: {names}"
        ));
    }
}

fn show(response: &v1::RemoveImportedHistoryResponse, args: &RemoveArgs) -> Result<(), CliError> {
    let output = args.client.output();
    let tags = response.tags.iter().map(|tag| TagJson {
        tag: &tag.tag,
        samples: tag.samples,
        rollups: tag.rollups,
        from: tag.first_unix_ms.map(time),
        to: tag.last_unix_ms.map(time),
        hours_kept: tag.hours_kept,
    });

    if output.json {
        let removal = RemovalJson {
            removed: !args.dry_run,
            tags: tags.collect(),
            sinks: &response.sinks,
        };
        return output.json(&removal, JsonLayout::Document);
    }
    if response.tags.is_empty() {
        return output
            .line("nothing to remove: no tag of these names has imported samples in this period");
    }

    let mut rows = vec![row(["TAG", "SAMPLES", "ROLLUPS", "FROM", "TO"])];
    for tag in tags {
        rows.push(row([
            tag.tag,
            &tag.samples.to_string(),
            &tag.rollups.to_string(),
            &tag.from.unwrap_or_default(),
            &tag.to.unwrap_or_default(),
        ]));
    }
    output.table(&rows)?;

    if args.dry_run {
        output.line("dry run: nothing was removed")?;
    }
    Ok(())
}
