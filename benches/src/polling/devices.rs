//! Runs the polled devices. They also count and time the requests, so the same program measures
//! every contestant.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::usage::cpu_time;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::sleep;

/// The wait before measuring. Python needs a second to start and connect, and a bus shifts to its
/// offset within the poll interval only after its first poll.
const WARM_UP: Duration = Duration::from_secs(3);

/// The result of one contestant in one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Score {
    pub(super) polls_per_s: f64,
    pub(super) cpu_us: f64,
    /// NaN at full speed.
    pub(super) late_p99_ms: f64,
}

/// A running instance of `benches/c/modbus_devices.c`.
pub(super) struct Devices {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    pub(super) ports: Vec<String>,
}

impl Devices {
    pub(super) async fn start(program: &Path, count: usize) -> anyhow::Result<Self> {
        let mut process = Command::new(program)
            .arg(count.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut output = BufReader::new(process.stdout.take().context("a piped stdout")?).lines();
        let ports = output
            .next_line()
            .await?
            .context("the devices did not start")?
            .split_whitespace()
            .map(str::to_owned)
            .collect();
        Ok(Self {
            process,
            output,
            ports,
        })
    }

    /// Measures the process `poller` for `duration`.
    pub(super) async fn score(
        mut self,
        poller: u32,
        interval: Duration,
        duration: Duration,
    ) -> anyhow::Result<Score> {
        sleep(WARM_UP).await;
        let mut input = self.process.stdin.take().context("a piped stdin")?;
        input.write_all(b"!").await?;
        let started = Instant::now();
        let before = cpu_time(poller)?;
        sleep(duration).await;
        let took = started.elapsed();
        let used = cpu_time(poller)? - before;
        drop(input);
        let polls: f64 = self
            .output
            .next_line()
            .await?
            .context("the devices reported no poll count")?
            .parse()?;
        let mut arrivals: BTreeMap<String, Vec<i64>> = BTreeMap::new();
        while let Some(line) = self.output.next_line().await? {
            let (device, ns) = line
                .split_once(' ')
                .context("expected a device and a time")?;
            arrivals
                .entry(device.to_owned())
                .or_default()
                .push(ns.parse()?);
        }
        ensure!(
            arrivals.len() >= self.ports.len(),
            "only {} of {} devices were polled",
            arrivals.len(),
            self.ports.len()
        );
        let interval_ns = i64::try_from(interval.as_nanos())?;
        let mut late: Vec<i64> = arrivals
            .values()
            .filter(|_| interval_ns > 0)
            .flat_map(|times| lateness(times, interval_ns))
            .collect();
        late.sort_unstable();
        let late_p99_ms = late
            .get(late.len() * 99 / 100)
            .map_or(f64::NAN, |ns| *ns as f64 / 1e6);
        Ok(Score {
            polls_per_s: polls / took.as_secs_f64(),
            cpu_us: used.as_secs_f64() * 1e6 / polls,
            late_p99_ms,
        })
    }
}

/// Returns how late each request was, relative to an ideal schedule on which the most punctual
/// request is exactly on time. After a skipped poll, all later requests count as one interval late.
fn lateness(times: &[i64], interval: i64) -> Vec<i64> {
    let offsets = || times.iter().zip(0..).map(|(at, n)| at - n * interval);
    let smallest_offset = offsets().min().unwrap_or_default();
    offsets().map(|offset| offset - smallest_offset).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn skipped_poll_counts_as_one_interval_of_lateness() {
        assert_eq!(
            super::lateness(&[1_003, 1_100, 1_207, 1_400], 100),
            [3, 0, 7, 100]
        );
    }
}
