//! Calls the outside watchdog, which tells a person when the calls stop.
//!
//! Only the leader calls, and only while a quorum acknowledges it and every segment is controlled.
//! A leader that is cut off loses that acknowledgement within an election timeout.

use super::POLL_INTERVAL;
use super::report::{is_reported, update_site_alarm};
use super::webhook::{Endpoint, PostError, Webhooks, decrypt_url};
use labkeeper_machine::Machine;
use labkeeper_model::SystemAlarm;
use labkeeper_model::site::WatchdogSpec;
use labkeeper_raft::{Cluster, Role};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a new leader waits before its first call. Its state may name owners that are dead, and
/// an uncontrolled segment gets its alarm after a little more than five seconds.
const SETTLE_TIME: Duration = Duration::from_secs(8);
/// The longest wait after a failed call. Healthchecks accepts five calls a minute.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// The number of failed calls in a row that raises the alarm. A service can restart in that time.
const FAILURES_BEFORE_ALARM: u32 = 3;

/// The calls that one leader makes with one configuration.
struct Calls {
    spec: WatchdogSpec,
    next: Instant,
    failures: u32,
}

/// What a call says about the watchdog's alarm.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Unknown,
    Working,
    Failing(String),
}

impl Calls {
    /// Schedules the next call, after one that began at `started`.
    fn record(&mut self, started: Instant, result: Result<String, PostError>) -> Verdict {
        let Err(error) = result else {
            self.failures = 0;
            self.next = started + self.spec.interval;
            return Verdict::Working;
        };

        self.failures = self.failures.saturating_add(1);
        self.next = started + self.spec.interval.min(RETRY_INTERVAL);
        if error.is_permanent || self.failures >= FAILURES_BEFORE_ALARM {
            Verdict::Failing(error.reason)
        } else {
            Verdict::Unknown
        }
    }
}

/// Calls the watchdog whenever this node is the leader.
pub(super) async fn run(cluster: &Cluster, webhooks: &Webhooks) -> Infallible {
    loop {
        sleep(POLL_INTERVAL).await;
        call_while_leader(cluster, webhooks).await;
    }
}

async fn call_while_leader(cluster: &Cluster, webhooks: &Webhooks) {
    let settled = Instant::now() + SETTLE_TIME;
    let mut current: Option<Calls> = None;
    let mut verdict = Verdict::Unknown;

    while cluster.status().role == Role::Leader {
        let spec = cluster.read(|machine| machine.site().watchdog.as_deref().cloned());
        if spec.as_ref() != current.as_ref().map(|calls| &calls.spec) {
            verdict = Verdict::Unknown;
            current = spec.map(|spec| Calls {
                spec,
                next: settled,
                failures: 0,
            });
        }

        let now = Instant::now();
        match &mut current {
            None => verdict = Verdict::Working,
            Some(calls) if calls.next <= now && is_healthy(cluster) => {
                let result = call(cluster, webhooks, &calls.spec).await;
                verdict = calls.record(now, result);
            }
            Some(_) => {}
        }

        let alarm = SystemAlarm::WatchdogFailed;
        match &verdict {
            Verdict::Unknown => {}
            Verdict::Working => update_site_alarm(cluster, alarm, None).await,
            Verdict::Failing(reason) => update_site_alarm(cluster, alarm, Some(reason)).await,
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_healthy(cluster: &Cluster) -> bool {
    cluster.is_leader() && cluster.read(controls_all_segments)
}

fn controls_all_segments(machine: &Machine) -> bool {
    machine.site().segments.keys().all(|segment| {
        machine.ownership(segment.as_str()).owner.is_some()
            && !is_reported(machine, &SystemAlarm::NotControlled.id(segment))
    })
}

async fn call(
    cluster: &Cluster,
    webhooks: &Webhooks,
    spec: &WatchdogSpec,
) -> Result<String, PostError> {
    let result = match decrypt_url(cluster, &spec.url) {
        Ok(url) => {
            let endpoint = Endpoint {
                url,
                success: spec.success.clone(),
                ..Endpoint::default()
            };
            webhooks.get(&endpoint).await
        }
        Err(reason) => Err(reason.into()),
    };

    if let Err(error) = &result {
        tracing::warn!(
            why = error.reason,
            "the call of the outside watchdog failed"
        );
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_call_is_retried_soon_and_the_third_one_raises_the_alarm() {
        let now = Instant::now();
        let mut calls = Calls {
            spec: WatchdogSpec::default(),
            next: now,
            failures: 0,
        };
        let timeout = || PostError::from("no answer".to_owned());
        let failing = Verdict::Failing("no answer".to_owned());

        assert_eq!(calls.record(now, Err(timeout())), Verdict::Unknown);
        assert_eq!(calls.next, now + RETRY_INTERVAL);
        assert_eq!(calls.record(now, Err(timeout())), Verdict::Unknown);
        assert_eq!(calls.record(now, Err(timeout())), failing);

        assert_eq!(calls.record(now, Ok(String::new())), Verdict::Working);
        assert_eq!(calls.next, now + Duration::from_secs(60));
        assert_eq!(calls.record(now, Err(timeout())), Verdict::Unknown);

        let refusal = PostError {
            is_permanent: true,
            ..timeout()
        };
        assert_eq!(calls.record(now, Err(refusal)), failing);
    }
}
