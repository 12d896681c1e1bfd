//! Creates a node's automatic backups. Each backup is written, verified and given its final name
//! before the oldest one is deleted.
//!
//! The next due time is derived from the file names, so restarts do not change the number of
//! backups. The directory may be shared, so only files that match this node's naming pattern are
//! deleted.
//!
//! With `history_dir`, each round also copies the history files that have been finished since the
//! last round.

use crate::reserve;
use labkeeper_api::status::StatusSource;
use labkeeper_config::NodeConfig;
use labkeeper_host::hang::BACKUP_DISK;
use labkeeper_host::task::spawn_blocking;
use labkeeper_host::{clock, slowest_sync};
use labkeeper_machine::text::MESSAGE_LEN_MAX;
use labkeeper_model::{CommandId, ErrorCode, Name, Timestamp};
use labkeeper_raft::run_blocking;
use labkeeper_supervision::{ChildError, Context};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The interval between checks for a due backup, and the delay before the first one. The delay
/// keeps startup fast, and a failure is logged once a minute.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time after which a backup is reported as hung. Writing 35 MB to a network share at 2 Mbit/s
/// and reading it back takes five minutes.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause before each probe of a directory whose operation is still running. Most backups end
/// sooner, and need no probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a probe counts as hung. At 2 Mbit/s, each of its four requests may wait 4 s
/// behind a megabyte of the backup.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long one round keeps starting new copies of history files. This keeps the first copy of a
/// large history from delaying the state backups.
const COPY_TIME_BUDGET: Duration = Duration::from_secs(60);
const FILE_NAME_TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// The parts of a backup, as the causes of its alarm.
const PARTS: [&str; 3] = ["state", "audit", "history"];

/// Publishes the state of the backup alarm. `None` before the first check.
pub(crate) type BackupAlarm = watch::Sender<Option<BackupFaults>>;

/// The causes and the text of the backup alarm. It is active while it has a cause.
#[derive(Clone, Debug)]
pub struct BackupFaults {
    pub(crate) causes: Vec<&'static str>,
    pub(crate) text: String,
}

impl BackupFaults {
    /// Takes the error of each of the [`PARTS`].
    fn of(errors: [Option<String>; 3]) -> Self {
        let mut causes = vec![];
        let mut failures = vec![];
        for (part, error) in PARTS.into_iter().zip(errors) {
            if let Some(error) = error {
                causes.push(part);
                failures.push(error);
            }
        }

        Self {
            causes,
            text: alarm_text(&failures),
        }
    }

    /// A hang stops all parts, so the failures that follow from it are not announced again.
    pub(crate) fn hung(text: String) -> Self {
        Self {
            causes: PARTS.into_iter().chain(["hung"]).collect(),
            text: alarm_text(&[text]),
        }
    }
}

