//! The gRPC client: tries several nodes until one responds.
//!
//! ```text
//! round:  first node --unreachable, retryable error, or no response for 200 ms--> second node too --> ... --> pause --> next round
//!           \__ the first response wins
//! ```
//!
//! Followers forward requests to the leader, so any node can serve a request. This module handles
//! nodes that are down, frozen or without a leader. A request that is not idempotent is never in
//! flight at two nodes: it goes to a node that has just responded to a health check.
//! [`crate::client::failure`] classifies the failures.

pub(crate) mod connection;
pub(crate) mod credentials;
pub(crate) mod dev_node;
pub(crate) mod failure;
#[cfg(test)]
pub(crate) mod fake;
pub(crate) mod identity;
pub(crate) mod local_node;
mod readiness;
pub(crate) mod stream;
pub(crate) mod trust;

use super::error::CliError;
use super::output::{Output, terminal};
use clap::Args as _;
pub(super) use connection::Channel;
use connection::is_socket;
use failure::{Failure, FailureKind};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use identity::whoami;
use labkeeper_config::{Zone, is_host_port};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use trust::Trust;

/// The minimum time that a node gets to respond while other nodes remain to be tried. With the
/// default timing, an election takes at most 2 x 600 ms, and most take less than half of that.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(700);
/// How long to wait for a node before also sending the request to the next one. A response takes
/// milliseconds, and a commit on slow disks about 50 ms. Even if two of three nodes are frozen, the
/// user waits less than half a second.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// The pause between two rounds. During a quick election of 300 ms, a client retries at most six
/// times.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The number of tags or alarms requested per page. A node returns fewer if they are large.
pub(super) const PAGE_SIZE: u32 = 5_000;
/// The largest accepted response. Version 0.1 has no pagination and sends 3 MB for 10,000 tags of
/// 300 bytes each. A response of twenty times that size indicates an error.
pub(super) const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The address of the node on this host.
pub(super) const ENDPOINT_DEFAULT: &str = "127.0.0.1:7600";

/// Options shared by all commands that connect to a node.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ClientArgs {
    /// Nodes to connect to, tried in order. On a node's own host, the path of its admin.sock works
    /// without a login, and is root's default
    #[arg(long, env = "LABKEEPER_ENDPOINTS", value_name = "HOST:PORT", value_delimiter = ',', default_value = dev_node::default_endpoint())]
    pub(super) endpoint: Vec<String>,
    /// How long to keep retrying before giving up
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = positive_duration)]
    pub(super) timeout: Duration,
    /// Print JSON with stable keys
    #[arg(long)]
    pub(super) json: bool,
    /// Name to act under when you are not authenticated [default: USER@HOST]
    #[arg(long = "as", value_name = "NAME")]
    pub(super) actor: Option<String>,
}

impl ClientArgs {
    /// Returns the name to act under: `--as`, or `USER@HOST`.
    pub(super) fn actor(&self) -> String {
        self.actor.clone().unwrap_or_else(whoami)
    }

    /// Returns standard output, in the mode that `--json` selects.
    pub(super) const fn output(&self) -> Output {
        Output { json: self.json }
    }

    /// Makes these options global, so they are accepted before and after any subcommand. Commands
    /// that contact no node ignore them, so a script can put them in front of every command.
    pub(super) fn make_global(command: clap::Command) -> clap::Command {
        let client_options = Self::augment_args(clap::Command::new(""));
        add_missing_args(
            command,
            &client_options
                .get_arguments()
                .map(|arg| arg.clone().global(true))
                .collect::<Vec<_>>(),
        )
    }
}

/// Recursively adds the options of `common` that a command lacks. They appear in the top-level help
/// and are hidden in that of subcommands.
fn add_missing_args(command: clap::Command, common: &[clap::Arg]) -> clap::Command {
    let is_missing = |arg: &&clap::Arg| {
        command
            .get_arguments()
            .all(|other| other.get_id() != arg.get_id())
    };
    let missing: Vec<_> = common.iter().filter(is_missing).cloned().collect();
    let hidden: Vec<_> = common.iter().map(|arg| arg.clone().hide(true)).collect();
    command
        .args(missing)
        .mut_subcommands(|subcommand| add_missing_args(subcommand, &hidden))
}

