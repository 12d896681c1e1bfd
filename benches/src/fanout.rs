//! Measures the cost of sending 10,000 values that change ten times a second to 1, 10 and 50
//! subscribers, compared with NATS and an EPICS server.
//!
//! ```text
//!   device ─► node ─┬─ WatchTags ───► gRPC clients: value, time and quality of each tag, by name or in columns
//!                   └─ live socket ─► web UI clients: the same in narrower columns
//!   publisher ─► nats-server ─┬─ one message per tag ─► subscribers
//!                             └─ one message for all ─► subscribers
//!   p4p server, an array of numbers ─► monitors
//! ```
//!
//! The subscribers decode only as much as they need to count values, so that fifty of them and the
//! server fit on two cores. The benchmark measures the server's own CPU time.

mod epics;
mod grpc_clients;
mod nats;
mod scan;
mod web_clients;

use crate::{FanoutArgs, host_info};
use anyhow::{Context as _, ensure};
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Cluster, Lab, Setup, doc_section};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// The number of values, and how often each changes per second.
const TAGS: usize = 10_000;
const RATE_HZ: u32 = 10;
/// The numbers of subscribers. Zero comes first, to measure the server's baseline.
const SUBSCRIBERS: [usize; 4] = [0, 1, 10, 50];
/// The time for a server and its new subscribers to settle. The initial snapshots are large.
const WARM_UP: Duration = Duration::from_secs(2);

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &FanoutArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let duration = Duration::from_secs_f64(arguments.seconds);
    let mut report = report_intro(arguments);
    measure_labkeeper(dir.path(), duration, &mut report).await?;
    for (name, is_batched) in [
        ("NATS, one message per value", false),
        ("NATS, one message for all values", true),
    ] {
        let (broker, url) = nats::start(dir.path()).await?;
        let server = broker.id().context("nats-server is not running")?;
        let _publisher = AbortOnDropHandle::new(tokio::spawn(nats::publish(url, is_batched)));
        let mut rows = Rows::new(name);
        for count in SUBSCRIBERS {
            rows.add(
                count,
                measure(server, count, duration, |tally| {
                    nats::subscribe(url, is_batched, tally)
                })
                .await?,
                &mut report,
            );
        }
    }
    let mut rows = Rows::new("EPICS PVAccess (p4p), one array of numbers");
    let epics = epics::Epics::start().await?;
    for count in SUBSCRIBERS {
        rows.add(count, epics.measure(count, duration).await?, &mut report);
    }
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "fanout", &report)?;
    }
    Ok(())
}

/// Measures gRPC clients and web UI clients against one Labkeeper node.
async fn measure_labkeeper(
    dir: &Path,
    duration: Duration,
    report: &mut String,
) -> anyhow::Result<()> {
    let mut tags = String::new();
    for tag in 0..TAGS {
        writeln!(
            tags,
            "value-{tag:04} = {{ register = \"holding:0\", type = \"u32\", record = false }}"
        )?;
    }
    let lab = Lab::empty()
        .segment("hall", "lab-a")
        .device("hall", "rack", "bank", &tags)?;
    let device = *lab.devices().first().context("a device")?;
    let mut cluster = Setup::new(1, lab)
        .with_default_lease()
        .in_dir(dir.to_path_buf())
        .start()
        .await?;
    let _writer = AbortOnDropHandle::new(tokio::spawn(keep_changing_register(device)));
    let server = cluster.nodes[0].process()?.id();
    let ownership = cluster.owner_and_epoch("hall").await?;
    let grpc = cluster.nodes[0].grpc.address();
    let live = cluster.nodes[0]
        .client
        .url("/api/v1/live")
        .replace("http://", "ws://");
    let mut rows = Rows::new("Labkeeper, gRPC clients (`WatchTags`), in columns");
    for count in SUBSCRIBERS {
        rows.add(
            count,
            measure(server, count, duration, |tally| {
                grpc_clients::in_columns(grpc, tally)
            })
            .await?,
            report,
        );
    }
    let mut rows = Rows::new("Labkeeper, gRPC clients (`WatchTags`), by name");
    for count in SUBSCRIBERS {
        rows.add(
            count,
            measure(server, count, duration, |tally| {
                grpc_clients::by_name(grpc, tally)
            })
            .await?,
            report,
        );
    }
    let mut rows = Rows::new("Labkeeper, web UI clients (live socket)");
    for count in SUBSCRIBERS {
        rows.add(
            count,
            measure(server, count, duration, |tally| {
                web_clients::subscribe(live.clone(), tally)
            })
            .await?,
            report,
        );
    }
    // Subscribers must not cause an owner to lose its lease.
    ensure!(
        cluster.owner_and_epoch("hall").await? == ownership,
        "the segment changed its owner or epoch during the benchmark"
    );
    Cluster::finish(cluster)
}

/// Writes the register that all tags read, more often than it is polled, so that each poll finds a
/// new value.
async fn keep_changing_register(device: SocketAddr) -> anyhow::Result<()> {
    for value in 0u32.. {
        let [high, low] =
            [value >> 16, value & 0xffff].map(|word| u16::try_from(word).unwrap_or_default());
        Plant::write_directly(device, 0, &[high, low]).await?;
        sleep(Duration::from_secs(1) / RATE_HZ / 3).await;
    }
    Ok(())
}

