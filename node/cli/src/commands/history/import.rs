//! `labkeeper history import`: imports samples from CSV files or from Parquet files.

use super::zone::ZoneChoice;
use super::{import_parquet, remove, time};
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::site::fetch_config;
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, Output, note, row};
use futures::stream;
use labkeeper_config::{
    DayMonthOrder, Encoding, Epoch, OptionHints, SamplesFormat, parse_samples, tag_lookup,
};
use labkeeper_history::query::SampleRun;
use labkeeper_history::restore::Restore;
use labkeeper_history::series::Series;
use labkeeper_history::wire::{import_requests, period_of};
use labkeeper_host::clock;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tonic::Status;

/// The timeout for one batch. During a large import, the node waits for its disk.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// How far in the future a timestamp may be. The nodes use the same limit.
const AHEAD_MS_MAX: i64 = 10_000;
/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Import samples from CSV or Parquet files
///
/// A CSV file has either one column per quantity, or one row per value as `history --csv` prints
/// it. Files of Bluefors, Campbell, Graphtec, HOBO, Keysight, LabVIEW and Quantum Design are read
/// too. Parquet files come from `labkeeper export` or from a backup of the history. A tag has one
/// sample per timestamp and the latest import wins, so you can correct data by importing it again.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// CSV files, or Parquet files and directories that contain them
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Map a column to a tag, by its header or its number: 'Temp
    /// 1=cryo/chiller-1/outlet_temperature'
    #[arg(long = "tag", value_name = "HEAD=TAG", value_parser = parse_column_mapping)]
    columns: Vec<(String, TagPath)>,
    /// Header or number of the column with the timestamp; give it twice if the date and the time
    /// are in separate columns
    #[arg(long, value_name = "HEAD")]
    time: Vec<String>,
    /// Time zone for timestamps that have none: site, Europe/Berlin, +01:00 or UTC
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<ZoneChoice>,
    /// Whether the day, the month or the year comes first in dates such as 01/02/25
    #[arg(long, value_enum, value_name = "WHICH")]
    dates: Option<DateOrder>,
    /// Origin of numeric timestamps: unix, labview, spreadsheet, a date such as 1899-12-30, or the
    /// start of the log such as 2025-12-31T08:00
    #[arg(long, value_name = "EPOCH")]
    epoch: Option<Epoch>,
    /// Unit of the file's values for a tag, or for a column that --tag maps: 'Field=Oe'
    #[arg(long = "unit", value_name = "TAG=UNIT", value_parser = parse_unit_mapping)]
    units: Vec<(String, String)>,
    /// Convert values to the unit of their tag instead of rejecting the file
    #[arg(long)]
    convert: bool,
    /// Encoding of the CSV files, such as windows-1250 [default: UTF-8, or else Windows-1252]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
    /// Skip invalid rows instead of rejecting the file
    #[arg(long)]
    skip: bool,
    /// Also import tags that are not in the site configuration
    #[arg(long)]
    undeclared: bool,
    /// Import only the samples that fill a gap, or a period of bad readings
    #[arg(long)]
    keep_existing: bool,
    /// First remove the earlier imports of each tag between its first and last sample in each file,
    /// and also replace hours whose samples have expired
    #[arg(long, conflicts_with = "keep_existing")]
    replace: bool,
    /// Only show what would be imported
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum DateOrder {
    Day,
    Month,
    Year,
}

fn parse_column_mapping(text: &str) -> Result<(String, TagPath), String> {
    let (heading, tag) = text
        .rsplit_once('=')
        .ok_or("expected a mapping such as 'Temp 1=cryo/chiller-1/outlet_temperature'")?;
    Ok((
        heading.trim().to_owned(),
        TagPath::parse(tag.trim()).map_err(|reason| format!("{tag:?}: {reason}"))?,
    ))
}

fn parse_unit_mapping(text: &str) -> Result<(String, String), String> {
    let (name, unit) = text
        .rsplit_once('=')
        .filter(|(_, unit)| !unit.trim().is_empty())
        .ok_or("expected a tag or a column with its unit, such as 'Field=Oe'")?;
    Ok((name.trim().to_owned(), unit.trim().to_owned()))
}

