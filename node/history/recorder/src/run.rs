//! The recorder's tasks. They run the writer once per second and the compactor in parallel, on
//! threads that may block on the disk.

use crate::compactor::{Compactor, Retention};
use crate::first_copy;
use crate::folder;
use crate::mount;
use crate::recorder::Recorder;
use crate::retention::RetentionClock;
use crate::runs::RunStore;
use crate::stall;
use crate::writer::JournalWriter;
use labkeeper_disk::{Directory, Folder};
use labkeeper_history::files::{Tier, day_of};
use labkeeper_host::clock;
use labkeeper_host::hang::HISTORY_DISK;
use labkeeper_host::task::{spawn, spawn_blocking};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinError;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// How often buffered data is written and synced. Each sync writes a page or two, which is 4 kB/s
/// on an idle site. Ten syncs per second would write more than the Raft log does. After a power
/// cut, a segment's owner loses this much history, in addition to the two seconds in which the
/// segment has no owner.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between two rounds while megabytes of replicated records arrive. It does not apply
/// to imports, because an importer already waits for each response.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// The retry interval if the directory cannot be opened.
const OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Recording stops below this much free space. The rest is reserved for the Raft log.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// How often the compactor runs.
const COMPACT_INTERVAL: Duration = Duration::from_secs(5);

/// The location and the retention limits of a node's history.
#[derive(Clone, Debug)]
pub struct RecorderConfig {
    /// The history directory.
    pub path: PathBuf,
    /// A file on another disk that records where the history's disk is mounted.
    pub mount_record: Option<PathBuf>,
    /// The UUID of the site that the history belongs to.
    pub site: String,
    /// How long samples are kept.
    pub retention: Duration,
    /// The disk space limit. `None` means half of the disk.
    pub bytes_max: Option<u64>,
}

/// Records until `stop` is cancelled, and then writes the remaining buffered data.
///
/// # Errors
/// Fails if the writer has panicked. A new writer continues from the data on disk.
pub async fn run(
    recorder: Arc<Recorder>,
    config: RecorderConfig,
    stop: &CancellationToken,
) -> Result<(), JoinError> {
    let path = config.path.clone();
    let open = async {
        loop {
            match open(&recorder, &config).await {
                Ok(opened) => return opened,
                Err(error) => {
                    tracing::warn!(%error, "history is not being recorded: cannot open {}", path.display());
                    *recorder.open_error.lock() = Some(error.to_string());
                }
            }
            sleep(OPEN_RETRY_INTERVAL).await;
        }
    };

    let Some((writer, files)) = stop.run_until_cancelled(open).await else {
        return Ok(());
    };
    *recorder.open_error.lock() = None;

    let _runs_task = AbortOnDropHandle::new(spawn(open_runs(recorder.clone(), path.join("runs"))));
    let _compactor_task =
        AbortOnDropHandle::new(spawn(run_compactor(recorder.clone(), files, config)));
    let _stall_task = AbortOnDropHandle::new(spawn(run_stall_detector(recorder.clone())));

    let mut unwritten_age = writer.unwritten_age();
    let (rounds, requests) = mpsc::channel(1);
    let writer_thread = spawn_blocking(move || write_rounds(writer, requests));

    let mut was_full = false;
    loop {
        let started = Instant::now();
        let interval = WRITE_INTERVAL
            .saturating_sub(unwritten_age)
            .max(ROUND_PAUSE);
        let is_stopping = tokio::select! {
            biased;
            () = stop.cancelled() => true,
            () = sleep_until(started + interval) => false,
            () = recorder.urgent.notified() => false,
            () = recorder.urgent_import.notified() => false,
        };

        let dir = path.clone();
        let has_space = spawn_blocking(move || HISTORY_DISK.call(|| has_free_space(&dir))).await?;
        if !has_space && !was_full {
            tracing::warn!(
                "less than 2 GiB are free on the disk of {}: history recording is paused until space is freed",
                path.display()
            );
        }
        was_full = !has_space;

        // Detect a stall before writing any sample that was taken after it.
        recorder.stall_detector.tick(clock::boot());
        let (done, result) = oneshot::channel();
        // If the writer has panicked, no result arrives.
        let _ = rounds.send(Round { has_space, done }).await;
        match result.await {
            Ok(age) if !is_stopping => unwritten_age = age,
            _ => break,
        }

        if recorder.is_first_copy_unfinished() && recorder.has_fetched_all() {
            finish_first_copy(&recorder, path.clone()).await?;
        }

        if timeout(ROUND_PAUSE, recorder.urgent_import.notified())
            .await
            .is_ok()
        {
            // Restore the notification, so that the next round starts at once.
            recorder.urgent_import.notify_one();
        }
    }

    drop(rounds);
    writer_thread.await
}

