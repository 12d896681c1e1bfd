//! `labkeeper history`: shows the recorded samples of tags, and the reasons for gaps.

mod check;
pub(crate) mod export;
mod follow;
mod import;
mod import_parquet;
mod json;
mod last;
mod remove;
mod show;
mod sparkline;
pub(crate) mod time_arg;
mod time_of_day;
mod wide;
pub(crate) mod zone;

use super::tags::get::{check_selectors, complete_names};
use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::commands::tags::formats::TagFormats;
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::{JsonLayout, Output, note};
use labkeeper_history::csv;
use labkeeper_history::series::{Series, split_setpoint_suffix};
use labkeeper_model::{ErrorCode, Selector, TagPath, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use std::collections::BTreeSet;
use time_arg::TimeArg;
use zone::ZoneArgs;

/// The default number of rows in text output: about one screen.
const POINTS_DEFAULT: u32 = 30;

/// Show the recorded history of tags, with the reasons for gaps
///
/// One tag is shown as a sparkline, a table and a list of gaps. Several tags are shown with one
/// line each. With --json or --csv, every sample is printed unless --points is given.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct HistoryArgs {
    #[command(subcommand)]
    command: Option<HistoryCommand>,
    /// Tags as segment/device/tag, or globs; append @setpoint for the commanded values
    #[arg(required = true)]
    tags: Vec<String>,
    /// Start of the time range: -1h, -7d, 18:00, yesterday 18:00, 2026-12-01 or 2026-12-01T08:00
    #[arg(
        long,
        value_name = "TIME",
        default_value = "-1h",
        allow_hyphen_values = true
    )]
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
    /// Maximum number of rows per tag; longer series are aggregated
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    points: Option<u32>,
    /// Keep printing new samples until interrupted, as CSV or, with --json, as JSON lines
    #[arg(long, conflicts_with_all = ["to", "points"])]
    follow: bool,
    /// Print CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Print CSV with one column per tag and one row per interval; with --json, one line of JSON
    /// per row
    #[arg(long, requires = "every", conflicts_with_all = ["follow", "points"])]
    wide: bool,
    /// The interval between the rows of --wide, such as 10s. Each cell has the tag's latest value
    /// at that time
    #[arg(long, value_name = "DURATION", requires = "wide", value_parser = wide::parse_interval)]
    every: Option<i64>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum HistoryCommand {
    Import(import::ImportArgs),
    Remove(remove::RemoveArgs),
    /// Show how much history each node stores, and how long its space will last
    Status(ClientArgs),
    /// Make every node check all of its history files; damaged ones are fetched again from other
    /// nodes
    Verify(ClientArgs),
}

/// The query result for one tag.
struct TagResult {
    tag: String,
    /// The runs of samples, in time order. Their units may differ.
    runs: Vec<v1::TagHistory>,
    gaps: Vec<v1::HistoryGap>,
}

/// A time range in Unix milliseconds.
#[derive(Clone, Copy)]
struct TimeRange {
    from_ms: i64,
    to_ms: i64,
}

