//! Starts consensus from the data directory: opens the log and the snapshot, builds the state
//! machine, the network and the Raft core, and spawns the tasks that monitor them.

use crate::cluster::{RunningMember, Shared};
use crate::compare;
use crate::error::OpenError;
use crate::fault::Faults;
use crate::lone_voter;
use crate::membership::reconciler;
use crate::network::client::Dialer;
use crate::options::config;
use crate::propose::Proposer;
use crate::replica::StateMachine;
use crate::store::data_dir::{DataDir, Identity};
use crate::store::disk::{Corruption, Disk, DiskOp, INSTANCE};
use crate::store::end_mark::EndMarkedDisk;
use crate::store::journal::JournaledDisk;
use crate::store::log::LogStore;
use crate::store::sled::SledDisk;
use crate::store::snapshots::{SnapshotDir, Snapshots};
use crate::store::writer::{Writer, WriterThread};
use crate::types::{Payload, Raft, SnapshotMeta};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryStreamExt as _};
use labkeeper_disk::Directory;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::ErrorCode;
use openraft::errors::Fatal;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _};
use openraft_rt::WatchReceiver as _;
use openraft_rt_tokio::TokioRuntime;
use std::io;
use std::sync::Arc;

/// From this data directory format on, log entries are stored in the log journal. Below it they
/// stay in sled, because the node may be downgraded to version 0.1, which reads only sled.
const JOURNAL_LEVEL: FeatureLevel = FeatureLevel::Two;

/// Starts consensus with the given identity. Must be called only once. The identity is persisted
/// after the log has been created, so an identity without a log means that the log was lost.
///
/// The future is boxed so that consensus is compiled in this crate. The body of an `async fn` is
/// compiled in each crate that awaits it.
pub(crate) fn start(
    shared: &Arc<Shared>,
    identity: Identity,
) -> BoxFuture<'_, Result<(), OpenError>> {
    start_unboxed(shared, identity).boxed()
}

async fn start_unboxed(shared: &Arc<Shared>, identity: Identity) -> Result<(), OpenError> {
    let shared_for_task = shared.clone();
    let handle = crate::cluster::Cluster {
        shared: shared.clone(),
    }
    .runtime();
    // Run on the consensus runtime, so that the tasks that the Raft core spawns stay on it.
    let member = handle
        .spawn(async move { open(&shared_for_task, identity).await })
        .await;
    let member = member.map_err(|e| OpenError::NotStarted(e.to_string()))??;

    let raft = member.raft.clone();
    let snapshots = member.snapshots.clone();
    if shared.member.set(member).is_err() {
        return Err(OpenError::NotStarted("consensus was started twice".into()));
    }
    // This cannot fail, because `core` is set together with `member`, either under `setup_lock` or
    // before the handle is shared.
    let _ = shared.core.set((identity, raft.clone()));

    // Boxed futures have one type, so Tokio's task code is compiled once for all of them.
    handle.spawn(watch_status(Arc::downgrade(shared), raft.clone()).boxed());

    let enable_elections =
        lone_voter::enable_elections(Arc::downgrade(shared), raft.clone(), identity.node_id);
    let replica = shared.replica.clone();
    let me = identity.node_id;
    let is_unsuitable = move || {
        replica.read(|machine| {
            let is_witness_or_slow = machine
                .nodes()
                .get(&me)
                .is_some_and(|node| node.reach.is_empty() || machine.has_slow_disk(&node.name));
            is_witness_or_slow || machine.stall_cause(me).is_some()
        })
    };
    let monitor_leader = shared.leader_monitor.clone().run(
        raft.clone(),
        dialer(shared, identity),
        shared.options.timing,
        is_unsuitable,
    );
    handle.spawn(async move {
        if enable_elections.await {
            monitor_leader.await;
        }
    });

    handle.spawn(compare::run(Arc::downgrade(shared)).boxed());
    handle.spawn(crate::snapshot_repair::run(snapshots, raft.clone()).boxed());
    handle.spawn(watch_recovery(Arc::downgrade(shared), raft).boxed());
    handle.spawn(reconciler::run(Arc::downgrade(shared)).boxed());
    Ok(())
}

pub(crate) struct OpenedStore {
    pub(crate) log: LogStore<TokioRuntime>,
    pub(crate) snapshots: Snapshots,
    pub(crate) loaded: Option<(SnapshotMeta, Bytes)>,
    pub(crate) writers: StoreWriters,
    /// The index after the last durable entry, according to the end mark.
    marked_end: u64,
}