async fn finish_first_copy(recorder: &Recorder, dir: PathBuf) -> Result<(), JoinError> {
    let removal = spawn_blocking(move || HISTORY_DISK.call(|| first_copy::finish(&dir)));
    if let Err(error) = removal.await? {
        tracing::warn!(%error, "cannot note that the first copy of the history is finished");
    }

    let flag = &recorder.is_first_copy_unfinished;
    flag.store(false, Ordering::Relaxed);
    Ok(())
}

/// A request for one round of the writer.
struct Round {
    has_space: bool,
    /// Receives the age of the samples that the round has left.
    done: oneshot::Sender<Duration>,
}

/// Runs all rounds on one thread. A round needs several buffers for its samples, and the allocator
/// keeps their memory for each thread that has run one.
fn write_rounds(mut writer: JournalWriter, mut requests: mpsc::Receiver<Round>) {
    while let Some(Round { has_space, done }) = requests.blocking_recv() {
        HISTORY_DISK.call(|| writer.round(clock::boot(), clock::now(), has_space));
        // The recorder's task may have been aborted.
        let _ = done.send(writer.unwritten_age());
    }
}

async fn run_stall_detector(recorder: Arc<Recorder>) {
    loop {
        recorder.stall_detector.tick(clock::boot());
        sleep(stall::TICK_INTERVAL).await;
    }
}

async fn open(
    recorder: &Arc<Recorder>,
    config: &RecorderConfig,
) -> io::Result<(JournalWriter, [Directory; 2])> {
    let recorder = recorder.clone();
    let config = config.clone();
    let open = move || {
        let [journal, samples, hours] = HISTORY_DISK.call(|| open_folders(&config))?;

        let is_unfinished = first_copy::is_unfinished(&config.path)?;
        let flag = &recorder.is_first_copy_unfinished;
        flag.store(is_unfinished, Ordering::Relaxed);

        Ok((
            JournalWriter::open(recorder, Box::new(journal), clock::boot(), clock::now())?,
            [samples, hours],
        ))
    };
    spawn_blocking(open).await.map_err(io::Error::other)?
}

fn open_folders(config: &RecorderConfig) -> io::Result<[Directory; 3]> {
    let Some(record) = &config.mount_record else {
        return folder::open(&config.path, &config.site);
    };

    mount::check(&config.path, record)?;
    let folders = folder::open(&config.path, &config.site)?;

    if let Err(error) = mount::remember(&config.path, record) {
        tracing::warn!(%error, "cannot write {}", record.display());
    }
    Ok(folders)
}

/// Opens the folder of runs. Listing a large one must not delay the recording of samples.
async fn open_runs(recorder: Arc<Recorder>, path: PathBuf) {
    while recorder.runs.get().is_none() {
        let folder = path.clone();
        let first_change = clock::host_time().0.unsigned_abs();
        match spawn_blocking(move || RunStore::open(folder, first_change))
            .await
            .map_err(io::Error::other)
            .flatten()
        {
            Ok(store) => drop(recorder.runs.set(Arc::new(store))),
            Err(error) => {
                tracing::warn!(%error, "the rows of runs cannot be stored: cannot open {}", path.display());
                *recorder.runs_error.lock() = Some(error.to_string());
                sleep(OPEN_RETRY_INTERVAL).await;
            }
        }
    }
}

