//! Measures how long a burst of alarms takes to reach subscribers. 10,000 alarm conditions of one
//! device become true in a single reading.
//!
//! ```text
//!   register written ─► polled ─► detected at the owner ─► reported, 1,000 per entry ─► applied on each node ─► its subscriber
//! ```
//!
//! Each node has one subscriber, which must receive every alarm exactly once and in journal order.
//! The report shows the latency next to its theoretical minimum, and the nodes' memory after each
//! round.

use crate::{AlarmsArgs, host_info};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, value::Kind};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::distribution::{Distribution, ROW_HEADER};
use labkeeper_tests::harness::alarms::{journal, service};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Client, Cluster, Lab, Setup, doc_section};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::Streaming;

/// The number of tags that read the same register, and the number of alarms on each.
const TAGS: usize = 1_000;
const ALARMS_PER_TAG: usize = 10;
const ALARMS: usize = TAGS * ALARMS_PER_TAG;
const SETPOINT: &str = "cryo/bank-cryo/s00";
/// The timeout for a burst, which is a hundred times its expected duration.
const BURST_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs the benchmark, prints the report, and writes it to a file if requested.
///
/// # Errors
/// Fails if the cluster does not start, or an alarm is missing, duplicated or out of order.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &AlarmsArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let mut cluster = Setup::new(3, lab()?)
        .in_dir(dir.path().to_path_buf())
        .start()
        .await?;
    until_controlled(&cluster.clients(), SETPOINT, 50, Instant::now()).await?;
    let mut subscribers = Vec::new();
    for client in cluster.clients() {
        subscribers.push(Subscriber::new(client).await?);
    }
    let mut times = Latencies::default();
    let mut memory = vec![max_resident_mb(&mut cluster)?];
    for round in 1..=arguments.rounds {
        let last = burst(&cluster, &mut subscribers, &mut times).await?;
        memory.push(max_resident_mb(&mut cluster)?);
        eprintln!(
            "round {round}: {ALARMS} alarms at the last subscriber after {} ms",
            last.as_millis()
        );
    }
    let report = report(
        &times,
        &memory,
        arguments,
        host_info::flush_time(dir.path())?,
    );
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "alarms", &report)?;
    }
    cluster.finish()
}

/// Delivery latencies, measured from the moment at which the client learns that the register was
/// written.
#[derive(Default)]
struct Latencies {
    first: Distribution,
    half: Distribution,
    all: Distribution,
}

/// Raises all alarms, checks their delivery, and clears them again. Returns how long the slowest
/// subscriber waited for the last alarm.
async fn burst(
    cluster: &Cluster,
    subscribers: &mut [Subscriber],
    times: &mut Latencies,
) -> anyhow::Result<Duration> {
    let started = write(cluster, 200).await?;
    let mut last = Duration::ZERO;
    for subscriber in subscribers.iter_mut() {
        let arrivals = subscriber.wait_for_active(ALARMS).await?;
        let at = |n: usize| {
            arrivals.get(n).map_or(Duration::ZERO, |(at, _)| {
                at.saturating_duration_since(started)
            })
        };
        [
            (&mut times.first, 0),
            (&mut times.half, ALARMS / 2),
            (&mut times.all, ALARMS - 1),
        ]
        .into_iter()
        .for_each(|(s, n)| s.add(at(n)));
        last = last.max(at(ALARMS - 1));
        let received: Vec<&str> = arrivals.iter().map(|(_, alarm)| alarm.as_str()).collect();
        let entries = journal(&subscriber.client).await?;
        let journal_order: Vec<&str> = entries
            .iter()
            .rev()
            .filter(|entry| entry.transition == "RAISED")
            .map(|entry| entry.alarm.as_str())
            .collect();
        // The journal retains exactly as many rows as the burst has, so each unrelated row
        // displaces the oldest one.
        ensure!(
            journal_order.len() + 100 >= ALARMS,
            "the journal has only {} rows of the burst",
            journal_order.len()
        );
        ensure!(
            received.ends_with(&journal_order[journal_order.len().saturating_sub(ALARMS)..]),
            "the alarms were not delivered in journal order"
        );
    }
    write(cluster, 50).await?;
    for subscriber in subscribers.iter_mut() {
        subscriber.wait_for_active(0).await?;
    }
    Ok(last)
}

/// Writes the register that all alarms watch, and returns the time at which the write was
/// confirmed.
async fn write(cluster: &Cluster, value: u64) -> anyhow::Result<Instant> {
    let request = v1::SetSetpointRequest {
        wait: v1::WaitLevel::Written.into(),
        ..setpoint(SETPOINT, Kind::Unsigned(value))
    };
    let command = cluster.nodes[cluster.leader().await?]
        .client
        .set(request)
        .await?;
    ensure!(
        command.state() >= v1::CommandState::Written
            && command.state() <= v1::CommandState::Verified,
        "{command:?}"
    );
    Ok(Instant::now())
}

