//! Runs DuckDB in a Python process, as its users do. Each request and response is one line.

use super::{Batch, DAY_MS, Rows, Store, tag_name};
use anyhow::Context as _;
use futures::future::LocalBoxFuture;
use labkeeper_tests::repo::root;
use serde::Deserialize;
use std::io::{BufRead as _, BufReader, BufWriter, Lines, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

pub(super) struct DuckDb {
    process: Child,
    requests: ChildStdin,
    responses: Lines<BufReader<ChildStdout>>,
    version: String,
    batch: PathBuf,
}

#[derive(Deserialize)]
struct DuckDbResponse {
    seconds: f64,
    rows: Rows,
    bytes: u64,
}

impl DuckDb {
    pub(super) fn start(dir: &Path) -> anyhow::Result<Self> {
        let mut process = Command::new(root().join("tests/.venv/bin/python"))
            .arg(root().join("benches/python/duckdb_day.py"))
            .arg(dir.join("day.duckdb"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let requests = process
            .stdin
            .take()
            .context("DuckDB's stdin is not piped")?;
        let mut responses = BufReader::new(
            process
                .stdout
                .take()
                .context("DuckDB's stdout is not piped")?,
        )
        .lines();
        let version = responses
            .next()
            .context("DuckDB did not report its version")??;
        Ok(Self {
            process,
            requests,
            responses,
            version,
            batch: dir.join("batch.csv"),
        })
    }

    /// Writes a batch to the CSV file that DuckDB reads.
    fn write(&self, batch: &Batch) -> anyhow::Result<()> {
        let mut file = BufWriter::new(std::fs::File::create(&self.batch)?);
        for (tag, values) in batch.values.iter().enumerate() {
            let name = tag_name(tag);
            for (second, value) in (0..).zip(values) {
                writeln!(file, "{name},{},{value}", batch.from_ms + second * 1_000)?;
            }
        }
        Ok(file.flush()?)
    }

    /// Sends a request and blocks until the response arrives. No other task needs to run in the
    /// meantime.
    fn request(&mut self, line: &str) -> anyhow::Result<(Duration, DuckDbResponse)> {
        writeln!(self.requests, "{line}")?;
        let response: DuckDbResponse =
            serde_json::from_str(&self.responses.next().context("DuckDB did not respond")??)?;
        Ok((Duration::from_secs_f64(response.seconds), response))
    }
}

impl Drop for DuckDb {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Store for DuckDb {
    fn name(&self) -> String {
        format!("DuckDB {}", self.version)
    }

    fn import<'a>(
        &'a mut self,
        batches: &'a [Batch],
    ) -> LocalBoxFuture<'a, anyhow::Result<Duration>> {
        Box::pin(async move {
            let mut took = Duration::ZERO;
            for batch in batches {
                self.write(batch)?;
                let line = format!("take {}", self.batch.display());
                took += self.request(&line)?.0;
            }
            Ok(took)
        })
    }

    fn query(
        &mut self,
        tags: usize,
        from_ms: i64,
        interval_ms: i64,
    ) -> LocalBoxFuture<'_, anyhow::Result<(Duration, Rows)>> {
        Box::pin(async move {
            let tag = if tags == 1 { tag_name(0) } else { "%".into() };
            let (took, response) = self.request(&format!(
                "ask {tag} {from_ms} {} {interval_ms}",
                from_ms + DAY_MS
            ))?;
            Ok((took, response.rows))
        })
    }

    fn compact(&mut self) -> LocalBoxFuture<'_, anyhow::Result<u64>> {
        Box::pin(async move { Ok(self.request("settle")?.1.bytes) })
    }
}
