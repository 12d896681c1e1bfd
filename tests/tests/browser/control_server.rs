//! An HTTP server through which the browser tests control the cluster and the lab. A request is
//! `POST /VERB/TARGET`. The verbs match those of the mock in `ui/mock`.
//!
//! | verb | effect |
//! |---|---|
//! | `fail`, `freeze` NODE | kills the node as a power cut would, or suspends it |
//! | `heal` NODE | resumes or restarts the node |
//! | `upgrade` NODE | stops the node and starts it with the binary under test |
//! | `add` NODE | starts a new node that belongs to no site, and returns its URL |
//! | `advance`, `retard` NODE | steps the node's clock by 0.15 s |
//! | `pass` MINUTES | steps the site time forward |
//! | `log` NODE | returns the node's log |
//! | `raise`, `clear` ALARM | sets the alarm's tag to an abnormal or a normal value |
//! | `trip`, `mend` INTERLOCK | does the same for the interlock's input |
//! | `raise`, `clear` flood | does the same for 200 alarms |
//! | `silence`, `wake` DEVICE | makes the device stop responding, or respond again |
//! | `memory` NODE | returns the node's resident memory in bytes |
//! | `writes` DEVICE | returns the writes to the device so far, each as a list of register values |

use crate::lab;
use anyhow::{Context as _, bail};
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Cluster, Node};
use std::net::Ipv4Addr;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

/// The size of a clock step. It is above the clock alarm's threshold of 100 ms, and well below the
/// 1 s offset at which a clock is ignored.
const CLOCK_STEP_MS: i64 = 150;

/// Receives control requests from the browser tests.
pub(crate) struct ControlServer {
    requests: mpsc::Receiver<ControlRequest>,
    url: String,
}

/// An action that a browser test has requested.
pub(crate) struct ControlRequest {
    verb: String,
    target: String,
    reply: oneshot::Sender<anyhow::Result<String>>,
}

impl ControlServer {
    /// Listens on a free port until the test ends.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        // The tests send one request at a time.
        let (sender, requests) = mpsc::channel(1);
        let router = Router::new()
            .route("/", get(async || "A page that is none of the site's."))
            .route("/{verb}/{*what}", post(handle_request))
            .with_state(sender);
        tokio::spawn(async move { axum::serve(listener, router).await });
        Ok(Self { requests, url })
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Waits for the next request.
    pub(crate) async fn next(&mut self) -> anyhow::Result<ControlRequest> {
        self.requests
            .recv()
            .await
            .context("the control server has stopped")
    }
}

async fn handle_request(
    State(requests): State<mpsc::Sender<ControlRequest>>,
    Path((verb, target)): Path<(String, String)>,
) -> (StatusCode, String) {
    let (reply, response) = oneshot::channel();
    let is_queued = requests
        .send(ControlRequest {
            verb,
            target,
            reply,
        })
        .await
        .is_ok();
    match response.await {
        Ok(Ok(body)) if is_queued => (StatusCode::OK, body),
        Ok(Err(error)) => (StatusCode::BAD_REQUEST, format!("{error:#}")),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the test is over".into()),
    }
}

impl ControlRequest {
    /// Executes the request and sends the result to the test.
    pub(crate) async fn execute(self, cluster: &mut Cluster) {
        let result = execute(&self.verb, &self.target, cluster)
            .await
            .with_context(|| format!("{} {}", self.verb, self.target));
        // The receiver is gone only if the test has timed out, and then it has already failed.
        let _ = self.reply.send(result);
    }
}

async fn execute(verb: &str, target: &str, cluster: &mut Cluster) -> anyhow::Result<String> {
    match verb {
        "fail" => node(cluster, target)?.kill9()?,
        "freeze" => node(cluster, target)?.pause()?,
        "heal" => {
            let node = node(cluster, target)?;
            if node.is_running() {
                node.resume()?
            } else {
                node.launch()?
            }
        }
        "upgrade" => {
            let node = node(cluster, target)?;
            node.stop().await?;
            node.set_program(None);
            node.start().await?;
        }
        "add" => {
            let mut node = Node::prepare(target, cluster.dir())?;
            node.start().await?;
            let url = node.client.url("");
            cluster.nodes.push(node);
            return Ok(url);
        }
        "advance" => node(cluster, target)?.clock()?.step(CLOCK_STEP_MS)?,
        "retard" => node(cluster, target)?.clock()?.step(-CLOCK_STEP_MS)?,
        "pass" => {
            let ms = target.parse::<i64>()? * 60_000;
            for node in &mut cluster.nodes {
                node.clock()?.skew_entry_timestamps()?;
                node.clock()?.step(ms)?;
            }
            // The site time does not follow a clock jump until an admin accepts it.
            let cluster = &*cluster;
            labkeeper_tests::harness::wait::until(
                "the site to accept the new time",
                labkeeper_tests::harness::wait::SOON,
                || async {
                    let moved = cluster
                        .run_on_admin_socket(0, &["cluster", "time", "correct", "--yes", "--json"])
                        .await?
                        .with_code(0)?
                        .json()?;
                    anyhow::ensure!(moved["moved_ms"] != 0, "the jump is not detected yet");
                    Ok(())
                },
            )
            .await?;
        }
        "log" => return Ok(node(cluster, target)?.log()),
        "raise" | "trip" => lab::set_condition(cluster, target, lab::Condition::Abnormal).await?,
        "clear" | "mend" => lab::set_condition(cluster, target, lab::Condition::Normal).await?,
        "silence" => cluster.plant.fault(target, "no_answer").await?,
        "wake" => cluster.plant.clear_fault(target).await?,
        "memory" => {
            return Ok(usage::resident_bytes(node(cluster, target)?.process()?.id())?.to_string());
        }
        "writes" => {
            let writes = cluster.plant.writes().await?;
            let values: Vec<_> = writes
                .into_iter()
                .filter(|write| {
                    write.device == target && !write.claim && write.outcome == "applied"
                })
                .map(|write| write.values)
                .collect();
            return Ok(serde_json::to_string(&values)?);
        }
        _ => bail!("unknown verb"),
    }
    Ok(String::new())
}

fn node<'a>(cluster: &'a mut Cluster, name: &str) -> anyhow::Result<&'a mut Node> {
    cluster
        .nodes
        .iter_mut()
        .find(|node| node.name == name)
        .context("unknown node")
}
