//! Measures the idle memory of a supervised child and its restart time after a crash, compared with
//! a bare task and with Erlang.
//!
//! Each measurement runs in its own process, so that none reuses memory from another. `probe.rs` is
//! the Rust side, and `erlang/supervision.escript` is the Erlang side. This module runs them in
//! turn and tabulates the results.

pub(crate) mod probe;

use crate::host_info;
use anyhow::{Context as _, ensure};
use labkeeper_tests::doc_section;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use tokio::process::Command;

const ESCRIPT: &str = include_str!("../../erlang/supervision.escript");

/// Arguments of the supervision benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SupervisionArgs {
    /// Number of children under one supervisor
    #[arg(long, default_value_t = 10_000)]
    children: usize,
    /// Number of crashes of each kind: isolated and back-to-back
    #[arg(long, default_value_t = 300)]
    crashes: usize,
    /// Number of rounds; each program runs once per round
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of one measurement, which runs in its own process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ProbeArguments {
    /// Program to measure
    #[arg(long)]
    program: Program,
    /// Number of children under one supervisor
    #[arg(long)]
    children: usize,
    /// Number of crashes of each kind
    #[arg(long)]
    crashes: usize,
}

/// A Rust program under measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Program {
    /// Children of a supervisor
    Supervised,
    /// Tasks that a plain loop restarts
    Bare,
}

/// A program that runs once per round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contestant {
    Rust(Program),
    Erlang,
}

const CONTESTANTS: [Contestant; 3] = [
    Contestant::Rust(Program::Supervised),
    Contestant::Erlang,
    Contestant::Rust(Program::Bare),
];

/// The results of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ProbeResult {
    /// The resident memory per idle child.
    resident_bytes: u64,
    /// The times from an isolated crash to the first statement of the restarted child, in ascending
    /// order.
    isolated_ns: Vec<u64>,
    /// The same for back-to-back crashes.
    back_to_back_ns: Vec<u64>,
    /// The Erlang/OTP release number.
    release: u64,
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &SupervisionArgs) -> anyhow::Result<()> {
    ensure!(
        arguments.children > 0 && arguments.crashes > 0 && arguments.rounds > 0,
        "--children, --crashes and --rounds must be greater than zero"
    );
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir()?;
    let escript = dir.path().join("supervision.escript");
    std::fs::write(&escript, ESCRIPT)?;
    let load = host_info::load_average();
    let mut results = CONTESTANTS.map(|_| Vec::new());
    for round in 0..arguments.rounds {
        for (contestant, results) in CONTESTANTS.iter().zip(&mut results) {
            let mut command = match contestant {
                Contestant::Rust(program) => rust_command(*program, arguments)?,
                Contestant::Erlang => erlang_command(&escript, arguments),
            };
            let output = command
                .output()
                .await
                .with_context(|| format!("running {contestant:?}"))?;
            ensure!(
                output.status.success(),
                "{contestant:?}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
            let result = ProbeResult::parse(&String::from_utf8(output.stdout)?)?;
            let isolated = quantile_us(&result.isolated_ns, 500);
            let back_to_back = quantile_us(&result.back_to_back_ns, 500);
            eprintln!(
                "round {}: {contestant:?} {} B, isolated {isolated:.1} us, back-to-back {back_to_back:.1} us",
                round + 1,
                result.resident_bytes
            );
            results.push(result);
        }
    }
    let [supervised, erlang, bare] = results;
    let section = section(arguments, &load, &supervised, &erlang, &bare);
    println!("{section}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "supervision", &section)?;
    }
    Ok(())
}

fn rust_command(program: Program, arguments: &SupervisionArgs) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    let name = match program {
        Program::Supervised => "supervised",
        Program::Bare => "bare",
    };
    let SupervisionArgs {
        children, crashes, ..
    } = arguments;
    command.args(["supervision-probe", "--program", name]);
    command.args([
        "--children".to_owned(),
        children.to_string(),
        "--crashes".to_owned(),
        crashes.to_string(),
    ]);
    Ok(command)
}

fn erlang_command(escript: &Path, arguments: &SupervisionArgs) -> Command {
    let mut command = Command::new("escript");
    command.arg(escript).args([
        arguments.children.to_string(),
        arguments.crashes.to_string(),
    ]);
    command
}

impl ProbeResult {
    /// Parses lines that consist of a key followed by numbers.
    fn parse(output: &str) -> anyhow::Result<Self> {
        let mut result = Self::default();
        for line in output.lines() {
            let mut fields = line.split_whitespace();
            let key = fields.next().unwrap_or_default();
            let mut numbers: Vec<u64> = fields
                .map(str::parse)
                .collect::<Result<_, _>>()
                .with_context(|| format!("the values of {key} are not numbers"))?;
            numbers.sort_unstable();
            let first = numbers.first().copied().unwrap_or_default();
            match key {
                "resident_bytes" => result.resident_bytes = first,
                "release" => result.release = first,
                "rare_ns" => result.isolated_ns = numbers,
                "row_ns" => result.back_to_back_ns = numbers,
                _ => {}
            }
        }
        let complete = result.resident_bytes > 0
            && !result.isolated_ns.is_empty()
            && !result.back_to_back_ns.is_empty();
        ensure!(complete, "results are missing in {output:?}");
        Ok(result)
    }
}