/// Watches the alarms of one node. A separate task reads the stream, so that checking one
/// subscriber does not delay another.
struct Subscriber {
    client: Client,
    messages: tokio::sync::mpsc::UnboundedReceiver<(Instant, v1::WatchAlarmsResponse)>,
    active: BTreeSet<String>,
}

impl Subscriber {
    async fn new(client: Client) -> anyhow::Result<Self> {
        let stream = service(&client)
            .watch_alarms(v1::WatchAlarmsRequest::default())
            .await?
            .into_inner();
        let (sender, messages) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(forward(stream, sender));
        Ok(Self {
            client,
            messages,
            active: BTreeSet::new(),
        })
    }

    /// Waits until `wanted` alarms are active. Returns the alarms that became active, in order of
    /// delivery, with their arrival times.
    async fn wait_for_active(&mut self, wanted: usize) -> anyhow::Result<Vec<(Instant, String)>> {
        let mut arrivals = Vec::with_capacity(ALARMS);
        while self.active.len() != wanted {
            let next = timeout(BURST_TIMEOUT, self.messages.recv()).await;
            let (at, message) = next
                .with_context(|| format!("{} of {wanted} alarms are active", self.active.len()))?
                .context("the stream ended")?;
            for alarm in message
                .alarms
                .into_iter()
                .filter(|alarm| alarm.alarm.contains("/high-"))
            {
                if !alarm.active {
                    self.active.remove(&alarm.alarm);
                } else if self.active.insert(alarm.alarm.clone()) {
                    arrivals.push((at, alarm.alarm));
                }
            }
        }
        Ok(arrivals)
    }
}

async fn forward(
    mut stream: Streaming<v1::WatchAlarmsResponse>,
    to: tokio::sync::mpsc::UnboundedSender<(Instant, v1::WatchAlarmsResponse)>,
) {
    while let Ok(Some(message)) = stream.message().await {
        if to.send((Instant::now(), message)).is_err() {
            return;
        }
    }
}

/// Returns a lab with one device that has a thousand tags on one register, and ten limit alarms on
/// each tag.
fn lab() -> anyhow::Result<Lab> {
    let mut text = String::new();
    for tag in 0..TAGS {
        writeln!(
            text,
            "\n[devices.bank-cryo.tags.seen-{tag:03}]\nregister = \"holding:0\"\ntype = \"u32\"\nalarms = ["
        )?;
        for (n, limit) in (100..).take(ALARMS_PER_TAG).enumerate() {
            let keys = "type = \"hi\", deadband = 5.0, priority = \"high\", guidance = \"Lower the setpoint.\"";
            writeln!(
                text,
                "  {{ name = \"high-{n}\", limit = {limit}.0, {keys} }},"
            )?;
        }
        text.push_str("]\n");
    }
    Ok(Lab::empty()
        .segment("cryo", "lab-a")
        .bank("cryo", "bank-cryo")?
        .text(&text))
}

/// Returns the resident memory of the largest node, in MB.
fn max_resident_mb(cluster: &mut Cluster) -> anyhow::Result<u64> {
    let all = cluster
        .nodes
        .iter_mut()
        .map(|node| usage::resident_bytes(node.process()?.id()))
        .collect::<anyhow::Result<Vec<_>>>()?;
    Ok(all.into_iter().max().context("a cluster has nodes")? / 1_000_000)
}

fn report(times: &Latencies, memory: &[u64], arguments: &AlarmsArgs, flush: Duration) -> String {
    let mut text = String::from(INTRO);
    let _ = write!(
        text,
        "\n- Machine: {}; load average at the end: {}.\n- Labkeeper {}, with three nodes and the simulated device on this machine; {} bursts.\n\
         - Theoretical minimum: half of the 100 ms poll interval, ten log entries of 1,000 alarm reports each at two flushes of {} us, and 50 ms of batching for each subscriber.\n\n",
        host_info::describe(),
        host_info::load_average(),
        env!("CARGO_PKG_VERSION"),
        arguments.rounds,
        flush.as_micros()
    );
    let _ = writeln!(
        text,
        "| milliseconds since the register was written | {ROW_HEADER}\n|---|--:|--:|--:|--:|--:|"
    );
    for (name, latencies) in [
        ("first alarm", &times.first),
        ("half of the alarms", &times.half),
        ("all 10,000 alarms", &times.all),
    ] {
        let _ = writeln!(
            text,
            "| {name} delivered to a subscriber {}",
            latencies.row()
        );
    }
    let memory: Vec<String> = memory.iter().map(u64::to_string).collect();
    let _ = write!(
        text,
        "\nMemory of the largest node in MB, before the first burst and after each burst: {}.\n",
        memory.join(", ")
    );
    text
}

const INTRO: &str = "\
## Burst of 10,000 alarms

One register is written, and the 10,000 alarms that watch it become active in a single reading. Each node has a `WatchAlarms` subscriber,
which receives every alarm exactly once and in journal order (checked in every burst). The target is to deliver all of them within five seconds.
Run with `labkeeper-bench alarms`.
";