/// Returns the units of `--unit` by tag.
fn units_by_tag(args: &ImportArgs) -> Result<BTreeMap<TagPath, String>, CliError> {
    let mut units = BTreeMap::new();

    for (name, unit) in &args.units {
        let mapped = args
            .columns
            .iter()
            .find(|(header, _)| header.eq_ignore_ascii_case(name));
        let tag = match mapped {
            Some((_, tag)) => tag.clone(),
            None => TagPath::parse(name).map_err(|_| {
                CliError::usage(
                    ErrorCode::BadRequest,
                    format!("--unit: {name:?} is neither a tag nor a column of --tag"),
                    "write it like --unit cryo/magnet/field=Oe",
                )
            })?,
        };
        units.insert(tag, unit.clone());
    }
    Ok(units)
}

/// The result of an import as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct ImportJson {
    /// False after a dry run.
    kept: bool,
    /// The measured samples that get another value; `null` if the node is too old to count them.
    replaced: Option<u64>,
    /// The samples that are left out, by `--keep-existing` or because their hours have expired.
    skipped: u64,
    tags: Vec<TagJson>,
}

#[derive(Debug, Serialize)]
struct TagJson {
    tag: String,
    samples: usize,
    from: String,
    to: String,
}

/// The row count and the time range of one tag, across all files.
struct TagCount {
    tag: String,
    rows: usize,
    from_ms: i64,
    to_ms: i64,
}

/// The contents of an import. They are validated before anything is sent.
#[derive(Default)]
struct Summary {
    tags: Vec<TagCount>,
    /// The index of each tag in `tags`.
    indexes: BTreeMap<String, usize>,
    /// All tag names in the import, including those without rows.
    names: BTreeSet<String>,
    /// How many samples are older than the node's retention.
    beyond_retention: usize,
    /// The period of each tag in each file.
    periods: Vec<v1::HistoryPeriod>,
}

/// The first and the last timestamp of each tag in each CSV file.
#[derive(Default)]
struct Periods<'p>(BTreeMap<String, Vec<(i64, i64, &'p Path)>>);

