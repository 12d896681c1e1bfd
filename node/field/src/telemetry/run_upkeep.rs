//! Maintains this node's files of runs in the background: fetches those of the segments whose
//! history it keeps, merges small files, and deletes the files of deleted runs. It also reports the
//! last rows of a run whose client has died.

use super::file_sync::{COMPARE_INTERVAL, PIECE_PAUSE};
use super::run_files::{RunFiles, keeps};
use labkeeper_history::runs::files::{RunFile, RunKey, essential, last_rows};
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::run_records::{Parameters, RunOp, RunReport};
use labkeeper_machine::{Machine, Operation, RequestOrigin};
use labkeeper_model::{CommandId, NodeId};
use labkeeper_proto::v1;
use labkeeper_recorder::RunStore;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between two rounds. Acknowledged rows already have two copies, and a merged file stays
/// readable for this long.
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a round that has failed, so that a broken disk logs one line a minute.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

/// What the replicated state says about a run that has files.
enum Listing {
    Listed {
        segment: Option<String>,
        has_ended: bool,
    },
    Deleted,
    /// Another run has the id, since a restore.
    Taken,
    /// This replica has not applied the run's start.
    Future,
}

fn listing(machine: &Machine, key: RunKey) -> Listing {
    let run = key.of_record();
    match machine.run_record(run.id) {
        Some(record) if key.is_replay_table() && record.state.has_ended() => Listing::Deleted,
        Some(record) if RunKey::new(record.id, record.request_id) == run => Listing::Listed {
            segment: record.segment.as_ref().map(ToString::to_string),
            has_ended: record.state.has_ended(),
        },
        Some(_) => Listing::Taken,
        None if run.id <= machine.run_records().last_id() => Listing::Deleted,
        None => Listing::Future,
    }
}

/// Runs forever.
pub async fn run(files: RunFiles) {
    let store = loop {
        match files.store() {
            Ok(store) => break store,
            Err(_) => sleep(ROUND_PAUSE).await,
        }
    };
    tokio::join!(fetch_forever(&files, &store), tidy_forever(&files, &store));
}

/// Follows the changes of all other nodes. It starts again from their first change when this node
/// may lack older files.
async fn fetch_forever(files: &RunFiles, store: &RunStore) {
    let mut seen = BTreeMap::<NodeId, u64>::new();
    let mut compared_at = Instant::now();
    let mut compared_for = None;

    loop {
        sleep(ROUND_PAUSE).await;
        // A site without runs may still have nodes that do not know these calls.
        let has_no_runs = files
            .cluster
            .read(|machine| machine.run_records().last_id() == 0);
        if has_no_runs || !store.has_free_space() {
            continue;
        }

        let needs = Some((
            store.losses(),
            files.recorder.placement().local.segments.clone(),
        ));
        if needs != compared_for || compared_at.elapsed() > COMPARE_INTERVAL {
            seen.clear();
            compared_at = Instant::now();
            compared_for = needs;
        }

        for id in files.responding() {
            if let Err(error) = fetch_changes(files, store, id, seen.entry(id).or_default()).await {
                tracing::debug!(node = id.0, %error, "failed to fetch the files of runs from a node");
            }
        }
    }
}

/// Fetches the files that a node has gained after the change `seen`. Advances `seen` only over the
/// files that this node has, or does not need.
async fn fetch_changes(
    files: &RunFiles,
    store: &RunStore,
    id: NodeId,
    seen: &mut u64,
) -> io::Result<()> {
    let mut since = *seen;
    let mut result = Ok(());

    loop {
        let list = files
            .list(
                id,
                v1::ListRunFilesRequest {
                    since,
                    ..Default::default()
                },
            )
            .await?;
        if list.last_change <= since {
            return result;
        }

        let listed: Vec<RunFile> = list
            .files
            .iter()
            .filter_map(|name| RunFile::parse(name))
            .collect();
        for of_run in listed.chunk_by(|a, b| a.run == b.run) {
            let run = of_run[0].run;
            match files.cluster.read(|machine| listing(machine, run)) {
                Listing::Listed { segment, .. }
                    if keeps(&files.recorder.placement().local, segment.as_deref()) => {}
                Listing::Future => {
                    result = Err(io::Error::other("a run is not known yet"));
                    continue;
                }
                _ => continue,
            }

            for file in &essential(of_run) - &BTreeSet::from_iter(store.files(run)) {
                // A damaged file must not prevent fetching the others.
                result = result.and(files.fetch_if_missing(id, file, PIECE_PAUSE).await);
                if files.peers.is_unreached(id) {
                    return result;
                }
            }
        }

        since = list.last_change;
        if result.is_ok() {
            *seen = since;
        }
    }
}

