//! Runs Debian's InfluxDB 1.6, the last version that needs only a configuration file. It uses the
//! default settings, except for a shorter delay before compaction.

use super::server::Server;
use super::{Batch, DAY_MS, Rows, Store, disk_usage, tag_name};
use futures::future::LocalBoxFuture;
use labkeeper_tests::harness::ports::Port;
use reqwest::Method;
use serde::Deserialize;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// How long to wait for compaction. InfluxDB gets twice its configured delay to flush its log to
/// files, and the same time again to merge the files into one.
const COMPACTION_WAIT: Duration = Duration::from_secs(40);

pub(super) struct Influx {
    server: Server,
    data: PathBuf,
}

#[derive(Deserialize)]
struct QueryResponse {
    results: Vec<StatementResult>,
}

#[derive(Deserialize)]
struct StatementResult {
    series: Vec<Series>,
}

/// The rows of one tag, in time order: time, minimum, maximum and mean.
#[derive(Deserialize)]
struct Series {
    values: Vec<(i64, f64, f64, f64)>,
}

impl Influx {
    pub(super) async fn start(dir: &Path) -> anyhow::Result<Self> {
        let port = Port::reserve()?;
        let backup = Port::reserve()?;
        let data = dir.join("influx");
        let [meta, files, wal] =
            ["meta", "data", "wal"].map(|part| data.join(part).display().to_string());
        let config = format!(
            "reporting-disabled = true\nbind-address = \"{}\"\n[meta]\ndir = {meta:?}\n[data]\ndir = {files:?}\nwal-dir = {wal:?}\n\
             cache-snapshot-write-cold-duration = \"10s\"\ncompact-full-write-cold-duration = \"10s\"\n\
             [monitor]\nstore-enabled = false\n[http]\nbind-address = \"{}\"\nlog-enabled = false\n",
            backup.address(),
            port.address()
        );
        let path = dir.join("influx.conf");
        std::fs::write(&path, config)?;
        let args = ["-config", &path.display().to_string()];
        let server =
            Server::start("influxd", &args, port, &dir.join("influx.log"), "/ping").await?;
        server
            .request(
                Method::POST,
                "/query",
                &[("q", "create database bench")],
                Vec::new(),
            )
            .await?;
        Ok(Self { server, data })
    }
}

/// Encodes a batch in InfluxDB's line protocol.
fn lines(batch: &Batch) -> anyhow::Result<Vec<u8>> {
    let mut body = Vec::new();
    for (tag, values) in batch.values.iter().enumerate() {
        let name = tag_name(tag);
        for (second, value) in (batch.from_ms / 1_000..).zip(values) {
            writeln!(body, "temperature,tag={name} value={value} {second}")?;
        }
    }
    Ok(body)
}

impl Store for Influx {
    fn name(&self) -> String {
        "InfluxDB 1.6.7".into()
    }

    fn import<'a>(
        &'a mut self,
        batches: &'a [Batch],
    ) -> LocalBoxFuture<'a, anyhow::Result<Duration>> {
        Box::pin(async move {
            let bodies = batches.iter().map(lines).collect::<anyhow::Result<_>>()?;
            self.server
                .post_all("/write", &[("db", "bench"), ("precision", "s")], bodies)
                .await
        })
    }

    fn query(
        &mut self,
        tags: usize,
        from_ms: i64,
        interval_ms: i64,
    ) -> LocalBoxFuture<'_, anyhow::Result<(Duration, Rows)>> {
        Box::pin(async move {
            let tag_filter = if tags == 1 {
                format!("and \"tag\" = '{}'", tag_name(0))
            } else {
                String::new()
            };
            let query = format!(
                "select min(value), max(value), mean(value) from temperature where time >= {from_ms}ms and time < {}ms {tag_filter} \
                 group by time({interval_ms}ms), \"tag\"",
                from_ms + DAY_MS
            );
            let parameters = [("db", "bench"), ("epoch", "ms"), ("q", &query)];
            let (took, response) = self
                .server
                .request(Method::GET, "/query", &parameters, Vec::new())
                .await?;
            let response: QueryResponse = serde_json::from_slice(&response)?;
            let series = response
                .results
                .into_iter()
                .flat_map(|result| result.series)
                .flat_map(|series| series.values);
            Ok((
                took,
                series.map(|(_, min, max, mean)| [min, max, mean]).collect(),
            ))
        })
    }

    fn compact(&mut self) -> LocalBoxFuture<'_, anyhow::Result<u64>> {
        Box::pin(async move {
            sleep(COMPACTION_WAIT).await;
            disk_usage(&self.data)
        })
    }
}