/// Parses a duration greater than zero, such as `5s`.
pub(super) fn positive_duration(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err("expected a duration such as 5s or 500ms".to_owned()),
    }
}

/// Whether a request may safely reach the cluster twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// The request only reads, or is deduplicated by its request id.
    Idempotent,
    /// The request is retried only if the previous attempt is known to have had no effect.
    AtMostOnce,
}

/// Sends a request to one node, given a connection and a timeout, and stores the response. The type
/// is erased so that `Client::race` is compiled once instead of once per request type.
type AttemptFn<'a> = dyn Fn(Channel, Duration) -> LocalBoxFuture<'a, Result<(), Status>> + 'a;

/// How long a terminal waits for the site's time zone. The node has just responded.
const ZONE_TIMEOUT: Duration = Duration::from_secs(1);

/// A call in progress. It is boxed, so that the futures that await it do not repeat its drop code.
type CallFuture<'a, T> = LocalBoxFuture<'a, Result<T, Failure>>;

/// A client for one or more nodes of a cluster.
#[derive(Debug)]
pub(super) struct Client {
    endpoints: Vec<String>,
    timeout: Duration,
    /// How long to wait for a node before also sending the request to the next one.
    pub(super) hedge_delay: Duration,
    /// The index of the node that responded last. The next request goes there first.
    preferred: AtomicUsize,
    /// When to check again whether the preferred node is ready.
    next_check: Mutex<Instant>,
    pub(super) trust: Trust,
}

impl Client {
    /// Creates a client from `--endpoint` and `--timeout`.
    pub(super) fn new(args: &ClientArgs) -> Result<Self, CliError> {
        Self::with_endpoints(args.endpoint.clone(), args.timeout)
    }

    /// Creates a client that retries each request for up to `timeout`.
    ///
    /// # Errors
    /// Fails if there is no endpoint, an endpoint is neither `host:port` nor a socket path, or the
    /// credentials cannot be read.
    pub(super) fn with_endpoints(
        endpoints: Vec<String>,
        timeout: Duration,
    ) -> Result<Self, CliError> {
        match endpoints
            .iter()
            .find(|endpoint| !is_host_port(endpoint) && !is_socket(endpoint))
        {
            Some(bad) if bad == dev_node::STOPPED => Err(CliError::usage(
                ErrorCode::BadRequest,
                format!(
                    "`labkeeper dev` does not run in this directory, and {ENDPOINT_DEFAULT} is that of another directory"
                ),
                "start it here, or name a node with --endpoint",
            )),
            Some(bad) => Err(CliError::usage(
                ErrorCode::BadRequest,
                format!("--endpoint {bad:?} is not host:port"),
                "use an address such as 10.1.0.5:7600, or the path of admin.sock",
            )),
            None if endpoints.is_empty() => Err(CliError::usage(
                ErrorCode::BadRequest,
                "no --endpoint was given",
                "specify a node",
            )),
            None => Ok(Self {
                endpoints,
                timeout,
                hedge_delay: HEDGE_DELAY,
                preferred: AtomicUsize::new(0),
                next_check: Mutex::new(Instant::now()),
                trust: Trust::load()?,
            }),
        }
    }

    /// Returns how long each request is retried.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the endpoint of a command that applies to exactly one node.
    ///
    /// # Errors
    /// Fails if several endpoints were given.
    pub(super) fn single_endpoint(&self) -> Result<&str, CliError> {
        match self.endpoints.as_slice() {
            [one] => Ok(one),
            _ => Err(CliError::usage(
                ErrorCode::BadRequest,
                "this command needs exactly one node",
                "give a single --endpoint",
            )),
        }
    }

