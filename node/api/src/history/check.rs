//! Reports the size and replication lag of this node's history, and verifies that its files are
//! readable.

use crate::error::ApiError;
use crate::history::threads::on_thread;
use crate::history::{History, OPEN_TIMEOUT};
use labkeeper_field::telemetry::history_sync::positions_from_wire;
use labkeeper_history::StreamId;
use labkeeper_history::files::{DAY_MS, day_of};
use labkeeper_history::silence::Silence;
use labkeeper_host::clock;
use labkeeper_host::task::{spawn, spawn_blocking};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_recorder::StorageUsage;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of unexplained gaps (silences) that are listed. The first ones are enough for
/// diagnosis, and the message must stay bounded.
const LISTED_SILENCES_MAX: usize = 100;

/// The results of a history check so far.
#[derive(Default)]
struct CheckProgress {
    files_read: u32,
    damaged: Vec<String>,
    silence_count: u64,
    listed_silences: Vec<v1::HistorySilence>,
    missing: Vec<v1::MissingHistory>,
}

impl CheckProgress {
    fn add(&mut self, silences: Vec<Silence>) {
        self.silence_count += silences.len() as u64;
        let listed = silences
            .into_iter()
            .take(LISTED_SILENCES_MAX - self.listed_silences.len());
        self.listed_silences.extend(listed.map(
            |Silence {
                 tag,
                 from_ms,
                 to_ms,
             }| v1::HistorySilence {
                tag,
                from_unix_ms: from_ms,
                to_unix_ms: to_ms,
            },
        ));
    }
}

impl History {
    /// Reports what history this node has. If `read` is set, also reads and verifies all of it.
    /// Stops when the receiver is dropped.
    ///
    /// # Errors
    /// Fails if too many history queries are running, or if `read` is set and the history cannot be
    /// opened.
    pub async fn check(
        &self,
        read: bool,
    ) -> Result<mpsc::Receiver<v1::CheckHistoryResponse>, ApiError> {
        if read {
            self.require_readable().await?;
        }

        let permit = self.acquire_query_slot()?;
        let (out, receiver) = mpsc::channel(1);
        let history = self.clone();

        spawn(async move {
            let mut progress = CheckProgress::default();
            let mut last_sent = Instant::now();

            if read {
                let recorder = history.recorder.clone();
                progress.add(
                    spawn_blocking(move || recorder.silences_in_memory())
                        .await
                        .unwrap_or_default(),
                );
            }

            let files = if read {
                history.recorder.files()
            } else {
                vec![]
            };
            for (tier, name) in files {
                let recorder = history.recorder.clone();
                let file = name.clone();
                let checked = on_thread(&history.threads, move || {
                    // An unreadable file is not searched for gaps.
                    recorder.verify_file(tier, &file).and_then(|is_intact| {
                        if is_intact {
                            recorder.silences(tier, &file).map(Some)
                        } else {
                            Ok(None)
                        }
                    })
                });

                match checked.await {
                    Ok(Ok(Some(silences))) => progress.add(silences),
                    _ => progress.damaged.push(name.to_string()),
                }
                progress.files_read += 1;

                if last_sent.elapsed() >= PROGRESS_INTERVAL {
                    if out.send(history.check_response(&progress)).await.is_err() {
                        return;
                    }
                    last_sent = Instant::now();
                }
            }

            // A damaged file is already reported, and would show as missing until it is fetched.
            if read && progress.damaged.is_empty() {
                let source = history.clone();
                match spawn_blocking(move || source.find_missing()).await {
                    Ok(Ok(missing)) => progress.missing = missing,
                    failure => tracing::warn!(?failure, "cannot look for missing history"),
                }
                progress.missing.truncate(LISTED_SILENCES_MAX);
            }

            // The client may have disconnected.
            let _ = out.send(history.check_response(&progress)).await;
            drop(permit);
        });

        Ok(receiver)
    }

    /// A history that is not open lists no files, so its verification would succeed.
    async fn require_readable(&self) -> Result<(), ApiError> {
        let _ = timeout(OPEN_TIMEOUT, self.recorder.wait_until_opened()).await;
        if self.recorder.is_readable() {
            return Ok(());
        }

        Err(ApiError::new(
            ErrorCode::DiskFull,
            "this node cannot open its history; its alarm system/not-recorded has the cause",
        ))
    }

    fn check_response(&self, progress: &CheckProgress) -> v1::CheckHistoryResponse {
        let StorageUsage {
            samples_bytes,
            hours_bytes,
            bytes_max,
            bytes_per_day: bytes_a_day,
            from_day,
        } = self
            .recorder
            .storage_usage(day_of(clock::now().as_millis()));

        v1::CheckHistoryResponse {
            partial: !self.keeps_all(),
            segments: self
                .recorder
                .placement()
                .local
                .segments
                .iter()
                .cloned()
                .collect(),
            samples_bytes,
            hours_bytes,
            bytes_max,
            bytes_a_day,
            keep_ms: u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX),
            from_unix_ms: from_day.map(|day| day * DAY_MS),
            behind: self.records_behind(),
            files: u32::try_from(self.recorder.files().len()).unwrap_or(u32::MAX),
            files_read: progress.files_read,
            damaged: progress.damaged.clone(),
            sinks: self
                .sinks()
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .values()
                .cloned()
                .collect(),
            silences: progress.silence_count,
            silent: progress.listed_silences.clone(),
            missing: progress.missing.clone(),
        }
    }

    /// Counts the records of the kept and currently owned segments that their owners have and this
    /// node lacks.
    fn records_behind(&self) -> u64 {
        let local = self.recorder.positions();
        let owned: Vec<_> = self.tags.cluster.read(|machine| {
            let owned = machine.ownerships().filter_map(|(segment, ownership)| {
                Some((segment.to_owned(), ownership.epoch, ownership.owner?))
            });
            owned.collect()
        });

        let missing = |(segment, epoch, owner)| {
            let stream = StreamId { segment, epoch };
            let state = self.tags.peers.state(owner)?;
            let next = positions_from_wire(&state.history).get(&stream).copied()?;
            Some(next.saturating_sub(local.get(&stream).copied().unwrap_or(0)))
        };

        let placement = self.recorder.placement();
        owned
            .into_iter()
            .filter(|(segment, ..)| placement.local.keeps(segment))
            .filter_map(missing)
            .sum()
    }
}
