//! Measures the latency of one write to a device's register, compared with EPICS and with a script
//! that uses Modbus directly.
//!
//! ```text
//!   pymodbus ─► device                                          a standalone script: no other system sees the write
//!   p4p ─► softIOC (memory)                                     an EPICS put with completion
//!   p4p ─► softIOC ─► device                                    the same, whose record writes the register before it completes
//!   gRPC ─► Labkeeper: log on a majority ─► owner ─► device     a setpoint: to `committed`, to the register, and to `written`
//! ```
//!
//! All contestants write sequentially to the same simulated device, and wait for each response.
//! Only Labkeeper's write is replicated, checked against limits and audited, and survives a crash
//! of the process that accepted it. The cost of the commit is therefore reported separately.
//!
//! The time at which the register changed comes from the device's write log, which uses the same
//! host clock. The client learns that a setpoint is `written` only after the owner's report has
//! been committed too.

use crate::epics::Python;
use crate::{WritesArgs, host_info};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{CommandState, WaitLevel};
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::plant::Write;
use labkeeper_tests::{Client, Cluster, Lab, Setup, doc_section};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

/// The prefix of the tags that Labkeeper writes. Consecutive writes use different tags, so that
/// none waits for another.
const TAG_PREFIX: &str = "cryo/bank-cryo/s";

/// The contestants, in the order of the report.
const CONTESTANTS: [(&str, Contestant); 9] = [
    ("pymodbus, direct write", Contestant::Modbus),
    (
        "EPICS: p4p put to a softIOC, in memory only",
        Contestant::Epics("LAB:MEM"),
    ),
    (
        "EPICS: the same, with a record that writes the register",
        Contestant::Epics("LAB:REG"),
    ),
    (
        "Labkeeper, owner is the leader: committed",
        Contestant::Labkeeper(EntryNode::Owner, EndEvent::Committed),
    ),
    (
        "Labkeeper, owner is the leader: register changed",
        Contestant::Labkeeper(EntryNode::Owner, EndEvent::Register),
    ),
    (
        "Labkeeper, owner is the leader: confirmed as written",
        Contestant::Labkeeper(EntryNode::Owner, EndEvent::Written),
    ),
    (
        "Labkeeper, through another node: committed",
        Contestant::Labkeeper(EntryNode::Other, EndEvent::Committed),
    ),
    (
        "Labkeeper, through another node: register changed",
        Contestant::Labkeeper(EntryNode::Other, EndEvent::Register),
    ),
    (
        "Labkeeper, through another node: confirmed as written",
        Contestant::Labkeeper(EntryNode::Other, EndEvent::Written),
    ),
];

#[derive(Clone, Copy)]
enum Contestant {
    Modbus,
    Epics(&'static str),
    Labkeeper(EntryNode, EndEvent),
}

#[derive(Clone, Copy)]
enum EntryNode {
    Owner,
    Other,
}

/// The event that ends the measurement of a write.
#[derive(Clone, Copy, PartialEq)]
enum EndEvent {
    /// The client has received the confirmation of the commit.
    Committed,
    /// The device has received the write.
    Register,
    /// The client has received the confirmation that the device has the value.
    Written,
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &WritesArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let lab = Lab::empty()
        .segment("cryo", "lab-a")
        .bank("cryo", "bank-cryo")?;
    let device = lab.devices().first().context("a device")?.port();
    let cluster = Setup::new(3, lab)
        .in_dir(dir.path().to_path_buf())
        .start()
        .await?;
    let peers = PeerPrograms::start(device).await?;
    let mut results: BTreeMap<usize, Distribution> = BTreeMap::new();
    for round in 1..=arguments.rounds {
        for (index, (name, contestant)) in CONTESTANTS.iter().enumerate() {
            let times = match contestant {
                Contestant::Modbus => {
                    peers
                        .time_writes("modbus_write.py", &device.to_string(), arguments.writes)
                        .await?
                }
                Contestant::Epics(pv) => peers.time_writes("put.py", pv, arguments.writes).await?,
                Contestant::Labkeeper(entry_node, end_event) => {
                    measure_labkeeper(&cluster, *entry_node, *end_event, arguments.writes).await?
                }
            };
            let mut round_times = Distribution::default();
            times.iter().for_each(|time| round_times.add(*time));
            eprintln!(
                "round {round}: {name}: median {} us",
                round_times.quantile(0.5).as_micros()
            );
            times
                .into_iter()
                .for_each(|time| results.entry(index).or_default().add(time));
        }
    }
    let report = report(&results, arguments);
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "writes", &report)?;
    }
    cluster.finish()
}

/// Sends setpoints sequentially and returns their latencies. Each goes to a different tag than the
/// previous one, whose read-back may still be in progress.
async fn measure_labkeeper(
    cluster: &Cluster,
    entry_node: EntryNode,
    end_event: EndEvent,
    count: usize,
) -> anyhow::Result<Vec<Duration>> {
    let leader = cluster.leader().await?;
    let owner = cluster.owner("cryo").await?;
    let node = match entry_node {
        EntryNode::Owner => owner,
        EntryNode::Other => (0..cluster.nodes.len())
            .find(|node| *node != leader && *node != owner)
            .context("three nodes")?,
    };
    let client: &Client = &cluster.nodes[node].client;
    let (wait, wanted) = match end_event {
        EndEvent::Committed => (WaitLevel::Committed, CommandState::Committed),
        EndEvent::Register | EndEvent::Written => (WaitLevel::Written, CommandState::Written),
    };
    let mut times = Vec::with_capacity(count);
    let mut start_times = Vec::with_capacity(count);
    for n in 0..count {
        let request = v1::SetSetpointRequest {
            wait: wait.into(),
            ..setpoint(
                &format!("{TAG_PREFIX}{:02}", tag_number(n)),
                Kind::Unsigned(n as u64),
            )
        };
        start_times.push(SystemTime::now().duration_since(UNIX_EPOCH)?);
        let started = Instant::now();
        let command = client.set(request).await?;
        times.push(started.elapsed());
        ensure!(
            command.state() >= wanted && command.state() <= CommandState::Verified,
            "{command:?}"
        );
    }
    if end_event == EndEvent::Register {
        register_latencies(cluster, &start_times).await
    } else {
        Ok(times)
    }
}

