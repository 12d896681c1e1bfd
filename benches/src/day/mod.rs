//! Imports and queries one day of samples, compared with time series databases.
//!
//! ```text
//!   import: half an hour of all tags per batch ─► each database in sequence: time until all data is on disk
//!   query over the day                         ─► each database in turn: time until the response is complete    x rounds
//! ```
//!
//! All databases receive the same samples and must return the same results. They differ in what an
//! acknowledgement guarantees, and the report states how.

mod duckdb;
mod influx;
mod labkeeper;
mod server;
mod victoria;

use crate::{DayArgs, host_info};
use anyhow::ensure;
use futures::future::LocalBoxFuture;
use labkeeper_history::files::DAY_MS;
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::doc_section;
use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const TAGS: usize = 100;
/// One batch is half an hour of all tags, as a data logger would deliver it. Labkeeper accepts at
/// most 262,144 samples per message.
const BATCH_S: usize = 1_800;
const BATCHES: usize = 48;
/// How often each database imports the day. The fastest needs only a second or two, so a single run
/// could be dominated by one disk stall.
const IMPORTS: usize = 3;
/// The queries: the number of tags, and the interval in seconds. Labkeeper has five-minute rollups,
/// so it cannot use them for the last query.
const QUERIES: [(usize, usize); 3] = [(1, 900), (TAGS, 900), (1, 60)];

/// Half an hour of samples in columns, with one value per tag and second.
struct Batch {
    from_ms: i64,
    values: Vec<Vec<f64>>,
}

/// The minimum, maximum and mean of each interval, ordered by tag.
type Rows = Vec<[f64; 3]>;

/// A time series database under measurement.
trait Store {
    /// Returns the name and version.
    fn name(&self) -> String;
    /// Imports the batches in order. Returns the time until all samples were on disk, excluding the
    /// time to encode them in the database's input format.
    fn import<'a>(
        &'a mut self,
        batches: &'a [Batch],
    ) -> LocalBoxFuture<'a, anyhow::Result<Duration>>;
    /// Queries the first `tags` tags for one day from `from_ms`, in intervals of `interval_ms`.
    /// Returns the duration and the result.
    fn query(
        &mut self,
        tags: usize,
        from_ms: i64,
        interval_ms: i64,
    ) -> LocalBoxFuture<'_, anyhow::Result<(Duration, Rows)>>;
    /// Brings the data into its final, compacted form, and returns its size in bytes.
    fn compact(&mut self) -> LocalBoxFuture<'_, anyhow::Result<u64>>;
    /// Shuts the database down after a successful run.
    fn finish(self: Box<Self>) -> anyhow::Result<()> {
        Ok(())
    }
}

/// The results of one database.
#[derive(Default)]
struct StoreResults {
    name: String,
    import_time: Duration,
    bytes: u64,
    query_times: [Distribution; QUERIES.len()],
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &DayArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let from_ms = (now_ms / DAY_MS - 1) * DAY_MS;
    let mut generator = SampleGenerator::new(from_ms);
    let batches: Vec<Batch> = (0..BATCHES).map(|_| generator.next_batch()).collect();
    let mut stores = vec![];
    let mut results = vec![];
    for kind in [Kind::Labkeeper, Kind::Victoria, Kind::Influx, Kind::DuckDb] {
        let (mut store, took) = import_repeatedly(kind, dir.path(), &batches).await?;
        // Compact now, so that the next database has the host to itself.
        let name = store.name();
        let bytes = store.compact().await?;
        eprintln!("{name}: {took}, {bytes} bytes");
        results.push(StoreResults {
            name,
            import_time: took.quantile(0.5),
            bytes,
            ..StoreResults::default()
        });
        stores.push(store);
    }
    for _ in 0..arguments.rounds {
        for (number, (tags, interval_s)) in QUERIES.into_iter().enumerate() {
            for (store, results) in stores.iter_mut().zip(&mut results) {
                let (took, rows) = store
                    .query(tags, from_ms, i64::try_from(interval_s * 1_000)?)
                    .await?;
                let mismatch = difference(&rows, &generator.expected_rows[number]);
                ensure!(
                    mismatch.is_none(),
                    "{} returned a wrong result: {}",
                    results.name,
                    mismatch.unwrap_or_default()
                );
                results.query_times[number].add(took);
            }
        }
    }
    let report = report(&results, arguments, host_info::flush_time(dir.path())?);
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "day", &report)?;
    }
    stores.into_iter().try_for_each(|store| store.finish())
}

#[derive(Clone, Copy)]
enum Kind {
    Labkeeper,
    Victoria,
    Influx,
    DuckDb,
}