/// Counts the samples that all subscribers have received.
#[derive(Default)]
struct Tally {
    samples: AtomicU64,
    /// The latencies from reading or publishing a value to its arrival at a subscriber. One value
    /// is measured in each received chunk.
    latencies: Mutex<Distribution>,
}

impl Tally {
    fn add(&self, samples: u64) {
        self.samples.fetch_add(samples, Ordering::Relaxed);
    }

    fn add_latency(&self, since_unix_ns: i64) {
        let latency = unix_ns().saturating_sub(since_unix_ns);
        if let Ok(mut latencies) = self.latencies.lock() {
            latencies.add(Duration::from_nanos(
                u64::try_from(latency).unwrap_or_default(),
            ));
        }
    }
}

fn unix_ns() -> i64 {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(now.as_nanos()).unwrap_or(i64::MAX)
}

/// The result of one measurement.
struct FanoutResult {
    /// The server's CPU time, in seconds per second.
    cores: f64,
    /// The fraction of all values that the subscribers received.
    delivered: f64,
    p50: Duration,
    p99: Duration,
}

/// Starts `count` subscribers, and measures once they have settled.
async fn measure<F>(
    server: u32,
    count: usize,
    duration: Duration,
    subscribe: impl Fn(Arc<Tally>) -> F,
) -> anyhow::Result<FanoutResult>
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let tally = Arc::new(Tally::default());
    let mut subscribers = JoinSet::new();
    (0..count).for_each(|_| drop(subscribers.spawn(subscribe(tally.clone()))));
    sleep(WARM_UP).await;
    if let Ok(mut latencies) = tally.latencies.lock() {
        *latencies = Distribution::default();
    }
    let started = Instant::now();
    let before = tally.samples.load(Ordering::Relaxed);
    let used = usage::cpu_time(server)?;
    sleep(duration).await;
    let used = usage::cpu_time(server)?.saturating_sub(used);
    let samples = tally.samples.load(Ordering::Relaxed) - before;
    let seconds = started.elapsed().as_secs_f64();
    // A broker may disconnect a slow subscriber. That shows up as a lower delivered fraction.
    ensure!(
        count == 0 || samples > 0,
        "no subscriber received any values: {:?}",
        subscribers.try_join_next()
    );
    let expected = (count * TAGS) as f64 * f64::from(RATE_HZ) * seconds;
    let latencies = tally
        .latencies
        .lock()
        .map(|latencies| latencies.clone())
        .unwrap_or_default();
    Ok(FanoutResult {
        cores: used.as_secs_f64() / seconds,
        delivered: samples as f64 / expected,
        p50: latencies.quantile(0.5),
        p99: latencies.quantile(0.99),
    })
}

/// Writes the report rows of one server.
struct Rows {
    name: &'static str,
    baseline_cores: f64,
}

impl Rows {
    const fn new(name: &'static str) -> Self {
        Self {
            name,
            baseline_cores: 0.0,
        }
    }

    #[expect(clippy::print_stderr, reason = "progress")]
    fn add(&mut self, count: usize, result: FanoutResult, report: &mut String) {
        let FanoutResult {
            cores,
            delivered,
            p50,
            p99,
        } = result;
        eprintln!("{}: {count} subscribers: {cores:.3} cores", self.name);
        if count == 0 {
            self.baseline_cores = cores;
            return;
        }
        let [p50, p99] = [p50, p99].map(|latency| latency.as_secs_f64() * 1e3);
        // Writing into a String cannot fail.
        let _ = writeln!(
            report,
            "| {} | {count} | {:.2} | {:.2} | {:.0} % | {p50:.0} / {p99:.0} |",
            self.name,
            self.baseline_cores,
            cores - self.baseline_cores,
            delivered * 100.0
        );
    }
}

fn report_intro(arguments: &FanoutArgs) -> String {
    format!(
        "{INTRO}\n- Machine: {}; load average at the start: {}.\n- Labkeeper {}, {}, p4p 4.3.0; {} s per measurement, after {} s of warm-up.\n\n{COLUMNS}",
        host_info::describe(),
        host_info::load_average(),
        env!("CARGO_PKG_VERSION"),
        nats::version(),
        arguments.seconds,
        WARM_UP.as_secs()
    )
}

const INTRO: &str = "\
## Fan-out of live values, compared with NATS and EPICS

10,000 values all change ten times a second, and every subscriber receives all of them. Cores are the server's CPU time per second: the baseline
without subscribers, and the additional time with them. Labkeeper polls, evaluates and stores the values itself, whereas the other servers are given them.
A gRPC client receives the value, time and quality of each tag. That takes 22 bytes in columns, as the Python package requests them, or about 55
with the tag's name, as for a NATS subscriber. The web UI receives columns of 13 bytes per value, and an EPICS client an array of plain 8-byte numbers.
Subscribers decode only as much as they need to count values. The target is 0.1 additional cores for fifty subscribers. Run with `labkeeper-bench fanout`.
";

const COLUMNS: &str = "\
| | subscribers | baseline cores | additional cores | delivered | latency in ms, p50 / p99 |
|---|--:|--:|--:|--:|--:|
";
