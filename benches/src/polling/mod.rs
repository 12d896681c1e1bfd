//! Measures the CPU cost and jitter of polling, compared with a C loop that uses libmodbus and a
//! Python loop that uses pymodbus.

pub(crate) mod buses;
mod devices;

use anyhow::{Context as _, ensure};
use devices::{Devices, Score};
use labkeeper_tests::harness::host_info;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab, doc_section};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The number of floating-point values per device. They occupy 100 registers.
const TAGS: u16 = 50;
/// The poll intervals: full speed, and 10 Hz.
const INTERVALS: [Duration; 2] = [Duration::ZERO, Duration::from_millis(100)];

/// Arguments of the polling benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PollingArgs {
    /// Number of devices
    #[arg(long, default_value_t = 200)]
    devices: usize,
    /// Number of rounds; each poller runs once per round
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Contestant {
    Libmodbus,
    Pymodbus,
    Buses,
    Node,
}

const CONTESTANTS: [(Contestant, &str); 4] = [
    (Contestant::Libmodbus, "libmodbus"),
    (Contestant::Pymodbus, "pymodbus"),
    (Contestant::Buses, "Labkeeper, buses"),
    (Contestant::Node, "Labkeeper, full node"),
];

type Scores = BTreeMap<(Duration, Contestant), Vec<Score>>;

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &PollingArgs) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let load = host_info::load_average();
    for program in ["modbus_devices", "modbus_poll"] {
        let mut compiler = tokio::process::Command::new("cc");
        compiler
            .arg(root().join(format!("benches/c/{program}.c")))
            .args(["-O2", "-lmodbus", "-o"])
            .arg(dir.path().join(program));
        ensure!(
            compiler.status().await?.success(),
            "{program}.c does not compile: run scripts/setup-libmodbus.sh"
        );
    }
    let mut scores = Scores::new();
    for (round, interval) in
        (1..=arguments.rounds).flat_map(|round| INTERVALS.map(|interval| (round, interval)))
    {
        // A site file cannot express polling at full speed.
        for (contestant, name) in CONTESTANTS
            .into_iter()
            .filter(|(contestant, _)| *contestant != Contestant::Node || !interval.is_zero())
        {
            let score = measure(arguments, dir.path(), contestant, interval)
                .await
                .context(name)?;
            eprintln!("round {round}, every {interval:?}: {name}: {score:.2?}");
            scores
                .entry((interval, contestant))
                .or_default()
                .push(score);
        }
    }
    let report = report(arguments, &scores, &load);
    println!("{report}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "polling", &report)
    })
}

async fn measure(
    arguments: &PollingArgs,
    dir: &Path,
    contestant: Contestant,
    interval: Duration,
) -> anyhow::Result<Score> {
    let devices = Devices::start(&dir.join("modbus_devices"), arguments.devices).await?;
    let time = Duration::from_secs(arguments.seconds);
    let (program, first_argument) = match contestant {
        Contestant::Libmodbus => (dir.join("modbus_poll"), None),
        Contestant::Pymodbus => (
            root().join("tests/.venv/bin/python"),
            Some(
                root()
                    .join("benches/python/modbus_poll.py")
                    .display()
                    .to_string(),
            ),
        ),
        Contestant::Buses => (std::env::current_exe()?, Some("polling-buses".to_owned())),
        Contestant::Node => {
            let mut cluster = start_node(&devices.ports, interval).await?;
            let score = devices
                .score(cluster.nodes[0].process()?.id(), interval, time)
                .await?;
            return cluster.finish().map(|()| score);
        }
    };
    let interval_us = interval.as_micros().to_string();
    let args: Vec<&str> = first_argument
        .iter()
        .chain([&interval_us])
        .chain(&devices.ports)
        .map(String::as_str)
        .collect();
    let poller = Process::start("poller", &program, &args, &dir.join("poller.log"))?;
    devices
        .score(poller.id(), interval, time)
        .await
        .with_context(|| poller.log_tail(10))
}

/// Starts one node that owns all devices. The devices are configured only after the start, because
/// the test harness would otherwise simulate them.
async fn start_node(ports: &[String], interval: Duration) -> anyhow::Result<Cluster> {
    let tag = |n| {
        format!(
            "tags.t{n:02} = {{ register = \"holding:{}\", type = \"f32\", record = false }}\n",
            2 * n
        )
    };
    let keys = format!(
        "segment = \"hall\"\ndriver = \"modbus-tcp\"\npoll = \"{interval:?}\"\n{}",
        (0..TAGS).map(tag).collect::<String>()
    );
    let devices: String = ports
        .iter()
        .map(|port| format!("\n[devices.d{port}]\naddress = \"127.0.0.1:{port}\"\n{keys}"))
        .collect();
    let mut cluster = Cluster::uninitialised(1, Lab::empty()).await?;
    cluster.initialize().await?;
    std::fs::write(
        cluster.site_file(),
        Lab::empty()
            .segment("hall", "lab-a")
            .text(&devices)
            .site_toml(),
    )?;
    cluster.apply().await?;
    Ok(cluster)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

fn report(
    PollingArgs {
        devices,
        rounds,
        seconds,
        ..
    }: &PollingArgs,
    scores: &Scores,
    load: &str,
) -> String {
    let mut text = format!(
        "{INTRO}\n- Machine: {}; load average at the start: {load}.\n",
        host_info::describe()
    );
    let _ = write!(
        text,
        "- {devices} devices; medians of {rounds} rounds of {seconds} s, with ratios computed per round.\n\n{COLUMNS}"
    );
    for ((interval, contestant), round_scores) in scores {
        let cell = |metric: fn(&Score) -> f64, decimals: usize| {
            let ratio = median(
                round_scores
                    .iter()
                    .zip(&scores[&(*interval, Contestant::Libmodbus)])
                    .map(|(score, baseline)| metric(score) / metric(baseline)),
            );
            if ratio.is_nan() {
                " |".to_owned()
            } else {
                format!(
                    "{:.decimals$} | {ratio:.2}",
                    median(round_scores.iter().map(metric))
                )
            }
        };
        let cells = [
            cell(|score| score.polls_per_s, 0),
            cell(|score| score.cpu_us, 1),
            cell(|score| score.late_p99_ms, 2),
        ];
        let pace = if interval.is_zero() {
            "full speed"
        } else {
            "10 Hz"
        };
        let _ = writeln!(
            text,
            "| {pace} | {} | {} |",
            CONTESTANTS[*contestant as usize].1,
            cells.join(" | ")
        );
    }
    text
}

const INTRO: &str = "\
## Polling, compared with libmodbus and pymodbus

Each device has its own connection and 100 registers: 50 floating-point values that all change at each poll. Each peer is a single loop that reads
and decodes into a table. *Buses* are Labkeeper's drivers with their scheduling and health tracking, which publish each value with its time and quality to
a table. A *full node* adds Raft, leases, deadbands and the live values for clients. It records no history here.

CPU time is the user and system time of the polling process. Lateness is measured with kernel timestamps at the devices, relative to the ideal schedule through
each device's most punctual request, so it excludes any constant delay. The target is a lateness of 1.2 ms.
";

const COLUMNS: &str = "\
| rate | poller | polls/s | x libmodbus | CPU time, us per poll | x libmodbus | p99 lateness, ms | x libmodbus |
|---|---|--:|--:|--:|--:|--:|--:|
";