    /// Tries the nodes in turn until one responds. If a node is slow, an idempotent request is also
    /// sent to the next one. `request` receives a connection and the timeout of the attempt.
    ///
    /// # Errors
    /// Returns a [`Failure`] if a node returns a final error, no node is reachable, or the timeout
    /// expires.
    pub(super) fn call<'a, T: 'a>(
        &'a self,
        retry: Retry,
        request: impl AsyncFn(Channel, Duration) -> Result<T, Status> + 'a,
    ) -> CallFuture<'a, T> {
        self.call_until(Instant::now() + self.timeout, retry, request)
    }

    /// As [`Client::call`], but retries until `deadline` instead of for the client's timeout.
    pub(super) fn call_until<'a, T: 'a>(
        &'a self,
        deadline: Instant,
        retry: Retry,
        request: impl AsyncFn(Channel, Duration) -> Result<T, Status> + 'a,
    ) -> CallFuture<'a, T> {
        // This block is compiled for each call in the CLI. Everything that does not depend on the
        // call's types belongs in `send_until`.
        Box::pin(async move {
            let response = &Cell::new(None);
            let request = &request;
            let send = move |channel, time_left| {
                let attempt = async move {
                    response.set(Some(request(channel, time_left).await?));
                    Ok::<(), Status>(())
                };
                attempt.boxed_local()
            };

            self.send_until(deadline, retry, &send).await?;
            Ok(response
                .take()
                .expect("the successful attempt has stored its response"))
        })
    }

    fn send_until<'a, 'request: 'a>(
        &'a self,
        deadline: Instant,
        retry: Retry,
        send: &'a AttemptFn<'request>,
    ) -> CallFuture<'a, ()> {
        Box::pin(async move {
            // The request keeps at least half of its time.
            let time_left = deadline.saturating_duration_since(Instant::now());
            self.switch_to_ready_node(self.hedge_delay.min(time_left / 4))
                .await;

            if retry == Retry::AtMostOnce && self.endpoints.len() > 1 {
                // The first node to respond to this health check is neither down nor frozen. It
                // becomes the preferred node.
                self.race(deadline, Retry::Idempotent, &|channel, _| {
                    async move { is_ready(channel).await.map(drop) }.boxed_local()
                })
                .await?;
            }

            self.race(deadline, retry, send).await?;
            if terminal::should_request_zone() {
                self.fetch_site_zone().await;
            }
            Ok(())
        })
    }

    /// Lets the terminal show times in the site's zone. If that fails, they are shown in UTC.
    async fn fetch_site_zone(&self) {
        let call = async |channel, _| {
            ClusterServiceClient::new(channel)
                .max_decoding_message_size(RESPONSE_BYTES_MAX)
                .get_cluster_status(v1::GetClusterStatusRequest::default())
                .await
        };

        let deadline = Instant::now() + ZONE_TIMEOUT;
        if let Ok(status) = self.call_until(deadline, Retry::Idempotent, call).await
            && let Ok(Zone(zone)) = status.into_inner().timezone.parse()
        {
            terminal::set_zone(zone);
        }
    }

    async fn race(
        &self,
        deadline: Instant,
        retry: Retry,
        send: &AttemptFn<'_>,
    ) -> Result<(), Failure> {
        let count = self.endpoints.len();
        let first = self.preferred.load(Ordering::Relaxed);
        // The last failure of each node, the nodes with a request in flight, and the nodes still to
        // be tried in this round.
        let mut failures: BTreeMap<usize, Failure> = BTreeMap::new();
        let mut in_flight = BTreeSet::new();
        let mut round = VecDeque::new();
        let mut attempts = FuturesUnordered::new();
        let mut next_at = Instant::now();

        loop {
            let can_start = next_at < deadline
                && in_flight.len() < count
                && (in_flight.is_empty() || retry == Retry::Idempotent);
            if in_flight.is_empty() && !can_start {
                return Err(combine_failures(failures));
            }

            tokio::select! {
                Some(attempt) = attempts.next() => {
                    let (index, response): (usize, Result<(), Failure>) = attempt;
                    in_flight.remove(&index);
                    match response {
                        Ok(()) => {
                            self.preferred.store(index, Ordering::Relaxed);
                            return Ok(());
                        }
                        Err(failure) if failure.kind == FailureKind::Final => return Err(failure),
                        Err(failure) if failure.kind == FailureKind::InDoubt && retry == Retry::AtMostOnce => return Err(in_doubt(&failure)),
                        Err(failure) => {
                            let failure = failure.after(failures.get(&index), Instant::now() >= deadline);
                            failures.insert(index, failure)
                        }
                    };
                    let is_round_over = round.is_empty();
                    if is_round_over && in_flight.is_empty() && failures.values().all(Failure::is_persistent) {
                        return Err(combine_failures(failures));
                    }
                    next_at = Instant::now() + if is_round_over { RETRY_PAUSE } else { Duration::ZERO };
                }
                () = sleep_until(next_at), if can_start => {
                    if round.is_empty() {
                        round.extend((0..count).map(|i| (first + i) % count).filter(|index| !in_flight.contains(index)));
                    }
                    if let Some(index) = round.pop_front() {
                        in_flight.insert(index);
                        let time_left = deadline.saturating_duration_since(Instant::now());
                        // Reserve part of the remaining time only if another node may be tried
                        // after a timeout.
                        let is_last = count == 1 || retry == Retry::AtMostOnce;
                        let attempt_timeout = if is_last { time_left } else { time_left.min((time_left / 2).max(ATTEMPT_TIMEOUT_MIN)) };
                        attempts.push(async move { (index, attempt_at(&self.endpoints[index], attempt_timeout, &self.trust, send).await) });
                    }
                    next_at = Instant::now() + self.hedge_delay;
                }
            }
        }
    }
}

