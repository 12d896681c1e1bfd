//! Measures an outage as a client sees it: the time from a fault until the site commits or executes
//! commands again.
//!
//! A client that waits for a single node would only measure that node's timeout. So the same
//! request, with the same id, goes to each node in turn at short intervals, and the first success
//! counts.

use crate::Client;
use crate::harness::client::setpoint;
use crate::harness::wait;
use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use labkeeper_proto::v1;
use labkeeper_proto::v1::CommandState;
use labkeeper_proto::v1::value::Kind;
use std::time::{Duration, Instant};
use tokio::time::{MissedTickBehavior, interval, timeout};

/// The interval between two attempts, and so the resolution of a measurement.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for one attempt. It covers a worst-case election. With [`RETRY_INTERVAL`], at most 30
/// attempts are in flight.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Timeout for one query of a command's state. Waiting for a killed node must not hide that another
/// node has recovered.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for control to return. A takeover takes about two seconds with the default timing, and
/// five times that on a busy host.
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a setpoint through `clients`, and returns the time from `since` until it is committed.
pub async fn until_committed(
    clients: &[Client],
    tag: &str,
    value: u64,
    since: Instant,
) -> anyhow::Result<Duration> {
    commit(clients, tag, value).await?;
    Ok(since.elapsed())
}

/// Sends a setpoint through `clients`, and returns the time from `since` until it has been written
/// to the device and read back.
pub async fn until_controlled(
    clients: &[Client],
    tag: &str,
    value: u64,
    since: Instant,
) -> anyhow::Result<Duration> {
    let state = outcome(clients, tag, value).await?;
    ensure!(
        state == CommandState::Verified,
        "the setpoint of {tag} ended as {state:?}"
    );
    Ok(since.elapsed())
}

/// Sets each of `values` in turn, and waits until it is verified at the device.
pub async fn set_and_verify_each(
    clients: &[Client],
    tag: &str,
    values: std::ops::Range<u64>,
) -> anyhow::Result<()> {
    for value in values {
        until_controlled(clients, tag, value, Instant::now()).await?;
    }
    Ok(())
}

/// Like [`until_controlled`], but sends a new setpoint whenever one fails, as an operator would.
/// Setpoints can fail while the device itself is unreachable.
pub async fn until_controlled_with_retries(
    clients: &[Client],
    tag: &str,
    value: u64,
    since: Instant,
) -> anyhow::Result<Duration> {
    while outcome(clients, tag, value).await? != CommandState::Verified {
        ensure!(
            since.elapsed() < 2 * CONTROL_TIMEOUT,
            "no setpoint of {tag} was verified"
        );
    }
    Ok(since.elapsed())
}

/// Sends a setpoint and waits for its final state.
async fn outcome(clients: &[Client], tag: &str, value: u64) -> anyhow::Result<CommandState> {
    let id = commit(clients, tag, value).await?.id;
    let attempt = std::cell::Cell::new(0);
    wait::precisely_until(
        &format!("a setpoint of {tag} to finish"),
        CONTROL_TIMEOUT,
        || {
            let client = &clients[attempt.get() % clients.len()];
            attempt.set(attempt.get() + 1);
            async {
                let state = timeout(QUERY_TIMEOUT, client.command(&id)).await??.state();
                ensure!(state >= CommandState::Verified, "{state:?}");
                Ok(state)
            }
        },
    )
    .await
}

/// Commits a setpoint through the first node that accepts it.
async fn commit(clients: &[Client], tag: &str, value: u64) -> anyhow::Result<v1::Command> {
    let request = setpoint(tag, Kind::Unsigned(value));
    let response = first_success(RETRY_INTERVAL, |n| {
        clients[n % clients.len()].set(request.clone())
    })
    .await;
    response.with_context(|| format!("no node accepted a setpoint of {tag}"))
}

/// Starts a new attempt at every `period`, even while earlier attempts are pending, and returns the
/// first success. `attempt` receives the number of the attempt.
pub async fn first_success<T, E, F>(
    period: Duration,
    attempt: impl Fn(usize) -> F,
) -> anyhow::Result<T>
where
    F: Future<Output = Result<T, E>>,
{
    let retries = async {
        let mut attempts = FuturesUnordered::new();
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut n = 0;
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    attempts.push(timeout(ATTEMPT_TIMEOUT, attempt(n)));
                    n += 1;
                }
                // The pattern must also match failures. A mismatch would disable this branch until
                // the next tick.
                Some(result) = attempts.next() => {
                    if let Ok(Ok(response)) = result {
                        return response;
                    }
                }
            }
        }
    };
    Ok(timeout(CONTROL_TIMEOUT, retries).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep_until};

    #[tokio::test(start_paused = true)]
    async fn failed_attempts_do_not_delay_a_success() {
        let started = Instant::now();
        // Twenty pending attempts fail together, and the next one succeeds just afterwards.
        let attempt = |n: usize| async move {
            let (at_ms, result) = if n < 20 {
                (1_010, Err(()))
            } else {
                (1_020, Ok(n))
            };
            sleep_until(started + Duration::from_millis(at_ms)).await;
            result
        };
        assert_eq!(first_success(RETRY_INTERVAL, attempt).await.unwrap(), 20);
        assert!(
            started.elapsed() < Duration::from_millis(1_050),
            "{:?}",
            started.elapsed()
        );
    }
}
