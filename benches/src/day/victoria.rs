//! Runs VictoriaMetrics with its default settings. According to the source of version 1.79, samples
//! are searchable after one second, and on disk after five.

use super::server::Server;
use super::{Batch, DAY_MS, Rows, Store, disk_usage, tag_name};
use anyhow::Context as _;
use futures::future::LocalBoxFuture;
use labkeeper_tests::harness::ports::Port;
use reqwest::Method;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// The time after which all data has been flushed to files and merged.
const COMPACTION_WAIT: Duration = Duration::from_secs(10);

pub(super) struct Victoria {
    server: Server,
    data: PathBuf,
}

#[derive(Deserialize)]
struct QueryResponse {
    data: Data,
}

#[derive(Deserialize)]
struct Data {
    result: Vec<Series>,
}

#[derive(Deserialize)]
struct Series {
    metric: Labels,
    values: Vec<(f64, String)>,
}

#[derive(Deserialize)]
struct Labels {
    tag: String,
    rollup: String,
}

impl Victoria {
    pub(super) async fn start(dir: &Path) -> anyhow::Result<Self> {
        let port = Port::reserve()?;
        let data = dir.join("victoria");
        let args = [
            format!("-httpListenAddr={}", port.address()),
            format!("-storageDataPath={}", data.display()),
        ];
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let server = Server::start(
            "victoria-metrics",
            &args,
            port,
            &dir.join("victoria.log"),
            "/health",
        )
        .await?;
        Ok(Self { server, data })
    }
}

/// Encodes a batch as JSON lines with columns.
fn lines(batch: &Batch) -> anyhow::Result<Vec<u8>> {
    let mut body = Vec::new();
    let times: Vec<i64> = (0..)
        .map(|second| batch.from_ms + second * 1_000)
        .take(batch.values[0].len())
        .collect();
    for (tag, values) in batch.values.iter().enumerate() {
        let metric = serde_json::json!({ "__name__": "temperature", "tag": tag_name(tag) });
        serde_json::to_writer(
            &mut body,
            &serde_json::json!({ "metric": metric, "values": values, "timestamps": times }),
        )?;
        body.push(b'\n');
    }
    Ok(body)
}

impl Store for Victoria {
    fn name(&self) -> String {
        "VictoriaMetrics 1.79.5".into()
    }

    fn import<'a>(
        &'a mut self,
        batches: &'a [Batch],
    ) -> LocalBoxFuture<'a, anyhow::Result<Duration>> {
        Box::pin(async move {
            let bodies = batches.iter().map(lines).collect::<anyhow::Result<_>>()?;
            let sent = self.server.post_all("/api/v1/import", &[], bodies).await?;
            // This is the only request that flushes and syncs the data in memory.
            let (synced, _) = self
                .server
                .request(Method::GET, "/snapshot/create", &[], Vec::new())
                .await?;
            // The snapshot would otherwise retain the files that are merged later.
            self.server
                .request(Method::GET, "/snapshot/delete_all", &[], Vec::new())
                .await?;
            Ok(sent + synced)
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
                format!("{{tag=\"{}\"}}", tag_name(0))
            } else {
                String::new()
            };
            let query = format!("rollup(temperature{tag_filter}[{interval_ms}ms])");
            // VictoriaMetrics labels an interval by its end. The interval includes its end and
            // excludes its start.
            let timestamp = |ms: i64| format!("{:.3}", (ms - 1) as f64 / 1e3);
            let start = timestamp(from_ms + interval_ms);
            let end = timestamp(from_ms + DAY_MS);
            let step = format!("{}", interval_ms / 1_000);
            let parameters = [
                ("query", query.as_str()),
                ("start", &start),
                ("end", &end),
                ("step", &step),
                ("nocache", "1"),
            ];
            let (took, response) = self
                .server
                .request(Method::GET, "/api/v1/query_range", &parameters, Vec::new())
                .await?;
            let response: QueryResponse = serde_json::from_slice(&response)?;
            let mut rows: BTreeMap<(String, u64), [f64; 3]> = BTreeMap::new();
            for Series { metric, values } in response.data.result {
                let column = ["min", "max", "avg"]
                    .iter()
                    .position(|name| *name == metric.rollup)
                    .context("unexpected rollup label")?;
                for (time, value) in values {
                    rows.entry((metric.tag.clone(), time as u64)).or_default()[column] =
                        value.parse()?;
                }
            }
            Ok((took, rows.into_values().collect()))
        })
    }

    fn compact(&mut self) -> LocalBoxFuture<'_, anyhow::Result<u64>> {
        Box::pin(async move {
            self.server
                .request(Method::GET, "/internal/force_flush", &[], Vec::new())
                .await?;
            sleep(COMPACTION_WAIT).await;
            self.server
                .request(Method::GET, "/internal/force_merge", &[], Vec::new())
                .await?;
            sleep(COMPACTION_WAIT).await;
            disk_usage(&self.data)
        })
    }
}