impl<'p> Periods<'p> {
    /// Adds the sorted timestamps of a tag in a file. Returns an earlier file whose period for this
    /// tag overlaps with them.
    fn add(&mut self, tag: &str, times_ms: &[i64], file: &'p Path) -> Option<&'p Path> {
        let from_ms = *times_ms.first()?;
        let to_ms = *times_ms.last()?;
        let periods = self.0.entry(tag.to_owned()).or_default();
        let earlier = periods
            .iter()
            .copied()
            .find(|&(from, to, other)| from <= to_ms && from_ms <= to && other != file);
        periods.push((from_ms, to_ms, file));
        earlier.map(|(.., other)| other)
    }
}

/// Runs the command.
pub(crate) async fn run(args: ImportArgs) -> Result<(), CliError> {
    let has_parquet = args
        .files
        .iter()
        .any(|file| import_parquet::is_parquet(file));
    let mut sender = Sender::new(&args)?;

    let summary = if has_parquet {
        import_parquet_files(&args, &mut sender).await
    } else {
        import_csv(&args, &mut sender).await
    };
    // An import that fails may already have replaced samples.
    sender.report_overlap();
    show(&summary?.tags, &sender, args.client.output())
}

/// Parses all files before it sends any. The samples stay in memory, because a pipe can be read
/// only once.
async fn import_csv(args: &ImportArgs, sender: &mut Sender<'_>) -> Result<Summary, CliError> {
    let contents = args
        .files
        .iter()
        .map(|path| read_csv(path, args.encoding))
        .collect::<Result<Vec<_>, _>>()?;
    let site = fetch_config(&args.client).await?.1.unwrap_or_default();

    let dates = args.dates.map(|first| match first {
        DateOrder::Day => DayMonthOrder::DayFirst,
        DateOrder::Month => DayMonthOrder::MonthFirst,
        DateOrder::Year => DayMonthOrder::YearFirst,
    });
    let zone = match &args.zone {
        Some(choice) => Some(choice.resolve(&args.client).await?),
        None => None,
    };
    let format = SamplesFormat {
        columns: args.columns.iter().cloned().collect(),
        time: args.time.clone(),
        zone,
        dates,
        epoch: args.epoch,
        units: units_by_tag(args)?,
        convert: args.convert,
        skip_invalid: args.skip,
        ..SamplesFormat::new(OptionHints::COMMAND_LINE)
    };

    let mut files = vec![];
    let mut periods = Periods::default();
    for (path, bytes) in args.files.iter().zip(contents) {
        let parsed = parse_samples(
            &bytes,
            &path.display().to_string(),
            &format,
            tag_lookup(&site),
        )?;
        parsed
            .warnings
            .iter()
            .for_each(|warning| note(format!("warning: {warning}")));

        let tags: Vec<(String, SampleRun)> = parsed
            .tags
            .into_iter()
            .map(|(tag, sample_run)| (tag.to_string(), sample_run))
            .collect();
        for (tag, sample_run) in &tags {
            if let Some(earlier) = periods.add(tag, &sample_run.rows.time_ms, path) {
                let overlap = format!(
                    "{}: the samples of {tag} overlap in time with those in {}",
                    path.display(),
                    earlier.display()
                );
                note(format!(
                    "warning: {overlap}; for equal timestamps, the value in {} is kept",
                    path.display()
                ));
            }
        }

        files.push((path, tags));
    }

    let kept_from = send(&sender.client, &v1::IngestHistoryRequest::default())
        .await?
        .kept_from_unix_ms;
    let mut summary = Summary::default();
    for (path, tags) in &files {
        for (tag, sample_run) in tags {
            check_not_in_future(
                path,
                sample_run,
                "correct its timestamps, or check --zone, --dates and --epoch",
            )?;
            summary.add(tag, sample_run, kept_from);
        }
    }
    summary.check(&site, args.undeclared, kept_from)?;

    if args.replace {
        for (_, tags) in &files {
            sender.check(import_requests(tags)).await?;
        }
        sender.remove_earlier(&summary.periods).await?;
    }

    for (path, tags) in files {
        for request in import_requests(&tags) {
            sender.send(request, path, &summary).await?;
        }
    }
    Ok(summary)
}

/// Reads a file, and converts it to UTF-8 if the user has specified its encoding.
fn read_csv(path: &Path, encoding: Option<Encoding>) -> Result<Vec<u8>, CliError> {
    let file = path.display().to_string();
    let unreadable = |error: std::io::Error| {
        CliError::usage(
            ErrorCode::SheetInvalid,
            format!("{file}: {error}"),
            "specify a CSV or Parquet file",
        )
    };
    let bytes = fs::read(path).map_err(unreadable)?;
    match encoding {
        Some(encoding) => Ok(encoding.to_utf8(&bytes, &file)?),
        None => Ok(bytes),
    }
}

/// Reads the files twice, one at a time: first to validate all of them, then to send them.
async fn import_parquet_files(
    args: &ImportArgs,
    sender: &mut Sender<'_>,
) -> Result<Summary, CliError> {
    if !args.columns.is_empty()
        || !args.time.is_empty()
        || args.zone.is_some()
        || args.dates.is_some()
        || args.encoding.is_some()
        || args.epoch.is_some()
        || !args.units.is_empty()
        || args.convert
        || args.skip
    {
        let message = "--tag, --time, --zone, --dates, --epoch, --unit, --convert, --encoding and --skip apply only to CSV files";
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "omit them for Parquet files, and import CSV files in a separate command",
        ));
    }

    let sources = import_parquet::find(&args.files)?;
    let site = fetch_config(&args.client).await?.1.unwrap_or_default();
    let probe = v1::IngestHistoryRequest {
        coverage: Some(v1::HistoryCoverage::default()),
        ..Default::default()
    };
    let kept_from = send(&sender.client, &probe).await?.kept_from_unix_ms;

    let mut summary = Summary::default();
    for source in &sources {
        for (tag, history) in source.read()?.tags {
            for sample_run in &history.runs {
                check_not_in_future(
                    &source.path,
                    sample_run,
                    "check this host's clock, or omit the file",
                )?;
                summary.add(&tag, sample_run, kept_from);
            }
        }
    }
    summary.check(&site, args.undeclared, kept_from)?;

    if args.replace {
        for source in &sources {
            sender
                .check(restore_requests(source, &mut Restore::default())?)
                .await?;
        }
        sender.remove_earlier(&summary.periods).await?;
    }

    let mut restore = Restore::default();
    for source in &sources {
        for request in restore_requests(source, &mut restore)? {
            sender.send(request, &source.path, &summary).await?;
        }
    }
    Ok(summary)
}