impl OpenedStore {
    /// Returns how many durable entries are missing at the end of the log.
    pub(crate) async fn lost_entries(&mut self) -> io::Result<u64> {
        let in_snapshot = self.loaded.as_ref().and_then(|(meta, _)| meta.last_log_id);
        let in_log = self.log.get_log_state().await?.last_log_id;
        let [log_end, snapshot_end] =
            [in_log, in_snapshot].map(|last| last.map_or(0, |id| id.index + 1));
        Ok(self.marked_end.saturating_sub(log_end.max(snapshot_end)))
    }

    /// Returns the number of nodes in the newest membership in the snapshot or the log.
    async fn node_count(&mut self) -> io::Result<usize> {
        let meta = self.loaded.as_ref().map(|(meta, _)| meta);
        let mut count = meta.map_or(0, |meta| meta.last_membership.membership().nodes().count());
        let from = meta
            .and_then(|meta| meta.last_log_id)
            .map_or(0, |id| id.index + 1);

        let mut entries = std::pin::pin!(self.log.entries_stream(from..).await);
        while let Some(entry) = entries.try_next().await? {
            if let Payload::Membership(membership) = &entry.payload {
                count = membership.nodes().count();
            }
        }
        Ok(count)
    }

    /// Refuses a log that has lost its end if no other node has a copy. In a larger site, the other
    /// nodes send the entries again, or stop this node (see [`crate::rollback_check`]).
    async fn check_end(&mut self, dir: &DataDir) -> Result<(), OpenError> {
        let io_error = |error: io::Error| OpenError::io(dir.path(), &error);
        let lost = self.lost_entries().await.map_err(io_error)?;
        if lost == 0 {
            return Ok(());
        }

        if self.node_count().await.map_err(io_error)? <= 1 {
            return Err(OpenError::LogTruncated {
                path: dir.path().into(),
                lost,
            });
        }
        tracing::warn!(code = %ErrorCode::LogTruncated, lost, "entries are missing at the end of this node's log; check its disk");
        Ok(())
    }
}

/// The consensus components that write to the data directory.
#[derive(Clone)]
pub(crate) struct StoreWriters {
    log: Arc<WriterThread>,
    snapshots: Arc<SnapshotDir>,
}

impl StoreWriters {
    /// Waits for writes in progress. Nothing is written afterwards.
    pub(crate) fn stop(&self) {
        self.snapshots.close();
        self.log.stop();
    }
}

async fn open(shared: &Arc<Shared>, identity: Identity) -> Result<RunningMember, OpenError> {
    let shared_for_task = shared.clone();
    let opened = tokio::task::spawn_blocking(move || {
        open_store(
            &shared_for_task.dir,
            &shared_for_task.faults,
            &shared_for_task.metrics,
        )
    })
    .await;
    let mut opened = opened.map_err(|e| OpenError::NotStarted(e.to_string()))??;
    opened.check_end(&shared.dir).await?;
    let OpenedStore {
        log,
        snapshots,
        loaded,
        writers,
        ..
    } = opened;

    if shared.dir.identity() == Some(identity) {
        shared.clock.on_restart();
    } else {
        shared.dir.set_identity(identity)?;
    }

    let options = &shared.options;
    let machine = StateMachine::new(shared.replica.clone(), snapshots.clone(), loaded);
    // The checksum was valid, so a snapshot that cannot be decoded was written by a newer version.
    let newer_version_error = |e| OpenError::Newer {
        path: shared.dir.path().into(),
        detail: format!("the snapshot: {e}"),
    };
    let machine = machine.map_err(newer_version_error)?;

    let config = config(
        options.timing,
        options.snapshot_every,
        options.snapshot_keep,
    )?;
    // Elections stay disabled until `lone_voter` enables them.
    let config = Arc::new(openraft::Config {
        enable_elect: false,
        ..(*config).clone()
    });

    let raft = Raft::new(
        identity.node_id,
        config,
        dialer(shared, identity),
        log,
        machine,
    )
    .await;
    let raft = raft.map_err(|e| OpenError::NotStarted(e.to_string()))?;
    Ok(RunningMember {
        identity,
        proposer: Proposer::start(raft.clone(), shared),
        raft,
        snapshots,
        writers,
    })
}

fn dialer(shared: &Shared, me: Identity) -> Dialer {
    Dialer {
        pool: shared.pool.clone(),
        me,
        replica: shared.replica.clone(),
        addresses: shared.addresses.clone(),
        stall_timeout: shared.stall_timeout(),
    }
}