/// Creates backups until the task is cancelled.
pub(crate) async fn run(
    config: Arc<NodeConfig>,
    status: Arc<StatusSource>,
    alarm: BackupAlarm,
    ctx: Context,
) -> Result<(), ChildError> {
    ctx.ready();

    let dir = config.backup.dir.display();
    let interval = config.backup.every;
    let backup_loop = async {
        let _ = timeout(CHECK_INTERVAL, refresh_backups(&config, &status)).await;
        let mut last_complete = Instant::now();
        let mut audit_copied_for = None;

        loop {
            sleep(CHECK_INTERVAL.min(interval / 2)).await;
            if status.cluster.read(|machine| machine.site_id().is_none()) {
                continue;
            }

            let result =
                report_if_hung(back_up_if_due(&config, &status), &config.backup.dir, &alarm).await;
            let backup_error = result
                .err()
                .map(|error| format!("cannot create a backup in {dir}: {error}"));

            let result = report_if_hung(
                copy_audit(&config, &status, &mut audit_copied_for),
                &config.backup.dir,
                &alarm,
            )
            .await;
            let audit_error = result
                .err()
                .map(|error| format!("cannot copy the audit archive to {dir}: {error}"));

            let copy_error = match &config.backup.history_dir {
                Some(dir) => {
                    let copied =
                        report_if_hung(copy_history(dir, &config, &status), dir, &alarm).await;
                    if matches!(copied, Ok(true)) {
                        last_complete = Instant::now();
                    }
                    let is_behind =
                        last_complete.elapsed() > interval.saturating_mul(2).max(BACKUP_TIMEOUT);
                    let behind = is_behind
                        .then(|| "copying has not caught up with the recorded history".to_owned());
                    let cause = copied.err().map(|error| error.to_string()).or(behind);
                    cause.map(|cause| {
                        format!("the history cannot be copied to {}: {cause}", dir.display())
                    })
                }
                None => None,
            };

            backup_error
                .iter()
                .chain(&audit_error)
                .chain(&copy_error)
                .for_each(|error| tracing::warn!(code = %ErrorCode::BackupFailed, "{error}"));
            let is_old = is_older(*status.last_backup.lock(), interval.saturating_mul(2));
            let errors = [backup_error.filter(|_| is_old), audit_error, copy_error];
            alarm.send_replace(Some(BackupFaults::of(errors)));
        }
    };

    ctx.token().run_until_cancelled(backup_loop).await;
    Ok(())
}

/// Waits for an operation on a directory, and raises the alarm if it hangs. It does not retry,
/// because that would only block another thread.
async fn report_if_hung<T>(work: impl Future<Output = T>, dir: &Path, alarm: &BackupAlarm) -> T {
    let probe = || {
        let dir = dir.to_owned();
        spawn_blocking(move || slowest_sync(&dir))
    };

    let mut work = std::pin::pin!(work);
    tokio::select! {
        done = &mut work => return done,
        () = wait_until_hung(probe) => {}
    }

    let text = format!(
        "access to {} has timed out: check the disk or its mount",
        dir.display()
    );
    alarm.send_replace(Some(BackupFaults::hung(text)));
    work.await
}

/// Returns when a probe gets no response, or after [`BACKUP_TIMEOUT`]. The probes distinguish a
/// hung disk from a long operation.
async fn wait_until_hung<F: Future>(probe: impl Fn() -> F) {
    let deadline = tokio::time::Instant::now() + BACKUP_TIMEOUT;
    while tokio::time::Instant::now() < deadline {
        sleep(PROBE_INTERVAL).await;
        if timeout(PROBE_TIMEOUT, probe()).await.is_err() {
            return;
        }
    }
}

/// Joins the failures and truncates the text. The state machine rejects an overlong alarm text, and
/// two paths with their errors can exceed the limit.
fn alarm_text(failures: &[String]) -> String {
    let mut text = failures.join("; ");
    while text.len() > MESSAGE_LEN_MAX {
        text.pop();
    }
    text
}

/// Copies the audit archive once after each backup. `copied_for` is the time of the backup for
/// which that has succeeded.
async fn copy_audit(
    config: &NodeConfig,
    status: &StatusSource,
    copied_for: &mut Option<Timestamp>,
) -> io::Result<()> {
    let newest = *status.last_backup.lock();
    if newest != *copied_for {
        let cluster = status.cluster.clone();
        let config = config.clone();
        spawn_blocking(move || crate::audit::back_up(&cluster, &config)).await??;
        *copied_for = newest;
    }
    Ok(())
}

/// Copies history files to `dir/SITE/NODE`, so that nodes and sites can share a directory. Returns
/// whether all files have a copy.
async fn copy_history(dir: &Path, config: &NodeConfig, status: &StatusSource) -> io::Result<bool> {
    if dir.starts_with(&config.data_dir)
        && run_blocking(|| reserve::is_low_on_space(&config.data_dir))
    {
        return Err(io::Error::other(
            "the remaining disk space is reserved for the log",
        ));
    }

    let Some(site) = status
        .cluster
        .read(labkeeper_machine::Machine::first_site_id)
    else {
        return Ok(false);
    };

    let dir = dir
        .join(CommandId(site).to_string())
        .join(config.name.as_str());
    let recorder = status.recorder.clone();
    let started = Instant::now();
    spawn_blocking(move || recorder.copy_files(&dir, || started.elapsed() > COPY_TIME_BUDGET))
        .await?
}

