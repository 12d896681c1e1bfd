//! `labkeeper history import`: samples that were measured elsewhere or before, out of a CSV file.

use super::time;
use crate::client::{Client, ClientArgs, Repeat};
use crate::error::CliError;
use crate::output::{Form, Output, note, row};
use crate::site::in_force;
use futures::stream;
use labkeeper_config::{Dates, Options, SamplesFormat, Zone, declared_in, samples};
use labkeeper_history::answer::Stretch;
use labkeeper_history::wire::batches;
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use serde::Serialize;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tonic::Status;

/// How long a node may take for one part: it waits for its disk if much is brought in.
const PART_MAX: Duration = Duration::from_secs(60);
/// How far ahead the clock of whoever measured may be, as nodes have it.
const AHEAD_MS_MAX: i64 = 10_000;
/// How often somebody who waits is told how far it is.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// Bring in samples that were measured elsewhere or before
///
/// The file has a column for each quantity, or a row for each value as `history --csv` prints them. A tag has one sample at a time, and what is brought
/// in last counts: importing again corrects.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// The CSV file
    file: PathBuf,
    /// Which tag a column is: 'Temp 1=cryo/chiller-1/outlet_temperature'
    #[arg(long = "tag", value_name = "HEAD=TAG", value_parser = column)]
    columns: Vec<(String, TagPath)>,
    /// Which column has the time; twice if the day and the time of day have one each
    #[arg(long, value_name = "HEAD")]
    time: Vec<String>,
    /// Where its clock stood, if its times do not say so: Europe/Berlin, +01:00, UTC
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<Zone>,
    /// What stands first in dates like 01/02/2025
    #[arg(long, value_enum, value_name = "WHICH")]
    dates: Option<First>,
    /// Leave out rows that cannot be read, instead of refusing the file
    #[arg(long)]
    skip: bool,
    /// Bring in tags, too, that the site does not declare
    #[arg(long)]
    undeclared: bool,
    /// Only show what would be brought in
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum First {
    Day,
    Month,
}

fn column(text: &str) -> Result<(String, TagPath), String> {
    let (head, tag) = text.rsplit_once('=').ok_or("write it like 'Temp 1=cryo/chiller-1/outlet_temperature'")?;
    Ok((head.trim().to_owned(), TagPath::parse(tag.trim()).map_err(|why| format!("{tag:?}: {why}"))?))
}

/// What was brought in. The keys are a promise.
#[derive(Debug, Serialize)]
struct ImportJson {
    /// False after a dry run.
    kept: bool,
    tags: Vec<TagJson>,
}

#[derive(Debug, Serialize)]
struct TagJson {
    tag: String,
    samples: usize,
    from: String,
    to: String,
}

