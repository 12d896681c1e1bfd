//! Measures a history query over one week, compared with DuckDB on the same files.
//!
//! The recorder runs on its own here, so the time excludes the gRPC transport that a client would
//! also see. DuckDB reads the files by a glob pattern, as its users would, and aggregates by
//! sample. It does not report gaps or weight by time.

use crate::{HistoryArgs, host_info};
use anyhow::{Context as _, ensure};
use labkeeper_history::StreamId;
use labkeeper_history::files::{DAY_MS, FileName, Tier, day_of};
use labkeeper_history::head::{Head, RecordLocation};
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::{ChunkHeader, Record, RecordBody, TagHeader, TagSample};
use labkeeper_history::series::Series;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::interval_ms;
use labkeeper_history::wire::messages;
use labkeeper_model::{Epoch, Quality, Value};
use labkeeper_recorder::{QueryOptions, Recorder};
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::doc_section;
use labkeeper_tests::harness::wait;
use labkeeper_tests::repo::root;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;

const TAGS: u32 = 100;
const DAYS: i64 = 7;
/// The numbers of segments and days for the start-up measurement.
const SEGMENTS: i64 = 20;
const DAYS_PER_YEAR: i64 = 365;
/// The retention period. It exceeds the age of every sample.
const RETENTION: Duration = Duration::from_secs(400 * 86_400);
/// The length of a chunk, as in the recorder.
const CHUNK_S: i64 = 600;

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &HistoryArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    // The last day ended hours ago, so every day gets its hourly rollups.
    let first_day = day_of(now_ms) - DAYS - 1;
    let samples = dir.path().join("history/samples");
    std::fs::create_dir_all(&samples)?;
    let mut stats = WriteStats::default();
    for day in first_day..first_day + DAYS {
        write_day(&samples, day, &mut stats)?;
        eprintln!(
            "day {} of {DAYS}: {} samples",
            day - first_day + 1,
            stats.samples
        );
    }

    let start = Instant::now();
    let running = RunningRecorder::start(dir.path().join("history"))?;
    let recorder = &running.recorder;
    wait::until(
        "one merged file and hourly rollups for each day",
        Duration::from_secs(600),
        || async {
            let count = |tier| {
                recorder
                    .stored_files(tier, i64::MIN..i64::MAX)
                    .map(|files| files.iter().map(|file| file.chunks.len()).sum::<usize>())
            };
            let files = recorder
                .stored_files(Tier::Samples, i64::MIN..i64::MAX)?
                .len();
            let chunks = count(Tier::Hours)?;
            ensure!(
                files == usize::try_from(DAYS)? && chunks == stats.chunks,
                "{files} files, hourly rollups for {chunks} chunks"
            );
            Ok(())
        },
    )
    .await?;
    let compaction_time = start.elapsed();
    eprintln!(
        "merged files and hourly rollups were complete after {:.0} s",
        compaction_time.as_secs_f64()
    );

    let span = (first_day * DAY_MS, (first_day + DAYS) * DAY_MS);
    let mut report = report_intro(
        &stats,
        compaction_time,
        arguments,
        host_info::flush_time(dir.path())?,
    );
    for (title, tags, points) in [
        ("1 tag, 15-minute intervals", 1, 1_000),
        ("1 tag, 1-hour intervals", 1, 170),
        ("100 tags, 1-hour intervals", TAGS, 170),
    ] {
        let mut labkeeper_time = Distribution::default();
        let mut duckdb_time = Distribution::default();
        for _ in 0..arguments.rounds {
            labkeeper_time.add(time_labkeeper_query(recorder, tags, span, points)?);
            duckdb_time.add(time_duckdb_query(
                &samples,
                tags,
                interval_ms(span.1 - span.0, points),
            )?);
        }
        let [labkeeper_time, duckdb_time] =
            [labkeeper_time, duckdb_time].map(|times| times.quantile(0.5).as_secs_f64() * 1_000.0);
        let _ = writeln!(
            report,
            "| {title} | {labkeeper_time:.1} | {duckdb_time:.1} | {:.1} |",
            duckdb_time / labkeeper_time
        );
    }
    running.shutdown().await?;
    let startup_time = measure_startup(dir.path(), first_day + DAYS - 1).await?;
    let _ = writeln!(
        report,
        "\nA recorder that starts with a year of such files for {SEGMENTS} segments ({} files) answers a query about the last day after {:.0} ms.",
        SEGMENTS * DAYS_PER_YEAR,
        startup_time.as_secs_f64() * 1_000.0
    );
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "history", &report)?;
    }
    Ok(())
}