/// Returns the quantile at `per_mille` thousandths, in microseconds.
fn quantile_us(ascending_ns: &[u64], per_mille: usize) -> f64 {
    ascending_ns
        .get(ascending_ns.len() * per_mille / 1_000)
        .map_or(f64::NAN, |time| *time as f64 / 1e3)
}

fn section(
    arguments: &SupervisionArgs,
    load: &str,
    supervised: &[ProbeResult],
    erlang: &[ProbeResult],
    bare: &[ProbeResult],
) -> String {
    let release = erlang.first().map_or(0, |result| result.release);
    let mut section = String::from(INTRO);
    let _ = write!(
        section,
        "\n- Machine: {}; load average at the start: {load}.\n- Labkeeper {}, Erlang/OTP {release} (Debian's erlang-base); {} children under one supervisor, with {} crashes of each kind spread over them.\n\
         - {} rounds; in each, every program runs once in its own process. Medians over the rounds, with the minimum and maximum in brackets.\n\n{TABLE}",
        host_info::describe(),
        env!("CARGO_PKG_VERSION"),
        arguments.children,
        arguments.crashes,
        arguments.rounds
    );
    for (name, rounds) in [
        ("Labkeeper's supervisor", supervised),
        ("Erlang/OTP's supervisor", erlang),
        ("a bare tokio task", bare),
    ] {
        let _ = writeln!(section, "| {name} | {} |", result_cells(rounds));
    }
    let ratio = |metric: fn(&ProbeResult) -> f64| {
        median_with_range(
            supervised
                .iter()
                .zip(erlang)
                .map(|(rust_result, erlang_result)| metric(rust_result) / metric(erlang_result)),
            2,
        )
    };
    let memory = ratio(|result| result.resident_bytes as f64);
    let isolated = ratio(|result| quantile_us(&result.isolated_ns, 500));
    let back_to_back = ratio(|result| quantile_us(&result.back_to_back_ns, 500));
    let _ = writeln!(
        section,
        "\nLabkeeper's results divided by Erlang's, per round: memory {memory}, isolated crashes {isolated}, back-to-back crashes {back_to_back}."
    );
    section
}

fn result_cells(rounds: &[ProbeResult]) -> String {
    let memory = median_with_range(rounds.iter().map(|result| result.resident_bytes as f64), 0);
    let time = |times: fn(&ProbeResult) -> &[u64], per_mille| {
        median_with_range(
            rounds
                .iter()
                .map(|result| quantile_us(times(result), per_mille)),
            0,
        )
    };
    let isolated = |per_mille| time(|result| &result.isolated_ns, per_mille);
    let back_to_back = |per_mille| time(|result| &result.back_to_back_ns, per_mille);
    format!(
        "{memory} | {} | {} | {} | {}",
        isolated(500),
        isolated(990),
        back_to_back(500),
        back_to_back(990)
    )
}

/// Formats the median with the minimum and maximum.
fn median_with_range(values: impl Iterator<Item = f64>, decimals: usize) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
    let median = at(values.len() / 2);
    let min = at(0);
    let max = at(values.len().saturating_sub(1));
    format!("{median:.decimals$} ({min:.decimals$} to {max:.decimals$})")
}

const INTRO: &str = "\
## Supervision, compared with Erlang/OTP

The memory of a child that waits for a message is the growth of the process's resident memory, divided by the number of children.
The restart time runs from a child's last statement, a panic or an error, to the first statement of its replacement. It is measured for
isolated crashes, which are 10 ms apart and find threads asleep and caches cold, and for back-to-back crashes.

In Rust, each child has a bounded mailbox of 8 messages. In Erlang, it is a `gen_server` under a `simple_one_for_one` supervisor,
with an unbounded mailbox. Neither side logs. As in a node, a panic records its location and no backtrace. The bare task is
the lower bound for any supervisor: a loop over a `JoinSet` restarts it, without restart limits, ordering or an inspectable tree.
";

const TABLE: &str = "\
| | bytes per idle child | restart in us, isolated, p50 | p99 | back-to-back, p50 | p99 |
|---|--:|--:|--:|--:|--:|
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_and_formatted_with_their_range() {
        let result = ProbeResult::parse(
            "release 25\nresident_bytes 2300\nrare_ns 3000 1000 2000\nother 1\nrow_ns 500\n",
        )
        .unwrap();
        assert_eq!(
            result,
            ProbeResult {
                resident_bytes: 2300,
                isolated_ns: vec![1000, 2000, 3000],
                back_to_back_ns: vec![500],
                release: 25
            }
        );
        let slower = ProbeResult {
            isolated_ns: vec![9000],
            back_to_back_ns: vec![2000],
            ..result.clone()
        };
        let slowest = ProbeResult {
            isolated_ns: vec![30_000],
            resident_bytes: 2600,
            ..slower.clone()
        };
        let expected = "2300 (2300 to 2600) | 9 (2 to 30) | 9 (3 to 30) | 2 (0 to 2) | 2 (0 to 2)";
        assert_eq!(result_cells(&[slowest, result, slower]), expected);
    }

    #[test]
    fn output_with_missing_results_is_an_error() {
        assert!(ProbeResult::parse("resident_bytes 2300\nrare_ns 1\n").is_err());
        assert!(ProbeResult::parse("resident_bytes 2300\nrare_ns 1\nrow_ns 1 two\n").is_err());
    }
}