impl TimeRange {
    /// Creates the range from the converted `--from` and `--to`.
    fn new([from_ms, to_ms]: [Option<i64>; 2]) -> Result<Self, CliError> {
        let range = Self {
            from_ms: from_ms.unwrap_or_default(),
            to_ms: to_ms.unwrap_or_default(),
        };
        if range.from_ms >= range.to_ms {
            return Err(CliError::usage(
                ErrorCode::BadRequest,
                "--from must be before --to",
                "use an earlier time, such as --from -1d",
            ));
        }
        Ok(range)
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if a glob is invalid, a tag never existed, the time range is empty, or no node responds.
pub(crate) async fn run(mut args: HistoryArgs) -> Result<(), CliError> {
    match args.command {
        Some(HistoryCommand::Import(args)) => return import::run(args).await,
        Some(HistoryCommand::Remove(args)) => return remove::run(args).await,
        Some(HistoryCommand::Status(args)) => return check::run(&args, false).await,
        Some(HistoryCommand::Verify(args)) => return check::run(&args, true).await,
        None => {}
    }

    check_names(&args.tags)?;
    let needs_zone =
        args.from.is_local() || args.to.is_local() || args.every.is_some_and(wide::is_whole_days);
    let zone = args.zone.select(&args.client, needs_zone).await?;
    let times = [Some(args.from), Some(args.to)];
    let range = TimeRange::new(args.zone.unix_ms_with(&args.client, times, &zone).await?)?;

    let client = Client::new(&args.client)?;
    args.tags = complete_names(&client, &args.tags).await?;

    let is_text = !args.csv && !args.client.json;
    let points_max = args
        .points
        .unwrap_or(if is_text { POINTS_DEFAULT } else { 0 });
    let request = v1::QueryHistoryRequest {
        selectors: args.tags.clone(),
        from_unix_ms: range.from_ms,
        to_unix_ms: range.to_ms,
        points_max,
        ..Default::default()
    };
    let output = args.client.output();

    if args.follow {
        let endless = v1::QueryHistoryRequest {
            to_unix_ms: 0,
            points_max: 0,
            ..request
        };
        return follow::run(&client, endless, output).await;
    }
    if let (true, Some(every_ms)) = (args.wide, args.every) {
        return wide::run(&client, &request, every_ms, &zone, output).await;
    }
    if args.csv {
        return print_csv(&client, &request, output).await;
    }

    let results = gather(&client, &request).await?;
    if output.json {
        return print_json(&results, &request, output);
    }
    print_text(&client, &request, &results, range, output).await
}

/// Prints the rows as they arrive, so that a long history is never held in memory.
async fn print_csv(
    client: &Client,
    request: &v1::QueryHistoryRequest,
    output: Output,
) -> Result<(), CliError> {
    let mut tags = BTreeSet::new();
    let mut formatter = csv::Formatter::new(request.points_max > 0);
    let mut print = |message: v1::TagHistory| {
        // Print the header only with the first result, so that a rejected request prints no
        // CSV.
        if tags.is_empty() {
            output.text(csv::HEADER)?;
        }
        output.text(
            &formatter
                .lines(&message)
                .ok_or_else(|| bad_response(&"inconsistent column lengths"))?,
        )?;
        tags.insert(message.tag);
        Ok(())
    };

    query(client, request, |response| {
        response.tags.into_iter().try_for_each(&mut print)
    })
    .await?;

    let tags: Vec<&str> = tags.iter().map(String::as_str).collect();
    check_all_matched(&request.selectors, &tags)
}

/// Returns the whole result of a query, with one entry for each tag.
async fn gather(
    client: &Client,
    request: &v1::QueryHistoryRequest,
) -> Result<Vec<TagResult>, CliError> {
    let mut results: Vec<TagResult> = vec![];
    let mut add = |message: v1::TagHistory| {
        if results.last().is_none_or(|last| last.tag != message.tag) {
            results.push(TagResult {
                tag: message.tag.clone(),
                runs: vec![],
                gaps: message.gaps.clone(),
            });
        }
        if let (Some(last), false) = (results.last_mut(), message.quality.is_empty()) {
            last.runs.push(message);
        }
        Ok(())
    };

    query(client, request, |response| {
        response.tags.into_iter().try_for_each(&mut add)
    })
    .await?;

    let tags: Vec<&str> = results.iter().map(|result| result.tag.as_str()).collect();
    check_all_matched(&request.selectors, &tags)?;
    Ok(results)
}

/// Prints one object for a tag that was named in full. A glob always gives a list, so that the form
/// does not depend on the number of its matches.
fn print_json(
    results: &[TagResult],
    request: &v1::QueryHistoryRequest,
    output: Output,
) -> Result<(), CliError> {
    if let [one] = results
        && Series::parse(&request.selectors[0]).is_ok()
    {
        return output.json(&json::tag(one)?, JsonLayout::Document);
    }

    let tags = results
        .iter()
        .map(json::tag)
        .collect::<Result<Vec<_>, _>>()?;
    output.json(&tags, JsonLayout::Document)
}

async fn print_text(
    client: &Client,
    request: &v1::QueryHistoryRequest,
    results: &[TagResult],
    range: TimeRange,
    output: Output,
) -> Result<(), CliError> {
    let tags = results.iter().map(|result| result.tag.as_str());
    let formats = TagFormats::fetch(client, tags.collect()).await;
    if let [one] = results {
        return show::one(one, &formats, range, output);
    }

    let last_values = last::values(client, request, results).await?;
    show::several(results, &last_values, &formats, range, output)
}

/// Fails if a selector matches none of the returned tags, which usually means a typo.
fn check_all_matched(texts: &[String], tags: &[&str]) -> Result<(), CliError> {
    let tags: Vec<TagPath> = tags
        .iter()
        .filter_map(|tag| TagPath::parse(split_setpoint_suffix(tag).0).ok())
        .collect();
    let matches_nothing = |text: &&String| {
        Selector::parse(split_setpoint_suffix(text).0)
            .is_ok_and(|glob| !tags.iter().any(|tag| glob.matches(tag)))
    };

    let Some(text) = texts.iter().find(matches_nothing) else {
        return Ok(());
    };
    let remedy = "list the tags with `labkeeper get '**'`; for a tag that is not configured, use its full name or an earlier --from";
    Err(CliError::failed_with(
        ErrorCode::UnknownTag,
        format!("no tag matches {text}"),
        remedy,
    ))
}

/// Validates the globs, with or without `@setpoint`, before any request is sent.
fn check_names(texts: &[String]) -> Result<(), CliError> {
    check_selectors(
        &texts
            .iter()
            .map(|text| split_setpoint_suffix(text).0.to_owned())
            .collect::<Vec<_>>(),
    )
}

/// Queries any node and passes each message to `on_message` as it arrives. An interrupted response
/// is not retried, because a part of it has already been passed on.
async fn query(
    client: &Client,
    request: &v1::QueryHistoryRequest,
    mut on_message: impl FnMut(v1::QueryHistoryResponse) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut messages = client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                HistoryServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .query_history(request.clone())
                .await
                .map(tonic::Response::into_inner)
        })
        .await?;