fn restore_requests(
    source: &import_parquet::Source,
    restore: &mut Restore,
) -> Result<Vec<v1::IngestHistoryRequest>, CliError> {
    let mut contents = source.read()?;
    // A file exported by version 0.2 may cover a period that ends in the future.
    let latest_ms = clock::now().as_millis() + AHEAD_MS_MAX;
    contents.period = contents.period.start.max(0)..contents.period.end.min(latest_ms);
    Ok(restore.requests(contents))
}

fn check_not_in_future(file: &Path, sample_run: &SampleRun, remedy: &str) -> Result<(), CliError> {
    let Some(latest_ms) = sample_run
        .rows
        .time_ms
        .last()
        .filter(|latest| **latest > clock::now().as_millis() + AHEAD_MS_MAX)
    else {
        return Ok(());
    };

    let message = format!(
        "{}: its latest sample, at {}, is in the future",
        file.display(),
        time(*latest_ms)
    );
    Err(CliError::usage(ErrorCode::SheetInvalid, message, remedy))
}

impl Summary {
    fn add(&mut self, tag: &str, run: &SampleRun, kept_from: i64) {
        let rows = &run.rows;
        self.periods.extend(period_of(tag, run, kept_from));
        self.names.insert(tag.to_owned());
        let (Some(&from_ms), Some(&to_ms)) = (rows.time_ms.first(), rows.time_ms.last()) else {
            return;
        };

        let expired = rows.time_ms.partition_point(|time| *time < kept_from);
        self.beyond_retention += expired - rows.rollups.range(..expired).count();
        let index = *self
            .indexes
            .entry(tag.to_owned())
            .or_insert(self.tags.len());
        if index == self.tags.len() {
            self.tags.push(TagCount {
                tag: tag.to_owned(),
                rows: 0,
                from_ms,
                to_ms,
            });
        }

        let count = &mut self.tags[index];
        count.rows += rows.len();
        count.from_ms = count.from_ms.min(from_ms);
        count.to_ms = count.to_ms.max(to_ms);
    }

    /// Rejects names that the site would reject, and warns about samples beyond the retention.
    fn check(&self, site: &SiteSpec, undeclared: bool, kept_from: i64) -> Result<(), CliError> {
        let parse = |name: &String| {
            let invalid = |why| {
                CliError::usage(
                    ErrorCode::SheetInvalid,
                    format!("{name:?}: {why}"),
                    "omit the damaged file",
                )
            };
            Series::parse(name)
                .map(|series| series.tag)
                .map_err(invalid)
        };
        let paths = self
            .names
            .iter()
            .map(parse)
            .collect::<Result<BTreeSet<TagPath>, _>>()?;

        let is_known = |path: &TagPath| {
            site.tag(path).is_some()
                || site
                    .tags()
                    .any(|(_, _, tag)| tag.was.iter().any(|former| former.tag == *path))
        };
        let unknown: Vec<&str> = paths
            .iter()
            .filter(|tag| !is_known(tag))
            .map(TagPath::as_str)
            .collect();
        if !unknown.is_empty() && !undeclared {
            let message = format!("not in the site configuration: {}", unknown.join(", "));
            return Err(CliError::usage(
                ErrorCode::UnknownTag,
                message,
                "correct the names, or pass --undeclared to import them anyway",
            ));
        }

        if let Some(tag) = paths
            .iter()
            .find(|tag| !site.segments.contains_key(tag.segment()))
        {
            let message = format!("{tag}: the site has no segment {}", tag.segment());
            return Err(CliError::usage(
                ErrorCode::UnknownTag,
                message,
                "import it under an existing segment",
            ));
        }

        if self.beyond_retention > 0 {
            let message = format!(
                "{} samples are from before {} and exceed the retention (`keep` in node.toml)",
                self.beyond_retention,
                time(kept_from)
            );
            note(format!(
                "warning: {message}; only their hourly mean, minimum and maximum are kept"
            ));
        }
        Ok(())
    }
}