/// Runs the command.
///
/// # Errors
/// The file makes no sense, names tags that the site does not have, or no node takes it. What was taken before that stays; doing it again is harmless.
pub(crate) async fn run(args: ImportArgs) -> Result<(), CliError> {
    let file = args.file.display().to_string();
    let unreadable = |error: std::io::Error| CliError::usage(ErrorCode::SheetInvalid, format!("{file}: {error}"), "name a CSV file");
    let bytes = fs::read(&args.file).map_err(unreadable)?;
    let site = in_force(&args.client).await?.1.unwrap_or_default();
    let dates = args.dates.map(|first| match first {
        First::Day => Dates::DayFirst,
        First::Month => Dates::MonthFirst,
    });
    let format = SamplesFormat {
        columns: args.columns.into_iter().collect(),
        time: args.time,
        zone: args.zone,
        dates,
        skips: args.skip,
        ..SamplesFormat::new(Options::COMMAND_LINE)
    };
    let read = samples(&bytes, &file, &format, declared_in(&site))?;
    read.warnings.iter().for_each(|warning| note(format!("warning: {warning}")));
    let is_known =
        |path: &TagPath| site.tag(path).is_some() || site.tags().any(|(_, _, tag)| tag.was.iter().any(|former| former.tag == *path));
    let unknown: Vec<String> = read.tags.iter().filter(|(tag, _)| !is_known(tag)).map(|(tag, _)| tag.to_string()).collect();
    if !unknown.is_empty() && !args.undeclared {
        let what = format!("the site does not declare {}", unknown.join(", "));
        return Err(CliError::usage(ErrorCode::UnknownTag, what, "correct the names, or say --undeclared to bring them in all the same"));
    }
    let nowhere = read.tags.iter().find(|(tag, _)| !site.segments.contains_key(tag.segment()));
    if let Some((tag, _)) = nowhere {
        let what = format!("{tag}: the site has no segment {}", tag.segment());
        return Err(CliError::usage(ErrorCode::UnknownTag, what, "bring it in under a segment that the site has"));
    }
    let latest_ms = read.tags.iter().filter_map(|(_, stretch)| stretch.rows.time_ms.last()).max().copied().unwrap_or(0);
    if latest_ms > clock::now().as_millis() + AHEAD_MS_MAX {
        let what = format!("{file}: its latest sample is of {}, which is still to come", time(latest_ms));
        return Err(CliError::usage(ErrorCode::SheetInvalid, what, "correct its times, or what --zone and --dates say of them"));
    }
    let tags: Vec<(String, Stretch)> = read.tags.into_iter().map(|(tag, stretch)| (tag.to_string(), stretch)).collect();
    let mut client = Client::of(args.client.endpoint.clone(), args.client.timeout.max(PART_MAX))?;
    // Two nodes would both keep it.
    client.next_after = PART_MAX;
    let source = args.file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let hold_ms = u64::try_from(read.hold_ms).unwrap_or(0);
    let request = v1::IngestHistoryRequest { tags: vec![], hold_ms, undeclared: args.undeclared, actor: args.client.actor(), source };
    // Without samples it says what is kept.
    let kept_from = send(&client, &request).await?.kept_from_unix_ms;
    let is_old = |stretch: &Stretch| stretch.rows.time_ms.partition_point(|time| *time < kept_from);
    let old: usize = tags.iter().map(|(_, stretch)| is_old(stretch)).sum();
    if old > 0 {
        let what = format!("{old} samples are from before {}, and older than what is kept (`keep` in node.toml)", time(kept_from));
        note(format!("warning: {what}: of them the mean, least and greatest value of each hour stay"));
    }
    if !args.dry_run {
        let all: usize = tags.iter().map(|(_, stretch)| stretch.rows.len()).sum();
        let (mut sent, mut told) = (0, Instant::now());
        for tags in batches(&tags) {
            sent += send(&client, &v1::IngestHistoryRequest { tags, ..request.clone() }).await?.samples;
            if told.elapsed() > TELL_EVERY {
                note(format!("{sent} of {all} samples"));
                told = Instant::now();
            }
        }
    }
    show(&tags, !args.dry_run, Output { json: args.client.json })
}

async fn send(client: &Client, request: &v1::IngestHistoryRequest) -> Result<v1::IngestHistoryResponse, CliError> {
    let ask = async |channel, _| {
        let answers = HistoryServiceClient::new(channel).ingest_history(stream::iter([request.clone()])).await;
        answers?.into_inner().message().await?.ok_or_else(|| Status::unavailable("the node did not say whether it kept anything"))
    };
    Ok(client.call(Repeat::Harmless, ask).await?)
}

fn show(tags: &[(String, Stretch)], kept: bool, output: Output) -> Result<(), CliError> {
    let ends = |stretch: &Stretch| [stretch.rows.time_ms.first(), stretch.rows.time_ms.last()].map(|end| time(end.copied().unwrap_or(0)));
    if output.json {
        let tag = |(tag, stretch): &(String, Stretch)| {
            let [from, to] = ends(stretch);
            TagJson { tag: tag.clone(), samples: stretch.rows.len(), from, to }
        };
        return output.json(&ImportJson { kept, tags: tags.iter().map(tag).collect() }, Form::Document);
    }
    let line = |(tag, stretch): &(String, Stretch)| {
        let [from, to] = ends(stretch);
        row([tag, &stretch.rows.len().to_string(), &from, &to])
    };
    output.table(&std::iter::once(row(["TAG", "SAMPLES", "FROM", "TO"])).chain(tags.iter().map(line)).collect::<Vec<_>>())?;
    if kept { Ok(()) } else { output.line("nothing was brought in: this was a dry run") }
}