/// The progress of merging and retention.
#[derive(Default)]
struct Tidying {
    seen: u64,
    /// The runs that may have files to merge or to remove.
    pending: BTreeSet<RunKey>,
    /// The last id and the number of the records when the retention was last applied.
    records: Option<(u64, usize)>,
    /// The ended runs whose records may have fewer rows than their files.
    uncounted: BTreeSet<RunKey>,
}

async fn tidy_forever(files: &RunFiles, store: &Arc<RunStore>) {
    let mut tidying = Tidying::default();
    loop {
        sleep(ROUND_PAUSE).await;
        tidying.report_rows(files, store).await;

        let files = files.clone();
        let store = store.clone();
        let round = spawn_blocking(move || {
            let result = tidying.round(&files, &store);
            (tidying, result)
        });
        let result;
        (tidying, result) = round
            .await
            .unwrap_or_else(|panicked| (Tidying::default(), Err(io::Error::other(panicked))));

        if let Err(error) = result {
            tracing::warn!(%error, "cannot merge or delete the files of runs; will retry");
            sleep(FAILURE_PAUSE).await;
        }
    }
}

impl Tidying {
    fn round(&mut self, files: &RunFiles, store: &RunStore) -> io::Result<()> {
        for (change, run) in store.changed(self.seen, usize::MAX) {
            self.seen = change;
            self.pending.insert(run);
        }

        let mut result = self.apply_retention(files, store);
        self.pending.retain(
            |run| match files.cluster.read(|machine| listing(machine, *run)) {
                Listing::Listed { has_ended, .. } => match store.compact(*run, has_ended) {
                    Ok(has_merged) => {
                        if has_ended {
                            self.uncounted.insert(*run);
                        }
                        has_merged || !has_ended
                    }
                    Err(error) => {
                        result = Err(error);
                        true
                    }
                },
                Listing::Future => true,
                Listing::Deleted | Listing::Taken => {
                    // The end of a run frees its replay table, and changes no number of records.
                    if run.is_replay_table() && !store.files(*run).is_empty() {
                        self.records = None;
                    }
                    false
                }
            },
        );
        result
    }

    /// A client reports its rows only twice a minute, and at its end. A program's run ends with an
    /// exact report.
    async fn report_rows(&mut self, files: &RunFiles, store: &RunStore) {
        while let Some(run) = self.uncounted.first().copied() {
            let rows = last_rows(&store.files(run)).map_or(0, |last| last.rows().end);
            let is_behind = |machine: &Machine| {
                machine
                    .run_record(run.id)
                    .is_some_and(|record| record.program.is_none() && record.rows < rows)
            };
            if files.cluster.read(is_behind) {
                let report = RunReport {
                    id: run.id,
                    rows,
                    parameters: Parameters::new(),
                    warning: String::new(),
                    end: None,
                    message: String::new(),
                };
                let command = Operation::Run(RunOp::Report(report))
                    .into_command(RequestOrigin::new("labkeeper", ""));
                let proposed = files
                    .cluster
                    .propose(command, Instant::now() + ROUND_PAUSE)
                    .await;
                if proposed.is_err() {
                    return;
                }
            }

            self.uncounted.remove(&run);
        }
    }

    fn apply_retention(&mut self, files: &RunFiles, store: &RunStore) -> io::Result<()> {
        let (site, records) = files.cluster.read(|machine| {
            (
                machine.site_id(),
                (machine.run_records().last_id(), machine.run_records().len()),
            )
        });

        let Some(site) = site else {
            return Ok(());
        };
        if !files.cluster.is_recovered() || self.records == Some(records) {
            return Ok(());
        }

        let mut deleted = vec![];
        let mut taken = vec![];
        for run in store.runs() {
            match files.cluster.read(|machine| listing(machine, run)) {
                Listing::Deleted => deleted.push(run),
                Listing::Taken => taken.push(run),
                Listing::Listed { .. } | Listing::Future => {}
            }
        }

        store.apply_retention(&CommandId(site).to_string(), &deleted, &taken)?;
        self.records = Some(records);
        Ok(())
    }
}