/// Runs the compactor forever. Data that cannot be flushed stays in the journal.
async fn run_compactor(recorder: Arc<Recorder>, files: [Directory; 2], config: RecorderConfig) {
    let shared = recorder.clone();
    let mut open = None::<Arc<(Compactor, Mutex<RetentionClock>)>>;
    loop {
        let recorder = recorder.clone();
        let files = files.clone();
        let config = config.clone();
        let compactor = open.clone();

        let round = move || {
            let compactor = match compactor {
                Some(compactor) => compactor,
                None => {
                    let compactor = Compactor::open(
                        recorder.clone(),
                        files.map(|folder| Box::new(folder) as Box<dyn Folder>),
                    )?;
                    let newest_day = recorder
                        .store(Tier::Samples)
                        .and_then(|store| store.files().keys().map(|name| name.day).max());
                    Arc::new((
                        compactor,
                        Mutex::new(RetentionClock::open(
                            &config.path,
                            newest_day,
                            clock::boot(),
                        )),
                    ))
                }
            };

            let result = compact_once(&recorder, &compactor.0, &mut compactor.1.lock(), &config);
            Ok((compactor, result))
        };

        let result = match spawn_blocking(round).await {
            Ok(Ok((compactor, result))) => {
                open = Some(compactor);
                result
            }
            Ok(Err(error)) => Err(error),
            Err(panicked) => Err(io::Error::other(panicked)),
        };

        shared
            .files_failure
            .lock()
            .record_round(&result, clock::boot());
        if let Err(error) = result {
            tracing::warn!(%error, "cannot write history files; will retry");
        }

        // Run again after the interval, or earlier if the flush backlog is large.
        let _ = timeout(COMPACT_INTERVAL, shared.flush_needed.notified()).await;
    }
}

/// Runs one round of the compactor. The retention period is extended by the time that the retention
/// clock does not trust yet.
fn compact_once(
    recorder: &Recorder,
    compactor: &Compactor,
    retention: &mut RetentionClock,
    config: &RecorderConfig,
) -> io::Result<()> {
    let now_ms = clock::now().as_millis();
    let before_ms = retention.trusted_ms();
    // Either the site's time or this host's clock may be ahead, so the earlier one is used.
    let trusted_ms = retention.advance(clock::boot(), now_ms.min(clock::host_time().as_millis()));

    if let Some(store) = recorder
        .store(Tier::Samples)
        .filter(|_| day_of(trusted_ms) < day_of(before_ms))
    {
        // Days that expired because of a wrong clock are accepted again, from other nodes and from
        // imports.
        store.oldest_day.store(i64::MIN, Ordering::Relaxed);
    }

    let period = config
        .retention
        .saturating_add(Duration::from_millis(now_ms.abs_diff(trusted_ms)));
    let limits = Retention {
        period,
        bytes_max: config
            .bytes_max
            .unwrap_or_else(|| half_of_the_disk(&config.path)),
    };

    let has_space = has_free_space(&config.path);
    compactor.round(now_ms, limits, has_space)?;
    if has_space { retention.save() } else { Ok(()) }
}

fn half_of_the_disk(path: &Path) -> u64 {
    rustix::fs::statvfs(path).map_or(u64::MAX, |disk| {
        disk.f_blocks.saturating_mul(disk.f_frsize) / 2
    })
}

/// Returns true if the free space cannot be determined, so that the write is attempted.
pub(crate) fn has_free_space(path: &Path) -> bool {
    rustix::fs::statvfs(path).map_or(true, |disk| {
        disk.f_bavail.saturating_mul(disk.f_frsize) >= FREE_BYTES_MIN
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a recorder in `path` until a query could proceed.
    async fn opened_in(path: PathBuf) -> Arc<Recorder> {
        let recorder = Arc::new(Recorder::default());
        let config = RecorderConfig {
            path,
            mount_record: None,
            site: "lab".into(),
            retention: Duration::from_secs(86_400),
            bytes_max: Some(1 << 30),
        };

        let stop = CancellationToken::new();
        let wait = async {
            recorder.wait_until_opened().await;
            stop.cancel();
        };
        let (result, ()) = tokio::join!(run(recorder.clone(), config, &stop), wait);
        result.unwrap();
        recorder
    }

    #[tokio::test]
    async fn query_waits_until_the_history_is_readable() {
        let dir = tempfile::tempdir().unwrap();
        assert!(opened_in(dir.path().to_owned()).await.is_readable());
    }

    #[tokio::test]
    async fn query_does_not_wait_for_a_history_that_cannot_be_opened() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let recorder = opened_in(file.path().join("history")).await;
        assert!(!recorder.is_readable());
        assert!(recorder.open_error().is_some());
    }

    #[tokio::test]
    async fn query_does_not_wait_for_files_that_cannot_be_opened() {
        let dir = tempfile::tempdir().unwrap();
        // The compactor first removes temporary files, which fails for a directory.
        std::fs::create_dir_all(dir.path().join("samples/obstacle.tmp")).unwrap();

        assert!(!opened_in(dir.path().to_owned()).await.is_readable());
    }
}
