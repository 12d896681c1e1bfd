//! A closed-loop load generator. For a fixed time, each client sends its next request as soon as
//! the previous one has a response.

mod generated {
    #![allow(clippy::all, missing_docs, unreachable_pub, reason = "generated code")]
    tonic::include_proto!("grpc.health.v1");
}

pub(crate) use generated::health_client::HealthClient;

use crate::etcd::{KvClient, PutRequest, RangeRequest};
use crate::labkeeper::{COMMITTED_ONLY, CONTROLLED};
use futures::{StreamExt as _, TryStreamExt as _};
use generated::HealthCheckRequest;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use prost::Message as _;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// The time before counting begins, in which connections are established and logs and caches warm
/// up.
const WARM_UP: Duration = Duration::from_millis(500);
/// Clients share connections, as they do in a client library. There are at most eight connections.
const CLIENTS_PER_CONNECTION: usize = 16;
const CONNECTIONS_MAX: usize = 8;
/// The concurrency with which a benchmark prepares a state. More requests hardly raise the commit
/// rate.
pub(crate) const IN_FLIGHT: usize = 64;
/// The number of tags (and etcd keys) that the requests are spread over.
pub(crate) const TAGS: u64 = 1_000;

/// A client of either system.
#[derive(Clone, Debug)]
pub(crate) enum Client {
    /// Sends setpoints to the named device.
    Labkeeper(
        CommandServiceClient<labkeeper_tests::harness::client::Channel>,
        &'static str,
    ),
    /// Sends setpoints to [`CONTROLLED`], and waits until each is verified.
    LabkeeperVerified(CommandServiceClient<labkeeper_tests::harness::client::Channel>),
    /// Puts the same bytes, with the tag names as keys.
    Etcd(KvClient<Channel>),
    /// Makes linearizable reads of the tags of [`COMMITTED_ONLY`].
    LabkeeperReader(TagServiceClient<labkeeper_tests::harness::client::Channel>),
    /// Makes linearizable reads of the keys that [`Client::Etcd`] puts.
    EtcdReader(KvClient<Channel>),
    /// Makes empty calls to Labkeeper.
    LabkeeperHealth(HealthClient<labkeeper_tests::harness::client::Channel>),
    /// Makes empty calls to etcd.
    EtcdHealth(HealthClient<Channel>),
}

impl Client {
    /// Sends one request. A write returns once a majority has it on disk. A read fails unless it
    /// finds its tag or key.
    pub(crate) async fn send(&mut self, n: u64) -> anyhow::Result<()> {
        match self {
            Self::Labkeeper(client, device) => {
                let command = client
                    .set_setpoint(request(device, n))
                    .await?
                    .into_inner()
                    .command
                    .unwrap_or_default();
                anyhow::ensure!(command.revision > 0, "rejected: {command:?}");
            }
            Self::LabkeeperVerified(client) => {
                let request = v1::SetSetpointRequest {
                    wait: v1::WaitLevel::Verified.into(),
                    ..request(CONTROLLED, n)
                };
                let command = client
                    .set_setpoint(request)
                    .await?
                    .into_inner()
                    .command
                    .unwrap_or_default();
                anyhow::ensure!(
                    command.state() == v1::CommandState::Verified,
                    "not verified: {command:?}"
                );
            }
            Self::Etcd(client) => {
                let request = request(COMMITTED_ONLY, n);
                let put = PutRequest {
                    key: request.tag.clone().into_bytes(),
                    value: request.encode_to_vec(),
                };
                client.put(put).await?;
            }
            Self::LabkeeperReader(client) => {
                let get = v1::GetTagsRequest {
                    selectors: vec![tag(COMMITTED_ONLY, n)],
                    linearizable: true,
                    ..Default::default()
                };
                anyhow::ensure!(
                    client.get_tags(get).await?.into_inner().tags.len() == 1,
                    "the tag was not found"
                );
            }
            Self::EtcdReader(client) => {
                let range = RangeRequest {
                    key: tag(COMMITTED_ONLY, n).into_bytes(),
                };
                anyhow::ensure!(
                    client.range(range).await?.into_inner().kvs.len() == 1,
                    "the key was not found"
                );
            }
            Self::LabkeeperHealth(client) => {
                client.check(HealthCheckRequest {}).await?;
            }
            Self::EtcdHealth(client) => {
                client.check(HealthCheckRequest {}).await?;
            }
        }
        Ok(())
    }
}

/// Returns the tag that request number `n` uses.
pub(crate) fn tag(device: &str, n: u64) -> String {
    format!("{device}/s{:03}", n % TAGS)
}