    let mut incomplete = BTreeSet::new();
    while let Some(message) = messages.message().await.map_err(stream_error)? {
        // CSV has no place for the reason of a gap.
        for tag in message.tags.iter().filter(|tag| {
            tag.gaps
                .iter()
                .any(|gap| gap.reason() == v1::HistoryGapReason::NotHere)
        }) {
            let segment = tag.tag.split('/').next().unwrap_or_default();
            if incomplete.insert(segment.to_owned()) {
                note(format!(
                    "warning: samples of {segment} may be missing; query again when all nodes have caught up"
                ));
            }
        }

        on_message(message)?;
    }
    Ok(())
}

/// Converts an error in the middle of a response stream, keeping the node's own error if it sent
/// one. The request is not retried.
pub(super) fn stream_error(status: tonic::Status) -> CliError {
    let interrupted = || {
        CliError::failed(
            ErrorCode::NodeUnreachable,
            format!("the response was interrupted: {}", status.message()),
        )
    };
    Failure::node_error(&status).map_or_else(interrupted, |error| CliError::from_wire(&error))
}

/// Formats a timestamp to the second.
fn time(unix_ms: i64) -> String {
    crate::output::value::time(Timestamp::from_millis(unix_ms.div_euclid(1_000) * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_api::error::ApiError;

    #[test]
    fn node_error_in_a_stream_is_not_reported_as_unreachable() {
        let rejected = stream_error(
            ApiError::new(ErrorCode::TooLarge, "these are more than 10 samples").into(),
        )
        .to_string();
        assert!(
            rejected.starts_with("LAB5005 too_large: these are more than 10 samples; "),
            "{rejected}"
        );
        let interrupted = stream_error(tonic::Status::unavailable("broken pipe")).to_string();
        assert!(
            interrupted
                .starts_with("LAB4009 node_unreachable: the response was interrupted: broken pipe"),
            "{interrupted}"
        );
    }

    #[test]
    fn each_glob_must_match_a_tag() {
        let found = |texts: &[&str]| {
            let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
            check_all_matched(&texts, &["cryo/a/t", "cryo/a/s@setpoint"])
                .map_err(|error| error.to_string())
        };
        assert_eq!(found(&["cryo/**", "cryo/a/t", "cryo/*/t@setpoint"]), Ok(()));
        assert!(
            found(&["cryo/**", "crio/**"])
                .expect_err("a typo")
                .starts_with("LAB3001 unknown_tag: no tag matches crio/**; ")
        );
    }
}