/// Imports the day into several fresh instances of one database, one after another. Returns the
/// last instance and the duration of each import.
async fn import_repeatedly(
    kind: Kind,
    dir: &Path,
    batches: &[Batch],
) -> anyhow::Result<(Box<dyn Store>, Distribution)> {
    let mut import_times = Distribution::default();
    let mut import_once = async || {
        let dir = tempfile::tempdir_in(dir)?.keep();
        let mut store: Box<dyn Store> = match kind {
            Kind::Labkeeper => Box::new(labkeeper::Labkeeper::start(&dir).await?),
            Kind::Victoria => Box::new(victoria::Victoria::start(&dir).await?),
            Kind::Influx => Box::new(influx::Influx::start(&dir).await?),
            Kind::DuckDb => Box::new(duckdb::DuckDb::start(&dir)?),
        };
        import_times.add(store.import(batches).await?);
        anyhow::Ok(store)
    };
    for _ in 1..IMPORTS {
        import_once().await?.finish()?;
    }
    Ok((import_once().await?, import_times))
}

/// Generates the samples, and the expected results of the queries.
struct SampleGenerator {
    at_ms: i64,
    state: u64,
    hundredths: Vec<i32>,
    /// The expected result of each query.
    expected_rows: [Rows; QUERIES.len()],
    batches: usize,
}

impl SampleGenerator {
    fn new(from_ms: i64) -> Self {
        let hundredths = (0..).take(TAGS).map(|tag| 2_000 + 100 * tag).collect();
        let rows =
            QUERIES.map(|(tags, interval_s)| vec![[0.0; 3]; tags * BATCHES * BATCH_S / interval_s]);
        Self {
            at_ms: from_ms,
            state: 1,
            hundredths,
            expected_rows: rows,
            batches: 0,
        }
    }

    /// Generates temperatures that drift by up to 0.03 per second, as a 16-bit sensor would report
    /// them.
    fn next_batch(&mut self) -> Batch {
        let mut values = Vec::with_capacity(TAGS);
        for tag in 0..TAGS {
            let column: Vec<f64> = (0..BATCH_S).map(|_| self.next_value(tag)).collect();
            for ((tags, interval_s), rows) in QUERIES
                .into_iter()
                .zip(&mut self.expected_rows)
                .filter(|((tags, _), _)| tag < *tags)
            {
                let first_row = tag * rows.len() / tags + self.batches * BATCH_S / interval_s;
                for (row, interval) in rows[first_row..].iter_mut().zip(column.chunks(interval_s)) {
                    let min = interval.iter().copied().fold(f64::INFINITY, f64::min);
                    let max = interval.iter().copied().fold(f64::NEG_INFINITY, f64::max);
                    *row = [
                        min,
                        max,
                        interval.iter().sum::<f64>() / interval.len() as f64,
                    ];
                }
            }
            values.push(column);
        }
        let batch = Batch {
            from_ms: self.at_ms,
            values,
        };
        self.at_ms += i64::try_from(BATCH_S * 1_000).unwrap_or_default();
        self.batches += 1;
        batch
    }

    fn next_value(&mut self, tag: usize) -> f64 {
        // The xorshift64 generator produces the same values in every run.
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.hundredths[tag] += i32::try_from(self.state % 7).unwrap_or_default() - 3;
        f64::from(self.hundredths[tag]) / 100.0
    }
}

/// Returns the name of a tag within its device.
fn tag_name(tag: usize) -> String {
    format!("temperature_{tag:02}")
}

/// Describes the first difference between two results. It allows a tolerance, because the order of
/// summation changes the last digits.
fn difference(actual: &[[f64; 3]], expected: &[[f64; 3]]) -> Option<String> {
    if actual.len() != expected.len() {
        return Some(format!(
            "{} rows instead of {}",
            actual.len(),
            expected.len()
        ));
    }
    let is_same =
        |(a, b): (&[f64; 3], &[f64; 3])| a.iter().zip(b).all(|(a, b)| (a - b).abs() < 1e-6);
    let index = actual
        .iter()
        .zip(expected)
        .position(|rows| !is_same(rows))?;
    Some(format!(
        "{:?} in row {index} instead of {:?}",
        actual[index], expected[index]
    ))
}

/// Returns the disk space that the files below a directory occupy. Counts allocated blocks, because
/// some files are sparse.
fn disk_usage(path: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() {
            disk_usage(&entry.path())?
        } else {
            512 * metadata.blocks()
        };
    }
    Ok(bytes)
}