/// Opens the log and the snapshot. If either is corrupt, all of the node's data is moved aside,
/// because a partial data directory is unusable.
pub(crate) fn open_store(
    dir: &DataDir,
    faults: &Faults,
    metrics: &crate::ConsensusMetrics,
) -> Result<OpenedStore, OpenError> {
    let io_error = |error: io::Error| store_error(dir, &error);
    let sled = SledDisk::open(&dir.path().join("log")).map_err(io_error)?;
    check_log_instance(dir, &sled)?;
    // A directory that has reached the level moves its entries from sled to the log journal here.
    let disk: Arc<dyn Disk> = if dir.level() < JOURNAL_LEVEL {
        Arc::new(sled)
    } else {
        Arc::new(JournaledDisk::open(sled, &dir.path().join("entries")).map_err(io_error)?)
    };

    let faults_for_callback = faults.clone();
    let on_error =
        move |error: &io::Error| faults_for_callback.report_io("the log cannot be written", error);
    let folder = Directory::open(dir.path().into()).map_err(io_error)?;
    let marked = EndMarkedDisk::open(disk.clone(), &folder, dir.instance()).map_err(io_error)?;
    let marked_end = marked.end();
    let timed = Arc::new(crate::metrics::TimedDisk(Arc::new(marked), metrics.clone()));
    let writer = Arc::new(WriterThread::start(timed, on_error).map_err(io_error)?);
    let shared_writer: Arc<dyn Writer> = writer.clone();
    let (log, snapshot) = LogStore::open(disk, shared_writer.clone()).map_err(io_error)?;

    let faults_for_callback = faults.clone();
    let on_error = move |error: &io::Error| {
        faults_for_callback.report_io("a snapshot cannot be written", error)
    };
    let files =
        Arc::new(SnapshotDir::open(&dir.path().join("snapshot"), on_error).map_err(io_error)?);
    let (snapshots, loaded) =
        Snapshots::open(files.clone(), shared_writer, snapshot).map_err(io_error)?;

    Ok(OpenedStore {
        log,
        snapshots,
        loaded,
        writers: StoreWriters {
            log: writer,
            snapshots: files,
        },
        marked_end,
    })
}

/// Converts a store error to an [`OpenError`]. If the error indicates corruption, also moves the
/// node's data aside.
fn store_error(dir: &DataDir, error: &io::Error) -> OpenError {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Corruption>())
    {
        Some(corruption) => dir.handle_unreadable(corruption),
        None if error.kind() == io::ErrorKind::InvalidData => dir.set_aside(&error.to_string()),
        None => OpenError::io(dir.path(), error),
    }
}

/// Checks that the log is the one that was created with this data directory.
///
/// sled treats unreadable data at the end of its file as a torn write, and discards it. A file that
/// is corrupt from its start therefore opens as an empty log. A node that continued with it under
/// its old id would violate the votes that it had granted.
fn check_log_instance(dir: &DataDir, disk: &dyn Disk) -> Result<(), OpenError> {
    let stored_instance = disk
        .mark(INSTANCE)
        .map_err(|error| store_error(dir, &error))?;
    match stored_instance {
        Some(instance) if *instance == dir.instance() => Ok(()),
        Some(_) => Err(dir.set_aside("the log belongs to another data directory")),
        None if dir.identity().is_some() => {
            Err(dir.set_aside("the log is empty, but the node belongs to a site"))
        }
        None => disk
            .commit(vec![DiskOp::Mark(INSTANCE, dir.instance().to_vec())])
            .map_err(|error| OpenError::io(dir.path(), &error)),
    }
}

/// Publishes changes of role, term, leader and membership. Reports a fault if the Raft core fails.
async fn watch_status(shared: std::sync::Weak<Shared>, raft: Raft) {
    let mut changes = raft.server_metrics();
    let mut ended = false;
    loop {
        drop(changes.borrow_and_update());
        let state = raft.metrics().borrow_watched().running_state.clone();
        let Some(shared) = shared.upgrade() else {
            return;
        };

        match &state {
            // A Raft core that panics exits without publishing an error.
            Ok(()) if ended => shared
                .faults
                .report(ErrorCode::Internal, "consensus has panicked"),
            Ok(()) | Err(Fatal::Stopped) => {}
            Err(fatal) => shared.faults.report(
                ErrorCode::Internal,
                format!("consensus has stopped: {fatal}"),
            ),
        }
        shared.publish_status();
        drop(shared);

        if ended {
            return;
        }
        // Loop once more after the Raft core exits, because its final metrics contain the cause.
        ended = changes.changed().await.is_err();
    }
}

async fn watch_recovery(shared: std::sync::Weak<Shared>, raft: Raft) {
    if raft.wait_for_recovery(None).await.is_ok()
        && let Some(shared) = shared.upgrade()
    {
        shared.recovered.send_replace(true);
    }
}