/// Builds the write request for both systems. Labkeeper executes it, and etcd stores its encoded
/// bytes.
fn request(device: &str, n: u64) -> v1::SetSetpointRequest {
    v1::SetSetpointRequest {
        id: uuid::Uuid::now_v7().to_string(),
        tag: tag(device, n),
        value: Some(v1::Value {
            kind: Some(v1::value::Kind::Unsigned(n & 0xffff_ffff)),
        }),
        wait: v1::WaitLevel::Committed.into(),
        actor: "bench".into(),
        ..Default::default()
    }
}

/// The result of one load run.
#[derive(Clone, Debug)]
pub(crate) struct LoadResult {
    /// Successful requests per second.
    pub per_s: f64,
    /// The median latency.
    pub p50: Duration,
    /// The 99th percentile of the latency.
    pub p99: Duration,
    /// The number of requests that were rejected or got no response.
    pub failed: usize,
    /// The number of successful requests, including those of the warm-up.
    pub succeeded: usize,
}

/// Returns the number of connections for this number of clients.
pub(crate) fn connections(clients: usize) -> usize {
    (clients / CLIENTS_PER_CONNECTION).clamp(1, CONNECTIONS_MAX)
}

/// Runs `clients` clients for `duration`, assigned round-robin to the given connections.
pub(crate) async fn run(
    connections: &[Client],
    clients: usize,
    duration: Duration,
) -> anyhow::Result<LoadResult> {
    anyhow::ensure!(
        clients as u64 <= TAGS,
        "each client needs its own tag: use at most {TAGS} clients"
    );
    let from = Instant::now() + WARM_UP;
    let until = from + duration;
    let tasks: Vec<_> = (0..clients)
        .map(|n| {
            tokio::spawn(run_client(
                connections[n % connections.len()].clone(),
                request_numbers(n, clients),
                from,
                until,
            ))
        })
        .collect();
    let mut times = Vec::new();
    let mut failed = 0;
    let mut succeeded = 0;
    for task in tasks {
        let (latencies, failures, successes) = task.await?;
        times.extend(latencies);
        failed += failures;
        succeeded += successes;
    }
    times.sort_unstable();
    let quantile = |per_mille: usize| {
        times
            .get(times.len().saturating_sub(1) * per_mille / 1_000)
            .copied()
            .unwrap_or_default()
    };
    Ok(LoadResult {
        per_s: times.len() as f64 / duration.as_secs_f64(),
        p50: quantile(500),
        p99: quantile(990),
        failed,
        succeeded,
    })
}

/// Sends `count` requests as fast as possible, to each tag in turn.
pub(crate) async fn send_many(client: &Client, count: u64) -> anyhow::Result<()> {
    let requests =
        futures::stream::iter(0..count).map(|n| async move { client.clone().send(n).await });
    requests.buffer_unordered(IN_FLIGHT).try_collect().await
}

/// Returns the endless request numbers of one client. A number is the value, and also selects the
/// tag. No two clients share a tag, so no client supersedes the setpoint of another.
fn request_numbers(client: usize, clients: usize) -> impl Iterator<Item = u64> {
    (1_u64..).flat_map(move |pass| {
        (client as u64..TAGS)
            .step_by(clients)
            .map(move |tag| pass * TAGS + tag)
    })
}

/// Returns the latencies, and the numbers of failed and of successful requests.
async fn run_client(
    mut client: Client,
    numbers: impl Iterator<Item = u64>,
    from: Instant,
    until: Instant,
) -> (Vec<Duration>, usize, usize) {
    let mut times = Vec::new();
    let mut failed = 0;
    let mut succeeded = 0;
    for n in numbers {
        let sent = Instant::now();
        if sent >= until {
            break;
        }
        let result = client.send(n).await;
        let finished = Instant::now();
        succeeded += usize::from(result.is_ok());
        if result.is_err() {
            failed += 1;
        } else if (from..=until).contains(&finished) {
            // This includes requests from the warm-up. Without them, the rate would lack one
            // request for each client.
            times.push(finished - sent);
        }
    }
    (times, failed, succeeded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn clients_share_no_tag_and_repeat_no_value() {
        for clients in [1, 16, 64, 256] {
            let mut values = BTreeSet::new();
            let mut writers = BTreeMap::new();
            for client in 0..clients {
                for n in request_numbers(client, clients).take(3_000 / clients) {
                    assert!(values.insert(n), "{n} is repeated");
                    assert_eq!(*writers.entry(tag(CONTROLLED, n)).or_insert(client), client);
                }
            }
            assert_eq!(writers.len() as u64, TAGS);
        }
    }
}