fn report(results: &[StoreResults], arguments: &DayArgs, flush: Duration) -> String {
    let samples = (TAGS * BATCHES * BATCH_S) as f64;
    let median = |times: &Distribution| times.quantile(0.5).as_secs_f64();
    // Each metric's value, and whether higher is better.
    let row = |store: &StoreResults| {
        let import_metrics = [
            (samples / store.import_time.as_secs_f64() / 1e6, true),
            (store.bytes as f64 / samples, false),
        ];
        import_metrics
            .into_iter()
            .chain(
                store
                    .query_times
                    .iter()
                    .map(|times| (median(times) * 1e3, false)),
            )
            .collect::<Vec<_>>()
    };
    let mut text = report_intro(arguments, flush);
    let labkeeper_row = row(&results[0]);
    for (index, results) in results.iter().enumerate() {
        let _ = write!(text, "| {} |", results.name);
        for ((cell, more_is_better), (labkeeper_cell, _)) in
            row(results).into_iter().zip(&labkeeper_row)
        {
            let ratio = if more_is_better {
                labkeeper_cell / cell
            } else {
                cell / labkeeper_cell
            };
            let _ = if index == 0 {
                write!(text, " {cell:.2} |")
            } else {
                write!(text, " {cell:.2} ({ratio:.1}) |")
            };
        }
        text.push('\n');
    }
    text
}

fn report_intro(arguments: &DayArgs, flush: Duration) -> String {
    format!(
        "## One day of samples, compared with time series databases\n\n\
         A client on this machine imports one day of {TAGS} tags at 1 Hz ({} samples). It sends half an hour of all tags per batch and waits for each\n\
         response, until the whole day is synced to disk. Only one database imports at a time. The databases are then queried in turn for the minimum, maximum\n\
         and mean of each 15-minute interval, and of each minute. All return the same results (checked). For multiples of five minutes, Labkeeper reads the\n\
         rollups that its files store next to the samples. For one minute it reads the raw samples, as the other databases always do.\n\n\
         | | input format | acknowledges samples | query interface |\n\
         |---|---|---|---|\n\
         | Labkeeper, one node | columns, over gRPC | once they are synced to its disk | gRPC |\n\
         | VictoriaMetrics | JSON lines with columns, over HTTP | when they are in memory; a snapshot at the end forces a sync | MetricsQL's `rollup`, without its cache |\n\
         | InfluxDB | its line protocol, over HTTP | once its log is synced (`wal-fsync-delay = 0s`, its default) | InfluxQL, `group by time` |\n\
         | DuckDB | rows that are already in an in-memory table of its process | once its log is synced | SQL, in its own process |\n\n\
         The time to encode the samples in these formats is not counted. Sizes are measured after compaction. VictoriaMetrics was forced to merge, and\n\
         InfluxDB was configured to compact after ten seconds instead of hours. Labkeeper merges when a day is over. DuckDB's size is that of a sorted Parquet\n\
         file, compressed with zstd.\n\n\
         - Machine: {}; one flush of 4 KiB takes {} us.\n\
         - Medians of {IMPORTS} imports, each into a fresh database, and of {} rounds of queries. The factor in brackets is Labkeeper's advantage; below 1, Labkeeper is worse.\n\n\
         | | million samples per second, synced | bytes per sample | 1 tag by 15 minutes, ms | {TAGS} tags by 15 minutes, ms | 1 tag by minutes, ms |\n\
         |---|--:|--:|--:|--:|--:|\n",
        TAGS * BATCHES * BATCH_S,
        host_info::describe(),
        flush.as_micros(),
        arguments.rounds,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_rows_match_the_samples_and_report_shows_ratios() {
        let mut generator = SampleGenerator::new(0);
        let batch = generator.next_batch();
        let min = batch.values[1][900..]
            .iter()
            .copied()
            .fold(f64::INFINITY, f64::min);
        assert_eq!(generator.expected_rows[1][96 + 1][0], min);
        let times = |ms| {
            let mut times = Distribution::default();
            times.add(Duration::from_millis(ms));
            times
        };
        let results = |name: &str, ms| StoreResults {
            name: name.into(),
            import_time: Duration::from_millis(ms),
            bytes: ms * 8_640_000,
            query_times: std::array::from_fn(|_| times(ms)),
        };
        let arguments = DayArgs {
            rounds: 1,
            disk: "target".into(),
            write: None,
        };
        let report = report(
            &[results("us", 1), results("them", 2)],
            &arguments,
            Duration::ZERO,
        );
        assert!(
            report.ends_with(
                "| us | 8640.00 | 1.00 | 1.00 | 1.00 | 1.00 |\n| them | 4320.00 (2.0) | 2.00 (2.0) | 2.00 (2.0) | 2.00 (2.0) | 2.00 (2.0) |\n"
            ),
            "{report}"
        );
    }
}
