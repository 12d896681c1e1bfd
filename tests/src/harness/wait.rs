//! Polls for a condition instead of sleeping for a fixed time. Every wait has a deadline, and on
//! timeout it reports the last observation.

use anyhow::bail;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest polling interval. A cluster changes state within hundreds of milliseconds, and
/// 20 ms adds little to that.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The longest polling interval. Some checks start a process, which would keep a core busy during a
/// long wait.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// The default deadline. It is ten times the slowest step of a healthy cluster, because the host's
/// two cores may be running five other processes. That step is an election after a crash (at most
/// 1.2 s by default) plus reconnecting.
pub const SOON: Duration = Duration::from_secs(15);

/// Calls `check` until it succeeds, and returns its result.
///
/// # Errors
/// Fails if `deadline` passes first. The error contains `condition` and the last error of `check`.
pub fn until<T, F>(
    condition: &str,
    deadline: Duration,
    check: impl FnMut() -> F,
) -> impl Future<Output = anyhow::Result<T>>
where
    F: Future<Output = anyhow::Result<T>>,
{
    poll(condition, deadline, POLL_INTERVAL_MAX, check)
}

/// Like [`until`], but always polls at the shortest interval. Use it to measure the wait.
pub fn precisely_until<T, F>(
    condition: &str,
    deadline: Duration,
    check: impl FnMut() -> F,
) -> impl Future<Output = anyhow::Result<T>>
where
    F: Future<Output = anyhow::Result<T>>,
{
    poll(condition, deadline, POLL_INTERVAL_MIN, check)
}

async fn poll<T, F>(
    condition: &str,
    deadline: Duration,
    interval_max: Duration,
    mut check: impl FnMut() -> F,
) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    let started = Instant::now();
    let mut last_error = "the check did not finish".to_owned();
    loop {
        // One check may take as long as a request, but it must not outlast the deadline.
        let remaining = deadline.saturating_sub(started.elapsed());
        match tokio::time::timeout(remaining, check()).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) => last_error = format!("{error:#}"),
            Err(_) => {}
        }
        if started.elapsed() >= deadline {
            bail!("waited {deadline:?} for {condition}; last error: {last_error}");
        }
        // Polling lengthens a wait by at most a tenth.
        tokio::time::sleep((started.elapsed() / 10).clamp(POLL_INTERVAL_MIN, interval_max)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn returns_the_result_or_reports_the_last_error() {
        let attempts = Cell::new(0);
        let third_time = || async {
            attempts.set(attempts.get() + 1);
            if attempts.get() < 3 {
                bail!("only {} looks", attempts.get())
            } else {
                Ok("found")
            }
        };
        assert_eq!(
            until("the third look", SOON, third_time).await.unwrap(),
            "found"
        );
        let error = until::<(), _>("pigs to fly", SOON, || async {
            bail!("pigs on the ground")
        })
        .await
        .unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with("for pigs to fly; last error: pigs on the ground"),
            "{error}"
        );
    }
}