/// Measures the time from a recorder's start until it answers a query about the last day, with a
/// year of files on disk. These files are hard links to the files of the benchmark's week.
async fn measure_startup(dir: &Path, last_day: i64) -> anyhow::Result<Duration> {
    let week = dir.join("history");
    let year = dir.join("year");
    for tier in ["samples", "hours"] {
        std::fs::create_dir_all(year.join(tier))?;
        let files = std::fs::read_dir(week.join(tier))?
            .map(|file| Ok(file?.path()))
            .collect::<anyhow::Result<Vec<_>>>()?;
        for file in &files {
            std::fs::hard_link(
                file,
                year.join(tier).join(file.file_name().context("a name")?),
            )?;
        }
        for (index, day) in (last_day - DAYS_PER_YEAR..last_day).enumerate() {
            for segment in 1..=SEGMENTS {
                let name = FileName {
                    segment: format!("hall-{segment}"),
                    day,
                    number: u64::try_from(index)? + 1_000_000,
                };
                std::fs::hard_link(
                    &files[index % files.len()],
                    year.join(tier).join(name.to_string()),
                )?;
            }
        }
    }
    let started = Instant::now();
    let running = RunningRecorder::start(year)?;
    let span = (last_day * DAY_MS, (last_day + 1) * DAY_MS);
    wait::precisely_until(
        "a response to a query about the last day",
        Duration::from_secs(60),
        || async { time_labkeeper_query(&running.recorder, 1, span, 1_000) },
    )
    .await?;
    let took = started.elapsed();
    running.shutdown().await?;
    Ok(took)
}

/// A recorder that runs on its folder, as it does in a node.
struct RunningRecorder {
    recorder: Arc<Recorder>,
    stop: CancellationToken,
    task: JoinHandle<Result<(), JoinError>>,
}

impl RunningRecorder {
    fn start(path: PathBuf) -> anyhow::Result<Self> {
        std::fs::write(path.join("FORMAT"), "1 bench\n")?;
        let config = labkeeper_recorder::RecorderConfig {
            path,
            mount_record: None,
            site: "bench".into(),
            retention: RETENTION,
            bytes_max: None,
        };
        let recorder = Arc::new(Recorder::default());
        let stop = CancellationToken::new();
        let task = tokio::spawn({
            let recorder = recorder.clone();
            let stop = stop.clone();
            async move { labkeeper_recorder::run(recorder, config, &stop).await }
        });
        Ok(Self {
            recorder,
            stop,
            task,
        })
    }

    async fn shutdown(self) -> anyhow::Result<()> {
        self.stop.cancel();
        Ok(self.task.await??)
    }
}

#[derive(Default)]
struct WriteStats {
    samples: usize,
    chunks: usize,
    bytes: u64,
    encode_time: Duration,
}

fn tag_name(tag: u32) -> String {
    format!("chiller-{}/temperature_{}", tag / 20, tag % 20)
}

/// Writes one day of values that change almost every second, as a recorder would: one file for
/// every ten minutes.
fn write_day(folder: &Path, day: i64, stats: &mut WriteStats) -> anyhow::Result<()> {
    let tag = |number| TagHeader {
        number,
        tag: tag_name(number),
        unit: "degC".into(),
        kind: "f32".into(),
        every_ms: 60_000,
    };
    let chunk = ChunkHeader {
        node: "lab-a".into(),
        cause: "it was free".into(),
        tags: (0..TAGS).map(tag).collect(),
        ..ChunkHeader::default()
    };
    let stream = StreamId {
        segment: "cryo".into(),
        epoch: Epoch(u64::try_from(day)?),
    };
    let mut state = u64::try_from(day)?;
    for (number, start_s) in (0..86_400).step_by(usize::try_from(CHUNK_S)?).enumerate() {
        let start_ms = day * DAY_MS + start_s * 1_000;
        let mut samples = vec![];
        for second in 1..=CHUNK_S {
            for tag in 0..TAGS {
                // The xorshift64 generator produces the same values in every run.
                state ^= state << 13;
                state ^= state >> 7;
                state ^= state << 17;
                let value = f64::from(u32::try_from(state % 4_096)?) * 0.01 + f64::from(tag);
                let stored = StoredValue::new(Some(&Value::F64(value)), Quality::Good);
                samples.push(TagSample {
                    tag,
                    time_ms: start_ms + second * 1_000 - 500,
                    value: stored,
                });
            }
        }
        stats.samples += samples.len();
        let mut head = Head::default();
        let first = u64::try_from(number)? * 2;
        for (number, until_ms, body) in [
            (first, start_ms, RecordBody::Chunk(chunk.clone())),
            (
                first + 1,
                start_ms + CHUNK_S * 1_000,
                RecordBody::Samples(samples),
            ),
        ] {
            head.append(
                Record {
                    stream: stream.clone(),
                    number,
                    until_ms,
                    body,
                },
                RecordLocation {
                    file: 0,
                    offset: 0,
                    length: 1,
                },
            );
        }
        let chunk = head
            .chunks("cryo")
            .and_then(|chunks| chunks.values().next())
            .context("a chunk")?;
        let started = Instant::now();
        let bytes = labkeeper_parquet::write_chunk("cryo", chunk)?;
        stats.encode_time += started.elapsed();
        stats.chunks += 1;
        stats.bytes += bytes.len() as u64;
        let file = FileName {
            segment: "cryo".into(),
            day,
            number: u64::try_from(stats.chunks)?,
        };
        std::fs::write(folder.join(file.to_string()), bytes)?;
    }
    Ok(())
}

