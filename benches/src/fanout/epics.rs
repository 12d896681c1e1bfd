//! Runs a PVAccess server (p4p) that publishes all values as one array, and its monitors, in
//! separate processes.

use super::{FanoutResult, RATE_HZ, TAGS, WARM_UP};
use crate::epics::Python;
use anyhow::Context as _;
use labkeeper_tests::harness::usage;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};

/// The server process, killed on drop.
pub(super) struct Epics {
    python: Python,
    server: Child,
}

impl Epics {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let python = Python::new()?;
        let mut server = python.spawn(
            "fanout_server.py",
            &[&TAGS.to_string(), &RATE_HZ.to_string()],
        )?;
        // The server prints nothing after its `ready` line.
        drop(wait_ready(&mut server).await?);
        Ok(Self { python, server })
    }

    /// Starts `count` monitors, and measures once they have settled.
    pub(super) async fn measure(
        &self,
        count: usize,
        duration: Duration,
    ) -> anyhow::Result<FanoutResult> {
        let arguments = [
            count.to_string(),
            WARM_UP.as_secs().to_string(),
            duration.as_secs_f64().to_string(),
        ];
        let mut monitors = self.python.spawn(
            "fanout_monitors.py",
            &arguments.each_ref().map(String::as_str),
        )?;
        let mut lines = wait_ready(&mut monitors).await?;
        let server = self.server.id().context("the server is not running")?;
        let started = Instant::now();
        let used = usage::cpu_time(server)?;
        let line = lines
            .next_line()
            .await?
            .context("the monitors have exited")?;
        let used = usage::cpu_time(server)?.saturating_sub(used);
        let seconds = started.elapsed().as_secs_f64();
        let numbers = line
            .split(' ')
            .map(str::parse)
            .collect::<Result<Vec<f64>, _>>()?;
        let [updates, p50, p99] = numbers[..] else {
            anyhow::bail!("expected three numbers, not {line:?}")
        };
        let expected = count as f64 * f64::from(RATE_HZ) * seconds;
        let [p50, p99] = [p50, p99].map(Duration::from_secs_f64);
        Ok(FanoutResult {
            cores: used.as_secs_f64() / seconds,
            delivered: updates / expected,
            p50,
            p99,
        })
    }
}

async fn wait_ready(child: &mut Child) -> anyhow::Result<Lines<BufReader<ChildStdout>>> {
    let mut lines = BufReader::new(child.stdout.take().context("a piped stdout")?).lines();
    while lines.next_line().await?.context("a script has exited")? != "ready" {}
    Ok(lines)
}