/// Sends the batches of an import, and prints the progress.
struct Sender<'a> {
    args: &'a ImportArgs,
    client: Client,
    sent: u64,
    /// `None` if a node was too old to count them.
    replaced: Option<u64>,
    skipped: u64,
    skipped_by_tag: BTreeMap<String, usize>,
    interleaved: u64,
    reported_at: Instant,
}

impl<'a> Sender<'a> {
    fn new(args: &'a ImportArgs) -> Result<Self, CliError> {
        let mut client = Client::with_endpoints(
            args.client.endpoint.clone(),
            args.client.timeout.max(BATCH_TIMEOUT),
        )?;
        // Disable hedged requests, because both nodes would store the batch.
        client.hedge_delay = BATCH_TIMEOUT;
        Ok(Self {
            args,
            client,
            sent: 0,
            replaced: Some(0),
            skipped: 0,
            skipped_by_tag: BTreeMap::new(),
            interleaved: 0,
            reported_at: Instant::now(),
        })
    }

    fn report_overlap(&self) {
        let verb = if self.args.dry_run {
            "would be"
        } else {
            "were"
        };

        match self.replaced {
            Some(0) => {}
            Some(count) => note(format!(
                "warning: {count} measured samples {verb} replaced; --keep-existing fills only the gaps"
            )),
            None => note(
                "warning: a node before version 0.4 cannot count the measured samples that an import replaces",
            ),
        }

        let skipped = self.skipped;
        if skipped > 0 && self.args.keep_existing {
            note(format!(
                "{skipped} samples {verb} left out, because the history has no gap at their times"
            ));
        } else if skipped > 0 {
            note(format!(
                "warning: {skipped} samples {verb} left out, because only rollups remain of their hours; --replace takes a file with whole hours"
            ));
        }

        if self.interleaved > 0 && !self.args.replace {
            note(format!(
                "warning: {} samples of earlier imports remain between the new ones; take a wrong import back with `history remove`, or repeat this one with --replace",
                self.interleaved
            ));
        }
    }

    /// Lets the node validate requests, so that nothing is removed for a file that it would refuse.
    async fn check(
        &self,
        requests: impl IntoIterator<Item = v1::IngestHistoryRequest>,
    ) -> Result<(), CliError> {
        for request in requests {
            let request = v1::IngestHistoryRequest {
                undeclared: self.args.undeclared,
                dry_run: true,
                replace_rollups: true,
                ..request
            };
            send(&self.client, &request).await?;
        }
        Ok(())
    }

    /// Takes back the earlier imports of these periods, unless the node refuses any of them.
    async fn remove_earlier(&self, periods: &[v1::HistoryPeriod]) -> Result<(), CliError> {
        let response = remove::send(&self.args.client, periods, self.args.dry_run).await?;
        if response.tags.is_empty() {
            return Ok(());
        }

        let verb = if self.args.dry_run {
            "would be"
        } else {
            "were"
        };
        let samples: u64 = response.tags.iter().map(|tag| tag.samples).sum();
        let rollups: u64 = response.tags.iter().map(|tag| tag.rollups).sum();
        note(format!(
            "{samples} samples and {rollups} hourly rollups of earlier imports {verb} removed"
        ));
        remove::warn_of_sinks(&response);

        if let Some(problem) = remove::describe_hours_kept(&response) {
            note(format!(
                "warning: {problem}; the new samples are weighted into them"
            ));
        }
        Ok(())
    }