fn time_labkeeper_query(
    recorder: &Recorder,
    tags: u32,
    (from_ms, to_ms): (i64, i64),
    points: u32,
) -> anyhow::Result<Duration> {
    let started = Instant::now();
    let mut series = (0..tags)
        .map(|tag| Series::parse(&format!("cryo/{}", tag_name(tag))))
        .collect::<Result<Vec<_>, _>>()?;
    series.sort();
    let options = QueryOptions {
        rows_max: 10_000_000,
        interval_ms: interval_ms(to_ms - from_ms, points),
    };
    let context = QueryContext {
        now_ms: to_ms,
        ..QueryContext::default()
    };
    let mut remaining_series = series.iter();
    let count_rows = |result| {
        let tag = remaining_series
            .next()
            .map(ToString::to_string)
            .unwrap_or_default();
        messages(&tag, &result, from_ms..to_ms, to_ms, points)
            .iter()
            .map(|message| message.quality.len())
            .sum::<usize>()
    };
    for rows in recorder
        .query_many(&series, from_ms, to_ms, &context, options, count_rows)
        .ok()
        .context("the query exceeds the row limit")?
    {
        ensure!(rows > 100 && rows <= points as usize + 1, "{rows} rows");
    }
    Ok(started.elapsed())
}

/// Runs the same query in DuckDB, and returns its duration without the start-up time.
fn time_duckdb_query(folder: &Path, tags: u32, interval_ms: i64) -> anyhow::Result<Duration> {
    let program = "\
import duckdb, sys, time
files, tag, ms = sys.argv[1:]
duckdb.sql('set enable_progress_bar = false')
began = time.perf_counter()
rows = duckdb.sql(f\"\"\"select tag, time_bucket(interval '{ms} milliseconds', time) t, min(value), max(value), avg(value)
    from '{files}' where tag like '{tag}' group by all order by all\"\"\").fetchall()
print(time.perf_counter() - began, len(rows))";
    let tag = if tags == 1 {
        format!("cryo/{}", tag_name(0))
    } else {
        "cryo/%".to_owned()
    };
    let output = Command::new(root().join("tests/.venv/bin/python"))
        .args([
            "-c",
            program,
            &folder.join("cryo.*.parquet").display().to_string(),
            &tag,
            &interval_ms.to_string(),
        ])
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8(output.stdout)?;
    let (seconds, rows) = stdout
        .trim()
        .rsplit('\n')
        .next()
        .and_then(|line| line.split_once(' '))
        .context("expected a time and a row count")?;
    ensure!(rows.parse::<usize>()? > 100 * tags as usize, "{rows} rows");
    Ok(Duration::from_secs_f64(seconds.parse()?))
}

#[expect(
    clippy::cast_precision_loss,
    reason = "approximate values for a report"
)]
fn report_intro(
    stats: &WriteStats,
    compaction_time: Duration,
    arguments: &HistoryArgs,
    flush: Duration,
) -> String {
    let WriteStats {
        samples,
        bytes,
        encode_time,
        ..
    } = stats;
    format!(
        "## History query over one week, compared with DuckDB\n\n\
         The data is one week of {TAGS} tags at 1 Hz, in the recorder's files. Both systems compute the minimum, maximum and mean of each interval.\n\
         Labkeeper weights the mean by time, reports gaps, and reads its hourly and five-minute rollups. DuckDB reads the raw\n\
         samples, as it would for its users.\n\n\
         - Machine: {}; one flush of 4 KiB takes {} us.\n\
         - {samples} samples; the ten-minute chunks were encoded at {:.1} million samples per second, with {:.2} bytes per sample.\n\
         - The recorder had merged each day into one file and built its hourly rollups after {:.0} s. Medians of {} alternating rounds.\n\n\
         | query over one week | Labkeeper ms | DuckDB ms | speed-up |\n\
         |---|--:|--:|--:|\n",
        host_info::describe(),
        flush.as_micros(),
        *samples as f64 / encode_time.as_secs_f64() / 1e6,
        *bytes as f64 / *samples as f64,
        compaction_time.as_secs_f64(),
        arguments.rounds,
    )
}