fn is_older(created: Option<Timestamp>, age: Duration) -> bool {
    created.is_none_or(|created| clock::now().saturating_since(created) >= age)
}

/// Lists this node's backups, oldest first, and publishes the time of the newest in the node's
/// status.
async fn refresh_backups(
    config: &NodeConfig,
    status: &StatusSource,
) -> io::Result<Vec<(Timestamp, PathBuf)>> {
    let dir = config.backup.dir.clone();
    let node = config.name.clone();
    let backups =
        spawn_blocking(move || BACKUP_DISK.call(|| list_backups(&dir, &node, clock::now())))
            .await??;
    *status.last_backup.lock() = backups.last().map(|(created, _)| *created);
    Ok(backups)
}

async fn back_up_if_due(config: &NodeConfig, status: &StatusSource) -> io::Result<()> {
    let mut backups = refresh_backups(config, status).await?;
    if !is_older(
        backups.last().map(|(created, _)| *created),
        config.backup.every,
    ) {
        return Ok(());
    }

    if config.backup.dir.starts_with(&config.data_dir)
        && run_blocking(|| reserve::is_low_on_space(&config.data_dir))
    {
        return Err(io::Error::other(
            "the remaining disk space is reserved for the log",
        ));
    }

    let now = clock::now();
    let time = jiff::Timestamp::from_millisecond(now.as_millis())
        .map_err(io::Error::other)?
        .strftime(FILE_NAME_TIME_FORMAT)
        .to_string();
    let path = config
        .backup
        .dir
        .join(format!("{}-{time}.lkb", config.name));

    status.cluster.back_up_to(path.clone()).await?;
    tracing::info!(file = %path.display(), "backup created and verified");
    *status.last_backup.lock() = Some(now);

    // Select the backups to delete. The list starts with the oldest one, and lacks the new one,
    // which also counts towards `keep`.
    backups.truncate((backups.len() + 1).saturating_sub(config.backup.keep.into()));
    spawn_blocking(move || {
        backups
            .into_iter()
            .try_for_each(|(_, oldest)| std::fs::remove_file(oldest))
    })
    .await?
}

/// Lists a node's backups in a directory, oldest first. Ignores backups that a wrong clock has
/// dated in the future, because they would suppress all further backups.
fn list_backups(dir: &Path, node: &Name, now: Timestamp) -> io::Result<Vec<(Timestamp, PathBuf)>> {
    let created = |path: &Path| {
        let time = path
            .file_name()?
            .to_str()?
            .strip_prefix(node.as_str())?
            .strip_prefix('-')?
            .strip_suffix(".lkb")?;
        let time = jiff::tz::Offset::UTC
            .to_timestamp(jiff::civil::DateTime::strptime(FILE_NAME_TIME_FORMAT, time).ok()?)
            .ok()?;
        Some(Timestamp::from_millis(time.as_millisecond())).filter(|created| *created <= now)
    };

    let paths: Vec<PathBuf> = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<_>>()?,
    };

    let mut backups: Vec<_> = paths
        .into_iter()
        .filter_map(|path| Some((created(&path)?, path)))
        .collect();
    backups.sort();
    Ok(backups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hung_disk_is_reported_long_before_a_slow_backup() {
        let soon = 2 * PROBE_INTERVAL + PROBE_TIMEOUT;
        let slow = || sleep(PROBE_TIMEOUT / 2);
        assert!(
            timeout(soon, wait_until_hung(std::future::pending::<()>))
                .await
                .is_ok()
        );
        assert!(
            timeout(BACKUP_TIMEOUT - soon, wait_until_hung(slow))
                .await
                .is_err()
        );
        assert!(
            timeout(BACKUP_TIMEOUT + soon, wait_until_hung(slow))
                .await
                .is_ok()
        );
    }
}