    async fn send(
        &mut self,
        request: v1::IngestHistoryRequest,
        file: &Path,
        summary: &Summary,
    ) -> Result<(), CliError> {
        let source = file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let ImportArgs {
            undeclared,
            dry_run,
            keep_existing,
            replace,
            ..
        } = *self.args;
        let request = v1::IngestHistoryRequest {
            undeclared,
            dry_run,
            keep_existing,
            replace_rollups: replace,
            actor: self.args.client.actor(),
            source,
            ..request
        };

        let response = send(&self.client, &request).await?;
        self.sent += response.samples + response.skipped;
        self.skipped += response.skipped;
        self.interleaved += response.interleaved;
        for (tag, count) in &response.skipped_by_tag {
            *self.skipped_by_tag.entry(tag.clone()).or_default() += *count as usize;
        }
        self.replaced = self
            .replaced
            .filter(|_| response.compares_existing)
            .map(|count| count + response.replaced);

        if self.reported_at.elapsed() > PROGRESS_INTERVAL {
            note(format!(
                "{} of {} samples",
                self.sent,
                summary.tags.iter().map(|count| count.rows).sum::<usize>()
            ));
            self.reported_at = Instant::now();
        }
        Ok(())
    }
}

/// Sends one request. A request without tags stores nothing, and returns the node's retention.
async fn send(
    client: &Client,
    request: &v1::IngestHistoryRequest,
) -> Result<v1::IngestHistoryResponse, CliError> {
    let call = async |channel, _| -> Result<v1::IngestHistoryResponse, Status> {
        let mut service = HistoryServiceClient::new(channel);
        let unconfirmed = || Status::unavailable("the node did not confirm the import");

        // An older node would ignore these options, and store all samples. Each attempt can reach
        // another node.
        if request.dry_run || request.keep_existing {
            let probe = v1::IngestHistoryRequest {
                coverage: request.coverage.clone(),
                ..Default::default()
            };
            let response = service
                .ingest_history(stream::iter([probe]))
                .await?
                .into_inner()
                .message()
                .await?
                .ok_or_else(unconfirmed)?;
            if !response.compares_existing {
                return Ok(response);
            }
        }

        service
            .ingest_history(stream::iter([request.clone()]))
            .await?
            .into_inner()
            .message()
            .await?
            .ok_or_else(unconfirmed)
    };

    let response = client.call(Retry::Idempotent, call).await?;
    if request.keep_existing && !response.compares_existing {
        let remedy = "specify a node of version 0.4 or later with --endpoint";
        return Err(CliError::failed_with(
            ErrorCode::NodeTooOld,
            "this node does not support --keep-existing",
            remedy,
        ));
    }

    if request.coverage.is_some() && !response.coverage_applied {
        let remedy = "specify a node of version 0.3 or later with --endpoint";
        return Err(CliError::failed_with(
            ErrorCode::NodeTooOld,
            "this node cannot import Parquet files",
            remedy,
        ));
    }
    Ok(response)
}

fn show(tags: &[TagCount], sender: &Sender<'_>, output: Output) -> Result<(), CliError> {
    let kept = !sender.args.dry_run;
    let replaced = sender.replaced;
    let skipped = sender.skipped;
    let imported = |count: &TagCount| {
        count
            .rows
            .saturating_sub(sender.skipped_by_tag.get(&count.tag).copied().unwrap_or(0))
    };

    if output.json {
        let tag = |count: &TagCount| TagJson {
            tag: count.tag.clone(),
            samples: imported(count),
            from: time(count.from_ms),
            to: time(count.to_ms),
        };
        return output.json(
            &ImportJson {
                kept,
                replaced,
                skipped,
                tags: tags.iter().map(tag).collect(),
            },
            JsonLayout::Document,
        );
    }

    let line = |count: &TagCount| {
        row([
            &count.tag,
            &imported(count).to_string(),
            &terminal::time(&time(count.from_ms)),
            &terminal::time(&time(count.to_ms)),
        ])
    };
    output.table(
        &std::iter::once(row(["TAG", "SAMPLES", "FROM", "TO"]))
            .chain(tags.iter().map(line))
            .collect::<Vec<_>>(),
    )?;

    if kept {
        Ok(())
    } else {
        output.line("dry run: nothing was imported")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlap_is_found_only_for_the_same_tag() {
        let [first, second, third] = ["a.csv", "b.csv", "c.csv"].map(Path::new);
        let mut periods = Periods::default();
        assert_eq!(periods.add("cryo/a/t", &[10, 20], first), None);
        assert_eq!(periods.add("cryo/a/p", &[10, 20], second), None);
        assert_eq!(periods.add("cryo/a/t", &[21, 30], second), None);
        assert_eq!(periods.add("cryo/a/t", &[20], third), Some(first));
    }
}
