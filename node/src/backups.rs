//! The backups that a node makes by itself: written, verified, named, and only then the oldest goes.
//!
//! When the next one is due is read from the names of the files, so a node that restarts daily makes no more and no fewer of them. Only files
//! that are named as this node names its own are ever removed: the folder may be shared.

use crate::reserve;
use labkeeper_api::status::StatusSource;
use labkeeper_config::NodeConfig;
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use labkeeper_supervision::{ChildError, Context};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// Between two looks whether one is due, and before the first: a start is not slowed, and a failure is logged once a minute.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// How long one may take: 35 MB to a share at 2 Mbit/s and back are five minutes.
const BACKUP_MAX: Duration = Duration::from_secs(600);
const TIME_IN_NAMES: &str = "%Y%m%dT%H%M%SZ";

/// Whether the last backup is too old, and why; `None` before the first look.
pub(crate) type Overdue = watch::Sender<Option<(bool, String)>>;

/// Makes backups until it is told to end.
pub(crate) async fn run(config: Arc<NodeConfig>, status: Arc<StatusSource>, overdue: Overdue, actor: Context) -> Result<(), ChildError> {
    actor.ready();
    let (dir, every) = (config.backup.dir.display(), config.backup.every);
    let tend = async {
        let _ = timeout(LOOK_EVERY, look(&config, &status)).await;
        loop {
            sleep(LOOK_EVERY.min(every / 2)).await;
            if status.cluster.read(|machine| machine.site_id().is_none()) {
                continue;
            }
            let mut making = std::pin::pin!(make_if_due(&config, &status));
            // A share that hangs is waited for, and told of meanwhile: another attempt would only take another thread.
            let made = loop {
                let Ok(made) = timeout(BACKUP_MAX, &mut making).await else {
                    overdue.send_replace(Some((true, format!("{dir} does not answer"))));
                    continue;
                };
                break made;
            };
            let why = made.err().map(|error| format!("no backup can be made in {dir}: {error}"));
            why.iter().for_each(|why| tracing::warn!(code = %ErrorCode::BackupFailed, "{why}"));
            let is_old = is_older(*status.backed_up.lock(), every.saturating_mul(2));
            overdue.send_replace(Some((is_old && why.is_some(), why.unwrap_or_default())));
        }
    };
    actor.token().run_until_cancelled(tend).await;
    Ok(())
}

fn is_older(made: Option<Timestamp>, age: Duration) -> bool {
    made.is_none_or(|made| clock::now().saturating_since(made) >= age)
}

/// This node's backups, oldest first; the status is told of the newest.
async fn look(config: &NodeConfig, status: &StatusSource) -> io::Result<Vec<(Timestamp, PathBuf)>> {
    let (dir, node) = (config.backup.dir.clone(), config.name.clone());
    let kept = spawn_blocking(move || kept(&dir, &node, clock::now())).await??;
    *status.backed_up.lock() = kept.last().map(|(made, _)| *made);
    Ok(kept)
}

async fn make_if_due(config: &NodeConfig, status: &StatusSource) -> io::Result<()> {
    let mut kept = look(config, status).await?;
    if !is_older(kept.last().map(|(made, _)| *made), config.backup.every) {
        return Ok(());
    }
    if config.backup.dir.starts_with(&config.data_dir) && reserve::is_short(&config.data_dir) {
        return Err(io::Error::other("what is free on the disk is kept for the log"));
    }
    let now = clock::now();
    let time = jiff::Timestamp::from_millisecond(now.as_millis()).map_err(io::Error::other)?.strftime(TIME_IN_NAMES).to_string();
    let path = config.backup.dir.join(format!("{}-{time}.lkb", config.name));
    status.cluster.back_up_to(path.clone()).await?;
    tracing::info!(file = %path.display(), "a backup is made and verified");
    *status.backed_up.lock() = Some(now);
    kept.truncate((kept.len() + 1).saturating_sub(config.backup.keep.into()));
    spawn_blocking(move || kept.into_iter().try_for_each(|(_, oldest)| std::fs::remove_file(oldest))).await?
}

/// The backups of a node in a folder, oldest first. One that a wrong clock has put into the future does not count: none would follow it.
fn kept(dir: &Path, node: &Name, now: Timestamp) -> io::Result<Vec<(Timestamp, PathBuf)>> {
    let made = |path: &Path| {
        let time = path.file_name()?.to_str()?.strip_prefix(node.as_str())?.strip_prefix('-')?.strip_suffix(".lkb")?;
        let time = jiff::tz::Offset::UTC.to_timestamp(jiff::civil::DateTime::strptime(TIME_IN_NAMES, time).ok()?).ok()?;
        Some(Timestamp::from_millis(time.as_millisecond())).filter(|made| *made <= now)
    };
    let paths: Vec<PathBuf> = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    let mut kept: Vec<_> = paths.into_iter().filter_map(|path| Some((made(&path)?, path))).collect();
    kept.sort();
    Ok(kept)
}