const fn tag_number(n: usize) -> usize {
    4 + n % 8
}

/// Returns how long each write took to reach its register, according to the device's write log.
async fn register_latencies(
    cluster: &Cluster,
    start_times: &[Duration],
) -> anyhow::Result<Vec<Duration>> {
    let writes = cluster.plant.logged_writes()?;
    let first = start_times.first().copied().unwrap_or_default();
    let time_of =
        |write: &Write| Duration::from_nanos(u64::try_from(write.time_unix_ns).unwrap_or_default());
    let mut writes = writes.iter().filter(|write| time_of(write) >= first);
    let mut arrivals = Vec::with_capacity(start_times.len());
    for (n, started) in start_times.iter().enumerate() {
        // A setpoint occupies two registers, with the high word first.
        let is_match = |write: &&Write| {
            usize::from(write.address) == 2 * tag_number(n)
                && write.values.last().copied() == u16::try_from(n).ok()
        };
        let write = writes
            .by_ref()
            .find(is_match)
            .with_context(|| format!("write {n} is not in the device's log"))?;
        arrivals.push(time_of(write).saturating_sub(*started));
    }
    Ok(arrivals)
}

/// The programs of the other systems.
struct PeerPrograms {
    python: Python,
    // Killed when dropped.
    _ioc: Child,
}

impl PeerPrograms {
    async fn start(device: u16) -> anyhow::Result<Self> {
        let python = Python::new()?;
        let mut ioc = python.spawn("ioc.py", &[&device.to_string()])?;
        let mut lines = BufReader::new(ioc.stdout.take().context("a piped stdout")?).lines();
        while lines.next_line().await?.context("the softIOC has exited")? != "ready" {}
        Ok(Self { python, _ioc: ioc })
    }

    /// Runs a script that prints the latency of each of its writes.
    async fn time_writes(
        &self,
        script: &str,
        target: &str,
        count: usize,
    ) -> anyhow::Result<Vec<Duration>> {
        let output = self
            .python
            .run(script, &[target, &count.to_string()])
            .await?;
        output
            .trim_matches(['[', ']'])
            .split(',')
            .map(|ns| Ok(Duration::from_nanos(ns.trim().parse()?)))
            .collect()
    }
}

fn report(results: &BTreeMap<usize, Distribution>, arguments: &WritesArgs) -> String {
    let mut text = String::from(INTRO);
    let _ = write!(
        text,
        "\n- Machine: {}.\n- Labkeeper {}, p4p 4.3.0, softIOC 4.7.2 (EPICS 7.0.10), pymodbus 3.11.4; {} alternating rounds of {} writes each.\n\n",
        host_info::describe(),
        env!("CARGO_PKG_VERSION"),
        arguments.rounds,
        arguments.writes
    );
    let _ = writeln!(text, "| microseconds | p50 | p99 |\n|---|--:|--:|");
    let quantile_us = |index: usize, quantile: f64| {
        results
            .get(&index)
            .map_or(0, |times| times.quantile(quantile).as_micros())
    };
    for (index, (name, _)) in CONTESTANTS.iter().enumerate() {
        let _ = writeln!(
            text,
            "| {name} | {} | {} |",
            quantile_us(index, 0.5),
            quantile_us(index, 0.99)
        );
    }
    let describe_offset = |committed: usize, written: usize| {
        let committed = quantile_us(committed, 0.5);
        let written = quantile_us(written, 0.5);
        let when = if written < committed {
            "before"
        } else {
            "after"
        };
        format!("{} us {when} that response", written.abs_diff(committed))
    };
    let _ = write!(
        text,
        "\nThe client's time until the `committed` response is an upper bound for the commit. The register changed {} when the owner\n\
         is the leader, and {} through another node (medians). The owner writes while the response is still in transit.\n",
        describe_offset(3, 4),
        describe_offset(6, 7)
    );
    let ratio = |index: usize| quantile_us(index, 0.5) as f64 / quantile_us(2, 0.5) as f64;
    let _ = write!(
        text,
        "\nThe median time until the register changes is {:.2} times that of the EPICS put that writes the register when the owner is the leader,\n\
         and {:.2} times through another node. The EPICS time also includes the response to the client.\n",
        ratio(4),
        ratio(7)
    );
    text
}

const INTRO: &str = "\
## Latency of one register write, compared with EPICS

One client writes repeatedly to one simulated Modbus device on this machine, and waits for each response. The standalone
script and the softIOC lose their state when they crash. Labkeeper's setpoint is on the disks of a majority before the owner starts to write,
and each of its steps is reported through the Raft log. Run with `labkeeper-bench writes`.
";