/// Checks with the standard gRPC health service whether a node can accept commands.
pub(super) async fn is_ready(channel: Channel) -> Result<bool, Status> {
    let response = HealthClient::new(channel)
        .check(HealthCheckRequest {
            service: String::new(),
        })
        .await?;
    Ok(response.get_ref().status()
        == tonic_health::pb::health_check_response::ServingStatus::Serving)
}

async fn attempt_at(
    endpoint: &str,
    attempt_timeout: Duration,
    trust: &Trust,
    send: &AttemptFn<'_>,
) -> Result<(), Failure> {
    let deadline = Instant::now() + attempt_timeout;
    let channel = connection::open(endpoint, attempt_timeout, trust).await?;
    let time_left = deadline.saturating_duration_since(Instant::now());

    match timeout(time_left, send(channel, time_left)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(status)) => Err(Failure::from_status(endpoint, &status)),
        Err(_) => Err(Failure::timed_out(endpoint)),
    }
}

/// Opens a connection with this user's credentials, waiting at most `time`.
///
/// # Errors
/// Fails if the node is unreachable or untrusted, or if the credentials cannot be read.
pub(super) async fn connect(endpoint: &str, time: Duration) -> Result<Channel, CliError> {
    Ok(connection::open(endpoint, time, &Trust::load()?).await?)
}

/// Combines the failures of all nodes into one. A failure from a node that was reached takes
/// precedence over connection errors. If no node was reached, the message lists them all.
fn combine_failures(failures: BTreeMap<usize, Failure>) -> Failure {
    let messages: Vec<String> = failures
        .values()
        .map(|failure| failure.error.message.clone())
        .collect();
    let from_reached_node = failures
        .into_values()
        .filter(|failure| failure.kind != FailureKind::Unreachable)
        .max_by_key(|failure| failure.kind);

    from_reached_node.unwrap_or_else(|| {
        Failure::new(
            FailureKind::Unreachable,
            ErrorCode::NodeUnreachable,
            messages.join(", "),
        )
    })
}

/// Builds the failure for a request that may have been executed and must not be retried.
fn in_doubt(failure: &Failure) -> Failure {
    let message = format!(
        "{}; it is unknown whether the request was executed",
        failure.error.message
    );

    let mut unknown_outcome =
        Failure::new(FailureKind::InDoubt, ErrorCode::CommitTimedOut, message);
    "Check the result before you retry.".clone_into(&mut unknown_outcome.error.remedy);
    unknown_outcome
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
